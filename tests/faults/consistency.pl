# SERIALIZABLE and advisory locks while nodes are killed, paused and cut off.
#
#	consistency.pl SECONDS [SEED]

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

my ($seconds, $seed) = ($ARGV[0] // 60, $ARGV[1] // $SEED);
$SEED = $seed;
my $c = FaultCluster->new(nodes => 3);
my $run = FaultRun->new($c, say => sub { note(@_) });
note("seed $seed");

sub findings { return join "\n", $run->consistency_round(seed => $seed++, only => 'kill|termination|pause|partition|one-way', @_); }

is(findings(level => 'strict', seconds => $seconds), '', 'strict: no cycle, and no second holder')
	or $c->keep_logs("$FindBin::Bin/log/consistency-$seed");
is(findings(level => 'strict', seconds => $seconds / 3, append => { nodes => [2], clients_per_node => 4 }), '',
	'nor when one node alone uses SERIALIZABLE')
	or $c->keep_logs("$FindBin::Bin/log/consistency-$seed");
is(findings(level => 'strict-leased', seconds => $seconds, append => { clients_per_node => 4, readers => 2 }), '',
	'nor with read leases, and no read is stale')
	or $c->keep_logs("$FindBin::Bin/log/consistency-$seed");

my $relaxed = findings(level => 'relaxed', seconds => $seconds / 6);
like($relaxed, qr/^G2 \d+$/m, 'relaxed: write skew is found');
like($relaxed, qr/second holder/, 'and so are second holders');

done_testing();
