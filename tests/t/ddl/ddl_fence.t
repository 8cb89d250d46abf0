# DDL with precedence on a table keeps other nodes' writes of it out, so that it does not
# lose against them again and again; and whatever ends it, they are let in again.
# ddl/fence.c has the invariants that are named here.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmSmall;
use Test::More;
use Time::HiRes qw(time);

# however long the test takes to look, a fence stays
my $c = MtmCluster->new(cluster => 'relaxed', set => [ 'multimaster.ddl_fence_timeout=1h', 'max_prepared_transactions=5',
	'multimaster.heartbeat_recv_timeout=5s' ]);

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL DEFAULT 0)');
$c->query(1, 'CREATE TABLE other (id int PRIMARY KEY, v int NOT NULL DEFAULT 0)');
$c->query(1, 'CREATE TABLE p (id int NOT NULL, v int NOT NULL DEFAULT 0) PARTITION BY RANGE (id)');
$c->query(1, 'CREATE TABLE p1 PARTITION OF p (PRIMARY KEY (id)) FOR VALUES FROM (0) TO (100)');
$c->query(1, 'INSERT INTO t SELECT g FROM generate_series(1, 10) g');
$c->query(1, 'INSERT INTO other SELECT g FROM generate_series(1, 10) g');
$c->query(1, 'INSERT INTO p SELECT g FROM generate_series(1, 10) g');
$c->query(1, 'CREATE ROLE stranger LOGIN; GRANT SELECT ON t TO stranger');
$c->sync;

sub ddl_session { my ($node) = @_; return $c->session($node, setup => ['SET multimaster.ddl_precedence = on']); }

sub write_state
{
	my ($node, $table) = @_;
	return $c->session($node)->state("UPDATE $table SET v = v + 1 WHERE id = $node");
}

sub let_in
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { write_state(2, 't') eq '' && write_state(3, 't') eq '' }), $name);
}

# A transaction on node 1 that changes t, and has not ended
sub begin_change
{
	my (@sql) = @_;
	my $s = ddl_session(1);
	$s->query($_) for 'BEGIN', @sql;
	return $s;
}

# While it lasts
{
	my $s = begin_change('ALTER TABLE t ADD COLUMN a int');
	my (undef, $error) = $c->try(2, 'UPDATE t SET v = v + 1 WHERE id = 2');
	like($error, qr/^40001: could not serialize access due to a DDL statement on another node.*A transaction of node 1 is changing the definition of table "t"/s,
		'a write of the table on another node is told why it fails');
	is(write_state(3, 't'), '40001', 'on the third one, too');
	is(write_state(2, 'other'), '', 'a write of another table does not');
	is($s->state('COMMIT'), '', 'it commits');
	$c->everywhere_is("SELECT count(*) FROM information_schema.columns WHERE table_name = 't'", 3, 'everywhere');
	let_in('then they are let in');
}

# DDL that changes nothing has no log entry that would end its fence
{
	my $no_change = 'ALTER TABLE t SET LOGGED';
	my $s = begin_change($no_change, 'COMMIT');
	is(write_state(2, 't'), '', 'a write succeeds right after DDL without effect');

	$s->query($_) for 'BEGIN', $no_change;
	my $worker = $c->worker_pid(1, 'consensus');
	kill 'STOP', $worker;
	my $began = time;
	my $state = $s->state('COMMIT');
	my $waited = time - $began;
	kill 'CONT', $worker;
	cmp_ok($waited, '>', 0.4, 'because its COMMIT waits for the leader');
	is($state, '', 'but succeeds without an answer');
	let_in('and the fence still ends');
}

# F3: whichever way it ends
for my $case (
	[ 'rolled back', sub { $_[0]->query('ROLLBACK') } ],
	[ 'an error', sub { $_[0]->state('SELECT 1 / 0') } ],
	[ 'the session is gone', sub { $c->query(1, 'SELECT pg_terminate_backend(' . $_[1] . ')') } ])
{
	my ($name, $end) = @$case;
	my $s = begin_change('TRUNCATE other', 'ALTER TABLE t ADD COLUMN b int');
	my $pid = $s->query('SELECT pg_backend_pid()');
	is(write_state(2, 't'), '40001', "$name: it keeps them out of the first table");
	is(write_state(2, 'other'), '40001', "$name: and the second one");
	$end->($s, $pid);
	let_in("$name: then they are let in");
	ok(poll_until(sub { write_state(2, 'other') eq '' }), "$name: the second one, too");
}
{
	my $s = begin_change('ALTER TABLE t ADD COLUMN c int', "PREPARE TRANSACTION 'change'");
	is($c->session(2)->state("COMMIT PREPARED 'change'"), '', 'a prepared change is committed elsewhere');
	$c->sync;
	let_in('then they are let in');
}

# Children: a statement on the parent
{
	my $s = begin_change('ALTER TABLE p ADD COLUMN a int');
	is(write_state(2, 'p'), '40001', 'a write through the parent');
	is(write_state(3, 'p1'), '40001', 'or of the partition');
	$s->query('ROLLBACK');
	ok(poll_until(sub { write_state(2, 'p1') eq '' }), 'then they are let in');
}

# F1: no longer than its timeout; then the writes win
{
	my $s = begin_change("SET LOCAL multimaster.ddl_fence_timeout = '200ms'", 'ALTER TABLE t ADD COLUMN d int');
	let_in('after its timeout they are let in');
	is($s->state('COMMIT'), '40001', 'and it fails');
	$s = begin_change('SET LOCAL multimaster.ddl_fence_timeout = 0', 'ALTER TABLE t ADD COLUMN d int');
	is(write_state(2, 't'), '', 'without a fence they are let in at once');
	is($s->state('COMMIT'), '40001', 'and it fails');
}

# Another one waits, and does not fail for that
{
	my $s = begin_change('ALTER TABLE t ADD COLUMN e int');
	my $waiting = ddl_session(2);
	my $pid = $waiting->query('SELECT pg_backend_pid()');
	$waiting->send('ALTER TABLE t ADD COLUMN f int');
	ok(poll_until(sub {
		$c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE pid = $pid AND wait_event_type = 'Extension'") == 1 }),
		'a statement of another node on the same table waits');
	is($s->state('COMMIT'), '', 'the first one commits');
	is($waiting->received_state, '', 'then so does the second one');

	# F2
	my @both = map { ddl_session($_) } 1, 2;
	$_->query('BEGIN') for @both;
	$both[0]->query('ALTER TABLE t ADD COLUMN g int');
	$both[1]->query('TRUNCATE other');
	$both[0]->query('ALTER TABLE other ADD COLUMN h int');
	$both[1]->state('ALTER TABLE t ADD COLUMN h int');
	pass('crosswise nobody waits for the timeout');
	$_->state('COMMIT') for @both;
	let_in('then they are let in');

	# it can be cancelled
	$s = begin_change('ALTER TABLE t ADD COLUMN i int');
	$waiting->send('ALTER TABLE t ADD COLUMN j int');
	ok(poll_until(sub {
		$c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE pid = $pid AND wait_event_type = 'Extension'") == 1 }), 'one waits again');
	$c->query(2, "SELECT pg_cancel_backend($pid)");
	is($waiting->received_state, '57014', 'and is cancelled');
	$s->query('ROLLBACK');
	let_in('then they are let in');
}

# F4
{
	my $s = ddl_session(1);
	$s->query($_) for 'BEGIN', 'SET LOCAL ROLE stranger',
		"DO \$\$ BEGIN ALTER TABLE t ADD COLUMN z int; EXCEPTION WHEN insufficient_privilege THEN NULL; END \$\$";
	is(write_state(2, 't'), '', 'who may not lock the table keeps nobody out');
	$s->query('ROLLBACK');
}

# The leader changes: it may fail, and keeps nobody out
{
	my $s = begin_change('ALTER TABLE t ADD COLUMN k int');
	my $leader = $c->query(1, 'SELECT leader_id FROM mtm.status()');
	is($c->query($leader, 'SELECT mtm.set_leader(' . ($leader % 3 + 1) . ')'), 't', 'another leader');
	let_in('which keeps nobody out');
	is($s->state('COMMIT'), '40001', 'the change fails');
}

# What it is for: without it nearly all of these have to be repeated
{
	my $small = MtmSmall->new($c, 'UPDATE t SET v = v + 1 WHERE id = %d');
	my $repeated = 0;
	for my $n (1 .. 30)
	{
		my $sql = $n % 2 ? 'ALTER TABLE t ADD COLUMN l int' : 'ALTER TABLE t DROP COLUMN l';
		my $state;
		$repeated++ while (($state = ddl_session($n % 3 + 1)->state($sql)) eq '40001' || $state eq '40P01') && $repeated < 500;
		is($state, '', "$sql ($n)") if $state ne '';
	}
	$small->stop;
	cmp_ok($repeated, '<=', 30, "30 changes of a table that is written all the time: $repeated repetitions");
}
$c->is_identical('after all');

done_testing();
