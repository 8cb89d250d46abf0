# A node merges a conflict over a foreign key long after the others have repaired it.  A repair of its
# own would be newer than all that they have written since.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer;
use MtmSession;
use Test::More;

my $c = MtmCluster->new(nodes => 3, mode => 'eventual');
my @exchange = map { $c->worker_pid($_, 'applier') } 1, 2;
my ($one, $two) = map { $c->session($_) } 1, 2;

$c->query(1, <<'SQL');
CREATE TABLE parent (id int PRIMARY KEY, v text DEFAULT 'old');
CREATE TABLE holds (id int PRIMARY KEY REFERENCES parent);
CREATE TABLE lets_go (id int PRIMARY KEY, p int REFERENCES parent ON DELETE SET NULL, v text DEFAULT 'old');
CREATE TABLE filler (pad text);
INSERT INTO parent SELECT generate_series(-3, 3)
SQL
$c->sync;

sub conflict
{
	my ($id, @between) = @_;
	$c->pause_appliers(1, 2);
	$one->query("DELETE FROM parent WHERE id IN ($id, -$id)");
	$two->query("INSERT INTO holds VALUES ($id); INSERT INTO lets_go VALUES ($id, -$id)");
	for my $sql (@between) { $_->query($sql) for $one, $two }
	kill 'CONT', @exchange;
	$c->sync(1, 2);
	$one->query("UPDATE $_ SET v = 'new' WHERE id = $id") for qw(parent lets_go);
	return $c->sync(1, 2);
}

sub values_of { my ($id) = @_; return "SELECT parent.v, lets_go.v, p FROM parent JOIN holds USING (id) JOIN lets_go USING (id) WHERE id = $id"; }

for ([ 1, 'a node that was away leaves the newer values' ],
	[ 2, 'also if the repair is not in the same answer', "INSERT INTO filler SELECT repeat('x', 1000) FROM generate_series(1, 1200)" ])
{
	my ($id, $name, @between) = @$_;
	$c->stop(3);
	conflict($id, @between);
	$c->start(3);
	$c->wait_online or die 'node 3 does not start';
	$c->everywhere_is(values_of($id), 'new|new|', $name);
}

# ---- the conflict comes while a new node is copied ----

my $server = MtmServer->new(conf => ["shared_preload_libraries = 'multimaster'"]);
MtmSession->new($server->uri)->query($one->query(<<'SQL'));
SELECT format('CREATE DATABASE alike TEMPLATE template0 ENCODING %s LOCALE %L', encoding, datcollate) FROM pg_database WHERE datname = current_database()
SQL
my $uri = $server->uri . ' dbname=alike';
my ($joiner, $holder) = (MtmSession->new($uri), $c->session(1));
$joiner->query('CREATE EXTENSION multimaster');
$holder->query('BEGIN; LOCK filler');
$joiner->send(sprintf 'SELECT mtm.join_cluster($$%s$$, $$new$$, $$%s$$)', $c->uri(1), $uri);
ok(poll_until(sub { $one->query('SELECT count(*) FROM pg_locks WHERE NOT granted') }), 'the copy has begun');
conflict(3);
$holder->close;
is($joiner->received_state, '', 'the node joins');
is($joiner->query(values_of(3)), 'new|new|', 'with what the others have made of it');

done_testing;
