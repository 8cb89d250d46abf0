# A major upgrade of a cluster that replicates all its databases.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmMajor;
use Test::More;

my $c = MtmCluster->new(all_databases => 1, set => ['multimaster.heartbeat_recv_timeout=10s']);
my $shop = $c->in_database('shop');
my $list = 'SELECT name, replicated, id FROM mtm.databases ORDER BY 1';
my $collations = 'SELECT collid::regcollation FROM mtm.collations WHERE collid >= 16384';

$c->query(1, 'CREATE DATABASE shop');
$shop->query(1, q{CREATE COLLATION german (provider = icu, locale = 'de');
	CREATE TABLE t (id serial PRIMARY KEY, name text COLLATE german UNIQUE);
	CREATE TABLE bad (a information_schema.sql_identifier[])});
my $before = $c->query(1, $list);
mtm_is('an obstacle outside the home', 6, qr/unreadable in database "shop": "public.bad.a"/, upgrade_words($c, 3, '--check'));
$shop->query(1, 'DROP TABLE bad');

mtm_ok('begin finds the home', qw(cluster upgrade begin --to), $new_version, '-d', $shop->uri(1));
like(($shop->try(2, $_))[1], qr/^55000.*during a major upgrade/, "$_ is refused")
	for 'CREATE TABLE u ()', 'CREATE DATABASE more', 'DROP DATABASE postgres', 'ALTER DATABASE postgres RENAME TO other';
for my $node (3, 2, 1)
{
	upgrade_ok($c, $node);
	is($c->query($node, $list), $before, "node $node replicates the same databases");
	is($shop->query($node, $collations), 'german', 'and knows their collations');
	$shop->query(2, 'INSERT INTO t DEFAULT VALUES');
}
cluster_ok($c, 'upgrade', 'finish');

$shop->query($_, 'INSERT INTO t DEFAULT VALUES') for $c->nodes;
$c->sync;
$c->query(3, 'CREATE DATABASE copy TEMPLATE shop');
is($c->in_database('copy')->query($_, 'SELECT count(*) FROM t'), 6, "a copy has all rows on node $_") for $c->nodes;
cluster_ok($c, 'verify', '--all-databases');

done_testing();
