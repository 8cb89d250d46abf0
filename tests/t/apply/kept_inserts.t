# Inserts that follow each other are put into a table together (replication/changes/rows.c, R4): each with
# the rights and settings under which it was written, and in memory that does not grow with
# the number of rows.  So are those of several transactions, where nobody can tell (R5).
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, set => [ 'multimaster.max_apply_delay=1h', 'multimaster.large_transaction_wait=10min', 'multimaster.heartbeat_recv_timeout=5s' ]);

# An index calls what only the writer of its rows may call
$c->script(1, <<'SQL');
CREATE ROLE owner;
CREATE ROLE alice;
CREATE ROLE bob;
GRANT CREATE ON SCHEMA public TO owner;
CREATE FUNCTION secret(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
CREATE TABLE a (id int PRIMARY KEY);
CREATE INDEX ON a (secret(id));
CREATE TABLE b (id int PRIMARY KEY);
CREATE INDEX ON b (abs(id));
ALTER TABLE a OWNER TO owner;
REVOKE ALL ON FUNCTION secret FROM public;
GRANT EXECUTE ON FUNCTION secret TO alice;
GRANT INSERT ON a TO alice;
GRANT INSERT ON b TO bob;
SQL
$c->query(1, "BEGIN; SET LOCAL ROLE alice; INSERT INTO a VALUES (1), (2); SET LOCAL ROLE bob; INSERT INTO b VALUES (1); COMMIT");
ok(poll_until(sub { $c->query(2, 'SELECT count(*) FROM b') == 1 }), 'rows of two writers in one transaction');
is($c->query(2, 'SELECT status FROM mtm.status()'), 'online', 'the node goes on');

# Rows of two tables by turns.  Node 2 applies them early, up to one that a session there holds.
my $ROWS = 50_000;
my $HELD = 40_000;
my $APPLIER = "FROM pg_stat_activity WHERE backend_type = 'multimaster early applier' AND wait_event_type = 'Lock'";

# kB of its own
sub process_memory
{
	my ($pid) = @_;
	open my $f, '<', "/proc/$pid/status" or die "process $pid: $!";
	my ($kb) = map { /^RssAnon:\s+(\d+)/ ? $1 : () } <$f>;
	return $kb;
}

$c->query(1, 'CREATE TABLE c (id int PRIMARY KEY)');
$c->query(1, 'CREATE TABLE d (id int PRIMARY KEY)');
$c->sync;
my ($large, $holder) = ($c->session(1), $c->relaxed_session(2));
$holder->query($_) for 'BEGIN', "INSERT INTO d VALUES ($HELD)";
$large->send("DO 'BEGIN FOR i IN 1 .. $ROWS LOOP INSERT INTO c VALUES (i); INSERT INTO d VALUES (i); END LOOP; END'");
my $pid = '';
poll_until(sub { ($pid = $c->query(2, "SELECT pid $APPLIER")) ne '' }) or die 'node 2 does not apply it early';
my $memory = process_memory($pid);
cmp_ok($memory, '<', 10_000, "memory does not grow with the rows: $memory kB");
$holder->query('ROLLBACK');
is($large->received_state, '', 'committed');
$c->everywhere_is('SELECT count(*) FROM c JOIN d USING (id)', $ROWS, 'all rows are there');

# ---- R5 ----

# Node 2 gets these transactions as a backlog.  Returns their indexes
sub in_one_batch
{
	my (@transactions) = @_;
	$c->sync;
	my $applier = $c->worker_pid(2, 'applier');
	kill 'STOP', $applier;
	my @indexes = eval {
		my @done = map { $c->query(1, $_); $c->query(1, 'SELECT mtm.applied_index()') } @transactions;
		poll_until(sub { $c->query(2, 'SELECT commit_index FROM mtm.status()') >= $done[-1] }) or die "node 2 does not learn of them\n";
		@done;
	};
	kill 'CONT', $applier;
	die $@ unless @indexes;
	$c->sync;
	return @indexes;
}

$c->script(1, <<'SQL');
CREATE TABLE event (id int PRIMARY KEY, v int DEFAULT 0);
CREATE TABLE total (id int PRIMARY KEY, v int);
INSERT INTO total VALUES (1, 0);
CREATE FUNCTION of_event(int) RETURNS int IMMUTABLE LANGUAGE plpgsql
	AS 'DECLARE found_id int; BEGIN SELECT id INTO STRICT found_id FROM event WHERE id = $1; RETURN found_id; END';
CREATE TABLE latest (id int PRIMARY KEY, event int);
CREATE INDEX ON latest (of_event(event));
CREATE TABLE late (id int UNIQUE DEFERRABLE);
SQL

sub counted_event { my ($id) = @_; return "BEGIN; INSERT INTO event VALUES ($id); UPDATE total SET v = v + 1; COMMIT"; }

in_one_batch(map { counted_event($_) } 1 .. 5);
is($c->query(2, 'SELECT count(*), count(DISTINCT cmin::text) FROM event'), '5|1', 'rows of five transactions go in together');

in_one_batch(counted_event(6), 'UPDATE event SET v = 1 WHERE id = 6', counted_event(7), 'DELETE FROM event WHERE id = 7',
	'INSERT INTO event VALUES (7, 2)', 'SET multimaster.ddl_precedence = on; TRUNCATE late', counted_event(8));
$c->everywhere_is('SELECT * FROM event WHERE id > 5 ORDER BY 1', "6|1\n7|2\n8|0", 'a later transaction finds them');

in_one_batch('INSERT INTO event VALUES (10)', 'INSERT INTO latest VALUES (1, 10)',
	'BEGIN; UPDATE latest SET event = 1; INSERT INTO event VALUES (11); UPDATE latest SET event = 11; COMMIT',
	'BEGIN; SET LOCAL ROLE alice; INSERT INTO a VALUES (3); COMMIT', 'UPDATE total SET v = v + 1');
unlike($c->log(2), qr/the applier failed and will retry/, "so does users' code, which runs with the rights of its own transaction");

for my $table ('event', 'late')
{
	$holder->query($_) for 'BEGIN', "INSERT INTO $table VALUES (21)";
	my @indexes = in_one_batch(map { "INSERT INTO $table VALUES ($_)" } 20 .. 22);
	$holder->state('COMMIT');
	like($holder->{answer}, qr/40001.*node 1 that committed first \(log entry $indexes[1]\)/s, "$table: who holds a key is told which entry needed it");
	$holder->state('ROLLBACK');
}

# R6.  A ring has an eighth of the buffers at most
$c->query(1, 'CREATE EXTENSION pg_buffercache; CREATE TABLE loaded (s text) WITH (autovacuum_enabled = off)');
my $ring = $c->query(2, "SELECT setting::int / 8 FROM pg_settings WHERE name = 'shared_buffers'");
$c->query(1, "BEGIN; INSERT INTO loaded SELECT repeat('x', 1000) FROM generate_series(1, 7 * 5 * $ring); COMMIT");
$c->sync;
cmp_ok($c->query(2, "SELECT count(*) FROM pg_buffercache WHERE relfilenode = pg_relation_filenode('loaded')"), '<', 2.5 * $ring,
	'a load of five times a ring leaves the cache of the other node alone');
is($c->query(2, 'SELECT count(*) FROM loaded'), 7 * 5 * $ring, 'and is all there');

$c->query(2, 'ALTER SYSTEM SET wal_level = logical');
$c->stop(2);
$c->start(2);
$c->wait_online or die "node 2 does not come back\n";
$c->query(2, "SELECT pg_create_logical_replication_slot('changes', 'test_decoding')");
in_one_batch(map { counted_event($_) } 30, 31);
$c->query(2, 'CHECKPOINT');
is($c->query(2, "SELECT string_agg(substring(data FROM 'table public.(\\w+)'), ' ') FROM pg_logical_slot_get_changes('changes', NULL, NULL)"),
	'event total event total', 'logical decoding gets changes in the order in which they were made');

done_testing();
