-- Changes that go to a temporary file, and what happens when there is no room for it.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
CREATE SCHEMA spilled;
SET search_path = spilled;
CREATE TABLE lines (n int PRIMARY KEY, line text);
ALTER TABLE lines ALTER line SET STORAGE EXTERNAL;
CREATE TABLE failures (what text);
SET multimaster.writeset_mem = '64kB';
SET multimaster.max_transaction_size = '2MB';

-- an error that a program catches leaves a transaction that can be committed
DO $$
BEGIN
	INSERT INTO lines SELECT n, repeat('words ', 500) FROM generate_series(1, 3000) n;
EXCEPTION WHEN OTHERS THEN
	INSERT INTO failures VALUES (SQLSTATE || ' ' || SQLERRM);
END $$;
SELECT * FROM failures;

-- what was given back is used again
BEGIN;
SAVEPOINT all_at_once;
INSERT INTO lines SELECT n, repeat('words ', 500) FROM generate_series(1, 3000) n;
ROLLBACK TO all_at_once;
INSERT INTO lines SELECT n, repeat('fewer ', 500) FROM generate_series(1, 500) n;
SAVEPOINT one_more;
INSERT INTO lines SELECT n, repeat('again ', 500) FROM generate_series(501, 3000) n;
ROLLBACK TO one_more;
INSERT INTO lines VALUES (501, 'last');
COMMIT;
SELECT count(*), min(left(line, 5)), max(left(line, 5)) FROM lines;

-- uncaught, it ends the transaction and nothing else
UPDATE lines SET line = repeat('too many ', 500 + n);
SELECT count(*), min(left(line, 5)), max(left(line, 5)) FROM lines;
RESET multimaster.max_transaction_size;

-- temp_file_limit applies to the files of queries, and this file takes nothing from them
SET temp_file_limit = '1MB';
SET work_mem = '64kB';
BEGIN;
UPDATE lines SET line = repeat('enough ', 500 + n);
SELECT count(*) FROM generate_series(1, 20000);
COMMIT;
\set VERBOSITY sqlstate
SELECT count(*) FROM generate_series(1, 200000);
\set VERBOSITY default
RESET temp_file_limit;
RESET work_mem;
SELECT count(*), min(left(line, 5)), max(left(line, 5)) FROM lines;

\i :same
DROP SCHEMA spilled CASCADE;
