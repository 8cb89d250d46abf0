# With two nodes and a referee, a node that is merely slow sets the pace, and one that stands still is left behind.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmBystander;
use MtmCluster;
use MtmOverload;
use Test::More;

my $c = MtmCluster->new(referee => 1, set => [ map { "multimaster.$_" }
	qw(max_apply_lag=2s max_online_lag=2s apply_error_timeout=-1 heartbeat_recv_timeout=5s) ]);

create_slow_table($c);
set_apply_cost($c, 0.05, 2);
my $stop = start_writers($c, 1, clients => 6, rate => 150);
ok(poll_until(sub { $c->query(2, 'SELECT count(*) FROM item') > 300 }), 'node 2 is overloaded');
my $acknowledged = $stop->();
$c->everywhere_is('SELECT count(*) FROM item', scalar keys %$acknowledged, 'and gets all rows');
unlike($c->log(2), qr/stops serving clients/, 'without going offline');

my $bystander = MtmBystander->new($c, 1);
$c->pause_appliers(2);
is(($c->try(1, "SET statement_timeout = '$TIMEOUT s'; CREATE TABLE t ()"))[1], '', 'DDL does not wait for a suspended applier');
is($c->status_of(2), 'catchup', 'whose node is left behind');
$bystander->keeps_committing('with the referee');
kill 'CONT', $c->worker_pid(2, 'applier');
ok($c->wait_online, 'the node returns');
$bystander->finish('with the referee');

done_testing;
