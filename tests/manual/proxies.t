# docs/proxies.md, walked through with real servers and proxies: several masters
# behind a load balancer; TLS on every hop; then a configuration of the user's own,
# without the health endpoint, as the page has it, and a switchover with that.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use MtmCluster;
use MtmServer qw(short_tempdir);
use Test::More;
use Time::HiRes qw(time);

# --- several masters, monitoring, a load balancer ---------------------------------

my $c = MtmCluster->new(cluster => 'standard', proxy => 1, balance => 'connection');
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, node int)');
$c->sync;
$c->query($_, "INSERT INTO t VALUES ($_, $_)") for $c->nodes;
$c->everywhere_is('SELECT id, node FROM t ORDER BY id', "1|1\n2|2\n3|3", 'each node is a master, all have all rows');
ok(poll_until(sub { $c->query(2, 'SELECT count(*) FROM mtm.nodes() WHERE enabled AND connected') == 3 }), 'monitoring: all are there');
ok(poll_until(sub { $c->query(2, 'SELECT count(*) FROM mtm.stat_peers WHERE lag_bytes < 16000000') == 3 }), 'and do not lag');
ok(poll_until(sub { ($c->mtm('proxy', 'check'))[0] == 0 }), 'the load balancer is right') or diag(($c->mtm('proxy', 'check'))[1]);
my @sessions = map { MtmSession->new($c->proxy_uri('any')) } 1 .. 6;
$_->query('BEGIN') for @sessions;
my %nodes = map { $_->query('SELECT mtm.my_node_id()') => 1 } @sessions;
is(join(' ', sort keys %nodes), '1 2 3', 'and spreads sessions over all nodes');
undef @sessions;

my @clients = map { MtmSession->new($c->proxy_uri('writer')) } 1 .. 30;
is(join('', map { $_->query('SELECT pg_try_advisory_lock(7)') } @clients), 't' . 'f' x 29, '30 clients of PgBouncer have a session each');
undef @clients;

# --- TLS ---------------------------------------------------------------------------

my $dir = short_tempdir();
my $ini = "$c->{dir}/pgbouncer/pgbouncer.ini";
my ($pooler) = $c->proxy_uri('any') =~ /port=(\d+)/;
my $console = $c->proxy_uri('any') . ' dbname=pgbouncer';

sub mtm_says { return join ' ', $c->command(@_); }
sub answer { my ($uri, $sql) = @_; return (MtmCluster::run_program('psql', '-XAtq', '-d', $uri, '-c', $sql))[1]; }

# The nodes' certificates do not have the name by which PgBouncer reaches HAProxy.
$c->command('cert', 'init-ca', "$dir/pki");
system('install', '-m', 644, "$dir/pki/ca.crt", "$dir/c a.crt") == 0 or die 'no root certificate';
for my $node ($c->nodes)
{
	$c->command('cert', 'issue', "$dir/pki", "node$node", '--host', '127.0.0.1', '--install', $c->data_directory($node));
	$c->query($node, $_) for 'ALTER SYSTEM SET ssl = on', 'SELECT pg_reload_conf()';
	poll_until(sub { answer($c->uri($node) . ' sslmode=require', 'SELECT 1') eq "1\n" }) or timed_out("no TLS on node $node");
}
my $verified = $c->uri(1) . " sslmode=verify-full sslrootcert='$dir/c a.crt'";
like(mtm_says('cluster', 'uri', '-d', $verified, '--format', $_), qr/^0 \S+&sslmode=verify-full&sslrootcert=\S+c%20a\.crt$/,
	"the connection string for $_ keeps the TLS requirement") for qw(libpq jdbc go);
my $uri = ($c->command('cluster', 'uri', '-d', $verified))[1] =~ s/\n//r;
is(answer($uri, 'SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()'), "t\n", 'and works');
unlike(mtm_says('cluster', 'uri', '-d', $c->uri(1)), qr/ssl/, 'without a requirement it has none');

my $data = $c->data_directory(1);
my @generate = ('proxy', 'config', 'pgbouncer', '--write', "$dir/pgbouncer.ini", '--listen', '127.0.0.1', '--port', $pooler,
	'--haproxy-host', 'localhost', '--haproxy-port', $pooler - 3);
like(mtm_says(@generate, '-d', $verified, '--client-tls-cert', "$data/server.crt", '--client-tls-key', "$data/server.key"),
	qr/^0 .*not their host names/, 'PgBouncer gets TLS on both sides');
like(mtm_says(@generate, '-d', $c->uri(1)), qr/^0 .*is up to date/, 'which the file keeps without the options');

# The sandbox's PgBouncer takes that file, with its own logins and paths.
my $generated = do { local (@ARGV, $/) = "$dir/pgbouncer.ini"; <> };
my $plain = do { local (@ARGV, $/) = $ini; <> };
$generated =~ s/^$_ =.*/($plain =~ m{^($_ =.*)}m)[0]/me for qw(auth_type auth_file admin_users logfile pidfile unix_socket_dir);
sub write_ini { open my $file, '>', $ini or die "$ini: $!"; print $file $_[0]; close $file or die "$ini: $!"; return; }
write_ini($generated);
answer($console, 'RELOAD');
my $pooled = $c->proxy_uri('writer');
like(answer("$pooled sslmode=disable", 'SELECT 1'), qr/SSL required/, 'a client without TLS is refused');
is(answer("$pooled sslmode=verify-full sslrootcert='$dir/c a.crt'", 'SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()'), "t\n",
	'one with TLS reaches the node with TLS');
my @check = ('proxy', 'check', '-d', $verified, '--pgbouncer', $console);
like(mtm_says(@check), qr/^0 All \d+ hops are working.*pgbouncer -> haproxy +localhost/s, 'mtm proxy check with verify-full');
write_ini($generated =~ s/verify-ca/verify-full/r);
answer($console, 'RELOAD');
like(mtm_says(@check), qr/^4 .*pgbouncer -> haproxy.*does not match host name/, 'it fails if PgBouncer verifies a name that the nodes lack');

# The switchover below keeps a client connected, which takes transaction pooling.
write_ini($plain =~ s/^pool_mode = session/pool_mode = transaction/mr);

$c->home->query(1, "SELECT mtm.alter_node(3, conninfo || ' sslmode=verify-ca sslrootcert=root.crt') FROM mtm.nodes() WHERE id = 3");
like(mtm_says('cluster', 'uri', '-d', $c->uri(1)), qr/^0 .*no root certificate was given.*&sslmode=require$/s, "the nodes' own requirement counts too");
like(mtm_says('proxy', 'config', 'pgbouncer', '-d', $c->uri(1)), qr/^server_tls_sslmode = require$/m, 'also for PgBouncer');

# --- HAProxy without the endpoint ------------------------------------------------

my $haproxy = "$c->{dir}/haproxy";
my $old = do { local (@ARGV, $/) = "$haproxy/haproxy.cfg"; <> };
my ($port) = $old =~ /bind 127\.0\.0\.1:(\d+)/;
my ($n1, $n2) = map { $c->uri($_) =~ /port=(\d+)/ } 1, 2;
my $page = do { local (@ARGV, $/) = "$FindBin::Bin/../../docs/reference/proxies.md"; <> };
my ($backend) = $page =~ /^## HAProxy without the endpoint\n.*?^```\n(backend bk_db\n.*?)\n```$/ms or die 'docs/reference/proxies.md has no such configuration';
is($backend =~ s/10\.0\.0\.1:5432/127.0.0.1:$n1/ + $backend =~ s/10\.0\.0\.2:5432/127.0.0.1:$n2/, 2, 'its two servers are those of this cluster');
$c->stop;
open my $f, '>', "$haproxy/haproxy.cfg" or die $!;
print $f <<"END";
global
    stats socket $haproxy/admin.sock level admin
defaults
    mode tcp
    timeout connect 3s
    timeout client 30m
    timeout server 30m
frontend ft_postgresql
    bind *:$port
    default_backend bk_db
$backend
END
close $f;
is(system("haproxy -c -q -f $haproxy/haproxy.cfg"), 0, 'HAProxy accepts the configuration');
$c->start;
ok($c->wait_online, 'all are online');

sub where { return scalar qx(psql -XAtq -d '@{[ $c->proxy_uri('any') ]}' -c 'SELECT mtm.my_node_id()' 2>&1); }

ok(poll_until(sub { where() eq "1\n" }), 'clients are on the initial node') or diag(where());

# A transaction that is running when the switchover begins
my $s = MtmSession->new($c->proxy_uri('any'));
$s->send("BEGIN; INSERT INTO t VALUES (100, mtm.my_node_id()); SELECT pg_sleep(4); COMMIT;");
poll_until(sub { $c->query(1, "SELECT count(*) FROM pg_stat_activity WHERE query ~ 'pg_sleep' AND state = 'active' AND pid <> pg_backend_pid()") > 0 });
my $start = time;
my ($code, $text) = $c->mtm('switchover', '--from', 1, '--timeout', $TIMEOUT);
is($code, 0, sprintf('switchover (%.1f s)', time - $start)) or diag($text);
like($text, qr/drained over the admin socket/, 'over the admin socket: the check is not the health endpoint');
is(($s->receive)[1], '', 'the running transaction was not broken off');
$c->everywhere_is('SELECT node FROM t WHERE id = 100', '1', 'and is committed, on the initial node');
is(where(), "2\n", 'new transactions are on the next node');
is($s->query('SELECT mtm.my_node_id()'), 2, 'also those of the old session');

# Work on the initial node
$c->stop(1);
$c->start(1);
ok($c->wait_online(1), 'it was restarted');
($code, $text) = $c->mtm('node', 'undrain', 1, '--timeout', $TIMEOUT);
is($code, 0, 'undrain') or diag($text);
is(where(), "2\n", 'the pin stays: no client is moved back');

done_testing;
