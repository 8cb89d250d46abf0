# "mtm node upgrade" is killed within and after each of its steps, and continues when it is repeated.
# The node has a tablespace, WAL on another file system, an archive, and data that exists only there.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmMajor;
use MtmServer qw(run_as_server as_server_user pg_program short_tempdir);
use POSIX ();
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=5s', 'wal_level=logical' ]);
my $dir = "$c->{dir}/node3";
my $space = "$c->{dir}/space";
my $wal = do { local $ENV{MTM_TEST_DIR} = '/var/tmp'; short_tempdir() } . '/wal';
my ($postgres, $other) = map { $c->uri(3) =~ s/mydb/$_/r } 'postgres', 'other';
my @upgrade = upgrade_words($c, 3);
my $rows = 0;

chmod 0777, $wal =~ s{/wal$}{}r;
run_as_server('mkdir', $space);
$c->home->query(3, "SELECT mtm.set_new_databases('local')") if $c->is_standard;
psql_ok($postgres, "CREATE TABLESPACE fast LOCATION '$space'", 'CREATE DATABASE other TABLESPACE fast',
	'ALTER SYSTEM SET archive_mode = on', "ALTER SYSTEM SET archive_command = 'false'");
$c->home->query(3, "SELECT mtm.set_new_databases('replicated')") if $c->is_standard;
psql_ok($other, 'CREATE UNLOGGED TABLE own AS SELECT generate_series(1, 1000) a', "SELECT lo_from_bytea(4711, 'kept')");
$c->stop(3);
run_as_server('mv', "$dir/pg_wal", $wal);
run_as_server('ln', '-s', $wal, "$dir/pg_wal");
run_as_server('touch', "$dir/notes", "$dir/base/notes");
run_as_server(pg_program('pg_ctl'), 'start', '-D', $dir, '-l', "$dir.log", '-o', "-c cluster_name='node three'");
ok($c->wait_online, 'the node is back');

# Without a key, a transaction that is applied twice leaves two rows
$c->query(3, 'CREATE TABLE t (a int)');
$c->query(3, 'INSERT INTO t VALUES (' . ++$rows . ')');
cluster_ok($c, 'upgrade', 'begin', '--to', $new_version);

sub step { return -e "$dir.upgrade/upgrade.conf" ? (slurp("$dir.upgrade/upgrade.conf") =~ /^step = (\w+)/)[0] : 'none'; }

sub was_killed
{
	my ($step, $when) = @_;
	is(step(), $step, "killed in step $step, $when") or die "cannot continue\n";
	$c->query(1, 'INSERT INTO t VALUES (' . ++$rows . ')');
}

sub kill_before
{
	my ($step, $call, $nth) = @_;
	$nth //= 1;
	my (undef, $text, @calls) = mtm_until_step('KILL', $nth, $call, '^$', @upgrade);
	die "the command ended before $call:\n$text" if @calls < $nth;
	was_killed($step, "before $calls[-1]");
}

# Only mtm itself gets the signal, so the programs that it has started are left behind
sub kill_when
{
	my ($step, $signal, $file) = @_;
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>', '/dev/null';
		exec "$FindBin::Bin/../../../cli/mtm", @upgrade or POSIX::_exit(127);
	}
	poll_until(sub { step() eq $step && grep { -e } glob $file }, 2 * $TIMEOUT) or die "$file did not appear";
	kill $signal, $pid;
	waitpid $pid, 0;
	was_killed($step, "by $signal once $file exists");
}

sub cannot_start
{
	my ($program) = @_;
	my (undef, $text) = MtmCluster::run_program(as_server_user('timeout', 20, $program, '-D', $dir));
	like($text, qr/major upgrade of this data directory has not finished/, 'the server refuses to start');
}

# A resumed command first records its step again
my $record = 'rename to .*/upgrade.conf$';

kill_when('none', 'KILL', "$dir.upgrade/old/postmaster.opts");
kill_before('drain', 'set_service', 2);
kill_before('drain', $record, 2);
kill_before('convert', 'rename to .*/pg_multimaster/node');
kill_before('convert', 'save_position');
kill_when('convert', 'INT', "$dir.upgrade/new/PG_VERSION");
cannot_start(pg_program('postgres'));
kill_when('convert', 'KILL', "$space/PG_${new_version}_*");
kill_before('convert', $record, 2);
ok(-e "$dir/global/pg_control.old", 'pg_upgrade had finished');
mtm_is('--check meanwhile', 6, qr/has not finished/, @upgrade, '--check');
kill_before('clear', "remove $dir/base/", 50);
kill_before('clear', "remove $dir/pg_xact");
kill_before('clear', $record, 2);
kill_before('install', "rename to $dir/global");
kill_before('install', "rename to $dir/pg_wal/", 2);
kill_before('install', $record, 2);
cannot_start("$new_pgbin/postgres");
kill_before('configure', 'rename to .*/pgbin-');
kill_before('configure', $record, 2);
kill_before('position', 'origin_create');
kill_before('position', 'restore_position');
kill_before('position', $record, 2);
kill_before('serve', 'set_service');
kill_before('serve', 'remove .*/upgrade.conf$');
kill_before('none', 'remove .*/programs.lock');
like(upgrade_ok($c, 3), qr/already has/, 'nothing remains to be done');

$c->everywhere_is("SELECT string_agg(a::text, ',' ORDER BY a) FROM t", join(',', 1 .. $rows), 'each commit was applied once');
is(psql_ok($other, "SELECT sum(a), encode(lo_get(4711), 'escape') FROM own"), '500500|kept', 'the other database is intact');
is(psql_ok($other, "SELECT count(*) FROM pg_stats WHERE tablename = 'own'"), 1, 'and has statistics');
is(psql_ok($postgres, map { "SHOW $_" } qw(cluster_name data_checksums archive_mode)), "node three\non\noff",
	'options and checksums are kept, and archiving is off');
ok(-e "$dir/notes" && -e "$dir/base/notes", "the user's files are in place");
is(readlink "$dir/pg_wal", $wal, 'so is the link to the WAL');
like(join(' ', glob "$space/*"), qr{^\S+/PG_${new_version}_\d+$}, 'the tablespace has only the new version');
ok(scalar(() = glob "$dir/saved.before-mtm/pg_wal/0*"), 'unarchived WAL was saved');

upgrade_ok($c, 1, '--jobs', 2, '--archive-command', 'test -n %f');
is($c->query(1, 'SHOW archive_command'), 'test -n %f', '--archive-command takes effect');
mtm_ok('maintenance', 'switchover', '--from', 2, '--sandbox', $c->{dir});
upgrade_ok($c, 2);
cluster_ok($c, 'upgrade', 'finish');
is(join(' ', map { $c->query($_, 'SELECT service FROM mtm.status()') } $c->nodes), 'active out active', 'each node has its former service state');
psql_ok($postgres, 'DROP DATABASE other', 'DROP TABLESPACE fast');
cluster_ok($c, 'verify');

done_testing();
