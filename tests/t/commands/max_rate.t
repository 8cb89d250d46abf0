# --max-rate throttles every command that copies a data directory.  Only lower
# bounds on time are checked, which a slow machine cannot violate.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(pg_program run_as_server);
use Test::More;
use Time::HiRes ();

my $c = MtmCluster->new(nodes => 3, set => ['log_replication_commands=on']);
my $standby = "$c->{dir}/copy";
my $port = MtmServer::free_ports(1);
my @from = ('--from', $c->uri(1));
my @rebuild = ('node', 'rebuild', @from, '--dir', $c->data_directory(2), '--yes', '--force');

# The source server enforces the limit of a base backup, and logs it
sub base_backup_is_limited
{
	my ($rate, $kb, @command) = @_;

	mtm_ok("@command[0, 1] --max-rate $rate", @command, '--max-rate', $rate);
	like($c->log(1), qr/BASE_BACKUP .*MAX_RATE $kb\b/, "the source was asked for $kb kB/s");
	return;
}

base_backup_is_limited('200M', 204800, 'standby', 'create', @from, '--dir', $standby, '--port', $port);
run_as_server(pg_program('pg_ctl'), '-D', $standby, '-m', 'immediate', '-w', '-s', 'stop');
unlink "$standby/global/pg_control" or die $!;
base_backup_is_limited('200001k', 200001, 'standby', 'rejoin', '--dir', $standby, '--force');
mtm_ok('standby remove', 'standby', 'remove', '--dir', $standby);

my $started = $c->query(2, 'SELECT pg_postmaster_start_time()');
mtm_is('an invalid rate', 1, qr/--max-rate "fast"/, @rebuild, '--max-rate', 'fast');
is($c->query(2, 'SELECT pg_postmaster_start_time()'), $started, 'leaves the node running');
base_backup_is_limited('200.5M', 205312, @rebuild);

# An incremental copy is throttled by mtm.  Four tables keep all its processes
# busy, which must share the limit.
$c->stop(2);
$c->query(1, "CREATE TABLE t$_ AS SELECT repeat('x', 1000) FROM generate_series(1, 2000)") for 1 .. 4;
my $megabytes = $c->query(1, "SELECT 4 * pg_relation_size('t1') / 1048576.0");
like(mtm_ok('an incremental rebuild', @rebuild, '--max-rate', '2M'), qr/MB differed/, 'copies only what differs');

# The label has the time at which the copy began, and is written when it ends
my $label = $c->data_directory(2) . '/backup_label.old';
my ($began) = slurp($label) =~ /^START TIME: (.*) \S+$/m;
my $start = $c->query(1, "SELECT extract(epoch FROM timestamp '$began' AT TIME ZONE current_setting('log_timezone'))");
my $stop = (Time::HiRes::stat($label))[9];
cmp_ok($stop - $start, '>=', $megabytes / 2, sprintf('%.1f MB at 2 MB/s took %.1f s', $megabytes, $stop - $start));
is($c->query(2, 'SELECT count(*) FROM t4'), 2000, 'the rows have arrived');

my $added = "$c->{dir}/node4";
END { local $?; run_as_server(pg_program('pg_ctl'), '-D', $added, '-m', 'immediate', '-w', '-s', 'stop') if $added && -e "$added/postmaster.pid" }
base_backup_is_limited('200002', 200002, 'node', 'add', @from, '--dir', $added, '--port', $port, '--host', '127.0.0.1');

done_testing();
