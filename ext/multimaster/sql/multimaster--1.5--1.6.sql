/* ext/multimaster/sql/multimaster--1.5--1.6.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.6'" to load this file. \quit

CREATE FUNCTION mtm.get_stat_throttle(
	OUT id int, OUT is_self bool, OUT throttled_by int, OUT apply_work_left interval,
	OUT stopped bool, OUT waiting int, OUT waits int8, OUT wait_time interval)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_stat_throttle' LANGUAGE C VOLATILE;

CREATE VIEW mtm.stat_throttle AS SELECT * FROM mtm.get_stat_throttle();
COMMENT ON VIEW mtm.stat_throttle IS
	'which nodes throttle their writers, and which node cannot apply the writes fast enough';
GRANT SELECT ON mtm.stat_throttle TO PUBLIC;

CREATE FUNCTION mtm.is_writer() RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_is_writer' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.is_writer() IS 'true on at most one node at a time, for jobs that should run once';

-- For how many milliseconds this node's builder has been waiting for a lock, which pg_locks shows as well
CREATE FUNCTION mtm.builder_lock_wait() RETURNS int8
AS 'MODULE_PATHNAME', 'mtm_builder_lock_wait' LANGUAGE C VOLATILE;

-- Consistency levels.  ALTER DATABASE checks the privileges of the caller.
CREATE FUNCTION mtm.set_consistency(level text) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_set_consistency' LANGUAGE C VOLATILE SET search_path = pg_catalog, pg_temp;

CREATE FUNCTION mtm.consistency() RETURNS text
AS 'MODULE_PATHNAME', 'mtm_consistency' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.consistency_usage(OUT feature text, OUT scope text, OUT last_used timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_consistency_usage' LANGUAGE C VOLATILE;

-- Cluster-wide locks
-- "conflicts" has a bit for each mode that a request waits for
CREATE FUNCTION mtm.node_locks(advisory_only bool DEFAULT false,
	OUT node int, OUT pid int, OUT locktype text, OUT relation text, OUT space int8,
	OUT key text, OUT mode int, OUT conflicts int, OUT cluster_granted bool, OUT granted bool)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_node_locks' LANGUAGE C VOLATILE STRICT ROWS 10;
CREATE FUNCTION mtm.peer_locks(OUT node int, OUT locks json)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_peer_locks' LANGUAGE C VOLATILE ROWS 2;

CREATE VIEW mtm.locks AS
WITH claim AS (
	SELECT * FROM mtm.node_locks()
	UNION ALL
	SELECT l.* FROM mtm.peer_locks() p, json_to_recordset(p.locks) l(node int, pid int, locktype text, relation text,
		space int8, key text, mode int, conflicts int, cluster_granted bool, granted bool))
SELECT c.node, c.pid, c.locktype, c.relation, c.key,
	CASE c.locktype WHEN 'table' THEN (ARRAY['access share', 'row share', 'row exclusive', 'share update exclusive',
		'share', 'share row exclusive', 'exclusive', 'access exclusive'])[c.mode]
	ELSE (ARRAY['key share', 'share', 'no key exclusive', 'exclusive'])[c.mode + 1] END AS mode,
	c.granted, b.blocking_nodes, b.blocking_pids
FROM claim c, LATERAL (
	SELECT array_agg(node ORDER BY node, pid) AS blocking_nodes, array_agg(pid ORDER BY node, pid) AS blocking_pids
	FROM (SELECT DISTINCT h.node, h.pid FROM claim h
		WHERE NOT c.granted AND h.space IS NOT DISTINCT FROM c.space AND c.conflicts & (1 << h.mode) <> 0 AND
			-- a weak table lock also queues behind requests
			CASE WHEN c.locktype = 'table' THEN h.relation = c.relation AND (h.granted OR c.mode <= 3) AND
				(h.node, h.pid) IS DISTINCT FROM (c.node, c.pid)
			WHEN h.node = c.node THEN h.granted AND h.key = c.key AND h.pid IS DISTINCT FROM c.pid
			ELSE h.cluster_granted AND NOT c.cluster_granted AND coalesce(h.key = c.key, true) END) holder) b;
COMMENT ON VIEW mtm.locks IS 'cluster-wide locks of all nodes, and who waits for whom';
REVOKE ALL ON FUNCTION mtm.peer_locks FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mtm.peer_locks TO pg_read_all_stats;
GRANT SELECT ON mtm.locks TO pg_read_all_stats;

-- A session of another node holds its table locks through these.  They require the REPLICATION attribute.
CREATE FUNCTION mtm.proxy_lock(node int, owner int, number int, schema name, relation name, mode int, no_wait bool,
	after_index int8, deadlock_timeout int)
RETURNS int8
AS 'MODULE_PATHNAME', 'mtm_proxy_lock' LANGUAGE C VOLATILE STRICT;
CREATE FUNCTION mtm.proxy_confirm() RETURNS int8
AS 'MODULE_PATHNAME', 'mtm_proxy_confirm' LANGUAGE C VOLATILE;
CREATE FUNCTION mtm.held_table_locks() RETURNS text
AS 'MODULE_PATHNAME', 'mtm_held_table_locks' LANGUAGE C VOLATILE;
CREATE FUNCTION mtm.proxy_unlock(keep int, after_index int8) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_proxy_unlock' LANGUAGE C VOLATILE STRICT;

-- ---- parallel apply ----

CREATE FUNCTION mtm.get_apply_workers(OUT pid int, OUT task text, OUT first_index int8, OUT last_index int8,
	OUT waits_for text, OUT awaited_index int8, OUT transactions int8, OUT commits int8, OUT rollbacks int8)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_get_apply_workers' LANGUAGE C VOLATILE ROWS 16;

CREATE VIEW mtm.apply_workers AS SELECT * FROM mtm.get_apply_workers();
COMMENT ON VIEW mtm.apply_workers IS 'what each apply worker of this node does and waits for';
GRANT SELECT ON mtm.apply_workers TO PUBLIC;

-- ---- results of comparisons ----

CREATE FUNCTION mtm.comparison_status(
	OUT last_equal timestamptz, OUT last_checked timestamptz, OUT unresolved int,
	OUT unacknowledged int, OUT background_node int, OUT background_state text)
AS 'MODULE_PATHNAME', 'mtm_comparison_status' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.unresolved_differences(
	OUT subject text, OUT found_at timestamptz, OUT odd_nodes int[], OUT differences int8)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_unresolved_differences' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.comparison_clock() RETURNS timestamptz
AS 'MODULE_PATHNAME', 'mtm_comparison_clock' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.record_comparison(started timestamptz, subject text, verdict text,
	odd_nodes int[] DEFAULT '{}', differences int8 DEFAULT 0)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_record_comparison' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.merge_comparisons(record text) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_merge_comparisons' LANGUAGE C VOLATILE STRICT;

REVOKE ALL ON FUNCTION mtm.comparison_clock, mtm.record_comparison, mtm.merge_comparisons FROM PUBLIC;

-- ---- comparing the nodes' rows ----

CREATE FUNCTION mtm.verify_relations(tables regclass[] DEFAULT NULL,
	OUT relid oid, OUT relation text, OUT bytes int8)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_list_relations' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.verify_relations IS 'the relations whose rows mtm.verify_tables() compares';

CREATE FUNCTION mtm.verify_tables(tables regclass[] DEFAULT NULL, rate int DEFAULT 0,
	exact bool DEFAULT false, max_rows int8 DEFAULT 100, progress bool DEFAULT false,
	slice_bytes int8 DEFAULT 0,
	OUT kind text, OUT relid oid, OUT relation text, OUT verdict text, OUT nodes int[],
	OUT odd_nodes int[], OUT rows int8, OUT differences int8, OUT key text,
	OUT key_columns text[], OUT key_values text[], OUT copies int8[], OUT columns text[],
	OUT node_values jsonb, OUT detail text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_tables' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.verify_tables IS 'compares the rows of all nodes while the cluster is in use';

-- the steps of a comparison, which it runs on each node
CREATE FUNCTION mtm.verify_prepare_mark(cluster int8, node int, token int)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_verify_prepare_mark' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_commit_mark(token int)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_verify_commit_mark' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_take_snapshot()
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_verify_take_snapshot' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_positions(OUT node int, OUT upto int8)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_positions' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_digest(nspname name, relname name, start text[], stop text[], rate int,
	OUT shape text, OUT rows int8, OUT misplaced int8, OUT sums text)
RETURNS record
AS 'MODULE_PATHNAME', 'mtm_verify_digest' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_list(nspname name, relname name, start text[], stop text[], rate int,
	buckets text, keys int8[], OUT key_hash int8, OUT row_hash int8, OUT tid tid, OUT flags int)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_list' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_fetch(nspname name, relname name, tid tid,
	OUT attname text, OUT key_position int, OUT hash int8, OUT value text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_fetch' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_slice_end(nspname name, relname name, start text[], bytes int8)
RETURNS text[]
AS 'MODULE_PATHNAME', 'mtm_verify_slice_end' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_unchanged(nspname name, relname name)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_verify_unchanged' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_query(query text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_query' LANGUAGE C VOLATILE STRICT;

REVOKE ALL ON FUNCTION mtm.verify_relations, mtm.verify_tables, mtm.verify_prepare_mark,
	mtm.verify_commit_mark, mtm.verify_take_snapshot, mtm.verify_positions, mtm.verify_digest,
	mtm.verify_list, mtm.verify_fetch, mtm.verify_slice_end, mtm.verify_unchanged,
	mtm.verify_query FROM PUBLIC;

-- ---- nodes that have diverged ----

CREATE TABLE mtm.differences (
	node int NOT NULL,
	recorded_at timestamptz NOT NULL,
	log_index int8,
	origin int,
	kind text COLLATE "C" NOT NULL,
	relation text,
	key text,
	local_row jsonb,
	remote_row jsonb,
	detail text NOT NULL,
	acknowledged bool NOT NULL
);
CREATE INDEX differences_status ON mtm.differences (node, acknowledged, kind);
-- It holds rows of any table.  Row security without a policy also keeps out pg_read_all_data.
-- The replica identity allows updates in spite of a publication FOR ALL TABLES.
ALTER TABLE mtm.differences ENABLE ROW LEVEL SECURITY, REPLICA IDENTITY FULL;
REVOKE ALL ON mtm.differences FROM PUBLIC;
COMMENT ON TABLE mtm.differences IS
'rows that this node lost or could not apply because it differed from another node; not replicated';

CREATE FUNCTION mtm.acknowledge_differences() RETURNS int8
AS 'WITH done AS (UPDATE mtm.differences SET acknowledged = true WHERE NOT acknowledged RETURNING 1)
	SELECT pg_catalog.count(*) FROM done' LANGUAGE sql VOLATILE;

CREATE FUNCTION mtm.divergence(OUT id int, OUT stopped_at int8, OUT quarantined bool, OUT unacknowledged int, OUT apply_failures int)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_divergence' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.apply_failures(OUT kind text, OUT name text, OUT relation text, OUT failed int8, OUT skipped int8,
	OUT suspended bool, OUT first_failed_at timestamptz, OUT last_failed_at timestamptz, OUT sqlstate text, OUT message text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_apply_failures' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.clear_apply_failures() RETURNS int
AS 'MODULE_PATHNAME', 'mtm_clear_apply_failures' LANGUAGE C VOLATILE;

-- An error message can contain the values of any row.
REVOKE ALL ON FUNCTION mtm.apply_failures(), mtm.clear_apply_failures() FROM PUBLIC;

CREATE FUNCTION mtm.resume_node(retry_only bool DEFAULT false, OUT outcome text, OUT log_index int8, OUT detail text)
AS 'MODULE_PATHNAME', 'mtm_resume_node' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.return_to_service(compared_since int8) RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_return_to_service' LANGUAGE C VOLATILE;

REVOKE ALL ON FUNCTION mtm.acknowledge_differences(), mtm.resume_node(bool), mtm.return_to_service(int8) FROM PUBLIC;

-- ---- comparing everything but rows ----

CREATE FUNCTION mtm.verify_objects(max_rows int8 DEFAULT 100,
	OUT kind text, OUT object text, OUT property text, OUT verdict text, OUT nodes int[], OUT odd_nodes int[],
	OUT differences int8, OUT detail text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_objects_sql' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.verify_objects IS
'compare the definitions, roles, privileges and settings of all nodes';

CREATE FUNCTION mtm.verify_catalogs(OUT catalog text, OUT compared bool, OUT note text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_catalogs' LANGUAGE C STABLE;
COMMENT ON FUNCTION mtm.verify_catalogs IS
'which system catalogs are compared, and why the others are not';

CREATE FUNCTION mtm.verify_index(index regclass)
RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_verify_index' LANGUAGE C VOLATILE STRICT;
COMMENT ON FUNCTION mtm.verify_index IS
'check a B-tree index of this node with amcheck';

-- the coordinator of a comparison calls these on each node
CREATE FUNCTION mtm.verify_object_digest(salt text, OUT bucket int, OUT sum int8)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_object_digest' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.verify_object_facts(salt text, buckets int8,
	OUT object text, OUT part text, OUT property text, OUT value text, OUT version int8)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_verify_object_facts' LANGUAGE C VOLATILE STRICT;

REVOKE ALL ON FUNCTION mtm.verify_objects, mtm.verify_index, mtm.verify_object_digest,
	mtm.verify_object_facts FROM PUBLIC;

-- ---- nodes that are not set up alike ----

CREATE TABLE mtm.collations (
	collid oid PRIMARY KEY,
	indexed text NOT NULL,
	expected text NOT NULL
);
COMMENT ON TABLE mtm.collations IS
'how each collation behaved when this node built its indexes, and how the cluster expects it to behave';

CREATE FUNCTION mtm.record_collations() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_record_collations' LANGUAGE C VOLATILE;
SELECT mtm.record_collations();
DROP FUNCTION mtm.record_collations();

CREATE FUNCTION mtm.mismatches(OUT node_id int, OUT problem text, OUT remedy text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_mismatches' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.check_nodes(OUT node_id int, OUT problem text, OUT remedy text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_check_nodes' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.adopt_collations(force bool DEFAULT false) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_adopt_collations' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.apply_collation(name text, expected text) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_collation' LANGUAGE C VOLATILE STRICT;

-- A server that joins an asynchronous cluster reads user-defined types with this
CREATE FUNCTION mtm.pack_value(value anyelement) RETURNS bytea
AS 'MODULE_PATHNAME', 'mtm_pack_value' LANGUAGE C STABLE STRICT;

REVOKE ALL ON FUNCTION mtm.check_nodes, mtm.adopt_collations, mtm.apply_collation, mtm.pack_value FROM PUBLIC;

-- ---- major upgrades of PostgreSQL ----

CREATE TABLE mtm.major_upgrade (
	old_version int PRIMARY KEY,
	new_version int NOT NULL
);
COMMENT ON TABLE mtm.major_upgrade IS 'has a row while the nodes are being upgraded to a new major version of PostgreSQL';
GRANT SELECT ON mtm.major_upgrade TO PUBLIC;

CREATE FUNCTION mtm.begin_major_upgrade(new_version int) RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_begin_major_upgrade' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.finish_major_upgrade() RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_finish_major_upgrade' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.cancel_major_upgrade() RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_cancel_major_upgrade' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.apply_major_upgrade(old_version int, new_version int) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_major_upgrade' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.save_position() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_save_position' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.restore_position() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_restore_position' LANGUAGE C VOLATILE STRICT;

REVOKE ALL ON FUNCTION mtm.begin_major_upgrade, mtm.finish_major_upgrade, mtm.cancel_major_upgrade,
	mtm.apply_major_upgrade, mtm.save_position, mtm.restore_position FROM PUBLIC;

-- ---- repairing rows ----

CREATE FUNCTION mtm.plan_repair(tables regclass[], source int DEFAULT 0, rate int DEFAULT 0,
	OUT relation text, OUT key text, OUT detail text, OUT action text, OUT problem text,
	OUT sources int[], OUT targets int[], OUT key_values jsonb, OUT present bool, OUT copies jsonb)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_plan_repair' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.repair_rows(relation regclass, present jsonb, absent jsonb DEFAULT '[]', scan bool DEFAULT false)
RETURNS int8
AS 'MODULE_PATHNAME', 'mtm_repair_rows' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.check_foreign_keys(tables regclass[], max_rows int DEFAULT 100,
	OUT relation regclass, OUT constraint_name text, OUT detail text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mtm_check_foreign_keys' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.apply_page_repair(object oid, pageno int, data bytea, owner name)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_page_repair' LANGUAGE C VOLATILE;

CREATE FUNCTION mtm.count_indexed_rows(relation regclass, keys jsonb)
RETURNS int[]
AS 'MODULE_PATHNAME', 'mtm_count_indexed_rows' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.apply_unindexed_repair(relation regclass, keys jsonb)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_unindexed_repair' LANGUAGE C VOLATILE STRICT;

REVOKE ALL ON FUNCTION mtm.plan_repair, mtm.repair_rows, mtm.check_foreign_keys, mtm.apply_page_repair,
	mtm.count_indexed_rows, mtm.apply_unindexed_repair FROM PUBLIC;

-- ---- asynchronous clusters ----

CREATE TABLE mtm.key_seeds (
	relation oid PRIMARY KEY,
	seed int8 NOT NULL
);
COMMENT ON TABLE mtm.key_seeds IS
'asynchronous cluster: the number from which the keys in row_versions are derived, if not the table''s OID';

-- the row versions that earlier releases stored keep their names
CREATE FUNCTION mtm.store_key_seeds() RETURNS void
AS 'MODULE_PATHNAME', 'mtm_store_key_seeds' LANGUAGE C VOLATILE;
SELECT mtm.store_key_seeds();
DROP FUNCTION mtm.store_key_seeds();

CREATE FUNCTION mtm.set_column_merge(relation regclass, "on" bool DEFAULT true)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_set_column_merge' LANGUAGE C VOLATILE STRICT;
COMMENT ON FUNCTION mtm.set_column_merge(regclass, bool) IS
'asynchronous cluster: resolve conflicting updates of this table column by column';

CREATE TABLE mtm.delta_shares (
	winner int8,
	attnum int2,
	life int8,
	amount text NOT NULL,
	PRIMARY KEY (winner, attnum, life)
);
COMMENT ON TABLE mtm.delta_shares IS
'asynchronous cluster: what concurrent upserts have added to delta columns, until all nodes have merged them';

-- A publication FOR ALL TABLES forbids UPDATE and DELETE on a table without a replica identity
ALTER TABLE mtm.conflict_history REPLICA IDENTITY FULL;
ALTER TABLE mtm.deleted_rows REPLICA IDENTITY FULL;

-- Not more columns of mtm.conflict_history, because programs may rely on its SELECT *.
-- Unlike a serial number, a uuid names no other row when it is used on the wrong node.
CREATE TABLE mtm.discarded_rows (
	noted_at timestamptz NOT NULL,
	resolution text NOT NULL,
	nspname name NOT NULL,
	relname name NOT NULL,
	discarded_row json NOT NULL,
	exact bool NOT NULL,
	id uuid PRIMARY KEY DEFAULT pg_catalog.gen_random_uuid()
);
INSERT INTO mtm.discarded_rows
SELECT noted_at, resolution, nspname, relname, loser, false
FROM mtm.conflict_history, COALESCE(CASE WHEN resolution = 'skip' THEN remote_row END, local_row) loser
WHERE loser IS NOT NULL;
CREATE INDEX discarded_rows_noted_at ON mtm.discarded_rows (noted_at);
COMMENT ON TABLE mtm.discarded_rows IS 'asynchronous cluster: the rows that mtm.restore_row() can bring back';

CREATE FUNCTION mtm.restore_row(conflict uuid, changes jsonb DEFAULT '{}', overwrite bool DEFAULT false)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_restore_row' LANGUAGE C VOLATILE;
COMMENT ON FUNCTION mtm.restore_row IS 'asynchronous cluster: brings back a row that a conflict has discarded';

CREATE FUNCTION mtm.close_relations(allowed int, timeout_ms int, names text[]) RETURNS int8
AS 'MODULE_PATHNAME', 'mtm_close_relations' LANGUAGE C VOLATILE STRICT;
CREATE FUNCTION mtm.merge_from(node int, upto int8, timeout_ms int) RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_merge_from' LANGUAGE C VOLATILE STRICT;

CREATE TABLE mtm.role_versions (
	role oid,
	attribute text,
	version int8 NOT NULL,
	PRIMARY KEY (role, attribute)
);
COMMENT ON TABLE mtm.role_versions IS
'asynchronous cluster: the version of the latest change to each login attribute of a role';

CREATE FUNCTION mtm.apply_role_attribute(role text, attribute text, value text, version int8) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_role_attribute' LANGUAGE C VOLATILE;

REVOKE ALL ON FUNCTION mtm.close_relations, mtm.merge_from, mtm.apply_role_attribute FROM PUBLIC;

CREATE TABLE mtm.row_images (
	relation oid NOT NULL,
	key int8 NOT NULL,
	key2 int8 NOT NULL,
	kept int8 NOT NULL,
	sequence int8 NOT NULL,
	version int8 NOT NULL,
	born int8 NOT NULL,
	other_key int8 NOT NULL,
	other_key2 int8 NOT NULL,
	other_relation oid NOT NULL,
	shape int4 NOT NULL,
	kind "char" NOT NULL,
	image bytea
);
CREATE INDEX row_images_key ON mtm.row_images (relation, key);
COMMENT ON TABLE mtm.row_images IS
'asynchronous cluster: earlier states of rows, to which conflict resolution may have to return';

CREATE TABLE mtm.timelines (
	node int2 PRIMARY KEY,
	runs bytea NOT NULL
) WITH (fillfactor = 50);
COMMENT ON TABLE mtm.timelines IS
'asynchronous cluster: the server starts and WAL positions of the other nodes, to detect a restored data directory';

-- A step of the ALTER TABLE statements that send the table's rows
CREATE FUNCTION mtm.apply_check_rows(relation regclass, ignored_columns text, checksum int8)
RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_check_rows' LANGUAGE C VOLATILE STRICT;
