-- What PostgreSQL 18 brought.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
CREATE SCHEMA v18;
SET search_path = v18;

-- virtual generated columns
CREATE TABLE v (id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (n * 2), s text GENERATED ALWAYS AS (n || 'x') STORED);
CREATE TABLE v_bare (n int, twice int GENERATED ALWAYS AS (n * 2) VIRTUAL, t text);
INSERT INTO v (id, n) SELECT i, i FROM generate_series(1, 5) i;
INSERT INTO v_bare (n, t) SELECT i / 2, 't' FROM generate_series(1, 6) i;
UPDATE v SET n = n + 1 WHERE twice > 6;
UPDATE v_bare SET t = 'u' WHERE twice = 2;
DELETE FROM v_bare WHERE twice = 4;
DELETE FROM v WHERE twice = 4;
ALTER TABLE v ADD COLUMN thrice int GENERATED ALWAYS AS (n * 3);
ALTER TABLE v ALTER twice SET EXPRESSION AS (n * 20);
INSERT INTO v (id, n) VALUES (6, 6) ON CONFLICT (id) DO UPDATE SET n = 0;
INSERT INTO v (id, n) VALUES (6, 6) ON CONFLICT (id) DO UPDATE SET n = 0 RETURNING twice;
CREATE TABLE v_parts (id int, n int, m int GENERATED ALWAYS AS (n % 2), PRIMARY KEY (id)) PARTITION BY HASH (id);
CREATE TABLE v_parts0 PARTITION OF v_parts FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE v_parts1 PARTITION OF v_parts (m GENERATED ALWAYS AS (n % 3)) FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO v_parts (id, n) SELECT i, i FROM generate_series(1, 10) i;
UPDATE v_parts SET id = id + 20 WHERE m = 0;
SELECT sum(m) FROM v_parts;

-- RETURNING of what was and what is
UPDATE v SET n = n + 1 WHERE id = 1 RETURNING old.n, new.n, old.twice, new.twice;
DELETE FROM v WHERE id = 3 RETURNING old.id, new.id;
WITH changed AS (UPDATE v SET n = 50 WHERE id = 4 RETURNING old.n AS was, new.n AS now)
INSERT INTO v_bare (n, t) SELECT was, now FROM changed;
MERGE INTO v USING (VALUES (1, 100), (8, 8)) s(id, n) ON v.id = s.id
WHEN MATCHED THEN UPDATE SET n = s.n WHEN NOT MATCHED THEN INSERT (id, n) VALUES (s.id, s.n)
RETURNING merge_action(), old.n, new.n;

-- keys with a period
CREATE TABLE room (id int4range, valid daterange, name text, PRIMARY KEY (id, valid WITHOUT OVERLAPS));
CREATE TABLE booking (id int4range, valid daterange, room int4range, note text,
	CONSTRAINT booking_key UNIQUE (id, valid WITHOUT OVERLAPS),
	FOREIGN KEY (room, PERIOD valid) REFERENCES room (id, PERIOD valid));
INSERT INTO room VALUES ('[1,2)', '[2026-01-01,2026-06-01)', 'a'), ('[1,2)', '[2026-06-01,2027-01-01)', 'b'), ('[2,3)', '[2026-01-01,2027-01-01)', 'c');
INSERT INTO room VALUES ('[1,2)', '[2026-05-01,2026-07-01)', 'd');
INSERT INTO booking VALUES ('[1,2)', '[2026-05-01,2026-07-01)', '[1,2)', 'over both'), ('[2,3)', '[2026-05-01,2026-07-01)', NULL, 'none');
INSERT INTO booking VALUES ('[3,4)', '[2026-12-01,2027-02-01)', '[1,2)', 'too long');
UPDATE room SET name = 'A' WHERE name = 'a';
DELETE FROM room WHERE name = 'b';
UPDATE room SET valid = '[2026-01-01,2026-08-01)' WHERE name = 'c';
DELETE FROM booking WHERE note = 'none';
UPDATE booking SET note = 'changed', valid = '[2026-05-02,2026-07-01)';
ALTER TABLE booking ALTER id SET NOT NULL, ALTER valid SET NOT NULL;
ALTER TABLE booking REPLICA IDENTITY USING INDEX booking_key;
INSERT INTO booking VALUES ('[4,5)', '[2026-01-01,2026-02-01)', '[2,3)', 'x'), ('[4,5)', '[2026-02-01,2026-03-01)', '[2,3)', 'y');
UPDATE booking SET note = 'z' WHERE note = 'y';
DELETE FROM booking WHERE note = 'x';
-- ids that overlap and are not equal
INSERT INTO room VALUES ('[10,20)', '[2026-01-01,2027-01-01)', 'wide'), ('[12,13)', '[2026-01-01,2027-01-01)', 'narrow');
UPDATE room SET name = 'Narrow' WHERE id = '[12,13)';
UPDATE room SET name = 'Wide' WHERE id = '[10,20)';
DELETE FROM room WHERE id = '[12,13)';
SELECT * FROM room ORDER BY id, valid;
SELECT * FROM booking ORDER BY id, valid;

-- constraints with a name for NOT NULL, some not valid or not enforced
CREATE TABLE nn (a int CONSTRAINT a_there NOT NULL, b int NOT NULL NO INHERIT, c int);
INSERT INTO nn VALUES (1, 1, NULL), (2, 2, 2);
ALTER TABLE nn ADD CONSTRAINT c_there NOT NULL c NOT VALID;
INSERT INTO nn VALUES (3, 3, NULL);
UPDATE nn SET c = 3 WHERE a = 2;
ALTER TABLE nn VALIDATE CONSTRAINT c_there;
UPDATE nn SET c = 0 WHERE c IS NULL;
ALTER TABLE nn VALIDATE CONSTRAINT c_there;
CREATE TABLE nn_child () INHERITS (nn);
ALTER TABLE nn ALTER CONSTRAINT a_there NO INHERIT;
ALTER TABLE nn DROP CONSTRAINT a_there;
ALTER TABLE nn ADD PRIMARY KEY (a);
CREATE TABLE loose (id int PRIMARY KEY, a int REFERENCES nn NOT ENFORCED, b int, CHECK (b > 0) NOT ENFORCED);
INSERT INTO loose VALUES (1, 77, -1), (2, 1, 1);
ALTER TABLE loose ALTER CONSTRAINT loose_a_fkey ENFORCED;
DELETE FROM loose WHERE id = 1;
ALTER TABLE loose ALTER CONSTRAINT loose_a_fkey ENFORCED;
INSERT INTO loose VALUES (3, 77, 1);
CREATE TEMP TABLE tmp (a int CONSTRAINT mine NOT NULL, b int NOT NULL);
CREATE TABLE like_tmp (LIKE tmp);

-- others
CREATE TABLE ids (id uuid DEFAULT uuidv7() PRIMARY KEY, n int);
INSERT INTO ids (n) SELECT generate_series(1, 3);
ALTER TABLE ids ADD COLUMN u uuid DEFAULT uuidv7();
COPY ids (n) FROM STDIN (ON_ERROR ignore, REJECT_LIMIT 1);
4
x
\.
COPY ids (n) FROM STDIN (ON_ERROR ignore, REJECT_LIMIT 1);
x
y
\.
VACUUM ONLY ids;
ANALYZE ONLY v_parts;
CREATE INDEX ON ids USING gin ((ARRAY[n]));
CREATE INDEX CONCURRENTLY ids_n ON ids (n);
CREATE COLLATION folded (provider = builtin, locale = 'PG_UNICODE_FAST');
CREATE COLLATION loose_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TABLE folded (t text COLLATE loose_case PRIMARY KEY, u text COLLATE folded);
INSERT INTO folded VALUES ('Key', 'x');
INSERT INTO folded VALUES ('kEY', 'y') ON CONFLICT (t) DO UPDATE SET u = excluded.u;
SELECT * FROM folded WHERE t LIKE 'KEY';
\i :same
-- pg_index has a TOAST table, and this expression is stored there
CREATE TABLE ranked (code text);
SELECT format('CREATE INDEX ranks ON ranked (array_position(%L::text[], code))', array_agg(md5(i::text))) AS create_ranks
FROM generate_series(1, 400) i \gset
:create_ranks;
CLUSTER ranked USING ranks;
SELECT indisclustered FROM pg_index WHERE indexrelid = 'ranks'::regclass;
\i :same
DROP SCHEMA v18 CASCADE;
\i :same
