# A node under Debian's cluster tools is restored with its configuration, on an empty machine and after the loss of
# its data directory, in both modes.  A backup without the configuration, as release 1.7 took them, restores too.

use strict;
use warnings;

use Cwd qw(abs_path);
use FindBin;
use lib "$FindBin::Bin/..";
use MtmCommand;
use MtmServer qw(pg_program);
use Test::More;

plan skip_all => 'needs root, pg_createcluster and pgbackrest' if $> != 0 || grep { !-x "/usr/bin/$_" } qw(pg_createcluster pgbackrest);

# A network, directories and processes of its own, which end with the test
if (!$ENV{MTM_IN_NAMESPACE})
{
	my ($version) = qx(@{[ pg_program('postgres') ]} --version) =~ /(\d+)/;
	plan skip_all => "Debian's tools know no PostgreSQL $version here" unless -d "/usr/lib/postgresql/$version/bin";
	plan skip_all => 'no namespaces here' if system('unshare -m -n --pid --fork true 2>/dev/null') != 0;
	chomp(my $share = qx(@{[ $ENV{PG_CONFIG} // 'pg_config' ]} --sharedir));
	$ENV{MTM_IN_NAMESPACE} = $version;
	$ENV{MTM} //= abs_path("$FindBin::Bin/../../../cli/mtm");
	exec qw(unshare -m -n -i --propagation private --pid --fork --kill-child --mount-proc sh -ec), <<'SH', 'sh',
ip link set lo up
mount --bind "$1" "$2"
mount --bind "$3" "$4"
for dir in /etc/postgresql /var/lib/postgresql /var/log/postgresql /run/postgresql; do
	mount -t tmpfs -o mode=755 tmpfs $dir
	chown postgres:postgres $dir
done
shift 4
"$@"
SH
		abs_path(pg_program('..')), "/usr/lib/postgresql/$version", $share, "/usr/share/postgresql/$version", $^X, $0 or die;
}

my $version = $ENV{MTM_IN_NAMESPACE};
my $top = '/var/lib/postgresql';
my ($data, $conf) = map { "$_/$version/main" } $top, '/etc/postgresql';
my $app = 'host=127.0.0.2 dbname=shop user=app password=app';

delete @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PGPASSWORD)};
@ENV{qw(PGBIN PGBACKREST_CONFIG PATH)} = ("/usr/lib/postgresql/$version/bin", "$top/backrest.conf", "$top:$ENV{PATH}");

sub shell { my ($script) = @_; return system(qw(runuser -u postgres -- sh -ec), "cd $top; exec > /dev/null; $script") == 0 || die "failed: $script"; }
sub sql { my (@sql) = @_; return shell(join ' ', 'psql -Xq -v ON_ERROR_STOP=1 shop', map { qq{-c "$_"} } @sql); }

sub await_backup
{
	my $record = "$data/pg_multimaster/backup";
	return ok(poll_until(sub { -e $record && slurp($record) =~ /done|failed/ }) && slurp($record) =~ /done/, 'it is backed up')
	  || die `tail $record* /var/log/postgresql/*`;
}

sub lose_and_restore
{
	my ($name, $loss, $rows, $work_mem) = @_;
	sql('INSERT INTO orders DEFAULT VALUES');
	shell("pg_ctlcluster $version main stop; $loss");
	note mtm_ok($name, qw(backup restore latest --yes --host 127.0.0.2 --dir), $data);
	like(qx(pg_lsclusters), qr/main +5432 online/, "Debian's tools list it") or die "cannot continue";
	await_backup();
	shell("pg_ctlcluster $version main restart; mtm status --wait -d dbname=shop >&2 > status || { cat status >&2; false; }");
	psql_ok($app, 'INSERT INTO orders DEFAULT VALUES');
	return is(psql_ok($app, "SELECT count(*), current_setting('work_mem') FROM orders"), "$rows|$work_mem", 'rows and settings');
}

system('install', $ENV{MTM}, "$top/mtm") == 0 or die 'could not copy mtm';
shell("printf '%s\\n' '[global]' repo1-path=$top/repo repo1-retention-full=2 repo1-bundle=y lock-path=$top/lock log-level-file=off "
	  . 'repo1-cipher-type=aes-256-cbc repo1-cipher-pass=secret compress-level=1 start-fast=y > backrest.conf');
for my $mode (qw(synchronous eventual))
{
	shell(<<"END");
pg_createcluster $version main -p 5432 -o shared_preload_libraries=multimaster -o max_worker_processes=32 -o archive_mode=on \\
	-o 'archive_command=PGBACKREST_CONFIG=$top/backrest.conf $top/mtm backup pgbackrest-push %p'
echo 'work_mem = 37MB' > $conf/conf.d/own.conf
echo app > $conf/users
echo 'host all \@users 10.1.2.0/24 scram-sha-256' >> $conf/pg_hba.conf
pg_ctlcluster $version main start
createdb shop
END
	sql("CREATE ROLE app SUPERUSER LOGIN PASSWORD 'app'", 'CREATE TABLE orders (id bigserial PRIMARY KEY)');
	$mode eq 'synchronous' ? mtm_ok('a cluster', qw(cluster create --standard --yes a=dbname=shop))
	  : sql('CREATE EXTENSION multimaster', "SELECT mtm.create_cluster('a', '$app host=127.0.0.1', 'shops')");
	sql('SELECT pg_switch_wal()');
	await_backup();
	mtm_is("$mode: a live cluster", 6, qr/may still accept writes/, qw(backup restore latest --yes --host 127.0.0.2 --dir), "$top/other");
	lose_and_restore('an empty machine', "pg_dropcluster $version main; rm -rf $conf; mkdir -p $version", 2, '37MB');
	is(psql_ok($app, "SELECT user_name FROM pg_hba_file_rules WHERE address = '10.1.2.0'"), '{app}', 'access rules');
	if ($mode eq 'eventual')
	{
		lose_and_restore('a lost data directory', "rm -r $data", 4, '37MB');
		is(psql_ok($app, 'SELECT group_name FROM mtm.local_node'), 'shops', 'the same group');
	}
	else
	{
		my ($stanza) = slurp("$data/pg_multimaster/backup") =~ /stanza = (\S+)/;
		sql("ALTER SYSTEM SET archive_command = 'PGBACKREST_CONFIG=$top/backrest.conf $top/mtm backup pgbackrest-push %p'");
		shell("rm -r $data/pg_multimaster/backup.conf; pgbackrest --stanza=$stanza --pg1-path=$data backup");
		lose_and_restore('a backup without configuration', "pg_dropcluster $version main; rm -rf $conf; mkdir -p $version", 4, '4MB');
	}
	shell("pg_dropcluster --stop $version main; rm -rf repo $conf");
}

done_testing();
