# Through the upgrade from 1.8: transaction IDs stop going back, although the nodes' counters are billions apart,
# and the rows of a table with a temporal key get another identity while transactions are open.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use List::Util qw(max);
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

$ENV{MTM_TEST_AGED} = 1;
my $c = MtmRelease->of('1.8')->cluster(cluster => 'standard', set => ['multimaster.heartbeat_recv_timeout=5s']);
my $key = postgres_version() >= 18 ? 'product, valid WITHOUT OVERLAPS' : 'product, valid';
$c->query(1, "CREATE EXTENSION btree_gist; CREATE TABLE price (product int, valid daterange, cents int, PRIMARY KEY ($key));
	INSERT INTO price VALUES (1, '[2027-01-01,)', 0)");

my $increment = 'UPDATE price SET cents = cents + 1';
my $increments = 0;
sub id { return $c->query($_[0], 'SELECT txid_current()'); }

for my $node ($c->nodes)
{
	$c->stop($node);
	MtmRelease->present->start($c, $node);
	$c->wait_online or die "node $node is not online with the present release\n";
	$increments += $c->query($_, "$increment RETURNING 1") for $c->nodes;
}
$c->set_leader(3);
my $highest = max(map { id($_) } $c->nodes);
cmp_ok($highest - id(3), '>', 1e9, 'until the update, the writer is far behind another node');

# These two may name the row differently.  Whichever way they meet, no increment is lost.
my ($before, $after) = map { $c->session($_) } 1, 2;
$before->query("BEGIN; $increment");
$c->home->query(2, 'ALTER EXTENSION multimaster UPDATE');
$after->send($increment);
$after->is_busy(1);
my @states = ($before->state('COMMIT'), $after->received_state);
like("@states", qr/^(?:40001 | |\s40001)$/, 'of two writers of a row, before and after the update, at least one commits');
$increments += grep { $_ eq '' } @states;
$c->everywhere_is('SELECT cents FROM price', $increments, 'the row has all acknowledged increments');

for my $writer (3, 1, 2, 3)
{
	$c->set_leader($writer);
	my $id = id($writer);
	cmp_ok($id, '>', $highest, "the IDs ascend with node $writer as the writer");
	$highest = $id;
}

done_testing;
