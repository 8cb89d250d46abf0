# A major upgrade of a server that postgresql-common manages and that asks for passwords.  It is a
# cluster of one node.  A mount namespace keeps it apart from this machine's own servers.

use strict;
use warnings;

use Test::More;

BEGIN
{
	plan skip_all => 'needs postgresql-common and a mount namespace'
	  if !-x '/usr/bin/pg_createcluster' || system('unshare -m true 2> /dev/null') != 0;
	exec 'unshare', '-m', $^X, $0, 'inside' unless @ARGV;
}

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmMajor;
use MtmServer qw(free_ports short_tempdir);

sub run
{
	my ($code, $text) = MtmCluster::run_program(@_);
	die "@_: $text" if $code != 0;
	return $text;
}

my $old = postgres_version();
my $top = short_tempdir();
my $port = free_ports(1);
my $login = "host=127.0.0.1 port=$port dbname=shop user=admin";
my @upgrade = ('node', 'upgrade', '--dir', "$top/main", '--pgbin', "/usr/lib/postgresql/$new_version/bin", '-d', $login, '--yes');
my ($uid, $gid) = (getpwnam 'postgres')[ 2, 3 ];

chown $uid, $gid, $top;
run('mount', '--mkdir', '-t', 'tmpfs', '-o', "uid=$uid,gid=$gid,mode=755", 'none', $_) for qw(/etc/postgresql /var/log/postgresql /run/postgresql);
run('mount', '-t', 'tmpfs', 'none', '/run/systemd') if -d '/run/systemd';
run('mount', '-t', 'tmpfs', '-o', 'mode=755', 'none', '/mnt');
run('mount', '--mkdir', '--rbind', "/usr/lib/postgresql/$old", "/mnt/$old");
run('mkdir', '-m', '755', "/mnt/$new_version");
run('ln', '-s', $new_pgbin, "/mnt/$new_version/bin");
run('mount', '--rbind', '/mnt', '/usr/lib/postgresql');

my $created = run('pg_createcluster', $old, 'main', '-d', "$top/main", '-p', $port, '--locale', 'C.UTF-8', '--start', '--', '--wal-segsize=4');

END
{
	local $?;
	MtmCluster::run_program('pg_ctlcluster', $_, 'main', 'stop') for $created ? ($old, $new_version) : ();
}

$ENV{PGPASSWORD} = 'secret';
psql_ok("host=/run/postgresql port=$port", "CREATE ROLE admin SUPERUSER LOGIN PASSWORD 'secret'", 'CREATE DATABASE shop');
mtm_ok('a cluster', 'cluster', 'create', "main=$login", '--yes');
psql_ok($login, 'CREATE EXTENSION ltree', 'CREATE TABLE t (id serial PRIMARY KEY, p ltree)', "INSERT INTO t (p) VALUES ('a.b')");
mtm_ok('begin', 'cluster', 'upgrade', 'begin', '--to', $new_version, '-d', $login);

mtm_is('the only node', 6, qr/no node would accept clients/, @upgrade);
run('mkdir', '-p', "/etc/postgresql/$new_version/main");
mtm_is('the name is taken', 6, qr/main already exists/, @upgrade, '--force');
run('rm', '-r', "/etc/postgresql/$new_version");

my (undef, $text, @calls) = mtm_until_step('KILL', 1, 'postgresql.conf.before-mtm', '^$', @upgrade, '--force');
is(scalar @calls, 1, 'killed while both versions have a configuration') or diag($text);
mtm_is('the upgrade', 0, qr/data remains in/, @upgrade, '--force');
like(run('pg_lsclusters', '-h'), qr{\A$new_version +main +$port +online +postgres +$top/main .*\n\z}, 'the system knows only the new server');
run('rm', '-r', "/etc/postgresql/$old");
run('pg_ctlcluster', $new_version, 'main', 'restart');
mtm_ok('it does not need the old configuration', 'status', '--wait', '-d', $login);
mtm_ok('finish', 'cluster', 'upgrade', 'finish', '-d', $login);
is(psql_ok($login, 'ALTER EXTENSION ltree UPDATE', "INSERT INTO t (p) VALUES ('a.c')", "SELECT count(*) FROM t WHERE p <@ 'a'", 'SHOW cluster_name'),
	"2\n$new_version/main", 'and takes writes');

done_testing();
