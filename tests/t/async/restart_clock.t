# The later of two conflicting updates wins, however often the node of the earlier one was restarted.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');

$c->query(1, "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'first')");
for my $end (qw(stop kill))
{
	$c->sync;
	my $exchange = $c->worker_pid(2, 'applier');
	my $other = $c->session(2);
	$c->pause_appliers(2);
	for (1 .. 3)
	{
		$c->$end(1);
		$c->start(1);
		$c->wait_online(1);
	}
	$c->query(1, "UPDATE t SET v = 'earlier'");
	$other->query("UPDATE t SET v = 'later than $end'");
	kill 'CONT', $exchange;
	$c->everywhere_is('SELECT v FROM t', "later than $end", "after three times $end");
}

done_testing();
