# Who is woken, and when.  A wake-up that is lost costs only time, so no other test would tell.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use File::Temp ();
use MtmCluster qw($TIMEOUT poll_until);
use MtmCommand qw(slurp);
use Test::More;
use Time::HiRes qw(sleep);

use constant COMMITS => 200;

my $c = MtmCluster->new(set => ['log_min_messages=debug1']);
$c->query(1, 'CREATE TABLE t (id bigserial PRIMARY KEY)');
$c->set_leader(1);
my $s = $c->session(1);

# Those system calls of a process while the code runs
sub calls_during
{
	my ($pid, $names, $code) = @_;
	my $calls = File::Temp->new;
	my $strace = fork // die "fork: $!";
	exec 'strace', '-qq', '-e', "trace=$names", '-o', "$calls", '-p', $pid or die "strace: $!" if $strace == 0;
	poll_until(sub { slurp("/proc/$pid/status") =~ /^TracerPid:\s+$strace$/m }) or die "strace does not attach\n";
	$code->();
	kill 'TERM', $strace;
	waitpid $strace, 0;
	return slurp("$calls");
}

# ---- the consensus worker ----
$s->query('INSERT INTO t DEFAULT VALUES') for 1 .. COMMITS;
my @timeouts = calls_during($c->worker_pid(1, 'consensus'), '/^epoll_p?wait$', sub { sleep 2 }) =~ /, (\d+)(?:, NULL, 8)?\)\s+= 0$/mg;
ok(scalar(grep { $_ > 0 } @timeouts), 'an idle worker sleeps until its timer: no socket stays readable');

# ---- an applier without work: autovacuum goes by what it tells of its last rows then ----
{
	my $applier = $c->worker_pid(2, 'applier');
	my $observer = $c->session(2);
	$s->query('CREATE TABLE counted (n int)');
	# PostgreSQL takes no second report within a second
	for my $n (1 .. 3)
	{
		$s->query("INSERT INTO counted VALUES ($n)");
		$observer->query(sprintf "SELECT mtm.wait_for(%d, '$TIMEOUT s')", $s->query('SELECT mtm.applied_index()'));
	}
	my $told = "SELECT state, pg_stat_get_tuples_inserted('counted'::regclass) FROM pg_stat_activity WHERE pid = $applier";
	ok(poll_until(sub { kill('USR1', $applier) && $observer->query($told) eq '|3' }),
		'an applier without work gets idle and reports its rows, however often it is woken');
}

# ---- a node that nobody uses ----
sub comes_to_ask
{
	my ($how) = @_;
	return poll_until(sub { (($c->log(3) =~ /this node asks for the log (.*)/g)[-1] // '') eq $how });
}

my $reader = $c->session(3);
$s->send('DO $$ BEGIN LOOP INSERT INTO t DEFAULT VALUES; COMMIT; END LOOP; END $$');
ok(comes_to_ask('less often'), 'asks for the log less often while others write');
my $from = length $c->log(3);
$reader->query('SELECT count(*) FROM t WHERE id = 1');
ok(poll_until(sub { substr($c->log(3), $from) =~ /asks for the log as usual/ }), 'and no longer when it is read');
ok(comes_to_ask('less often'), 'but again later');
$c->query(1, "SELECT pg_terminate_backend($s->{backend})");
$s->receive;
$c->is_identical('it has everything');

done_testing();
