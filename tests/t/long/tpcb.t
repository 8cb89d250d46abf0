# pgbench's TPC-B-like script runs on three nodes with strict consistency and without retries, while the leader changes.
# MTM_TEST_SECONDS=60 gives five minutes.  MTM_TEST_RATE limits the transactions per second of each node.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmLocks;
use MtmServer qw(pg_program);
use Test::More;

my $seconds = load_seconds(5);
my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=5s']);
$c->query(1, "SELECT mtm.set_consistency('strict')") if !$c->is_standard;
system(pg_program('pgbench'), '-i', '-q', '-s', 2, $c->uri(1)) == 0 or die "pgbench -i has failed\n";
$c->sync;

my @runs = start_pgbench($c, undef, '-c', 4, '-T', $seconds, $ENV{MTM_TEST_RATE} ? ('-R', $ENV{MTM_TEST_RATE}) : ());
my ($end, $changes) = (time + $seconds, 0);
while (time < $end)
{
	sleep 4;
	$c->set_leader(1 + ++$changes % 3);
}
my ($commits, $failures) = finish_pgbench(@runs);
is($failures, '', "no transaction fails in $seconds s with $changes changes of leader");
cmp_ok($commits, '>', 0, "$commits are acknowledged");
$c->everywhere_is('SELECT count(*) FROM pgbench_history', $commits, 'the history has exactly those');
for my $table (qw(accounts tellers branches))
{
	my $t = substr $table, 0, 1;
	$c->everywhere_is("SELECT count(*) FROM pgbench_$table LEFT JOIN (SELECT ${t}id, sum(delta) FROM pgbench_history GROUP BY 1) h "
		  . "USING (${t}id) WHERE ${t}balance <> coalesce(sum, 0)", 0, "each balance of $table is the sum of its history");
}

done_testing();
