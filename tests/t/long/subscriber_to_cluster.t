# A subscriber becomes a cluster, gains two nodes and loses the first, which then becomes a standalone server again.  The
# publisher is written all the time, and its table has no key.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster qw(run_program);
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program);
use MtmSession;

my $port = free_ports(3);
my $stock = MtmServer->new(conf => [ 'wal_level = logical', 'fsync = off' ]);

# Without feedback, only the subscriber knows its position
my $first = MtmServer->new(port => $port, conf => [ 'wal_retrieve_retry_interval = 1s', 'wal_receiver_status_interval = 0' ]);
my @uris = map { "host=127.0.0.1 port=$_ user=postgres dbname=postgres" } $port .. $port + 2;
my @create = ('cluster', 'create', "main=$uris[0]", '--yes');
my @copies;

sub follows
{
	my ($uri, $name) = @_;
	my $n = psql_ok($stock->uri, 'SELECT coalesce(max(n), 0) + 5 FROM events');
	poll_until(sub { (psql($uri, "SELECT max(n) >= $n FROM events"))[1] eq 't' });
	return is(psql_ok($uri, "SELECT count(*), count(DISTINCT n) FROM events WHERE n <= $n"), "$n|$n", $name);
}

psql_ok($_->uri, 'CREATE TABLE events (n int)') for $stock, $first;
psql_ok($stock->uri, 'CREATE PUBLICATION p FOR ALL TABLES');
psql_ok($uris[0], "CREATE SUBSCRIPTION s CONNECTION '@{[ $stock->uri ]}' PUBLICATION p WITH (enabled = false, disable_on_error)");
mtm_is('an unfinished copy', 2, qr/Subscription "s": wait until its tables are synchronized/, @create);

my $feed = MtmSession->new($stock->uri);
$feed->send('DO $$ BEGIN FOR n IN 1 .. 1000000 LOOP INSERT INTO events VALUES (n); COMMIT; PERFORM pg_sleep(0.03); END LOOP; END $$');
psql_ok($uris[0], 'ALTER SUBSCRIPTION s ENABLE');
ok(poll_until(sub { psql_ok($uris[0], 'SELECT srsubstate FROM pg_subscription_rel') eq 'r' }), 'the table becomes ready');
follows($uris[0], 'on a single server');

mtm_ok('it becomes a cluster', @create);
follows($uris[0], 'which continues');
for my $i (1, 2)
{
	push @copies, "$first->{dir}/copy$i";
	mtm_ok("copy $i becomes a node", qw(node add --host 127.0.0.1 --from), $uris[0], '--dir', $copies[-1], '--port', $port + $i);
}
$first->stop('immediate');
follows($uris[2], 'a new node takes over');

mtm_ok('the first node is removed', qw(node drop 1 -d), $uris[1]);
$first->start;
my $former = "$uris[0] options='-c multimaster.allow_stale_reads=on'";
like(psql_ok($former, 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()'), qr/subscription "s" has been disabled/, 'and leaves');
is(psql_ok($uris[0], 'SELECT subenabled FROM pg_subscription'), 'f', 'it does not compete for the slot');
follows($uris[1], 'the cluster continues');

psql_ok($_, 'ALTER SUBSCRIPTION s SET (synchronous_commit = on)') for @uris[ 1, 2 ];
psql_ok($uris[2], 'DROP SUBSCRIPTION s');
is(psql_ok($stock->uri, 'SELECT count(*) FROM pg_replication_slots'), 0, 'DROP under load');
psql_ok($stock->uri, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query ^@ 'DO'");
$feed->receive;

END
{
	my $status = $?;
	run_program(as_server_user(pg_program('pg_ctl'), '-D', $_, '-m', 'immediate', '-w', '-s', 'stop')) for @copies;
	$? = $status;
}
done_testing;
