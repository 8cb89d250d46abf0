# The log's mark follows each flush, and a disk that stalls just there silences nobody.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;
use Test::More;

BEGIN
{
	my $why = FaultNet::enter();
	plan skip_all => $why if $why ne '';
}

use FaultCluster;
use MtmCluster;
use MtmCommand qw(slurp);

use constant STALL_MS => 4000;

my $c = FaultCluster->new(nodes => 3, set => ['multimaster.max_online_lag=1min']);
$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY)');

sub marks_follow
{
	my ($name) = @_;
	$c->sync;
	my $index = $c->query(1, 'SELECT mtm.applied_index()');
	my $is_behind = sub { unpack('x24 Q', slurp($c->log_directory($_) . '/log/mark')) < $index };
	return ok(poll_until(sub { !grep { $is_behind->() } $c->nodes }), $name);
}

for my $row (1, 2)
{
	$c->query(1, "INSERT INTO t VALUES ($row)");
	marks_follow("each node's mark comes to name commit $row");
}

my $leader = $c->leader;
my ($follower) = grep { $_ != $leader } $c->nodes;
my ($term, $away) = $c->disturbances;
$c->disk($leader, mark_ms => STALL_MS);
is(($c->try($follower, "INSERT INTO t VALUES ($_)"))[1], '', "the leader's mark stalls: commit $_ on a follower") for 3, 4;
ok(poll_until(sub { $c->log($leader) =~ /handing the leadership over to node \d: the disk of this node/ }),
	'the leader hands over');
$c->disk($leader, mark_ms => 0);
marks_follow('its mark follows in the end');
is_deeply([ $c->disturbances ], [ $term + 1, $away ], 'one election, and no node leaves the state "online"');
$c->is_identical('after the stall');
done_testing();
