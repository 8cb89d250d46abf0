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
my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=20s' ]);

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
	$leader == $node ? $second->is_busy(30) : $c->wait_until_in_commit($second);
	is($second->is_busy, $leader != $node, "$name: " . ($leader == $node ? 'it is judged here' : 'it waits for its verdict'));

	$c->kill($_, 'CONT') for grep { $_ != $node } $c->nodes;
	my $outcome = $second->received_state;
	is($outcome, '40001', "$name: it read the old version and loses");
	$c->everywhere_is('SELECT balance FROM account', $before + 10, "$name: no update was lost");
	is($second->state('UPDATE account SET balance = balance + 1 WHERE id = 1'), '',
		"$name: its retry succeeds");
	$c->everywhere_is('SELECT balance FROM account', $before + 11, "$name: on every node");
	$_->close for $first, $second;
	ok($c->wait_online(30), "$name: all online");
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
