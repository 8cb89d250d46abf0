# The HTTP endpoint: health paths, information, metrics; settings; and clients
# that behave badly.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use IO::Socket::INET;
use JSON::PP;
use Test::More;
use Time::HiRes qw(sleep time);

use MtmCluster;
use MtmHttp;
use MtmServer qw(as_server_user free_ports pg_program run_as_server short_tempdir);

my $c = MtmCluster->new(nodes => 3, http => 1);
my %port = map { $_ => $c->http_port($_) } $c->nodes;

sub writers { return grep { http_status($port{$_}, '/writer') == 200 } $c->nodes; }

sub codes { my ($path) = @_; return join ' ', map { http_status($port{$_}, $path) } $c->nodes; }

# Becomes so, soon
sub becomes
{
	my ($path, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $got = '';
	poll_until(sub { ($got = codes($path)) eq $expected });
	return is($got, $expected, $name);
}

# --- all well ------------------------------------------------------------

becomes('/read-write', '200 200 200', 'every node takes writes');
ok(poll_until(sub { writers() == 1 }), 'one node is the writer');
my $writer;

# A lease lasts half a second: when a processor is elsewhere as long, nobody is the writer for a moment
for my $path (qw(/ /primary /master /leader))
{
	ok(poll_until(sub {
		my ($now) = writers();
		$writer = $now // return;
		return http_status($port{$writer}, $path) == 200;
	}), "Patroni's names: the writer answers 200 to $path");
}
becomes($_, '200 200 200', $_)
	for qw(/read-only /read-only-sync /health /liveness /readiness /status /cluster /history /metrics /patroni),
	'/read-only?lag=16MB', '/read-only?lag=1', '/readiness?lag=10s&mode=apply', '/readiness?mode=write';
is(http_raw($port{1}, "GET $_ HTTP/1.1\r\nHost: x\r\n\r\n")->{status}, 200, "the absolute form: $_")
	for qw(http://x/health HTTP://x:8008/read-only?lag=16MB http://x http://[::1]:80/metrics);
is(http_raw($port{1}, "GET http://x/nonsense HTTP/1.1\r\nHost: x\r\n\r\n")->{status}, 400, 'the absolute form: a path that is not there');
is(codes($_), '503 503 503', "$_ has no meaning here") for qw(/replica /standby-leader /synchronous);
is(codes($_), '400 400 400', "$_ is refused")
	for qw(/nonsense /read-only?lag=many /read-only?lag=-1 /read-only?lag=1parsec /readiness?mode=odd);

# --- methods -------------------------------------------------------------

for my $method (qw(GET HEAD OPTIONS))
{
	is(http_status($port{1}, '/read-write', method => $method), 200, "$method");
}
is(http_get($port{1}, '/read-write', method => 'OPTIONS')->{body}, '', 'OPTIONS has no body');
for my $method (qw(POST PUT DELETE PATCH TRACE CONNECT))
{
	my $r = http_get($port{1}, '/read-write', method => $method);
	is($r->{status}, 405, "$method is refused");
	is($r->{header}{allow}, 'GET, HEAD, OPTIONS', "$method: what is allowed");
}
is(http_raw($port{1}, "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 100000000000\r\n\r\nx")->{status}, 413,
	'a body is refused');

# --- information ---------------------------------------------------------

my $status = decode_json(http_get($port{2}, '/status')->{body});
is($status->{node}, 2, 'status: the node');
is($status->{state}, 'online', 'status: its state');
my $cluster;

# nobody is the writer in the first moment of a leader; what others are a node hears from them
ok(poll_until(sub {
		$cluster = decode_json(http_get($port{2}, '/cluster')->{body});
		return 1 == grep({ $_->{writer} } @{ $cluster->{members} }) && 3 == grep { $_->{state} eq 'online' } @{ $cluster->{members} };
	}), 'cluster: one writer, all online');
is(scalar(@{ $cluster->{members} }), 3, 'cluster: all members');
is($cluster->{members}[0]{port}, $c->query(1, 'SHOW port'), 'cluster: the port');
unlike(http_get($port{2}, '/cluster')->{body}, qr/user|dbname|password/, 'cluster: no connection string');

$c->query($_, "CREATE TABLE t$_ (i int PRIMARY KEY)") for 1;
$c->sync;
$c->query(2, "INSERT INTO t1 VALUES ($_)") for 1 .. 5;
my ($samples, $error);
my $count;
poll_until(sub {
	($samples, $error) = parse_metrics(http_get($port{2}, '/metrics')->{body});
	($count) = map { $samples->{$_} } grep { /^mtm_commit_latency_seconds_count.*phase="total"/ } keys %$samples;
	return $error ne '' || ($count // 0) >= 5 && grep { /^mtm_commits_total\{.*node="2",outcome="committed"/ && $samples->{$_} >= 5 } keys %$samples;
});
is($error, '', 'metrics: the format is right');
like(http_get($port{2}, '/metrics')->{header}{'content-type'}, qr{^text/plain; version=0\.0\.4}, 'metrics: content type');
my %by_name = map { /^(\w+)\{/; ($1 => 1) } keys %$samples;
ok($by_name{$_}, "metrics: $_")
	for qw(pg_up mtm_node_state mtm_quorum mtm_generation mtm_members mtm_members_online mtm_peer_up
	mtm_peer_heartbeat_age_seconds mtm_apply_lag_bytes mtm_apply_lag_seconds mtm_apply_queue
	mtm_commit_latency_seconds_bucket mtm_commits_total mtm_certification_aborts_total mtm_conflicts_total
	mtm_recovery_remaining_bytes mtm_writer);
cmp_ok($count, '>=', 5, 'metrics: commits have a latency');
# the reader of the format does find fault
isnt((parse_metrics($_))[1], '', 'a bad metric is found')
	for "x{} 1\n", "# HELP a b\n# TYPE a gauge\na{x=\"1\"} 1\na{x=\"1\"} 2\n", "# HELP a b\n# TYPE a counter\na{x=\"1\"} 1\n",
	"# HELP a b\n# TYPE a gauge\na{x=\"1} 1\n", "# HELP a b\n# TYPE a gauge\na{x=\"1\"} one\n", "a{x=\"1\"} 1\n",
	"# HELP a b\n# TYPE a gauge\na{x=\"1\"} 1";

# --- the page ------------------------------------------------------------

{
	my $r = http_get($port{3}, '/', accept => 'text/html,*/*');
	is($r->{status}, 200, 'page');
	like($r->{header}{'content-type'}, qr{^text/html}, 'page: HTML');
	like($r->{header}{'content-security-policy'}, qr/^default-src 'none'; style-src 'self'; script-src 'self'/, 'page: policy');
	is(scalar(() = $r->{body} =~ /<svg viewBox="0 0 1000 /g), 5, 'page: lanes and four plots');
	unlike($r->{body}, qr{(?:src|href)="(?!/)|style=|<script>|\bon\w+="}, 'page: nothing from elsewhere, nothing inline');
	ok(poll_until(sub { http_get($port{3}, '/', accept => 'text/html')->{body} =~ /All 3 nodes are online/ }), 'page: a sentence');
	like(http_get($port{3}, '/page.css')->{header}{'content-type'}, qr{^text/css}, 'page: style');
	like(http_get($port{3}, '/page.js')->{header}{'content-type'}, qr{^text/javascript}, 'page: script');
}

# --- service -------------------------------------------------------------

$c->query($writer, "SELECT mtm.set_service('draining')");
is(http_status($port{$writer}, $_), 404, "draining: $_") for qw(/read-write /read-only /readiness);
isnt(http_status($port{$writer}, '/writer'), 200, 'a draining node is not the writer');
ok(poll_until(sub { my @w = writers(); @w == 1 && $w[0] != $writer }), 'the writer moves');
$c->query($writer, "SELECT mtm.set_service('out')");
is(http_status($port{$writer}, $_), 503, "out: $_") for qw(/read-write /read-only /writer);
is(http_status($port{$writer}, '/health'), 200, 'out: it still runs');
$c->query($writer, "SELECT mtm.set_service('active')");
becomes('/read-write', '200 200 200', 'active again');

# --- settings ------------------------------------------------------------

my $old = $port{3};
my $new = free_ports(1);
{
	my $taken = IO::Socket::INET->new(LocalAddr => '127.0.0.1', LocalPort => $new, Listen => 5, ReuseAddr => 1) or die $!;
	$c->query(3, "ALTER SYSTEM SET multimaster.http_port = $new");
	$c->query(3, 'SELECT pg_reload_conf()');
	ok(poll_until(sub { $c->log(3) =~ /the HTTP endpoint cannot listen on 127\.0\.0\.1:$new\n.*DETAIL:.*\n.*HINT: / }),
		'a port in use is logged, with a hint');
	ok(http_get($old, '/health')->{refused}, 'the old port is closed');
	close $taken;
}
ok(poll_until(sub { http_status($new, '/read-write') == 200 }), 'and taken as soon as it is free');
$port{3} = $new;
$c->query(3, 'ALTER SYSTEM SET multimaster.http_port = 0');
$c->query(3, 'SELECT pg_reload_conf()');
ok(poll_until(sub { http_get($new, '/health')->{refused} }), 'port 0: no endpoint');
$c->query(3, "ALTER SYSTEM SET multimaster.http_port = $new");
$c->query(3, 'SELECT pg_reload_conf()');
ok(poll_until(sub { http_status($new, '/read-write') == 200 }), 'and back');

# its own process ends: it comes back, and nothing else ends with it
my $started = $c->query(3, 'SELECT pg_postmaster_start_time()');
my $backend = $c->session(3);
$backend->query('SELECT 1');
my $pid = $c->worker_pid(3, 'http');
kill 'TERM', $pid;
ok(poll_until(sub { !-e "/proc/$pid" }), 'the worker ends when told to');
ok(poll_until(sub { http_status($new, '/read-write') == 200 }), 'and is started anew');
is($backend->query('SELECT 2'), '2', 'nobody else noticed');
$backend->close;

# --- a physical standby of a node -----------------------------------------

{
	my $dir = short_tempdir();
	my ($sql, $http) = (free_ports(1), free_ports(1));
	chown((getpwnam 'postgres')[ 2, 3 ], $dir) if $> == 0;
	run_as_server(pg_program('pg_basebackup'), '-R', '-c', 'fast', '-D', "$dir/d", '-d', $c->uri(1));
	open my $f, '>>', "$dir/d/postgresql.conf" or die $!;
	print $f "port = $sql\nunix_socket_directories = '$dir'\nmultimaster.http_port = $http\n";
	close $f;
	my @ctl = as_server_user(pg_program('pg_ctl'), '-D', "$dir/d", '-l', "$dir/log", '-s', '-w');
	system(@ctl, 'start') == 0 or die "the standby did not start";
	ok(poll_until(sub { http_status($http, '/replica') == 200 }), 'standby: /replica');
	is(http_status($http, $_), 200, "standby: $_")
		for '/replica?lag=16MB&replication_state=streaming', qw(/read-only /readiness /asynchronous /health /liveness /metrics);
	is(http_status($http, $_), 503, "standby: $_") for qw(/ /read-write /writer /read-only-sync);
	is((parse_metrics(http_get($http, '/metrics')->{body}))[1], '', 'standby: metrics');
	like(http_get($http, '/', accept => 'text/html')->{body}, qr/physical standby/, 'standby: page');
	system(@ctl, '-m', 'fast', 'stop') == 0 or die "the standby did not stop";
	ok(http_get($http, '/health')->{refused}, 'standby: nobody answers when it is stopped');
}

# --- bad clients ---------------------------------------------------------

my $alive = sub {
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is(http_status($port{2}, '/read-write'), 200, $name);
};

for my $garbage ("\0\1\2\3\377" x 100, "GET\r\n\r\n", "GET / HTTP/9.9\r\n\r\n", "\r\n" x 1000, 'G' x 100_000,
	"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "GET /%00%zz%2e%2e/ HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET / HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n",
	"GET / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nfffffffffffffffff\r\n")
{
	my $s = http_connect($port{2});
	local $SIG{PIPE} = 'IGNORE';
	syswrite $s, $garbage;
	shutdown $s, 1;
	my $r = http_read($s);
	ok($r->{status} == 0 || $r->{status} >= 400, "garbage gets $r->{status}");
}
$alive->('after garbage');
cmp_ok(http_raw($port{2}, "GET / HTTP/1.1\r\nHost: x\r\n" . join('', map { "X-$_: " . 'a' x 1000 . "\r\n" } 1 .. 100) . "\r\n")->{status},
	'!=', 200, 'headers of 100 kB are refused');
cmp_ok(http_raw($port{2}, 'GET /' . 'a' x 100_000 . " HTTP/1.1\r\nHost: x\r\n\r\n")->{status}, '!=', 200, 'a path of 100 kB is refused');
$alive->('after large headers');

# 500 connections that say nothing, then one that says a little now and then
{
	my @idle = map { http_connect($port{2}) } 1 .. 500;
	is(scalar(grep { defined } @idle), 500, '500 idle connections are accepted');
	for my $i (1 .. 5)
	{
		$alive->("served beside 500 idle connections: $i");
	}
	my ($samples) = parse_metrics(http_get($port{2}, '/metrics')->{body});
	my ($open) = map { $samples->{$_} } grep { /^mtm_http_connections\{/ } keys %$samples;
	cmp_ok($open, '<=', 256, 'no more than the limit stay open');
	@idle = ();

	# a request that comes byte by byte
	my $slow = http_connect($port{2});
	syswrite $slow, "GET / HTTP/1.1\r\n";
	my $began = time;
	local $SIG{PIPE} = 'IGNORE';
	my $closed = poll_until(sub {
		sleep 0.3;
		return 1 unless syswrite $slow, 'X';
		return IO::Select->new($slow)->can_read(0);
	});
	ok($closed, sprintf 'a request that takes too long is cut off (%.0f s)', time - $began);
	$alive->('after slow requests');
}

# --- a node without majority ---------------------------------------------

$c->kill($_) for 2, 3;
ok(poll_until(sub { http_status($port{1}, '/read-write') == 503 }), 'without a majority: 503');
is(http_status($port{1}, $_), 503, "without a majority: $_") for qw(/writer /read-only /readiness);
is(http_status($port{1}, '/health'), 200, 'without a majority: it still runs');
ok(poll_until(sub { decode_json(http_get($port{1}, '/status')->{body})->{state} eq 'isolated' }), 'and says why');
ok(poll_until(sub { http_get($port{1}, '/', accept => 'text/html')->{body} =~ /cannot reach a majority/ }), 'so does the page');
$c->start;
ok($c->wait_online, 'all come back');
becomes('/read-write', '200 200 200', 'and take writes');
ok(poll_until(sub { writers() == 1 }), 'one of them is the writer');
like(http_get($port{1}, '/history')->{body}, qr/"node 2 lost"|"text": "node 2 lost"/, 'the history tells of it');

# --- many requests -------------------------------------------------------

# Not a benchmark: 1000 requests a second or what the machine can, beside commits
{
	my $seconds = 2;
	my $file = "/tmp/mtm-http-bench-$$.sql";
	open my $f, '>', $file or die $!;
	print $f "\\set i random(1, 1000000000)\nINSERT INTO t1 VALUES (:i) ON CONFLICT DO NOTHING;\n";
	close $f;
	my $tps = sub {
		my $out = qx(pgbench -n -T $seconds -c 4 -f $file -d "@{[ $c->uri(1) ]}" 2>&1);
		return $out =~ /tps = ([\d.]+)/ ? $1 : 0;
	};
	my $before = $tps->();
	pipe my $reader, my $writer_end or die $!;
	my $child = fork // die "fork: $!";
	if ($child == 0)
	{
		my ($n, $bad, $start) = (0, 0, time);
		while (time < $start + $seconds)
		{
			my $s = http_connect($port{1}) or do { $bad++; next };
			for (1 .. 50)
			{
				my $ahead = $n / 1000 - (time - $start);
				sleep $ahead if $ahead > 0.005;
				syswrite $s, "HEAD /read-write HTTP/1.1\r\nHost: x\r\n\r\n";
				http_read($s, $TIMEOUT, 1)->{status} == 200 ? $n++ : $bad++;
			}
		}
		syswrite $writer_end, sprintf("%d %d %.1f\n", $n, $bad, $n / (time - $start));
		require POSIX;
		POSIX::_exit(0);
	}
	close $writer_end;
	my $during = $tps->();
	my ($n, $bad, $rate) = split ' ', scalar <$reader>;
	waitpid $child, 0;
	my $after = $tps->();
	unlink $file;
	is($bad, 0, "every request was answered: $n, $rate a second");
	note(sprintf 'commits a second: %.0f before, %.0f during, %.0f after', $before, $during, $after);
	cmp_ok($during, '>', 0, sprintf 'commits go on: %.0f a second before, %.0f during, %.0f after', $before, $during, $after);
}
$c->is_identical('at the end');

done_testing();
