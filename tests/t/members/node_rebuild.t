# A node that finds a difference gets a new copy, and keeps its number and settings; so does
# one whose machine is gone.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmRemedy;
use MtmServer qw(pg_program run_as_server);
use POSIX ();
use Test::More;

my $c = MtmCluster->new(nodes => 3, set => ['work_mem=7MB']);
my ($dir2, $dir3) = map { "$c->{dir}/node$_" } 2, 3;
my @from = ('--from', $c->uri(1));

sub members_are
{
	my ($expected, $name) = @_;
	my $found;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	poll_until(sub { $found = $c->query(1, "SELECT string_agg(id || ' ' || kind || ' ' || state, ', ' ORDER BY id) FROM mtm.nodes()"); $found eq $expected });
	return is($found, $expected, $name);
}

$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY, node int); CREATE ROLE watcher LOGIN IN ROLE pg_monitor, pg_read_all_data');
$c->query($_, "INSERT INTO t (node) SELECT $_ FROM generate_series(1, 1000)") for $c->nodes;

# --- refused ---

mtm_is('a node that is online', 6, qr/node 2 is online/, 'node', 'rebuild', '--dir', $dir2, @from, '--yes');
mtm_is('from itself', 1, qr/points to node 2 itself/, 'node', 'rebuild', '--dir', $dir2, '--from', $c->uri(2), '--yes');
mtm_is('another one\'s directory', 6, qr/belongs to node 2, not 3/, 'node', 'rebuild', 3, '--dir', $dir2, @from, '--yes');

$c->query(1, "CREATE TABLE mine (a int); SELECT mtm.make_table_local('mine')");
$c->sync;
$c->query(2, 'INSERT INTO mine VALUES (1)');
$c->stop(2);
mtm_is('rows that only it has', 6, qr/would destroy.*the rows of local table public\.mine/s, 'node', 'rebuild', '--dir', $dir2, @from, '--yes');
$c->start(2);
$c->wait_online or timed_out('node 2 does not come back');
$c->query(1, 'DROP TABLE mine');
$c->sync;

# --- a difference ---

mtm_ok('a comparison', 'cluster', 'verify', '-d', $c->uri(2));
ok(poll_until(sub { -e "$dir2/pg_multimaster/comparisons" }), 'is recorded in a file of the node');
$c->stop(2);
run_as_server(pg_program('pg_ctl'), '-w', '-s', '-D', $dir2, '-o', "-c shared_preload_libraries=''", '-l', "$c->{dir}/alone", 'start');
psql_ok($c->uri(2), 'DROP TABLE t');
run_as_server(pg_program('pg_ctl'), '-w', '-s', '-D', $dir2, 'stop');
run_as_server(pg_program('pg_ctl'), '-w', '-s', '-D', $dir2, '-o', "-c maintenance_work_mem=17MB", '-l', "$c->{dir}/again", 'start');
$c->query(1, 'INSERT INTO t (node) VALUES (1)');
members_are('1 node online, 2 node disabled, 3 node online', 'node 2 finds a difference');

mtm_is('a node of another machine', 6, qr/node 2 runs on another machine/, 'node', 'rebuild', 2, '--dir', "$c->{dir}/elsewhere", @from, '--yes');
members_are('1 node online, 2 node disabled, 3 node online', 'and it is left alone');
run_as_server('rm', '-rf', "$c->{dir}/elsewhere.rebuild");
mtm_is('without an answer', 6, qr/run the command again with --yes/, 'node', 'rebuild', '--dir', $dir2, @from);
mtm_is('a setting does not wait for it', 0, qr/node 2: it is not online, and gets the change/, 'config', 'set', 'temp_buffers=9MB', '-d', $c->uri(1));

my @rebuild = ('node', 'rebuild', '--dir', $dir2, @from, '--yes');
mtm_until_step('KILL', 1, 'SELECT mtm.add_', '^$', @rebuild);
is(psql_ok($c->uri(2) . ' application_name=mtm', 'SELECT pg_is_in_recovery()'), 't', 'the copy runs as a standby at its address');
my $both = 'host=127.0.0.1,127.0.0.1 port=' . join(',', map { $c->uri($_) =~ /port=(\d+)/ } 2, 1);
is(psql_ok($c->uri(2) . " $both", 'SELECT pg_is_in_recovery()'), 'f', 'applications go on to the next host');
like((psql($c->uri(2) . ' user=watcher', 'TABLE t'))[1], qr/does not serve replicated tables/, 'monitoring gets in, but reads no old rows');
like((psql($c->uri(2) . " user=watcher options='-c multimaster.read_consistency=local'", 'TABLE t'))[1],
	qr/does not serve replicated tables/, 'nor with local reads');

mtm_until_step('KILL', 1, 'SELECT mtm.add_node', '^$', @rebuild);
is(psql_ok($c->uri(2) . ' application_name=mtm', 'SHOW maintenance_work_mem'), '17MB', 'it is restarted');
is($c->query(1, 'SELECT kind FROM mtm.nodes() WHERE id = 2'), 'learner', 'before it has a vote');
unlike(mtm_ok('it is rebuilt', @rebuild), qr/restarting/, 'without another restart');
mtm_ok('a setting can be changed at once', 'config', 'set', 'geqo_effort=6', '-d', $c->uri(3));
ok(poll_until(sub { $c->query(2, "SELECT current_setting('temp_buffers') || current_setting('geqo_effort')") eq '9MB6' }), 'it gets both settings');
members_are('1 node online, 2 node online, 3 node online', 'under its number');
is($c->query(1, "SELECT count(*) FROM pg_db_role_setting WHERE setconfig::text ~ 'rebuilding'"), 0, 'no rebuild remains recorded');
is($c->query(2, "SELECT current_setting('work_mem') || current_setting('maintenance_work_mem')"), '7MB17MB', 'with its settings');
ok(!-e "$dir2.rebuild", 'nothing is left to do');
ok(!-e "$dir2.before-mtm", "and no file of the node was taken for a user's");
$c->query(2, 'INSERT INTO t (node) VALUES (2)');
$c->is_identical('all nodes');

# --- killed before it hands over what was in the way ---

$c->stop(2);
poll_until(sub { $c->query(1, 'SELECT state FROM mtm.nodes() WHERE id = 2') ne 'online' }) or timed_out('node 2 is still online');
run_as_server('touch', "$dir2/pg_multimaster/notes.txt");
mtm_until_step('KILL', 1, 'before-mtm', '^$', @rebuild);
ok(-e "$dir2.rebuild/saved/pg_multimaster/notes.txt", "a user's file was set aside");
like(mtm_ok('the rebuild is resumed', @rebuild), qr/before-mtm holds/, 'and says where it is now');
ok(-e "$dir2.before-mtm/pg_multimaster/notes.txt" && !-e "$dir2.rebuild", 'where it is');

# --- its node file is damaged ---

$c->stop(3);
truncate "$dir3/$_", 0 or die $! for 'pg_multimaster/node', 'pg_logical/multimaster_node';
$c->start(3);
mtm_is('a directory that does not tell whose it is', 6, qr/node file .* is damaged.*--replace-directory/s, 'node', 'rebuild', 3, '--dir', $dir3, @from, '--yes');
mtm_ok('is rebuilt for who knows it', 'node', 'rebuild', 3, '--dir', $dir3, @from, '--yes', '--force');
members_are('1 node online, 2 node online, 3 node online', 'under its number');

# --- the machine is gone ---

$c->kill(3);
my $old = "$c->{dir}/old3";
run_as_server('mv', $dir3, $old);
mtm_is('nobody knows the number', 1, qr/could not determine the node ID from/, 'node', 'rebuild', '--dir', $dir3, @from, '--yes');

# all processes of the command are killed when it has begun to copy
my $pid = fork // die "fork: $!";
if ($pid == 0)
{
	setpgrp;
	open STDOUT, '>', '/dev/null' or POSIX::_exit(1);
	open STDERR, '>&', \*STDOUT or POSIX::_exit(1);
	exec "$FindBin::Bin/../../../cli/mtm", 'node', 'rebuild', 3, '--dir', $dir3, @from, '--yes' or POSIX::_exit(1);
}
ok(poll_until(sub { -e "$dir3/base" }), 'the copy has begun');
kill 'KILL', -$pid;
waitpid $pid, 0;
mtm_is('status', 4, qr/The rebuild of node 3 .* has not finished.*mtm node rebuild/s, 'status', '-d', $c->uri(1));
like(follow_remedy($c, 'rebuild_unfinished'),
	qr/resuming the rebuild of node 3 at step "copy"/, 'in spite of an interruption');
members_are('1 node online, 2 node online, 3 node online', 'under its number');

# --- the old machine boots again ---

my $links = sub { join ' ', map { $c->query($_, 'SELECT receiver_pid FROM mtm.nodes() WHERE id = 3') } 1, 2 };
my $links_before = $links->();
my $old_port = MtmServer::free_ports(1);
run_as_server('rm', '-f', "$old/postmaster.pid");
run_as_server(pg_program('pg_ctl'), '-w', '-s', '-D', $old, '-o', "-p $old_port -c multimaster.http_port=0", '-l', "$c->{dir}/booted", 'start');
ok(poll_until(sub { (psql($c->uri(3) . " port=$old_port", 'SELECT 1'))[1] =~ /accepts no sessions.*was replaced by another server/ }),
	'the replaced server is turned away, and says why');
run_as_server(pg_program('pg_ctl'), '-w', '-s', '-D', $old, '-m', 'immediate', 'stop');
is($links->(), $links_before, 'the new node has kept its links');

done_testing();
