#!/usr/bin/perl
# mtm.add_node() gives up after a minute without progress.  Replay is progress.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);
use MtmSession;

my $c = MtmCluster->new(nodes => 2);
my $port = free_ports(1);
my $dir = "$c->{dir}.slow";
my $there = "host=$dir.mtm port=$port user=postgres dbname=mydb";
my $add = "SELECT mtm.add_node('host=127.0.0.1 port=$port')";

$c->query(1, "CREATE TABLE t$_ (a int PRIMARY KEY)") for 1, 2;
mtm_ok('a standby', 'standby', 'create', '--from', $c->uri(1), '--dir', $dir, '--port', $port);
psql_ok($there, "ALTER SYSTEM SET max_standby_${_}_delay = -1", 'SELECT pg_reload_conf()') for 'streaming', 'archive';

# Each holds up the replay of a TRUNCATE.  Sessions of applications would be terminated.
my @readers = map { MtmSession->new("$there application_name=mtm") } 1, 2;
for my $n (1, 2)
{
	$readers[ $n - 1 ]->query($_) for 'BEGIN', "LOCK t$n IN ACCESS SHARE MODE";
	$c->query(1, "TRUNCATE t$n");
}
$c->query(1, 'CHECKPOINT');
my $lsn = $c->query(1, 'SELECT pg_current_wal_lsn()');
poll_until(sub { psql_ok($there, "SELECT pg_last_wal_receive_lsn() >= '$lsn'") eq 't' }) or die "the WAL does not arrive\n";

my $admin = $c->home->session(1);
$admin->send($add);
sleep 30;
$readers[0]->query('COMMIT');
sleep 45;
ok($admin->is_busy, 'it waits for longer than a minute while replay goes on');
$admin->receive;
like($admin->{answer}, qr/is not making progress.*Its recovery has reached/s, 'and no longer when that stands still');

$readers[1]->query('COMMIT');
ok(poll_until(sub { $c->query(1, "SELECT connected FROM mtm.nodes() WHERE id = 3") eq 't' }), 'the copy goes on by itself');
is($c->home->query(1, $add), '3', 'and the same call makes it a node');

# The final comparison needs the servers.
done_testing();
run_as_server(pg_program('pg_ctl'), '-D', $dir, '-m', 'immediate', '-w', '-s', 'stop');
