#!/usr/bin/perl
# Application workloads on a three-node cluster: throughput next to physical replication, and apply capacity.
#
#	workloads.pl [--only sysbench,web,shop:spread] [--levels standard,relaxed,strict] [--round-trip 1]
#				 [--clients 16] [--workers 16] [--seconds 5] [--backlog 5] [--rounds 3] [--budget 600]
#				 [--previous PGBIN] [--compare tpcc]
#
# The servers are --round-trip milliseconds apart, and each consistency level has a cluster of its own.
# The workloads in --compare also run on the build in --previous, at the first level.
# A workload is a schema, workloads/NAME.sql, and a script, workloads/NAME.pgbench.  A round measures each twice:
#
#	throughput	The clients run for --seconds on each leader, and on a primary with two synchronous standbys.
#				With NAME:spread, they use all nodes of a cluster.  The time of a run includes the wait
#				until all servers show everything that was written.
#	backlog		The clients write for --backlog seconds while the appliers of both followers are stopped.  They
#				then apply the same transactions one after the other, one with the applier alone and one with
#				up to --workers workers.  The ceiling of a serial stage is the inverse of its CPU time per
#				commit, so it is derived, and not a measured rate.  This uses the first level.
#				See docs/reference/performance.md.
#
# No further round begins if it would end after --budget seconds.  Prints tables in Markdown, with the median of the
# rounds and their range.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use BenchBacklog qw(apply_backlog pause_applier);
use BenchClients qw(commit_rate);
use BenchCpu qw(ended_cpu_seconds process_usage);
use BenchSystems qw(ask cluster configure middle on_tcp physical print_table progress ranged);
use Getopt::Long;
use List::Util qw(max uniq);
use MtmCluster qw(poll_until run_program);
use MtmFlushes qw(server_processes);
use MtmServer qw(pg_program);
use Time::HiRes qw(time);

use constant { WRITER => 1, SERIAL => 2, PARALLEL => 3 };

my %options = (only => 'tpcc,search,shop', levels => 'standard,relaxed', compare => 'tpcc',
	'round-trip' => 1, clients => 16, workers => 16, seconds => 5, backlog => 5, rounds => 3, budget => 600);
GetOptions(\%options, 'only=s', 'levels=s', 'round-trip=f', 'clients=i', 'workers=i', 'seconds=i', 'backlog=i', 'rounds=i', 'budget=i',
	'previous=s', 'compare=s') && !@ARGV or die "usage: see the beginning of $0\n";
$options{$_} > 0 or die "--$_ must be at least 1\n" for qw(clients seconds backlog rounds);
my $files = "$FindBin::Bin/workloads";
my @workloads = uniq(split /,/, $options{only}) or die "--only needs a workload\n";
my @levels = uniq(split /,/, $options{levels}) or die "--levels needs a consistency level\n";
my %compare = map { $_ => 1 } $options{previous} ? split /,/, $options{compare} : ();
my @compared = grep { $compare{$_} } @workloads;
my @clusters = (@levels, @compared ? 'previous' : ());

sub schemas { my (@names) = @_; return uniq(map { s/:spread$//r } @names); }

-e or die "unknown workload: $_ does not exist\n" for map { ("$files/$_.sql", "$files/$_.pgbench") } schemas(@workloads);

# CPU time says nothing about work that consists of sleeping, and reads leave no backlog
my @cpu_bound = grep { !/^(?:sleepy|shop)$|:spread$/ } @workloads;
my $deadline = time + $options{budget};

# --- the systems ---------------------------------------------------------

# Autovacuum or a checkpoint of one system would run while the other is measured
my @settings = ('shared_buffers=256MB', 'max_wal_size=8GB', 'checkpoint_timeout=1d', 'autovacuum=off',
	'max_connections=' . max(100, $options{clients} + 20), 'max_worker_processes=' . ($options{workers} + 16));

progress('creating the servers');
my %system = (physical => physical($options{'round-trip'}, @settings));
for my $name (@clusters)
{
	$system{$name} = cluster($options{'round-trip'}, $name eq 'previous' ? (level => $levels[0], pgbin => $options{previous}) : (level => $name),
		set => [ @settings, "multimaster.apply_workers=$options{workers}", 'multimaster.max_online_lag=-1', 'multimaster.apply_error_timeout=-1' ]);
	$system{$name}{writer} = on_tcp($system{$name}{cluster}->uri(WRITER));
}
my $cluster = $system{ $levels[0] }{cluster};

# The locale affects the cost of indexing text, so both systems need the same
my $primary = $system{physical}{servers}[0];
ask($primary->uri, 'CREATE DATABASE mydb TEMPLATE template0 LOCALE '
		. ask($cluster->uri(WRITER), 'SELECT quote_literal(datcollate) FROM pg_database WHERE datname = current_database()'));
$system{physical}{writer} = $primary->uri('mydb');

for my $name (sort keys %system)
{
	progress("$name: loading the data");
	my ($code, $text) = run_program(pg_program('psql'), '-Xq', '-v', 'ON_ERROR_STOP=1', '-v', 'warehouses=16', '-d', $system{$name}{writer},
		'-c', 'SELECT setseed(0)', map { ('-f', "$files/$_.sql") } schemas($name eq 'previous' ? @compared : @workloads));
	die "$name: $text" if $code != 0;
	$system{$name}{settle}->();
}
ask($_, 'VACUUM ANALYZE') for $system{physical}{writer}, map { @{ $system{$_}{all} } } @clusters;

# --- throughput ----------------------------------------------------------

# Returns the number of transactions, and the seconds that they took without connecting
sub run_clients
{
	my ($name, $workload, $seconds) = @_;
	my ($script, $spread) = split /:/, $workload;
	my @uris = $spread && $name ne 'physical' ? map { on_tcp($_) } @{ $system{$name}{all} } : $system{$name}{writer};
	my ($tps, $done) = commit_rate(\@uris, $options{clients}, '-j', @uris > 1 ? 1 : 2, '-T', $seconds, '-f', "$files/$script.pgbench",
		map { ('-D', $_) } qw(routed=1 first=0 warehouses=16));
	return ($done, $done / $tps);
}

sub measure_throughput
{
	my ($workload, $round) = @_;
	my @names = ('physical', $compare{$workload} ? 'previous' : (), @levels);
	my %result;
	for my $name ($round % 2 ? @names : reverse @names)
	{
		my ($done, $took) = run_clients($name, $workload, $options{seconds});
		my $ended = time;
		$system{$name}{settle}->();
		$result{"${name}_wait"} = time - $ended;
		$result{"${name}_tps"} = $done / ($took + $result{"${name}_wait"});
	}

	# The next workload must not inherit the rate to which this one was throttled
	poll_until(sub { !grep { ask($system{$_}{writer}, 'SELECT count(throttled_by) FROM mtm.stat_throttle') > 0 } @clusters })
		or die "the writers are still throttled\n";
	$result{to_previous} = $result{"$levels[0]_tps"} / $result{previous_tps} if $compare{$workload};
	return (%result, map { ("${_}_to_physical" => $result{"${_}_tps"} / $result{physical_tps}) } @levels);
}

# --- backlog -------------------------------------------------------------

# Returns the CPU seconds of the clients' backends and of the leader's consensus worker
sub write_backlog
{
	my ($workload) = @_;
	my $directory = $cluster->data_directory(WRITER);
	my $consensus = $cluster->worker_pid(WRITER, 'consensus');
	my $others = server_processes($directory);
	my ($backends, $leader) = (ended_cpu_seconds($directory), process_usage($consensus)->{cpu});
	run_clients($levels[0], $workload, $options{backlog});

	# A backend's time counts once the postmaster has reaped it.  Until then, one that has exited has no title.
	poll_until(sub {
		my $titles = server_processes($directory);
		return !grep { !exists $others->{$_} && $titles->{$_} !~ /multimaster/ } keys %$titles;
	}) or die "the backends of pgbench do not exit\n";
	return (ended_cpu_seconds($directory) - $backends, process_usage($consensus)->{cpu} - $leader);
}

sub measure_backlog
{
	my ($workload, @nodes) = @_;
	my $first = ask($cluster->uri(WRITER), 'SELECT mtm.applied_index()');
	pause_applier($cluster->uri($_)) for @nodes;
	my ($backends, $leader) = write_backlog($workload);
	my $index = ask($cluster->uri(WRITER), 'SELECT mtm.applied_index()');

	# Transactions that only read do not pass through these stages
	my $done = $index - $first;
	my %applied = map { $_ => apply_backlog($cluster, $_, $index) } @nodes;
	my ($serial, $parallel) = @applied{ SERIAL, PARALLEL };
	return (backlog => $done, backends_us => 1e6 * $backends / $done, serial_us => 1e6 * $serial->{total} / $done,
		serial_ceiling => $done / $serial->{total}, parallel_ceiling => $done / $parallel->{busiest},
		leader_ceiling => $done / $leader, cpu_to_serial => $parallel->{total} / $serial->{total},
		speedup => $serial->{seconds} / $parallel->{seconds}, mb => $parallel->{mb});
}

# --- the run -------------------------------------------------------------

my %results;	# by workload and figure, one value for each round

sub record
{
	my ($round, $workload, %figures) = @_;
	die "the leader has changed, so the results are not comparable\n"
		if grep { ask($system{$_}{writer}, 'SELECT leader_id FROM mtm.status()') ne WRITER } @clusters;
	push @{ $results{$workload}{$_} }, $figures{$_} for keys %figures;
	progress("round $round, $workload: ", join ', ', map { sprintf '%s %.2f', $_, $figures{$_} } sort keys %figures);
	return;
}

my $rounds = 0;
while ($rounds < $options{rounds})
{
	my $began = time;
	my $odd = ++$rounds % 2;
	record($rounds, $_, measure_throughput($_, $rounds)) for grep { !/:spread$/ } @workloads;

	# Flow control would keep the backlog from growing
	configure($cluster->uri(WRITER), 'max_apply_lag', -1);
	configure($cluster->uri(SERIAL), 'apply_workers', 0);
	record($rounds, $_, measure_backlog($_, $odd ? (SERIAL, PARALLEL) : (PARALLEL, SERIAL))) for @cpu_bound;
	configure($cluster->uri(WRITER), 'max_apply_lag', 'DEFAULT');
	configure($cluster->uri(SERIAL), 'apply_workers', $options{workers});
	last if time + (time - $began) > $deadline;
}

# Spread clients come last, because the followers keep their read leases for some seconds
for my $round (1 .. $rounds)
{
	record($round, $_, measure_throughput($_, $round)) for grep { /:spread$/ } @workloads;
}

# --- the report ----------------------------------------------------------

sub throughput_row
{
	my ($workload) = @_;
	my $r = $results{$workload};
	return [ $workload, middle($r->{physical_tps}, 0), (map { ranged($r->{"${_}_to_physical"}, 2) } @levels),
		sprintf('%.2f', max(map { @{ $r->{"${_}_wait"} } } 'physical', @levels)) ];
}

sub backlog_row
{
	my ($workload) = @_;
	my $r = $results{$workload};
	return [ $workload, (map { middle($r->{$_}, 0) } qw(backlog backends_us serial_us)),
		(map { ranged($r->{$_}, 0) } qw(serial_ceiling parallel_ceiling leader_ceiling)),
		(map { ranged($r->{$_}, 2) } qw(cpu_to_serial speedup)), sprintf('%.0f', max(@{ $r->{mb} })) ];
}

printf "PostgreSQL %s; %d cores; round trip %g ms; %d clients; up to %d workers; %d of %d rounds with runs of %d s; %d s in all.\n",
	ask($primary->uri, 'SHOW server_version') =~ s/ .*//sr, qx(nproc) + 0, @options{qw(round-trip clients workers)}, $rounds,
	@options{qw(rounds seconds)}, time - $^T;
print_table([ 'workload', 'physical, tps', (map { "$_, to physical" } @levels), 'longest catch-up, s' ],
	map { throughput_row($_) } @workloads);
print_table([ 'workload', 'previous build, tps', "$levels[0], to previous build" ],
	map { [ $_, middle($results{$_}{previous_tps}, 0), ranged($results{$_}{to_previous}, 2) ] } @compared);
print "\nCeilings are in commits per second.  They are derived from CPU time, and are not measured rates.\n" if @cpu_bound;
print_table([ 'backlog', 'commits', 'backends, CPU us', 'one applier, CPU us', 'ceiling, one applier',
		'ceiling, busiest with workers', 'ceiling, consensus worker', 'CPU to one applier', 'speed to one applier', 'peak MB' ],
	map { backlog_row($_) } @cpu_bound);
