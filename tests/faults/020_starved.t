# A machine with too little processor time is no fault: every process of the
# nodes runs at nice 10 beside programs that never rest.  Nobody may take that
# for dead nodes again and again (a storm of elections), and whoever writes goes
# on writing.
#
# Environment: MTM_FAULT_SECONDS (12).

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
use Time::HiRes qw(sleep time);

my $seconds = $ENV{MTM_FAULT_SECONDS} // 12;
my $c = FaultCluster->new(nodes => 3);
chomp(my $processors = qx(nproc));
my @busy;

sub figures
{
	my ($node) = @_;
	my ($term) = $c->try_anyway($node, 'SELECT gen_num FROM mtm.status()');
	my $away = () = $c->log($node) =~ /node state: (?!online)/g;
	return ($term, $away);
}

for my $node ($c->nodes)
{
	setpriority(0, $_, 10) for $c->processes($node);
}
my ($term_before) = figures(1);
my %away_before = map { $_ => (figures($_))[1] } $c->nodes;

for (1 .. 2 * $processors)
{
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		for (;;) { }
	}
	push @busy, $pid;
}
my $summary = $c->load('set', seconds => $seconds, reconnect => undef, strict => undef, isolation => 'rc');
CORE::kill('KILL', @busy);
waitpid $_, 0 for @busy;

my ($term_after) = figures(1);
MtmCluster::load_is_fine($summary, 'starved nodes: nothing is lost');
diag(sprintf 'starved for %d s: %d elections, %s commits/s, longest gaps %s ms', $seconds, $term_after - $term_before,
	$summary->{commits_per_second}, join ' ', map { $_->{longest_gap_ms} } @{ $summary->{nodes} });

# A storm would be one election after the other; each takes half a second at the least
cmp_ok($term_after - $term_before, '<=', 3 + $seconds / 5, 'starved nodes: no storm of elections');
for my $node ($c->nodes)
{
	my $away = (figures($node))[1] - $away_before{$node};
	cmp_ok($away, '<=', 1 + $seconds / 10, "starved nodes: node $node stays in service (left it $away times)");
	record_speed($summary->{nodes}[ $node - 1 ]{longest_gap_ms}, '<', $seconds * 500, "longest pause of starved node $node, ms");
}
ok($c->wait_online, 'all online');
$c->is_identical('after a time without processor time');

done_testing();
