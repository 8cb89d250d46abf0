# Canceling through the generated proxies.  A client address stays on one node through a drain,
# a crash and a reload, and the cancel script finds a session on whichever node it is.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use IO::Socket::INET;
use IO::Socket::UNIX;
use List::Util qw(uniq);
use MtmCluster;
use MtmServer qw(free_ports pg_program short_tempdir);
use Test::More;
use Time::HiRes qw(sleep time);

$ENV{PATH} .= ':/usr/sbin';

my $c = MtmCluster->new(proxy => 1, balance => 'connection', set => ['multimaster.heartbeat_recv_timeout=10s']);
my $dir = short_tempdir();
my ($pgbouncer) = $c->proxy_uri('any') =~ /port=(\d+)/;
my ($spreading, $writer) = ($pgbouncer - 3, $pgbouncer - 2);

# A second HAProxy, with the default configuration
my $any = free_ports(3);
my @config = ('proxy', 'config', 'haproxy', '--listen', '127.0.0.1', '--haproxy-port', $any, '--admin-socket', "$dir/admin");
open my $file, '>', "$dir/cfg" or die $!;
my $unwanted = $> == 0 ? 'log|option tcplog' : 'log|option tcplog|chroot|user|group';
print $file +($c->mtm(@config))[1] =~ s/^ *(?:$unwanted)\b.*\n//mgr;
close $file;
my $haproxy = fork // die "fork: $!";
if ($haproxy == 0)
{
	open STDOUT, '>', "$dir/log";
	open STDERR, '>&', \*STDOUT;
	exec 'haproxy', '-W', '-f', "$dir/cfg" or exit 127;
}
END { local $?; waitpid $haproxy, 0 if $haproxy && kill 'TERM', $haproxy; }

sub haproxy
{
	my ($command) = @_;
	my $socket = IO::Socket::UNIX->new(Peer => "$dir/admin") or return '';
	print $socket "$command\n";
	return join '', <$socket>;
}

# libpq can neither choose its source address nor send a cancel request with a wrong key.
sub open_socket
{
	my ($port, $client) = @_;
	return IO::Socket::INET->new(PeerAddr => "127.0.0.1:$port", LocalAddr => '127.0.0.' . ($client // 1)) // die "port $port: $!";
}

# Returns the value of a query, or its SQLSTATE
sub receive
{
	my ($session) = @_;
	my $result;
	while (read $session->{socket}, my $header, 5)
	{
		my ($type, $length) = unpack 'aN', $header;
		read $session->{socket}, my $body, $length - 4;
		return $result if $type eq 'Z';
		$session->{key} = $body if $type eq 'K';
		$result = substr $body, 6 if $type eq 'D';
		($result) = $body =~ /\0C(\w+)/ if $type eq 'E';
	}
	die 'the connection was closed';
}

sub start { my ($session, $sql) = @_; print { $session->{socket} } pack('aNZ*', 'Q', length($sql) + 5, $sql); return $session; }
sub query { return receive(start(@_)); }

sub session
{
	my $session = { socket => open_socket(@_), route => [@_] };
	my $startup = pack 'N(Z*)*', 3 << 16, user => 'postgres', database => 'mydb', '';
	print { $session->{socket} } pack('N', length($startup) + 4), $startup;
	receive($session);
	query($session, 'BEGIN');
	@$session{qw(node pid)} = split ' ', query($session, "SELECT mtm.my_node_id() || ' ' || pg_backend_pid()");
	return $session;
}

sub is_sleeping
{
	my ($session) = @_;
	return $c->query($session->{node}, "SELECT wait_event FROM pg_stat_activity WHERE pid = $session->{pid}") eq 'PgSleep';
}

sub sleeper
{
	my $session = start(session(@_), 'SELECT pg_sleep(3600)');
	poll_until(sub { is_sleeping($session) }) or die 'the statement did not start';
	return $session;
}

sub send_cancel
{
	my ($session, $key, $length) = @_;
	my $socket = open_socket(@{ $session->{route} });
	print $socket pack('NN', $length // 16, 80877102) . $key;
	read $socket, my $nothing, 1;
	return;
}

sub cancel { my ($session) = @_; send_cancel($session, $session->{key}); return receive($session); }
sub nodes_of { return join '', uniq sort map { $_->{node} } @_; }

# The node of each of 24 client addresses, as a string of digits
sub placement { my ($port) = @_; return join '', map { session($port // $any, $_)->{node} } 1 .. 24; }
sub proxy_works { my @options = @_; return poll_until(sub { ($c->mtm('proxy', 'check', @options))[0] == 0 }); }

ok(proxy_works() && proxy_works('--haproxy', "$dir/admin"), 'the proxies work');
my $started = time;

# --- the cancel script, with connections on all nodes ---

for ([ HAProxy => $spreading ], [ PgBouncer => $pgbouncer ])
{
	my ($name, $port) = @$_;
	my @sessions = map { sleeper($port) } 1 .. 6;
	is(nodes_of(@sessions), '123', "$name: the sessions are on all nodes");
	my $bystander = pop @sessions;
	send_cancel($bystander, $bystander->{key} ^ "\0\0\0\0\0\0\0\1");
	is(cancel($_), '57014', "$name: a statement on node $_->{node} is canceled") for @sessions;
	ok(is_sleeping($bystander), "$name: but not by other requests, even with its process ID");
	cancel($bystander);
}

my $session = sleeper($writer);
send_cancel($session, $session->{key}, $_) for 0, 8, 2**31;
ok(is_sleeping($session), 'requests with an impossible length are dropped');
my $next = 1 + $session->{node} % 3;
$c->set_leader($next);
ok(poll_until(sub { (eval { session($writer)->{node} } // 0) == $next }), 'the writer has moved');
is(cancel($session), '57014', 'a statement on the former writer is canceled');

# --- the default: one node for each client address ---

my $placed = placement();
is(join('', uniq sort split //, $placed), '123', 'the clients are spread over all nodes');
is(placement($any + 2), $placed, 'in the same way on the port for readers');
for my $client (map { 1 + index $placed, $_ } $c->nodes)
{
	is(cancel(sleeper($any, $client)), '57014', "client $client: a cancel request");
	$session = sleeper($any, $client);
	query(session($any, $client), "SELECT pg_cancel_backend($session->{pid})");
	is(receive($session), '57014', "client $client: pg_cancel_backend()");
}
undef $session;

$c->query(1, join ';', map { "CREATE TABLE t$_ AS SELECT $_ AS n" } 1 .. 3);
$c->sync;
my ($code, $text) = MtmCluster::run_program(pg_program('pg_dump'), '-Fd', '-j3', '-f', "$dir/dump", $c->uri(1) . " port=$any");
is($code, 0, 'pg_dump --jobs') or diag($text);

# After a drain, the clients that had moved must move again if their new node crashes.
for ([ 'is drained', 1, sub { $c->query(1, "SELECT mtm.set_service('draining')") }, sub { $c->query(1, "SELECT mtm.set_service('active')") } ],
	[ 'crashes', 2, sub { $c->kill(2) }, sub { $c->start(2) } ])
{
	my ($event, $node, $leave, $return) = @$_;
	$c->set_leader(3);
	$leave->();
	ok(poll_until(sub { haproxy('show stat') !~ /^\w+,node$node,(?:[^,]*,){15}UP/m }), "node $node $event");
	my $expected = $placed =~ s/$node/[^$node]/gr;
	like($placed = placement(), qr/^$expected$/, 'its clients move, and only those');
	$return->();
	ok(proxy_works('--haproxy', "$dir/admin"), 'it is back');
	is(placement(), $placed, 'and the clients stay where their other connections are');
}

# HAProxy hands over no tables during its first ten seconds.
sleep 0.1 while time < $started + 11;
my ($former) = haproxy('show info') =~ /^Pid: (\d+)/m;
kill 'USR2', $haproxy;
ok(poll_until(sub { haproxy('show info') =~ /^Pid: (?!$former$)/m }), 'HAProxy is reloaded');
is(placement(), $placed, 'the clients stay');

# --- the files ---

$c->mtm(@config, '--balance', 'connection', '--write', "$dir/old.cfg");
like(join(' ', $c->mtm(@config, '--diff', "$dir/old.cfg")), qr/^0 .*--balance client/s, 'a file keeps its balancing, with a warning');
is(($c->mtm(@config, '--balance', 'client', '--diff', "$dir/old.cfg"))[0], 8, 'unless --balance is given');
like(($c->mtm(@config, '--cancel-script', "$dir/old.cfg"))[1], qr/does not end in "\.lua"/, 'the script cannot replace a configuration');
push @config, '--cancel-script', "$dir/a b.lua";
is(($c->mtm(@config, $_, "$dir/new.cfg"))[0], 0, "$_ with a script") for '--write', '--diff';
truncate "$dir/a b.lua", 10;
is(($c->mtm(@config, '--diff', "$dir/new.cfg"))[0], 8, '--diff compares the script too');
is(($c->mtm(@config, '--write', "$dir/new.cfg"))[0], 6, 'a script that mtm did not write is not replaced');

done_testing;
