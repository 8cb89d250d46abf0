# Helpers for tests of cluster-wide locks.
package MtmLocks;

use strict;
use warnings;

use Exporter 'import';
use MtmCluster;
use MtmServer qw(pg_program short_tempdir);

our @EXPORT = qw(start_waiting start_pgbench finish_pgbench);

# Sends a statement, and returns once the observer sees in mtm.locks that it is blocked.
# Returns false if it ends instead.
sub start_waiting
{
	my ($observer, $session, $sql) = @_;
	my $blocked = "SELECT count(*) FROM mtm.locks WHERE (node, pid) = ($session->{node}, $session->{backend}) AND blocking_pids IS NOT NULL";
	$session->send($sql);
	poll_until(sub { !$session->is_busy(0.01) || $observer->query($blocked) })
		or timed_out("neither ends nor waits: $sql");
	return $session->is_busy;
}

# Runs a script (undef: pgbench's own) on every node, without retries
sub start_pgbench
{
	my ($c, $script, @options) = @_;
	if (defined $script)
	{
		my $file = short_tempdir() . '/script.sql';
		open my $f, '>', $file or die "$file: $!";
		print $f $script;
		close $f or die "$file: $!";
		push @options, '-f', $file;
	}
	return map {
		open my $run, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', pg_program('pgbench'), '-n', @options, $c->uri($_)
			or die "pgbench: $!";
		$run;
	} $c->nodes;
}

# Returns the number of commits, and the output of the runs in which anything has failed
sub finish_pgbench
{
	my ($commits, $failures) = (0, '');
	for my $run (@_)
	{
		my $output = do { local $/; <$run> };
		$commits += $1 if $output =~ /actually processed: (\d+)/;
		$failures .= $output if !close $run || $output !~ /failed transactions: 0 /;
	}
	return ($commits, $failures);
}

1;
