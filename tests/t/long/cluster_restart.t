# "mtm cluster restart".  The oracles are the servers' start times and process IDs, and a pooled client that never retries.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use IO::Socket::UNIX;
use MtmCluster;
use MtmServer qw(as_server_user pg_program short_tempdir);
use Test::More;

my $c;
my $dir = short_tempdir();

sub started { return map { $c->query($_, 'SELECT extract(epoch FROM pg_postmaster_start_time())') } $c->nodes; }
sub postmasters { return map { $c->query($_, "SELECT split_part(pg_read_file('postmaster.pid'), E'\\n', 1)") } $c->nodes; }
sub services { return join ' ', map { $c->query($_, 'SELECT service FROM mtm.nodes() WHERE is_self') } $c->nodes; }

# Returns the nodes that were restarted, in order
sub restart
{
	my ($expected, $pattern, @options) = @_;
	my @before = (0, started());
	my ($code, $text) = $c->mtm(qw(cluster restart --check-interval 1), @options);
	ok($code == $expected && $text =~ $pattern, "restart @options: $pattern") or diag("exit code $code: $text");
	my @after = (0, started());
	return join ' ', sort { $after[$a] <=> $after[$b] } grep { $before[$_] ne $after[$_] } $c->nodes;
}

# A standard cluster pools sessions, which cannot outlive their server.  Its clients connect for each transaction.
for my $kind ([], [ cluster => 'relaxed' ], [ referee => 1 ], [ mode => 'eventual' ])
{
	$c = MtmCluster->new(@$kind, proxy => 1, set => ['multimaster.heartbeat_recv_timeout=5s']);
	$c->query(1, 'CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid())');
	$c->set_leader(1) if "@$kind" !~ /eventual/;
	$c->mtm(qw(config set max_connections=123));
	my @pids = postmasters();
	my $done = $ENV{MTM_TEST_AWAY} && "@$kind" !~ /referee|eventual/ ? 4 : 0;	# 4: a node was left out
	my @fronts = ('any', "@$kind" =~ /eventual/ ? () : 'writer');
	my $loop = 'while [ -d "$0" ] && [ ! -e "$0/stop" ]; do sleep 0.02; echo "INSERT INTO t DEFAULT VALUES;"';
	my @clients = map {
		open(my $out, '-|', 'sh', '-c', $loop . ($c->is_standard ? ' | "$1" -X "$2" 2>&1; done' : '; done | "$1" -X "$2" 2>&1'),
			$dir, pg_program('psql'), $c->proxy_uri($_)) or die $!;
		$out
	} @fronts;
	poll_until(sub { $c->query(1, 'SELECT count(*) FROM t') > 5 });
	is(restart($done, qr/Restarted/, '--pending'), join(' ', (grep { $_ > 1 } $c->nodes), 1), "@$kind: all nodes, and the writer last");
	mkdir "$dir/stop";
	my @answers = map { readline $_ } @clients;
	rmdir "$dir/stop";
	is(join('', grep { !/^INSERT 0 1/ } @answers), '', 'pooled clients get no error');
	$c->sync;
	is($c->query($_, "SELECT count(*), current_setting('max_connections') FROM t"), @answers . '|123', "node $_ has the rows and the setting") for $c->nodes;
	is_deeply([ postmasters() ], \@pids, 'the process IDs are the same');
	is(restart($done, qr/No online node needs/, '--pending'), '', 'nothing is pending');
	for ([ 'set', 'max_locks_per_transaction=70', 70 ], [ 'reset', 'max_locks_per_transaction', 64 ])
	{
		my ($verb, $argument, $value) = @$_;
		is(($c->mtm('config', $verb, $argument))[0], 0, "$verb a setting that no file has");
		restart($done, qr/Restarted/, '--pending');
		$c->everywhere_is('SHOW max_locks_per_transaction', $value, 'it takes effect');
	}
	$c->destroy;
}

# The rest depends on the number of nodes.
delete $ENV{MTM_TEST_AWAY};

$c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=5s']);
$c->set_leader(3);
is(restart(0, qr/Would restart node 1, then node 2, then node 3/, '--dry-run'), '', 'a dry run');
for my $case ([ 'postgresql.auto.conf', "shared_preload_libraries = 'multimaster,missing'" ], [ 'postgresql.conf', 'no such syntax here' ],
	[ 'postgresql.auto.conf', 'ssl = on' ], [ 'pg_hba.conf', 'nonsense' ])
{
	my $path = $c->data_directory(3) . "/$case->[0]";
	my $size = -s $path;
	open my $file, '>>', $path or die $!;
	syswrite $file, "$case->[1]\n";
	is(restart(2, qr/node 3 would not start/), '', "$case->[1]: no node is touched");
	truncate $file, $size;
}

$c->mtm(qw(node drain 2 --check-interval 1));
restart(2, qr/exit code 9:\s+1 127.0.0.1 %/, '--restart-command', 'echo %n %h %%; exit 9');
is(services(), 'draining draining active', 'it stops at the first problem');
is(restart(0, qr/No online node needs/, '--pending'), '', 'the next run has nothing to restart');
is(services(), 'active draining active', 'but ends the drain of the first, and no other');

my $mtm = $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm";
my $command = "$mtm sandbox stop $c->{dir} %n && $mtm sandbox start $c->{dir} %n";
$c->mtm(qw(cluster restart --check-interval 1 --restart-command), "$command; kill -KILL \$PPID");
$c->wait_online;
is(restart(0, qr/still drained/, '--restart-command', $command), '1 2 3', 'it can be repeated after a kill');
is(services(), 'active draining active', 'the node that the administrator has drained stays so');
$c->mtm(qw(node undrain 2));

# Every command reaches nodes 2 and 3 through node 1.
$c->query(1, 'CREATE ROLE boss LOGIN SUPERUSER');
$c->demand_password('boss', 2, 3);
my ($code, $text) = $c->command(qw(cluster restart --check-interval 1 -d), $c->uri(1) . ' user=boss');
is($code, 0, 'a login to one node is enough') or diag($text);

$c->set_leader(1);
$c->stop(3);
poll_until(sub { $c->query(1, "SELECT state <> 'online' FROM mtm.nodes() WHERE id = 3") eq 't' });
like(($c->mtm(qw(cluster restart)))[1], qr/no majority/, 'it refuses if no node can be spared');
$c->start(3);
$c->wait_online;
$c->destroy;

# One node with a relative directory and a logging collector, under a supervisor that listens as systemd does
$c = MtmCluster->new(nodes => 2, in_home => 1, set => ['logging_collector=on']);
$c->query($_, 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()') for 2, 1;
$c->stop(2);
$c->{nodes} = 1;
poll_until(sub { !($c->try(1, "SELECT mtm.init_cluster(\$\$@{[ $c->uri(1) ]}\$\$, '{}')"))[1] }) or die 'no cluster of one node';
my ($parent, $name) = $c->data_directory(1) =~ m{(.*)/(.*)};
$c->stop(1);
my $systemd = IO::Socket::UNIX->new(Type => SOCK_DGRAM, Local => "$dir/notify") or die $!;
chmod 0777, "$dir/notify";
$systemd->blocking(0);
MtmCluster::run_program(as_server_user('env', '-C', $parent, "NOTIFY_SOCKET=$dir/notify", 'sh', '-c', 'exec "$0" -D "$1" >>"$1/start.log" 2>&1 &', pg_program('postgres'), $name));
$c->wait_online;
my ($pid) = postmasters();
is(restart(6, qr/--allow-downtime/), '', 'the only node is not restarted without consent');
is(restart(0, qr/Restarted node 1/, '--allow-downtime'), '1', 'but with it');
my $told = '';
1 while sysread $systemd, $told, 100, length $told;
unlike($told, qr/STOPPING/, 'the supervisor is not told of a shutdown');

# A suspended checkpointer keeps the shutdown from ending.
my $checkpointer = $c->query(1, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'");
kill 'STOP', $checkpointer;
$c->home->try(1, 'SELECT mtm.restart_node()');
ok(poll_until(sub { ($c->try(1, 'SELECT 1'))[1] =~ /shutting down/ }), 'a restart has begun');
kill 'INT', $pid;
kill 'CONT', $checkpointer;
ok(poll_until(sub { !-e "/proc/$pid/exe" }), 'a request to stop wins over it');

done_testing();
