# A materialized view has the rows of its origin on every node, whatever was
# committed while its query ran and whatever the query calls.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(nodes => 3, set => ['multimaster.heartbeat_recv_timeout=5s']);
$c->script(1, q{
	CREATE TABLE t (id int PRIMARY KEY, v int);
	INSERT INTO t SELECT g, g FROM generate_series(1, 1000) g;
	CREATE ROLE maker LOGIN;
	GRANT ALL ON SCHEMA public TO maker;
	GRANT SELECT ON t TO maker});
$c->sync;

my $TOTAL = 'SELECT sum(v) AS v, count(*) AS n FROM t';

sub digest_of { my ($rows) = @_; return "SELECT count(*), md5(string_agg(m::text, ' ' ORDER BY m::text)) FROM $rows m"; }

# The number and checksum of the rows that a query returns now
sub result_of
{
	my ($query) = @_;
	$c->sync;
	return $c->query(1, digest_of("($query)"));
}

# Every node's view has the expected result_of().  For volatile queries only the number of
# rows is given, and the nodes must agree on the rest.  Returns the digest.
sub same
{
	my ($view, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$expected .= result_of("TABLE $view") =~ s/^\d+//r if $expected !~ /\|/;
	$c->everywhere_is(digest_of($view), $expected, $name);
	return $expected;
}

# Another node commits to the table while the transaction is open
sub amid
{
	my ($sql) = @_;
	my $s = $c->session(1);
	$s->query('BEGIN');
	$s->query($sql);
	$c->query(2, 'UPDATE t SET v = v + 1 WHERE id <= 10');
	$c->sync;
	$s->query('COMMIT');
	return;
}

# --- what is committed meanwhile ---

my $expected = result_of($TOTAL);
amid("CREATE MATERIALIZED VIEW total AS $TOTAL");
same('total', $expected, 'CREATE: a commit of another node comes in between');
$expected = result_of($TOTAL);
amid('REFRESH MATERIALIZED VIEW total');
same('total', $expected, 'REFRESH');
$c->query(1, 'CREATE MATERIALIZED VIEW every AS SELECT id, v FROM t');
$c->query(1, 'CREATE UNIQUE INDEX every_id ON every (id)');
$c->query(3, 'UPDATE t SET v = -v WHERE id > 990');
$expected = result_of('TABLE t');
amid('REFRESH MATERIALIZED VIEW CONCURRENTLY every');
same('every', $expected, 'REFRESH CONCURRENTLY');
$c->everywhere_is(q{SET enable_seqscan = off; SELECT v FROM every WHERE id = 1000}, '-1000', 'its index leads to the new rows');
my $s = $c->session(1);
$s->query('BEGIN; SAVEPOINT a; REFRESH MATERIALIZED VIEW total; ROLLBACK TO a; UPDATE t SET v = 0 WHERE id = 1; REFRESH MATERIALIZED VIEW total; COMMIT');
same('total', result_of($TOTAL), 'taken back and done again');

# --- what is of each node ---

$c->query(3, 'CREATE MATERIALIZED VIEW chance AS SELECT g, random() AS r, clock_timestamp() AS at, pg_backend_pid() AS pid FROM generate_series(1, 100) g');
my $first = same('chance', 100, 'volatile functions');
$c->query(2, 'REFRESH MATERIALIZED VIEW chance');
isnt(same('chance', 100, 'volatile functions, on another node'), $first, 'they were called again');
$c->query(2, 'CREATE SEQUENCE counter');
$c->query(2, q{CREATE MATERIALIZED VIEW numbered AS SELECT nextval('counter') AS n FROM generate_series(1, 10)});
same('numbered', 10, 'numbers of a sequence');

# --- forms of the statement ---

$c->query(1, 'CREATE MATERIALIZED VIEW later AS SELECT id FROM t WITH NO DATA');
$c->sync;
is(($c->try($_, 'SELECT * FROM later'))[1] =~ /^(\w+)/ ? $1 : '', '55000', "not populated on node $_") for $c->nodes;
$c->query(2, 'REFRESH MATERIALIZED VIEW later');
same('later', result_of('SELECT id FROM t'), 'populated later');
$c->query(2, 'REFRESH MATERIALIZED VIEW later WITH NO DATA');
$c->sync;
is(($c->try($_, 'SELECT * FROM later'))[1] =~ /^(\w+)/ ? $1 : '', '55000', "emptied on node $_") for $c->nodes;
$c->query(1, 'CREATE MATERIALIZED VIEW IF NOT EXISTS total AS SELECT 1 AS other');
same('total', result_of($TOTAL), 'IF NOT EXISTS leaves it as it is');
$c->query(1, 'EXPLAIN (ANALYZE) CREATE MATERIALIZED VIEW explained AS SELECT id, random() AS r FROM t');
same('explained', 1000, 'EXPLAIN ANALYZE');
$c->query(1, q{DO $$ BEGIN EXECUTE 'CREATE MATERIALIZED VIEW done AS SELECT id, random() AS r FROM t'; REFRESH MATERIALIZED VIEW done; END $$});
same('done', 1000, 'in a DO block');
$c->query(1, 'CREATE MATERIALIZED VIEW "Odd ""Name" AS SELECT 1 AS "Odd Column", NULL::text AS nothing, ARRAY[1, 2] AS list, int4range(1, 5) AS range');
same('"Odd ""Name"', result_of('SELECT 1, NULL, ARRAY[1, 2], int4range(1, 5)'), 'names and types that want care');
$c->query(1, 'CREATE MATERIALIZED VIEW large AS SELECT g, repeat(md5(g::text), 20) AS pad FROM generate_series(1, 50000) g');
same('large', result_of('SELECT g, repeat(md5(g::text), 20) FROM generate_series(1, 50000) g'), 'larger than one fragment');
$c->query(2, 'SET ROLE maker; CREATE MATERIALIZED VIEW made AS SELECT id, random() AS r FROM t; CREATE INDEX ON made ((id % 7)); REFRESH MATERIALIZED VIEW made');
same('made', 1000, 'of a role with few rights');
is($c->session($_)->state(q{SELECT mtm.apply_empty('total')}), '55000', "nobody else empties a view on node $_") for 1, 2;

# --- who reads it ---

my $reader = $c->session(2);
$reader->query('BEGIN ISOLATION LEVEL REPEATABLE READ');
my $before = $reader->query('SELECT sum(v) FROM every');
$c->query(1, 'UPDATE t SET v = v + 1');
$c->query(1, 'REFRESH MATERIALIZED VIEW CONCURRENTLY every');
$c->sync;
is($reader->query('SELECT sum(v) FROM every'), $before, 'CONCURRENTLY leaves a reader on another node alone');
$reader->query('COMMIT');
same('every', result_of('TABLE t'), 'and is there');

$c->is_identical('after all');
done_testing;
