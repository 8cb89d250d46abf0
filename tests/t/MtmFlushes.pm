# Counts the flushes (fdatasync, fsync, ...) of servers with strace.
package MtmFlushes;

use strict;
use warnings;

use Exporter 'import';
use File::Temp ();

use MtmWait;

our @EXPORT_OK = qw(count_flushes server_processes);

# Not every kernel has the file; ps reads all processes of the machine
sub _children
{
	my ($pid) = @_;
	open my $f, '<', "/proc/$pid/task/$pid/children" or return split ' ', scalar qx(ps -o pid= --ppid $pid);
	return split ' ', <$f> // '';
}

# The postmaster of a data directory and its children: pid => title
sub server_processes
{
	my ($directory) = @_;
	open my $f, '<', "$directory/postmaster.pid" or die "$directory/postmaster.pid: $!";
	chomp(my $postmaster = <$f>);
	my %processes;
	for my $pid ($postmaster, _children($postmaster))
	{
		open my $c, '<', "/proc/$pid/cmdline" or next;
		my $title = do { local $/; <$c> } // '';
		$title =~ s/[\0\s]+$//;
		$processes{$pid} = $title;
	}
	return \%processes;
}

# Flushes while the code runs, for each of the data directories: total, of
# multimaster's processes, and by "title: call"
sub count_flushes
{
	my ($directories, $code) = @_;
	my (%server_of, %title_of);
	for my $server (0 .. $#$directories)
	{
		my $processes = server_processes($directories->[$server]);
		for my $pid (keys %$processes)
		{
			# its threads are named like it
			for my $task (map { m{(\d+)$} } glob("/proc/$pid/task/*"))
			{
				$server_of{$task} = $server;
				$title_of{$task} = $processes->{$pid};
			}
		}
	}
	my $dir = File::Temp->newdir;
	my $strace = fork // die "fork: $!";
	if ($strace == 0)
	{
		open STDERR, '>', "$dir/errors";
		exec 'strace', '-f', '-qq', '-e', 'trace=fdatasync,fsync,sync_file_range,msync,clone,clone3,fork,vfork', '-o', "$dir/calls",
			map { ('-p', $_) } keys %server_of;
		exit 127;
	}
	my $end = sub {
		kill 'TERM', $strace;
		waitpid $strace, 0;
	};

	# Attached when every process that has not ended has its tracer
	my $lacks_tracer = sub {
		my ($pid) = @_;
		open my $f, '<', "/proc/$pid/status" or return 0;
		my $status = do { local $/; <$f> } // return 0;
		return $status !~ /^TracerPid:\s+$strace$|^State:\s+[ZX]/m;
	};
	if (!poll_until(sub { !grep { $lacks_tracer->($_) } keys %server_of }))
	{
		$end->();
		open my $f, '<', "$dir/errors";
		die 'strace could not attach to the servers: ' . join '', <$f>;
	}
	eval { $code->(); 1 } or do { my $error = $@; $end->(); die $error };
	$end->();

	# Processes that started meanwhile belong to the server that forked them
	my @counts = map { { total => 0, multimaster => 0, calls => {} } } @$directories;
	open my $f, '<', "$dir/calls" or die "$dir/calls: $!";
	while (my $line = <$f>)
	{
		if ($line =~ /^(\d+)\s.*\b(?:clone3?|v?fork)\b.* = (\d+)$/)
		{
			$server_of{$2} = $server_of{$1};
			$title_of{$2} = 'started meanwhile';
			next;
		}
		my ($pid, $call) = $line =~ /^(\d+)\s+(f\w+|sync_file_range|msync)\(/ or next;
		next unless defined $server_of{$pid};
		my $count = $counts[ $server_of{$pid} ];
		$count->{total}++;
		$count->{multimaster}++ if $title_of{$pid} =~ /multimaster/;
		$count->{calls}{"$title_of{$pid}: $call"}++;
	}
	return @counts;
}

1;
