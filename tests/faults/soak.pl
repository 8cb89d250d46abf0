# Random faults for minutes or hours.
#
#	soak.pl MINUTES [SEED] [ONLY]
#
# ONLY is a regular expression for the names of faults.  The run goes on in
# rounds of a minute; every fifth has a new cluster, of three, four or five
# nodes, with or without the proxy between them.  The first thing that is wrong
# ends it: the servers' logs and what the clients did stay in log/.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;

BEGIN
{
	$| = 1;
	my $why = FaultNet::enter();
	if ($why ne '')
	{
		print "skipped: $why\n";
		exit 0;
	}
}

use FaultCluster;
use FaultRun;
use File::Path qw(make_path);
use MtmVerdict qw($SEED);
use Time::HiRes qw(time);

my ($minutes, $seed, $only) = @ARGV;
die "usage: soak.pl MINUTES [SEED] [ONLY]\n" unless ($minutes // '') =~ /^\d+(\.\d+)?$/;
$SEED = $seed ||= $SEED;
my $end = time + $minutes * 60;
my ($c, $run, $rounds, %count) = (undef, undef, 0);
my $comparisons = 0;

sub say_all { print @_; return; }

while (time < $end)
{
	# The limit of a test is that of a round here
	alarm($ENV{MTM_TEST_LIMIT} // 600);
	if ($rounds % 5 == 0)
	{
		$c->destroy if $c;
		srand $seed;
		my $nodes = (3, 3, 5, 4)[ int rand 4 ];
		my $proxy = rand() < 0.4 ? 1 : 0;
		printf "== %d nodes%s\n", $nodes, $proxy ? ', through the proxy' : '';
		$c = FaultCluster->new(nodes => $nodes, proxy => $proxy);
		$run = FaultRun->new($c, say => \&say_all);
	}
	printf "== round %d, seed %d\n", ++$rounds, $seed;
	my $left = $end - time;
	my @wrong = eval {
		$run->round(seconds => $left < 60 ? ($left < 10 ? 10 : $left) : 60, seed => $seed, max_fault => 60, only => $only);
	};
	@wrong = ("the test broke: $@") if $@;
	if (@wrong)
	{
		my $to = "$FindBin::Bin/log/soak-$seed";
		$c->keep_logs($to);
		system('cp', "$c->{dir}/history.json", $to) if -e "$c->{dir}/history.json";
		print "WRONG: $_\n" for @wrong;
		print $run->peak, "\nserver logs are in $to\n";
		print "soak: failed in round $rounds, seed $seed\n";
		exit 1;
	}
	print '  ', $run->peak, "\n";
	$count{$_}++ for @{ delete $run->{history} // [] };
	$comparisons += delete $run->{comparisons};
	$seed++;
}
print "faults: ", join(', ', map { "$count{$_} x $_" } sort keys %count), "\n";
print "soak: $rounds rounds without fault, $comparisons complete comparisons under load\n";
