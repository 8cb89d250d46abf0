# Under strict consistency, sessions on different nodes share what was created as UNLOGGED, as
# the sessions of a stock server do.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer;
use MtmSession;
use Test::More;

my $server = MtmServer->new(conf => ['fsync = off']);
my $stock = MtmSession->new($server->uri);
my $c = MtmCluster->new(cluster => 'relaxed');
my $SWITCHES = q{SELECT mtm.consistency(), current_setting('multimaster.monotonic_sequences'),
	current_setting('multimaster.share_unlogged_tables')};

$c->query(1, q{ALTER DATABASE mydb SET multimaster.monotonic_sequences = on; SELECT mtm.set_consistency('relaxed')});
is($c->query(2, $SWITCHES), 'relaxed|on|off', 'monotonic_sequences stays on if it was set by itself');
$c->query(1, 'ALTER DATABASE mydb RESET ALL');

# as release 1.6 has stored the level
$c->query(1, join '; ', map { "ALTER DATABASE mydb SET multimaster.$_" }
	qw(advisory_locks=cluster lock_waits=always serializable=cluster read_consistency=strong));
is($c->query(2, $SWITCHES), 'strict|off|off', 'a database that was strict already keeps its level and its behavior');
$c->query(1, 'CREATE UNLOGGED TABLE "Old one" (id serial); CREATE UNLOGGED SEQUENCE counter');
$c->query($_, qq{INSERT INTO "Old one" VALUES ($_)}) for $c->nodes;

$c->query(1, q{SELECT mtm.set_consistency('strict')});
is($c->query(2, $SWITCHES), 'strict|on|on', 'until the level is set again');
my ($named) = $c->log(1) =~ /WARNING: .* unlogged relations: (.*)/;
is(join(' ', sort split /, /, $named), 'public."Old one" public.counter', 'which names the unlogged relations');
$c->query(1, 'ALTER TABLE "Old one" SET UNLOGGED; CREATE UNLOGGED TABLE IF NOT EXISTS "Old one" (id int)');
is($c->query(2, 'TABLE "Old one"'), 2, 'these keep their rows');
$c->query(3, 'ALTER TABLE "Old one" SET LOGGED; ALTER TABLE counter SET LOGGED');
$c->everywhere_is('TABLE "Old one"', 3, 'SET LOGGED shares the rows of one node');

my @sessions = map { $c->session($_) } $c->nodes;
for my $creation (
	'CREATE UNLOGGED TABLE s.t (id serial PRIMARY KEY, unlogged text DEFAULT $$create unlogged$$)',
	q{SELECT 'é' \; create /* unlogged */ UnLogged table IF NOT EXISTS s.t (id int) \; COMMENT ON TABLE s.t IS 'SET UNLOGGED'},
	'CREATE TABLE s.t (id serial); ALTER TABLE s.t ADD unlogged int, SET UNLOGGED',
	'CREATE UNLOGGED SEQUENCE s.q; CREATE UNLOGGED TABLE s.t (id int DEFAULT nextval($$s.q$$)); ALTER SEQUENCE s.q SET UNLOGGED',
	'CREATE UNLOGGED TABLE s.t AS SELECT 7 AS id',
	'SELECT 7 AS id INTO UNLOGGED s.t',
	'EXPLAIN ANALYZE CREATE UNLOGGED TABLE s.t AS SELECT 7 AS id',
	'CREATE TEMP TABLE model (id int); CREATE UNLOGGED TABLE s.t (LIKE model)',
	'DROP SCHEMA s; CREATE SCHEMA s CREATE UNLOGGED SEQUENCE q CREATE UNLOGGED TABLE t (id int DEFAULT nextval($$s.q$$))',
	'CREATE TABLE s.t (id int DEFAULT 1) PARTITION BY LIST (id); CREATE UNLOGGED TABLE s.p PARTITION OF s.t FOR VALUES IN (abs(-1))',
	q{DO 'BEGIN FOR i IN 1..2 LOOP DROP TABLE IF EXISTS s.t; CREATE UNLOGGED TABLE s.t (id int); END LOOP; END'})
{
	my ($expected, $found) = map {
		$_->[0]->query("DROP SCHEMA IF EXISTS s CASCADE; CREATE SCHEMA s; $creation");
		$_->query('INSERT INTO s.t DEFAULT VALUES') for @$_;
		$_->[1]->query(q{SELECT count(*), count(DISTINCT id), max((to_jsonb(t) - 'id')::text), obj_description('s.t'::regclass) FROM s.t});
	} [ ($stock) x 3 ], \@sessions;
	is($found, $expected, $creation);
}

$c->query(1, 'SET multimaster.share_unlogged_tables = off; CREATE UNLOGGED TABLE own AS SELECT 1');
is($c->query(2, 'SELECT count(*) FROM own'), 0, 'a session can still create an unlogged table');
$c->query(1, q{SELECT mtm.set_consistency('relaxed')});
is($c->query(2, $SWITCHES), 'relaxed|off|off', 'relaxed undoes what strict has set');

done_testing();
