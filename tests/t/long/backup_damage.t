# Damage that only shows during a backup or a recovery is not reported as success.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user pg_program run_as_server);
use MtmVerdict qw(timed_out);
use Test::More;

plan skip_all => 'pgbackrest is not installed' if system('pgbackrest version > /dev/null 2>&1') != 0;

my $c = MtmCluster->new(set => [ 'archive_mode=on', 'archive_command=true' ]);
my $top = $c->{dir};
my $environment = "PGBACKREST_CONFIG=$top/backrest.conf PGUSER=postgres";
my (%stanza, @segments);

local @ENV{qw(PGBACKREST_CONFIG PGUSER PGBIN)} = ("$top/backrest.conf", 'postgres', pg_program('postgres') =~ s{/postgres$}{}r);

sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; export $environment; $script"); }
sub restore { my ($dir, @more) = @_; return (qw(backup restore latest --scratch --yes --dir), "$top/$dir", @more); }
sub rows_in { my ($dir) = @_; return psql_ok("host=$top/$dir.mtm port=$c->{port} dbname=mydb", 'SELECT count(*) FROM orders'); }

sub stop
{
	my ($name) = @_;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', "$top/$name", '-m', 'immediate', 'stop')) if -e "$top/$name/postmaster.pid";
	return;
}

END { local $?; stop($_) for $top ? qw(short other) : (); }

# Returns the name of the segment
sub archive
{
	my ($node) = @_;
	psql_ok($c->uri($node), "SELECT pg_create_restore_point('test')");
	my $last = psql_ok($c->uri($node), 'SELECT pg_walfile_name(pg_switch_wal())');
	poll_until(sub { $c->query($node, "SELECT last_archived_wal >= '$last' FROM pg_stat_archiver") eq 't' }) or timed_out("$last is not archived");
	return $last;
}

sub while_stopped
{
	my ($node, $script) = @_;
	$c->stop($node);
	shell($script);
	$c->start($node);
	$c->wait_online or timed_out("node $node is not back");
	return;
}

# The server's user may be unable to read the build directory
system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
shell("mkdir bin; printf '%s\\n' '[global]' lock-path=$top/lock log-level-file=off compress-level=1 start-fast=y"
	  . " repo1-path=$top/repo repo1-retention-full=2 repo1-bundle=y > backrest.conf");
while_stopped(1, pg_program('pg_checksums') . ' -eN node1') if $c->query(1, 'SHOW data_checksums') eq 'off';
$c->query(1, 'CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE ledger WITH (autovacuum_enabled = off) AS SELECT i FROM generate_series(1, 2000) i');
for my $node (1, 2)
{
	my $record = "$top/node$node/pg_multimaster/backup";

	psql_ok($c->uri($node), "ALTER SYSTEM SET archive_command = '$environment $top/mtm backup pgbackrest-push %p'", 'SELECT pg_reload_conf()');
	archive($node);
	poll_until(sub { -e $record && slurp($record) =~ /done/ }) or timed_out("node $node has no backup");
	($stanza{$node}) = slurp($record) =~ /stanza = (\S+)/;
}
for my $id (1 .. 3)
{
	$c->query(1, "INSERT INTO orders VALUES ($id)");
	$c->sync;
	push @segments, archive(2);
}
$c->query(1, 'INSERT INTO orders VALUES (4)');
$c->sync;
archive(1);

# --- a WAL file vanishes after the plan was made ---

mtm_is('a stanza that lacks the last commit is not taken for the latest state', 6, qr/restores an older state/, restore('short', '--stanza', $stanza{2}));
# A stanza is as late as the other only if it is archived after it, since the nodes commit in the background too.
$c->sync;
archive(2);
shell("printf '#!/bin/sh\\ncase \"\$*\" in *archive-get*$segments[1]*) exit 1;; esac\\nexec %s \"\$@\"\\n' \$(command -v pgbackrest) > bin/pgbackrest; chmod +x bin/*");
{
	local $ENV{PATH} = "$top/bin:$ENV{PATH}";
	mtm_is($_, 6, qr/ended before the last commit.*--allow-incomplete.*--stanza/s, restore('short', '--stanza', $stanza{2}, '--port', $c->{port}))
	  for 'a recovery that ends early is refused', 'also when the command is repeated';
}
mtm_ok('unless that is accepted', restore('short', '--allow-incomplete'));
is(rows_in('short'), 1, 'it has the rows before that file');
mtm_is('it is not continued for another stanza', 6, qr/is not empty/, restore('short', '--stanza', $stanza{1}));
$c->sync;
archive(1);
mtm_ok('which restores into an empty directory', restore('other', '--stanza', $stanza{1}));
is(rows_in('other'), 4, 'all rows');
stop($_) for qw(short other);

# --- a backup finds a damaged page ---

my $file = 'node1/' . $c->query(1, "SELECT pg_relation_filepath('ledger')");
while_stopped(1, "cp $file good; printf garbage | dd of=$file bs=1 seek=30000 conv=notrunc status=none");
mtm_is('a full backup reports it', 4, qr/has pages with wrong checksums/, qw(backup run --full --dir), "$top/node1");
mtm_is('and so does one that is based on that', 4, qr/has pages with wrong checksums/, qw(backup run --dir), "$top/node1");
mtm_is('and the status', 4, qr/last backup of node 1 has pages with wrong checksums.*mtm node rebuild 1/s, qw(status -d), $c->uri(1));
mtm_is('no node is rebuilt from it', 6, qr/node 1 has found damaged pages in its last backup/,
	qw(node rebuild --yes --allow-online --dir), "$top/node3", '--from', $c->home->uri(1));
shell("printf '#!/bin/sh\\ncase \"\$*\" in *backup) touch $top/taken;; *info*) [ ! -e $top/taken ] || exit 99;; esac\\nexec %s \"\$@\"\\n'"
	  . ' $(command -v pgbackrest) > bin/pgbackrest');
{
	local $ENV{PATH} = "$top/bin:$ENV{PATH}";
	mtm_is('a backup whose result cannot be read is no success', 2, qr/could not read whether the backup has/, qw(backup run --dir), "$top/node1");
}
while_stopped(1, "cp good $file");
mtm_ok('a backup of the repaired node', qw(backup run --full --dir), "$top/node1");
is($c->query(1, "SELECT count(*) FROM mtm.problems() WHERE code = 'backup_fails'"), 0, 'ends the problem');

done_testing();
