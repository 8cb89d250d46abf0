# A statement that lacks a privilege or does nothing blocks nobody, and waits for no other DDL.
# One that needs no privilege blocks no other role.
# Each scenario runs on a stock server too, and must have the same outcome.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer;
use MtmSession;
use Test::More;

my $c = MtmCluster->new(nodes => 2, cluster => 'standard', set => ['multimaster.heartbeat_recv_timeout=10s']);
my $stock = MtmServer->new;

# The sessions of one system.  Any needless wait ends with 55P03.
sub sessions
{
	my ($here, $there) = @_;
	my %s = (here => MtmSession->new($here), there => MtmSession->new($there));
	$s{here}->query('CREATE DATABASE spare');
	$s{here}->query(q{BEGIN; CREATE ROLE visitor LOGIN; CREATE SCHEMA s; CREATE DOMAIN d AS int; CREATE DOMAIN other AS int;
		CREATE TYPE e AS ENUM ('a'); CREATE TABLE t (id serial PRIMARY KEY); GRANT REFERENCES ON t TO visitor;
		CREATE TABLE own (id int PRIMARY KEY); ALTER TABLE own OWNER TO visitor; CREATE FUNCTION f() RETURNS int RETURN 1; COMMIT});
	$s{visitor} = MtmSession->new("$here user=visitor");
	$_->query("SET lock_timeout = '3s'") for values %s;
	return \%s;
}
my @systems = (sessions($c->uri(1), $c->uri(2)), sessions($stock->uri, $stock->uri));
$c->sync;

sub as_on_one_server
{
	my ($name, $scenario) = @_;
	my ($got, $expected) = map { join ' | ', $scenario->($_) } @systems;
	die "$name: a stock server waits" if $expected =~ /55P03/;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is($got, $expected, $name);
}

# Can exclusive DDL run on both nodes?
sub others_run_ddl
{
	my ($s) = @_;
	return map { $_->state('BEGIN; ALTER DOMAIN other SET DEFAULT 1') . $_->state('ROLLBACK') } @$s{qw(here there)};
}

my @ddl = (
	(map { "DROP $_ IF EXISTS missing" } 'SUBSCRIPTION', 'PUBLICATION', 'EXTENSION', 'SERVER', 'EVENT TRIGGER', 'TABLE', 'SCHEMA', 'ROLE'),
	'DROP CAST IF EXISTS (e AS int)', 'ALTER TABLE IF EXISTS missing ADD x int', 'ALTER TABLE own ADD IF NOT EXISTS id int',
	'ALTER SUBSCRIPTION missing DISABLE', 'CREATE PUBLICATION p', 'ALTER DOMAIN d SET NOT NULL', 'ALTER SCHEMA s RENAME TO r',
	"ALTER TYPE e RENAME VALUE 'a' TO 'b'", 'DROP SCHEMA public', 'DROP FUNCTION f', 'DROP OWNED BY postgres',
	'ALTER ROLE visitor RENAME TO guest', 'ALTER ROLE visitor CREATEDB', 'ALTER DATABASE spare CONNECTION LIMIT 1',
	'ALTER TABLE t ADD x int', 'ALTER SEQUENCE t_id_seq RESTART', 'CREATE TABLE child (id int REFERENCES t)', 'TRUNCATE t',
	'ALTER TABLE t ALTER id TYPE int8', 'ALTER TABLE t ADD r float8 DEFAULT random()', 'CREATE INDEX IF NOT EXISTS t_pkey ON t (id)',
	'REVOKE ALL ON SCHEMA public FROM PUBLIC', 'GRANT SELECT ON pg_roles TO visitor', 'GRANT ALL ON ALL FUNCTIONS IN SCHEMA public TO visitor',
	'REVOKE ALL ON LANGUAGE sql FROM PUBLIC', 'GRANT USAGE ON TYPE e TO missing', 'GRANT USAGE ON SCHEMA s TO visitor',
	"DO 'BEGIN LOCK t; END'", "SELECT setval('t_id_seq', 1)", "SELECT pg_drop_replication_slot('missing')");

for my $sql (@ddl, 'SET LOCAL multimaster.ddl_precedence = on; DROP PUBLICATION IF EXISTS missing',
	'SET LOCAL multimaster.ddl_precedence = on; DROP DOMAIN d')
{
	as_on_one_server("in a transaction that stays open: $sql",
		sub { my ($s) = @_; ($s->{visitor}->state("BEGIN; SAVEPOINT a; $sql"), others_run_ddl($s), $s->{visitor}->state('ROLLBACK')) });
}

# Waits at the leader take a moment each, so only some statements meet a migration on the other node
for ([ here => @ddl, 'REINDEX TABLE t', 'CLUSTER t USING t_pkey', 'CREATE DATABASE more', 'CREATE INDEX CONCURRENTLY ON t (id)',
		'DROP INDEX CONCURRENTLY t_pkey', 'ALTER TABLE t DETACH PARTITION own CONCURRENTLY' ],
	[ there => grep { /PUBLICATION|DOMAIN|public|TABLE t/ } @ddl ])
{
	my ($where, @statements) = @$_;
	$_->{$where}->query('BEGIN; ALTER TABLE t ADD y int; ALTER DATABASE spare RENAME TO renamed') for @systems;
	for my $sql (grep { !/DATABASE spare/ } @statements)
	{
		as_on_one_server("beside a migration $where: $sql", sub { $_[0]{visitor}->state($sql) });
	}
	$_->{$where}->query('ROLLBACK') for @systems;
}

$_->{there}->query('BEGIN; ALTER DOMAIN other SET DEFAULT 1') for @systems;
for my $sql ('DROP INDEX CONCURRENTLY t_pkey', 'DROP INDEX CONCURRENTLY IF EXISTS missing', 'GRANT SELECT ON t TO visitor')
{
	as_on_one_server("beside exclusive DDL: $sql", sub { $_[0]{visitor}->state($sql) });
}
as_on_one_server('which commits', sub { $_[0]{there}->state('COMMIT') });

# One grant option, or one object of its own, gives the statement an effect
$_->{there}->query('GRANT SELECT (id) ON t TO visitor WITH GRANT OPTION; GRANT USAGE ON SCHEMA s TO visitor WITH GRANT OPTION') for @systems;
for my $what ('SELECT (id) ON t', 'USAGE ON SCHEMA s, public', 'SELECT ON ALL TABLES IN SCHEMA public')
{
	as_on_one_server("GRANT $what", sub { ($_[0]{visitor}->state("GRANT $what TO pg_monitor"), $_[0]{there}->query(q{SELECT
		has_column_privilege('pg_monitor', 't', 'id', 'SELECT'), has_schema_privilege('pg_monitor', 's', 'USAGE'), has_table_privilege('pg_monitor', 'own', 'SELECT')})) });
}

# These do change something
$_->{here}->query(q{CREATE SCHEMA mine AUTHORIZATION visitor; CREATE DOMAIN owned AS int; ALTER DOMAIN owned OWNER TO visitor;
	SELECT lo_create(7); GRANT SELECT ON LARGE OBJECT 7 TO visitor}) for @systems;
my $defaults = 'ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO pg_monitor';

sub blocks_nobody
{
	my ($sql) = @_;
	return as_on_one_server("blocks no other role: $sql", sub {
		my ($s) = @_;
		($s->{visitor}->state("BEGIN; $sql"),
			(map { $_->state(q{BEGIN; CREATE TABLE missing (); ALTER ROLE postgres SET work_mem = '5MB';
				ALTER DOMAIN other SET DEFAULT 2}) . $_->state('ROLLBACK') } @$s{qw(here there)}),
			$s->{visitor}->state('ROLLBACK'));
	});
}
blocks_nobody($_) for $defaults, $defaults =~ s/GRANT/IN SCHEMA public GRANT/r, "SET LOCAL multimaster.ddl_precedence = on; $defaults",
	'DROP OWNED BY visitor', 'REASSIGN OWNED BY visitor TO visitor', "ALTER ROLE visitor SET work_mem = '5MB'", "ALTER ROLE visitor PASSWORD 'x'",
	'GRANT SELECT ON LARGE OBJECT 7 TO PUBLIC', 'GRANT SELECT ON ALL TABLES IN SCHEMA public TO PUBLIC', 'ALTER DOMAIN owned SET NOT NULL',
	'CREATE COLLATION mine.c FROM "C"', 'CREATE DOMAIN pg_temp.passing AS int';
blocks_nobody("$defaults; $_") for 'SAVEPOINT a; TRUNCATE t', 'SAVEPOINT a; CREATE TABLE mine.undone (); ROLLBACK TO a', 'DROP TABLE IF EXISTS mine.missing';
$_->{there}->query('CREATE ROLE caller') for @systems;
as_on_one_server('nor another role without privileges', sub {
	my ($s) = @_;
	($s->{visitor}->state("BEGIN; $defaults"), $s->{there}->state("BEGIN; SET LOCAL ROLE caller; $defaults; COMMIT"), $s->{visitor}->state('ROLLBACK'));
});

for my $who (qw(visitor here))
{
	as_on_one_server("default privileges commit after other DDL: $who", sub {
		my ($s) = @_;
		($s->{$who}->state("BEGIN; ALTER DEFAULT PRIVILEGES FOR ROLE visitor GRANT USAGE ON SEQUENCES TO PUBLIC"),
			$s->{there}->state("CREATE TABLE beside_$who ()"), $s->{$who}->state('COMMIT'));
	});
}

{
	my ($visitor, $here, $there) = @{ $systems[0] }{qw(visitor here there)};
	$visitor->query("BEGIN; $defaults");
	$there->send('SET ROLE visitor; CREATE TABLE mine.waits (); RESET ROLE');
	ok($there->is_busy(0.3), 'the same role waits to create a table');
	$here->query('BEGIN; SET LOCAL ROLE visitor; SET LOCAL multimaster.ddl_fence_timeout = 0; CREATE TABLE mine.hurries ()');
	is($visitor->state('COMMIT') . $there->received_state, '', 'and then commits');
	is($here->state('COMMIT'), 40001, 'a table with the old privileges does not');
	$c->everywhere_is("SELECT has_table_privilege('pg_monitor', 'mine.waits', 'SELECT')", 't', 'all nodes have used the new ones');

	$visitor->query('BEGIN; ALTER DOMAIN owned SET NOT NULL');
	$there->query('BEGIN; CREATE TABLE nulls (x owned); INSERT INTO nulls VALUES (NULL)');
	is($visitor->state('COMMIT'), 40001, "an owner's exclusive DDL fails beside an open migration");
	$visitor->send('ALTER DOMAIN owned SET DEFAULT 1');
	ok($visitor->is_busy(0.3), 'or waits for it');
	is($here->state('CREATE TABLE passes ()'), '', 'while later DDL passes');
	is($there->state('COMMIT') . $visitor->received_state, '', 'both commit');
}

# The first session keeps the turn of maintenance, because it waits for a table
my $s = $systems[0];
$s->{there}->query('BEGIN; LOCK own IN ROW EXCLUSIVE MODE');
$s->{here}->query('RESET lock_timeout');
$s->{here}->send('VACUUM FULL own');
ok(poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_locks WHERE relation = 'own'::regclass AND NOT granted") > 0 }), 'maintenance waits');
for my $sql ('VACUUM FULL t', 'CLUSTER', 'CLUSTER t', 'REINDEX INDEX t_pkey', 'REINDEX SCHEMA s', 'REINDEX TABLE missing')
{
	as_on_one_server("beside other maintenance: $sql", sub { $_[0]{visitor}->state($sql) });
}
is($s->{there}->state('COMMIT') . $s->{here}->received_state, '', 'that maintenance ends');

# What does change something still waits, and runs once
$s->{here}->query(q{CREATE TEMP SEQUENCE calls;
	CREATE FUNCTION count_call() RETURNS event_trigger SECURITY DEFINER LANGUAGE plpgsql
		AS $$BEGIN PERFORM nextval(to_regclass('pg_temp.calls')); END$$;
	CREATE EVENT TRIGGER count_call ON ddl_command_start EXECUTE FUNCTION count_call()});
$s->{there}->query('BEGIN; CREATE TABLE late (x d PRIMARY KEY); DROP PUBLICATION IF EXISTS missing');
is($s->{visitor}->state('ALTER DOMAIN d SET DEFAULT 7'), '42501', 'an event trigger does not let a refused statement queue');
$s->{here}->send('ALTER DOMAIN d SET DEFAULT 7');
ok($s->{here}->is_busy(0.5), 'the locks of earlier statements outlast one that does nothing');
is($s->{there}->state('COMMIT') . $s->{here}->received_state, '', 'both commit');
is($s->{here}->query("SELECT currval('calls')"), 1, 'the event trigger has fired once');
$c->everywhere_is("SELECT typdefault FROM pg_type WHERE typname = 'd'", 7, 'all nodes have the change');

# With a trigger that writes, statements are replicated even if they do nothing
$_->{here}->query(q{CREATE TABLE audit (id serial PRIMARY KEY);
	CREATE FUNCTION audit() RETURNS event_trigger SECURITY DEFINER LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit DEFAULT VALUES; END';
	CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION audit()}) for @systems;
blocks_nobody($_) for 'DROP TABLE IF EXISTS missing', 'DROP PUBLICATION IF EXISTS missing', 'REVOKE ALL ON SCHEMA public FROM PUBLIC',
	'GRANT SELECT ON pg_roles TO visitor';

done_testing();
