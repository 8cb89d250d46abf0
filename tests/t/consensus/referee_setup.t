# Setting a referee up: what is refused and how it is told, and adding it to
# and taking it out of a cluster that works.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(free_ports);
use Test::More;

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(in_home => 1, nodes => 2, set => [ 'multimaster.heartbeat_recv_timeout=5s', 'log_statement=all' ]);
my $port = free_ports(2);
my $referee = MtmServer->new(port => $port, conf => [ "shared_preload_libraries = 'referee'", 'log_statement = all' ]);
my $stock = MtmServer->new(port => $port + 1);

sub on_referee
{
	my ($sql) = @_;
	my $text = qx(psql -XAtq -d '@{[ $referee->uri ]}' -c "$sql" 2>&1);
	chomp $text;
	return $text;
}

# It gets to know, soon
sub referee_tells
{
	my ($sql, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $told;
	poll_until(sub { ($told = on_referee($sql)) =~ $expected });
	return like($told, $expected, $name);
}

sub refused
{
	my ($conninfo, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my (undef, $error) = $c->try(1, "SELECT mtm.add_referee('$conninfo')");
	return like($error, $expected, $name);
}

$c->query(1, 'CREATE TABLE t (a int PRIMARY KEY)');
$c->query(1, 'INSERT INTO t VALUES (1)');

# --- refusals ------------------------------------------------------------

like(($c->try(1, 'SELECT mtm.add_referee()'))[1], qr/^22023: no referee was named/, 'no connection string');
refused('host=127.0.0.1 port=1 user=postgres', qr/could not connect to the referee.*Connection refused/s, 'unreachable');
refused($stock->uri, qr/library "referee" is not loaded/, 'library not loaded');
refused($c->uri(2), qr/has multimaster loaded/, 'a node');
like(($c->try(1, 'SELECT mtm.drop_referee()'))[1], qr/the cluster has no referee/, 'none to drop');
{
	my (undef, $error) = $c->try(1, "BEGIN; SELECT mtm.add_referee('" . $referee->uri . "'); COMMIT");
	like($error, qr/cannot run inside a transaction block/, 'in a transaction block');
}

on_referee("CREATE ROLE guarded SUPERUSER LOGIN PASSWORD 'right'");
on_referee('CREATE ROLE plain LOGIN');
$referee->write_hba('local all all trust', 'host all guarded 127.0.0.1/32 scram-sha-256', 'host all all 127.0.0.1/32 trust');
on_referee('SELECT pg_reload_conf()');
(my $plain = $referee->uri) =~ s/user=postgres/user=plain/;
refused($plain, qr/is not a superuser/, 'no superuser');
(my $guarded = $referee->uri) =~ s/user=postgres/user=guarded/;
refused("$guarded password=wrong", qr/password authentication failed/, 'wrong password');
is(on_referee("SELECT count(*) FROM pg_extension WHERE extname = 'referee'"), '0', 'a refused referee is left as it was');

# --- added to a cluster that works, with a log of its own ----------------

my $load = $c->start_load('set', seconds => 5, isolation => 'rc');
$c->query(2, "SELECT mtm.add_referee('$guarded password=right')");
MtmCluster::load_is_fine($load->(), 'no write fails while a referee is added');
is(on_referee('SELECT status FROM referee.status()'), 'online', 'it is online');
is($c->query(1, "SELECT conninfo ~ 'right' FROM mtm.nodes() WHERE kind = 'referee'"), 'f', 'its password is not shown');
my $password = join '|', 'password=right', unpack('H*', 'password=right');
like($c->log(2), qr/$password/, 'node 2 logs what its users say');
unlike($_, qr/$password/, 'no other server has the password in its log') for $c->log(1), $referee->log;
like(($c->try(1, "SELECT mtm.add_referee('" . $referee->uri . "')"))[1], qr/already has a referee/, 'a second one');
like(($c->try(1, "SELECT mtm.add_node('host=localhost')"))[1], qr/^55000: the cluster has a referee/, 'nor a third node');

# it counts: one node and the referee are a majority
$c->kill(2);
ok(poll_until(sub { ($c->try(1, 'INSERT INTO t VALUES (2) ON CONFLICT DO NOTHING'))[1] eq '' }),
	'node 1 goes on with the referee');
like(($c->try(1, 'SELECT mtm.drop_referee()'))[1], qr/node 2 is not online/, 'not taken out while it makes the majority');
$c->start(2);
ok($c->wait_online, 'both online');

# --- taken out, and added again ------------------------------------------

$c->query(1, 'SELECT mtm.drop_referee()');
ok(poll_until(sub { $c->query(2, 'SELECT count(*) FROM mtm.nodes()') eq '2' }), 'taken out');
referee_tells('SELECT status_text FROM referee.status()', qr/not the referee of any cluster/, 'and it knows');
$c->query(1, "SELECT mtm.add_referee('" . $referee->uri . "')");
is($c->query(1, "SELECT count(*) FROM mtm.nodes() WHERE kind = 'referee' AND state = 'online'"), '1', 'added again');
$c->query(2, 'INSERT INTO t VALUES (3)');

# its death does not keep it in
$referee->stop('immediate');
{
	my ($rows, $error) = $c->try(1, 'SELECT mtm.drop_referee()');
	is($error, '', 'a dead referee can be taken out');
}
$referee->start;
# (its worker reads what it was after the server has started)
referee_tells('SELECT cluster_id IS NOT NULL FROM referee.status()', qr/^t$/,
	'it was not told, and still thinks it is one');
refused($referee->uri, qr/already the referee of a cluster.*node_forget/s, 'so it is not taken for another cluster');
$c->is_identical('after all of it');
$_->destroy for $c;

# --- three nodes need none -----------------------------------------------

my $three = MtmCluster->new(in_home => 1, nodes => 3);
like(($three->try(1, "SELECT mtm.add_referee('" . $referee->uri . "')"))[1],
	qr/a referee is for a cluster of two nodes, this one has 3/, 'three nodes');

# --- ... until one is lost, and dropped ----------------------------------

sub not_dropped
{
	my ($node, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return like(($three->try(1, "SELECT mtm.drop_node($node)"))[1], $expected, $name);
}
not_dropped(1, qr/^55000: node 1 cannot drop itself/, 'not the node that is asked');
not_dropped(7, qr/^42704: the cluster has no node 7/, 'not one that there is not');
$three->query(1, 'CREATE TABLE t (a int PRIMARY KEY)');
$three->set_leader(3);
not_dropped(3, qr/^55000: node 3 is the leader/, 'not the leader');
like(($three->try(3, "SELECT mtm.change_member(3, 'none', '')"))[1],
	qr/^55000: node 3 is the leader/, 'nor one that has been elected since it was looked at');
$three->kill(3);
my ($code, $text);
ok(poll_until(sub { ($code, $text) = $three->mtm('node', 'drop', 3); $code == 0 }), 'a node that is lost') or diag($text);
like(join(' ', $three->mtm('node', 'drop', 3)), qr/^6 .*the cluster has no node 3/, 'it is none any more');
not_dropped(2, qr/^55000: a cluster cannot have less than 2 nodes/, 'not one of two');
is($three->query(1, 'SELECT array_agg(id ORDER BY id) FROM mtm.nodes()'), '{1,2}', 'two are left');
$three->query(2, 'INSERT INTO t VALUES (1)');

on_referee('SELECT referee.node_forget(cluster_id) FROM referee.status()');
$three->query(1, "SELECT mtm.add_referee('" . $referee->uri . "')");
is($three->query(1, "SELECT id FROM mtm.nodes() WHERE kind = 'referee'"), '4', 'the referee does not get the number of a node that may come back');
$three->start(3);
ok(poll_until(sub { $three->log(3) =~ /node 3 is not a member of the cluster/ }), 'which it does, and is told');
isnt(($three->try(3, 'INSERT INTO t VALUES (2)'))[1], '', 'it takes no writes');
$three->kill(2);
ok(poll_until(sub { ($three->try(1, 'INSERT INTO t VALUES (3) ON CONFLICT DO NOTHING'))[1] eq '' }), 'one more may fail now');
$three->start(2);
ok($three->wait_online(1, 2), 'and comes back');
$three->sync(1, 2);
is($three->query(2, 'SELECT count(*) FROM t'), '2', 'with all rows');

done_testing();
