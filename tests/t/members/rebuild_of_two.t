# Of two nodes and a referee, a new machine takes the place of the one that is lost.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(run_as_server);
use Test::More;

my $c = MtmCluster->new(referee => 1);
my $dir = "$c->{dir}/node2";

$c->query(1, 'CREATE TABLE t (id int)');
$c->kill(2);
run_as_server('rm', '-rf', $dir);
my ($code, $text) = $c->command('node', 'rebuild', 2, '--dir', $dir, '--from', $c->uri(1), '--yes');
is($code, 0, 'it is rebuilt') or diag($text);
is($c->query(1, "SELECT string_agg(id || ' ' || kind || ' ' || state, ', ' ORDER BY id) FROM mtm.nodes()"),
	'1 node online, 2 node online, 3 referee online', 'under its number');

$c->kill(1);
ok(poll_until(sub { ($c->try(2, 'INSERT INTO t VALUES (1)'))[1] eq '' }), 'and goes on with the referee when the other one is lost');
$c->start(1);
$c->wait_online or timed_out('node 1 does not come back');

$c->home->query(1, 'SELECT mtm.drop_referee()');
like(($c->command('node', 'rebuild', '--dir', $dir, '--from', $c->uri(1), '--yes', '--force'))[1], qr/would have no majority/,
	'a node whose vote is needed is not stopped');

done_testing();
