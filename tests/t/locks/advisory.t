# With multimaster.advisory_locks = cluster, advisory locks work across nodes as they do on one server.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmLocks;
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.advisory_locks=cluster', 'multimaster.heartbeat_recv_timeout=20s',
	'multimaster.lock_memory=64kB', 'max_prepared_transactions=2', 'deadlock_timeout=1h' ]);
my ($one, $two, $three, $observer) = map { $c->session($_) } 1, 2, 3, 1;
$one->query('CREATE TABLE t (v int); INSERT INTO t VALUES (0); CREATE ROLE nobody');
$c->sync;

sub reset_all { $_->query('ROLLBACK; SELECT pg_advisory_unlock_all(); RESET ALL') for $one, $two, $three; return; }
sub is_free { my ($key) = @_; return $three->query("SELECT pg_try_advisory_xact_lock($key)") eq 't'; }

# --- random calls give the same answers as PostgreSQL's own locks among the sessions of one node ---
{
	my @spread = ($one, $two, $three);
	my @local = map { $c->session(1, setup => ['SET multimaster.advisory_locks = node']) } 1 .. 3;
	my (@got, @expected, %called);
	my $pick = sub { return $_[ rand @_ ] };

	# many calls release a lock that is not held, and that warning in the log would count as a bug
	$_->query('SET log_min_messages = error') for @spread, @local;
	srand 1;
	for (1 .. 500)
	{
		my $i = int rand 3;
		my $call = $pick->(qw(try_advisory_lock try_advisory_xact_lock advisory_unlock advisory_unlock)) . $pick->('', '_shared');
		my $sql = rand() < 0.7 ? "SELECT pg_$call(" . $pick->('KEY', '-KEY', '0, KEY') . ')'
			: $pick->('COMMIT', 'ROLLBACK', 'BEGIN; SAVEPOINT s', 'BEGIN; SAVEPOINT s', 'ROLLBACK TO s', 'SELECT pg_advisory_unlock_all()');
		$local[$i]->send($sql =~ s/KEY/2/r);
		my ($rows, $error) = $local[$i]->receive;
		# where a try succeeds, the function that waits must return as well
		$rows = '' if $rows eq 't' && rand() < 0.5 && $sql =~ s/try_//;
		push @expected, "$i $sql: $rows $error";
		$spread[$i]->send($sql =~ s/KEY/1/r);
		push @got, "$i $sql: " . join ' ', $spread[$i]->receive;
		$called{ $sql =~ tr/-//dr } = 1 if $sql =~ /advisory/;
	}
	is_deeply(\@got, \@expected, 'random calls');
	is(scalar keys %called, 21, 'of all functions');
	$_->query('ROLLBACK; SELECT pg_advisory_unlock_all()') for @local;
	reset_all();
}

# --- waits ---

$one->query('SELECT pg_advisory_lock(7, -1)');
ok(start_waiting($observer, $two, 'SELECT pg_advisory_lock_shared(7, -1); TABLE t'), 'a session waits for another node');
is($three->query('SELECT * FROM mtm.locks ORDER BY node'),
	"1|$one->{backend}|advisory||7,-1|exclusive|t||\n2|$two->{backend}|advisory||7,-1|share|f|{1}|{$one->{backend}}", 'mtm.locks shows both');
for my $leader (2, 3)
{
	$c->set_leader($leader);
	ok(!is_free('7, -1') && $two->is_busy, "the lock survives the election of node $leader");
}
$one->query($_) for 'UPDATE t SET v = 1', 'SELECT pg_advisory_unlock(7, -1)';
like(($two->receive)[0], qr/^1$/m, 'the next holder sees the commits of the previous one');

is($one->state("SET lock_timeout = '30ms'; SELECT pg_advisory_lock(7, -1)"), '55P03', 'lock_timeout');
start_waiting($observer, $one, 'RESET lock_timeout; SELECT pg_advisory_lock(7, -1)');
$observer->query("SELECT pg_cancel_backend($one->{backend})");
is($one->received_state, '57014', 'cancel');
$one->query('SELECT');
$two->query('DISCARD ALL');
ok(is_free('7, -1'), 'neither leaves a lock behind, and DISCARD ALL releases');

my $leaver = $c->session(2);
$leaver->query('SELECT pg_advisory_lock(3)');
start_waiting($observer, $one, 'SELECT pg_advisory_xact_lock(3)');
$leaver->close;
is($one->received_state, '', 'so does the end of a session');

# --- a deadlock through two nodes and a local table lock ---

my $neighbor = $c->session(2);
$one->query("BEGIN; SET LOCAL deadlock_timeout = '10ms'; SELECT pg_advisory_xact_lock(1)");
$two->query('BEGIN; LOCK t');
$neighbor->query('BEGIN; SELECT pg_advisory_xact_lock(2)');
$neighbor->send('TABLE t; COMMIT');
$c->wait_until_waits($neighbor, "wait_event = 'relation'");
start_waiting($observer, $two, 'SELECT pg_advisory_xact_lock(1); ROLLBACK');
is($one->state('SELECT pg_advisory_xact_lock(2)'), '40P01', 'a deadlock is detected');
is($two->received_state . $neighbor->received_state, '', 'and the others go on');
reset_all();

# --- pg_locks ---

my $shown = "SELECT classid, objid, objsubid, mode FROM pg_locks WHERE locktype = 'advisory' AND granted";
$one->query('SELECT pg_advisory_lock(-5000000000), pg_advisory_lock_shared(-1, -2)');
is($two->query("$shown AND pid IS NULL ORDER BY 3"), $one->query("$shown AND pid = pg_backend_pid() ORDER BY 3") || 'two locks',
	'pg_locks shows the locks of other nodes');
$two->send('SELECT pg_advisory_xact_lock(-1, -2)');
$c->wait_until_waits($two, "wait_event = 'advisory'");
is($neighbor->query('SELECT pid, mode, pg_blocking_pids(pid) FROM pg_locks WHERE NOT granted'), "$two->{backend}|ExclusiveLock|{0}",
	'and the wait for them');
$one->query('SELECT pg_advisory_unlock_all()');
$two->receive;

# --- prepared transactions ---

my $free = 'SELECT pg_try_advisory_xact_lock(-1), pg_try_advisory_xact_lock(1, 2), pg_try_advisory_xact_lock_shared(1, 2), pg_try_advisory_xact_lock(3)';
$one->query($_) for "BEGIN; SELECT pg_advisory_xact_lock(-1), pg_advisory_xact_lock_shared(1, 2), pg_advisory_lock(3); PREPARE TRANSACTION 'p'",
	'SELECT pg_advisory_unlock(3)';
is($two->query($free), 'f|f|t|t', 'a prepared transaction keeps its own locks on all nodes');
$two->query("COMMIT PREPARED 'p'");
is($two->query($free), 't|t|t|t', 'until it ends');

# --- limits ---

is($one->state('SELECT count(pg_advisory_xact_lock(i)) FROM generate_series(1, 2000) i'), '53200', 'lock_memory is a limit');
is($one->query('SELECT count(*) FROM mtm.locks'), 0, 'no lock is left');
is($one->state('SET ROLE nobody; TABLE mtm.locks'), '42501', 'mtm.locks needs a privilege');

# --- a clean shutdown; the lease would last a minute ---

$c->set_leader(1);
for my $case ([ 3, 'follower' ], [ 1, 'leader' ])
{
	my ($node, $role) = @$case;
	my $holder = $c->session($node);
	$holder->query('SELECT pg_advisory_lock(77)');
	$c->stop($node);
	ok(poll_until(sub { $two->state("SET lock_timeout = '1s'; SELECT pg_advisory_xact_lock(77)") eq '' }), "a $role that stops gives back its lease");
	$c->start($node);
	$c->wait_online;
	$holder = $c->session($node);
	$holder->query('SELECT pg_advisory_lock(77)');
	is($two->query('SELECT pg_try_advisory_xact_lock(77)'), 'f', 'and gets a new one after its restart');
	$holder->query('SELECT pg_advisory_unlock(77)');
}

done_testing();
