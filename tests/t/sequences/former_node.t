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
my %port = map { $_ => free_ports(1) } qw(far copy);
my %server = ('a promoted standby' => "host=127.0.0.1 port=$port{far} user=postgres",
	'a released copy' => "host=127.0.0.1 port=$port{copy} user=postgres", 'a former node' => $c->uri(1));
my @databases = $c->is_standard ? ('mydb', $c->home_name) : ('mydb');
my $insert = 'INSERT INTO t SELECT FROM generate_series(1, 200)';

for my $database (map { $c->in_database($_) } @databases)
{
	$database->query(1, 'CREATE TABLE t (id serial PRIMARY KEY)');
	$database->query($_, $insert) for 1, 2;
}
$c->compare_nodes;
mtm_ok("standby $_", qw(standby create --from), $c->uri(1), '--dir', "$c->{dir}.$_", '--port', $port{$_}) for sort keys %port;
$c->skip_comparison('the cluster is dissolved');
$c->stop;
mtm_ok('a promotion', qw(standby promote --dir), "$c->{dir}.far");
psql_ok("$server{'a released copy'} dbname=mydb", 'SELECT pg_promote()');
$c->start(1);

# The applications' writes may have been stopped for the move.
for my $home (map { "$server{$_} options=-cmultimaster.allow_stale_reads=on dbname=" . $c->home_name } 'a released copy', 'a former node')
{
	my $is_stopped = sub { psql_ok("$home application_name=mtm", 'SHOW default_transaction_read_only') eq 'on' };

	psql_ok($home, 'ALTER SYSTEM SET default_transaction_read_only = on', 'SELECT pg_reload_conf()');
	poll_until($is_stopped) or timed_out('no reload');
	psql_ok($home, 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()', 'ALTER SYSTEM RESET default_transaction_read_only', 'SELECT pg_reload_conf()');
	poll_until(sub { !$is_stopped->() }) or timed_out('no reload');
}

for my $name (sort keys %server)
{
	is((psql("$server{$name} dbname=$_", $insert))[1], '', "$name works alone in $_") for @databases;
	mtm_ok("$name becomes a cluster", qw(cluster create --all-databases --yes), "a=$server{$name} dbname=" . $c->home_name);
	is((psql("$server{$name} dbname=$_", $insert, 'SELECT count(*) FROM t'))[1], 800, "which repeats no value in $_") for @databases;
}

done_testing();
