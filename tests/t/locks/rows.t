# With multimaster.lock_waits = always, statements wait for the row locks of other nodes.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmLocks;
use Test::More;

my $c = MtmCluster->new(override => ['share_unlogged_tables=off'], set => [ 'multimaster.lock_waits=always', 'multimaster.read_consistency=strong',
	'multimaster.heartbeat_recv_timeout=20s', 'multimaster.lock_memory=64kB', 'max_prepared_transactions=2', 'deadlock_timeout=1h' ]);
my ($one, $two, $observer) = map { $c->session($_) } 1, 2, 1;
my @local = map { $c->session(1, setup => ['SET search_path = stock']) } 1, 2;

# Unlogged tables are not replicated, so they show what PostgreSQL does by itself
my $tables = <<'SQL';
CREATE TABLE t (id int PRIMARY KEY, name text UNIQUE, v int DEFAULT 0);
CREATE TABLE child (id int REFERENCES t);
CREATE TABLE stay (id int PRIMARY KEY, days int4range, EXCLUDE USING gist (days WITH &&));
CREATE TABLE late (k int UNIQUE DEFERRABLE, days int4range, EXCLUDE USING gist (days WITH &&) INITIALLY DEFERRED);
CREATE UNIQUE INDEX ON t (v) WHERE v < 0;
CREATE TABLE keyless (v int)
SQL
$one->query("CREATE SCHEMA stock; $tables");
$local[0]->query($tables =~ s/TABLE/UNLOGGED TABLE/gr);

my $RESET = "BEGIN; DELETE FROM child; DELETE FROM t; DELETE FROM keyless; INSERT INTO t VALUES (1, 'a'), (2, 'b'); INSERT INTO keyless VALUES (0);
	DELETE FROM stay; DELETE FROM late; INSERT INTO stay VALUES (1, '[1,5)'); INSERT INTO late VALUES (1); COMMIT";
my $BOOK = "INSERT INTO stay VALUES (2, '[10,15)')";
my $UPSERT = 'INSERT INTO t VALUES (1) ON CONFLICT (id) DO UPDATE SET v = t.v + 1';
my $IGNORE = 'INSERT INTO t VALUES (2) ON CONFLICT DO NOTHING';
my $ADD = 'UPDATE t SET v = v + 1 WHERE id = 1';

sub waits_locally
{
	my ($session, $sql) = @_;
	$session->send($sql);
	poll_until(sub { !$session->is_busy(0.01) || $observer->query("SELECT cardinality(pg_blocking_pids($session->{backend}))") })
		or timed_out("neither ends nor waits: $sql");
	return $session->is_busy;
}

sub outcome
{
	my ($first, $second, $holds, $wants, $end) = @_;
	$first->query("$RESET; BEGIN; $holds");
	my $waits = $second == $two ? start_waiting($observer, $second, $wants) : waits_locally($second, $wants);
	$first->query($end // 'COMMIT');
	return join ' / ', $waits ? 'waits' : 'passes', $second->receive,
		$second->query('ROLLBACK; TABLE t ORDER BY id; TABLE child; TABLE keyless; TABLE stay ORDER BY id; TABLE late ORDER BY k');
}

for my $case (
	[ $ADD, $ADD ],
	[ $UPSERT, $UPSERT ],
	[ $UPSERT, 'INSERT INTO child VALUES (1)' ],
	[ "$UPSERT, id = 1", 'INSERT INTO child VALUES (1)' ],
	[ "$UPSERT WHERE false", $ADD ],
	[ 'SELECT FROM t FOR SHARE', $UPSERT, "$ADD; COMMIT" ],
	[ 'SELECT FROM t FOR SHARE', $IGNORE ],
	[ $IGNORE, 'DELETE FROM t' ],
	[ "WITH w AS ($IGNORE) $UPSERT", 'DELETE FROM t WHERE id = 2' ],
	[ $ADD, $ADD, 'ROLLBACK' ],
	[ $ADD, $ADD, "PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'" ],
	[ $ADD, "$ADD AND v = 0" ],
	[ $ADD, "BEGIN ISOLATION LEVEL REPEATABLE READ; $ADD" ],
	[ $ADD, 'INSERT INTO child VALUES (1)' ],
	[ $ADD, "INSERT INTO t VALUES (3, 'a') ON CONFLICT DO NOTHING", 'DELETE FROM t WHERE id = 1; COMMIT' ],
	[ $ADD, "INSERT INTO t VALUES (3, 'a')" ],
	[ $ADD, "INSERT INTO t VALUES (3, 'a')", 'DELETE FROM t WHERE id = 1; COMMIT' ],
	[ $ADD, "INSERT INTO t VALUES (1, 'c')", 'DELETE FROM t WHERE id = 1; COMMIT' ],
	[ $ADD, "UPDATE t SET name = 'a' WHERE id = 2", "UPDATE t SET name = 'z' WHERE id = 1; COMMIT" ],
	[ 'DELETE FROM t WHERE id = 1', "INSERT INTO t VALUES (3, 'a')" ],
	[ $ADD, 'SELECT id FROM t FOR UPDATE SKIP LOCKED' ],
	[ $ADD, 'SELECT id FROM t FOR SHARE NOWAIT' ],
	[ "SAVEPOINT s; $ADD; ROLLBACK TO s", $ADD ],
	[ 'SELECT FROM t FOR SHARE', 'SELECT id FROM t FOR SHARE' ],
	[ 'SELECT FROM t FOR SHARE', $ADD ],
	[ 'UPDATE t SET id = 3 WHERE id = 1', "UPDATE t SET v = 5 WHERE name = 'a'" ],
	[ "INSERT INTO t VALUES (3, 'c')", "INSERT INTO t VALUES (4, 'c')" ],
	[ "INSERT INTO t VALUES (3, 'c')", 'INSERT INTO t VALUES (3) ON CONFLICT (id) DO UPDATE SET v = 9' ],
	[ "INSERT INTO t VALUES (3, 'c')", "INSERT INTO t VALUES (3, 'c') ON CONFLICT (id) DO UPDATE SET v = 9" ],
	[ "INSERT INTO t VALUES (3, 'c')", "INSERT INTO t VALUES (3, 'c') ON CONFLICT (id) DO UPDATE SET v = 9", 'ROLLBACK' ],
	[ "INSERT INTO t VALUES (3, 'c')", "INSERT INTO t VALUES (3, 'c'), (4, 'd') ON CONFLICT (name) DO NOTHING" ],
	[ "INSERT INTO t VALUES (3, 'c')", "INSERT INTO t VALUES (4, 'c') ON CONFLICT (id) DO UPDATE SET v = 9" ],
	[ "INSERT INTO t VALUES (3, 'c')", "BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO t VALUES (3, 'c') ON CONFLICT (id) DO NOTHING" ],
	[ "UPDATE t SET name = 'z' WHERE id = 1", "INSERT INTO t VALUES (3, 'a')" ],
	[ 'DELETE FROM t WHERE id = 1', 'INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING' ],
	[ 'DELETE FROM t WHERE id = 1', 'INSERT INTO child VALUES (1)' ],
	[ 'INSERT INTO child VALUES (1)', 'DELETE FROM t WHERE id = 1' ],
	[ "INSERT INTO t VALUES (3, 'c')", "INSERT INTO t VALUES (3, 'c') ON CONFLICT (v) WHERE v < 0 DO NOTHING" ],
	[ $BOOK, "INSERT INTO stay VALUES (3, '[12,20)')" ],
	[ $BOOK, "INSERT INTO stay VALUES (3, '[12,20)')", 'ROLLBACK' ],
	[ $BOOK, "INSERT INTO stay VALUES (3, '[12,20)') ON CONFLICT DO NOTHING" ],
	[ $BOOK, "$BOOK ON CONFLICT (id) DO UPDATE SET days = '[10,16)'" ],
	[ $BOOK, "UPDATE stay SET days = '[1,11)'" ],
	[ 'DELETE FROM stay', "INSERT INTO stay VALUES (3, '[2,3)')" ],
	[ 'INSERT INTO late VALUES (2)', 'INSERT INTO late VALUES (2)' ],
	[ 'INSERT INTO late VALUES (2)', 'INSERT INTO late VALUES (3)' ],
	[ 'UPDATE late SET k = 2', 'INSERT INTO late VALUES (1)' ],
	[ "INSERT INTO late VALUES (2, '[1,5)')", "INSERT INTO late VALUES (3, '[4,8)')" ],
	[ 'UPDATE keyless SET v = v + 1', 'UPDATE keyless SET v = v + 1' ])
{
	is(outcome($one, $two, @$case), outcome(@local, @$case), join ' | ', @$case);
}

$one->query("BEGIN; $BOOK");
start_waiting($observer, $two, "BEGIN; SET LOCAL deadlock_timeout = '10ms'; $ADD; INSERT INTO stay VALUES (3, '[20,25)'); COMMIT");
is($one->state("$ADD; COMMIT") . $two->received_state, '', 'bookings that do not overlap cause no deadlock');

$one->query("$RESET; BEGIN; UPDATE t SET name = 'z' WHERE id = 1");
start_waiting($observer, $two, "BEGIN; INSERT INTO t VALUES (3, 'a') ON CONFLICT (name) DO UPDATE SET v = 9");
is($one->state('COMMIT') . $two->received_state . $one->state('SELECT FROM t WHERE id = 1 FOR UPDATE NOWAIT'), '',
	'an upsert keeps no lock on a row that has ceased to conflict');
$two->query('ROLLBACK');

my @upserters = map { $c->session($_) } $c->nodes;
$_->send(q{DO $$ BEGIN FOR i IN 1001..1100 LOOP
	INSERT INTO t VALUES (i, i, 1) ON CONFLICT (id) DO UPDATE SET v = t.v + 1; COMMIT; END LOOP; END $$}) for @upserters;
is(join('', map { $_->received_state } @upserters), '', 'three nodes upsert the same new rows');
is($one->query("BEGIN; SET LOCAL enable_seqscan = off; SELECT count(*), sum(v) FROM t WHERE name BETWEEN '1001' AND '1100'; COMMIT"),
	'100|300', 'and the second unique index has them all');
$one->query($RESET);

my $neighbor = $c->session(1);
$one->query('BEGIN; INSERT INTO child VALUES (1)');
waits_locally($neighbor, 'SELECT FROM t WHERE id = 1 FOR UPDATE');
ok(!start_waiting($observer, $two, 'INSERT INTO child VALUES (1)'), 'a request that is only waiting blocks no foreign key check');
$one->query('ROLLBACK');
$_->receive for $neighbor, $two;

$one->query('INSERT INTO t SELECT generate_series(101, 300)');
$one->query('BEGIN; SELECT FROM t WHERE id % 50 <> 0 FOR UPDATE');
is($two->query('SELECT array(SELECT id FROM t ORDER BY id FOR UPDATE SKIP LOCKED)'), '{150,200,250,300}', 'SKIP LOCKED over many rows');
$one->query('DELETE FROM t WHERE id > 100; COMMIT');

$one->query("BEGIN; SET LOCAL deadlock_timeout = '10ms'; $ADD");
is($two->state("SET lock_timeout = '30ms'; $ADD"), '55P03', 'lock_timeout');
$two->query('RESET lock_timeout; BEGIN; DELETE FROM t WHERE id = 2');
start_waiting($observer, $two, "$ADD; ROLLBACK");
is($observer->query('SELECT node, locktype, relation, mode, blocking_nodes FROM mtm.locks WHERE NOT granted'),
	'2|row|public.t|no key exclusive|{1}', 'mtm.locks shows the wait');
is($one->state('DELETE FROM t WHERE id = 2'), '40P01', 'a deadlock is detected');
is($two->received_state, '', 'and the other session goes on');

$one->query("ROLLBACK; BEGIN; $ADD");
is($c->session(3, setup => [ 'SET multimaster.lock_waits = contended', 'SET multimaster.row_fence_timeout = 0' ])->state($ADD),
	'40001', 'a writer that takes no locks does not pass a holder');
is($one->state('COMMIT'), '', 'which commits');

$one->query('CREATE TABLE jobs (id int PRIMARY KEY); INSERT INTO jobs SELECT generate_series(1, 2000)');
$two->query('BEGIN; DELETE FROM jobs WHERE id = 1');
is($one->state('SELECT FROM jobs FOR UPDATE SKIP LOCKED'), '53200', 'past lock_memory, SKIP LOCKED does not skip free rows');
$two->query('ROLLBACK');

$one->query('BEGIN; INSERT INTO t SELECT generate_series(10, 2000)');
is($observer->query("SELECT relation FROM mtm.locks WHERE locktype = 'all rows'"), 'public.t', 'past lock_memory, all rows are locked');
ok(start_waiting($observer, $two, 'INSERT INTO t VALUES (2000)'), 'so another node waits');
$one->query('COMMIT');
is($two->received_state, '23505', 'and then sees them');

# Too many keys for certification.  The other node writes between the first row and the lock on all.
$one->query('CREATE TABLE big (id serial PRIMARY KEY); INSERT INTO big SELECT FROM generate_series(1, 33000)');
for my $case ([ 'DELETE FROM big WHERE id = (SELECT min(id) FROM big)', 'INSERT INTO big VALUES (-1)', 'DELETE FROM big', 'waits' ],
	[ 'INSERT INTO keyless VALUES (1)', 'INSERT INTO keyless VALUES (2)', 'INSERT INTO keyless SELECT generate_series(1, 33000)', 'passes' ])
{
	my ($first, $other, $rest, $expected) = @$case;
	$one->query("BEGIN; $first");
	$two->query($other);
	$one->query($rest);
	is(start_waiting($observer, $two, $other) ? 'waits' : 'passes', $expected, "$rest: another node $expected");
	is($one->state('COMMIT') . $two->received_state, '', 'and both commit');
}
is($one->query('BEGIN; INSERT INTO big SELECT FROM generate_series(1, 5); SELECT mode FROM mtm.locks WHERE node = 1; ROLLBACK'),
	'key share', 'generated keys are not locked');

$one->query("TRUNCATE keyless; $RESET");
my @runs = start_pgbench($c, <<'SQL', '-c', 2, '-t', 3 * load_seconds());
\set id random(3, 40)
BEGIN;
INSERT INTO t VALUES (:id, NULL, 1) ON CONFLICT (id) DO UPDATE SET v = t.v + 1;
INSERT INTO child VALUES (1);
UPDATE t SET v = v + 1 WHERE id = 1;
COMMIT;
UPDATE keyless SET v = (v + 1) % 3;
SQL
$c->set_leader($_) for 2, 3, 1;
my ($commits, $failures) = finish_pgbench(@runs);
is($failures, '', 'no transaction fails while the leader changes');
$c->everywhere_is('SELECT sum(v) FROM t', 2 * $commits, "all $commits have taken effect");
$c->everywhere_is('TABLE keyless', $commits % 3, 'also in a row whose values recur');

# The node stays online for heartbeat_recv_timeout, so an error in that state has not waited for it
$_->query('ROLLBACK; SET multimaster.advisory_locks = cluster') for $one, $two;
$two->query('SELECT pg_advisory_lock(1)');
start_waiting($observer, $one, 'SELECT pg_advisory_lock(1)');
$c->kill($_) for 3, 2;
is($one->received_state, '57P03', 'a wait ends when the majority is lost');
for my $request ($ADD, 'BEGIN; LOCK t', 'SELECT pg_try_advisory_lock(2)')
{
	is($one->state($request), '57P03', "without a majority: $request");
	like($one->{answer}, qr/no connection to a majority/, 'the error says why');
	$one->query('ROLLBACK');
}
is($c->status_of(1), 'online', 'all that was before the timeout');
$c->start;
$c->wait_online;

done_testing();
