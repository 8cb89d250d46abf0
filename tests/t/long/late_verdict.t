# Five nodes: one that was down during a vote adopts the verdict, and a rebuilt node is not
# blamed for its predecessor.  A single node that differs leaves alone.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", "$FindBin::Bin/../verify";
use Test::More;

use MtmCluster;
use MtmDamage;

my $STATUS = 'SELECT status, status_text FROM mtm.status()';
my $c = MtmCluster->new(nodes => 5);

$c->query(1, 'CREATE EXTENSION pg_surgery; CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0), (2, 0)');
lose_rows($c, 't', 'id = 1', 1 .. 4);
$c->set_leader(1);
$c->stop(4);
$c->query(5, 'UPDATE t SET v = 1');
becomes($c, 5, $STATUS, qr/^disabled\|.*quarantined/, 'three of five outvote the origin');
is(anyway($c, 5, 'SELECT mtm.acknowledge_differences()'), 0, 'which has lost nothing');
$c->start(4);
becomes($c, 4, 'SELECT sum(v), (SELECT kind FROM mtm.differences) FROM t', '2|missing row', 'a late node does as they did');
ok($c->wait_online(1 .. 4), 'and serves');

my ($code, $text) = $c->command('node', 'rebuild', '--dir', $c->data_directory(5), '--from', $c->uri(1), '--yes');
is($code, 0, 'the origin is rebuilt') or diag($text);
$c->stop(5);
$c->start(5);
ok($c->wait_online, 'and serves, also after a restart');
becomes($c, 5, 'SELECT array_agg(unacknowledged ORDER BY id) FROM mtm.divergence()', '{1,1,1,1,0}', 'copied differences are not its own');

lose_rows($c, 't', 'id = 2', 2);
$c->query(1, 'UPDATE t SET v = 2');
becomes($c, 2, $STATUS, qr/^disabled\|.*this node differs from the majority/, 'a minority stops');
is(anyway($c, 2, 'SELECT mtm.acknowledge_differences()'), 1, 'and can acknowledge meanwhile');
is(anyway($c, 2, 'SELECT outcome FROM mtm.resume_node()'), 'quarantined', 'it is resumed');
my $since = $c->query(1, 'SELECT commit_index FROM mtm.status()');
is($c->query(1, q{SELECT verdict, nodes FROM mtm.verify_tables('{t}')}), 'same|{1,2,3,4,5}', 'compared');
is(anyway($c, 2, "SELECT mtm.return_to_service($since)"), 't', 'and returned to service');
ok($c->wait_online, 'all nodes serve');

$c->query($_, 'SELECT mtm.acknowledge_differences()') for $c->nodes;
done_testing();
