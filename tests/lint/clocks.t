# Waits and periods go by mtm_steady_time(), since the time of day may be set.  A file
# of the extension that reads the latter, or uses PostgreSQL's timeouts, which go by it, says
# here how often, and why.

use strict;
use warnings;

use FindBin;
use Test::More;

my %expected = (
	'admin/progress.c' => [ 1, 'since a time that is shown' ],
	'agree/members.c' => [ 1, 'stored' ],
	'replay/clear.c' => [ 3, "another process's waitStart; two timeouts for which the pulse stands in" ],
	'replay/merge_wait.c' => [ 1, "another process's waitStart; shown" ],
	'commit/commit.c' => [ 2, 'the time of the commit' ],
	'apply/skip.c' => [ 1, 'the time of the commit' ],
	'replay/differences.c' => [ 1, 'stored' ],
	'shield/failures.c' => [ 2, 'shown' ],
	'commit/trial.c' => [ 1, 'since heard_at, which the worker keeps writing anew' ],
	'consensus/publish.c' => [ 1, 'shown' ],
	'consensus/worker.c' => [ 1, 'a seed' ],
	'ddl/role_login.c' => [ 1, 'a version' ],
	'http/snapshot.c' => [ 1, 'shown' ],
	'journal/clock.c' => [ 2, 'versions' ],
	'journal/read.c' => [ 1, 'for the other node to compare' ],
	'merge/exchange.c' => [ 4, 'shown, or compared with versions and with the other clock' ],
	'merge/history.c' => [ 1, 'stored' ],
	'merge/status.c' => [ 2, 'compared with versions' ],
	'node/link_cause.c' => [ 1, 'shown' ],
	'node_database.c' => [ 1, 'since the time of a commit' ],
	'sequence/positions.c' => [ 1, 'a version' ],
	'lock/contention.c' => [ 1, "a hint, compared with a transaction's start" ],
	'lock/local_waits.c' => [ 1, "another process's waitStart" ],
	'lock/lockers.c' => [ 1, 'shown' ],
	'table_lock/proxy.c' => [ 2, "the only way to interrupt a lock wait; the session's own wait has a limit" ],
	'commit/flow.c' => [ 1, 'shown' ],
	'commit/make_way.c' => [ 1, "since a transaction's start; the pause has a limit" ],
	'commit/throttle.c' => [ 1, "resumes PostgreSQL's own statement_timeout" ],
	'verify/record.c' => [ 1, 'shown; ordered by a logical clock' ],
	'verify/verifier_launch.c' => [ 1, 'an interval that spans restarts' ],
	'turn/turn.c' => [ 1, 'any jump wakes the WAL writer' ],
);

chdir "$FindBin::Bin/../../ext/multimaster/src" or die $!;
my %found;
for my $file (glob '*.[ch] */*.[ch]')
{
	open my $f, '<', $file or die "$file: $!";
	my $code = do { local $/; <$f> } =~ s{/\*.*?\*/}{}gsr;
	$found{$file}++ while $code =~ /\b(?:GetCurrentTimestamp|gettimeofday|enable_timeout\w*)\(/g;
}
is_deeply(\%found, { map { $_ => $expected{$_}[0] } keys %expected }, 'the time of day is read only where it is meant');

done_testing();
