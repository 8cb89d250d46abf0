# A node of a release without fences around rows is never told to wait for one, nor asked for one.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $c = MtmRelease->of('1.5')->cluster;

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0), (2, 0)');
for my $node (1, 2)
{
	$c->stop($node);
	MtmRelease->present->start($c, $node);
	$c->wait_online(60) or die "node $node is not online with the present release\n";
}

sub add { my ($id) = @_; return "UPDATE t SET v = v + 1 WHERE id = $id"; }

# An open transaction on node 2 that has lost twice over the row, and so has asked for its fence
sub holder
{
	my ($id) = @_;
	my $s = $c->session(2);
	for (1, 2)
	{
		$c->sync;
		$s->query($_) for 'BEGIN', add($id);
		$c->query(3, add($id));
		$s->state('COMMIT') eq '40001' or die "node 2 has not lost\n";
	}
	$c->sync;
	$s->query($_) for 'BEGIN', "SET LOCAL multimaster.row_fence_timeout = '10min'", add($id);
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

unlike($c->log(3), qr/dropped a message/, 'the old node has got nothing that it does not know');
$c->is_identical('all nodes');
done_testing;
