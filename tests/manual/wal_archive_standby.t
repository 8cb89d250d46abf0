#!/usr/bin/perl
# A hot standby with a WAL archive: docs/reference/standby.md, "With a WAL archive".
#
# What its reader wants: a second server that can take over, fed by streaming,
# with an archive for what streaming misses; checked by changing a row.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin", "$FindBin::Bin/../t";
use Test::More;

use MtmCommand;
use MtmServer qw(free_ports run_as_server as_server_user pg_program);

my $primary = MtmServer->new(conf => [ 'max_wal_size = 32MB', 'min_wal_size = 32MB', 'wal_keep_size = 0' ]);
my ($dir, $data, $port) = @$primary{qw(dir data port)};
my ($archive, $first, $second) = ("$dir/archive", "$dir/s1", "$dir/s2");
my ($first_port, $second_port) = (free_ports(1), free_ports(1));
my $local = "host=$dir port=$port user=postgres dbname=postgres";
my $at_first = "host=$first.mtm port=$first_port user=postgres dbname=postgres";
my $at_second = "host=$second.mtm port=$second_port user=postgres dbname=postgres";
my $from = "host=127.0.0.1 port=$port user=postgres dbname=postgres";

# With tabs, a backslash and a comment: not a byte of it may change
$primary->write_hba("# TYPE\tDATABASE\tUSER\tADDRESS\tMETHOD", "local\tall\tall\t\ttrust",
	"host\tall\tpostgres\t127.0.0.1/32\ttrust", 'host all "a\\b" all reject # \\1 is kept');
my $hba = slurp("$data/pg_hba.conf");
psql_ok($local, 'SELECT pg_reload_conf()', 'CREATE TABLE maasserver_node (hostname text PRIMARY KEY, status int)',
	"INSERT INTO maasserver_node SELECT 'node' || i, 4 FROM generate_series(1, 4) i");

# Ends one segment of WAL and begins the next, several times
sub write_segments
{
	my ($count) = @_;
	psql_ok($local, map { ('CREATE TABLE IF NOT EXISTS noise (i int)', 'INSERT INTO noise VALUES (1)', 'SELECT pg_switch_wal()', 'CHECKPOINT') } 1 .. $count);
	return;
}

sub start_standby
{
	my ($where) = @_;
	my @command = as_server_user(pg_program('pg_ctl'), '-D', $where, '-l', "$where.mtm/server.log", '-w', '-s', 'start');
	is(system(@command), 0, "$where started") or diag(slurp("$where.mtm/server.log"));
	return;
}

# The slot of a stopped standby loses what it holds, and the primary removes it:
# that waits for the archiver, and a slot is lost before
sub lose_slot
{
	my ($name) = @_;
	my $needed = psql_ok($local, 'SELECT pg_walfile_name(pg_current_wal_lsn())');
	psql_ok($local, "ALTER SYSTEM SET max_slot_wal_keep_size = '1MB'", 'SELECT pg_reload_conf()');
	my $lost = poll_until(sub {
		write_segments(2);
		psql_ok($local, "SELECT wal_status = 'lost' AND '$needed' NOT IN (SELECT name FROM pg_ls_waldir())"
				. " FROM pg_replication_slots WHERE slot_name = '$name'") eq 't';
	});
	psql_ok($local, 'ALTER SYSTEM RESET max_slot_wal_keep_size', 'SELECT pg_reload_conf()');
	return $lost;
}

# --- what is refused -----------------------------------------------------

my @create = ('standby', 'create', '--from', $from, '--dir', $first, '--port', $first_port, '--slot', '--wal-archive', $archive);
mtm_is('archive_mode is off', 2, qr/archive_mode is off.*restart/s, @create);
psql_ok($local, 'ALTER SYSTEM SET archive_mode = on');
$primary->restart;
mtm_is('no such archive', 2, qr/cannot write to the WAL archive \Q$archive\E/, @create);
mtm_is('a relative path', 1, qr/not an absolute path/, @create[ 0 .. 8 ], '--wal-archive', 'archive');
is(slurp("$data/pg_hba.conf"), $hba, 'a failed creation leaves pg_hba.conf as it was');
is(psql_ok($local, "SELECT (SELECT count(*) FROM pg_roles WHERE rolname LIKE 'standby%') + (SELECT count(*) FROM pg_replication_slots)"),
	'0', 'and no role and no slot');
ok(!-e $first && !-e "$first.mtm", 'and no files');

# --- the standby ---------------------------------------------------------

run_as_server('mkdir', '-m', '700', $archive);
my $said = mtm_ok('a standby with an archive', @create);
like($said, qr/archives its WAL in \Q$archive\E from now on/, 'it says what it changed');
like(slurp("$data/pg_hba.conf"), qr/\A# BEGIN mtm standby.*scram-sha-256.*# END mtm standby\n\Q$hba\E\z/s,
	'its lines come first in pg_hba.conf, and the rest is untouched');
psql_ok($local, "UPDATE maasserver_node SET hostname = 'renamed' WHERE hostname = 'node1'");
ok(poll_until(sub { psql_ok($at_first, "SELECT count(*) FROM maasserver_node WHERE hostname = 'renamed'") eq '1' }),
	'the seed\'s own check: a renamed node is renamed on the secondary');
write_segments(1);
ok(poll_until(sub { psql_ok($local, 'SELECT archived_count > 0 FROM pg_stat_archiver') eq 't' }), 'segments are archived');
like(mtm_ok('verify', 'standby', 'verify', '--dir', $first, '--json'), qr/"follows": true/, 'verify as JSON');

# --- the slot is lost, the archive is not --------------------------------

run_as_server(pg_program('pg_ctl'), '-D', $first, '-m', 'fast', '-w', '-s', 'stop');
ok(lose_slot('standby_s1'), 'the slot is lost while the standby is away');
mtm_is('a lost slot', 3, qr/standby +failed +the standby does not answer.*slot +failed +the slot "standby_s1" is lost/s,
	'standby', 'verify', '--dir', $first);
psql_ok($local, "INSERT INTO maasserver_node VALUES ('from the archive', 4)", 'SELECT pg_switch_wal()');
start_standby($first);
ok(poll_until(sub { psql_ok($at_first, "SELECT count(*) FROM maasserver_node WHERE hostname = 'from the archive'") eq '1' }),
	'the archive restores what the primary no longer has');
like(slurp("$first.mtm/server.log"), qr/restored log file/, 'file by file');
$said = mtm_ok('rejoin', 'standby', 'rejoin', '--dir', $first);
unlike($said, qr/new copy/, 'needs no new copy');
like(mtm_ok('verify after it', 'standby', 'verify', '--dir', $first), qr/slot +ok +reserved/, 'the slot is there again');

# --- an archive that fails -----------------------------------------------

run_as_server('chmod', '500', $archive);
write_segments(1);
ok(poll_until(sub { my ($code, $text) = mtm('standby', 'verify', '--dir', $first); $code == 4 && $text =~ /archive +failed +the primary cannot archive/ }),
	'an archive that cannot be written to is found');
run_as_server('chmod', '700', $archive);
ok(poll_until(sub { write_segments(1); my ($code) = mtm('standby', 'verify', '--dir', $first); $code == 0 }), 'and its recovery');

# --- a problem of the primary is no reason to erase the standby ------------

my $inode = (stat "$first/global/pg_control")[1];
psql_ok($local, 'ALTER TABLE mtm_standby.probe ADD CONSTRAINT never CHECK (false) NOT VALID');
like((mtm('standby', 'rejoin', '--dir', $first))[1], qr/does not follow yet: the probe row could not be written.*has kept its data/s, 'rejoin fails');
is((stat "$first/global/pg_control")[1], $inode, 'and the standby has the same files');
psql_ok($local, 'ALTER TABLE mtm_standby.probe DROP CONSTRAINT never');
mtm_is('nor is it erased for a copy that the primary would refuse', 2, qr/could not connect to the primary for a new copy.*was kept/s,
	'standby', 'rejoin', '--dir', $first, '--address', '192.0.2.1/32', '--timeout', 2);
is((stat "$first/global/pg_control")[1], $inode, 'so it still has the same files');
unlike(mtm_ok('rejoin again', 'standby', 'rejoin', '--dir', $first, '--address', '127.0.0.1/32'), qr/new copy/, 'without a new copy');

# --- a primary that turns the command away is still a primary -------------

psql_ok("$local dbname=template1", 'ALTER DATABASE postgres ALLOW_CONNECTIONS false');
mtm_is('no promotion', 6, qr/not currently accepting connections.*the primary is still running/s, 'standby', 'promote', '--dir', $first);
psql_ok("$local dbname=template1", 'ALTER DATABASE postgres ALLOW_CONNECTIONS true');

# --- Debian's layout: the configuration is not in the data directory -----

my $etc = "$dir/etc";
$primary->stop;
run_as_server('mkdir', $etc);
run_as_server('mv', (map { "$data/$_" } qw(postgresql.conf pg_hba.conf pg_ident.conf)), $etc);
open my $conf, '>>', "$etc/postgresql.conf" or die $!;
print $conf "data_directory = '$data'\nhba_file = '$etc/pg_hba.conf'\nident_file = '$etc/pg_ident.conf'\n";
close $conf;
$primary->{data} = $etc;
$primary->start;

$said = mtm_ok('a synchronous standby of it', 'standby', 'create', '--from', $from, '--dir', $second, '--port', $second_port, '--slot', '--sync');
like($said, qr/pg_hba\.conf: created from the primary's/, 'it gets a configuration');
is(psql_ok($at_second, 'SHOW max_wal_size'), '32MB', 'with the primary\'s settings');
is(psql_ok($at_second, 'SHOW data_directory'), $second, 'and its own data directory');
like(mtm_ok('verify it', 'standby', 'verify', '--dir', $second), qr/connection +ok +streaming, quorum/, 'commits wait for it');

# --- lost, without an archive --------------------------------------------

psql_ok($local, "ALTER SYSTEM SET synchronous_standby_names = ''", 'SELECT pg_reload_conf()');
run_as_server(pg_program('pg_ctl'), '-D', $second, '-m', 'fast', '-w', '-s', 'stop');
ok(lose_slot('standby_s2'), 'its slot is lost');
$said = mtm_ok('rejoin without an archive', 'standby', 'rejoin', '--dir', $second, '--timeout', 15);
like($said, qr/a new copy is needed, because the required WAL is no longer on the primary or in an archive/, 'says why it copies anew');
mtm_ok('verify the new copy', 'standby', 'verify', '--dir', $second);

# --- removed -------------------------------------------------------------

run_as_server(pg_program('pg_ctl'), '-sD', $second, $_) for qw(promote stop);
run_as_server('touch', "$second/standby.signal");
mtm_is('a promotion is not hidden by a new standby.signal', 6, qr/it was promoted/, 'standby', 'remove', '--dir', $second);
mtm_ok('remove the one', 'standby', 'remove', '--dir', $second, '--allow-promoted');
is(psql_ok($local, "SELECT count(*) FROM pg_hba_file_rules WHERE 'standby_s1' = ANY (user_name)"), '3', 'the other one\'s lines stay');
mtm_ok('remove the other', 'standby', 'remove', '--dir', $first);
is(slurp("$etc/pg_hba.conf"), $hba, 'pg_hba.conf is as it was');
is(psql_ok($local, "SELECT (SELECT count(*) FROM pg_roles WHERE rolname LIKE 'standby%') + (SELECT count(*) FROM pg_replication_slots)"
		. " + (SELECT count(*) FROM pg_namespace WHERE nspname = 'mtm_standby')"), '0', 'nothing is left on the primary');
ok(!-e $first && !-e "$first.mtm" && !-e $second && !-e "$second.mtm", 'nor here');

done_testing();
