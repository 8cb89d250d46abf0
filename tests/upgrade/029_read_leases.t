# A member of release 1.6 would not wait for a node with a read lease.  So no node takes one before the
# extension is updated, whatever its settings say.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $c = MtmRelease->of('1.6')->cluster(referee => 1, consistency => 'strict', set => ['multimaster.heartbeat_recv_timeout=4s']);
$c->query(1, 'CREATE TABLE t (v int PRIMARY KEY); INSERT INTO t VALUES (0)');

sub upgrade
{
	my ($member) = @_;
	$c->stop($member);
	MtmRelease->present->start($c, $member);
	$c->wait_online(1, 2, 'referee') or die "member $member is not online with the present release\n";
	return;
}

upgrade(1);
$c->set_leader(1);
my $reader = $c->session(1, setup => ["SET multimaster.read_lease = '3s'"]);
my $worker = $c->worker_pid(1, 'consensus');
END { kill 'CONT', $worker if $worker; }

sub has_lease
{
	kill 'STOP', $worker;
	$reader->send('TABLE t');
	my $waits = $reader->is_busy(0.3);
	kill 'CONT', $worker;
	return ($reader->receive)[0] ne '' && !$waits;
}

sub stale_reads { return scalar grep { $c->query(2, 'UPDATE t SET v = v + 1 RETURNING v') ne $reader->query('TABLE t') } 1 .. 10; }

is(stale_reads(), 0, 'the new node sees the commits of the old one');
ok(!has_lease(), 'and has no lease');
like(($c->try(1, "SELECT mtm.set_consistency('strict-leased')"))[1], qr/^55000: read leases require version 1.7/, 'the level is refused');

upgrade(2);
like(($c->try(1, 'ALTER EXTENSION multimaster UPDATE'))[1], qr/node 3 runs release 1.6/, 'an old referee, which could lead, prevents the update');
unlike($c->log($_), qr/dropped a/, "member $_ got no message that it cannot read") for 2, 'referee';

upgrade('referee');
$c->query(2, 'ALTER EXTENSION multimaster UPDATE');
ok(poll_until(\&has_lease), 'after the update, the same session uses a lease');
is(stale_reads(), 0, 'and still sees all commits');

done_testing;
