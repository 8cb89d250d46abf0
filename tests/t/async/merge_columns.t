# Column-level merge, counters that begin with an upsert, and generated columns of merged rows.
#
# Environment: MTM_ROUNDS (length of the concurrent and random parts), MTM_TEST_SEED.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer;
use MtmSession;
use Test::More;

my $c = MtmCluster->new(nodes => 3, mode => 'eventual');

sub error_of { my ($sql) = @_; return ($c->try(1, $sql))[1]; }

# Runs node => statement pairs in this order, while no node merges
sub apart
{
	my (@steps) = @_;
	$c->sync;
	my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
	$c->pause_appliers;
	$c->query(splice @steps, 0, 2) while @steps;
	kill 'CONT', @exchange;
	return;
}

$c->query(1, <<'SQL');
CREATE EXTENSION bdr;
CREATE TABLE t (id int PRIMARY KEY, gone int, a int, b text, c int);
ALTER TABLE t DROP gone;
CREATE TABLE pair (x int, y int, PRIMARY KEY (x, y));
CREATE TABLE tied (id int PRIMARY KEY, low int, high int, CHECK (low < high), u int, v int, UNIQUE (u, v),
	x int, y int, FOREIGN KEY (x, y) REFERENCES pair, p int, q int, free int);
CREATE INDEX ON tied ((10 / (p - q)));
CREATE TABLE item (id int PRIMARY KEY, a int, b int, ratio int GENERATED ALWAYS AS (100 / (a - b)) STORED,
	x int, y int, total int GENERATED ALWAYS AS (x + y) STORED CHECK (total < 10));
CREATE TABLE parted (id int PRIMARY KEY, a int, b int, n int NOT NULL DEFAULT 0) PARTITION BY RANGE (id);
CREATE TABLE counter (id int PRIMARY KEY, n int NOT NULL, credit numeric(10, 2) NOT NULL DEFAULT 100,
	twice int GENERATED ALWAYS AS (2 * n) STORED);
SELECT bdr.alter_table_conflict_detection('t', 'column_modify_timestamp', 'cts');
SELECT mtm.set_column_merge(r) FROM unnest('{tied,item,parted}'::regclass[]) r;
SELECT mtm.set_delta_column('counter', 'n'), mtm.set_delta_column('counter', 'credit'), mtm.set_delta_column('parted', 'n');
CREATE TABLE part (n int NOT NULL, b int, a int, id int NOT NULL);
ALTER TABLE parted ATTACH PARTITION part DEFAULT;
INSERT INTO t VALUES (1, 0, '', 0);
INSERT INTO pair VALUES (0, 0), (1, 0), (0, 1);
INSERT INTO tied VALUES (1, 0, 10, 0, 0, 0, 0, 1, 2, 0), (2, 0, 10, 1, 1, 0, 0, 1, 2, 0);
INSERT INTO item (id, a, b, x, y) VALUES (1, 2, 1, 0, 0), (2, 2, 1, 0, 0);
INSERT INTO parted VALUES (1, 0, 0);
SQL

# ---- columns ----

my $large = "(SELECT string_agg(md5(g::text), '') FROM generate_series(1, 500) g)";
apart(1 => 'UPDATE t SET a = 9; UPDATE t SET a = 1', 2 => "UPDATE t SET b = $large",
	3 => 'BEGIN; UPDATE t SET a = a, c = NULL; SAVEPOINT s; UPDATE t SET a = 7; ROLLBACK TO s; COMMIT');
$c->everywhere_is("SELECT a, b = $large, c IS NULL FROM t", '1|t|t', 'updates of three columns on three nodes survive');
apart(1 => "UPDATE t SET b = 'new'", 2 => "UPDATE t SET a = 2, b = $large");
$c->everywhere_is('SELECT a, b FROM t', '2|new', 'assigning an equal out-of-line value is no change');
$c->everywhere_is('SELECT count(*) FROM mtm.conflict_history', 0, 'none of this is a conflict');

apart(1 => "UPDATE t SET a = 10, b = 'one'", 2 => 'UPDATE t SET a = 20', 1 => 'UPDATE t SET c = 1');
$c->everywhere_is('TABLE t', '1|20|one|1', 'the later update of a column wins, whatever else the row had since');
$c->everywhere_is("SELECT CASE resolution WHEN 'skip' THEN remote_row ELSE local_row END ->> 'a' FROM mtm.conflict_history",
	10, 'the lost value is in the history');

apart(1 => "DELETE FROM t; INSERT INTO t VALUES (1, 0, '', 0)", 1 => 'UPDATE t SET a = 1', 2 => 'UPDATE t SET a = 2, c = 2');
$c->everywhere_is('TABLE t', '1|1||0', 'column versions of a deleted row do not affect its successor');

apart(1 => 'UPDATE tied SET low = 8, u = 1, x = 1, p = 3, free = 1 WHERE id = 1',
	2 => 'UPDATE tied SET high = 5, v = 1, y = 1, q = 3 WHERE id = 1');
$c->everywhere_is('TABLE tied ORDER BY id', "1|0|5|0|1|0|1|1|3|1\n2|0|10|1|1|0|0|1|2|0",
	'the columns of a CHECK, unique key, foreign key or index expression come from one update');

apart(1 => 'UPDATE tied SET u = 7, v = 7 WHERE id = 1', 2 => 'UPDATE tied SET u = 7, v = 7 WHERE id = 2', 3 => 'UPDATE tied SET free = 3');
$c->everywhere_is('SELECT u, v, free FROM tied ORDER BY id', "7|7|3\n1|1|3", 'undoing a unique conflict keeps the other columns');

apart(1 => 'UPDATE item SET a = 10, x = 6', 2 => 'UPDATE item SET b = 5 * id, y = 7');
$c->everywhere_is('TABLE item ORDER BY id', "1|10|5|20|0|7|7\n2|10|10||0|7|7",
	'a generated column is recomputed, null if that fails, and tied to its inputs if it has a constraint');
$c->everywhere_is("SELECT remote_row ->> 'id' FROM mtm.conflict_history WHERE conflict_type = 'generated_column_failed'",
	2, 'the failure is in the history');
$c->query(1, 'UPDATE item SET b = 0 WHERE id = 2');

apart(map { $_ => 'UPDATE parted SET ' . (qw(a b b))[ $_ - 1 ] . " = $_, n = n + 1;"
	  . 'INSERT INTO parted VALUES (2, 0, 0, 1) ON CONFLICT (id) DO UPDATE SET n = parted.n + 1' } $c->nodes);
$c->everywhere_is('TABLE parted ORDER BY id', "1|1|3|3\n2|0|0|3", 'a partition with another column order follows its parent');

$c->query(2, 'ALTER TABLE t RENAME a TO z; ALTER TABLE t DROP c, ADD a int DEFAULT 5, ALTER z TYPE bigint, ADD CHECK (z < a)');
apart(1 => "UPDATE t SET z = 4, b = 'kept'", 2 => 'UPDATE t SET a = 2');
$c->everywhere_is('TABLE t', '1|1|kept|2', 'DDL changes columns and groups');

# ---- counters ----

sub upsert { my ($id, $n) = @_; return "INSERT INTO counter VALUES ($id, $n) ON CONFLICT (id) DO UPDATE SET n = counter.n + excluded.n"; }

my @counters = (
	[ 'ten upserts on each node', '30|100.00|60', 10, upsert('ID', 1) ],
	[ 'MERGE', '12|100.00|24', 2,
		'MERGE INTO counter USING (VALUES (ID)) s (k) ON id = k WHEN MATCHED THEN UPDATE SET n = n + 2 WHEN NOT MATCHED THEN INSERT VALUES (k, 2)' ],
	[ 'an upsert in WITH', '3|100.00|6', 1, 'WITH w AS (' . upsert('ID', 1) . ') SELECT' ],
	[ 'DO NOTHING, then UPDATE', '0|91.00|0', 2,
		'INSERT INTO counter VALUES (ID, 0) ON CONFLICT DO NOTHING; UPDATE counter SET credit = credit - 1.5 WHERE id = ID' ],
	[ 'an opening balance less a parameter', '7|94.00|14', 1,
		'SET LOCAL plan_cache_mode = force_generic_plan; DO $$ DECLARE price int := 2; BEGIN INSERT INTO counter VALUES (ID, 7, 100 - price)'
		  . ' ON CONFLICT (id) DO UPDATE SET n = excluded.n, credit = counter.credit - price; END $$' ],
	[ 'plain inserts do not add up', '5|100.00|10', 1, 'INSERT INTO counter VALUES (ID, 5)' ]);
apart(map { my ($id, $case) = ($_, $counters[$_]); map { $_ => $case->[3] =~ s/ID/$id/gr } ($c->nodes) x $case->[2] } keys @counters);
$c->everywhere_is("SELECT n, credit, twice FROM counter WHERE id = $_", $counters[$_][1], $counters[$_][0]) for keys @counters;

apart(1 => upsert(10, 1), 1 => 'UPDATE counter SET credit = credit + 5 WHERE id = 10', 2 => upsert(10, 10), 3 => upsert(10, 100),
	3 => 'UPDATE counter SET credit = 0 WHERE id = 10', 1 => 'DELETE FROM counter WHERE id = 10');
$c->everywhere_is('SELECT n, credit FROM counter WHERE id = 10', '110|0.00', 'a DELETE cancels what its node had added');
apart(1 => upsert(11, 1), 1 => 'TRUNCATE counter', 2 => upsert(11, 10), 3 => upsert(11, 100));
$c->everywhere_is('SELECT n, twice FROM counter', '110|220', 'so does TRUNCATE');

my $nan = "UPDATE counter SET credit = 'NaN' WHERE id = 13";
apart(1 => upsert(13, 1), 1 => $nan, 2 => upsert(13, 10), 1 => 'DELETE FROM counter WHERE id = 13');
$c->everywhere_is('SELECT n, credit FROM counter WHERE id = 13', '10|100.00', 'a NaN is canceled too');

$c->query(1, "CREATE TABLE hits (id serial PRIMARY KEY, page text NOT NULL UNIQUE, n int NOT NULL);
	ALTER TABLE hits REPLICA IDENTITY USING INDEX hits_page_key; SELECT mtm.set_delta_column('hits', 'n')");
apart(map { $_ => "INSERT INTO hits (page, n) VALUES ('a', 1) ON CONFLICT (page) DO UPDATE SET n = hits.n + 1" } ($c->nodes) x 2);
$c->everywhere_is('SELECT page, n FROM hits', 'a|6', 'upserts with a surrogate key add up if their arbiter is the replica identity');

# ---- sessions that race with the merge ----

my $rounds = $ENV{MTM_ROUNDS} // 100;
$c->query(1, "CREATE TABLE busy (id int PRIMARY KEY, c1 int, c2 int, c3 int, total int GENERATED ALWAYS AS (c1 + c2 + c3) STORED);
	SELECT mtm.set_column_merge('busy'); INSERT INTO busy VALUES (1, 0, 0, 0)");
$c->sync;
my %writer = map { $_ => $c->session($_) } $c->nodes;
# All nodes move on to a new counter at the same time.  A deadlock with the merge repeats the round.
$writer{$_}->send(<<"SQL") for $c->nodes;
DO \$\$ DECLARE done int := 0; BEGIN
	WHILE done < $rounds LOOP
		BEGIN
			@{[ upsert('100 + floor(extract(epoch FROM clock_timestamp()) * 50) % 1000000', 1) ]};
			UPDATE busy SET c$_ = c$_ + 1;
			done := done + 1;
		EXCEPTION WHEN deadlock_detected THEN
		END;
		COMMIT;
		PERFORM pg_sleep(0.002);
	END LOOP;
END \$\$
SQL
is($writer{$_}->received_state(2 * $TIMEOUT), '', "node $_ has written") for $c->nodes;
$_->close for values %writer;
$c->everywhere_is('SELECT c1, c2, c3, total, (SELECT sum(n) FROM counter WHERE id >= 100) FROM busy',
	join('|', ($rounds) x 3, (3 * $rounds) x 2), 'every committed increment is counted once');

# ---- random updates of constrained columns ----

srand $SEED;
$c->query(1, "CREATE TABLE seat (id int PRIMARY KEY, u int UNIQUE, v int UNIQUE, low int, high int, CHECK (low <= high),
		next int REFERENCES seat (u) ON UPDATE CASCADE, n int NOT NULL DEFAULT 0);
	SELECT mtm.set_column_merge('seat'), mtm.set_delta_column('seat', 'n');
	INSERT INTO seat SELECT g, g, g, 0, 8, g FROM generate_series(1, 4) g");
for my $round (1 .. $rounds / 50)
{
	my $change = 'DO $$ BEGIN UPDATE seat SET n = n + 1 WHERE id = %1$d; BEGIN UPDATE seat SET %2$s = %3$d WHERE id = %1$d;'
	  . ' EXCEPTION WHEN integrity_constraint_violation THEN END; END $$';
	apart(map { (1 + int rand 3) => sprintf $change, 1 + rand 4, (qw(u u v next low high))[ rand 6 ], 1 + rand 7 } 1 .. 12);

	# Repairs can conflict again, so there is no fixed number of exchanges to wait for
	poll_until(sub { $c->sync; 1 == keys %{ { map { $c->query($_, 'TABLE seat ORDER BY id') => 1 } $c->nodes } } })
	  or die "round $round: the nodes do not converge";
	$c->everywhere_is('SELECT count(DISTINCT u), count(DISTINCT v), bool_and(low <= high AND next IN (SELECT u FROM seat)), sum(n) FROM seat',
		'4|4|t|' . 12 * $round, "round $round: all rows, constraints and increments are intact");
}

# ---- refusals, and turning it off ----

$c->query(1, 'CREATE ROLE stranger; CREATE VIEW shown AS SELECT 1; ALTER TABLE item ALTER x SET NOT NULL');
like(error_of("SET LOCAL ROLE stranger; SELECT mtm.set_column_merge('pair')"), qr/^42501: must be owner/, 'only the owner chooses');
like(error_of("SELECT mtm.set_column_merge('shown')"), qr/^42809: "shown" is not a table/, 'a view');
like(error_of("SELECT mtm.set_column_merge('part', false)"), qr/^55000: .*partition "part" alone/, 'one partition');
like(error_of("SELECT bdr.alter_table_conflict_detection('t', 'other')"), qr/^0A000/, 'an unknown method');
like(error_of($_), qr/^0A000: table "\w+" could get outdated generated values/, $_)
	for "SELECT mtm.set_delta_column('item', 'x')", 'ALTER TABLE counter ADD CHECK (twice >= 0)';
$c->query(3, "SELECT bdr.alter_table_conflict_detection('item', 'row_origin')");
apart(1 => 'UPDATE item SET a = 55 WHERE id = 1', 2 => 'UPDATE item SET x = 1 WHERE id = 1');
$c->everywhere_is('SELECT a, x FROM item WHERE id = 1', '10|1', 'rows are merged whole again');

# ---- publications must not stop writes to our own tables ----

# Row versions and images are changed without the executor, which is what checks publications
is( $c->query(1, q{SELECT relname FROM pg_class WHERE relnamespace = 'mtm'::regnamespace AND relkind = 'r' AND relpersistence = 'p'
	AND relreplident <> 'f' AND pg_get_replica_identity_index(oid) IS NULL AND relname !~ '^row_(versions|images)'}),
	'', 'every table that SQL may change has a replica identity');
$c->query(1, "CREATE PUBLICATION everything FOR ALL TABLES; CREATE PUBLICATION few;
	CREATE PUBLICATION inserts FOR TABLE mtm.conflict_history (relname) WITH (publish = 'insert')");
like(error_of($_), qr/^0A000: publication would prevent/, $_)
	for "CREATE PUBLICATION p FOR TABLE mtm.statements WHERE (state = 'stored')",
	'ALTER PUBLICATION few ADD TABLE mtm.members (name)', "ALTER PUBLICATION inserts SET (publish = 'delete')";
$c->query(2, "SET LOCAL allow_system_table_mods = on; UPDATE mtm.conflict_history SET noted_at = '2001-01-01'");

# ---- a new node, maintenance and a crash ----

my $fourth = MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'fsync = off' ]);
MtmSession->new($fourth->uri)->query($c->query(1, q{SELECT format('CREATE DATABASE joined TEMPLATE template0 ENCODING %s LC_COLLATE %L LC_CTYPE %L',
	encoding, datcollate, datctype) FROM pg_database WHERE datname = current_database()}));
my $uri = $fourth->uri . ' dbname=joined';
my $four = MtmSession->new($uri);
$four->query($_) for 'CREATE ROLE stranger', 'CREATE EXTENSION bdr CASCADE',
	sprintf('SELECT mtm.join_cluster($$%s$$, $$four$$, $$%s$$)', $c->uri(1), $uri);
$c->query($_, 'SELECT mtm.wait_for_node(4, mtm.peer_position(4))') for $c->nodes;
$c->sync;

# Node 2 has merged node 3's changes when it crashes, and gets the older ones of node 4 afterwards
my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
$c->pause_appliers;
$four->query($_) for "UPDATE t SET a = 40, b = 'four'", upsert(12, 1000);
$four->close;
$fourth->stop;
$c->query(2, "UPDATE t SET b = 'two'; " . upsert(12, 1));
$c->query(3, upsert(12, 10));
kill 'CONT', @exchange;
$c->sync;
$c->query(2, 'VACUUM FULL t, counter, mtm.row_versions1, mtm.delta_shares');
$c->kill(2);
$c->start(2);
$fourth->start;
$c->wait_online;
$four = MtmSession->new($uri);
for my $node ($c->nodes)
{
	$c->query($node, "SELECT mtm.wait_for_node(4, mtm.peer_position(4), '$TIMEOUT s')");
	$four->query("SELECT mtm.wait_for_node($node, mtm.peer_position($node), '$TIMEOUT s')");
}
my $both = 'SELECT a, b, n FROM t, counter WHERE counter.id = 12';
$c->everywhere_is($both, '40|two|1011', 'column versions and shares survive VACUUM FULL and a crash');
is($four->query($both), '40|two|1011', 'the new node follows the same rules');
ok(poll_until(sub { $c->query(2, "SELECT count(*) FROM mtm.conflict_history WHERE noted_at < '2002-01-01'") == 0 }),
	'old conflicts are purged in spite of the publications');
$c->query(1, "SELECT mtm.part_node('four')");

done_testing;
