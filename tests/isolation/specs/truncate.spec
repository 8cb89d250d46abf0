# TRUNCATE on one node against changes on another, as certification judges it: a
# fence would keep the changes out.
setup
{
	CREATE TABLE acct (id int PRIMARY KEY, v int);
	INSERT INTO acct VALUES (1, 0), (2, 0);
}
check { SELECT * FROM acct ORDER BY id; }
teardown { DROP TABLE acct; }

session s1 @node 1
setup { SET multimaster.ddl_precedence = on; SET multimaster.ddl_fence_timeout = 0; }
step s1b { BEGIN; }
step s1t { TRUNCATE acct; }
step s1i { INSERT INTO acct VALUES (9, 9); }
step s1c { COMMIT; }

session s2 @node 2
step s2b { BEGIN; }
step s2i { INSERT INTO acct VALUES (3, 3); }
step s2u { UPDATE acct SET v = 5 WHERE id = 1; }
step s2c { COMMIT; }
step s2r { SELECT * FROM acct ORDER BY id; }

permutation s1b s2b s1t s1i s2i s1c s2c
permutation s1b s2b s1t s1i s2i s2c s1c
permutation s1b s2b s1t s2u s1c s2c
permutation s1b s2b s1t s2u s2c s1c
permutation s1b s1t s1i s1c s2r s2i
