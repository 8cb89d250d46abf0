#!/usr/bin/perl
# Makes one kind of wait so slow that it dominates, so that a small machine shows what limits large separate servers.
#
#	slow.pl [--only wake,read,flush] [--systems standbys,standard,relaxed] [--previous PGBIN] [--seconds 5]
#
#	wake	Waking a process takes 10 ms instead of 50 us.  The result is the commits of 48 clients per wake-up time.
#			By default, the commit window follows the idle CPUs of this machine.  A second row simulates 16 idle
#			cores: the window has that size, its clock is as slow as the wake-ups, and polling needs no CPU.
#	read	Reading a page that is neither cached nor prefetched takes 5 ms.  A replica applies a backlog of
#			transactions like those of sysbench.  The consistency level has no effect on this.
#	flush	A flush takes 28 ms, and other clients keep the disks busy.  The servers' monotonic clocks are slowed
#			down, so that they see a disk of 0.7 ms.  The result is the mean latency in flushes.
#
# A system is "standbys" (a primary with two, ANY 1), "standard" or a consistency level.  With the prefix "previous-",
# it uses the build in --previous.  That option adds previous-standard to the default systems.
# The servers load slow_waits.so.  Prints tables in Markdown, even if a system fails.

use strict;
use warnings;
use feature 'state';

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use BenchBacklog qw(pause_applier resume_appliers);
use BenchClients qw(commit_rate script start_clients stop_clients);
use BenchSystems qw(add_database ask cluster configure on_tcp physical print_table progress);
use File::Copy qw(copy);
use Getopt::Long;
use List::Util qw(sum0);
use MtmServer qw(short_tempdir);
use MtmSession;
use Time::HiRes qw(CLOCK_MONOTONIC clock_gettime sleep time);

use constant { WAKE_S => 0.01, REAL_WAKE_S => 50e-6, YIELD_S => 200e-6, READ_S => 0.005, FLUSH_S => 0.028, REAL_FLUSH_S => 0.0007 };
use constant { BIG_ROWS => 150_000, BACKLOG => 1600, IDLE_CORES => 16 };
# Per second and pgbench process.  At higher rates the CPUs would dominate.
use constant MAX_RATE => 1000;

# Flushes come last, because the clocks jump afterwards
my @kinds = (
	{ name => 'wake', measure => \&measure_wake,
		head => [ 'commits per wake-up time', 'one writing node', 'four databases', 'three writing nodes' ] },
	{ name => 'read', measure => \&measure_read,
		head => [ 'per applied transaction', 'reads waited for', 'reads prefetched', 'elapsed, in read times' ] },
	{ name => 'flush', measure => \&measure_flush, head => [ 'latency in flushes', 'commit', 'row lock', 'strong read' ] });

my %options = (only => 'wake,read,flush', seconds => 5);
GetOptions(\%options, 'only=s', 'systems=s', 'previous=s', 'seconds=i') && !@ARGV && $options{seconds} > 0
	&& $options{only} =~ /^(?:(?:wake|read|flush)(?:,|$))+$/ or die "usage: see the beginning of $0\n";
@kinds = grep { $options{only} =~ /$_->{name}/ } @kinds;
my @names = $options{systems} ? split /,/, $options{systems} : (qw(standbys standard relaxed), $options{previous} ? 'previous-standard' : ());
die "--systems $options{systems} needs --previous\n" if !$options{previous} && grep { /^previous-/ } @names;

# --- the library ---------------------------------------------------------

# The servers' user may not be able to read the source tree
my $dir = short_tempdir();
my ($library, $control) = ("$dir/slow_waits.so", "$dir/control");
copy("$FindBin::Bin/slow_waits.so", $library) or die "slow_waits.so: $!: run \"make -C tests/bench slow_waits.so\"\n";

# The layout of Control in slow_waits.c
my @fields = qw(since_ns clock_factor raw_clock_factor wake_ns yield_ns flush_ns read_ns waited prefetched last_read_ns);
use constant PAGES_BYTES => 16 << 18;

# Sets these fields for all servers, and clears the others and the simulated cache
sub slow_down
{
	my (%values) = @_;
	$values{since_ns} = 1e9 * clock_gettime(CLOCK_MONOTONIC);
	open my $file, -e $control ? '+<:raw' : '>:raw', $control or die "$control: $!\n";
	print $file pack('q*', map { ($values{$_} // 0) + 0.5 } @fields), "\0" x PAGES_BYTES;
	close $file or die "$control: $!\n";
	return;
}

sub read_control
{
	open my $file, '<:raw', $control or die "$control: $!\n";
	read $file, my $bytes, 8 * @fields or die "$control: $!\n";
	my %values;
	@values{@fields} = unpack 'q*', $bytes;
	return \%values;
}

sub create_system
{
	my ($name) = @_;
	my @settings = qw(autovacuum=off shared_buffers=16MB checkpoint_timeout=1h max_wal_size=4GB);
	local @ENV{qw(LD_PRELOAD MTM_SLOW_WAITS)} = ($library, $control);
	return physical(0, @settings) if $name eq 'standbys';
	my ($previous, $level) = $name =~ /^(previous-)?(.*)/;
	return cluster(0, level => $level, pgbin => $previous && $options{previous},
		set => [ @settings, map { "multimaster.$_" } qw(heartbeat_recv_timeout=20s max_commit_delay=0 max_online_lag=-1) ]);
}

# --- wake-ups ------------------------------------------------------------

my $small_table = 'CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT generate_series(0, 999), 0';
my @update_own_row = script('\set id 100 * :target + :client_id', 'UPDATE t SET v = v + 1 WHERE id = :id;');

sub writable { my ($system) = @_; return map { on_tcp($_) } $system->{cluster} ? @{ $system->{all} } : $system->{all}[0]; }

sub commits_per_wake
{
	my ($system, $uris, $variant) = @_;
	configure($_, 'commit_window', $variant->{window}) for $variant->{window} ? @{ $system->{all} } : ();
	$system->{settle}->();
	slow_down(wake_ns => 1e9 * WAKE_S, @{ $variant->{slow} // [] });

	# The extra second is for connecting
	my ($tps) = commit_rate($uris, 48, @update_own_row, '-j', 4, '-T', $options{seconds} + 1, '-R', MAX_RATE);
	slow_down();
	configure($_, 'commit_window', 'DEFAULT') for $variant->{window} ? @{ $system->{all} } : ();
	return sprintf '%.1f', $tps * WAKE_S;
}

sub measure_wake
{
	my ($system, $name) = @_;
	my @nodes = writable($system);
	my @databases = map { on_tcp(add_database($system, "d$_")) } 1 .. 3;
	ask($_, $small_table) for @databases;

	my @variants = ({ row => [$name] });
	push @variants, { row => [ "$name, " . IDLE_CORES . ' simulated idle cores' ], window => IDLE_CORES,
		slow => [ raw_clock_factor => WAKE_S / REAL_WAKE_S, yield_ns => 1e9 * YIELD_S ] }
		if ask($nodes[0], "SELECT current_setting('multimaster.commit_window', true)") ne '';

	# The followers write last, because they keep their read leases for some seconds
	for my $uris ([ $nodes[0] ], [ $nodes[0], @databases ], @nodes > 1 ? \@nodes : undef)
	{
		push @{ $_->{row} }, $uris ? commits_per_wake($system, $uris, $_) : '' for @variants;
	}
	return map { $_->{row} } @variants;
}

# --- reads ---------------------------------------------------------------

my @write_only = script((map { "\\set $_ random(1, " . BIG_ROWS . ')' } qw(a b d k)), 'BEGIN;',
	'UPDATE big SET k = k + 1 WHERE id = :a;', 'UPDATE big SET c = :k WHERE id = :b;', 'DELETE FROM big WHERE id = :d;',
	'INSERT INTO big VALUES (:d, :k, :k) ON CONFLICT DO NOTHING;', 'COMMIT;');

# The third server applies backlogs until it has been measured for long enough
sub reads_per_transaction
{
	my ($system) = @_;
	my ($origin, undef, $replica) = @{ $system->{all} };
	my ($transactions, $waited, $prefetched, $seconds) = (0) x 4;
	while ($seconds < $options{seconds})
	{
		ask($origin, 'CHECKPOINT');
		$system->{settle}->();
		pause_applier($replica);
		$transactions += (commit_rate([$origin], 8, @write_only, '-t', BACKLOG / 8, '-R', MAX_RATE / 2))[1];

		# The servers share the counters, so the others must have finished
		$system->{settle}->(1, 2);
		slow_down(read_ns => 1e9 * READ_S);
		my $began = clock_gettime(CLOCK_MONOTONIC);
		resume_appliers();
		$system->{settle}->();
		my $counted = read_control();
		slow_down();
		$counted->{last_read_ns} or die "slow_waits.so has seen no reads\n";
		$waited += $counted->{waited};
		$prefetched += $counted->{prefetched};
		$seconds += $counted->{last_read_ns} / 1e9 - $began;
	}
	return map { sprintf '%.2f', $_ / $transactions } $waited, $prefetched, $seconds / READ_S;
}

sub measure_read
{
	my ($system, $name) = @_;
	my ($origin, undef, $replica) = @{ $system->{all} };

	# One level of each build is enough
	state %measured;
	return if $system->{cluster} && $measured{ $name =~ /^previous-/ ? 'previous' : 'current' }++;

	# Sparse indexes exceed the cache, as those of a much larger table would
	ask($origin, sprintf <<~'SQL', BIG_ROWS, BIG_ROWS);
		CREATE TABLE big AS SELECT i AS id, (random() * %d)::int AS k, i::char(180) AS c FROM generate_series(1, %d) i;
		ALTER TABLE big ADD PRIMARY KEY (id) WITH (fillfactor = 10);
		CREATE INDEX ON big (k) WITH (fillfactor = 10);
		ANALYZE big
		SQL
	return [ "$name, after a checkpoint", reads_per_transaction($system) ] if !$system->{cluster};

	my @rows;
	for my $workers (0, 16)
	{
		configure($replica, 'apply_workers', $workers);
		push @rows, [ $workers ? "$name, $workers workers" : "$name, one applier", reads_per_transaction($system) ];
	}
	return @rows;
}

# --- flushes -------------------------------------------------------------

# The mean latency of the statement that $sql makes for a row.  No other client writes these rows.
sub latency
{
	my ($uri, $in_transaction, $sql) = @_;
	my $session = MtmSession->new($uri);
	my ($deadline, @samples) = (time + $options{seconds});
	while (time < $deadline)
	{
		$session->query('BEGIN') if $in_transaction;
		for my $row (500 .. 579)
		{
			# Begins at any moment of a flush
			sleep rand FLUSH_S;
			my $began = time;
			$session->query($sql->($row));
			push @samples, time - $began;
			last if time >= $deadline;
		}
		$session->query('ROLLBACK') if $in_transaction;
	}
	return sprintf '%.2f', sum0(@samples) / @samples / FLUSH_S;
}

sub measure_flush
{
	my ($system, $name) = @_;
	my @nodes = writable($system);
	my @roles = @nodes > 1 ? qw(leader follower) : 'primary';
	my ($locks, $strong) = map { "options='-c multimaster.$_'" } qw(lock_waits=always read_consistency=strong);
	my ($new_id, @rows) = (0);

	$system->{settle}->();
	slow_down(flush_ns => 1e9 * FLUSH_S, clock_factor => FLUSH_S / REAL_FLUSH_S);
	my @writers = map { start_clients("$nodes[$_] $locks", 18 / @nodes, @update_own_row, '-M', 'prepared', '-D', "target=$_", '-R', 1.2 / FLUSH_S) }
		0 .. $#nodes;

	# The servers need some flushes to learn the speed of the disk
	sleep 2;
	for my $i (0 .. $#roles)
	{
		push @rows, [ "$name, $roles[$i]",
			latency($nodes[$i], 0, sub { 'INSERT INTO t VALUES (' . --$new_id . ')' }),
			latency("$nodes[$i] $locks", 1, sub { "UPDATE t SET v = 0 WHERE id = $_[0]" }),
			latency("$nodes[$i] $strong", 1, sub { "SELECT v FROM t WHERE id = $_[0]" }) ];
	}
	stop_clients(@writers);
	return @rows;
}

# --- the run -------------------------------------------------------------

sub measure_system
{
	my ($system, $name) = @_;
	ask($system->{all}[0], $small_table);
	for my $kind (@kinds)
	{
		progress("$name: $kind->{name}");
		my @rows = $kind->{measure}->($system, $name);
		die "the leader has changed\n" if $system->{cluster} && ask($system->{all}[0], 'SELECT leader_id FROM mtm.status()') ne 1;
		progress(join ' | ', @$_) for @rows;
		push @{ $kind->{rows} }, @rows;
	}
	return;
}

slow_down();
chown((getpwnam 'postgres')[ 2, 3 ], $library, $control) if $> == 0;

my @failed;
for my $name (@names)
{
	my $system;
	if (!eval { measure_system($system = create_system($name), $name); 1 })
	{
		progress("$name: $@");
		push @failed, $name;
	}
	slow_down();
	resume_appliers();
	$system->{destroy}->() if $system;
}
printf "Runs of at least %d s; %d s in all.  The clients of each node or database attempt at most %d commits per wake-up time.\n",
	$options{seconds}, time - $^T, MAX_RATE * WAKE_S;
print_table($_->{head}, @{ $_->{rows} // [] }) for @kinds;
die "these systems failed: @failed\n" if @failed;
