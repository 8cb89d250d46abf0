# "mtm node add" with certificates from an intermediate CA, as a company's PKI issues them.  The
# nodes trust only the root and connect with sslmode=verify-ca, which does not check host names.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

my $port = free_ports(1);
my $c = MtmCluster->new(nodes => 2, set => ['multimaster.heartbeat_recv_timeout=10s']);
my $top = $c->{dir};

END
{
	local $?;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', "$top/new", '-m', 'immediate', 'stop')) if $top && -e "$top/new/postmaster.pid";
}

# Without an issuer, the certificate is self-signed.
sub issue
{
	my ($name, $constraint, $issuer) = @_;
	run_as_server(qw(openssl req -x509 -days 365 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256),
		'-subj', "/CN=$name", '-addext', "basicConstraints=critical,$constraint", '-keyout', "$top/$name.key", '-out', "$top/$name.crt",
		$issuer ? ('-CA', "$top/$issuer.crt", '-CAkey', "$top/$issuer.key") : ());
	return;
}

issue('root', 'CA:TRUE');
issue('intermediate', 'CA:TRUE', 'root');
for my $server (qw(source added))
{
	issue($server, 'CA:FALSE', 'intermediate');
	run_as_server('sh', '-c', 'cat "$1" "$2" > "$3"', 'sh', "$top/$server.crt", "$top/intermediate.crt", "$top/$server.chain");
}

my $verify = "sslmode=verify-ca sslrootcert=$top/root.crt";
my $source = $c->uri(1) . " $verify";
psql_ok($c->uri(1), "ALTER SYSTEM SET ssl_cert_file = '$top/source.chain'", "ALTER SYSTEM SET ssl_key_file = '$top/source.key'",
	'ALTER SYSTEM SET ssl = on', 'SELECT pg_reload_conf()');
poll_until(sub { (psql($source, 'SELECT 1'))[0] == 0 }) or die 'TLS is not enabled';
psql_ok($source, 'CREATE TABLE t (id int PRIMARY KEY)');
my $link = $c->home->uri(1) . " $verify";
psql_ok($link, "SELECT mtm.alter_node(1, \$\$$link\$\$)");
$c->wait_online or die 'the nodes do not reconnect';

my @add = ('node', 'add', '--from', $source, '--dir', "$top/new", '--host', '127.0.0.2', '--port', $port, '--key', "$top/added.key");
mtm_is('a certificate without its chain is refused', 2, qr/added.crt cannot be verified with the CA/, @add, '--cert', "$top/added.crt");
ok(!-e "$top/new/PG_VERSION", '... before the copy');
mtm_ok('with the chain it is accepted, although it names another host', @add, '--cert', "$top/added.chain");

like($c->query(1, 'SELECT conninfo FROM mtm.nodes() WHERE id = 3'), qr/verify-ca/, 'the other nodes verify the new one');
psql_ok("host=127.0.0.2 port=$port user=postgres dbname=mydb $verify", 'INSERT INTO t VALUES (3)');
ok(poll_until(sub { $c->query(1, 'TABLE t') eq '3' }), 'a client that trusts only the root writes through the new node');

done_testing();
