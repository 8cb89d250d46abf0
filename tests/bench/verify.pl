#!/usr/bin/perl
# Time and memory of mtm.verify_tables() on three nodes, next to COPY TO on all of them at once.
#
#	verify.pl [--mb 1024] [--rounds 3] [--tables 500] [--mode synchronous] [--no-differing]
#
# Needs about six times --mb in MTM_TEST_DIR, and four more for the last step, in which every row
# differs.  Times are medians.  Memory is the peak private memory of any one client backend.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t", "$FindBin::Bin/../t/verify";
use Getopt::Long;
use List::Util qw(max);
use MtmCluster;
use Time::HiRes qw(time);
use VerifyRows qw(change_alone);

use constant BATCH_ROWS => 100_000;

my %options = (mb => 1024, rounds => 3, tables => 500, mode => 'synchronous', differing => 1);
GetOptions(\%options, 'mb=i', 'rounds=i', 'tables=i', 'mode=s', 'differing!') or die "usage: see the beginning of $0\n";
$| = 1;

my $c = MtmCluster->new(cluster => 'relaxed', mode => $options{mode}, set => [qw(shared_buffers=256MB)]);
$c->skip_comparison('the benchmark checks the verdicts itself');

sub slurp
{
	open my $file, '<', $_[0] or return '';
	local $/;
	return <$file> // '';
}

sub backend_kb
{
	my @backends = grep { slurp("/proc/$_/cmdline") =~ / mydb .*(?:SELECT|COPY|FETCH|idle)/ }
		map { split ' ', slurp("/proc/$_/task/$_/children") } @_;
	return max 0, map { slurp("/proc/$_/status") =~ /^RssAnon:\s*(\d+)/m } @backends;
}

# Runs the statement on those nodes at once, checks its result, and prints a line of the table
sub measure
{
	my ($title, $rounds, $sql, $expected, @nodes) = @_;
	my @postmasters = map { slurp($c->data_directory($_) . '/postmaster.pid') =~ /\A(\d+)/ } $c->nodes;
	my @sessions = map { $c->session($_) } @nodes;
	my ($peak, @seconds) = (0);
	for (1 .. $rounds)
	{
		my ($began, $sampled) = (time, 0);
		$_->send($sql) for @sessions;
		while (grep { $_->is_busy(0.005) } @sessions)
		{
			next if time - $sampled < 0.1;
			($peak, $sampled) = (max($peak, backend_kb(@postmasters)), time);
		}
		push @seconds, time - $began;
		for my $answer (map { join '', $_->receive } @sessions)
		{
			die "$title: got \"$answer\" instead of \"$expected\"\n" if $answer ne $expected;
		}
	}
	printf "| %s | %.2f | %.1f |\n", $title, (sort { $a <=> $b } @seconds)[ $#seconds / 2 ], $peak / 1024;
	return;
}

sub comparison
{
	return "SELECT DISTINCT verdict, rows, differences FROM mtm.verify_tables($_[0]) WHERE kind = 'table'";
}

print "| | seconds | memory, MB |\n|---|---|---|\n";
$c->query(1, join '', map { "CREATE TABLE small$_ (id int PRIMARY KEY, v text);" } 1 .. $options{tables});
measure("verify $options{tables} empty tables", $options{rounds}, comparison(''), 'same|0|0', 1);

my $rows = 0;
$c->query(1, 'CREATE TABLE t (id int8 PRIMARY KEY, account int, amount numeric, at timestamptz, note text)');
while ($c->query(1, q{SELECT pg_relation_size('t')}) < $options{mb} * 1024 * 1024)
{
	$c->query(1, "INSERT INTO t SELECT g, g % 1000, g * 0.01, now(), repeat(md5(g::text), 3)
		FROM generate_series($rows + 1, $rows + ${\ BATCH_ROWS}) g");
	$rows += BATCH_ROWS;
	$c->sync;
}
$c->query(1, 'ALTER TABLE t ADD flag int DEFAULT 0');
$c->sync;
# sets the hint bits, which neither side should pay for
$c->query($_, 'SELECT sum(flag) FROM t; CHECKPOINT') for $c->nodes;

measure("COPY TO, $options{mb} MB, $rows rows", $options{rounds}, q{COPY t TO '/dev/null'}, '', $c->nodes);
measure('verify', $options{rounds}, comparison(q{'{t}'}), "same|$rows|0", 1);
measure('verify in slices', 1, comparison(q{'{t}', slice_bytes => 32000000}), "same|$rows|0", 1);
if ($options{differing})
{
	change_alone($c, 3, 'ALTER TABLE t DROP flag', 'ALTER TABLE t ADD flag int DEFAULT 1');
	measure('verify, every row differs', 1, comparison(q{'{t}'}), "differs|$rows|$rows", 1);
}
$c->destroy;
