# Half of the nodes are lost for good: the others go on as a new cluster with all that
# anybody was told is committed, and a lost one that comes back takes no part in anything.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(pg_program run_as_server);
use POSIX ();
use Test::More;

my $c = MtmCluster->new(nodes => 4, set => [ 'multimaster.heartbeat_recv_timeout=1000', 'multimaster.heartbeat_send_timeout=100' ]);

sub force
{
	my ($node, @options) = @_;
	return $c->command('cluster', 'force-quorum', '-d', $c->uri($node), @options);
}

sub refused
{
	my ($node, $pattern, $name, @options) = @_;
	my ($code, $text) = force($node, @options);
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	is($code, 6, "$name: refused");
	return like($text, $pattern, "$name: and says why");
}

sub state_is
{
	my ($node, $expected, $name) = @_;
	my $found;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	poll_until(sub { $found = ($c->try_anyway($node, 'SELECT status FROM mtm.status()'))[0]; $found eq $expected });
	return is($found, $expected, $name);
}

sub pg_ctl
{
	my ($node, @words) = @_;
	return run_as_server(pg_program('pg_ctl'), '-w', '-s', '-D', "$c->{dir}/node$node", '-l', "$c->{dir}/log$node", @words);
}

$c->home->query(1, "SELECT mtm.set_new_databases('local')") if $c->is_standard;
$c->query(1, 'CREATE DATABASE crm');
$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY, node int)');
$c->query($_, "INSERT INTO t (node) SELECT $_ FROM generate_series(1, 1000)") for $c->nodes;
$c->sync;
refused(1, qr/this node is online, not isolated/, 'a cluster with its majority', '--yes', $_) for qw(--force --assume-down);
my $before = $c->query(1, 'SELECT cluster_id FROM mtm.status()');

# --- node 2 lacks what 1, 3 and 4 have acknowledged ---

$c->kill(2);
$c->query(1, "INSERT INTO t (node) VALUES (-1)");
$c->kill(3, 'STOP');
$c->kill(4);
state_is(1, 'isolated', "node 1 has no majority");
pg_ctl(2, 'start');
state_is(2, 'isolated', "nor has node 2");
refused(1, qr/member 3 might still be running.*--assume-down/s, 'a server that hangs', '--yes');

# That server holds a call up
{
	local $ENV{PGOPTIONS} = '-c multimaster.allow_stale_reads=on';
	my ($first, $second) = map { $c->home->session(1) } 1, 2;
	$first->send('SELECT mtm.force_quorum()');
	$c->wait_until_waits($first, "pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory')");
	like(($c->home->try(1, 'SELECT mtm.log_end()'))[1], qr/mtm.force_quorum\(\) is running on this node/, 'a call on another survivor gets no further');
	$second->send('SELECT mtm.force_quorum()');
	$c->wait_until_waits($second, "wait_event = 'advisory'");
	$c->query(1, "SELECT pg_cancel_backend($_->{backend})") for $second, $first;
	is($second->received_state, '57014', 'one on this node waits');
	$first->received_state;
}
$c->kill(3);
refused(1, qr/3 +gone .*4 +gone .*will be removed permanently: 3, 4.*run the command again with --yes/s, 'without an answer');
refused(2, qr/node 1 has a longer log.*Call the function on node 1/, 'the one with less', '--yes');

my ($code, $text) = force(1, '--yes');
is($code, 0, 'the two that are left go on') or diag($text);
unlike($text, qr/could not join the new cluster/, 'both');
like($text, qr/not replicated on this node: "crm"/, 'other databases are named');
my $after = $c->query(1, 'SELECT cluster_id FROM mtm.status()');
isnt($after, $before, 'as another cluster');
state_is($_, 'online', "node $_ is online") for 1, 2;
$c->query($_, "INSERT INTO t (node) VALUES ($_)") for 1, 2;
$c->sync(1, 2);
is($c->query($_, "SELECT string_agg(id || ' ' || kind, ', ' ORDER BY id) FROM mtm.nodes()"), '1 node, 2 node', "node $_ knows both") for 1, 2;
is($c->query($_, 'SELECT count(*), min(node) FROM t'), '4003|-1', "node $_ has all rows") for 1, 2;

# --- the lost ones come back ---

pg_ctl($_, 'start') for 3, 4;
state_is($_, 'disabled', "node $_ takes no part") for 3, 4;
like(($c->try_anyway($_, 'SELECT status_text FROM mtm.status()'))[0], qr/goes on without this node/, "node $_ says why") for 3, 4;
pg_ctl(3, '-m', 'fast', 'restart');
state_is(3, 'disabled', 'and not after a restart');

($code, $text) = $c->command('node', 'rebuild', '--dir', "$c->{dir}/node3", '--from', $c->uri(1), '--yes');
is($code, 0, 'one is rebuilt') or diag($text);
is($c->query(3, 'SELECT count(*), mtm.my_node_id() FROM t'), '4003|3', 'and is node 3 of the new cluster');

# --- the server crashed when the new log was there, and not yet in its place ---

my $dir = "$c->{dir}/node1/pg_multimaster";
my ($members) = do { open my $f, '<', "$dir/node" or die $!; local $/; <$f> } =~ /^members = (\w+)$/m;
pg_ctl(1, '-m', 'immediate', 'stop');
rename "$dir/log", "$dir/log.next" or die $!;
open my $f, '>', "$dir/renewal" or die $!;
print $f "version = 1\ncluster = $after\nformer = $before\nfollow = 0\nbase_index = 0\nbase_term = 0\nmembers = $members\n";
close $f;
pg_ctl(1, 'start');
state_is(1, 'online', 'it goes on from there');
ok(!-e "$dir/renewal" && !-e "$dir/log.next", 'once');
$c->query(1, 'INSERT INTO t (node) VALUES (1)');
$c->sync(1, 2, 3);
is($c->query(3, 'SELECT count(*) FROM t'), 4004, 'and writes');

# --- a survivor dies before it has joined the new cluster ---

($code, $text) = $c->command('node', 'rebuild', '--dir', "$c->{dir}/node4", '--from', $c->uri(1), '--yes');
is($code, 0, 'the other one is rebuilt') or diag($text);
$c->sync;
$c->compare_nodes;
$c->set_leader(1);	# so that no survivor has a longer log

# Node 2 cannot join until it has applied this row
$c->pause_appliers(2);
$c->query(1, 'INSERT INTO t (node) VALUES (1)');
$c->kill($_) for 3, 4;
state_is($_, 'isolated', "node $_ has lost the majority again") for 1, 2;
my $killer = open(my $killed, '-|') // die "fork: $!";
if ($killer == 0)
{
	my $joins = q{SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT mtm.node_follow%'};
	$c->kill(2) if poll_until(sub { ($c->try_anyway(2, $joins))[0] });
	POSIX::_exit(0);
}
($code, $text) = force(1, '--yes');
close $killed;
is($code, 0, 'the quorum is forced all the same') or diag($text);
like($text, qr/node 2 could not join the new cluster.*mtm\.drop_node\(2\)/s, 'with a warning and a remedy');
$c->home->query(1, 'SELECT mtm.drop_node(id) FROM mtm.nodes() WHERE id = 2');
$c->query(1, 'INSERT INTO t (node) VALUES (1)');
is($c->query(1, 'SELECT count(*) FROM t'), 4006, 'node 1 has all rows, and writes');

done_testing();
