# TRUNCATE empties the same tables on all nodes, and of the same rows: also if it meets a table
# twice, or waits for one that loses its name.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

sub loses_its_name
{
	my ($c, $mode, @setup) = @_;
	my ($swapper, $truncater) = map { $c->session(1, setup => \@setup) } 1, 2;

	for my $fate ('ALTER TABLE swapped RENAME TO former', 'DROP TABLE swapped')
	{
		$c->query(1, 'DROP TABLE IF EXISTS swapped, former; CREATE TABLE swapped (id int PRIMARY KEY); INSERT INTO swapped VALUES (1)');
		$swapper->query($_) for 'BEGIN', 'LOCK TABLE swapped IN SHARE MODE';
		$truncater->send('TRUNCATE swapped');
		$c->wait_until_waits($truncater, "wait_event_type IN ('Lock', 'Extension')");
		$swapper->query($_) for $fate, 'CREATE TABLE swapped (id int PRIMARY KEY)', 'INSERT INTO swapped VALUES (2)', 'COMMIT';
		is($truncater->received_state, '', "$mode: TRUNCATE has waited for $fate");
		$c->everywhere_is('SELECT count(*) FROM swapped', 0, 'the table that has the name now is emptied');
		$c->everywhere_is('TABLE former', 1, 'the one that had it is not') if $fate =~ /RENAME/;
	}
	return;
}

my $c = MtmCluster->new(nodes => 3);
loses_its_name($c, 'synchronous');
loses_its_name($c, 'with precedence', 'SET multimaster.ddl_precedence = on', 'SET multimaster.ddl_fence_timeout = 0');
$c->destroy;

$c = MtmCluster->new(nodes => 2, mode => 'eventual');
loses_its_name($c, 'asynchronous');

sub apart
{
	my ($code) = @_;
	$c->sync;
	my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
	$c->pause_appliers;
	$code->();
	kill 'CONT', @exchange;
	return;
}

# ---- met twice, where the other node has rows that it did not know ----

$c->query(1, 'CREATE TABLE whole (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE part PARTITION OF whole DEFAULT');
for my $tables ('part, part', 'whole, part')
{
	apart(sub {
		$c->query(2, 'INSERT INTO part VALUES (1), (2)');
		$c->query(1, "TRUNCATE $tables");
	});
	$c->everywhere_is('SELECT count(*) FROM whole', 0, "TRUNCATE $tables");
}

# ---- a row is born between the numbers of its tables ----

my @tables = map { "t$_" } 1 .. 50;
$c->query(1, join ';', map { "CREATE TABLE $_ (id int PRIMARY KEY)" } @tables);
# After a crash a node's numbers are ahead of the time for some seconds, and both count on from there
$c->kill(1);
$c->start(1);
$c->wait_online;
$c->query(1, 'INSERT INTO part VALUES (0)');
apart(sub {
	$c->query(1, 'TRUNCATE ' . join ', ', @tables);
	$c->query(2, 'INSERT INTO t1 VALUES (1)');
});
$c->sync;
$c->is_identical('a row that is as old as the statement');

done_testing;
