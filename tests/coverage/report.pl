#!/usr/bin/perl
# Summarizes a trace file in lcov's format: coverage by subsystem, and the functions that
# no test has called, the largest first.
#
#	report.pl TREE <coverage.info

use strict;
use warnings;

use List::Util qw(sum0);

my $tree = shift // die "usage: report.pl TREE <coverage.info\n";
my (%sum, %seen, @unreached);

# The path from the top of the tree, without ".."
sub relative
{
	my $path = shift;
	1 while $path =~ s{/\./}{/} || $path =~ s{/[^/.]+/\.\./}{/};
	return $path =~ s{^\Q$tree\E/}{}r;
}

local $/ = "end_of_record\n";
while (my $record = <STDIN>)
{
	my $file = relative($record =~ /^SF:(.*)/m ? $1 : next);
	my ($part) = $file =~ m{^(?|ext/multimaster/src/(\w+)/|(ext/\w+|core|cli))} or next;

	# The referee compiles some files again.  Both copies have the sum of the counts.
	next if $seen{$file}++;
	my %line = $record =~ /^DA:(\d+),(\d+)/mg;
	my @branches = $record =~ /^BRDA:.*,(\S+)$/mg;
	my %calls = reverse $record =~ /^FNDA:(\d+),(.*)/mg;

	# An inline function is listed once for each file that uses it.
	my (%name, %called);
	while ($record =~ /^FN:(\d+),((?:.*:)?(.*))/mg)
	{
		$name{$1} = $3;
		$called{$1} ||= $calls{$2};
	}
	my @starts = sort { $a <=> $b } keys %name;
	for my $i (grep { !$called{ $starts[$_] } } 0 .. $#starts)
	{
		my $size = grep { $_ >= $starts[$i] && ($i == $#starts || $_ < $starts[ $i + 1 ]) } keys %line;
		push @unreached, [ $size, "$file:$starts[$i] $name{ $starts[$i] }" ];
	}

	my %counts = (lines => [ values %line ], functions => [ values %called ], branches => [ map { $_ eq '-' ? 0 : $_ } @branches ]);
	for my $kind (keys %counts)
	{
		for my $total ($sum{$part}{$kind} //= {}, $sum{total}{$kind} //= {})
		{
			$total->{all} += @{ $counts{$kind} };
			$total->{reached} += sum0 map { $_ ? 1 : 0 } @{ $counts{$kind} };
		}
	}
}
die "the trace has no file of $tree\n" if !%sum;

printf "%-16s %8s %9s %10s %9s\n", 'subsystem', 'lines', 'covered', 'functions', 'branches';
for my $part ((sort grep { $_ ne 'total' } keys %sum), 'total')
{
	printf "%-16s %8d %8.1f%% %9.1f%% %8.1f%%\n", $part, $sum{$part}{lines}{all},
	  map { 100 * $_->{reached} / ($_->{all} || 1) } @{ $sum{$part} }{qw(lines functions branches)};
}
printf "\n%d functions were never called.  By their number of lines:\n", scalar @unreached;
printf "%5d %s\n", @$_ for sort { $b->[0] <=> $a->[0] || $a->[1] cmp $b->[1] } @unreached;
