# A cluster of release 1.5 whose nodes already differ keeps running after the upgrade, and is told.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $c = MtmRelease->of('1.5')->cluster;
$c->query(1, 'CREATE ROLE app; CREATE TYPE mood AS ENUM (); CREATE TABLE spread (m mood) PARTITION BY HASH (m); CREATE TABLE t (n int)');
$c->sync;
$c->query(3, "SET allow_system_table_mods = on; UPDATE pg_authid SET rolconnlimit = 2 WHERE rolname = 'app'");
for my $node ($c->nodes)
{
	$c->stop($node);
	MtmRelease->present->start($c, $node);
	$c->wait_online or die "node $node is not online with the present release\n";
}
# A check that starts before the commit cannot see the new objects.
$c->query(1, 'BEGIN; ALTER EXTENSION multimaster UPDATE; SELECT pg_sleep(3); COMMIT');
$c->everywhere_is('SELECT count(*) FROM mtm.collations', 1, 'the update records the default collation');

ok(poll_until(sub { $c->query(1, 'SELECT count(*) FROM mtm.mismatches()') == 2 }), 'the check runs by itself');
my ($code, $text) = $c->command('status', '-d', $c->uri(1));
is($code, 8, 'the status reports differences');
like($text, qr/Node 3 has different roles than node 1: role app.*CONNECTION LIMIT 2.*public.spread has an unsafe partition key/s, 'and names them');
$c->query($_, "INSERT INTO t VALUES ($_)") for $c->nodes;
$c->everywhere_is('SELECT sum(n) FROM t', 6, 'all nodes still write');

$c->query(3, 'ALTER ROLE app CONNECTION LIMIT -1; DROP TABLE spread');
$c->sync;
is($c->query(1, 'SELECT count(*) FROM mtm.check_nodes()'), 0, 'the remedies work');

done_testing;
