# With read leases, histories stay serializable in real time while nodes hang, crash, and are dropped and
# added again.  tests/faults/consistency.pl adds network partitions.
#
# lease_mutation.sh sets MTM_TEST_MUTANT to a library that omits a wait.  The same faults must then
# lead to stale reads.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", "$FindBin::Bin/../../upgrade";

use File::Copy qw(copy);
use MtmCluster;
use MtmCommand;
use MtmRelease;
use MtmServer qw(short_tempdir);
use Test::More;
use Time::HiRes qw(sleep);

my $mutant = $ENV{MTM_TEST_MUTANT};
if ($mutant)
{
	copy($mutant, MtmRelease->present->{lib} . '/multimaster.so') or die "$mutant: $!\n";
	$ENV{PGBIN} = MtmRelease->present->{bin};
}

my $worker;
END { kill 'CONT', $worker if $worker; }

# Stops the node's consensus worker at a moment when the node can go on answering reads.  If it has an entry that
# is not stable yet, its readers just wait, and could not notice a mistake.
sub hang
{
	my ($c, $node) = @_;
	my $probe = $c->session($node, setup => ['SET default_transaction_isolation = serializable']);

	$worker = $c->worker_pid($node, 'consensus');
	return poll_until(sub {
		kill 'STOP', $worker;
		$probe->send('SELECT 1 FROM mtm_append_0, mtm_append_1, mtm_append_2 LIMIT 1');
		my $waits = $probe->is_busy(0.2);
		kill 'CONT', $worker if $waits;
		return 1 if ($probe->receive)[0] eq '1' && !$waits;
		kill 'CONT', $worker;
		return 0;
	});
}

sub check_history
{
	my ($database, %options) = @_;
	my $home = MtmCluster->new(consistency => 'strict-leased', %options);
	my $c = $home->in_database($database);
	my $history = short_tempdir() . '/history.json';

	$home->query(1, "CREATE DATABASE $database") if $options{all_databases};
	# Outlasts the detection of a silent node
	$home->query(1, "ALTER DATABASE $database SET multimaster.read_lease = '5s'");
	$home->sync;
	my $load = $c->start_load('append', isolation => 'ser', seconds => 900, reconnect => undef, history => $history,
		clients_per_node => 4, readers => 2);

	# A follower, then the leader
	for my $node (2, 1)
	{
		my @others = grep { $_ != $node } $c->nodes;

		$home->set_leader(1);
		$home->wait_for_commits(30);
		ok(hang($c, $node), "node $node reads under a lease while it hangs");
		$home->wait_for_commits(30, @others);
		kill 'CONT', $worker;
		$home->wait_for_commits(30);

		$home->set_leader(1);
		$home->kill($node);
		$home->wait_for_commits(30, @others);
		$home->start($node);
		$home->wait_online;
	}

	$home->wait_for_commits(30);
	my $directory = $home->data_directory(2);
	if ($options{referee})
	{
		$home->kill('referee');
		$home->wait_for_commits(30);
		$home->start('referee');
		$home->query(1, "SELECT mtm.$_()") for 'drop_referee', 'add_referee';
		ok($home->wait_online(1, 2, 'referee'), 'the referee is dropped and added');
	}
	else
	{
		$home->kill(2);
		$home->wait_for_commits(30, 1, 3);
		mtm_ok('a node is replaced', 'node', 'rebuild', 2, '--dir', $directory, '--from', $home->uri(1), '--yes');
	}
	$home->wait_for_commits(30);

	$load->('end');
	my $summary = $load->();
	is($summary->{anomaly_count}, 0, "the clients have found no anomaly ($summary->{commits} commits, $summary->{reads} reads)");

	# During the rebuild, the clients of node 2 reach a standby
	my $logs = join '', map { slurp($_) } grep { -f } "$directory.mtm/server.log";
	my $refused = () = $logs =~ /cannot use serializable mode in a hot standby/g;
	is_deeply($summary->{unexpected} // {}, $refused ? { '0A000' => $refused } : {}, 'and no unexpected error');
	if ($mutant)
	{
		my (undef, $text) = MtmCluster::run_program("$FindBin::Bin/../../tools/histcheck", qw(--level ser --realtime), $history);
		like($text, qr/^G-single-realtime \d+$/m, 'the checker finds stale reads');
		MtmCluster::history_is_fine($history, 'but the history is still serializable', qw(--level ser));
	}
	else
	{
		MtmCluster::history_is_fine($history, 'no stale read and no cycle', qw(--level ser --realtime));
	}
	$home->destroy;
	return;
}

# Only the leader writes, and its sessions get no processor for a while during their commits
sub check_stalled_commits
{
	my $c = MtmCluster->new(consistency => 'strict-leased', nodes => 3);
	my $history = short_tempdir() . '/history.json';

	# Each renewal on a follower makes the leader's readers wait
	$c->query(1, "ALTER DATABASE mydb SET multimaster.read_lease = '5s'");
	$c->sync;
	$c->set_leader(1);
	my $watcher = $c->session(1, setup => ['SET multimaster.read_consistency = local']);
	my $load = $c->start_load('append', seconds => 900, history => $history, clients_per_node => 4, readers => 2, one_writer => undef);
	for (1 .. 30)
	{
		$c->wait_for_commits(10, 1);
		poll_until(sub {
			$worker = $watcher->query("SELECT min(pid) FROM pg_stat_activity WHERE wait_event IN ('MultimasterCommit', 'Extension')"
				  . " AND backend_type = 'client backend' AND query = 'COMMIT'");
		}) or timed_out('no session is committing');
		kill 'STOP', $worker;
		sleep 0.1;
		kill 'CONT', $worker;
	}
	$load->('end');
	MtmCluster::load_is_fine($load->(), 'commits stall on the leader');
	if ($mutant)
	{
		my (undef, $text) = MtmCluster::run_program("$FindBin::Bin/../../tools/histcheck", '--realtime', $history);
		like($text, qr/^G-single-realtime \d+$/m, 'the checker finds stale reads');
		MtmCluster::history_is_fine($history, 'but snapshots are still consistent');
	}
	else
	{
		MtmCluster::history_is_fine($history, 'no stale read', '--realtime');
	}
	$c->destroy;
	return;
}

my $shows_early = ($mutant // '') =~ /own-commit-shown-elsewhere/;
check_history('mydb', nodes => 3) if !$shows_early;
check_history('other', referee => 1, all_databases => 1) if !$mutant;
check_stalled_commits() if !$mutant || $shows_early;

done_testing();
