#!/usr/bin/perl
# What a command of mtm may find in a directory or on the server that it copies: a server on its
# way down, somebody's shell, another command, a standby of the same name, and what a command left
# that was killed at the worst step.  "make interrupted" tries all steps.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use File::Basename qw(dirname);
use POSIX ();
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program);

my $program = $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm";
my $c = MtmCluster->new(nodes => 3);
my $port = free_ports(5);
my $home = dirname($c->{dir});
my ($here, $there) = map { mkdir "$home/$_" or die $!; "$home/$_/main" } 'here', 'there';
my @from = ('--from', $c->uri(1));
my $left = q{SELECT concat_ws(' ', (SELECT string_agg(rolname, ' ') FROM pg_roles WHERE rolname LIKE 'standby%'),
	(SELECT string_agg(slot_name, ' ') FROM pg_replication_slots), to_regnamespace('mtm_standby'),
	(SELECT string_agg(name, ' ') FROM pg_file_settings WHERE sourcefile ~ 'auto.conf' AND setting <> '' AND name <> 'multimaster.standard'))};

# Starts a program; the handle has all that it says
sub beside
{
	my (@command) = @_;
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec @command or POSIX::_exit(127);
	}
	return wantarray ? ($out, $pid) : $out;
}

sub outcome
{
	my ($out) = @_;
	my $said = do { local $/; <$out> } // '';
	close $out;
	return (MtmVerdict::exit_code(), $said);
}

sub killed_before
{
	my ($pattern, @line) = @_;
	my ($code, $said, @steps) = mtm_until_step('KILL', 1, $pattern, '^$', @line);
	is(scalar @steps, 1, "$line[0] $line[1] is killed before: $pattern") or diag($said);
	return;
}

# --- a server that is shutting down ---
{
	my $dir = $c->data_directory(2);
	open my $client, '|-', pg_program('psql'), '-Xq', '-d', $c->uri(2) . ' application_name=holder' or die $!;
	ok(poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'holder'") }), 'a client');
	kill 'TERM', slurp("$dir/postmaster.pid") =~ /^(\d+)/;
	ok(poll_until(sub { slurp("$dir/postmaster.pid") =~ /^stopping/m }), 'keeps the server from ending');
	mtm_is('start', 7, qr/the server of node 2 is still shutting down after 1 s/, 'sandbox', 'start', $c->{dir}, 2, '--timeout', 1);
	my $start = beside($program, 'sandbox', 'start', $c->{dir}, 2, '--wait');
	like(scalar <$start>, qr/the server of node 2 is shutting down/, 'another one waits');
	close $client;
	my ($code, $said) = outcome($start);
	is($code, 0, 'and starts it when it has ended') or diag($said);
	like($said, qr/node 2: started.*node 2: online/s, 'online');
}

# --- a shell of the server's user in the data directory ---
{
	my ($shell, $pid) = beside(as_server_user('/bin/sh', '-c', 'cd "$0" && echo $$ && exec sleep 300', $c->data_directory(2)));
	my $sleeper = <$shell> + 0;
	mtm_ok($_, 'sandbox', $_, $c->{dir}, 2) for 'kill', 'start';
	like(slurp("/proc/$sleeper/stat"), qr/\) S /, 'the shell lives');
	kill 'KILL', $sleeper;
	close $shell;
	ok($c->wait_online, 'all are online');
}

# --- two commands at once ---
{
	my @both = map { scalar beside($program, 'standby', 'create', @from, '--dir', $here, '--port', $port) } 1, 2;
	my @outcomes = sort { $a->[0] <=> $b->[0] } map { [ outcome($_) ] } @both;
	is("$outcomes[0][0] $outcomes[1][0]", '0 6', 'one makes the standby, the other is refused') or diag(map { $_->[1] } @outcomes);
	mtm_ok('the standby follows', 'standby', 'verify', '--dir', $here);
}

# --- a directory of the same name elsewhere ---
{
	my $login = q{SELECT rolpassword || (SELECT count(*) FROM pg_hba_file_rules WHERE 'standby_main' = ANY (user_name))
		FROM pg_authid WHERE rolname = 'standby_main'};
	my $before = $c->query(1, $login);
	like($before, qr/^SCRAM/, 'the standby has a login');
	mtm_is('a second standby', 6, qr/the name "standby_main" is in use.*--name/s, 'standby', 'create', @from, '--dir', $there, '--port', $port + 1);
	is($c->query(1, $login), $before, 'leaves it alone');

	my @add = ('node', 'add', @from, '--dir', $there, '--port', $port + 1, '--host', '127.0.0.1');
	killed_before('mtm.add_node', @add);
	mtm_ok('a new node, given again', @add);
	is($c->query(1, $login), $before, 'so does that');
	my @rebuild = ('node', 'rebuild', @from, '--dir', $there, '--yes', '--force');
	killed_before('CREATE SCHEMA|INSERT INTO', @rebuild);
	mtm_ok('its rebuild, given again', @rebuild);
	is($c->query(1, $login), $before, 'and that');
	is($c->home->query(1, $left), 'standby_main mtm_standby', 'they leave nothing of their own');
}

# --- killed while it removes ---
killed_before('remove .*/global$', 'standby', 'remove', '--dir', $here);
killed_before('remove .*/passfile$', 'standby', 'remove', '--dir', $here);
mtm_ok('standby remove, given again', 'standby', 'remove', '--dir', $here);
ok(!-e $here && !-e "$here.mtm", 'removes all');
is($c->home->query(1, $left), '', 'on the primary, too');

# --- killed when commits wait for the standby ---
{
	my $primary = MtmServer->new;
	my @create = ('standby', 'create', '--from', $primary->uri, '--dir', $here, '--port', $port, '--sync');
	killed_before('remove .*/unfinished$', @create);
	mtm_ok('standby create --sync, given again', @create);
	mtm_ok('standby remove', 'standby', 'remove', '--dir', $here);
	is(psql_ok($primary->uri, $left), '', 'nothing is left');
	$primary->destroy;
}

# --- interrupted while it cleans up ---
{
	my ($code, $said, @steps) = mtm_until_step('INT', 1, 'DROP ROLE', '^$', 'node', 'rebuild', @from, '--dir', $there, '--yes', '--force');
	is(scalar @steps, 1, 'node rebuild is interrupted before it drops its role') or diag($said);
	is($c->home->query(1, $left), '', 'that is brought to its end');
	mtm_ok('given again', 'node', 'rebuild', @from, '--dir', $there, '--yes', '--force');
}

# --- a rebuild of a node that is a copy itself ---
{
	my @rebuild = ('node', 'rebuild', @from, '--dir', $there, '--yes');
	my $settings = slurp("$there/postgresql.auto.conf");
	killed_before('remove .*/pg_multimaster/node$', @rebuild, '--force');
	killed_before('pg_drop_replication_slot', @rebuild);
	killed_before('remove .*/settings$', @rebuild);
	mtm_is('node rebuild, given again', 6, qr/node 4 is online/, @rebuild);
	is(slurp("$there/postgresql.auto.conf"), $settings, 'it has its settings');
	ok(!-e "$there.rebuild", 'nothing is left beside it');
	is($c->home->query(1, $left), '', 'nor on the node that was copied');
}

# --- killed between a key and its certificate ---
for my $line ([ 'cert', 'init-ca', "$home/here/pki" ], [ 'cert', 'issue', "$home/here/pki", 'x' ])
{
	killed_before('rename to .*[.]crt$', @$line);
	mtm_ok('given again', @$line);
}

# --- a sandbox ---
{
	my $small = "$home/here/small";
	mtm_ok('another sandbox', 'sandbox', 'create', $small, '--nodes', 2, '--port', $port + 2);
	# whichever is removed last
	my (undef, undef, @steps) = mtm_until_step('KILL', 2, 'remove .*/node[12]$', '^$', 'sandbox', 'destroy', $small);
	is(scalar @steps, 2, 'sandbox destroy is killed near its end');
	mtm_ok('given again', 'sandbox', 'destroy', $small);
	ok(!-e $small, 'it removes the rest');
}

END
{
	my $status = $?;
	if ($c && $c->{owner} == $$)
	{
		system(as_server_user(pg_program('pg_ctl'), '-D', $_, '-m', 'immediate', '-w', '-s', 'stop'))
			for grep { -e "$_/postmaster.pid" } $here, $there;
		mtm('sandbox', 'destroy', "$home/here/small") if -e "$home/here/small";
		system('rm', '-rf', "$home/here", "$home/there");
	}
	$? = $status;
}
done_testing();
