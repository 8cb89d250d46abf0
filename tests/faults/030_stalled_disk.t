# A disk that does not answer for seconds is no dead node: nobody falls silent, no
# election follows, and whoever has a majority of working disks commits.
#
# The stall is one of every sync of the log, the first of which begins right
# away: a node under load waits for one whenever it looks.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;
use Test::More;

BEGIN
{
	my $why = FaultNet::enter();
	plan skip_all => $why if $why ne '';
}

use FaultCluster;
use MtmCluster;
use MtmCommand qw(slurp);
use POSIX ();
use Time::HiRes qw(sleep time);

use constant STALL_MS => 4000;
use constant UNTIL_RELEASED => -1;

my $c = FaultCluster->new(nodes => 3, set => ['multimaster.max_online_lag=1min']);
$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY)');
$c->sync;
my $row = 0;

# ms that a commit on a node takes, and its error
sub commit_ms
{
	my ($node) = @_;
	my $start = time;
	my ($out, $error) = $c->try($node, 'INSERT INTO t VALUES (' . ++$row . ')');
	return ((time - $start) * 1000, $error);
}

# Commits on the given nodes for some seconds; returns the longest and the errors
sub commit_on
{
	my ($seconds, @nodes) = @_;
	my ($longest, @errors) = (0);
	my $end = time + $seconds;
	while (time < $end)
	{
		for my $node (@nodes)
		{
			my ($ms, $error) = commit_ms($node);
			$longest = $ms if $ms > $longest;
			push @errors, $error if $error ne '';
		}
		sleep 0.02;
	}
	return ($longest, "@errors");
}

sub not_leader { my ($leader) = @_; return grep { $_ != $leader } $c->nodes; }

# --- a follower's ---------------------------------------------------------

my $leader = $c->leader;
my ($slow, $other) = not_leader($leader);
my ($term, $away) = $c->disturbances;
$c->disk($slow, sync_ms => UNTIL_RELEASED);
my ($longest, $errors) = commit_on(3 * STALL_MS / 1000, $leader, $other);
$c->disk($slow, sync_ms => 0);
is($errors, '', 'the disk of a follower stalls: the others commit meanwhile');
is_deeply([ $c->disturbances ], [ $term, $away ], 'no election, and no node leaves the state "online"');
is((commit_ms($slow))[1], '', 'that node commits');

# --- the leader's ---------------------------------------------------------

# Its followers commit without it, and it hands over to one of them
$c->disk($leader, sync_ms => UNTIL_RELEASED);
($longest, $errors) = commit_on(STALL_MS * 0.8 / 1000, not_leader($leader));
is($errors, '', 'the disk of the leader stalls: the others commit meanwhile');
ok(poll_until(sub { ($c->leader // $leader) != $leader }), 'the leadership is handed over');
my ($new_term, $new_away) = $c->disturbances;
is($new_away, $away, 'no node leaves the state "online"');
is($new_term, $term + 1, 'in one election');
like($c->log($leader), qr/handing the leadership over to node \d: the disk of this node has not finished a sync/,
	'the log says why');
$c->disk($leader, sync_ms => 0);
is((commit_ms($leader))[1], '', 'that node commits');

# --- all of them ----------------------------------------------------------

($term, $away) = $c->disturbances;
$c->disk($_, sync_ms => STALL_MS) for $c->nodes;
($longest, $errors) = commit_on(STALL_MS * 1.5 / 1000, 1);
$c->disk($_, sync_ms => 0) for $c->nodes;
is($errors, '', 'all disks stall: no error');
cmp_ok($longest, '>=', STALL_MS, 'a commit waits for a majority of them');
is_deeply([ $c->disturbances ], [ $term, $away ], 'no election, and no node leaves the state "online"')
  or diag(map { $c->log($_) } $c->nodes);

# A flush of the previous case may still be running, which is a good reason for a handover.  Returns the length of the leader's log.
sub end_stalls
{
	$c->disk($_, sync_ms => 0) for $c->nodes;
	commit_ms($_) for $c->nodes;
	$c->sync;
	$leader = $c->leader;
	return length $c->log($leader);
}

# A follower whose disk answers only just before the leader's is no better.  An election would wait for both.
my $logged = end_stalls();
$c->disk($_, sync_ms => $_ == $leader ? 2200 : 1800) for not_leader($leader), $leader;
is((commit_ms($leader))[1], '', 'all disks stall, and the leader has the slowest: no error');
unlike(substr($c->log($leader), $logged), qr/handing the leadership over/, 'and it remains the leader');

# One working disk is not enough to elect a successor
$logged = end_stalls();
$c->disk($_, sync_ms => STALL_MS) for((not_leader($leader))[0], $leader);
is((commit_ms($leader))[1], '', 'the disks of the leader and of one follower stall: no error');
unlike(substr($c->log($leader), $logged), qr/handing the leadership over|node state: isolated/, 'and no handover');

# The followers get two entries together, so they are ahead for all of the leader's second flush
$logged = end_stalls();
my @sessions = map { $c->relaxed_session($leader) } 1, 2;
my @followers = map { $c->worker_pid($_, 'consensus') } not_leader($leader);
$c->disk($_, sync_ms => 1500) for not_leader($leader), $leader;
kill 'STOP', @followers;
for my $session (@sessions)
{
	$session->send('INSERT INTO t VALUES (' . ++$row . ')');
	sleep 0.05;
}
kill 'CONT', @followers;
is($_->received_state, '', 'equally slow disks are out of step: no error') for @sessions;
unlike(substr($c->log($leader), $logged), qr/handing the leadership over/, 'and no handover');
end_stalls();

# --- a little late, again and again ----------------------------------------

$c->disk($_, sync_ms => 25) for $c->nodes;
my $load = $c->load('bank', seconds => load_seconds(0.8));
$c->disk($_, sync_ms => 0) for $c->nodes;
MtmCluster::load_is_fine($load, 'disks that take 25 ms: clients commit');
unlike(join('', map { $c->log($_) } $c->nodes), qr/malformed message|terminated by signal/, 'and the worker goes on');

# --- a full disk is waited for, too ----------------------------------------

# The leader's is the harder case: it cannot save the term of its successor either
$leader = $c->leader;
($other) = not_leader($leader);
$c->query($leader, $_) for 'ALTER SYSTEM SET multimaster.apply_error_timeout = 2', 'SELECT pg_reload_conf()';
$c->disk($leader, write_errno => POSIX::ENOSPC);
is((commit_ms($other))[1], '', 'the disk of the leader is full: the others commit');
ok(poll_until(sub { ($c->try_anyway($leader, 'SELECT status_text FROM mtm.status()'))[0] =~ /stuck.*Raft log.*is full/ }),
	'its status names the cause');
ok(poll_until(sub { $c->query($other, "SELECT leader_id <> $leader FROM mtm.status()") eq 't' }), 'another node leads');
$c->disk($leader, write_errno => 0);
ok($c->wait_online, 'it returns without a restart');
is($c->query($leader, 'SELECT count(*) FROM t'), $row, 'and has every acknowledged row');

# That node is a follower now, and stays in touch with the leader
my $lock = 'SELECT pg_advisory_xact_lock(1); SELECT FROM t WHERE i = 1 FOR UPDATE';
my $holder = $c->session($leader, setup => [ 'BEGIN', $lock, 'INSERT INTO t VALUES (0)' ]);
$c->disk($leader, write_errno => POSIX::ENOSPC);
is($holder->state('COMMIT'), '08007', 'the disk of a follower is full: its client gets an answer');
is(($c->try($other, "SET lock_timeout = '$TIMEOUT s'; $lock"))[1], '', 'and its locks are released');
$c->disk($leader, write_errno => 0);
ok($c->wait_online, 'it returns');
is(($c->try($leader, "SET lock_timeout = '$TIMEOUT s'; $lock"))[1], '', 'and can take locks again');
$c->query($leader, $_) for 'ALTER SYSTEM RESET multimaster.apply_error_timeout', 'SELECT pg_reload_conf()';

# --- for longer than a node may lag ----------------------------------------

($slow, $other) = not_leader($c->leader);
$c->query($slow, $_) for map({ "ALTER SYSTEM SET multimaster.max_${_}_lag = '1s'" } qw(apply online)), 'SELECT pg_reload_conf()';
$c->disk($slow, sync_ms => STALL_MS);
ok(poll_until(sub { commit_ms($other); $c->log($slow) =~ /stops serving clients/ }), 'a node with a slow disk is left behind');
$c->disk($slow, sync_ms => 0);

ok($c->wait_online, 'all online');
$c->is_identical('after stalls');

# --- a failed flush --------------------------------------------------------

($slow, $other) = not_leader($c->leader);
my $worker = $c->worker_pid($slow, 'consensus');
$c->disk($slow, sync_errno => POSIX::EIO);
ok(poll_until(sub { commit_ms($other); $c->log($slow) =~ /leaves consensus/ }), 'a node whose flush fails leaves');
my $asleep = grep { select undef, undef, undef, 0.05; slurp("/proc/$worker/status") =~ /^State:\s*S/m } 1 .. 40;
cmp_ok($asleep, '>', 20, 'and its worker does not spin');
$c->disk($slow, sync_errno => 0);
$c->stop($slow);
$c->start($slow);
ok($c->wait_online, 'it returns after a restart');
done_testing();
