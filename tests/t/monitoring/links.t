# Every node reports a broken link between two others, and no command removes the node that they need.
# The oracle is whether the cluster really commits without that node.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmAlerts;
use MtmCluster;
use MtmHttp;
use Test::More;

my $c;

sub page { my ($node, $path) = @_; return http_get($c->http_port($node), $path, $path eq '/' ? (accept => 'text/html') : ())->{body}; }
sub alerts { return join ' ', firing_alerts(map { page($_, '/metrics') } @_); }
sub mtm { my @words = @_; return join ' ', $c->command(@words, '-d', $c->uri(1)); }

sub write_file
{
	my ($node, $name, $text) = @_;
	my $dir = $c->data_directory($node);
	open my $file, '>', "$dir/$name" or die $!;
	print $file $text;
	chmod 0600, $file;
	chown((stat $dir)[ 4, 5 ], $file);
	return close $file;
}

# Gives a node the right or a wrong password for node 3, which then drops all its links
sub set_password
{
	my ($node, $password) = @_;
	write_file($node, 'linkpass', "*:*:*:link:$password\n");
	$c->home->try_anyway(3, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'link'");
	return;
}

sub require_password
{
	my $rules = do { local (@ARGV, $/) = $c->data_directory(3) . '/pg_hba.conf'; <> };
	$c->home->query(1, "CREATE ROLE link SUPERUSER LOGIN PASSWORD 'right'");
	write_file($_, 'linkpass', "*:*:*:link:right\n") for $c->nodes;
	write_file(3, 'pg_hba.conf', "host all link 127.0.0.1/32 scram-sha-256\n$rules");
	$c->query(3, 'SELECT pg_reload_conf()');
	$c->home->query(1, "SELECT mtm.alter_node(3, conninfo || ' user=link passfile=linkpass') FROM mtm.nodes() WHERE id = 3");
	poll_until(sub { $c->query(3, "SELECT count(*) FROM pg_stat_activity WHERE usename = 'link'") >= 2 })
	  or timed_out('the links do not use the new role');
	return;
}

sub status_becomes
{
	my ($pattern, $name) = @_;
	my $said;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	poll_until(sub { ($said = mtm('status')) =~ $pattern });
	return like($said, $pattern, $name);
}

sub break_link
{
	set_password(2, 'wrong');
	status_becomes(qr/^4 .*Nodes 2 and 3 are running, but are not connected.*Node 2 cannot connect to node 3.*password authentication failed/s,
		'mtm status on the third node names the link and the cause');
	ok(poll_until(sub { page(1, '/status') =~ /"link_broken"/ }), 'HTTP has the problem');
	unlike(page(2, '/status'), qr/authentication/, 'but not the error, which names a role');
	like(page(1, '/'), qr/<td>node 2<\/td><td[^>]*>1<\/td><td data-name="not connected to">3</, 'the page shows the link');
	like(alerts(1), qr/\bLinkBroken\b/, 'an alert fires');
	return is($c->query(1, 'SELECT peer FROM mtm.links WHERE node = 2 AND NOT connected'), 3, 'mtm.links');
}

sub repair_link
{
	set_password(2, 'right');
	status_becomes(qr/^0 /, 'the remedy ends the problem');
	ok(poll_until(sub { !grep { page($_, '/status') =~ /link_broken/ } $c->nodes }), 'also over HTTP');
	return unlike(alerts($c->nodes), qr/LinkBroken/, 'and the alert');
}

$c = MtmCluster->new(http => 1, set => ['multimaster.heartbeat_recv_timeout=3s']);
$c->query(1, 'CREATE TABLE t (n int)');
require_password();
$c->set_leader(1);

write_file(2, 'linkpass', "*:*:*:link:wrong\n");
$c->query(2, 'SELECT pg_reload_conf()');
status_becomes(qr/^4 (?!.*can tolerate).*Node 2 still has its link to node 3, but .*password authentication failed/s, 'a wrong password shows before the link breaks');
ok(poll_until(sub { page(2, '/status') =~ /^(?!.*authentication).*"login_fails"/s }), 'over HTTP without the error');
like(alerts(2), qr/\bLoginFails\b/, 'an alert fires');
write_file(2, 'linkpass', "*:*:*:link:right\n");
status_becomes(qr/^0 /, 'the right one ends that');
ok(poll_until(sub { alerts(2) !~ /LoginFails/ && page(2, '/status') !~ /login_fails/ }), 'and the alert');

break_link();
like(mtm('status'), qr/^4 3 of 3 nodes are online, but .* a single failure can stop all writes/, 'no failure is tolerated');
like(page(1, '/metrics'), qr/^mtm_tolerated_failures\S* 0$/m, 'by the metric either');
like(mtm('status', '--wait', '--timeout', 1), qr/^4 /, 'a rolling restart does not go on');
like(mtm(@$_), qr/^[1-9].*without node 1 the cluster would have no majority/s, "mtm @$_ is refused") for [qw(switchover --from 1)], [qw(node drain 1)];
like(mtm(qw(switchover --from 3 --dry-run)), qr/^0 /, 'an end of the link may go');
is($c->query(1, 'SELECT leader_id, service FROM mtm.status()'), '1|active', 'nothing has changed');

$c->stop(1);
ok(poll_until(sub { ($c->try($_, 'INSERT INTO t VALUES (1)'))[1] =~ /majority/ }), "without node 1, node $_ does not commit") for 2, 3;
like(($c->command('status', '-d', $c->uri(3)))[1], qr/^Node 2 .* is running, but cannot connect to node 3: .*password authentication failed/m,
	'a node that cannot connect is not called stopped');
$c->start(1);
repair_link();
like(mtm('status', '--wait', '--json'), qr/"tolerated_failures": 1\b/, 'one failure is tolerated again');
$c->home->query(2, "SELECT mtm.set_service('out')");
ok(poll_until(sub { mtm(qw(switchover --from 3 --dry-run)) =~ /^0 .*stopped together with node 3/s }), 'a second switchover warns');
$c->home->try_anyway(2, "SELECT mtm.set_service('active')");

# --- a node that runs, but has left consensus

my $log = $c->data_directory(3) . '/pg_multimaster/log';
$c->set_leader(1);
chmod 0500, $log;
$c->home->query(1, 'SELECT mtm.set_leader(2)');
ok(poll_until(sub { page(1, '/status') =~ /Node 3 is disabled: [^\n]*Permission denied/ }), 'another node knows why');
status_becomes(qr/^4 (?!.*not answered)(?!.*not connected to each other).*Node 3 is disabled: .*Permission denied/s, 'and so does mtm status');
chmod 0700, $log;
$c->stop(3);
$c->start(3);
status_becomes(qr/^0 /, 'a restart ends that');
$c->destroy;

$c = MtmCluster->new(mode => 'eventual', http => 1);
require_password();
break_link();
repair_link();

done_testing();
