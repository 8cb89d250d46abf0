# The comparison that ends every test (MtmCompare.pm) can fail.  Small tests, whose own
# assertions pass, are run against this cluster.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster qw(poll_until run_program);
use Test::More;

my $c = MtmCluster->new;
my $timeouts = "$c->{dir}.timeouts";
# With "--cluster down" there are five nodes, and the last one is away.
my $fourth = $c->away_node ? ' 4' : '';

sub ends
{
	my ($name, $code, $fails, $pattern) = @_;
	local $ENV{MTM_TEST_TIMEOUTS} = $timeouts;
	my ($status, $text) = run_program($^X, "-I$FindBin::Bin/..", '-MMtmCluster', '-MTest::More', '-e',
		"my \$dir = shift; MtmLogs::watch_logs(\$dir); pass(); $code; done_testing();", $c->{dir});
	is(!!$status, !!$fails, $name);
	like($text, $pattern, '... and says so');
	return;
}

$c->query(1, 'CREATE EXTENSION pg_surgery; CREATE TABLE t (id int PRIMARY KEY); CREATE FUNCTION f() RETURNS int RETURN 1');
$c->query(1, 'INSERT INTO t VALUES (7)');
$c->sync;
ends('equal nodes pass', '', 0, qr/^ok 2 - final comparison of nodes 1 2 3$fourth$/m);
ends('a timeout ends a test', q{timed_out('late')}, 1, qr/^ok 2 - final comparison of nodes 1 2 3$fourth$/m);
ok(unlink($timeouts), 'which may be retried, as the nodes are equal');

my $set_cost = "SET allow_system_table_mods = on; UPDATE pg_proc SET procost = %d WHERE proname = 'f'";
$c->query(3, sprintf $set_cost, 7);
ends('a different function fails', '', 1, qr/differs: .*public\.f\(\)/);
$c->query(3, sprintf $set_cost, 100);

$c->query(3, "SET LOCAL allow_system_table_mods = on; INSERT INTO mtm.differences (node, recorded_at, kind, detail, acknowledged) VALUES (3, now(), 'test', 'planted', false)");
ends('a recorded difference fails', '', 1, qr/mtm\.differences of node 3: planted/);
$c->query(3, 'SELECT mtm.acknowledge_differences()');

$c->stop(3);
ends('a node may be down', '', 0, qr/only nodes 1 2$fourth compared: node 3 is down/);

$c->query(2, "SELECT heap_force_kill('t', ARRAY(SELECT ctid FROM t))");
ends('a missing row fails, also with a node down', '', 1, qr/differs: public\.t \(id\)=\(7\)/);
ends('and after a timeout', q{eval { timed_out('late') }}, 1, qr/differs/);
ends('also one that ends the test', q{timed_out('late')}, 1, qr/differs/);
ok(!-e $timeouts, 'neither makes the test flaky');
ends('a test can opt out', q{MtmCompare::skip_comparison($dir, 'planted')}, 0, qr/^ok 2 # skip nodes not compared: planted/m);

$c->start(3);
ok($c->wait_online, 'all nodes are online');
$c->query(1, 'DELETE FROM t');
ok(poll_until(sub { $c->status_of(2) eq 'disabled' }), 'the node that lacks the row stops');
ends('a disabled node fails, although the others are equal', '', 1, qr/node 2 is disabled/);
$c->expect_disabled(2, 'a row was removed there');

done_testing();
