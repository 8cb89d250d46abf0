# With "mtm backup pgbackrest-push", backups continue on added and rebuilt nodes, and the backup that
# "mtm backup find" names has exactly the rows that were acknowledged at the given time.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use JSON::PP;
use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

plan skip_all => 'pgbackrest is not installed' if system('pgbackrest version > /dev/null 2>&1') != 0;

# With this wal_level, a node records the positions of its own commits in another way than those that it applies
my $c = MtmCluster->new(nodes => 2,
	set => [ 'archive_mode=on', 'archive_command=true', 'wal_level=logical', 'multimaster.heartbeat_recv_timeout=3s' ]);
my $top = $c->{dir};
my $port = free_ports(2);
my ($added, $restored) = map { "host=127.0.0.1 port=$_ user=postgres dbname=mydb" } $port, $port + 1;
my @find = ('backup', 'find', '--json', '--pgbin', pg_program('postgres') =~ s{/postgres$}{}r);
my $rows = 0;

local $ENV{PGBACKREST_CONFIG} = "$top/backrest.conf";
local $ENV{PGUSER} = 'postgres';
my $environment = "PGBACKREST_CONFIG=$top/backrest.conf PGUSER=postgres";

sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; export $environment; $script"); }
sub status { return (mtm('status', '-d', $c->uri(1)))[1]; }

sub stop
{
	my ($name) = @_;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', "$top/$name", '-m', 'immediate', 'stop')) if -e "$top/$name/postmaster.pid";
	return;
}

END { local $?; stop($_) for $top ? qw(added restored) : (); }

# Stands in for archive_timeout
sub archive
{
	my ($uri) = @_;
	psql_ok($uri, "SELECT pg_create_restore_point('test')");
	my $last = psql_ok($uri, 'SELECT pg_walfile_name(pg_switch_wal())');
	poll_until(sub { psql_ok($uri, "SELECT last_archived_wal >= '$last' FROM pg_stat_archiver") eq 't' })
	  or die "$last is not archived: ", `tail $top/*.log`;
	return $last;
}

# Waits for the node's first backup
sub stanza_of
{
	my ($node) = @_;
	my $stanza;
	poll_until(sub { sleep 1; my $said = status(); die `tail $top/*/pg_multimaster/backup*` if $said =~ /last backup/;
			($stanza) = $said =~ /^ *$node +backup +(\S+) +[\d:]+ old/m })
	  or die status(), `tail $top/*/pg_multimaster/backup*`;
	return $stanza;
}

sub write_rows
{
	my ($uri) = @_;
	$rows += 100;
	poll_until(sub { (psql($uri, "INSERT INTO orders SELECT generate_series(1, $rows) ON CONFLICT DO NOTHING"))[0] == 0 }) or die 'could not write';
	return { rows => $rows, time => psql_ok("$uri options=-cTimeZone=Asia/Kolkata", 'SELECT clock_timestamp() FROM pg_sleep(1)') };
}

sub restores
{
	my ($point, $name) = @_;
	my $found = decode_json(mtm_ok("a backup for $name", @find, $point->{time}) =~ s/^mtm: warning: .* lacks WAL file .*//gmr)->[0];
	stop('restored');
	shell("rm -rf restored; $found->{command} --pg1-path=$top/restored");
	shell(pg_program('pg_ctl') . " -s -D $top/restored -l restored.log -o '-p @{[ $port + 1 ]}' start");
	poll_until(sub { (psql($restored, 'SELECT pg_is_in_recovery()'))[1] eq 'f' }) or die slurp("$top/restored.log");
	is(psql_ok($restored, 'SELECT count(*) FROM orders'), $point->{rows}, "$found->{stanza} has the rows of that time");
	return;
}

# The server's user may be unable to read the build directory
system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
shell("printf '%s\\n' '[global]' repo1-path=$top/repo repo1-retention-full=2 lock-path=$top/lock spool-path=$top/spool "
	  . 'log-level-file=off compress-level=1 start-fast=y > backrest.conf');
$c->query(1, 'CREATE TABLE orders (id int PRIMARY KEY)');
for my $uri (map { $c->uri($_) } 1, 2)
{
	psql_ok($uri, "ALTER SYSTEM SET archive_command = '$environment $top/mtm backup pgbackrest-push %p'", 'SELECT pg_reload_conf()');
	archive($uri);
}
my @stanzas = map { stanza_of($_) } 1, 2;

unlike(mtm_ok('node add', 'node', 'add', '--from', $c->uri(1), '--dir', "$top/added", '--host', '127.0.0.1', '--port', $port),
	qr/archiving is off/, 'keeps archiving on');
push @stanzas, stanza_of(3);
my %before_outage = ($stanzas[1] => archive($c->uri(2)), $stanzas[2] => archive($added));

$c->stop(1);
my $outage = write_rows($added);
$c->start(1);
mtm_ok('node 1 returns', 'status', '--wait', '-d', $added);
write_rows($c->uri(1));
archive($c->uri(2));

# Both copies are on timeline 2 of the same system
for my $how ('into an empty directory', 'in place')
{
	$c->stop(2);
	shell('rm -rf node2/*') if $how =~ /empty/;
	mtm_ok("rebuild $how", 'node', 'rebuild', 2, '--from', $c->uri(1), '--dir', "$top/node2", '--yes', '--allow-online');
	archive($c->uri(2));
	push @stanzas, stanza_of(2);
}
is(scalar(keys %{ { map { $_ => 1 } @stanzas } }), 5, 'each history has its own stanza');

{
	local $ENV{PGBACKREST_PG1_USER} = 'nobody';
	mtm_is('a backup that fails', 2, qr/could not back up/, 'backup', 'run', '--dir', "$top/node2");
}
mtm_is('is a problem', 4, qr/last backup of node 2 failed/, 'status', '-d', $c->uri(1));
mtm_is('until the next', 0, qr/new differential backup/, 'backup', 'run', '--dir', "$top/node2");
unlike(status(), qr/last backup/, 'succeeds');

# What a DBA does while the repository is full, and what pgBackRest does with archive-push-queue-max
for my $bypass ('true', "$environment PGBACKREST_ARCHIVE_PUSH_QUEUE_MAX=1MiB $top/mtm backup pgbackrest-push %p")
{
	my $record = "$top/node2/pg_multimaster/backup";
	my $before = slurp($record);

	sleep 1;
	archive($c->uri(2)) for 1, 2;
	is(slurp($record), $before, 'no backup starts while the archive is complete');
	for my $command ($bypass, "$environment $top/mtm backup pgbackrest-push %p")
	{
		psql_ok($c->uri(2), "ALTER SYSTEM SET archive_command = '$command'", 'SELECT pg_reload_conf()');
		poll_until(sub { psql_ok($c->uri(2), 'SHOW archive_command') eq $command });
		archive($c->uri(2)) for 1, 2;
	}
	ok(poll_until(sub { my $now = slurp($record); $now ne $before && $now =~ /done/ }), 'one follows a gap');
}

# Only the rebuilt node archives these commits, which are its own
psql_ok($_, "ALTER SYSTEM SET archive_command = ''", 'SELECT pg_reload_conf()') for map { archive($_); $_ } $c->uri(1), $added;
my $rebuilt = write_rows($c->uri(2));
write_rows($c->uri(2));
archive($c->uri(2));
$c->skip_comparison('the cluster is replaced by a restored one');
stop($_) for qw(added node1 node2);

mtm_is('a time without an offset', 1, qr/offset from UTC/, @find, '2026-12-30 12:00:00');
mtm_is('a time before all backups', 2, qr/no backup/, @find, '2001-01-01 00:00:00+00');
mtm_is('a time after the archive', 4, qr/$stanzas[-1] has no transaction after/, @find, '2999-01-01T00:00:00Z');
restores($outage, 'the time when node 1 was down');

# Gaps, as archive-push-queue-max leaves them.  Node 1 has applied the rows of the outage later, so its stanza is removed.
shell('rm -r repo/archive/*-node1-* repo/backup/*-node1-*');
sub lose_segment
{
	my ($stanza) = @_;
	unlink(glob "$top/repo/archive/$stanza/*/*/$before_outage{$stanza}-*") == 1 or die "could not remove a segment of $stanza";
	return;
}
my $chosen = decode_json(mtm_ok('the preferred stanza', @find, $outage->{time}))->[0]{stanza};
lose_segment($chosen);
restores($outage, 'that time, despite a gap');
lose_segment(grep { $_ ne $chosen } keys %before_outage);
mtm_is('gaps in both', 4, qr/lacks WAL file $before_outage{$chosen}.*restores an older state/s, @find, $outage->{time});

restores($rebuilt, 'the time after the rebuilds');

mtm_ok('a new cluster', 'cluster', 'create', "main=$restored dbname=" . $c->home_name, '--yes');
is(psql_ok($restored, "SELECT replicated, mtm.has_standard_level(name) FROM mtm.databases WHERE name = 'mydb'"), $c->is_standard ? 't|t' : 't|f',
	'has the choices of the old one');
archive($restored);
ok(poll_until(sub { sleep 1; (mtm('status', '-d', $restored))[1] =~ /backup +(?!\Q$stanzas[-1]\E)mtm\S+ +[\d:]+ old/ }), 'is backed up too');

done_testing();
