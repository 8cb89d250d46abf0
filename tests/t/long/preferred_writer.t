# mtm.is_writer() follows the writer, and the writer follows multimaster.preferred_writer.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use Test::More;
use Time::HiRes qw(time);

my $c = MtmCluster->new(nodes => 3, set => ['multimaster.heartbeat_recv_timeout=3s']);

sub is_writer { my ($node) = @_; return ($c->try_anyway($node, 'SELECT mtm.is_writer()'))[0] // ''; }

sub writer_becomes
{
	my ($pattern, $name, @nodes) = @_;
	return ok(poll_until(sub { join(',', grep { is_writer($_) eq 't' } @nodes ? @nodes : $c->nodes) =~ /^$pattern$/ }), $name);
}

sub prefer
{
	my ($id, @nodes) = @_;
	psql_ok($c->uri($_), "ALTER SYSTEM SET multimaster.preferred_writer = $id", 'SELECT pg_reload_conf()') for @nodes;
	return;
}

sub handovers { return scalar map { $c->log($_) =~ /because of multimaster.preferred_writer/g } $c->nodes; }

$c->set_leader(1);
writer_becomes(1, 'the leader is the only writer');
$c->query(1, 'CREATE ROLE app');
ok(poll_until(sub { psql_ok($c->uri(1), 'SET ROLE app', 'SELECT mtm.is_writer()') eq 't' }), 'any role can ask');

prefer(2, $c->nodes);
writer_becomes(2, 'the role moves to the preferred node');
is(psql_ok($c->uri(2), "SELECT mtm.set_service('draining')", 'SELECT mtm.is_writer()'), "active\nf", 'draining ends it at once');
writer_becomes('[13]', 'another node takes over');
my $before = handovers();
ok(!happens_within(12, sub { handovers() > $before }), 'the role is not offered to a draining node');
$c->query(2, "SELECT mtm.set_service('active')");
writer_becomes(2, 'it returns with the service');

$c->kill(2, 'STOP');
writer_becomes('[13]', 'a frozen preferred node does not prevent failover', 1, 3);
$c->kill($_, 'STOP') for 1, 3;
$c->kill(2, 'CONT');
is(is_writer(2), 'f', 'it knows that its lease has expired, without hearing from the others');
$c->kill($_, 'CONT') for 1, 3;
writer_becomes(2, 'and gets the role back');

# Two nodes that prefer each other wait at least 5, 5, 10 and 10 seconds
ok($c->wait_online, 'all nodes are online');
$before = handovers();
my $start = time;
prefer(3, 2);
ok(poll_until(sub { handovers() >= $before + 4 }), 'settings that disagree move the role');
cmp_ok(time - $start, '>', 28, 'at growing intervals');
prefer(0, $c->nodes);
$c->destroy;

$c = MtmCluster->new(nodes => 2, mode => 'eventual');
like(($c->try(1, 'SELECT mtm.is_writer()'))[1], qr/^0A000: .*only supported in synchronous/, 'an asynchronous cluster has no writer');

done_testing();
