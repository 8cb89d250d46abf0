# ALTER TABLE recreates the same indexes on all nodes, whatever their catalogs contain besides.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, set => ['autovacuum=off']);

# --- on node 2, the second index gets an earlier place in pg_depend than the first

$c->query(1, <<'SQL');
CREATE TABLE p (id int, n int) PARTITION BY LIST (id);
CREATE TABLE p1 PARTITION OF p DEFAULT;
CREATE TABLE a_partition_with_a_name_so_long_that_index_names_are_truncated PARTITION OF p FOR VALUES IN (1);
DO $$ BEGIN FOR i IN 1..100 LOOP EXECUTE format('CREATE DOMAIN filler%s AS p', i); END LOOP; END $$;
CREATE INDEX plus ON p ((n + 1));
DO $$ BEGIN FOR i IN 1..100 LOOP EXECUTE format('DROP DOMAIN filler%s', i); END LOOP; END $$;
SQL
$c->sync;
$c->query(2, 'VACUUM (INDEX_CLEANUP ON) pg_depend');
$c->query(2, 'CREATE INDEX minus ON p ((n - 1))');
$c->sync;
$c->query(1, 'ALTER TABLE p ALTER n TYPE bigint');
$c->everywhere_is(q{SELECT inhparent::regclass FROM pg_inherits WHERE inhrelid = 'p1_expr_idx'::regclass}, 'plus',
	'the indexes of a partition keep their names');

if (postgres_version() >= 17)
{
	$c->query(1, <<'SQL');
CREATE TABLE g (id int, n int GENERATED ALWAYS AS (id) STORED) PARTITION BY LIST (id);
CREATE TABLE g1 PARTITION OF g DEFAULT;
DO $$ BEGIN FOR i IN 1..200 LOOP EXECUTE format('CREATE DOMAIN filler%s AS g', i); END LOOP; END $$;
CREATE INDEX g_plus ON g ((n + 1));
DO $$ BEGIN FOR i IN 1..200 LOOP EXECUTE format('DROP DOMAIN filler%s', i); END LOOP; END $$;
SQL
	$c->sync;
	$c->query(2, $_) for 'VACUUM (INDEX_CLEANUP ON) pg_depend', 'CREATE INDEX g_minus ON g ((n - 1))';
	$c->sync;
	$c->query(1, 'ALTER TABLE g ALTER n SET EXPRESSION AS (-id)');
	$c->everywhere_is(q{SELECT inhparent::regclass FROM pg_inherits WHERE inhrelid = 'g1_expr_idx'::regclass}, 'g_plus',
		'also after SET EXPRESSION');
}

# --- node 2 has not finished a DROP INDEX CONCURRENTLY

$c->query(1, 'CREATE TABLE t (id int, n int); CREATE TABLE busy (id int)');
my $indexes = q{SELECT count(*) FROM pg_index WHERE indrelid = 't'::regclass};
my ($blocker, $building) = ($c->session(2), $c->session(1));
$c->sync;
$blocker->query('BEGIN; LOCK TABLE busy IN ROW EXCLUSIVE MODE');
$building->send('CREATE INDEX CONCURRENTLY ON busy (id)');
poll_until(sub { $c->query(2, q{SELECT count(*) FROM mtm.builds WHERE state = 'running'}) }) or die 'the builder is not busy';
for my $change ('ALTER n TYPE bigint', 'ADD r float8 DEFAULT random()')
{
	$c->query(1, $_) for 'CREATE UNIQUE INDEX going ON t (n)', 'DROP INDEX CONCURRENTLY going', 'INSERT INTO t (n) VALUES (1), (1)';
	$c->sync;
	is($c->query(2, $indexes), 1, 'node 2 still has the index');
	$c->query(1, "ALTER TABLE t $change");
	$c->everywhere_is($indexes, 0, "$change does not bring it back");
	$c->query(1, 'TRUNCATE t');
}
$c->query(1, $_) for 'CREATE UNIQUE INDEX going ON t (n)', 'DROP INDEX CONCURRENTLY going', 'INSERT INTO t (n) VALUES (1), (1)';
$c->sync;
is(($c->try(2, 'SET multimaster.maintenance = local; REINDEX TABLE t'))[1], '', 'REINDEX does not try to build it');
$c->everywhere_is($indexes, 0, 'and removes it');

my $twice = q{CREATE FUNCTION twice(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 2 * $1'};
for my $node (1, 2)
{
	$c->query(1, "$twice; CREATE INDEX going ON t (twice(id)); CREATE INDEX staying ON t (id)");
	# Otherwise the statement would wait until node 2 has removed an index that uses a function
	$c->session(1, setup => ['SET multimaster.ddl_precedence = on'])->query('DROP INDEX CONCURRENTLY going');
	$c->sync;
	$c->query($node, "CREATE TABLE copy$node (LIKE t INCLUDING ALL)");
	$c->everywhere_is("SELECT indexname FROM pg_indexes WHERE tablename = 'copy$node'", "copy${node}_id_idx", "LIKE on node $node does not copy it");
	is($c->query(2, $indexes), 2, 'node 2 still has it');
	is(($c->try($node, 'DROP FUNCTION twice; DROP INDEX staying'))[1], '', "node $node can drop its function");
	$c->everywhere_is($indexes, 0, 'which removes it');
}
$blocker->query('ROLLBACK');
is($building->received_state, '', 'the builder continues');

# --- a REINDEX CONCURRENTLY was interrupted on node 2

$c->query(1, "$twice; CREATE INDEX going ON t (twice(id))");
$c->sync;
my $reindexing = $c->session(2);
$blocker->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
$reindexing->send('REINDEX INDEX CONCURRENTLY going');
$c->wait_until_waits($reindexing, "wait_event = 'virtualxid'");
$blocker->query("SELECT pg_cancel_backend($reindexing->{backend})");
$reindexing->receive;
$blocker->query('COMMIT');
$c->query(1, 'DROP INDEX going');
is(($c->try(1, 'DROP FUNCTION twice'))[1], '', 'its copy of the index does not keep the function');
$c->everywhere_is($indexes, 0, 'and is removed');

# --- each node builds an index for a session of the other one, which must not wait with a snapshot

$c->query(1, 'CREATE TABLE from1 (n int); CREATE TABLE from2 (n int)');
$c->sync;
my %writer = map { $_ => $c->session(3 - $_) } 1, 2;
my %creator = map { $_ => $c->session($_) } 1, 2;
$writer{$_}->query("BEGIN; LOCK TABLE from$_ IN ROW EXCLUSIVE MODE") for 1, 2;
for my $node (1, 2)
{
	$creator{$node}->send("CREATE INDEX CONCURRENTLY ON from$node ((n + 1))");
	poll_until(sub { $c->query(3 - $node, q{SELECT count(*) FROM mtm.builds WHERE state = 'running' AND name ~ '^from'}) })
		or timed_out('the builder has not started');
}
$_->query('ROLLBACK') for values %writer;
is($creator{$_}->received_state, '', "node $_ finishes its index while the other node creates one too") for 1, 2;

done_testing();
