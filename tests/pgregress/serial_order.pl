#!/usr/bin/perl
# Runs an isolation spec with its sessions on several nodes, and checks that no anomaly commits.
#
#	serial_order.pl TESTER SPREAD_LIBRARY SPEC PLAIN_DATABASE OUTPUT
#
# For each permutation, the sessions that got no error and did not roll back are run again, one
# after the other, in a database that is not replicated.  Some order of them must give the same
# answers and leave the same rows.

use strict;
use warnings;

use File::Basename qw(basename);
use List::Util qw(any uniq);

my ($tester, $library, $file, $plain, $output) = @ARGV;
my $spec = do { local (@ARGV, $/) = $file; <> } =~ s/^\s*#.*//gmr;

# The tester prints only the last result of the teardown
my $digest = <<'SQL';
SELECT set_config('final.rows', md5(string_agg(query_to_xml(format('SELECT md5(string_agg(r::text, '','' ORDER BY r::text)) FROM %s r', oid::regclass), true, true, '')::text, '' ORDER BY relname)), false)
FROM pg_class WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace;
SQL
my ($head, @sessions) = split /^(?=session\s)/m, $spec =~ s/^permutation.*//msr;
my ($permutations) = $spec =~ /^(permutation.*)/ms;
$head =~ s/^teardown\s*\{(.*?)\}/teardown { $digest $1; SELECT current_setting('final.rows') AS final_rows }/ms or die "$file has no teardown\n";

# Some permutations omit the COMMIT of a session that a single server aborts earlier
if (defined $permutations)
{
	my $ends = join ' ', map { "end$_" } 0 .. $#sessions;
	$sessions[$_] =~ s/^(?=step\s)/step end$_ { COMMIT; }\n/m for 0 .. $#sessions;
	$permutations = join '', map { "$_ $ends\n" } split /^(?=permutation)/m, $permutations;
}

my (%sql, %session_of);
for my $s (0 .. $#sessions)
{
	($sql{$1}, $session_of{$1}) = ($2, $s) while $sessions[$s] =~ /^step\s+"?(\w+)"?\s*\{[ \t]*(.*?)[ \t]*\}/gms;
}
my $headers = join '|', map { "\Q$_: $sql{$_}\E" } keys %sql;

# Returns the permutations, each with its steps, their answers, and the digest of the final rows
sub run
{
	my ($database, $text, $out) = @_;
	open my $in, '|-', 'sh', '-c', 'exec timeout 600 "$0" "$1" >"$2" 2>&1', $tester, $database, $out or die "$tester: $!\n";
	print $in $text;
	close $in or die "the tester has failed, see $out\n";
	my (undef, @parts) = split /^starting permutation: (.*)\n/m, do { local (@ARGV, $/) = $out; <> };
	my @runs;
	while (my ($steps, $printed) = splice @parts, 0, 2)
	{
		$printed !~ /^CLUSTER: /m && $printed =~ s/^final_rows *\n-+\n(\w+)\n.*//ms or die "$steps did not end properly, see $out\n";
		my %run = (final => $1, steps => [ split ' ', $steps ]);
		my (undef, @told) = split /^step ((?:$headers)(?: <waiting \.\.\.>)?|\w+: <\.\.\. completed>)\n/m, $printed, -1;
		while (my ($header, $answer) = splice @told, 0, 2)
		{
			$run{answer}{ $header =~ s/:.*//sr } .= join "\n", sort grep { /\S/ && !/no transaction in progress/ } split /\n/, $answer;
		}
		push @runs, \%run;
	}
	return @runs ? @runs : die "no permutation was run, see $out\n";
}

sub orders
{
	my @all = @_;
	return @all if @all == 1;
	return map { my $first = $_; map { "$first $_" } orders(grep { $_ ne $first } @all) } @all;
}

my @runs = do { local $ENV{LD_PRELOAD} = $library; run('', join('', $head, @sessions, $permutations // ''), $output) };
my (%serial, @anomalies);
my $refused = 0;
for my $run (@runs)
{
	my %aborted = map { $session_of{$_} => 1 } grep { $run->{answer}{$_} =~ /^ERROR/m || $sql{$_} =~ /^(ABORT|ROLLBACK);?$/i } @{ $run->{steps} };
	my @steps = grep { !$aborted{ $session_of{$_} } } @{ $run->{steps} };
	my @committed = sort { $a <=> $b } uniq @session_of{@steps};
	my @blocks = map { my $s = $_; join ' ', grep { $session_of{$_} == $s } @steps } @committed;

	$refused += any { /^ERROR:  40001/m } values %{ $run->{answer} };
	if (!@blocks)
	{
		push @anomalies, "no session commits in @{ $run->{steps} }";
		next;
	}
	$serial{"@blocks"} //= [ run($plain, join('', $head, @sessions[@committed], map { "\npermutation $_" } orders(@blocks)), "$output.serial") ];
	my $outcome = sub { my ($r) = @_; return join "\0", $r->{final}, @{ $r->{answer} }{@steps} };
	push @anomalies, "no serial order explains @{ $run->{steps} }" if !any { $outcome->($_) eq $outcome->($run) } @{ $serial{"@blocks"} };
}
printf "%s %s: %d permutations, %d with a serialization failure, %d anomalies\n", @anomalies ? 'not ok' : 'ok',
	basename($file, '.spec'), scalar @runs, $refused, scalar @anomalies;
print "  $_\n" for @anomalies;
exit(@anomalies > 0);
