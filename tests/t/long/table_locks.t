# Cluster-wide table locks and bulk statements: kinds of DDL, concurrent load, and nodes that fail.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmLocks;
use MtmServer;
use MtmSession;
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.lock_waits=always', 'multimaster.read_consistency=strong', 'multimaster.advisory_locks=cluster',
	'multimaster.heartbeat_recv_timeout=5s', 'max_prepared_transactions=2', 'deadlock_timeout=200ms' ]);
my ($one, $two, $observer) = map { $c->session($_) } 1, 2, 3;
my $server = MtmServer->new;
my $stock = MtmSession->new($server->uri);
my $schema = <<'SQL';
CREATE SCHEMA s;
CREATE TYPE mood AS ENUM ('ok');
CREATE TABLE parent (id int PRIMARY KEY, v int DEFAULT 0);
CREATE TABLE s.child (id int CONSTRAINT fk REFERENCES parent, m mood);
CREATE INDEX by_id ON s.child (id);
CREATE VIEW names AS SELECT id FROM parent;
CREATE MATERIALIZED VIEW summary AS SELECT count(*) FROM parent;
CREATE TABLE part (id int) PARTITION BY LIST (id);
CREATE TABLE part1 PARTITION OF part FOR VALUES IN (1);
CREATE TABLE rest PARTITION OF part DEFAULT;
CREATE TABLE loose (id int);
CREATE TABLE big (id int PRIMARY KEY, pad text);
INSERT INTO parent VALUES (1), (2)
SQL
$_->query($schema) for $one, $stock;
$c->sync;

# A stock server's locks tell which relations a statement has to lock on the other nodes
my $stock_observer = MtmSession->new($server->uri);
my $locked = <<'SQL';
SELECT relname, bool_or(mode = 'AccessExclusiveLock') FROM pg_locks JOIN pg_class c ON c.oid = relation
WHERE relkind IN ('r', 'p', 'v', 'm') AND mode ~ '^(Share|ShareRowExclusive|Exclusive|AccessExclusive)Lock$' GROUP BY 1 ORDER BY 1
SQL
for my $ddl ('TRUNCATE parent CASCADE', 'TRUNCATE part', 'DROP TABLE s.child', 'DROP TABLE parent CASCADE', 'DROP SCHEMA s CASCADE',
	'DROP TYPE mood CASCADE', 'DROP INDEX s.by_id', 'DROP VIEW names', 'DROP TABLE part1', 'ALTER TABLE s.child DROP CONSTRAINT fk',
	'ALTER TABLE s.child DROP id', 'ALTER TABLE s.child ALTER id TYPE int8', 'ALTER TABLE loose ADD FOREIGN KEY (id) REFERENCES parent',
	'ALTER TABLE part ATTACH PARTITION loose FOR VALUES IN (2)', 'ALTER TABLE part DETACH PARTITION part1',
	'ALTER TABLE part RENAME id TO n', 'ALTER TABLE part RENAME TO whole',
	'CREATE TABLE part2 PARTITION OF part FOR VALUES IN (2)', 'CREATE TABLE other (id int REFERENCES parent)', 'CREATE INDEX ON part (id)',
	'CREATE OR REPLACE VIEW names AS SELECT id, v FROM parent', 'REFRESH MATERIALIZED VIEW summary', 'LOCK names, part')
{
	$stock->query("BEGIN; $ddl");
	my $expected = $stock_observer->query($locked);
	$stock->query('ROLLBACK');
	$one->query("BEGIN; $ddl");
	is($two->query($locked), $expected || 'some lock', $ddl);
	$one->query('ROLLBACK');
}

# A stock server locks no table for this, but changes are replicated with the labels
$one->query("BEGIN; ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'");
is($two->query($locked), 'child|f', 'renaming an enum label keeps writers out of the tables that use it');
$one->query('ROLLBACK');

$one->query('BEGIN; TABLE loose');
start_waiting($observer, $two, 'BEGIN; LOCK loose; SELECT count(*) FROM loose; COMMIT');
is($one->state('DROP TABLE loose; CREATE TABLE loose AS SELECT 1 AS id; COMMIT'), '', 'a holder upgrades its lock ahead of a waiter');
is(join('', $two->receive), 1, 'which gets the new table of that name');

$_->query('BEGIN; LOCK parent IN SHARE MODE; INSERT INTO loose VALUES (2)') for $one, $two;
$observer->query('INSERT INTO s.child VALUES (1)');
$_->send('COMMIT') for $one, $two;
is($one->received_state . $two->received_state, '', 'two holders of a SHARE lock commit, beside a foreign key check');

$one->query("BEGIN; TRUNCATE loose; PREPARE TRANSACTION 'p'");
is($two->state('BEGIN; LOCK loose IN ACCESS SHARE MODE NOWAIT'), '55P03', 'a prepared transaction keeps its lock');
$two->query($_) for 'ROLLBACK', "COMMIT PREPARED 'p'";

$one->query('CREATE SEQUENCE counter START 2000');
for my $restart ("SELECT setval('counter', 1000, false)", 'ALTER SEQUENCE counter RESTART 1000')
{
	$one->query("BEGIN; INSERT INTO s.child VALUES (1); SELECT nextval('counter')");
	ok(start_waiting($observer, $two, $restart), "$restart waits for a user of the sequence");
	is($one->state("SELECT count(nextval('counter')) FROM generate_series(1, 200); COMMIT") . $two->received_state, '', 'both commit');
	is($one->query("SELECT nextval('counter')"), 1000, 'and it takes effect');
}

# A client may hold a lock in one connection while it runs DDL in another
$one->query('BEGIN; LOCK part; SELECT pg_advisory_xact_lock(2); INSERT INTO part VALUES (1)');
is($two->state('ALTER TABLE parent ADD note text'), '', 'DDL does not wait for unrelated locks and writes');
$one->query('CREATE TABLE history ()');
$two->send("BEGIN; SET LOCAL client_min_messages = warning; SET LOCAL lock_timeout = '8s'; CREATE TABLE history ()");
is($two->received_state . $one->state('COMMIT'), '55P03', 'but it waits for uncommitted DDL on the same name');
like($two->{answer}, qr/has run DDL on another node/, 'and says so');
$two->query('ROLLBACK');

# The index build on the waiter's node waits for the waiter's snapshot
$one->query('SELECT pg_advisory_lock(1)');
start_waiting($observer, $two, 'SELECT pg_advisory_lock(1)');
is($one->state('CREATE INDEX CONCURRENTLY ON loose (id)'), '', 'CREATE INDEX CONCURRENTLY under an advisory lock');
is($two->received_state, '40P01', 'is a deadlock with a waiter, as on one server');

$one->query('BEGIN; INSERT INTO big VALUES (1)');
$two->query('BEGIN; INSERT INTO big VALUES (-1)');
$one->send('INSERT INTO big SELECT generate_series(2, 40000); COMMIT');
is($two->state('INSERT INTO big SELECT -generate_series(2, 40000); COMMIT') . $one->received_state, '', 'two bulk loads of one table');
is($one->state(<<'SQL'), '', 'a lock after changes that the other nodes are already applying, and a parallel index build');
BEGIN; INSERT INTO big SELECT generate_series(50001, 60000), repeat('x', 1000);
ALTER TABLE big SET (parallel_workers = 1); CREATE INDEX ON big (id); COMMIT
SQL
$c->everywhere_is('SELECT count(*) FROM big', 90000, 'all rows are there');

my @runs = start_pgbench($c, <<'SQL', '-c', 2, '-R', 10, '-T', 2 * load_seconds());
\set id random(1, 2)
BEGIN;
UPDATE parent SET v = v + 1 WHERE id = :id;
INSERT INTO s.child VALUES (:id);
COMMIT;
SQL
my @tickets = start_pgbench($c, <<'SQL', '-c', 2, '-t', load_seconds());
BEGIN;
LOCK loose IN SHARE ROW EXCLUSIVE MODE;
INSERT INTO loose SELECT count(*) FROM loose;
COMMIT;
SQL
for my $round (1 .. 3)
{
	my $session = $c->session($round);
	is(join('', map { $session->state($_) } 'ALTER TABLE parent ADD x int', 'CREATE INDEX ON parent (x)', 'TRUNCATE s.child',
		'CREATE TABLE other (id int REFERENCES parent)', 'DROP TABLE other', 'ALTER TABLE parent DROP x'), '', "a migration on node $round under load");
	$c->set_leader($round);
}
my ($commits, $failures) = finish_pgbench(@runs);
my ($tickets, $ticket_failures) = finish_pgbench(@tickets);
is($failures . $ticket_failures, '', 'no transaction has failed');
$c->everywhere_is('SELECT sum(v) FROM parent', $commits, "all $commits have taken effect");
$c->everywhere_is('SELECT count(DISTINCT id) FROM loose', $tickets, "each of $tickets holders has seen all before it");

my $book = 'BEGIN; LOCK loose IN EXCLUSIVE MODE; INSERT INTO loose SELECT -1 WHERE NOT EXISTS (SELECT FROM loose WHERE id = -1)';
$one->query("SELECT pg_advisory_unlock_all(); $book");
$c->kill(1, 'STOP');
$one->send('COMMIT');
is($two->state("$book; COMMIT"), '', 'a frozen node loses its table locks');
$c->kill(1, 'CONT');
isnt($one->received_state, '', 'and its holder cannot commit');
$c->wait_online;
$c->everywhere_is('SELECT count(*) FROM loose WHERE id = -1', 1, 'only one has written');

$one = $c->session(1);
$one->query('BEGIN; TABLE loose');
start_waiting($observer, $two, 'TRUNCATE loose');
$c->kill(1);
is($two->received_state, '', 'a wait for a node ends when that crashes');
$c->start;
$c->wait_online;

$one = $c->session(1);
$c->set_leader(2);
$one->query('BEGIN; LOCK loose IN EXCLUSIVE MODE');
$c->stop(3);
$one->query('SAVEPOINT s; LOCK part');
$two->query('BEGIN; ALTER TABLE s.child ADD late int DEFAULT 7');
$c->start;
$c->wait_online;
my $three = $c->session(3);
$observer = $c->session(2);
is(join(',', map { $three->state("BEGIN; LOCK $_ MODE NOWAIT") . $three->state('ROLLBACK') }
	'loose IN ACCESS SHARE', 'loose IN ROW SHARE', 'part1 IN ACCESS SHARE'), ',55P03,55P03', 'a restarted node has the locks of other nodes');
ok(start_waiting($observer, $three, 'INSERT INTO s.child VALUES (1) RETURNING late'), 'its sessions wait for DDL');
is($two->state('COMMIT') . join('', $three->receive), 7, 'and then see it');
is($one->state('ROLLBACK TO s; LOCK loose') . $three->state('TABLE part'), '', 'a holder releases one such lock and strengthens another');
$three->query('BEGIN; UPDATE parent SET v = 0');
$three->send('INSERT INTO loose VALUES (1)');
is($one->state('UPDATE parent SET v = 0') . $one->state('ROLLBACK') . $three->received_state, '40P01', 'a deadlock is detected');
$three->query('ROLLBACK');
ok(poll_until(sub { !$three->query("SELECT count(*) FROM pg_stat_activity WHERE application_name ~ 'table locks'") }), 'no proxy is left');

done_testing();
