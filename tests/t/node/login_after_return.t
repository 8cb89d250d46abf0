# DDL waits only for nodes that are known to be online.  A node that has just returned may therefore lack a new database or role.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

# Slow heartbeats extend the time until the others are sure to know of the return.
my $c = MtmCluster->new(in_home => 1, set => [ map { "multimaster.$_" } qw(heartbeat_send_timeout=5s heartbeat_recv_timeout=15s max_online_lag=-1) ]);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
$c->stop(3);
$c->start(3);
ok($c->wait_online, 'the node returns');

sub login { my $uri = $c->uri(3) . " @_"; return scalar qx(psql -XAtq -d "$uri" -c '' 2>&1); }

my $applier = $c->worker_pid(3, 'applier');
my $observer = $c->relaxed_session(3);
$c->pause_appliers(3);
$c->query(1, 'INSERT INTO t VALUES (1)');
ok(poll_until(sub { login('dbname=missing') =~ /this node accepts no sessions/ }), 'while it is behind, it does not claim that a database is missing');
like(login('user=missing'), qr/this node accepts no sessions/, 'or a role');
is(login(), '', 'other logins succeed');
is($observer->query('SELECT status FROM mtm.status()'), 'online', 'it is online meanwhile');

kill 'CONT', $applier;
$c->sync;
like(login('dbname=missing'), qr/database "missing" does not exist/, "when it has caught up, the error is PostgreSQL's");

# What it knew of its former cluster must not make an asynchronous node seem behind.
$c->stop($_) for 1, 2;
ok(poll_until(sub { $observer->query('SELECT status FROM mtm.status()') ne 'online' }), 'it loses its majority');
$observer->query('SELECT mtm.node_forget(cluster_id) FROM mtm.status()');
$c->query(3, $_) for 'DROP TABLE t', 'ALTER ROLE postgres SET multimaster.read_consistency = local';
$c->query(3, "SELECT mtm.create_cluster('three', '@{[ $c->uri(3) ]}')");
ok(poll_until(sub { $observer->query('SELECT status FROM mtm.status()') eq 'online' }), 'and becomes an asynchronous cluster without a restart');
like(login('dbname=missing'), qr/database "missing" does not exist/, "whose error is PostgreSQL's");

done_testing();
