#!/usr/bin/perl
# Compares the results of a stock server with those of a cluster.  Prints TAP.
#
#	compare.pl DIR [UNDECIDED]
#
# DIR/stock/MODULE and DIR/mtm/MODULE hold the results.  Each file must differ exactly as
# the file "differences" says.  DIR/unlisted gets what is not listed, in the format of that file.
#
# With UNDECIDED, a file that differs because of timing is skipped and named there, and the
# caller must compare it in a run that does not depend on timing.

use strict;
use warnings;

use FindBin;
use List::Util qw(any first head uniq);
use Test::More;

my ($dir, $undecided) = @ARGV;
my $list = "$FindBin::Bin/differences";

sub lines
{
	my ($file) = @_;
	open my $f, '<', $file or die "$file: $!\n";
	return <$f>;
}

sub spew
{
	my ($file, @text) = @_;
	open my $f, '>', $file or die "$file: $!\n";
	print $f @text;
	close $f or die "$file: $!\n";
	return;
}

my (%listed, @unordered, @any, @kinds);
for (split /^(?=reason: )/m, join '', grep { !/^(#|$)/ } lines($list))
{
	s/\Areason: \S.*\n(?:\t.*\n)*// or die "$list: an entry has no reason:\n$_";
	for (split /^(?=\w)/m)
	{
		if (my ($when, $name, $hunks) = /\A(always|sometimes): (\S+)\n((?:@.*\n(?:[-+].*\n)+)+)\z/)
		{
			push @{ $listed{$name}{$when} }, split /^(?=@)/m, $hunks;
		}
		elsif (/\A(sometimes )?unordered: (\S+) (.+)\n\z/) { push @unordered, { sometimes => $1, files => $2, line => $3 }; }
		elsif (/\Aany: (\S+) (.+)\n\z/) { push @any, { files => $1, line => $2 }; }
		elsif (/\Atiming of file: (.+?): (.+)\n\z/) { push @kinds, { name => $1, line => $2 }; }
		else { die "$list: could not parse:\n$_"; }
	}
}

# The places where a file's results differ, each with the stock server's line before it
sub hunks
{
	my ($name) = @_;
	my @files = map { "$dir/$_/$name" } qw(stock mtm);
	my @texts = map { join '', lines("$_.out") } @files;

	for my $entry (grep { $name =~ /^(?:$_->{files})$/ } @unordered)
	{
		my $line = qr/(?:$entry->{line}).*\n/;
		my @orders = map { join '', /^(?:DETAIL:  )?($line)/gm } @texts;
		# A random order can be that of the stock server, so it is enough that there are lines to sort.
		$entry->{occurred} ||= $entry->{sometimes} ? $orders[1] =~ tr/\n// > 1 : $orders[0] ne $orders[1];
		s{^(?:DETAIL:  )?+\K((?:$line)+)}{join '', sort split /^/, $1}gme for @texts;
	}
	spew("$files[$_].compared", $texts[$_]) for 0, 1;
	my $diff = qx(diff -a -U0 '$files[0].compared' '$files[1].compared');
	die "could not compare the results of $name\n" if $? != 0 && $? != 1 << 8;

	my @before = ("\n", split /^/, $texts[0]);
	my (undef, @parts) = split /^@@ -(\d+)(,0)?.*\n/m, $diff;
	my @hunks;
	while (my ($line, $only_added, $text) = splice @parts, 0, 3)
	{
		next if any { $name =~ /^(?:$_->{files})$/ && $text =~ /\A(?:-.*\n)*(?:\+(?:$_->{line}).*\n)+\z/ } @any;
		push @hunks, "@ $before[$only_added ? $line : $line - 1]$text" =~ s/[ \t]+$//gmr;
	}
	return @hunks;
}

# What is in the first list more often than in the second
sub without
{
	my ($these, $those) = @_;
	my %count;
	$count{$_}++ for @$those;
	return grep { --$count{$_} < 0 } @$these;
}

my @names = uniq sort map { m{([^/]+/[^/]+)\.out$} } glob "'$dir'/{stock,mtm}/*/*.out";
my (%unlisted, %gone);
for my $name (@names)
{
	my @hunks = hunks($name);
	$unlisted{$name} = [ without(\@hunks, [ map { @$_ } values %{ $listed{$name} // {} } ]) ];
	$gone{$name} = [ without($listed{$name}{always} // [], \@hunks) ];
}
spew("$dir/unlisted", map { ("always: $_\n", @{ $unlisted{$_} }) } grep { @{ $unlisted{$_} } } @names);

for my $kind (@kinds)
{
	my $count = grep { /^(?:$kind->{line})/m } map { @$_ } values %unlisted;
	note("$kind->{name}: $count");
}

my @skipped;
for my $name (@names)
{
	my $first = $unlisted{$name}[0] // '';
	my @problems = (map({ "not listed:\n$_" } @{ $unlisted{$name} }), map { "listed, but did not occur:\n$_" } @{ $gone{$name} });
	my $kind = first { $first =~ /^(?:$_->{line})/m } @kinds;

	if (@problems && $kind && $undecided)
	{
		Test::More->builder->skip("$name differs after $kind->{name}, so the second run decides");
		push @skipped, "$name\n";
		next;
	}
	ok(!@problems, $name) or diag(head(40, split /^/, join '', @problems));
}
spew($undecided, @skipped) if $undecided;

ok(@names > 0, 'there are results');
if (!$ENV{TESTS})
{
	my @stale = grep { !$unlisted{$_} && -d "$dir/stock/" . s{/.*}{}r } sort keys %listed;
	push @stale, map { "unordered: $_->{files} $_->{line}" } grep { defined $_->{occurred} && !$_->{occurred} } @unordered
		if -d "$dir/stock/regress";
	is("@stale", '', 'no entry is out of use');
}
done_testing();
