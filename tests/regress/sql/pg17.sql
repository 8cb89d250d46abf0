-- What PostgreSQL 17 brought.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
CREATE SCHEMA v17;
SET search_path = v17;

-- MERGE: rows that the source lacks, RETURNING, views
CREATE TABLE stock (id int PRIMARY KEY, n int, note text);
CREATE TABLE bare (id int, n int);
CREATE VIEW shop AS SELECT id, n FROM stock WHERE n < 100;
INSERT INTO stock SELECT i, i, 'old' FROM generate_series(1, 6) i;
INSERT INTO bare SELECT i / 2, i / 2 FROM generate_series(1, 6) i;
MERGE INTO stock s USING (VALUES (1, 10), (2, 20), (9, 90)) v(id, n) ON s.id = v.id
WHEN MATCHED AND v.n > 10 THEN DELETE
WHEN MATCHED THEN UPDATE SET n = v.n
WHEN NOT MATCHED THEN INSERT VALUES (v.id, v.n, 'new')
WHEN NOT MATCHED BY SOURCE AND s.id > 4 THEN DELETE
WHEN NOT MATCHED BY SOURCE THEN UPDATE SET note = 'alone'
RETURNING merge_action(), s.id, s.n, s.note;
MERGE INTO bare b USING stock s ON b.id = s.id
WHEN MATCHED THEN UPDATE SET n = -b.n
WHEN NOT MATCHED BY SOURCE THEN DELETE;
MERGE INTO shop USING (VALUES (1, 11), (7, 70)) v(id, n) ON shop.id = v.id
WHEN MATCHED THEN UPDATE SET n = v.n
WHEN NOT MATCHED THEN INSERT VALUES (v.id, v.n);
WITH m AS (MERGE INTO stock USING (VALUES (3)) v(id) ON stock.id = v.id WHEN MATCHED THEN DELETE RETURNING stock.*)
INSERT INTO bare SELECT id, n FROM m;
SELECT * FROM stock ORDER BY id;

-- COPY that leaves out bad rows, and that fills in defaults
COPY bare FROM STDIN (ON_ERROR ignore);
100	1
x	2
102	3
\.
CREATE TABLE counted (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, d int DEFAULT 7, t text);
COPY counted (d, t) FROM STDIN (DEFAULT '\D', ON_ERROR ignore);
1	a
\D	b
z	c
4	d
\.
SELECT id <> lag(id, 1, 0) OVER (ORDER BY id) AS distinct_id, d, t FROM counted ORDER BY id;

-- identity columns and exclusion constraints of partitioned tables
CREATE TABLE parts (id bigint GENERATED ALWAYS AS IDENTITY, p int, v text) PARTITION BY LIST (p);
CREATE TABLE parts1 PARTITION OF parts FOR VALUES IN (1);
CREATE TABLE parts2 (p int, id bigint NOT NULL, v text);
ALTER TABLE parts ATTACH PARTITION parts2 FOR VALUES IN (2);
INSERT INTO parts (p, v) SELECT i % 2 + 1, 'parent' FROM generate_series(1, 10) i;
INSERT INTO parts1 (p, v) VALUES (1, 'partition'), (1, 'partition');
COPY parts2 (p, v) FROM STDIN;
2	copied
2	copied
\.
COPY parts (p, v) FROM STDIN;
1	copied
2	copied
\.
SELECT count(*), count(DISTINCT id) FROM parts;
UPDATE parts SET p = 3 - p WHERE v = 'copied';
ALTER TABLE parts DETACH PARTITION parts2;
CREATE TABLE apart (g int4range, r int4range, EXCLUDE USING gist (g WITH =, r WITH &&)) PARTITION BY RANGE (g);
CREATE TABLE apart1 PARTITION OF apart DEFAULT;
INSERT INTO apart VALUES ('[1,2)', '[1,5)'), ('[1,2)', '[5,9)'), ('[2,3)', '[1,5)');
INSERT INTO apart VALUES ('[1,2)', '[4,6)');
UPDATE apart SET r = '[1,4)' WHERE r = '[1,5)';
INSERT INTO apart VALUES ('[1,2)', '[4,5)');

-- the expression of a generated column
CREATE TABLE g (id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (n * 2) STORED);
INSERT INTO g SELECT i, i FROM generate_series(1, 5) i;
ALTER TABLE g ALTER COLUMN twice SET EXPRESSION AS (n * 2 + 1);
UPDATE g SET n = n + 1 WHERE id < 3;
SELECT sum(twice) FROM g;

-- who may maintain a table without being its owner
CREATE TABLE log (id int PRIMARY KEY, at int, t text) WITH (fillfactor = 50);
CREATE INDEX ON log USING brin (at);
INSERT INTO log SELECT i, i, 't' FROM generate_series(1, 100) i;
CREATE ROLE regress_keeper;
CREATE ROLE regress_all_keeper IN ROLE pg_maintain;
GRANT USAGE ON SCHEMA v17 TO regress_keeper, regress_all_keeper;
GRANT MAINTAIN ON log TO regress_keeper;
CREATE MATERIALIZED VIEW counts AS SELECT count(*) FROM log;
GRANT MAINTAIN ON counts TO regress_keeper;
INSERT INTO log VALUES (0, 0, '');
CREATE VIEW files AS SELECT relname, pg_relation_filenode(oid) AS file FROM pg_class WHERE relnamespace = 'v17'::regnamespace;
GRANT SELECT ON files TO regress_keeper;
SELECT mtm.last_commit() AS token \gset
\c :node2
SELECT mtm.wait_for(:token);
SELECT file AS file2 FROM v17.files WHERE relname = 'log' \gset
\c :node1
SET client_min_messages = warning;
SET search_path = v17;
SET ROLE regress_keeper;
VACUUM FULL log;
REFRESH MATERIALIZED VIEW counts;
REINDEX TABLE g;
RESET ROLE;
\c :node2
SELECT file <> :file2 AS rewritten FROM v17.files WHERE relname = 'log';
SELECT file AS index2 FROM v17.files WHERE relname = 'log_at_idx' \gset
SELECT file AS file2 FROM v17.files WHERE relname = 'log' \gset
\c :node1
SET client_min_messages = warning;
SET search_path = v17;
SET ROLE regress_keeper;
REINDEX INDEX log_at_idx;
RESET ROLE;
SET ROLE regress_all_keeper;
CLUSTER log USING log_pkey;
RESET ROLE;
\c :node2
SELECT file <> :index2 AS rebuilt FROM v17.files WHERE relname = 'log_at_idx';
SELECT file <> :file2 AS clustered FROM v17.files WHERE relname = 'log';
\c :node1
SET client_min_messages = warning;
SET search_path = v17;

-- event triggers: REINDEX, and login, also of one that writes
CREATE TABLE seen (id uuid DEFAULT gen_random_uuid() PRIMARY KEY, what text);
CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO v17.seen (what) VALUES (tg_event || '' '' || tg_tag); END';
CREATE EVENT TRIGGER regress_reindex ON ddl_command_end WHEN TAG IN ('REINDEX') EXECUTE FUNCTION note();
REINDEX TABLE g;
CREATE EVENT TRIGGER regress_login ON login EXECUTE FUNCTION note();
SELECT mtm.last_commit() AS token \gset
\c :node2
SELECT mtm.wait_for(:token);
\c :node2
SELECT mtm.last_commit() AS token \gset
\c :node1
SELECT mtm.wait_for(:token);
DROP EVENT TRIGGER regress_login;
DROP EVENT TRIGGER regress_reindex;
SET client_min_messages = warning;
SET search_path = v17;
SELECT what, count(*) > 1 AS several FROM seen GROUP BY 1 ORDER BY 1;

-- other definitions
CREATE COLLATION plain (provider = builtin, locale = 'C.UTF-8');
CREATE TABLE collated (t text COLLATE plain PRIMARY KEY, i interval DEFAULT 'infinity', n int DEFAULT random(1, 1000000));
INSERT INTO collated VALUES ('b'), ('a'), ('B');
ALTER TABLE collated ADD COLUMN r int DEFAULT random(1, 1000000);
UPDATE collated SET n = 0 WHERE t = 'b';
CREATE STATISTICS ON t, i FROM collated;
ALTER TABLE collated ALTER n SET STORAGE DEFAULT, ALTER t SET STATISTICS DEFAULT;
REINDEX SCHEMA v17;
\i :same
DROP SCHEMA v17 CASCADE;
DROP ROLE regress_keeper, regress_all_keeper;
\i :same
