# A node with a read lease answers strong reads by itself.  While it would still show an old value,
# no client of another node may learn of the new one, in any way.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use IO::Select;
use MtmCluster;
use MtmConsumer;
use MtmWire;
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3, all_databases => 1,
	set => [qw(multimaster.heartbeat_recv_timeout=4s wal_level=logical multimaster.failover_slots=on)]);
$c->set_leader(1);
$c->query(1, <<'SQL');
CREATE TABLE t (id int PRIMARY KEY, v int);
INSERT INTO t VALUES (1, 0), (2, 0);
CREATE TABLE quiet AS SELECT 7 AS v;
CREATE FUNCTION v() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT max(v) FROM t); END';
CREATE FUNCTION is_taken(int) RETURNS bool LANGUAGE plpgsql AS
	'BEGIN INSERT INTO t VALUES ($1); RETURN false; EXCEPTION WHEN unique_violation THEN RETURN true; END';
SELECT lo_from_bytea(7, 'old')
SQL
$c->sync;

my @STRONG = ('SET multimaster.read_consistency = strong', 'SELECT WHERE false');
my @LEASED = (@STRONG, "SET multimaster.read_lease = '8s'", "SET multimaster.read_timeout = '300ms'");
my $READ = 'SELECT max(v) FROM t';
my %watcher = map { $_ => $c->session($_) } 1, 2;
my $worker = $c->worker_pid(3, 'consensus');
END { kill 'CONT', $worker if $worker; }

my $database = 'mydb';

sub client
{
	my ($node, @statements) = @_;
	my $w = MtmWire->new($c->uri($node), $database);
	$w->query($_) =~ /^[IT]$/ or die "$_ has failed\n" for @statements;
	$w->{node} = $node;
	return $w;
}

sub has_output { my ($w) = @_; return scalar IO::Select->new($w->{socket})->can_read(0); }

my $holder = client(3, @LEASED);
my $open = client(3, @LEASED, 'BEGIN');

# Stops the consensus worker of node 3 when that node has a lease
sub hang
{
	return poll_until(sub {
		kill 'STOP', $worker;
		return 1 if $holder->query($READ) =~ /^\d I$/;
		kill 'CONT', $worker;
		$holder->query($READ);
		return 0;
	});
}

# Sends the statement.  If that is answered, node 3 must no longer answer from its old state.
sub is_held_back
{
	my ($w, $sql, $name) = @_;
	$w->put('Q', "$sql\0") if defined $sql;
	poll_until(sub {
		has_output($w) || $watcher{ $w->{node} }->query("SELECT wait_event_type FROM pg_stat_activity WHERE pid = $w->{pid}") eq 'Extension'
	}) or die "$name: neither answers nor waits\n";
	# lets a wait for the leader or the applier end
	$watcher{ $w->{node} }->query('SELECT pg_sleep(0.05)');
	return ok(!has_output($w) || $holder->query($READ) eq '57P03 I', "$name waits for the node with the lease");
}

sub is_not_held_back
{
	my ($w, $sql, $expected, $name) = @_;
	my $waits = "SELECT wait_event FROM mtm.waits WHERE pid = $w->{pid} AND wait_event = 'MultimasterReadLease'";
	my $event = '';
	$w->put('Q', "$sql\0");
	poll_until(sub { has_output($w) || ($event = $watcher{ $w->{node} }->query($waits)) });
	return is($event . $w->answer, $expected, $name);
}

my @reads = (
	[ 'a query', $READ, '1 I' ],
	[ 'a function', 'SELECT v()', '1 I' ],
	[ 'a missing row', 'SELECT count(*) FROM t WHERE id = 2', '0 I' ],
	[ 'a result that overflows the buffer', "SELECT max(v), repeat('x', 20000) FROM t", '1 I' ],
	[ 'REPEATABLE READ', "BEGIN ISOLATION LEVEL REPEATABLE READ; $READ; COMMIT", '1 I' ],
	[ 'COPY', 'COPY t (v) TO STDOUT', '1 1 I' ],
	[ 'RETURNING', 'BEGIN; DELETE FROM t WHERE id = 1 RETURNING v; ROLLBACK', '1 I' ],
	[ 'a constraint violation', 'INSERT INTO t VALUES (3)', '23505 I' ],
	[ 'a caught error', 'SELECT is_taken(3)', 't I' ]);
push @$_, client(2, @STRONG) for @reads;
my ($writer, $bystander) = (client(1), client(2, @STRONG));

ok(hang(), 'a strong read needs no message');
is($open->query($READ), '0 T', 'nor in a transaction');
is(client(3, @LEASED, 'SET multimaster.read_lease = 0')->query($READ), '57P03 I', 'a session without a lease still asks');

is_held_back($writer, 'UPDATE t SET v = 1; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (3, 1)', 'COMMIT');
poll_until(sub { $watcher{2}->query($READ) eq '1' }) or die "the commit does not reach node 2\n";
is_not_held_back($bystander, 'TABLE quiet', '7 I', 'another table can be read');
is_held_back($_->[3], $_->[1], $_->[0]) for @reads;

is($writer->answer, 'I', 'the commit returns although the node still hangs');
is($holder->query($READ), '57P03 I', 'and then that node does not show the old value');
is($_->[3]->answer, $_->[2], "$_->[0] is answered") for @reads;
kill 'CONT', $worker;
ok(poll_until(sub { $holder->query($READ) eq '1 I' }), 'the node recovers');
is($open->query('RESET multimaster.read_timeout') . $open->query('INSERT INTO quiet VALUES (0); COMMIT'), 'T40001 I',
	'a transaction that has read under the revoked lease cannot write');

# --- changes that no scan of a table reveals ---

for my $case (
	[ 'a large object', "SELECT lo_put(7, 0, 'new')", "SELECT encode(lo_get(7), 'escape')", 'new' ],
	[ 'DDL', "COMMENT ON TABLE quiet IS 'new'", "SELECT obj_description('quiet'::regclass)", 'new' ])
{
	my ($name, $change, $read, $value) = @$case;
	hang() or die "node 3 gets no lease\n";
	$writer->put('Q', "$change\0");
	poll_until(sub { $watcher{2}->query($read) eq $value }) or die "the commit does not reach node 2\n";
	is_held_back($bystander, $read, $name);
	kill 'CONT', $worker;
	is($bystander->answer, "$value I", "$name is shown afterwards");
	$writer->answer;
}

# --- sequences: another process commits the grant of a block, and no query reads it ---

$c->wait_online;
$c->query(1, 'CREATE SEQUENCE s');
$c->sync;
my @users = (
	[ 'nextval()', 2, "SELECT nextval('s')", '2 I' ],
	[ "a sequence's row", 1, 'SELECT is_called FROM s', 't I' ],
	[ 'its last value', 1, "SELECT pg_sequence_last_value('s') > 0", 't I' ]);
push @$_, client($_->[1], @STRONG) for @users;
hang() or die "node 3 gets no lease\n";
$watcher{2}->query("SELECT nextval('s')");
poll_until(sub { $watcher{1}->query('SELECT is_called FROM s') eq 't' }) or die "the grant does not reach node 1\n";
is_held_back($_->[4], $_->[2], $_->[0]) for @users;
kill 'CONT', $worker;
is($_->[4]->answer, $_->[3], "$_->[0] is answered") for @users;

# --- change data capture ---

$c->wait_online;
$c->query(2, "SELECT pg_create_logical_replication_slot('events', 'test_decoding')");
my $consumer = MtmConsumer->new($c, 2);
is($consumer->start('events'), '', 'a consumer streams');
hang() or die "node 3 gets no lease\n";
$writer->put('Q', "INSERT INTO t VALUES (77, 0)\0");
$consumer->read_through(77);
is($holder->query('SELECT count(*) FROM t WHERE id = 77'), '57P03 I', 'when the event arrives, no node answers without its row');
kill 'CONT', $worker;
$writer->answer;
$consumer->finish;
$c->query(2, $_) for "SELECT pg_drop_replication_slot('events')", 'DELETE FROM t WHERE id = 77';

# --- other signs that a transaction has ended ---

$c->wait_online;
my @observers = map { client(1, @STRONG, 'SET multimaster.advisory_locks = cluster', 'BEGIN') } 1 .. 4;
my $locker = shift @observers;
my ($xid) = $locker->query('UPDATE t SET v = 1; SELECT pg_current_xact_id(), pg_advisory_xact_lock(5)') =~ /^(\d+) T$/ or die;
hang() or die "node 3 gets no lease\n";
$locker->put('Q', "COMMIT\0");
poll_until(sub { $watcher{1}->query("SELECT pg_xact_status('$xid')") eq 'committed' }) or die "the transaction does not commit\n";
is_held_back($observers[0], 'SELECT true FROM pg_advisory_xact_lock(5)', 'the next holder of an advisory lock');
is_held_back($observers[1], "SELECT pg_xact_status('$xid') = 'committed'", "the transaction's status");
is_held_back($observers[2], "SELECT pg_visible_in_snapshot('$xid', pg_current_snapshot())", 'a snapshot');
kill 'CONT', $worker;
is($_->answer . $_->query('ROLLBACK'), 't TI', 'the answer comes afterwards') for @observers;
$locker->answer;

my $listener = client(2, 'LISTEN news');
hang() or die "node 3 gets no lease\n";
$writer->put('Q', "UPDATE t SET v = 2; NOTIFY news\0");
is_held_back($listener, undef, 'a notification');
kill 'CONT', $worker;
like($listener->wait_for('A'), qr/news/, 'and is delivered afterwards');
$writer->answer;

# --- another database, with a table of the same name ---

$c->wait_online;
$c->query(1, $_) for 'CREATE ROLE app', 'CREATE DATABASE other OWNER app';
my $other = $c->in_database($database = 'other');
$other->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0)');
$c->sync;
($holder, $writer, my $reader) = (client(3, @LEASED), client(1), client(2, @STRONG));
ok(hang(), 'the lease serves another database');
is_held_back($writer, 'UPDATE t SET v = 5', 'a commit there');
poll_until(sub { $other->query(2, $READ) eq '5' }) or die "the commit does not reach node 2\n";
is_held_back($reader, $READ, 'a query there');
is_not_held_back($bystander, $READ, '2 I', "the home's table can be read");
kill 'CONT', $worker;
is($writer->answer . $reader->answer, 'I5 I', 'both are answered afterwards');

# --- the level ---

$c->wait_online;
my $SHOW = "SELECT mtm.consistency() || ' ' || current_setting('multimaster.read_lease')";
for ([ 'strict-leased', 'strict 100ms' ], [ 'strict', 'strict 0' ])
{
	$c->query(1, "SELECT mtm.set_consistency('$_->[0]')");
	$c->sync;
	is($c->query(2, $SHOW), $_->[1], "the level $_->[0]");
	is($other->query(2, $SHOW), $_->[1], 'applies to the other database too');
}
like(($other->try(1, "SET ROLE app; SELECT mtm.set_consistency('strict-leased')"))[1], qr/^42501/, 'its owner cannot turn leases on');
for ([ $c, 'postgres', "the home's level" ], [ $other, 'app', 'its owner' ])
{
	my ($where, $role, $name) = @$_;
	$other->query(1, "SELECT mtm.set_consistency('strict-leased')");
	is(($where->try(1, "SET ROLE $role; SELECT mtm.set_consistency('strict')"))[1], '', "$name can turn them off");
	$other->everywhere_is($SHOW, 'strict 0', 'on all nodes');
}

# --- the majority is lost while output is held back ---

$database = 'mydb';
$holder = client(3, "SET multimaster.read_lease = '8s'", "SET multimaster.read_timeout = '300ms'");
my ($stale_reader, $stale_writer) = map { client(2, 'SET multimaster.allow_stale_reads = on') } 1, 2;
my $strict_reader = client(2);
my $waiting = "SELECT count(*) FROM mtm.waits WHERE wait_event = 'MultimasterReadLease'";
$watcher{2}->query("SET multimaster.$_") for 'read_consistency = local', 'allow_stale_reads = on';
hang() or die "node 3 gets no lease\n";
$stale_writer->put('Q', "SELECT lo_put(7, 0, 'end')\0");
poll_until(sub { $watcher{2}->query($waiting) == 1 }) or die "the commit is not held back\n";
$_->put('Q', "SELECT my_node_id FROM mtm.status()\0") for $stale_reader, $strict_reader;
poll_until(sub { $watcher{2}->query($waiting) == 3 }) or die "the queries are not held back\n";
$c->kill(1);
is($stale_reader->answer, '2 I', 'a session that accepts stale reads gets its result');
is($stale_writer->answer, 'lost', 'but no acknowledgment of its commit');
is($strict_reader->answer, 'lost', 'and another session gets no result');
kill 'CONT', $worker;
$c->start(1);
$c->wait_online;

done_testing();
