# Types have the same OIDs on all nodes, however they are created.  members/join_copy.t covers the logical join.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use JSON::PP;
use MtmCluster;
use MtmServer qw(pg_program run_as_server);
use Test::More;

my $TYPES = q{SELECT typname, t.oid, typarray FROM pg_type t LEFT JOIN pg_class c ON c.oid = typrelid
	WHERE typnamespace = 'public'::regnamespace AND coalesce(relkind, 'c') = 'c' AND typname !~ '^_' ORDER BY 1};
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
CREATE EVENT TRIGGER meddle ON ddl_command_start WHEN TAG IN ('CREATE TYPE') EXECUTE FUNCTION meddle();
CREATE EXTENSION seg;
ALTER EVENT TRIGGER meddle ENABLE ALWAYS;
CREATE TYPE watched AS (n int);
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
equal_after(3, 'DROP TYPE watched; CREATE TYPE watched AS ENUM ();', 'strict consistency');

# While node 3 is down, a local type there takes the OID of a new one
my @ctl = (pg_program('pg_ctl'), '-w', '-s', '-D', $c->data_directory(3));
$c->set_leader(1);
$c->stop(3);
$c->query(1, "CREATE TYPE missed AS ENUM ('a'); CREATE TYPE unlucky AS ENUM ('b'); CREATE TABLE t AS SELECT '{b}'::unlucky[] AS v");
my $taken = $c->query(1, "SELECT 'unlucky'::regtype::oid");
run_as_server(@ctl, '-o', "-b -c shared_preload_libraries=''", '-l', "$c->{dir}/alone", 'start');
$c->query(3, "SELECT binary_upgrade_set_next_pg_type_oid($taken); CREATE TYPE mtm.squatter");
run_as_server(@ctl, 'stop');
$c->start(3);
$c->wait_online(60, 3) or timed_out('node 3 did not come back');

$c->everywhere_is($_, $c->query(1, $_), 'a node that was down') for "SELECT 'missed'::regtype::oid, 'missed[]'::regtype::oid";
$c->everywhere_is('TABLE t', '{b}', 'an OID that is in use does not stop a node');
like($c->log(3), qr/WARNING: .*type "unlucky" might not have the same OID/, 'it warns');
$c->query(1, 'SET multimaster.equal_type_oids = off; CREATE DOMAIN "as before" AS int');
$c->sync;
is_deeply(status(), [ 0, '2: public."as before"', '3: public."as before", public.unlucky' ], 'mtm status names the types that differ, and succeeds');

done_testing();
