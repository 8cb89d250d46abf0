#!/usr/bin/perl
# A copy is a standby until it is a node: its recovery may be in the way, and may take its time.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);

my $c = MtmCluster->new(nodes => 2);
my $port = free_ports(3);
my $dir = "$c->{dir}.new";
my @add = ('node', 'add', '--from', $c->uri(1), '--dir', $dir, '--port', $port, '--host', '127.0.0.1');
my $learners = "SELECT count(*) FROM mtm.nodes() WHERE kind = 'learner'";

sub set
{
	my ($uri, %value) = @_;
	return psql_ok($uri, (map { "ALTER SYSTEM SET $_ = '$value{$_}'" } keys %value), 'SELECT pg_reload_conf()');
}

sub has_joined
{
	my ($at, $name) = @_;
	push @{ $c->{uris} }, "host=127.0.0.1 port=$at user=postgres dbname=mydb";
	$c->{nodes}++;
	return is(psql_ok($c->{uris}[-1], 'SELECT status FROM mtm.status()'), 'online', $name);
}

# --- it cannot be told that it is a member ---------------------------------------------

my $obstacle = $c->data_directory(1) . '/pg_multimaster/node.new';
run_as_server('mkdir', $obstacle);
mtm_is('the copy cannot write its node file', 6, qr/could not create file.*added for the copy, was removed.*was removed/s, @add);
rmdir $obstacle or die $!;
ok(!-e $dir, 'it is removed');
is($c->query(1, $learners), '0', 'and no log is kept for it');

# --- it was told, and its recovery does not end ------------------------------------------

my $hold = $c->data_directory(2) . '/hold';
run_as_server('touch', $hold);
set($c->uri(1), recovery_end_command => "touch $hold.met; while [ -e $hold ]; do sleep 0.1; done");
my $canceller = fork // die "fork: $!";
if ($canceller == 0)
{
	poll_until(sub { -e "$hold.met" });
	exec 'psql', '-Xq', '-o', '/dev/null', '-d', $c->uri(1), '-c',
		"SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query LIKE 'SELECT mtm.add_node%'";
}
mtm_is('given up while the copy is in recovery', 6, qr/The copy is a member and continues/, @add);
waitpid $canceller, 0;
ok(-e "$dir/pg_multimaster/node", 'the copy stays');
unlink $hold, "$hold.met";
ok(poll_until(sub { $c->query(1, "$learners AND connected") }), 'it goes on by itself');
like(mtm_ok('the same command again', @add), qr/node \d is online/, 'makes it a node');
has_joined($port, 'which serves');

# --- replay cancels what it is asked -------------------------------------------------------

my $lagging = "$c->{dir}.lagging";
my $its_port = $port + 1;
my $there = "host=$lagging.mtm port=$its_port user=postgres dbname=mydb";
# A recovery conflict cancels only queries in the table's database
$c->home->query(1, 'CREATE TABLE t AS SELECT 1 AS a');
mtm_ok('a standby', 'standby', 'create', '--from', $c->uri(1), '--dir', $lagging, '--port', $its_port);
set($there, max_standby_streaming_delay => 0, hot_standby_feedback => 'off');
my $admin = $c->home->session(2);
my $readers = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'reader'";
open my $reader, '|-', 'psql', '-Xq', "$there application_name=reader" or die $!;
ok(poll_until(sub { psql_ok($there, $readers) }), 'an ordinary standby has a client');
# its look at node 2 takes that long
set($c->uri(2), pre_auth_delay => 2);
$admin->send("SELECT mtm.add_node('host=127.0.0.1 port=$its_port')");
ok(poll_until(sub {
	$c->home->query(1, $_) for 'UPDATE t SET a = a + 1', 'VACUUM t';
	slurp("$lagging.mtm/server.log") =~ /conflict with recovery(.*\n){1,3}.*check_peer/ }), 'replay cancels a question');
set($c->uri(2), pre_auth_delay => 0);
my ($id, $error) = $admin->receive;
like($id, qr/^\d$/, 'it is asked again') or diag($error);
has_joined($its_port, 'and becomes a node');
is(psql_ok($there, $readers), 0, 'without that session');
close $reader;

# --- its recovery has ended, and its worker has not started ----------------------------------

my $unstarted = "$c->{dir}.unstarted";
my $call = "SELECT mtm.add_node('host=127.0.0.1 port=" . ($port + 2) . "')";
mtm_ok('another standby', 'standby', 'create', '--from', $c->uri(1), '--dir', $unstarted, '--port', $port + 2);
run_as_server('mkdir', "$unstarted/pg_multimaster/epoch.new");
$admin->send($call);
ok(poll_until(sub { slurp("$unstarted.mtm/server.log") =~ /could not create file.*epoch/ }), 'its worker cannot start');
$c->query(2, "SELECT pg_cancel_backend($admin->{backend})");
like(($admin->receive)[1], qr/^57014/, 'the call is given up');
$admin->query("SET statement_timeout = '2s'");
$admin->send($call);
like(($admin->receive)[1], qr/^57014/, 'the next one waits for it, too');
rmdir "$unstarted/pg_multimaster/epoch.new" or die $!;
like($c->home->query(2, $call), qr/^\d$/, 'and makes it a node when it can be one');
has_joined($port + 2, 'which serves');

# The final comparison needs the servers.
done_testing();
run_as_server(pg_program('pg_ctl'), '-D', $_, '-m', 'immediate', '-w', '-s', 'stop') for $dir, $lagging, $unstarted;
