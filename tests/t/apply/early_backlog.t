# A node that is still online finds a whole streamed transaction in its backlog.  The applier hands
# the first fragment to a worker and reaches the commit right afterwards.  The two must not wait for
# each other.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmInjection;
use Test::More;

# In any other database than the home, the commit begins a new batch anyway.
my $c = MtmCluster->new(in_home => 1, set => [ 'multimaster.heartbeat_recv_timeout=3s', 'multimaster.max_online_lag=-1' ]);
$c->set_leader(1);
create_inject($c);

my ($consensus, $applier) = map { $c->worker_pid(3, $_) } qw(consensus applier);
END { kill 'CONT', $consensus, $applier if $applier; }

inject($c, 3, 'early-offered', 'wait');
kill 'STOP', $consensus;
$c->query(1, 'CREATE TABLE t (v bytea); INSERT INTO t SELECT sha512(int4send(i)) FROM generate_series(1, 2000) i');
my $index = $c->query(1, 'SELECT mtm.applied_index()');

$c->pause_appliers(3);
kill 'CONT', $consensus;
poll_until(sub { ($c->try_anyway(3, "SELECT commit_index >= $index FROM mtm.status()"))[0] eq 't' }) or timed_out('node 3 does not get the log');
kill 'CONT', $applier;
await_injection($c, 3);
poll_until(sub {
	($c->try_anyway(3, "SELECT awaited_pid FROM mtm.waits JOIN pg_stat_activity USING (pid) WHERE backend_type = 'multimaster trial applier'"))[0] eq $applier;
}) or timed_out('the worker does not wait for the applier');
inject($c, 3, '', 'off');

is(($c->try_anyway(3, "SELECT mtm.wait_for($index, '$TIMEOUT s')"))[0], 't', 'the node applies the transaction')
	or die $c->try_anyway(3, 'SELECT code, text FROM mtm.problems()');
$c->wait_online or timed_out('node 3 does not return');
$c->everywhere_is('SELECT count(*) FROM t', 2000, 'all rows are there, once');

done_testing();
