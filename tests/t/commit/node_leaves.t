# A commit that waits for a majority ends when its node leaves the cluster, and releases its locks.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=1min']);

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
$c->set_leader(1);
$c->sync;
$c->compare_nodes;

my $session = $c->session(1);
$session->query('BEGIN; INSERT INTO t VALUES (1)');
$c->kill($_, 'STOP') for 2, 3;
$session->send('COMMIT');
$c->wait_until_in_commit($session);
is(($c->home->try_anyway(1, 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()'))[1], '', 'the node leaves');
like(($session->receive)[1], qr/^08007/, 'the outcome of the commit is unknown');
is($c->query(1, 'INSERT INTO t VALUES (1) RETURNING id'), 1, 'the standalone server has rolled it back');
$c->kill($_) for 2, 3;

done_testing();
