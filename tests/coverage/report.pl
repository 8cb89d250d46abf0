#!/usr/bin/perl
# Summarizes the output of "llvm-cov export": coverage by subsystem, and the largest
# functions that no test has called.
#
#	report.pl TREE <export.json

use strict;
use warnings;

use JSON::PP qw(decode_json);

my $tree = shift // die "usage: report.pl TREE <export.json\n";
my $data = decode_json(do { local $/; <STDIN> })->{data}[0];

# The path from the top of the tree, without ".."
sub relative
{
	my $path = shift;
	1 while $path =~ s{/\./}{/} || $path =~ s{/[^/.]+/\.\./}{/};
	return $path =~ s{^\Q$tree\E/}{}r;
}

my %sum;
for my $file (@{ $data->{files} })
{
	my ($part) = relative($file->{filename}) =~ m{^(?|ext/multimaster/src/(\w+)/|(ext/\w+)|(\w+))} or next;
	for my $kind (qw(lines functions branches))
	{
		for my $figure (qw(count covered))
		{
			$sum{$_}{$kind}{$figure} += $file->{summary}{$kind}{$figure} for $part, 'total';
		}
	}
}
printf "%-16s %8s %9s %10s %9s\n", 'subsystem', 'lines', 'covered', 'functions', 'branches';
for my $part ((sort grep { $_ ne 'total' } keys %sum), 'total')
{
	printf "%-16s %8d %8.1f%% %9.1f%% %8.1f%%\n", $part, $sum{$part}{lines}{count},
	  map { 100 * $_->{covered} / ($_->{count} || 1) } @{ $sum{$part} }{qw(lines functions branches)};
}

# A function in a header, or in a file that several programs share, is listed once for each use.
my (%calls, %lines);
for my $function (@{ $data->{functions} })
{
	my ($first, undef, $last) = @{ $function->{regions}[0] };
	my $file = relative($function->{filenames}[0]);
	next if $file =~ m{^/};
	my $place = "$file:$first " . $function->{name} =~ s/.*://r;
	$calls{$place} += $function->{count};
	$lines{$place} = $last - $first + 1;
}
my @unreached = sort { $lines{$b} <=> $lines{$a} || $a cmp $b } grep { !$calls{$_} } keys %calls;
printf "\n%d functions were never called.  By their number of lines:\n", scalar @unreached;
printf "%5d %s\n", $lines{$_}, $_ for @unreached;
