# The connections of the other nodes are no clients: nothing and nobody waits for
# them, and no limit counts them.  A smart shutdown waits for the true ones.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use IO::Socket::INET;
use MtmCluster;
use MtmHttp;
use Socket;
use Test::More;
use Time::HiRes qw(sleep time);

my $c = MtmCluster->new(in_home => 1, nodes => 3, http => 1);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
$c->sync;

# --- what they hold: nothing ---

is($c->query(1, q{SELECT string_agg(DISTINCT concat_ws(' ', state, xact_start, backend_xmin, backend_xid), ',') || ' ' || count(*)
	FROM pg_stat_activity WHERE query LIKE 'link of node %'}), ' 2', 'a link has no state, like a background process, and no transaction');
my $open = q{SELECT coalesce(string_agg(virtualtransaction, ' ' ORDER BY virtualtransaction), '')
	FROM pg_locks WHERE locktype = 'virtualxid' AND pid <> pg_backend_pid()};
my $before = $c->query(1, $open);
my %before = map { $_ => 1 } split ' ', $before;
ok(poll_until(sub { !grep { $before{$_} } split ' ', $c->query(1, $open) }), 'no process keeps a transaction open');
is($c->query(1, q{SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE query LIKE 'link of node %'}), '2', 'links are cancelled');
my $pids = q{SELECT string_agg(pid::text, ' ' ORDER BY pid) FROM pg_stat_activity WHERE query LIKE 'link of node %'};
my $links = $c->query(1, $pids);
sleep 0.5;
is($c->query(1, $pids), $links, 'which is nothing to them');

# --- limits of connections ---

$c->query(1, 'CREATE ROLE clerk LOGIN; ALTER DATABASE mydb CONNECTION LIMIT 1; GRANT SELECT ON t TO clerk');
$c->sync;
(my $clerk = $c->uri(1)) =~ s/user=\S+/user=clerk/;
my ($code, $text);
# As on a stock server, the backend of the previous client counts until it has exited.  The links never go away.
poll_until(sub {
	($code, $text) = MtmCluster::run_program(MtmServer::pg_program('psql'), '-XAtc', 'SELECT count(*) FROM t', $clerk);
	return $text !~ /too many connections/;
});
is($text, "0\n", 'a database that takes one client takes one');
is($c->query(1, $pids), $links, 'while the links stay connected');
$c->query(1, 'ALTER DATABASE mydb CONNECTION LIMIT -1');

# --- the first of two addresses does not answer ---

{
	my ($port) = $c->uri(2) =~ /port=(\d+)/;
	(my $both = $c->uri(2)) =~ s/host=\S+/host=127.0.0.77,127.0.0.1/;
	# who connects to a socket with a full queue waits for an answer that never comes
	my $deaf = IO::Socket::INET->new(LocalAddr => '127.0.0.77', LocalPort => $port, Listen => 0, ReuseAddr => 1) or die "127.0.0.77:$port: $!";
	my @queue = map { IO::Socket::INET->new(Proto => 'tcp', Blocking => 0) } 1 .. 4;
	connect($_, pack_sockaddr_in($port, inet_aton('127.0.0.77'))) for @queue;
	$c->query(1, "SELECT mtm.alter_node(2, '$both')");
	sleep 0.5;
	for my $node (1, 3)
	{
		ok(poll_until(sub { $c->query($node, 'SELECT connected FROM mtm.nodes() WHERE id = 2') eq 't' }), "node $node tries the second address");
	}
	$c->query(1, sprintf q{SELECT mtm.alter_node(2, '%s')}, $c->uri(2));
}

# --- a smart shutdown of the leader, with a client ---

ok($c->wait_online, 'all online');
$c->set_leader(1);
my $client = $c->session(1);
$client->query('INSERT INTO t VALUES (1)');
my $stop = fork // die $!;
if ($stop == 0)
{
	# not the parent's cluster
	exec $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", 'sandbox', 'stop', $c->{dir}, 1, '--mode', 'smart', '--timeout', $TIMEOUT, '--quiet';
}
my $began = time;
ok(poll_until(sub { http_status($c->http_port(1), '/read-write') == 404 }), 'new clients are told to go elsewhere');
record_speed(time - $began, '<', 5, 'a smart shutdown turns new clients away, s');
ok(poll_until(sub { $c->query(2, 'SELECT coalesce(leader_id, 0) FROM mtm.status()') =~ /[23]/ }), 'another node leads');
ok(poll_until(sub { $c->query(2, 'SELECT service FROM mtm.nodes() WHERE id = 1') eq 'draining' }), 'and knows why');
is(waitpid($stop, 1), 0, 'the server waits for its client');
$client->query("INSERT INTO t VALUES ($_)") for 2 .. 20;
is($c->query(2, 'SELECT count(*) FROM t'), '20', 'who commits');
$client->close;
$began = time;
waitpid $stop, 0;
is($?, 0, 'the last client has gone: the server ends, without waiting for links');
record_speed(time - $began, '<', 20, 'and ends after its last client, s');
$c->start(1);
ok($c->wait_online, 'and comes back');

# --- a link that ends only after the checkpointer has saved the statistics ---

my $pid_of = 'SELECT min(pid) FROM pg_stat_activity WHERE';
my $late_link = $c->query(1, "$pid_of query LIKE 'link of node%'") or die "node 1 has no link\n";
my $checkpointer = $c->query(1, "$pid_of backend_type = 'checkpointer'");
my ($postmaster) = $c->pids(1);
my $logged = length $c->log(1);
kill 'STOP', $late_link;
kill 'INT', $postmaster;
# From PostgreSQL 18 on, the checkpointer is the last to exit.
poll_until(sub { !kill 0, $checkpointer }) or timed_out('the checkpointer does not exit') if postgres_version() < 18;
kill 'CONT', $late_link;
poll_until(sub { !-e $c->data_directory(1) . '/postmaster.pid' }) or timed_out('node 1 does not stop');
unlike(substr($c->log(1), $logged), qr/abnormal database system shutdown/, 'a late link does not spoil the shutdown');
$c->start(1);
ok($c->wait_online, 'the node comes back');

# --- only reserved slots are left, and the nodes' role is not a superuser ---

$c->query(1, 'CREATE ROLE linker LOGIN SUPERUSER');
$c->sync;
$c->query(1, sprintf q{SELECT mtm.alter_node(1, '%s')}, $c->uri(1) =~ s/user=\S+/user=linker/r);
$c->query(1, $_) for 'ALTER ROLE linker NOSUPERUSER REPLICATION', 'ALTER SYSTEM SET superuser_reserved_connections = 99';
$c->stop(1);
$c->start(1);
my $linkers = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'linker' AND query LIKE 'link of node %'";
ok(poll_until(sub { ($c->try(1, $linkers))[0] eq '2' }), 'links use the reserved slots');
for my $login ('user=linker', 'user=clerk application_name=multimaster')
{
	(undef, $text) = MtmCluster::run_program(MtmServer::pg_program('psql'), '-Xc', 'SELECT', $c->uri(1) . " $login");
	like($text, qr/remaining connection slots are reserved/, "a client does not: $login");
}
$c->query(1, 'ALTER ROLE linker SUPERUSER');
$c->is_identical('after that');
done_testing;
