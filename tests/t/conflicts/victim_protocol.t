# Wherever in the protocol the applier's abort meets a transaction, its client
# sees what a serialization failure on one server looks like: a statement fails when it is
# run and not when it is prepared, a failed COMMIT ends the block, and ROLLBACK works.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmWire;
use Test::More;
use Time::HiRes ();

# Without fences around rows: who has lost before is to lose again
my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3, set => [ 'multimaster.row_fence_timeout=0', 'log_min_error_statement=panic',
	'multimaster.max_online_lag=-1' ]);
my ($here, $there) = map { $c->session($_) } 1, 2;
local $SIG{PIPE} = 'IGNORE';

$there->query($_) for 'CREATE TABLE t (id int PRIMARY KEY, v int)', 'INSERT INTO t SELECT g, 0 FROM generate_series(1, 500) g',
	'CREATE TABLE other (id int PRIMARY KEY)',
	q{CREATE FUNCTION endless() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN LOOP END LOOP; END'},
	q{CREATE FUNCTION endless_check() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN LOOP END LOOP; END'},
	'CREATE TABLE checked (id int PRIMARY KEY)',
	'CREATE CONSTRAINT TRIGGER late AFTER INSERT ON checked INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION endless_check()';
$c->sync;

my $id = 0;

# Runs the statements, then changes a row of its own
sub victim
{
	my (@statements) = @_;
	my $w = MtmWire->new($c->uri(1));
	$id++;
	$w->query($_) =~ /(?<!\d{5} )[IT]$/ or die "$_ has failed\n" for @statements, "UPDATE t SET v = 1000 WHERE id = $id";
	return $w;
}

sub wait_until
{
	my ($query) = @_;
	poll_until(sub { $here->query("SELECT EXISTS ($query)") eq 't' }) or die "never: $query\n";
	return;
}

sub activity { my ($w, $condition) = @_; return "SELECT FROM pg_stat_activity WHERE pid = $w->{pid} AND $condition"; }
sub change_there { return $there->query("UPDATE t SET v = -1 WHERE id = $id"); }

sub lose
{
	change_there();
	return wait_until("SELECT FROM t WHERE id = $id AND v = -1");
}

# The victim is stopped; it gets the applier's signals when it goes on
sub lose_while_stopped
{
	my ($w) = @_;
	change_there();
	wait_until("SELECT FROM pg_locks WHERE NOT granted AND $w->{pid} = ANY (pg_blocking_pids(pid))");
	return;
}

# --- the abort comes between the reading of a statement and its run ---

# Empty statements make that moment long.  But not too long: a victim that does not react
# for two seconds is ended (replication/changes/clear.c, TERMINATE_SIGNALS).
my $empty_statements = do {
	my ($seconds, $sample) = (0.25, 1_000_000);
	my $w = MtmWire->new($c->uri(1));
	my $began = Time::HiRes::time;
	$w->query(';' x $sample);
	';' x ($sample * $seconds / (Time::HiRes::time - $began));
};

# A victim is replaced if it was through before it could be stopped, or if a busy machine keeps it in the parser for too long
sub lose_in_parser
{
	my ($send, $sql, @statements) = @_;
	for (1 .. 10)
	{
		my $w = victim(@statements);
		my $is_active = 'SELECT EXISTS (' . activity($w, q{state = 'active' AND backend_xid IS NOT NULL}) . ')';
		$send->($w, $sql . $empty_statements);
		next unless happens_within(5, sub { $here->query($is_active) eq 't' });
		kill 'STOP', $w->{pid};
		my $caught = $here->query($is_active) eq 't';
		my $deadline = Time::HiRes::time + 1.5;
		lose_while_stopped($w) if $caught;
		kill 'CONT', $w->{pid};
		next unless $caught;
		my $is_parsing = 'SELECT EXISTS (' . activity($w, q{state = 'active' AND backend_xid IS NOT NULL AND wait_event IS NULL}) . ')';
		happens_within($deadline - Time::HiRes::time, sub { $here->query($is_parsing) eq 'f' });
		return $w if Time::HiRes::time < $deadline;
	}
	die "$sql was never met in the parser\n";
}

my %send = (
	simple => sub { my ($w, $sql) = @_; $w->put('Q', "$sql\0") },
	extended => sub { my ($w, $sql) = @_; $w->execute($sql); $w->put('S', '') });
for my $protocol (sort keys %send)
{
	for ([ 'COMMIT', '40001 I' ], [ 'ROLLBACK', 'I' ], [ 'ROLLBACK AND CHAIN', 'T' ], [ 'SELECT pg_sleep(3600)', '40001 E' ])
	{
		my ($sql, $expected) = @$_;
		is(lose_in_parser($send{$protocol}, $sql, 'BEGIN')->answer, $expected, "$protocol protocol, just before $sql");
	}
}
is(lose_in_parser($send{simple}, 'COMMIT', 'BEGIN', 'SAVEPOINT a')->answer, '40001 I', 'just before COMMIT, under a savepoint');
{
	my $w = lose_in_parser(sub { $_[0]->put_parse($_[1]); $_[0]->put('S', '') }, 'SELECT v FROM t', 'BEGIN');
	is($w->answer, 'T', 'while a statement is prepared: that succeeds');
	$w->put_bind;
	$w->put_execute;
	is($w->sync, '40001 E', 'and its run fails');
}

# --- between Bind and Execute ---

for ([ 'COMMIT', '40001 I' ], [ 'ROLLBACK', 'I' ], [ 'SELECT 1', '40001 E' ])
{
	my ($sql, $expected) = @$_;
	my $w = victim('BEGIN');
	$w->put_parse($sql);
	$w->put_bind;
	$w->put('H', '');
	$w->wait_for('2');
	wait_until(activity($w, q{wait_event = 'ClientRead'}));
	kill 'STOP', $w->{pid};
	lose_while_stopped($w);
	$w->put_execute;
	kill 'CONT', $w->{pid};
	is($w->sync, $expected, "between Bind and Execute of $sql");
}
{
	my $w = victim('BEGIN');
	$w->put_parse('COMMIT');
	$w->put_bind;
	$w->put('H', '');
	$w->wait_for('2');
	lose();
	$w->put_execute;
	is($w->sync, '40001 E', 'a client that pauses there is not waited for');
	is($w->query('ROLLBACK'), 'I', 'and can end its block');
}

# --- what takes long outside of a statement's run is cancelled all the same ---

{
	my $w = victim('BEGIN');
	$w->put('Q', "SELECT endless()\0");
	wait_until(activity($w, q{state = 'active' AND backend_xmin IS NOT NULL}));
	lose();
	is($w->answer, '40001 E', 'in the planner');

	$w = victim('BEGIN', 'INSERT INTO checked VALUES (1)');
	$w->put('Q', "COMMIT\0");
	wait_until(activity($w, q{state = 'active' AND backend_xmin IS NOT NULL}));
	lose();
	is($w->answer, '40001 I', 'in a deferred trigger');

	my $holder = $c->session(1);
	$holder->query('BEGIN; LOCK other');
	$w = victim('BEGIN');
	$w->put_parse('TABLE other');
	wait_until(activity($w, q{wait_event_type = 'Lock'}));
	lose();
	is($w->sync, '40001 E', 'waiting for a table while a statement is prepared');
	$holder->query('ROLLBACK');
}

# --- the abort has come while the session was idle ---

for my $level ('warning', 'panic')
{
	my $name = "log_min_messages = $level";
	my $aborts = $here->query('SELECT aborts_applier FROM mtm.stat_node');
	my $w = victim("SET log_min_messages = $level", 'BEGIN');
	lose();
	$w->put_parse("INSERT INTO other VALUES ($id) RETURNING id", 'kept');
	$w->put('D', "Skept\0");
	is($w->sync, 'T', "$name: a statement is prepared and described");
	$there->query('BEGIN; SET LOCAL multimaster.ddl_precedence = on; TRUNCATE other; COMMIT');
	$c->sync;
	$w->put_bind('kept');
	$w->put_execute;
	is($w->sync, '40001 E', "$name: its lock holds nobody up, and its run fails");
	is($w->query('SELECT 1'), '40001 E', "$name: as does the next one");
	is($w->query('ROLLBACK'), 'I', "$name: ROLLBACK");
	$w->put_bind('kept');
	$w->put_execute;
	is($w->sync, "$id I", "$name: the repetition has the statement");
	is($w->query('SHOW log_min_messages'), "$level I", "$name: the setting is as it was");
	is($here->query('SELECT aborts_applier FROM mtm.stat_node') - $aborts, 1, "$name: one abort is counted");
	$c->sync;
}

for ([ 'SELECT 1', 'E' ], [ 'SHOW work_mem', 'E' ], [ 'BEGIN', 'E' ], [ 'SAVEPOINT b', 'E' ], [ 'RELEASE a', 'E' ], [ 'ROLLBACK TO a', 'E' ],
	[ 'COPY other FROM STDIN', 'E' ], [ 'SELECT endless()', 'E' ], [ 'INSERT INTO other VALUES (0); COMMIT', 'E' ],
	[ 'COMMIT', 'I' ], [ 'COMMIT AND CHAIN', 'I' ], [ "PREPARE TRANSACTION 'p'", 'I' ])
{
	my ($sql, $status) = @$_;
	my $w = victim('BEGIN', 'SAVEPOINT a');
	lose();
	is($w->query($sql), "40001 $status", "nothing runs any more: $sql");
}
{
	my $w = victim('BEGIN');
	lose();
	$w->put('F', pack('Nnnn', $here->query(q{SELECT 'pg_backend_pid'::regproc::oid}), 0, 0, 0));
	is($w->answer, '40001 E', 'nor a call by the fast path');
}
{
	my $w = victim('SET multimaster.read_consistency = strong', 'BEGIN ISOLATION LEVEL REPEATABLE READ');
	lose();
	wait_until(activity($w, q{state = 'idle in transaction (aborted)' AND xact_start IS NULL}));
	is($w->query('COPY t TO STDOUT'), '40001 E', 'nor a strong read');
}

# The statement would be kept with another meaning than it had in the transaction
for my $sql (q{SET LOCAL timezone = 'Asia/Tokyo'}, q{SELECT set_config('timezone', 'Asia/Tokyo', true)}, 'CREATE TEMP TABLE other (id text)')
{
	my $w = victim('BEGIN', $sql);
	lose();
	is($w->sync, 'T', "after $sql the block has not failed before its error");
	$w->put_parse(q{SELECT timestamptz '2000-01-01' FROM other});
	is($w->sync, '40001 E', 'but nothing is prepared');
}
for ([ 'TABLE gone', '40001 E' ], [ 'COMMIT', '40001 I' ], [ 'ROLLBACK', 'I' ])
{
	my ($sql, $expected) = @$_;
	my $w = victim('BEGIN', 'CREATE TEMP TABLE gone (a int)');
	lose();
	$w->execute($sql);
	is($w->sync, $expected, "its table has gone with it: $sql");
}

for my $sql ('SELECT 1', 'SET LOCAL work_mem = 999')
{
	my $w = victim('BEGIN ISOLATION LEVEL REPEATABLE READ', $sql);
	lose();
	is($w->query('ROLLBACK AND CHAIN'), 'T', "ROLLBACK AND CHAIN after $sql");
	is($w->query('SHOW transaction_isolation'), 'repeatable read T', 'keeps the level of isolation');
}

# From PostgreSQL 18 on, the second statement makes it an implicit block
for my $statements (1, 2)
{
	my $w = MtmWire->new($c->uri(1));
	$id++;
	$w->execute("UPDATE t SET v = 1000 WHERE id = $id") for 1 .. $statements;
	$w->put('H', '');
	$w->wait_for('C') for 1 .. $statements;
	lose();
	is($w->sync, '40001 lost', "a pipeline of $statements without BEGIN does not end as if it had committed");
}

$c->everywhere_is('SELECT count(*) FROM other WHERE id = 0', '0', 'nothing was written after an abort');
$c->is_identical('after all');

done_testing();
