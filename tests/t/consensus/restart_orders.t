# All nodes are down; they are started one after the other, in each of the six
# orders, with pauses between, after an orderly stop and after kill -9: the cluster
# is back each time, and nobody had to decide anything.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer qw(pg_program run_as_server);
use Test::More;
use Time::HiRes qw(sleep time);

my @ORDERS = ([ 1, 2, 3 ], [ 1, 3, 2 ], [ 2, 1, 3 ], [ 2, 3, 1 ], [ 3, 1, 2 ], [ 3, 2, 1 ]);

my $c = MtmCluster->new(nodes => 3);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v text)');
$c->sync;

my $expected = 0;

for my $round (0 .. $#ORDERS)
{
	my @order = @{ $ORDERS[$round] };
	my $name = "order @order";
	my $how = $round % 2 ? 'KILL' : 'stop';

	# The first to come back went first: it lacks what the others did since
	for my $i (0 .. 2)
	{
		my $node = $order[$i];
		if ($i < 2)
		{
			# a try whose outcome is unknown may have succeeded
			my $insert = 'INSERT INTO t SELECT g, md5(g::text) FROM generate_series(' . ($expected + 1) . ", $expected + 100) g ON CONFLICT DO NOTHING";
			my $error;
			ok(poll_until(sub { (undef, $error) = $c->try($order[2], $insert); $error eq '' }),
				$i == 0 ? "$name: all serve" : "$name: the other two go on") or diag($error);
			$expected += 100;
		}
		$how eq 'stop' ? $c->stop($node) : $c->kill($node, 'KILL');
	}

	my $began = time;
	for my $i (0 .. 2)
	{
		$c->start($order[$i]);
		if ($i == 0)
		{
			sleep 1.5;
			isnt($c->status_of($order[0]), 'online', "$name: one alone does not serve");
			like(($c->try_anyway($order[0], 'INSERT INTO t VALUES (0)'))[1], qr/^57P03/, "$name: and says so");
		}
		if ($i == 1)
		{
			ok($c->wait_online(@order[ 0, 1 ]), "$name: two are a majority");
			is($c->query($order[0], 'SELECT count(*) FROM t'), $expected, "$name: with all that was committed");
		}
	}
	ok($c->wait_online, "$name: all are online ($how)")
		or diag(join "\n", map { join '', $c->try_anyway($_, 'SELECT status, status_text FROM mtm.status()') } $c->nodes);
	note(sprintf '%s, %s: %.1f s', $name, $how, time - $began);
	$c->everywhere_is('SELECT count(*), count(DISTINCT v) FROM t', "$expected|$expected", "$name: nothing is lost");
}

# In single-user mode a node can be vacuumed; whatever would make it differ is refused
{
	my ($data, $sql) = ($c->data_directory(3), "$c->{dir}/single.sql");
	my @refused = ('INSERT INTO t VALUES (0)', 'SET multimaster.allow_stale_reads = on; DELETE FROM t', 'TRUNCATE t',
		'ALTER TABLE t ADD alone int', 'CREATE TABLE alone (a int)', 'COPY t FROM PROGRAM $$echo 0$$', 'CREATE ROLE alone');
	$c->stop(3);
	open my $f, '>', $sql or die $!;
	print $f map { "$_;\n" } @refused, 'VACUUM t', 'ALTER SYSTEM RESET work_mem';
	close $f;
	chmod 0644, $sql;
	my $said = run_as_server('sh', '-c', 'exec "$0" --single -D "$1" mydb < "$2" 2>&1', pg_program('postgres'), $data, $sql);
	is(scalar(() = $said =~ /ERROR:  .*replication is not available in single-user mode/g), scalar @refused, 'single-user mode changes nothing')
		or diag($said);
	is(scalar(() = $said =~ /ERROR: /g), scalar @refused, 'but VACUUM and ALTER SYSTEM work');
	$c->start(3);
	ok($c->wait_online, 'all are online afterwards');
}

# Without room for its files a node does not start its part in the cluster, and says so
{
	my $blocker = $c->data_directory(3) . '/pg_multimaster/epoch.new';
	$c->stop(3);
	mkdir $blocker or die "$blocker: $!";
	$c->start(3);
	ok(poll_until(sub { $c->log(3) =~ /could not create file "[^"]*epoch.new"/ }), 'a file cannot be written');
	local $SIG{ALRM} = sub { die "no answer\n" };
	my $left = alarm $TIMEOUT;
	my $error = eval { ($c->try(3, 'INSERT INTO t VALUES (0)'))[1] } // $@;
	alarm $left;
	like($error, qr/57P03|accepts no sessions/, 'the node refuses writes');
	rmdir $blocker or die "$blocker: $!";
	ok($c->wait_online, 'and is online when there is room');
}

# An old copy of a node in its place has forgotten what it acknowledged: it must
# not serve.  What it acknowledged itself, the node's own directory lacks then.
{
	my $data = $c->data_directory(3);
	$c->stop(3);

	# As if the clock had been set back: both directories will take the same epoch.
	system('sed', '-i', '1i 2000000000 7', "$data/pg_multimaster/epoch") == 0 or die 'sed failed';
	system('cp', '-a', $data, "$data.copy") == 0 or die 'cp failed';
	$c->start(3);
	ok($c->wait_online, 'all are online after a copy was made');
	$c->stop(3);
	rename $data, "$data.own" or die $!;
	rename "$data.copy", $data or die $!;
	for my $start ('an old copy', 'an old copy again', q{the node's own directory})
	{
		if ($start =~ /own/)
		{
			rename $data, "$data.copy" or die $!;
			rename "$data.own", $data or die $!;
		}
		$c->start(3);
		ok(poll_until(sub { $c->status_of(3) eq 'disabled' }), "$start leaves") or diag($c->status_of(3));
		like(($c->try_anyway(3, 'SELECT status_text FROM mtm.status()'))[0], qr/old copy.*rebuild needed/, 'and says why');
		like(($c->try_anyway(3, 'INSERT INTO t VALUES (0)'))[1], qr/^57P03/, 'and commits nothing');
		$c->stop(3);
	}
	ok($c->wait_online(1, 2), 'the others serve');
}

done_testing;
