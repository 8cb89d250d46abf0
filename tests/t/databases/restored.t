# A base backup of a node with several databases becomes a new cluster.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

my $c = MtmCluster->new(nodes => 2, all_databases => 1);
my $dir = "$c->{dir}/restored";
my $port = free_ports(1);
my $restored = "host=127.0.0.1 port=$port user=postgres";

END
{
	local $?;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', $dir, '-m', 'immediate', 'stop')) if $dir && -e "$dir/postmaster.pid";
}

$c->query(1, 'CREATE DATABASE shop');
psql_ok($c->in_database($_)->uri(1), 'CREATE TABLE t (id serial PRIMARY KEY)', 'INSERT INTO t DEFAULT VALUES') for qw(mydb shop);
run_as_server(pg_program('pg_basebackup'), '-d', $c->uri(1), '-D', $dir, '--checkpoint=fast', '--no-sync');
run_as_server(pg_program('pg_ctl'), '-s', '-D', $dir, '-l', "$dir.log", '-o', "-p $port -c multimaster.http_port=0", 'start');
like((psql("$restored dbname=shop", 'INSERT INTO t DEFAULT VALUES'))[1], qr/read-only/, 'the copy is read-only');

mtm_ok('a new cluster', 'cluster', 'create', "main=$restored dbname=mydb", '--all-databases', '--yes');
is(psql_ok("$restored dbname=$_", 'INSERT INTO t DEFAULT VALUES', 'SELECT count(*) FROM t'), 2, "$_ has its row, and accepts another")
  for qw(mydb shop);
mtm_is('both are replicated', 0, qr/Replicated databases: "mydb" \(home\).*"shop"/, 'status', '-d', "$restored dbname=mydb");

done_testing();
