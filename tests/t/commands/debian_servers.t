#!/usr/bin/perl
# Debian's servers as pg_createcluster makes them, and root, who is let in as "postgres" through
# the Unix socket: one command makes a cluster of them.  The same command with --referee adds that,
# and a node that is rebuilt is the same server of Debian's afterwards.
use strict;
use warnings;

use Cwd qw(abs_path);
use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;
use Time::HiRes qw(time);

use MtmCommand;
use MtmLogs qw(watch_logs);
use MtmServer qw(free_ports pg_program);
use MtmVerdict qw(record_speed);

plan skip_all => 'needs root and Debian\'s pg_createcluster' if $> != 0 || !-x '/usr/bin/pg_createcluster';

# Servers, directories and processes of its own; all of it ends with the test
if (!$ENV{MTM_IN_NAMESPACE})
{
	my ($version) = qx(@{[ pg_program('postgres') ]} --version) =~ /(\d+)/;
	plan skip_all => "Debian's tools know no PostgreSQL $version here" unless -d "/usr/lib/postgresql/$version/bin";
	plan skip_all => 'no namespaces here' if system('unshare -m --pid --fork true 2>/dev/null') != 0;
	chomp(my $share = qx(@{[ $ENV{PG_CONFIG} // 'pg_config' ]} --sharedir));
	$ENV{MTM_IN_NAMESPACE} = $version;
	$ENV{MTM} //= abs_path("$FindBin::Bin/../../../cli/mtm");
	my $root = "/usr/lib/postgresql/$version";
	my $from = abs_path(pg_program('..'));
	exec 'unshare', '-m', '--propagation', 'private', '--pid', '--fork', '--kill-child', '--mount-proc', 'sh', '-ec', <<'SH', 'sh',
[ "$1" = "$2" ] || mount --bind "$1" "$2"
[ "$3" = "$4" ] || mount --bind "$3" "$4"
for dir in /etc/postgresql /var/lib/postgresql /var/log/postgresql /run/postgresql; do
	mount -t tmpfs tmpfs $dir
	chown postgres:postgres $dir
done
shift 4
exec "$@"
SH
		$from, $root, $share, "/usr/share/postgresql/$version", $^X, $0 or die;
}

watch_logs('/var/log/postgresql', '/var/lib/postgresql');
delete @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PGPASSWORD)};
my $version = $ENV{MTM_IN_NAMESPACE};
my $port = free_ports(3);
my @names = qw(one two third);
my $making = join ' ', map { "{ pg_createcluster $version $names[$_] -p @{[ $port + $_ ]} && pg_ctlcluster $version $names[$_] start; } >/dev/null 2>&1 &" } 0 .. 2;
system("$making wait");
my @create = ('cluster', 'create', "one=port=$port dbname=mydb", 'two=port=' . ($port + 1), '--yes');

my $started = time;
my $text = mtm_ok('two fresh servers become a cluster', @create);
record_speed(time - $started, '<', 60, 'two fresh servers become a cluster, s');
like($text, qr/either stops all writes.*--referee/s, 'with a warning');
like($text, qr/^two: node 2 is online$/m, 'both are online');
like(qx(pg_lsclusters), qr/one +$port online.*two +\d+ online/s, "Debian's tools know that they run");

$text = mtm_ok('the same with a referee', @create, '--referee', 'port=' . ($port + 2));
like($text, qr/^The cluster already exists, and the referee can be added\.$/m, 'leaves the nodes as they are');
unlike($text, qr/one: (?:settings|restarting)/, 'and does not restart them');
my $members = "SELECT string_agg(kind || ' ' || state, ', ' ORDER BY id) FROM mtm.nodes()";
ok(poll_until(sub { psql_ok("port=$port dbname=mydb", $members) eq 'node online, node online, referee online' }), 'it votes');
mtm_is('once more', 0, qr/^The cluster already exists: /m, @create, '--referee', 'port=' . ($port + 2));
mtm_is('as in a playbook', 0, qr/^nothing changed: /m, @create, '--referee', 'port=' . ($port + 2), '--if-not-exists');
mtm_is('root gets the status', 0, qr/^3 of 3 nodes are online/m, 'status', '-p', $port, '-d', 'mydb');
mtm_is('and reaches all nodes', 0, qr/^changed work_mem$/m, 'config', 'set', 'work_mem=9MB', '-p', $port, '-d', 'mydb');
mtm_is('a role that it has named is not replaced', 3, qr/Peer authentication failed for user "app"/, 'status', '-d', "port=$port dbname=mydb user=app");
mtm_is('the error is that of the better login', 3, qr/database "none" does not exist/, 'status', '-p', $port, '-d', 'none');

# --- a node gets a new copy ---------------------------------------------------------

my $etc = "/etc/postgresql/$version/two";
my @rebuild = ('node', 'rebuild', '--dir', "/var/lib/postgresql/$version/two", '--yes', '--from');
psql_ok("port=$port dbname=mydb", 'CREATE TABLE t (a int)', "ALTER ROLE postgres PASSWORD 'for-the-test'");
system("cp -a $etc /run/postgresql/before && pg_ctlcluster $version two stop") == 0 or die;
mtm_ok('rebuilt by root', @rebuild, "port=$port dbname=mydb");
like(qx(pg_lsclusters), qr/two +\d+ online/, 'it runs as the server that it was');
is(qx(diff -r /run/postgresql/before $etc), '', 'its configuration is as it was');
is(psql_ok("port=$port dbname=mydb", 'SHOW max_slot_wal_keep_size'), '-1', 'and so is the node that was copied');

# The server's user, with a password that each step needs
system("pg_ctlcluster $version two stop") == 0 or die;
my $command = join ' ', map { "'$_'" } $ENV{MTM}, @rebuild, "host=127.0.0.1 port=$port user=postgres dbname=mydb";
my $said = qx(runuser -u postgres -- env PGPASSWORD=for-the-test $command 2>&1);
is($?, 0, 'rebuilt by the server\'s user') or diag($said);
ok(poll_until(sub { (psql("port=$port dbname=mydb", $members))[1] =~ /^node online, node online, referee online$/m }), 'all are online');

done_testing();
