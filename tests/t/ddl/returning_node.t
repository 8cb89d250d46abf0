# A node that was away replays concurrent statements beside the transactions that were prepared across them.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $how = delete $ENV{MTM_TEST_AWAY} || 'down';
my $c = MtmCluster->new(override => ['advisory_locks=node'], set => [ 'max_prepared_transactions=10', 'autovacuum=off',
	'min_parallel_table_scan_size=0', 'multimaster.max_apply_delay=100ms', 'multimaster.heartbeat_recv_timeout=4s' ]);
my ($ddl, $holder) = map { $c->session(1) } 1, 2;

sub await
{
	my ($node, $condition) = @_;
	poll_until(sub { ($c->try_anyway($node, "SELECT $condition"))[0] eq 't' }) or timed_out("node $node: $condition");
	return;
}

sub is_valid { my ($index) = @_; return "indisvalid FROM pg_index WHERE indexrelid = '$index'::regclass"; }
sub has_state { my ($index, $state) = @_; return "bool_or(state = '$state') FROM mtm.builds WHERE name ~ '$index'"; }
sub prepare { my ($node, $sql) = @_; return $c->query($node, "BEGIN; $sql; PREPARE TRANSACTION 'across'"); }

# Returns when nodes 1 and 2 have built the index, and the statement waits only for $holder to commit
sub begin_build
{
	my ($index, $statement) = @_;
	$holder->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
	$ddl->send($statement);
	await(1, "phase = 'waiting for old snapshots' FROM pg_stat_progress_create_index");
	await(2, has_state($index, 'built'));
	return;
}

sub cancel_ddl
{
	$holder->query("SELECT pg_cancel_backend($ddl->{backend})");
	$ddl->receive;
	$holder->query('COMMIT');
	return;
}

my %builds = (
	plain => [ 'CREATE INDEX CONCURRENTLY plain_v ON plain (v)', 'COMMIT' ],
	uniq => [ 'CREATE UNIQUE INDEX CONCURRENTLY uniq_v ON uniq (v)', 'COMMIT' ],
	hashed => [ 'CREATE INDEX CONCURRENTLY hashed_v ON hashed USING hash (v)', 'ROLLBACK' ],
	watched => [ 'CREATE INDEX CONCURRENTLY watched_v ON watched (v) WHERE log_locks(v)', 'COMMIT' ],
	again => [ 'REINDEX INDEX CONCURRENTLY again_v', 'COMMIT' ]);
my %rows_after = (COMMIT => '1:1 3:3 4:4 5:5 2:7 8:8', ROLLBACK => '1:1 2:2 3:3 4:4 5:5 6:6');

$c->query(1, join '; ', map { "CREATE TABLE $_ (id int PRIMARY KEY, v int, n int); INSERT INTO $_ SELECT g, g FROM generate_series(1, 6) g" }
	keys %builds, 't');
$c->query(1, q{CREATE EXTENSION amcheck; CREATE TABLE parent (id int PRIMARY KEY) PARTITION BY LIST (id);
	CREATE TABLE part1 PARTITION OF parent FOR VALUES IN (1); CREATE TABLE part2 PARTITION OF parent FOR VALUES IN (2);
	CREATE TABLE part3 PARTITION OF parent FOR VALUES IN (3, 4);
	CREATE FUNCTION gate(v int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
		'BEGIN IF v = 1 THEN PERFORM pg_advisory_xact_lock_shared(2); END IF; RETURN v; END';
	CREATE FUNCTION log_locks(v int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$BEGIN
		RAISE LOG 'has %', ARRAY(SELECT mode || '/' || relname FROM pg_locks JOIN pg_class ON oid = relation
			WHERE pid = pg_backend_pid() AND relname ~ '^watched' AND mode !~ '^(AccessShare|Row)');
		RETURN true; END$$;
	CREATE FUNCTION hold() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); END';
	CREATE EXTENSION btree_gin; CREATE INDEX going ON t USING gin (v)});
$c->query(1, 'INSERT INTO again VALUES (0, 0)');
$ddl->state('CREATE INDEX CONCURRENTLY again_v ON again (v) INCLUDE (id) WHERE 100 / v > 0') eq '22012' or die 'the build has not failed';
$c->query(1, 'DELETE FROM again WHERE id = 0');
$c->sync;

# --- concurrent statements with a transaction prepared across their last step

$c->while_away(3, $how, sub {
	begin_build('canceled', 'CREATE INDEX CONCURRENTLY canceled ON part3 (id)');
	cancel_ddl();
	is($c->query(2, 'SELECT ' . has_state('canceled', 'failed')), 't', 'a cancel ends the row of a node that has built the index');

	for my $table (sort keys %builds)
	{
		my ($statement, $end) = @{ $builds{$table} };
		begin_build("${table}_v", $statement);
		prepare(2, "UPDATE $table SET n = 1 WHERE id = 1; UPDATE $table SET n = 2 WHERE id = 1; UPDATE $table SET v = 7 WHERE id = 2;
			DELETE FROM $table WHERE id = 6; INSERT INTO $table VALUES (7, 8); DELETE FROM $table WHERE id = 7; INSERT INTO $table VALUES (8, 8)");
		$holder->query('COMMIT');
		await(2, is_valid("${table}_v"));
		$c->query(2, "$end PREPARED 'across'");
		is($ddl->received_state, '', $statement);
	}

	$holder->query('BEGIN; TABLE parent');
	$ddl->send('ALTER TABLE parent DETACH PARTITION part1 CONCURRENTLY');
	$c->wait_until_waits($ddl, "wait_event = 'virtualxid'");
	prepare(1, 'INSERT INTO parent VALUES (3)');
	$holder->query('COMMIT');
	is($ddl->received_state, '', 'DETACH CONCURRENTLY');
	$c->query(1, "COMMIT PREPARED 'across'");

	# Here the last step is itself prepared
	$holder->query('BEGIN; TABLE parent');
	$ddl->send('ALTER TABLE parent DETACH PARTITION part2 CONCURRENTLY');
	$c->wait_until_waits($ddl, "wait_event = 'virtualxid'");
	cancel_ddl();
	prepare(1, 'ALTER TABLE parent DETACH PARTITION part2 FINALIZE');
	$c->query(1, $_) for "BEGIN; INSERT INTO parent VALUES (4); PREPARE TRANSACTION 'inner'", "COMMIT PREPARED 'inner'", "COMMIT PREPARED 'across'";

	# The prepared reader keeps the index on nodes 2 and 3.  A prepared DROP must not keep its table locked there.
	$holder->query('SELECT pg_advisory_lock(1)');
	$c->query(1, 'CREATE EVENT TRIGGER hold ON sql_drop EXECUTE FUNCTION hold()');
	$ddl->send('DROP INDEX CONCURRENTLY going');
	$c->wait_until_waits($ddl, "wait_event = 'advisory'");
	$c->sync(1, 2);
	prepare(2, 'TABLE t');
	$c->sync(1, 2);
	$holder->query('SELECT pg_advisory_unlock(1)');
	ok(poll_until(sub { $c->query(1, "SELECT count(*) FROM mtm.waits WHERE pid = $ddl->{backend} AND wait_event = 'MultimasterMaintenance'") }),
		"DROP INDEX CONCURRENTLY waits for a prepared reader, because the index uses an extension's operator class");
	cancel_ddl();
	is($c->query(1, "SELECT to_regclass('going') IS NULL, count(*) FROM pg_prepared_xacts"), 't|1', 'but it has committed, and has not aborted that reader');
	$c->query(1, $_) for 'DROP EVENT TRIGGER hold', "BEGIN; DROP EXTENSION btree_gin; PREPARE TRANSACTION 'inner'", 'UPDATE t SET n = 1',
		"COMMIT PREPARED 'inner'", "COMMIT PREPARED 'across'";
});

for my $node (1, 3)
{
	my %modes = map { $_ => 1 } $c->log($node) =~ m{(\w+Lock/watched\w*)}g;
	is(join(' ', sort keys %modes), 'ShareUpdateExclusiveLock/watched', "the strongest lock of the build on node $node");
}
for my $table (sort keys %builds)
{
	my $lookup = "SELECT string_agg((SELECT id || ':' || v FROM $table WHERE v = g AND 100 / v > 0 AND log_locks(v)), ' ') FROM generate_series(1, 9) g";
	$c->everywhere_is("SET enable_seqscan = off; SET enable_bitmapscan = off; $lookup; SELECT pg_stat_get_xact_numscans('${table}_v'::regclass)",
		"$rows_after{ $builds{$table}[1] }\n9", "${table}_v finds each row once");
	is(($c->try(3, "SELECT bt_index_parent_check('${table}_v', true)"))[1], '', 'and passes amcheck') if $table ne 'hashed';
}
$c->everywhere_is('SELECT sum(id), (SELECT count(*) FROM pg_partition_tree($$parent$$)) FROM parent', '7|2', 'the partitions are detached');
like(($c->try(3, 'INSERT INTO uniq VALUES (9, 8)'))[1], qr/^23505/, 'node 3 enforces the unique index');

# --- a node leaves in the middle of its build, and has a reader whose snapshot is older than the index

my $reader = $c->relaxed_session(3);
$reader->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL enable_seqscan = off; SELECT 1');
$c->query(1, 'DELETE FROM plain WHERE n = 2');
begin_build('half', 'CREATE INDEX CONCURRENTLY half ON plain (n)');
await(3, "phase = 'waiting for old snapshots' FROM pg_stat_progress_create_index");
$reader->query('TABLE plain');
$c->while_away(3, 'paused', sub {
	prepare(2, 'INSERT INTO plain VALUES (9, 9, 2)');
	$holder->query('COMMIT');
	await(2, is_valid('half'));
	$c->query(2, "COMMIT PREPARED 'across'");
	is($ddl->received_state, '', 'the build goes on without that node');
});
await(3, is_valid('half'));
is($reader->query('SELECT id FROM plain WHERE n = 2'), 1, 'its reader survives, and still sees the deleted row');
$reader->query('COMMIT');
$c->everywhere_is("SET enable_seqscan = off; SELECT id FROM plain WHERE n = 2; SELECT pg_stat_get_xact_numscans('half'::regclass) > 0", "9\nt",
	'new readers use the index');
is(($c->try(3, "SELECT bt_index_parent_check('half', true)"))[1], '', 'which passes amcheck');

# --- no duplicate gets into a unique index that becomes valid

my $duplicates = 'SELECT count(*) - count(DISTINCT v) FROM t';
my %writer = map { $_ => $c->relaxed_session($_) } 2, 3;

# Node 3 has not built the index yet, and commits the value that a transaction on node 2 has inserted
$writer{3}->query('SELECT pg_advisory_lock(2)');
begin_build('hidden', 'CREATE UNIQUE INDEX CONCURRENTLY hidden ON t (gate(v))');
$writer{2}->query('BEGIN; INSERT INTO t VALUES (10, 10)');
$writer{3}->query($_) for 'INSERT INTO t VALUES (11, 10)', 'SELECT pg_advisory_unlock(2)';
$holder->query('COMMIT');
await(3, has_state('hidden', 'built'));
ok($ddl->is_busy(1), 'the build waits for the open transaction');
$writer{2}->query('COMMIT');
is($ddl->received_state, '23505', 'and finds the duplicate');
$c->query(1, 'DELETE FROM t WHERE v = 10; DROP INDEX hidden');

# Both nodes have built it, but their appliers do not enforce it yet
begin_build('unenforced', 'CREATE UNIQUE INDEX CONCURRENTLY unenforced ON t (v)');
await(3, has_state('unenforced', 'built'));
$writer{2}->query('BEGIN; INSERT INTO t VALUES (10, 10)');
$writer{3}->query('INSERT INTO t VALUES (11, 10)');
$c->sync;
is($writer{2}->state('COMMIT'), '40001', 'the second of two inserts of a value fails');
$holder->query('COMMIT');
is($ddl->received_state, '', 'and the index becomes valid');
$c->query(1, 'DROP INDEX unenforced');
$c->sync;

# Node 3 proposes a duplicate after the index has become valid, and before it has heard of the index
$writer{3}->query('BEGIN; INSERT INTO t VALUES (12, 10)');
$c->pause_appliers(3);
my $applier = $c->worker_pid(3, 'applier');
my @frozen = grep { $_ != $applier } $c->pids(3);
$c->while_away(3, 'paused', sub {
	$ddl->query('CREATE UNIQUE INDEX CONCURRENTLY missed ON t (v)');
	$writer{3}->send('COMMIT');
	kill 'CONT', $writer{3}{backend};
	$writer{3}->is_busy(0.3);
	kill 'CONT', @frozen;
	like($writer{3}->received_state, qr/^(40001|57P03)$/, 'a write of a node that has missed the build is rejected');
	note $writer{3}{answer};
});
$c->everywhere_is($duplicates, 0, 'there is no duplicate');

ok(poll_until(sub { !grep { $c->query($_, 'SELECT count(*) FROM mtm.builds WHERE ended_at IS NULL') } 2, 3 }),
	'no row of mtm.builds remains pending')
  or diag(map { "node $_: " . $c->query($_, 'SELECT * FROM mtm.builds WHERE ended_at IS NULL') . "\n" } 2, 3);
unlike($c->log($_), qr/Please report this|cannot be made valid|concurrent (insert|delete) in progress/, "no warning on node $_") for $c->nodes;

done_testing();
