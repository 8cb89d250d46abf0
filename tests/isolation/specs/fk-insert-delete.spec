# A child is inserted on one node while its parent is deleted on another.  The
# parent's row is only locked by the foreign key check, and no applier takes
# that lock again: the certification must find the conflict.
setup
{
	CREATE TABLE parent (id int PRIMARY KEY, v int);
	CREATE TABLE child (id int PRIMARY KEY, p int NOT NULL REFERENCES parent);
	INSERT INTO parent VALUES (1, 0), (2, 0);
	CREATE TABLE long_parent (id text PRIMARY KEY, v int);
	CREATE TABLE long_child (id int PRIMARY KEY, p text NOT NULL REFERENCES long_parent);
	DO $$ BEGIN SET default_toast_compression = lz4; EXCEPTION WHEN invalid_parameter_value THEN /* built without LZ4 */ END $$;
	INSERT INTO long_parent VALUES (repeat('x', 1000), 0);
	RESET default_toast_compression;
}
check { SELECT p.id, v, c.id AS child FROM parent p FULL JOIN child c ON c.p = p.id ORDER BY 1, 3; }
teardown { DROP TABLE child, parent, long_child, long_parent; }

session s1 @node 1
step s1b { BEGIN; }
step s1rr { BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM child; }
step s1i { INSERT INTO child VALUES (1, 1); }
step s1l { INSERT INTO long_child SELECT 1, id FROM long_parent; }
step s1c { COMMIT; }

session s2 @node 2
step s2b { BEGIN; }
step s2rr { BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM child; }
step s2d { DELETE FROM parent WHERE id = 1; }
step s2k { UPDATE parent SET id = 10 WHERE id = 1; }
step s2n { UPDATE parent SET v = v + 1 WHERE id = 1; }
step s2l { UPDATE long_parent SET v = v + 1; }
step s2c { COMMIT; }

permutation s1b s2b s1i s2d s1c s2c
permutation s1b s2b s1i s2d s2c s1c
permutation s1b s2b s2d s1i s1c s2c
permutation s1b s2b s2d s1i s2c s1c
permutation s1rr s2rr s1i s2d s1c s2c
permutation s1rr s2rr s2d s1i s2c s1c
# The parent's key is changed
permutation s1b s2b s1i s2k s1c s2c
permutation s1b s2b s1i s2k s2c s1c
# Another column is changed: no conflict
permutation s1b s2b s1i s2n s1c s2c
permutation s1b s2b s1i s2n s2c s1c
# The same with a key that the other node has compressed
permutation s1b s2b s1l s2l s2c s1c
# One after the other: what one server says
permutation s1b s1i s1c s2b s2d s2c
permutation s2b s2d s2c s1b s1i s1c
