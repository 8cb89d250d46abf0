# Restores to random times hold exactly the rows that were acknowledged before, whatever the clocks of the nodes without
# clients say.  If nodes with different clocks were writing, a restore is exact by one of those clocks, or refuses.
#
# MTM_TEST_RESTORES is the number of restores in each of the first two parts.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;
use Test::More;

BEGIN
{
	my $why = FaultNet::enter();
	plan skip_all => $why if $why ne '';
}

use FaultCluster;
use MtmCluster;
use MtmCommand;
use MtmServer qw(pg_program run_as_server);
use MtmVerdict qw($SEED timed_out);
use POSIX qw(strftime);
use Time::HiRes qw(sleep);

my $restores = $ENV{MTM_TEST_RESTORES} // 3;
my $c = FaultCluster->new(set => [ 'archive_mode=on', 'archive_command=true', 'multimaster.heartbeat_recv_timeout=10s', 'wal_level=logical' ]);
my $top = $c->{dir};
my $environment = "PGBACKREST_CONFIG=$top/backrest.conf PGUSER=postgres";
my $rows = 0;

local @ENV{qw(PGBACKREST_CONFIG PGUSER PGBIN)} = ("$top/backrest.conf", 'postgres', pg_program('postgres') =~ s{/postgres$}{}r);
srand $SEED;

sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; $script"); }

sub archive
{
	for my $node ($c->nodes)
	{
		$c->query($node, "SELECT pg_create_restore_point('test')");
		my $last = $c->query($node, 'SELECT pg_walfile_name(pg_switch_wal())');
		poll_until(sub { $c->query($node, "SELECT last_archived_wal >= '$last' FROM pg_stat_archiver") eq 't' }) or timed_out("node $node does not archive");
	}
	return;
}

# Commits rows one by one.  Returns, for each gap between them, a time by that node's clock and the number of rows until then.
sub write_rows
{
	my ($node, $count) = @_;
	my @moments;

	for my $n (1 .. $count)
	{
		$c->query($node, 'INSERT INTO t VALUES (' . ++$rows . ')');
		push @moments, [ $c->query($node, 'SELECT clock_timestamp()'), $rows ];
		# a local transaction on an idle node, and now and then a new segment
		$c->query(1 + $node % 3, 'SELECT pg_current_xact_id()' . ($n % 7 == 0 ? ', pg_switch_wal()' : ''));
		sleep rand 0.1;
	}
	$c->query($node, 'INSERT INTO t VALUES (' . ++$rows . ')');
	$c->sync;
	archive();
	return @moments;
}

# Returns the number of rows, or the output if the command has refused
sub restore
{
	my ($time, @options) = @_;
	my ($code, $output) = $c->command(qw(backup restore --scratch --yes --dir), "$top/scratch", @options, $time);

	return "exit code $code: $output" if $code != 0;
	my $count = psql_ok("host=$top/scratch.mtm port=$FaultCluster::PORT dbname=mydb", 'SELECT count(*) FROM t');
	shell(pg_program('pg_ctl') . ' -sD scratch -m immediate stop; rm -r scratch scratch.mtm');
	return $count;
}

sub find { my ($time) = @_; return join ': ', $c->command(qw(backup find), $time); }

sub restores_are_exact
{
	my ($name, @moments) = @_;

	is(restore($_->[0]), $_->[1], "$name: a restore to $_->[0]") for map { $moments[ rand @moments ] } 1 .. $restores;
	return;
}

# The server's user may be unable to read the build directory
system('install', $ENV{MTM} // "$FindBin::Bin/../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
shell("printf '%s\\n' '[global]' lock-path=$top/lock log-level-file=off compress-type=lz4 start-fast=y repo1-path=$top/repo repo1-bundle=y "
	  . 'repo1-retention-full=9 > backrest.conf');
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
for my $node ($c->nodes)
{
	$c->query($node, $_) for "ALTER SYSTEM SET archive_command = '$environment $top/mtm backup pgbackrest-push %p'", 'SELECT pg_reload_conf()';
}
archive();
for my $record (map { $c->log_directory($_) . '/backup' } $c->nodes)
{
	poll_until(sub { -e $record && slurp($record) =~ /state = done/ }) or timed_out("no backup in $record");
}
sleep 1.1;

my @moments = map { write_rows($_, 8) } $c->nodes;
restores_are_exact('equal clocks', @moments);

# --- the forms of a time ---

my ($seconds) = split /[.]/, $c->query(1, "SELECT extract(epoch FROM '$moments[-1][0]'::timestamptz)");
like(find(strftime('%F %T+00', gmtime $seconds)), qr/^0: .*--target/s, 'a time within the archive');
my $minute = strftime('%F %H:%M', gmtime $seconds);
for my $form (
	[ 0, '%F %T.000 UTC' ], [ 0, '%FT%T,000000000+00:00' ], [ 0, '%FT%TZ' ], [ 1, '%F %T CET' ], [ 0, '%a %b %e %T UTC %Y' ],
	[ -5, '%a %d %b %Y %r EST' ], [ 5.5, '%a, %d %b %Y %T +0530' ], [ 8, '%F %T CST', 'CST-8' ])
{
	my ($hours, $format, $zone) = @$form;
	my $time = strftime($format, gmtime $seconds + $hours * 3600);
	local $ENV{TZ} = $zone // 'UTC';

	is(find($time), find(strftime('%F %T+00', gmtime $seconds)), "the time $time");
}
mtm_is("the time $_", 1, qr/is not "latest" or a time/, qw(backup find), $_) for $minute, "$minute:00 IST", '2026-02-30 12:00:00+00', "$minute UTC tomorrow";

# --- the archive ends before the target ---

my $future = strftime('%F %H:%M+00', gmtime time + 7200);
like(restore($future), qr/^exit code 6: .*no transaction after that time.*--allow-incomplete/s, 'a target beyond the archive is refused');
is(restore($future, '--allow-incomplete'), $rows, '... unless that is accepted');

# --- the idle nodes are a minute ahead and a minute behind ---

$c->clock(2, 120);
$c->clock(1, 60);
restores_are_exact('different clocks', write_rows(1, 20));

# --- the node that is behind takes over, so the last minute happens again ---

my @ahead = write_rows(2, 5);
write_rows(1, 5);
like(restore($ahead[2][0]), qr/^exit code 6: .*clocks of the nodes that were writing/s, 'a time that the writers disagree about is refused');

done_testing();
