/* ext/multimaster/sql/multimaster--1.6--1.7.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.7'" to load this file. \quit

-- ---- sequences ----

CREATE FUNCTION mtm.apply_advance(seq_schema name, seq_name name, value int8, is_called bool, discard bool) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_advance' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.sequence_is_before(seq_schema name, seq_name name, value int8, is_called bool, version int8) RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_sequence_is_before' LANGUAGE C VOLATILE STRICT;

-- ---- row values are shown only to roles that may read the table ----

CREATE FUNCTION mtm.hide_values(anyelement)
RETURNS anyelement
AS 'MODULE_PATHNAME', 'mtm_hide_values' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION mtm.hide_values IS 'a row of a table of this extension, as the current user may see it';
GRANT EXECUTE ON FUNCTION mtm.hide_values TO PUBLIC;

-- Keeps the values out of pg_stats, and invalidates the plans that would still show them
ALTER TABLE mtm.conflict_history ALTER remote_row SET STATISTICS 0, ALTER local_row SET STATISTICS 0;
ALTER TABLE mtm.builds ALTER error SET STATISTICS 0;
ALTER TABLE mtm.sequence_positions ALTER next_value SET STATISTICS 0;

-- ---- diagnosis ----

CREATE FUNCTION mtm.problems(OUT node int, OUT code text, OUT severity text, OUT text text, OUT remedy text,
	OUT if_lost text, OUT to_replace text, OUT local bool)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_problems' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.problems IS 'what is wrong with the cluster as this node sees it, and what to do';

-- ---- reaching other nodes through this one; both check their caller ----

CREATE FUNCTION mtm.relay_query(node int, timeout_s int, query text, params text[], setup text, OUT row_number int, OUT value text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_relay_query' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.relay_problems(node int) RETURNS json
AS 'MODULE_PATHNAME', 'mtm_relay_problems' LANGUAGE C VOLATILE STRICT;

-- ---- settings of the whole cluster ----

CREATE FUNCTION mtm.set_config(name text, value text) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_set_config' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.set_config IS 'change a server setting on all nodes; NULL resets it';

CREATE FUNCTION mtm.check_config(name text, value text) RETURNS int8
AS 'MODULE_PATHNAME', 'mtm_check_config' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.merge_config(changes text) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_merge_config' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.get_config(OUT name text, OUT cluster_value text, OUT applied bool) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_get_config' LANGUAGE C VOLATILE;
REVOKE ALL ON FUNCTION mtm.get_config FROM PUBLIC;

-- Where the session has a value of its own, only the files can tell the server's.
CREATE VIEW mtm.node_config AS
SELECT lower(s.name) AS name,
	CASE WHEN source IN ('global', 'database', 'user', 'database user', 'client', 'session') THEN coalesce(f.setting, boot_val)
		ELSE current_setting(s.name) END AS value,
	CASE WHEN source = 'command line' THEN s.setting ELSE f.setting END AS configured,
	cluster_value, applied,
	pending_restart AND source NOT IN ('command line', 'override') AS pending_restart,
	s.name ~ ('^(port|listen_addresses|cluster_name|ssl|ssl_passphrase_command|synchronous_standby_names|hot_standby'
		'|(unix_socket|bonjour|primary|recovery_target).*|archive_(mode|library)|(archive|restore|recovery).*_command'
		'|recovery_min_apply_delay|.*(_file|keyfile|_dir|_directory)|(dynamic_library|extension_control)_path|allow_alter_system'
		'|multimaster[.](http_.*|referee_connstring))$') AS local
FROM pg_catalog.pg_settings s
	LEFT JOIN (SELECT DISTINCT ON (1) lower(name) AS name, setting FROM pg_catalog.pg_show_all_file_settings() ORDER BY 1, seqno DESC) f
		ON f.name = lower(s.name)
	LEFT JOIN mtm.get_config() c ON c.name = lower(s.name)
WHERE context <> 'internal';
COMMENT ON VIEW mtm.node_config IS 'the server settings of this node, and the values that the cluster has set';

-- ---- DDL in an asynchronous cluster; only other nodes call these ----

CREATE FUNCTION mtm.hold_commits(allowed int, timeout_ms int, names text[]) RETURNS int8
AS 'MODULE_PATHNAME', 'mtm_hold_commits' LANGUAGE C VOLATILE STRICT;
CREATE FUNCTION mtm.open_tables() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_open_tables' LANGUAGE C VOLATILE;
CREATE FUNCTION mtm.resume_session() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_resume_session' LANGUAGE C VOLATILE;

-- ---- DETACH PARTITION CONCURRENTLY ----

CREATE FUNCTION mtm.apply_detach_pending(parent regclass, partition regclass) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_detach_pending' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.apply_detach_lock(parent regclass, awaited int) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_detach_lock' LANGUAGE C VOLATILE STRICT;

-- ---- "find or create" in an asynchronous cluster ----

CREATE FUNCTION mtm.set_duplicate_merge(relation regclass, "on" bool DEFAULT true)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_set_duplicate_merge' LANGUAGE C VOLATILE STRICT;
COMMENT ON FUNCTION mtm.set_duplicate_merge(regclass, bool) IS
'asynchronous cluster: rows that reference a discarded duplicate in this table follow the surviving row';

-- ---- maintenance without a proxy ----

CREATE FUNCTION mtm.refuse_clients() RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_refuse_clients' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.refuse_clients IS 'make this draining node refuse new clients';

-- ---- further databases ----

CREATE FUNCTION mtm.database_id(database oid) RETURNS int8
AS 'MODULE_PATHNAME', 'mtm_database_id' LANGUAGE C STABLE STRICT;

CREATE VIEW mtm.databases AS
SELECT datname AS name, id IS NOT NULL AS replicated, (id = 0) IS TRUE AS is_home, id
FROM pg_catalog.pg_database, mtm.database_id(oid) id;
COMMENT ON VIEW mtm.databases IS 'the databases of this server, and whether they are replicated';
GRANT SELECT ON mtm.databases TO PUBLIC;

CREATE FUNCTION mtm.new_databases() RETURNS text
AS 'MODULE_PATHNAME', 'mtm_new_databases' LANGUAGE C STABLE;
COMMENT ON FUNCTION mtm.new_databases IS 'whether CREATE DATABASE makes a replicated or a local database';

CREATE FUNCTION mtm.set_new_databases(policy text) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_set_new_databases' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.set_new_databases IS 'make new databases replicated or local';

CREATE FUNCTION mtm.add_database(name name, force bool DEFAULT false) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_add_database' LANGUAGE C VOLATILE STRICT;
COMMENT ON FUNCTION mtm.add_database IS 'replicate an existing database';

CREATE FUNCTION mtm.replicate_all_databases(force bool DEFAULT false, OUT name name, OUT replicated bool, OUT reason text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_replicate_all_databases' LANGUAGE C VOLATILE STRICT;
COMMENT ON FUNCTION mtm.replicate_all_databases IS 'replicate new databases, and all existing ones that qualify';

REVOKE ALL ON FUNCTION mtm.set_new_databases, mtm.add_database, mtm.replicate_all_databases FROM PUBLIC;

-- ---- subscriptions ----

-- Both tables are replicated; see commands/subscription/README.md
CREATE TABLE mtm.subscription_progress (
	id int8 PRIMARY KEY,
	name text COLLATE "C" NOT NULL UNIQUE,
	node int NOT NULL DEFAULT 0,
	term int8 NOT NULL DEFAULT 0,
	copies int8 NOT NULL DEFAULT 0,
	lsn pg_lsn NOT NULL
);

CREATE TABLE mtm.subscription_copies (
	id int8,
	number int8,
	relation text COLLATE "C" NOT NULL,
	lsn pg_lsn NOT NULL,
	PRIMARY KEY (id, number)
);

CREATE FUNCTION mtm.get_subscriptions(OUT subid oid, OUT node int, OUT streaming bool, OUT lag_bytes int8,
	OUT retained_bytes int8, OUT checked_at timestamptz)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_get_subscriptions' LANGUAGE C VOLATILE;

CREATE VIEW mtm.subscriptions AS
SELECT datname AS database, subname AS name, subenabled AS enabled, node, streaming, lag_bytes, retained_bytes, checked_at
FROM pg_catalog.pg_subscription s JOIN pg_catalog.pg_database d ON d.oid = subdbid
	LEFT JOIN mtm.get_subscriptions() ON subid = s.oid AND subenabled
WHERE mtm.database_id(subdbid) IS NOT NULL;
COMMENT ON VIEW mtm.subscriptions IS 'the subscriptions of the cluster, and the state of their slots on the publishers';
GRANT SELECT ON mtm.subscriptions TO PUBLIC;

-- ---- failover slots ----

-- Both tables are replicated, and only used in the home; see commands/slots/README.md
CREATE TABLE mtm.slot_positions (
	slot_name name PRIMARY KEY,
	id int8 NOT NULL,
	cluster int8 NOT NULL,
	database_id int8 NOT NULL,
	plugin name NOT NULL,
	first_index int8 NOT NULL,
	confirmed_index int8 NOT NULL,
	owner int NOT NULL,
	active bool NOT NULL
);

CREATE TABLE mtm.slot_copies (
	id int8,
	node int,
	epoch int8 NOT NULL,
	begins int8 NOT NULL,
	PRIMARY KEY (id, node)
);

CREATE FUNCTION mtm.get_slots(OUT slot_name text, OUT database text, OUT plugin text, OUT owner_node int, OUT active bool,
	OUT confirmed_position pg_lsn, OUT lag_bytes int8, OUT retained_bytes int8, OUT nodes int[])
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_get_slots' LANGUAGE C VOLATILE;

CREATE VIEW mtm.slots AS SELECT * FROM mtm.get_slots();
COMMENT ON VIEW mtm.slots IS 'the failover slots of all databases, and the nodes that can serve them';
GRANT SELECT ON mtm.slots TO PUBLIC;
