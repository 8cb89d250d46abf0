# Servers, backends and the consensus worker are killed under load: nothing
# acknowledged is lost, the others go on, and whoever was killed comes back
# online by itself and identical.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(short_tempdir);
use Test::More;
use Time::HiRes qw(sleep time);

my $c = MtmCluster->new;
my $dir = short_tempdir();

# What each node with clients commits before a fault, and again after it
my $COMMITS = 100;

# Clients work until all nodes are online again, and these nodes have served them for a while
sub end_load
{
	my ($began, $nodes, @loads) = @_;
	$c->wait_online;
	$c->wait_for_commits($COMMITS, @$nodes);
	my $left = $began + (load_seconds() >= 60 ? 42 : 0) - time;
	sleep $left if $left > 0;
	$_->('end') for @loads;
	return map { $_->() } @loads;
}

# Clients with two invariants on every node while the code does harm
sub under_load
{
	my ($name, $harm) = @_;
	my $file = "$dir/history.json";
	my @options = (seconds => 120, reconnect => undef);
	my $set = $c->start_load('set', isolation => 'rc', @options);
	my $append = $c->start_load('append', history => $file, @options);
	my $began = time;

	$c->wait_for_commits($COMMITS);
	$harm->();
	my ($set_summary, $append_summary) = end_load($began, [ $c->nodes ], $set, $append);
	MtmCluster::load_is_fine($set_summary, "$name: no insertion is lost");
	MtmCluster::load_is_fine($append_summary, "$name: append load");
	MtmCluster::history_is_fine($file, "$name: history", '--level', 'rr');
	ok($c->wait_online, "$name: all online by themselves")
		or diag(join ', ', map { "node $_: " . $c->status_of($_) } $c->nodes);
	$c->is_identical($name);
	return $set_summary;
}

sub gaps
{
	my ($summary, @nodes) = @_;
	return join ', ', map { "node $_: $summary->{nodes}[$_ - 1]{longest_gap_ms} ms" } @nodes;
}

for my $victim ($c->nodes)
{
	my @others = grep { $_ != $victim } $c->nodes;
	my ($before, $during, $back);
	my $summary = under_load("kill -9 of node $victim", sub {
		my $index = sub { ($c->try_anyway($others[0], 'SELECT mtm.applied_index()'))[0] || 0 };
		$c->kill($victim);
		# more than what was under way
		$before = $index->() + 30;
		poll_until(sub { ($during = $index->()) > $before });
		$c->start($victim);
		my $start = time;
		$c->wait_online($victim);
		$back = time - $start;
	});
	cmp_ok($during, '>', $before, "kill -9 of node $victim: the others go on");
	note(sprintf 'longest gap between commits on %s; online again after %.1f s', gaps($summary, @others), $back);
}

under_load('kill -9 of all three at once', sub {
	my @children = map {
		my $node = $_;
		my $pid = fork // die "fork: $!";
		if ($pid == 0)
		{
			$c->kill($node);
			require POSIX;
			POSIX::_exit(0);
		}
		$pid;
	} $c->nodes;
	waitpid $_, 0 for @children;
	$c->start;
});

# One process is killed: PostgreSQL restarts all processes of that server
sub kill_process
{
	my ($node, $what, $condition) = @_;
	my $pid;
	poll_until(sub {
		$pid = eval { $c->query($node, "SELECT pid FROM pg_stat_activity WHERE $condition LIMIT 1") };
		return $pid;
	}) or return fail("no $what found to kill");
	my $restarts = sub { scalar(() = $c->log($node) =~ /all server processes terminated/g) };
	my $before = $restarts->();
	expect_kills();
	ok(kill('KILL', $pid), "kill -9 of a $what (process $pid)");

	# Until the postmaster has noticed, the node still looks online.
	poll_until(sub { $restarts->() > $before }) or timed_out("node $node does not restart");
	return;
}

under_load('kill -9 of a backend in COMMIT', sub {
	kill_process(2, 'backend in COMMIT',
		"application_name = 'mtmload' AND state = 'active' AND (query = 'COMMIT' OR query LIKE 'INSERT INTO mtm_set%')");
});
for my $node (1, 2)
{
	under_load("kill -9 of the consensus worker of node $node", sub {
		kill_process($node, 'consensus worker', "backend_type ~ '^multimaster.*(consensus|raft|worker)' AND backend_type !~ 'appl'");
	});
}
under_load('kill -9 of an applier', sub {
	kill_process(3, 'applier', "backend_type ~ '^multimaster.*appl'");
});

# Clients that are there the moment a server accepts connections: until the
# node knows its place in the cluster it must not commit for itself alone
for my $round (1 .. 4)
{
	my $load = $c->start_load('set', nodes => [2], clients_per_node => 6, seconds => 120, reconnect => undef,
		isolation => 'rc');
	my $began = time;
	$c->kill(2);
	$c->start(2);
	MtmCluster::load_is_fine(end_load($began, [2], $load), "clients wait at the door of a crashed node, round $round");
	ok($c->wait_online, 'all online by themselves');
	$c->is_identical("after clients waited at the door, round $round");
}

# The same for as long as it can't learn its place: its file can't be read
{
	my $file = $c->data_directory(2) . '/pg_multimaster/node';
	my $mode = (stat $file)[2] & 07777;
	$c->query(1, 'CREATE TABLE blind (a int PRIMARY KEY)');
	$c->sync;
	$c->stop(2);
	chmod 0, $file or die "$file: $!";
	$c->start(2);
	my (undef, $error) = $c->try(2, 'INSERT INTO blind VALUES (2)');
	chmod $mode, $file;
	isnt($error, '', 'a node that does not know its place refuses writes');
	ok($c->wait_online, 'and is online when it does');
	$c->everywhere_is('SELECT count(*) FROM blind', '0', 'with nothing of its own');
}

# A node that hangs is no crash: the others go on without it, and it comes back
{
	my $commits = sub { ($c->try_anyway($_[0], 'SELECT commits FROM mtm.stat_node'))[0] || 0 };
	under_load('node 2 hangs', sub {
		$c->kill(2, 'STOP');
		sleep 4;
		my %before = map { $_ => $commits->($_) } 1, 3;
		# more than what was under way
		ok(poll_until(sub { $commits->($_) >= $before{$_} + 20 }), "node 2 hangs: node $_ goes on") for 1, 3;
		$c->kill(2, 'CONT');
	});
}

# An orderly stop under load, and a restart of all
under_load('stop and start of node 3', sub {
	$c->stop(3);
	$c->wait_for_commits($COMMITS, 1, 2);
	$c->start(3);
});
$c->stop;
$c->start;
ok($c->wait_online, 'all online after an orderly stop of all');
$c->is_identical('after an orderly stop of all');
$c->query(1, 'CREATE TABLE after_all (a int PRIMARY KEY)');
$c->query(1, 'INSERT INTO after_all VALUES (1)');
$c->everywhere_is('SELECT a FROM after_all', '1', 'and it still replicates');

done_testing();
