# Transactions of different nodes that get into each other's way: one wins, the
# others are told 40001 (or 23505, 23503 where one server would), at once and
# with a connection that lives on, and never both or half of one.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

# Who had to wait for a deadlock check would outlast the test
my $c = MtmCluster->new(cluster => 'relaxed', set => ['deadlock_timeout=1h']);
my $PRECEDENCE = 'SET LOCAL multimaster.ddl_precedence = on';

$c->script(1, <<'SQL');
CREATE TABLE t (id int PRIMARY KEY, v text, u int UNIQUE);
INSERT INTO t SELECT i, 'first', i FROM generate_series(1, 100) i;
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int PRIMARY KEY, p int REFERENCES parent);
CREATE TABLE fenced (id int PRIMARY KEY);
INSERT INTO parent SELECT generate_series(1, 100);
SQL
$c->sync;

# --- a transaction that stands in the way of another node's --------------

my %sessions = map { $_ => $c->session($_) } $c->nodes;

# Node 1 changes row $id; returns when node 2 has applied that
sub overrun
{
	my ($id) = @_;
	$c->query(1, "UPDATE t SET v = 'node 1' WHERE id = $id");
	$c->sync(1, 2);
	return;
}

sub is_victim
{
	my ($name, $session) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	is($session->query('SELECT 1'), '1', "$name: the connection lives on");
	is($c->query(2, "SELECT count(*) FROM pg_locks WHERE locktype = 'relation' AND relation = 't'::regclass AND pid = $session->{backend}"),
		'0', "$name: holds no lock any more");
	return;
}

my $s = $sessions{2};

$s->query('BEGIN');
$s->query("UPDATE t SET v = 'victim' WHERE id = 1");
overrun(1);
is($s->state('COMMIT'), '40001', 'idle in transaction, then COMMIT: 40001');
is_victim('idle in transaction, then COMMIT', $s);

$s->query('BEGIN');
$s->query("UPDATE t SET v = 'victim' WHERE id = 2");
overrun(2);
is($s->state('SELECT 1'), '40001', 'idle in transaction, then a statement: 40001');
like($s->state('SELECT 1'), qr/^(40001|25P02)$/, 'and so for every further statement');
is($s->state('ROLLBACK'), '', 'until ROLLBACK');
is_victim('idle in transaction, then a statement', $s);

$s->query('BEGIN');
$s->query("UPDATE t SET v = 'victim' WHERE id = 3");
overrun(3);
is($s->state('ROLLBACK'), '', 'idle in transaction, then ROLLBACK: no error');
is_victim('idle in transaction, then ROLLBACK', $s);

$s->query('BEGIN');
$s->query('SAVEPOINT a');
$s->query("UPDATE t SET v = 'victim' WHERE id = 4");
$s->query('SAVEPOINT b');
overrun(4);
is($s->state('ROLLBACK TO a'), '40001', 'in a savepoint: ROLLBACK TO does not bring it back');
is($s->state('COMMIT'), '40001', 'and COMMIT does not pretend');
is_victim('in a savepoint', $s);

$s->query('BEGIN');
$s->query("UPDATE t SET v = 'victim' WHERE id = 5");
$s->query('SAVEPOINT a');
is($s->state('SELECT 1 / 0'), '22012', 'a failed subtransaction');
overrun(5);
is($s->state('ROLLBACK TO a'), '40001', 'in a failed subtransaction: 40001');
$s->query('ROLLBACK');
is_victim('in a failed subtransaction', $s);

# What was given up before is not in the way
$s->query('BEGIN');
$s->query('SAVEPOINT a');
$s->query("UPDATE t SET v = 'given up' WHERE id = 6");
$s->query('ROLLBACK TO a');
overrun(6);
is($s->query("UPDATE t SET v = v || ', then 2' WHERE id = 6 RETURNING v"), 'node 1, then 2',
	'rolled back to a savepoint: goes on');
is($s->state('COMMIT'), '', 'and commits');

# Swallowing every exception must not swallow this one
$s->send("DO \$\$ BEGIN BEGIN UPDATE t SET v = 'victim' WHERE id = 7; PERFORM pg_sleep(3600); "
		. "EXCEPTION WHEN OTHERS THEN NULL; END; INSERT INTO t VALUES (1007, 'swallowed'); END \$\$");
$c->wait_until_waits($s, "wait_event = 'PgSleep'");
overrun(7);
is($s->received_state, '40001', 'plpgsql with WHEN OTHERS: 40001');
is_victim('plpgsql with WHEN OTHERS', $s);

# Waits for a row lock of a third transaction while it blocks the applier
my $other = $c->session(2);
$other->query('BEGIN');
$other->query("UPDATE t SET v = 'third' WHERE id = 9");
$s->query('BEGIN');
$s->query("UPDATE t SET v = 'victim' WHERE id = 8");
$s->send("UPDATE t SET v = 'victim' WHERE id = 9");
$c->wait_until_waits($s, "wait_event_type = 'Lock'");
overrun(8);
is($s->received_state, '40001', 'waiting for a row lock: 40001');
$s->query('ROLLBACK');
is($other->state('COMMIT'), '', 'whoever is not in the way goes on');
is_victim('waiting for a row lock', $s);

$s->query('BEGIN');
$s->query('SELECT * FROM t WHERE id = 10 FOR SHARE');
$other->query('BEGIN');
$other->query('SELECT * FROM t WHERE id = 10 FOR SHARE');
overrun(10);
is($s->state('COMMIT'), '40001', 'row lock only, first holder: 40001');
is($other->state('COMMIT'), '40001', 'row lock only, second holder: 40001');
is_victim('row lock only', $s);

$s->query('BEGIN; LOCK TABLE t IN SHARE MODE');
$sessions{1}->send("UPDATE t SET v = 'patient' WHERE id = 11");
$c->wait_until_waits($sessions{1}, "wait_event_type = 'Lock'");
is($s->state('COMMIT') . $sessions{1}->received_state, '', 'LOCK TABLE: a writer on another node waits, and both commit');

$s->query("BEGIN; $PRECEDENCE; LOCK TABLE t IN SHARE MODE");
overrun(11);
isnt($s->state('COMMIT'), '', 'LOCK TABLE with precedence: the holder is aborted');
is_victim('LOCK TABLE', $s);

$s->query('BEGIN ISOLATION LEVEL REPEATABLE READ');
is($s->query('SELECT v FROM t WHERE id = 12'), 'first', 'repeatable read: first read');
overrun(12);
is($s->query('SELECT v FROM t WHERE id = 12'), 'first', 'repeatable read: the same after another node changed it');
is($s->state("UPDATE t SET v = 'lost update' WHERE id = 12"), '40001', 'repeatable read: then it must not be changed');
$s->query('ROLLBACK');

# A reader is not disturbed
$s->query('BEGIN');
is($s->query('SELECT count(*) FROM t'), '100', 'a reader ...');
overrun(13);
is($s->state('COMMIT'), '', '... is not disturbed');
$c->is_identical('after victims');

# --- both commit: the certification decides -------------------------------

# Runs one statement on node 1 and one on node 2, both before either commits.
# The losing one may have been aborted already when its COMMIT comes.
sub race
{
	my ($first, $second) = @_;
	$sessions{$_}->query('BEGIN') for 1, 2;
	my @states = ($sessions{1}->state($first), $sessions{2}->state($second));
	$states[0] = $sessions{1}->state('COMMIT') if $states[0] eq '';
	$c->sync(1, 2);
	$states[1] = $sessions{2}->state('COMMIT') if $states[1] eq '';
	$sessions{$_}->state('ROLLBACK') for 1, 2;
	return "@states";
}

is(race("UPDATE t SET v = 'a' WHERE id = 20", "UPDATE t SET v = 'b' WHERE id = 20"), ' 40001',
	'update and update');
is(race('DELETE FROM t WHERE id = 21', "UPDATE t SET v = 'b' WHERE id = 21"), ' 40001', 'delete and update');
is(race("UPDATE t SET v = 'a' WHERE id = 22", 'DELETE FROM t WHERE id = 22'), ' 40001', 'update and delete');
is(race("INSERT INTO t VALUES (200, 'a')", "INSERT INTO t VALUES (200, 'b')"), ' 40001',
	'the same primary key inserted');
is(race("INSERT INTO t VALUES (201, 'a', 500)", "INSERT INTO t VALUES (202, 'b', 500)"), ' 40001',
	'the same unique key inserted');
is(race("UPDATE t SET u = 501 WHERE id = 23", "UPDATE t SET u = 501 WHERE id = 24"), ' 40001',
	'the same unique key by updates');
is(race('INSERT INTO child VALUES (1, 1)', 'DELETE FROM parent WHERE id = 1'), ' 40001',
	'child inserted, parent deleted');
is(race('DELETE FROM parent WHERE id = 2', 'INSERT INTO child VALUES (2, 2)'), ' 40001',
	'parent deleted, child inserted');
is(race('INSERT INTO child VALUES (3, 3)', 'UPDATE parent SET id = 303 WHERE id = 3'), ' 40001',
	"child inserted, parent's key changed");
is(race('INSERT INTO child VALUES (4, 4)', 'INSERT INTO child VALUES (5, 4)'), ' ',
	'two children of one parent: no conflict');
is(race("UPDATE t SET v = 'a' WHERE id = 25", "UPDATE t SET v = 'b' WHERE id = 26"), ' ',
	'different rows: no conflict');
is(race('SELECT * FROM t WHERE id = 27 FOR UPDATE', "UPDATE t SET v = 'b' WHERE id = 27"),
	' ', 'a row lock that is given up before the update commits: no conflict')
	or diag('a lock-only transaction commits without an entry');
is(race("SELECT * FROM t WHERE id = 28 FOR UPDATE; UPDATE t SET v = 'a' WHERE id = 29",
		"UPDATE t SET v = 'b' WHERE id = 28"), ' 40001', 'FOR UPDATE with a write, and update');
is(race("UPDATE t SET v = 'a' WHERE id = 30",
		"SELECT * FROM t WHERE id = 30 FOR SHARE; UPDATE t SET v = 'b' WHERE id = 31"), ' 40001',
	'update, and FOR SHARE with a write');
is(race("SELECT * FROM t WHERE id = 32 FOR SHARE; UPDATE t SET v = 'a' WHERE id = 33",
		"SELECT * FROM t WHERE id = 32 FOR SHARE; UPDATE t SET v = 'b' WHERE id = 34"), ' ',
	'FOR SHARE twice: no conflict');
is(race("SELECT * FROM t WHERE id = 35 FOR KEY SHARE; UPDATE t SET v = 'a' WHERE id = 36",
		"UPDATE t SET v = 'b' WHERE id = 35"), ' ', 'FOR KEY SHARE and an update of no key: no conflict');
is(race("$PRECEDENCE; TRUNCATE child", 'INSERT INTO child VALUES (7, 7)'), ' 40001', 'TRUNCATE with precedence, and insert');
is(race('INSERT INTO child VALUES (9, 9)', "$PRECEDENCE; SET LOCAL multimaster.ddl_fence_timeout = 0; TRUNCATE child"), ' 40001',
	'insert and TRUNCATE without a fence');
# its fence may outlast it by a moment: on a table that nobody needs afterwards
is(race('INSERT INTO fenced VALUES (1)', "$PRECEDENCE; TRUNCATE fenced"), '40001 ', 'insert and TRUNCATE, which keeps it out');

# Without precedence there is no race: the second statement waits for the first transaction
for ([ 'TRUNCATE child', 'INSERT INTO child VALUES (8, 8)', 1 ], [ 'INSERT INTO child VALUES (10, 10)', 'TRUNCATE child', 0 ])
{
	my ($first, $second, $rows) = @$_;
	$sessions{1}->query("BEGIN; $first");
	$sessions{2}->send($second);
	ok($sessions{2}->is_busy(0.3), "$second waits for $first");
	is($sessions{1}->state('COMMIT') . $sessions{2}->received_state, '', 'both commit');
	$c->everywhere_is('SELECT count(*) FROM child', $rows, 'in that order');
}

# One after the other: what one server would say
$c->query(1, "INSERT INTO t VALUES (300, 'a', 600)");
$c->query(1, 'INSERT INTO child VALUES (50, 50)');
$c->sync;
like(($c->try(2, "INSERT INTO t VALUES (300, 'b')"))[1], qr/^23505/, 'duplicate key, one after the other: 23505');
like(($c->try(3, "INSERT INTO t VALUES (301, 'b', 600)"))[1], qr/^23505/, 'unique key, one after the other: 23505');
like(($c->try(2, 'DELETE FROM parent WHERE id = 50'))[1], qr/^23503/, 'parent with child, one after the other: 23503');
$c->query(1, 'DELETE FROM parent WHERE id = 60');
$c->sync;
like(($c->try(3, 'INSERT INTO child VALUES (60, 60)'))[1], qr/^23503/, 'child without parent: 23503');
$c->is_identical('after races');
$_->close for values %sessions, $other;

# The error says what to do
{
	my $left = $c->session(1);
	my $right = $c->session(2);
	$_->query('BEGIN') for $left, $right;
	$left->query("UPDATE t SET v = 'l' WHERE id = 40");
	$right->query("UPDATE t SET v = 'r' WHERE id = 40");
	$left->query('COMMIT');
	$c->sync;
	$right->send('COMMIT');
	my (undef, $error) = $right->receive;
	like($error, qr/^40001: could not serialize access/, 'the message is that of PostgreSQL');
}

# --- under load ----------------------------------------------------------

my $summary;
for my $workload ('fk', 'unique', 'forupdate', 'bank')
{
	for my $isolation ('rc', 'rr')
	{
		$summary = $c->load($workload, isolation => $isolation, seconds => search_seconds(0.5));
		MtmCluster::load_is_fine($summary, "$workload under load, $isolation");
	}
}
$summary = $c->load('counter', isolation => 'rc', clients_per_node => 1, seconds => search_seconds());
MtmCluster::load_is_fine($summary, 'one row incremented on all nodes');
record_speed($summary->{commits_per_second}, '>=', 100, 'increments of one row from all nodes, per second');
$c->is_identical('after load');
is($c->status_of($_), 'online', "node $_ is online") for $c->nodes;

done_testing();
