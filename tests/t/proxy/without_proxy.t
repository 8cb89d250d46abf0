# Maintenance for clients that list several hosts, and the options that replace --force in routine work.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmSession;
use Test::More;

my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=10s']);
my $hosts = "host=127.0.0.1,127.0.0.1 port=$c->{port},@{[ $c->{port} + 1 ]} dbname=mydb";
my @drain = (qw(node drain 1 --check-interval 1 -d), $c->uri(2));

sub reaches { my ($more) = @_; return psql_ok("$hosts $more", 'SELECT mtm.my_node_id()'); }

sub set_others
{
	my ($service) = @_;
	$c->query($_, "SELECT mtm.set_service('$service')") for 2, 3;
	return poll_until(sub { $c->query(1, "SELECT count(*) FROM mtm.nodes() WHERE id > 1 AND service = '$service'") == 2 });
}

$c->query(1, 'CREATE ROLE app LOGIN; CREATE ROLE watcher LOGIN IN ROLE pg_monitor; CREATE TABLE t (n int); GRANT ALL ON t TO app');
$c->query(1, "SELECT mtm.set_service('draining')");
is(reaches('user=app'), 1, 'a draining node admits clients until the proxies have noticed');
like((psql("$hosts user=app", 'SELECT mtm.refuse_clients()'))[1], qr/permission denied/, 'a client cannot end that');

my ($idle, $busy) = map { MtmSession->new("$hosts user=app") } 1, 2;
$idle->query('SELECT 1');
$busy->query('BEGIN; INSERT INTO t VALUES (1)');
mtm_is('an open transaction is waited for', 7, qr/idle in transaction/, @drain, qw(--disconnect-idle --timeout 3));
is($c->query(1, "SELECT state FROM pg_stat_activity WHERE usename = 'app'"), 'idle in transaction', 'the idle session is gone');
is($busy->state('COMMIT'), '', 'the transaction commits');
mtm_ok('and then the drain ends', @drain, '--disconnect-idle');

is(reaches('user=app'), 2, 'new clients pass over the node');
is(reaches('user=postgres target_session_attrs=read-write'), 2, 'and so does an application that is a superuser');
is(reaches("user=$_"), 1, "$_ can log in") for qw(postgres watcher);
is(psql_ok($c->uri(1), 'SHOW transaction_read_only', 'INSERT INTO t VALUES (2)', 'SELECT sum(n) FROM t'), "on\n3", 'an administrator can write');
like((psql($c->uri(1) . " options='-c default_transaction_read_only=on'", 'DELETE FROM t'))[1], qr/read-only/, 'unless told not to');

set_others('out');
is(reaches('user=app'), 1, 'clients are admitted if no node is in service');
set_others('active');
mtm_ok('undrain', qw(node undrain 1 -d), $c->uri(2));
is(reaches('user=app target_session_attrs=read-write'), 1, 'brings them back');
mtm_ok('maintenance without a drain', qw(node maintenance 1 --ignore-sessions -d), $c->uri(2));
is(reaches('user=app'), 2, 'keeps them away too');

# --- each option overrides only its own check ---

my @rebuild = (qw(node rebuild --yes --dir), $c->data_directory(1), '--from', $c->uri(2));
psql_ok($c->uri(1), "SELECT mtm.make_table_local('t')", "SELECT pg_create_physical_replication_slot('only_here')");
mtm_is('a slot is more than rows', 6, qr/"only_here".*--discard-local-data/s, @rebuild, qw(--allow-online --discard-local-rows));
$c->query(1, "SELECT pg_drop_replication_slot('only_here')");
mtm_is('local rows', 6, qr/retry with --discard-local-rows/, @rebuild, '--allow-online');
mtm_is('an online node', 6, qr/--allow-online/, @rebuild, '--discard-local-data');
mtm_ok('both options', @rebuild, qw(--allow-online --discard-local-rows));

$c->stop(3);
poll_until(sub { ($c->try(2, "SELECT count(*) FROM mtm.nodes() WHERE state = 'online'"))[0] eq '2' });
mtm_is('the majority', 6, qr/--allow-downtime/, qw(node maintenance 2 --ignore-sessions -d), $c->uri(2));
mtm_is('the sessions', 6, qr/--ignore-sessions/, qw(node maintenance 2 --allow-downtime -d), $c->uri(2));

done_testing;
