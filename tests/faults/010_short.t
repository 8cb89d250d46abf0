# The short form: every kind of fault that may find a fault of ours in seconds,
# in one cluster, with clients on every node.
#
# Environment: MTM_FAULT_SECONDS (45).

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
use FaultRun;
use MtmVerdict qw($SEED);

my $seconds = $ENV{MTM_FAULT_SECONDS} // 45;

srand $SEED;
my $c = FaultCluster->new(nodes => 3, proxy => $SEED % 2);
my $run = FaultRun->new($c, say => sub { note(map { s/\n//r } @_) });
my @wrong = $run->round(seconds => $seconds, seed => $SEED);
is(join("\n", @wrong), '', "random faults for $seconds s, seed $SEED: nothing is lost, wrong or stuck")
	or $c->keep_logs("$FindBin::Bin/log/short-$SEED");
diag($run->peak);

done_testing();
