# VACUUM FULL does not deadlock with a stronger lock request that gets ahead of it in the queue.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2);

# An active node locks the table on all nodes.  On one that takes no clients, its applier holds a lock for VACUUM FULL.
for my $service (qw(active draining))
{
	my $table = "while_$service";
	$c->query(1, "CREATE TABLE $table (id int PRIMARY KEY); INSERT INTO $table VALUES (1)");
	$c->sync;
	$c->query(1, "SELECT mtm.set_service('$service')");

	my ($migration, $vacuum) = map { $c->session(1) } 1, 2;
	$migration->query("BEGIN; TABLE $table");
	$vacuum->send("VACUUM FULL $table");
	$c->wait_until_waits($vacuum, "wait_event = 'relation'");

	# It goes first because it already holds a lock
	$migration->send("ALTER TABLE $table ADD n int DEFAULT 7; COMMIT");
	is($migration->received_state, '', "$service: the DDL commits");
	is($vacuum->received_state, '', "$service: and VACUUM FULL follows");
	$c->everywhere_is("TABLE $table", '1|7', "$service: all nodes have the row");
}

done_testing();
