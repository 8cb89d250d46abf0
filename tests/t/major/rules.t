# The obstacles to a major upgrade, the rules of a cluster with two versions, and the ways back.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmMajor;
use MtmRemedy;
use File::Basename qw(dirname);
use JSON::PP;
use MtmServer qw(run_as_server pg_program);
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=5s', 'max_prepared_transactions=5' ]);
my @sandbox = ('--sandbox', $c->{dir});
my $old_version = version_of($c, 1);
my $local = $c->in_local_database(3, 'own')->uri(3);
my $in_mydb = $c->is_standard ? ' in database "mydb"' : '';
my $started = $c->query(3, 'SELECT pg_postmaster_start_time()');

$c->query(1, q{CREATE ROLE app LOGIN;
	CREATE TABLE t (s text);
	CREATE INDEX ON t ((s::int));
	CREATE COLLATION german (provider = icu, locale = 'de');
	CREATE TABLE names (name text COLLATE german PRIMARY KEY);
	INSERT INTO names VALUES ('a'), ('B')});

sub refused
{
	my ($node, $sql, $pattern) = @_;
	like(($c->try($node, $sql))[1], $pattern, "node $node refuses $sql");
}

sub obstacle
{
	my ($uri, $make, $remove, $pattern) = @_;
	psql_ok($uri, $make);
	mtm_is($make, 6, $pattern, upgrade_words($c, 3, '--check'));
	psql_ok($uri, $remove);
}

# --- before a node stops ---

mtm_is('without begin', 6, qr/has not begun/, upgrade_words($c, 3));
mtm_is('the same version', 6, qr/later major version/, 'cluster', 'upgrade', 'begin', '--to', $old_version, @sandbox);
obstacle($local, "SELECT pg_create_physical_replication_slot('s')", "SELECT pg_drop_replication_slot('s')", qr/slots would be lost: "s"/);
obstacle($local, "SELECT pg_replication_origin_create('o')", "SELECT pg_replication_origin_drop('o')", qr/lose their progress: "o"/);
obstacle($local, "BEGIN; PREPARE TRANSACTION 'p'", "ROLLBACK PREPARED 'p'", qr/prepared transactions: "p"/);
obstacle($c->uri(3), 'CREATE DATABASE shut ALLOW_CONNECTIONS false', 'DROP DATABASE shut', qr/allow connections: "shut"/);
obstacle($c->uri(3), 'CREATE TABLE bad (a information_schema.sql_identifier[])', 'DROP TABLE bad', qr/unreadable$in_mydb: "public.bad.a"/);
obstacle($local, 'CREATE TABLE bad (a regproc)', 'DROP TABLE bad', qr/public\.bad\.a/);
# both were removed in PostgreSQL 16
obstacle($local, 'ALTER SYSTEM SET vacuum_defer_cleanup_age = 1', 'ALTER SYSTEM RESET vacuum_defer_cleanup_age', qr/vacuum_defer_cleanup_age/);
obstacle($c->uri(3), "CREATE FUNCTION bad() RETURNS int SET force_parallel_mode = on RETURN 1; ALTER ROLE app SET force_parallel_mode = on",
	'DROP FUNCTION bad; ALTER ROLE app RESET ALL', qr/force_parallel_mode/);
$c->query(2, "SELECT mtm.set_service('out')");
mtm_is('another node is about to stop', 6, qr/no majority/, upgrade_words($c, 3, '--check'));
$c->query(2, "SELECT mtm.set_service('active')");
run_as_server('mkdir', '-p', "$c->{dir}/node3.upgrade/mine");
mtm_is("somebody else's directory", 2, qr/did not create/, upgrade_words($c, 3, '--check'));
ok(rmdir "$c->{dir}/node3.upgrade/mine", 'is left alone');
mtm_is('no obstacle', 0, qr/can be upgraded/, upgrade_words($c, 3, '--check'));
is($c->query(3, 'SELECT pg_postmaster_start_time(), service FROM mtm.status()'), "$started|active", 'the node has served throughout');

# --- DDL ---

cluster_ok($c, 'upgrade', 'begin', '--to', $new_version);
like(cluster_ok($c, 'upgrade', 'begin', '--to', $new_version), qr/already/, 'begin can be repeated');
refused(2, $_, qr/^55000.*during a major upgrade/)
  for 'ALTER TABLE t ADD b int', 'GRANT ALL ON t TO app', 'ALTER ROLE app NOINHERIT', 'CREATE INDEX CONCURRENTLY ON t (s)',
  'SELECT 1 INTO u', q{DO 'BEGIN DROP TABLE t; END'}, "BEGIN; INSERT INTO t VALUES (0); PREPARE TRANSACTION 'p'";
is(($c->try(2, $_))[1], '', "allowed: $_")
  for 'TRUNCATE t', 'CREATE TEMP TABLE x (a int PRIMARY KEY)', 'SET multimaster.allow_upgrade_ddl = on; CREATE TABLE u (a int)';

# --- pg_upgrade fails after the rehearsal has passed ---

mtm_until_step('KILL', 1, 'save_position', '^$', upgrade_words($c, 3));
psql_ok("host=$c->{dir}/node3.upgrade port=5432 user=postgres dbname=own", "BEGIN; PREPARE TRANSACTION 'late'");
$c->query(1, 'INSERT INTO t VALUES (1)');
mtm_is('a late failure', 2, qr/prepared transactions.*runs PostgreSQL $old_version again/s, upgrade_words($c, 3));
is($c->query(3, 'SELECT service, (TABLE t) FROM mtm.status()'), 'active|1', 'the node serves again');
psql_ok($local, "ROLLBACK PREPARED 'late'");

# --- a minority is upgraded, and goes back ---

my $expected = "SELECT expected FROM mtm.collations WHERE collid = 'german'::regcollation";
upgrade_ok($c, 3);
is($c->query(3, $expected), $c->query(1, $expected), "the node remembers the cluster's collations");
is($c->query(3, 'SELECT count(*) FROM mtm.collations WHERE collid NOT IN (SELECT oid FROM pg_collation)'), 0, 'by their new OIDs');
refused(3, 'INSERT INTO t VALUES (2)', qr/^25006.*does not accept writes yet/);
like((psql($c->uri(3) . ' user=app', 'SELECT 1'))[1], qr/does not accept clients yet/, 'ordinary roles cannot connect');
is_deeply(decode_json(scalar mtm('status', '--json', @sandbox))->{major_upgrade},
	{ old_version => $old_version, new_version => $new_version, upgraded => [3], remaining => [ 1, 2 ] }, 'status as JSON');
unlike(scalar mtm('status', @sandbox), qr/undrain/, 'status does not suggest undraining the node');
mtm_is('a comparison through the upgraded node', 0, qr/are the same/, 'cluster', 'verify', 't', 'names', '-d', $c->uri(3));
mtm_is('finish too early', 6, qr/node 1 runs PostgreSQL $old_version/, 'cluster', 'upgrade', 'finish', @sandbox);
mtm_is('cancel too late', 6, qr/node 3 runs PostgreSQL $new_version/, 'cluster', 'upgrade', 'cancel', @sandbox);
mtm_ok('rebuild with the old version', 'node', 'rebuild', '--dir', "$c->{dir}/node3", '--from', $c->uri(1),
	'--pgbin', dirname(pg_program('postgres')), '--force', '--yes');
cluster_ok($c, 'upgrade', 'cancel');
$c->query(3, 'DROP TABLE u');
cluster_ok($c, 'verify');

# --- the last old node receives a value that only the new version understands ---

sub socket_of
{
	my ($node) = @_;
	return $c->query($node,
		q{SELECT format('host=%s port=%s dbname=mydb user=boss', btrim(current_setting('unix_socket_directories'), '"'),
			current_setting('port'))});
}

$c->query(1, 'CREATE ROLE boss LOGIN SUPERUSER');
cluster_ok($c, 'upgrade', 'begin', '--to', $new_version);
my @one_login = (qw(node upgrade --yes --dir), "$c->{dir}/node1", '--pgbin', $new_pgbin, '-d');
$c->demand_password('boss', $c->nodes);
mtm_is('a login to another node', 3, qr/needs a login to that node itself/, @one_login, socket_of(2));
mtm_ok("a login by the node's socket", @one_login, socket_of(1));
is(version_of($c, 1), $new_version, 'is enough');
unlike(upgrade_ok($c, 2), qr/gets no clients/, 'the second node completes a majority');
$c->query(1, "INSERT INTO t VALUES ('2_000')");
$c->sync;
mtm_is('it has invalidated an index', 6, qr/would be lost$in_mydb: "public.t_s_idx"/, upgrade_words($c, 3));
$c->query(1, "DELETE FROM t WHERE s = '2_000'");
$c->sync;
ok(poll_until(sub { ($c->try(3, 'REINDEX INDEX t_s_idx'))[1] eq '' }), 'which can be rebuilt without the row');

psql_ok($c->uri(3), 'ALTER SYSTEM SET multimaster.invalidate_failing_indexes = off');
$c->stop(3);
$c->start(3);
$c->wait_online;
$c->query(1, "INSERT INTO t VALUES ('1_000')");
ok(poll_until(sub { $c->status_of(3) eq 'disabled' }), 'the old node stops');
upgrade_ok($c, 3);
follow_remedy($c, 'major_upgrade');
$c->everywhere_is('SELECT sum(s::int) FROM t', 1001, 'all nodes have the value');
cluster_ok($c, 'verify', '--indexes');

done_testing();
