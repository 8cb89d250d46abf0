# Writers are throttled for the nodes that a majority needs, and those nodes are
# never disabled for their backlog.  tests/unit/test_flow.c checks the rates.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use JSON::PP;
use MtmCluster;
use MtmHttp;
use MtmOverload;
use Test::More;

my $c = MtmCluster->new(override => ['read_consistency=local'], http => 1, set => [ 'multimaster.max_log_size=64MB', 'multimaster.log_keep_size=16MB',
	'multimaster.writeset_compression=off', 'multimaster.heartbeat_recv_timeout=5s', 'multimaster.apply_error_timeout=10min',
	'multimaster.max_online_lag=-1' ]);
$c->query(1, 'CREATE TABLE bulk (id int PRIMARY KEY, body text); ALTER TABLE bulk ALTER body SET STORAGE EXTERNAL');
$c->query(1, 'CREATE TABLE own (id int PRIMARY KEY, v int); INSERT INTO own VALUES (1, 0), (2, 0)');
create_slow_table($c);
$c->set_leader(2);

sub becomes
{
	my ($code, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $seen;
	poll_until(sub { ($seen = $code->()) =~ $expected });
	return like($seen, $expected, $name);
}

sub shows
{
	my ($column, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return becomes(sub { throttle_column($c, 1, $column) }, qr/^$expected$/, $name);
}

sub configure
{
	my ($name, $value, @nodes) = @_;
	for my $node (@nodes)
	{
		$c->query($node, $_) for "ALTER SYSTEM SET multimaster.$name = '$value'", 'SELECT pg_reload_conf()';
	}
	return;
}

sub items { my ($node) = @_; return $c->query($node, 'SELECT count(*) FROM item'); }
sub page { my ($node, $path) = @_; return http_get($c->http_port($node), $path)->{body}; }

my $megabytes = 0;

sub insert_megabytes
{
	my ($n) = @_;
	$megabytes += $n;
	return "INSERT INTO bulk SELECT g, repeat('x', 1 << 20) FROM generate_series($megabytes - $n + 1, $megabytes) g";
}

# --- by time; the writer is a follower ---

set_apply_cost($c, 0.2, 3);
my $stop = start_writers($c, 1, clients => 6, rate => 150);
ok(poll_until(sub { items(1) - items(3) > 150 }), 'one slow node of three is left 30 s of work behind');
shows('throttled_by', '', 'and nobody is throttled');

set_apply_cost($c, 0.05, 2);
shows('throttled_by', 2, 'with two slow nodes, the faster one sets the pace');
becomes(sub { ($c->mtm('status'))[1] }, qr/Node 2 cannot keep up.*Writes on node 1 are throttled because node 2/s, 'mtm status');
becomes(sub { decode_json(($c->mtm('status', '--json'))[1])->{nodes}[0]{throttled_by} // '' }, qr/^2$/, '... with --json');
becomes(sub { $c->query(3, 'SELECT status_text FROM mtm.status()') }, qr/node 1 are throttled because node 2/, 'other nodes know it');
becomes(sub { page(1, '/metrics') }, qr/^mtm_throttled\S+\ 1$ .* ^mtm_peer_throttling\S+peer="2"\}\ 1$/msx, 'metrics');
becomes(sub { page(2, '/cluster') }, qr/throttled to the pace of: node 2/, 'summary of the status page');
like($c->log(1), qr/writes on this node are throttled because node \d/, 'server log');
my $applied = items(2);
ok(poll_until(sub { items(2) > $applied + 80 }), 'the load goes on');
cmp_ok(0.05 * (items(1) - items(2)), '<', 5, 'and leaves that node less work than max_apply_lag');

my $acknowledged = $stop->();
set_apply_cost($c, 0, 2, 3);
$c->everywhere_is('SELECT count(*) FROM item', scalar keys %$acknowledged, 'all nodes have the acknowledged rows');
shows('throttled_by', '', 'throttling ends');

# --- by bytes: no other applier runs ---

configure('max_apply_lag', -1, $c->nodes);
configure('max_log_size', '96MB', $c->nodes);
my %applier = map { $_ => $c->worker_pid($_, 'applier') } $c->nodes;
my $large = $c->relaxed_session(1, setup => ['SET multimaster.large_transaction_wait = 0']);

# Node 1's applier is to meet a lock of a throttled session later
my $victim = $c->relaxed_session(1);
$victim->query($_) for 'BEGIN', 'UPDATE own SET v = 100 WHERE id = 2';
kill 'STOP', $applier{1};
$c->query(2, 'UPDATE own SET v = 1 WHERE id = 2');
kill 'STOP', @applier{ 2, 3 };

$large->send(insert_megabytes(110));
shows('stopped AND waiting = 1', 't', 'a transaction larger than max_log_size is stopped on its way');
$victim->send('COMMIT');
shows('waiting', 2, 'so is a small one');
kill 'CONT', $applier{1};
is($victim->received_state, '40001', 'a throttled session gives way to the applier');

my $s = $c->relaxed_session(1);
my $pid = $s->query('SELECT pg_backend_pid()');
my $update = 'UPDATE own SET v = 100 WHERE id = 1';
$s->query("SET statement_timeout = '500ms'");
$s->send($update);
ok(poll_until(sub { $c->query(1, "SELECT now() - wait_start > '1s' FROM mtm.waits WHERE pid = $pid") eq 't' }),
	'the session waits beyond statement_timeout');
$c->query(1, "SELECT pg_cancel_backend($pid)");
is($s->received_state, '57014', 'until it is cancelled');
$s->send($update);
shows('waiting', 2, 'or');
$c->query(1, "SELECT pg_terminate_backend($pid)");
shows('waiting', 1, '... terminated');

# --- beyond the limit in spite of flow control ---

configure('max_log_size', '64MB', $c->nodes);
for my $node (2, 3)
{
	becomes(sub { $c->query($node, "SELECT bytes_left > 64 << 20 FROM mtm.catchup WHERE id = $node") }, qr/t/,
		"node $node has more to apply than max_log_size");
}
ok(!happens_within(3, sub { grep { $c->status_of($_) eq 'disabled' } $c->nodes }), 'but the majority is not given up');

$c->kill(3);
shows('throttled_by', 2, 'with one node down, the other sets the pace');
kill 'CONT', $applier{2};
is($large->received_state, '', 'the large transaction commits once that applier runs');
$c->sync(1, 2);
for my $node (1, 2)
{
	is($c->query($node, 'SELECT sum(octet_length(body)) >> 20 FROM bulk'), $megabytes, "node $node has all of it");
	is($c->query($node, 'SELECT array_agg(v ORDER BY id) FROM own'), '{0,1}', '... and nothing of the sessions that failed');
	is($c->status_of($node), 'online', '... and is online');
}

done_testing;
