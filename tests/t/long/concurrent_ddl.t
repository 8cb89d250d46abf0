# With strict consistency, DDL overlaps with unrelated DDL and with unrelated rows that run user-defined code.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmLocks;
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.lock_waits=always', 'multimaster.read_consistency=strong', 'max_prepared_transactions=2',
	'multimaster.heartbeat_recv_timeout=8s', 'multimaster.ddl_fence_timeout=10min', 'deadlock_timeout=200ms' ]);
my @setup = (setup => [ 'SET search_path = new, a, b', "SET statement_timeout = '$TIMEOUT s'" ]);
my ($open, $near, $far, $relaxed, $observer) = map { $c->session($_, @setup) } 1, 1, 2, 2, 3;
$relaxed->query('SET multimaster.lock_waits = contended; SET multimaster.ddl_precedence = on; CREATE ROLE r');

sub furnish
{
	return $open->query(<<'SQL');
DROP SCHEMA IF EXISTS new, a, b, t1, t2 CASCADE;
CREATE SCHEMA a; CREATE SCHEMA b;
CREATE TYPE b.mood AS ENUM ('good', 'bad');
CREATE DOMAIN b.amount AS int;
CREATE TABLE b.t (id serial PRIMARY KEY CONSTRAINT positive CHECK (id > 0), v int);
CREATE STATISTICS b.t_pair ON id, v FROM b.t;
COMMENT ON COLUMN b.t.id IS 'old'; COMMENT ON INDEX b.t_pkey IS 'old';
CREATE TABLE b.u (id int, v int);
CREATE FUNCTION b.f(numeric) RETURNS int LANGUAGE sql IMMUTABLE RETURN 1;
INSERT INTO t (v) VALUES (1)
SQL
}

# Node 1 has run the statements in another order than node 3
sub dumps_are_equal
{
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my @dumps = map { (MtmCluster::run_program('pg_dump', '-N', 'mtm', '-d', $c->uri($_)))[1] =~ s/^(?:\\(?:un)?restrict|SELECT pg_catalog.setval).*//gmr } 1, 3;
	return is($dumps[0], $dumps[1] =~ /dump complete/ ? $dumps[1] : 'a dump', 'the dumps are equal');
}

my $tenant = 'CREATE SCHEMA @; CREATE TABLE @.users (id serial PRIMARY KEY); GRANT USAGE ON SCHEMA @ TO r;'
	. ' GRANT SELECT ON ALL TABLES IN SCHEMA @ TO r; ALTER DEFAULT PRIVILEGES IN SCHEMA @ GRANT SELECT ON TABLES TO r';
my $swap = "ALTER TYPE mood RENAME VALUE 'good' TO 'x'; ALTER TYPE mood RENAME VALUE 'bad' TO 'good'";

# The outcome of an open transaction, its statements, what commits meanwhile, and in which sessions
for my $case (
	[ '', 'CREATE TABLE history (id serial); INSERT INTO history DEFAULT VALUES', 'ALTER TABLE t ADD z int; DROP TABLE u', $far, $near, $relaxed ],
	[ '', $tenant =~ s/@/t1/gr, $tenant =~ s/@/t2/gr, $far, $near ],
	[ '', "DROP FUNCTION f; ALTER TYPE mood ADD VALUE 'ok'; REVOKE ALL ON u FROM r", 'CREATE EXTENSION ltree; ALTER TABLE t RENAME TO w', $far ],
	[ '', 'CREATE INDEX ON u (v)', 'CREATE INDEX CONCURRENTLY ON t (v)', $far ],
	[ '', 'SAVEPOINT s; DROP TABLE t; ROLLBACK TO s; ALTER TABLE u DROP v', "SELECT setval('t_id_seq', 5000)", $far ],
	[ '', 'CREATE TABLE a.x (); ALTER ROLE r NOLOGIN', 'ALTER DEFAULT PRIVILEGES IN SCHEMA b GRANT SELECT ON TABLES TO r', $far, $near ],
	[ '', "CREATE SCHEMA t1; CREATE FUNCTION t1.g() RETURNS int RETURN 1; CREATE TYPE t1.e AS ENUM ('x'); CREATE SEQUENCE t1.s",
		"CREATE FUNCTION b.g() RETURNS int RETURN 2; CREATE TYPE b.e AS ENUM ('y'); CREATE SEQUENCE b.s", $far, $near ],
	[ 40001, 'CREATE SCHEMA t1; CREATE FUNCTION t1.f() RETURNS int RETURN f(1)', 'CREATE FUNCTION a.f(numeric) RETURNS int RETURN 2', $far, $near ],
	[ '', 'CREATE TABLE x (LIKE u)', "GRANT SELECT ON u TO r; CREATE INDEX ON u (v); COMMENT ON COLUMN u.v IS 'new'", $far, $near ],
	[ '', 'CREATE TABLE x (LIKE t INCLUDING ALL)', 'GRANT SELECT ON t TO r; ALTER TABLE t SET (fillfactor = 80)', $far, $near ],
	(map { [ 40001, 'CREATE TABLE x (LIKE t INCLUDING ALL)', $_, $far, $near ] }
		'CREATE INDEX ON t (v)', 'CREATE INDEX CONCURRENTLY ON t (v)', 'CREATE STATISTICS ON id, v FROM t', "COMMENT ON COLUMN t.v IS 'new'",
		"COMMENT ON INDEX t_pkey IS 'new'", 'COMMENT ON COLUMN t.id IS NULL', 'COMMENT ON INDEX t_pkey IS NULL', 'DROP STATISTICS t_pair',
		"COMMENT ON CONSTRAINT positive ON t IS 'new'", "COMMENT ON STATISTICS t_pair IS 'new'"),
	[ '', 'CREATE TABLE x ()', "GRANT CONNECT ON DATABASE mydb TO r; REVOKE ALL ON DATABASE mydb FROM r; COMMENT ON ROLE r IS 'new'", $far, $near ],
	[ 40001, 'CREATE TABLE b.x ()', 'ALTER DEFAULT PRIVILEGES IN SCHEMA b GRANT SELECT ON TABLES TO r', $relaxed ],
	[ 40001, 'CREATE FUNCTION b.x() RETURNS int RETURN 1', 'ALTER DEFAULT PRIVILEGES IN SCHEMA b GRANT ALL ON FUNCTIONS TO r', $relaxed ],
	[ 40001, 'DROP TABLE t', 'CREATE TABLE a.t (id int)', $far, $near ],
	[ 40001, 'CREATE TABLE x ()', 'CREATE SCHEMA new', $far ],
	[ 40001, 'CREATE VIEW w AS SELECT f(1)', 'CREATE FUNCTION b.f(int) RETURNS int RETURN 2', $far ],

	# these have equal digests on all nodes
	[ 40001, 'CREATE TABLE x (n amount)', 'ALTER DOMAIN amount RENAME TO former; CREATE DOMAIN b.amount AS int', $far, $near ],
	[ 40001, 'DROP FUNCTION f CASCADE', 'ALTER TABLE u ALTER v SET DEFAULT f(1)', $far ],
	[ 40001, "CREATE TABLE x (m mood); INSERT INTO x VALUES ('good')", $swap, $relaxed ],
	[ 40001, 'REVOKE ALL ON ALL TABLES IN SCHEMA b FROM r', 'CREATE TABLE b.x (); GRANT SELECT ON x TO r', $relaxed ],

	# and these have no name in common
	[ 40001, 'CREATE TABLE x (n int CHECK (n > 0))', 'CREATE TABLE y (m int CONSTRAINT x_n_check CHECK (m > 0))', $far, $near ])
{
	my ($expected, $first, $second, @sessions) = @$case;
	for my $session (@sessions)
	{
		furnish();
		$open->query("BEGIN; $first");
		is($session->state($second), '', "node $session->{node} does not wait: $second");
		is($open->state('COMMIT'), $expected, "outcome of: $first");
		dumps_are_equal() if $expected eq '';
	}
}

furnish();
for my $case (
	[ ('CREATE TABLE IF NOT EXISTS x (id int)') x 2 ],
	[ ('CREATE OR REPLACE FUNCTION g() RETURNS int RETURN 1') x 2 ],
	[ 'GRANT SELECT ON t TO r', 'ALTER TABLE b.t ADD z int' ],
	[ 'CREATE TABLE y (n amount)', 'CREATE SEQUENCE s; ALTER DOMAIN amount SET NOT NULL' ],
	[ $swap, 'CREATE TABLE z (m mood)' ],
	[ 'CREATE TABLE a.last ()', 'DROP SCHEMA a CASCADE' ])
{
	$open->query("BEGIN; $case->[0]");
	ok(start_waiting($observer, $far, $case->[1]), "$case->[1] waits for $case->[0]");
	is($open->state('COMMIT') . $far->received_state, '', 'both commit');
}

$open->query('BEGIN; CREATE TABLE prepared ()');
$far->query('CREATE TABLE before ()');
is($open->state("PREPARE TRANSACTION 'p'") . $near->state('CREATE TABLE after ()') . $far->state("COMMIT PREPARED 'p'"), '', 'prepared DDL');

$open->query('BEGIN; ALTER DOMAIN amount DROP NOT NULL');
$relaxed->query('SET multimaster.ddl_fence_timeout = 0; CREATE TABLE late (n amount)');
is($open->state('COMMIT'), 40001, 'an exclusive statement is never overtaken');
dumps_are_equal();

furnish();
$open->query(<<'SQL');
SET multimaster.share_unlogged_tables = off;
CREATE UNLOGGED TABLE audit (id int);
CREATE VIEW factors AS SELECT f(1) AS factor;
CREATE FUNCTION inner_one() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT factor::amount FROM factors); END';
CREATE FUNCTION outer_one(int) RETURNS int IMMUTABLE LANGUAGE plpgsql SET search_path = a, b AS 'BEGIN RETURN $1 * inner_one(); END';
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO a.audit VALUES (1); RETURN NULL; END';
CREATE FUNCTION any_one(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$BEGIN EXECUTE 'SELECT'; RETURN 1; END$$;
CREATE TABLE indexed (id int); CREATE INDEX ON indexed (outer_one(id));
CREATE TABLE dynamic (id int); CREATE INDEX ON dynamic (any_one(id));
CREATE TABLE audited (id int);
CREATE TRIGGER note AFTER INSERT ON audited FOR EACH ROW EXECUTE FUNCTION note();
ALTER TABLE audited ENABLE ALWAYS TRIGGER note
SQL
my $unrelated = 'CREATE TABLE x (); ALTER TABLE x ADD n int; REVOKE ALL ON x FROM r; CREATE FUNCTION g() RETURNS int RETURN 1; DROP FUNCTION g; DROP TABLE x';
my $rows = 0;
for my $case (
	[ '', 'indexed', $unrelated ],
	[ '', 'audited', $unrelated ],
	[ '', 'audited', 'ALTER FUNCTION inner_one COST 5' ],
	[ '', 'dynamic', $unrelated ],
	[ '', 'indexed', 'CREATE OR REPLACE FUNCTION b.f(numeric) RETURNS int IMMUTABLE RETURN 2 - 1' ],
	[ '', 'indexed', 'CREATE DOMAIN a.amount AS date; DROP DOMAIN a.amount' ],
	[ '', 'indexed', 'REVOKE USAGE ON SCHEMA b FROM r' ],
	[ '', 'indexed', 'ALTER ROLE r NOINHERIT' ],
	[ '', 'audited', 'REVOKE INSERT ON audit FROM r' ],
	[ 40001, 'indexed', q{DO $$ BEGIN EXECUTE format('ALTER FUNCTION outer_one SET app.version = %L', clock_timestamp()); END $$} ])
{
	my ($expected, $table, $ddl) = @$case;
	for my $session ($far, $near)
	{
		$open->query("BEGIN; INSERT INTO $table VALUES (1)");
		$session->query($ddl);
		is($open->state('COMMIT'), $expected, "a writer of $table, and on node $session->{node}: $ddl");
		$rows++ if $expected eq '';
	}
}

my @writers = start_pgbench($c, 'INSERT INTO a.indexed VALUES (1)', '-R', 10, '-T', 10);
my @migrations = start_pgbench($c, "\\set n random(1, 1000000000000)\nBEGIN; $tenant; COMMIT; DROP SCHEMA @ CASCADE;" =~ s/@/tenant:n/gr =~ s/; /;\n/gr,
	'-c', 2, '-t', 10);
$c->set_leader($_) for 2, 3;
my ($commits, $failures) = finish_pgbench(@writers);
is($failures . (finish_pgbench(@migrations))[1], '', 'no failure among concurrent migrations and writers');
$c->everywhere_is('SELECT count(*) FROM (TABLE a.indexed UNION ALL TABLE a.audited UNION ALL TABLE a.dynamic) r', $rows + $commits, 'all acknowledged rows are there');

done_testing();
