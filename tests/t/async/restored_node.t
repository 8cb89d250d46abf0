# A node of an asynchronous cluster whose data directory was set back is detected, and nodes
# with different histories do not both stay online.  A crash raises no alarm.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c;
my $rows = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM t";

sub run { system(@_) == 0 or die "@_ failed\n"; return; }

sub new_cluster
{
	my ($nodes) = @_;
	$c->destroy if $c;
	$c = MtmCluster->new(nodes => $nodes, mode => 'eventual');
	$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)');
	$c->sync;
	return;
}

sub start
{
	$c->start($_) for @_;
	$c->wait_online(@_) or die "nodes @_ are not online\n";
	return;
}

sub back_up
{
	my ($node) = @_;
	run('cp', '-a', "$c->{dir}/node$node", "$c->{dir}/backup");
	return;
}

# A snapshot of the disk: the server's run goes on after it
sub snapshot
{
	my ($node) = @_;
	my @pids = $c->pids($node);
	kill 'STOP', @pids;
	back_up($node);
	kill 'CONT', @pids;
	unlink "$c->{dir}/backup/postmaster.pid";
	return;
}

sub restore
{
	my ($node) = @_;
	$c->stop;
	run('rm', '-r', "$c->{dir}/node$node");
	run('mv', "$c->{dir}/backup", "$c->{dir}/node$node");
	return;
}

sub remove { return $c->query(1, "SELECT mtm.part_node(name, true) FROM mtm.members WHERE id = $_[0]"); }

sub is_disabled
{
	my ($node, $reason, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	poll_until(sub { $c->status_of($node) eq 'disabled' });
	return like(($c->try($node, $rows))[1], $reason, $name);
}

my $set_back = qr/its data directory is that of an earlier time/;

# ---- crashes; then a node loses only what it had merged ----

new_cluster(2);
for my $node (1, 2)
{
	$c->query($node, "SET synchronous_commit = off; INSERT INTO t VALUES ($node + 1)");
	poll_until(sub { $c->query(3 - $node, 'SELECT max(id) FROM t') == $node + 1 });
	$c->kill($_) for 1 .. $node;
	start(1 .. $node);
}
$c->everywhere_is($rows, '1 2 3', 'crashes of one node and of all disable none');

snapshot(2);
$c->query(1, 'INSERT INTO t VALUES (4)');
$c->sync;
restore(2);
for my $id (5, 6)
{
	start(2);
	$c->query(2, "INSERT INTO t VALUES ($id)");
	$c->stop(2);
}
start(2);
start(1);
is_disabled(2, $set_back, 'a node that lost only merged changes is detected, after three starts and new writes');
is($c->query(1, $rows), '1 2 3 4', 'the other one has taken nothing from it');
like(($c->try(1, 'CREATE TABLE u ()'))[1], $set_back, 'DDL fails with the cause');
my $status;
ok(poll_until(sub { ($status = ($c->command('status', '-d', $c->uri(1)))[1]) =~ /^ +2 +disabled .*$set_back.*join again/ms }),
	'mtm status on the other node shows its state and the whole reason') or diag($status);

# ---- only node 1 knows of the loss, and returns when node 2 has followed the restored node ----

for my $writes (0, 1)
{
	new_cluster(3);
	$c->stop($_) for 2, 3;
	back_up(3);
	start(3);
	$c->query(3, 'INSERT INTO t VALUES (2)');
	$c->sync(1, 3);
	restore(3);
	start(2, 3);
	$c->query($writes ? 3 : 2, 'INSERT INTO t VALUES (3)');
	$c->sync(2, 3);
	$c->stop(3);
	start(1);
	if ($writes)
	{
		is_disabled(2, qr/merged changes from node 3, whose data directory/, 'a node with changes of the restored one is disabled');
		is($c->query(1, $rows), '1 2', 'the witness keeps its history');
		remove($_) for 3, 2;
		is(($c->try(1, 'CREATE TABLE u ()'))[1], '', 'and can remove both');
		next;
	}
	$c->sync(1, 2);
	is($c->query($_, $rows), '1 2 3', "node $_ has the lost row, as the restored node wrote nothing") for 1, 2;
	$c->stop($_) for 1, 2;
	start(3);
	start(2);
	is_disabled(3, $set_back, 'the restored node is detected by one that only heard of the loss');
	start(1);
	remove(3);
	is(($c->try(2, 'CREATE TABLE u ()'))[1], '', 'the cluster goes on without it');
}

done_testing;
