# The commands of docs/cdc.md, and then maintenance and monitoring of a cluster that has a failover slot and a subscription.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use JSON::PP;
use MtmCluster qw(run_program);
use MtmCommand;
use MtmHttp;
use MtmServer;
use Test::More;

my $guide = slurp("$FindBin::Bin/../../../docs/cdc.md");
my @settings = map { s/ = /=/r =~ tr/'//dr } split /\n/, ($guide =~ /^```ini\n(.*?)^```/ms)[0];
my $c = MtmCluster->new(cluster => 'standard', proxy => 1, set => [ @settings, 'wal_retrieve_retry_interval=500ms' ]);
my $stock = MtmServer->new(conf => [ 'wal_level = logical', 'wal_retrieve_retry_interval = 500ms', 'wal_receiver_status_interval = 1s' ]);
my $port = $c->{port} + 7;
my @status = ('status', '-d', $c->uri(1));

sub comes
{
	my ($uri, $sql, $expected, $name) = @_;
	poll_until(sub { (psql($uri, $sql))[1] eq $expected });
	return is(psql_ok($uri, $sql), $expected, $name);
}

sub status_becomes
{
	my ($name, $code, $pattern) = @_;
	my ($got, $text);
	return ok(poll_until(sub { ($got, $text) = mtm(@status); $got == $code && $text =~ $pattern }), $name) || diag($text);
}

# Stops the node, and returns the command that rebuilds it
sub rebuild
{
	my ($node, $from) = @_;
	$c->stop($node);
	comes($c->uri($from), "SELECT count(*) FROM mtm.nodes() WHERE state = 'online'", 2, "node $node is down");
	return (qw(node rebuild --yes --dir), "$c->{dir}/node$node", '--from', $c->uri($from));
}

sub metrics { return http_get($c->query(1, 'SHOW multimaster.http_port'), '/metrics')->{body}; }

psql_ok($_, 'CREATE TABLE events (n int)', 'CREATE SCHEMA other', 'CREATE TABLE other.incoming (n int PRIMARY KEY)') for $c->uri(1), $stock->uri;
comes("host=127.0.0.1 port=$port user=postgres dbname=mydb", 'SELECT count(*) FROM events', 0, 'HAProxy has a writer');
my $script = join '', $guide =~ /^```sh\n(.*?)^```/msg;
$script =~ s/host=10\.0\.0\.8 port=5434/host=127.0.0.1 port=$port/;
$script =~ s/host=10\.0\.0\.9/host=127.0.0.1 port=$stock->{port}/;
like((run_program('bash', '-ec', $script))[1], qr/reports .* \{1,2,3\}/, 'the guide creates a slot on all nodes');
comes($stock->uri, 'SELECT srsubstate FROM pg_subscription_rel', 'r', 'the subscriber is ready');

my $name = '"in ""1"""';
psql_ok($stock->uri, 'CREATE PUBLICATION p FOR TABLE other.incoming');
$c->query(2, 'CREATE TEMP TABLE makes_oids_differ ()');
$c->query(1, "CREATE SUBSCRIPTION $name CONNECTION '@{[ $stock->uri ]}' PUBLICATION p WITH (slot_name = 'inward')");
status_becomes('the status shows both', 0,
	qr/^failover slot +mydb +reports +active +[123] +\d+ +\d+ +\S*1,2,3\S*\nsubscription +mydb +in "1" +active +[123] +\d+ +\d+/m);
my $json = decode_json((mtm(@status, '--json'))[1]);
is_deeply([ $json->{logical_replication}[0]{copies}, $json->{wal_consumers} ], [ [ 1, 2, 3 ], [] ], 'and does not list copies as local slots');
like(metrics(), $_, 'so do the metrics')
	for qr/^mtm_failover_slot_copies\{.*slot="reports"\} 3$/m, qr/^mtm_subscription_up\{.*subscription="in \\"1\\""\} 1$/m;

# --- nodes are rebuilt while the consumer is away ---

psql_ok($stock->uri, 'ALTER SUBSCRIPTION reports DISABLE');
comes($c->uri(1), 'SELECT active FROM mtm.slots', 'f', 'the consumer leaves');
$c->query(1, 'INSERT INTO events VALUES (1)');
mtm_ok("node $_ is rebuilt without --force", rebuild($_, 1)) or die for 2, 3;
comes($c->uri($_), 'SELECT nodes FROM mtm.slots', '{1}', "node $_ knows that one copy is left") for 1, 2;
status_becomes('which is a risk', 4, qr/Node 2 cannot serve failover slot "reports"/);
mtm_is('its node is not rebuilt', 6, qr/replication slot "reports"/, rebuild(1, 2));
$c->start(1);
comes($c->uri($_), 'SELECT nodes FROM mtm.slots', '{1}', "node $_ sees it return") for $c->nodes;
mtm_is('nor switched over', 6, qr/only node 1 can serve these failover slots: "reports"/, qw(switchover --from 1 --sandbox), $c->{dir});
mtm_is('nor dropped', 6, qr/only node 1 can serve these failover slots: "reports"/, qw(node drop 1 -d), $c->home->uri(2));

$c->set_leader(1);
psql_ok($stock->uri, 'ALTER SUBSCRIPTION reports ENABLE');
comes($c->uri(1), 'SELECT nodes FROM mtm.slots', '{1,2,3}', 'the consumer catches up');
mtm_ok('a switchover moves it', qw(switchover --from 1 --to 2 --sandbox), $c->{dir});
$c->query(3, 'INSERT INTO events VALUES (2)');
comes($stock->uri, 'SELECT array_agg(n ORDER BY n) FROM events', '{1,2}', 'it has each row once');
comes($c->uri(2), 'SELECT node FROM mtm.subscription_progress', 2, 'the subscription moves too');
mtm_ok('back in service', qw(node undrain 1 --sandbox), $c->{dir});

# --- the subscription's problems ---

psql_ok($_, 'INSERT INTO other.incoming VALUES (1)') for $c->uri(2), $stock->uri;
status_becomes('a duplicate key', 4, qr/subscription "in "1"" in database "mydb" keeps failing/);
$c->query(1, "ALTER SUBSCRIPTION $name CONNECTION '@{[ $stock->uri('missing') ]}'");
status_becomes('a failed login', 4, qr/Node 3 cannot reach the publisher/);
$c->query(1, "ALTER SUBSCRIPTION $name DISABLE");
status_becomes('disabled', 4, qr/no longer has a worker/);
like(metrics(), qr/^mtm_subscription_up\{.*\} 0$/m, 'the metric says so');
$c->query(1, $_) for "ALTER SUBSCRIPTION $name CONNECTION '@{[ $stock->uri ]}'", "DROP SUBSCRIPTION $name";
status_becomes('dropped', 0, qr/failover slot/);

done_testing;
