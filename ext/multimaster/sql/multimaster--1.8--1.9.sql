/* ext/multimaster/sql/multimaster--1.8--1.9.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.9'" to load this file. \quit

CREATE FUNCTION mtm.apply_xid_epochs(record text) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_xid_epochs' LANGUAGE C VOLATILE STRICT;

-- These columns can contain passwords, which pg_stats would show to pg_read_all_data.
ALTER TABLE mtm.members ALTER conninfo SET STATISTICS 0;
ALTER TABLE mtm.standby_state ALTER value SET STATISTICS 0;

-- ---- the nodes' own access rules ----

CREATE FUNCTION mtm.admit_node(conninfo text) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_admit_node' LANGUAGE C VOLATILE STRICT;
COMMENT ON FUNCTION mtm.admit_node IS 'add the hosts of a connection string to the rules for nodes in this node''s pg_hba.conf';

CREATE FUNCTION mtm.restore_hba() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_restore_hba' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.restore_hba IS 'put the nodes'' and the cluster''s rules back into this node''s pg_hba.conf';

CREATE FUNCTION mtm.request_hba_restore() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_request_hba_restore' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.hba_restore_requested() RETURNS trigger
AS 'MODULE_PATHNAME', 'mtm_hba_restore_requested' LANGUAGE C;
REVOKE ALL ON FUNCTION mtm.hba_restore_requested FROM PUBLIC;

CREATE TABLE mtm.hba_restores (
	requested timestamptz PRIMARY KEY
);
COMMENT ON TABLE mtm.hba_restores IS 'requests of "mtm config hba restore" to nodes that refuse new logins';
CREATE TRIGGER restore_hba AFTER INSERT ON mtm.hba_restores FOR EACH ROW EXECUTE FUNCTION mtm.hba_restore_requested();
ALTER TABLE mtm.hba_restores ENABLE REPLICA TRIGGER restore_hba;

-- ---- mtm node run ----

CREATE FUNCTION mtm.is_too_far_behind() RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_is_too_far_behind' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.is_too_far_behind IS 'is this node disabled because it has missed more of the Raft log than is kept?';

-- ---- initial privileges; this section must be the last one ----

-- PostgreSQL does not record privileges that come from ALTER DEFAULT PRIVILEGES as initial, so pg_dump
-- would take them for a user's grants.
INSERT INTO pg_init_privs (objoid, classoid, objsubid, privtype, initprivs)
SELECT id, class, 0, 'e', acl
FROM (SELECT tableoid, oid, proacl FROM pg_proc
	UNION ALL SELECT tableoid, oid, relacl FROM pg_class
	UNION ALL SELECT tableoid, oid, typacl FROM pg_type) o (class, id, acl)
	JOIN pg_depend ON (classid, objid, deptype) = (class, id, 'e')
	JOIN pg_extension e ON e.oid = refobjid AND extname = 'multimaster'
WHERE EXISTS (SELECT FROM pg_default_acl WHERE defaclnamespace = 0 AND acl @> defaclacl AND acl <@ defaclacl)
	AND NOT EXISTS (SELECT FROM pg_init_privs WHERE (classoid, objoid, objsubid) = (class, id, 0));
