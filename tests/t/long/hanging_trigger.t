# A trigger that hangs on one node is canceled before that node is left behind.  One that is always slow is no excuse.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmOverload;
use Test::More;

for my $kind ([ nodes => 3 ], [ referee => 1 ])
{
	my $lag = $kind->[0] eq 'nodes' ? '4s' : '2s';
	my $c = MtmCluster->new(@$kind, set => [ map { "multimaster.$_" }
		"max_apply_lag=$lag", "max_online_lag=$lag", qw(trigger_timeout=5s heartbeat_recv_timeout=5s) ]);
	my $departures = sub { scalar(() = $c->log(2) =~ /stops serving clients/g) };

	create_slow_table($c);
	set_apply_cost($c, 3600, 2);
	$c->query(1, 'INSERT INTO item VALUES (0)');
	ok(poll_until(sub { $c->log(2) =~ /exceeded multimaster.trigger_timeout/ }), "@$kind: the trigger is canceled");
	is($departures->(), 0, 'and its node has stayed online');
	$c->everywhere_is('SELECT count(*) FROM item', 1, 'the row is stored');

	if ($kind->[0] eq 'nodes')
	{
		set_apply_cost($c, 3, 2);
		$c->query(2, 'SELECT mtm.clear_apply_failures()');
		$c->script(1, join '', map { "INSERT INTO item VALUES ($_);\n" } 1 .. 10);
		ok(poll_until($departures), 'a node with a trigger that is always slow is left behind');
		set_apply_cost($c, 0, 2);
		$c->wait_online;
		$c->everywhere_is('SELECT count(*) FROM item', 11, 'and returns with all rows');
	}
	$c->destroy;
}

done_testing;
