# A node that has lost its leader stays online for a while.  The others may already be creating databases without it.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=4s']);
$c->set_leader(1);
$c->sync;
my $uri = $c->uri(3) . ' dbname=missing';
sub login { return scalar qx(psql -XAtq -d "$uri" -c '' 2>&1); }

like(login(), qr/database "missing" does not exist/, "with a leader, the error is PostgreSQL's");

my $observer = $c->relaxed_session(3);
my @workers = map { $c->worker_pid($_, 'consensus') } 1, 2;
kill 'STOP', @workers;
ok(poll_until(sub { $observer->query('SELECT coalesce(leader_id, 0) FROM mtm.status()') eq '0' }), 'the node loses its leader');
like(login(), qr/this node accepts no sessions/, 'and sends the client to another node');
kill 'CONT', @workers;
ok($c->wait_online, 'all nodes return');

done_testing();
