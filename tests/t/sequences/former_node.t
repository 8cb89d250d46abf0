# A server that has left its cluster works alone for a while, and then becomes a new cluster.  Its sequences
# continue after the values of that time, not after those of the former cluster.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports);

my $c = MtmCluster->new(nodes => 2, set => ['multimaster.heartbeat_recv_timeout=10s']);
my $port = free_ports(1);
my %server = ('a promoted standby' => "host=127.0.0.1 port=$port user=postgres", 'a former node' => $c->uri(1));
my @databases = $c->is_standard ? ('mydb', $c->home_name) : ('mydb');
my $insert = 'INSERT INTO t SELECT FROM generate_series(1, 200)';

for my $database (map { $c->in_database($_) } @databases)
{
	$database->query(1, 'CREATE TABLE t (id serial PRIMARY KEY)');
	$database->query($_, $insert) for 1, 2;
}
$c->compare_nodes;
mtm_ok('a standby', qw(standby create --from), $c->uri(1), '--dir', "$c->{dir}.far", '--port', $port);
$c->skip_comparison('the cluster is dissolved');
$c->stop;
mtm_ok('its promotion', qw(standby promote --dir), "$c->{dir}.far");
$c->start(1);
psql_ok($c->uri(1) . ' dbname=' . $c->home_name . " options='-c multimaster.allow_stale_reads=on -c default_transaction_read_only=on'",
	'SELECT mtm.node_forget(cluster_id) FROM mtm.status()');

for my $name (sort keys %server)
{
	is((psql("$server{$name} dbname=$_", $insert))[1], '', "$name works alone in $_") for @databases;
	mtm_ok("$name becomes a cluster", qw(cluster create --all-databases --yes), "a=$server{$name} dbname=" . $c->home_name);
	is((psql("$server{$name} dbname=$_", $insert, 'SELECT count(*) FROM t'))[1], 800, "which repeats no value in $_") for @databases;
}

done_testing();
