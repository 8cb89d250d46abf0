/* ext/multimaster/sql/multimaster--1.7--1.8.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.8'" to load this file. \quit

-- ---- members ----

CREATE FUNCTION mtm.add_learner(conninfo text) RETURNS int
AS 'MODULE_PATHNAME', 'mtm_add_learner' LANGUAGE C VOLATILE STRICT;
COMMENT ON FUNCTION mtm.add_learner IS 'like add_node(), but the new member does not vote or serve until that is called';
REVOKE ALL ON FUNCTION mtm.add_learner FROM PUBLIC;

CREATE FUNCTION mtm.get_links(OUT node int, OUT peer int, OUT connected bool) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_get_links' LANGUAGE C VOLATILE ROWS 6;

CREATE VIEW mtm.links AS SELECT * FROM mtm.get_links();
COMMENT ON VIEW mtm.links IS 'whether each member is connected to each other one, as it reports';
GRANT SELECT ON mtm.links TO PUBLIC;

-- ---- standard clusters ----

CREATE FUNCTION mtm.check_databases(OUT name name, OUT reason text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_check_databases' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.check_databases IS 'the local databases, and why each cannot be replicated';
REVOKE ALL ON FUNCTION mtm.check_databases FROM PUBLIC;

CREATE FUNCTION mtm.has_standard_level(database name) RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_has_standard_level' LANGUAGE C VOLATILE STRICT;
COMMENT ON FUNCTION mtm.has_standard_level IS 'whether a database has all the settings of the level strict-leased';

-- ---- waits ----

CREATE FUNCTION mtm.get_waits(OUT pid int, OUT wait_event text, OUT wait_start timestamptz,
	OUT awaited_pid int, OUT awaited_node int, OUT awaited_index int8)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_get_waits' LANGUAGE C VOLATILE ROWS 16;

CREATE VIEW mtm.waits AS SELECT * FROM mtm.get_waits();
COMMENT ON VIEW mtm.waits IS 'the processes of this node that are waiting for another process or node';
GRANT SELECT ON mtm.waits TO PUBLIC;

-- ---- DDL in an asynchronous cluster ----

CREATE FUNCTION mtm.queue_for_ddl(allowed int, timeout_ms int, yielding_role text) RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_queue_for_ddl' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.end_yielding_ddl(grace_ms int) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_end_yielding_ddl' LANGUAGE C VOLATILE STRICT;

-- ---- positions of subscriptions and replication origins ----

-- Replicated; see S7 and S8 in commands/subscription/README.md
CREATE TABLE mtm.origin_progress (
	id int8,
	name text COLLATE "C" NOT NULL,
	lsn pg_lsn NOT NULL DEFAULT '0/0',
	generation int8 DEFAULT 0,
	PRIMARY KEY (id, generation)
);

CREATE VIEW mtm.origin_positions AS
SELECT roident AS local_id, roname AS external_id, lsn
FROM pg_catalog.pg_replication_origin JOIN mtm.origin_progress ON id = roident::int8 AND name = roname
UNION ALL
SELECT roident, roname, greatest(p.lsn, (SELECT o.lsn FROM mtm.origin_progress o WHERE o.id = p.id))
FROM pg_catalog.pg_replication_origin JOIN pg_catalog.pg_subscription s ON roname = 'pg_' || s.oid
	JOIN pg_catalog.pg_database d ON d.oid = subdbid AND datname = pg_catalog.current_database()
	JOIN mtm.subscription_progress p ON name = subname;
COMMENT ON VIEW mtm.origin_positions IS 'the positions that this database adds to pg_replication_origin_status';

-- ---- ANALYZE on all nodes ----

-- An empty attname stands for all columns.  "target" is default_statistics_target.
CREATE TABLE mtm.analyze_queue (
	outgoing bool,
	relation oid,
	id int8,
	attname text NOT NULL,
	target int NOT NULL,
	search_path text NOT NULL,
	PRIMARY KEY (outgoing, relation, id)
);
COMMENT ON TABLE mtm.analyze_queue IS 'requests for ANALYZE that this node has yet to send or to execute';
GRANT SELECT ON mtm.analyze_queue TO pg_monitor;

CREATE FUNCTION mtm.apply_analyze(requests json) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_analyze' LANGUAGE C VOLATILE STRICT;

-- ---- the sessions of all nodes ----

CREATE FUNCTION mtm.node_sessions(role name, action text, pid int) RETURNS json
AS 'MODULE_PATHNAME', 'mtm_node_sessions' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.ask_sessions(action text, of_node int, pid int, OUT node int, OUT answer json) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_ask_sessions' LANGUAGE C VOLATILE STRICT ROWS 3;

CREATE VIEW mtm.sessions AS
SELECT node, s.* FROM mtm.ask_sessions('list', 0, 0), json_to_recordset(answer) s (
	pid int, leader_pid int, datname name, usename name, application_name text, client_addr inet, client_hostname text, client_port int,
	backend_start timestamptz, xact_start timestamptz, query_start timestamptz, state_change timestamptz,
	wait_event_type text, wait_event text, state text, query text, backend_type text);
COMMENT ON VIEW mtm.sessions IS 'pg_stat_activity of all nodes';
GRANT SELECT ON mtm.sessions TO PUBLIC;

CREATE FUNCTION mtm.cancel_backend(node int, pid int) RETURNS bool LANGUAGE sql VOLATILE STRICT
RETURN (SELECT answer::text::bool IS TRUE FROM mtm.ask_sessions('cancel', $1, $2));
COMMENT ON FUNCTION mtm.cancel_backend IS 'pg_cancel_backend() on any node';

CREATE FUNCTION mtm.terminate_backend(node int, pid int) RETURNS bool LANGUAGE sql VOLATILE STRICT
RETURN (SELECT answer::text::bool IS TRUE FROM mtm.ask_sessions('terminate', $1, $2));
COMMENT ON FUNCTION mtm.terminate_backend IS 'pg_terminate_backend() on any node';

-- ---- dumps ----

-- mtm.local_tables is no longer a configuration table, which tools such as pgcopydb would copy; see database/dump.c
UPDATE pg_extension SET extconfig = NULL, extcondition = NULL WHERE extname = 'multimaster';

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
