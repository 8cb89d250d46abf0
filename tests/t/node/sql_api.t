# The functions, settings and views that users see.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmWire;
use Test::More;
use Time::HiRes qw(sleep time);

# long enough to stop two of three nodes for a moment without an election
my $c = MtmCluster->new(cluster => 'relaxed', set => [ 'multimaster.heartbeat_recv_timeout=5s' ]);

# --- columns and types: those that users of Postgres Pro multimaster know ---

sub columns
{
	my ($type) = @_;
	return $c->query(1, "SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY attnum) "
			. "FROM pg_attribute WHERE attrelid = '$type'::regclass AND attnum > 0");
}

like(columns('mtm.cluster_status'), qr/^my_node_id integer, status text, connected integer\[\], gen_num bigint, gen_members integer\[\], gen_members_online integer\[\], gen_configured integer\[\]/,
	'columns of mtm.status()');
like(columns('mtm.node'), qr/^id integer, conninfo text, is_self boolean, enabled boolean, connected boolean, sender_pid integer, receiver_pid integer, n_workers integer, receiver_mode text/,
	'columns of mtm.nodes()');
for my $function ('mtm.init_cluster(text, text[])', 'mtm.status()', 'mtm.nodes()', 'mtm.ping()', 'mtm.my_node_id()',
	'mtm.applied_index()', 'mtm.last_commit()', 'mtm.wait_for(bigint, interval)', 'mtm.transaction_status(text)')
{
	is($c->query(1, "SELECT to_regprocedure('$function') IS NOT NULL"), 't', "$function exists");
}

# Each is online, and hears it of the others a moment later
sub all_know
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { !grep { $c->query($_, 'SELECT mtm.ping()') ne 't' } $c->nodes }), $name);
}

all_know('all nodes know that all are online');
for my $node ($c->nodes)
{
	is($c->query($node, 'SELECT mtm.my_node_id()'), $node, "node $node: my_node_id");
	is($c->query($node, 'SELECT my_node_id, status, gen_configured, gen_members FROM mtm.status()'), "$node|online|{1,2,3}|{1,2,3}",
		"node $node: status");
	is($c->query($node, "SELECT string_agg(id || ' ' || is_self || ' ' || enabled || ' ' || connected, ', ' ORDER BY id) FROM mtm.nodes()"),
		join(', ', map { "$_ " . ($_ == $node ? 'true' : 'false') . ' true true' } 1 .. 3), "node $node: nodes");
	is($c->query($node, 'SELECT mtm.ping()'), 't', "node $node: ping");
	like($c->query($node, 'SELECT conninfo FROM mtm.nodes() WHERE id = 2'), qr/port=\d+/, "node $node: conninfo");
}

$c->query(1, sprintf 'SELECT mtm.alter_node(2, $$%s password=sesame$$)', $c->uri(2));
for my $node ($c->nodes)
{
	ok(poll_until(sub { $c->count_in_entries($node, 'password=sesame') }), "node $node: has stored a password");
	unlike($c->query($node, 'SELECT string_agg(conninfo, $$ $$) FROM mtm.nodes()'), qr/sesame/, "node $node: and does not show it");
}
all_know('the nodes are connected again');

# --- tokens --------------------------------------------------------------

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v text)');
$c->sync;
my %s = map { $_ => $c->session($_) } $c->nodes;
my $stale = 0;
for my $i (1 .. 300)
{
	my $writer = $s{ 1 + $i % 3 };
	my $reader = $s{ 1 + ($i + 1) % 3 };
	$writer->query("INSERT INTO t VALUES ($i, 'token')");
	my $token = $writer->query('SELECT mtm.last_commit()');
	$reader->query("SELECT mtm.wait_for($token, '$TIMEOUT s')");
	$stale++ if $reader->query("SELECT count(*) FROM t WHERE id = $i") ne '1';
}
is($stale, 0, 'last_commit() and wait_for(): own writes read on another node, 300 of 300');

my $token = $s{1}->query('SELECT mtm.last_commit()');
$s{1}->query('SELECT count(*) FROM t');
is($s{1}->query('SELECT mtm.last_commit()'), $token, 'a read does not change the token');
cmp_ok($c->query(1, 'SELECT mtm.applied_index()'), '>=', $token, 'applied_index() is at least the token');
is($c->session(1)->query('SELECT mtm.last_commit() IS NULL OR mtm.last_commit() = 0'), 't', 'a new session has no token');
my $start = time;
is($s{2}->query("SELECT mtm.wait_for($token + 1000000, '300 ms')"), 'f', 'wait_for() a token that does not come: false');
record_speed(time - $start, '<', 3, 'wait_for() with a timeout of 0.3 s, s');
for my $timeout ('400000 years', MtmCluster::postgres_version() >= 17 ? 'infinity' : ())
{
	like(($c->try(2, "SET statement_timeout = '200ms'; SELECT mtm.wait_for($token + 1000000, '$timeout')"))[1], qr/^57014/,
		"a timeout of $timeout does not pass");
}

{
	my $reader = $c->session(2);
	$reader->query("SET default_transaction_isolation = 'repeatable read'");
	$reader->query('BEGIN; SELECT 1');
	$s{1}->query('UPDATE t SET id = id');
	my $wait = 'mtm.wait_for(' . $s{1}->query('SELECT mtm.last_commit()') . ')';
	is($reader->state("SELECT $wait"), '40001', 'wait_for() in a snapshot that is too old');
	$reader->query('ROLLBACK');
	is($reader->query("BEGIN; SELECT $wait; COMMIT"), 't', 'and in the retry');

	for ([ 'SELECT %s', qr/^$/ ], [ 'SELECT %s FROM t', qr/^40001/ ], [ 'DO $$ BEGIN PERFORM %s; END $$', qr/^40001/ ])
	{
		my ($sql, $outcome) = @$_;
		$reader->send(sprintf $sql, 'mtm.wait_for(' . $s{1}->query('SELECT mtm.applied_index() + 10') . ')');
		$c->wait_until_waits($reader, "wait_event_type = 'Extension'");
		$s{1}->query('UPDATE t SET id = id') for 1 .. 10;
		like(($reader->receive)[1], $outcome, "without a transaction block: $sql");
	}

	my $w = MtmWire->new($c->uri(2));
	$w->query("SET default_transaction_isolation = 'repeatable read'");
	for my $read ('SELECT count(*) FROM t', 'COPY t TO STDOUT')
	{
		$w->execute($_) for 'SELECT mtm.wait_for(' . $s{1}->query('SELECT mtm.applied_index() + 10') . ')', $read;
		poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE query ~ 'wait_for' AND wait_event_type = 'Extension'") });
		$s{1}->query('UPDATE t SET id = id') for 1 .. 10;
		is($w->sync, 't 40001 I', "in a pipeline: $read");
	}
}

# --- settings ------------------------------------------------------------

is($c->query(1, 'SHOW multimaster.commit_wait'), 'origin', 'commit_wait: default');
is($c->query(1, 'SHOW multimaster.read_consistency'), 'local', 'read_consistency: default');
like($c->query(1, 'SHOW multimaster.heartbeat_send_timeout'), qr/^\d+ms$/, 'heartbeat_send_timeout has a unit');
like($c->query(1, 'SHOW multimaster.heartbeat_recv_timeout'), qr/^\d+m?s$/, 'heartbeat_recv_timeout has a unit');
like(($c->try(1, 'SET multimaster.commit_wait = nobody'))[1], qr/^22023/, 'commit_wait: other words are refused');

$s{$_}->query("SET multimaster.commit_wait = 'all'") for 1 .. 3;
$stale = 0;
for my $i (1001 .. 1300)
{
	$s{ 1 + $i % 3 }->query("INSERT INTO t VALUES ($i, 'all')");
	for my $reader (grep { $_ != 1 + $i % 3 } 1 .. 3)
	{
		$stale++ if $s{$reader}->query("SELECT count(*) FROM t WHERE id = $i") ne '1';
	}
}
is($stale, 0, 'commit_wait = all: own writes read on the other nodes, 300 of 300');
$s{$_}->query('RESET multimaster.commit_wait') for 1 .. 3;

$s{$_}->query('SET multimaster.read_consistency = strong') for 1 .. 3;
$stale = 0;
for my $i (2001 .. 2300)
{
	$s{ 1 + $i % 3 }->query("INSERT INTO t VALUES ($i, 'strong')");
	for my $reader (grep { $_ != 1 + $i % 3 } 1 .. 3)
	{
		$stale++ if $s{$reader}->query("SELECT count(*) FROM t WHERE id = $i") ne '1';
	}
}
is($stale, 0, "read_consistency = strong: others' writes read, 300 of 300");
$s{2}->query("INSERT INTO t VALUES (2400, 'strong')");
$s{1}->query('BEGIN ISOLATION LEVEL REPEATABLE READ');
is($s{1}->query('SELECT count(*) FROM t WHERE id = 2400'), '1', 'strong, repeatable read: what was committed before BEGIN');
$s{2}->query("INSERT INTO t VALUES (2401, 'strong')");
is($s{1}->query('SELECT count(*) FROM t WHERE id = 2401'), '0', 'strong, repeatable read: and nothing after the first statement');
$s{1}->query('COMMIT');

# The COMMIT of DDL waits for all nodes, so only a third party can learn of it before node 1 has applied it.
# This holds node 1 in that state, checks that a local read there is stale, and returns the result of $read.
sub read_before_applied
{
	my ($ddl, $is_committed, $read) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($first, $third) = map { $c->worker_pid($_, 'applier') } 1, 3;

	$c->pause_appliers(3);
	$s{2}->send($ddl);
	poll_until(sub { $c->query(1, "SELECT count(*) FROM pg_stat_activity WHERE backend_type ~ 'trial applier' AND backend_xid IS NOT NULL") })
		or timed_out("node 1 does not execute $ddl");
	$c->pause_appliers(1);
	kill 'CONT', $third;
	poll_until(sub { $c->query(2, $is_committed) eq 't' }) or timed_out("$ddl does not commit");
	is($c->query(1, $is_committed), 'f', "node 1 has not applied $ddl");
	$s{1}->send($read =~ s/TOKEN/$c->query(2, 'SELECT mtm.applied_index()')/er);
	$s{1}->is_busy(0.2);
	kill 'CONT', $first;
	is($s{2}->received_state, '', 'which then returns');
	return join '', $s{1}->receive;
}

sub replace_vat
{
	my ($value, $read) = @_;
	return read_before_applied("CREATE OR REPLACE FUNCTION vat() RETURNS int LANGUAGE sql STABLE AS 'SELECT $value'", "SELECT vat() = $value", $read);
}

$s{2}->query("CREATE FUNCTION vat() RETURNS int LANGUAGE sql STABLE AS 'SELECT 0'");
$s{1}->query('PREPARE taxes AS SELECT vat()');
$s{1}->query('EXECUTE taxes') for 1 .. 6;
is(replace_vat(1, 'SELECT vat()'), 1, 'strong: finds a function that was replaced');
is(replace_vat(2, 'EXECUTE taxes'), 2, 'strong: also in a prepared statement');
is(read_before_applied('CREATE TABLE just_made AS SELECT 3 AS n', "SELECT to_regclass('just_made') IS NOT NULL", 'TABLE just_made'), 3,
	'strong: finds a table that was just made');
$s{$_}->query('RESET multimaster.read_consistency') for 1 .. 3;
is(replace_vat(4, 'SELECT vat()'), 2, 'a local read finds the old function');
is(replace_vat(5, 'SELECT mtm.wait_for(TOKEN); SELECT vat()'), "t\n5", 'a token brings the new one');

# Transactions have other numbers on every node: a reader goes by those of its own
$c->query(1, 'DO $$ BEGIN FOR i IN 1 .. 50 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$');
$c->query(1, 'CREATE TABLE feed (what text)');
$c->sync;
my $visit = $c->query(1, 'SELECT pg_current_snapshot()');
$c->query($_, "INSERT INTO feed VALUES ('node $_')") for 1 .. 3;
$c->sync;
is($c->query(1, "SELECT string_agg(what, ', ' ORDER BY what) FROM feed WHERE NOT pg_visible_in_snapshot(mtm.xact_id(xmin), '$visit')"),
	'node 1, node 2, node 3', 'mtm.xact_id() finds what has come since a snapshot');
is($c->query(1, "SELECT count(*) FROM feed WHERE NOT pg_visible_in_snapshot(mtm.xact_id(xmin), pg_current_snapshot())"), '0', 'and nothing twice');

# --- outcome of a transaction --------------------------------------------

like(($c->try(1, "SELECT mtm.transaction_status('nonsense')"))[1], qr/^22P02: /, 'nonsense is refused');
like($c->query(1, "SELECT mtm.transaction_status('2-1-65536-0')"), qr/^(unknown|aborted)$/, 'an id that nobody had');

# COMMIT is under way, the other nodes are silent, the user presses ^C
for my $round (1 .. 3)
{
	my $impatient = $c->session(1);
	$impatient->query('BEGIN');
	$impatient->query("INSERT INTO t VALUES (3000 + $round, 'impatient')");
	$c->kill($_, 'STOP') for 2, 3;
	$impatient->send('COMMIT');
	$c->wait_until_in_commit($impatient);
	$c->query(1, "SELECT pg_cancel_backend($impatient->{backend})");
	my (undef, $error) = $impatient->receive;
	$c->kill($_, 'CONT') for 2, 3;
	like($error, qr/^08007: /, "cancel of a COMMIT that was sent: outcome unknown, round $round");
	my ($id) = $error =~ /transaction (\S+) is not known/;
	is($impatient->state('SELECT 1'), '', 'the connection lives on');
	$impatient->close;
	ok($c->wait_online, 'all online');

	my $outcome = 'unknown';
	$c->sync;
	poll_until(sub {
			$outcome = $c->query(1, sprintf "SELECT mtm.transaction_status('%s')", $id // '');
			$outcome ne 'unknown';
		});
	$c->everywhere_is("SELECT count(*) FROM t WHERE id = 3000 + $round", $outcome eq 'committed' ? '1' : '0',
		"what became of it is so on every node: $outcome");
	isnt($outcome, 'unknown', 'the log tells the outcome');
	$c->sync;
	is($c->query(2, sprintf "SELECT mtm.transaction_status('%s')", $id // ''), $outcome, 'another node says the same');
}

# A client can know the id before it commits, and ask when the answer got lost
sub status_is
{
	my ($node, $id, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $answer = 'unknown';
	poll_until(sub { ($answer = $c->query($node, "SELECT mtm.transaction_status('$id')")) ne 'unknown' });
	is($answer, $expected, $name);
}
my %id;
for my $end (qw(COMMIT ROLLBACK))
{
	$s{1}->query('BEGIN');
	$s{1}->query("INSERT INTO t VALUES (" . ($end eq 'COMMIT' ? 3501 : 3502) . ", 'known')");
	$id{$end} = $s{1}->query('SELECT mtm.current_transaction_id()');
	is($s{1}->query('SELECT mtm.current_transaction_id()'), $id{$end}, "$end: the id stays");
	is($c->query(1, "SELECT mtm.transaction_status('$id{$end}')"), 'unknown', "$end: while it runs");
	$s{1}->query($end);
	$s{1}->query('SELECT 1');
}
status_is($_, $id{COMMIT}, 'committed', "node $_: committed") for 1 .. 3;
status_is($_, $id{ROLLBACK}, 'aborted', "node $_: rolled back") for 1 .. 3;
{
	my $lost = $c->session(1);
	my $pid = $lost->query('SELECT pg_backend_pid()');
	$lost->query('BEGIN');
	$lost->query("INSERT INTO t VALUES (3503, 'lost')");
	$id{lost} = $lost->query('SELECT mtm.current_transaction_id()');
	$c->query(1, "SELECT pg_terminate_backend($pid)");
	$lost->close;
	status_is(2, $id{lost}, 'aborted', 'the connection was lost before COMMIT');
	$c->everywhere_is('SELECT count(*) FROM t WHERE id IN (3502, 3503)', '0', 'so it is');
}

# --- views ---------------------------------------------------------------

$s{1}->query('BEGIN');
$s{1}->query("UPDATE t SET v = 'a' WHERE id = 1");
$s{2}->query("UPDATE t SET v = 'b' WHERE id = 1");
$c->sync;
is($s{1}->state('COMMIT'), '40001', 'a conflict for the statistics');
$c->sync;
ok(poll_until(sub { $c->query(1, 'SELECT aborts_applier + aborts_certification FROM mtm.stat_node') > 0 }),
	'stat_node counts aborts');
cmp_ok($c->query(1, 'SELECT commits FROM mtm.stat_node'), '>=', 200, 'stat_node counts commits');
cmp_ok($c->query(2, 'SELECT applied_rows FROM mtm.stat_node'), '>=', 200, 'stat_node counts applied rows');
like($c->query(1, "SELECT schemaname, relname FROM mtm.stat_conflicts WHERE certification + applier > 0"), qr/^public\|t$/m,
	'stat_conflicts names the table');
is($c->query(1, 'SELECT string_agg(id::text, \' \' ORDER BY id) FROM mtm.stat_peers WHERE id <> 1'), '2 3', 'stat_peers');
ok(poll_until(sub {
		$c->query(1, 'SELECT count(*) FROM mtm.stat_peers WHERE id <> 1 AND connected AND lag_entries = 0 AND lag_bytes = 0') eq '2'
	}), 'stat_peers: no lag at rest');
is($c->query(1, "SELECT string_agg(format_type(atttypid, NULL), ' ' ORDER BY attname) FROM pg_attribute "
			. "WHERE attrelid = 'mtm.stat_peers'::regclass AND attname IN ('lag_entries', 'lag_bytes', 'lag_time')"),
	'bigint bigint interval', 'stat_peers: lag in bytes, entries and time');

# Anybody may look
$c->query(1, 'CREATE ROLE onlooker');
is($c->query(1, 'SET ROLE onlooker; SELECT count(*) FROM mtm.stat_node; SELECT status FROM mtm.status()'), "1\nonline",
	'an ordinary user may look');

# --- a node that is not online -------------------------------------------

$_->close for values %s;
$c->stop(2);
ok(poll_until(sub { $c->query(1, 'SELECT mtm.ping()') eq 'f' }), 'ping() is false while a node is down');
is($c->query(1, 'SELECT connected FROM mtm.nodes() WHERE id = 2'), 'f', 'nodes(): not connected');
is($c->query(1, 'SELECT status FROM mtm.status()'), 'online', 'the others stay online');
$c->query(1, "INSERT INTO t VALUES (5000, 'two of three')");
ok(poll_until(sub { $c->query(1, 'SELECT lag_entries FROM mtm.stat_peers WHERE id = 2') > 0 }), 'stat_peers: the one that is down lags');

$c->stop(3);
my $status = '';
ok(poll_until(sub { $status = $c->status_of(1); $status ne 'online' }), 'without a majority it is not online');
like($status, qr/^(isolated|disabled|recovery|catchup)$/, "its status is a known word: $status");
is(($c->try_anyway(1, 'SELECT count(*) FROM mtm.nodes()'))[0], '3', 'nodes() answers without a majority');
is(($c->try_anyway(1, 'SELECT mtm.my_node_id()'))[0], '1', 'my_node_id() answers without a majority');
$start = time;
my (undef, $error) = $c->try(1, "INSERT INTO t VALUES (6000, 'one of three')");
isnt($error, '', "without a majority nothing is committed: $error");
record_speed(time - $start, '<', 10, 'refusal of a commit without a majority, s');
$c->start;
ok($c->wait_online, 'all online again');
$c->everywhere_is('SELECT count(*) FROM t WHERE id = 5000', '1', 'what two of three committed is everywhere');

# a restart of the origin changes nothing
$c->stop(1);
$c->start(1);
ok($c->wait_online, 'node 1 was restarted');
status_is(1, $id{COMMIT}, 'committed', 'still committed');
status_is(3, $id{$_}, 'aborted', "still aborted: $_") for qw(ROLLBACK lost);
$c->is_identical('at the end');

done_testing();
