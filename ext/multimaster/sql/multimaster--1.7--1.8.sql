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

-- ---- registered standbys ----

CREATE TABLE mtm.standby_state (
	name text COLLATE "C" PRIMARY KEY,
	value text NOT NULL
);
COMMENT ON TABLE mtm.standby_state IS 'what a standby of this node must know about the cluster when it is promoted';

CREATE FUNCTION mtm.standby_position(name text) RETURNS text
AS 'MODULE_PATHNAME', 'mtm_standby_position' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.watch_standbys() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_watch_standbys' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.copied_members() RETURNS text
AS 'MODULE_PATHNAME', 'mtm_copied_members' LANGUAGE C VOLATILE;
REVOKE ALL ON FUNCTION mtm.watch_standbys, mtm.copied_members FROM PUBLIC;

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

-- ---- access rules and restarts ----

CREATE FUNCTION mtm.set_hba(rules bytea) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_set_hba' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.set_hba IS 'replace the shared block of pg_hba.conf on all nodes; NULL removes it';

CREATE FUNCTION mtm.check_hba(rules bytea, caller json) RETURNS int8
AS 'MODULE_PATHNAME', 'mtm_check_hba' LANGUAGE C VOLATILE;

-- Names a login that might stop working if the new rows of pg_hba_file_rules replaced the old ones, or returns NULL.
--
-- Trying the rules would not do: a node that is down cannot try, and a crash would leave them in force.  Nor can a session call
-- PostgreSQL's matching code, whose memory is freed after authentication.
--
-- We do not know a client's credentials.  A login is therefore safe only if it needs none, or those that it needs today.
-- A rule with a host name, "samehost" or "samenet" may or may not match, and the login must be safe either way.
--
-- In a login, a null address is the Unix socket, and 0.0.0.0/0 an unknown one.  A null database is each replicated one,
-- and an empty one is physical replication.  For a node, "*" stands for the replicated databases that will be created later.
-- The sessions of nodes and standbys count too.
CREATE FUNCTION mtm.hba_lockout(old_rules json, new_rules json, needed json, own_session bool) RETURNS text
LANGUAGE sql VOLATILE STRICT SET search_path = pg_catalog, pg_temp AS $$
WITH RECURSIVE seen AS (
	SELECT CASE WHEN physical THEN 'a standby' WHEN application_name LIKE 'multimaster%' THEN 'a node' ELSE 'this session' END,
		usename::text, CASE WHEN physical THEN '' ELSE datname::text END, client_addr, ssl, encrypted
	FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) JOIN pg_stat_gssapi USING (pid) JOIN pg_roles r ON r.oid = usesysid,
		-- the sessions of nodes show no database either
		LATERAL (SELECT backend_type = 'walsender' AND datname IS NULL AND application_name !~ '^multimaster($| )' AS physical) p
	WHERE physical OR pid = pg_backend_pid() AND own_session
		OR application_name LIKE 'multimaster%' AND (rolsuper OR rolreplication)
), logins AS (
	SELECT row_number() OVER () AS id, who, role, coalesce(db, datname) AS db, addr, tls, gss, live
	FROM (SELECT *, false AS live FROM json_to_recordset(needed) l (who text, role text, db text, addr inet, tls bool, gss bool)
		UNION ALL SELECT DISTINCT *, true FROM seen) l
	LEFT JOIN LATERAL (SELECT datname FROM pg_database WHERE datallowconn AND mtm.database_id(oid) IS NOT NULL
		UNION ALL SELECT '*' WHERE who LIKE 'node %' AND mtm.new_databases() = 'replicated') d ON db IS NULL
), groups AS (
	-- not pg_has_role(), which is always true for a superuser
	SELECT id, oid FROM logins JOIN pg_roles ON rolname = role
	UNION SELECT id, roleid FROM groups g JOIN pg_auth_members ON member = g.oid
), rules AS (
	SELECT new, r.* FROM (VALUES (false, old_rules), (true, new_rules)) f (new, list), json_to_recordset(list)
		r (ordinality int, type text, database text[], user_name text[], address text, netmask inet, auth_method text, options text[])
), matches AS (
	SELECT id, new, ordinality AS place, auth_method AS method, coalesce(options, '{}') AS options, concat(address, '/', netmask) AS address,
		CASE WHEN addr IS NULL OR address = 'all' THEN true
			WHEN netmask IS NULL OR masklen(addr) = 0 THEN NULL
			WHEN family(addr) <> family(netmask) THEN false
			ELSE addr & netmask = address::inet & netmask END AS certain
	FROM logins l, rules, LATERAL (SELECT array(SELECT '+' || pg_get_userbyid(oid) FROM groups WHERE id = l.id) AS member_of,
		current_setting('server_version_num')::int >= 160000 AS has_regex) g
	WHERE (type = 'local') = (addr IS NULL)
		AND type <> CASE WHEN tls THEN 'hostnossl' ELSE 'hostssl' END
		AND type <> CASE WHEN gss THEN 'hostnogssenc' ELSE 'hostgssenc' END
		AND EXISTS (SELECT FROM unnest(user_name) u
			WHERE CASE WHEN has_regex AND u LIKE '/%' THEN role ~ substr(u, 2) ELSE u IN ('all', role) OR u = ANY (member_of) END)
		AND EXISTS (SELECT FROM unnest(database) d
			WHERE CASE WHEN db = '' OR d = 'replication' THEN db = '' AND d = 'replication'
				WHEN d = 'sameuser' THEN db = role
				WHEN d IN ('samerole', 'samegroup') THEN '+' || db = ANY (member_of)
				WHEN has_regex AND d LIKE '/%' THEN db ~ substr(d, 2)
				ELSE d IN ('all', db) END)
	UNION ALL SELECT id, new, 2147483647, 'reject', '{}', NULL, true FROM logins, unnest('{f,t}'::bool[]) new
), deciding AS (
	-- The rules up to the first certain one.  One of them decides if the addresses in "passed" do not match.
	SELECT *, certain IS TRUE AND passed = '{}' AS sure
	FROM (SELECT *, min(place) FILTER (WHERE certain) OVER login AS last,
			coalesce(array_agg(address) OVER (login ORDER BY place ROWS UNBOUNDED PRECEDING EXCLUDE CURRENT ROW), '{}') AS passed
		FROM matches WHERE certain IS NOT FALSE WINDOW login AS (PARTITION BY id, new)) m
	WHERE place = last OR place < last AND address <> ALL (passed)
)
SELECT format('the change %s lock out %s: role "%s" would %s for %s from %s; begin the rules with one that %skeeps its present method',
	CASE WHEN sure THEN 'would' ELSE 'might' END, who, role,
	CASE method WHEN 'reject' THEN 'be rejected' ELSE format('need other credentials (%s)', method) END,
	CASE db WHEN '' THEN 'replication' WHEN '*' THEN 'new databases' ELSE format('database "%s"', db) END,
	CASE WHEN addr IS NULL THEN 'the Unix socket' WHEN masklen(addr) = 0 THEN 'a host whose name does not resolve' ELSE host(addr) END,
	CASE WHEN NOT sure THEN 'has a numeric address or "all", and ' END)
FROM deciding n JOIN logins USING (id)
WHERE new AND (method, options) <> ('trust', '{}')
	-- An edit that was not reloaded yet must not excuse the rejection of a login that is in use.
	AND (live AND sure AND method = 'reject' OR EXISTS (
		SELECT FROM deciding o
		WHERE o.id = n.id AND NOT o.new AND o.method <> 'reject' AND (o.method, o.options) <> (n.method, n.options)
			AND (o.certain OR o.address <> ALL (n.passed)) AND (n.certain OR n.address <> ALL (o.passed))
			AND NOT (ARRAY[o.method, n.method] <@ '{password,md5,scram-sha-256}' AND n.options <@ o.options
				AND (n.method <> 'scram-sha-256' OR role IN (SELECT rolname FROM pg_authid WHERE rolpassword LIKE 'SCRAM-%')))))
ORDER BY id, place LIMIT 1
$$;
REVOKE ALL ON FUNCTION mtm.hba_lockout FROM PUBLIC;

CREATE FUNCTION mtm.restart_obstacle(in_place bool) RETURNS text
AS 'MODULE_PATHNAME', 'mtm_restart_obstacle' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.restart_node() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_restart_node' LANGUAGE C VOLATILE;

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
