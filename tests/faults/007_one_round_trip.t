# Of three nodes, a follower commits when its own disk and the leader's have the entry: the
# leader need not hear of it.  No strong read misses such a commit, and it outlives the leader.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;
use Test::More;

BEGIN
{
	my $why = FaultNet::enter();
	plan skip_all => $why if $why ne '';
}

use FaultCluster;
use MtmCluster;

# With read leases a commit takes a second round trip.  The timeout keeps the stalled links open.
my $c = FaultCluster->new(cluster => 'relaxed', nodes => 3, proxy => 1, set => ['multimaster.heartbeat_recv_timeout=30s']);
$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY)');
$c->sync;
my $leader = $c->leader;
my ($origin, $third) = grep { $_ != $leader } $c->nodes;
my $client = $c->session($origin);

sub log_last { return $c->query($leader, 'SELECT log_last FROM mtm.status()'); }

# In one write, so that nothing passes in between
sub only_stalled { return $c->link(join "\n", 'clear', map { "stall $_" } @_); }

# The leader gets the proposal, and nothing after it
sub commit_unheard
{
	my ($row) = @_;
	my $last = $c->query($leader, 'SELECT applied_index FROM mtm.status()');

	only_stalled("$leader 0");
	$client->send("INSERT INTO t VALUES ($row)");
	poll_until(sub { log_last() > $last }) or die "the leader does not get the proposal\n";
	only_stalled("0 $leader", "$leader $third");
	is(($client->receive)[1], '', "row $row: the follower commits");
	is($c->query($leader, "SELECT count(*) FROM t WHERE i = $row"), '0', 'and the leader does not know');
	return;
}

commit_unheard(1);

# The third node confirms the leader long before it has the entry on disk
$c->disk($third, sync_ms => 1500);
only_stalled("$origin $leader");
my $reader = $c->session($leader, setup => ['SET multimaster.read_consistency = strong']);
is($reader->query('SELECT count(*) FROM t'), '1', 'a strong read on the leader has the row');
$reader->close;
$c->disk($third, sync_ms => 0);
only_stalled();
$c->sync;

commit_unheard(2);
$c->kill_server($leader);
$c->link('reset', $leader, 0);
$c->link('reset', 0, $leader);
only_stalled();
ok(poll_until(sub { ($c->try($third, 'SELECT count(*) FROM t'))[0] eq '2' }), 'the leader is killed: the third node gets the row');
$c->start_server($leader);
ok($c->wait_online, 'all online');
$c->is_identical('at the end');
done_testing();
