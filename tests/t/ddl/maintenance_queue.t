# VACUUM FULL does not deadlock with a stronger lock request that gets ahead of it in the queue.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)');
$c->sync;

my ($migration, $vacuum) = map { $c->session(1) } 1, 2;
$migration->query('BEGIN; TABLE t');
$vacuum->send('VACUUM FULL t');
$c->wait_until_waits($vacuum, "wait_event = 'relation'");

# It goes first because it already holds a lock, and then waits for the lock that the applier took for VACUUM FULL
$migration->send('ALTER TABLE t ADD n int DEFAULT 7; COMMIT');
is($migration->received_state(60), '', 'the DDL commits');
is($vacuum->received_state(60), '', 'and VACUUM FULL follows');
$c->everywhere_is('TABLE t', '1|7', 'all nodes have the row');

done_testing();
