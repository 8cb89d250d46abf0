# With read leases, histories stay serializable in real time while nodes hang, crash, and are dropped and
# added again.  tests/faults/consistency.pl adds network partitions.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmServer qw(short_tempdir);
use Test::More;

my $c = MtmCluster->new(nodes => 3, consistency => 'strict-leased');
my $history = short_tempdir() . '/history.json';

# Outlasts the detection of a silent node.  Its clients soon block in a write; commit/read_leases.t has one that keeps reading.
$c->query(1, "ALTER DATABASE mydb SET multimaster.read_lease = '3s'");
$c->sync;
my $load = $c->start_load('append', isolation => 'ser', seconds => 900, reconnect => undef, history => $history);

# A follower, then the leader
for my $node (3, 1)
{
	my @others = grep { $_ != $node } $c->nodes;

	$c->set_leader(1);
	$c->wait_for_commits(30);
	my $worker = $c->worker_pid($node, 'consensus');
	kill 'STOP', $worker;
	$c->wait_for_commits(30, @others);
	kill 'CONT', $worker;
	$c->wait_for_commits(30);
	like($c->log($node), qr/read lease was revoked/, "node $node had a lease when it hung");

	$c->set_leader(1);
	$c->kill($node);
	$c->wait_for_commits(30, @others);
	$c->start($node);
	$c->wait_online(60);
}

$c->wait_for_commits(30);
my $directory = $c->data_directory(2);
$c->kill(2);
$c->wait_for_commits(30, 1, 3);
mtm_ok('a node is replaced', 'node', 'rebuild', 2, '--dir', $directory, '--from', $c->uri(1), '--yes');
$c->wait_for_commits(30);

$load->('end');
my $summary = $load->();
is($summary->{anomaly_count}, 0, 'the clients have found no anomaly');

# During the rebuild, the clients of node 2 reach a standby
my $logs = join '', map { slurp($_) } grep { -f } "$directory.mtm/server.log";
my $refused = () = $logs =~ /cannot use serializable mode in a hot standby/g;
is_deeply($summary->{unexpected} // {}, $refused ? { '0A000' => $refused } : {}, 'and no unexpected error');
MtmCluster::history_is_fine($history, 'no stale read and no cycle', '--level', 'ser', '--realtime');

done_testing();
