# Restored disks, beyond consensus/restored_disk.t: two nodes, the referee, a part of the data
# directory, and a snapshot from before the other nodes were added.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);
use MtmSnapshot;
use Test::More;

sub cluster
{
	my $c = MtmCluster->new(@_);
	$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
	$c->sync;
	return $c;
}

# Both histories begin with an election from the same term
{
	my $c = cluster(nodes => 3);
	$c->stop;
	system('cp', '-a', "$c->{dir}/node$_", "$c->{dir}/node$_.snapshot") == 0 or die 'cp failed' for 1, 3;
	$c->start;
	all_online($c, 1, 2, 3);
	$c->query(2, 'INSERT INTO t VALUES (1)');
	$c->stop;
	restore($c, $_) for 1, 3;
	$c->start($_) for 1, 3;
	all_online($c, 1, 3);
	$c->query(1, "INSERT INTO t VALUES ($_)") for 10 .. 12;
	$c->start(2);
	has_diverged($c, 2, '1', 'two nodes restored');
	$c->expect_disabled(2, 'its history has diverged');
	all_online($c, 1, 3);
	is(rows_of($c, 1), '10 11 12', 'the majority goes on');
	$c->destroy;
}

{
	my $c = cluster(referee => 1);
	snapshot($c, 'referee');
	$c->stop(1);
	all_online($c, 2);
	$c->query(2, 'INSERT INTO t VALUES (1)');
	$c->stop(2);
	$c->kill('referee');
	restore($c, 'referee');
	$c->start($_) for 1, 'referee';
	all_online($c, 1);
	$c->query(1, 'INSERT INTO t VALUES (10)');
	$c->start(2);
	has_diverged($c, 2, '1', 'the referee restored');
	$c->expect_disabled(2, 'its history has diverged');
	$c->destroy;
}

{
	my $c = cluster(nodes => 3, set => ['multimaster.heartbeat_recv_timeout=6s']);
	my $dir = "$c->{dir}/node3";

	snapshot($c, 3);
	all_online($c, 1, 2, 3);
	$c->query(3, 'INSERT INTO t VALUES (1)');
	$c->stop(3);
	system('rm', '-rf', "$dir.snapshot/pg_multimaster");
	rename "$dir/pg_multimaster", "$dir.snapshot/pg_multimaster" or die $!;
	restore($c, 3);
	$c->start(3);
	all_online($c, 1, 2, 3);
	is(rows_of($c, 3), '1', 'only the database restored: the log is applied again');

	# The snapshot has a tail that was never committed, and that reaches past what is applied later
	$c->set_leader(3);
	my @sessions = map { $c->session(3) } 1 .. 12;
	$sessions[$_]->query("BEGIN; INSERT INTO t VALUES (100 + $_)") for 0 .. $#sessions;
	$c->kill($_, 'STOP') for 1, 2;
	$_->send('COMMIT') for @sessions;
	poll_until(sub { $c->status_of(3) eq 'isolated' }) or timed_out('node 3 is not isolated');
	snapshot($c, 3);
	$c->kill($_) for 3, 1, 2;
	$c->start($_) for 1, 2;
	all_online($c, 1, 2);
	$c->start(3);
	all_online($c, 1, 2, 3);
	$c->query(3, 'INSERT INTO t VALUES (2)');
	$c->stop;
	restore($c, 3, 'pg_multimaster');
	$c->start(3);
	has_diverged($c, 3, '1 2', 'only pg_multimaster restored');
	$c->expect_disabled(3, 'its history has diverged');
	$c->destroy;
}

{
	my $c = cluster(nodes => 2, in_home => 1);
	my $port = free_ports(2);
	my @added = map { "$c->{dir}/added$_" } 0, 1;
	my $second = "host=127.0.0.1 port=$port user=postgres dbname=mydb";

	$c->query(1, 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()');
	$c->stop;
	$c->start(1);
	$c->query(1, "SELECT mtm.init_cluster('host=127.0.0.1 port=$c->{port} user=postgres dbname=mydb', '{}')");
	$c->query(1, 'INSERT INTO t VALUES (1)');
	snapshot($c, 1);
	mtm_ok('a node is added', 'node', 'add', '--from', $c->uri(1), '--dir', $added[$_], '--port', $port + $_, '--host', '127.0.0.1')
		for 0, 1;
	psql_ok($second, 'INSERT INTO t VALUES (2)');
	$c->kill(1);
	restore($c, 1);
	$c->start(1);
	has_diverged($c, 1, '1', 'restored to a cluster of one');
	$c->expect_disabled(1, 'its history has diverged');
	is(psql_ok($second, 'SELECT count(*) FROM t'), 2, 'the added nodes go on');
	run_as_server(pg_program('pg_ctl'), '-D', $_, '-m', 'immediate', '-w', '-s', 'stop') for @added;
}

done_testing();
