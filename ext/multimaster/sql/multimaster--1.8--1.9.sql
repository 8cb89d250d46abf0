/* ext/multimaster/sql/multimaster--1.8--1.9.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.9'" to load this file. \quit

CREATE FUNCTION mtm.apply_xid_epochs(record text) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_xid_epochs' LANGUAGE C VOLATILE STRICT;

-- These columns can contain passwords, which pg_stats would show to pg_read_all_data.
ALTER TABLE mtm.members ALTER conninfo SET STATISTICS 0;
ALTER TABLE mtm.standby_state ALTER value SET STATISTICS 0;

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
