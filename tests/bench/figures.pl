#!/usr/bin/perl
# Runs tests one at a time, and prints the figures that they pass to record_speed() next to their aims.
#
#	figures.pl t/conflicts/conflicts.t ...		paths are relative to tests/

use strict;
use warnings;

use File::Temp ();
use FindBin;

my %meets = ('<' => sub { $_[0] < $_[1] }, '<=' => sub { $_[0] <= $_[1] }, '>' => sub { $_[0] > $_[1] }, '>=' => sub { $_[0] >= $_[1] });
my @failed;

$| = 1;
print "| Test | Figure | Measured | Aim | |\n|---|---|--:|--:|---|\n";
for my $test (@ARGV)
{
	my ($suite, $file) = split m{/}, $test, 2;
	my $figures = File::Temp->new;
	local $ENV{MTM_TEST_FIGURES} = "$figures";

	system('sh', '-c', 'cd "$1" && exec prove -I. "$2" >&2', 'sh', "$FindBin::Bin/../$suite", $file) == 0 or push @failed, $test;
	while (my $line = <$figures>)
	{
		chomp $line;
		my ($name, $measured, $operator, $aim) = split /\t/, $line;
		printf "| %s | %s | %.4g | %s %.4g | %s |\n", $test, $name, $measured, $operator, $aim, $meets{$operator}->($measured, $aim) ? '' : 'missed';
	}
}
die "these tests failed: @failed\n" if @failed;
