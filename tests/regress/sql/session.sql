-- What a session has set, and what a node is, where it gets into rows.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
CREATE SCHEMA session;
SET search_path = session;

-- settings of users' own names, read by defaults, triggers, generated columns and index expressions
CREATE TABLE s (id int PRIMARY KEY);
INSERT INTO s VALUES (1), (2);
SET app.tenant = 'blue';
ALTER TABLE s ADD COLUMN tenant text DEFAULT current_setting('app.tenant');
CREATE FUNCTION tenant() RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN current_setting('app.tenant'); END $$;
CREATE FUNCTION tenant_is(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RETURN $1 || current_setting('app.tenant'); END $$;
ALTER TABLE s ADD COLUMN tenant2 text DEFAULT tenant();
CREATE TABLE indexed (id int, g text GENERATED ALWAYS AS (tenant_is(id::text)) STORED);
CREATE INDEX ON indexed (tenant_is(id::text));
INSERT INTO indexed VALUES (1);
BEGIN;
INSERT INTO indexed VALUES (2);
SET LOCAL app.tenant = 'red';
INSERT INTO indexed VALUES (3);
SAVEPOINT a;
SET LOCAL app.tenant = 'green';
SET LOCAL app.second = 'x';
INSERT INTO indexed VALUES (4);
ROLLBACK TO a;
INSERT INTO indexed VALUES (5);
UPDATE indexed SET id = id + 10 WHERE id = 1;
COMMIT;
CREATE TABLE seen (id int, by text);
SELECT mtm.make_table_local('session.seen');
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	INSERT INTO session.seen VALUES (NEW.id, current_setting('app.tenant') || ' ' || current_setting('app.second', true));
	RETURN NEW;
END $$;
CREATE TRIGGER note BEFORE INSERT ON s FOR EACH ROW EXECUTE FUNCTION note();
ALTER TABLE s ENABLE ALWAYS TRIGGER note;
INSERT INTO s VALUES (3, 'a', 'b');
-- without any, right after a transaction that had it
SELECT mtm.last_commit() AS token \gset
\c :node1
SET search_path = session;
SET app.tenant = '';
INSERT INTO s VALUES (4, 'a', 'b');
SELECT mtm.last_commit() AS token \gset
\c :node2
SELECT mtm.wait_for(:token, '30 s');
SELECT * FROM session.seen ORDER BY id;
\c :node1
SET client_min_messages = warning;
DROP TABLE session.seen CASCADE;
DROP TRIGGER note ON session.s;
SET search_path = session;

-- settings that immutable expressions depend on, some of which only call themselves so
CREATE FUNCTION day(timestamptz) RETURNS date IMMUTABLE LANGUAGE sql AS 'SELECT $1::date';
CREATE FUNCTION read_date(text) RETURNS date IMMUTABLE LANGUAGE sql AS 'SELECT $1::date';
CREATE FUNCTION scale(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1';
CREATE TABLE computed (id int PRIMARY KEY, t timestamptz, d text, f float8, b bytea, n int,
	tg date GENERATED ALWAYS AS (day(t)) STORED, fg text GENERATED ALWAYS AS (f::text) STORED,
	bg text GENERATED ALWAYS AS (b::text) STORED, ng int GENERATED ALWAYS AS (scale(n)) STORED);
CREATE UNIQUE INDEX by_day ON computed (day(t));
CREATE UNIQUE INDEX ON computed (read_date(d));
CREATE UNIQUE INDEX ON computed ((f::text));
SET TimeZone = 'Pacific/Kiritimati';
SET DateStyle = 'SQL, DMY';
SET extra_float_digits = 0;
SET bytea_output = escape;
INSERT INTO computed VALUES (1, '2000-01-01 09:00+00', '31/12/1999', 0.1::float8 + 0.2::float8, 'A', 1),
	(2, '2000-01-01 11:00+00', '01/02/2000', 1, 'B', 1);
-- what was computed with another function stays
CREATE OR REPLACE FUNCTION scale(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 * 100';
UPDATE computed SET d = '02/02/2000' WHERE id = 2;
ALTER TABLE computed ADD COLUMN again text GENERATED ALWAYS AS (b::text || f::text) STORED;
SELECT id, tg, fg, bg, ng, again FROM computed ORDER BY id;
SELECT mtm.last_commit() AS token \gset
\c :node2
SELECT mtm.wait_for(:token, '30 s');
SET enable_seqscan = off;
SET TimeZone = 'Pacific/Kiritimati';
SELECT id FROM session.computed WHERE session.day(t) = '2000-01-02';
\c :node1
SET search_path = session;
-- also when the index is built outside of the order
SET TimeZone = 'Pacific/Kiritimati';
DROP INDEX by_day;
CREATE INDEX CONCURRENTLY by_day ON computed (day(t));
REINDEX INDEX by_day;
SELECT mtm.last_commit() AS token \gset
\c :node2
SELECT mtm.wait_for(:token, '30 s');
SET enable_seqscan = off;
SET TimeZone = 'Pacific/Kiritimati';
SELECT id FROM session.computed WHERE session.day(t) = '2000-01-02';
\c :node1
SET search_path = session;

-- a setting that means nothing elsewhere
CREATE TEMP TABLE here (id int);
CREATE TEXT SEARCH CONFIGURATION pg_temp.here (COPY = simple);
SET default_text_search_config = 'pg_temp.here';
CREATE TABLE by_a_setting (id int);
CREATE INDEX CONCURRENTLY ON by_a_setting ((id::text));
INSERT INTO by_a_setting VALUES (1);
RESET default_text_search_config;
DROP TABLE here;

-- what tells something about this node
ALTER TABLE s ADD COLUMN port int DEFAULT inet_server_port(), ADD COLUMN setting text DEFAULT current_setting('port');
ALTER TABLE s ALTER COLUMN tenant TYPE text USING tenant || current_setting('data_directory');
ALTER TABLE s ADD COLUMN started timestamptz DEFAULT pg_postmaster_start_time();
SELECT count(DISTINCT port) FROM s;

-- TOAST tables have other names on each node
CREATE TABLE toasted (t text);
SELECT 'pg_toast_' || 'session.toasted'::regclass::oid AS name \gset toast_
SET allow_system_table_mods = on;
ALTER TABLE pg_toast.:toast_name RENAME TO regress_toast;
REINDEX TABLE pg_toast.regress_toast;
BEGIN;
INSERT INTO toasted VALUES (repeat('x', 100000));
COMMIT;
ALTER TABLE pg_toast.regress_toast RENAME TO :toast_name;
RESET allow_system_table_mods;
\i :same
SET client_min_messages = warning;
DROP SCHEMA session CASCADE;
