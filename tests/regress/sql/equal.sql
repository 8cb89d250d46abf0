-- More pairs of transactions, as in keys.sql: values that are equal without being
-- the same, and every kind of constraint and action.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
\set outcome :include/outcome.inc
\set run_cases :include/run_cases.inc
CREATE SCHEMA k;
\i :outcome
SET search_path = k;
CREATE EXTENSION citext SCHEMA k;
CREATE EXTENSION hstore SCHEMA k;
CREATE EXTENSION btree_gist SCHEMA k;
CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE COLLATION german (provider = icu, locale = 'de-u-ks-level2', deterministic = false);
CREATE TABLE collated (t text COLLATE german PRIMARY KEY);
INSERT INTO collated VALUES ('Abc');
INSERT INTO collated VALUES ('aBC');
CREATE TYPE mood AS ENUM ('sad', 'SAD', 'ok');
CREATE TYPE pair AS (n numeric, c citext);
CREATE TYPE nested AS (p pair, a numeric[]);
CREATE TYPE moods AS (m mood, n numeric);
CREATE DOMAIN ci_domain AS citext CHECK (VALUE <> '');
CREATE TYPE ci_range AS RANGE (subtype = citext);
CREATE TYPE nocase_range AS RANGE (subtype = text, collation = nocase);

-- types whose default equality is their owner's, and an enum with another one
CREATE TYPE own AS (t text);
CREATE FUNCTION bttextcmp(text, text) RETURNS int IMMUTABLE LANGUAGE sql AS
	$$ SELECT CASE WHEN $1 < $2 THEN -1 WHEN $1 > $2 THEN 1 ELSE 0 END $$;
CREATE FUNCTION own_cmp(own, own) RETURNS int IMMUTABLE LANGUAGE sql AS
	$$ SELECT k.bttextcmp(lower(($1).t), lower(($2).t)) $$;
CREATE FUNCTION own_lt(own, own) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.own_cmp($1, $2) < 0';
CREATE FUNCTION own_le(own, own) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.own_cmp($1, $2) <= 0';
CREATE FUNCTION own_eq(own, own) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.own_cmp($1, $2) = 0';
CREATE FUNCTION own_ge(own, own) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.own_cmp($1, $2) >= 0';
CREATE FUNCTION own_gt(own, own) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.own_cmp($1, $2) > 0';
CREATE OPERATOR < (LEFTARG = own, RIGHTARG = own, FUNCTION = own_lt);
CREATE OPERATOR <= (LEFTARG = own, RIGHTARG = own, FUNCTION = own_le);
CREATE OPERATOR = (LEFTARG = own, RIGHTARG = own, FUNCTION = own_eq);
CREATE OPERATOR >= (LEFTARG = own, RIGHTARG = own, FUNCTION = own_ge);
CREATE OPERATOR > (LEFTARG = own, RIGHTARG = own, FUNCTION = own_gt);
CREATE OPERATOR CLASS own_ops DEFAULT FOR TYPE own USING btree AS
	OPERATOR 1 <, OPERATOR 2 <=, OPERATOR 3 =, OPERATOR 4 >=, OPERATOR 5 >, FUNCTION 1 own_cmp(own, own);
CREATE FUNCTION mood_cmp(mood, mood) RETURNS int IMMUTABLE LANGUAGE sql AS
	$$ SELECT k.bttextcmp(lower($1::text), lower($2::text)) $$;
CREATE FUNCTION mood_lt(mood, mood) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.mood_cmp($1, $2) < 0';
CREATE FUNCTION mood_le(mood, mood) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.mood_cmp($1, $2) <= 0';
CREATE FUNCTION mood_eq(mood, mood) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.mood_cmp($1, $2) = 0';
CREATE FUNCTION mood_ge(mood, mood) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.mood_cmp($1, $2) >= 0';
CREATE FUNCTION mood_gt(mood, mood) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT k.mood_cmp($1, $2) > 0';
CREATE OPERATOR <# (LEFTARG = mood, RIGHTARG = mood, FUNCTION = mood_lt);
CREATE OPERATOR <=# (LEFTARG = mood, RIGHTARG = mood, FUNCTION = mood_le);
CREATE OPERATOR =# (LEFTARG = mood, RIGHTARG = mood, FUNCTION = mood_eq);
CREATE OPERATOR >=# (LEFTARG = mood, RIGHTARG = mood, FUNCTION = mood_ge);
CREATE OPERATOR ># (LEFTARG = mood, RIGHTARG = mood, FUNCTION = mood_gt);
CREATE OPERATOR CLASS mood_nocase_ops FOR TYPE mood USING btree AS
	OPERATOR 1 <#, OPERATOR 2 <=#, OPERATOR 3 =#, OPERATOR 4 >=#, OPERATOR 5 >#, FUNCTION 1 mood_cmp(mood, mood);

CREATE TABLE v (id int PRIMARY KEY, num numeric UNIQUE, f4 float4 UNIQUE, f8 float8 UNIQUE, bp char(6) UNIQUE, bpa char(6)[] UNIQUE,
	na numeric[] UNIQUE, j jsonb UNIQUE, nr numrange UNIQUE, nm nummultirange UNIQUE, p pair UNIQUE, pa pair[] UNIQUE, ne nested UNIQUE,
	ms moods UNIQUE, ci citext UNIQUE, cia citext[] UNIQUE, cd ci_domain UNIQUE, cda ci_domain[] UNIQUE, cr ci_range UNIQUE,
	nc text COLLATE nocase UNIQUE, nca text[] COLLATE nocase UNIQUE, ncr nocase_range UNIQUE, iv interval UNIQUE, tz timestamptz UNIQUE,
	ia inet UNIQUE, fr numrange[] UNIQUE, o own UNIQUE, oa own[] UNIQUE, hs hstore UNIQUE, bi bit(3) UNIQUE, mo money UNIQUE,
	me mood, n int);
CREATE UNIQUE INDEX ON v (me mood_nocase_ops);
CREATE TABLE two (a text COLLATE nocase, b char(3), n int, PRIMARY KEY (a, b));
CREATE TABLE part_u (id int PRIMARY KEY, t citext, n numeric, live bool);
CREATE UNIQUE INDEX ON part_u (((t::text || '!')::citext), n) WHERE live;
CREATE TABLE low (id int PRIMARY KEY, t text COLLATE nocase);
CREATE UNIQUE INDEX ON low (left(t, 2));
CREATE UNIQUE INDEX ON low ((t COLLATE "C")) WHERE id > 100;
CREATE TABLE nnd (id int PRIMARY KEY, a numeric, b int, UNIQUE NULLS NOT DISTINCT (a, b));

-- foreign keys
CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE, self int REFERENCES p ON DELETE SET NULL);
CREATE TABLE c_cascade (id int PRIMARY KEY, r int REFERENCES p ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE c_null (id int PRIMARY KEY, r int REFERENCES p (u) ON DELETE SET NULL ON UPDATE SET NULL);
CREATE TABLE c_default (id int PRIMARY KEY, r int DEFAULT 1 REFERENCES p ON DELETE SET DEFAULT ON UPDATE SET DEFAULT);
CREATE TABLE c_restrict (id int PRIMARY KEY, r int REFERENCES p ON DELETE RESTRICT ON UPDATE RESTRICT);
CREATE TABLE c_late (id int, r int REFERENCES p DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE p2 (a int, b int, PRIMARY KEY (a, b));
CREATE TABLE c2 (id int PRIMARY KEY, a int, b int DEFAULT 9, FOREIGN KEY (a, b) REFERENCES p2 MATCH FULL ON DELETE CASCADE);
CREATE TABLE c3 (id int PRIMARY KEY, a int, b int DEFAULT 9, FOREIGN KEY (a, b) REFERENCES p2 ON DELETE SET DEFAULT (b));
CREATE TABLE pp (k int PRIMARY KEY, n int) PARTITION BY RANGE (k);
CREATE TABLE pp1 PARTITION OF pp FOR VALUES FROM (0) TO (10);
CREATE TABLE pp2 PARTITION OF pp FOR VALUES FROM (10) TO (20);
CREATE TABLE c_pp (id int PRIMARY KEY, r int REFERENCES pp);
CREATE TABLE numbers (k numeric PRIMARY KEY);
CREATE TABLE c_numbers (id int PRIMARY KEY, r numeric REFERENCES numbers);

-- others
CREATE TABLE booking (id int PRIMARY KEY, room int, during int4range, cancelled bool DEFAULT false,
	EXCLUDE USING gist (room WITH =, during WITH &&) WHERE (NOT cancelled));
CREATE TABLE spot (id int PRIMARY KEY, c circle, EXCLUDE USING gist (c WITH &&));
CREATE TABLE late (id int PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, n int);
CREATE TABLE kv (k int PRIMARY KEY, u int UNIQUE, n int DEFAULT 0);
CREATE TABLE twin (a int, b text);
CREATE TABLE full_twin (a int, b text);
ALTER TABLE full_twin REPLICA IDENTITY FULL;
CREATE TABLE moved (k int, n int, PRIMARY KEY (k)) PARTITION BY RANGE (k);
CREATE TABLE moved1 PARTITION OF moved FOR VALUES FROM (0) TO (100);
CREATE TABLE moved2 PARTITION OF moved FOR VALUES FROM (100) TO (200);
CREATE TABLE base (id int PRIMARY KEY, n int);
CREATE TABLE derived (PRIMARY KEY (id)) INHERITS (base);
CREATE TABLE gen (id int PRIMARY KEY, a int, g int GENERATED ALWAYS AS (a % 10) STORED UNIQUE);

CREATE PROCEDURE reset() LANGUAGE sql AS $$
	DELETE FROM v; DELETE FROM two; DELETE FROM part_u; DELETE FROM low; DELETE FROM nnd;
	DELETE FROM c_cascade; DELETE FROM c_null; DELETE FROM c_default; DELETE FROM c_restrict; DELETE FROM c_late; DELETE FROM p;
	DELETE FROM c2; DELETE FROM c3; DELETE FROM p2; DELETE FROM c_pp; DELETE FROM pp; DELETE FROM c_numbers; DELETE FROM numbers;
	DELETE FROM booking; DELETE FROM spot; DELETE FROM late; DELETE FROM kv; DELETE FROM twin; DELETE FROM full_twin; DELETE FROM moved;
	DELETE FROM base; DELETE FROM gen;
	INSERT INTO v (id, num, ci) VALUES (1, 5.0, 'five'), (2, 6.0, 'six');
	INSERT INTO part_u VALUES (1, 'x', 1, false), (2, 'X', 1.0, false);
	INSERT INTO p SELECT g, g FROM generate_series(1, 9) g;
	INSERT INTO c_cascade VALUES (1, 2); INSERT INTO c_null VALUES (1, 2); INSERT INTO c_default VALUES (1, 2);
	INSERT INTO p2 VALUES (1, 1), (2, 2), (1, 9); INSERT INTO c3 VALUES (1, 1, 1);
	INSERT INTO pp VALUES (1, 0), (11, 0); INSERT INTO numbers VALUES (1.0), (2);
	INSERT INTO booking VALUES (1, 1, '[1,5)', false), (2, 1, '[1,5)', true);
	INSERT INTO late VALUES (1, 1), (2, 2), (3, 3);
	INSERT INTO kv SELECT g, g FROM generate_series(1, 5) g;
	INSERT INTO twin VALUES (1, 'same'), (1, 'same'), (2, 'other'); INSERT INTO full_twin SELECT * FROM twin;
	INSERT INTO moved VALUES (1, 1), (2, 2); INSERT INTO base VALUES (1, 1); INSERT INTO derived VALUES (2, 2);
	INSERT INTO gen VALUES (1, 1), (2, 2);
$$;

INSERT INTO cases SELECT 100 + row_number() OVER (), format('INSERT INTO v (id, %s) VALUES (11, %s)', col, a), format('INSERT INTO v (id, %s) VALUES (12, %s)', col, b)
FROM (VALUES
	('num', '1.0', '1.00'), ('num', '1.0', '1.01'), ('num', $$'NaN'$$, $$'nan'$$), ('f4', $$'-0'$$, '0'), ('f8', $$'NaN'$$, $$'nan'$$),
	('f8', $$'-0'$$, '0'), ('f8', '1e-300', '0'), ('bp', $$'a'$$, $$'a  '$$), ('bpa', $$'{a}'$$, $$'{"a  "}'$$), ('na', $$'{1.0,NULL}'$$, $$'{1.00,NULL}'$$),
	('na', $$'{1,2}'$$, $$'{2,1}'$$), ('j', $$'{"a": 1.0, "b": [2]}'$$, $$'{"b":[2.00],"a":1}'$$), ('j', '''1''', $$'"1"'$$), ('nr', $$'[1.0,2)'$$, $$'[1.00,2.0)'$$),
	('nm', $$'{[1.0,2),[3,4)}'$$, $$'{[1.00,2.0),[3.0,4)}'$$), ('p', $$'(1.0,Abc)'$$, $$'(1.00,aBC)'$$), ('p', $$'(1.0,Abc)'$$, $$'(1.00,)'$$),
	('pa', $$'{"(1.0,Abc)"}'$$, $$'{"(1.00,aBC)"}'$$), ('ne', $$'("(1.0,a)",{1})'$$, $$'("(1,A)",{1.0})'$$), ('ms', $$'(ok,1.0)'$$, $$'(ok,1)'$$),
	('ci', $$'Abc'$$, $$'aBC'$$), ('cia', $$'{Abc}'$$, $$'{aBC}'$$), ('cd', $$'Abc'$$, $$'aBC'$$), ('cda', $$'{Abc}'$$, $$'{aBC}'$$), ('cr', $$'[a,B]'$$, $$'[A,b]'$$),
	('nc', $$'Abc'$$, $$'aBC'$$), ('nc', $$'Abc'$$, $$'Abd'$$), ('nca', $$'{Abc}'$$, $$'{aBC}'$$), ('ncr', $$'[a,B]'$$, $$'[A,b]'$$),
	('iv', $$'1 month'$$, $$'30 days'$$), ('iv', $$'1 day'$$, $$'24 hours'$$), ('tz', $$'2024-01-01 00:00+00'$$, $$'2024-01-01 02:00+02'$$),
	('ia', $$'10.0.0.1/32'$$, $$'10.0.0.1'$$), ('fr', $$'{"[1.0,2)"}'$$, $$'{"[1.00,2.0)"}'$$), ('o', $$'(Abc)'$$, $$'(aBC)'$$), ('oa', $$'{(Abc)}'$$, $$'{(aBC)}'$$),
	('hs', $$'a=>1, b=>2'$$, $$'b=>2, a=>1'$$), ('bi', $$B'101'$$, $$B'101'$$), ('mo', $$'1.50'$$, $$'1.5'$$), ('me', $$'sad'$$, $$'SAD'$$)) t (col, a, b);
INSERT INTO cases VALUES
(201, $$INSERT INTO two VALUES ('A', 'b')$$, $$INSERT INTO two VALUES ('a', 'b ')$$),
(202, $$INSERT INTO two VALUES ('A', 'b')$$, $$INSERT INTO two VALUES ('a', 'B')$$),
(203, 'UPDATE part_u SET live = true WHERE id = 1', 'UPDATE part_u SET live = true WHERE id = 2'),
(204, 'UPDATE part_u SET live = true WHERE id = 1', 'UPDATE part_u SET n = 7 WHERE id = 2'),
(205, $$INSERT INTO low VALUES (1, 'ABx')$$, $$INSERT INTO low VALUES (2, 'aby')$$),
(206, $$INSERT INTO low VALUES (101, 'ABx')$$, $$INSERT INTO low VALUES (102, 'xABx')$$),
(207, 'INSERT INTO nnd VALUES (1, 1.0, NULL)', 'INSERT INTO nnd VALUES (2, 1.00, NULL)'),
(208, $$UPDATE v SET num = 7.0 WHERE id = 1$$, $$UPDATE v SET num = 7.00 WHERE id = 2$$),
(209, $$UPDATE v SET num = 5.00 WHERE id = 1$$, $$UPDATE v SET n = 1 WHERE num = 5$$),
(210, $$UPDATE v SET ci = 'FIVE' WHERE id = 1$$, $$UPDATE v SET ci = 'Seven' WHERE id = 2$$),
(211, 'UPDATE gen SET a = 13 WHERE id = 1', 'UPDATE gen SET a = 23 WHERE id = 2'),
-- foreign keys: A deletes the parent, B inserts a child; and the other way round
(301, 'DELETE FROM p WHERE id = 5', 'INSERT INTO c_cascade VALUES (5, 5)'),
(302, 'DELETE FROM p WHERE id = 5', 'INSERT INTO c_null VALUES (5, 5)'),
(303, 'DELETE FROM p WHERE id = 5', 'INSERT INTO c_default VALUES (5, 5)'),
(304, 'DELETE FROM p WHERE id = 5', 'INSERT INTO c_restrict VALUES (5, 5)'),
(905, 'DELETE FROM p WHERE id = 5', 'INSERT INTO c_late VALUES (5, 5)'),
(306, 'DELETE FROM p WHERE id = 5', 'INSERT INTO p VALUES (10, 10, 5)'),
(307, 'DELETE FROM p2 WHERE a = 2', 'INSERT INTO c2 VALUES (5, 2, 2)'),
(308, 'DELETE FROM p2 WHERE a = 2', 'INSERT INTO c2 VALUES (5, 1, 1)'),
(309, 'DELETE FROM pp WHERE k = 11', 'INSERT INTO c_pp VALUES (5, 11)'),
(310, 'DELETE FROM numbers WHERE k = 1', 'INSERT INTO c_numbers VALUES (5, 1.00)'),
(311, 'INSERT INTO c_cascade VALUES (5, 5)', 'DELETE FROM p WHERE id = 5'),
(312, 'INSERT INTO c_null VALUES (5, 5)', 'DELETE FROM p WHERE id = 5'),
(313, 'INSERT INTO c_default VALUES (5, 5)', 'DELETE FROM p WHERE id = 5'),
(314, 'INSERT INTO c_restrict VALUES (5, 5)', 'DELETE FROM p WHERE id = 5'),
(915, 'INSERT INTO c_late VALUES (5, 5)', 'DELETE FROM p WHERE id = 5'),
(316, 'INSERT INTO p VALUES (10, 10, 5)', 'DELETE FROM p WHERE id = 5'),
(317, 'INSERT INTO c2 VALUES (5, 2, 2)', 'DELETE FROM p2 WHERE a = 2'),
(319, 'INSERT INTO c_pp VALUES (5, 11)', 'DELETE FROM pp WHERE k = 11'),
(320, 'INSERT INTO c_numbers VALUES (5, 1.00)', 'DELETE FROM numbers WHERE k = 1'),
-- the parent's key changes, and the children with it; what an action makes of a child, against a change of the child
(331, 'UPDATE p SET id = 20 WHERE id = 2', 'UPDATE c_cascade SET r = 3 WHERE id = 1'),
(332, 'UPDATE c_cascade SET r = 3 WHERE id = 1', 'UPDATE p SET id = 20 WHERE id = 2'),
(333, 'UPDATE p SET u = 20 WHERE id = 2', 'INSERT INTO c_null VALUES (5, 2)'),
(334, 'INSERT INTO c_null VALUES (5, 2)', 'UPDATE p SET u = 20 WHERE id = 2'),
(335, 'DELETE FROM p WHERE id = 2', 'DELETE FROM p WHERE id = 1'),
(336, 'DELETE FROM p WHERE id = 1', 'DELETE FROM p WHERE id = 2'),
(337, 'DELETE FROM p2 WHERE (a, b) = (1, 1)', 'DELETE FROM p2 WHERE (a, b) = (1, 9)'),
(338, 'DELETE FROM p WHERE id = 2', 'DELETE FROM p WHERE id = 3'),
(339, 'UPDATE pp SET k = 2 WHERE k = 11', 'INSERT INTO c_pp VALUES (5, 11)'),
(340, 'TRUNCATE p CASCADE', 'INSERT INTO c_late VALUES (7, NULL)'),
(341, 'INSERT INTO c_late VALUES (7, NULL)', 'TRUNCATE p CASCADE'),
(342, 'TRUNCATE pp1 CASCADE; INSERT INTO kv VALUES (50)', 'UPDATE pp SET n = 1 WHERE k = 11'),
-- exclusion constraints
(401, $$INSERT INTO booking VALUES (10, 2, '[1,5)')$$, $$INSERT INTO booking VALUES (11, 2, '[4,6)')$$),
(402, $$UPDATE booking SET cancelled = false, room = 3 WHERE id = 2$$, $$INSERT INTO booking VALUES (11, 3, '[4,6)')$$),
(903, $$UPDATE booking SET cancelled = true WHERE id = 1$$, $$INSERT INTO booking VALUES (11, 1, '[7,9)')$$),
(404, $$INSERT INTO spot VALUES (1, '<(0,0),1>')$$, $$INSERT INTO spot VALUES (2, '<(1,0),1>')$$),
(405, $$INSERT INTO booking VALUES (10, 2, '[1,5)') ON CONFLICT DO NOTHING$$, $$INSERT INTO booking VALUES (11, 2, '[4,6)') ON CONFLICT DO NOTHING$$),
-- deferrable constraints
(501, 'UPDATE late SET id = 3 - id WHERE id < 3', 'UPDATE late SET n = 9 WHERE id = 1'),
(502, 'UPDATE late SET id = 3 - id WHERE id < 3', 'UPDATE late SET n = 9 WHERE id = 3'),
(503, 'UPDATE late SET id = 7 WHERE id = 1', 'UPDATE late SET id = 7 WHERE id = 2'),
(504, 'INSERT INTO late VALUES (1, 5); DELETE FROM late WHERE n = 1', 'INSERT INTO late VALUES (8, 8)'),
(505, 'INSERT INTO c_late VALUES (5, 50); INSERT INTO p VALUES (50)', 'INSERT INTO p VALUES (50)'),
-- ON CONFLICT and MERGE on both nodes
(601, 'INSERT INTO kv VALUES (10) ON CONFLICT DO NOTHING', 'INSERT INTO kv VALUES (10) ON CONFLICT DO NOTHING'),
(602, 'INSERT INTO kv VALUES (10, 10, 1) ON CONFLICT (k) DO UPDATE SET n = kv.n + 1', 'INSERT INTO kv VALUES (10, 10, 1) ON CONFLICT (k) DO UPDATE SET n = kv.n + 1'),
(603, 'INSERT INTO kv VALUES (1) ON CONFLICT (k) DO UPDATE SET n = kv.n + 1', 'INSERT INTO kv VALUES (1) ON CONFLICT (k) DO UPDATE SET n = kv.n + 1'),
(604, 'INSERT INTO kv VALUES (77, 1) ON CONFLICT (u) DO UPDATE SET n = 5', 'DELETE FROM kv WHERE u = 1'),
(605, 'MERGE INTO kv USING (VALUES (1), (10)) s (k) ON s.k = kv.k WHEN MATCHED THEN UPDATE SET n = n + 1 WHEN NOT MATCHED THEN INSERT VALUES (s.k)',
	'MERGE INTO kv USING (VALUES (10), (11)) s (k) ON s.k = kv.k WHEN MATCHED THEN UPDATE SET n = n + 1 WHEN NOT MATCHED THEN INSERT VALUES (s.k)'),
(606, 'MERGE INTO kv USING (VALUES (1)) s (k) ON s.k = kv.k WHEN MATCHED THEN DELETE', 'UPDATE kv SET n = 3 WHERE k = 1'),
(607, 'DECLARE c CURSOR FOR SELECT * FROM kv WHERE k = 1; MOVE c; UPDATE kv SET n = 4 WHERE CURRENT OF c', 'UPDATE kv SET n = 3 WHERE k = 1'),
-- rows that are the same
(701, $$UPDATE twin SET b = 'x' WHERE ctid = (SELECT min(ctid) FROM twin WHERE a = 1)$$, $$UPDATE twin SET b = 'y' WHERE ctid = (SELECT max(ctid) FROM twin WHERE a = 1)$$),
(702, $$DELETE FROM twin WHERE ctid = (SELECT min(ctid) FROM twin WHERE a = 1)$$, $$DELETE FROM twin WHERE ctid = (SELECT max(ctid) FROM twin WHERE a = 1)$$),
(703, $$UPDATE twin SET b = 'x' WHERE a = 1$$, $$UPDATE twin SET b = 'y' WHERE a = 2$$),
(704, $$UPDATE full_twin SET b = 'x' WHERE ctid = (SELECT min(ctid) FROM full_twin WHERE a = 1)$$, $$DELETE FROM full_twin WHERE a = 1$$),
-- rows that move, and tables that inherit
(801, 'UPDATE moved SET k = 101 WHERE k = 1', 'UPDATE moved SET k = 102 WHERE k = 1'),
(802, 'UPDATE moved SET n = 9 WHERE k = 1', 'UPDATE moved SET k = 102 WHERE k = 1'),
(803, 'UPDATE moved SET k = 101 WHERE k = 1', 'UPDATE moved SET k = 101 WHERE k = 2'),
(804, 'UPDATE moved SET k = 101 WHERE k = 1', 'UPDATE moved SET n = 5 WHERE k = 2'),
(805, 'UPDATE base SET n = 5', 'UPDATE derived SET n = 6'),
(806, 'INSERT INTO base VALUES (3)', 'INSERT INTO derived VALUES (3)');
\i :run_cases
\c :node1
SET client_min_messages = warning;
SELECT count(*) AS orphans FROM k.c_cascade c LEFT JOIN k.p ON p.id = c.r WHERE p.id IS NULL AND r IS NOT NULL;
\i :same
\c :node1
SET client_min_messages = warning;
DROP SCHEMA k CASCADE;
