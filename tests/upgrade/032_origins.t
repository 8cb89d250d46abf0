# A subscription runs through the upgrade from 1.7, which moves its position to another table.  Origins of that release stay local.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use MtmServer;
use MtmSession;
use Test::More;

plan skip_all => why_not() if why_not();

my $c = MtmRelease->of('1.7')->cluster(all_databases => 1, set => ['wal_retrieve_retry_interval=200ms']);
my $stock = MtmServer->new(conf => [ 'wal_level = logical', 'fsync = off' ]);
my $publisher = MtmSession->new($stock->uri);
$publisher->query('CREATE TABLE t (n serial); CREATE PUBLICATION p FOR TABLE t');
$c->query(1, $_) for 'CREATE TABLE t (n int); CREATE TABLE u (n int)', "CREATE SUBSCRIPTION s CONNECTION '@{[ $stock->uri ]}' PUBLICATION p";
$c->query(1, "SELECT pg_replication_origin_create('old'), pg_replication_origin_advance('old', '1/1')");
$c->query(1, 'CREATE DATABASE shop');
my $shop = $c->in_database('shop');
$shop->query(1, $_) for 'CREATE TABLE t (n int)', "CREATE SUBSCRIPTION shop CONNECTION '@{[ $stock->uri ]}' PUBLICATION p";

sub arrives
{
	my ($database, $name) = @_;
	my $sql = 'SELECT count(*), sum(n) FROM t';
	my $expected = $publisher->query($sql);
	poll_until(sub { $database->query(1, $sql) eq $expected });
	return $database->everywhere_is($sql, $expected, $name);
}

sub disable
{
	$c->query(1, 'ALTER SUBSCRIPTION s DISABLE');
	poll_until(sub { !grep { $c->query($_, 'SELECT count(pid) FROM pg_stat_subscription') } $c->nodes }) or die "a worker is left\n";
	return;
}

my $load = MtmSession->new($stock->uri);
$load->send('DO $$ BEGIN LOOP INSERT INTO t DEFAULT VALUES; COMMIT; PERFORM pg_sleep(0.005); END LOOP; END $$');
for my $node ($c->nodes)
{
	$c->stop($node);
	MtmRelease->present->start($c, $node);
	$c->wait_online or die "node $node is not online with the present release\n";
}
my $last = $publisher->query('SELECT max(n) FROM t');
ok(poll_until(sub { $c->query(1, "SELECT count(*) FROM t WHERE n > $last") }), 'the subscription runs with the old SQL objects');
$c->query(2, 'ALTER EXTENSION multimaster UPDATE');
ok(poll_until(sub { $c->query(2, 'SELECT generation FROM mtm.origin_progress') }), 'and with the new ones');
$publisher->query("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query ^@ 'DO'");
$load->receive;
arrives($_, 'every row arrives once') for $c, $shop;
$shop->query(1, 'DROP SUBSCRIPTION shop');

# Without a progress row, the function sets the local origin, which is how a subscription that is older than its cluster has it.
disable();
my $advance = "SELECT pg_replication_origin_advance('pg_' || oid, '%s') FROM pg_subscription";
$c->query(1, 'SET allow_system_table_mods = on; DELETE FROM mtm.subscription_progress');
$c->sync;
$c->query($_, sprintf $advance, 'F/0') for $c->nodes;
$c->query(1, $_) for 'ALTER SUBSCRIPTION s DISABLE', sprintf($advance, $publisher->query('SELECT pg_current_wal_lsn()')), 'ALTER SUBSCRIPTION s ENABLE';
$publisher->query('INSERT INTO t DEFAULT VALUES');
arrives($c, 'the position goes back behind the local origin');
is($publisher->query("SELECT confirmed_flush_lsn < 'F/0' FROM pg_replication_slots"), 't', 'which is not confirmed');

my $write = "SELECT pg_replication_origin_session_setup('old'); INSERT INTO u VALUES (1)";
like(($c->try(1, $write))[1], qr/^0A000: .* exists only on this node/, 'an old origin is local');
$c->query(2, "SELECT pg_replication_origin_create('old'), pg_replication_origin_drop('old')");
is($c->query(1, "SELECT pg_replication_origin_progress('old', true)"), '1/1', 'and outlasts a new one of the same name');
poll_until(sub { !($c->try(1, "SELECT pg_replication_origin_drop('old'), pg_replication_origin_create('old')"))[1] });
$c->query(3, $write);
$c->everywhere_is('TABLE u', 1, 'when it is created again, its sessions can write');

done_testing;
