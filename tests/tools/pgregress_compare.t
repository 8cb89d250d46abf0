# ../pgregress/compare.pl accepts the differences that are listed, whichever way chance falls,
# and fails on any other difference and on an entry that is out of use.

use strict;
use warnings;

use File::Basename qw(dirname);
use File::Copy qw(copy);
use File::Path qw(make_path);
use File::Temp qw(tempdir);
use FindBin;
use Test::More;

delete $ENV{TESTS};

sub spew
{
	my ($file, $text) = @_;
	make_path(dirname($file));
	open my $f, '>', $file or die "$file: $!";
	print $f $text;
	close $f or die "$file: $!";
	return;
}

# Returns the names of the assertions that fail if the cluster gives these lines
sub failures
{
	my ($entry, @lines) = @_;
	my $dir = tempdir(CLEANUP => 1);

	copy("$FindBin::Bin/../pgregress/compare.pl", $dir) or die "$dir: $!";
	spew("$dir/differences", "reason: A reason.\n$entry\n");
	spew("$dir/stock/regress/file.out", "query\ntype1\ntype2\n");
	spew("$dir/mtm/regress/file.out", join '', map { "$_\n" } @lines);
	my $output = qx('$^X' '$dir/compare.pl' '$dir' 2>&1);
	die $output if $output !~ /^1\.\.3$/m;
	return join ', ', $output =~ /^not ok \d+ - (.*)/mg;
}

my ($differs, $unused) = ('regress/file', 'no entry is out of use');
my $hunk = "regress/file\n\@ type2\n+ERROR";

for (
	[ "always: $hunk", 'query type1 type2 ERROR', '' ],
	[ "always: $hunk", 'query type1 type2', $differs ],
	[ "sometimes: $hunk", 'query type1 type2 ERROR', '' ],
	[ "sometimes: $hunk", 'query type1 type2', '' ],
	[ "sometimes: $hunk", 'query ERROR type1 type2', $differs ],
	[ 'unordered: regress/file type', 'query type2 type1', '' ],
	[ 'unordered: regress/file type', 'query type1 type2', $unused ],
	[ 'sometimes unordered: regress/file type', 'query type2 type1', '' ],
	[ 'sometimes unordered: regress/file type', 'query type1 type2', '' ],
	[ 'sometimes unordered: regress/file type', 'query type3 type1', $differs ],
	[ 'sometimes unordered: regress/file type', 'type2 query type1', $differs ],
	[ 'sometimes unordered: regress/file type1', 'query type1 type2', $unused ],
	[ 'sometimes unordered: regress/file domain', 'query type1 type2', $unused ])
{
	my ($entry, $result, $expected) = @$_;
	is(failures($entry, split ' ', $result), $expected, $entry =~ s/\n.*//sr . " with $result");
}

done_testing();
