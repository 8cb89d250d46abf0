# Slots, standbys and recovery get what they need of a node's WAL, although replicated
# transactions commit without a flush.  The WAL writer is paused, so it cannot hide a missing one.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(pg_program short_tempdir);
use Test::More;

# With failover slots, a node always has a logical slot
my $c = MtmCluster->new(set => [ 'wal_level=logical', 'multimaster.failover_slots=off', 'autovacuum=off',
	'multimaster.heartbeat_recv_timeout=10s' ]);
my (@paused, @children);
END { kill 'CONT', @paused; kill 'TERM', @children; }

# On an idle server, where it holds no lock
sub pause_wal_writer
{
	my ($node) = @_;
	my $from = "FROM pg_stat_activity WHERE backend_type = 'walwriter'";
	my $pid = $c->query($node, "SELECT pid $from");
	push @paused, $pid;
	poll_until(sub {
		kill 'STOP', $pid;
		return 1 if $c->query($node, "SELECT wait_event $from") eq 'WalWriterMain';
		kill 'CONT', $pid;
		return 0;
	}) or timed_out("waiting for the WAL writer to sleep");
	return;
}

sub spawn
{
	my (@command) = @_;
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDOUT, '>', '/dev/null';
		open STDERR, '>', '/dev/null';
		exec @command or POSIX::_exit(127);
	}
	push @children, $pid;
	return;
}

sub reap
{
	my ($signal) = @_;
	kill $signal, @children if $signal;
	waitpid $_, 0 for splice @children;
	return;
}

sub crash
{
	my ($node) = @_;
	$c->kill($node);
	$c->start($node);
	$c->wait_online or timed_out("waiting for node $node");
	$c->sync;
	return;
}

# The rows and messages that have arrived in the node's slot since the last call
sub decoded
{
	my ($node, $only_local) = @_;
	return $c->query($node, "SELECT string_agg(substring(data FROM '<(.*)>'), ' ' ORDER BY n)
		FROM pg_logical_slot_get_changes('outside', NULL, NULL, 'only-local', '$only_local') WITH ORDINALITY c(lsn, xid, data, n)");
}

sub row { return "INSERT INTO sale VALUES ('<$_[0]>');"; }
sub message { return "SELECT pg_logical_emit_message(true, 'outbox', '<$_[0]>'::" . ($_[1] // 'text') . ');'; }

$c->set_leader(3);
$c->query(1, 'CREATE TABLE sale (what text)');
$c->sync;
pause_wal_writer($_) for 1, 2;
my $dir = short_tempdir();

# --- without a logical slot, a commit is only flushed on demand

for my $function (qw(pg_current_wal_lsn pg_current_wal_flush_lsn))
{
	my $written = $c->query(1, row('lsn') . 'SELECT pg_current_wal_insert_lsn()');
	is($c->query(1, "SELECT $function() > '$written'"), 't', "$function() is past the last commit");
}
is(($c->try(1, 'SELECT pg_switch_wal(), pg_current_wal_lsn()'))[1], '', 'it works at the start of a segment');

spawn(pg_program('pg_receivewal'), '--synchronous', '-n', '-D', $dir, '-d', $c->uri(1) . ' application_name=archive');
$c->script(1, "ALTER SYSTEM SET synchronous_standby_names = 'archive';\nSELECT pg_reload_conf();\nCHECKPOINT;");
poll_until(sub { $c->query(1, 'SELECT sync_state FROM pg_stat_replication') eq 'sync' })
	or timed_out("waiting for pg_receivewal");
my $s = $c->session(1);
$s->send(row('sync') =~ s/;/ RETURNING pg_current_wal_insert_lsn()/r);
ok(!$s->is_busy($TIMEOUT), 'a commit with a synchronous standby does not wait for the WAL writer');
my ($written) = $s->receive;
is($c->query(1, "SELECT flush_lsn > '$written' FROM pg_stat_replication"), 't', 'and the standby has it');
$s->close;
reap('INT');
$s = $c->session(2);
$s->query("CREATE TABLE elsewhere (id int PRIMARY KEY); SET statement_timeout = '$TIMEOUT s'");
is($s->state($_), '', "another node does not wait for that standby when it is down: $_")
  for 'TRUNCATE elsewhere', 'ALTER TABLE elsewhere ADD c int', 'VACUUM FULL elsewhere', 'DROP TABLE elsewhere';
$s->close;
$c->script(1, "ALTER SYSTEM RESET synchronous_standby_names;\nSELECT pg_reload_conf();");

# --- slots

$c->sync;
$c->query($_, "SELECT pg_create_logical_replication_slot('outside', 'test_decoding')") for 1, 2;
$c->query(1, 'BEGIN;' . row('r1') . message('m1') . 'SAVEPOINT s;' . message('undone') . 'ROLLBACK TO s;' . row('r2') . 'COMMIT');
$c->query(1, 'BEGIN;' . message('aborted') . 'ROLLBACK');
$c->query(1, message('alone', 'bytea'));
$c->script(1, 'BEGIN;' . message('prepared') . "PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p';");
$c->query(1, "SELECT pg_logical_emit_message(true, 'outbox', '<large>' || repeat('x', 1500000))");
$c->sync;
is(decoded($_, 0), 'r1 m1 r2 alone prepared large', "the slot of node $_ has the committed rows and messages at once") for 1, 2;
$c->query(1, "SELECT pg_logical_emit_message(false, 'outbox', '<local>');" . row('r3'));
$c->sync;
is(decoded(1, 0) . ', ' . decoded(2, 0), 'local r3, r3', 'a non-transactional message stays on its node');

$c->query(1, q{CREATE TABLE audited (n int);
	CREATE FUNCTION emit() RETURNS trigger LANGUAGE plpgsql AS
		$$BEGIN PERFORM pg_logical_emit_message(true, 'audit', '<t>'); RETURN NULL; END$$;
	CREATE TRIGGER emit AFTER INSERT ON audited FOR EACH ROW EXECUTE FUNCTION emit()});
for ([ '', 't, t' ], [ 'ALWAYS', 't, t' ], [ 'REPLICA', ', t' ])
{
	my ($when, $expected) = @$_;
	$c->script(1, "ALTER TABLE audited ENABLE $when TRIGGER emit;\nINSERT INTO audited VALUES (1);");
	$c->sync;
	is(decoded(1, 0) . ', ' . decoded(2, 0), $expected, "the message of a trigger with ENABLE $when is not duplicated");
}

$c->query(1, "SELECT pg_create_logical_replication_slot('stream', 'test_decoding')");
spawn(pg_program('pg_recvlogical'), '--start', '-n', '-S', 'stream', '-f', "$dir/stream", '-d', $c->uri(1));
$c->query(1, row('streamed'));
ok(poll_until(sub { system('grep', '-qs', 'streamed', "$dir/stream") == 0 }), 'a streaming subscriber gets a commit');
reap('INT');

# --- commits that a crash takes from the WAL, between those of another node

$c->script(1, "SELECT pg_drop_replication_slot('outside');\nSELECT pg_create_logical_replication_slot('outside', 'test_decoding');");
for my $n (1 .. 3)
{
	$c->query(1, 'SET synchronous_commit = off;' . row("r$n") . message("m$n"));
	$c->query(2, row('foreign') . message('foreign'));
}
kill 'CONT', pop @paused;
@paused = ();
crash(1);
is(decoded(1, 1), 'r1 m1 r2 m2 r3 m3', 'redone transactions have their messages and no origin');
crash(1);
$c->everywhere_is("SELECT count(*) FROM sale WHERE what IN ('<r3>', '<foreign>')", 5, 'and are not redone twice');

# --- a checkpoint between the WAL record of the position and its copy in memory

SKIP:
{
	skip 'only root may attach a debugger', 2 if $> != 0;
	$s = $c->session(1);
	$s->query(row('warm'));
	spawn(qw(gdb -nx -batch -readnever -iex), 'set auto-solib-add off', '-iex', 'set debuginfod enabled off', '-p', $s->{backend},
		map { ('-ex', $_) } 'handle SIGUSR1 SIGURG nostop noprint pass', 'break replorigin_advance', "shell touch $dir/attached",
		'continue', "shell touch $dir/stopped; while [ -e $dir/stopped ]; do sleep 0.1; done", 'detach');
	poll_until(sub { -e "$dir/attached" }) or timed_out("waiting for gdb");
	$s->send(row('once'));
	poll_until(sub { -e "$dir/stopped" }) or timed_out("waiting for the breakpoint");
	my $checkpoint = $c->session(1);
	$checkpoint->send('CHECKPOINT');
	ok($checkpoint->is_busy(1), 'the checkpoint waits');
	unlink "$dir/stopped";
	reap();
	$_->receive, $_->close for $s, $checkpoint;
	crash(1);
	$c->everywhere_is("SELECT count(*) FROM sale WHERE what = '<once>'", 1, 'the transaction is applied once');
}

done_testing();
