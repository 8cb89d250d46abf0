# A cancel or crash in CREATE and DROP DATABASE leaves the database on all nodes or on none, and no
# files.  A node that was down keeps its local databases, and one that leaves keeps all of them.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3, all_databases => 1);
my $foreign = 4000000000;
my $strays = q{SELECT string_agg(d, ' ') FROM pg_ls_dir('base') d
	WHERE d ~ '^\d' AND d NOT IN (SELECT oid::text FROM pg_database WHERE datname !~ '^mtm_dropped')};

for my $base (map { $c->data_directory($_) . '/base' } $c->nodes)
{
	mkdir "$base/$foreign" or die "$base: $!";
	chown((stat $base)[ 4, 5 ], "$base/$foreign");
}

sub settles
{
	my ($name, $count, $what) = @_;
	$c->wait_online;
	$c->everywhere_is("SELECT count(*) FROM mtm.databases WHERE name = '$name' AND replicated", $count, $what);
	for my $node ($c->nodes)
	{
		MtmCluster::poll_until(sub { $c->query($node, $strays) eq $foreign });
		is($c->query($node, $strays), $foreign, "node $node has removed its own files, and no others");
	}
}

# Nodes 1 and 2 have copied the template.  Node 3 waits for a lock, and is patient.
sub begin_creation
{
	my ($name) = @_;
	my ($session, $blocker) = map { $c->session($_) } 1, 3;
	$blocker->query('BEGIN; LOCK pg_shseclabel IN SHARE MODE');
	$session->send("CREATE DATABASE $name");
	MtmCluster::poll_until(sub { !grep { $c->query($_, $strays) eq $foreign } $c->nodes }) or die 'no copy was made';
	return ($session, $blocker);
}

$c->script(3, "ALTER SYSTEM SET multimaster.max_apply_delay = '10min';\nSELECT pg_reload_conf();");
my ($session, $blocker) = begin_creation('canceled');
$c->query(1, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query LIKE 'CREATE DATABASE%'");
is($session->received_state, '57014', 'CREATE DATABASE is canceled');
$blocker->close;
settles('canceled', 0, 'no node has it');

($session, $blocker) = begin_creation('lost');
$c->kill(1);
$blocker->close;
$c->start(1);
settles('lost', 0, 'nor after a crash of the origin');

($session, $blocker) = begin_creation('kept');
$c->kill(3);
is($session->received_state, '', 'it survives the crash of another node');
$c->start(3);
settles('kept', 1, 'all nodes have it');

# The removal of the files waits for a checkpoint
kill 'STOP', $c->query(2, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'");
$session = $c->session(2);
$session->send('DROP DATABASE kept');
ok(MtmCluster::poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'CheckpointStart'") }), 'DROP DATABASE waits');
is(($c->try(2, 'CREATE TABLE meanwhile ()'))[1], '', 'other transactions do not');
$c->kill(2);
$c->start(2);
settles('kept', 0, 'it is completed after a crash');

# ---- a name that is taken on a node that is down ----

my $shop = $c->in_database('shop');
$c->query(1, "SELECT mtm.set_new_databases('local')");
$c->query(3, 'CREATE DATABASE shop');
$shop->query(3, "CREATE TABLE notes AS SELECT 'local'");
$c->query(1, "SELECT mtm.set_new_databases('replicated')");
$c->stop(3);
$c->wait_online(1, 2);
$c->query(1, 'CREATE DATABASE shop');
$shop->query(1, 'CREATE TABLE goods (id serial PRIMARY KEY)');
$shop->query($_, 'INSERT INTO goods DEFAULT VALUES') for 1, 2;
$c->start(3);
settles('shop', 1, 'the replicated database gets the name');
my $renamed = $c->query(3, "SELECT name FROM mtm.databases WHERE name LIKE 'shop_local%' AND NOT replicated");
is($c->in_database($renamed)->query(3, 'TABLE notes'), 'local', 'the local one keeps its contents');

my ($other_level, $own_level) = $c->is_standard ? qw(relaxed strict-leased) : qw(strict relaxed);
$c->query(1, "SELECT mtm.set_consistency('$other_level')");
is($shop->query(3, 'SELECT mtm.consistency()'), $other_level, "the home's consistency level covers it");
$c->query(1, "SELECT mtm.set_consistency('$own_level')");

# ---- a node without a majority ----

my $postgres = $c->in_database('postgres');
$postgres->query(3, 'CREATE TABLE jobs ()');
$c->compare_nodes;
$c->skip_comparison('node 3 leaves');
$c->stop($_) for 1, 2;
MtmCluster::poll_until(sub { $c->status_of(3) eq 'isolated' });
like(($shop->try(3, 'SELECT 1'))[1], qr/accepts no sessions/, 'it admits nobody to a replicated database');
is($postgres->query(3, 'SELECT 1'), 1, 'except to postgres');
like(($postgres->try(3, $_))[1], qr/^57P03/, "where it refuses $_") for 'TABLE jobs', 'DROP DATABASE shop', 'CREATE DATABASE alone';

is(($c->try_anyway(3, 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()'))[1], '', 'it leaves the cluster');
is($c->query(3, 'SELECT count(*) FROM pg_shseclabel'), 0, 'no label is left');
is(($shop->try(3, 'INSERT INTO goods SELECT FROM generate_series(1, 5000)'))[1], '', 'its sequences repeat no value');

done_testing();
