# Nodes take turns with a row that they all keep writing, so that none loses for ever; and no
# wait for a turn is endless.  locks/manager/hot_rows.c and contention.c have the invariants that are
# named here.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmSmall;
use Test::More;
use Time::HiRes qw(sleep);

# However long the test takes to look, a fence stays, and PostgreSQL finds no deadlock
my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3, set => [ 'multimaster.row_fence_timeout=10min', 'deadlock_timeout=10min',
	'max_prepared_transactions=5', 'multimaster.heartbeat_recv_timeout=5s' ]);
my $rows = 0;

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL DEFAULT 0, code int UNIQUE)');
$c->query(1, 'CREATE TABLE child (t int REFERENCES t)');
$c->query(1, 'INSERT INTO t SELECT generate_series(1, 200)');
$c->set_leader(1);
$c->sync;

sub new_row { return ++$rows; }
sub add { my ($id, $n) = @_; return sprintf 'UPDATE t SET v = v + %d WHERE id = %d', $n // 1, $id; }
sub locked { my ($id, $mode) = @_; return "SELECT FROM t WHERE id = $id FOR $mode"; }
sub value { my ($id) = @_; $c->sync; return $c->query(1, "SELECT v FROM t WHERE id = $id"); }

# The session loses against another node, which leaves the row's value as it is
sub lose
{
	my ($s, $id) = @_;
	$s->query($_) for 'BEGIN', 'SET LOCAL multimaster.row_fence_timeout = 0', add($id);
	$c->query($s->{node} % 3 + 1, 'SET multimaster.row_fence_timeout = 0; ' . add($id, 0));
	$c->sync;
	$s->state('COMMIT') eq '40001' or die "node $s->{node} has not lost over row $id\n";
	return;
}

# H2: a session that asks for the fences of these rows, until it commits
sub loser
{
	my ($node, @ids) = @_;
	my $s = $c->session($node);
	lose($s, $_) for @ids == 1 ? (@ids, @ids) : @ids;
	return $s;
}

sub begin
{
	my ($s, @sql) = @_;
	$s->query($_) for 'BEGIN', @sql;
	return $s;
}

# A commit's own wait looks the same, but is soon over
sub waits
{
	my ($s, $sql) = @_;
	$s->send($sql);
	$c->wait_until_waits($s, "wait_event_type = 'Extension'");
	return $s->is_busy(0.2);
}

# --- who has lost is next

for my $nodes ([ 2, 3 ], [ 1, 2 ], [ 2, 1 ])
{
	my $id = new_row();
	my ($first, $second) = map { loser($_, $id) } @$nodes;
	begin($first, add($id));
	ok(waits($second, add($id, 10) . ' RETURNING v'), "a statement on node $second->{node} waits for node $first->{node}");
	is($first->state('COMMIT'), '', 'that one commits');
	is_deeply([ $second->receive ], [ 11, '' ], 'and the statement goes on with its version');
}

for my $case (
	[ 'DELETE', 'DELETE FROM t WHERE id = %d RETURNING v' ],
	[ 'FOR UPDATE', 'SELECT v FROM t WHERE id = %d FOR UPDATE' ],
	[ 'FOR SHARE', 'SELECT v FROM t WHERE id = %d FOR SHARE' ],
	[ 'ON CONFLICT', 'INSERT INTO t VALUES (%d) ON CONFLICT (id) DO UPDATE SET v = t.v RETURNING v' ])
{
	my $id = new_row();
	my ($first, $second) = map { loser($_, $id) } 2, 3;
	begin($first, add($id));
	ok(waits($second, sprintf $case->[1], $id), "$case->[0] waits");
	$first->query('COMMIT');
	is_deeply([ $second->receive ], [ 1, '' ], 'and finds the new version');
}

{
	my $id = new_row();
	my ($first, $second) = map { loser($_, $id) } 2, 3;
	begin($first, add($id));
	is($second->query("SELECT v FROM t WHERE id = $id FOR UPDATE $_"), 0, "$_ does not wait") for 'NOWAIT', 'SKIP LOCKED';
	is($c->session(3)->state("INSERT INTO child VALUES ($id)"), '', 'nor does a foreign key');
	$second->query('BEGIN ISOLATION LEVEL REPEATABLE READ');
	ok(waits($second, add($id)), 'REPEATABLE READ waits');
	is($first->state('COMMIT'), '', 'none of these has cost the first one its turn');
	is($second->received_state, '40001', 'REPEATABLE READ fails then, as on one server');
}

# A snapshot that has waited is too old, so the repetition waits before it has one
for my $case (
	[ 1, 'BEGIN ISOLATION LEVEL REPEATABLE READ' ],
	[ 1, 'BEGIN', 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE' ],
	[ 0, 'BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY' ],
	[ 0, 'BEGIN' ])
{
	my ($fenced, @begin) = @$case;
	my $id = new_row();
	my ($first, $second) = map { loser($_, $id) } 2, 3;
	begin($first, add($id));
	$second->query('BEGIN ISOLATION LEVEL REPEATABLE READ');
	waits($second, add($id));
	$first->query('COMMIT');
	$second->received_state eq '40001' or die "the snapshot was not too old\n";
	$second->query('ROLLBACK');
	lose($first, $id) for 1, 2;
	begin($first, add($id));
	unless ($fenced)
	{
		is($second->state($begin[0]), '', "$begin[0] does not wait");
		next;
	}
	my $last = pop @begin;
	$second->query($_) for @begin;
	ok(waits($second, $last), "$last of the repetition waits");
	$first->query('COMMIT');
	is($second->received_state . $second->state(add($id)) . $second->state('COMMIT'), '', 'and it commits');
	is(value($id), 3, 'after the other');
}

# --- who has no fence waits in COMMIT

{
	my $id = new_row();
	my $holder = begin(loser(2, $id), add($id));
	my $other = $c->session(3);
	ok(waits($other, add($id, 10)), 'COMMIT waits for a fence');
	is($holder->state('COMMIT'), '', 'whose holder commits');
	is($other->received_state, '40001', 'then it fails');
	is(value($id), 1, 'and has not happened');
}

# W6
for my $case (
	[ 'is rolled back', sub { $_[0]->query('ROLLBACK') } ],
	[ 'has written nothing', sub { $_[0]->query('COMMIT') } ],
	[ 'fails', sub { $_[0]->state('SELECT 1 / 0') } ],
	[ 'is terminated', sub { $c->query(2, "SELECT pg_terminate_backend($_[0]{backend})") } ],
	[ 'loses its leader', sub { $c->set_leader(3); $c->set_leader(1) } ],
	[ 'loses its node', sub { $c->kill(2) } ])
{
	my $id = new_row();
	my $holder = begin(loser(2, $id), "SELECT FROM t WHERE id = $id FOR UPDATE");
	my $other = begin($c->session(3), add($id, 10));
	my $txid = $other->query('SELECT mtm.current_transaction_id()');
	ok(waits($other, 'COMMIT'), "COMMIT waits for one that $case->[0]");
	$case->[1]->($holder);
	is($other->received_state, '', 'and succeeds');
	is($c->query(3, "SELECT v, mtm.transaction_status('$txid') FROM t WHERE id = $id"), '10|committed', 'once, under its id');
}
$c->start(2);
$c->wait_online or die "node 2 is not online\n";
$c->set_leader(1);

{
	my $id = new_row();
	my $holder = begin(loser(2, $id), add($id));
	my $other = begin($c->session(3), add($id, 10));
	ok(waits($other, "PREPARE TRANSACTION 'other'"), 'PREPARE TRANSACTION waits');
	$holder->query('ROLLBACK');
	is($other->received_state, '', 'and succeeds');
	$c->sync;
	$holder->query('BEGIN');
	$holder->send(add($id));
	$c->wait_until_waits($holder, "wait_event_type = 'Lock'");
	is($other->state("COMMIT PREPARED 'other'"), '', 'COMMIT PREPARED passes a fence');
	is($holder->received_state . $holder->state('COMMIT'), '', 'whose holder goes on');
	is(value($id), 11, 'after it');
}

# --- W2, W3: no wait is endless

{
	my ($id, $next) = (new_row(), new_row());
	my ($holder, $other) = map { loser($_, $id, $next) } 2, 3;
	begin($holder, add($id), add($next));
	for my $setting ("multimaster.row_fence_timeout = '50ms'", "lock_timeout = '50ms'", 'multimaster.row_fence_timeout = 0')
	{
		begin($other, "SET LOCAL $setting");
		is($other->state(add($id)), '', "$setting: the statement goes on without a fence");
		$other->query($_) for 'SET LOCAL multimaster.row_fence_timeout = DEFAULT', 'SET LOCAL lock_timeout = DEFAULT';
		is($other->state(add($next)), '', 'the next one does not wait') if $setting =~ /50/;
		$other->query("SET LOCAL $setting");
		is($other->state('COMMIT'), '40001', 'COMMIT fails');
		like($other->{answer}, qr/timed out waiting for the cluster-wide lock on a row of table "t".*row_fence_timeout/s, 'and says why');
	}

	for my $sql (add($id), 'COMMIT')
	{
		begin($other, $sql eq 'COMMIT' ? ("SELECT FROM t WHERE id = $id FOR UPDATE NOWAIT", add($id)) : ());
		ok(waits($other, $sql), "$sql waits");
		$c->query(3, "SELECT pg_cancel_backend($other->{backend})");
		is($other->received_state, '57014', 'and can be cancelled');
		$other->query('ROLLBACK');
	}

	begin($other, 'SAVEPOINT s');
	ok(waits($other, add($id)), 'a subtransaction waits');
	$c->query(3, "SELECT pg_cancel_backend($other->{backend})");
	$other->receive;
	is($holder->state('COMMIT'), '', 'the holder has had its turn all along');
	$c->sync;
	is($c->session(1)->state(add($id)), '', 'who was cancelled is in line no more, though its transaction is open');
	is(value($id), 2, 'nothing else has happened');
}

{
	my ($kept, $undone) = (new_row(), new_row());
	my $holder = begin(loser(2, $kept, $undone), add($kept), 'SAVEPOINT s', add($kept), add($undone), 'ROLLBACK TO s');
	is($c->session(3)->state(add($undone)), '', 'ROLLBACK TO releases the rows of its subtransaction');
	my $other = $c->session(3);
	ok(waits($other, add($kept)), 'but no others');
	is($c->query(1, 'SELECT count(*) FROM mtm.locks'), 0, 'mtm.locks shows neither the lock nor the wait');
	is($c->query(3, "SELECT wait_event FROM mtm.waits WHERE pid = $other->{backend}"), 'MultimasterHotRow',
		'the wait has its name');
	is($holder->state('COMMIT') . $other->received_state, '40001', 'the holder wins');
}

{
	my $id = new_row();
	my $holder = begin(loser(2, $id), "SELECT FROM t WHERE id = $id FOR UPDATE");
	my $always = $c->session(3, setup => ['SET multimaster.lock_waits = always']);
	is($always->state(locked($id, 'UPDATE NOWAIT')), '55P03',
		'with lock_waits = always, a hot row is locked like any other');
	$holder->query($_) for add($id), "PREPARE TRANSACTION 'holder'";
	$c->query(2, "ROLLBACK PREPARED 'holder'");
	is($always->state(add($id)), '', 'PREPARE TRANSACTION leaves no lock behind');
}

{
	my $id = new_row();
	my $holder = begin(loser(2, $id), "SET LOCAL multimaster.row_fence_timeout = '200ms'", add($id));
	is($c->session(3)->state(add($id, 10)), '', 'a fence runs out');
	is($holder->state('COMMIT'), '40001', 'then its holder loses');
}

{
	my $id = new_row();
	my $timeout = "SET LOCAL multimaster.row_fence_timeout = '8s'";
	my $worker = $c->worker_pid(1, 'consensus');
	my $holder = loser(2, $id);
	my $other = begin($c->session(3), $timeout, add($id));
	begin($holder, $timeout, add($id));
	$other->send('COMMIT');
	$other->is_busy(0.2);
	kill 'STOP', $worker;
	sleep 0.3;
	kill 'CONT', $worker;
	is($other->received_state, '', 'COMMIT outlasts an idle holder with the same timeout, though the leader has lost a moment');
}

# --- W4, W5: deadlocks

for my $nodes ([ 2, 3 ], [ 2, 2 ])
{
	my ($x, $y) = (new_row(), new_row());
	my ($first, $second) = map { loser($_, $x, $y) } @$nodes;
	begin($first, add($x));
	begin($second, add($y));
	$first->send(add($y));
	$c->wait_until_waits($first, "wait_event_type IN ('Extension', 'Lock')");
	$first->is_busy(0.2);
	is($second->state(add($x)), '40001', "nodes @$nodes: who closes a circle fails");
	like($second->{answer}, qr/row of table "t" could have caused a deadlock.*same order/s, 'and is told why');
	is($second->{answer} =~ /another node/ ? 3 : 2, $nodes->[1], 'and where');
	is($first->received_state . $first->state('COMMIT'), '', 'the other one commits');
}

{
	my ($x, $y) = (new_row(), new_row());
	my $far = loser(3, $x, $y);
	my $near = loser(2, $x, $y);
	my $unfenced = begin($c->session(2), "SELECT FROM t WHERE id IN ($x, $y) FOR UPDATE NOWAIT", add($x, 10));
	begin($far, add($x));
	$near->send(add($y));
	$c->wait_until_waits($near, "wait_event_type = 'Lock'");
	ok(waits($far, add($y)), 'a fence waits for one that waits for a lock');
	is($unfenced->state('COMMIT'), '40001', 'whose holder does not wait for that fence');
	is($near->received_state . $far->received_state . $far->state('COMMIT'), '', 'the others commit');
	is(value($x) . value($y), '12', 'each once');
}

for my $nodes ([ 2, 3 ], [ 2, 2 ])
{
	my ($x, $y) = (new_row(), new_row());
	my ($first, $second) = map { loser($_, $x, $y) } @$nodes;
	begin($first, locked($x, 'SHARE'), add(new_row()));
	begin($second, locked($y, 'SHARE'), add(new_row()));
	$first->send(locked($y, 'SHARE'));
	$first->is_busy(0.2);
	is($second->state(locked($x, 'SHARE')) . $first->received_state, '', "nodes @$nodes: FOR SHARE in opposite orders is no circle");
	is($first->state('COMMIT') . $second->state('COMMIT'), '', 'both commit');

	($first, $second) = map { loser($_, $x, $y) } @$nodes;
	begin($first, add($x));
	begin($second, 'SAVEPOINT s', 'SAVEPOINT inner_one', add($y), 'RELEASE inner_one', 'ROLLBACK TO s');
	$first->send(add($y));
	$first->is_busy(0.2);
	$second->send(add($x));
	$second->is_busy(0.2);
	is($first->received_state . $first->state('ROLLBACK'), '', 'nor is a lock that was undone');
	is($second->received_state . $second->state('COMMIT'), '', 'its transaction commits');
	is(value($x) . value($y), '10', 'what it has kept');
}

{
	my $id = new_row();
	my ($first, $second) = map { loser(2, $id) } 1, 2;
	begin($_, locked($id, 'SHARE')) for $first, $second;
	$first->send(add($id));
	$c->wait_until_waits($first, "wait_event_type = 'Lock'");
	is($second->state(add($id)), '40001', 'two that share a row and change it are a circle');
	is($first->received_state . $first->state('COMMIT'), '', 'the first commits');
}

# --- W7: modes

{
	my $id = new_row();
	my ($writer, @sharers) = map { loser($_, $id) } 1 .. 3;
	begin($_, locked($id, 'SHARE'), add(new_row())) for @sharers;
	my $unfenced = begin($c->session(1), locked($id, 'SHARE NOWAIT'), add(new_row()));
	is($unfenced->state('COMMIT'), '', 'FOR SHARE waits for no other FOR SHARE');
	ok(waits($writer, add($id)), 'a change waits');
	is($sharers[0]->state('COMMIT'), '', 'for the one');
	ok($writer->is_busy(0.2), 'and the other');
	is($sharers[1]->state('COMMIT') . $writer->received_state, '', 'then it commits');
}

{
	my $id = new_row();
	my ($parent, $child) = map { loser($_, $id) } 2, 3;
	begin($parent, locked($id, 'UPDATE'), add($id));
	$child->query('BEGIN');
	ok(waits($child, "INSERT INTO child VALUES ($id)"), 'a foreign key waits for FOR UPDATE');
	my $unfenced = $c->session(1);
	ok(waits($unfenced, "INSERT INTO child VALUES ($id)"), 'in COMMIT, if it has not lost before');
	is($parent->state('COMMIT') . $child->received_state, '', 'which commits');
	is($unfenced->received_state, '40001', 'to the cost of that one');
	$parent = loser(2, $id);
	ok(waits($parent, "DELETE FROM t WHERE id = $id"), 'DELETE waits for a foreign key');
	is($child->state('COMMIT'), '', 'which commits');
	is($parent->received_state, '23503', 'and finds its row, as on one server');
}

{
	my $id = new_row();
	my ($first, $second, $third) = map { loser($_, $id) } 2, 3, 1;
	begin($_, locked($id, 'SHARE')) for $first, $second;
	ok(waits($first, add($id)), 'who shares a row waits for the others to change it');
	$second->query(add($id));
	is($first->received_state . $first->state('COMMIT'), '', 'of two that do, the first commits');
	is($second->state('COMMIT'), '40001', 'the second fails');
	begin($second, locked($id, 'SHARE'));
	ok(waits($third, locked($id, 'SHARE')), 'its repetition shares with no other node');
	is($second->state(add($id)) . $second->state('COMMIT') . $third->received_state, '', 'and commits');
	lose($second, $id) for 1, 2;
	begin($second, locked($id, 'SHARE'));
	ok(waits($third, locked($id, 'SHARE')), 'nor does its next transaction');
	$second->query('COMMIT');
	$third->receive;
	begin($second, locked($id, 'SHARE'));
	is($third->state(locked($id, 'SHARE')), '', 'after one that has not changed the row, it shares again');
}

# --- when a row is contended

# Does a new session of node 2 take a fence?
sub is_contended
{
	my ($id) = @_;
	my $s = begin($c->session(2), add($id));
	my $other = begin($c->session(1, setup => ['SET multimaster.row_fence_timeout = 0']), add($id));
	my $state = $other->state('COMMIT');
	$s->query('ROLLBACK');
	return $state eq '40001';
}

{
	my $id = new_row();
	lose($c->session(2), $id);
	ok(!is_contended($id), 'not after one conflict');
	$c->sync;
	$id = new_row();
	lose($c->session(2), $id) for 1, 2;
	ok(is_contended($id), 'after two, also of other sessions');
	$c->query(2, add($id)) for 1 .. 4;
	$c->sync;
	ok(!is_contended($id), 'no more when fences were needless');

	# H4
	$id = new_row();
	lose($c->session(2), $id) for 1, 2;
	my $child = begin($c->session(2), "INSERT INTO child VALUES ($id)");
	is($c->session(1, setup => ['SET multimaster.row_fence_timeout = 0'])->state("DELETE FROM t WHERE id = $id"), '',
		'nor for foreign keys, when only updates have lost');
}

# --- under load: a slow transaction gets its turn against quick ones

# Of ten slow transactions
sub most_attempts
{
	my ($sql) = @_;
	my $slow = $c->session(2);
	my $most = 0;
	for (1 .. 10)
	{
		my $attempts = 1;
		$attempts++ while $attempts < 20 && $slow->state("DO \$\$ BEGIN $sql; PERFORM pg_sleep(0.05); END \$\$") ne '';
		$most = $attempts if $attempts > $most;
		sleep 0.1;
	}
	return $most;
}

{
	my $id = new_row();
	my $quick = MtmSmall->new($c, add($id) . ' -- %d');
	cmp_ok(most_attempts(add($id, 1000000)), '<=', 3, 'at its third attempt at the latest');
	my $sum = 10 * 1000000;
	for my $r ($quick->stop)
	{
		cmp_ok($r->{failures}, '<', $r->{commits} / 4, "node $r->{node}: few of the quick ones fail ($r->{failures} to $r->{commits})");
		$sum += $r->{commits};
	}
	is(value($id), $sum, 'each commit counts once');
}

for my $case ([ 'FOR UPDATE', 'a foreign key' ], [ 'a foreign key', 'FOR UPDATE' ], [ 'a change of the key', 'a foreign key' ])
{
	my $id = new_row();
	my %sql = ('FOR UPDATE' => "UPDATE t SET v = v + 1 WHERE id = (SELECT id FROM t WHERE id = $id FOR UPDATE)",
		'a change of the key' => "UPDATE t SET code = coalesce(code, 0) + 1 WHERE id = $id",
		'a foreign key' => "INSERT INTO child VALUES ($id)");
	my $quick = MtmSmall->new($c, "$sql{ $case->[1] } -- %d");
	cmp_ok(most_attempts($sql{ $case->[0] }), '<=', 4, "so does $case->[0] against $case->[1]");
	$quick->stop;
}

$c->is_identical('all nodes');
done_testing;
