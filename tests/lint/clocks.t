# Waits and periods go by mtm_steady_time(), since the time of day may be set.  A file
# of the extension that reads the latter, or uses PostgreSQL's timeouts, which go by it, says
# here how often, and why.

use strict;
use warnings;

use FindBin;
use Test::More;

my %expected = (
	'admin/diagnosis/members.c' => [ 1, 'since a time that is shown' ],
	'admin/functions/progress.c' => [ 1, 'shown' ],
	'async/ddl_agreement/members.c' => [ 1, 'stored' ],
	'replication/changes/clear.c' => [ 4, "another process's waitStart; two timeouts for which the pulse stands in" ],
	'replication/changes/merge_wait.c' => [ 1, "another process's waitStart; shown" ],
	'replication/commit/proposal.c' => [ 2, 'the time of the commit' ],
	'replication/applier/skip.c' => [ 1, 'the time of the commit' ],
	'replication/changes/differences.c' => [ 1, 'stored' ],
	'base/user_code/failures.c' => [ 2, 'shown' ],
	'replication/commit/trial.c' => [ 1, 'since heard_at, which the worker keeps writing anew' ],
	'consensus/worker/publish.c' => [ 1, 'shown' ],
	'consensus/worker/worker.c' => [ 1, 'a seed' ],
	'commands/ddl/role_login.c' => [ 1, 'a version' ],
	'admin/setup_check/config.c' => [ 1, 'a version' ],
	'admin/http/snapshot.c' => [ 1, 'shown' ],
	'async/journal/clock.c' => [ 2, 'versions' ],
	'async/journal/read.c' => [ 1, 'for the other node to compare' ],
	'replication/async_merge/exchange.c' => [ 4, 'shown, or compared with versions and with the other clock' ],
	'replication/async_merge/history.c' => [ 1, 'stored' ],
	'replication/async_merge/status.c' => [ 2, 'compared with versions' ],
	'base/node/link_cause.c' => [ 1, 'shown' ],
	'node_database.c' => [ 1, 'since the time of a commit' ],
	'commands/maintenance/analyze.c' => [ 2, 'the order of requests; the only way to interrupt ANALYZE, and if that is late, DDL waits for one table' ],
	'commands/sequence/positions.c' => [ 1, 'a version' ],
	'commands/slots/copies.c' => [ 1, "for PostgreSQL's own idle_replication_slot_timeout" ],
	'commands/slots/sender.c' => [ 2, 'sent to the consumer' ],
	'commands/subscription/publisher.c' => [ 1, 'shown' ],
	'commands/subscription/worker.c' => [ 1, 'shown' ],
	'locks/manager/contention.c' => [ 1, "a hint, compared with a transaction's start" ],
	'locks/manager/local_waits.c' => [ 1, "another process's waitStart" ],
	'locks/manager/lockers.c' => [ 1, 'shown' ],
	'locks/tables/proxy.c' => [ 2, "the only way to interrupt a lock wait; the session's own wait has a limit" ],
	'replication/commit/throttle.c' => [ 2, "shown; since a transaction's start, for a delay that has a limit" ],
	'base/util/waits.c' => [ 3, "extends PostgreSQL's own statement_timeout" ],
	'admin/verify/record.c' => [ 1, 'shown; ordered by a logical clock' ],
	'admin/verify/verifier_launch.c' => [ 1, 'an interval that spans restarts' ],
	'consensus/commit_order/turn.c' => [ 1, 'any jump wakes the WAL writer' ],
);

chdir "$FindBin::Bin/../../ext/multimaster/src" or die $!;
my %found;
for my $file (glob '*.[ch] */*/*.[ch]')
{
	open my $f, '<', $file or die "$file: $!";
	my $code = do { local $/; <$f> } =~ s{/\*.*?\*/}{}gsr;
	$found{$file}++ while $code =~ /\b(?:GetCurrentTimestamp|gettimeofday|enable_timeout\w*)\(/g;
}
is_deeply(\%found, { map { $_ => $expected{$_}[0] } keys %expected }, 'the time of day is read only where it is meant');

done_testing();
