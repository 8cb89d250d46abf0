# The command mtm in a cluster with several databases: status, proxies, comparison, repair and quarantine.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", "$FindBin::Bin/../verify";
use JSON::PP;
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmDamage;
use MtmHttp;

my $c = MtmCluster->new(all_databases => 1, proxy => 1, set => ['multimaster.heartbeat_recv_timeout=10s']);
my $shop = $c->in_database('shop');
my $odd = "a 'b\" c=\xc3\xa9";
my $odd_sql = '"' . ($odd =~ s/"/""/r) . '"';
my @all = ('cluster', 'verify', '--all-databases', '-d', $shop->uri(2));
my $unresolved = 'SELECT unresolved FROM mtm.comparison_status()';

sub odd_uri { my ($node) = @_; return $c->uri($node) . " dbname='" . ($odd =~ s/'/\\'/r) . "'"; }
sub json_of { my ($name, $code, @words) = @_; return JSON::PP->new->decode(mtm_is($name, $code, qr/^\{/, @words, '--json')); }

$c->query(1, 'CREATE DATABASE shop');
$shop->query(1, 'CREATE EXTENSION pg_surgery; CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT generate_series(1, 5), 0');
$c->sync;
psql_ok($c->uri(1), "CREATE DATABASE $odd_sql TEMPLATE shop", "SELECT mtm.set_new_databases('local')",
	'CREATE DATABASE scratch TEMPLATE template0', "SELECT mtm.set_new_databases('replicated')");
my $scratch = $c->uri(1) . ' dbname=scratch';

# --- status and proxies ---

my $status = json_of('status', 0, 'status', '-d', odd_uri(2));
is_deeply([ @$status{qw(database replicated new_databases not_replicated)} ],
	[ 'mydb', [ 'mydb', $odd, qw(postgres shop template1) ], 'replicated', [ { node => 1, database => 'scratch' } ] ], 'lists both kinds');
like(http_get($c->query(1, 'SHOW multimaster.http_port'), '/metrics')->{body}, qr/^mtm_databases\{.*\} 5$/m, 'the metric counts them');
mtm_is('a local database without the extension', 2, qr/is local/, 'status', '-d', $scratch);
psql_ok($scratch, 'CREATE EXTENSION multimaster');
mtm_is($_, 2, qr/"scratch" is not replicated: it is local/, split(' '), '-d', $scratch)
	for 'cluster uri', 'cluster verify', 'cluster repair', 'proxy config pgbouncer';
mtm_is('HAProxy does not depend on the database', 0, qr/warning: database "scratch" is local/, qw(proxy config haproxy -d), $scratch);
mtm_is('the check finds that other nodes lack it', 4, qr/node 2 at .*"scratch" does not exist/, qw(proxy check -d), $scratch);
mtm_is('the URI keeps the database', 0, qr{/shop\?}, 'cluster', 'uri', '-d', $shop->uri(1));
mtm_is('PgBouncer gets a default route', 0, qr/^\* = host=\S+ port=5434$/m, qw(proxy config pgbouncer -d), $c->uri(1));
mtm_is('which is checked', 0, qr/client -> pgbouncer.*database shop/, qw(proxy check -d), $shop->uri(1),
	'--pgbouncer', $c->proxy_uri('any') . ' dbname=pgbouncer');
my $pooled = $c->proxy_uri('any') . ' dbname=shop';
my $writer = psql_ok($pooled, 'SELECT mtm.my_node_id()');
my $next = $writer % 3 + 1;
mtm_ok('a switchover', 'switchover', '--from', $writer, '--to', $next, '--sandbox', $c->{dir});
is(psql_ok($pooled, 'SELECT mtm.my_node_id()'), $next, 'moves that pool too');
mtm_ok('the node returns', qw(node undrain), $writer, '--sandbox', $c->{dir});

# --- a finding belongs to its database ---

lose_rows($shop, 't', 'id = 1', 3);
my $result = json_of('a lost row', 8, @all);
is_deeply([ map { "$_->{database} $_->{name} $_->{key}" } grep { $_->{kind} eq 'row' } @{ $result->{results} } ],
	['shop public.t (id)=(1)'], 'is found in its database');
mtm_ok('the copy of that table is intact', 'cluster', 'verify', '-d', odd_uri(1), $c->is_standard ? 't' : ());
mtm_is('which resolves nothing', 8, qr/No full comparison.*differences in database "shop" on node 3/s, 'status', '-d', $c->uri(1));

# --- only a comparison of all databases ends a quarantine ---

$shop->query(1, 'UPDATE t SET v = 1 WHERE id = 1');
becomes($c, 3, 'SELECT status FROM mtm.status()', 'disabled', 'the node cannot apply an update of that row');
$c->query(1, 'CREATE DATABASE late');
psql_ok(odd_uri(2), "SELECT heap_force_kill('t', array_agg(ctid)) FROM t WHERE id = 2");
my $said = mtm_is('resume compares all databases', 8, qr/t in database "\Q$odd\E" \(id\)=\(2\).*stays quarantined/s, qw(node resume 3 -d), $shop->uri(1));
my ($target) = $said =~ /mtm cluster repair (-d .*)/;
(undef, $target) = MtmCluster::run_program('sh', '-c', qq{set -- $target; printf %s "\$2"});
mtm_is('the suggested repair', 0, qr/Node 3 stays quarantined until all/, qw(cluster repair --yes -d), $target);
is(psql_ok(odd_uri(2), 'SELECT count(*) FROM t'), 5, 'restores the row');
mtm_is('the comparison of all', 0, qr/no longer quarantined.*the same in 6 databases/s, @all);
ok($c->wait_online, 'returns the node to service');
psql_ok($c->uri(1), "DROP DATABASE $odd_sql");

# --- each database has its own mtm.differences ---

behind_its_back($shop, 3, 'UPDATE t SET v = 7 WHERE id = 5;');
$shop->query(1, 'UPDATE t SET v = 2 WHERE id = 5');
mtm_is('an overwritten row', 8, qr/t in database "shop": node 3 has 1 unacknowledged.*--acknowledge --all-databases/s, @all);
mtm_is('is acknowledged', 0, qr/node 3: acknowledged 1/, @all, '--acknowledge');

# --- findings end with their database ---

lose_rows($shop, 't', 'id = 3', 2);
mtm_is('another difference', 8, qr/missing on node 2/, qw(cluster verify -d), $shop->uri(1));
is($c->query(3, $unresolved), 1, 'is recorded');
$c->query(1, 'DROP DATABASE shop (FORCE)');
becomes($c, 3, $unresolved, '0', 'until the database is dropped');

$c->query(1, 'ALTER DATABASE late ALLOW_CONNECTIONS false');
mtm_is('a closed database does not pass for equal', 4, qr/database "late": not compared/, @all[ 0 .. 3 ], $c->uri(1));
$c->query(1, 'DROP DATABASE late');

done_testing();
