# A session on node 1 is idle in transaction and holds a row's lock; the row is
# written on node 2.  The commit there does not wait for it, not even one that waits
# for all nodes, and the session's next statement fails with 40001 while its
# connection lives.  Prints the times.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(min);
use MtmCluster;
use Test::More;
use Time::HiRes qw(time);

my $RUNS = 5;

# What may be added to a commit; compared by the quickest runs, so that a busy
# machine does not matter
my $LIMIT_MS = 100;

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3, set => ['multimaster.heartbeat_recv_timeout=5s']);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL DEFAULT 0)');
$c->query(1, "INSERT INTO t SELECT g FROM generate_series(1, 2 * $RUNS) g");
$c->sync;

my $writer = $c->session(2);

sub median { my @s = sort { $a <=> $b } @_; return $s[ @s / 2 ]; }

# Milliseconds that the writer's commit takes
sub commit_ms
{
	my ($row) = @_;
	my $began = time;
	$writer->query("UPDATE t SET v = v + 1 WHERE id = $row");
	return (time - $began) * 1000;
}

my $row = 0;
for my $wait ('origin', 'all')
{
	$writer->query("SET multimaster.commit_wait = '$wait'");
	my (@free, @held, @states, @alive);
	for my $run (1 .. $RUNS)
	{
		# over the same one, the nodes would soon take turns
		$row++;
		$c->sync;
		push @free, commit_ms($row);
		my $idle = $c->session(1);
		# (what this node knows of the log may be older than that commit)
		$c->sync;
		$idle->query('BEGIN');
		$idle->query($run % 2 ? "UPDATE t SET v = -1 WHERE id = $row" : "SELECT * FROM t WHERE id = $row FOR UPDATE");
		push @held, commit_ms($row);
		$c->sync;
		push @states, $idle->state($run % 3 ? 'SELECT 1' : 'COMMIT');
		$idle->state('ROLLBACK');
		push @alive, $idle->query('SELECT 1');
	}
	note(sprintf 'commit_wait = %s: a commit took %.1f ms (median; quickest %.1f) without, %.1f ms (%.1f) with a session idle in transaction',
		$wait, median(@free), min(@free), median(@held), min(@held));
	record_speed(min(@held) - min(@free), '<=', $LIMIT_MS, "delay by an idle lock holder with commit_wait = $wait, ms");
	is("@states", join(' ', ('40001') x $RUNS), "commit_wait = $wait: the idle session gets 40001");
	is("@alive", join(' ', (1) x $RUNS), "commit_wait = $wait: its connection lives");
	$c->everywhere_is('SELECT count(*) FROM t WHERE v = 2', $row, "commit_wait = $wait: nothing is lost");
}

done_testing;
