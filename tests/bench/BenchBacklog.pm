# Lets a replica build up a backlog, and measures how it applies it.
package BenchBacklog;

use strict;
use warnings;

use BenchCpu qw(process_usage);
use BenchSystems qw(ask);
use Exporter 'import';
use List::Util qw(max sum0);
use MtmCluster qw($TIMEOUT poll_until);
use MtmFlushes qw(server_processes);
use Time::HiRes qw(time);

our @EXPORT_OK = qw(apply_backlog pause_applier resume_appliers);

# The stopped process for each connection string.  A server cannot shut down while it has one.
my %stopped;
my $owner = $$;
END { resume_appliers() if $$ == $owner; }

# Stops the applier of a node, or the startup process of a standby.  The server must be idle.
sub pause_applier
{
	my ($uri) = @_;
	my $pid = ask($uri, "SELECT pid FROM pg_stat_activity WHERE backend_type IN ('multimaster applier', 'startup')")
		or die "$uri has no applier\n";
	kill 'STOP', $stopped{$uri} = $pid;
	return;
}

# On these servers, or on all
sub resume_appliers
{
	my (@uris) = @_;
	kill 'CONT', delete @stopped{ @uris ? @uris : keys %stopped };
	return;
}

# Of the applying processes of a node, by process ID
sub usage
{
	my ($cluster, $node) = @_;
	my $titles = server_processes($cluster->data_directory($node));
	return map { my $usage = process_usage($_); $usage ? ($_ => $usage) : () }
		grep { $titles->{$_} =~ /multimaster (?:early |database )?applier/ } keys %$titles;
}

# Resumes a node and waits until it reaches the index.  Returns the elapsed seconds, the CPU seconds of all applying
# processes and of the busiest, and the most memory that one of them had.
sub apply_backlog
{
	my ($cluster, $node, $index) = @_;
	my %before = usage($cluster, $node);
	my ($began, $mb, %cpu) = (time, 0);
	resume_appliers($cluster->uri($node));
	poll_until(sub {
		my $applied = ask($cluster->uri($node), 'SELECT mtm.applied_index()');
		my %now = usage($cluster, $node);
		$cpu{$_} = $now{$_}{cpu} - ($before{$_}{cpu} // 0) for keys %now;
		$mb = max($mb, map { $_->{mb} } values %now);
		return $applied >= $index;
	}, 4 * $TIMEOUT) or die "node $node does not catch up\n";
	return { seconds => time - $began, total => sum0(values %cpu), busiest => max(values %cpu), mb => $mb };
}

1;
