#!/usr/bin/perl
# mtm cluster create over fresh servers with SCRAM: everything that is wrong in one run,
# nothing changed without consent, safe to interrupt and to repeat, no secret in sight.
use strict;
use warnings;

use Fcntl qw(O_NONBLOCK O_WRONLY);
use FindBin;
use lib "$FindBin::Bin/..";
use JSON::PP;
use Test::More;
use Time::HiRes qw(time);

use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program);

my $password = 'Sesame-open';
my $port = free_ports(4);
my @servers = map { MtmServer->new(port => $port + $_) } 0 .. 3;
my $last = $servers[3];
sub admin { my ($server, $database) = @_; return "host=$server->{dir} port=$server->{port} user=postgres dbname=" . ($database // 'postgres'); }

for my $server (@servers)
{
	psql_ok(admin($server), "ALTER ROLE postgres PASSWORD '$password'");
	$server->write_hba('local all all trust', 'host all all 127.0.0.1/32 scram-sha-256');
	psql_ok(admin($server), 'SELECT pg_reload_conf()');
}
$ENV{PGPASSWORD} = $password;
$ENV{PGUSER} = 'postgres';

sub named { my ($name, $server) = @_; return "$name=host=127.0.0.1 port=$server->{port} dbname=mydb"; }
my @three = map { named(('a' .. 'c')[$_], $servers[$_]) } 0 .. 2;
my @create = ('cluster', 'create');

# What the command must not have left behind
sub untouched
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my @changed = grep {
		psql_ok(admin($_), "SELECT (SELECT count(*) FROM pg_roles WHERE rolname = 'mtmuser') + (SELECT count(*) FROM pg_database WHERE datname = 'mydb')"
			. " + (SELECT count(*) FROM pg_file_settings WHERE sourcefile LIKE '%auto.conf')") ne '0'
	} @servers;
	return is(scalar @changed, 0, "$name: nothing was changed");
}

# --- the command line -------------------------------------------------------

mtm_is('a server without a name', 1, qr/has no name.*a="host=/s, @create, 'host=127.0.0.1 dbname=mydb');
mtm_is('one name twice', 1, qr/two servers are called "a"/, @create, $three[0], $three[0]);
mtm_is('a password for all to see', 1, qr/can be seen in the list of processes/, @create, "$three[0] password=x");
mtm_is('no database', 1, qr/no database was specified/, @create, 'a=host=127.0.0.1');
mtm_is('no network', 1, qr/is not a network address such as/, @create, @three, '--nodes-from', 'all');
mtm_is('a referee for three', 1, qr/requires exactly two nodes/, @create, @three, '--referee', 'host=127.0.0.1');

# --- look ---------------------------------------------------------------------

my $findings = mtm_is('three fresh servers', 8, qr/Ready to become a cluster .* restart of a, b, c\./, @create, @three, '--dry-run');
like($findings, qr/^$_ +shared_preload_libraries .* change +ALTER SYSTEM SET shared_preload_libraries = 'multimaster', restart$/m, "$_ is to load the library")
	for qw(a b c);
my $json = decode_json(mtm_is('the same as JSON', 8, qr/"verdict": "ready"/, @create, @three, '--dry-run', '--json'));
is_deeply([ grep { $_->{verdict} eq 'by hand' } @{ $json->{servers} } ], [], 'and nothing is to be done by hand');
mtm_is('without a terminal and --yes', 6, qr/nothing was changed.*--dry-run, then run the command with --yes/s, @create, @three);
untouched('after looking');

mtm_is('a referee without its database', 2, qr/^referee +database mydb +none .* by hand/m, @create, @three[ 0, 1 ], '--yes',
	'--referee', "host=127.0.0.1 port=$servers[2]{port} dbname=mydb");

# Everything that is wrong, at once
$servers[1]->stop;
psql_ok(admin($last), 'CREATE DATABASE mydb');
psql_ok(admin($last, 'mydb'), 'CREATE TABLE t (a int)');
$findings = mtm_is('several problems', 3, qr/problems are left for you to fix first/, @create, @three, named('d', $last), '--yes');
like($findings, qr/^b +connection .*refused.* by hand/m, 'a server that does not run');
like($findings, qr/^d +database mydb +1 object,.* by hand +make a cluster of d alone/m, 'and one that has data');
psql_ok(admin($last), 'DROP DATABASE mydb');
$servers[1]->start;
{
	local $ENV{PGPASSWORD} = 'wrong';
	like(mtm_is('a wrong password', 3, qr/password authentication failed/, @create, @three, '--yes'),
		qr/PGPASSWORD or a password file/, 'with a remedy');
}
like((mtm(@create, @three[ 0, 1 ]))[1], qr/warning: two nodes .* the failure of either stops all writes\n.*--referee/,
	'two nodes alone: told before consent is asked');
like(mtm_is('a database that is not there', 3, qr/database "nix" does not exist/, 'status', '-d', "host=127.0.0.1 port=$port dbname=nix"),
	qr/Authentication succeeded; the server's databases are: postgres/, 'does not blame the password');
untouched('after the refusals');

# --- interrupted, and again -------------------------------------------------

# A statement that a killed command has left running.  It commits when it is canceled.
{
	my $sleeper = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
	my @look = (@create, named('d', $last), '--dry-run');
	open my $earlier, '-|', pg_program('psql'), '-Xq', '-d', admin($last) . ' application_name=mtm', '-c',
		q{CREATE ROLE mtmuser SUPERUSER LOGIN; DO 'BEGIN PERFORM pg_sleep(100); EXCEPTION WHEN query_canceled THEN NULL; END'} or die $!;
	poll_until(sub { psql_ok(admin($last), "SELECT count(*) $sleeper") }) or die "the statement has not started\n";
	mtm_is('an earlier command outlasts the timeout', 2, qr/^d +earlier command +running in process \d+ .* by hand/m, @look, '--timeout', 1);

	my $output = '';
	open my $later, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", @look or die $!;
	while (my $line = <$later>)
	{
		psql_ok(admin($last), "SELECT pg_cancel_backend(pid) $sleeper") if $output eq '';
		$output .= $line;
	}
	close $_ for $later, $earlier;
	like($output, qr/^d +role mtmuser +superuser, login /m, 'otherwise the command waits for it, and sees its result');
	psql_ok(admin($last), 'DROP ROLE mtmuser');
}

psql_ok(admin($servers[2]), "CREATE ROLE app LOGIN PASSWORD 'of the application'");
psql_ok(admin($_), "CREATE ROLE web LOGIN PASSWORD 'of the shop'") for @servers[ 0 .. 2 ];
like(mtm_is('roles', 8, qr/Ready/, @create, @three, '--dry-run'), qr/^c +passwords of roles +stored differently: postgres, web +as on a +change/m,
	'one password is stored in two ways');
# Each login there takes a second, so the nodes are not made before the interrupt comes
psql_ok(admin($servers[2]), 'ALTER SYSTEM SET pre_auth_delay = 1', 'SELECT pg_reload_conf()');
my $processes = watch_processes("$servers[0]{dir}/processes");
my $pid = open(my $out, '-|') // die "fork: $!";
if ($pid == 0)
{
	open STDERR, '>&', \*STDOUT;
	exec $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", @create, @three, '--yes' or die;
}

# The statement is to be sent and not read yet, when a server drops a cancel.  A full pipe holds mtm just before it.
sub stop_its_backend
{
	sysopen my $pipe, "/proc/$pid/fd/1", O_WRONLY | O_NONBLOCK or die "output of mtm: $!";
	1 while syswrite $pipe, "\n" x 4096;
	my $backend;
	poll_until(sub {
		$backend = eval { psql_ok(admin($servers[0]), "SELECT pid FROM pg_stat_activity WHERE datname = 'mydb' AND application_name = 'mtm'"
				. " AND (query ~ '^CREATE EXTENSION' AND state = 'idle' OR query ~ 'init_cluster')") };
		# The server may still be restarting, and psql then succeeds with a FATAL message.
		($backend // '') =~ /^\d+\z/;
	}) or die "mtm does not make the extension\n";
	kill 'STOP', $backend;
	return $backend;
}

my ($said, $backend) = ('');
while (my $line = <$out>)
{
	$said .= $line if $line ne "\n";
	$backend = stop_its_backend() if $line =~ /^c: restarting/;
	next unless $line =~ /^creating the cluster/;
	kill 'INT', $pid;
	select undef, undef, undef, 0.3;
	kill 'CONT', $backend // die 'no backend was stopped';
}
close $out;
is($? >> 8, 7, 'interrupted while the nodes are made') or diag($said);
like($said, qr/interrupted: the servers are unchanged except for their settings/, 'and says how the servers are');
is(scalar(grep { -e "$_->{data}/pg_multimaster/node" } @servers), 0, 'none is a node');

psql_ok(admin($servers[2]), 'ALTER SYSTEM RESET pre_auth_delay', 'SELECT pg_reload_conf()');
my $started = time;
$said = mtm_ok('the same command goes on', @create, @three, '--yes', '--nodes-from', '10.1.0.0/16');
note(sprintf 'made in %.1f s', time - $started);
like($said, qr/c: node 3 is online/, 'until all are online');
like($said, qr/^the roles and the database are the same on all nodes$/m, 'and compares them');
unlike($said, qr/restarting/, 'without another restart');
my $seen = $processes->();
unlike($seen, qr/$password/, 'no password in the list of processes');

like(slurp("$servers[1]{data}/pg_hba.conf"), qr/^# BEGIN mtm cluster.*\nhost +all +"mtmuser" +10\.1\.0\.0\/16 +scram-sha-256\n.*^# END mtm cluster\n/ms,
	'nodes to come are let in');
my @nodes = map { admin($_, 'mydb') } @servers[ 0 .. 2 ];
psql_ok($nodes[0], 'CREATE TABLE t (a int PRIMARY KEY)', 'INSERT INTO t VALUES (1)');
ok(poll_until(sub { (psql($nodes[2], 'SELECT a FROM t'))[1] eq '1' }), 'it is a cluster');
my $secrets = "SELECT string_agg(rolname || rolpassword, ' ' ORDER BY rolname) FROM pg_authid WHERE rolname IN ('app', 'mtmuser', 'web')";
my @secrets = map { psql_ok($_, $secrets) } @nodes;
like($secrets[0], qr/^appSCRAM.* mtmuserSCRAM.* webSCRAM/, 'roles come with their passwords');
is_deeply([ @secrets[ 1, 2 ] ], [ @secrets[ 0, 0 ] ], 'which are the same everywhere');
my ($nodes_password) = psql_ok($nodes[0], "SELECT encode(pg_read_binary_file('pg_multimaster/node'), 'escape')") =~ /members = (\w+)/;
($nodes_password) = pack('H*', $nodes_password) =~ /password=(\w+)/;
ok(length $nodes_password >= 32, 'the nodes have a long password');
unlike($seen . join('', map { $_->log } @servers), qr/\Q$nodes_password\E|SCRAM-SHA-256\$/, 'which is in no log and no list of processes');

# --- the cluster is there -----------------------------------------------------

mtm_is('once more', 0, qr/^The cluster already exists: these servers are its nodes\.$/m, @create, @three, '--yes');
mtm_is('a node and a new server', 2, qr/^a +cluster +node 1 of .*mtm node add/m, @create, $three[0], named('d', $last), '--yes');

# The function, too
my @pair = map { MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'max_worker_processes = 20' ]) } 1, 2;
psql_ok($pair[0]->uri, 'CREATE EXTENSION multimaster');
like((psql($pair[0]->uri, sprintf 'SELECT mtm.init_cluster($$%s$$, ARRAY[$$%s$$])', map { $_->uri } @pair))[1],
	qr/WARNING: .*two nodes .* the failure of either stops all writes/, 'mtm.init_cluster() warns of two nodes alone');

done_testing();
