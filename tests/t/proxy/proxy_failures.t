# Failures behind PgBouncer and HAProxy: the writer is killed, a node hangs, a
# node is cut off; and clients without a proxy.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use JSON::PP;
use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep time);

my $c = MtmCluster->new(proxy => 1);

# A commit through PgBouncer that gives up soon: the node that it was made on, or undef
sub commit_once
{
	my ($front) = @_;
	my $uri = $c->proxy_uri($front);
	my $out = qx(PGCONNECT_TIMEOUT=2 timeout 5 psql -XAtq -d '$uri' -c 'INSERT INTO t VALUES (gen_random_uuid(), mtm.my_node_id()) RETURNING node' 2>&1);
	return $? == 0 && $out =~ /(\d+)/ ? $1 : undef;
}

# Seconds from $start until a client commits again
sub until_commit
{
	my ($front, $start) = @_;
	$start //= time;
	poll_until(sub { commit_once($front) }) or return;
	return time - $start;
}

$c->query(1, 'CREATE TABLE t (id uuid PRIMARY KEY, node int)');
$c->sync;
ok(defined until_commit($_), "commits through the front end $_") for qw(any writer);
# Connections that PgBouncer made while the lease moved stay where they are (404 ends no session)
ok(poll_until(sub { ($c->mtm('proxy', 'check'))[0] == 0 }), 'all hops are right') or diag(($c->mtm('proxy', 'check'))[1]);
(my $console = $c->proxy_uri('any')) =~ s/dbname=\S+/dbname=pgbouncer/;
is(system("psql -XAtq -d '$console' -c RECONNECT -c WAIT_CLOSE"), 0, 'connections are made anew');
my %seen;
for (1 .. 6)
{
	my $on = commit_once('writer');
	$seen{$on}++ if defined $on;
}
is(scalar keys %seen, 1, 'the front end of the writer leads to one node') or diag(explain \%seen);

# --- the writer is killed --------------------------------------------------------

my ($writer) = keys %seen;
my $killed = time;
$c->kill($writer);
my $outage = until_commit('writer', $killed);
ok(defined $outage, 'the writer is killed: clients commit again');
record_speed($outage // $TIMEOUT, '<', 30, 'outage behind the proxies when the writer is killed, s');
isnt(commit_once('writer') // '', $writer, 'on another node');
$c->start($writer);
ok($c->wait_online, 'all are online again');

# --- a node hangs: its sessions end, they do not wait for TCP ----------------------

ok(poll_until(sub { ($c->mtm('proxy', 'check'))[0] == 0 }), 'all hops are right') or diag(($c->mtm('proxy', 'check'))[1]);
my $s = MtmSession->new($c->proxy_uri('any'));
$s->query('BEGIN');
my $node = $s->query('SELECT mtm.my_node_id()');
$c->kill($node, 'STOP');
my $start = time;
$s->send('SELECT 1');
ok(poll_until(sub { !$s->is_busy }), sprintf('a node hangs: its session ends after %.1f s', time - $start));
isnt(($s->receive)[1], '', 'with an error');
$outage = until_commit('any');
ok(defined $outage, sprintf('others commit after %.1f s', $outage // -1));
my ($code, $text) = $c->mtm('proxy', 'check');
is($code, 4, 'proxy check tells');
like($text, qr/hops failed the check; the first is: node, node $node at/, 'which hop is the cause') or diag($text);
$c->kill($node, 'CONT');
ok($c->wait_online, 'all are online again');

# --- without a majority --------------------------------------------------------------

ok(poll_until(sub { ($c->mtm('proxy', 'check'))[0] == 0 }), 'all hops are right');
$s = MtmSession->new($c->proxy_uri('any'));
$s->query('BEGIN');
$node = $s->query('SELECT mtm.my_node_id()');
$c->kill($_, 'STOP') for grep { $_ != $node } $c->nodes;
$start = time;
my $state;
ok(poll_until(sub { $state = $s->state('INSERT INTO t VALUES (gen_random_uuid(), 0)'); $state ne '' }),
	sprintf('a node is cut off from the others: its session is told after %.1f s', time - $start));
$c->kill($_, 'CONT') for grep { $_ != $node } $c->nodes;
ok($c->wait_online, 'all are online again');

# --- without a proxy: libpq goes on to the next host ----------------------------------

my @cluster_uri = ('cluster', 'uri', '-d', $c->uri(1));
($code, my $uri) = $c->command(@cluster_uri);
chomp $uri;
is($code, 0, 'mtm cluster uri');
like($uri, qr{^postgresql://postgres\@127\.0\.0\.1:\d+,127\.0\.0\.1:\d+,127\.0\.0\.1:\d+/mydb\?target_session_attrs=read-write}, 'for libpq');
like(($c->command(@cluster_uri, '--format', 'jdbc'))[1], qr{^jdbc:postgresql://127\.0\.0\.1:\d+,.*/mydb\?user=postgres&targetServerType=primary}, 'for JDBC');
like(($c->command(@cluster_uri, '--format', 'go', '-U', 'a b'))[1], qr{^postgresql://a%20b\@127}, 'for Go, a role with a blank');

sub answers { return scalar qx(timeout 20 psql -XAtq -d '$uri' -c 'SELECT mtm.my_node_id()' 2>&1); }

is(answers(), "1\n", 'the first of the list');
$c->kill(1);
like(answers(), qr/^[23]\n\z/, 'the first is dead: the next');
# it answers at once, but is not online: its log is applied later
$c->kill(2);
$c->start(1);
isnt($c->status_of(1), 'unreachable', 'node 1 answers');
ok(poll_until(sub { answers() =~ /^[13]\n\z/ }), 'two of three: one that is online');
$c->kill(3);
ok(poll_until(sub { $c->status_of(1) eq 'isolated' }), 'node 1 alone is isolated');
$uri =~ s{\@127\.0\.0\.1:(\d+),127\.0\.0\.1:(\d+),127\.0\.0\.1:(\d+)}{\@127.0.0.1:$1};
like(answers(), qr/FATAL:  this node accepts no sessions/, 'and refuses, for which libpq goes on');
$c->start($_) for 2, 3;
ok($c->wait_online, 'all are online again');

# --- a proxy ends: the status of the sandbox tells which ------------------------------

sub proxies
{
	my $status = decode_json(($c->command('sandbox', 'status', $c->{dir}, '--json'))[1]);
	return join ', ', map { "@$_{qw(proxy server port directory)}" } @{ $status->{proxies} };
}

my ($front_port) = do { local (@ARGV, $/) = "$c->{dir}/haproxy/haproxy.cfg"; <> } =~ /^\s*bind \S+:(\d+)/m;
my ($pool_port) = $console =~ /port=(\d+)/;
my $haproxy = "haproxy running $front_port $c->{dir}/haproxy";
is(proxies(), "$haproxy, pgbouncer running $pool_port $c->{dir}/pgbouncer", 'both proxies run');
MtmCluster::run_program('psql', '-X', '-d', $console, '-c', 'SHUTDOWN');
poll_until(sub { proxies() =~ /stopped/ });
is(proxies(), "$haproxy, pgbouncer stopped $pool_port $c->{dir}/pgbouncer", 'PgBouncer is shut down');
like(($c->command('sandbox', 'status', $c->{dir}))[1], qr/^pgbouncer +stopped +$pool_port /m, 'the table has it too');

done_testing;
