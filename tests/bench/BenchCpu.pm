# Processor time of whole servers, and time and memory of their processes.
package BenchCpu;

use strict;
use warnings;

use Exporter 'import';
use List::Util qw(sum0);
use MtmFlushes qw(server_processes);
use POSIX ();

our @EXPORT_OK = qw(cpu_seconds ended_cpu_seconds process_usage);

# Seconds that the servers of these data directories have used, children that ended included
sub cpu_seconds
{
	my ($directories) = @_;
	my $ticks = 0;
	for my $directory (@$directories)
	{
		my $processes = server_processes($directory);
		open my $p, '<', "$directory/postmaster.pid" or die $!;
		chomp(my $postmaster = <$p>);
		for my $pid (keys %$processes)
		{
			open my $f, '<', "/proc/$pid/stat" or next;
			my @fields = split ' ', (<$f> =~ s/^.*\) //r);

			# utime, stime; of the postmaster also those of ended children
			$ticks += sum0(@fields[ 11 .. ($pid == $postmaster ? 14 : 12) ]);
		}
	}
	return $ticks / POSIX::sysconf(POSIX::_SC_CLK_TCK());
}

sub _contents
{
	my ($file) = @_;
	open my $f, '<', $file or return '';
	local $/;
	return <$f> // '';
}

# Seconds used by those processes of a server that have exited
sub ended_cpu_seconds
{
	my ($directory) = @_;
	my ($postmaster) = _contents("$directory/postmaster.pid") =~ /^(\d+)/ or die "no server runs in $directory\n";
	my @fields = split ' ', _contents("/proc/$postmaster/stat") =~ s/^.*\) //r;
	return sum0(@fields[ 13, 14 ]) / POSIX::sysconf(POSIX::_SC_CLK_TCK());
}

# CPU seconds of all threads of a process, and its resident private memory in MB.  Nothing if it has exited.
sub process_usage
{
	my ($pid) = @_;
	my $ns = sum0(map { _contents($_) =~ /^(\d+)/ } glob "/proc/$pid/task/*/schedstat");
	my ($kb) = _contents("/proc/$pid/status") =~ /^RssAnon:\s+(\d+)/m or return;
	return { cpu => $ns / 1e9, mb => $kb / 1024 };
}

1;
