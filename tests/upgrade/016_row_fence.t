# A node of a release without fences around rows is never told to wait for one, nor asked for one.
# One whose fences have no modes takes turns with the others.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $c = MtmRelease->of('1.5.0', '1d2d1d5f2c1603fb2d541150f3cefc841f76b178')->cluster;

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0), (2, 0), (3, 0), (4, 0)');
for my $node (1, 2)
{
	$c->stop($node);
	MtmRelease->present->start($c, $node);
	$c->wait_online or die "node $node is not online with the present release\n";
}

is(($c->try(1, 'SET multimaster.advisory_locks = cluster; SELECT pg_advisory_lock(1)'))[1] =~ s/:.*//sr, '55000',
	'cluster-wide locks are refused until the upgrade is finished');
is(($c->try(1, 'BEGIN ISOLATION LEVEL SERIALIZABLE; SET multimaster.serializable = cluster; TABLE t'))[1] =~ s/:.*//sr, '55000',
	'and so is SERIALIZABLE across nodes');

sub add { my ($id) = @_; return "UPDATE t SET v = v + 1 WHERE id = $id"; }

# An open transaction on node 2 that has lost twice over the row, and so has asked for its fence
sub holder
{
	my ($id, @sql) = @_;
	my $s = $c->session(2);
	for (1, 2)
	{
		$c->sync;
		$s->query($_) for 'BEGIN', add($id);
		$c->query(3, add($id));
		# an abort in the moment before COMMIT begins would leave the block open
		$c->sync;
		$s->state('COMMIT') eq '40001' or die "node 2 has not lost\n";
	}
	$c->sync;
	$s->query($_) for 'BEGIN', "SET LOCAL multimaster.row_fence_timeout = '10min'", @sql ? @sql : add($id);
	return $s;
}

sub impatient { return $c->session(1, setup => ['SET multimaster.row_fence_timeout = 0']); }

$c->set_leader(1);
my $s = holder(1);
is(impatient()->state(add(1)), '40001', 'with a new leader, a new node is kept out');
is($c->session(3)->state(add(1)), '', 'the old one is not');
is($s->state('COMMIT'), '40001', 'and wins');

$c->set_leader(3);
$s = holder(2);
is(impatient()->state(add(2)), '', 'with an old leader nobody waits');
is($s->state('COMMIT'), '40001', 'and the first to commit wins');

$c->stop(3);
MtmRelease->of('1.5.8', '13215f4eb77e44a2fbb8b1e2b17c8d22d5358975')->start($c, 3);
$c->wait_online or die "node 3 is not online with release 1.5.8\n";

for my $case ([ 1, 3, 'new' ], [ 3, 4, 'old' ])
{
	my ($leader, $id, $which) = @$case;
	$c->set_leader($leader);
	$s = holder($id, "SELECT FROM t WHERE id = $id FOR SHARE");
	my $old = $c->session(3);
	$old->query("SET multimaster.row_fence_timeout = '10min'");
	$old->send(add($id));
	ok($old->is_busy(0.5), "$which leader: a node without modes waits for FOR SHARE");
	is($s->state(add($id)) . $s->state('COMMIT'), '', 'whose transaction changes the row, and commits');
	is($old->received_state, '40001', 'then the other fails');
}

unlike($c->log(3), qr/dropped a (?:malformed )?message/, 'the old node has got nothing that it does not know');
$c->is_identical('all nodes');
done_testing;
