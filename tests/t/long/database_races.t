# Adding existing databases, and copying and dropping databases whose clients keep coming back.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(pg_program);
use POSIX ();
use Test::More;

# At first, only the home is replicated
my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3, set => ['max_worker_processes=16', 'allow_in_place_tablespaces=on']);
my $old = $c->in_database('old');

# ---- existing databases ----

for my $node ($c->nodes)
{
	$c->query($node, "CREATE DATABASE $_") for qw(old filled);
	$old->query($node, "CREATE EXTENSION multimaster VERSION '1.6'");
}
$c->in_database('filled')->query(3, 'CREATE FUNCTION f() RETURNS int RETURN 1');
$c->query(1, "SELECT mtm.set_new_databases('replicated')");
is(($c->try(2, 'CREATE DATABASE plain'))[1], '', 'an empty local template1 is accepted');
$c->in_database('template1')->query(2, 'CREATE TABLE mine ()');
like(($c->try(2, 'CREATE DATABASE other'))[1], qr/^0A000/, 'one with a table is not');
$c->in_database('template1')->query(2, 'DROP TABLE mine');

$c->query(1, "BEGIN; SAVEPOINT s; SELECT mtm.add_database('old'); ROLLBACK TO s; COMMIT");
like($old->query(1, 'SELECT status_text FROM mtm.status()'), qr/not replicated/, 'adding a database can be rolled back');

my $idle = $old->session(2);
$idle->query('SELECT 1');
my $reasons = 'SELECT name, reason FROM mtm.replicate_all_databases(%s) WHERE NOT replicated ORDER BY 1';
is($c->query(1, sprintf $reasons, ''), "filled|on node 3, it is not empty\nold|on node 2, it is being accessed by other users", 'the reasons');
is($c->query(1, sprintf $reasons, 'true'), 'filled|on node 3, it is not empty', 'force removes only sessions');
my $version = "SELECT extversion FROM pg_extension WHERE extname = 'multimaster'";
$old->everywhere_is($version, $c->query(1, $version), "the extension gets the home's version");

$c->query(2, "CREATE TABLESPACE second LOCATION ''");
is(($c->try(2, 'ALTER DATABASE old SET TABLESPACE second'))[1], '', 'a node can move a database');

# ---- clients that reconnect at once ----

my $busy = $c->in_database('busy');
my $parent = $$;
my @writers = map {
	my $pid = fork // die "fork: $!";
	if (!$pid)
	{
		MtmCluster::run_program(pg_program('psql'), '-X', $busy->uri($_), '-c', 'INSERT INTO events DEFAULT VALUES') while getppid == $parent;
		POSIX::_exit(0);
	}
	$pid;
} $c->nodes;

$old->query(1, 'CREATE TABLE events (id serial PRIMARY KEY)');
for my $node (($c->nodes) x 2)
{
	my $copy = $c->in_database('copy');
	$c->query($node, 'CREATE DATABASE busy TEMPLATE old');
	MtmCluster::poll_until(sub { $busy->query($node, 'SELECT count(*) > 5 FROM events') eq 't' }) or die 'no load';
	is(($c->try($node, 'CREATE DATABASE copy TEMPLATE busy'))[1], '', "node $node copies a busy database");
	$copy->everywhere_is('TABLE events ORDER BY 1', $copy->query($node, 'TABLE events ORDER BY 1'), 'the copies are equal');
	is(($c->try($node, 'DROP DATABASE busy (FORCE)'))[1], '', 'and drops it');
	$c->query($node, 'DROP DATABASE copy');
}
kill 'KILL', @writers;
waitpid $_, 0 for @writers;

# ---- a statement that loses a conflict ----

my ($session, $blocker) = map { $c->session(1) } 1, 2;
$blocker->query('BEGIN; LOCK pg_db_role_setting IN SHARE MODE');
$session->send('DROP DATABASE old');
$c->wait_until_waits($session, "wait_event = 'relation'");
$old->query(2, 'INSERT INTO events VALUES (0)');
$c->sync;
$blocker->query('COMMIT');
is($session->received_state, '', 'DROP DATABASE is repeated after a write has overtaken it');
$c->everywhere_is("SELECT count(*) FROM pg_database WHERE datname = 'old'", 0, 'on all nodes');

done_testing();
