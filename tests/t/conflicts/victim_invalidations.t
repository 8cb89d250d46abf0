# An idle transaction that is aborted for the applier first has to process the cache invalidations that it has missed.  Those for
# a relation that it has open make it read the catalogs, and the abort must not happen in the middle of that.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed', nodes => 2, set => [ 'multimaster.row_fence_timeout=0', 'log_min_messages=warning' ]);
my ($victim, $neighbor, $winner) = map { $c->session($_) } 1, 1, 2;
my $wins = 0;

$neighbor->query($_) for 'CREATE TABLE t (id int PRIMARY KEY, v int)', 'INSERT INTO t VALUES (1, 0)', 'CREATE TABLE other (id int)',
	'SELECT lo_create(1)', 'CREATE TEMP TABLE scratch (id int)';
$c->sync;

sub loses
{
	my ($name) = @_;
	$wins++;
	$winner->query('UPDATE t SET v = v + 1');
	$c->everywhere_is('SELECT v FROM t', $wins, "$name: the applier gets the row");
	is($victim->state('COMMIT'), '40001', 'the victim gets a serialization failure');
	is($victim->query('SELECT v FROM t'), $wins, 'and keeps its session');
	return;
}

for ([ 'DECLARE c CURSOR FOR TABLE other', 'GRANT SELECT ON other TO PUBLIC' ],
	[ "SELECT lo_put(1, 0, 'x')", 'ANALYZE pg_largeobject' ])
{
	my ($open, $invalidate) = @$_;
	$victim->query("BEGIN; UPDATE t SET v = -1; $open");
	$neighbor->query($invalidate);
	loses($open);
}

$victim->query('BEGIN; UPDATE t SET v = -1; DECLARE c CURSOR FOR TABLE other');
$neighbor->send("DO 'BEGIN LOOP TRUNCATE scratch; COMMIT; END LOOP; END'");
loses('invalidations keep coming');
$c->query(1, "SELECT pg_cancel_backend($neighbor->{backend})");
is($neighbor->received_state, '57014', 'they came until the end');

unlike($c->log(1), qr/you don't own a lock/, 'no catalog access was interrupted');

done_testing();
