# How long a standard cluster stands still when a node goes.
#
#	failover.pl [RUNS] [SETTINGS ...]
#
# Two writers on every node; a node, the leader and others in turn, is killed,
# stopped, or silently cut off; the figure is the longest time between two
# commits on any one survivor.  Without a fault it is the machine's noise: see
# the first line.  Prints, judges no times; fails when a commit was lost.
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
use MtmCluster;
use Time::HiRes qw(sleep time);

# It takes as long as its arguments ask for
alarm 0;

my $runs = @ARGV && $ARGV[0] =~ /^\d+$/ ? shift @ARGV : 10;
my $c = FaultCluster->new(cluster => 'standard', nodes => 3, set => \@ARGV);
my $bad = 0;

my @kinds = (
	[ 'no fault', sub { }, sub { } ],
	[ 'kill -9', sub { $c->kill_server($_[0]) }, sub { $c->start_server($_[0]) } ],
	[ 'SIGSTOP', sub { $c->pause_server($_[0]) }, sub { $c->resume_server($_[0]) } ],
	[ 'silent partition', sub { $c->{net}->split_into([ $_[0] ], [ grep { $_ != $_[0] } $c->nodes ]) }, sub { $c->{net}->heal } ]);

sub median { my @s = sort { $a <=> $b } @_; return $s[ @s / 2 ]; }

# Longest gap on a survivor in ms
sub measure
{
	my ($strike, $heal, $victim) = @_;
	my $load = $c->start_load('set', seconds => 7, reconnect => undef, isolation => 'rc');

	sleep 2;
	$strike->($victim);
	sleep 3;
	$heal->($victim);
	my $summary = $load->();
	if ($summary->{exit_code} != 0)
	{
		print "LOST OR WRONG: @{ $summary->{anomalies} }\n";
		$bad++;
	}
	die "the cluster did not come back\n" unless $c->wait_online;
	my @gaps = sort { $b <=> $a } map { $_->{longest_gap_ms} } grep { $_->{node} != $victim } @{ $summary->{nodes} };
	return $gaps[0];
}

for my $kind (@kinds)
{
	my ($name, $strike, $heal) = @$kind;
	my %gaps;
	for my $run (1 .. $runs)
	{
		my $leader;
		poll_until(sub { $leader = $c->leader }) or die "there is no leader\n";
		my $victim = $run % 2 ? $leader : 1 + $leader % 3;
		push @{ $gaps{ $victim == $leader ? 'leader' : 'other' } }, measure($strike, $heal, $victim);
	}
	for my $who (sort keys %gaps)
	{
		my @g = @{ $gaps{$who} };
		printf "%-17s %-7s longest gap on a survivor: median %4d ms, worst %4d ms  (%s)\n", $name, $who, median(@g),
			(sort { $b <=> $a } @g)[0], join ' ', @g;
	}
}
$c->destroy;
exit($bad ? 1 : 0);
