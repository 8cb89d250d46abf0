#!/usr/bin/perl
# A node whose consensus worker cannot start is a node all the same: it says why, nobody
# makes it one of another cluster, and it goes on by itself when the cause is gone.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmHttp;
use MtmServer qw(free_ports run_as_server);

my $c = MtmCluster->new(referee => 1, http => 1);
my $cluster = $c->query(1, 'SELECT cluster_id FROM mtm.status()');
my $files = $c->data_directory(2) . '/pg_multimaster';
my $cause = qr/its consensus worker cannot start: could not create file "pg_multimaster\/epoch.new"/;
my $init = "SELECT mtm.init_cluster('" . $c->uri(2) . "', '{}')";

sub error_of { my ($node, $sql) = @_; return ($c->try_anyway($node, $sql))[1]; }

sub status_becomes
{
	my ($node, $expected, $name) = @_;
	my $sql = $node eq 'referee' ? 'SELECT node_id, cluster_id, status, status_text FROM referee.status()'
		: 'SELECT my_node_id, cluster_id, status, status_text FROM mtm.status()';
	my $row;
	poll_until(sub { ($row = join '', $c->try_anyway($node, $sql)) =~ $expected });
	return like($row, $expected, $name);
}

sub kept { return join "\n", map { "$_ " . -s } glob "$files/node $files/log/*"; }

sub write_node_file
{
	my ($text) = @_;
	open my $f, '>', "$files/node" or die $!;
	print $f $text;
	close $f or die $!;
	return;
}

$c->query(1, 'CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1)');
$c->sync;

# --- it cannot write, as with a full disk: the worker alone begins anew ---------------------

run_as_server('mkdir', "$files/epoch.new");
$c->query(2, 'SELECT pg_terminate_backend(' . $c->worker_pid(2, 'consensus') . ')');
status_becomes(2, qr/^2\|$cluster\|recovery\|.*$cause/, 'a worker that cannot start again tells why');
like(($c->try(2, 'SELECT 1'))[1], $cause, 'also to clients');

# --- the server does ----------------------------------------------------------------------------

$c->stop(2);
$c->start(2);
status_becomes(2, qr/^2\|$cluster\|recovery\|.*$cause/, 'after a start of the server it is still node 2');
is(($c->try_anyway(2, 'SELECT mtm.my_node_id()'))[0], '2', 'by either function');
like(($c->try(2, 'SELECT 1'))[1], $cause, 'clients learn why');
like(error_of(2, "SELECT mtm.$_"), qr/^57P03: .*$cause/, "so does $_")
	for 'set_leader(1)', 'drop_node(1)', "set_service('out')", "transaction_status('1-1-1-1')", 'current_transaction_id()',
	'journal_position()', 'finish_join()';
mtm_is('and the command', 2, $cause, 'status', '-d', $c->uri(2));
my $said;
poll_until(sub { ($said = ($c->command('status', '-d', $c->uri(1)))[1]) =~ $cause });
like($said, $cause, 'also when it asks another node');
like($said, qr/\A(?!.*alter_node).*It retries every second\.\n +if its data is lost: mtm node rebuild 2/s, 'which does not blame its connection string');
poll_until(sub { http_status($c->http_port(2), '/health') == 200 });
my $answer = http_get($c->http_port(2), '/');
is($answer->{status}, 503, 'load balancers leave it out');
like($answer->{body}, qr/cannot start/, 'and learn why');
like(http_get($c->http_port(2), '/', accept => 'text/html')->{body},
	qr/<h1>This node is not participating in its cluster: its consensus worker cannot start/, 'the page');

my $before = kept();
like(error_of(2, $init), qr/^55000: this server is already node 2 of a cluster.*$cause/s, 'it makes no new cluster');
like(error_of(2, "SELECT mtm.create_cluster('one', '" . $c->uri(2) . "')"), qr/^55000: this server is already node 2/, 'nor an asynchronous one');
like(error_of(2, "SELECT mtm.node_create(gen_random_uuid()::text, 1, '{1}', '{port=1}')"), qr/^55000: this server is already node 2/,
	'nor does another server make it a member of one');
is(kept(), $before, 'its log is there');

$c->query(1, 'INSERT INTO t VALUES (2)');
rmdir "$files/epoch.new" or die $!;
ok($c->wait_online, 'it is online when it can write');
status_becomes(2, qr/\|Node is online/, 'and says no more of it');

# --- its node file is damaged ---------------------------------------------------------------------

my $node_file = slurp("$files/node");
$c->stop(2);
write_node_file("\0" x length $node_file);
$c->start(2);
status_becomes(2, qr/^\|\|recovery\|.*cannot start: file "pg_multimaster\/node"/, 'without its number it is a node all the same');
mtm_is('for the command, too', 2, qr/cannot start: file "pg_multimaster\/node"/, 'status', '-d', $c->uri(2));
for my $command ([ 'add', '--port', free_ports(1) ], [ 'rebuild', 1, '--yes' ])
{
	mtm_is("node $command->[0] does not copy it", 6, qr/a node that is not online.*cannot start: file/s,
		'node', @$command, '--from', $c->uri(2), '--dir', "$c->{dir}/copy", '--host', '127.0.0.1');
}
$before = kept();
like(error_of(2, $init), qr/^55000: this server is already a node of a cluster/, 'and makes no new cluster');
is(kept(), $before, 'its log is there');
write_node_file($node_file);
ok($c->wait_online, 'it is online when the file is back');
$c->everywhere_is('SELECT count(*) FROM t', '2', 'with all rows');

# --- a referee --------------------------------------------------------------------------------------

my $obstacle = $c->data_directory('referee') . '/pg_multimaster/epoch.new';
run_as_server('mkdir', $obstacle);
$c->query('referee', "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'referee consensus'");
status_becomes('referee', qr/^3\|$cluster\|recovery\|Referee .*$cause/, 'a referee tells the same');
$c->stop('referee');
$c->start('referee');
status_becomes('referee', qr/^3\|$cluster\|recovery\|Referee .*$cause/, 'also after a start of its server');
rmdir $obstacle or die $!;
ok($c->wait_online('referee'), 'and comes back');

done_testing();
