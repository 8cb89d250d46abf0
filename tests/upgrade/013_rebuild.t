# This release's mtm rebuilds a node of a cluster whose extension tells no digests of pages.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmCommand;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $old = MtmRelease->of('1.3');
my $c = $old->cluster(nodes => 3);
my @rebuild = ('node', 'rebuild', '--dir', $c->data_directory(2), '--from', $c->uri(1), '--pgbin', $old->{bin}, '--yes', '--force');

$c->query(1, 'CREATE TABLE t AS SELECT generate_series(1, 1000) AS a');
mtm_ok('it becomes a copy', @rebuild);
like(mtm_ok('and is rebuilt once more', @rebuild), qr/full copy of node 1: an incremental copy requires extension version 1\.4/, 'as a whole, and says why');
$c->query(2, 'INSERT INTO t VALUES (0)');
$c->is_identical('all nodes');

done_testing();
