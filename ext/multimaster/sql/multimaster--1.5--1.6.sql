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

CREATE TABLE mtm.timelines (
	node int2 PRIMARY KEY,
	runs bytea NOT NULL
) WITH (fillfactor = 50);
COMMENT ON TABLE mtm.timelines IS
'asynchronous cluster: the server starts and WAL positions of the other nodes, to detect a restored data directory';
