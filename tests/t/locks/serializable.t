# With multimaster.serializable = cluster, a writer fails if another node has changed what it read.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.serializable=cluster', 'multimaster.heartbeat_recv_timeout=20s', 'max_prepared_transactions=2' ]);
my @setup = ('SET multimaster.read_consistency = strong', 'SET enable_seqscan = off', 'SET jit = off');
my ($one, $local, $two, $three) = map { $c->session($_, setup => \@setup) } 1, 1, 2, 3;
my $BEGIN = 'BEGIN ISOLATION LEVEL SERIALIZABLE';
my $WRITE = 'INSERT INTO sink VALUES (1)';

$one->query(<<'SQL');
CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TABLE t (id int PRIMARY KEY, a bigint, b int, s varchar, ch char(4), n numeric, f real, d date, m mood, tags int[], p point, v int, u uuid, ts timestamptz);
CREATE INDEX ON t (u); CREATE INDEX ON t (ts); CREATE INDEX ON t (s text_pattern_ops);
CREATE INDEX ON t (a DESC, b); CREATE INDEX ON t (s); CREATE INDEX ON t (lower(s));
CREATE INDEX ON t (ch); CREATE INDEX ON t (n); CREATE INDEX ON t (f); CREATE INDEX ON t (d) WHERE v > 0; CREATE INDEX ON t (m);
CREATE INDEX ON t USING gin (tags); CREATE INDEX ON t USING gist (p);
CREATE TABLE child (id int REFERENCES t);
CREATE TABLE parts (k int) PARTITION BY LIST (k);
CREATE TABLE part1 PARTITION OF parts FOR VALUES IN (1); CREATE TABLE part2 PARTITION OF parts FOR VALUES IN (2);
CREATE TABLE ratio (k int); CREATE INDEX ON ratio ((100 / k), (-k)) WHERE k <> 0; INSERT INTO ratio VALUES (0), (2);
CREATE TABLE sink (x int);
CREATE TABLE duty (id int PRIMARY KEY, v int); INSERT INTO duty VALUES (1, 0), (2, 0);
CREATE SCHEMA old; CREATE TABLE old.r (x int);
CREATE FUNCTION count_t() RETURNS bigint STABLE PARALLEL SAFE LANGUAGE plpgsql AS 'BEGIN RETURN count(*) FROM t; END';
SELECT lo_from_bytea(1, 'a'), lo_from_bytea(2, 'b')
SQL
$c->query(1, q{CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
	CREATE INDEX ON t (s COLLATE nocase)}) if postgres_has('ICU');

sub commit { my ($session, $sql) = @_; return $session->query("$BEGIN; $sql; COMMIT"); }
sub finish { my ($session, $sql) = @_; my $state = $session->state("$sql; COMMIT"); $session->query('ROLLBACK'); return $state; }
sub add { my ($columns, $values) = @_; return "INSERT INTO t (id, $columns) VALUES (50, $values)"; }
sub bump { my ($id) = @_; return "UPDATE duty SET v = v + 1 WHERE id = $id"; }

# While only one node uses SERIALIZABLE, a single dependency is no reason to fail
$one->query("$BEGIN; SELECT FROM duty WHERE id = 1");
commit($local, bump(1));
is(finish($one, bump(2)), '', 'one node alone aborts no more than a single server');

$one->query("$BEGIN; SELECT FROM duty WHERE id = 1");
commit($local, bump(1));
is($two->query("$BEGIN READ ONLY DEFERRABLE; SELECT v FROM duty ORDER BY id; COMMIT"), "2\n1", 'a reader on another node sees the second of two writers');
is(finish($one, bump(2)), '40001', 'so the first can no longer commit');

sub outcome
{
	my ($read, $write) = @_;
	$two->query('DELETE FROM child; DELETE FROM t; INSERT INTO t (id, a, b, v) VALUES (1, 1, 1, 0), (2, 2, 2, 0)');
	$one->query("$BEGIN; $read");
	commit($two, $write);
	return finish($one, $WRITE);
}

my $PARALLEL = 'SET LOCAL ' . (MtmCluster::postgres_version() < 16 ? 'force_parallel_mode' : 'debug_parallel_query') . ' = on';
my $DELETE = 'DELETE FROM t WHERE id = 1';
my $OTHER = 'DELETE FROM t WHERE id = 2';

# A read, a write that changes its result, and one that must not be taken for that
for my $case (
	[ 'id = 1', 'UPDATE t SET v = 1 WHERE id = 1', $OTHER ],
	[ 'a = 1', 'UPDATE t SET a = 7 WHERE id = 1' ],
	[ 'a = 7::smallint', 'UPDATE t SET a = 7 WHERE id = 1', add(a => 8) ],
	[ 'a >= -10 AND a < -5', add(a => -6), add(a => -5) ],
	[ 'a > 9223372036854775806', add(a => '9223372036854775807'), add(a => 'NULL') ],
	[ 'a IS NULL', add(a => 'NULL'), add(a => 0) ],
	[ 'a IN (5, NULL, 9) AND b > 3', add('a, b', '9, 4'), add('a, b', '7, 4') ],
	[ '(a, b) > (5, 5)', add('a, b', '5, 6'), add('a, b', '4, 6') ],
	[ 'a = 5 OR n = 1.0', add(n => '1.000'), add(n => 2) ],
	[ 'n > 1', add(n => '1.00000000000000000000001') ],
	[ 'f = 0::float8', add(f => "'-0'"), add(f => -1) ],
	[ 'f > 1e30', add(f => "'NaN'") ],
	[ "s = 'x'", add(s => "'x'"), add(s => "'X'") ],
	[ "s > 'x'", add(s => "'y'") ],
	postgres_has('ICU') ? [ "s = 'x' COLLATE nocase", add(s => "'X'") ] : (),
	[ "s ~>~ 'abcdefgh1' AND s ~<~ 'b'", add(s => "'abcdefgh2'"), add(s => "'abc'") ],
	[ "u > '${\(7 x 32)}'", add(u => "'${\(8 x 32)}'"), add(u => "'${\(6 x 32)}'") ],
	[ "SET LOCAL timezone = 9; SELECT FROM t WHERE ts >= date '2020-01-02'", add(ts => "'2020-01-01 15:00Z'"), add(ts => "'2020-01-01 14:59Z'") ],
	[ "lower(s) = 'x'", add(s => "'X'"), add(s => "'Y'") ],
	[ 'SELECT FROM ratio WHERE k <> 0 AND 100 / k = 50', 'UPDATE ratio SET k = 4 WHERE k = 2', 'INSERT INTO ratio VALUES (5)' ],
	[ 'SELECT FROM ratio WHERE k <> 0 AND 100 / k > 50', 'UPDATE ratio SET k = 1 WHERE k = 0', 'DELETE FROM ratio WHERE k = 5' ],
	[ 'SELECT FROM ratio WHERE k <> 0 AND 100 / k = 1 AND -k = -70', 'INSERT INTO ratio VALUES (70)', 'INSERT INTO ratio VALUES (71)' ],
	[ "ch = 'x '", add(ch => "'x'"), add(ch => "'y'") ],
	[ "m = 'ok'", add(m => "'ok'"), add(m => "'sad'") ],
	[ "v > 0 AND d = timestamp '2020-01-01'", add('d, v', "'2020-01-01', 1") ],
	[ "tags @> '{1}'", add(tags => "'{1}'") ],
	[ "ctid < '(1000,0)'", $DELETE ],
	[ "SET LOCAL enable_bitmapscan = off; SELECT p FROM t WHERE p <@ box '(0,0),(2,2)'", add(p => "'(1,1)'") ],
	[ 'SELECT (SELECT v FROM t WHERE id = g) FROM generate_series(3, 9000) g', add(v => 1), $OTHER ],
	[ 'id = 4000', 'INSERT INTO t SELECT generate_series(10, 5000)' ],
	[ 'SELECT FROM t TABLESAMPLE SYSTEM (100)', $DELETE ],
	[ 'COPY t TO STDOUT', $DELETE, bump(1) ],
	[ "$PARALLEL; SELECT count(*) FROM t", $DELETE, bump(1) ],
	[ "$PARALLEL; SELECT count_t()", $DELETE ],
	[ 'SAVEPOINT s; SELECT FROM t WHERE id = 1; ROLLBACK TO s', $DELETE ],
	[ 'INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING', $DELETE, $OTHER ],
	[ "DO 'BEGIN INSERT INTO t VALUES (1); EXCEPTION WHEN unique_violation THEN END'", $DELETE, $OTHER ],
	[ "DO 'BEGIN INSERT INTO child VALUES (50); EXCEPTION WHEN foreign_key_violation THEN END'", add(v => 1) ],
	[ 'INSERT INTO child VALUES (1); SELECT FROM t WHERE id = 2', $OTHER, 'UPDATE t SET v = 1 WHERE id = 1' ],
	[ 'MERGE INTO t USING (SELECT 50 k) s ON id = k WHEN MATCHED THEN DELETE', add(v => 1) ],
	[ 'SELECT FROM parts WHERE k = 1', 'INSERT INTO parts VALUES (1)', 'INSERT INTO parts VALUES (2)' ],
	[ 'SELECT FROM parts WHERE k = 3', 'CREATE TABLE part3 AS SELECT 3 k; ALTER TABLE parts ATTACH PARTITION part3 FOR VALUES IN (3)' ],
	[ 'SELECT lo_get(1)', "SELECT lo_put(1, 0, 'x')", "SELECT lo_put(2, 0, 'x')" ],
	[ 'TABLE t; SET LOCAL multimaster.serializable = node', $DELETE ],
	[ 'SET LOCAL multimaster.serializable = node; TABLE t; SET LOCAL multimaster.serializable = cluster', $DELETE ])
{
	my ($read, $hit, $miss) = @$case;
	$read = "SELECT * FROM t WHERE $read" if $read !~ /^[A-Z]/;
	is(outcome($read, $hit), '40001', "$read | $hit");
	is(outcome($read, $miss), '', "... but not $miss") if defined $miss;
}
is(outcome('SET LOCAL multimaster.serializable = node; TABLE t', $DELETE), '', 'without the setting, nothing is checked');

# Between the snapshot and the read
for my $case (
	[ 'INSERT INTO old.r VALUES (1)', 'CREATE INDEX ON old.r (x)', 'SELECT FROM old.r WHERE x = 1' ],
	[ 'INSERT INTO old.r VALUES (1)', 'ALTER SCHEMA old RENAME TO new', 'TABLE new.r' ],
	[ 'INSERT INTO new.r VALUES (1)', 'ALTER TABLE new.r RENAME TO q', 'TABLE new.q' ],
	[ add(m => "'ok'"), "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'", "SELECT FROM t WHERE m = 'fine'" ],
	[ 'TRUNCATE new.q', 'SELECT', 'TABLE new.q' ])
{
	my ($write, $ddl, $read) = @$case;
	$one->query("$BEGIN; SELECT");
	commit($two, $write);
	$local->query("SELECT; $ddl");
	is(finish($one, "$read; $WRITE"), '40001', join ' | ', @$case);
}

$one->query("$BEGIN; SELECT");
commit($two, 'INSERT INTO new.q VALUES (1)');
$local->query('SELECT');
is(finish($one, 'CREATE INDEX ON new.q (x); ALTER TABLE new.q ADD CHECK (x > 0)'), '', 'the scans of DDL are not reads');

for my $case ([ 60, 'SELECT FROM t WHERE id = 60', '40001' ], [ 61, 'SELECT', '23505' ])
{
	my ($id, $read, $state) = @$case;
	$one->query("$BEGIN; $read");
	commit($two, "INSERT INTO t VALUES ($id)");
	$local->query('SELECT');
	is(finish($one, "INSERT INTO t VALUES ($id)"), $state, "a concurrent duplicate after $read");
}
is(finish($one, "$BEGIN; TABLE t; INSERT INTO t VALUES (60)"), '23505', 'a visible duplicate');

my $snapshot = $local->query("$BEGIN; SELECT pg_export_snapshot()");
my $before = $local->query('TABLE duty');
commit($two, bump(1));
$one->query("SELECT; $BEGIN; SET TRANSACTION SNAPSHOT '$snapshot'");
is($one->query('TABLE duty'), $before, 'an imported snapshot is not replaced');
is(finish($one, $WRITE), '40001', 'and is checked from where it was taken');
is(finish($local, 'TABLE duty'), '', 'a transaction that only reads commits');

is(finish($one, "$BEGIN; $WRITE; PREPARE TRANSACTION 'p'"), '0A000', 'a writer cannot be prepared');
is(finish($one, "$BEGIN; TABLE t; PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'"), '', 'a reader can');

$c->set_leader(2);
$one->query("$BEGIN; TABLE duty");
commit($two, bump(1));
$c->set_leader(3);
is(finish($one, $WRITE), '40001', 'a new leader knows the marks');

# Each attempt lets another node overwrite its read, unless that COMMIT has to wait
my $won = poll_until(sub {
	$three->query("$BEGIN; TABLE duty");
	$two->query("$BEGIN; " . bump(1));
	$two->send('COMMIT');
	$two->is_busy(0.02);
	my $state = finish($three, $WRITE);
	$two->received_state eq '' or die "the short transaction has failed\n";
	return $state eq '';
});
ok($won, 'a transaction that keeps losing gets through');

done_testing();
