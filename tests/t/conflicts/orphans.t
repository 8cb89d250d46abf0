# A transaction that was proposed and then cancelled has dropped its row locks
# before its entry is visible.  Whoever takes the row next on the same node has
# read the old version, and must not pass as "ordered by this node's own locks".

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

# long enough to stop the others without an election
my $c = MtmCluster->new(cluster => 'relaxed', set => [ 'multimaster.heartbeat_recv_timeout=20s' ]);

$c->query(1, 'CREATE TABLE account (id int PRIMARY KEY, balance int)');
$c->query(1, 'INSERT INTO account VALUES (1, 100)');
$c->sync;

# A node that leads rejects the second one by itself; one that follows hears of it
for my $case ([ 1, 1 ], [ 2, 3 ])
{
	my ($node, $leader) = @$case;
	my $name = "node $node, led by node $leader";
	$c->set_leader($leader);
	my ($first, $second) = map { $c->session($node) } 1 .. 2;
	my $before = $c->query($node, 'SELECT balance FROM account');

	# no majority answers: the proposal stays open
	$c->kill($_, 'STOP') for grep { $_ != $node } $c->nodes;
	$first->query('BEGIN; UPDATE account SET balance = balance + 10 WHERE id = 1');
	$first->send('COMMIT');
	$c->wait_until_in_commit($first);
	ok($first->is_busy, "$name: COMMIT waits for the majority");
	$c->query($node, "SELECT pg_cancel_backend($first->{backend})");
	my $state = $first->received_state;
	is($state, '08007', "$name: outcome unknown after a cancel");

	# its lock is gone, its change is not visible
	$second->query('BEGIN; SET LOCAL statement_timeout = 0');
	$second->query("UPDATE account SET balance = balance + 1 WHERE id = 1");
	$second->send('COMMIT');
	$leader == $node ? $second->is_busy($TIMEOUT) : $c->wait_until_in_commit($second);
	is($second->is_busy, $leader != $node, "$name: " . ($leader == $node ? 'it is judged here' : 'it waits for its verdict'));

	$c->kill($_, 'CONT') for grep { $_ != $node } $c->nodes;
	my $outcome = $second->received_state;
	is($outcome, '40001', "$name: it read the old version and loses");
	$c->everywhere_is('SELECT balance FROM account', $before + 10, "$name: no update was lost");
	is($second->state('UPDATE account SET balance = balance + 1 WHERE id = 1'), '',
		"$name: its retry succeeds");
	$c->everywhere_is('SELECT balance FROM account', $before + 11, "$name: on every node");
	$_->close for $first, $second;
	ok($c->wait_online, "$name: all online");
}

# Advisory locks and predicate locks last until the outcome is known
$c->query(1, 'CREATE TABLE payout (who text PRIMARY KEY)');
my $SERIALIZABLE = 'BEGIN ISOLATION LEVEL SERIALIZABLE';

sub pay { my ($who) = @_; return "INSERT INTO payout SELECT '$who' WHERE NOT EXISTS (TABLE payout)"; }

# Pauses the other nodes, and interrupts the COMMIT of a session on node 1
sub leave_in_doubt
{
	my ($session, $how) = @_;
	$c->kill($_, 'STOP') for 2, 3;
	$session->send('COMMIT');
	$c->wait_until_in_commit($session);
	$c->query(1, "SELECT pg_${how}_backend($session->{backend})");
	return like($session->received_state, $how eq 'cancel' ? qr/^08007$/ : qr/./, "$how: the COMMIT is interrupted");
}

sub resume { $c->kill($_, 'CONT') for 2, 3; return; }

for my $case ([ 'cancel', 'pg_advisory_xact_lock' ], [ 'terminate', 'pg_advisory_lock' ])
{
	my ($how, $lock) = @$case;
	my ($first, $second, $other) = map { $c->session(1) } 1 .. 3;

	$first->query($_) for 'DELETE FROM payout', "BEGIN; SELECT $lock(1), ${lock}_shared(2, 3)", pay('first');
	$second->send("BEGIN; SELECT pg_advisory_xact_lock(1); ${\pay('second')}; COMMIT");
	leave_in_doubt($first, $how);
	is($other->query("SELECT pg_try_advisory_xact_$_->[0]"), $_->[1], "$lock: try $_->[0]")
		for [ 'lock_shared(1)', 'f' ], [ 'lock(2, 3)', 'f' ], [ 'lock_shared(2, 3)', 't' ], [ 'lock(0, 1)', 't' ];
	is($other->state("SET lock_timeout = '20ms'; SELECT pg_advisory_lock(1)"), '55P03', "$lock: lock_timeout ends the wait");
	resume();
	is($second->received_state, '', "$lock: the next session gets the lock");
	$c->everywhere_is('TABLE payout', 'first', "$lock: and sees what was committed under it");
	$_->close for $first, $second, $other;
}

{
	my ($first, $second, $reader) = map { $c->session(1) } 1 .. 3;

	$first->query($_) for 'BEGIN', 'DELETE FROM payout', 'SELECT count(pg_advisory_xact_lock(i)) FROM generate_series(1, 1500) i';
	leave_in_doubt($first, 'cancel');
	is($second->query('SELECT bool_or(pg_try_advisory_xact_lock(i)) FROM generate_series(1, 1500) i'), 'f', 'many locks are kept, too');
	resume();
	$second->query('SELECT pg_advisory_xact_lock(1)');

	$first->query($_) for $SERIALIZABLE, pay('first');
	leave_in_doubt($first, 'cancel');
	$second->query($_) for $SERIALIZABLE, pay('second');
	is($reader->state("$SERIALIZABLE; TABLE payout; COMMIT"), '', 'a reader is serialized before the transaction in doubt');
	resume();
	$c->everywhere_is('TABLE payout', 'first', 'which commits');
	is($second->state('COMMIT'), '40001', 'write skew with it is refused');
	is($second->state("$SERIALIZABLE; DELETE FROM payout; COMMIT"), '', 'a later transaction commits');

	# The first precedes the second, so nobody may see only the second
	$first->query($_) for $SERIALIZABLE, 'TABLE account', pay('first');
	$second->query("$SERIALIZABLE; UPDATE account SET balance = 0; COMMIT");
	leave_in_doubt($first, 'cancel');
	$reader->query("$SERIALIZABLE READ ONLY; TABLE account; TABLE payout");
	resume();
	is($reader->state('COMMIT'), '40001', 'a read-only anomaly is refused');
	$_->close for $first, $second, $reader;
}

# What fails at COMMIT fails before the log has it
{
	my $s = $c->session(1);
	my $rows = 'SELECT count(*) FROM account WHERE id > 1';

	$s->query($_) for 'BEGIN', 'INSERT INTO account VALUES (2, 0)', 'CREATE TEMP TABLE p (a int PRIMARY KEY) ON COMMIT DELETE ROWS',
		'CREATE TEMP TABLE c (a int REFERENCES p)';
	is($s->state('COMMIT'), '0A000', 'ON COMMIT actions fail');
	$c->everywhere_is($rows, '0', 'and nothing is committed');
	$s->query($_) for 'BEGIN', 'INSERT INTO account VALUES (2, 0)', 'CREATE TEMP TABLE p (a int PRIMARY KEY) ON COMMIT DROP',
		'CREATE TEMP TABLE c (a int REFERENCES p DEFERRABLE INITIALLY DEFERRED) ON COMMIT DROP',
		'CREATE TEMP TABLE d ON COMMIT DELETE ROWS AS SELECT 1', 'INSERT INTO c VALUES (1)', 'INSERT INTO p VALUES (1)';
	is($s->state('COMMIT'), '', 'ON COMMIT actions succeed');
	$c->everywhere_is($rows, '1', 'and the rest is committed');
	is($s->query("SELECT count(*) FROM d"), '0', 'they are done');
	is($s->query("SELECT coalesce(to_regclass('p')::text, 'none')"), 'none', 'all of them');

	# done, and then rejected
	$s->query($_) for 'BEGIN', 'UPDATE account SET balance = 1 WHERE id = 2', 'INSERT INTO d VALUES (1)',
		'CREATE TEMP TABLE p (a int) ON COMMIT DROP';
	$c->query(2, 'UPDATE account SET balance = 2 WHERE id = 2');
	is($s->state('COMMIT'), '40001', 'a conflict');
	is($s->query("SELECT count(*) FROM d"), '0', 'no rows are left behind');
	is($s->query("SELECT coalesce(to_regclass('p')::text, 'none')"), 'none', 'no table either');
	$s->close;
}

done_testing;
