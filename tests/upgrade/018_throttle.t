# An upgraded node throttles its writers for members of an earlier release, which
# do not report their working time, and says so while the SQL objects are still old.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmOverload;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $COST = 0.05;
my $c = MtmRelease->of('1.5')->cluster;

create_slow_table($c);
$c->stop(1);
MtmRelease->present->start($c, 1);
$c->wait_online or die "node 1 is not online with the present release\n";

sub items { my ($node) = @_; return $c->query($node, 'SELECT count(*) FROM item'); }

set_apply_cost($c, $COST, 2, 3);
my $stop = start_writers($c, 1, clients => 4, rate => 4 / $COST);
ok(poll_until(sub { ($c->mtm('status'))[1] =~ /Writes on node 1 are throttled because node [23]/ }), 'mtm status shows it');
ok(poll_until(sub { items(2) > 100 }), 'the load goes on');
cmp_ok($COST * (items(1) - items(2)), '<', 5, 'an old node has less work left than max_apply_lag');
my $acknowledged = $stop->();
$c->everywhere_is('SELECT count(*) FROM item', scalar keys %$acknowledged, 'all nodes have the acknowledged rows');

done_testing;
