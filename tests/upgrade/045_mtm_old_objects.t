# mtm refuses a library or SQL objects older than the minimum release, with the remedy.  What cannot wait for the
# update still works with old objects: forcing a quorum, promoting or restoring a copy, and starting a container's
# volume.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmCommand;
use MtmRelease qw(why_not);
use MtmServer qw(as_server_user free_ports run_as_server short_tempdir);
use POSIX ();
use Test::More;

plan skip_all => why_not() if why_not();

my $new = MtmRelease->present;
my $top = short_tempdir();
my $version = "SELECT extversion FROM pg_extension WHERE extname = 'multimaster'";
my $rows = "SELECT string_agg(id::text, ',' ORDER BY id) FROM t";
my $container;

chown((getpwnam 'postgres')[ 2, 3 ], $top) if $> == 0;

END
{
	local $?;
	system(as_server_user("$new->{bin}/pg_ctl", qw(stop -s -m immediate -D), s{/postmaster.pid$}{}r))
		for $new ? glob "$top/*/postmaster.pid" : ();
	kill 'KILL', $container if $container;
}

sub in_order { return join ',', sort { $a <=> $b } @_; }

sub create_standby
{
	my ($release, $c, $name, $port) = @_;
	my ($code, $text) = MtmCluster::run_program($release->{mtm}, qw(standby create --from), $c->home->uri(1),
		'--dir', "$top/$name", '--name', $name =~ tr/./_/r, '--port', $port, '--pgbin', $release->{bin});
	die "release $release->{version} could not create a standby: $text" if $code != 0;
	return;
}

sub start_standby
{
	my ($release, $dir) = @_;
	run_as_server("$release->{bin}/pg_ctl", qw(stop -s -m fast -D), $dir) if -e "$dir/postmaster.pid";
	# Packages would have replaced the programs in place.
	run_as_server('sed', '-i', "s|^pgbin = .*|pgbin = $release->{bin}|", "$dir.mtm/standby.conf");
	return run_as_server("$release->{bin}/pg_ctl", qw(start -s -w -D), $dir, '-l', "$dir.log");
}

# Release 1.2 is the first that can force a quorum.  With 1.8, the table is in a database other than the home.
for ([ '1.0', 'relaxed' ], [ '1.2', 'relaxed' ], [ '1.8', 'standard' ])
{
	my ($v, $kind) = @$_;
	my $old = MtmRelease->of($v);
	my $c = $old->cluster(nodes => 3, cluster => $kind);
	my $home = $c->home_name;
	my %port = map { $_ => free_ports(1) } qw(plain successor);
	my $uri = sub { "host=127.0.0.1 port=$port{$_[0]} user=postgres dbname=mydb" };
	my @promote = (qw(standby promote --dir), "$top/successor$v", qw(--new-cluster --host 127.0.0.1));

	$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY)');
	$c->sync;
	create_standby($old, $c, "$_$v", $port{$_}) for keys %port;
	my @acknowledged = map { $c->query($_, 'INSERT INTO t DEFAULT VALUES RETURNING id') } ($c->nodes) x 5;
	my $all = in_order(@acknowledged);
	for my $name (sort keys %port)
	{
		poll_until(sub { (psql($uri->($name), $rows))[1] eq $all }) or timed_out('a standby lacks rows');
	}

	# ---- an old library ----

	my $too_old =
		qr/node 1 runs multimaster \Q$v\E.*Upgrade the cluster to 1\.9 with the mtm of that release.*stop all nodes/s;
	mtm_is("$v: @$_", 2, $too_old, @$_, '-d', $c->uri(1))
		for [qw(status --wait --timeout 3600)], [qw(cluster verify)], [qw(node drain 2)],
			[qw(cluster force-quorum --yes)];
	mtm_is("$v: node add", 2, $too_old, qw(node add --host 127.0.0.1 --from), $c->uri(1), '--dir', "$top/added");
	mtm_is("$v: cluster create", 2, $too_old, qw(cluster create --yes), map { "n$_=" . $c->home->uri($_) } $c->nodes);
	mtm_is("$v: sandbox status", 4, $too_old, qw(sandbox status), $c->{dir});
	$c->stop;
	mtm_is("$v: a new cluster from an old standby", 2,
		qr/standby has multimaster \Q$v\E.*Nothing was changed/s, @promote);

	# ---- standbys with old objects ----

	start_standby($new, "$top/$_$v") for keys %port;
	mtm_ok("$v: a plain promotion", qw(standby promote --dir), "$top/plain$v");
	mtm_is("$v: a promotion to a new cluster", 0, qr/updated the extension.*node of a new cluster/s, @promote);
	mtm_ok("$v: which is healthy", qw(status --wait -d), $uri->('successor'));
	is(psql_ok($uri->('successor'), $version), $new->default_version, "$v: and has the present objects");
	for my $name (sort keys %port)
	{
		my @ids = split /\n/, psql_ok($uri->($name), 'INSERT INTO t SELECT FROM generate_series(1, 3000) RETURNING id');
		ok(psql_ok($uri->($name), $rows) eq in_order(@acknowledged, @ids),
			"$v, $name: has the acknowledged rows, and takes more");
		run_as_server("$new->{bin}/pg_ctl", qw(stop -s -m fast -D), "$top/$name$v");
	}

	# ---- a snapshot with old objects, which takes the steps of a restored backup ----

	run_as_server('cp', '-a', "$c->{dir}/node1", "$top/clone$v");
	mtm_is("$v: a clone", 0, qr/updated the extension.*clone is a new cluster/s,
		qw(cluster clone --yes --host 127.0.0.1 --dir), "$top/clone$v", '--port', $port{plain}, '--pgbin', $new->{bin});
	my $added = psql_ok($uri->('plain'), 'INSERT INTO t DEFAULT VALUES RETURNING id');
	is(psql_ok($uri->('plain'), $rows), in_order(@acknowledged, $added),
		"$v, clone: has the acknowledged rows, and takes more");
	run_as_server("$new->{bin}/pg_ctl", qw(stop -s -m fast -D), "$top/clone$v");

	# ---- a stopped upgrade ----

	$new->start($c, $_) for 1, 2;
	if ($v eq '1.8')
	{
		run_as_server("$old->{bin}/pg_ctl", qw(start -s -w -D), "$c->{dir}/node3", '-l', "$top/forgotten.log");
		mtm_is('a node was not upgraded', 2, qr/node 3 runs multimaster 1\.8/,
		qw(status --wait -d), $c->uri(1));
		$c->stop(3);
	}
	$new->start($c, 3);
	$c->wait_online;
	my $update = qr/has version \Q$v\E.*in database "$home" on any one node: (ALTER EXTENSION multimaster UPDATE);/s;
	mtm_is("$v objects: @$_", 2, $update, @$_, '-d', $c->uri(2))
		for [qw(status --wait --timeout 3600)], [qw(cluster verify)], [qw(cluster uri)];
	mtm_is("$v objects: node add", 2, $update, qw(node add --host 127.0.0.1 --from), $c->uri(1), '--dir', "$top/added");

	# ---- the majority is lost before the update ----

	my @force = (qw(cluster force-quorum --yes -d), $c->uri(1));
	$c->sync;
	$c->stop($_) for 2, 3;
	poll_until(sub { $c->status_of(1) eq 'isolated' }) or timed_out('node 1 is not isolated');
	mtm_is("$v objects: without a majority", 2, qr/$update.*mtm cluster force-quorum/s, qw(status -d), $c->uri(1));
	my $text;
	if ($v eq '1.0')
	{
		mtm_is("$v objects: force-quorum", 6, qr/release 1\.1 or earlier.*mtm\.node_forget/s, @force);
		$new->start($c);
		$text = mtm(qw(status --wait -d), $c->uri(1));
	}
	else
	{
		$text = mtm_is("$v objects: force-quorum", 0, qr/survivors now form cluster.*$update/s, @force);
	}
	my ($statement) = $text =~ $update or die "no statement was printed: $text";
	$c->home->query(1, $statement);
	mtm_ok("$v: the printed statement ends the refusal", qw(status --wait -d), $c->uri(1));
	push @acknowledged, $c->query(1, 'INSERT INTO t DEFAULT VALUES RETURNING id');
	is($c->query(1, $rows), in_order(@acknowledged), "$v: the node has the acknowledged rows, and takes more");
	$c->destroy;
}

# ---- the standby of an asynchronous cluster ----

{
	my $old = MtmRelease->of('1.5');
	my $c = $old->cluster(nodes => 2, mode => 'eventual');
	my $port = free_ports(1);
	my $uri = "host=127.0.0.1 port=$port user=postgres dbname=mydb";

	$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY)');
	$c->sync;
	create_standby($old, $c, 'async', $port);
	my @acknowledged = map { $c->query($_, 'INSERT INTO t DEFAULT VALUES RETURNING id') } ($c->nodes) x 5;
	poll_until(sub { (psql($uri, $rows))[1] eq in_order(@acknowledged) }) or timed_out('the standby lacks rows');
	$c->destroy;
	start_standby($new, "$top/async");
	mtm_is('an asynchronous standby', 0, qr/updated the extension.*node of a new cluster/s,
		qw(standby promote --new-cluster --host 127.0.0.1 --dir), "$top/async");
	push @acknowledged, split /\n/, psql_ok($uri, 'INSERT INTO t SELECT FROM generate_series(1, 3000) RETURNING id');
	ok(psql_ok($uri, $rows) eq in_order(@acknowledged), 'has the acknowledged rows, and takes more');
	run_as_server("$new->{bin}/pg_ctl", qw(stop -s -m fast -D), "$top/async");
}

# ---- a rolling upgrade by way of the minimum release ----

{
	my $c = MtmRelease->of('1.8')->cluster(nodes => 3);
	my $minimum = MtmRelease->of('1.9');
	my $restart = sub { my ($release, $node) = @_; $c->stop($node); $release->start($c, $node); $c->wait_online };

	$restart->($minimum, $_) for 1, 3;
	mtm_is('another member is old', 2, qr/node 2 runs multimaster 1\.8/,
		qw(status --wait --timeout 3600 -d), $c->uri(1));
	$restart->($minimum, 2);
	$restart->($new, 3);
	my ($statement) = mtm(qw(status --wait -d), $c->uri(3)) =~ /(ALTER EXTENSION .*);/;
	is($statement, "ALTER EXTENSION multimaster UPDATE TO '1.9'", 'the update goes no further than all members can');
	$c->query(3, $statement);
	$c->sync;
	mtm_ok("node $_ of the mixed cluster is accepted", qw(status --wait -d), $c->uri($_)) for 1, 3;
	mtm_ok('its nodes can be compared', qw(cluster verify -d), $c->uri(1));

	run_as_server('sh', '-c', 'mkdir "$0" && printf "step = copy\nnumber = 2\nhost = localhost\n" >"$0/rebuild.conf"',
		"$top/begun.rebuild");
	mtm_is('a rebuild that an old mtm began', 6, qr/Finish it with the mtm of that release/,
		qw(node rebuild --yes --from), $c->uri(1), '--dir', "$top/begun");
	$c->destroy;
}

# ---- a new image on an old volume ----

my $port = free_ports(1);
my $uri = "host=127.0.0.1 port=$port user=postgres dbname=mydb";
$ENV{PGPASSWORD} = $ENV{MTM_PASSWORD} = 'secret';

sub run_container
{
	my ($release) = @_;
	# The server's user may be unable to read the build directory.
	system('install', $release->{mtm}, "$top/mtm") == 0 or die 'could not copy mtm';
	if (($container = fork // die "fork: $!") == 0)
	{
		open STDOUT, '>', "$top/output";
		open STDERR, '>&', \*STDOUT;
		chdir '/';
		exec("$top/mtm", qw(node run --host 127.0.0.1 --peers 127.0.0.1 --port), $port, '--dir', "$top/volume",
			'--pgbin', $release->{bin}) or POSIX::_exit(127);
	}
	poll_until(sub {
		die "mtm node run has exited:\n", slurp("$top/output") if waitpid $container, POSIX::WNOHANG;
		-e "$top/output" && slurp("$top/output") =~ /has this node's address and password/;
	}) or timed_out("mtm node run did not settle:\n" . slurp("$top/output"));
	return;
}

sub stop_container
{
	kill 'INT', $container;
	waitpid $container, 0;
	undef $container;
	return unlink "$top/output";
}

for my $state ('finished', 'interrupted')
{
	run_as_server('rm', '-rf', "$top/volume", "$top/volume.run", "$top/volume.mtm");
	run_container(MtmRelease->of('1.8'));
	psql_ok($uri, 'CREATE TABLE t (id int PRIMARY KEY)', 'INSERT INTO t VALUES (1)');
	my $cluster = psql_ok($uri, 'SELECT cluster_id FROM mtm.status()');
	stop_container();
	run_as_server('touch', "$top/volume.run/creating") if $state eq 'interrupted';
	run_container($new);
	is(psql_ok($uri, $version, 'SELECT cluster_id FROM mtm.status()'), "1.9\n$cluster",
		"$state setup: mtm node run updates the cluster of its volume");
	is(psql_ok($uri, 'INSERT INTO t VALUES (2)', $rows), '1,2',
		"$state setup: it has the acknowledged rows, and takes more");
	stop_container();
}

done_testing;
