# A function that uses a temporary type stays on its node, and is in nobody's way.
# Temporary objects that use common ones are in nobody's way either.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(override => ['share_unlogged_tables=off'], set => ['multimaster.heartbeat_recv_timeout=5s']);
my $count = q{SELECT count(*) FROM pg_proc WHERE proname = 'f'};

my $s = $c->session(1);
$s->query('CREATE TEMP TABLE tmp (a int)');
$s->query('INSERT INTO tmp VALUES (7)');
$s->query(q{CREATE FUNCTION f() RETURNS SETOF tmp LANGUAGE sql AS 'SELECT * FROM tmp'});
is($s->query('SELECT * FROM f()'), 7, 'a function that returns a temporary type');
$c->sync;
is(join(' ', map { $c->query($_, $count) } $c->nodes), '1 0 0', 'is on its node');
$s->query('DROP FUNCTION f()');
$s->query('BEGIN');
$s->query('CREATE TABLE with_it (id int)');
$s->query(q{CREATE FUNCTION f() RETURNS SETOF tmp LANGUAGE sql AS 'SELECT * FROM tmp'});
$s->query(q{COMMENT ON FUNCTION f() IS 'mine'});
$s->query('COMMIT');
$c->everywhere_is(q{SELECT to_regclass('with_it') IS NOT NULL}, 't', 'what comes along in its transaction is replicated');
is(join(' ', map { $c->query($_, $count) } $c->nodes), '1 0 0', 'the function is not');

# the same name and arguments, from another node
$c->query(2, q{CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1'});
$c->everywhere_is('SELECT f()', 1, 'another node creates a function of that name');
is($s->query('SELECT f()'), 1, 'the session sees that one, too');
like($c->log(1), qr/renamed 1 functions of sessions of this node/, 'the log says what became of its own');
is($s->state(q{CREATE OR REPLACE FUNCTION f() RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT a FROM tmp; END}),
	'0A000', 'a replicated function cannot become one');

# an ambiguous name
$s->query(q{CREATE FUNCTION g(tmp) RETURNS int LANGUAGE sql AS 'SELECT 1'});
$c->query(3, q{CREATE FUNCTION g(int) RETURNS int LANGUAGE sql AS 'SELECT 1'});
$c->query(3, 'DROP FUNCTION g');
$c->everywhere_is(q{SELECT count(*) FROM pg_proc WHERE proname = 'g'}, 0, 'another node drops a function by its name alone');

# functions that call each other
$s->query($_) for 'CREATE FUNCTION ping() RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT 1; END',
	'CREATE FUNCTION pong() RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT ping(); END';
is($s->state('CREATE OR REPLACE FUNCTION ping() RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT pong(); END'), '', 'functions that call each other');
is($s->state('ALTER FUNCTION pong() COST 7'), '', 'one is altered');
$c->everywhere_is(q{SELECT procost FROM pg_proc WHERE proname = 'pong'}, 7, 'on every node');
is($s->state('DROP FUNCTION ping, pong'), '', 'both are dropped');
$s->query('CREATE FUNCTION odd(tmp) RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT 1; END');
$s->query('CREATE FUNCTION even(tmp) RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT odd($1); END');
is($s->state('CREATE OR REPLACE FUNCTION odd(tmp) RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT even($1); END'), '', 'of this node, too');
is($s->state('CREATE TABLE beside (a int)'), '', 'and then something else');

$s->query('DISCARD TEMP');
is($c->query(1, q{SELECT count(*) FROM pg_proc WHERE proname LIKE 'mtm\_temporary%'}), 0, 'all go with the temporary objects');

# On one server these statements would fail; the node that gives them knows nothing of other nodes' temporary objects
$c->script(1, "CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE TABLE base (id int PRIMARY KEY, m mood, t text); CREATE TABLE parent (a int);\n");
$c->sync;
my $other = $c->session(2);
$other->query('CREATE TEMP TABLE mine AS SELECT 1 AS a');
for ([ 'CREATE TEMP VIEW v AS SELECT t FROM base', 'ALTER TABLE base ALTER t TYPE varchar(9)' ],
	[ 'CREATE TEMP VIEW v AS SELECT t FROM base', 'ALTER TABLE base DROP t' ],
	[ 'CREATE TEMP TABLE i () INHERITS (parent)', 'ALTER TABLE parent ADD b int' ],
	[ 'CREATE TEMP TABLE m AS SELECT m FROM base', 'DROP TABLE base; DROP TYPE mood' ])
{
	my ($temporary, $statement) = @$_;
	my $user = $c->session(2);
	my $pid = $user->query('SELECT pg_backend_pid()');
	$user->query($temporary);
	$c->query(1, $statement);
	$c->sync;
	is($c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE pid = $pid"), '0', "$statement: ends who is in its way");
}
$c->query(1, 'CREATE UNLOGGED TABLE cache (a int)');
$c->sync;
$c->query(2, 'INSERT INTO cache VALUES (1), (1)');
$c->query(1, 'CREATE UNIQUE INDEX ON cache (a)');
$c->sync;
$c->query(2, 'INSERT INTO cache VALUES (1)');
$c->query(1, 'ALTER TABLE cache ADD b int NOT NULL');
$c->sync;
is($c->query(2, 'SELECT count(*) FROM cache'), '0', 'rows of unlogged tables are in nobody\'s way');
is($other->query('SELECT a FROM mine'), '1', 'and nobody else');

# What a crash has left of one session is not another's that got its number
{
	my $user = $c->session(2);
	$user->query('CREATE TEMP VIEW v AS SELECT b FROM parent');
	my $applier = $c->worker_pid(2, 'applier');
	expect_kills();
	kill 'KILL', $user->query('SELECT pg_backend_pid()');
	ok(poll_until(sub { ($c->worker_pid(2, 'applier') // $applier) != $applier && ($c->try(2, 'SELECT mtm.ping()'))[0] eq 't' }),
		'node 2 is back');
	my @idle = map { $c->session(2) } 1 .. 12;
	$_->query('SELECT 1') for @idle;
	$c->query(1, 'ALTER TABLE parent DROP b');
	$c->sync;
	is(join('', map { $_->state('SELECT 1') } @idle), '', 'nobody is ended for what a crash has left');
}
ok(poll_until(sub { !grep { ($c->try($_, 'SELECT mtm.ping()'))[0] ne 't' } $c->nodes }), 'all nodes are online');
done_testing();
