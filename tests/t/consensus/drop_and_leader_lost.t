# The leader is lost while a node is dropped, and none that stays has heard of the drop.
# Three of four are a majority: they go on, and the drop can be repeated.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep);

my $c = MtmCluster->new(in_home => 1, nodes => 4, set => ['multimaster.heartbeat_recv_timeout=10s']);

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
$c->set_leader(1);
$c->sync;

# A strong read would need the paused nodes, unless the new leader happens to have its lease already
my $admin = $c->relaxed_session(1);
$c->kill($_, 'STOP') for 2, 3;
$admin->send('SELECT mtm.drop_node(4)');
ok(poll_until(sub { ($c->try_anyway(1, 'SELECT count(*) FROM mtm.nodes()'))[0] eq '3' }), 'the leader has begun to drop node 4');
# for whatever is on its way there
sleep 0.3;
$c->kill($_) for 1, 2, 3;
$c->start($_) for 2, 3;

ok($c->wait_online(2, 3, 4), 'the others go on without the leader') or die "nobody is elected\n";
$c->query(4, 'INSERT INTO t VALUES (1)');
my $leader = $c->query(4, 'SELECT leader_id FROM mtm.status()');
$c->query($leader, "SELECT mtm.set_leader(4, '30 s')") if $leader != 4;
$c->start(1);
ok($c->wait_online, 'it comes back, though its log does not have the new leader as a member') or die "node 1 stays out\n";
like($c->log(4), qr/handing the leadership over to node 2: node 1 does not know this node/, 'which makes way');
$c->is_identical('all four nodes');
$c->set_leader(1);
$c->query(1, 'SELECT mtm.drop_node(4)');
is($c->query(1, 'SELECT count(*) FROM mtm.nodes()'), 3, 'the drop is repeated');
done_testing;
