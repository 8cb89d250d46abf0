# REINDEX, VACUUM FULL and CLUSTER on one node of an asynchronous cluster lose nothing, on
# users' tables and on the extension's.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3, mode => 'eventual');
my ($one, $maintenance, $blocker) = map { $c->session(1) } 1 .. 3;
my $two = $c->session(2);
$_->query('SET client_min_messages = error') for $one, $two, $maintenance;
my $database = $one->query('SELECT current_database()');
$one->query(<<'SQL');
BEGIN;
CREATE EXTENSION amcheck;
CREATE TABLE t (id int PRIMARY KEY, v int, u int UNIQUE);
CREATE TABLE parted (id int PRIMARY KEY, v int) PARTITION BY HASH (id);
CREATE TABLE part PARTITION OF parted FOR VALUES WITH (MODULUS 1, REMAINDER 0);
CREATE TABLE by_index (id int NOT NULL UNIQUE, v int);
ALTER TABLE by_index REPLICA IDENTITY USING INDEX by_index_id_key;
CREATE TABLE child (id int REFERENCES t);
COMMIT
SQL
$c->sync;

# While a node is away, the others must remember the versions of all rows
$c->stop(3);

# Each step inserts a row, updates the last three and may delete one; %model is what must result
my @tables = qw(t parted by_index);
my %model;
my $steps = 0;

sub step
{
	my $n = ++$steps;
	for my $writer ([ $one, 0 ], [ $two, 1_000_000 ])
	{
		my ($session, $id) = ($writer->[0], $writer->[1] + $n);
		my $gone = $n % 2 ? $id - 3 : -1;
		$session->query("INSERT INTO $_ VALUES ($id, 0); UPDATE $_ SET v = v + 1 WHERE id BETWEEN $id - 2 AND $id;"
				. "DELETE FROM $_ WHERE id = $gone") for @tables;
		$model{$id} = 0;
		$model{$_}++ for grep { exists $model{$_} } $id - 2 .. $id;
		delete $model{$gone};
	}
	return;
}

sub under_load
{
	my ($sql) = @_;
	$maintenance->send($sql);
	do { step() } while $maintenance->is_busy;
	return is(($maintenance->receive)[1] // '', '', $sql);
}

# Stops REINDEX before it swaps the indexes (new), or after (old), and writes meanwhile
sub held_up
{
	my ($table, $copy, $cancel) = @_;
	$blocker->query($copy eq 'new' ? 'BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1' : "BEGIN; SELECT FROM $table LIMIT 0");
	$maintenance->send("REINDEX TABLE CONCURRENTLY $table");
	$c->wait_until_waits($maintenance, "$blocker->{backend} = ANY (pg_blocking_pids(pid))");
	step();
	if ($cancel)
	{
		$one->query("SELECT pg_cancel_backend($maintenance->{backend})");
		$maintenance->receive;
	}
	$blocker->query('COMMIT');
	$maintenance->receive unless $cancel;
	step();
	return is($one->query("SELECT count(*) > 0 FROM pg_index WHERE indrelid = '$table'::regclass AND indexrelid::regclass::text ~ '_cc$copy'"),
		$cancel ? 't' : 'f', "REINDEX of $table " . ($cancel ? "leaves a _cc$copy index" : 'completes'));
}

sub indexes_are_complete
{
	return is(($c->try(1, "SELECT bt_index_check(oid, true) FROM pg_class JOIN pg_index ON oid = indexrelid
		WHERE indisvalid AND relkind = 'i' AND relnamespace::regnamespace::text IN ('mtm', 'public')"))[1], '', "amcheck $_[0]");
}

step();
my @busy = ('t', map { "mtm.$_" } qw(journal1 row_versions1 deleted_rows progress timelines));
held_up($_, 'new', 0) for @busy;
indexes_are_complete('after writes between validation and swap');
for my $copy (qw(new old))
{
	held_up($_, $copy, 1) for @busy;
}
indexes_are_complete('with leftover indexes');
like(($c->try(1, 'REINDEX INDEX CONCURRENTLY t_u_key_ccnew'))[1], qr/^55000: .*DROP INDEX/s, 'a unique leftover is not made valid');

my $ours = $one->query("SELECT string_agg(oid::regclass::text, ', ') FROM pg_class WHERE relnamespace = 'mtm'::regnamespace AND relkind = 'r'");
under_load($_) for 'DROP INDEX CONCURRENTLY t_pkey_ccnew', 'DROP INDEX CONCURRENTLY mtm.journal1_pkey_ccnew',
	"VACUUM FULL t, parted, by_index, $ours", 'CLUSTER t USING t_u_key', 'CLUSTER by_index USING by_index_id_key',
	'CLUSTER mtm.journal1 USING journal1_pkey', 'CLUSTER mtm.row_versions1 USING row_versions1_key', 'CLUSTER',
	'REINDEX TABLE t', 'REINDEX SCHEMA mtm', 'REINDEX TABLE parted', 'REINDEX INDEX CONCURRENTLY parted_pkey',
	'REINDEX SCHEMA CONCURRENTLY public', "REINDEX DATABASE CONCURRENTLY $database";
step();
indexes_are_complete('after all forms');

$c->start(3);
$c->wait_online;
$c->everywhere_is(join(' UNION ALL ', map { "SELECT string_agg(id || ':' || v, ' ' ORDER BY id) FROM $_" } @tables),
	join("\n", (join ' ', map { "$_:$model{$_}" } sort { $a <=> $b } keys %model) x @tables), "all nodes have the result of $steps steps");
is($c->query($_, 'SELECT count(*) FROM mtm.conflict_history'), 0, "node $_ saw no conflict") for $c->nodes;

# ---- DDL ----

held_up('t', 'new', 1);
$two->query($_) for 'ALTER TABLE t ALTER u TYPE bigint', 'ALTER TABLE t DROP CONSTRAINT t_u_key', 'UPDATE t SET u = 1';
$c->everywhere_is('SELECT count(u) FROM t', scalar keys %model, 'a leftover does not outlive its constraint');

$blocker->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
$maintenance->send('REINDEX TABLE CONCURRENTLY mtm.deleted_rows');
$c->wait_until_waits($maintenance, "wait_event = 'virtualxid'");
is(($c->try(1, "SET lock_timeout = '$TIMEOUT s'; CREATE TABLE swapped (a int PRIMARY KEY, b int NOT NULL UNIQUE, v int)"))[1], '',
	'DDL does not wait for a REINDEX of our tables');
$blocker->query('COMMIT');
$maintenance->receive;

$one->query($_) for 'BEGIN', 'INSERT INTO swapped VALUES (1, 1, 0)', 'DELETE FROM swapped',
	'CREATE UNIQUE INDEX swapped_a ON swapped (a)', 'ALTER TABLE swapped REPLICA IDENTITY USING INDEX swapped_a',
	'ALTER TABLE swapped REPLICA IDENTITY USING INDEX swapped_b_key', 'INSERT INTO swapped VALUES (1, 2, 0)',
	'SAVEPOINT s', 'ALTER TABLE swapped ALTER b TYPE bigint', 'UPDATE swapped SET v = 7', 'ROLLBACK TO s', 'UPDATE swapped SET v = 1',
	'ALTER TABLE swapped REPLICA IDENTITY DEFAULT', 'UPDATE swapped SET v = v + 1', 'COMMIT';
$c->everywhere_is('TABLE swapped', '1|2|2', 'going back to an earlier replica identity does not revive old versions');
$one->query('DROP TABLE swapped');
is($one->query('SELECT count(*) FROM mtm.key_seeds WHERE relation NOT IN (SELECT oid FROM pg_class)'), 0, 'a dropped table leaves no seed');

done_testing;
