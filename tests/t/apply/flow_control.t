# A node that can't keep up: its own clients wait, those of the others don't; the
# log stays within multimaster.max_log_size, with a warning ahead; then the node
# says "rebuild needed" and refuses.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(max);
use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep time);

my $MAX_LOG_MB = 64;
my $SEGMENT_MB = 16;
my $SLOW = 3;

my $c = MtmCluster->new(override => ['read_consistency=local'], nodes => 3, set => [
	'multimaster.max_apply_lag=300ms', 'multimaster.log_keep_size=16MB',
	"multimaster.max_log_size=${MAX_LOG_MB}MB", 'multimaster.writeset_compression=off',
	'multimaster.max_online_lag=-1', 'multimaster.large_transaction_wait=1500ms' ]);

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v text); ALTER TABLE t ALTER v SET STORAGE EXTERNAL');
$c->query(1, 'CREATE TABLE own (id int PRIMARY KEY, v int)');
$c->query(1, 'INSERT INTO own VALUES (1, 0), (2, 0), (3, 0)');
$c->sync;

sub process
{
	my ($node, $role) = @_;
	my $pid = $c->query($node, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'multimaster $role'");
	die "node $node: no $role" if $pid !~ /^\d+$/;
	return $pid;
}

# Also where the node is not online
sub ask
{
	my ($node, $sql) = @_;
	my ($rows, $error) = $c->try_anyway($node, $sql);
	die "node $node: $sql: $error" if $error ne '';
	return $rows;
}

# The log file tells it, soon: who sees what a process publishes may be quicker
sub logs
{
	my ($node, $pattern, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	poll_until(sub { $c->log($node) =~ $pattern });
	return like($c->log($node), $pattern, $name);
}

sub flow { my ($node, $column) = @_; return ask($node, "SELECT $column FROM mtm.flow_control"); }
sub catchup { my ($node, $column) = @_; return ask($node, "SELECT $column FROM mtm.catchup WHERE id = $SLOW"); }

# So many transactions of the slow node wait at the gate
sub are_held
{
	my ($n, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $waiting;
	poll_until(sub { ($waiting = flow($SLOW, 'waiting')) == $n });
	return is($waiting, $n, $name);
}

my $next = 0;

# About 5 MB of log per 1000 rows; returns the seconds it took
sub write_rows
{
	my ($rows) = @_;
	my $from = $next + 1;
	my $began = time;
	$next += $rows;
	$c->query(1, "INSERT INTO t SELECT g, repeat(md5(g::text), 160) FROM generate_series($from, $next) g");
	return time - $began;
}

# --- the applier is held up ---

is(flow($SLOW, 'paused'), 'f', 'not paused at first');
is(flow($SLOW, 'max_apply_lag'), '00:00:00.3', 'the limit is shown');

my $applier = process($SLOW, 'applier');
kill 'STOP', $applier;
$c->query(1, 'UPDATE own SET v = v + 1 WHERE id = 1');
ok(poll_until(sub { flow($SLOW, 'paused') eq 't' }), 'the slow node holds back its commits')
	or diag($c->query($SLOW, 'SELECT * FROM mtm.flow_control'));
is(flow($SLOW, "apply_lag > max_apply_lag AND paused_since IS NOT NULL AND paused_time > '0'"), 't', 'and shows it');
logs($SLOW, qr/commits on this node are throttled/, 'and its log tells');

my $waits = $c->relaxed_session($SLOW);
$waits->query('BEGIN');
$waits->query('UPDATE own SET v = v + 1 WHERE id = 3');
$waits->send('COMMIT');
are_held(1, 'a commit there waits, and is counted');
ok($waits->is_busy(1), 'and goes on waiting');

my $cancelled = $c->relaxed_session($SLOW);
my $pid = $cancelled->query('SELECT pg_backend_pid()');
$cancelled->send('UPDATE own SET v = v + 100 WHERE id = 2');
are_held(2, 'a single statement waits as well');
$c->query($SLOW, "SELECT pg_cancel_backend($pid)");
is($cancelled->received_state, '57014', 'and can be cancelled');

my $doomed = $c->relaxed_session($SLOW);
$doomed->query('BEGIN');
$doomed->query('UPDATE own SET v = 1000 WHERE id = 1');
$doomed->send('COMMIT');
are_held(2, 'a commit there that conflicts waits as well');

# (a processor that is elsewhere for a moment makes any node pause as long)
for my $node (1, 2)
{
	ok(poll_until(sub { flow($node, 'paused') eq 'f' }), "node $node is not paused");
}
$c->sync(1, 2);
$c->query(2, 'UPDATE own SET v = v + 1 WHERE id = 1') for 1 .. 20;
is($c->query(1, 'SELECT mtm.wait_for(' . $c->query(2, 'SELECT mtm.applied_index()') . ", '$TIMEOUT s')"), 't', 'the others follow each other');

kill 'CONT', $applier;
is($doomed->received_state, '40001', 'the conflicting one gives way to the applier: no deadlock');
is($waits->received_state, '', 'the other one commits when the node has caught up');
ok(poll_until(sub { flow($SLOW, 'paused') eq 'f' }), 'not paused any more');
is(flow($SLOW, "pauses >= 1 AND transactions_held >= 3 AND waiting = 0 AND paused_time > '1 s'"), 't', 'the pause is counted')
	or diag($c->query($SLOW, 'SELECT * FROM mtm.flow_control'));
$c->everywhere_is('SELECT string_agg(v::text, \' \' ORDER BY id) FROM own', '21 0 1', 'nothing was lost, nothing was done twice');

# --- and never comes back: the log is bounded ---

my @quick = map { write_rows(3000) } 1 .. 3;
$applier = process($SLOW, 'applier');
kill 'STOP', $applier;

my %largest;
my $slowest = 0;
my $warned_at;
# In large pieces: the warnings must not depend on how fast the log grows
for my $i (1 .. 20)
{
	$slowest = max($slowest, write_rows(3000));
	for my $node ($c->nodes)
	{
		$largest{$node} = max($largest{$node} // 0, ask($node, 'SELECT log_bytes FROM mtm.status()'));
	}
	$warned_at //= catchup(1, 'log_kept_percent') if $c->log(1) =~ /node $SLOW is far behind: .* 5\d %/;
	last if $c->status_of($SLOW) eq 'disabled' && $i > 7;
}
note(sprintf 'largest log in MB: %s; slowest of the writes on node 1: %.2f s (%.2f s before)',
	join(', ', map { "node $_: " . int($largest{$_} / 1024**2) } sort keys %largest), $slowest, max(@quick));
logs(1, qr/WARNING:  node $SLOW is far behind: \d+ MB of the replicated log are kept for it, [5-7]\d % of multimaster.max_log_size/,
	'the others warn at half of max_log_size');
logs(1, qr/WARNING:  node $SLOW is far behind: .*, [89]\d % of/, 'and at 80 %');
logs($SLOW, qr/WARNING:  this node is far behind/, 'so does the slow one');
ok(poll_until(sub { $c->status_of($SLOW) eq 'disabled' }), 'the slow node leaves consensus');
for my $node ($c->nodes)
{
	cmp_ok($largest{$node} / 1024**2, '<=', $MAX_LOG_MB + 4 * $SEGMENT_MB, "node $node: the log was bounded");
}
like(ask($SLOW, 'SELECT status_text FROM mtm.status()'), qr/rebuild needed/, 'and says what to do');
is(catchup($SLOW, 'rebuild_needed'), 't', 'mtm.catchup shows it there');
like(($c->try_anyway($SLOW, 'INSERT INTO t VALUES (0)'))[1], qr/^57P03/, 'it takes no writes');
ok($c->wait_online($_), "node $_ stays online") for 1, 2;
# (by the machine perhaps, as they were before)
record_speed($slowest, '<', max(10, 10 * max(@quick)), 'longest write while another node stops applying, s');
write_rows(5000) for 1 .. 4;
ok(poll_until(sub { catchup(1, 'rebuild_needed') eq 't' }), 'the others show it, too')
	or diag($c->query(1, 'SELECT * FROM mtm.catchup'));
logs(1, qr/WARNING:  node $SLOW must be rebuilt/, 'and log it');

# Restarting it does not make it serve
kill 'CONT', $applier;
$c->kill($SLOW, 'KILL');
$c->start($SLOW);
ok(poll_until(sub { $c->status_of($SLOW) eq 'disabled' }), 'after a restart it is disabled again');
like(ask($SLOW, 'SELECT status_text FROM mtm.status()'), qr/rebuild needed/, 'for the same reason');
my $worker = process(1, 'consensus');
open my $f, '<', "/proc/$worker/status" or die $!;
my ($rss) = do { local $/; <$f> } =~ /^VmHWM:\s+(\d+)/m;
my ($shared) = $c->query(1, "SELECT setting::int8 * 8 FROM pg_settings WHERE name = 'shared_buffers'");
note(sprintf 'largest memory of the consensus worker of node 1: %d MB', $rss / 1024);
cmp_ok($rss, '<', $shared + 400 * 1024, "the worker's memory is bounded");

$c->expect_disabled($SLOW, 'it fell too far behind');
done_testing;
