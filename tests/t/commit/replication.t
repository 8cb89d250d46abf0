# What one server does, all do: every place where a commit can happen, every
# kind of statement that changes rows, every kind of value.  Work is spread over
# the nodes; after each part all nodes are compared.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(override => ['share_unlogged_tables=off'], set => ['multimaster.heartbeat_recv_timeout=5s']);
my $sql;

# --- places where a commit can happen ------------------------------------

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v text)');
$c->sync;

# autocommit
$c->query($_, "INSERT INTO t VALUES ($_, 'from $_')") for 1 .. 3;
$c->sync;
$c->query(2, "UPDATE t SET v = v || ' changed by 2' WHERE id = 1");
$c->query(3, 'DELETE FROM t WHERE id = 2');
$c->everywhere_is('SELECT * FROM t ORDER BY id', "1|from 1 changed by 2\n3|from 3", 'autocommit');

# blocks
$c->script(1, "BEGIN; INSERT INTO t VALUES (10, 'a'); UPDATE t SET v = 'b' WHERE id = 10; COMMIT;");
$c->script(1, "BEGIN; INSERT INTO t VALUES (11, 'a'); ROLLBACK;");
$c->everywhere_is('SELECT * FROM t WHERE id >= 10', '10|b', 'BEGIN ... COMMIT, BEGIN ... ROLLBACK');

# several statements in one simple query
$c->query(2, "INSERT INTO t VALUES (20, 'a'); INSERT INTO t VALUES (21, 'b')");
isnt(($c->try(2, "INSERT INTO t VALUES (22, 'a'); SELECT 1/0"))[1], '', 'implicit block fails');
$c->query(3, "INSERT INTO t VALUES (23, 'a'); COMMIT; INSERT INTO t VALUES (24, 'a'); BEGIN; "
		. "INSERT INTO t VALUES (25, 'a'); COMMIT; INSERT INTO t VALUES (26, 'a')");
$c->everywhere_is('SELECT string_agg(id::text, \' \' ORDER BY id) FROM t WHERE id >= 20', '20 21 23 24 25 26',
	'implicit blocks');

# AND CHAIN
$c->script(1, <<'SQL');
BEGIN ISOLATION LEVEL REPEATABLE READ;
INSERT INTO t VALUES (30, current_setting('transaction_isolation'));
COMMIT AND CHAIN;
INSERT INTO t VALUES (31, current_setting('transaction_isolation'));
ROLLBACK AND CHAIN;
INSERT INTO t VALUES (32, current_setting('transaction_isolation'));
COMMIT AND CHAIN;
COMMIT;
SQL
$c->everywhere_is('SELECT * FROM t WHERE id >= 30 ORDER BY id', "30|repeatable read\n32|repeatable read",
	'COMMIT AND CHAIN, ROLLBACK AND CHAIN');

# procedures and DO blocks that commit
$c->script(1, <<'SQL');
CREATE PROCEDURE fill(first int, last int) LANGUAGE plpgsql AS $$
BEGIN
	FOR i IN first .. last LOOP
		INSERT INTO t VALUES (i, 'procedure');
		IF i % 2 = 0 THEN COMMIT; ELSE ROLLBACK; END IF;
	END LOOP;
	INSERT INTO t VALUES (last + 1, 'implicit commit at the end');
END $$;
SQL
$c->sync;
$c->query(2, 'CALL fill(40, 44)');
$c->everywhere_is('SELECT string_agg(id::text, \' \' ORDER BY id) FROM t WHERE id >= 40', '40 42 44 45',
	'procedure with COMMIT and ROLLBACK');
$c->query(3, "DO \$\$ BEGIN INSERT INTO t VALUES (50, 'DO'); COMMIT; INSERT INTO t VALUES (51, 'DO'); "
		. 'ROLLBACK; FOR i IN 52 .. 53 LOOP INSERT INTO t VALUES (i, \'DO\'); COMMIT AND CHAIN; END LOOP; END $$');
$c->everywhere_is('SELECT string_agg(id::text, \' \' ORDER BY id) FROM t WHERE id >= 50', '50 52 53',
	'DO with COMMIT');
$c->is_identical('commits');

# --- savepoints and exceptions -------------------------------------------

$c->query(1, 'TRUNCATE t');
$c->script(1, <<'SQL');
BEGIN;
INSERT INTO t VALUES (1, 'kept');
SAVEPOINT a;
INSERT INTO t VALUES (2, 'gone');
UPDATE t SET v = 'gone' WHERE id = 1;
SAVEPOINT b;
INSERT INTO t VALUES (3, 'gone');
RELEASE b;
ROLLBACK TO a;
INSERT INTO t VALUES (4, 'kept');
SAVEPOINT c;
INSERT INTO t VALUES (5, 'kept');
RELEASE c;
SAVEPOINT d;
DELETE FROM t WHERE id = 4;
ROLLBACK TO d;
RELEASE d;
COMMIT;
SQL
$c->everywhere_is('SELECT * FROM t ORDER BY id', "1|kept\n4|kept\n5|kept", 'savepoints');

$c->query(2, <<'SQL');
DO $$
BEGIN
	FOR i IN 10 .. 19 LOOP
		BEGIN
			INSERT INTO t VALUES (i, 'plpgsql');
			IF i % 3 = 0 THEN RAISE EXCEPTION 'no'; END IF;
			BEGIN
				INSERT INTO t VALUES (i + 100, 'inner');
				INSERT INTO t VALUES (i, 'duplicate');
			EXCEPTION WHEN unique_violation THEN
				UPDATE t SET v = 'handled' WHERE id = i;
			END;
		EXCEPTION WHEN raise_exception THEN NULL;
		END;
	END LOOP;
END $$
SQL
$c->everywhere_is("SELECT string_agg(id || v, ' ' ORDER BY id) FROM t WHERE id >= 10",
	'10handled 11handled 13handled 14handled 16handled 17handled 19handled', 'plpgsql exception blocks');

# A whole transaction that is empty in the end
my $before = $c->query(1, 'SELECT commits FROM mtm.stat_node');
$c->script(1, 'BEGIN; SAVEPOINT a; DELETE FROM t; ROLLBACK TO a; COMMIT; SELECT count(*) FROM t;'
		. "UPDATE t SET v = 'x' WHERE id = -1; BEGIN; INSERT INTO t VALUES (99, 'a'); ROLLBACK;");
is($c->query(1, 'SELECT commits FROM mtm.stat_node'), $before, 'what changes nothing makes no entry');

# --- constraints checked at commit ---------------------------------------

$c->script(1, <<'SQL');
CREATE TABLE ranking (place int PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, name text UNIQUE DEFERRABLE);
CREATE TABLE a (id int PRIMARY KEY, b int);
CREATE TABLE b (id int PRIMARY KEY, a int REFERENCES a DEFERRABLE INITIALLY DEFERRED);
ALTER TABLE a ADD FOREIGN KEY (b) REFERENCES b DEFERRABLE INITIALLY DEFERRED;
CREATE TABLE summary (n bigint);
INSERT INTO summary VALUES (0);
CREATE FUNCTION count_ranking() RETURNS trigger LANGUAGE plpgsql AS
	$$ BEGIN UPDATE summary SET n = n + 1; RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON ranking DEFERRABLE INITIALLY DEFERRED
	FOR EACH ROW EXECUTE FUNCTION count_ranking();
INSERT INTO ranking VALUES (1, 'x'), (2, 'y'), (3, 'z');
SQL
$c->everywhere_is('SELECT n FROM summary', '3', 'deferred constraint trigger that writes');
$c->query(2, 'UPDATE ranking SET place = place + 1');
$c->script(2, "BEGIN; UPDATE ranking SET place = 9 - place; SET CONSTRAINTS ALL DEFERRED; "
		. "UPDATE ranking SET name = CASE name WHEN 'x' THEN 'y' WHEN 'y' THEN 'x' ELSE name END; COMMIT;");
$c->everywhere_is('SELECT * FROM ranking ORDER BY place', "5|z\n6|x\n7|y", 'unique keys swapped');
$c->script(3, 'BEGIN; INSERT INTO a VALUES (1, 1); INSERT INTO b VALUES (1, 1); COMMIT;');
my (undef, $error) = $c->try(3, 'INSERT INTO a VALUES (2, 7)');
like($error, qr/^23503/, 'deferred foreign key violated at commit');
($sql, $error) = $c->try(1, "INSERT INTO ranking VALUES (5, 'w')");
like($error, qr/^23505/, 'deferred unique key violated at commit');
$c->everywhere_is('SELECT * FROM a NATURAL FULL JOIN summary', '1|1|3', 'rows that refer to each other');
$c->is_identical('deferred constraints');

# --- cursors, COPY, TRUNCATE ---------------------------------------------

$c->script(1, <<'SQL');
CREATE FUNCTION log_read(i int) RETURNS int LANGUAGE plpgsql AS
	$$ BEGIN INSERT INTO t VALUES (1000 + i, 'read by a cursor'); RETURN i; END $$;
BEGIN;
DECLARE held CURSOR WITH HOLD FOR SELECT log_read(i) FROM generate_series(1, 3) i;
COMMIT;
FETCH ALL FROM held;
CLOSE held;
BEGIN;
DECLARE pointer CURSOR FOR SELECT * FROM t WHERE id < 10 ORDER BY id FOR UPDATE;
FETCH 2 FROM pointer;
UPDATE t SET v = 'current' WHERE CURRENT OF pointer;
COMMIT;
SQL
$c->everywhere_is("SELECT count(*) FILTER (WHERE id > 1000), max(id) FILTER (WHERE v = 'current') FROM t", '3|4',
	'cursors: WITH HOLD that writes at commit, WHERE CURRENT OF');

$c->script(2, "COPY t FROM STDIN;\n" . join('', map { "$_\tcopied \\\\ $_\n" } 2000 .. 2999) . "\\.\n"
		. "COPY t FROM STDIN (FORMAT csv, NULL 'nil');\n3000,\"a,b\"\"c\"\n3001,nil\n\\.\n");
$c->everywhere_is('SELECT count(*), min(id), max(v), count(v) FROM t WHERE id >= 2000',
	'1002|2000|copied \ 2999|1001', 'COPY FROM STDIN');
ok(!eval { $c->script(2, "COPY t FROM STDIN;\n4000\ta\n4000\tb\n\\.\n"); 1 }, 'COPY with a duplicate fails');
$c->everywhere_is('SELECT count(*) FROM t WHERE id = 4000', '0', 'and leaves nothing');

$c->script(3, <<'SQL');
CREATE TABLE p (id int PRIMARY KEY);
CREATE TABLE q (id serial PRIMARY KEY, p int REFERENCES p);
INSERT INTO p SELECT generate_series(1, 100);
INSERT INTO q (p) SELECT generate_series(1, 100);
BEGIN; INSERT INTO p VALUES (101); TRUNCATE p, q; INSERT INTO p VALUES (7); COMMIT;
BEGIN; TRUNCATE p CASCADE; ROLLBACK;
TRUNCATE t;
INSERT INTO q (p) VALUES (7);
SQL
$c->everywhere_is('SELECT (SELECT sum(id) FROM p), (SELECT count(*) FROM q), (SELECT count(*) FROM t)', '7|1|0',
	'TRUNCATE: several tables, between inserts, rolled back');
$c->query(1, 'TRUNCATE p RESTART IDENTITY CASCADE');
$c->everywhere_is('SELECT (SELECT count(*) FROM p), (SELECT count(*) FROM q)', '0|0', 'TRUNCATE ... CASCADE');
$c->is_identical('cursors, COPY, TRUNCATE');

# --- statements that change rows -----------------------------------------

$c->script(1, <<'SQL');
CREATE TABLE u (id int PRIMARY KEY, name text UNIQUE, n int DEFAULT 0);
INSERT INTO u VALUES (1, 'a'), (2, 'b');
INSERT INTO u VALUES (1, 'x'), (3, 'c') ON CONFLICT DO NOTHING;
INSERT INTO u VALUES (1, 'y', 5), (4, 'd', 4) ON CONFLICT (id) DO UPDATE SET n = u.n + excluded.n;
INSERT INTO u VALUES (9, 'b', 1) ON CONFLICT (name) DO UPDATE SET n = 7 WHERE u.n > 100;
INSERT INTO u VALUES (9, 'b', 1) ON CONFLICT ON CONSTRAINT u_name_key DO UPDATE SET n = 8 WHERE u.n = 0;
SQL
$c->everywhere_is('SELECT * FROM u ORDER BY id', "1|a|5\n2|b|8\n3|c|0\n4|d|4", 'ON CONFLICT');
$c->query(2, <<'SQL');
MERGE INTO u USING (VALUES (1, 'gone'), (2, 'more'), (50, 'new')) s (id, what) ON u.id = s.id
WHEN MATCHED AND what = 'gone' THEN DELETE
WHEN MATCHED THEN UPDATE SET n = n * 10
WHEN NOT MATCHED THEN INSERT VALUES (s.id, s.what, 1)
SQL
$c->everywhere_is('SELECT * FROM u ORDER BY id', "2|b|80\n3|c|0\n4|d|4\n50|new|1", 'MERGE');
is($c->query(3, "WITH gone AS (DELETE FROM u WHERE n > 50 RETURNING *), kept AS (INSERT INTO u SELECT id + 60, name || '2', n "
			. 'FROM gone RETURNING id, name) SELECT * FROM kept'), '62|b2', 'RETURNING');
$c->everywhere_is("SELECT string_agg(id::text, ' ' ORDER BY id) FROM u", '3 4 50 62', 'writing CTEs');
$c->query(1, 'UPDATE u SET id = id + 1000');
$c->query(2, 'UPDATE u SET n = other.id FROM u other WHERE other.id = u.id');
$c->query(3, 'DELETE FROM u USING (VALUES (1003)) v (id) WHERE v.id = u.id');
$c->everywhere_is("SELECT string_agg(id || '=' || n, ' ' ORDER BY id) FROM u", '1004=1004 1050=1050 1062=1062',
	'primary keys changed; UPDATE FROM; DELETE USING');

# Foreign key actions run once, on the node of the statement
$c->script(1, <<'SQL');
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE cascading (id int PRIMARY KEY, p int REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE nulling (id int PRIMARY KEY, p int REFERENCES parent ON DELETE SET NULL ON UPDATE CASCADE);
INSERT INTO parent SELECT generate_series(1, 5);
INSERT INTO cascading SELECT i, i FROM generate_series(1, 5) i;
INSERT INTO nulling SELECT i, i FROM generate_series(1, 5) i;
SQL
$c->sync;
$c->query(2, 'DELETE FROM parent WHERE id < 3');
$c->query(2, 'UPDATE parent SET id = id + 10');
$c->everywhere_is("SELECT (SELECT string_agg(id || '-' || p, ' ' ORDER BY id) FROM cascading), "
		. "(SELECT string_agg(id || '-' || coalesce(p::text, ''), ' ' ORDER BY id) FROM nulling)",
	'3-13 4-14 5-15|1- 2- 3-13 4-14 5-15', 'foreign key actions');
$c->is_identical('statements');

# --- triggers ------------------------------------------------------------

# A trigger that changes a row which the statement has changed already: what is
# replayed must be in the order in which it happened
$c->script(1, <<'SQL');
CREATE TABLE nested (id int PRIMARY KEY, v int);
INSERT INTO nested VALUES (1, 0), (2, 0);
CREATE FUNCTION change_other() RETURNS trigger LANGUAGE plpgsql AS
	$$ BEGIN IF NEW.id = 1 THEN UPDATE nested SET v = v + 100 WHERE id = 2; END IF; RETURN NULL; END $$;
CREATE TRIGGER change_other AFTER UPDATE ON nested FOR EACH ROW EXECUTE FUNCTION change_other();
UPDATE nested SET v = v + 1;
SQL
$c->everywhere_is('SELECT * FROM nested ORDER BY id', "1|1\n2|101", 'changes of nested triggers keep their order');
$c->script(2, <<'SQL');
CREATE TABLE audited (id int PRIMARY KEY, v int, stamp text);
CREATE TABLE audit (id int, v int, what text);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	IF TG_WHEN = 'BEFORE' THEN
		IF NEW.v = 13 THEN RETURN NULL; END IF;
		NEW.stamp := 'checked on node ' || mtm.my_node_id();
		RETURN NEW;
	END IF;
	INSERT INTO audit SELECT coalesce(NEW.id, OLD.id), coalesce(NEW.v, OLD.v), TG_OP;
	RETURN NULL;
END $$;
CREATE TRIGGER before_row BEFORE INSERT OR UPDATE ON audited FOR EACH ROW EXECUTE FUNCTION audit();
CREATE TRIGGER after_row AFTER INSERT OR UPDATE OR DELETE ON audited FOR EACH ROW EXECUTE FUNCTION audit();
INSERT INTO audited VALUES (1, 1), (2, 13), (3, 3);
UPDATE audited SET v = 13 WHERE id = 1;
UPDATE audited SET v = 4 WHERE id = 3;
DELETE FROM audited WHERE id = 1;
SQL
$c->everywhere_is('SELECT * FROM audited', '3|4|checked on node 2', 'BEFORE triggers');
$c->everywhere_is("SELECT string_agg(id || what, ' ' ORDER BY id, what) FROM audit", '1DELETE 1INSERT 3INSERT 3UPDATE',
	'AFTER triggers fire once');

# Ways around triggers are none around replication
$c->script(3, <<'SQL');
SET session_replication_role = replica;
INSERT INTO audited VALUES (10, 13, 'no trigger');
RESET session_replication_role;
ALTER TABLE audited DISABLE TRIGGER ALL;
INSERT INTO audited VALUES (11, 13, 'no trigger');
ALTER TABLE audited ENABLE TRIGGER ALL;
SQL
$c->everywhere_is('SELECT count(*) FROM audited WHERE v = 13', '2', 'replica role and disabled triggers still replicate');
$c->is_identical('triggers');

# --- tables that stay local ----------------------------------------------

{
	my $s = $c->session(1);
	$s->query('CREATE TEMP TABLE scratch (a int) ON COMMIT DELETE ROWS');
	$s->query('CREATE TEMP TABLE pad AS SELECT generate_series(1, 3) AS a');
	$s->query('BEGIN');
	$s->query('INSERT INTO scratch SELECT 42');
	$s->query("INSERT INTO t SELECT a, 'from a temporary table' FROM scratch");
	$s->query('CREATE TEMP TABLE short ON COMMIT DROP AS SELECT 1 AS a');
	$s->query("INSERT INTO t SELECT a, 'from another' FROM pad");
	$s->query('COMMIT');
	is($s->query('SELECT count(*) FROM scratch'), '0', 'ON COMMIT DELETE ROWS');
	$s->close;
}
$c->everywhere_is('SELECT count(*), sum(id) FROM t', '4|48', 'temporary tables together with others');
is($c->query(2, "SELECT count(*) FROM pg_class WHERE relname IN ('scratch', 'pad', 'short')"), '0',
	'temporary tables are not on other nodes');

$before = $c->query(1, 'SELECT commits FROM mtm.stat_node');
{
	my $s = $c->session(1);
	$s->query('CREATE TEMP TABLE only_local (a int)');
	$s->query('INSERT INTO only_local SELECT generate_series(1, 1000)');
	$s->query('UPDATE only_local SET a = a + 1');
}
is($c->query(1, 'SELECT commits FROM mtm.stat_node'), $before, 'what is only temporary makes no entry');

$c->query(1, 'CREATE UNLOGGED TABLE fleeting (a int PRIMARY KEY)');
$c->query(1, 'INSERT INTO fleeting VALUES (1)');
$c->query(1, "BEGIN; INSERT INTO fleeting VALUES (2); INSERT INTO t VALUES (43, 'with unlogged'); COMMIT");
$c->everywhere_is('SELECT v FROM t WHERE id = 43', 'with unlogged', 'unlogged together with others');
is($c->query(1, 'SELECT count(*) FROM fleeting'), '2', 'unlogged rows are there');
my ($rows, $why) = $c->try(2, 'SELECT count(*) FROM fleeting');
ok($rows eq '0' || $why =~ /^42P01/, 'unlogged rows are not on other nodes') or diag("$rows $why");

# --- tables without a primary key ----------------------------------------

$c->script(1, <<'SQL');
CREATE TABLE heap (a int, b text);
INSERT INTO heap SELECT i % 5, 'row' FROM generate_series(1, 50) i;
INSERT INTO heap VALUES (NULL, NULL), (NULL, NULL), (NULL, 'x');
SQL
$c->sync;
$c->query(2, "UPDATE heap SET b = 'changed' WHERE a = 1");
$c->query(3, 'DELETE FROM heap WHERE ctid IN (SELECT ctid FROM heap WHERE a = 2 LIMIT 3)');
$c->query(1, 'UPDATE heap SET a = 7 WHERE ctid = (SELECT ctid FROM heap WHERE a IS NULL AND b IS NULL LIMIT 1)');
$c->query(2, "DELETE FROM heap WHERE b = 'x'");
$c->everywhere_is('SELECT a, b, count(*) FROM heap GROUP BY a, b ORDER BY a, b',
	"0|row|10\n1|changed|10\n2|row|7\n3|row|10\n4|row|10\n7||1\n||1", 'no primary key, equal rows');

$c->script(1, <<'SQL');
CREATE TABLE by_index (a int NOT NULL, b text NOT NULL, c int);
CREATE UNIQUE INDEX by_index_key ON by_index (a, b);
ALTER TABLE by_index REPLICA IDENTITY USING INDEX by_index_key;
INSERT INTO by_index SELECT i, 'k', 0 FROM generate_series(1, 10) i;
SQL
$c->sync;
$c->query(3, 'UPDATE by_index SET c = a, a = a + 100 WHERE a > 5');
$c->query(2, 'DELETE FROM by_index WHERE a = 1');
$c->everywhere_is('SELECT count(*), sum(a), sum(c) FROM by_index', '9|554|40', 'replica identity index');
$c->is_identical('tables without a primary key');

# --- TOAST ---------------------------------------------------------------

$c->script(1, <<'SQL');
CREATE TABLE big (id int PRIMARY KEY, n int, packed text, plain text, raw bytea);
ALTER TABLE big ALTER plain SET STORAGE EXTERNAL;
INSERT INTO big SELECT i, 0, repeat('ab', 5000 * i),
	(SELECT string_agg(md5(i || '-' || j), '') FROM generate_series(1, 500) j),
	(SELECT string_agg(sha256((i || '+' || j)::bytea), '') FROM generate_series(1, 500) j)
	FROM generate_series(1, 8) i;
SQL
$c->sync;
$c->query(2, 'UPDATE big SET n = n + 1');
$c->query(3, 'UPDATE big SET plain = NULL WHERE id = 1');
$c->query(1, "UPDATE big SET packed = 'short' WHERE id = 2");
$c->query(2, "UPDATE big SET raw = raw || raw, n = 100 WHERE id = 3");
$c->query(3, 'UPDATE big SET id = id + 10 WHERE id = 4');
$c->query(1, 'DELETE FROM big WHERE id = 5');
$c->everywhere_is('SELECT count(*), sum(n), sum(length(packed)), sum(length(plain)), sum(length(raw)) FROM big',
	'7|106|290005|96000|128000', 'TOAST: unchanged, changed, shortened, moved');
$c->query(2, "INSERT INTO big VALUES (99, 0, (SELECT string_agg(md5(i::text), '') FROM generate_series(1, 500000) i))");
$c->everywhere_is('SELECT length(packed) FROM big WHERE id = 99', '16000000', 'a value of 16 MB');
$c->is_identical('TOAST');

# --- NULLs and types -----------------------------------------------------

$c->script(1, <<'SQL');
CREATE TABLE nulls (id int PRIMARY KEY, a int UNIQUE, b text, c numeric, d timestamptz, UNIQUE (b, c));
INSERT INTO nulls VALUES (1), (2);
INSERT INTO nulls VALUES (3, NULL, 'x', NULL, NULL), (4, NULL, 'x', NULL, NULL), (5, 1, '', 0, now());
SQL
$c->sync;
$c->query(2, "UPDATE nulls SET a = 7, b = 'y', c = 1.0 WHERE id = 1");
$c->query(3, 'UPDATE nulls SET a = NULL, b = NULL, c = NULL, d = NULL WHERE id = 5');
$c->everywhere_is('SELECT count(a), count(b), count(c), count(d) FROM nulls', '1|3|1|0', 'NULLs');

$c->script(1, <<'SQL');
CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy');
CREATE TYPE pair AS (x int, y text);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN pairs AS pair[];
CREATE TYPE floatrange AS RANGE (subtype = float8);
CREATE TABLE types (
	id int PRIMARY KEY, i2 int2, i8 int8, num numeric, num2 numeric(20, 5), f4 float4, f8 float8,
	txt text, vc varchar(10), ch char(5), nm name, cc "char", by bytea, bo bool, dt date, tm time, tmz timetz,
	ts timestamp, tsz timestamptz, iv interval, uu uuid, js json, jb jsonb, xm xml, ip inet, ci cidr,
	ma macaddr, ma8 macaddr8, po point, li line, se lseg, bx box, pa path, pg polygon, cr circle,
	bi bit(5), vb varbit, ia int[], ta text[][], en mood, ena mood[], co pair, coa pair[], dom positive,
	dpa pairs, ir int4range, tr tstzrange, fr floatrange, mr int4multirange, tv tsvector, tq tsquery,
	mo money, rc regclass, rp regprocedure, rt regtype, rr regrole, ls pg_lsn, oi oid);
INSERT INTO types VALUES (
	1, -32768, 9223372036854775807, 'NaN', 1.50, '-Infinity', 'NaN',
	E'tab\there \u00e4\u20ac\U0001F600', 'varchar', 'ch', 'a_name', 'c', '\x00ff10', true, '4713-01-01 BC', '24:00', '12:00+05:30',
	'infinity', '2024-02-29 12:34:56.789012+02', '1 year 2 mons -3 days 04:05:06.789', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11',
	'{"b" : 1,  "a": [null, 2]}', '{"b": 1, "a": [null, 1.50]}', '<a b="c">d</a>', '10.1.2.3/8', '10.0.0.0/8',
	'08:00:2b:01:02:03', '08:00:2b:01:02:03:04:05', '(1.5,2)', '{1,2,3}', '[(1,2),(3,4)]', '((3,4),(1,2))', '[(1,2),(3,4)]',
	'((0,0),(1,0),(1,1))', '<(1,2),3>', '10101', '110', '{1,NULL,3}', '[0:1][1:2]={{a,b},{NULL,"c,d"}}', 'happy',
	'{sad,NULL,ok}', '(1,"a,""b")', '{"(1,x)",NULL,"(,)"}', 5, '{"(7,seven)"}', '[1,10)', '[2024-01-01 00:00+00,)', '[1.5,2.5]',
	'{[1,3),[5,8)}', 'a:1A fat:2 cat', 'fat & (rat | cat:*)', '12.34', 'types', 'length(text)', 'mood[]', 'postgres', '16/B374D848', 4294967295);
INSERT INTO types (id) VALUES (2);
INSERT INTO types (id, num, f8, f4, ts, tsz, num2, ir, jb) VALUES (3, 1e-500 + 123456789012345678901234567890.000100, '-0', 1e-45,
	'-infinity', '294276-12-31', 0.00000, 'empty', '"text"');
INSERT INTO types (id, num) VALUES (4, 'Infinity'), (5, 1.0), (6, 1.00);
SQL
$c->sync;
$c->query(2, "UPDATE types SET en = 'sad', ia = ia || 9, co.x = 99, num = num WHERE id IN (1, 2)");
$c->query(3, "UPDATE types SET txt = 'x', rc = 'heap', rt = 'pair' WHERE id = 2");
$c->everywhere_is('SELECT en, ia, co, rc, rt, rp FROM types WHERE id IN (1, 2) ORDER BY id',
	qq(sad|{1,NULL,3,9}|(99,"a,""b")|types|mood[]|length(text)\nsad|{9}|(99,)|heap|pair|), 'types');
$c->is_identical('types');

# Keys of every kind of type: the row to change is found by them
$c->script(1, <<'SQL');
CREATE TABLE key_types (n numeric, t text, e mood, p pair, a int[], d date, f float8, u uuid, b bytea, v int,
	PRIMARY KEY (n, t, e, p, a, d, f, u, b));
INSERT INTO key_types SELECT 1.0 + i, 'k' || i, 'ok', (i, 'x')::pair, ARRAY[i, i + 1], '2024-01-01', i / 4.0,
	md5(i::text)::uuid, sha256(i::text::bytea), i FROM generate_series(1, 20) i;
SQL
$c->sync;
$c->query(2, 'UPDATE key_types SET v = -v WHERE v % 2 = 0');
$c->query(3, "UPDATE key_types SET e = 'happy', n = n + 100.00 WHERE v % 5 = 0");
$c->query(1, 'DELETE FROM key_types WHERE v IN (1, 3)');
$c->everywhere_is("SELECT count(*), sum(n), sum(v), count(*) FILTER (WHERE e = 'happy') FROM key_types",
	'18|624.00|-14|4', 'keys of many types');
$c->is_identical('keys of many types');

# --- partitions, inheritance, generated columns, identity ----------------

$c->script(1, <<'SQL');
CREATE TABLE parts (id int, day date, v text, PRIMARY KEY (id, day)) PARTITION BY RANGE (day);
CREATE TABLE parts_a PARTITION OF parts FOR VALUES FROM ('2024-01-01') TO ('2024-07-01');
CREATE TABLE parts_b PARTITION OF parts FOR VALUES FROM ('2024-07-01') TO ('2025-01-01') PARTITION BY HASH (id);
CREATE TABLE parts_b0 PARTITION OF parts_b FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE parts_b1 PARTITION OF parts_b FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE parts_rest PARTITION OF parts DEFAULT;
INSERT INTO parts SELECT i, '2024-01-01'::date + i, 'v' FROM generate_series(1, 400) i;
SQL
$c->sync;
$c->query(2, "UPDATE parts SET day = day + 200 WHERE id <= 100");
$c->query(3, 'UPDATE parts SET id = id + 1000 WHERE id % 10 = 0');
$c->query(1, 'DELETE FROM parts WHERE id % 7 = 0');
$c->script(2, "COPY parts FROM STDIN;\n5000\t2024-03-03\tcopied\n5001\t2024-09-09\tcopied\n5002\t2030-01-01\tcopied\n\\.\n");
$c->everywhere_is('SELECT tableoid::regclass, count(*), sum(id) FROM parts GROUP BY 1 ORDER BY tableoid::regclass::text',
	$c->query(1, 'SELECT tableoid::regclass, count(*), sum(id) FROM parts GROUP BY 1 ORDER BY tableoid::regclass::text'),
	'partitions: rows in the same ones everywhere');
cmp_ok($c->query(3, 'SELECT count(*) FROM parts'), '==', 345, 'partitions: all rows');

$c->script(1, <<'SQL');
CREATE TABLE base (id int PRIMARY KEY, v text);
CREATE TABLE derived (extra int, PRIMARY KEY (id)) INHERITS (base);
INSERT INTO base VALUES (1, 'base');
INSERT INTO derived VALUES (2, 'derived', 3);
UPDATE base SET v = v || '!';
DELETE FROM ONLY base;
CREATE TABLE generated (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, a int, twice int GENERATED ALWAYS AS (a * 2) STORED,
	s serial, d text DEFAULT 'default ' || clock_timestamp()::text, r float8 DEFAULT random());
INSERT INTO generated (a) VALUES (1), (2), (3);
INSERT INTO generated (id, a) OVERRIDING SYSTEM VALUE VALUES (1000, 4);
SQL
$c->sync;
$c->query(2, 'UPDATE generated SET a = a + 10, r = random() WHERE a = 2');
$c->everywhere_is('SELECT id, v, extra FROM derived', '2|derived!|3', 'inheritance');
$c->everywhere_is('SELECT a, twice FROM generated ORDER BY a', "1|2\n3|6\n4|8\n12|24", 'generated columns');
is($c->query(1, 'INSERT INTO generated (a) VALUES (77) RETURNING id IS NOT NULL AND twice = 154'), 't',
	'identity and generated column in RETURNING');
$c->is_identical('partitions, inheritance, generated columns, identity, volatile defaults');

# Dropped columns: positions differ from those of a table made anew
$c->script(1, <<'SQL');
CREATE TABLE dropped (a int, b text, c int PRIMARY KEY, d text);
INSERT INTO dropped VALUES (1, 'b', 1, 'd');
ALTER TABLE dropped DROP COLUMN a;
ALTER TABLE dropped ADD COLUMN e int DEFAULT 5;
INSERT INTO dropped VALUES ('b2', 2, 'd2');
UPDATE dropped SET d = 'changed';
SQL
$c->query(2, 'UPDATE dropped SET e = e + c');
$c->everywhere_is('SELECT * FROM dropped ORDER BY c', "b|1|changed|6\nb2|2|changed|7", 'dropped and added columns');

# --- isolation levels, locks, NOTIFY -------------------------------------

$c->script(1, "BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO t SELECT 500 + count(*), 'ssi' FROM t; COMMIT;");
$c->script(2, "BEGIN; LOCK TABLE u IN SHARE ROW EXCLUSIVE MODE; UPDATE u SET n = 0; COMMIT;");
$c->script(3, "BEGIN; SELECT id FROM u FOR UPDATE; SELECT id FROM t FOR KEY SHARE; UPDATE u SET n = 1; COMMIT;");
$c->everywhere_is("SELECT sum(n), (SELECT count(*) FROM t WHERE v = 'ssi') FROM u", '3|1',
	'serializable, LOCK TABLE, row locks');
{
	my $listener = $c->session(1);
	$listener->query('LISTEN news');
	$c->script(1, "BEGIN; INSERT INTO t VALUES (600, 'notify'); NOTIFY news, 'hot'; COMMIT;");
	like($listener->query('SELECT 1'), qr/"news" with payload "hot"/, 'NOTIFY in a transaction that writes');
	$listener->close;
}
$c->everywhere_is('SELECT v FROM t WHERE id = 600', 'notify', 'and it is replicated');
# --- who writes ----------------------------------------------------------

$c->script(1, <<'SQL');
CREATE ROLE writer LOGIN;
CREATE SCHEMA "Odd ""schema"" name";
CREATE TABLE "Odd ""schema"" name"."Odd table; name" ("Id" int PRIMARY KEY, "a b" text);
GRANT USAGE ON SCHEMA "Odd ""schema"" name" TO writer;
GRANT ALL ON ALL TABLES IN SCHEMA "Odd ""schema"" name" TO writer;
CREATE FUNCTION definer(i int) RETURNS void LANGUAGE sql SECURITY DEFINER AS
	$$ INSERT INTO public.t VALUES (i, 'definer') $$;
SQL
$c->sync;
$c->script(2, <<'SQL');
SET ROLE writer;
SET search_path = '';
INSERT INTO "Odd ""schema"" name"."Odd table; name" VALUES (1, 'x');
UPDATE "Odd ""schema"" name"."Odd table; name" SET "a b" = 'y';
SELECT public.definer(800);
SQL
$c->everywhere_is('SELECT "a b", v FROM "Odd ""schema"" name"."Odd table; name", t WHERE t.id = 800', 'y|definer',
	'an ordinary user, an empty search_path, odd names, SECURITY DEFINER');

# Row security does not hide rows from replication
$c->script(1, <<'SQL');
CREATE TABLE secured (id int PRIMARY KEY, owner text);
ALTER TABLE secured ENABLE ROW LEVEL SECURITY;
ALTER TABLE secured FORCE ROW LEVEL SECURITY;
CREATE POLICY own ON secured USING (owner = current_user);
GRANT ALL ON secured TO writer;
INSERT INTO secured VALUES (1, 'postgres'), (2, 'writer');
SQL
$c->sync;
$c->script(2, "SET ROLE writer; UPDATE secured SET id = id + 10; INSERT INTO secured VALUES (5, 'writer'); "
		. "DELETE FROM secured WHERE id = 12;");
$c->everywhere_is('SELECT * FROM secured ORDER BY id', "1|postgres\n5|writer", 'row security');

# --- size ----------------------------------------------------------------

$c->query(2, "CREATE TABLE many (id int PRIMARY KEY, v text)");
$c->query(2, "INSERT INTO many SELECT i, 'row ' || i FROM generate_series(1, 100000) i");
$c->sync;
$c->query(3, "UPDATE many SET v = v || '!' WHERE id % 10 = 0");
$c->query(1, 'DELETE FROM many WHERE id % 10 = 1');
$c->everywhere_is("SELECT count(*), count(*) FILTER (WHERE v LIKE '%!') FROM many", '90000|10000',
	'transactions of 100 000 rows');
$c->is_identical('at the end');
is($c->status_of($_), 'online', "node $_ is online") for $c->nodes;

done_testing();
