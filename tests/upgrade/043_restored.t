# An earlier release takes a base backup and archives WAL.  The present build recovers it and makes it a new cluster, as
# docs/backup.md describes for a restore from one's own archive.  The result must be what had been acknowledged.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmCommand qw(mtm_ok psql psql_ok);
use MtmRelease qw(why_not);
use MtmServer qw(free_ports run_as_server short_tempdir);
use MtmSession;
use Test::More;

plan skip_all => why_not() if why_not();

my $new = MtmRelease->present;
my @directories;

sub stop_servers
{
	run_as_server("$new->{bin}/pg_ctl", '-D', $_, qw(-m immediate -w -s stop))
		for grep { -e "$_/postmaster.pid" } splice @directories;
	return;
}

END { local $?; stop_servers(); }

# Returns the connection string of the recovered server
sub recover
{
	my ($work, $name) = @_;
	my $dir = "$work/$name";
	my $port = free_ports(1);
	my $uri = "host=127.0.0.1 port=$port user=postgres dbname=mydb";

	run_as_server('cp', '-a', "$work/backup", $dir);
	open my $f, '>>', "$dir/postgresql.auto.conf" or die "$dir/postgresql.auto.conf: $!";
	print $f "port = $port\nunix_socket_directories = '$work'\n",
		"restore_command = 'cp $work/archive/%f \"%p\"'\narchive_mode = off\n";
	close $f or die "$dir/postgresql.auto.conf: $!";
	run_as_server('touch', "$dir/recovery.signal");
	push @directories, $dir;
	run_as_server("$new->{bin}/pg_ctl", '-D', $dir, '-l', "$dir.log", qw(-w -s start));
	poll_until(sub { (psql($uri, 'SELECT pg_is_in_recovery()'))[1] eq 'f' }) or timed_out('the recovery does not end');
	psql_ok($uri, 'ALTER SYSTEM RESET restore_command', "ALTER SYSTEM SET archive_command = ''");
	return $uri;
}

sub commit_prepared
{
	my ($uri) = @_;
	return psql_ok("$uri application_name=mtm", "COMMIT PREPARED 'open'");
}

sub release { return psql($_[0], 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()'); }

# These make the restored server a cluster, and return the connection string of a second node.
sub create_synchronous
{
	my ($from, $first, $work) = @_;
	my $port = free_ports(1);

	mtm_ok("$from: it becomes a cluster", 'cluster', 'create', "main=$first", '--yes');
	psql_ok($first, 'ALTER EXTENSION multimaster UPDATE');
	push @directories, "$work/second";
	mtm_ok("$from: a node is added", 'node', 'add', '--from', $first, '--dir', "$work/second", '--port', $port,
		'--host', '127.0.0.1', '--pgbin', $new->{bin});
	return $first =~ s/port=\d+/port=$port/r;
}

sub create_asynchronous
{
	my ($from, $first) = @_;
	my $server = MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'max_worker_processes = 20' ]);
	my $second = $server->uri('mydb');

	push @directories, $server->{data};
	is((release($first))[0], 0, "$from: it is released");
	psql_ok($first, 'ALTER EXTENSION multimaster UPDATE', "SELECT mtm.create_cluster('main', '$first')",
		'SELECT mtm.alter_sequences()');
	my $locale = psql_ok($first, "SELECT datcollate FROM pg_database WHERE datname = 'mydb'");
	psql_ok($server->uri, "CREATE DATABASE mydb TEMPLATE template0 LOCALE '$locale'");
	psql_ok($second, 'CREATE EXTENSION multimaster', "SELECT mtm.join_cluster('$first', 'second', '$second')");
	return $second;
}

sub test_restore
{
	my ($old, $mode) = @_;
	my $from = "release $old->{version}, $mode";
	my $synchronous = $mode eq 'synchronous';
	my $c = $old->cluster(nodes => 2, $synchronous ? () : (mode => 'eventual'), set => ['archive_mode=on']);
	my $work = short_tempdir();
	my ($stock, $publisher, %acknowledged);
	my $insert = sub {
		my ($what) = @_;
		$acknowledged{ $c->query($_, "INSERT INTO t (what) VALUES ('$what') RETURNING id") } = $what for $c->nodes;
		$c->sync;
	};
	my $expected = sub { join "\n", map { "$_|$acknowledged{$_}|added" } sort { $a <=> $b } keys %acknowledged };
	my $rows = 'TABLE t ORDER BY id';
	my $publish = sub {
		my ($uri) = @_;
		my $last = $publisher->query('INSERT INTO feed DEFAULT VALUES RETURNING n');
		return poll_until(sub { psql_ok($uri, 'SELECT max(n) FROM feed') eq $last });
	};

	chown((getpwnam 'postgres')[ 2, 3 ], $work) if $> == 0;
	run_as_server('mkdir', "$work/archive");
	$c->query(2, $_) for "ALTER SYSTEM SET archive_command = 'cp %p $work/archive/%f'", 'SELECT pg_reload_conf()';
	$c->query(1, 'CREATE TABLE t (id bigserial PRIMARY KEY, what text)');
	if ($synchronous && $old->is_since('1.7'))
	{
		$stock = MtmServer->new(conf => [ 'wal_level = logical', 'fsync = off' ]);
		$publisher = MtmSession->new($stock->uri);
		$publisher->query('CREATE TABLE feed (n serial); CREATE PUBLICATION p FOR TABLE feed');
		$c->query(1, $_) for 'CREATE TABLE feed (n int)',
			"CREATE SUBSCRIPTION s CONNECTION '@{[ $stock->uri ]}' PUBLICATION p";
		$publish->($c->uri(1)) or timed_out('the subscription does not begin');
		poll_until(sub { $c->query(1, 'SELECT srsubstate FROM pg_subscription_rel') eq 'r' })
			or timed_out('nor end its copy');
	}
	$c->sync;
	$insert->('before the backup');
	run_as_server("$old->{bin}/pg_basebackup", '-d', $c->uri(2), '-D', "$work/backup", qw(-X none -c fast));
	$c->query(1, "ALTER TABLE t ADD note text DEFAULT 'added'");
	$c->sync;
	$publish->($c->uri(1)) or timed_out('the subscription has stopped') if $publisher;
	$insert->('in the archive');
	my $prepared = $synchronous
		&& $c->query(1, "BEGIN; INSERT INTO t (what) VALUES ('prepared') RETURNING id; PREPARE TRANSACTION 'open'");
	$c->sync;
	my $last_file = $c->query(2, 'SELECT pg_walfile_name(pg_switch_wal() - 1)');
	poll_until(sub { $c->query(2, "SELECT last_archived_wal >= '$last_file' FROM pg_stat_archiver") eq 't' })
		or timed_out('the WAL is not archived');
	$c->stop;
	$c->skip_comparison('only the backup of the old cluster is needed');
	$c->destroy;

	my $first = recover($work, 'first');
	is(psql_ok($first, $rows), $expected->(), "$from: the restored server has the acknowledged rows");
	like((psql($first, 'DELETE FROM t'))[1], qr/ERROR/, '... and is read-only');
	if ($synchronous)
	{
		commit_prepared($first);
		$acknowledged{$prepared} = 'prepared';
	}

	# The position of a subscription moves from the cluster's tables to the server's origin.  Before 1.8 it was in
	# another table.  A standalone server needs no update of the extension, so that is read as it is.
	if ($publisher)
	{
		my $alone = recover($work, 'alone');
		commit_prepared($alone);
		my ($code, $text) = release($alone);
		is($code, 0, "$from: another copy is released as a standalone server") or diag($text);
		is(psql_ok($alone, "SELECT remote_lsn > '0/0' AND NOT subenabled FROM pg_subscription
			JOIN pg_replication_origin_status ON external_id = 'pg_' || oid"), 't',
			'... with the position of its subscription');
	}
	run_as_server('rm', '-r', "$work/backup");

	local $ENV{PGBIN} = $new->{bin};
	my $second = $synchronous ? create_synchronous($from, $first, $work) : create_asynchronous($from, $first);
	for my $uri ($first, $second)
	{
		my $id = psql_ok($uri, "INSERT INTO t (what) VALUES ('new') RETURNING id");
		ok(!$acknowledged{$id}, "$from: the sequence gives a new value");
		$acknowledged{$id} = 'new';
	}
	for my $uri ($first, $second)
	{
		poll_until(sub { psql_ok($uri, "SELECT count(*) FROM t WHERE what = 'new'") == 2 });
		is(psql_ok($uri, $rows), $expected->(), "$from: a node of the new cluster has all rows");
	}
	if ($publisher)
	{
		psql_ok($first, 'ALTER SUBSCRIPTION s ENABLE');
		$publish->($second);
		is(psql_ok($second, 'SELECT array_agg(n ORDER BY n) FROM feed'), '{1,2,3}',
			"$from: the subscription continues");
		$publisher->close;
	}
	MtmCompare::compare_nodes($work);
	stop_servers();
	$stock->destroy if $stock;
	return;
}

for my $old (MtmRelease->selected)
{
	test_restore($old, 'synchronous');
	test_restore($old, 'asynchronous') if $old->is_since('1.2');
}

done_testing;
