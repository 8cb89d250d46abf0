# No copy writes to its source's WAL archive, and the commands for standbys keep the user's files.
# The source stays on timeline 1, so any other timeline in its archive came from a copy.
# long/pgbackrest.t also restores the backups.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmRemedy;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

my $c = MtmCluster->new(in_home => 1, nodes => 2,
	set => [ 'archive_mode=always', 'wal_log_hints=on', 'wal_keep_size=256MB', 'multimaster.heartbeat_recv_timeout=5s' ]);
my $top = $c->{dir};
my $port = free_ports(2);
my @from = ('--from', $c->uri(1));
my ($standby, $third) = map { "host=127.0.0.1 port=$_ user=postgres dbname=mydb" } $port, $port + 1;

END
{
	local $?;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', "$top/third", '-m', 'immediate', 'stop')) if $top && -e "$top/third/postmaster.pid";
}

sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; $script"); }
sub pg_ctl { my ($name, @words) = @_; return run_as_server(pg_program('pg_ctl'), '-s', '-D', "$top/$name", '-l', "$top/$name.log", @words); }

# A clean shutdown waits for the archiver
sub stop_and_check
{
	my ($server, $name) = @_;
	pg_ctl($server, 'stop');
	return is_deeply([ grep { !m{/00000001[^/]*$|/archtemp} } glob "$top/archive/*" ], [], "$name: nothing in the source's archive");
}

shell(<<"END");
mkdir archive own node1/conf.d
echo "include_dir = 'conf.d'" >> node1/postgresql.conf
cat > node1/conf.d/archive.conf <<EOT
archive_library = basic_archive
basic_archive.archive_directory = '$top/archive'
archive_cleanup_command = 'touch $top/archive/cleanup'
recovery_end_command = 'touch $top/archive/end.%r'
EOT
END
$c->query(1, 'SELECT pg_reload_conf()');

# --- a standby ---

my @standby = ('--dir', "$top/s");
$c->query(1, "SELECT pg_create_physical_replication_slot('barman')");
mtm_is('a slot of the user', 6, qr/slot "barman" that mtm did not create/,
	'standby', 'create', @from, @standby, '--port', $port, '--slot', '--name', 'barman');
is($c->query(1, 'SELECT slot_name FROM pg_replication_slots'), 'barman', 'stays');
mtm_is('standby create', 0, qr/WAL archiving is off/, 'standby', 'create', @from, @standby, '--port', $port);
mtm_is('standby promote', 0, qr/WAL archiving is off/, 'standby', 'promote', @standby, '--force');
stop_and_check('s', 'promoted');

shell('echo mine > s/pg_xact/0000.orig');
shell('mkdir s/dumps; echo mine > s/dumps/monday; echo mine > s/server.key; echo source > node1/server.key');
mtm_is('standby rejoin', 0, qr/pg_rewind synchronized.*WAL archiving is off/s, 'standby', 'rejoin', @standby);
is(shell('cat s/dumps/monday s/server.key'), "mine\nmine\n", 'the files survive pg_rewind');
is(shell('find s.mtm/kept -type f'), "s.mtm/kept/pg_xact/0000.orig\n", "also one in a directory of the server");
is(psql_ok($standby, 'SHOW archive_mode', 'SHOW archive_cleanup_command', 'SHOW archive_library'), "off\n\n", 'the settings that it brought are off');

# as releases before 1.6 left a standby
shell("sed -i '/^archive_\\(mode\\|library\\)/d' s/postgresql.auto.conf; sed -i /^own_archive/d s.mtm/standby.conf");
pg_ctl('s', 'restart');
mtm_is('an older standby', 0, qr/WAL archiving is suspended/, 'standby', 'promote', @standby, '--force');
shell('mkdir -p space/PG_14_202107181; touch space/PG_14_202107181/16385');
psql_ok($standby, "CREATE TABLESPACE fast LOCATION '$top/space'");
stop_and_check('s', 'an older standby');

mtm_is('rejoin by a new copy', 0, qr/a new copy is needed.*WAL archiving is off/s, 'standby', 'rejoin', @standby);
ok(-e "$top/space/PG_14_202107181/16385", "another server's files in a tablespace location stay");
mtm_ok('an authority', 'cert', 'init-ca', "$top/pki");
mtm_ok("cert $_", 'cert', $_, "$top/pki", 's', '--install', "$top/s") for 'issue', 'rotate';
is(shell('cat s/server.key.before-mtm*'), "mine\n", 'only the key that mtm did not make is backed up');
system('rm', '-r', "$top/pki");
mtm_is('standby remove', 0, qr{kept in .*/s[.]before-mtm}, 'standby', 'remove', @standby);
ok(-s "$top/s.before-mtm/dumps/monday" && !-e "$top/s.before-mtm/base" && !-e "$top/s", 'removes the data, but not the dumps');

# --- a copy made by hand ---

my $add = "SELECT mtm.add_node('host=127.0.0.1 port=@{[ $port + 1 ]}')";
run_as_server(pg_program('pg_basebackup'), '-d', $c->uri(1), '-D', "$top/third", '-R', '-N', '-c', 'fast');
shell("printf 'port = @{[ $port + 1 ]}\\narchive_mode = on\\n' >> third/postgresql.auto.conf; sed -i /cleanup/d third/conf.d/archive.conf");
pg_ctl('third', 'start');
like(($c->try(2, $add))[1], qr/would write to the WAL archive of node 1/, 'mtm.add_node() refuses an inherited archive');
shell("sed -i '/^basic/s,/archive,/own,' third/conf.d/archive.conf");
pg_ctl('third', 'restart');
like(($c->try(2, $add))[1], qr/would run the recovery_end_command of node 1/, 'and an inherited recovery_end_command');
shell("echo \"archive_library = ''\" > third/conf.d/archive.conf");
pg_ctl('third', '-o', "-c archive_mode=on -c 'archive_command=cp %p $top/own/%f' -c work_mem=9MB", 'restart');
is($c->query(2, $add), 3, 'it accepts an archive of its own');
ok(poll_until(sub { -e "$top/own/00000002.history" }), 'which is used');

# --- the rebuild of a node that archives ---

mtm_is("a third node's archive", 6, qr/--archive-command is the same as on node 3/,
	'node', 'rebuild', @from, '--dir', $c->data_directory(2), '--yes', '--force', '--archive-command', "cp %p $top/own/%f");
is($c->query(2, 'SELECT status FROM mtm.status()'), 'online', 'is refused before the node is touched');
$c->query(1, 'CREATE TABLE t (a int)');
shell('chmod 500 own');
my $waiting = psql_ok($third, 'CHECKPOINT', 'SELECT pg_walfile_name(pg_switch_wal())');
ok(poll_until(sub { my ($code, $text) = mtm('status', '-d', $c->uri(1)); $code == 4 && $text =~ /Node 3 cannot archive/ }),
	'status reports a failing archiver');
pg_ctl('third', '-m', 'immediate', 'stop');
shell('chmod 700 own');
my $own = shell('cksum own/*');
my @rebuild = ('node', 'rebuild', @from, '--dir', "$top/third", '--yes', '--force');
mtm_is('its former archive', 6, qr/would corrupt the backups/, @rebuild, '--archive-command', "cp %p $top/own/%f");
mtm_is('node rebuild', 0, qr/WAL archiving is now off on node 3.*command line/s, @rebuild);
is(psql_ok($third, 'SHOW work_mem'), '9MB', 'the rest of the command line stays');
ok(-s "$top/third.before-mtm/pg_wal/$waiting", 'WAL that was not archived is kept');
like((mtm('status', '-d', $c->uri(1)))[1], qr/Node 3 has not archived its WAL since it was rebuilt/, 'status tells');
follow_remedy($c, 'archiving_off', on => $third, exit => undef);
ok(poll_until(sub { (mtm('status', '-d', $c->uri(1)))[1] !~ /archive/ }), 'until it is told not to');
stop_and_check('third', 'rebuilt');
is(shell('cksum own/*'), $own, 'nor in its former one');

done_testing();
