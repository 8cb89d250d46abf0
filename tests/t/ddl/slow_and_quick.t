# While the other nodes execute slow DDL, quick DDL commits.  The slow one is executed again only if
# the quick one may have changed its result, and a node that was down gets the same result.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(undisturbed => 1, override => ['advisory_locks=node']);
my ($slow, $quick, $gate) = map { $c->session($_) } 1, 2, 2;

# Takes long on its origin, and on node 2 waits for an advisory lock there
$c->query(1, q{
	CREATE FUNCTION helper() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
	CREATE FUNCTION costly(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
		'BEGIN RAISE LOG ''costly is called''; PERFORM pg_sleep(0.3), pg_advisory_xact_lock_shared(1); RETURN n + public.helper(); END';
	CREATE TABLE archive (id int, n int); INSERT INTO archive VALUES (1, 1);
	CREATE TABLE visitor (id int PRIMARY KEY); CREATE SEQUENCE counter START 100; CREATE ROLE clerk});
$c->sync;

sub executions { return scalar(() = $c->log(2) =~ /LOG:.*costly is called/g); }

# Returns how the slow statement ends, and how often node 2 has executed it
sub overtake
{
	my ($statement, @others) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $before = executions();

	# The DDL could abort any statement of the session that blocks it
	my $blocker = $c->session(2, setup => ['SELECT pg_advisory_lock(1)']);
	$slow->send($statement);
	poll_until(sub { $gate->query(q{SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted}) })
		or die "node 2 does not execute $statement";
	is($quick->state($_), '', "$_ commits meanwhile") for @others;
	$blocker->close;
	return ($slow->received_state || 'commits') . ', executions: ' . (executions() - $before);
}

$c->stop(3);

is(overtake('CREATE INDEX one ON archive (costly(n))', 'ALTER TABLE visitor ADD note text', 'CREATE TABLE other (id serial)',
		q{SELECT setval('counter', 5)}, 'DROP TABLE other', q{ALTER ROLE clerk PASSWORD 'secret'}),
	'commits, executions: 1', 'unrelated DDL does not affect an index build');
is(overtake('CREATE INDEX two ON archive (costly(id))', q{CREATE OR REPLACE FUNCTION helper() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 2 - 1'}),
	'commits, executions: 1', 'nor does DDL on what the body of an immutable function uses');
my $twice = 'CREATE OR REPLACE FUNCTION twice(int) RETURNS int IMMUTABLE RETURN';
$c->query(1, "$twice 2 * \$1; CREATE INDEX ON archive (twice(id))");
is(overtake('CREATE INDEX five ON archive (costly(id))', "$twice \$1 + \$1"),
	'commits, executions: 2', "it is executed again after DDL on a function of its table's indexes");

like(overtake(q{DO 'BEGIN CREATE INDEX four ON archive (costly(n)); DROP INDEX four; END'}, 'GRANT USAGE ON SCHEMA public TO clerk'),
	qr/^commits/, 'a grant on its schema does not abort it');

# PostgreSQL names both constraints archive_n_check, and the second one in the log would get a suffix
$c->query(1, 'CREATE TABLE archive_n (a int, b int)');
is(overtake(q{DO 'BEGIN CREATE INDEX three ON archive (costly(n)); ALTER TABLE archive ADD CHECK (n > 0); END'},
	 'ALTER TABLE archive_n ADD CHECK (a > b)'),
	'40001, executions: 1', 'a generated name that has been taken meanwhile is a serialization failure');

$c->start(3);
$c->wait_online or die "node 3 does not come back\n";
$c->sync;
$c->everywhere_is(q{SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
	WHERE indrelid = 'archive'::regclass}, 'archive_twice_idx five one two', 'the node that was down has executed what was committed');

# Concurrent index builds beside a stream of other DDL
my $stream = $c->session(3);
$stream->send(join ' ', map { "CREATE TABLE stream_$_ (id int PRIMARY KEY);" } 1 .. 20);
is(join('', map { $slow->state("CREATE INDEX CONCURRENTLY i_$_ ON visitor (note)") . $slow->state("DROP INDEX CONCURRENTLY i_$_") } 1 .. 3),
	'', 'concurrent index builds do not lose against other DDL');
is($stream->received_state, '', '... nor the reverse');

# A role statement from another database
$slow->query('BEGIN; ALTER TABLE visitor ADD seen date');
my $elsewhere = MtmSession->new($c->uri(2) =~ s/mydb/postgres/r);
is($elsewhere->query('SELECT current_database()'), 'postgres', 'a session in another database');
is($elsewhere->state('CREATE ROLE auditor'), '', '... creates a role');
is($slow->state('COMMIT'), '', '... which does not abort an open migration');

# Exclusive DDL is not starved by later DDL of its own node, which it would abort in the end
my ($exclusive, $later) = map { $c->session(1) } 1, 2;
$slow->query('BEGIN; CREATE TABLE earlier ()');
$exclusive->send('CREATE AGGREGATE tally (*) (sfunc = int8inc, stype = int8, initcond = 0)');
$c->wait_until_waits($exclusive, "wait_event_type = 'Extension'");
$later->query('BEGIN');
$later->send('CREATE TABLE later ()');
ok($later->is_busy(0.4), 'DDL queues behind an exclusive statement');
is($slow->state('COMMIT') . $exclusive->received_state . $later->received_state . $later->state('COMMIT'), '', '... and all commit');

# It waits for as long as the other transaction works, but not for one that its own program may have left open
$exclusive->query("SET multimaster.ddl_fence_timeout = '100ms'");
$slow->query('BEGIN; CREATE TABLE working ()');
$slow->send('SELECT pg_sleep(3); COMMIT');
$c->wait_until_waits($slow, "wait_event = 'PgSleep'");
is($exclusive->state('DROP AGGREGATE tally (*); DROP OWNED BY auditor') . $slow->received_state, '', 'exclusive DDL waits beyond ddl_fence_timeout');
$slow->query('BEGIN; CREATE TABLE abandoned ()');
is($exclusive->state('DROP OWNED BY auditor') . $slow->state('ROLLBACK'), '', '... unless the transaction stays idle');
$exclusive->query('RESET multimaster.ddl_fence_timeout');
$slow->query('BEGIN; CREATE TABLE abandoned ()');
$exclusive->send('DROP OWNED BY auditor');
ok(poll_until(sub { $c->query(1, "SELECT pg_blocking_pids($exclusive->{backend})") eq "{$slow->{backend}}" }), 'pg_blocking_pids() names the holder');
is($slow->state('ROLLBACK') . $exclusive->received_state, '', '... and the wait ends with its transaction');

# Each session creates a table and then grants on all, as the hooks of dbt do
$_->query("BEGIN; SET LOCAL multimaster.ddl_fence_timeout = '1h'; CREATE TABLE model_$_->{backend} ()") for $exclusive, $later;
$_->send('GRANT SELECT ON ALL TABLES IN SCHEMA public TO clerk; COMMIT') for $exclusive, $later;
is($exclusive->received_state . $later->received_state, '', 'two sessions that need a whole schema do not wait for each other');

# DDL with precedence keeps all other DDL from committing
$slow->query('BEGIN; SET LOCAL multimaster.ddl_precedence = on; CREATE TABLE first ()');
$quick->query(q{BEGIN; SET LOCAL lock_timeout = '200ms'; ALTER TABLE visitor ADD late int});
is($quick->state('COMMIT'), '55P03', 'lock_timeout ends the wait for the turn to commit');
is($slow->state('COMMIT'), '', 'the other transaction commits');

# A strong read cannot wait in time for a schema in its search_path, so the DDL has to
$c->query(1, 'CREATE TABLE notes (body text)');
my $tenant = $c->session(2);
$tenant->query('SET multimaster.read_consistency = strong; SET search_path = tenant, public');
$slow->query('SET multimaster.commit_wait = origin; BEGIN; CREATE SCHEMA tenant; CREATE TABLE tenant.notes (body text)');
my ($second, $third) = map { $c->worker_pid($_, 'applier') } 2, 3;
$c->pause_appliers(3);
$slow->send('COMMIT');
poll_until(sub { $quick->query(q{SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'multimaster trial applier' AND backend_xid IS NOT NULL}) })
	or die 'node 2 does not execute the new schema';
$c->pause_appliers(2);
kill 'CONT', $third;
poll_until(sub { $c->query(1, q{SELECT count(*) FROM pg_namespace WHERE nspname = 'tenant'}) }) or die 'the schema is not committed';
ok($slow->is_busy(0.3), 'the COMMIT of DDL waits for a node that has not applied it');
kill 'CONT', $second;
is($slow->received_state, '', '... and then returns');
$tenant->query(q{INSERT INTO notes VALUES ('x')});
is($tenant->query('SELECT count(*) FROM tenant.notes'), 1, 'the row goes into the new schema');

done_testing();
