# Nodes are freed for work one after the other, under load, behind PgBouncer and
# HAProxy: no transaction fails.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use IO::Socket::UNIX;
use MtmServer qw(pg_program);
use Test::More;
use Time::HiRes qw(sleep time);

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(proxy => 1, balance => 'connection', set => ['multimaster.heartbeat_recv_timeout=5s']);

sub console
{
	my ($sql) = @_;
	(my $uri = $c->proxy_uri('any')) =~ s/dbname=\S+/dbname=pgbouncer/;
	return scalar qx(psql -XAtq -d '$uri' -c '$sql' 2>&1);
}

sub haproxy
{
	my ($command) = @_;
	my $socket = IO::Socket::UNIX->new(Peer => "$c->{dir}/haproxy/admin.sock") or die "admin.sock: $!";
	print $socket "$command\n";
	return do { local $/; <$socket> };
}

# pgbench in the background; ->() waits and returns exit code, output
sub bench
{
	my ($name, @arguments) = @_;
	my $file = "$c->{dir}.$name";
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDOUT, '>', $file or die;
		open STDERR, '>&', \*STDOUT;
		exec pg_program('pgbench'), '-n', '-P', 1, @arguments or exit 127;
	}
	return sub {
		kill 'TERM', $pid if $_[0];
		waitpid $pid, 0;
		my $code = $? >> 8;
		open my $f, '<', $file or die "$file: $!";
		return ($code, do { local $/; <$f> });
	};
}

sub number { my ($text, $name) = @_; return $text =~ /^\Q$name\E: (\d+)/m ? $1 : -1; }

sub script
{
	my ($name, $sql) = @_;
	open my $f, '>', "$c->{dir}.$name" or die;
	print $f $sql;
	close $f;
	return "$c->{dir}.$name";
}

sub service { my ($node) = @_; return $c->query($node, 'SELECT service FROM mtm.status()'); }

# --- the proxies work ------------------------------------------------------

my ($code, $text);
ok(poll_until(sub { ($code, $text) = $c->mtm('proxy', 'check'); $code == 0 }), 'mtm proxy check: all hops are right') or diag($text);
like($text, qr/^client -> pgbouncer .* ok /m, 'to the client');

# --- what is refused ---------------------------------------------------------

like(join(' ', $c->mtm('switchover', '--from', 7)), qr/^1 .*the cluster has no node "7"/, 'a node that there is not');
like(join(' ', $c->mtm('switchover', '--from', 1, '--to', 1)), qr/^6 .*name the same node/, 'from and to the same node');
like(join(' ', $c->mtm('node', 'maintenance', 1)), qr/^6 .*node 1 is in active service/, 'maintenance of an active node');
($code, $text) = $c->mtm('switchover', '--from', 1, '--dry-run');
is($code, 0, 'a dry run');
like($text, qr/draining.*RECONNECT, WAIT_CLOSE.*out of service/s, 'prints the steps');
is(service(1), 'active', 'and does nothing');

# --- every node in turn, under load -----------------------------------------

# Only with transaction pooling do the clients stay connected.
console('SET pool_mode = transaction');
like(console('SHOW CONFIG'), qr/^pool_mode\|transaction/m, 'transaction pooling');

$c->query(1, 'CREATE TABLE written (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), client int, node int)');
$c->query(1, 'CREATE TABLE account (client int PRIMARY KEY, balance bigint NOT NULL)');
$c->query(1, 'INSERT INTO account SELECT i, 0 FROM generate_series(0, 7) i');
$c->sync;
my $insert = script('insert', "BEGIN;\nINSERT INTO written (client, node) VALUES (:client_id, mtm.my_node_id());\n"
		. "\\sleep 5 ms\nSELECT count(*) FROM written WHERE client = -1;\nCOMMIT;\n");
my $update = script('update', "UPDATE account SET balance = balance + 1 WHERE client = :client_id;\n");

my $any = bench('any', '-c', 8, '-j', 2, '-T', 600, '-f', $insert, $c->proxy_uri('any'));
# a client that comes to another node may meet its own last commit there: 40001, to be repeated
my $writer = bench('writer', '-c', 8, '-j', 2, '-T', 600, '--max-tries', 50, '-f', $update, $c->proxy_uri('writer'));
ok(poll_until(sub { $c->query(1, 'SELECT count(DISTINCT node) FROM written') == 3 }), 'clients are on all nodes');
for my $node ($c->nodes)
{
	my $start = time;
	($code, $text) = $c->mtm('switchover', '--from', $node, '--timeout', $TIMEOUT);
	is($code, 0, sprintf('switchover of node %d (%.1f s)', $node, time - $start)) or diag($text);
	is(service($node), 'out', "node $node is out of service");
	my $before = $c->query($node, "SELECT count(*) FROM written WHERE node = $node");
	sleep 1;
	is($c->query($node, "SELECT count(*) FROM written WHERE node = $node"), $before, 'and gets no transaction any more');
	$c->stop($node);
	$c->start($node);
	ok($c->wait_online($node), "node $node was restarted");
	is(service($node), 'out', 'and is still out of service');
	($code, $text) = $c->mtm('node', 'undrain', $node, '--timeout', $TIMEOUT);
	is($code, 0, "node $node is back") or diag($text);
}
for ([ 'any node', $any, 'SELECT count(*) FROM written' ], [ 'the writer', $writer, 'SELECT sum(balance) FROM account' ])
{
	my ($name, $wait, $sql) = @$_;
	my ($exit, $out) = $wait->('TERM');
	unlike($out, qr/abort|error|FATAL/i, "clients of $name: no error") or diag($out);
	like($out, qr/^progress: .*, 0 failed/m, 'and no failed transaction by its own count');
	unlike($out, qr/, [1-9]\d* failed/, 'at any time');
	my $committed = 0;
	$c->sync;
	cmp_ok($c->query(1, $sql), '>', 100, 'and many that were committed: ' . $c->query(1, $sql));
}

# --- session pooling ----------------------------------------------------------

my $ini = "$c->{dir}/pgbouncer/pgbouncer.ini";
my $old = do { local (@ARGV, $/) = $ini; <> };
(my $new = $old) =~ s/^pool_mode = .*/pool_mode = session/m;
$new =~ s/^(admin_users = .*)/$1, teller/m;
open my $f, '>', $ini or die "$ini: $!";
print $f $new;
close $f;
open $f, '>>', "$c->{dir}/pgbouncer/userlist.txt" or die "userlist.txt: $!";
print $f qq("teller" ""\n);
close $f;
console('RELOAD');
like(console('SHOW CONFIG'), qr/^pool_mode\|session/m, 'session pooling');
($code, $text) = $c->command('proxy', 'check', '-d', $c->uri(1), '--pgbouncer', $c->proxy_uri('any') . ' user=teller dbname=pgbouncer');
is($code, 0, 'proxy check by a user of the console whom the cluster does not know') or diag($text);

console($_) for 'RECONNECT', 'WAIT_CLOSE';
my $s = MtmSession->new($c->proxy_uri('writer'));
my $other = 1 + $s->query('SELECT mtm.my_node_id()') % 3;
$s->query('SELECT pg_advisory_lock(7)');
($code, $text) = $c->mtm('switchover', '--from', $other, '--timeout', $TIMEOUT);
is($code, 0, 'a switchover of another node than the writer') or diag($text);
is(eval { $s->query('SELECT pg_advisory_unlock(7)') }, 't', "leaves the writer's sessions alone");
$s->close;
($code, $text) = $c->mtm('node', 'undrain', $other, '--timeout', $TIMEOUT);
is($code, 0, 'the node is back') or diag($text);

$s = MtmSession->new($c->proxy_uri('any'));
$s->query('BEGIN');
my $node = $s->query('SELECT mtm.my_node_id()');
$s->query('INSERT INTO written (client, node) VALUES (100, mtm.my_node_id())');
my $subscriber = MtmSession->new($c->uri($node) . ' replication=database application_name=cdc');
my $start = time;
($code, $text) = $c->mtm('switchover', '--from', $node, '--timeout', 4);
is($code, 7, 'an open transaction: the switchover gives up at its timeout');
record_speed(time - $start, '<', 40, 'a switchover with a timeout of 4 s gives up, s');
like($text, qr/idle in transaction/, 'and says what holds it');
like($text, qr/cdc .* walsender/, 'replication connections are listed too');
$subscriber->close;
is(service($node), 'draining', 'the node goes on draining');
is($s->state('COMMIT'), '', 'the transaction was not broken off');
is($c->query($node, 'SELECT count(*) FROM written WHERE client = 100'), 1, 'and is committed');
($code, $text) = $c->mtm('switchover', '--from', $node, '--timeout', $TIMEOUT);
is($code, 0, 'then the switchover goes on') or diag($text);
isnt($s->state('SELECT 1'), '', 'the session was ended after its transaction, as documented');
$s = MtmSession->new($c->proxy_uri('any'));
isnt($s->query('SELECT mtm.my_node_id()'), $node, 'who connects again is on another node');
($code, $text) = $c->mtm('node', 'undrain', $node, '--timeout', $TIMEOUT);
is($code, 0, 'the node is back') or diag($text);

# Without server_fast_close a session holds its server to the end
console('SET server_fast_close = 0');
$node = $s->query('SELECT mtm.my_node_id()');
($code, $text) = $c->mtm('switchover', '--from', $node, '--timeout', 3);
is($code, 7, 'server_fast_close = 0: an idle session holds it up');
like($text, qr/Connections that PgBouncer .* cannot close yet/, 'and is named');
is($s->query('SELECT 1'), 1, 'and lives');
($code, $text) = $c->mtm('switchover', '--from', $node, '--timeout', 3, '--force');
is($code, 0, '--force ends it') or diag($text);
isnt($s->state('SELECT 1'), '', 'it is ended');
($code, $text) = $c->mtm('node', 'undrain', $node, '--timeout', $TIMEOUT);
is($code, 0, 'the node is back') or diag($text);

# HAProxy keeps its side of a terminated session until the client uses it again
{
	my ($port) = $c->proxy_uri('any') =~ /port=(\d+)/;
	my $idle = MtmSession->new($c->proxy_uri('any') . ' port=' . ($port - 3));
	$node = $idle->query('SELECT mtm.my_node_id()');
	($code, $text) = $c->mtm('switchover', '--from', $node, '--disconnect-idle', '--timeout', $TIMEOUT);
	is($code, 0, '--disconnect-idle does not wait for an idle client of HAProxy') or diag($text);
	isnt($idle->state('SELECT 1'), '', 'which has lost its session');
	($code, $text) = $c->mtm('node', 'undrain', $node, '--timeout', $TIMEOUT);
	is($code, 0, 'the node is back') or diag($text);
}

# HAProxy hides the order to drain a server behind a check that fails: it is found when the check passes
($code, $text) = $c->mtm('switchover', '--from', 3, '--timeout', $TIMEOUT);
is($code, 0, 'node 3 is freed') or diag($text);
ok(poll_until(sub { haproxy('show stat') =~ /^any_nodes,node3,(?:[^,]*,){15}DOWN/m }), 'its check fails');
haproxy('set server any_nodes/node3 state drain');
unlike(haproxy('show stat'), qr/^any_nodes,node3,(?:[^,]*,){15}DRAIN/m, 'and HAProxy does not tell that it is to be drained, too');
($code, $text) = $c->mtm('node', 'undrain', 3, '--timeout', $TIMEOUT);
is($code, 0, 'the node is back nevertheless') or diag($text);

# --- no majority -----------------------------------------------------------------

$c->stop(3);
poll_until(sub { $c->query(1, 'SELECT gen_members_online FROM mtm.status()') eq '{1,2}' });
like(join(' ', $c->mtm('switchover', '--from', 1)), qr/^6 .*without node 1 only 1 of 3 nodes/, 'refused when no majority would be left');

done_testing;
