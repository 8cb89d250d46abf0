# A node whose clock is set back does not wait for the former time to come again.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;
use Test::More;

BEGIN
{
	my $why = FaultNet::enter();
	plan skip_all => $why if $why ne '';
}

use FaultCluster;
use MtmCluster;

# ---- asynchronous ----

my $c = FaultCluster->new(nodes => 2, mode => 'eventual');
$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY)');
$c->sync;

$c->kill_server(2);
poll_until(30, sub { $c->query(1, 'SELECT connected FROM mtm.nodes() WHERE NOT is_self') eq 'f' }) or die 'node 2 is not missed';
$c->clock(1, -3600);
$c->start_server(2);
$c->wait_online(60) or die 'node 2 does not start';
$c->query($_, "INSERT INTO t VALUES ($_)") for $c->nodes;
ok(poll_until(30, sub { $c->query($_, 'SELECT count(*) FROM t') == 2 }), "node $_ connects, and gets the other's row") for $c->nodes;

my $written = $c->query(1, 'SELECT max(version) FROM mtm.journal1');
ok(poll_until(30, sub { $c->query(1, "SELECT upto >= $written FROM mtm.progress WHERE node = 0") eq 't' }), 'the horizon moves on');

$c->destroy;

# ---- synchronous: the applier takes a table's lock for the builder ----

$c = FaultCluster->new(nodes => 3);
$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY)');
my $session = $c->session(1);
for my $seconds (0, -3600)
{
	$c->clock($_, $seconds) for $c->nodes;
	is($session->state($_), '', "$_, with the clocks at $seconds s") for 'VACUUM FULL t', 'CREATE INDEX CONCURRENTLY x ON t (i)', 'DROP INDEX CONCURRENTLY x';
}

done_testing;
