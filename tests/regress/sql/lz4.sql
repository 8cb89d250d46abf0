-- Large values that fit into an index only because of how they are compressed.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
CREATE SCHEMA lz4;
SET search_path = lz4;
CREATE TABLE compressed (id int PRIMARY KEY, t text);
CREATE INDEX ON compressed (t);
CREATE TABLE of_column (id int PRIMARY KEY, t text COMPRESSION lz4);
CREATE INDEX ON compressed (upper(t));
SELECT string_agg(md5(i::text), '' ORDER BY i) || repeat('a', 3000) AS large FROM generate_series(1, 80) i \gset
INSERT INTO compressed VALUES (1, :'large');
SET default_toast_compression = lz4;
INSERT INTO compressed VALUES (1, :'large');
RESET default_toast_compression;
DROP INDEX compressed_upper_idx;
UPDATE compressed SET id = 2;
INSERT INTO of_column VALUES (3, 'b' || :'large');
INSERT INTO compressed SELECT id, t FROM of_column;
DROP INDEX compressed_t_idx;
CREATE INDEX ON compressed (t);
SELECT id, length(t) FROM compressed ORDER BY id;

\i :same
DROP SCHEMA lz4 CASCADE;
