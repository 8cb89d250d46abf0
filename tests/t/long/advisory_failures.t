# Cluster-wide advisory locks when nodes freeze, crash or lose the majority.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmLocks;
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.advisory_locks=cluster', 'multimaster.heartbeat_recv_timeout=3s',
	'multimaster.max_online_lag=-1' ]);
$c->query(1, 'CREATE TABLE payout (who text PRIMARY KEY); CREATE TABLE ticket (n int)');

sub pay { my ($who) = @_; return "INSERT INTO payout SELECT '$who' WHERE NOT EXISTS (TABLE payout)"; }

sub start_over
{
	my ($leader) = @_;
	$c->wait_online or die "the nodes are not online\n";
	$c->set_leader($leader);
	$c->query(1, 'DELETE FROM payout');
	$c->sync;
	return map { $c->session($_) } 1, 2;
}

for my $leader (1, 3)
{
	my ($holder, $next) = start_over($leader);
	$holder->query($_) for 'BEGIN', 'SELECT pg_advisory_lock(1)', pay('frozen');
	$c->kill(1, 'STOP');
	$holder->send('COMMIT');
	poll_until(sub { $next->state('SELECT pg_advisory_lock(1)') eq '' }) or timed_out('the lock never moves on');
	$next->query(pay('next'));
	$c->kill(1, 'CONT');
	isnt($holder->received_state, '', "led by node $leader: a frozen holder cannot commit");
	$c->wait_online;
	$c->everywhere_is('TABLE payout', 'next', 'only the next holder has paid');
	is($c->query(1, "SELECT count(pid), count(*) FROM pg_locks WHERE locktype = 'advisory'"), '0|1', 'the first is gone, and its node shows the next');
}

{
	my ($holder, $next) = start_over(3);
	$holder->query('SELECT pg_advisory_lock(2)');
	$c->kill(3);
	is($next->query('SELECT pg_try_advisory_lock(2)'), 'f', 'a lock survives the crash of the leader');
	is($holder->state(pay('holder')), '', 'and its holder commits');

	my $other = $c->session(1);
	my $waiter = $c->session(1);
	$next->query('SELECT pg_advisory_lock(5)');
	$waiter->send('SELECT pg_advisory_lock(5)');
	$c->wait_until_waits($waiter, "wait_event = 'advisory'");
	# A strong read would be refused at once, and not last until the lease ends
	$holder->query('SET multimaster.read_consistency = local');
	$c->kill(2);
	is($waiter->received_state, '57P03', 'a wait ends when the majority is lost');
	is($waiter->state('SET multimaster.lock_waits = always; BEGIN; LOCK payout'), '57P03', 'a table lock is refused');
	like($holder->state('SELECT pg_sleep(50)'), qr/^(57P01|lost)$/, 'the holder is terminated when the lease ends');
	is($other->state('SELECT pg_try_advisory_lock(2, 2)'), '57P03', 'no lock is granted after that');
	$c->start;
}

{
	my ($holder, $next) = start_over(3);
	my $applier = $c->worker_pid(1, 'applier');
	my $leader = $c->worker_pid(3, 'consensus');
	$holder->query($_) for 'BEGIN', 'SELECT pg_advisory_xact_lock(3)', pay('canceled');
	my $observer = $c->relaxed_session(1);
	kill 'STOP', $applier, $leader;
	$holder->send('COMMIT');
	$c->wait_until_in_commit($holder);
	$observer->query("SELECT pg_cancel_backend($holder->{backend})");
	is($holder->received_state, '08007', 'a COMMIT is canceled');
	kill 'CONT', $leader;
	is($next->query('SELECT pg_try_advisory_xact_lock(3)'), 'f', 'its node keeps the lock');
	kill 'CONT', $applier;
	$next->query($_) for 'BEGIN', 'SELECT pg_advisory_xact_lock(3)', pay('next'), 'COMMIT';
	$c->everywhere_is('SELECT count(*) FROM payout', 1, 'until the outcome is known');
}

# The table has no key, so only the lock keeps the numbers distinct
my @runs = start_pgbench($c, <<'SQL', '-c', 2, '-R', 20, '-T', load_seconds());
BEGIN;
SELECT pg_advisory_xact_lock(4);
INSERT INTO ticket SELECT count(*) FROM ticket;
COMMIT;
SQL
$c->set_leader(1 + $_ % 3) for 1 .. load_seconds();
my ($commits, $failures) = finish_pgbench(@runs);
is($failures, '', 'no transaction fails while the leader changes');
$c->everywhere_is('SELECT count(DISTINCT n) FROM ticket', $commits, "each of $commits holders has seen all before it");

done_testing();
