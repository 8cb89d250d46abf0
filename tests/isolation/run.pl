#!/usr/bin/perl
# Runs the isolation specs over a sandbox of three nodes and compares what they
# print with expected/NAME.out.  Each runs with the default settings, and again
# without row fences, where certification alone must give the same result.  Prints TAP.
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

my $c = MtmCluster->new(cluster => 'relaxed');
mkdir "$here/results";

sub run_spec
{
	my ($spec, $variant, $options) = @_;
	my ($name) = $spec =~ m{([^/]+)\.spec$};
	my $result = "$here/results/$name.$variant.out";
	my $expected = "$here/expected/$name.out";
	my @command = ("$here/../tools/mtmiso", (map { ('-d', $c->uri($_)) } $c->nodes), $spec);

	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDOUT, '>', $result or die "$result: $!";
		open STDERR, '>&', \*STDOUT;
		$ENV{PGOPTIONS} = $options;
		exec @command or exit 127;
	}
	waitpid $pid, 0;
	my $code = MtmVerdict::exit_code();
	if ($accept && $variant eq 'default')
	{
		require File::Copy;
		File::Copy::copy($result, $expected) or die "$expected: $!";
	}
	my $diff = -e $expected ? qx(diff -u '$expected' '$result') : "there is no $expected\n";
	ok($code == 0 && $diff eq '', "$name ($variant)") or diag("exit code $code\n$diff");
	return;
}

for my $spec (@specs)
{
	run_spec($spec, 'default', '');
	run_spec($spec, 'unfenced', '-c multimaster.row_fence_timeout=0');
}
$c->is_identical('after all specs');
done_testing();
