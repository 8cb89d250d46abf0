# A machine that stands still for a while (a paused or moved virtual machine, a host
# that gives it no processor): nobody was silent, so nobody is taken for lost.  But
# a node that alone stood still catches up before it serves.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;
use Test::More;

BEGIN
{
	my $why = FaultNet::enter();
	plan skip_all => $why if $why ne '';
}

use FaultCluster;
use MtmCluster;
use Time::HiRes qw(sleep);

my $c = FaultCluster->new(nodes => 3);
$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY)');
$c->sync;

# --- all nodes ------------------------------------------------------------

my @before = $c->disturbances;
my $row = 0;
my @errors;
for my $seconds (0.3, 0.7, 1.2, 2, 4)
{
	my @all = map { $c->processes($_) } $c->nodes;
	kill 'STOP', @all;
	sleep $seconds;
	kill 'CONT', @all;
	for my $node ($c->nodes)
	{
		my ($out, $error) = $c->try($node, 'INSERT INTO t VALUES (' . ++$row . ')');
		push @errors, "$seconds s, node $node: $error" if $error ne '';
	}
}
is("@errors", '', 'all nodes stand still: no error when they go on');
is_deeply([ $c->disturbances ], \@before, 'no election, and no node leaves the state "online"');

# --- one ------------------------------------------------------------------

my $leader = $c->leader;
my ($away, $other) = grep { $_ != $leader } $c->nodes;
$c->pause_server($away);
$c->query($other, "DO 'BEGIN FOR i IN 1001 .. 4000 LOOP INSERT INTO t VALUES (i); COMMIT; END LOOP; END'");
sleep 1.5;		# longer than heartbeat_recv_timeout, however fast that was
$c->resume_server($away);
ok(poll_until(sub { $c->log($away) =~ /node state: (?:catchup|recovery)\n.*node state: online\n(?!.*node state)/s }),
	'a node that missed something while it stood still catches up first');
is_deeply([ ($c->disturbances)[0] ], [ $before[0] ], 'without an election');
$c->is_identical('after standstills');
done_testing();
