# A subscriber follows a cluster through a major upgrade.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmMajor;
use MtmServer;
use Test::More;

my $c = MtmCluster->new(set => [ 'wal_level=logical', 'multimaster.failover_slots=on', 'multimaster.heartbeat_recv_timeout=10s' ]);
my $stock = MtmServer->new(conf => [ 'wal_retrieve_retry_interval = 500ms', 'wal_receiver_status_interval = 1s' ]);
my $nodes = 'host=127.0.0.1,127.0.0.1 port=' . join(',', $c->{port}, $c->{port} + 1) . ' user=postgres dbname=mydb';

psql_ok($_, 'CREATE TABLE events (n int)') for $c->uri(1), $stock->uri;
$c->query(1, 'CREATE PUBLICATION p FOR TABLE events');
psql_ok($stock->uri, "CREATE SUBSCRIPTION s CONNECTION '$nodes' PUBLICATION p WITH (enabled = false, copy_data = false)");
$c->query(1, 'INSERT INTO events VALUES (1)');

cluster_ok($c, 'upgrade', 'begin', '--to', $new_version);
upgrade_ok($c, $_) for 3, 2;
$c->query(2, 'INSERT INTO events VALUES (2)');
mtm_is('the last copy', 6, qr/only node 1 can serve these failover slots: "s"/, upgrade_words($c, 1));

psql_ok($stock->uri, 'ALTER SUBSCRIPTION s ENABLE');
ok(poll_until(sub { $c->query(1, 'SELECT nodes FROM mtm.slots') eq '{1,2,3}' }), 'the subscriber catches up');
upgrade_ok($c, 1);
cluster_ok($c, 'upgrade', 'finish');

$c->query(3, 'INSERT INTO events VALUES (3)');
poll_until(sub { psql_ok($stock->uri, 'SELECT max(n) FROM events') eq '3' });
is(psql_ok($stock->uri, 'SELECT array_agg(n ORDER BY n) FROM events'), '{1,2,3}', 'and has each row once');

done_testing();
