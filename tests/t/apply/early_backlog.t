# A node that is still online finds a whole streamed transaction in its backlog.  The applier hands
# the first fragment to a worker and reaches the commit right afterwards.  The two must not wait for
# each other.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=3s', 'multimaster.max_online_lag=-1' ]);
$c->set_leader(1);
$c->sync;

my ($consensus, $applier) = map { $c->worker_pid(3, $_) } qw(consensus applier);
END { kill 'CONT', $consensus, $applier if $applier; }

# With this many fragments, the worker has started by the time the applier has read them all.
kill 'STOP', $consensus;
$c->query(1, 'CREATE TABLE t (v bytea); INSERT INTO t SELECT sha512(int4send(i)) FROM generate_series(1, 200000) i');
my $index = $c->query(1, 'SELECT mtm.applied_index()');

$c->pause_appliers(3);
kill 'CONT', $consensus;
poll_until(60, sub { ($c->try_anyway(3, "SELECT commit_index >= $index FROM mtm.status()"))[0] eq 't' }) or timed_out('node 3 does not get the log');
kill 'CONT', $applier;

is(($c->try_anyway(3, "SELECT mtm.wait_for($index, '30 s')"))[0], 't', 'the node applies the transaction')
	or die $c->try_anyway(3, 'SELECT backend_type, wait_event, query FROM pg_stat_activity');
$c->wait_online(60) or timed_out('node 3 does not return');
$c->everywhere_is('SELECT count(*) FROM t', 200000, 'all rows are there, once');

done_testing();
