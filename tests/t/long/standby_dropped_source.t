# A standby fails its health checks when its source is dropped but keeps running.  After a move, it becomes
# a cluster that admits further nodes, although the former ones logged in without a password, and although
# writes and DDL were stopped.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmHttp;
use MtmServer qw(free_ports run_as_server);

my $c = MtmCluster->new(nodes => 3, set => ['multimaster.heartbeat_recv_timeout=5s']);
my ($dir, $port) = ("$c->{dir}.far", free_ports(2));
my $far = "host=127.0.0.1 port=$port user=postgres dbname=mydb";
my @promote = (qw(standby promote --new-cluster --host 127.0.0.1 --nodes-from 127.0.0.0/24 --dir), $dir);

sub health_becomes { my ($wanted) = @_; return poll_until(sub { http_status($port + 1, '/replica') eq $wanted }); }

$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY)');
mtm_ok('a standby of node 3', qw(standby create --slot --name far --from), $c->uri(3), '--dir', $dir, '--port', $port);
psql_ok($far, 'ALTER SYSTEM SET multimaster.http_port = ' . ($port + 1), 'SELECT pg_reload_conf()');
ok(health_becomes(200), 'is healthy');

$c->set_leader(1);
mtm_ok('node 3 is dropped', qw(node drop 3 -d), $c->uri(1));
$c->query(1, 'INSERT INTO t SELECT FROM generate_series(1, 100)');
ok(health_becomes(503), 'the health check fails');
like(slurp("$dir.mtm/server.log"), qr/this node was dropped from the cluster/, 'the log has the cause');
mtm_is('verify has the remedy', 4, qr/node 3 is not online.*standby move/, qw(standby verify --timeout 1 --dir), $dir);

mtm_ok("the applications' writes are stopped", qw(config set default_transaction_read_only=on -d), $c->uri(1));
mtm_ok('a move', qw(standby move --from), $c->uri(2), '--dir', $dir);
ok(health_becomes(200), 'makes it healthy again');
is(psql_ok($far, 'SELECT count(*) FROM t'), 100, 'with the rows that it had missed');

mtm_ok('verify', qw(standby verify --dir), $dir);
psql_ok($c->uri(2) . " dbname=$_ options=-cdefault_transaction_read_only=off", "CREATE FUNCTION freeze_ddl() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''no DDL''; END';"
	. ' CREATE EVENT TRIGGER freeze_ddl ON ddl_command_start EXECUTE FUNCTION freeze_ddl()')
  for $c->is_standard ? ($c->home_name, 'mydb') : ('mydb');
poll_until(sub { psql_ok($far, 'SELECT count(*) FROM pg_event_trigger') == 1 }) or timed_out('the standby does not follow');

$c->skip_comparison('its nodes are lost');
$c->stop;
mtm_is('rules for further nodes need a password', 2, qr/would lock out role "postgres".*Nothing was changed/s, @promote);
is(psql_ok($far, 'SELECT pg_is_in_recovery()'), 't', 'it is still a standby');
run_as_server('sh', '-c', 'echo secret > "$0"', "$c->{dir}/password");
mtm_is('with one', 0, qr/node of a new cluster/, @promote, '--password-file', "$c->{dir}/password");
is(psql_ok("$far password=secret options=-cdefault_transaction_read_only=off", 'INSERT INTO t DEFAULT VALUES RETURNING (SELECT count(*) FROM t)'), 100, 'the role can log in and write');

done_testing();
