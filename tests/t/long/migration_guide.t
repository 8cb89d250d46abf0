# The commands of docs/migrate.md, and the point-in-time recovery of docs/backup.md, with only
# addresses, paths and the time replaced.  The application's database is not the cluster's home.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use File::Basename qw(dirname);
use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);
use POSIX ();
use Test::More;

my $top = "$FindBin::Bin/../../..";
my $old = MtmServer->new(conf => [ 'wal_level = logical', 'fsync = off' ]);
my $new = MtmServer->new(conf => [ 'multimaster.heartbeat_recv_timeout = 5s', 'fsync = off' ]);
my ($srv, $port, $target) = ($new->{dir}, free_ports(1), '');
system('cp', $ENV{MTM} // "$top/cli/mtm", "$srv/mtm") == 0 or die 'could not copy mtm';

sub stop { return run_as_server(pg_program('pg_ctl'), '-D', "$srv/$_[0]", '-s', 'stop'); }

END { local $?; stop($_) for grep { -e "$srv/$_/postmaster.pid" } 'node2', 'new', 'new2'; }

sub localized
{
	local ($_) = @_;
	s/host=10\.0\.0\.9/host=127.0.0.1 port=$old->{port}/g;
	s/host=10\.0\.0\.1/host=127.0.0.1 port=$new->{port}/g;
	s/--host 10\.0\.0\.2/--host 127.0.0.1 --port $port/g;
	s/10\.0\.0\./127.0.0./g;
	s{/srv/}{$srv/}g;
	s/(cluster create main="[^"]*dbname=)\w+/$1home/g;
	s/dbname=mydb/dbname=shop/g;
	s/(recovery_target_time = )'.*'/$1'$target'/;
	return /^\$ / ? join("\n", /^\$ (.*)/mg) : $_;
}

sub shell
{
	my ($script) = @_;
	my $path = "$srv:" . dirname(pg_program('psql')) . ':/usr/bin:/bin';
	return run_as_server('env', "PATH=$path", 'timeout', $TIMEOUT, 'bash', '-eo', 'pipefail', '-c', "cd $srv\n$script");
}

# --- migrate.md ---

psql_ok($old->uri, 'CREATE ROLE app LOGIN', 'CREATE DATABASE shop OWNER app');
psql_ok($old->uri('shop'), 'SET ROLE app', 'CREATE TABLE orders (id serial PRIMARY KEY, v float DEFAULT random())',
	'INSERT INTO orders SELECT FROM generate_series(1, 5000)', q{CREATE SEQUENCE "it's 100%"}, q{ALTER SEQUENCE "it's 100%" RESTART 700});

# A forgotten client, which the cutover has to stop
my $writer = fork // die $!;
if ($writer == 0)
{
	1 until (psql($old->uri('shop'), ('INSERT INTO orders DEFAULT VALUES', 'SELECT pg_sleep(0.02)') x 50))[0];
	POSIX::_exit(0);
}
my $script = join '', map { localized($_) } slurp("$top/docs/migrate.md") =~ /^```sh\n(.*?)^```/msg;
like(shell($script =~ s/--dry-run/--dry-run || [ \$? = 8 ]/r), qr/node 2 is online/, 'the migration runs');
waitpid $writer, 0;

my $second = "host=127.0.0.1 port=$port dbname=shop user=app";
my $rows = 'SELECT count(*), md5(string_agg(orders::text, \',\' ORDER BY id)) FROM orders';
cmp_ok(psql_ok($old->uri('shop'), 'SELECT count(*) FROM orders'), '>', 5000, 'the client wrote meanwhile');
is(psql_ok($_, $rows), psql_ok($old->uri('shop'), $rows), 'a node has the rows of the old server') for $new->uri('shop'), $second;
cmp_ok(psql_ok($second, 'INSERT INTO orders DEFAULT VALUES RETURNING id'), '>', psql_ok($old->uri('shop'), 'SELECT max(id) FROM orders'),
	'the sequence continues');
cmp_ok(psql_ok($second, q{SELECT nextval('"it''s 100%"')}), '>=', 700, 'and so does one that was only restarted');
is(psql_ok($old->uri, 'SELECT count(*) FROM pg_replication_slots'), 0, 'no slot is left');

# --- backup.md ---

my @examples = slurp("$top/docs/backup.md") =~ /^```\w*\n(.*?)^```/msg;

sub example { my ($text) = @_; return localized((grep { index($_, $text) >= 0 } @examples)[0] // die "no example contains $text"); }

my $first = $new->uri('shop');
my $expected = psql_ok($first, $rows);
shell('mkdir -p archive/node1 backup');
psql_ok($first, split /\n/, example('cp %p /srv/archive'));
$new->restart;
mtm_ok('archiving is on', 'status', '--wait', '-d', $first);
shell(example('pg_dumpall'));
shell(example('pg_basebackup'));
psql_ok($first, 'DELETE FROM orders');
shell(example('pg_restore'));
is(psql_ok($second, $rows), $expected, 'the dump is restored');

$target = psql_ok($first, 'SELECT now()');
psql_ok($first, 'DELETE FROM orders');
mtm_ok('the nodes are the same', 'cluster', 'verify', '-d', $first);
stop('node2');
$new->stop;
shell(example($_)) for 'recovery.signal', 'pg_ctl';
ok(poll_until(sub { (psql($first, 'SELECT pg_is_in_recovery()'))[1] eq 'f' }), 'recovery ends');
psql_ok($first, split /\n/, example('RESET restore_command'));
like(shell(example('mtm cluster create')), qr/node 1 is online/, 'the restored server becomes a cluster');
is(psql_ok($first, $rows), $expected, 'with the rows of the target time');
shell(example('mtm node add'));
like(mtm_ok('status of the new cluster', 'status', '--wait', '-d', $first), qr/This is a standard cluster/, 'it is standard again');
psql_ok($second, 'INSERT INTO orders DEFAULT VALUES');
is(psql_ok($first, $rows), psql_ok($second, $rows), "and replicates the application's database");

done_testing();
