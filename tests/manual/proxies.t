# docs/proxies.md, walked through with real servers and proxies: several masters
# behind a load balancer; then a configuration of the user's own, without the
# health endpoint, as the page has it, and a switchover with that.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use MtmCluster;
use Test::More;
use Time::HiRes qw(time);

# --- several masters, monitoring, a load balancer ---------------------------------

my $c = MtmCluster->new(proxy => 1, balance => 'connection');
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, node int)');
$c->sync;
$c->query($_, "INSERT INTO t VALUES ($_, $_)") for $c->nodes;
$c->everywhere_is('SELECT id, node FROM t ORDER BY id', "1|1\n2|2\n3|3", 'each node is a master, all have all rows');
ok(poll_until(30, sub { $c->query(2, 'SELECT count(*) FROM mtm.nodes() WHERE enabled AND connected') == 3 }), 'monitoring: all are there');
ok(poll_until(30, sub { $c->query(2, 'SELECT count(*) FROM mtm.stat_peers WHERE lag_bytes < 16000000') == 3 }), 'and do not lag');
ok(poll_until(60, sub { ($c->mtm('proxy', 'check'))[0] == 0 }), 'the load balancer is right') or diag(($c->mtm('proxy', 'check'))[1]);
my @sessions = map { MtmSession->new($c->proxy_uri('any')) } 1 .. 6;
$_->query('BEGIN') for @sessions;
my %nodes = map { $_->query('SELECT mtm.my_node_id()') => 1 } @sessions;
is(join(' ', sort keys %nodes), '1 2 3', 'and spreads sessions over all nodes');
undef @sessions;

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
ok($c->wait_online(60), 'all are online');

sub where { return scalar qx(psql -XAtq -d '@{[ $c->proxy_uri('any') ]}' -c 'SELECT mtm.my_node_id()' 2>&1); }

ok(poll_until(60, sub { where() eq "1\n" }), 'clients are on the initial node') or diag(where());

# A transaction that is running when the switchover begins
my $s = MtmSession->new($c->proxy_uri('any'));
$s->send("BEGIN; INSERT INTO t VALUES (100, mtm.my_node_id()); SELECT pg_sleep(4); COMMIT;");
poll_until(30, sub { $c->query(1, "SELECT count(*) FROM pg_stat_activity WHERE query ~ 'pg_sleep' AND state = 'active' AND pid <> pg_backend_pid()") > 0 });
my $start = time;
my ($code, $text) = $c->mtm('switchover', '--from', 1, '--timeout', 120);
is($code, 0, sprintf('switchover (%.1f s)', time - $start)) or diag($text);
like($text, qr/drained over the admin socket/, 'over the admin socket: the check is not the health endpoint');
is(($s->receive)[1], '', 'the running transaction was not broken off');
$c->everywhere_is('SELECT node FROM t WHERE id = 100', '1', 'and is committed, on the initial node');
is(where(), "2\n", 'new transactions are on the next node');
is($s->query('SELECT mtm.my_node_id()'), 2, 'also those of the old session');

# Work on the initial node
$c->stop(1);
$c->start(1);
ok($c->wait_online(60, 1), 'it was restarted');
($code, $text) = $c->mtm('node', 'undrain', 1, '--timeout', 60);
is($code, 0, 'undrain') or diag($text);
is(where(), "2\n", 'the pin stays: no client is moved back');

done_testing;
