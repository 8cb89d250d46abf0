# Who is woken, and when.  A wake-up that is lost costs only time, so no other test would tell.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;

use File::Temp ();
use MtmCluster qw(poll_until);
use MtmCommand qw(slurp);
use Test::More;

use constant COMMITS => 200;

my $c = MtmCluster->new(set => ['log_min_messages=debug1']);
$c->query(1, 'CREATE TABLE t (id bigserial PRIMARY KEY)');
$c->set_leader(1);
my $s = $c->session(1);

# ---- a session that waits for its commit ----
my $calls = File::Temp->new;
my $strace = fork // die "fork: $!";
exec 'strace', '-qq', '-e', 'trace=futex', '-o', "$calls", '-p', $s->{backend} or die "strace: $!" if $strace == 0;
poll_until(60, sub { slurp("/proc/$s->{backend}/status") =~ /^TracerPid:\s+$strace$/m }) or die "strace does not attach\n";
# it is to be asleep when the verdict comes
my $worker = $c->worker_pid(1, 'consensus');
for (1 .. COMMITS)
{
	kill 'STOP', $worker;
	$s->send('INSERT INTO t DEFAULT VALUES');
	$s->is_busy(0.003);
	kill 'CONT', $worker;
	$s->receive;
}
kill 'TERM', $strace;
waitpid $strace, 0;
my @ends = slurp("$calls") =~ /FUTEX_WAIT, 0, .* = (0|-1 ETIMEDOUT)/g;
cmp_ok(scalar(grep { $_ eq '0' } @ends), '>', @ends / 2, 'is woken in its futex, of ' . @ends . ' times');

# ---- a node that nobody uses ----
sub comes_to_ask
{
	my ($how) = @_;
	return poll_until(60, sub { (($c->log(3) =~ /this node asks for the log (.*)/g)[-1] // '') eq $how });
}

my $reader = $c->session(3);
$s->send('DO $$ BEGIN LOOP INSERT INTO t DEFAULT VALUES; COMMIT; END LOOP; END $$');
ok(comes_to_ask('less often'), 'asks for the log less often while others write');
my $from = length $c->log(3);
$reader->query('SELECT count(*) FROM t WHERE id = 1');
ok(poll_until(60, sub { substr($c->log(3), $from) =~ /asks for the log as usual/ }), 'and no longer when it is read');
ok(comes_to_ask('less often'), 'but again later');
$c->query(1, "SELECT pg_terminate_backend($s->{backend})");
$s->receive;
$c->is_identical('it has everything');

done_testing();
