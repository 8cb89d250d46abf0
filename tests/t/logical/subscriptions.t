# The cluster subscribes to a stock server, whose rows are the expected result.  The subscription is managed from nodes that
# do not run it.  Sessions with a replication origin of their own are compared with that server too.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer;
use MtmSession;
use MtmVerdict qw(timed_out);
use Test::More;

my $cluster = MtmCluster->new(all_databases => 1, set => [ 'wal_retrieve_retry_interval=200ms', 'wal_level=logical' ]);
$cluster->query(1, 'CREATE DATABASE shop');
my $c = $cluster->in_database('shop');
my $stock = MtmServer->new(conf => [ 'wal_level = logical', 'fsync = off', 'logical_decoding_work_mem = 64kB' ]);
my $publisher = MtmSession->new($stock->uri);
my $create = "CREATE SUBSCRIPTION s CONNECTION '@{[ $stock->uri ]}' PUBLICATION p";
my $slots = 'SELECT slot_name FROM pg_replication_slots';

sub await
{
	my ($what, $condition) = @_;
	MtmCluster::poll_until($condition) or timed_out($what);
	return;
}

sub becomes
{
	my ($sql, $expected, $name) = @_;
	for my $node ($c->nodes)
	{
		await("$name, on node $node", sub { ($c->try($node, $sql))[0] eq $expected });
	}
	return $c->everywhere_is($sql, $expected, $name);
}

sub arrives
{
	my ($table, $name) = @_;
	my $sql = "SELECT count(*), sum(hashtext(t::text)) FROM $table t";
	return becomes($sql, $publisher->query($sql), $name);
}

sub writer
{
	my $writer;
	await('a writer', sub { ($writer) = grep { ($cluster->try($_, 'SELECT mtm.is_writer()'))[0] eq 't' } $c->nodes });
	return $writer;
}

sub elsewhere { my ($sql) = @_; return $c->query(writer() % 3 + 1, $sql); }
sub all_ready { return becomes("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel", 't', 'all tables are ready'); }

my $schema = <<'SQL';
CREATE TABLE events (n int);
CREATE TABLE "it's" (id serial PRIMARY KEY, v text);
CREATE TABLE parts (id int REFERENCES "it's") PARTITION BY LIST (id);
CREATE TABLE part PARTITION OF parts DEFAULT;
CREATE TABLE late (n int);
CREATE TABLE products (id int PRIMARY KEY, price int);
CREATE TABLE moved (n int);
CREATE TABLE big (v text)
SQL
$publisher->query("$schema; INSERT INTO events SELECT generate_series(1, 100000); INSERT INTO \"it's\" VALUES (1); INSERT INTO parts VALUES (1)");
$publisher->query('INSERT INTO products SELECT generate_series(1, 100), 0');
$publisher->query("CREATE PUBLICATION p FOR TABLE products WHERE (id > 0), events, \"it's\", parts WITH (publish_via_partition_root)");
$c->query(1, "$schema; CREATE ROLE mover SUPERUSER LOGIN; CREATE TABLE gate (n int)");

$c->query(1, 'ALTER TABLE products ADD a int GENERATED ALWAYS AS IDENTITY, ADD b int GENERATED ALWAYS AS IDENTITY (CACHE 7), ADD views int');

# --- sessions with an origin ---

# "@" stands for the prefix of the functions.
sub origin_sql { my ($sql) = @_; return $sql =~ s/@/pg_replication_origin_/gr; }
sub move { my ($n) = @_; return origin_sql("SELECT \@xact_setup('0/$n', now()); INSERT INTO moved VALUES ($n)"); }
my $setup = origin_sql(q{SELECT @session_setup('tool')});
my $position = origin_sql(q{SELECT @progress(roname, true), coalesce(remote_lsn, '0/0'), (SELECT sum(n) FROM moved)
	FROM pg_replication_origin LEFT JOIN @status ON local_id = roident WHERE roname = 'tool'});
{
	my @ours = map { $c->session($_) } 1, 2;
	my @theirs = map { MtmSession->new($stock->uri) } 1, 2;
	for ([ 0, q{BEGIN; SELECT @create('tool'); ROLLBACK} ], [ 0, q{SELECT @create('pg_tool')} ], [ 0, $setup ],
		(map { [ $_, q{SELECT @create('tool')} ] } 0, 1), [ 1, q{SELECT @advance('tool', '0/5')} ], [ 0, move(6) ],
		(map { [ $_, $setup ] } 0, 0, 1), [ 0, move(10) ], [ 0, move(8) ], [ 0, 'BEGIN; ' . move(20) . '; ROLLBACK' ],
		[ 0, 'SELECT @xact_reset(); INSERT INTO moved VALUES (1)' ], [ 0, 'BEGIN ISOLATION LEVEL SERIALIZABLE; ' . move(11) . '; COMMIT' ],
		[ 0, q{SELECT 1 / count(*) WHERE @session_is_setup() AND @session_progress(true) = '0/11'} ],
		(map { ([ $_, q{SELECT @drop('tool')} ], [ $_, q{SELECT @advance('tool', '0/1')} ]) } 0, 1),
		([ 0, 'SELECT @session_reset()' ]) x 2, [ 1, q{SELECT @advance('tool', '0/2')} ], [ 1, q{SELECT @drop('tool')} ],
		[ 0, q{SELECT @create('tool')} ], [ 1, $setup ], [ 1, move(3) ])
	{
		my ($who, $sql) = ($_->[0], origin_sql($_->[1]));
		my $got = $ours[$who]->state($sql);
		# From version 16 on, PostgreSQL advances an origin at a rollback, too.  A cluster never does.
		my $expected = MtmCluster::postgres_version() >= 16 && $sql =~ /xact_setup.*ROLLBACK/ ? '' : $theirs[$who]->state($sql);
		$c->sync if !$c->is_standard;
		is("$got " . $ours[ 1 - $who ]->query($position), "$expected " . $publisher->query($position), "session $who: $sql");
	}
	my $parallel = MtmCluster::postgres_version() >= 16 ? 'debug_parallel_query' : 'force_parallel_mode';
	is($c->query(2, "SET $parallel = on; SELECT remote_lsn FROM pg_replication_origin_status WHERE external_id = 'tool'"), '0/3', 'in a parallel query');
	$ours[1]->query('SELECT pg_advisory_unlock_all()');
	$ours[0]->query("$setup; " . move(4));
	$c->sync;
	is($ours[1]->state(move(4)), '55006', 'a session that has lost its lock does not repeat a change');
	$ours[0]->query(origin_sql('SELECT @session_reset()'));
	is($ours[0]->state(origin_sql(q{SELECT @session_setup('multimaster')})), '55006', "the node's own origin is refused");
	like(($cluster->home->try(1, $setup))[1], qr/does not belong to this database/, 'so is that of another database');
}

# --- statements ---

$c->query(1, "SELECT mtm.make_table_local('events')");
like(($c->try(1, $create))[1], qr/^0A000: cannot subscribe to table "public.events"/, 'a local table is refused');
is($publisher->query($slots), '', 'and the new slot is dropped');
$c->query(1, "SELECT mtm.make_table_replicated('events')");
$c->query(1, "BEGIN; SAVEPOINT a; $create WITH (connect = false); ROLLBACK TO a; INSERT INTO gate VALUES (0); COMMIT");
$c->everywhere_is('SELECT count(*) FROM pg_subscription', 0, 'a rollback leaves nothing');

# On a stock server, none of these aborts another session's transaction.
for my $node (1, 2)
{
	my ($other, $session) = map { $c->session($_) } $node, 1;
	my $ddl = 'CREATE VIEW v AS SELECT 1; DROP VIEW v';
	for ([ $ddl, "$create WITH (connect = false, slot_name = NONE)" ], [ $ddl, 'ALTER SUBSCRIPTION s SET (binary)' ],
		[ $ddl, 'DROP SUBSCRIPTION s' ], [ 'INSERT INTO late VALUES (1); DELETE FROM late', "SELECT mtm.make_table_local('late')" ],
		[ $ddl, "SELECT mtm.make_table_replicated('late')" ])
	{
		my ($open, $statement) = @$_;
		$other->query("BEGIN; $open");
		$session->send($statement);
		$session->is_busy(0.3);
		is($other->state('COMMIT') . $session->received_state, '', "node $node is not aborted by " . substr($statement, 0, 32));
	}
}

my $streaming = $c->query(1, 'SHOW server_version_num') >= 160000 ? 'parallel' : 'on';
elsewhere("$create WITH (disable_on_error, streaming = $streaming)");
all_ready();
like(($cluster->home->try(1, "SELECT mtm.set_config('max_logical_replication_workers', '0')"))[1], qr/would not run all subscriptions/,
	'a setting that leaves it no worker is refused');
arrives('events', 'the initial copy');
$publisher->query('INSERT INTO events SELECT generate_series(1, 5000)');
arrives('events', 'a transaction that the publisher would stream');

$publisher->send('DO $$ BEGIN LOOP INSERT INTO events VALUES (7); COMMIT; PERFORM pg_sleep(0.01); END LOOP; END $$');
elsewhere($_) for 'ALTER SUBSCRIPTION s RENAME TO "S 2"', 'ALTER SUBSCRIPTION "S 2" OWNER TO mover',
	'ALTER SUBSCRIPTION "S 2" SET (binary)', 'COMMENT ON SUBSCRIPTION "S 2" IS \'in\'', 'ALTER SUBSCRIPTION "S 2" REFRESH PUBLICATION';
$c->everywhere_is('SELECT subname, subowner::regrole, subbinary, obj_description(oid) FROM pg_subscription', 'S 2|mover|t|in', 'ALTER under load');
like(($c->try($_, 'DROP ROLE mover'))[1], qr/^2BP01/, "node $_ knows the owner") for $c->nodes;
elsewhere($_) for 'ALTER SUBSCRIPTION "S 2" RENAME TO s', 'REASSIGN OWNED BY mover TO postgres';
MtmSession->new($stock->uri)->query("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query ^@ 'DO'");
$publisher->receive;
arrives('events', 'neither loses nor repeats a row');

$c->query(2, "SELECT setval('\"it''s_id_seq\"', 500)");
$publisher->query("BEGIN; INSERT INTO \"it's\" VALUES (2); TRUNCATE \"it's\" RESTART IDENTITY CASCADE; INSERT INTO \"it's\" VALUES (3); COMMIT");
arrives($_, "TRUNCATE of $_") for "\"it's\"", 'parts';
is(elsewhere("SELECT nextval('\"it''s_id_seq\"')"), 1, 'restarts the sequence');

# --- columns and clients of the subscriber's own ---

$publisher->query('INSERT INTO products SELECT generate_series(101, 300), 0');
becomes('SELECT count(*) FROM products', 300, 'rows without their identity columns');
$c->query($_, "INSERT INTO products VALUES (-$_)") for $c->nodes;
$c->everywhere_is('SELECT count(DISTINCT a), count(DISTINCT b) FROM products', '303|303', 'get no value twice');

# From its second row on, the worker takes no cluster-wide row locks, and so can lose a conflict.
$c->query(1, <<'SQL');
CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	SET LOCAL multimaster.lock_waits = contended;
	WHILE NEW.id = 2 AND 1 IN (TABLE public.gate) LOOP PERFORM pg_sleep(0.05); END LOOP;
	RETURN NEW;
END $$;
CREATE TRIGGER pause BEFORE UPDATE ON products FOR EACH ROW EXECUTE FUNCTION pause();
ALTER TABLE products ENABLE REPLICA TRIGGER pause;
UPDATE gate SET n = 1
SQL
$c->sync;
{
	my $node = writer();
	my $client = $c->relaxed_session($node % 3 + 1);
	my $paused = "SELECT pid FROM pg_stat_activity JOIN pg_stat_subscription USING (pid) WHERE wait_event = 'PgSleep'";
	my $first;
	$publisher->query(join '; ', 'BEGIN', (map { "UPDATE products SET price = 1 WHERE id = $_" } 3, 1, 2), 'COMMIT');
	await('the worker', sub { $first = $c->query($node, $paused) });
	is($c->query($node, 'SELECT id FROM products WHERE id = 1 FOR KEY SHARE SKIP LOCKED'), 1, 'the worker admits foreign key checks');
	$client->query('UPDATE products SET views = 1 WHERE id = 1');
	await('the next attempt', sub { ($c->query($node, $paused) || $first) != $first });
	is($client->state("SET lock_timeout = 50; UPDATE products SET views = 2 WHERE id = 1"), '55P03', 'after a lost conflict, clients wait');
	elsewhere('UPDATE gate SET n = 0');
	becomes('SELECT sum(price), sum(views) FROM products', '3|1', 'and the worker wins');
}

# A snapshot keeps all row versions.  A commit has to pass only those that have the current key.
{
	my $key = 'SELECT sum(generation) FROM mtm.origin_progress';
	my $first = $c->query(1, $key);
	await('a new key', sub { $publisher->query('INSERT INTO events VALUES (8)') for 1 .. 20; $c->query(1, $key) > $first });
	arrives('events', 'the progress row moves to a new key');
}

# --- errors ---

elsewhere("INSERT INTO \"it's\" VALUES (4)");
$c->sync;
$publisher->query("BEGIN; TRUNCATE events; INSERT INTO \"it's\" VALUES (4); COMMIT");
my $before = $c->query(1, 'SELECT count(*) FROM events');
becomes('SELECT enabled FROM mtm.subscriptions', 'f', 'disable_on_error');
my ($lsn) = join('', map { $c->log($_) } $c->nodes) =~ m{"public.it's" in transaction \d+,? finished at (\w+/\w+)};
elsewhere("ALTER SUBSCRIPTION s SKIP (lsn = '$lsn'); ALTER SUBSCRIPTION s ENABLE");
becomes('SELECT subenabled, subskiplsn, (SELECT count(*) FROM events) FROM pg_subscription', "t|0/0|$before", 'SKIP');

my $origin = "(SELECT 'pg_' || oid FROM pg_subscription)";
like(($c->try(1, "SELECT pg_replication_origin_advance($origin, 'F/0')"))[1], qr/^55006/, 'the origin of a running subscription is in use');
elsewhere('ALTER SUBSCRIPTION s DISABLE');
becomes('SELECT count(pid) FROM pg_stat_subscription', 0, 'DISABLE');
$publisher->query('INSERT INTO events VALUES (-5)');
for my $to ('F/0', $publisher->query('SELECT pg_current_wal_lsn()'))
{
	elsewhere("SELECT pg_replication_origin_advance($origin, '$to')");
	$c->everywhere_is("SELECT remote_lsn, pg_replication_origin_progress(external_id, true) FROM pg_replication_origin_status WHERE external_id = $origin",
		"$to|$to", 'its origin can then be set, also backwards');
}
$publisher->query('INSERT INTO events VALUES (-6)');
elsewhere('ALTER SUBSCRIPTION s ENABLE');
becomes('SELECT n FROM events WHERE n < 0', -6, 'and the stream starts there');

# Holds a worker up at the row whose number is in the table "gate", or fails once at the row -1
$c->query(1, <<'SQL');
CREATE SEQUENCE attempts;
CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	IF pg_backend_pid() IN (SELECT pid FROM pg_stat_subscription) THEN
		IF NEW.n = -1 AND nextval('public.attempts') = 1 THEN RAISE serialization_failure; END IF;
		WHILE NEW.n IN (TABLE public.gate) LOOP PERFORM pg_sleep(0.05); END LOOP;
	END IF;
	RETURN NEW;
END $$;
CREATE TRIGGER hold BEFORE INSERT ON late FOR EACH ROW EXECUTE FUNCTION hold();
ALTER TABLE late ENABLE ALWAYS TRIGGER hold;
UPDATE gate SET n = 2
SQL

# --- the writer crashes during a table's copy, and its successor while that table catches up ---

sub held_node
{
	my $held = "SELECT count(*) FROM pg_stat_activity a JOIN pg_stat_subscription USING (pid) WHERE wait_event = 'PgSleep' AND relid IS NOT NULL";
	my $node;
	await('the gate', sub { ($node) = grep { ($c->try($_, $held))[0] eq '1' } $c->nodes });
	return $node;
}

sub crash_held_node
{
	my ($meanwhile) = @_;
	my $node = held_node();
	$cluster->kill($node);
	isnt(held_node(), $node, 'another node takes the table over');
	$meanwhile->($node % 3 + 1) if $meanwhile;
	$cluster->start($node);
	$cluster->wait_online or timed_out('the restart');
	return;
}

$publisher->query('INSERT INTO late VALUES (1), (2), (3); ALTER PUBLICATION p ADD TABLE late');
elsewhere('ALTER SUBSCRIPTION s REFRESH PUBLICATION');
my $tool = $c->session(held_node());
$tool->query("$setup; " . move(101));
crash_held_node(sub {
	$tool = $c->session(@_);
	await('the origin', sub { $tool->state($setup) eq '' });
	is($tool->query(origin_sql('SELECT @session_progress(true)')), '0/101', "a session's origin has kept its position");
	$tool->query($_) for move(102), origin_sql('SELECT @session_reset()');
});
held_node();
$publisher->query($_) for (map { "INSERT INTO late VALUES ($_)" } 4 .. 6), 'TRUNCATE events';
arrives('events', 'the other tables continue');
elsewhere('UPDATE gate SET n = 5');
becomes('SELECT max(n) FROM late', 4, 'the table begins to catch up');
crash_held_node();
elsewhere('UPDATE gate SET n = 0');
all_ready();
arrives('late', 'every row arrives once');
$c->everywhere_is(origin_sql(q{SELECT @progress('tool', true)}), '0/102', 'the origin has advanced on the node that was down');
await('the end of the copy', sub { $publisher->query($slots) eq 's' });
$c->everywhere_is("SELECT count(*) FROM pg_replication_origin WHERE roname ^@ 'pg_'", 1, 'and the copies leave no origin');

$publisher->query('INSERT INTO late VALUES (-1)');
arrives('late', 'a serialization failure does not disable the subscription');
becomes('SELECT database, name, retained_bytes >= lag_bytes FROM mtm.subscriptions', 'shop|s|t', 'every node reports the slot');

# --- a reverse subscription must be able to tell these changes from those of clients ---

my $writer = writer();
$c->query($writer, "SET multimaster.local_slots = on; SELECT pg_create_logical_replication_slot('back', 'test_decoding')");
$publisher->query('INSERT INTO events VALUES (11)');
arrives('events', 'one more row');
$c->query($writer, "$setup; INSERT INTO events VALUES (13)");
$c->query($writer, 'INSERT INTO events VALUES (12)');
$c->query($writer, 'CHECKPOINT');
is($c->query($writer, "SELECT data FROM pg_logical_slot_get_changes('back', NULL, NULL, 'only-local', 'on') WHERE data ~ 'events'"),
	'table public.events: INSERT: n[integer]:12', 'has an origin');

# --- a table that is too large ---

$c->query(1, "ALTER DATABASE shop SET multimaster.max_transaction_size = 1; ALTER SUBSCRIPTION s SET (disable_on_error = off)");
$publisher->query('INSERT INTO big SELECT md5(i::text) FROM generate_series(1, 50000) i; ALTER PUBLICATION p ADD TABLE big');
elsewhere('ALTER SUBSCRIPTION s REFRESH PUBLICATION');
becomes('SELECT enabled FROM mtm.subscriptions', 'f', 'is not copied over and over');

elsewhere("ALTER SUBSCRIPTION s SET (slot_name = 'missing')");
like(($c->try(2, 'DROP SUBSCRIPTION s'))[1], qr/could not drop replication slot "missing"/, 'DROP needs the slot');
elsewhere($_) for "ALTER SUBSCRIPTION s SET (slot_name = 's')", 'DROP SUBSCRIPTION s';
is($publisher->query($slots), '', 'DROP also removes the slot of the unfinished copy');
$c->everywhere_is("SELECT count(*) FROM $_", 0, "and leaves nothing in $_")
	for qw(pg_subscription pg_subscription_rel mtm.subscription_progress mtm.subscription_copies), "pg_replication_origin WHERE roname ^@ 'pg_'",
	"mtm.origin_progress WHERE name <> 'tool'";

done_testing;
