# Who reads the connections of peers: the consensus worker itself where they are
# plain, the backend that can decrypt them where they are not.  Neither is left
# behind when one of the two ends.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use IO::Select;
use IO::Socket::INET;
use MtmCluster;
use MtmServer qw(pg_program);
use Test::More;
use Time::HiRes qw(sleep);

my $c = MtmCluster->new(nodes => 3);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v text)');
$c->sync;
my $next = 0;

# Also where the node is not online for a moment
sub ask
{
	my ($node, $sql) = @_;
	my ($rows, $error) = $c->try_anyway($node, $sql);
	return $error eq '' ? $rows : $error;
}

sub links
{
	my ($node) = @_;
	return ask($node, q{SELECT string_agg(DISTINCT wait_event_type || ' ' || ssl, ', ') || ' ' || count(*)
		FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) WHERE query LIKE 'link of node %'});
}

sub all_links_are
{
	my ($expected, $name) = @_;
	for my $node ($c->nodes)
	{
		ok(poll_until(sub { links($node) eq $expected }), "$name: node $node") or diag(links($node));
	}
	return;
}

# Through every pair of nodes, in frames larger than what is read at once
sub commits_everywhere
{
	my ($name) = @_;
	$c->wait_online;
	for my $node ($c->nodes)
	{
		$next++;
		$c->query($node, "INSERT INTO t SELECT $next, string_agg(md5(g::text), '') FROM generate_series(1, 60000) g");
	}
	return $c->everywhere_is('SELECT count(*) || \' \' || sum(length(v)) FROM t', "$next " . $next * 60000 * 32, $name);
}

sub sockets
{
	my ($pid) = @_;
	return scalar grep { (readlink($_) // '') =~ /^socket:/ } glob "/proc/$pid/fd/*";
}

all_links_are('Extension false 2', 'the worker reads plain connections');
commits_everywhere('commits of all nodes');

# --- whoever keeps the worker busy does not make it deaf to the peers ---

{
	my ($script, $f) = ("$c->{dir}/strong.sql");
	my %log = map { $_ => length $c->log($_) } $c->nodes;
	open $f, '>', $script or die $!;
	print $f "SELECT id FROM t WHERE id = 1;\n";
	close $f;
	local $ENV{PGOPTIONS} = '-c multimaster.read_consistency=strong';
	my @readers = map {
		my $pid = fork // die $!;
		if ($pid == 0)
		{
			open STDOUT, '>', '/dev/null';
			exec pg_program('pgbench'), qw(-n -c 16 -M prepared -T 5 -f), $script, $c->uri($_);
		}
		$pid;
	} $c->nodes;
	waitpid $_, 0 for @readers;
	unlike(substr($c->log($_), $log{$_}), qr/node state: isolated/, "strong reads in crowds: node $_ hears the others") for $c->nodes;
}

# --- a backend ends: so does the connection ---

my $worker = $c->worker_pid(1, 'consensus');
my $sockets = sockets($worker);
for my $i (1 .. 5)
{
	my $ended = ask(1, q{SELECT string_agg(pid::text, ' ') FROM pg_stat_activity WHERE query LIKE 'link of node %' AND pg_terminate_backend(pid)});
	ok(poll_until(sub {
		my $pids = ask(1, q{SELECT string_agg(pid::text, ' ') FROM pg_stat_activity WHERE query LIKE 'link of node %'});
		my %now = map { $_ => 1 } split ' ', $pids;
		keys %now == 2 && !grep { $now{$_} } split ' ', $ended }), "links ended $i: new ones come");
}
all_links_are('Extension false 2', 'given to the worker as well');
commits_everywhere('commits after links were ended');
ok(poll_until(sub { sockets($worker) == $sockets }), 'the worker keeps no socket of an ended link')
	or diag(sockets($worker) . " sockets, $sockets before");

# --- timeouts set for everybody are not for links ---

{
	my @timeouts = ('statement_timeout', 'idle_session_timeout', 'idle_in_transaction_session_timeout',
		ask(1, 'SHOW server_version_num') >= 170000 ? 'transaction_timeout' : ());
	my $pids = sub { ask(1, q{SELECT string_agg(pid::text, ' ' ORDER BY pid) FROM pg_stat_activity WHERE query LIKE 'link of node %'}) };
	$c->query(1, "ALTER SYSTEM SET $_ = '2s'") for @timeouts;
	$c->query(1, 'SELECT pg_reload_conf()');
	ok(poll_until(sub { ask(1, 'SHOW statement_timeout') eq '2s' }), 'timeouts of 2 s are set');
	my $before = $pids->();
	ask(1, q{SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE query LIKE 'link of node %'});
	ok(poll_until(sub { my $now = $pids->(); $now =~ /^\d+ \d+$/ && $now ne $before }), 'links that know them');
	my $log = length $c->log(1);
	sleep 3;
	unlike(substr($c->log(1), $log), qr/due to \S+ timeout/, 'no link ends by a timeout');
	$c->query(1, "ALTER SYSTEM RESET $_") for @timeouts;
	$c->query(1, 'SELECT pg_reload_conf()');
	ok(poll_until(sub { ask(1, 'SHOW statement_timeout') eq '0' }), 'and taken back');
}

# --- the worker ends: so do the connections that it read ---

kill 'TERM', $worker;
ok(poll_until(sub { my $now = $c->worker_pid(1, 'consensus') // 0; $now != 0 && $now != $worker }), 'the worker starts again');
all_links_are('Extension false 2', 'and reads anew');
commits_everywhere('commits after the worker ended');

# --- what is no message ends the connection, and nothing else ---

sub read_until
{
	my ($socket, $type) = @_;
	for (;;)
	{
		read($socket, my $header, 5) or return 0;
		my ($got, $length) = unpack 'aN', $header;
		read($socket, my $body, $length - 4) if $length > 4;
		return 1 if $got eq $type;
	}
}

# As node 2 on node 1; true: the server has closed the connection
sub is_closed_after
{
	my ($bytes) = @_;
	my ($host, $port) = $c->uri(1) =~ /host=(\S+) port=(\d+)/ or die $c->uri(1);
	my ($cluster) = ask(1, 'SELECT cluster_id FROM mtm.status()') =~ /([0-9a-f]{4})-([0-9a-f]{12})$/ ? "$1$2" : die;
	my $socket = IO::Socket::INET->new(PeerAddr => $host, PeerPort => $port, Timeout => 10) or die $!;
	my $startup = pack('N', 196608) . "user\0postgres\0database\0mydb\0\0";
	print $socket pack('N', 4 + length $startup), $startup;
	$socket->flush;
	read_until($socket, 'Z') or die 'no session';
	my $call = "CALL mtm.peer_link(2, x'$cluster'::bigint, 0)\0";
	print $socket 'Q', pack('N', 4 + length $call), $call;
	$socket->flush;
	read_until($socket, 'W') or die 'no link';
	print $socket $bytes;
	$socket->flush;
	my $ready = IO::Select->new($socket);
	while ($ready->can_read($TIMEOUT))
	{
		return 1 if !sysread $socket, my $rest, 4096;
	}
	return 0;
}

# the true node 2 must not take its connection back before the message is sent
$c->kill(2, 'STOP');
my $log = length $c->log(1);
ok(is_closed_after('d' . pack('N', 3)), 'a length too short');
ok(is_closed_after('d' . pack('N', 0x7fffffff)), 'a length too long');
ok(is_closed_after('X' . pack('N', 4)), 'the end');
my @malformed = substr($c->log(1), $log) =~ /malformed message from node 2/g;
is(scalar @malformed, 2, 'the log tells');

# An empty frame from node 2 with this version of the format, and a wrong checksum
sub frame { my ($version) = @_; return 'd' . pack('N a2 C x C C x18', 4 + 24, 'MM', $version, 2, 1); }

my $drops = sub { join '; ', substr($c->log(1), $log) =~ /dropped (a .* from node 2)/g };
ok(is_closed_after(join('', map { frame($_) } 200, 200, 1) . 'X' . pack('N', 4)), 'frames that cannot be decoded');
poll_until(sub { $drops->() =~ /malformed/ });
is($drops->(), 'a message of version 200 from node 2; a malformed message from node 2', 'are dropped, and a newer version is reported once');
$c->kill(2, 'CONT');
all_links_are('Extension false 2', 'the true ones come back');
commits_everywhere('commits after strange messages');

# --- encrypted: the backend reads ---

for my $node ($c->nodes)
{
	my $data = $c->data_directory($node);
	system("openssl req -new -x509 -days 2 -nodes -subj /CN=localhost -keyout $data/server.key -out $data/server.crt >/dev/null 2>&1") == 0
		or die 'openssl failed';
	my (undef, undef, undef, undef, $uid, $gid) = stat $data;
	chmod 0600, "$data/server.key";
	chown $uid, $gid, "$data/server.key", "$data/server.crt";
	$c->query($node, 'ALTER SYSTEM SET ssl = on');
	$c->query($node, 'SELECT pg_reload_conf()');
}
ok(poll_until(sub { !grep { $c->query($_, 'SHOW ssl') ne 'on' } $c->nodes }), 'TLS is on');
ask($_, q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE 'link of node %'}) for $c->nodes;
all_links_are('Client true 2', 'an encrypted connection is read by its backend');
commits_everywhere('commits over TLS');

# --- whoever needs an answer of all processes gets it while a peer is silent ---

$c->query(1, 'CREATE DATABASE scratch');
$c->kill(2, 'STOP');
{
	local $ENV{PGOPTIONS} = "-c statement_timeout=${TIMEOUT}s";
	is(($c->try(1, 'DROP DATABASE scratch'))[1], '', 'a node hangs, and on another one a database is dropped');
}
$c->kill(2, 'CONT');
$c->wait_online;

# --- a second attempt of libpq, on a socket of its own: not encrypted after all ---

for my $node ($c->nodes)
{
	my $file = $c->data_directory($node) . '/pg_hba.conf';
	open my $f, '<', $file or die "$file: $!";
	my $rules = do { local $/; <$f> };
	close $f;
	open $f, '>', $file or die "$file: $!";
	print $f "hostssl all all all reject\n", $rules;
	close $f;
	$c->query($node, 'SELECT pg_reload_conf()');
}
my @workers = map { $c->worker_pid($_, 'consensus') } $c->nodes;
ask($_, q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE 'link of node %'}) for $c->nodes;
all_links_are('Extension false 2', 'refused with TLS, connected without');
commits_everywhere('commits after that');
is_deeply([ map { $c->worker_pid($_, 'consensus') } $c->nodes ], \@workers, 'no worker has ended');

$c->is_identical('after all');
done_testing;
