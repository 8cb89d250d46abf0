# PgBouncer refuses all clients of a pool without connections whose last login failed: a
# switchover, which makes all connections anew, must not meet that.  So no login may fail
# while the writer changes, and RECONNECT must not break one off.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use IO::Socket::UNIX;
use MtmCluster;
use MtmSession;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

my $c = MtmCluster->new(proxy => 1, set => ['multimaster.heartbeat_recv_timeout=5s']);

sub haproxy
{
	my ($command) = @_;
	my $socket = IO::Socket::UNIX->new(Peer => "$c->{dir}/haproxy/admin.sock") or die "admin.sock: $!";
	print $socket "$command\n";
	return do { local $/; <$socket> };
}

my $console = $c->proxy_uri('any') =~ s/dbname=\S+/dbname=pgbouncer/r;

sub console
{
	my ($sql) = @_;
	return scalar qx(psql -XAtq -d '$console' -c '$sql' 2>&1);
}

sub servers
{
	my ($state) = @_;
	haproxy("set server writer_nodes/node$_ state $state") for $c->nodes;
	return;
}

# Only with transaction pooling do clients share connections, and survive RECONNECT.
console(q{SET pool_mode = transaction});

my ($text, $code);
ok(poll_until(sub { ($code, $text) = $c->mtm('proxy', 'check'); $code == 0 }), 'the proxies work') or diag($text);
my @session = map { MtmSession->new($c->proxy_uri('writer')) } 1, 2;

# The second client needs a connection while there is no writer, and gets the first one's
sub need_connection_without_writer
{
	my ($seconds) = @_;
	$session[0]->query('BEGIN');
	$session[0]->query('SELECT 1');
	servers('drain');
	$session[1]->send('SELECT 2');
	sleep $seconds;
	$session[0]->query('COMMIT');
	is(($session[1]->receive)[0], '2', "a client waits while there is no writer for $seconds s");
	servers('ready');
	return;
}

need_connection_without_writer(0.5);
sleep 1;
console('RECONNECT');
is(eval { $_->query('SELECT 3') } // $@, '3', 'and no login has failed meanwhile') for @session;

# A drain meets a login that waits for a writer.  It is not told of HAProxy, or it would wait for one, too.
my $node = 1 + $c->query(1, 'SELECT leader_id FROM mtm.status()') % 3;
console($_) for 'RECONNECT', 'WAIT_CLOSE';
servers('drain');
$session[1]->send('SELECT 4');
my $drain = fork // die "fork: $!";
if ($drain == 0)
{
	($code, $text) = $c->command('node', 'drain', $node, '-d', $c->uri($node), '--pgbouncer', $console, '--check-interval', 100);
	print STDERR $text if $code != 0;
	POSIX::_exit($code);
}
sleep 0.6;
$session[0]->send('SELECT 4');
sleep 0.1;
servers('ready');
is(join('', $_->receive), '4', 'a drain lets a login end before connections are made anew') for @session;
waitpid $drain, 0;
is($?, 0, 'and is done then');

done_testing();
