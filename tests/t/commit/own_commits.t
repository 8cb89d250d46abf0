# The leader's statements do not wait for a commit of that node as long as no client has learned of it.
# When a client of another node has, they must not miss it.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3, consistency => 'strict-leased',
	set => [qw(multimaster.heartbeat_recv_timeout=20s multimaster.max_online_lag=-1)]);
$c->set_leader(1);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
$c->sync;

my @LOCAL = (setup => ['SET multimaster.read_consistency = local']);
my %watcher = map { $_ => $c->session($_, @LOCAL) } $c->nodes;
my $reader = $c->session(1, setup => ["SET multimaster.read_lease = '10s'"]);
my $writer = $c->session(1);
my $pid = $writer->query('SELECT pg_backend_pid()');
my @workers = map { $c->worker_pid($_, 'consensus') } 2, 3;
END { kill 'CONT', grep { defined } $pid, @workers; }

sub waits_for
{
	my ($node, $condition) = @_;
	return $watcher{$node}->query("SELECT count(*) FROM pg_stat_activity WHERE $condition") > 0;
}

# Stops the writer's process when the cluster has committed its transaction, and its own node has not
sub stall
{
	my ($id) = @_;

	$writer->query("BEGIN; INSERT INTO t VALUES ($id)");
	kill 'STOP', @workers;
	$writer->send('COMMIT');
	poll_until(sub { waits_for(1, "pid = $pid AND wait_event_type = 'Extension'") && $watcher{1}->query('SELECT log_last > commit_index FROM mtm.status()') eq 't' })
	  or timed_out('the transaction is not proposed');
	kill 'STOP', $pid;
	kill 'CONT', @workers;
	poll_until(sub { $watcher{2}->query("SELECT count(*) FROM t WHERE id = $id") }) or timed_out('node 2 does not apply the transaction');
	return;
}

sub resume
{
	kill 'CONT', $pid;
	return $writer->receive;
}

# It takes some seconds until the leader has a lease, and the followers have given back those from the setup.
my ($id, $seen) = (10);
poll_until(sub {
	stall(++$id);
	$reader->send("SELECT count(*) FROM t WHERE id = $id");
	my $waits = $reader->is_busy(1);
	resume();
	($seen) = $reader->receive;
	return !$waits;
}) or timed_out('reads wait for a commit that nobody has been told of');
is($seen, 0, 'a read does not wait for a commit that nobody has been told of');
is($reader->query("SELECT count(*) FROM t WHERE id = $id"), 1, '... and sees it once its client has been told');

for my $case ([ 2, 'a strong read', 'SELECT count(*) FROM t WHERE id = 2', 'SET multimaster.read_lease = 0' ],
	[ 3, 'a later commit', 'INSERT INTO t VALUES (-3) RETURNING 1', 'SET multimaster.read_consistency = local' ])
{
	($id, my ($name, $sql, $setup)) = @$case;
	my $other = $c->session(2, setup => [$setup]);

	stall($id);
	is($other->query($sql), 1, "$name on another node does not wait for the stalled session");
	$reader->send("SELECT count(*) FROM t WHERE id = $id");
	poll_until(sub { !$reader->is_busy || waits_for(1, "wait_event_type = 'Extension' AND query ~ '^SELECT count.*id = $id'") });
	resume();
	is(($reader->receive)[0], 1, '... and the leader\'s next read sees that session\'s row');
}

$c->compare_nodes;
done_testing();
