# Standard clusters: how one is created or converted, and what differs in such a cluster.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use JSON::PP;
use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);
use Test::More;

my $PGBACKREST_KEY = '12340078987004321';
my $c = MtmCluster->new(cluster => 'relaxed', set => [ 'wal_level=logical', 'multimaster.heartbeat_recv_timeout=5s' ]);
my @standardize = ('cluster', 'standardize', '-d', $c->uri(2));

sub status { return decode_json(($c->mtm('status', '--json'))[1]); }
sub deviations { return join "\n", sort map { $_->{problem} } grep { $_->{code} eq 'not_standard' } @{ status()->{problems} }; }

sub is_unchanged
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return $c->everywhere_is("SELECT mtm.consistency(), mtm.new_databases(), current_setting('multimaster.standard'),"
			. " current_setting('multimaster.http_port'), (SELECT count(*) FROM mtm.databases WHERE replicated)", 'relaxed|local|off|0|1', $name);
}

# --- refusals ---

$c->query($_, 'CREATE DATABASE "old one"') for $c->nodes;
$c->in_database('old one')->query(3, 'CREATE TABLE kept AS SELECT 7 AS n');
$c->query(3, 'CREATE DATABASE reports');
$c->query(1, 'CREATE ROLE tenant LOGIN CREATEDB');
ok(!status()->{standard}, 'a cluster is not standard by default');

mtm_is('a local database with data is in the way', 2, qr/database "old one" cannot be replicated: on node 3, it is not empty.*"reports" cannot be replicated: node 3 has it, but node 2 does not.*--keep-local/s,
	@standardize, '--yes');
mtm_is('only for a superuser', 2, qr/only a superuser/, 'cluster', 'standardize', '-d', $c->uri(2) . ' user=tenant', '--yes');
mtm_is('a dry run shows the plan', 8, qr/node 3 .*http_port.*replicate "postgres", "template1".*strict-leased in "mydb"/s,
	@standardize, '--keep-local', '--dry-run');
mtm_is('it needs confirmation', 6, qr/confirmation is required/, @standardize, '--keep-local');
$c->stop(3);
mtm_is('it needs all nodes', 3, qr/could not connect to node 3; nothing was changed/, @standardize, '--keep-local', '--yes');
$c->start(3);
$c->wait_online or timed_out('node 3 does not return');
is_unchanged('none of that has changed anything');

# --- the conversion ---

my ($standby, $standby_port) = ("$c->{dir}.standby", free_ports(1));
mtm_ok('a standby', qw(standby create --from), $c->uri(1), '--dir', $standby, '--port', $standby_port, '--slot');
mtm_is('the cluster becomes standard', 0, qr/"old one" stays local.*now standard.*restart of node 1, node 2, node 3/s,
	@standardize, '--keep-local', '--yes');
mtm_is('and is so when asked again', 0, qr/already standard/, @standardize, '--keep-local', '--dry-run');
ok(poll_until(sub { deviations() eq join "\n", map { "Node $_ has no failover slots until it is restarted." } $c->nodes }),
	'the status asks for the restarts') or diag(deviations());

# The standby's configuration files know nothing of that
{
	my $copy = "host=127.0.0.1 port=$standby_port user=postgres dbname=mydb";

	ok(poll_until(sub { (psql($copy, 'SHOW mtm.standardized'))[1] eq 'on' }), 'the standby follows');
	mtm_ok('is promoted', qw(standby promote --force --dir), $standby);
	mtm_is('and becomes a cluster', 0, qr/like the standard cluster/, 'cluster', 'create', "main=$copy", '--yes');
	is(psql_ok($copy, "SELECT current_setting('multimaster.standard'), current_setting('multimaster.failover_slots'), mtm.new_databases()"),
		'on|on|replicated', 'which is standard too');
	run_as_server(pg_program('pg_ctl'), qw(stop -s -m immediate -D), $standby);
	$c->query(1, 'SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
	$c->query(1, 'DROP ROLE standby_c_standby');
}
for my $node ($c->nodes)
{
	$c->stop($node);
	$c->start($node);
	$c->wait_online or timed_out("node $node does not return");
}
mtm_is('the status shows the choice', 0, qr/This is a standard cluster/, 'status', '-d', $c->uri(1), '--wait');
ok(status()->{standard}, 'also in JSON');
is(deviations(), '', 'and nothing deviates from it');
is($c->in_database('old one')->query(3, 'TABLE kept'), 7, 'the local database has kept its data');
mtm_is("HAProxy's file needs no option", 0, qr/httpchk/, 'proxy', 'config', 'haproxy', '-d', $c->uri(1));

$c->in_database('postgres')->query(1, 'CREATE DATABASE shop OWNER tenant');
my $shop = $c->in_database('shop');
$shop->query(2, 'SET ROLE tenant; CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)');
$shop->everywhere_is("SELECT id, mtm.consistency(), current_setting('multimaster.read_lease') FROM orders", '1|strict|100ms',
	'a new database is replicated, with strict consistency and read leases');
$shop->query(1, "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')");
ok(poll_until(sub { $shop->query(3, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'feed'") }), 'a slot reaches the other nodes');
$shop->query(1, "SELECT pg_drop_replication_slot('feed')");
mtm_is('the reserve slot does not prevent a lower wal_level', 0, qr/restart pending/, qw(config set wal_level=replica -d), $c->uri(1));
$c->stop(3);
my $http_port = $c->{port} + 2 + 8008 - 5432;
mtm_is('a node that is down keeps its own health port', 0, qr/server node3 .* port $http_port\b/, 'proxy', 'config', 'haproxy', '-d', $c->uri(1));
$c->start(3);
$c->wait_online or timed_out('node 3 does not return');
is($c->query(3, "SELECT current_setting('multimaster.failover_slots'), count(*) FROM pg_replication_slots"), 'off|0', 'which turns failover slots off');
mtm_is('cluster verify covers all databases', 0, qr/in 4 databases/, 'cluster', 'verify', '-d', $c->uri(1));
mtm_is('unless tables are named', 0, qr/in database "shop"/, 'cluster', 'verify', '-d', $shop->uri(1), 'orders');

# --- what is around it ---

{
	my @sessions = map { $c->in_database('postgres')->session($_) } 1, 2, 2;

	is(join(' ', map { $_->query('SELECT pg_try_advisory_lock(7)') } @sessions), 't f f', 'advisory locks are cluster-wide');
	is(join(' ', map { $_->query("SELECT pg_try_advisory_lock($PGBACKREST_KEY)") } @sessions), 't t f',
		"but pgBackRest's has one holder on each node");
}

{
	my $dump = "$c->{dir}/shop.dump";
	my $as_tenant = sub { $c->in_database($_[0])->uri(1) . ' user=tenant' };

	is(join(' ', MtmCluster::run_program('pg_dump', '-Fc', '-d', $as_tenant->('shop'), '-f', $dump)), '0 ', 'an owner dumps its database');
	psql_ok($as_tenant->('postgres'), 'DROP DATABASE shop');
	is(join(' ', MtmCluster::run_program('pg_restore', '--create', '--exit-on-error', '-d', $as_tenant->('postgres'), $dump)), '0 ', 'and restores it');
	$shop->everywhere_is("SELECT id, current_setting('multimaster.read_lease') FROM orders", '1|100ms', 'on all nodes');
	like((psql($as_tenant->('shop'), "ALTER DATABASE shop SET multimaster.read_lease = '10s'"))[1], qr/permission denied/,
		'but cannot choose another lease');
}

# --- deviations ---

$shop->query(1, "SELECT mtm.set_consistency('relaxed')");
is(deviations(), '', 'one database may have another level');
$shop->query(1, 'ALTER DATABASE shop RESET ALL');
like(deviations(), qr/"shop" has lost the settings/, 'but the status reports one that has none');
$c->query(1, "SELECT mtm.set_consistency('strict'), mtm.set_new_databases('local')");
like(deviations(), qr/level is not strict-leased.*\n.*new databases are not replicated/, 'the status reports deviations');
mtm_is('the command undoes them', 0, qr/now standard/, @standardize, '--keep-local', '--yes');
is(deviations(), '', 'all of them');
$c->destroy;

# --- a new cluster ---

my @servers = map { MtmServer->new(conf => ['wal_level = logical']) } 1, 2;
my @create = ('cluster', 'create', 'a=' . $servers[0]->uri('shop'), 'b=' . $servers[1]->uri('shop'));
my $facts = "SELECT current_setting('multimaster.standard'), mtm.consistency(), current_setting('multimaster.read_lease'), mtm.new_databases(),"
	. " current_setting('multimaster.failover_slots'), current_setting('multimaster.http_port')::int - current_setting('port')::int";

sub at_terminal
{
	my ($answers, @words) = @_;
	local $ENV{COMMAND} = join ' ', map { quotemeta } $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", @words;
	return (MtmCluster::run_program('sh', '-c', 'printf "$1" | script -qec "$COMMAND" /dev/null', 'sh', $answers))[1];
}

mtm_is('a standard cluster has one level', 1, qr/--standard cannot be used with --consistency strict:/, @create, qw(--standard --consistency strict));
unlike(mtm_is('a script gets no standard cluster', 8, qr/Ready/, @create, '--dry-run'), qr/multimaster\.standard/, 'unless it asks');
like(at_terminal('n\nn\n', @create), qr/Create a standard cluster(?!.*multimaster\.standard).*nothing was changed/s, 'an administrator can decline');
unlike(at_terminal('n\n', @create, '--all-databases'), qr/Create a standard/, 'and is not asked after making a choice');
like(at_terminal('\ny\n', @create), qr/Create a standard cluster.*multimaster\.standard.*node 2 is online/s, 'or accept the proposal');
is(psql_ok($_->uri('postgres'), $facts), 'on|strict|100ms|replicated|on|2576', 'each node is standard, after one restart') for @servers;
mtm_is('the command can be repeated', 0, qr/already standard/, @create, '--standard', '--dry-run');

done_testing();
