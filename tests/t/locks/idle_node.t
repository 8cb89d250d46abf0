# A node without clients does not hold up the writer: not by its vacuums, nor by what its administrator's jobs see.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(set => [qw(autovacuum_naptime=1s autovacuum_freeze_max_age=100000 multimaster.max_apply_delay=1h multimaster.heartbeat_recv_timeout=10s)]);
$c->set_leader(1);

# ---- jobs that end idle sessions ----

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY); CREATE INDEX ON t (id)');
my $migration = $c->session(1);
$migration->query('BEGIN; ALTER TABLE t ADD note text');
is($c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'multimaster table locks of node 1'"), 1, 'a session holds the lock on node 2');
is($c->query(2, "SELECT string_agg(backend_type || application_name, ', ') FROM pg_stat_activity WHERE state LIKE 'idle%' AND backend_type || application_name ~ 'multimaster'"),
	'', 'no internal process looks idle');
$migration->query('COMMIT');

# ---- pg_locks ----

my ($holder, $waiter, $reader) = map { $c->session($_, setup => ['SET multimaster.advisory_locks = cluster']) } 2, 3, 1;
my $locks = "SELECT count(*), count(DISTINCT objid) FILTER (WHERE granted AND objsubid = 1 AND mode = 'ExclusiveLock') FROM pg_locks WHERE locktype = 'advisory'";
$c->query(2, $_) for 'ALTER SYSTEM SET log_connections = on', 'SELECT pg_reload_conf()';
poll_until(sub { $c->query(2, 'SHOW log_connections') eq 'on' });
my $logins = () = $c->log(2) =~ /connection authorized/g;
is($reader->query($locks), '0|0', 'pg_locks has no advisory locks at first');
$holder->query('SELECT count(pg_advisory_lock(i)) FROM generate_series(1, 300) i; SELECT pg_advisory_lock_shared(-1, 7)');
is($reader->query($locks), '301|300', 'then at once all of another node, in several messages');
is($reader->query("SELECT classid::int, objid, mode, pid FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 2"), '-1|7|ShareLock|', 'with both forms of keys');
is($c->home->query(1, "SET multimaster.advisory_locks = cluster; $locks"), '0|0', 'of this database only') if $c->home_name ne 'mydb';
$waiter->send('SELECT pg_advisory_lock(5)');
ok(poll_until(sub { $reader->query("SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND NOT granted") eq '5' }), 'and a waiter');
$reader->query($locks) for 1 .. 50;
cmp_ok((() = $c->log(2) =~ /connection authorized/g) - $logins, '<', 25, 'without a login for each query');
$holder->query('SELECT pg_advisory_unlock_all()');
$waiter->receive;

# ---- vacuums against wraparound ----

# Each would take an hour
$c->query(1, 'CREATE TABLE big (id int PRIMARY KEY) WITH (autovacuum_enabled = off, autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1, fillfactor = 10);
	INSERT INTO big SELECT generate_series(1, 200000)');
$c->sync;
$c->query(2, 'DO $$BEGIN FOR i IN 1 .. 101000 LOOP PERFORM pg_current_xact_id(); ROLLBACK; END LOOP; END$$');

sub await_vacuum
{
	my $pid;
	poll_until(sub { $pid = $c->query(2, "SELECT pid FROM pg_stat_progress_vacuum JOIN pg_stat_activity USING (pid) WHERE query ~ 'big.*wraparound'") })
		or timed_out('no vacuum against wraparound');
	return $pid;
}

my $problem = "SELECT count(*) FROM mtm.problems() WHERE code = 'near_wraparound'";
my $ddl = $c->session(1, setup => ["SET statement_timeout = '$TIMEOUT s'"]);
for my $sql ('ALTER TABLE big ADD a int', 'BEGIN; LOCK big NOWAIT; COMMIT', 'CREATE INDEX CONCURRENTLY ON big (a) WHERE a > 0',
	'SET multimaster.ddl_precedence = on; ALTER TABLE big ADD b int; RESET multimaster.ddl_precedence')
{
	await_vacuum();
	is($ddl->state($sql), '', "the vacuum yields to $sql");
}
is($c->query(2, $problem), 0, 'that node is far from wraparound');

# The limit is then autovacuum_freeze_max_age.  PostgreSQL stops throttling a little later.
await_vacuum();
$c->query(2, $_) for 'ALTER SYSTEM SET vacuum_failsafe_age = 0', 'SELECT pg_reload_conf()';
ok(poll_until(sub { $c->query(2, $problem) }), 'one that is close to it says so');
is($c->session(1)->state("SET lock_timeout = '2s'; ALTER TABLE big ADD c int"), '55P03', 'and lets the vacuum go on');
$c->query(2, $_) for 'ALTER SYSTEM RESET vacuum_failsafe_age', 'SELECT pg_reload_conf()';

done_testing();
