# A node's disk is restored from a snapshot.  That heals while the others run.  If the node
# forms a majority with one that missed commits, the node that has them stops.
# long/restored_disks.t has more variants.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmSnapshot;
use Test::More;

my $c = MtmCluster->new(nodes => 3, set => ['multimaster.heartbeat_recv_timeout=2s']);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
$c->sync;

snapshot($c, 3);
all_online($c, 1, 2, 3);
$c->set_leader(3);
$c->query(3, 'INSERT INTO t VALUES (1)');
$c->sync;
$c->kill(3);
restore($c, 3);
$c->start(3);
all_online($c, 1, 2, 3);
is(rows_of($c, 3), '1', 'a restored leader catches up while the others run');

# Nodes 2 and 3 commit without node 1, and get ahead by several terms
snapshot($c, 3);
$c->stop(1);
all_online($c, 2, 3);
for my $id (2 .. 5)
{
	my $leader = $c->query(2, 'SELECT leader_id FROM mtm.status()');
	$c->query($leader, "SELECT mtm.set_leader(5 - $leader, '30 s')");
	all_online($c, 2, 3);
	$c->query(2, "INSERT INTO t VALUES ($id)");
}
$c->stop(2);
$c->kill(3);
restore($c, 3);
$c->start($_) for 1, 3;
all_online($c, 1, 3);
$c->query(1, 'INSERT INTO t VALUES (10)');

my $logged = length $c->log(2);
$c->start(2);
has_diverged($c, 2, '1 2 3 4 5', 'with the longer log and the higher term');
all_online($c, 1, 3);
$c->query(3, 'INSERT INTO t VALUES (11)');
$c->sync(1, 3);
is(rows_of($c, $_), '1 10 11', "node $_ goes on") for 1, 3;
isnt((mtm('status', '-d', $c->uri($_)))[0], 0, "mtm status fails on node $_") for 1, 2;

$c->stop;
$c->start(2);
has_diverged($c, 2, '1 2 3 4 5', 'restarted alone');
unlike(substr($c->log(2), $logged), qr/node state: online/, 'it was never online');
{
	local $ENV{PGOPTIONS} = '-c multimaster.allow_stale_reads=on';
	like((MtmCluster::run_program(MtmServer::pg_program('pg_dump'), '-d', $c->uri(2)))[1], qr/^1\n2\n3\n4\n5\n/m, 'its rows can be dumped');
}

$c->start($_) for 1, 3;
all_online($c, 1, 3);
mtm_is('a rebuild needs --force', 6, qr/would destroy.*acknowledged commits.*diverged.*--discard-local-data/s,
	'node', 'rebuild', '--dir', "$c->{dir}/node2", '--from', $c->uri(1), '--yes');
mtm_ok('it is rebuilt', 'node', 'rebuild', '--dir', "$c->{dir}/node2", '--from', $c->uri(1), '--yes', '--force');
all_online($c, 1, 2, 3);
is(rows_of($c, 2), '1 10 11', 'and has the rows of the others');

done_testing();
