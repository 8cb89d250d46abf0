# A composite type, or a table whose rows are values elsewhere, gets or loses a column
# on one node, while such values are written on another one or on the same.
setup
{
	CREATE TYPE pair AS (a int, b int);
	CREATE TABLE spot (x int, y int);
	CREATE TABLE line (id int PRIMARY KEY, p pair, ends spot[]);
	INSERT INTO line VALUES (1, (1, 2), ARRAY[(1, 2)::spot]);
}
check { SELECT * FROM line ORDER BY id; }
teardown { DROP TABLE line, spot; DROP TYPE pair; }

session s1 @node 1
setup { SET multimaster.ddl_precedence = on; SET multimaster.ddl_fence_timeout = 0; }
step s1a { ALTER TYPE pair ADD ATTRIBUTE c int; }
step s1d { ALTER TYPE pair DROP ATTRIBUTE a; }
step s1t { ALTER TABLE spot ADD COLUMN z int; }

session s2 @node 2
step s2b { BEGIN; }
step s2i { INSERT INTO line SELECT 2, p, ends FROM line WHERE id = 1; }
step s2c { COMMIT; }

session s3 @node 1
step s3b { BEGIN; }
step s3i { INSERT INTO line SELECT 3, p, ends FROM line WHERE id = 1; }
step s3c { COMMIT; }

permutation s2b s2i s1a s2c
permutation s2b s2i s1d s2c
permutation s2b s2i s1t s2c
permutation s3b s3i s1a s3c
permutation s3b s3i s1t s3c
