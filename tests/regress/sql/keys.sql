-- Which pairs of transactions conflict: A runs on node 1; before it commits, B
-- runs and commits on node 2.  Twice: A commits at once, and after node 1 has
-- applied B.  What is expected is what one server's locks would do.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
\set outcome :include/outcome.inc
\set run_cases :include/run_cases.inc
CREATE SCHEMA k;
\i :outcome
CREATE EXTENSION citext SCHEMA k;
CREATE EXTENSION btree_gist SCHEMA k;
SET search_path = k;
CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TYPE unused AS (a int);
CREATE TABLE parent (id int PRIMARY KEY, alt int UNIQUE, n int DEFAULT 0);
CREATE TABLE child (id int PRIMARY KEY, p int REFERENCES parent ON DELETE CASCADE, q int REFERENCES parent (alt));
CREATE TABLE strict_child (id int PRIMARY KEY, p int REFERENCES parent);
CREATE INDEX ON child (p);
CREATE INDEX ON child (q);
CREATE INDEX ON strict_child (p);
CREATE TABLE kv (k int PRIMARY KEY, u int UNIQUE, n int DEFAULT 0);
CREATE TABLE other (k int PRIMARY KEY);
CREATE TABLE nnd (k int PRIMARY KEY, u int, UNIQUE NULLS NOT DISTINCT (u));
CREATE TABLE bare (a int, b numeric);
CREATE TABLE bare_parent (id int UNIQUE NOT NULL, n int);
CREATE TABLE bare_child (id int PRIMARY KEY, p int REFERENCES bare_parent (id));
CREATE TABLE part_u (k int PRIMARY KEY, u int, live bool);
CREATE UNIQUE INDEX ON part_u (u) WHERE live;
CREATE TABLE expr_u (k int PRIMARY KEY, t text);
CREATE UNIQUE INDEX ON expr_u (lower(t));
CREATE TABLE excl (k int PRIMARY KEY, r int4range, n int, EXCLUDE USING gist (r WITH &&));
CREATE TABLE excl_late (k int PRIMARY KEY, r int4range, EXCLUDE USING gist (r WITH &&) DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE excl_eq (n numeric, v varchar, m mood, r int4range, EXCLUDE USING gist (n WITH =, v WITH =, m WITH =, r WITH &&) DEFERRABLE);
CREATE TABLE excl_ne (cage int, animal int, EXCLUDE USING gist (cage WITH =, animal WITH <>) DEFERRABLE);
CREATE TABLE late (k int PRIMARY KEY, u int UNIQUE DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE num (k numeric PRIMARY KEY);
CREATE TABLE flt (k float8 PRIMARY KEY);
CREATE TABLE chr (k char(5) PRIMARY KEY);
CREATE TABLE ci (k citext PRIMARY KEY);
SELECT to_regcollation('"und-x-icu"') IS NOT NULL AS has_icu \gset
\if :has_icu
CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TABLE coll (k text COLLATE nocase PRIMARY KEY);
\else
-- without ICU, case 605 only repeats that of citext
CREATE TABLE coll (k citext PRIMARY KEY);
\endif
CREATE TABLE enu (k mood PRIMARY KEY);
CREATE TABLE enua (k mood[] PRIMARY KEY);
CREATE TABLE moved (k int PRIMARY KEY, n int) PARTITION BY RANGE (k);
CREATE TABLE moved1 PARTITION OF moved FOR VALUES FROM (0) TO (100);
CREATE TABLE moved2 PARTITION OF moved FOR VALUES FROM (100) TO (200);
CREATE TABLE ri (a int NOT NULL, b int NOT NULL UNIQUE, n int, PRIMARY KEY (a));
ALTER TABLE ri REPLICA IDENTITY USING INDEX ri_b_key;

CREATE PROCEDURE reset() LANGUAGE sql AS $$
	DELETE FROM strict_child; DELETE FROM child; DELETE FROM parent; DELETE FROM kv; DELETE FROM other; DELETE FROM nnd;
	TRUNCATE bare; DELETE FROM bare_child; DELETE FROM bare_parent; DELETE FROM part_u; DELETE FROM expr_u; DELETE FROM excl;
	DELETE FROM excl_late; DELETE FROM late; DELETE FROM num; DELETE FROM flt; DELETE FROM chr; DELETE FROM ci; DELETE FROM coll;
	DELETE FROM enu; DELETE FROM enua; DELETE FROM moved; DELETE FROM ri; DELETE FROM excl_eq; DELETE FROM excl_ne;
	INSERT INTO parent SELECT g, g, 0 FROM generate_series(1, 9) g;
	INSERT INTO child SELECT g, g, g FROM generate_series(1, 2) g;
	INSERT INTO kv SELECT g, g, 0 FROM generate_series(1, 9) g;
	INSERT INTO bare VALUES (1, 1), (2, 2);
	INSERT INTO bare_parent SELECT g, 0 FROM generate_series(1, 9) g;
	INSERT INTO part_u VALUES (1, 1, true), (2, 2, false);
	INSERT INTO expr_u VALUES (1, 'One');
	INSERT INTO excl VALUES (1, '[1,5)', 0);
	INSERT INTO excl_late VALUES (1, '[1,5)');
	INSERT INTO late VALUES (1, 1), (2, 2);
	INSERT INTO moved VALUES (1, 1), (2, 2);
	INSERT INTO ri VALUES (1, 1, 0), (2, 2, 0);
$$;

INSERT INTO cases VALUES
(101, 'UPDATE kv SET n = 1 WHERE k = 1', 'UPDATE kv SET n = 2 WHERE k = 1'),
(102, 'UPDATE kv SET n = 1 WHERE k = 1', 'UPDATE kv SET n = 2 WHERE k = 2'),
(103, 'UPDATE kv SET n = 1 WHERE k = 1', 'DELETE FROM kv WHERE k = 1'),
(104, 'DELETE FROM kv WHERE k = 1', 'UPDATE kv SET n = 1 WHERE k = 1'),
(105, 'DELETE FROM kv WHERE k = 1', 'DELETE FROM kv WHERE k = 1'),
(106, 'INSERT INTO kv VALUES (20)', 'INSERT INTO kv VALUES (20)'),
(107, 'INSERT INTO kv VALUES (20)', 'INSERT INTO kv VALUES (21)'),
(108, 'INSERT INTO kv VALUES (20, 20)', 'INSERT INTO kv VALUES (21, 20)'),
(109, 'UPDATE kv SET u = 20 WHERE k = 1', 'UPDATE kv SET u = 20 WHERE k = 2'),
(110, 'UPDATE kv SET k = 20 WHERE k = 1', 'UPDATE kv SET n = 2 WHERE k = 1'),
(111, 'UPDATE kv SET n = 2 WHERE k = 1', 'UPDATE kv SET k = 20 WHERE k = 1'),
(112, 'UPDATE kv SET k = 20 WHERE k = 1', 'INSERT INTO kv VALUES (20)'),
(113, 'INSERT INTO kv VALUES (1, 77) ON CONFLICT (k) DO UPDATE SET n = 3', 'UPDATE kv SET n = 4 WHERE k = 1'),
(114, 'INSERT INTO kv VALUES (1, 77) ON CONFLICT DO NOTHING; INSERT INTO other VALUES (1)', 'UPDATE kv SET n = 4 WHERE k = 1'),
(115, 'INSERT INTO nnd VALUES (1, NULL)', 'INSERT INTO nnd VALUES (2, NULL)'),
(116, 'SAVEPOINT s; UPDATE kv SET n = 1 WHERE k = 1; ROLLBACK TO s; UPDATE kv SET n = 1 WHERE k = 2', 'UPDATE kv SET n = 2 WHERE k = 1'),
-- foreign keys
(201, 'DELETE FROM parent WHERE id = 5', 'INSERT INTO strict_child VALUES (1, 5)'),
(202, 'INSERT INTO strict_child VALUES (1, 5)', 'DELETE FROM parent WHERE id = 5'),
(203, 'DELETE FROM parent WHERE id = 5', 'INSERT INTO strict_child VALUES (1, 6)'),
(204, 'UPDATE parent SET n = 1 WHERE id = 5', 'INSERT INTO strict_child VALUES (1, 5)'),
(205, 'INSERT INTO strict_child VALUES (1, 5)', 'UPDATE parent SET n = 1 WHERE id = 5'),
(206, 'INSERT INTO strict_child VALUES (1, 5)', 'INSERT INTO strict_child VALUES (2, 5)'),
(207, 'UPDATE parent SET alt = 50 WHERE id = 5', 'INSERT INTO child VALUES (10, NULL, 5)'),
(208, 'INSERT INTO child VALUES (10, NULL, 5)', 'UPDATE parent SET alt = 50 WHERE id = 5'),
(209, 'DELETE FROM parent WHERE id = 5', 'INSERT INTO child VALUES (10, NULL, 5)'),
(210, 'DELETE FROM child WHERE id = 1; DELETE FROM parent WHERE id = 1', 'UPDATE child SET q = NULL WHERE id = 1'),
(211, 'UPDATE child SET q = NULL WHERE id = 1', 'DELETE FROM child WHERE id = 1; DELETE FROM parent WHERE id = 1'),
(212, 'DELETE FROM bare_parent WHERE id = 5', 'INSERT INTO bare_child VALUES (1, 5)'),
(213, 'INSERT INTO bare_child VALUES (1, 5)', 'DELETE FROM bare_parent WHERE id = 5'),
(214, 'UPDATE bare_parent SET id = 50 WHERE id = 5', 'INSERT INTO bare_child VALUES (1, 5)'),
(215, 'INSERT INTO bare_child VALUES (1, 5)', 'UPDATE bare_parent SET n = 1 WHERE id = 5'),
(216, 'UPDATE bare_parent SET n = 1 WHERE id = 5', 'INSERT INTO bare_child VALUES (1, 5)'),
-- row locks
(301, 'SELECT 1 FROM kv WHERE k = 1 FOR UPDATE; INSERT INTO other VALUES (1)', 'SELECT 1 FROM kv WHERE k = 1 FOR UPDATE; INSERT INTO other VALUES (2)'),
(302, 'SELECT 1 FROM kv WHERE k = 1 FOR SHARE; INSERT INTO other VALUES (1)', 'UPDATE kv SET n = 1 WHERE k = 1'),
(303, 'UPDATE kv SET n = 1 WHERE k = 1', 'SELECT 1 FROM kv WHERE k = 1 FOR SHARE; INSERT INTO other VALUES (2)'),
(304, 'SELECT 1 FROM kv WHERE k = 1 FOR SHARE; INSERT INTO other VALUES (1)', 'SELECT 1 FROM kv WHERE k = 1 FOR SHARE; INSERT INTO other VALUES (2)'),
(305, 'UPDATE kv SET n = 1 WHERE k = 1', 'SELECT 1 FROM kv WHERE k = 1 FOR UPDATE; INSERT INTO other VALUES (2)'),
(306, 'UPDATE kv SET n = 1 WHERE k = 1', 'SELECT 1 FROM kv WHERE k = 1 FOR KEY SHARE; INSERT INTO other VALUES (2)'),
(307, 'INSERT INTO strict_child VALUES (1, 5)', 'SELECT 1 FROM parent WHERE id = 5 FOR UPDATE; INSERT INTO other VALUES (2)'),
(308, 'INSERT INTO strict_child VALUES (1, 5)', 'SELECT 1 FROM parent WHERE id = 5 FOR NO KEY UPDATE; INSERT INTO other VALUES (2)'),
(309, 'SELECT 1 FROM parent WHERE id = 5 FOR UPDATE; INSERT INTO other VALUES (1)', 'INSERT INTO strict_child VALUES (1, 5)'),
(310, 'INSERT INTO strict_child VALUES (1, 5)', 'SELECT 1 FROM parent WHERE id = 5 FOR UPDATE; UPDATE parent SET n = 1 WHERE id = 5'),
(311, 'SELECT 1 FROM kv WHERE k = 1 FOR SHARE; INSERT INTO other VALUES (1)', 'SELECT 1 FROM kv WHERE k = 1 FOR NO KEY UPDATE; INSERT INTO other VALUES (2)'),
(312, 'SELECT 1 FROM bare WHERE a = 1 FOR UPDATE; INSERT INTO other VALUES (1)', 'SELECT 1 FROM bare WHERE a = 1 FOR UPDATE; INSERT INTO other VALUES (2)'),
(313, 'SELECT 1 FROM kv WHERE k = 1 FOR UPDATE', 'UPDATE kv SET n = 1 WHERE k = 2'),
-- tables without identity
(401, 'UPDATE bare SET b = 3 WHERE a = 1', 'UPDATE bare SET b = 4 WHERE a = 1'),
(402, 'UPDATE bare SET b = 3 WHERE a = 1', 'UPDATE bare SET b = 4 WHERE a = 2'),
(403, 'DELETE FROM bare WHERE a = 1', 'DELETE FROM bare WHERE a = 1'),
(404, 'INSERT INTO bare VALUES (5, 5)', 'INSERT INTO bare VALUES (5, 5)'),
-- special unique indexes, exclusion constraints
(501, 'INSERT INTO part_u VALUES (3, 3, true)', 'INSERT INTO part_u VALUES (4, 3, true)'),
(502, 'INSERT INTO part_u VALUES (3, 3, true)', 'INSERT INTO part_u VALUES (4, 3, false)'),
(503, 'UPDATE part_u SET live = true, u = 7 WHERE k = 2', 'INSERT INTO part_u VALUES (4, 7, true)'),
(504, $$INSERT INTO expr_u VALUES (2, 'Two')$$, $$INSERT INTO expr_u VALUES (3, 'TWO')$$),
(505, $$UPDATE expr_u SET t = 'ONE' WHERE k = 1$$, $$INSERT INTO expr_u VALUES (3, 'three')$$),
(506, $$INSERT INTO excl VALUES (2, '[10,20)')$$, $$INSERT INTO excl VALUES (3, '[15,16)')$$),
(507, $$UPDATE excl SET n = 1 WHERE k = 1$$, $$INSERT INTO excl VALUES (3, '[15,16)')$$),
(508, $$INSERT INTO excl_late VALUES (2, '[10,20)')$$, $$INSERT INTO excl_late VALUES (3, '[15,16)')$$),
(509, $$INSERT INTO late VALUES (5, 5)$$, $$INSERT INTO late VALUES (6, 5)$$),
(510, $$UPDATE late SET u = 5 WHERE k = 1$$, $$UPDATE late SET u = 5 WHERE k = 2$$),
(551, $$INSERT INTO excl_eq VALUES (1.0, 'a', 'ok', '[1,5)')$$, $$INSERT INTO excl_eq VALUES (1.00, 'a', 'ok', '[4,6)')$$),
(552, $$INSERT INTO excl_eq VALUES (1, 'a', 'ok', '[1,5)')$$, $$INSERT INTO excl_eq VALUES (2, 'a', 'ok', '[1,5)')$$),
(553, $$INSERT INTO excl_eq VALUES (1, 'a', 'ok', '[1,5)')$$, $$INSERT INTO excl_eq VALUES (1, 'b', 'ok', '[1,5)')$$),
(554, $$INSERT INTO excl_eq VALUES (1, 'a', 'ok', '[1,5)')$$, $$INSERT INTO excl_eq VALUES (1, 'a', 'sad', '[1,5)')$$),
(555, $$INSERT INTO excl_eq VALUES (NULL, 'a', 'ok', '[1,5)')$$, $$INSERT INTO excl_eq VALUES (NULL, 'a', 'ok', '[1,5)')$$),
(556, $$INSERT INTO excl_ne VALUES (1, 1)$$, $$INSERT INTO excl_ne VALUES (1, 2)$$),
-- equal, but not the same
(601, 'INSERT INTO num VALUES (1.0)', 'INSERT INTO num VALUES (1.00)'),
(602, $$INSERT INTO flt VALUES ('-0')$$, 'INSERT INTO flt VALUES (0)'),
(603, $$INSERT INTO chr VALUES ('a')$$, $$INSERT INTO chr VALUES ('a   ')$$),
(604, $$INSERT INTO ci VALUES ('Abc')$$, $$INSERT INTO ci VALUES ('aBC')$$),
(605, $$INSERT INTO coll VALUES ('Abc')$$, $$INSERT INTO coll VALUES ('aBC')$$),
(606, $$INSERT INTO enu VALUES ('sad')$$, $$INSERT INTO enu VALUES ('sad')$$),
(607, $$INSERT INTO enu VALUES ('sad')$$, $$INSERT INTO enu VALUES ('ok')$$),
(608, $$INSERT INTO enua VALUES ('{sad}')$$, $$INSERT INTO enua VALUES ('{sad}')$$),
-- other identities, partitions
(701, 'UPDATE ri SET n = 1 WHERE a = 1', 'UPDATE ri SET n = 2 WHERE b = 1'),
(702, 'UPDATE ri SET a = 10 WHERE a = 1', 'UPDATE ri SET a = 10 WHERE a = 2'),
(703, 'UPDATE moved SET k = 101 WHERE k = 1', 'UPDATE moved SET n = 5 WHERE k = 1'),
(704, 'UPDATE moved SET k = 101 WHERE k = 1', 'INSERT INTO moved VALUES (101, 1)'),
(705, 'UPDATE moved SET n = 5 WHERE k = 1', 'UPDATE moved SET n = 5 WHERE k = 2'),
-- locks of tables, TRUNCATE, DDL
(801, 'LOCK TABLE kv IN EXCLUSIVE MODE; INSERT INTO other VALUES (1)', 'INSERT INTO kv VALUES (20)'),
(802, 'INSERT INTO kv VALUES (20)', 'LOCK TABLE kv IN SHARE MODE; INSERT INTO other VALUES (1)'),
(803, 'LOCK TABLE kv IN ROW EXCLUSIVE MODE; INSERT INTO other VALUES (1)', 'INSERT INTO kv VALUES (20)'),
(804, 'LOCK TABLE moved IN SHARE MODE; INSERT INTO other VALUES (1)', 'INSERT INTO moved VALUES (50, 1)'),
(805, 'LOCK TABLE parent IN EXCLUSIVE MODE; INSERT INTO other VALUES (1)', 'INSERT INTO strict_child VALUES (1, 5)'),
(806, 'TRUNCATE kv', 'INSERT INTO kv VALUES (20)'),
(807, 'INSERT INTO kv VALUES (20)', 'TRUNCATE kv'),
(808, 'TRUNCATE parent CASCADE', 'INSERT INTO strict_child VALUES (1, NULL)'),
(809, 'ALTER TABLE kv ADD CHECK (n < 1000)', 'INSERT INTO kv VALUES (20)'),
(810, 'INSERT INTO kv VALUES (20)', 'ALTER TABLE kv ADD CHECK (n < 1000)'),
(811, 'CREATE UNIQUE INDEX ON kv (n, k)', 'UPDATE kv SET n = 7 WHERE k = 1'),
(812, 'ALTER TABLE other ADD FOREIGN KEY (k) REFERENCES parent NOT VALID', 'DELETE FROM parent WHERE id = 5'),
(813, 'CREATE TABLE d1 (i int)', $$COMMENT ON TABLE num IS 'b'$$),
(814, 'DROP TYPE unused', 'CREATE OR REPLACE VIEW d3 AS SELECT NULL::unused AS u; CREATE OR REPLACE FUNCTION d3() RETURNS int LANGUAGE sql AS ''SELECT 1''; DROP VIEW d3'),
(815, 'CREATE OR REPLACE VIEW d4 AS SELECT * FROM kv', 'INSERT INTO kv VALUES (20)'),
(816, 'DROP TABLE IF EXISTS d5; CREATE TABLE d5 AS SELECT * FROM kv', 'UPDATE kv SET n = 1 WHERE k = 1'),
-- more keys than an entry holds (who comes first is a matter of luck: only after B was applied)
(901, 'INSERT INTO kv SELECT g, g FROM generate_series(100, 40000) g', 'INSERT INTO kv VALUES (50000)'),
(902, 'INSERT INTO kv VALUES (50000)', 'INSERT INTO kv SELECT g, g FROM generate_series(100, 40000) g'),
(903, 'INSERT INTO parent SELECT g, g FROM generate_series(10, 40000) g; INSERT INTO strict_child SELECT g, g FROM generate_series(1, 40000) g', 'DELETE FROM parent WHERE id = 5'),
(904, 'INSERT INTO bare SELECT g, g FROM generate_series(100, 70000) g', 'INSERT INTO other VALUES (1)');

\i :run_cases
-- a delete, and then so many foreign key checks elsewhere that their keys are coarse
SELECT wait_for('a2', 'b');
SELECT dblink_exec('a', 'CALL reset()'), dblink_exec('a', 'INSERT INTO parent SELECT g, g FROM generate_series(10, 40000) g');
SELECT wait_for('b', 'a');
SELECT run('a', 'BEGIN; DELETE FROM parent WHERE id = 7');
SELECT run('b', 'INSERT INTO strict_child SELECT g, g FROM generate_series(3, 40000) g');
SELECT wait_for('a2', 'b');
\set VERBOSITY sqlstate
SELECT dblink_exec('a', 'COMMIT');
\set VERBOSITY terse
SELECT dblink_disconnect(c) FROM unnest('{a,a2,b}'::text[]) c;
\c :node1
SET client_min_messages = warning;
SELECT count(*) AS orphans FROM k.strict_child c LEFT JOIN k.parent p ON p.id = c.p WHERE p.id IS NULL;
\i :same
\c :node1
SET client_min_messages = warning;
DROP SCHEMA k CASCADE;
