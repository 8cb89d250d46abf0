# PREPARE TRANSACTION, COMMIT PREPARED, ROLLBACK PREPARED: on every node, with the
# locks, through crashes; of two that end it one does, and the other is told so.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(override => ['share_unlogged_tables=off'], nodes => 3, set => [ 'max_prepared_transactions=5', 'multimaster.heartbeat_recv_timeout=5s',
	'multimaster.max_online_lag=-1' ]);
$c->script(1, <<'SQL');
CREATE TABLE t (id int PRIMARY KEY, v int);
INSERT INTO t SELECT g, 0 FROM generate_series(1, 100) g;
CREATE TABLE child (id int PRIMARY KEY, t int REFERENCES t);
CREATE TABLE loose (a int UNIQUE);
INSERT INTO loose VALUES (1);
CREATE TABLE loose_child (a int REFERENCES loose (a));
CREATE UNLOGGED TABLE u (a int);
CREATE FUNCTION what_is_locked(VARIADIC statements text[]) RETURNS int[] LANGUAGE plpgsql SET lock_timeout = '100ms' AS $$
DECLARE
	locked int[] := '{}';
BEGIN
	FOR i IN 1 .. array_length(statements, 1) LOOP
		BEGIN
			EXECUTE statements[i];
		EXCEPTION WHEN lock_not_available THEN
			locked := locked || i;
		END;
	END LOOP;
	RETURN locked;
END
$$;
CREATE ROLE other LOGIN;
GRANT ALL ON t TO other;
SQL
$c->sync;

{
	my $exclusive = $c->session(1);
	$exclusive->query('BEGIN; CREATE OPERATOR === (FUNCTION = int4eq, LEFTARG = int, RIGHTARG = int)');
	$c->query(2, $_) for "BEGIN; UPDATE t SET v = 0 WHERE id = 1; PREPARE TRANSACTION 'between'", "ROLLBACK PREPARED 'between'";
	$exclusive->state('COMMIT');
	like($exclusive->{answer}, qr/40001: .*DDL conflicts with the DDL or the prepared transaction/s, 'exclusive DDL is told why it has failed');
	$exclusive->close;
	$c->sync;
}

my $PREPARED = 'SELECT coalesce(string_agg(gid || \' \' || owner || \' \' || database, \',\' ORDER BY gid), \'none\') FROM pg_prepared_xacts';
my $owner = $c->query(1, 'SELECT current_user');

sub prepared_is
{
	my ($expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return $c->everywhere_is($PREPARED, $expected, $name);
}

# All or nothing, and the SQLSTATE
sub fails
{
	my ($node, $sql, $pattern, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($rows, $error) = $c->try($node, $sql);
	return like($error, $pattern, $name);
}

sub prepare { my ($node, $gid, $sql) = @_; return $c->script($node, "BEGIN; $sql; PREPARE TRANSACTION '$gid';"); }

# --- what it is for ------------------------------------------------------

prepare(1, 'p1', 'INSERT INTO t VALUES (101, 1); UPDATE t SET v = 1 WHERE id = 1; INSERT INTO u VALUES (1)');
prepared_is("p1 $owner mydb", 'prepared on every node');
$c->everywhere_is('SELECT count(*), sum(v) FROM t', '100|0', 'and visible on none');
$c->query(2, "COMMIT PREPARED 'p1'");
prepared_is('none', 'committed by another node');
$c->everywhere_is('SELECT count(*), sum(v) FROM t', '101|2', 'and visible on every node');
is($c->query(1, 'SELECT count(*) FROM u'), '1', 'with what is of the origin only');

prepare(2, 'p2', 'DELETE FROM t WHERE id = 101');
$c->query(3, "ROLLBACK PREPARED 'p2'");
prepared_is('none', 'rolled back by another node');
$c->everywhere_is('SELECT count(*) FROM t', '101', 'nothing has changed');

prepare(1, 'empty', 'SELECT 1');
prepared_is("empty $owner mydb", 'a transaction that has changed nothing');
fails(3, "ROLLBACK PREPARED 'nobody'", qr/^42704: prepared transaction with identifier "nobody" does not exist/, 'unknown identifier');
fails(3, "BEGIN; PREPARE TRANSACTION 'empty'", qr/^42710: transaction identifier "empty" is already in use/, 'an identifier of another node');
fails(1, "BEGIN; SELECT FROM t; COMMIT PREPARED 'empty'", qr/^25001: COMMIT PREPARED cannot run inside a transaction block/, 'in a transaction block');
$c->query(1, "COMMIT PREPARED 'empty'");

prepare(3, 'parts', <<'SQL');
INSERT INTO t VALUES (201, 1); SAVEPOINT a; INSERT INTO t VALUES (202, 1); ROLLBACK TO a;
SAVEPOINT b; INSERT INTO t VALUES (203, 1); RELEASE b;
CREATE TABLE made (id serial PRIMARY KEY, x text); INSERT INTO made (x) VALUES ('x'); CREATE INDEX ON made (x)
SQL
$c->query(1, "COMMIT PREPARED 'parts'");
$c->everywhere_is('SELECT string_agg(id::text, \',\' ORDER BY id), (SELECT count(*) FROM made WHERE id = 1) FROM t WHERE id > 200', '201,203|1',
	'savepoints, definitions and sequences');
$c->query(2, "INSERT INTO made (x) VALUES ('y')");

prepare(2, 'large', 'INSERT INTO t SELECT g, 0 FROM generate_series(1001, 21000) g');
$c->query(1, "COMMIT PREPARED 'large'");
$c->everywhere_is('SELECT count(*) FROM t WHERE id > 1000', '20000', 'a transaction of many log entries');
$c->query(2, 'DELETE FROM t WHERE id > 1000');

# --- whose it is ---------------------------------------------------------

prepare(1, 'his', 'SET ROLE other; UPDATE t SET v = 5 WHERE id = 5');
prepared_is('his other mydb', 'its owner is the same everywhere');
prepare(1, 'mine', 'UPDATE t SET v = 6 WHERE id = 6');
fails(2, "SET ROLE other; ROLLBACK PREPARED 'mine'", qr/^25001/, 'psql -c is one transaction');
{
	my $s = $c->session(2);
	$s->query('SET ROLE other');
	is($s->state("ROLLBACK PREPARED 'mine'"), '42501', q{somebody else's});
	is($s->state("ROLLBACK PREPARED 'his'"), '', 'his own, on another node');
	$s->close;
}
$c->query(3, "ROLLBACK PREPARED 'mine'");

# --- its locks -----------------------------------------------------------

prepare(1, 'locks', <<'SQL');
UPDATE t SET v = 1 WHERE id = 10; SELECT FROM t WHERE id = 11 FOR SHARE; INSERT INTO child VALUES (1, 12);
SELECT count(*) FROM made
SQL
$c->sync;
for my $node ($c->nodes)
{
	$c->sync;
	# a changed row, a locked one, the parent of a new one; a table that was read, one with a new row
	my $locked = $c->query($node, <<'SQL');
SELECT what_is_locked('UPDATE t SET v = 2 WHERE id = 10', 'UPDATE t SET v = 2 WHERE id = 11', 'DELETE FROM t WHERE id = 12',
	'ALTER TABLE made ADD COLUMN y int', 'TRUNCATE child', 'SELECT FROM t WHERE id = 13 FOR UPDATE')
SQL
	is($locked, '{1,2,3,4,5}', "node $node: what is locked");
	$c->query($node, "UPDATE t SET v = v + 1 WHERE id = 12; INSERT INTO child VALUES (10 + $node, 12); INSERT INTO made (x) VALUES ('z'); SELECT FROM t WHERE id = 11 FOR SHARE");
}
$c->everywhere_is('SELECT v, (SELECT count(*) FROM child) FROM t WHERE id = 12', '3|3', 'what does not conflict goes on');
$c->query(3, "COMMIT PREPARED 'locks'");
$c->query(2, 'UPDATE t SET v = v + 1 WHERE id IN (10, 11)');
$c->everywhere_is('SELECT sum(v) FROM t WHERE id IN (10, 11)', '3', 'its locks are gone with it');

{
	# a transaction that is under way elsewhere, and one that waits
	my ($s, $waiter) = ($c->relaxed_session(2), $c->session(3));
	$s->query('BEGIN');
	$s->query('UPDATE t SET v = 2 WHERE id = 20');
	prepare(1, 'wins', 'UPDATE t SET v = 1 WHERE id = 20');
	is($s->state('COMMIT'), '40001', 'who holds what it has changed is aborted');
	$c->sync;
	$waiter->send('UPDATE t SET v = v + 10 WHERE id = 20 RETURNING v');
	ok(poll_until(sub { $c->query(3, "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'UPDATE%'") eq '1' }),
		'who comes later waits');
	$c->query(1, "COMMIT PREPARED 'wins'");
	my ($rows, $error) = $waiter->receive;
	is($error // '', '', 'and goes on');
	$c->everywhere_is('SELECT v FROM t WHERE id = 20', '11', 'with what was committed');
	$_->close for $s, $waiter;
}

# --- refused, as in PostgreSQL -------------------------------------------

fails(1, "BEGIN; CREATE TEMP TABLE x (a int); PREPARE TRANSACTION 'x'", qr/^0A000: .*temporary objects/, 'temporary objects');
fails(1, "BEGIN; NOTIFY x; PREPARE TRANSACTION 'x'", qr/^0A000: .*LISTEN, UNLISTEN, or NOTIFY/, 'NOTIFY');
fails(2, "BEGIN; SELECT pg_notify('x', ''); PREPARE TRANSACTION 'x'", qr/^0A000: .*LISTEN, UNLISTEN, or NOTIFY/, 'pg_notify()');
fails(3, "BEGIN; LISTEN x; PREPARE TRANSACTION 'x'", qr/^0A000: .*LISTEN, UNLISTEN, or NOTIFY/, 'LISTEN');
fails(3, "BEGIN; SELECT pg_export_snapshot(); PREPARE TRANSACTION 'x'", qr/^0A000: .*exported snapshots/, 'an exported snapshot');
fails(1, "BEGIN; PREPARE TRANSACTION '" . 'x' x 200 . q{'}, qr/^22023: .*too long/, 'an identifier that is too long');
fails(1, "BEGIN; PREPARE TRANSACTION 'multimaster:x'", qr/^42939: .*reserved/, 'a reserved identifier');
fails(1, "BEGIN; INSERT INTO loose_child VALUES (1); PREPARE TRANSACTION 'x'", qr/^0A000: .*locked rows of table "loose"/, 'locked rows without a key');
$c->query(2, "BEGIN; SAVEPOINT s; NOTIFY x; ROLLBACK TO s; PREPARE TRANSACTION 'no news'");
prepared_is("no news $owner mydb", 'a NOTIFY that was rolled back does not count');
$c->query(2, "ROLLBACK PREPARED 'no news'");

prepare($_ % 3 + 1, "many $_", 'SELECT 1') for 1 .. 5;
fails(2, "BEGIN; PREPARE TRANSACTION 'many 6'", qr/^53200: maximum number of prepared transactions reached.*HINT/s, 'too many of them');
$c->query(1, "COMMIT PREPARED 'many $_'") for 1 .. 5;

# --- two at once ---------------------------------------------------------

# Runs a statement on two nodes at the same time, and returns the SQLSTATEs
sub race
{
	my ($first, $first_sql, $second, $second_sql) = @_;
	my @s = map { $c->session($_) } $first, $second;
	$s[0]->send($first_sql);
	$s[1]->send($second_sql);
	my @states = map { $_->received_state } @s;
	$_->close for @s;
	return @states;
}
for my $round (1 .. 3)
{
	# the last one within one node
	my ($first, $second) = ($round, $round < 3 ? $round + 1 : $round);
	prepare($round, 'raced', "UPDATE t SET v = 1000 + $round WHERE id = 30");
	$c->sync;
	my ($commit, $rollback) = race($first, "COMMIT PREPARED 'raced'", $second, "ROLLBACK PREPARED 'raced'");
	is(join(' ', sort map { $_ eq '' ? 'done' : $_ } $commit, $rollback), '42704 done', "round $round: one of two ends it");
	is($c->query($first, 'SELECT v FROM t WHERE id = 30') eq 1000 + $round, $commit eq '', 'as it was told');

	my @made = race($first, "BEGIN; UPDATE t SET v = 0 WHERE id = 31; PREPARE TRANSACTION 'raced'",
		$second, "BEGIN; UPDATE t SET v = 0 WHERE id = 32; PREPARE TRANSACTION 'raced'");
	is(join(' ', sort map { $_ eq '' ? 'done' : $_ } @made), '42710 done', "round $round: one of two is prepared under a name");
	prepared_is("raced $owner mydb", 'once');
	$c->query($second, "COMMIT PREPARED 'raced'");
}

# --- PREPARE waits for a standby, or for a node --------------------------

for my $case ([ 'standby', 'SET synchronous_commit = on' ], [ 'node', "SET multimaster.commit_wait = 'all'" ])
{
	my ($what, $setting) = @$case;
	my ($s, $ender) = map { $c->session(1) } 1, 2;
	my $probe = $c->session(1);
	my $applier = $c->query(3, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'multimaster applier'");
	$_->query("SET synchronous_commit = local") for $s, $ender;
	$s->query($_) for $setting, 'BEGIN', 'UPDATE t SET v = 90 WHERE id = 90';
	if ($what eq 'standby')
	{
		$c->query(1, "ALTER SYSTEM SET synchronous_standby_names = 'nobody'");
		$c->query(1, 'SELECT pg_reload_conf()');
		ok(poll_until(sub { $s->query('SHOW synchronous_standby_names') eq 'nobody' }), 'a standby that is not there');
		# the checkpointer tells all others of the setting
		$probe->query('SET synchronous_commit = on');
		ok(poll_until(sub {
			$probe->send(q{SELECT pg_logical_emit_message(true, 'probe', '')});
			return 1 if $probe->is_busy(0.5);
			$probe->receive;
			return 0;
		}), 'commits wait for it');
	}
	else
	{
		kill 'STOP', $applier;
	}
	$s->send("PREPARE TRANSACTION 'waits'");
	ok(poll_until(sub { $c->query(1, $PREPARED) =~ /waits/ }), "$what: prepared");
	ok($s->is_busy, "$what: its session waits");
	is($ender->state("ROLLBACK PREPARED 'waits'"), '', "$what: another one can end it meanwhile");
	ok($s->is_busy, "$what: its session still waits");
	if ($what eq 'standby')
	{
		$c->query(1, 'ALTER SYSTEM RESET synchronous_standby_names');
		$c->query(1, 'SELECT pg_reload_conf()');
	}
	else
	{
		kill 'CONT', $applier;
	}
	is($s->received_state, '', "$what: until it is there");
	$probe->receive if $what eq 'standby';
	prepared_is('none', "$what: rolled back everywhere");
	$_->close for $s, $ender, $probe;
}

# --- the identifier is in use in another database of one server -----------

{
	my $s = $c->in_local_database(2, 'own')->session(2);
	$s->query('BEGIN');
	is($s->state("PREPARE TRANSACTION 'taken'"), '', 'another database is not of the cluster');
	prepare(1, 'taken', 'UPDATE t SET v = 7 WHERE id = 40');
	$c->sync;
	is($c->query(2, $PREPARED), "multimaster:taken $owner mydb,taken $owner own", 'it has another name there');
	$c->query(2, "COMMIT PREPARED 'taken'");
	$c->everywhere_is('SELECT v FROM t WHERE id = 40', '7', 'but is known by its own');
	prepare(3, 'taken', 'UPDATE t SET v = 8 WHERE id = 40');
	$c->sync;
	$c->query(2, "COMMIT PREPARED 'multimaster:taken'");
	$c->everywhere_is('SELECT v FROM t WHERE id = 40', '8', 'and by that');
	is($s->state("ROLLBACK PREPARED 'taken'"), '', 'the other one is still there');

	# other databases take the room while a PREPARE is on its way
	my $late = $c->session(2);
	$late->query($_) for 'BEGIN', 'UPDATE t SET v = 9 WHERE id = 40';
	$c->kill($_, 'STOP') for 1, 3;
	$late->send("PREPARE TRANSACTION 'late'");
	ok(poll_until(sub {
		($c->try_anyway(2, "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'PREPARE%late%' AND pid <> pg_backend_pid() AND wait_event_type = 'Extension'"))[0] eq '1'
	}), 'a PREPARE waits for the others');
	for my $n (1 .. 5)
	{
		$s->query('BEGIN');
		is($s->state("PREPARE TRANSACTION 'room $n'"), '', "room $n");
	}
	$c->kill($_, 'CONT') for 1, 3;
	my ($rows, $error) = $late->receive;
	like($error, qr/^08007: transaction "late" is prepared in the cluster although PREPARE TRANSACTION failed on this node/,
		'a PREPARE that fails when the log has it says so');
	ok(poll_until(sub { $c->query(1, $PREPARED) =~ /^late/ }), 'others have prepared it');
	$s->query("ROLLBACK PREPARED 'room $_'") for 1 .. 5;
	prepared_is("late $owner mydb", 'and it as well, when there is room');
	$c->query(2, "COMMIT PREPARED 'late'");
	$c->everywhere_is('SELECT v FROM t WHERE id = 40', '9', 'so that it can be committed');
	$_->close for $s, $late;
}

# --- crashes -------------------------------------------------------------

prepare(1, 'crash 1', 'UPDATE t SET v = 50 WHERE id = 50; INSERT INTO child VALUES (50, 50)');
prepare(2, 'crash 2', 'UPDATE t SET v = 51 WHERE id = 51');
# (recovery needs room for all that it finds in the WAL)
$c->query(1, 'ALTER SYSTEM SET max_prepared_transactions = 2');
$c->sync;
$c->query(1, 'CHECKPOINT');
$c->kill(1);
ok(poll_until(sub { ($c->try(2, 'SELECT 1'))[1] eq '' && ($c->try(2, 'UPDATE t SET v = 52 WHERE id = 52'))[1] eq '' }), 'the others go on');
$c->query(3, "COMMIT PREPARED 'crash 1'");
prepare(3, 'crash 3', 'UPDATE t SET v = 53 WHERE id = 53');
$c->start(1);
ok($c->wait_online, 'the node comes back');
prepared_is("crash 2 $owner mydb,crash 3 $owner mydb", 'with what was prepared before and meanwhile');
fails(1, "SET lock_timeout = '100ms'; UPDATE t SET v = 0 WHERE id = 51", qr/^55P03/, 'its locks are back');
# what node 1 has room for comes with its status: node 3 has a new one when it tells of what came after the crash
my $seen = $c->query(3, 'SELECT mtm.applied_index()');
ok(poll_until(sub { $c->query(3, "SELECT applied_index >= $seen FROM mtm.stat_peers WHERE id = 1") eq 't' }),
	'node 3 has heard of the node that came back');
fails(3, "BEGIN; PREPARE TRANSACTION 'one more'", qr/^53200: maximum number .*currently 2/s, 'the node with the least room counts');
$c->query(1, 'ALTER SYSTEM RESET max_prepared_transactions');
$c->query(1, "COMMIT PREPARED 'crash 2'");
$c->everywhere_is('SELECT string_agg(v::text, \',\' ORDER BY id) FROM t WHERE id BETWEEN 50 AND 53', '50,51,52,0', 'what was committed is there');

$c->kill($_) for $c->nodes;
$c->start;
ok($c->wait_online, 'after all have crashed');
prepared_is("crash 3 $owner mydb", 'it is still prepared');
fails(2, "SET lock_timeout = '100ms'; UPDATE t SET v = 0 WHERE id = 53", qr/^55P03/, 'with its locks');
$c->query(2, "COMMIT PREPARED 'crash 3'");
$c->everywhere_is('SELECT v FROM t WHERE id = 53', '53', 'and can be committed');

# --- cut off -------------------------------------------------------------

prepare(1, 'cut', 'UPDATE t SET v = 60 WHERE id = 60');
$c->sync;
$c->kill($_) for 2, 3;
ok(poll_until(sub { $c->status_of(1) eq 'isolated' }), 'a node without a majority');
for my $sql ("COMMIT PREPARED 'cut'", "ROLLBACK PREPARED 'cut'", "BEGIN; PREPARE TRANSACTION 'no'")
{
	like(($c->try_anyway(1, $sql))[1], qr/^57P03/, "$sql: refused");
}
is(($c->try_anyway(1, $PREPARED))[0], "cut $owner mydb", 'nothing has changed');
$c->start($_) for 2, 3;
ok($c->wait_online, 'with a majority again');
$c->query(1, "COMMIT PREPARED 'cut'");
$c->everywhere_is('SELECT v FROM t WHERE id = 60', '60', 'it can be committed');

# --- a load --------------------------------------------------------------

$c->query(1, 'UPDATE t SET v = 0; CREATE TABLE transfer (node int, n int, source int, target int)');
$c->sync;
my $file = "$c->{dir}.pgbench";
open my $f, '>', $file or die "$file: $!";

# The counter advances last, because pgbench does not restore variables when it retries.
print $f <<'SQL';
\set a random(1, 40)
\set b random(1, 40)
BEGIN;
UPDATE t SET v = v - 1 WHERE id = :a;
UPDATE t SET v = v + 1 WHERE id = :b;
INSERT INTO child VALUES (1000 + :node * 1000000 + :client_id * 100000 + nextval('made_id_seq'), :a);
INSERT INTO transfer VALUES (:node, :n, :a, :b);
PREPARE TRANSACTION 'load :node :client_id';
\if :n % 3
COMMIT PREPARED 'load :node :client_id';
\else
ROLLBACK PREPARED 'load :node :client_id';
\endif
\set n :n + 1
SQL
close $f;
my @loads = map {
	my $node = $_;
	open my $out, '-|', "pgbench -n -f $file -D node=$node -D n=1 -c 1 -t 100 --max-tries=1000 '" . $c->uri($node) . "' 2>$file.$node"
		or die "pgbench: $!";
	$out
} $c->nodes;
my %committed;
for my $node ($c->nodes)
{
	my $out = $loads[ $node - 1 ];
	my $text = do { local $/; <$out> };
	close $out;
	my $done = $text =~ /number of transactions actually processed: (\d+)/ ? $1 : 0;
	is($?, 0, "two-phase load on node $node: $done transactions") or diag(qx(head -20 $file.$node));
	cmp_ok($done, '>=', 3, 'some of which were rolled back');
	$committed{$node} = join ',', grep { $_ % 3 } 1 .. $done;
	unlink "$file.$node";
}
unlink $file;
prepared_is('none', 'nothing is left over');
$c->everywhere_is("SELECT string_agg(n::text, ',' ORDER BY n) FROM transfer WHERE node = $_", $committed{$_},
	"exactly the transactions that node $_ has acknowledged") for $c->nodes;
$c->everywhere_is('SELECT count(*) FROM t WHERE v <> (SELECT coalesce(sum((target = id)::int - (source = id)::int), 0) FROM transfer)', '0',
	'each balance is the sum of its transfers');
$c->is_identical('at the end');

done_testing();
