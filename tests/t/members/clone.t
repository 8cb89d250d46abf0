# "mtm cluster clone" turns the snapshot of a running node into an independent cluster, here on a machine with less memory.
# The original's logs and archive are the oracle for "without contacting it".
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use MtmVerdict qw(timed_out);
use Test::More;

my $port = free_ports(1);
my $clone = "host=127.0.0.1 port=$port user=postgres dbname=mydb";
my $dir;

local @ENV{qw(PGUSER PGBIN)} = ('postgres', pg_program('postgres') =~ s{/postgres$}{}r);

sub stop_clone { return !$dir || !-e "$dir/postmaster.pid" || !-e "$dir.mtm" || system(as_server_user(pg_program('pg_ctl'), '-sD', $dir, qw(-m immediate stop))); }
sub clone { my ($from) = @_; return (qw(cluster clone --yes --host 127.0.0.1 --port), $port, '--dir', $from); }

END { local $? = $?; stop_clone(); }

for my $mode (qw(synchronous eventual))
{
	my $c = MtmCluster->new(nodes => 2, ($mode eq 'eventual' ? (mode => $mode) : ()), set => [ 'archive_mode=on', 'archive_command=true', 'log_connections=on' ]);
	my $top = $c->{dir};
	my $node = $c->data_directory(1);

	$dir = "$top/snapshot";
	run_as_server('mkdir', "$top/archive", "$top/space");
	$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY)');
	$c->sync;
	$c->query($_, 'INSERT INTO t SELECT FROM generate_series(1, 50)') for 2, 1;
	$c->query(1, $_) for "ALTER SYSTEM SET archive_command = 'pwd >> $top/archive/writers'", "SELECT pg_create_physical_replication_slot('barman', true)";
	mtm_ok("$mode: a setting for large machines", qw(config set shared_buffers=2GB -d), $c->uri(1));
	$c->sync;
	$c->query(1, 'CHECKPOINT');

	# As with a snapshot, nothing changes during the copy, and postmaster.pid is among the files.
	my @pids = $c->pids(1);
	kill 'STOP', @pids;
	run_as_server('cp', '-a', $node, $dir);
	kill 'CONT', @pids;
	$c->wait_online or timed_out('node 1 is not back');

	mtm_is("$mode: the node itself", 6, qr/a server is running/, clone($node));
	mtm_is("$mode: another directory", 6, qr/is not a snapshot/, clone("$top/archive"));
	run_as_server('sh', '-ec', "mv $dir/pg_wal $top/wal; ln -s $node/pg_wal $dir/pg_wal");
	mtm_is("$mode: a link to the node's files", 6, qr/pg_wal leads to the files of the server/, clone($dir));
	run_as_server('rm', "$dir/postmaster.opts");
	mtm_is("$mode: whichever way the node was started", 6, qr/pg_wal leads to the files of the server/, clone($dir));
	run_as_server('mv', "$dir/postmaster.pid", $top);
	mtm_is("$mode: a link, and no trace of the original", 6, qr/pg_wal is a symbolic link.*--force/s, clone($dir));
	run_as_server('sh', '-ec', "mv $top/postmaster.pid $dir; cp $node/postmaster.opts $dir; rm $dir/pg_wal; mv $top/wal $dir/pg_wal");

	my $logged = length $c->log(2);
	mtm_is("$mode: a port that is in use", 2, qr/port $c->{port} is in use/, map { $_ eq $port ? $c->{port} : $_ } clone($dir));
	my ($code, $said) = MtmCluster::run_program('sh', '-c', 'ulimit -v 1500000; exec "$@"', 'sh', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", clone($dir));
	is($code, 0, "$mode: the command is continued") or diag($said);
	like($said, qr/shared_buffers is reduced/, '... with less memory');
	unlike(substr($c->log(2), $logged), qr/multimaster node 1|two servers/, 'the original has not been contacted');

	psql_ok($clone, 'INSERT INTO t SELECT FROM generate_series(1, 5000)', 'SELECT pg_switch_wal()');
	is(psql_ok($clone, 'SELECT count(*) FROM t'), 5100, 'the clone has the rows, and right sequences');
	isnt(psql_ok($clone, 'SELECT cluster_id FROM mtm.status()'), $c->query(1, 'SELECT cluster_id FROM mtm.status()'), 'it is another cluster');
	is(psql_ok($clone, "SELECT count(*), current_setting('archive_mode'), (SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'barman') FROM mtm.nodes()"),
		'1|off|0', 'of one node, without the archive and the slots');
	is(psql_ok($clone, "SELECT count(*) FROM pg_file_settings WHERE error IS NOT NULL"), 0, 'no restart is pending that it would not survive');
	unlike(-e "$top/archive/writers" ? slurp("$top/archive/writers") : '', qr/snapshot/, 'it has never archived');
	$c->everywhere_is('SELECT count(*) FROM t', 100, 'the original is as it was');
	stop_clone();
	$c->destroy;
}

done_testing();
