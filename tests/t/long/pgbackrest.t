# A default restore by pgBackRest has every archived row, after nodes were added and rebuilt,
# the archiving one included.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

plan skip_all => 'pgbackrest is not installed' if system('pgbackrest version > /dev/null 2>&1') != 0;

my $c = MtmCluster->new(nodes => 2, set => [ 'archive_mode=on', 'archive_command=true', 'multimaster.heartbeat_recv_timeout=10s' ]);
my $top = $c->{dir};
my $port = free_ports(3);
my $rows = 0;

sub uri { my ($n) = @_; return "host=127.0.0.1 port=@{[ $port + $n ]} user=postgres dbname=mydb"; }
sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; $script"); }

sub stop
{
	my ($name) = @_;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', "$top/$name", '-m', 'immediate', 'stop')) if -e "$top/$name/postmaster.pid";
	return;
}

END { local $?; stop($_) for $top ? qw(added1 added2 restored) : (); }

# On separate machines all nodes have the same path, and pgBackRest cannot tell them apart.  Here $PWD has that effect.
sub archive_command { my ($stanza) = @_; return "pgbackrest --config=$top/backrest.conf --stanza=$stanza --pg1-path=\$(pwd -P) archive-push %p"; }

sub back_up
{
	my ($stanza) = @_;
	shell("pgbackrest --config=$top/backrest.conf --stanza=$stanza --pg1-path=$top/node1 --pg1-port=$c->{port} --pg1-socket-path=$top $_")
	  for 'stanza-create', 'backup';
	return;
}

# Returns the number of rows, all of which node 1 has archived
sub write_and_archive
{
	$c->query(1, "INSERT INTO orders SELECT generate_series($rows + 1, $rows + 1000)");
	my $last = $c->query(1, 'SELECT pg_walfile_name(pg_switch_wal())');
	poll_until(sub { $c->query(1, "SELECT last_archived_wal >= '$last' FROM pg_stat_archiver") eq 't' }) or die "$last is not archived";
	return $rows += 1000;
}

sub restored_rows
{
	my ($stanza) = @_;
	shell("rm -rf restored; pgbackrest --config=$top/backrest.conf --stanza=$stanza --pg1-path=$top/restored restore");
	run_as_server(pg_program('pg_ctl'), '-s', '-D', "$top/restored", '-l', "$top/restored.log", '-o', "-p $port -c archive_mode=off", 'start');
	poll_until(sub { (psql(uri(0), 'SELECT pg_is_in_recovery()'))[1] eq 'f' }) or die 'recovery does not end';
	my $count = psql_ok(uri(0), 'SELECT count(*) FROM orders');
	stop('restored');
	return $count;
}

shell(<<"END");
cat > backrest.conf <<EOT
[global]
repo1-path=$top/repo
lock-path=$top/lock
spool-path=$top/spool
log-level-file=off
compress-type=lz4
start-fast=y
archive-timeout=120
EOT
END
psql_ok($c->uri(1), "ALTER SYSTEM SET archive_command = '@{[ archive_command('first') ]}'", 'SELECT pg_reload_conf()',
	'CREATE TABLE orders (id int PRIMARY KEY)');
back_up('first');

for my $n (1, 2)
{
	my @add = ('node', 'add', '--from', $c->uri(1), '--dir', "$top/added$n", '--host', '127.0.0.1', '--port', $port + $n);
	mtm_is("the source's command", 6, qr/must not share a WAL archive/, @add, '--archive-command', archive_command('first'));
	mtm_is("node add $n", 0, qr/WAL archiving is off on the new node/, @add);
	psql_ok(uri($n), 'SELECT pg_switch_wal()');
	write_and_archive();
}
mtm_ok("$_ is rebuilt", 'node', 'rebuild', '--from', $c->uri(1), '--dir', "$top/$_", '--yes', '--force') for 'node2', 'added1';
psql_ok($_, 'SELECT pg_switch_wal()') for $c->uri(2), uri(1);
my $archived = write_and_archive();
is(restored_rows('first'), $archived, "the restore has all $archived rows");

# From a copy of itself: the system identifier stays, so pgBackRest would accept the new timeline
my @rebuild = ('node', 'rebuild', '--from', uri(2), '--dir', "$top/node1", '--yes', '--force');
mtm_is('the archiving node is rebuilt', 0, qr/WAL archiving is now off on node 1.*new stanza/s, @rebuild);
$c->query(1, 'SELECT pg_switch_wal()');
mtm_is('and again, with a new archive', 0, qr/take a base backup/, @rebuild, '--archive-command', archive_command('second'));
back_up('second');
my $all = write_and_archive();
is(restored_rows('first'), $archived, "the former stanza still has its $archived rows");
is(restored_rows('second'), $all, "the new one has all $all");
unlike(mtm_ok('status', 'status', '-d', $c->uri(1)), qr/archive/, 'reports no problem');

done_testing();
