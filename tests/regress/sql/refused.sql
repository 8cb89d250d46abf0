-- What cannot be replicated is refused, with a way around.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
\set VERBOSITY default
\set SHOW_CONTEXT never
CREATE SCHEMA ref;
SET search_path = ref;
CREATE TABLE t (id int PRIMARY KEY);
CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (two_phase);
CREATE TEMP TABLE tt (i int);
CREATE TABLE liked (LIKE tt INCLUDING ALL);
CREATE TEMP SEQUENCE ts;
CREATE TABLE numbered (i int DEFAULT nextval('ts'));
ALTER TABLE t ADD COLUMN r regclass DEFAULT 'tt'::regclass;
CREATE TEMP TABLE temporarily_numbered (i int DEFAULT nextval('ts'), s serial);
COMMENT ON TABLE mtm.local_tables IS 'ours';
COMMENT ON TABLE mtm.local_tables IS NULL;
DROP TABLE tt;
-- a node keeps its extension; a dump of one that is restored says such things
DROP EXTENSION IF EXISTS multimaster;
DROP EXTENSION multimaster;

-- what concerns this node only says so
\set VERBOSITY default
SET client_min_messages = notice;
ALTER SYSTEM SET work_mem = '5MB';
ALTER SYSTEM RESET work_mem;
CREATE DATABASE regress_other;
COMMENT ON DATABASE regress_other IS 'other';
DROP DATABASE regress_other;
SET client_min_messages = warning;
\i :same
