#!/usr/bin/perl
# What keeps a copy from becoming a node is told before it is made, all of it at once; and
# what was changed for a copy is put back when it is given up.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Socket qw(AF_INET6 SOCK_STREAM inet_pton pack_sockaddr_in6);
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);

my $c = MtmCluster->new(referee => 1);
my $port = free_ports(1);
my $dir = "$c->{dir}.new";
my @add = ('node', 'add', '--from', $c->uri(1), '--dir', $dir, '--port', $port);
my $set = q{SELECT string_agg(name || ' ' || setting, ', ' ORDER BY name) FROM pg_file_settings WHERE sourcefile ~ 'auto.conf'
	AND name <> 'multimaster.standard'};

sub nothing_was_made
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	ok(!-e $dir && !-e "$dir.mtm", "$name: nothing was made");
	is($c->query(1, "SELECT count(*) FROM pg_roles WHERE rolname LIKE 'standby%'"), '0', 'no role is left');
	is($c->query(1, 'SELECT count(*) FROM pg_replication_slots'), '0', 'no slot');
	is($c->query(1, 'SHOW max_slot_wal_keep_size'), '-1', 'and no setting');
	return is($c->query(1, $set), '', 'in no file');
}

# --- all at once ------------------------------------------------------------

my $said = mtm_is('nobody would reach it', 2, qr/the cluster has a referee, which is only supported with two nodes/, @add, '--host', '/nowhere');
like($said, qr{$_ cannot reach this machine as /nowhere, port $port: .*No such file}, "$_ would not") for 'node 1', 'node 2', 'the referee';
unlike($said, qr/copying/, 'before it is copied');
nothing_was_made('refused');

$c->home->query(1, 'SELECT mtm.drop_referee()');
socket my $six, AF_INET6, SOCK_STREAM, 0;
SKIP:
{
	skip 'no IPv6 here', 2 unless $six && bind $six, pack_sockaddr_in6(0, inet_pton(AF_INET6, '::1'));
	mtm_is('rules that keep the others out', 2, qr/inherits the pg_hba\.conf of node 1, which does not allow postgres from ::1: node 2 connects/,
		@add, '--host', '::1');
}

# Programs without the libraries
my $bin = "$c->{dir}.bin";
mkdir $bin or die $!;
symlink pg_program($_), "$bin/$_" or die $! for qw(initdb pg_ctl postgres);
open my $f, '>', "$bin/pg_config" or die $!;
print $f "#!/bin/sh\necho /nowhere\n";
close $f;
chmod 0755, "$bin/pg_config";
mtm_is('libraries that are not here', 2, qr{libraries used by the source server are missing from /nowhere: .*multimaster}, @add,
	'--host', '127.0.0.1', '--pgbin', $bin);

# A password that the others have in a file of theirs
my ($port2) = $c->uri(2) =~ /port=(\d+)/;
my $data = $c->data_directory(2);
$c->query(1, "CREATE ROLE link SUPERUSER LOGIN PASSWORD 'x'");
my $passfile = "$c->{dir}.pass";
open $f, '>', $passfile or die $!;
print $f "*:*:*:*:x\n";
close $f;
chmod 0600, $passfile;
chown((getpwnam 'postgres')[2], -1, $passfile) if $> == 0;
my $rules = slurp("$data/pg_hba.conf");
open $f, '>', "$data/pg_hba.conf" or die $!;
print $f "host all link all scram-sha-256\n$rules";
close $f;
$c->query(2, 'SELECT pg_reload_conf()');
$c->home->query(1, "SELECT mtm.alter_node(2, 'host=127.0.0.1 port=$port2 dbname=@{[ $c->home_name ]} user=link passfile=$passfile')");
rename $passfile, "$passfile.away" or die $!;
mtm_is('a password that is not on this machine', 2, qr/node 2 requires a password, but the user \S+ on this machine has none configured/,
	@add, '--host', '127.0.0.1');
nothing_was_made('refused');
rename "$passfile.away", $passfile or die $!;

# --- interrupted -------------------------------------------------------------

$c->query(1, 'CREATE TABLE big AS SELECT i, repeat(md5(i::text), 20) FROM generate_series(1, 100000) i');

# Returns what it has said, and leaves its status in $?
sub while_it_copies
{
	my ($code) = @_;
	my $text = '';
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", @add, '--host', '127.0.0.1';
	}
	while (my $line = <$out>)
	{
		$text .= $line;
		$code->($pid) if $line =~ /^copying/;
	}
	close $out;
	return $text;
}

$said = while_it_copies(sub { kill 'INT', @_ });
is($? >> 8, 7, 'interrupted while it was copied') or diag($said);
like($said, qr/max_slot_wal_keep_size on the primary is now/, 'after the slot got a limit');
nothing_was_made('given up');

$said = while_it_copies(sub { $c->kill(1) });
isnt($?, 0, 'the source dies while it is copied');
like($said, qr/could not remove the role.* from the primary.*same command again/s, 'which cannot be undone there');
$c->start(1);
$c->wait_online;

# --- and it works -------------------------------------------------------------

like(mtm_ok('without an obstacle', @add, '--host', '127.0.0.1'), qr/earlier attempt.*node \d is online/s, 'it tidies up, and becomes a node');
is($c->query(1, $set), '', 'the limit is gone with the slot');
unlike(slurp("$dir/postgresql.auto.conf"), qr/max_slot_wal_keep_size/, 'and did not come along');
ok(-e "$dir.mtm/mtm_c_new.service", 'a unit for the system is there');

# The final comparison needs the servers.
done_testing();
run_as_server(pg_program('pg_ctl'), '-D', $dir, '-m', 'immediate', '-w', '-s', 'stop');
