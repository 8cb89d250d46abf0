#!/usr/bin/perl
# How long a node that was away takes to be online again, while the others work.
#
#	catchup.pl [--changes 1000000] [--rows 1,10] [--clients 4] [--reference 5]
#			   [--perf FILE] [--set NAME=VALUE]...
#
# Clients on nodes 1 and 2 change rows without a pause, --rows of them in a
# transaction.  Node 3 is killed, stays away for --changes row changes, and is
# started again under the same load.  Prints, per size of transaction: how long
# the changes took, how long until node 3 was online (counted from its start), the
# others' throughput with all nodes up, with node 3 away, and while it catches
# up; the CPU time of node 3's processes for one change that it caught up with; and
# the largest memory of multimaster's processes and size of the log.
# With --perf, the applier of node 3 is profiled for 5 s, into FILE.ROWS.
#
# Exits with 1 when node 3 took more than twice the time of the changes, or the
# others fell below 70 % of their throughput just before.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use File::Temp ();
use Getopt::Long;
use List::Util qw(max sum0);
use MtmCluster;
use MtmFlushes qw(server_processes);
use MtmServer qw(pg_program);
use POSIX qw(strftime sysconf _SC_CLK_TCK);
use Time::HiRes qw(sleep time);

my %options = (changes => 1_000_000, rows => '1,10', clients => 4, reference => 5, perf => undef, set => []);
GetOptions(\%options, 'changes=i', 'rows=s', 'clients=i', 'reference=f', 'perf=s', 'set=s@')
	or die "usage: catchup.pl [--changes N] [--rows N,...] [--clients N] [--reference S] [--perf FILE] [--set NAME=VALUE]...\n";

my $ROWS_OF_CLIENT = 10_000;
my $AWAY = 3;
my @WORKING = (1, 2);
my $ticks_per_second = sysconf(_SC_CLK_TCK);

sub progress { print STDERR strftime('%H:%M:%S ', localtime), @_, "\n"; return; }

my $scripts = File::Temp->newdir;
my $cluster = MtmCluster->new(cluster => 'relaxed', set => [ 'shared_buffers=256MB', 'max_wal_size=4GB', @{ $options{set} } ]);
my %data = map { $_ => $cluster->data_directory($_) } $cluster->nodes;
my $n_clients = $options{clients} * @WORKING;

$cluster->query(1, 'CREATE TABLE catchup (id int PRIMARY KEY, v int NOT NULL, pad text)');
$cluster->query(1, "INSERT INTO catchup SELECT g, 0, repeat('x', 60) FROM generate_series(0, $n_clients * $ROWS_OF_CLIENT - 1) g");
$cluster->sync;
$cluster->query($_, 'VACUUM ANALYZE catchup') for $cluster->nodes;

# --- load ----------------------------------------------------------------

sub start_load
{
	my ($rows) = @_;
	my @pids;
	my $file = "$scripts/load.sql";
	open my $f, '>', $file or die "$file: $!";
	my $span = $ROWS_OF_CLIENT / $rows;
	print $f "\\set first (:base + :client_id) * $ROWS_OF_CLIENT + random(0, $span - 1) * $rows\n",
		"UPDATE catchup SET v = v + 1 WHERE id BETWEEN :first AND :first + $rows - 1;\n";
	close $f;
	for my $i (0 .. $#WORKING)
	{
		my $pid = fork // die "fork: $!";
		if ($pid == 0)
		{
			open STDOUT, '>', "$scripts/pgbench.$i";
			open STDERR, '>&', \*STDOUT;
			exec pg_program('pgbench'), '-n', '-M', 'prepared', '-c', $options{clients}, '-j', 1, '-T', 100_000,
				'-D', 'base=' . $i * $options{clients}, '-f', $file, $cluster->uri($WORKING[$i]);
			exit 127;
		}
		push @pids, $pid;
	}
	return sub { kill 'TERM', @pids; waitpid $_, 0 for @pids; };
}

# Asked all the time: over a connection that stays, for a new one costs as much CPU as
# many transactions do.  Also of a node that is not online.
my %asking;

sub ask
{
	my ($node, $sql) = @_;
	local $ENV{PGOPTIONS} = '-c multimaster.allow_stale_reads=on';
	$asking{$node} //= $cluster->session($node);
	return $asking{$node}->query($sql);
}

# Commits of the working nodes
sub commits { return sum0(map { ask($_, 'SELECT commits FROM mtm.stat_node') } @WORKING); }

# --- memory and disk -----------------------------------------------------

my %maximum;

sub note_maximum
{
	my ($name, $value) = @_;
	$maximum{$name} = $value if $value > ($maximum{$name} // 0);
	return;
}

sub sample
{
	for my $node ($cluster->nodes)
	{
		my $processes = eval { server_processes($data{$node}) } // next;
		for my $pid (keys %$processes)
		{
			my ($role) = $processes->{$pid} =~ /multimaster (\w+)/ or next;
			open my $f, '<', "/proc/$pid/status" or next;
			my $text = do { local $/; <$f> };
			my ($anonymous) = $text =~ /^RssAnon:\s+(\d+)/m or next;
			note_maximum("memory of the $role (MB)", $anonymous / 1024);
		}
		note_maximum('log on disk (MB)', sum0(map { -s $_ // 0 } glob "$data{$node}/pg_multimaster/log/*") / 1024**2);
	}
	return;
}

# CPU seconds of the node's processes so far, by role
sub cpu_seconds
{
	my ($node) = @_;
	my %seconds;
	my $processes = eval { server_processes($data{$node}) } // {};
	for my $pid (keys %$processes)
	{
		my ($role) = $processes->{$pid} =~ /multimaster (\w+)/ or next;
		open my $f, '<', "/proc/$pid/stat" or next;
		my (undef, $rest) = split /\) /, scalar(<$f>), 2;
		my @field = split ' ', $rest // '';
		$seconds{$role} += ($field[11] + $field[12]) / $ticks_per_second if @field > 12;
	}
	return %seconds;
}

# Calls the code about every 0.1 s until it is true; returns the seconds
sub measure_until
{
	my ($code) = @_;
	my $began = time;
	my $next = 0;
	until ($code->())
	{
		if (time > $next)
		{
			sample();
			$next = time + 0.5;
		}
		sleep 0.1;
		die "not done after 1800 s\n" if time - $began > 1800;
	}
	return time - $began;
}

sub throughput
{
	my ($code) = @_;
	my ($before, $began) = (commits(), time);
	my $seconds = measure_until($code);
	my $done = commits() - $before;
	return ($seconds, $done / (time - $began), $done);
}

sub profile
{
	my ($rows) = @_;
	my $processes = server_processes($data{$AWAY});
	my ($applier) = grep { $processes->{$_} =~ /applier/ } keys %$processes;
	system('perf', 'record', '-q', '-o', "$options{perf}.$rows", '-p', $applier, '--', 'sleep', 5) == 0
		or warn "could not profile\n";
	return;
}

# --- the run -------------------------------------------------------------

my $failed = 0;

for my $rows (split /,/, $options{rows})
{
	%maximum = ();
	my $stop_load = start_load($rows);
	sleep 1;
	my $end = time + $options{reference};
	my (undef, $all_up) = throughput(sub { time >= $end });
	progress(sprintf '%d rows a transaction: %.0f transactions/s with all nodes up', $rows, $all_up);

	$cluster->kill($AWAY);
	my $target = commits() + $options{changes} / $rows;
	my ($changes_seconds, $away, $done) = throughput(sub { commits() >= $target });
	progress(sprintf '%d transactions in %.1f s without node %d: %.0f/s', $done, $changes_seconds, $AWAY, $away);

	my $began = time;
	my $lag = $cluster->query(1, "SELECT pg_size_pretty(lag_bytes) FROM mtm.stat_peers WHERE id = $AWAY");
	my ($before) = commits();
	$cluster->start($AWAY);
	progress(sprintf 'node %d was started in %.1f s, %s behind', $AWAY, time - $began, $lag);
	profile($rows) if defined $options{perf};
	delete $asking{$AWAY};
	measure_until(sub { ask($AWAY, 'SELECT status FROM mtm.status()') eq 'online' });
	my $online = time - $began;
	my %cpu = cpu_seconds($AWAY);
	my $meanwhile = commits() - $before;
	my $during = $meanwhile / $online;
	$stop_load->();
	$cluster->sync;
	my $ok = $online <= 2 * $changes_seconds && $during >= 0.7 * $away;
	$failed ||= !$ok;

	printf "%d changes, %d in a transaction, %d clients on each of %d nodes\n", $done * $rows, $rows, $options{clients}, scalar @WORKING;
	printf "  changes took                          %8.1f s\n", $changes_seconds;
	printf "  online again after                    %8.1f s   (%.2f of that; the goal is at most 2)\n", $online,
		$online / $changes_seconds;
	printf "  transactions/s of the others: all up  %8.0f\n", $all_up;
	printf "    with node %d away                    %8.0f\n", $AWAY, $away;
	printf "    while it caught up                  %8.0f   (%.0f %% of that just before; the goal is at least 70)\n", $during,
		100 * $during / $away;
	printf "  CPU of the %-24s   %8.1f us a change\n", $_, 1e6 * $cpu{$_} / (($done + $meanwhile) * $rows) for sort keys %cpu;
	printf "  largest %-28s  %8.0f\n", $_, $maximum{$_} for sort keys %maximum;
	printf "  %s\n", $ok ? 'reached' : 'NOT REACHED';
}
my $digests = join ' ', map { $cluster->query($_, 'SELECT count(*), sum(v), md5(string_agg(id || \':\' || v, \',\' ORDER BY id)) FROM catchup') } $cluster->nodes;
my %different = map { $_ => 1 } split ' ', $digests;
if (keys %different > 1)
{
	print "THE NODES DIFFER: $digests\n";
	$failed = 1;
}
exit($failed ? 1 : 0);
