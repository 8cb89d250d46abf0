# A local transaction that stands in the applier's way is aborted with 40001,
# whatever it is doing, and keeps its connection; the applier does not wait.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmWire;
use Test::More;
use Time::HiRes qw(sleep time);

$ENV{MTM_TEST_PORT} //= 7850;

# Without fences around rows: who has lost before is to lose again
my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3,
	set => [ 'multimaster.max_apply_delay=1500ms', 'autovacuum=off', 'multimaster.row_fence_timeout=0' ]);

$c->query(2, 'CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL DEFAULT 0, u int UNIQUE)');
$c->query(2, 'INSERT INTO t SELECT g, 0, g FROM generate_series(1, 100) g');
$c->sync;

# Otherwise DDL and LOCK TABLE lock all nodes first, and never meet the applier
my $PRECEDENCE = 'SET multimaster.ddl_precedence = on';

my $next = 0;
my $id;

# Another node changes the row; true when node 1 gets it
sub remote_update
{
	my ($row) = @_;
	my $v = $c->query(2, "UPDATE t SET v = v + 1 WHERE id = $row RETURNING v");
	my $began = time;
	my $ok = poll_until(sub { $c->query(1, "SELECT v FROM t WHERE id = $row") eq $v });
	note(sprintf 'visible after %.0f ms', (time - $began) * 1000) if $ok;
	return $ok;
}

sub victim
{
	my (@statements) = @_;
	my $s = $c->session(1);
	$s->query($_) for @statements;
	return $s;
}

sub aborted_count
{
	return $c->query(1, 'SELECT aborts_applier FROM mtm.stat_node');
}

# The session works as if nothing had happened
sub lives
{
	my ($s, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	is($s->query('SELECT 1'), '1', "$name: the connection lives");
	return;
}

# --- idle in transaction ---

{
	my $name = 'idle in transaction';
	my $before = aborted_count();
	$id = ++$next;
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $id");
	ok(remote_update($id), "$name: the applier goes on");
	$s->send('SELECT 1');
	my (undef, $error) = $s->receive;
	like($error, qr/^40001: could not serialize access due to concurrent update on another node/,
		"$name: next statement");
	is($s->state('SELECT 1'), '40001', "$name: and the one after it");
	is($s->state('ROLLBACK'), '', "$name: ROLLBACK");
	lives($s, $name);
	is($s->state("UPDATE t SET v = v WHERE id = $id"), '', "$name: and may write");
	is(aborted_count() - $before, 1, "$name: counted once");
}
{
	my $name = 'idle, then COMMIT';
	$id = ++$next;
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $id");
	ok(remote_update($id), "$name: the applier goes on");
	is($s->state('COMMIT'), '40001', "$name: COMMIT");
	lives($s, $name);
	is($c->query(1, "SELECT v < 1000 FROM t WHERE id = $id"), 't', "$name: its change is gone");
}
{
	my $name = 'idle, then COMMIT AND CHAIN';
	$id = ++$next;
	my $s = victim('BEGIN', "DELETE FROM t WHERE id = $id");
	ok(remote_update($id), "$name: the applier goes on");
	is($s->state('COMMIT AND CHAIN'), '40001', "$name: COMMIT AND CHAIN");
	is($s->state('SAVEPOINT a'), '25P01', "$name: no block was chained");
}
{
	my $name = 'idle, then ROLLBACK';
	$id = ++$next;
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $id");
	ok(remote_update($id), "$name: the applier goes on");
	is($s->state('ROLLBACK'), '', "$name: silent");
	is($s->state('BEGIN'), '', "$name: next block");
	is($s->state("UPDATE t SET v = v WHERE id = $id"), '', "$name: writes");
	is($s->state('COMMIT'), '', "$name: commits");
}
{
	my $name = 'idle in a savepoint';
	$id = ++$next;
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $id", 'SAVEPOINT a', 'SAVEPOINT b');
	ok(remote_update($id), "$name: the applier goes on");
	is($s->state('ROLLBACK TO a'), '40001', "$name: ROLLBACK TO");
	is($s->state('SELECT 1'), '40001', "$name: still aborted");
	is($s->state('ROLLBACK'), '', "$name: ROLLBACK");
	lives($s, $name);
}
{
	my $name = 'idle in a failed subtransaction';
	$id = ++$next;
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $id", 'SAVEPOINT a');
	is($s->state('SELECT 1/0'), '22012', "$name: it has failed");
	ok(remote_update($id), "$name: the applier goes on");
	is($s->state('ROLLBACK TO a'), '40001', "$name: ROLLBACK TO");
	is($s->state('COMMIT'), '40001', "$name: COMMIT");
	lives($s, $name);
}
{
	my $name = 'changed in a subtransaction';
	$id = ++$next;
	my $s = victim('BEGIN', 'SAVEPOINT a', "UPDATE t SET v = 1000 WHERE id = $id", 'RELEASE a');
	ok(remote_update($id), "$name: the applier goes on");
	is($s->state('COMMIT'), '40001', "$name: COMMIT");
	lives($s, $name);
}
{
	my $name = 'idle with an open cursor';
	$id = ++$next;
	my $s = victim('BEGIN', "DECLARE k CURSOR FOR SELECT * FROM t WHERE id = $id FOR UPDATE", 'FETCH k');
	ok(remote_update($id), "$name: the applier goes on");
	is($s->state('FETCH k'), '40001', "$name: FETCH");
	is($s->state('ROLLBACK'), '', "$name: ROLLBACK");
}

# --- running ---

{
	my $name = 'running';
	$id = ++$next;
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $id");
	$s->send('SELECT pg_sleep(3600)');
	$c->wait_until_waits($s, "wait_event = 'PgSleep'");
	ok(remote_update($id), "$name: the applier goes on");
	is($s->received_state, '40001', "$name: the statement");
	is($s->state('SELECT 1'), '25P02', "$name: an ordinary failed block then");
	is($s->state('COMMIT'), '', "$name: and an ordinary end of it");
	lives($s, $name);
}
for my $condition ('OTHERS', 'query_canceled')
{
	my $name = "PL/pgSQL that catches $condition";
	$id = ++$next;
	my $s = victim();
	$s->send(<<"SQL");
DO \$\$
BEGIN
	UPDATE t SET v = 1000 WHERE id = $id;
	LOOP
		BEGIN
			PERFORM pg_sleep(0.1);
		EXCEPTION WHEN $condition THEN
			NULL;
		END;
	END LOOP;
END \$\$
SQL
	$c->wait_until_waits($s, "wait_event = 'PgSleep'");
	if ($condition eq 'OTHERS')
	{
		ok(remote_update($id), "$name: the applier goes on");
		is($s->received_state, '40001', "$name: cannot swallow it");
	}
	else
	{
		# it may go on for a while, but not with its locks for ever
		$c->query(2, "UPDATE t SET v = v + 1 WHERE id = $id");
		is($s->received_state, '40001', "$name: loses its connection");
		ok(remote_update($id), "$name: the applier goes on");
		next;
	}
	lives($s, $name);
}
{
	my $name = 'running under a savepoint';
	$id = ++$next;
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $id", 'SAVEPOINT a');
	$s->send('SELECT pg_sleep(3600)');
	$c->wait_until_waits($s, "wait_event = 'PgSleep'");
	ok(remote_update($id), "$name: the applier goes on, the parent's lock is gone too");
	is($s->received_state, '40001', "$name: the statement");
	is($s->state('ROLLBACK TO a'), '40001', "$name: ROLLBACK TO");
	is($s->state('ROLLBACK'), '', "$name: ROLLBACK");
	lives($s, $name);
}
{
	my $name = 'waiting for a row';
	$id = ++$next;
	my $held = ++$next;
	my $holder = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $held");
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $id");
	$s->send("UPDATE t SET v = 1000 WHERE id = $held");
	$c->wait_until_waits($s, "wait_event_type = 'Lock'");
	ok(remote_update($id), "$name: the applier goes on");
	is($s->received_state, '40001', "$name: the waiting statement");
	is($s->state('ROLLBACK'), '', "$name: ROLLBACK");
	is($holder->state('COMMIT'), '', "$name: who is not in the way commits");
}

# --- locks of other kinds ---

{
	my $name = 'LOCK TABLE';
	my $s = victim($PRECEDENCE, 'BEGIN', 'LOCK TABLE t IN SHARE MODE');
	ok(remote_update(++$next), "$name: the applier goes on");
	is($s->state('COMMIT'), '40001', "$name: COMMIT");
}
{
	my $name = 'FOR SHARE by two';
	$id = ++$next;
	my @s = map { victim('BEGIN', "SELECT * FROM t WHERE id = $id FOR SHARE") } 1, 2;
	ok(remote_update($id), "$name: the applier goes on");
	is($_->state('COMMIT'), '40001', "$name: COMMIT") for @s;
}
{
	my $name = 'FOR KEY SHARE';
	$id = ++$next;
	my $s = victim('BEGIN', "SELECT * FROM t WHERE id = $id FOR KEY SHARE");
	ok(remote_update($id), "$name: an update of another column does not mind");
	is($s->state('COMMIT'), '', "$name: nor does it");
	$s->query('BEGIN');
	$s->query("SELECT * FROM t WHERE id = $id FOR KEY SHARE");
	$c->query(2, "DELETE FROM t WHERE id = $id");
	ok(poll_until(sub { $c->query(1, "SELECT count(*) FROM t WHERE id = $id") eq '0' }),
		"$name: a delete goes on");
	is($s->state('COMMIT'), '40001', "$name: COMMIT");
}
for my $column ('id', 'u')
{
	my $name = "same new value of unique $column";
	my ($here, $there) = $column eq 'id' ? ("(5000, 1, 6000)", "(5000, 2, 6001)")
		: ("(5001, 1, 6002)", "(5002, 2, 6002)");
	my $s = victim('BEGIN', "INSERT INTO t VALUES $here");
	$c->query(2, "INSERT INTO t VALUES $there");
	ok(poll_until(sub { $c->query(1, 'SELECT count(*) FROM t WHERE id >= 5000 AND v = 2') eq ($column eq 'id' ? '1' : '2') }),
		"$name: the applier goes on");
	is($s->state('COMMIT'), '40001', "$name: COMMIT");
}
{
	my $name = 'waiting ahead of the applier';
	my $reader = victim('BEGIN', 'SELECT count(*) FROM t');
	my $s = victim($PRECEDENCE, 'BEGIN');
	$s->send('LOCK TABLE t IN ACCESS EXCLUSIVE MODE');
	$c->wait_until_waits($s, "wait_event_type = 'Lock'");
	ok(remote_update(++$next), "$name: the applier goes on");
	is($s->received_state, '40001', "$name: the waiting statement");
	is($reader->state('SELECT count(*) FROM t'), '', "$name: the reader stays");
	is($reader->state('COMMIT'), '', "$name: to the end");
}
{
	my $name = 'reader before a schema change';
	my $s = victim('BEGIN', 'SELECT count(*) FROM t');
	my $began = time;
	$c->query(2, "$PRECEDENCE; ALTER TABLE t ADD COLUMN w int");
	ok(poll_until(sub { $c->query(1, q{SELECT count(*) FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'w'}) eq '1' }),
		"$name: the applier goes on");
	cmp_ok(time - $began, '>=', 1.4, "$name: after max_apply_delay");
	is($s->state('SELECT 1'), '40001', "$name: its next statement");
	is($s->state('ROLLBACK'), '', "$name: ROLLBACK");
	lives($s, $name);
}
{
	# The applier holds row A and wants B; the victim holds B and waits for A
	my $name = 'deadlock with the applier';
	my ($first, $last) = ($next + 1, $next + 2);
	$next += 2;
	$c->query(2, 'CREATE TABLE big (id int PRIMARY KEY, x text)');
	$c->sync;
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $last");
	my $sql = "BEGIN; UPDATE t SET v = 77 WHERE id = $first; "
		. "INSERT INTO big SELECT g, repeat('x', 50) FROM generate_series(1, 200000) g; "
		. "UPDATE t SET v = 77 WHERE id = $last; COMMIT";

	# a change of leader may cost it an attempt
	my ($rows, $error) = $c->try(2, $sql);
	($rows, $error) = $c->try(2, $sql) if $error =~ /^40001/;
	is($error, '',
		"$name: the other node's transaction commits");
	# or it has been applied already
	poll_until(sub {
		$c->query(1, "SELECT (SELECT count(*) FROM pg_locks WHERE relation = 'big'::regclass AND mode = 'RowExclusiveLock') "
				. "+ (SELECT count(*) FROM t WHERE id = $last AND v = 77)") ne '0' });
	$s->send("UPDATE t SET v = 1000 WHERE id = $first");
	ok(poll_until(sub { $c->query(1, "SELECT count(*) FROM t WHERE id IN ($first, $last) AND v = 77") eq '2' }),
		"$name: the applier wins");
	is($s->received_state, '40001', "$name: the other gets 40001");
}

{
	my $name = 'autovacuum';
	$c->query(1, 'CREATE TABLE vacuumed (id int PRIMARY KEY, v int)');
	$c->query(1, 'INSERT INTO vacuumed SELECT g, 0 FROM generate_series(1, 20000) g');
	$c->sync;
	$c->query(1, "ALTER SYSTEM SET $_") for 'autovacuum = on', 'autovacuum_naptime = 1',
		'autovacuum_vacuum_cost_delay = 100', 'autovacuum_vacuum_cost_limit = 1';
	$c->query(1, 'SELECT pg_reload_conf()');
	$c->query(1, 'UPDATE vacuumed SET v = 1');
	ok(poll_until(sub { $c->query(1, "SELECT count(*) FROM pg_stat_progress_vacuum WHERE relid = 'vacuumed'::regclass") ne '0' }),
		"$name: is at work");
	$c->query(2, 'ALTER TABLE vacuumed ADD COLUMN w int');
	ok(poll_until(sub { $c->query(1, q{SELECT count(*) FROM pg_attribute WHERE attrelid = 'vacuumed'::regclass AND attname = 'w'}) eq '1' }),
		"$name: yields");
	like($c->log(1), qr/canceling autovacuum task/, "$name: as usual");
	$c->query(1, "ALTER SYSTEM SET autovacuum = off");
	$c->query(1, 'SELECT pg_reload_conf()');
}

# --- in commit, with a place after a schema change of a table that was only read ---

$c->query(1, 'CREATE TABLE looked_at (id int PRIMARY KEY)');
$c->sync;
for my $precedence ('off', 'on')
{
	my $name = "has read what a schema change needs, precedence $precedence";
	my @sessions = map { $c->session(1) } 1 .. 4;
	for my $i (0 .. 3)
	{
		my $row = 90 + $i;
		$sessions[$i]->send($i % 2
			? "DO \$\$ BEGIN FOR i IN 1..400 LOOP PERFORM count(*) FROM looked_at; "
				. "UPDATE t SET v = v + 1 WHERE id = $row; COMMIT; END LOOP; END \$\$"
			: join(";\n", ('BEGIN', 'SELECT count(*) FROM looked_at', "UPDATE t SET v = v + 1 WHERE id = $row", 'COMMIT') x 400));
	}
	my $took = 0;
	while (grep { $_->is_busy } @sessions)
	{
		my $began = time;
		$c->query(2, "SET multimaster.ddl_precedence = $precedence; TRUNCATE looked_at");
		$c->query(1, "SELECT mtm.wait_for(" . $c->query(2, 'SELECT mtm.applied_index()') . ", '$TIMEOUT s')");
		$took = time - $began if time - $began > $took;
		sleep 0.1;
	}
	is(($_->receive)[1], q{}, "$name: nobody fails") for @sessions;
	record_speed($took, '<', 5, "longest TRUNCATE of a table that others read, precedence $precedence, s");
	unlike($c->log(1), qr/was waiting for its turn to commit/, "$name: nor is handed over");
}

# Who is not in commit gets 40001, because of the lock; who is commits
{
	my $name = 'has found no row to change there';
	my @sessions = map { $c->session(1) } 1 .. 4;
	for my $i (0 .. 3)
	{
		my $row = 90 + $i;
		$sessions[$i]->send(join(";\n", ('BEGIN', 'DELETE FROM looked_at WHERE id = 0', "UPDATE t SET v = v + 1 WHERE id = $row", 'COMMIT') x 400));
	}
	while (grep { $_->is_busy } @sessions)
	{
		$c->query(2, "$PRECEDENCE; TRUNCATE looked_at");
		sleep 0.1;
	}
	$_->receive for @sessions;
	unlike($c->log(1), qr/was waiting for its turn to commit/, "$name: nobody is handed over");
}

# Rows that do not travel: who is in commit would lose them to a statement that was ordered before
for ([ 'a local table', "CREATE TABLE own (a int); SELECT mtm.make_table_local('own')" ], [ 'an unlogged table', 'CREATE UNLOGGED TABLE own (a int)' ])
{
	my ($name, $create) = @$_;
	$c->query(2, $create);
	$c->sync;
	my $s = $c->session(1);
	$s->query('BEGIN');
	$s->query('INSERT INTO own VALUES (1)');
	$s->query('UPDATE t SET v = v + 1 WHERE id = 95');
	$c->query(2, "$PRECEDENCE; SET multimaster.ddl_fence_timeout = 0; ALTER TABLE own ALTER a TYPE bigint");
	$s->send('COMMIT');
	ok(!$s->is_busy($TIMEOUT), "has written to $name that another node has changed: is told at once");
	is($s->received_state, '40001', 'and has committed nothing');
	$c->sync;
	$c->query(2, 'DROP TABLE own');
}

# --- clients that cannot be told ---

{
	my $name = 'pipeline in a block, paused before Sync';
	$id = ++$next;
	my $w = MtmWire->new($c->uri(1));
	$w->execute('BEGIN');
	$w->put('S', '');
	$w->wait_for('Z');
	$w->execute("UPDATE t SET v = 1000 WHERE id = $id");
	$w->put('H', '');
	$w->wait_for('C');
	ok(remote_update($id), "$name: the applier goes on");
	$w->execute('SELECT 1');
	is(join(' ', $w->error), '40001 ERROR', "$name: the next message");
	$w->put('S', '');
	is($w->wait_for('Z'), 'E', "$name: in a failed block");
	$w->execute('ROLLBACK');
	$w->put('S', '');
	is($w->wait_for('Z'), 'I', "$name: ROLLBACK");
}
{
	my $name = 'pipeline without a block, paused before Sync';
	$id = ++$next;
	my $w = MtmWire->new($c->uri(1));
	$w->execute("UPDATE t SET v = 1000 WHERE id = $id");
	$w->put('H', '');
	$w->wait_for('C');
	ok(remote_update($id), "$name: the applier goes on");
	is(join(' ', $w->error), '40001 FATAL', "$name: terminated");
}
{
	my $name = 'COPY from a silent client';
	$id = ++$next;
	my $w = MtmWire->new($c->uri(1));
	$w->put('Q', "BEGIN; UPDATE t SET v = 1000 WHERE id = $id; COPY t FROM STDIN\0");
	$w->wait_for('G');
	ok(remote_update($id), "$name: the applier goes on");
	is(join(' ', $w->error), '40001 FATAL', "$name: terminated");
}

# --- a mark does not outlive its transaction ---

{
	# Backends come and go, and with them the numbers that the marks name
	my $name = 'after many aborts';
	for (1 .. 10)
	{
		my @s = map { victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = 6$_") } 0 .. 5;
		$c->query(2, 'UPDATE t SET v = 1 WHERE id BETWEEN 60 AND 65');
		$c->sync;
		$_->query('ROLLBACK') for @s;
	}
	my @s = map { $c->session(1) } 0 .. 7;
	$s[$_]->send("DO \$\$ BEGIN FOR i IN 1..1500 LOOP UPDATE t SET v = v + 1 WHERE id = 7$_; COMMIT; END LOOP; END \$\$")
		for 0 .. 7;
	is(($_->receive)[1], '', "$name: nobody is aborted for nothing") for @s;
}

# --- the message does not depend on what the server logs ---

{
	my $name = 'log_min_messages = panic';
	$id = ++$next;
	$c->query(1, "ALTER SYSTEM SET log_min_messages = 'panic'");
	$c->query(1, 'SELECT pg_reload_conf()');
	poll_until(sub { $c->query(1, 'SHOW log_min_messages') eq 'panic' });
	my $s = victim('BEGIN', "UPDATE t SET v = 1000 WHERE id = $id");
	ok(remote_update($id), "$name: the applier goes on");
	is($s->state('SELECT 1'), '40001', "$name: next statement");
	is($s->state('ROLLBACK'), '', "$name: ROLLBACK");
	$c->query(1, 'ALTER SYSTEM RESET log_min_messages');
	$c->query(1, 'SELECT pg_reload_conf()');
}

$c->is_identical('after all');
is($c->status_of($_), 'online', "node $_ is online") for $c->nodes;

done_testing();
