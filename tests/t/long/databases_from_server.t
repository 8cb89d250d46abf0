# A server with several populated databases becomes a standard cluster with all of them, grows, and has a node rebuilt.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);

my $port = free_ports(4);
my $main = MtmServer->new(port => $port, conf => [ 'max_worker_processes = 2', 'max_prepared_transactions = 2', "multimaster.heartbeat_recv_timeout = '10s'" ]);
my $other = MtmServer->new(port => $port + 3);
my @create = ('cluster', 'create', 'main=' . uri(1, 'shop'), qw(--standard --yes));
my @databases = ('shop', 'crm', 'pay roll', 'postgres');

sub uri { my ($node, $name) = @_; return "host=127.0.0.1 user=postgres dbname='$name' port=" . ($port + $node - 1); }
sub directory { my ($node) = @_; return "$main->{data}$node"; }

END { local $?; -e directory($_) . '/postmaster.pid' && run_as_server(pg_program('pg_ctl'), qw(stop -m immediate -D), directory($_)) for 2, 3; }

psql_ok($main->uri, 'CREATE DATABASE shop', 'CREATE DATABASE crm', q{CREATE DATABASE "pay roll" TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'});
psql_ok(uri(1, $_), 'CREATE TABLE t (id serial PRIMARY KEY, v text)', "INSERT INTO t (v) SELECT '$_' FROM generate_series(1, 10)") for @databases;

mtm_is('with a second server', 2, qr/database crm +2 objects.*make a cluster of main alone/, @create, 'b=' . $other->uri('shop'));
$other->stop;
psql_ok(uri(1, 'crm'), 'BEGIN', "PREPARE TRANSACTION 'open'");
mtm_is('every database is examined', 2, qr/max_worker_processes +2 +32 or more.*prepared transactions in crm/s, @create);
psql_ok(uri(1, 'crm'), "ROLLBACK PREPARED 'open'");
mtm_ok('the server becomes a cluster', @create);
mtm_is('which can be repeated', 0, qr/already exists/, @create, '--dry-run');
mtm_ok('also without --dry-run', @create);

for my $node (2, 3)
{
	unlike(mtm_ok("node $node is added from another database", qw(node add --host 127.0.0.1 --from), uri(1, 'crm'),
		'--dir', directory($node), '--port', $port + $node - 1), qr/not replicated/, 'nothing is local');
}
for my $name (@databases)
{
	psql_ok(uri($_, $name), "INSERT INTO t (v) VALUES ('$name')") for 1 .. 3;
	is(psql_ok(uri($_, $name), 'SELECT v, count(*) FROM t GROUP BY v'), "$name|13", "$name on node $_") for 1 .. 3;
	is(psql_ok(uri(3, $name), 'SHOW multimaster.read_lease'), '100ms', "$name has the cluster's consistency level");
}

# --- a rebuild loses only local rows, whatever has happened to the databases since ---

psql_ok(uri(3, 'crm'), 'CREATE TABLE mine (a int)', "SELECT mtm.make_table_local('mine')", 'INSERT INTO mine VALUES (1)');
run_as_server(pg_program('pg_ctl'), 'stop', '-D', directory(3));
psql_ok(uri(1, 'shop'), 'ALTER DATABASE crm RENAME TO sales', 'DROP DATABASE "pay roll"');
my @rebuild = (qw(node rebuild --yes --dir), directory(3), '--from', uri(1, 'sales'));
is_deeply([ mtm_is('a rebuild', 6, qr/would destroy/, @rebuild) =~ /^    (\S.*)$/mg ],
	['the rows of local table public.mine in database "crm"'], 'names only those');
mtm_ok('the forced rebuild', @rebuild, '--force');
psql_ok(uri(3, 'sales'), "INSERT INTO t (v) VALUES ('crm')");
is(psql_ok(uri(2, 'sales'), 'SELECT count(*) FROM t'), 14, 'the rebuilt node replicates the database');
mtm_is('all nodes are equal', 0, qr/same in 4 databases/, qw(cluster verify -d), uri(3, 'postgres'));
mtm_ok('a node is dropped from another database', qw(node drop 3 -d), uri(1, 'sales'));

done_testing();
