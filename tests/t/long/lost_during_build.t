# A node drops out while a concurrent statement waits for it.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $TABLE = 'CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)';
my $c = MtmCluster->new(set => [ 'max_prepared_transactions=2', 'multimaster.heartbeat_recv_timeout=4s' ]);

sub await_state
{
	my ($node, $state) = @_;
	poll_until(sub { $c->query($node, "SELECT count(*) FROM mtm.builds WHERE state = '$state'") }) or timed_out("nothing is $state on node $node");
	return;
}

$c->set_leader(1);
$c->query(1, $TABLE);
$c->sync;
my ($ddl, $old) = map { $c->session($_) } 1, 3;

# --- it has prepared a HOT update of the column, which no index can represent

$old->query('BEGIN; UPDATE t SET v = 2');
$ddl->send('CREATE INDEX CONCURRENTLY by_v ON t (v)');
await_state(2, 'built');
poll_until(sub { $c->query(3, q{SELECT count(*) FROM pg_stat_activity WHERE query ^@ 'SELECT mtm.build_state('}) })
	or timed_out('node 1 does not ask node 3');
$old->query("PREPARE TRANSACTION 'hot'");
$c->while_away(3, 'down', sub {
	ok($ddl->is_busy(3), 'the build waits for what the lost node has prepared');
	$c->query(2, "COMMIT PREPARED 'hot'");
	is($ddl->received_state, '', 'and then ends without that node');
});
$c->everywhere_is('SET enable_seqscan = off; SELECT (SELECT count(*) FROM t WHERE v = g) FROM generate_series(1, 2) g', "0\n1", 'the index has the new value');

# --- it still answers queries, but is out of the cluster

$old = $c->session(3);
$old->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
$ddl->query('SET client_min_messages = warning');
$ddl->send('REINDEX TABLE CONCURRENTLY t');
await_state(3, 'running');
my $consensus = $c->worker_pid(3, 'consensus');
kill 'STOP', $consensus;
is($ddl->received_state, '', 'REINDEX ends');
like($ddl->{answer}, qr/node 3 stopped before it was done/, 'with a warning');
kill 'CONT', $consensus;
$_->close for $ddl, $old;
ok($c->wait_online, 'the node returns');
$c->destroy;

# --- an asynchronous cluster needs all nodes

$c = MtmCluster->new(mode => 'eventual', nodes => 2);
$c->query(1, $TABLE);
$c->sync;
($ddl, $old) = map { $c->session($_) } 1, 2;
$old->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
$ddl->query("SET multimaster.ddl_timeout = '10s'");
$ddl->send('CREATE INDEX CONCURRENTLY by_v ON t (v)');
await_state(2, 'running');
$c->kill(2);
like(($ddl->receive)[1], qr/^55000: index "by_v" could not be built on node 2/, 'the build fails after ddl_timeout');
$c->start(2);
ok($c->wait_online, 'the node returns');
await_state(2, 'failed');
is($ddl->state('REINDEX INDEX CONCURRENTLY by_v'), '', 'then it can be completed');

done_testing();
