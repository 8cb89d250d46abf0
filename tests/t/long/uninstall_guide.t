# The steps of docs/uninstall.md, on a standard cluster with three databases.  The result must work without
# the library, and its dump must not mention multimaster.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster qw(run_program);
use MtmCommand;
use MtmServer qw(pg_program);
use Test::More;

my $guide = slurp("$FindBin::Bin/../../../docs/uninstall.md");
my ($leave, $advance) = map { s/^mydb-# //mgr } $guide =~ /^mydb=# (.*?;)$/msg;
my $insert = 'INSERT INTO orders SELECT FROM generate_series(1, 2000)';

my $c = MtmCluster->new(cluster => 'standard');
$c->query(2, 'CREATE DATABASE shop');
my @databases = qw(home mydb shop);
for my $database (map { $c->in_database($_) } @databases)
{
	$database->query(3, "CREATE TYPE kind AS ENUM ('a'); CREATE TABLE orders (id serial PRIMARY KEY, k kind DEFAULT 'a')");
	$database->query($_, $insert) for $c->nodes;
}
$c->query(1, 'SET multimaster.read_consistency = strong; SELECT 1 FROM orders LIMIT 1');
my $id;
for my $writer (1, 2, 3)
{
	$c->set_leader($writer);
	$id = $c->query($writer, 'SELECT txid_current()');
}
$c->compare_nodes;
$c->stop($_) for 2, 3;
is(($c->in_database('home')->try_anyway(1, $leave))[1], '', 'the node leaves the cluster');

for my $name (split /\n/, $c->query(1, 'SELECT datname FROM pg_database WHERE datallowconn'))
{
	is(($c->in_database($name)->try(1, $_))[1], '', "$name: " . substr($_, 0, 26))
	  for $advance, 'DROP EXTENSION multimaster', "ALTER DATABASE $name RESET ALL";
}
my $epoch = $c->query(1, $guide =~ /`(SELECT .*txid_current.*?)`/);
$c->query(1, 'ALTER ROLE CURRENT_USER IN DATABASE home RESET mtm.xid_epochs');
$c->stop(1);

my $directory = "$c->{dir}/node1";
my @as_owner = $> == 0 ? qw(runuser -u postgres --) : ();
is((run_program(@as_owner, pg_program('pg_resetwal'), "--epoch=$epoch", $directory))[0], 0, 'the epoch is raised');
my @pg_ctl = (@as_owner, pg_program('pg_ctl'), '-D', $directory, '-l', "$directory/standalone.log");
is((run_program(@pg_ctl, '-o', '-c shared_preload_libraries=', 'start'))[0], 0, 'the server starts without the library');
is($c->in_database($_)->query(1, "$insert; SELECT count(*) FROM orders"), 8000, "$_ has its rows, and accepts more") for @databases;
cmp_ok($c->query(1, 'SELECT txid_current()'), '>', $id, 'its transaction IDs are above those of the last writer');
my ($code, $dump) = run_program(pg_program('pg_dumpall'), '--schema-only', '-d', $c->uri(1));
is($code, 0, 'it can be dumped');
is_deeply([ grep { /multimaster|\bmtm\b/ } split /\n/, $dump ], [], 'and nothing of multimaster is left');
$c->stop(1);

done_testing;
