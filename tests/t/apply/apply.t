# What the applier does beyond copying rows: triggers, constraints that wait for
# the end, tables without a key, large transactions; and what it does when an
# entry cannot be applied: try again, or stop and say why, but never skip.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep);

my $c = MtmCluster->new(nodes => 3, set => [ 'multimaster.invalidate_failing_indexes=off', 'multimaster.writeset_mem=64kB', 'multimaster.heartbeat_recv_timeout=5s' ]);

sub status_text
{
	my ($node) = @_;
	my ($rows, $error) = $c->try($node, 'SELECT s::text FROM mtm.status() s');
	return $rows . $error;
}

sub applier_pid
{
	my ($node) = @_;
	return ($c->try_anyway($node, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'multimaster applier'"))[0];
}

# --- triggers ---

$c->query(1, 'CREATE ROLE owner LOGIN; CREATE SCHEMA s AUTHORIZATION owner');
$c->script(1, <<'SQL');
SET ROLE owner;
SET multimaster.share_unlogged_tables = off;
CREATE TABLE s.t (id int PRIMARY KEY, v int, note text);
CREATE UNLOGGED TABLE s.fired (what text, who text, superuser bool);
CREATE FUNCTION s.origin() RETURNS trigger LANGUAGE plpgsql AS
	$$ BEGIN NEW.v := NEW.v + 1000; RETURN NEW; END $$;
CREATE FUNCTION s.replica() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
	super bool;
BEGIN
	BEGIN
		SET LOCAL ROLE postgres;
		super := true;
	EXCEPTION WHEN OTHERS THEN
		super := false;
	END;
	PERFORM set_config('search_path', 'left_behind', false);
	INSERT INTO s.fired VALUES (TG_OP || ' ' || TG_WHEN || ' ' || coalesce(NEW.id, OLD.id), current_user, super);
	RETURN NEW;
END $$;
CREATE TRIGGER o BEFORE INSERT OR UPDATE ON s.t FOR EACH ROW EXECUTE FUNCTION s.origin();
CREATE TRIGGER r AFTER INSERT OR UPDATE OR DELETE ON s.t FOR EACH ROW EXECUTE FUNCTION s.replica();
CREATE CONSTRAINT TRIGGER d AFTER UPDATE ON s.t DEFERRABLE INITIALLY DEFERRED
	FOR EACH ROW EXECUTE FUNCTION s.replica();
ALTER TABLE s.t ENABLE REPLICA TRIGGER r;
ALTER TABLE s.t ENABLE REPLICA TRIGGER d;
SQL
$c->sync;
$c->script(1, 'INSERT INTO s.t VALUES (1, 1); UPDATE s.t SET v = v + 1 WHERE id = 1; '
	. 'INSERT INTO s.t VALUES (2, 2); DELETE FROM s.t WHERE id = 2;');
$c->everywhere_is('SELECT * FROM s.t', '1|2002|', 'an ordinary trigger fires at the origin only');
is($c->query(1, 'SELECT count(*) FROM s.fired'), '0', 'a replica trigger does not fire at the origin');
is($c->query($_, 'SELECT what FROM s.fired ORDER BY what'),
	"DELETE AFTER 2\nINSERT AFTER 1\nINSERT AFTER 2\nUPDATE AFTER 1\nUPDATE AFTER 1",
	"replica triggers fire on node $_, deferred ones too") for 2, 3;
is($c->query($_, 'SELECT DISTINCT who, superuser FROM s.fired'), 'owner|f',
	"as the table's owner on node $_, with no way up") for 2, 3;

my @log = map { length $c->log($_) } 2, 3;
$c->script(1, 'CREATE ROLE writer; GRANT USAGE ON SCHEMA s TO writer; GRANT INSERT ON s.t TO writer; SET ROLE writer; INSERT INTO s.t VALUES (3, 3);');
$c->sync;
is($c->query($_, "SELECT who FROM s.fired WHERE what = 'INSERT AFTER 3'"), 'owner', "on node $_ also for a writer with less rights") for 2, 3;
unlike(substr($c->log($_), $log[ $_ - 2 ]), qr/failed and will retry/, 'at once') for 2, 3;

# --- constraints that wait for the end ---

$c->script(1, <<'SQL');
CREATE TABLE d (id int PRIMARY KEY, place int UNIQUE DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE e (id int PRIMARY KEY, span int4range, EXCLUDE USING gist (span WITH &&) DEFERRABLE INITIALLY DEFERRED);
INSERT INTO d VALUES (1, 1), (2, 2);
INSERT INTO e VALUES (1, '[1,5)'), (2, '[5,9)');
BEGIN;
UPDATE d SET place = 3 - place;
UPDATE e SET span = CASE id WHEN 1 THEN int4range(5, 9) ELSE int4range(1, 5) END;
COMMIT;
SQL
$c->everywhere_is('SELECT * FROM d NATURAL JOIN e ORDER BY id', "1|2|[5,9)\n2|1|[1,5)", 'swapped keys');
{
	my $s = $c->relaxed_session(1);
	$s->query('BEGIN');
	$s->query('INSERT INTO d VALUES (10, 10)');
	$c->query(2, 'INSERT INTO d VALUES (11, 10)');
	ok(poll_until(sub { $c->query(1, 'SELECT count(*) FROM d WHERE id = 11') eq '1' }),
		'a key that is still unchecked here does not stop the applier');
	like($s->state('COMMIT'), qr/^(40001|23505)$/, 'and is refused');
	$s->query('BEGIN');
	$s->query("INSERT INTO e VALUES (10, '[10,20)')");
	$c->query(2, "INSERT INTO e VALUES (11, '[15,30)')");
	ok(poll_until(sub { $c->query(1, 'SELECT count(*) FROM e WHERE id = 11') eq '1' }),
		'nor does an unchecked exclusion constraint');
	like($s->state('COMMIT'), qr/^(40001|23P01)$/, 'and it is refused');
}
$c->is_identical('deferrable constraints');

# --- rows without a key ---

$c->script(1, <<'SQL');
CREATE TABLE w (a numeric, b json, c text);
CREATE TABLE wi (a int, b point, c numeric);
CREATE INDEX ON wi (a);
INSERT INTO w VALUES (1.0, '{"x": 1}', NULL), (1.00, '{"x": 1}', NULL), (1.0, '{"x": 1}', NULL), (2, '[]', 'two');
INSERT INTO wi SELECT g % 10, point(g % 3, 0), 1.50 FROM generate_series(1, 300) g;
SQL
$c->sync;
$c->script(2, <<'SQL');
DELETE FROM w WHERE ctid = (SELECT min(ctid) FROM w WHERE a::text = '1.00');
UPDATE w SET c = 'changed' WHERE ctid = (SELECT min(ctid) FROM w WHERE c IS NULL);
UPDATE w SET b = '[1]' WHERE c = 'two';
UPDATE wi SET c = 1.5 WHERE a = 3 AND b[0] = 0;
DELETE FROM wi WHERE a = 4 AND b[0] = 1;
SQL
$c->everywhere_is('SELECT a, b, c FROM w ORDER BY a::text, c', "1.0|{\"x\": 1}|changed\n1.0|{\"x\": 1}|\n2|[1]|two",
	'rows without a key: the same one on every node');
$c->everywhere_is('SELECT count(*), sum(a), count(*) FILTER (WHERE c::text = \'1.5\') FROM wi', '290|1310|10',
	'rows without a key, found through an index');
$c->is_identical('rows without a key');

# --- columns ---

$c->script(1, <<'SQL');
CREATE TABLE g (gone int, id int PRIMARY KEY, big text, n int, twice int GENERATED ALWAYS AS (n * 2) STORED);
ALTER TABLE g ALTER big SET STORAGE EXTERNAL;
INSERT INTO g SELECT 1, i, repeat(i::text, 20000), i FROM generate_series(1, 5) i;
ALTER TABLE g DROP COLUMN gone;
ALTER TABLE g ADD COLUMN late int DEFAULT 7;
UPDATE g SET n = n + 1 WHERE id IN (2, 3);
UPDATE g SET id = 30, n = NULL WHERE id = 3;
DELETE FROM g WHERE id = 4;
BEGIN;
INSERT INTO g (id, n) VALUES (6, 6);
ALTER TABLE g ADD COLUMN later int;
UPDATE g SET later = id WHERE id IN (5, 6);
ALTER TABLE g RENAME COLUMN n TO m;
UPDATE g SET m = m * 10 WHERE id = 6;
COMMIT;
SQL
$c->everywhere_is('SELECT id, length(big), m, twice, late, later FROM g ORDER BY id',
	"1|20000|1|2|7|\n2|20000|3|6|7|\n5|20000|5|10|7|5\n6||60|120|7|6\n30|20000|||7|",
	'generated, dropped, added and renamed columns, values out of line');

# --- large transactions, their fragments mixed ---

$c->query(1, 'CREATE TABLE big (id int PRIMARY KEY, x text); ALTER TABLE big ALTER x SET STORAGE EXTERNAL');
$c->sync;
{
	my @s = map { $c->session($_) } 1 .. 3;
	$s[ $_ - 1 ]->send("INSERT INTO big SELECT g, repeat('x', g % 300) FROM generate_series(${_}00000, ${_}20000) g") for 1 .. 3;
	is($_->received_state, '', 'large transaction') for @s;
	$c->query(2, "INSERT INTO big VALUES (0, repeat(md5('x'), 100000))");
	$c->sync;
	$c->query(3, 'UPDATE big SET x = x || id WHERE id % 2 = 0');
}
$c->everywhere_is('SELECT count(*), sum(length(x)) FROM big', '60004|12350319', 'large transactions arrive whole');
$c->is_identical('large transactions');

# --- the applier dies in the middle ---

# An update carries the whole row, so only the rows of a table without a key show a
# transaction that was skipped or repeated.
$c->query(1, 'CREATE TABLE counter (id int PRIMARY KEY, n int); CREATE TABLE tally (n int)');
$c->query(1, 'INSERT INTO counter VALUES (1, 0)');
$c->sync;
{
	my $s = $c->session(1);
	for my $done (0, 500, 1000, 1500)
	{
		$s->send('DO $$ BEGIN FOR i IN 1..500 LOOP UPDATE counter SET n = n + 1; INSERT INTO tally SELECT n FROM counter; COMMIT; END LOOP; END $$');
		poll_until(sub { ($c->try_anyway(2, "SELECT n > $done FROM counter"))[0] eq 't' }) or die 'node 2 does not apply';
		is(($c->try_anyway(2, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'multimaster applier'"))[0],
			't', "the applier is terminated after more than $done commits");
		is($s->received_state, '', 'the writer does not notice');
	}
}
$c->everywhere_is('SELECT (SELECT n FROM counter), count(*), count(DISTINCT n) FROM tally', '2000|2000|2000', 'each applied once');

# --- what passes ---

$c->script(1, <<'SQL');
CREATE TABLE f (id int PRIMARY KEY);
CREATE FUNCTION fault(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	IF (pg_stat_file('fault', true)).size IS NOT NULL THEN
		RAISE EXCEPTION 'made up fault' USING ERRCODE = trim(pg_read_file('fault'));
	END IF;
	RETURN id;
END $$;
CREATE INDEX ON f (fault(id));
SQL
$c->sync;

sub make_fault
{
	my ($node, $code) = @_;
	my $file = $c->data_directory($node) . '/fault';
	if (!defined $code)
	{
		unlink $file or die "$file: $!";
		return;
	}
	open my $f, '>', $file or die "$file: $!";
	print $f $code;
	close $f;
	chmod 0644, $file;
	return;
}

for my $code ('53100', '40001')
{
	make_fault(3, $code);
	$c->query(1, "INSERT INTO f VALUES ($code)");
	$c->query(1, 'UPDATE counter SET n = n + 1');
	ok(poll_until(sub {
		($c->try_anyway(3, "SELECT query FROM pg_stat_activity WHERE backend_type = 'multimaster ${\ $c->applying_worker}'"))[0] =~ /^trying again: made up fault/m }),
		"$code: pg_stat_activity says why");
	sleep 2;
	is(($c->try_anyway(3, "SELECT count(*) FROM f WHERE id = $code"))[0], '0', "$code: not applied");
	is($c->status_of(3), 'online', "$code: the node is not given up");
	my $ticks = sub {
		open my $f, '<', '/proc/' . applier_pid(3) . '/stat' or die;
		my @fields = split ' ', <$f>;
		return $fields[13] + $fields[14];
	};
	my $before = $ticks->();
	sleep 1;
	cmp_ok($ticks->() - $before, '<', 20, "$code: it does not spin");
	make_fault(3);
	$c->everywhere_is("SELECT count(*) FROM f WHERE id = $code", '1', "$code: goes on when it can");
}
my @warnings = $c->log(3) =~ /(the applier failed and will retry: made up fault)/g;
is(scalar @warnings, 2, 'each told once');
like($c->log(3), qr/the applier resumes after log entry/, 'and that it went on');

# Who wrote the row may not call the index's function any more when the row arrives
{
	$c->script(1, <<'SQL');
CREATE ROLE clerk LOGIN;
CREATE FUNCTION twice(int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN 2 * $1; END';
CREATE TABLE revoked (a int PRIMARY KEY);
CREATE INDEX ON revoked (twice(a));
GRANT INSERT ON revoked TO clerk;
SQL
	$c->sync;
	my $s = $c->session(2);
	$s->query($_) for 'SET ROLE clerk', 'BEGIN', 'INSERT INTO revoked VALUES (1)';
	$c->query(1, 'REVOKE EXECUTE ON FUNCTION twice FROM PUBLIC');
	$c->sync;
	is($s->state('COMMIT'), '', 'a row commits after a REVOKE of what its index calls');
	$c->everywhere_is(q{SELECT count(*), (SELECT bool_and(indisvalid) FROM pg_index WHERE indrelid = 'revoked'::regclass) FROM revoked},
		'1|t', "and the other nodes index it as the table's owner");

	$c->query(2, 'CREATE UNIQUE INDEX ON revoked (twice(a)); GRANT DELETE ON revoked TO clerk');
	is($s->state('DELETE FROM revoked'), '42501', 'the key of a deleted row is not computed with a function that the role may not call');
	$c->query(2, 'GRANT EXECUTE ON FUNCTION twice TO clerk');
	is($s->query('WITH gone AS (DELETE FROM revoked RETURNING 1) SELECT count(*) FROM gone'), '1', 'with the privilege, the row is deleted');
}

# --- what does not ---

# Takes a row away behind everybody's back
$c->query(1, 'CREATE EXTENSION pg_surgery');
$c->query(1, 'CREATE TABLE lost (id int PRIMARY KEY, v text)');
$c->query(1, "INSERT INTO lost VALUES (41, 'a'), (42, 'b')");
$c->sync;
$c->query(3, q{SELECT heap_force_kill('lost'::regclass, ARRAY[(SELECT ctid FROM lost WHERE id = 42)])});
$c->query(1, q{UPDATE lost SET v = 'c' WHERE id = 42});
$c->query(1, q{UPDATE lost SET v = 'd' WHERE id = 41});
ok(poll_until(sub { $c->status_of(3) eq 'disabled' }), 'a missing row stops the node');
like(status_text(3), qr/row of table .*public\.lost.* with \(id\)=\(42\) does not exist/, 'which says which row');
is(($c->try_anyway(3, 'SELECT v FROM lost WHERE id = 41'))[0], 'a', 'and applies nothing more');
$c->sync(1, 2);
$c->query(2, q{UPDATE lost SET v = 'e' WHERE id = 41});
$c->sync(1, 2);
is($c->query(1, 'SELECT v FROM lost WHERE id = 41'), 'e', 'the others go on');

make_fault(2, '22012');
$c->query(1, 'INSERT INTO f VALUES (22012)');
ok(poll_until(sub { $c->status_of(2) eq 'disabled' }), 'an error that does not pass stops the node');
like(status_text(2), qr/made up fault/, 'which says what it was');
is(($c->try_anyway(2, 'SELECT count(*) FROM f WHERE id = 22012'))[0], '0', 'and did not skip it');

$c->skip_comparison('two nodes are stopped on purpose');
done_testing();
