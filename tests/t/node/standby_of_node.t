#!/usr/bin/perl
# A physical standby of a cluster's node: it follows the node's position in the
# log, and is no member, neither as a standby nor after its promotion.  Two
# servers that vote as one member could lose commits.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use MtmSession;

# a machine that stalls for a second must not make an election: there is to be none
# ... and a position has to be exact also where its node's own commits carry no origin
# ... and the snapshot of mtm.wait_for() must not stand in the way of what it waits for
my $c = MtmCluster->new(override => ['read_lease=0'], nodes => 3, set => ['multimaster.heartbeat_recv_timeout=10s', 'wal_level=logical', 'hot_standby_feedback=on']);
my $dir = "$c->{dir}.standby";
my ($port, $copy_port) = (free_ports(1), free_ports(1));
my $there = "host=$dir.mtm port=$port user=postgres dbname=mydb";

# Not through a pipe: the server would keep it open
sub start_server
{
	my ($data, $log) = @_;
	my @command = as_server_user(pg_program('pg_ctl'), '-D', $data, '-l', $log, '-w', '-s', 'start');
	is(system(@command), 0, "server in $data started") or diag(slurp($log));
	return;
}

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, what text)');
$c->query(1, "INSERT INTO t SELECT i, 'row' FROM generate_series(1, 100) i");
$c->sync;

# --- created by the node's number, through another node ------------------

mtm_is('a synchronous standby of a node', 2, qr/wait for a majority/, 'standby', 'create', '--from', 2,
	'-d', $c->uri(1), '--dir', $dir, '--port', $port, '--sync');
my $said = mtm_ok('a standby of node 2', 'standby', 'create', '--from', 2, '-d', $c->uri(1), '--dir', $dir,
	'--port', $port, '--slot');
$c->everywhere_is("SELECT count(*) FROM pg_roles WHERE rolname LIKE 'standby%'", '1', 'its role is on all nodes');
is(psql_ok($there, 'SELECT my_node_id IS NULL, status FROM mtm.status()'), 't|standby', 'it is a standby, and no node');
like(psql_ok($there, 'SELECT status_text FROM mtm.status()'), qr/standby of node 2\. .* log index \d+\./, 'and says of which');
ok(!-e "$dir/pg_multimaster/node" && !-e "$dir/pg_multimaster/log" && !-e "$dir/pg_multimaster/epoch",
	'it has none of the node\'s identity, log and votes');

# --- position ------------------------------------------------------------

is(psql_ok($there, 'SHOW hot_standby_feedback'), 'on', 'it has the settings of its node');
for my $node (1 .. 3)
{
	my $token = $c->script($node, "INSERT INTO t VALUES (100 + $node, 'token');\nSELECT mtm.last_commit();");
	is(psql_ok($there, "SELECT mtm.wait_for($token, '$TIMEOUT s')"), 't', "what node $node committed arrives");
	is(psql_ok($there, "SELECT count(*) FROM t WHERE id = 100 + $node"), '1', 'and is visible then');
	is(psql_ok($there, "SELECT mtm.applied_index() >= $token"), 't', 'applied_index() is past the token');
}
{
	my $reader = MtmSession->new($there);
	$reader->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
	my $token = $c->script(1, "UPDATE t SET what = what WHERE id = 101;\nSELECT mtm.last_commit();");
	is($reader->state("SELECT mtm.wait_for($token)"), '40001', 'an older snapshot is not told that it has the commit');
	is($reader->query("ROLLBACK AND CHAIN; SELECT mtm.wait_for($token); COMMIT"), 't', 'the retry is');
}
is(psql_ok($there, "SELECT mtm.wait_for(1000000000, '100 ms')"), 'f', 'a token of the future does not arrive');

MtmCluster::load_is_fine($c->load('bank', seconds => load_seconds(0.3)), 'a load');
$c->sync;

# The nodes add log entries of their own after a load, and the standby passes those too.  So wait for a quiet moment.
my ($last, $arrived, $position);
poll_until(sub {
	$last = $c->script(2, "INSERT INTO t SELECT min(id) - 1, 'last' FROM t;\nSELECT mtm.last_commit();");
	$arrived = psql_ok($there, "SELECT mtm.wait_for($last, '$TIMEOUT s')");
	$position = psql_ok($there, 'SELECT mtm.applied_index()');
	return $c->query(2, 'SELECT mtm.applied_index()') == $last;
});
is($arrived, 't', 'it keeps up with a load');
is($position, $last, 'and stands exactly where the last transaction was');
is(psql_ok($there, "SELECT md5(string_agg(t::text, ',' ORDER BY id)) FROM t"),
	$c->query(2, "SELECT md5(string_agg(t::text, ',' ORDER BY id)) FROM t"), 'with the node\'s rows');
like(mtm_ok('verify', 'standby', 'verify', '--dir', $dir), qr/cluster +ok +node 2 has applied Raft log index \d+, .* up to \d+/,
	'verify tells both positions');

# A transaction that asked for its id and wrote nothing leaves a line in the log, and no commit
$c->query(2, 'SELECT mtm.current_transaction_id()');
ok(poll_until(sub { $c->query(2, 'SELECT mtm.applied_index()') > $last }), 'the node passes over an entry without a commit');
is(psql_ok($there, "SELECT mtm.wait_for($last + 1, '$TIMEOUT s')"), 't', 'and so does its standby');

# After a crash it is still known
run_as_server(pg_program('pg_ctl'), '-D', $dir, '-m', 'immediate', '-w', '-s', 'stop');
start_server($dir, "$dir.mtm/server.log");
ok(psql_ok($there, 'SELECT mtm.applied_index()') >= $last, 'a crash does not lose the position');
is(psql_ok($there, 'SELECT status FROM mtm.status()'), 'standby', 'nor what it is');

# --- promoted while the node lives ---------------------------------------

my $term = $c->query(1, 'SELECT gen_num FROM mtm.status()');
mtm_is('promotion while the node lives', 6, qr/is still running/, 'standby', 'promote', '--dir', $dir);
my $hold = "$dir.mtm/hold";
run_as_server('touch', $hold);
psql_ok($there, "ALTER SYSTEM SET recovery_end_command = 'while [ -e $hold ]; do sleep 0.1; done'", 'SELECT pg_reload_conf()',
	'SELECT pg_wal_replay_pause()');
mtm_is("recovery does not end, attempt $_", 7, qr/did not finish \(timed out after 3 s\).*same command/s,
	'standby', 'promote', '--dir', $dir, '--force', '--timeout', 3) for 1, 2;
unlink $hold;
$said = mtm_ok('forced', 'standby', 'promote', '--dir', $dir, '--force');
like($said, qr/transactions up to Raft log index \d+, and is not a member/, 'it says what it is now');
is(psql_ok($there, 'SELECT my_node_id IS NULL, status FROM mtm.status()'), 't|disabled', 'a promoted standby is no node');
like(psql_ok($there, 'SELECT status_text FROM mtm.status()'), qr/copied from node 2/, 'and knows where it came from');
is(psql_ok($there, "INSERT INTO t VALUES (2000, 'local')", 'SELECT count(*) FROM t WHERE id = 2000'), '1', 'it takes writes, as a plain server');
like(($c->home->try(1, "SELECT mtm.add_node('host=$dir.mtm port=$port')"))[1], qr/^55000: .*no longer a standby/,
	'so it cannot become a node');
my ($code, $text) = psql($there, "SELECT mtm.wait_for(1000000000)");
like($text, qr/will never be applied on this server/, 'nobody waits there for what never comes');
$c->query(2, "INSERT INTO t VALUES (2001, 'cluster')");
$c->everywhere_is('SELECT string_agg(id::text, \',\') FROM t WHERE id >= 2000', '2001', 'the cluster goes on without it');
is($c->query(1, 'SELECT gen_num FROM mtm.status()'), $term, 'no election was held');
unlike(slurp("$dir.mtm/server.log"), qr/node state: /, 'no consensus worker began');

# --- a base backup that is started as it is ------------------------------

my $backup = "$c->{dir}.backup";
mkdir $backup, 0700 or die "$backup: $!";
chown((getpwnam 'postgres')[ 2, 3 ], $backup) if $> == 0;
run_as_server(pg_program('pg_basebackup'), '-d', $c->uri(3), '-D', $backup, '-c', 'fast', '-X', 'stream');
open my $conf, '>>', "$backup/postgresql.auto.conf" or die $!;
print $conf "port = $copy_port\nunix_socket_directories = '$backup'\n";
close $conf;
start_server($backup, "$backup/log");
is(psql_ok("host=$backup port=$copy_port user=postgres dbname=mydb", 'SELECT my_node_id IS NULL, status FROM mtm.status()'),
	't|disabled', 'a base backup is no node, either');
like(slurp("$backup/log"), qr/copy of a cluster's node/, 'its log says so');
$c->everywhere_is('SELECT count(*) FROM t WHERE id = 2001', '1', 'the cluster goes on');
is($c->query(1, 'SELECT gen_num FROM mtm.status()'), $term, 'without an election');

# --- what must not happen by mistake -------------------------------------

mtm_is('a running node as a standby', 6, qr/clients may be writing|node of a cluster/, 'standby', 'rejoin',
	'--from', $c->uri(1), '--dir', "$c->{dir}/node3", '--port', $copy_port);

run_as_server(pg_program('pg_ctl'), '-D', $backup, '-m', 'immediate', '-w', '-s', 'stop');
done_testing();
