# A backup that is restored at the address of a node acknowledges no write, until it is released.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmRemedy;
use MtmHttp;
use MtmPurgeWorker;
use MtmServer qw(pg_program run_as_server);
use Test::More;

my $refusal = qr/is a restored or promoted copy of node 3/;

for my $mode ('synchronous', 'eventual')
{
	my $c = MtmCluster->new(mode => $mode, http => 1, set => [ 'max_prepared_transactions=2', 'multimaster.heartbeat_recv_timeout=10s' ]);
	my ($dir, $backup, $there) = ($c->data_directory(3), "$c->{dir}/backup", $c->uri(3));
	my $pg_ctl = sub { run_as_server(pg_program('pg_ctl'), '-ws', '-D', $dir, '-l', "$c->{dir}/node3.log", @_) };
	my $both = "host=127.0.0.1,127.0.0.1 port=@{[ $c->{port} + 2 ]},$c->{port} dbname=mydb";
	my $insert = 'INSERT INTO tokens DEFAULT VALUES';

	preload_purge_worker($c, 3);
	$c->query(1, 'CREATE ROLE app LOGIN; GRANT SELECT ON tokens TO app');
	$c->home->query(1, "SELECT mtm.set_new_databases('local')") if $c->is_standard;
	$c->query($_, 'CREATE DATABASE own') for 1, 3;
	$c->query(1, "BEGIN; $insert; PREPARE TRANSACTION 'open'") if $mode eq 'synchronous';
	$c->sync;
	run_as_server(pg_program('pg_basebackup'), '-d', $there, '-D', $backup, qw(-c fast --no-sync --no-manifest));
	$c->query(1, "ROLLBACK PREPARED 'open'") if $mode eq 'synchronous';
	$c->stop(3);
	run_as_server('rm', '-rf', $dir);
	rename $backup, $dir or die "$dir: $!";

	if ($mode eq 'synchronous')
	{
		run_as_server('touch', "$dir/standby.signal");
		$pg_ctl->('start');
		my $early = MtmSession->new($there);
		$early->query('SELECT pg_promote()');
		is($early->state($insert), '25006', 'a session that began during recovery cannot write');
		is($early->state("BEGIN; $insert; PREPARE TRANSACTION 'new'"), '25006', 'nor prepare a transaction');
		is($early->state("COMMIT PREPARED 'open'"), '25006', "nor commit one of the cluster's");
		$early->close;
	}
	else
	{
		$pg_ctl->('start');
	}
	ok(poll_until(sub { $c->log(3) =~ /worker "purge".*exit code 1/ }), "$mode: a background worker fails");
	ok(poll_until(sub { (eval { http_get($c->http_port(3), '/status')->{body} } // '') =~ /If its cluster still runs, replace/ }),
		'HTTP does not advise creating a second cluster');

	# No file of PostgreSQL shows any longer that it was restored
	$pg_ctl->('restart');
	like((psql("$there user=app", 'SELECT'))[1], $refusal, 'applications are refused');
	is(psql_ok("$both $_", 'SHOW port'), $c->{port}, "$_ goes on to the next host")
		for 'user=app', 'user=postgres target_session_attrs=read-write';
	like((psql($there, 'BEGIN READ WRITE', $_, 'COMMIT'))[1], $refusal, "a superuser cannot commit $_")
		for $insert, 'CREATE TABLE t ()', 'SELECT lo_create(0)';
	is(psql_ok("$there user=app options=-cmultimaster.allow_stale_reads=on", 'SELECT count(*) FROM tokens'), 10, 'nothing has changed');
	like(qx(@{[ pg_program('pg_dump') ]} -t tokens '$there'), qr/^\d+\tf$/m, 'tables can be dumped');
	is((psql("$there dbname=own", 'CREATE TABLE t ()', 'DROP TABLE t'))[0], 0, 'local databases are writable');

	my $remedy = $mode eq 'synchronous' ? qr/mtm node rebuild/ : qr/mtm\.part_node/;
	my $status;
	ok(poll_until(sub { ($status = (mtm('status', '-d', $c->uri(1)))[1]) =~ /promoted\s+copy/ }), 'the status names the cause');
	ok($status =~ $remedy && $status !~ /alter_node/, 'and the remedy') or diag($status);
	like((mtm('status', '-d', $there))[1], $remedy, 'also on the copy');

	if ($mode eq 'synchronous')
	{
		psql_ok($there, 'ALTER SYSTEM SET shared_preload_libraries = multimaster');
		follow_remedy($c, 'restored_copy');
		$c->query(3, $insert);
		$c->everywhere_is('SELECT count(*) FROM tokens', 11, 'the node writes again');
	}
	else
	{
		like((psql($there, "SELECT mtm.node_forget('other')"))[1], qr/another cluster/, 'a release needs the ID of the cluster');
		is((psql($there, 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()', $insert))[1], '', 'a released copy accepts writes');
		$pg_ctl->('restart');
		is((psql($there, $insert))[1], '', 'also after a restart');
		$pg_ctl->('stop');
	}
	$c->destroy;
}

done_testing();
