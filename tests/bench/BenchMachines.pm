# Treats each server as a machine of its own: counts its CPU time and sleeps, and can give it a CPU quota.
package BenchMachines;

use strict;
use warnings;

use Exporter 'import';
use List::Util qw(first sum0);
use MtmFlushes qw(server_processes);

our @EXPORT_OK = qw(can_limit limit_cpu server_usage usage_since);

# A server that has used its quota stands still until the period ends
use constant PERIOD_US => 8000;

# The first match counts.  The titles of WAL senders and links have a client's address, like those of sessions.
my @ROLES = ([ senders => qr/walsender|link of node/ ], [ sessions => qr/127\.0\.0\.1\(/ ], [ consensus => qr/multimaster consensus/ ],
	[ apply => qr/appl(?:y|ier)|startup/ ], [ other => qr/^/ ]);

sub _read
{
	my ($file) = @_;
	open my $f, '<', $file or return '';
	local $/;
	return <$f> // '';
}

sub _write
{
	my ($file, $text) = @_;
	open my $f, '>', $file or return 0;
	print $f "$text\n";
	return close $f;
}

# By process: its title, CPU seconds, and how often it has gone to sleep
sub server_usage
{
	my ($directory) = @_;
	my $titles = server_processes($directory);
	my %usage;
	for my $pid (keys %$titles)
	{
		my @tasks = glob "/proc/$pid/task/*";
		$usage{$pid} = { title => $titles->{$pid}, cpu => sum0(map { _read("$_/schedstat") =~ /^(\d+)/ } @tasks) / 1e9,
			sleeps => sum0(map { _read("$_/status") =~ /^voluntary_ctxt_switches:\s+(\d+)/m } @tasks) };
	}
	return \%usage;
}

# The growth between two such results, as {cpu or sleeps}{role or "all"}.  Processes that have ended are missing.
sub usage_since
{
	my ($before, $after) = @_;
	my %growth = map { $_ => { all => 0, map { $_->[0] => 0 } @ROLES } } qw(cpu sleeps);
	for my $pid (keys %$after)
	{
		my $role = first { $after->{$pid}{title} =~ $_->[1] } @ROLES;
		for my $figure (keys %growth)
		{
			$growth{$figure}{$_} += $after->{$pid}{$figure} - ($before->{$pid}{$figure} // 0) for 'all', $role->[0];
		}
	}
	return \%growth;
}

# The new control groups are below the one that this process is in
my ($version_1) = _read('/proc/self/cgroup') =~ /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m;
my $parent = defined $version_1 ? "/sys/fs/cgroup/cpu$version_1" : '/sys/fs/cgroup' . ((_read('/proc/self/cgroup') =~ /^0::(.*)$/m)[0] // '');
my %group_of;
my $owner = $$;

sub _set_quota
{
	my ($group, $cores) = @_;
	my $us = int($cores * PERIOD_US);
	return _write("$group/cpu.max", ($us || 'max') . ' ' . PERIOD_US) if !defined $version_1;
	return _write("$group/cpu.cfs_period_us", PERIOD_US) && _write("$group/cpu.cfs_quota_us", $us || -1);
}

sub can_limit
{
	my $group = "$parent/multimaster-bench-$$";
	mkdir $group or return 0;
	my $can = _set_quota($group, 1);
	rmdir $group;
	return $can;
}

# Limits a running server to so many cores.  0 removes the limit, and returns the server to the group that it came from.
sub limit_cpu
{
	my ($directory, $cores) = @_;
	my $group = $group_of{$directory} //= "$parent/multimaster-bench-$$-" . keys %group_of;
	return _remove($group) if $cores == 0;
	mkdir $group;
	_set_quota($group, $cores) or die "cannot set the quota of $group: $!\n";
	_write("$group/cgroup.procs", $_) for keys %{ server_processes($directory) };
	return;
}

sub _remove
{
	my ($group) = @_;
	for (1 .. 100)
	{
		_write("$parent/cgroup.procs", $_) for split ' ', _read("$group/cgroup.procs");
		return if !-d $group || rmdir $group;
	}
	warn "cannot remove $group: $!\n";
	return;
}

END { _remove($_) for $$ == $owner ? values %group_of : (); }

1;
