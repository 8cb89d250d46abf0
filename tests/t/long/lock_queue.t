# 1,000 sessions of three nodes queue for one row for a minute, at default timeouts.  There is
# no election, the bystander has no error, and every update counts once.
#
# MTM_TEST_WAITERS and MTM_TEST_QUEUE_SECONDS change the size.  Arguments select consistency levels.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use List::Util qw(sum);
use MtmBystander;
use MtmCluster;
use MtmServer qw(pg_program);
use POSIX ();
use Test::More;

my $waiters = $ENV{MTM_TEST_WAITERS} // 1000;
my $seconds = $ENV{MTM_TEST_QUEUE_SECONDS} // 60;
my %clients = map { $_ => int(($waiters + 3 - $_) / 3) } 1 .. 3;
my $update = 'UPDATE stock SET n = n + 1';

sub cpu_seconds
{
	my ($pid) = @_;
	open my $f, '<', "/proc/$pid/stat" or die "process $pid: $!";
	return sum((split ' ', <$f>)[ 13, 14 ]) / POSIX::sysconf(POSIX::_SC_CLK_TCK);
}

for my $level (@ARGV ? @ARGV : ('strict', 'relaxed'))
{
	my $c = MtmCluster->new(consistency => $level, set => [ 'max_connections=' . ($clients{1} + 30) ]);
	my $terms = sub { join ' ', map { $c->query($_, 'SELECT gen_num, leader_id FROM mtm.status()') } $c->nodes };
	# Not by the wait event, which a session clears whenever it wakes up
	my $waiting = sub { $c->query($_[0], "SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE application_name = 'pgbench' AND NOT granted") };

	$c->query(1, 'CREATE TABLE stock (id int PRIMARY KEY, n int); INSERT INTO stock VALUES (1, 0)');
	open my $script, '>', "$c->{dir}/update.sql" or die $!;
	print $script $update;
	close $script;
	my $bystander = MtmBystander->new($c);
	my $before = $terms->();

	# With relaxed consistency, a row lock holds up its own node only, and the losers of conflicts have to retry
	my @holders = map { $c->session($_) } $level eq 'strict' ? 1 : $c->nodes;
	$_->query("BEGIN; $update") for @holders;

	# The holder's node comes first, so that its sessions queue in PostgreSQL and not at the leader
	my %pgbench;
	for my $node ($c->nodes)
	{
		open $pgbench{$node}, '-|', pg_program('pgbench'), qw(-n -t 1 -c), $clients{$node}, '-f', "$c->{dir}/update.sql",
			'--max-tries', $level eq 'strict' ? 1 : 100_000, $c->uri($node) or die "pgbench: $!";
		poll_until(sub { sleep 1; $waiting->($node) == $clients{$node} }, 2 * $TIMEOUT) or timed_out("the sessions of node $node do not wait");
	}

	my @workers = map { $c->worker_pid($_, 'consensus') } $c->nodes;
	my @cpu = map { cpu_seconds($_) } @workers;
	for my $part (1 .. 6)
	{
		sleep $seconds / 6;
		$bystander->keeps_committing("$level, part $part of the wait");
	}
	note('CPU seconds of the consensus workers: ', join ', ', map { sprintf '%.1f', cpu_seconds($_) - shift @cpu } @workers);
	is(sum(map { $waiting->($_) } $c->nodes), $waiters, "$level: all sessions are still waiting");

	$_->send('ROLLBACK') for @holders;
	for my $node ($c->nodes)
	{
		like(join('', readline $pgbench{$node}), qr{actually processed: $clients{$node}/}, "$level: all sessions of node $node commit");
		close $pgbench{$node};
	}
	$c->everywhere_is('SELECT n FROM stock', $waiters, "$level: every update counts once");
	$bystander->finish($level);
	is($terms->(), $before, "$level: there was no election");
	$_->close for @holders;
	$c->destroy;
}

done_testing();
