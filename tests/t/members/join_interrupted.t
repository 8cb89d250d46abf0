#!/usr/bin/perl
# A node that had joined half when its server stopped finds the others under another login
# when it is started again: the same call goes on with it.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;
use Time::HiRes qw(sleep time);

use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program);

my $c = MtmCluster->new(nodes => 2);
my $home = $c->home_name;
my $port = free_ports(1);
my $dir = "$c->{dir}.new";
my $new = "host=127.0.0.1 port=$port dbname=mydb user=postgres";

sub pg_ctl { return system(as_server_user(pg_program('pg_ctl'), '-D', $dir, '-w', '-s', @_)); }

# As the manual says it: another role, then the old one is closed
sub change_login
{
	my ($name, $old) = @_;
	$c->query(1, "CREATE ROLE $name SUPERUSER LOGIN PASSWORD 'secret-of-$name'");
	for my $node ($c->nodes)
	{
		my ($at) = $c->uri($node) =~ /port=(\d+)/;
		$c->home->query(1, "SELECT mtm.alter_node($node, 'host=127.0.0.1 port=$at dbname=$home user=$name password=secret-of-$name')");
	}
	$c->query(1, "ALTER ROLE $old NOLOGIN") if $old;
	return;
}

change_login('link1');
$c->query(1, 'CREATE TABLE t (a int PRIMARY KEY)');
mtm_ok('a standby', 'standby', 'create', '--from', $c->uri(1), '--dir', $dir, '--port', $port);

# --- stopped as soon as it is no standby any more ---------------------------------

my $pid = open(my $out, '-|') // die "fork: $!";
if ($pid == 0)
{
	open STDERR, '>&', \*STDOUT;
	exec 'psql', '-XAt', '-d', $c->home->uri(1), '-c', "SELECT mtm.add_node('host=127.0.0.1 port=$port')" or exit 127;
}
open my $f, '<', "$dir/postmaster.pid" or die $!;
my $postmaster = <$f> + 0;
my $deadline = time + $TIMEOUT;
sleep 0.001 until -e "$dir/pg_multimaster/node" && !-e "$dir/standby.signal" || time > $deadline;
kill 'QUIT', $postmaster;
ok(poll_until(sub { !-e "$dir/postmaster.pid" }), 'the new server is stopped while it joins');
$c->query(1, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query LIKE 'SELECT mtm.add_node%' AND pid <> pg_backend_pid()");
my $said = do { local $/; <$out> };
close $out;
like($said, qr/Call mtm.add_node\(\) again/, 'and says how it goes on');
is($c->query(1, "SELECT kind FROM mtm.nodes() WHERE id = 3"), 'learner', 'it is a member, and no node yet');

# --- the others have another login meanwhile ------------------------------------------

change_login('link2');
for my $node ($c->nodes)
{
	my $file = $c->data_directory($node) . '/pg_hba.conf';
	my $rules = slurp($file);
	open my $hba, '>', $file or die $!;
	print $hba "host all link1 all reject\n$rules";
	close $hba;
	$c->query($node, 'SELECT pg_reload_conf()');
}
pg_ctl('-l', "$dir.mtm/server.log", 'start');
ok(poll_until(sub { slurp("$dir.mtm/server.log") =~ /pg_hba.conf rejects connection/ }), 'it gets in nowhere any more');
is(psql_ok($c->home->uri(1), "SELECT mtm.add_node('host=127.0.0.1 port=$port')"), '3', 'the same call again makes it a node');
push @{ $c->{uris} }, $new;
$c->{nodes}++;
$c->query(3, 'INSERT INTO t VALUES (1)');
$c->everywhere_is('SELECT count(*) FROM t', '1', 'it takes part');
is($c->query(1, q{SELECT count(*) FROM mtm.nodes() WHERE conninfo ~ 'user=link2'}), '3', 'all have the new login');
$c->query(1, 'DROP ROLE link1');
pg_ctl('-m', 'immediate', 'stop');
pg_ctl('-l', "$dir.mtm/server.log", 'start');
ok($c->wait_online, 'it comes back after a crash');

# The final comparison needs the servers.
done_testing();
pg_ctl('-m', 'immediate', 'stop');
