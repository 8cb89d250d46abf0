# A major upgrade with TLS, WAL archives and a read-only database, during which a node loses its volume.

use strict;
use warnings;

use Cwd qw(getcwd);
use File::Path qw(remove_tree);
use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmMajor;
use POSIX ();
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=5s', 'archive_mode=on' ]);
my ($postgres, $frozen) = map { $c->uri(1) =~ s/mydb/$_/r } 'postgres', 'frozen';
my $old_version = version_of($c, 1);
my $login = 'host=127.0.0.1 user=postgres dbname=mydb port=' . port(1);
my $cwd = getcwd();
my $runner;

sub port { my ($n) = @_; return $c->{port} + $n - 1; }

END { local $?; kill('INT', $runner) && waitpid $runner, 0 if $runner; }

mtm_ok('a certificate authority', qw(cert init-ca), "$c->{dir}/pki");
for my $n ($c->nodes)
{
	mtm_ok("a certificate for node $n", qw(cert issue), "$c->{dir}/pki", "n$n", qw(--host 127.0.0.1 --install), "$c->{dir}/node$n");
	psql_ok($c->uri($n), 'ALTER SYSTEM SET ssl = on', "ALTER SYSTEM SET archive_command = 'true $n'", 'SELECT pg_reload_conf()');
}
psql_ok($postgres, 'CREATE DATABASE frozen');
psql_ok($frozen, 'CREATE TABLE kept AS SELECT 42 a', 'ALTER DATABASE frozen SET default_transaction_read_only = on');
$c->query(1, 'CREATE TABLE t AS SELECT 1 a');
cluster_ok($c, 'upgrade', 'begin', '--to', $new_version);

my @check = upgrade_words($c, 1, '--check', '--archive-command');
mtm_is('the old archive', 6, qr/cannot continue its WAL archive/, @check, 'true 1');
mtm_is("another node's archive", 6, qr/same as on node 2/, @check, 'true 2');
mtm_is('an empty command', 6, qr/must not be empty/, @check, '');

# Certificates are named relative to the current directory
chdir $c->{dir} or die $!;
my @upgrade = (qw(node upgrade --yes --dir node1 --pgbin), $new_pgbin, '-d', "$login sslmode=verify-full sslrootcert=pki/ca.crt");
mtm_ok('a standby', qw(standby create --dir standby --tls --ca pki/ca.crt --from), $login, '--port', MtmServer::free_ports(1));
mtm_is('is an obstacle', 6, qr/standbys or backups are connected/, @upgrade);
mtm_ok('until it is removed', qw(standby remove --dir standby));
SKIP:
{
	skip 'not root', 1 if $> != 0;
	chmod 0700, 'pki';
	mtm_is('a certificate that only root can read', 6, qr/server's user could not connect.*ca\.crt/s, @upgrade);
	chmod 0755, 'pki';
}
mtm_ok('the upgrade over TLS', @upgrade);
chdir $cwd or die $!;
is(version_of($c, 1), $new_version, 'node 1 runs the new version');
is(psql_ok($frozen, 'TABLE kept', 'SHOW transaction_read_only'), "42\non", 'the read-only database is unchanged');

# Node 1 is the first in the list, but only node 2 can be copied
$c->stop(3);
remove_tree("$c->{dir}/node3");
if (!($runner = fork // die "fork: $!"))
{
	open STDOUT, '>', "$c->{dir}/run.log";
	open STDERR, '>&', \*STDOUT;
	@ENV{qw(MTM_PASSWORD MTM_PEERS)} = ('unused', join(',', map { '127.0.0.1:' . port($_) } $c->nodes));
	exec($ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", qw(node run --role postgres --host 127.0.0.1 --port), port(3),
		'--database', $c->home_name, '--dir', "$c->{dir}/node3") or POSIX::_exit(127);
}
my $third = "$login port=" . port(3);
ok(poll_until(sub { -s "$c->{dir}/run.log" && slurp("$c->{dir}/run.log") =~ /^starting PostgreSQL/m && (psql($third, 'TABLE t'))[1] eq '1' }),
	'an empty volume is refilled') or diag(slurp("$c->{dir}/run.log"));
like(psql_ok($third, 'SHOW server_version'), qr/^$old_version\b/, 'with its own version');

kill 'INT', $runner;
waitpid $runner, 0;
undef $runner;
$c->start(3);
ok($c->wait_online, 'the node runs without its supervisor');
upgrade_ok($c, $_, '--archive-command', "true new $_") for 3, 2;
cluster_ok($c, 'upgrade', 'finish');

done_testing();
