# Types and tables have the same OIDs on all nodes, however they are created.  members/join_copy.t covers the logical join.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use JSON::PP;
use MtmCluster;
use MtmRemedy;
use MtmServer qw(pg_program run_as_server);
use Test::More;

my $TYPES = q{SELECT typname, t.oid, typarray, typrelid FROM pg_type t LEFT JOIN pg_class c ON c.oid = typrelid
	WHERE typnamespace::regnamespace::text IN ('public', 'parts') AND typname !~ '^_' ORDER BY 1};
my $UPGRADE_ONLY = 'binary_upgrade_set_next_pg_enum_oid(0)';
my $c;

sub equal_after
{
	my ($node, $sql, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $before = $c->query($node, $TYPES);
	$c->script($node, $sql);
	my $after = $c->query($node, $TYPES);
	die "$name: no type was created" if $after eq $before;
	return $c->everywhere_is($TYPES, $after, $name);
}

# The exit code of mtm status, and the types that it names for each node
sub status
{
	my ($code, $text) = $c->command('status', '-d', $c->uri(1), '--json');
	return [ $code, map { "$_->{node}: " . ($_->{problem} =~ /: (.*?)\. /)[0] } grep { $_->{code} eq 'type_oids_differ' } @{ decode_json($text)->{problems} } ];
}

for my $mode ('eventual', 'synchronous')
{
	$c->destroy if $c;
	$c = MtmCluster->new(nodes => $mode eq 'eventual' ? 2 : 3, mode => $mode, set => ['multimaster.heartbeat_recv_timeout=10s']);
	# Separates the OID counters
	$c->query($_, 'CREATE TEMP TABLE x (a text); DROP TABLE x;' x (3 * $_)) for $c->nodes;

	equal_after(1, <<'SQL', "$mode: each kind of type, and extensions");
BEGIN;
CREATE EXTENSION earthdistance CASCADE;
CREATE TYPE shell;
CREATE ROLE app; GRANT CREATE ON SCHEMA public TO app;
DO $$BEGIN EXECUTE format('GRANT CREATE ON DATABASE %I TO app', current_database()); END$$;
SET ROLE app;
CREATE EXTENSION hstore;
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TYPE pair AS (m mood, h hstore);
SAVEPOINT s; CREATE TYPE moods AS (gone int); ROLLBACK TO s;
CREATE TYPE moods AS RANGE (subtype = mood);
CREATE DOMAIN tags AS hstore DEFAULT 'a=>1';
DO $$BEGIN CREATE DOMAIN pg_temp.local AS int; CREATE DOMAIN inner1 AS int; CREATE DOMAIN inner2 AS int; END$$;
COMMIT;
SQL

	equal_after(1, <<"SQL", "$mode: each way to create a table");
BEGIN;
CREATE TABLE plain (id serial PRIMARY KEY, n int GENERATED ALWAYS AS IDENTITY, h hstore DEFAULT 'a=>1', v varchar(9) CHECK (v > ''));
CREATE TABLE alike (LIKE plain INCLUDING ALL);
CREATE UNLOGGED TABLE typed OF pair;
CREATE TABLE whole (id int PRIMARY KEY) PARTITION BY LIST (id);
CREATE SCHEMA parts CREATE TABLE one (id serial) CREATE TABLE two ();
CREATE FUNCTION planned() RETURNS int LANGUAGE plpgsql AS \$\$
BEGIN
	PERFORM $UPGRADE_ONLY;
	RAISE 'a query runs in binary upgrade mode';
EXCEPTION WHEN cant_change_runtime_param THEN
	CREATE TEMP TABLE IF NOT EXISTS scratch AS SELECT 1 AS n;
	RETURN 1;
END\$\$;
CREATE FUNCTION folded() RETURNS int IMMUTABLE LANGUAGE sql RETURN planned();
CREATE TABLE filled AS SELECT folded(), planned();
CREATE TABLE unfilled AS TABLE filled WITH NO DATA;
CREATE TABLE like_temporary (LIKE scratch);
SELECT 1 AS n INTO selected;
PREPARE p AS SELECT folded();
CREATE TABLE executed AS EXECUTE p WITH NO DATA;
EXPLAIN ANALYZE CREATE TABLE explained AS SELECT folded();
COMMIT;
SQL
	for my $n (1 .. 4)
	{
		$c->query(1 + $n % 2, 'CREATE TEMP TABLE x (a text); DROP TABLE x;' x (5 * ($n % 2)) . 'SELECT');
		equal_after(1 + $n % 2, "CREATE TABLE part$n PARTITION OF whole FOR VALUES IN ($n);", "$mode: partition $n");
	}
	is($c->query(1, 'SELECT array_agg(relname ORDER BY oid) FROM pg_class WHERE relpartbound IS NOT NULL'),
		'{part1,part2,part3,part4}', "$mode: the OIDs of tables ascend, whichever node creates them");

	equal_after(2, <<"SQL", "$mode: with an event trigger that creates types itself");
BEGIN;
CREATE FUNCTION meddle() RETURNS event_trigger LANGUAGE plpgsql AS \$\$
BEGIN
	EXECUTE format('CREATE DOMAIN pg_temp.%I AS int; CREATE DOMAIN public.%1\$I AS int', gen_random_uuid());
	PERFORM $UPGRADE_ONLY;
	RAISE 'an event trigger runs in binary upgrade mode';
EXCEPTION WHEN cant_change_runtime_param THEN
	EXECUTE format('CREATE DOMAIN pg_temp.%I AS int; CREATE DOMAIN public.%1\$I AS int', gen_random_uuid());
END\$\$;
CREATE EVENT TRIGGER meddle ON ddl_command_start WHEN TAG IN ('CREATE TYPE', 'CREATE TABLE', 'CREATE TABLE AS') EXECUTE FUNCTION meddle();
CREATE EXTENSION seg;
ALTER EVENT TRIGGER meddle ENABLE ALWAYS;
CREATE TYPE watched AS (n int);
CREATE TABLE watched1 (id serial PRIMARY KEY);
CREATE TABLE IF NOT EXISTS watched1 ();
CREATE TABLE watched2 AS SELECT 1 AS n;
DROP EVENT TRIGGER meddle;
COMMIT;
SQL
	is_deeply(status(), [0], "$mode: mtm status reports nothing");
}

my $session = $c->session(1);
is($session->state('CREATE TYPE mood AS (n int)'), '42710', 'a statement fails before its type exists');
is($session->state("SELECT $UPGRADE_ONLY"), '55P02', 'and leaves binary upgrade mode');
$session->query("CREATE DOMAIN probe AS int CHECK (${UPGRADE_ONLY}::text = '')");
$session->query('SET client_min_messages = error');
is($session->state("CREATE DOMAIN probes AS probe[] DEFAULT '{1}'"), '55P02', 'a constraint does not run in that mode either');
$session->close;

$c->query(1, "SELECT mtm.set_consistency('strict')");
equal_after(3, 'DROP TYPE watched; CREATE TYPE watched AS ENUM (); CREATE TABLE rest PARTITION OF whole DEFAULT;', 'strict consistency');

# While node 3 is down, a local type there takes the OID of a new one
my @ctl = (pg_program('pg_ctl'), '-w', '-s', '-D', $c->data_directory(3));
$c->set_leader(1);
$c->stop(3);
$c->query(1, "CREATE TYPE missed AS ENUM ('a'); CREATE TYPE unlucky AS ENUM ('b'); CREATE TABLE t AS SELECT '{b}'::unlucky[] AS v");
$c->query(1, q{CREATE FUNCTION may_fail() RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$
	BEGIN
		PERFORM '(1,a)'::public.retried;
		IF mtm.my_node_id() = 3 AND pg_read_file('may_succeed', 0, 1, true) IS NULL THEN
			RAISE deadlock_detected USING message = 'planned failure';
		END IF;
		RETURN true;
	END$$});
$c->query(1, "CREATE TABLE retried (id serial PRIMARY KEY, v text); INSERT INTO retried VALUES (1, 'a'); CREATE INDEX ON retried (v) WHERE may_fail()");
my $taken = $c->query(1, "SELECT 'unlucky'::regtype::oid");
run_as_server(@ctl, '-o', "-b -c shared_preload_libraries=''", '-l', "$c->{dir}/alone", 'start');
$c->query(3, "SELECT binary_upgrade_set_next_pg_type_oid($taken); CREATE TYPE mtm.squatter");
run_as_server(@ctl, 'stop');
$c->start(3);
poll_until(sub { $c->log(3) =~ /planned failure/ }) or timed_out('node 3 did not try to create the table');
run_as_server('touch', $c->data_directory(3) . '/may_succeed');
$c->wait_online(3) or timed_out('node 3 did not come back');

$c->everywhere_is($_, $c->query(1, $_), 'a node that was down') for "SELECT 'missed'::regtype::oid, 'missed[]'::regtype::oid, 't'::regclass::oid";
$c->everywhere_is($_, $c->query(1, $_), 'a replay after a rollback uses the OID again') for 'SELECT tableoid, r FROM retried r';
$c->everywhere_is('TABLE t', '{b}', 'an OID that is in use does not stop a node');
like($c->log(3), qr/WARNING: .*type "unlucky" might not have the same OID/, 'it warns');
$c->query(1, 'SELECT count(pg_nextoid($$pg_class$$, $$oid$$, $$pg_class_oid_index$$)) FROM generate_series(1, 20000)');
$c->query(1, 'SET multimaster.equal_type_oids = off; CREATE DOMAIN "as before" AS int');
$c->sync;
is_deeply(status(), [ 0, '2: public."as before"', '3: public."as before", public.unlucky' ], 'mtm status names the types that differ, and succeeds');
follow_remedy($c, 'type_oids_differ', node => 3, fill => { CONNINFO => "'" . $c->home->uri(1) . "'" });

done_testing();
