# mtm.set_consistency(), --consistency, and what mtm status says about them.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use JSON::PP;
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(consistency => 'strict');
my $SETTINGS = q{SELECT string_agg(current_setting('multimaster.' || s), ' ')
	FROM unnest('{advisory_locks,lock_waits,serializable,read_consistency}'::text[]) s};
my %VALUES = (strict => 'cluster always cluster strong', relaxed => 'node contended node local');

# The level, followed by the features that the status warns about
sub status
{
	my ($code, $text) = $c->mtm('status', '--json');
	my $status = decode_json($text);
	return join '; ', $status->{consistency}, $text =~ /(Nodes [\d, ]+ have used .*?) in the last/g;
}

sub new_sessions_are
{
	my ($level) = @_;
	is($c->session($_)->query($SETTINGS), $VALUES{$level}, "a new session on node $_ is $level at once") for reverse $c->nodes;
}

sub use_both
{
	$_->query('BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT pg_advisory_xact_lock(1); COMMIT') for @_;
}

new_sessions_are('strict');
$c->query(1, 'CREATE TABLE t AS SELECT 42 AS v; CREATE ROLE clerk');
use_both(map { $c->session($_) } 1, 2);
is(status(), 'strict', 'cluster-wide use is no reason to warn');

like(($c->try(1, "SELECT mtm.set_consistency($_)"))[1], qr/^22023/, "$_ is not a level") for "'strong'", 'NULL';
like(($c->try(1, "SET LOCAL ROLE clerk; SELECT mtm.set_consistency('relaxed')"))[1], qr/^42501/, 'only the owner sets the level');
$c->query(1, "BEGIN; SELECT mtm.set_consistency('relaxed'); ROLLBACK");
is($c->session(1, setup => ['SET ROLE clerk'])->query('SELECT mtm.consistency()'), 'strict', 'none of that has changed it');

$c->query(2, "SELECT mtm.set_consistency('relaxed')");
new_sessions_are('relaxed');
my ($one, $three) = map { $c->session($_) } 1, 3;
use_both($one);
is(status(), 'relaxed', 'use on one node is no reason to warn');
use_both($three);
is(status(), 'relaxed; Nodes 1, 3 have used advisory locks; Nodes 1, 3 have used SERIALIZABLE', 'use on two nodes is');

$c->query(1, 'ALTER DATABASE mydb SET multimaster.lock_waits = always');
is($c->query(1, 'SELECT mtm.consistency()'), 'custom', 'one setting alone is neither level');

$c->query(1, "SELECT mtm.set_consistency('strict')");
new_sessions_are('strict');
is(status(), 'strict', 'the switch ends the warning');
$_->query('SELECT pg_advisory_xact_lock(1)') for $one, $c->session(2);
is(status(), 'strict; Nodes 1, 2 have used advisory locks', 'a session that has not reconnected brings it back');

my $failed = $c->session(2, setup => ['SET default_transaction_isolation = serializable']);
$failed->send('BEGIN; SELECT 1 / (v - 42) FROM t');
is($failed->received_state, '22012', 'a SERIALIZABLE transaction fails while its snapshot is active');
$failed->query($_) for 'ROLLBACK', 'BEGIN ISOLATION LEVEL READ COMMITTED';
is($failed->query(q{SELECT (SELECT count(*) FROM pg_locks WHERE mode = 'SIReadLock' AND pid = pg_backend_pid()) FROM t}), 0,
	'the next transaction, at READ COMMITTED, takes no predicate locks');
$failed->query('ROLLBACK');

# Statements whose work on other nodes is done by a background worker
my ($admin, $blocker) = ($c->session(1), $c->session(2));
$admin->query('CREATE TABLE u (v int); CREATE UNIQUE INDEX going ON u (v); INSERT INTO u VALUES (1)');
$blocker->query('BEGIN; TABLE u');
$admin->query('DROP INDEX CONCURRENTLY going');
is(($c->try(2, 'INSERT INTO u VALUES (1)'))[1], '', 'a dropped index is not enforced while a node keeps it for a reader');
$blocker->query('ROLLBACK');
$admin->query("SET lock_timeout = '100ms'");
for my $statement ('VACUUM FULL t', 'CREATE INDEX CONCURRENTLY ON t (v)')
{
	$blocker->query('BEGIN; UPDATE t SET v = 0');
	$admin->send($statement);
	is($admin->received_state, '55P03', "lock_timeout ends $statement, which waits on another node");
	$blocker->query('ROLLBACK');
}
$c->query(1, 'DROP INDEX IF EXISTS t_v_idx');

# Strong reads as the database's default must not lock administrators out
$c->stop($_) for 2, 3;
poll_until(sub { ($c->try_anyway(1, 'SELECT status FROM mtm.status()'))[0] eq 'isolated' }) or timed_out('node 1 is not isolated');
is(status(), 'strict', 'mtm status works without a majority');
is(join('', $c->try_anyway(1, 'BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t')), '42', 'so do stale reads on request');
$c->start;
ok($c->wait_online($c->nodes), 'the nodes return');

done_testing;
