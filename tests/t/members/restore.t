# A backup of one node, brought to a moment before a mistake, becomes a new cluster with
# all its data, without a dump.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);
use Test::More;

my $archive = MtmServer::short_tempdir();
chmod 0777, $archive;
my $c = MtmCluster->new(nodes => 2, set => [ 'archive_mode=on', "archive_command=cp %p $archive/%f", 'max_prepared_transactions=5' ]);
my $port = free_ports(2);
my ($dir, $second) = map { "$c->{dir}/restored$_" } 1, 2;
my $server = "host=127.0.0.1 port=$port user=postgres dbname=mydb";

sub pg_ctl { return run_as_server(pg_program('pg_ctl'), '-w', '-s', '-D', $dir, '-l', "$c->{dir}/restored.log", @_); }

# --- a cluster and its backup ---

$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY, what text)');
$c->query($_, "INSERT INTO t (what) SELECT 'before' FROM generate_series(1, 100)") for 1, 2;
$c->sync;
run_as_server(pg_program('pg_basebackup'), '-d', $c->uri(2), '-D', $dir, '-X', 'none', '-c', 'fast');
$c->query($_, "INSERT INTO t (what) SELECT 'since' FROM generate_series(1, 100)") for 1, 2;
$c->sync;
my $highest = $c->query(2, 'SELECT max(id) FROM t');
my $moment = $c->query(2, 'SELECT clock_timestamp()');
$c->query(1, 'DROP TABLE t');
$c->sync;
my $last_file = $c->query(2, 'SELECT pg_walfile_name(pg_switch_wal() - 1)');
ok(poll_until(sub { $c->query(2, "SELECT last_archived_wal >= '$last_file' FROM pg_stat_archiver") eq 't' }), 'its WAL is kept');
my $replicated = 'SELECT name FROM mtm.databases WHERE replicated ORDER BY name';
my $databases = $c->query(1, $replicated);
$c->compare_nodes;
$c->stop;

# --- restored ---

open my $f, '>>', "$dir/postgresql.auto.conf" or die $!;
print $f "port = $port\nrestore_command = 'cp $archive/%f %p'\nrecovery_target_action = 'promote'\narchive_mode = off\n";
close $f;
open $f, '>>', "$dir/postgresql.conf" or die $!;
print $f "recovery_target_time = '$moment'\nrecovery_min_apply_delay = 1\n";
close $f;
run_as_server('touch', "$dir/recovery.signal");
pg_ctl('start');
ok(poll_until(sub { (psql($server, 'SELECT pg_is_in_recovery()'))[1] eq 'f' }), 'the server has the state of that moment');
is(psql_ok($server, "SELECT string_agg(what || n, ' ') FROM (SELECT what, count(*) AS n FROM t GROUP BY what ORDER BY what) q"), 'before200 since200', 'all rows');
like(psql_ok($server, 'SELECT status_text FROM mtm.status()'), qr/copied from node 2/, 'and is in no cluster');

# Only the command takes over the further databases
if ($c->is_standard) { mtm_ok('a new cluster', 'cluster', 'create', "main=$server dbname=" . $c->home_name, '--yes'); }
else { psql_ok($server, "SELECT mtm.init_cluster('$server', '{}')"); }
is(psql_ok($server, "SELECT string_agg(id || state, ' ') FROM mtm.nodes()"), '1online', 'it is the first node of a new one');
my $id = psql_ok($server, "INSERT INTO t (what) VALUES ('new') RETURNING id");
cmp_ok($id, '>', $highest, 'which gives no number twice');

mtm_ok('a second node, which does not stop at that moment', 'node', 'add', '--from', $server, '--dir', $second, '--port', $port + 1, '--host', '127.0.0.1');
is(psql_ok($server, "SELECT string_agg(id || state, ' ' ORDER BY id) FROM mtm.nodes()"), '1online 2online', 'is in it');
is(psql_ok($server, $replicated), $databases, 'the same databases are replicated');

END
{
	my $status = $?;
	for my $made (grep { defined && -e "$_/postmaster.pid" } $dir, $second)
	{
		run_as_server(pg_program('pg_ctl'), '-D', $made, '-m', 'immediate', '-w', '-s', 'stop');
	}
	run_as_server('rm', '-rf', grep { defined } $dir, $second, $second && "$second.mtm");
	$? = $status;
}

done_testing();
