# Backups continue after a major upgrade without a person, even if the first one fails and the node
# is idle.  The cluster can be restored to a time before the upgrade, and to one after it.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use JSON::PP;
use MtmCluster;
use MtmCommand;
use MtmMajor;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

chomp(my $programs = `$FindBin::Bin/../../versions/pgbackrest.sh`);
die 'could not provide pgBackRest' if $? != 0;

my $c = MtmCluster->new(set => [ 'archive_mode=on', 'archive_command=true', 'multimaster.heartbeat_recv_timeout=10s' ]);
my $top = $c->{dir};
my $old_pgbin = pg_program('postgres') =~ s{/postgres$}{}r;
my $record = "$top/node3/pg_multimaster/backup";
my $environment = "PGBACKREST_CONFIG=$top/backrest.conf PGUSER=postgres PATH=$programs:/usr/bin:/bin";
my $rows = 0;

sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; export $environment; $script"); }

sub stop_restored
{
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', "$top/restored", '-m', 'immediate', 'stop')) if -e "$top/restored/postmaster.pid";
	return;
}

END { local $?; stop_restored() if $top; }

# Returns the first group of the pattern
sub await_status
{
	my ($name, $pattern) = @_;
	my ($text, $found);
	ok(poll_until(sub { sleep 1; ($found) = ($text = (mtm('status', '-d', $c->uri(1)))[1]) =~ $pattern }), $name)
	  or die $text, `tail $record* $top/node3.log`;
	return $found;
}

sub await_backup { my ($name) = @_; return await_status($name, qr/^ *3 +backup +(\S+) +[\d:]+ old/m); }

sub write_row
{
	$c->query(1, 'INSERT INTO orders VALUES (' . ++$rows . ')');
	poll_until(sub { psql_ok($c->uri(3), 'SELECT count(*) FROM orders') == $rows }) or die 'node 3 lacks the row';
	return;
}

# A time between two archived commits
sub point_in_time
{
	write_row();
	my $point = { rows => $rows, time => psql_ok($c->uri(3), 'SELECT clock_timestamp() FROM pg_sleep(1)') };
	write_row();
	my $last = psql_ok($c->uri(3), 'SELECT pg_walfile_name(pg_switch_wal())');
	poll_until(sub { psql_ok($c->uri(3), "SELECT last_archived_wal >= '$last' FROM pg_stat_archiver") eq 't' }) or die "$last is not archived";
	return $point;
}

sub restores
{
	my ($point, $stanza, $pgbin) = @_;
	local @ENV{qw(PGBACKREST_CONFIG PATH PGBIN)} = ("$top/backrest.conf", "$programs:$ENV{PATH}", $old_pgbin);
	my $found = decode_json(mtm_ok('backup find', qw(backup find --json --pgbin), $new_pgbin, $point->{time}))->[0];
	my $port = free_ports(1);
	my $uri = "host=127.0.0.1 port=$port user=postgres dbname=mydb";
	is($found->{stanza}, $stanza, 'names the stanza of that time');
	shell("rm -rf restored; $found->{command} --pg1-path=$top/restored; $pgbin/pg_ctl -s -D $top/restored -l restored.log -o '-p $port' start");
	poll_until(sub { (psql($uri, 'SELECT pg_is_in_recovery()'))[1] eq 'f' }) or die slurp("$top/restored.log");
	is(psql_ok($uri, 'SELECT count(*) FROM orders'), $point->{rows}, 'which has the rows of that time');
	return stop_restored();
}

# The server's user may be unable to read the build directory
system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
shell("printf '%s\\n' '[global]' repo1-path=$top/repo repo1-retention-full=2 lock-path=$top/lock spool-path=$top/spool log-path=$top "
	  . 'log-level-file=off compress-level=1 start-fast=y > backrest.conf');
$c->query(1, 'CREATE TABLE orders (id int PRIMARY KEY)');
psql_ok($c->uri(3), "ALTER SYSTEM SET archive_command = '$environment $top/mtm backup pgbackrest-push %p'");
$c->stop(3);
$c->start(3);
my $old = await_backup('an idle node takes its first backup');
my $before = point_in_time();

# Debian 12's pgBackRest
if (`/usr/bin/pgbackrest version` =~ /2\.45/)
{
	mtm_is('a pgBackRest that is too old', 6, qr/pgBackRest does not support PostgreSQL $new_version/, qw(node upgrade --check -d), $c->uri(3),
		'--dir', "$top/node3", '--pgbin', $new_pgbin, '--archive-command', "PATH=/usr/bin:/bin $top/mtm backup pgbackrest-push %p");
}

# Archiving works with this option, but backups do not.
shell("printf '%s\\n' '[global:backup]' process-max=invalid >> backrest.conf");
cluster_ok($c, 'upgrade', 'begin', '--to', $new_version);
unlike(upgrade_ok($c, 3), qr/archiving .* off/, 'archiving stays on');
await_status('the upgraded node attempts a backup', qr/last backup of node 3 failed/);

# An older start time stands in for the pause of five minutes.
shell("sed -i /invalid/d backrest.conf; sed -i 's/^started = .*/started = @{[ time - 300 ]}/' $record");
my $new = await_backup('and retries it');
isnt($new, $old, 'in a new stanza');
my $after = point_in_time();

$c->skip_comparison('the catalogs of two major versions cannot be compared');
$c->stop($_) for 1 .. 3;
restores($before, $old, $old_pgbin);
restores($after, $new, $new_pgbin);

done_testing();
