#!/usr/bin/perl
# A node joins a cluster whose log still begins with other passwords and other members
# than those of today; and one that has WAL left to replay.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);

my $c = MtmCluster->new(nodes => 2);
my $home = $c->home_name;
my $first_port = free_ports(3);
my @made;

sub add_node
{
	my ($name, $from) = @_;
	my $dir = "$c->{dir}.new" . @made;
	my $port = $first_port + @made;
	push @made, $dir;
	my $said = mtm_ok($name, 'node', 'add', '--from', $from, '--dir', $dir, '--port', $port, '--host', '127.0.0.1');
	unlike($said, qr/could not remove the role.* from the source node/, 'and nothing is left behind');
	push @{ $c->{uris} }, "host=127.0.0.1 port=$port user=postgres dbname=mydb";
	$c->{nodes}++;
	return $said;
}

# As the manual says it: another role, then the old one is closed
sub change_login
{
	my ($new, $old) = @_;
	$c->query(1, "CREATE ROLE $new SUPERUSER LOGIN PASSWORD 'secret-of-$new'");
	for my $node ($c->nodes)
	{
		my ($port) = $c->uri($node) =~ /port=(\d+)/;
		$c->home->query(1, "SELECT mtm.alter_node($node, 'host=127.0.0.1 port=$port dbname=$home user=$new password=secret-of-$new')");
	}
	$c->query(1, "ALTER ROLE $old NOLOGIN") if $old;
	return;
}

change_login('link1');
change_login('link2', 'link1');
$c->query(1, 'CREATE TABLE t (a int PRIMARY KEY, b text)');
# more than a member gets without an answer
$c->query(1, "INSERT INTO t SELECT i, repeat(md5(i::text), 100) FROM generate_series(1, 2000) i");
change_login('link3', 'link2');

like(add_node('a node joins after the password has changed', $c->uri(1)), qr/node 3 is online/, 'as node 3');
$c->is_identical('with node 3');

# --- the one that leads is one that the log does not know at its beginning ------

$c->set_leader(3);
$c->stop(2);
like(add_node('a node joins while a later one leads', $c->uri(1)), qr/node 4 is online/, 'as node 4');

# --- and one that was away meanwhile does not know the leader -------------------

$c->home->query(3, "SELECT mtm.set_leader(4, '30 s')");
$c->start(2);
ok($c->wait_online, 'a node comes back while one leads that was added without it') or diag($c->status_of(2));
$c->query($_, "INSERT INTO t VALUES (-$_)") for $c->nodes;
$c->is_identical('with node 4');

# --- and it knows what everybody knows ------------------------------------------

run_as_server(pg_program('pg_ctl'), '-D', $made[1], '-m', 'immediate', '-w', '-s', 'stop');
system(as_server_user(pg_program('pg_ctl'), '-D', $made[1], '-l', "$made[1].mtm/server.log", '-w', '-s', 'start'));
ok($c->wait_online, 'it comes back after a crash');

# --- the rest of its WAL removes rows that every snapshot there still sees ---------

my ($dir, $port) = ("$c->{dir}.behind", $first_port + 2);
my $there = "host=$dir.mtm port=$port user=postgres dbname=mydb";
push @made, $dir;
mtm_ok('a standby', 'standby', 'create', '--from', $c->uri(1), '--dir', $dir, '--port', $port);
psql_ok($there, 'SELECT pg_wal_replay_pause()');
poll_until(sub { psql_ok($there, 'SELECT pg_get_wal_replay_pause_state()') eq 'paused' }) or die "replay does not pause\n";
$c->query(1, 'DELETE FROM t WHERE a > 0');
ok(poll_until(sub { $c->query(1, 'VACUUM t'); $c->query(1, "SELECT n_dead_tup FROM pg_stat_user_tables WHERE relname = 't'") == 0
	&& $c->query(1, "SELECT reltuples FROM pg_class WHERE oid = 't'::regclass") < 10 }), 'rows are removed while it lags');
$c->query(1, 'CHECKPOINT');
my $lsn = $c->query(1, 'SELECT pg_current_wal_lsn()');
poll_until(sub { psql_ok($there, "SELECT pg_last_wal_receive_lsn() >= '$lsn'") eq 't' }) or die "the WAL does not arrive\n";
# whoever holds up the replay does so for good
psql_ok($there, "ALTER SYSTEM SET max_standby_${_}_delay = -1", 'SELECT pg_reload_conf()') for 'streaming', 'archive';
is($c->home->query(1, "SELECT mtm.add_node('host=127.0.0.1 port=$port')"), '5', 'it becomes a node all the same');
push @{ $c->{uris} }, "host=127.0.0.1 port=$port user=postgres dbname=mydb";
$c->{nodes}++;
$c->is_identical('with node 5');

# The final comparison needs the servers.
done_testing();
run_as_server(pg_program('pg_ctl'), '-D', $_, '-m', 'immediate', '-w', '-s', 'stop') for @made;
