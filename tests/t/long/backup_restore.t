# "mtm backup restore" yields the rows that were acknowledged at the given time, beside a live node or as a new
# cluster.  All repositories and manual backups count, and only stanzas that nobody needs expire.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use POSIX ();
use Test::More;

plan skip_all => 'pgbackrest is not installed' if system('pgbackrest version > /dev/null 2>&1') != 0;

my $c = MtmCluster->new(nodes => 2, referee => 1, set => [ 'archive_mode=on', 'archive_command=true', 'max_prepared_transactions=1', 'multimaster.heartbeat_recv_timeout=10s' ]);
my $top = $c->{dir};
my $port = free_ports(1);
my $new = "host=127.0.0.1 port=$port user=postgres dbname=mydb";
my @as_node = ('--host', '127.0.0.1', '--port', $port);
my $environment = "PGBACKREST_CONFIG=$top/backrest.conf PGUSER=postgres";

local @ENV{qw(PGBACKREST_CONFIG PGUSER PGBIN)} = ("$top/backrest.conf", 'postgres', pg_program('postgres') =~ s{/postgres$}{}r);

sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; export $environment; $script"); }
sub restore { my ($time, $dir, @more) = @_; return ('backup', 'restore', $time, '--dir', "$top/$dir", '--yes', @more); }
sub stanzas { return join ' ', map { s{.*/}{}r } glob "$top/repo1/backup/*"; }
sub full_backup { my ($dir) = @_; return mtm_is("a full backup of $dir", 0, qr/new full backup/, qw(backup run --full --dir), "$top/$dir"); }

sub stop
{
	my ($name) = @_;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', "$top/$name", '-m', 'immediate', 'stop')) if -e "$top/$name/postmaster.pid";
	return;
}

END { local $?; stop($_) for $top ? qw(scratch unsafe new) : (); }

sub archive
{
	my ($uri) = @_;
	psql_ok($uri, "SELECT pg_create_restore_point('test')");
	my $last = psql_ok($uri, 'SELECT pg_walfile_name(pg_switch_wal())');
	poll_until(sub { psql_ok($uri, "SELECT last_archived_wal >= '$last' FROM pg_stat_archiver") eq 't' }) or die `tail $top/*.log`;
	return;
}

sub await_backup
{
	my ($dir) = @_;
	my $record = "$top/$dir/pg_multimaster/backup";
	poll_until(sub { -e $record && slurp($record) =~ /done|failed/ }) && slurp($record) =~ /done/ or die `tail $record*`;
	return (slurp($record) =~ /stanza = (\S+)/)[0];
}

# The server's user may be unable to read the build directory
system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
shell("mkdir space later bin; printf '%s\\n' '[global]' lock-path=$top/lock log-level-file=off compress-level=1 start-fast=y delta=y "
	  . join(' ', map { "repo$_-path=$top/repo$_ repo$_-retention-full=1 repo$_-bundle=y" } 1, 2) . ' > backrest.conf');
$c->query(1, 'CREATE TABLE orders (id serial PRIMARY KEY)');
psql_ok($c->uri(1), "CREATE TABLESPACE space LOCATION '$top/space'",
	"ALTER SYSTEM SET archive_command = '$environment $top/mtm backup pgbackrest-push %p'", 'SELECT pg_reload_conf()');
archive($c->uri(1));
my $old = await_backup('node1');
shell("pgbackrest --stanza=$old --pg1-path=$top/node1 --pg1-port=$c->{port} --pg1-socket-path=$top --type=full backup");
$c->query($_, 'INSERT INTO orders SELECT FROM generate_series(1, 50)') for 2, 1;
$c->query(1, "BEGIN; CREATE TABLE undecided (); PREPARE TRANSACTION 'open'");
my $time = $c->query(1, 'SELECT clock_timestamp() FROM pg_sleep(1.1)');
$c->query(1, "ROLLBACK PREPARED 'open'");
$c->query(1, 'DELETE FROM orders');
psql_ok($c->uri(1), "CREATE TABLESPACE later LOCATION '$top/later'");
archive($c->uri(1));

{
	shell("printf '#!/bin/sh\\necho \"P00   WARN: invalid option [x]\"\\nexec %s \"\$@\"\\n' \$(command -v pgbackrest) > bin/pgbackrest; chmod +x bin/*");
	local $ENV{PATH} = "$top/bin:$ENV{PATH}";
	mtm_is('a manual backup is found despite warnings', 0, qr/--stanza=$old --set/, qw(backup find), $time);
}
shell("chmod 0 repo1/backup/$old");
mtm_is('an unreadable stanza', 6, qr/cannot be read in repository 1.*--allow-incomplete/s, restore($time, 'scratch', '--scratch'));
my $advice = mtm_ok('a scratch server from the other repository', restore($time, 'scratch', '--scratch', '--allow-incomplete'));
shell("chmod 750 repo1/backup/$old");
is(psql_ok("host=$top/scratch.mtm port=$c->{port} dbname=mydb",
		"SELECT count(*) FROM pg_stat_activity WHERE backend_type ~ 'archiver|logical'"), 0, 'neither archives nor subscribes');
like($advice, qr/prepared at that time.*'open' in database mydb.*PGAPPNAME=mtm/s, 'names a prepared transaction');
is((psql("host=$top/scratch.mtm port=$c->{port} dbname=mydb application_name=mtm", "ROLLBACK PREPARED 'open'"))[1], '', 'which can be ended as it says');
my ($copy_back, $remove) = ($advice =~ /^  (psql .*)/m, $advice =~ /^  (.*rm -r.*)/m);
shell($copy_back =~ s/DATABASE/mydb/r =~ s/NAME/orders/gr =~ s/NODE/'@{[ $c->uri(2) ]}'/r . "; $remove");
$c->everywhere_is('SELECT count(*) FROM orders', 100, 'the printed command copies the rows back');
mtm_is("replay into the node's tablespace", 2, qr{needs the unused directory $top/later}, restore('latest', 'unsafe', '--scratch'));
mtm_is("a node's directory", 6, qr/is not empty/, restore($time, 'node1', @as_node));
mtm_is('a live cluster', 6, qr/may still accept writes/, restore($time, 'new', @as_node));
mtm_ok('a dry run', restore($time, 'new', @as_node, '--allow-online', '--dry-run'));
is(join(' ', glob "$top/new* $top/scratch*"), '', 'nothing is left behind');

# Copies of the stanza stand in for those of a silent member, a dropped node, a rebuilt one and a foreign cluster.
shell('sed -i /repo2/d backrest.conf');
my @kept = ($old =~ s/node1/node2/r, 'mtm-00000000-node9-00000000');
shell("cp -a repo1/archive/$old repo1/archive/$_; cp -a repo1/backup/$old repo1/backup/$_") for @kept, $old =~ s/node1/node7/r, $old =~ s/\w+$/00000000/r;
mtm_is('within the retention', 0, qr/no stanza has expired/, qw(backup expire --yes --dir), "$top/node1");
my $all = stanzas();
for my $retention ('repo1-retention-full=4', 'repo1-retention-full=30\\nrepo1-retention-full-type=time')
{
	shell("sed -i.usual 's/repo1-retention-full=1/$retention/' backrest.conf");
	full_backup('node1');
	shell("pgbackrest --stanza=$old expire --set=\$(ls repo1/backup/$old | grep 'F\$' | head -1)");
	mtm_is('a backup that was expired by hand does not shorten the retention', 0, qr/no stanza has expired/, qw(backup expire --yes --dir), "$top/node1");
	is(stanzas(), $all, 'all stanzas remain');
	shell('mv backrest.conf.usual backrest.conf');
}
full_backup('node1');
mtm_ok('expire', qw(backup expire --yes --dir), "$top/node1") if !$c->is_standard;
is(stanzas(), join(' ', sort $old, @kept), 'after it, only the former nodes expire');

# Node 1, which has the only backups, is down at the target.
$c->stop(1);
my $down = POSIX::strftime('%F %T+00', gmtime(time + 1));
sleep 2;
$c->start(1);
poll_until(sub { (psql($c->uri(1) . ' dbname=' . $c->home_name, "SELECT mtm.set_hba('host all intruder all reject')"))[0] == 0 }) or die 'node 1 is not back';
$c->query(1, $_) for "CREATE SUBSCRIPTION feed CONNECTION 'host=$top/none' PUBLICATION feed WITH (connect = false)", 'ALTER SUBSCRIPTION feed ENABLE';
if ($c->is_standard)
{
	$c->query(1, 'CREATE DATABASE closed');
	$c->in_database('closed')->query(1, 'CREATE TABLE t (id serial PRIMARY KEY)');
	$c->in_database('closed')->query($_, 'INSERT INTO t SELECT FROM generate_series(1, 50)') for 1, 2;
	$c->query(1, 'ALTER DATABASE closed ALLOW_CONNECTIONS false');
}
$c->in_database($_)->query(1, "CREATE FUNCTION freeze_ddl() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''no DDL''; END';"
	. ' CREATE EVENT TRIGGER freeze_ddl ON ddl_command_start EXECUTE FUNCTION freeze_ddl()')
  for $c->is_standard ? ($c->home_name, 'mydb') : ('mydb');
mtm_ok('a setting after the backup', qw(config set shared_buffers=37MB -d), $c->uri(1));
ok(poll_until(sub { $c->home->query(1, 'TABLE mtm.standby_state') =~ /37MB/ }), 'gets into the WAL');
$c->query($_, 'INSERT INTO orders SELECT FROM generate_series(1, 50)') for 2, 1;
$time = $c->query(1, 'SELECT clock_timestamp() FROM pg_sleep(1.1)');
$c->query(1, 'DELETE FROM orders');
archive($c->uri(1));
$c->skip_comparison('the cluster is replaced by a restored one');
stop($_) for qw(node1 node2);
my $between = POSIX::strftime('%F %T+00', gmtime(time + 1));
mtm_is('unrelated clusters', 6, qr/several clusters.*--cluster 00000000/s, restore($time, 'new', @as_node));
shell("rm -r space repo1/*/$kept[0] repo1/*/$kept[1]");
mtm_is('a node that was down', 6, qr/node 1 may have been down.*--allow-incomplete/s, restore($down, 'new', @as_node));

shell("printf '#!/bin/sh\\n%s \"\$@\" || exit\\ncase \"\$*\" in *\$STEP*) rm -f \$UNDO; exit 99;; esac\\n' \$(command -v pgbackrest) > bin/pgbackrest");
for ([ 'detail', "$top/new/global/pg_control", qr/could not copy/ ], [ 'archive-get', '', qr/exit code 126|not executable/ ])
{
	local @ENV{qw(PATH STEP UNDO)} = ("$top/bin:$ENV{PATH}", @$_);
	mtm_is('a restore that fails midway', 2, $_->[2], restore($time, 'new', @as_node));
}
note mtm_ok('is continued', restore($time, 'new', @as_node));
psql_ok($new, 'INSERT INTO orders SELECT FROM generate_series(1, 5000)');
is(psql_ok($new, 'SELECT count(*) FROM orders'), 5200, 'the cluster has the rows of that time, and right sequences');
is(psql_ok($new, "SELECT replicated, mtm.has_standard_level(name) FROM mtm.databases WHERE name = 'mydb'"), $c->is_standard ? 't|t' : 't|f', 'and the old choices');
if ($c->is_standard)
{
	is(psql_ok($new, "SELECT replicated, datallowconn FROM mtm.databases JOIN pg_database ON datname = name WHERE name = 'closed'"), 't|f',
		'a database that allows no connections is replicated, and still allows none');
	psql_ok($new, 'ALTER DATABASE closed ALLOW_CONNECTIONS true');
	psql_ok("$new dbname=closed", 'INSERT INTO t SELECT FROM generate_series(1, 5000)');
	is(psql_ok("$new dbname=closed", 'SELECT count(*) FROM t'), 5100, 'its sequences are right too');
}
is(psql_ok($new, 'SELECT subenabled FROM pg_subscription'), 'f', 'a subscription cannot take changes away from the original');
is(psql_ok($new, 'SHOW shared_buffers'), '37MB', 'the settings of that time');
like(slurp("$top/new/pg_hba.conf"), qr/intruder/, 'and its access rules');
like(slurp("$top/new/pg_multimaster/settings"), qr/37MB/, 'which further nodes will get');
ok(-d "$top/space", 'a free tablespace location is used again');
my $successor = await_backup('new');
mtm_ok('its status', 'status', '--wait', '-d', $new);
mtm_is('the latest state is in the new cluster', 0, qr/stanza $successor/, restore('latest', 'scratch', '--scratch', '--dry-run'));
mtm_is('an earlier one in the old', 0, qr/stanza $old/, restore($time, 'scratch', '--scratch', '--dry-run'));

# In a copy of the repository, the successor has archived WAL, but has not finished a backup.
shell("cp -a repo1 young; pgbackrest --repo1-path=$top/blank --stanza=$successor --pg1-path=$top/new --no-online stanza-create;"
	  . " rm -r young/backup/$successor; mv blank/backup/$successor young/backup");
{
	local $ENV{PGBACKREST_REPO1_PATH} = "$top/young";
	mtm_is('its ancestor is not taken for the latest state', 6, qr/may have gone on in stanza $successor.*--allow-incomplete/s,
		restore('latest', 'scratch', '--scratch', '--dry-run'));
	mtm_is('nor by "find"', 4, qr/may have gone on in stanza $successor/, qw(backup find latest));
	mtm_is('a time before its first WAL file only lacks the end of the old archive', 6, qr/\A(?!.*gone on).*stanza $old has no transaction after/s,
		restore($between, 'scratch', '--scratch', '--dry-run'));
}

full_backup('new');
like(stanzas(), qr/$old/, 'a cluster that was active recently is kept');
psql_ok($new, sprintf("ALTER DATABASE %s SET mtm.ancestors = '%s\@%d'", $c->home_name, substr($old, 4, 8), time - 8 * 86400));
mtm_is('so is the original of a test restore', 0, qr/no stanza has expired/, qw(backup expire --yes --dir), "$top/new");
shell("find repo1/archive/$old -exec touch -d '9 days ago' {} +");
mtm_ok('expire', qw(backup expire --yes --dir), "$top/new");
is(stanzas(), $successor, 'a former cluster is not');
stop('new');

done_testing();
