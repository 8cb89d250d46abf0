# As lost_files.t, for the servers that are not synchronous nodes: a referee, an asynchronous node and a copy.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);
use MtmVerdict qw(timed_out);
use Test::More;

sub shell { my ($dir, $script) = @_; return run_as_server('sh', '-ec', "cd $dir; $script"); }
sub writes { my ($c, $node, $row) = @_; return ($c->try($node, "INSERT INTO t VALUES ($row)"))[1] eq ''; }

# --- The referee's log has the only other copy of a commit ---

for my $damage ('rm -r pg_multimaster/log', 'rm pg_multimaster/log/*')
{
	my $c = MtmCluster->new(referee => 1);
	$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
	$c->sync;
	$c->stop(2);
	poll_until(sub { writes($c, 1, 1) }) or timed_out('node 1 does not write');
	$c->stop('referee');
	$c->stop(1);
	shell("$c->{dir}/referee", $damage);
	$c->start($_) for 'referee', 2;
	ok(poll_until(sub { $c->query('referee', 'SELECT status_text FROM referee.status()') =~ /log files are missing.*mtm[.]drop_referee/ }),
		"$damage: the referee stays out, and names its remedy");
	ok(!happens_within(3, sub { writes($c, 2, 2) }), 'the node that lacks the commit accepts no writes');
	$c->start(1);
	poll_until(sub { writes($c, 2, 3) }) or timed_out('node 2 does not write');
	$c->home->query(1, 'SELECT mtm.drop_referee()');
	$c->sync;
	$c->everywhere_is('SELECT array_agg(id ORDER BY id) FROM t', '{1,3}', 'the commit is on both nodes');
	$c->destroy;
}

# --- An asynchronous node has a row that the other has yet to fetch ---

{
	my $c = MtmCluster->new(nodes => 2, mode => 'eventual');
	my $data = $c->data_directory(1);
	my $row = 0;

	$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
	for my $damage ('rm clock', ': >clock', 'cp ../../older clock')
	{
		$c->sync;
		shell($data, 'cp pg_multimaster/clock ../older');
		$c->stop(2);
		$c->query(1, 'INSERT INTO t VALUES (' . ++$row . ')');
		$c->stop(1);
		shell("$data/pg_multimaster", $damage);
		$c->start(1);
		poll_until(sub { ($c->try(1, 'TABLE t'))[1] eq '' }) or timed_out('node 1 is not back');
		is($c->query(1, 'SELECT has_all FROM mtm.stat_exchange() WHERE node = 2'), 'f', "$damage: node 2 is known to lack something");
		$c->start(2);
		$c->wait_online or timed_out('node 2 is not back');
		$c->sync;
		$c->everywhere_is('SELECT count(*) FROM t', $row, 'and gets it');
	}

	$c->stop(1);
	shell($data, 'mv pg_multimaster/runs ../runs');
	$c->start(1);
	ok(poll_until(sub { ($c->try_anyway(1, 'SELECT status_text FROM mtm.status()'))[0] =~ /runs" is missing/ }), 'without the record of its runs, it says so');
	ok(!writes($c, 1, 100), 'and accepts no write that the other would refuse to fetch');
	shell($data, 'mv ../runs pg_multimaster');
	ok(poll_until(sub { writes($c, 1, 100) }), 'with the file it goes on');
	$c->sync;
	$c->everywhere_is('SELECT count(*) FROM t', $row + 1, 'nothing is lost');
	$c->destroy;
}

# --- Copies ---

my $c = MtmCluster->new;
my ($dir, $port) = ("$c->{dir}/copy", free_ports(1));
my $copy = "host=127.0.0.1 port=$port user=postgres dbname=mydb";
my $data = $c->data_directory(3);

sub pg_ctl { my (@words) = @_; return run_as_server(pg_program('pg_ctl'), '-sD', $dir, '-l', "$dir.log", @words); }

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
mtm_ok('a standby of node 3', qw(standby create --slot --from), $c->home->uri(3), '--dir', $dir, '--port', $port);

$c->stop(3);
shell($data, 'rm pg_multimaster/divergence');
$c->start(3);
poll_until(sub { $c->home->query(1, 'SELECT quarantined FROM mtm.divergence() WHERE id = 3') eq 't' }) or timed_out('node 3 is not quarantined');
like(($c->home->try(1, "SELECT mtm.add_node('host=127.0.0.1 port=$port')"))[1], qr/copied from node 3, which is quarantined/,
	'the copy of a quarantined node cannot join');
shell($data, "cp pg_multimaster/divergence $dir/pg_multimaster");
mtm_ok('node 3 is found equal', qw(node resume 3 -d), $c->home->uri(1));
poll_until(sub { $c->home->query(1, 'SELECT quarantined FROM mtm.divergence() WHERE id = 3') eq 'f' }) or timed_out('node 3 stays quarantined');
like(($c->home->try(1, "SELECT mtm.add_node('host=127.0.0.1 port=$port')"))[1], qr/copied from node 3 while that was quarantined/,
	'nor can one that was taken during the quarantine');

shell($dir, ': >pg_multimaster/copied_from');
$c->stop(3);
mtm_is('a standby that has forgotten its cluster is not promoted', 6, qr/copied_from is missing or damaged: restart/, qw(standby promote --dir), $dir);
pg_ctl('restart');
mtm_is('after that restart, it asks the other nodes', 6, qr/node 1 is still running/, qw(standby promote --dir), $dir);
$c->start(3);
$c->wait_online or timed_out('node 3 is not back');

pg_ctl('stop');
shell($dir, 'rm pg_logical/replorigin_checkpoint');
pg_ctl('start');
like(($c->home->try(1, "SELECT mtm.add_node('host=127.0.0.1 port=$port')"))[1], qr/position in the log was lost/,
	'a copy that has lost its position cannot join');

pg_ctl('promote');
for my $damage (': >copied_from', 'rm copied_from')
{
	shell("$dir/pg_multimaster", $damage);
	like((psql($copy, 'INSERT INTO t VALUES (1)'))[1], qr/read-only transaction/, "$damage: a promoted copy stays read-only");
	pg_ctl('stop');
	shell("$dir/pg_multimaster", $damage);
	pg_ctl('start');
	like((psql($copy, 'INSERT INTO t VALUES (1)'))[1], qr/read-only transaction|accepts no sessions/, '... also after a restart');
}
pg_ctl('stop');

done_testing();
