# "mtm cluster create --all-databases" with several servers, whose pg_hba.conf admits the nodes only to the home.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCommand;
use MtmServer qw(free_ports);
use MtmSession;

my $port = free_ports(2);
my ($one, $two) = map { MtmServer->new(port => $port + $_, conf => ["multimaster.heartbeat_recv_timeout = '10s'"]) } 0, 1;
my @create = (qw(cluster create --all-databases), 'a=' . $one->uri('mydb'), 'b=' . $two->uri('mydb'));

for my $server ($one, $two)
{
	open my $hba, '>', "$server->{data}/pg_hba.conf" or die $!;
	print $hba "local all all trust\nhost all postgres all trust\nhost mydb mtmuser all scram-sha-256\n";
	close $hba;
	psql_ok($server->uri, 'SELECT pg_reload_conf()');
}
psql_ok($two->uri, 'CREATE DATABASE app');
mtm_is('a database of one server', 2, qr/database app +missing on a/, @create, '--yes');
psql_ok($one->uri, 'CREATE DATABASE app');
mtm_ok('an empty one of both', @create, '--yes');
psql_ok($two->uri('app'), 'CREATE TABLE t AS SELECT 7');
is(psql_ok($one->uri('app'), 'TABLE t'), 7, 'is replicated');

# --- the option completes an existing cluster, and overwrites nothing ---

psql_ok($one->uri('mydb'), "SELECT mtm.set_new_databases('local')");
psql_ok($_->uri, 'CREATE DATABASE empty', 'CREATE DATABASE filled') for $one, $two;
psql_ok($two->uri('filled'), 'CREATE TABLE kept AS SELECT 42');
my $client = MtmSession->new($two->uri('empty'));
$client->query('SELECT 1');
mtm_is('a dry run', 8, qr/does not replicate all databases yet/, @create, '--dry-run');
mtm_is('a database with data', 2, qr/"filled" stays local: on node 2, it is not empty/, @create, '--yes');
is(psql_ok($two->uri('filled'), 'TABLE kept'), 42, 'keeps it');
is(psql_ok($two->uri, 'SELECT name FROM mtm.databases WHERE NOT replicated ORDER BY 1'), "filled\ntemplate0", 'one with a client is added');
mtm_ok('the nodes are equal', qw(cluster verify --all-databases -d), $one->uri);

done_testing();
