#!/usr/bin/perl
# Runs the isolation specs over a sandbox of three nodes and compares what they
# print with expected/NAME.out.  Prints TAP.
#
#	run.pl [NAME...]		only these specs
#	run.pl --accept NAME...	take what is printed as expected; review it!

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use MtmCluster;
use Test::More;

my $here = $FindBin::Bin;
my $accept = @ARGV && $ARGV[0] eq '--accept' ? shift @ARGV : '';
my @specs = map { "$here/specs/$_.spec" } @ARGV;
@specs = grep { is_known($_) } sort glob "$here/specs/*.spec" unless @specs;

# pg18-NAME is about something that PostgreSQL 18 brought
sub is_known
{
	my ($spec) = @_;
	return $spec !~ m{/pg(\d+)-[^/]*$} || $1 <= postgres_version();
}

# Permutations reuse their rows.  With fences, a step would wait for one that has yet to be sent,
# and two timeouts would race for the outcome
my $c = MtmCluster->new(set => ['multimaster.row_fence_timeout=0']);
mkdir "$here/results";

for my $spec (@specs)
{
	my ($name) = $spec =~ m{([^/]+)\.spec$};
	my $result = "$here/results/$name.out";
	my $expected = "$here/expected/$name.out";
	my @command = ("$here/../tools/mtmiso", (map { ('-d', $c->uri($_)) } $c->nodes), $spec);

	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDOUT, '>', $result or die "$result: $!";
		open STDERR, '>&', \*STDOUT;
		exec @command or exit 127;
	}
	waitpid $pid, 0;
	my $code = $? >> 8;
	if ($accept)
	{
		require File::Copy;
		File::Copy::copy($result, $expected) or die "$expected: $!";
	}
	my $diff = -e $expected ? qx(diff -u '$expected' '$result') : "there is no $expected\n";
	ok($code == 0 && $diff eq '', $name) or diag("exit code $code\n$diff");
}
$c->is_identical('after all specs');
done_testing();
