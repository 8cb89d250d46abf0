# The commit window wakes sessions before their turn.  It loses no commit, and uses no CPU during a stall or on a saturated machine.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand qw(slurp);
use Test::More;
use Time::HiRes qw(time);

my $c = MtmCluster->new(set => [qw(log_min_messages=debug1 multimaster.commit_window=16 multimaster.max_apply_lag=10min multimaster.max_online_lag=10min)]);
$c->query(1, 'CREATE TABLE t (n int)');
$c->sync;
my ($writer, $waiter) = map { $c->relaxed_session($_) } 1, 2;

sub sizes { return $c->log(2) =~ /the commit window has size (\d+)/g; }
sub sleeps { return (slurp("/proc/$waiter->{backend}/status") =~ /^voluntary_ctxt_switches:\s*(\d+)/m)[0]; }
sub is_asleep { return slurp("/proc/$waiter->{backend}/status") =~ /^State:\s*S/m; }

sub set_window
{
	my ($setting, $size) = @_;
	$c->query(2, $_) for "ALTER SYSTEM SET multimaster.commit_window = $setting", 'SELECT pg_reload_conf()';
	return poll_until(sub { (sizes())[-1] == $size });
}

# How often is a session woken by 30 later commits, while it waits behind an entry that is not applied?
sub wakeups_in_stall
{
	my $observer = $c->relaxed_session(2);
	my $applier = $c->worker_pid(2, 'applier');
	$c->pause_appliers(2);
	$writer->query('INSERT INTO t VALUES (1)');
	$waiter->send('INSERT INTO t VALUES (1)');
	$waiter->is_busy(0.2);
	my ($before, $began) = (sleeps(), time);
	for (1 .. 30)
	{
		$writer->query('INSERT INTO t VALUES (1)');
		my $index = $writer->query('SELECT mtm.applied_index()');
		poll_until(sub { $observer->query("SELECT commit_index >= $index FROM mtm.status()") eq 't' && is_asleep() })
		  or timed_out('the session does not go back to sleep');
	}
	# it also wakes up once a second by itself
	my $wakeups = sleeps() - $before - int(time - $began);
	ok($waiter->is_busy(0.1), 'the session does not commit before its turn');
	kill 'CONT', $applier;
	is($waiter->received_state, '', 'but afterwards');
	$c->sync;
	return $wakeups;
}

MtmCluster::load_is_fine($c->load('bank', seconds => 3), 'transfers on all nodes, with the largest window');
$c->sync;
cmp_ok(wakeups_in_stall(), '>=', 15, 'a session in the window is woken early');

my @burners;
for (1 .. 2 * qx(nproc))
{
	my $pid = fork // die "fork: $!";
	exec 'nice', '-n', 19, $^X, '-e', 'alarm 60; 1 while 1' if $pid == 0;
	push @burners, $pid;
}
ok(set_window(-1, 0), 'by default, the window is empty while no CPU is idle');
cmp_ok(wakeups_in_stall(), '<', 10, 'and nobody is woken early');
kill 'KILL', @burners;
waitpid $_, 0 for @burners;

$c->everywhere_is('SELECT count(*) FROM t', 64, 'all acknowledged rows are there');

done_testing();
