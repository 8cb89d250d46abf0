#!/usr/bin/perl
# What clients notice while a server with data becomes a cluster of three nodes.
#
#	grow.pl [--mb 10000] [--clients 2]
#
# A server is filled by pgbench, up to about --mb megabytes.  While --clients of pgbench -N, at 200 tps,
# and one more client write, "mtm cluster create" makes it a cluster of one, and
# "mtm node add" copies it twice.  Then the last copy is stopped, misses new rows of a hundredth
# of the data, and is rebuilt.  Prints for each command its time and the longest
# time for which that one client had no commit; beside it the longest that a plain write with
# fsync waited for the same disk.
#
# Exits with 1 when that was a second or more, or the rebuild took a third of the time of a
# copy.  All servers share the disk, in MTM_TEST_DIR, which needs room for four times the data.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use Getopt::Long;
use IO::Handle;
use List::Util qw(max min);
use POSIX qw(strftime);
use Time::HiRes qw(sleep time);

use MtmCommand qw(mtm slurp);
use MtmServer qw(free_ports pg_program run_as_server);
use MtmSession;

my $MB_OF_SCALE = 15;
my $LIMIT = 1.0;

my %options = (mb => 10_000, clients => 2);
GetOptions(\%options, 'mb=i', 'clients=i') or die "usage: grow.pl [--mb N] [--clients N]\n";

sub progress { print STDERR strftime('%H:%M:%S ', localtime), @_, "\n"; return; }

my $port = free_ports(3);
my $server = MtmServer->new(port => $port,
	conf => [ "shared_preload_libraries = 'multimaster'", 'max_worker_processes = 32', 'shared_buffers = 256MB', 'max_wal_size = 4GB' ]);
my $uri = $server->uri('bank');
my @copies = map { "$server->{dir}/copy$_" } 1, 2;
run_as_server(pg_program('createdb'), '-h', '127.0.0.1', '-p', $port, '-U', 'postgres', 'bank');
my $scale = int($options{mb} / $MB_OF_SCALE) || 1;
progress("pgbench -i -s $scale");
run_as_server(pg_program('pgbench'), '-i', '-I', 'dtgp', '-q', '-s', $scale, $uri);
run_as_server(pg_program('psql'), '-Xq', '-d', $uri, '-c', 'CREATE TABLE pulse (n int PRIMARY KEY); INSERT INTO pulse VALUES (0)',
	'-c', 'CHECKPOINT');

# ---- clients ----

my @pids;
my $owner = $$;

sub in_background
{
	my ($code) = @_;
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		my $stop = 0;
		local $SIG{TERM} = sub { $stop = 1 };
		$code->() until $stop;
		POSIX::_exit(0);
	}
	push @pids, $pid;
	return;
}

END
{
	my $status = $?;
	if ($$ == $owner)
	{
		kill 'TERM', @pids;
		waitpid $_, 0 for @pids;
		for my $dir (grep { -e "$_/postmaster.pid" } @copies)
		{
			eval { run_as_server(pg_program('pg_ctl'), '-D', $dir, '-m', 'immediate', '-w', '-s', 'stop'); 1 } or warn $@;
		}
	}
	$? = $status;
}

# Each ends with its connections, when the database becomes a node
in_background(sub {
	qx(@{[ pg_program('pgbench') ]} -n -N -c $options{clients} -R 200 -T 5 --max-tries 100 "$uri" 2>&1);
}) if $options{clients} > 0;

# A line a commit: when, and how long after the one before
my $gaps = "$server->{dir}/gaps";
my ($session, $last);
in_background(sub {
	$session //= eval { MtmSession->new($uri) };
	if (!$session || !eval { $session->query('UPDATE pulse SET n = n + 1'); 1 })
	{
		undef $session;
		sleep 0.01;
		return;
	}
	my $now = time;
	open my $f, '>>', $gaps or die "$gaps: $!";
	printf $f "%.3f %.3f\n", $now, $now - ($last // $now);
	close $f;
	$last = $now;
	sleep 0.005;
});

# A line a write: when it ended, and how long it took
my $stalls = "$server->{dir}/stalls";
in_background(sub {
	open my $plain, (-e "$stalls.plain" ? '+<' : '>'), "$stalls.plain" or die "$stalls.plain: $!";
	my $began = time;
	syswrite $plain, 'x' and $plain->sync or die "$stalls.plain: $!";
	open my $f, '>>', $stalls or die "$stalls: $!";
	printf $f "%.3f %.3f\n", time, time - $began;
	close $f;
	sleep 0.02;
});

# ---- the commands ----

my $failed = 0;

sub measure
{
	my ($name, @command) = @_;
	progress($name);
	my $began = time;
	my ($code, $text) = mtm(@command);
	my $took = time - $began;
	die "mtm @command: exit code $code\n$text" if $code != 0;
	print STDERR $text;
	sleep 1;
	my ($longest, $when, $last_at) = (0, 0, $began);
	for (split /\n/, slurp($gaps))
	{
		my ($at, $gap) = split;
		($longest, $when) = ($gap, $at - $gap - $began) if $at >= $began && $gap > $longest;
		$last_at = $at;
	}
	die "no commit after $name\n" if $last_at < $began + $took;
	my $disk = max(0, map { my ($at, $wait) = split; $at >= $began ? $wait // 0 : 0 } split /\n/, slurp($stalls));
	printf "%-20s %7.1f s   no commit for %.2f s at most, after %.1f s; a plain write waited %.2f s\n", $name, $took, $longest, $when, $disk;
	$failed ||= $longest >= $LIMIT;
	return $took;
}

$| = 1;
sleep 3;
measure('cluster create', 'cluster', 'create', "one=$uri", '--yes');
my $copy = min(map {
	measure("node add, copy $_", 'node', 'add', '--from', $uri, '--dir', $copies[ $_ - 1 ], '--host', '127.0.0.1', '--port', $port + $_)
} 1, 2);

progress('node 3 misses a hundredth');
run_as_server(pg_program('pg_ctl'), '-D', $copies[1], '-m', 'fast', '-w', '-s', 'stop');
run_as_server(pg_program('psql'), '-Xq', '-d', $uri, '-c',
	"INSERT INTO pgbench_accounts SELECT $scale * 100000 + g, 1, 0, '' FROM generate_series(1, $scale * 1000) g");
my $rebuild = measure('node rebuild', 'node', 'rebuild', '--from', $uri, '--dir', $copies[1], '--yes');
printf "the rebuild took %.2f of the time of the quicker copy\n", $rebuild / $copy;
$failed ||= $rebuild >= $copy / 3;
exit($failed ? 1 : 0);
