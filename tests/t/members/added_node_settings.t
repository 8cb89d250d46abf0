# A node that is added gets a socket, an HTTP address and a certificate that work on its machine.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use IO::Socket::INET;
use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

my $port = free_ports(2);
my $http = $port + 1;

# No machine has this address, which is reserved for documentation
my $c = MtmCluster->new(nodes => 2,
	set => [ 'multimaster.http_listen_address=192.0.2.1', "multimaster.http_port=$http", 'multimaster.heartbeat_recv_timeout=10s' ]);
my $top = $c->{dir};

END
{
	local $?;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', "$top/new", '-m', 'immediate', 'stop')) if $top && -e "$top/new/postmaster.pid";
}

run_as_server('mkdir', "$top/pki", "$top/pki/other");
mtm_ok('a CA', 'cert', 'init-ca', "$top/pki");
mtm_ok('a certificate for node 1', 'cert', 'issue', "$top/pki", 'one', '--host', '127.0.0.1', '--install', "$top/node1");
mtm_ok('and for the new node', 'cert', 'issue', "$top/pki", 'new', '--host', '127.0.0.2');
psql_ok($c->uri(1), 'ALTER SYSTEM SET ssl = on', 'SELECT pg_reload_conf()');
my $verified = $c->home->uri(1) . " sslmode=verify-full sslrootcert=$top/pki/ca.crt";
poll_until(sub { (psql($verified, 'SELECT 1'))[0] == 0 }) or die 'TLS is not enabled';
psql_ok($c->home->uri(1), "SELECT mtm.alter_node(1, \$\$$verified\$\$)");
$c->wait_online;

my @add = ('node', 'add', '--from', $c->uri(1), '--dir', "$top/new", '--host', '127.0.0.2', '--port', $port);
mtm_is("the source's certificate", 2, qr/inherited server.crt is not valid for 127.0.0.2.*--cert/s, @add);
mtm_is('a wrong certificate', 2, qr/one.crt is not valid for/, @add, '--cert', "$top/pki/one.crt", '--key', "$top/pki/one.key");
mtm_is('a wrong key', 2, qr/one.key is not the key of/, @add, '--cert', "$top/pki/new.crt", '--key', "$top/pki/one.key");
mtm_ok('another CA', 'cert', 'init-ca', "$top/pki/other");
mtm_ok('issues a certificate', 'cert', 'issue', "$top/pki/other", 'new', '--host', '127.0.0.2');
mtm_is('which is refused', 2, qr/cannot be verified with the CA/, @add, '--cert', "$top/pki/other/new.crt", '--key', "$top/pki/other/new.key");

my $occupant = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$http", Listen => 1, ReuseAddr => 1) or die $!;
my $in_use = $c->is_standard ? qr/http_port: \d+, because port $http is in use/ : qr/port $http, .* is in use/s;
my $said = mtm_is('the right one', 0, qr/(?=.*$in_use).*enable mtm_new.service/s,
	@add, '--cert', "$top/pki/new.crt", '--key', "$top/pki/new.key");
($http) = $said =~ /http_port: (\d+)/ if $c->is_standard;

is(psql_ok("host=$_ port=$port user=postgres dbname=mydb", 'SHOW cluster_name'), 'mtm_new', "a socket in $_") for $top, "$top/new.mtm";
ok(poll_until(sub { IO::Socket::INET->new("127.0.0.2:$http") }), 'the endpoint listens on the address of the node');

done_testing();
