# A node that has run out of worker slots or connections, or is in a smart shutdown, fails no statement
# that a primary with standbys would execute.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;

local $SIG{PIPE} = 'IGNORE';
my $cluster = MtmCluster->new(all_databases => 1, consistency => 'strict',
	set => [qw(max_worker_processes=12 max_connections=12 max_wal_senders=6 multimaster.heartbeat_recv_timeout=5s)]);
$cluster->query(1, 'CREATE DATABASE shop');
my $c = $cluster->in_database('shop');
$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY, n int)');
$_->query(1, 'CREATE TABLE fact WITH (parallel_workers = 8) AS SELECT generate_series(1, 20000) AS n') for $c, $cluster->home;
my ($one, $three) = map { $c->session($_, setup => ["SET statement_timeout = '$TIMEOUT s'"]) } 1, 3;

sub works
{
	my ($when, @statements) = @_;
	for my $sql (@statements)
	{
		$one->send($sql);
		is(($one->receive)[1], '', "$when: $sql");
	}
	return;
}

sub ddl_works
{
	my ($when) = @_;
	works($when, 'TRUNCATE t', 'INSERT INTO t (n) VALUES (0)', 'ALTER TABLE t ADD extra int DEFAULT 7',
		'CREATE INDEX CONCURRENTLY extra ON t (extra)');
	is($three->query("SELECT n, extra, indisvalid FROM t, pg_index WHERE indexrelid = 'extra'::regclass"), '0|7|t',
		"$when: node 3 shows the result");
	return works($when, 'DROP INDEX CONCURRENTLY extra', 'ALTER TABLE t DROP extra', 'REINDEX TABLE t',
		'CREATE DATABASE brief', 'DROP DATABASE brief');
}

sub locks_exclude_writers
{
	my ($when, $state_of_waiter) = @_;
	my $before = $one->query('SELECT n FROM t');
	$three->query('BEGIN; UPDATE t SET n = n + 1');
	is($one->state('BEGIN; LOCK t NOWAIT'), '55P03', "$when: NOWAIT finds a writer on node 3");
	$one->query('ROLLBACK');
	$one->send('BEGIN; LOCK t IN EXCLUSIVE MODE; SELECT n FROM t');
	$c->wait_until_waits($one, "wait_event_type = 'Lock'");
	is($three->state('COMMIT'), '', 'the writer commits while LOCK TABLE waits');
	is(($one->receive)[0], $before + 1, 'and the holder sees that');
	$three->query("SET lock_timeout = '100ms'");
	is($three->state('INSERT INTO t VALUES (-1)'), '55P03', 'an insert on node 3 waits');
	$three->send('RESET lock_timeout; UPDATE t SET n = n + 1');
	ok($three->is_busy(0.2), 'so does an update');
	is($one->state('UPDATE t SET n = n * 10; COMMIT'), '', 'the holder commits');
	is($three->received_state, $state_of_waiter, 'the update ends');
	$three->query('UPDATE t SET n = n + 1') if $state_of_waiter ne '';
	return is($one->query('SELECT n FROM t'), ($before + 1) * 10 + 1, 'and comes second');
}

# Takes all connections that are left
sub occupy
{
	my ($node) = @_;
	my @sessions;
	while (my $s = eval { $c->session($node) }) { push @sessions, $s; }
	return @sessions;
}

# --- parallel queries have every free worker slot ---

# They run in another database, because an index build waits for old snapshots
my @reports = map { $cluster->home->session($_, setup => [ map { "SET $_" }
	qw(max_parallel_workers_per_gather=8 parallel_setup_cost=0 parallel_tuple_cost=0) ]) } 1, 3;
$_->send('SELECT count(pg_sleep(3600)) FROM fact') for @reports;
$c->wait_until_waits($_, "wait_event = 'PgSleep'") for @reports;
ddl_works('no worker slot');
is($three->state("SELECT nextval('t_id_seq')"), '', 'no worker slot: nextval() on node 3');
$c->query($_->{node}, "SELECT pg_cancel_backend($_->{backend})") for @reports;
is($_->received_state, '57014', 'the query has run all the time') for @reports;
$_->close for @reports;

# --- superusers have every connection, including that of a node that is down ---

my $of_nodes = "SELECT count(*) FROM pg_stat_activity WHERE client_port IS NOT NULL AND application_name LIKE 'multimaster%'";
$c->set_leader(1);
$c->stop(2);
poll_until(sub { $one->query($of_nodes) + $three->query($of_nodes) == 2 }) or timed_out('sessions of nodes remain');
my @crowd = occupy(3);
my @more = occupy(1);
$c->start(2);
ok(poll_until(sub { ($c->try(2, 'TABLE t'))[1] eq '' }), 'a restarted node rejoins full survivors');
$_->close for @more;
ddl_works('no connection');
locks_exclude_writers('no connection', '');
$one->query('BEGIN; LOCK t');
is($three->state('BEGIN; LOCK t IN ACCESS SHARE MODE NOWAIT'), '55P03', 'the full node has the lock itself');
$_->query('ROLLBACK') for $one, $three;
is($three->query('SELECT count(*) FROM pg_stat_replication'), 0, 'the nodes do not look like standbys');

my @lockers = map { $c->session(1) } 1 .. 5;
$_->send('BEGIN; LOCK fact IN SHARE MODE') for @lockers;
is(join('', map { $_->received_state } @lockers), '', 'more transactions lock tables than there are slots to borrow');
my ($code, $text) = MtmCluster::run_program(MtmServer::pg_program('psql'), '-XAtc', 'IDENTIFY_SYSTEM', $c->uri(3) . ' replication=true');
is($code, 0, 'and a standby still gets in') or diag $text;
$_->close for @lockers, @crowd;

# --- a smart shutdown waits for one session ---

kill 'TERM', ($c->pids(3))[0];
poll_until(sub { $three->query($of_nodes) == 2 && ($c->try(3, 'SELECT'))[1] =~ /shutting down/ }) or timed_out('no shutdown');
ddl_works('smart shutdown');
# Without the table lock, the update has taken its snapshot before the wait, and must not go on with it
locks_exclude_writers('smart shutdown', '40001');
is(($cluster->home->try(1, "SELECT mtm.set_config('work_mem', '5MB')"))[1], '', 'a setting of the cluster is changed');
is($three->state('TRUNCATE fact'), '', 'the remaining session can run DDL too');
$three->send(q{DO $$ BEGIN
	WHILE NOT EXISTS (SELECT FROM t WHERE n = -1) LOOP COMMIT; INSERT INTO fact VALUES (1); COMMIT; END LOOP; END $$});
works('node 3 keeps writing', 'CREATE TABLE u AS SELECT generate_series(1, 20000) AS n', 'CREATE UNIQUE INDEX CONCURRENTLY ON u (n)',
	'UPDATE t SET n = -1');
is($three->received_state, '', 'without an error');
is($three->state('INSERT INTO u VALUES (1)'), '23505', 'and enforces the index');

# As on a standby, a session in the way of DDL is aborted
$three->query('BEGIN; TABLE fact');
works('a reader is in the way', 'ALTER TABLE fact ADD more int');
$three->state('ROLLBACK');
$one->query('BEGIN; LOCK t');
$three->send('UPDATE t SET n = 0');
ok($three->is_busy(0.2), 'a writer waits');
works('a writer is in the way', 'TRUNCATE t; ALTER TABLE t ADD more int; COMMIT');
is($three->received_state, '40001', 'and has to retry');

$three->close;
ok(poll_until(sub { !-e $c->data_directory(3) . '/postmaster.pid' }), 'the server stops, although a link has a WAL sender slot');
$c->start(3);
ok($c->wait_online, 'and comes back');
done_testing;
