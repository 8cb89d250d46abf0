-- Definitions of every kind.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
CREATE SCHEMA ddl;
SET search_path = ddl;

-- tables
CREATE TABLE a (id serial PRIMARY KEY, t text NOT NULL DEFAULT 'x' CHECK (t <> ''), "Odd ""Name" int);
COMMENT ON TABLE a IS 'it''s a table';
COMMENT ON COLUMN a.t IS 'a column';
CREATE TABLE IF NOT EXISTS a (other int);
CREATE TABLE b (LIKE a INCLUDING ALL, a_id int REFERENCES a);
ALTER TABLE a ADD COLUMN n numeric(10,2), ADD COLUMN g int GENERATED ALWAYS AS (id * 2) STORED, ALTER t DROP DEFAULT;
ALTER TABLE a ADD CONSTRAINT big CHECK (n < 1000) NOT VALID;
ALTER TABLE a VALIDATE CONSTRAINT big;
ALTER TABLE a RENAME COLUMN n TO amount;
ALTER TABLE b RENAME TO b2;
ALTER TABLE b2 RENAME CONSTRAINT b_pkey TO b2_pk;
ALTER TABLE a ALTER amount TYPE int USING (amount * 2)::int, SET (fillfactor = 70);
CREATE INDEX ON a (lower(t)) WHERE amount > 1;
CREATE UNIQUE INDEX a_odd ON a ("Odd ""Name") INCLUDE (t);
ALTER INDEX a_odd RENAME TO a_odd2;
CREATE STATISTICS st ON t, amount FROM a;
CREATE UNLOGGED TABLE unlogged (i int);
INSERT INTO unlogged VALUES (1);
CREATE TABLE tmp_like AS TABLE a WITH NO DATA;
DROP TABLE tmp_like;
ALTER TABLE a CLUSTER ON a_pkey;
CREATE TABLE part (k int, v date) PARTITION BY RANGE (v);
SET DateStyle = 'SQL, DMY';
CREATE TABLE part_a PARTITION OF part FOR VALUES FROM ('01/02/2024') TO ('01/03/2024');
CREATE TABLE part_b PARTITION OF part DEFAULT;
CREATE TABLE dated (d date DEFAULT '03/04/2024', i interval DEFAULT '1 day');
RESET DateStyle;
ALTER TABLE part DETACH PARTITION part_b;
CREATE FOREIGN DATA WRAPPER dummy;
CREATE SERVER srv FOREIGN DATA WRAPPER dummy;
CREATE FOREIGN TABLE ft (i int) SERVER srv;

-- several statements in one query, with strings that look like others
SELECT 'DROP TABLE a; --' \; CREATE TABLE multi1 (i int) \; /* ; */ INSERT INTO multi1 VALUES (1) \; CREATE TABLE multi2 (t text DEFAULT ';') ;
SET standard_conforming_strings = off;
SET escape_string_warning = off;
CREATE TABLE escapes (t text DEFAULT 'a\\b');
RESET standard_conforming_strings;

-- types, functions, operators, aggregates, casts
CREATE TYPE color AS ENUM ('red', 'blue');
ALTER TYPE color ADD VALUE 'green' BEFORE 'blue';
CREATE TYPE comp AS (a int, b text);
ALTER TYPE comp ADD ATTRIBUTE c color;
CREATE DOMAIN dom AS int DEFAULT 3 CHECK (VALUE > 0);
ALTER DOMAIN dom ADD CONSTRAINT small CHECK (VALUE < 100);
CREATE TABLE typed (c color, d dom, cc comp);
INSERT INTO typed VALUES ('green', 5, ROW(1, 'x', 'red'));
BEGIN;
INSERT INTO typed VALUES ('blue', 6, NULL);
ALTER TYPE color RENAME VALUE 'blue' TO 'navy';
INSERT INTO typed VALUES ('navy', 7, ROW(2, 'y', 'navy'));
COMMIT;
CREATE FUNCTION add1(i int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT i + 1';
CREATE OR REPLACE FUNCTION add1(i int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $f$ BEGIN RETURN i + 1; -- ; 
END $f$;
SET check_function_bodies = off;
CREATE FUNCTION early() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM later_table';
RESET check_function_bodies;
CREATE AGGREGATE mysum (int) (sfunc = int4pl, stype = int, initcond = '0');
CREATE OPERATOR |+| (leftarg = int, rightarg = int, function = int4pl);
CREATE FUNCTION color_int(color) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 1';
CREATE CAST (color AS int) WITH FUNCTION color_int(color);
CREATE COLLATION bytes (locale = 'C');
CREATE TABLE collated (t text COLLATE bytes PRIMARY KEY);

-- views
CREATE VIEW v AS SELECT id, t FROM a;
CREATE OR REPLACE VIEW v AS SELECT id, t, amount FROM a;
CREATE MATERIALIZED VIEW mv AS SELECT count(*) AS n FROM a;
INSERT INTO a (t) VALUES ('one'), ('two');
REFRESH MATERIALIZED VIEW mv;
CREATE UNIQUE INDEX ON mv (n);
INSERT INTO a (t) VALUES ('three');
REFRESH MATERIALIZED VIEW CONCURRENTLY mv;
CREATE MATERIALIZED VIEW mv2 AS SELECT 1 AS i WITH NO DATA;
ALTER VIEW v RENAME TO v2;

-- triggers, rules, policies
CREATE FUNCTION noop() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER tr BEFORE INSERT ON a FOR EACH ROW WHEN (NEW.id > 0) EXECUTE FUNCTION noop();
ALTER TABLE a DISABLE TRIGGER tr;
CREATE RULE r AS ON DELETE TO a WHERE OLD.id < 0 DO INSTEAD NOTHING;
CREATE POLICY p ON a USING (id > 0) WITH CHECK (t <> 'no');
ALTER TABLE a ENABLE ROW LEVEL SECURITY;
ALTER POLICY p ON a USING (id > 1);

-- DDL inside of functions, DO, procedures, schemas
DO $$
BEGIN
	FOR i IN 1..3 LOOP
		EXECUTE format('CREATE TABLE dyn_%s (i int PRIMARY KEY, j int DEFAULT %s)', i, i);
		EXECUTE format('INSERT INTO dyn_%s VALUES (%s)', i, i);
	END LOOP;
	CREATE TABLE static (i int);
	ALTER TABLE dyn_1 ADD COLUMN k text;
	UPDATE dyn_1 SET k = 'after';
	BEGIN
		DROP TABLE dyn_2;
		RAISE EXCEPTION 'undo';
	EXCEPTION WHEN raise_exception THEN
		INSERT INTO dyn_2 VALUES (22);
	END;
END $$;
CREATE FUNCTION makes() RETURNS void LANGUAGE sql AS 'CREATE TABLE from_sql (i int); INSERT INTO dyn_3 VALUES (33); ALTER TABLE dyn_3 ADD x int';
SELECT makes();
CREATE SCHEMA nested CREATE TABLE n1 (i int PRIMARY KEY) CREATE VIEW n2 AS SELECT * FROM n1 CREATE INDEX ON n1 (i);

-- mixed with rows, and undone
BEGIN;
CREATE TABLE mixed (id int PRIMARY KEY);
INSERT INTO mixed VALUES (1), (2);
ALTER TABLE mixed ADD COLUMN v text;
UPDATE mixed SET v = 'v' || id;
SAVEPOINT s;
ALTER TABLE mixed DROP COLUMN v;
INSERT INTO mixed VALUES (3);
ROLLBACK TO s;
INSERT INTO mixed VALUES (4, 'v4');
ALTER TABLE mixed RENAME TO mixed2;
INSERT INTO mixed2 VALUES (5, 'v5');
ALTER TABLE mixed2 SET SCHEMA nested;
DELETE FROM nested.mixed2 WHERE id = 1;
COMMIT;
BEGIN;
INSERT INTO nested.n1 VALUES (1);
ALTER SCHEMA nested RENAME TO renamed;
INSERT INTO renamed.n1 VALUES (2);
COMMIT;
BEGIN;
DROP SCHEMA renamed CASCADE;
ROLLBACK;

-- an extension with tables of its own
CREATE EXTENSION btree_gist;
ALTER EXTENSION btree_gist SET SCHEMA ddl;
CREATE TABLE excl (r int4range, k int, EXCLUDE USING gist (k WITH =, r WITH &&));
INSERT INTO excl VALUES ('[1,3]', 1), ('[1,3]', 2);

-- the tables of a foreign server, as this node sees them
CREATE EXTENSION postgres_fdw;
CREATE SERVER loop FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port :'PORT', dbname 'postgres');
CREATE USER MAPPING FOR CURRENT_USER SERVER loop OPTIONS (user 'postgres');
IMPORT FOREIGN SCHEMA information_schema LIMIT TO (sql_sizing, sql_parts) FROM SERVER loop INTO ddl;
SELECT count(*) > 0 FROM sql_sizing;

-- event triggers: what they do travels, they do not run again
CREATE TABLE log (what text);
CREATE FUNCTION on_end() RETURNS event_trigger LANGUAGE plpgsql AS $$
DECLARE r record;
BEGIN
	FOR r IN SELECT * FROM pg_event_trigger_ddl_commands() WHERE object_type = 'table' LOOP
		INSERT INTO ddl.log VALUES (tg_tag || ' ' || r.object_identity);
		IF tg_tag = 'CREATE TABLE' THEN
			EXECUTE format('ALTER TABLE %s ADD COLUMN added_by_trigger int', r.object_identity);
		END IF;
	END LOOP;
END $$;
CREATE FUNCTION on_drop() RETURNS event_trigger LANGUAGE plpgsql AS $$
BEGIN INSERT INTO ddl.log SELECT 'drop ' || object_identity FROM pg_event_trigger_dropped_objects() WHERE object_type = 'table' OR object_identity = 'ddl.watched_i'; END $$;
CREATE EVENT TRIGGER et ON ddl_command_end WHEN TAG IN ('CREATE TABLE', 'ALTER TABLE') EXECUTE FUNCTION on_end();
CREATE EVENT TRIGGER etd ON sql_drop EXECUTE FUNCTION on_drop();
CREATE TABLE watched (i int PRIMARY KEY);
INSERT INTO watched VALUES (1, 2);
ALTER TABLE watched ADD x int;
CREATE INDEX watched_i ON watched (i);
DROP INDEX CONCURRENTLY watched_i;
DROP TABLE static, multi2;
SELECT * FROM log;
DROP EVENT TRIGGER et;
DROP EVENT TRIGGER etd;

-- what finds nothing to do is no commit, so it is in nobody's way
CREATE TABLE there (id int PRIMARY KEY, u uuid DEFAULT gen_random_uuid());
SELECT mtm.last_commit() AS last \gset
CREATE SCHEMA IF NOT EXISTS ddl;
CREATE EXTENSION IF NOT EXISTS plpgsql;
CREATE TABLE IF NOT EXISTS there (id int PRIMARY KEY);
ALTER TABLE there ADD COLUMN IF NOT EXISTS u uuid DEFAULT gen_random_uuid();
CREATE INDEX IF NOT EXISTS there_pkey ON there (id);
CREATE COLLATION IF NOT EXISTS pg_catalog."C" FROM "C";
DROP TABLE IF EXISTS never_was;
SELECT mtm.last_commit() = :last AS unchanged;
BEGIN;
INSERT INTO there VALUES (1);
CREATE TABLE IF NOT EXISTS there (id int PRIMARY KEY);
INSERT INTO there VALUES (2);
COMMIT;

-- rows are sent anew: what would refuse or change a DELETE has no say elsewhere
CREATE TABLE said (what text);
INSERT INTO said VALUES ('a'), ('a');
ALTER TABLE said ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE RULE keep AS ON DELETE TO said DO INSTEAD NOTHING;
SET client_min_messages = error;
CREATE PUBLICATION regress_all FOR ALL TABLES;
SET client_min_messages = warning;
ALTER TABLE said ADD COLUMN r float8 DEFAULT random();
DROP PUBLICATION regress_all;

-- what stays here
CREATE TEMP TABLE tt (i int PRIMARY KEY);
INSERT INTO tt VALUES (1);
CREATE INDEX ON tt (i);
ALTER TABLE tt ADD j int;
COMMENT ON TABLE tt IS 'mine';
CREATE VIEW tv AS SELECT * FROM tt;
CREATE TEMP SEQUENCE ts;
CREATE TABLE pg_temp.t2 (i int);
TRUNCATE tt;
DROP TABLE tt, t2 CASCADE;
VACUUM a;
ANALYZE a;
REINDEX TABLE a;
CLUSTER a;
VACUUM FULL a;

-- dropping
DROP TABLE dyn_3, b2;
DROP VIEW v2;
DROP FUNCTION makes, early;
DROP TYPE comp CASCADE;
DROP TABLE IF EXISTS never_was;
\i :same
DROP SCHEMA ddl, renamed CASCADE;
DROP SERVER srv CASCADE;
DROP FOREIGN DATA WRAPPER dummy;
\i :same
