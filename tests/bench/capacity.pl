#!/usr/bin/perl
# The capacity of a standard cluster if each node had a machine of its own, next to a primary with two synchronous standbys.
#
#	capacity.pl [--only shop,sysbench:spread] [--clients 24] [--round-trip 1] [--seconds 4] [--rounds 3]
#				[--quota 0.4] [--previous PGBIN] [--during COMMAND]
#
# The busiest server decides, so capacity is the primary's CPU time per transaction divided by that of the busiest node.
# With NAME, all clients use the writer.  With NAME:spread, a third of them use each node.  The workloads are:
#
#	shop, search	those of the directory "workloads"
#	tpcc			the same, with 48 warehouses, of which each transaction picks one at random
#	routed			tpcc with three partitions of each table; each third of the clients keeps to its own
#	pgbench			pgbench -N
#	sysbench		oltp_read_write, by the program sysbench
#
# Where control groups allow it, each measurement is repeated with --quota cores for every server; 0 omits that.
# --previous also measures the build in that PostgreSQL.  --during runs a shell command, such as a profiler, in place of
# the wait of --seconds; it finds the processes of each server in $SERVER1 to $SERVER3.
#
# Prints tables in Markdown, with the median of the rounds and their range.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use BenchMachines qw(can_limit limit_cpu server_usage usage_since);
use BenchSystems qw(ask cluster middle on_tcp physical print_table progress ranged run_together);
use Getopt::Long;
use IO::Select;
use List::Util qw(max min sum0 uniq);
use MtmCluster qw(poll_until);
use MtmServer qw(pg_program);
use Time::HiRes qw(time);

use constant { WAREHOUSES => 48, SERVERS => 3, WARM_UP => 2 };

my %options = (only => 'shop,sysbench,pgbench,tpcc,search,shop:spread,sysbench:spread,pgbench:spread,tpcc:spread,routed:spread',
	clients => 24, 'round-trip' => 1, seconds => 4, rounds => 3, quota => 0.4);
GetOptions(\%options, 'only=s', 'clients=i', 'round-trip=f', 'seconds=i', 'rounds=i', 'quota=f', 'previous=s', 'during=s') && !@ARGV
	or die "usage: see the beginning of $0\n";
$options{$_} > 0 or die "--$_ must be at least 1\n" for qw(seconds rounds);
$options{clients} > 0 && $options{clients} % SERVERS == 0 && $options{clients} <= WAREHOUSES
	or die sprintf "--clients must be a multiple of %d, up to %d\n", SERVERS, WAREHOUSES;
my $share = $options{clients} / SERVERS;
my @cells = uniq(split /,/, $options{only});
my @clusters = ('cluster', $options{previous} ? 'previous' : ());
my @quotas = (0, $options{quota} > 0 && can_limit() ? $options{quota} : ());

# --- the workloads: commands that load the data, and that run a third of the clients ---

sub psql_file
{
	my ($name) = @_;
	return sub { (pg_program('psql'), qw(-Xq -v ON_ERROR_STOP=1 -v), 'warehouses=' . WAREHOUSES, '-d', $_[0], '-c', 'SELECT setseed(0)',
		'-f', "$FindBin::Bin/workloads/$name.sql") };
}

sub pgbench
{
	my ($uri, @arguments) = @_;
	return (pg_program('pgbench'), qw(-n -M prepared --max-tries=1000 --random-seed=rand -P 1 -T 3600 -c), $share, @arguments, $uri);
}

sub script { my ($name) = @_; return ('-f', "$FindBin::Bin/workloads/$name.pgbench"); }

sub tpcc
{
	my ($uri, $routed, $third) = @_;
	return pgbench($uri, script('tpcc'), map { ('-D', $_) } "routed=$routed", 'warehouses=' . WAREHOUSES, 'first=' . $third * WAREHOUSES / SERVERS);
}

sub sysbench
{
	my ($uri, @arguments) = @_;
	my %part = $uri =~ /(\w+)='?([^ ']+)/g;
	return (qw(stdbuf -oL sysbench oltp_read_write --db-driver=pgsql --tables=4 --table-size=25000 --rand-type=uniform),
		"--pgsql-db=$part{dbname}", (map { "--pgsql-$_=$part{$_}" } qw(host port user)), @arguments);
}

my %workloads = (
	(map { my $name = $_; $name => { load => psql_file($name), run => sub { pgbench($_[0], script($name)) } } } qw(shop search)),
	tpcc => { load => psql_file('tpcc'), run => sub { tpcc($_[0], 0, $_[1]) } },
	routed => { load => psql_file('routed'),
		run => sub { tpcc("$_[0] options='-c search_path=routed -c plan_cache_mode=force_generic_plan'", 1, $_[1]) } },
	pgbench => { load => sub { (pg_program('pgbench'), qw(-iq -s 2 -I dtGp), $_[0]) }, run => sub { pgbench($_[0], '-N') } },
	sysbench => { load => sub { sysbench($_[0], 'prepare') },
		run => sub { sysbench($_[0], "--threads=$share", qw(--time=3600 --report-interval=1 run)) } });
my @names = uniq(map { s/:spread$//r } @cells);
$workloads{$_} or die "unknown workload: $_\n" for @names;

# --- the systems ---

# Autovacuum or a checkpoint of one system would run while another is measured
my @settings = ('shared_buffers=384MB', 'max_wal_size=8GB', 'checkpoint_timeout=1d', 'autovacuum=off', 'max_connections=150');

progress('creating the servers');
my %system = (physical => physical($options{'round-trip'}, @settings));
for my $name (@clusters)
{
	$system{$name} = cluster($options{'round-trip'}, set => \@settings, $name eq 'previous' ? (pgbin => $options{previous}) : ());
	$system{$name}{targets} = [ map { on_tcp($_) } @{ $system{$name}{all} } ];
}
my $primary = $system{physical}{servers}[0];
ask($primary->uri, 'CREATE DATABASE mydb TEMPLATE template0 LOCALE '
		. ask($system{cluster}{all}[0], 'SELECT quote_literal(datcollate) FROM pg_database WHERE datname = current_database()'));
$system{physical}{targets} = [ (on_tcp($primary->uri('mydb'))) x SERVERS ];

for my $name (sort keys %system)
{
	progress("$name: loading the data");
	run_together([ $workloads{$_}{load}->($system{$name}{targets}[0]) ]) for @names;
	$system{$name}{settle}->();
	ask($_, 'VACUUM ANALYZE') for uniq(@{ $system{$name}{targets} });
}

# --- measuring ---

my @clients;
my $owner = $$;
END { kill 'KILL', map { $_->{pid} } @clients if defined $owner && $$ == $owner; }

sub start_client
{
	my (@command) = @_;
	my $pid = open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', @command or die "$command[0]: $!\n";
	return { pid => $pid, out => $out, name => $command[0], text => '', reports => [] };
}

# Both programs report their rate every second.  Notes when these reports arrive, as long as the condition holds.
sub listen_while
{
	my ($condition) = @_;
	while ($condition->())
	{
		for my $out (IO::Select->new(map { $_->{out} } @clients)->can_read(0.01))
		{
			my ($client) = grep { $_->{out} == $out } @clients;
			sysread($out, $client->{text}, 4096, length $client->{text}) or die "$client->{name} has ended: $client->{text}\n";
			push @{ $client->{reports} }, [ time, $1 // $2 ] while $client->{text} =~ s/^.*?(?:([\d.]+) tps, lat|tps: ([\d.]+)).*\n//m;
		}
	}
	return;
}

sub listen_past
{
	my ($moment) = @_;
	return listen_while(sub { grep { !@{ $_->{reports} } || $_->{reports}[-1][0] < $moment } @clients });
}

# Each report stands for the time since the previous one
sub transactions_between
{
	my ($began, $ended) = @_;
	my $done = 0;
	for my $r (map { $_->{reports} } @clients)
	{
		$done += max(0, min($r->[$_][0], $ended) - max($r->[ $_ - 1 ][0], $began)) * $r->[$_][1] for 1 .. $#$r;
	}
	return $done || die "the clients have committed nothing\n";
}

sub wait_or_profile
{
	my (@usage) = @_;
	my $until = time + $options{seconds};
	return listen_while(sub { time < $until }) if !$options{during};
	local @ENV{ map { "SERVER$_" } 1 .. SERVERS } = map { join ',', keys %$_ } @usage;

	# The pipe becomes readable when the command has ended
	open my $out, '-|', 'sh', '-c', "exec 3>&1 >&2; $options{during}" or die "sh: $!\n";
	listen_while(sub { !IO::Select->new($out)->can_read(0) });
	close $out or die "the command of --during has failed\n";
	return;
}

# How far each server has applied
sub positions
{
	my ($name) = @_;
	my $sql = $name eq 'physical' ? "SELECT coalesce(pg_last_wal_replay_lsn(), pg_current_wal_flush_lsn()) - '0/0'" : 'SELECT mtm.applied_index()';
	return map { ask($_, $sql) } @{ $system{$name}{all} };
}

# Returns the transactions per second, and each server's usage per transaction
sub measure
{
	my ($name, $cell, $quota) = @_;
	my ($workload, $spread) = split /:/, $cell;
	my @directories = @{ $system{$name}{directories} };

	@clients = map { start_client($workloads{$workload}{run}->($system{$name}{targets}[ $spread ? $_ : 0 ], $_)) } 0 .. SERVERS - 1;

	# New sessions plan their statements and map the shared buffers, so they warm up without a quota
	listen_past(time + WARM_UP - 0.5);
	limit_cpu($_, $quota) for @directories;
	listen_past(time) if $quota;
	my @first = positions($name);
	my @before = map { server_usage($_) } @directories;
	my $began = time;
	wait_or_profile(@before);
	my @usage = map { usage_since($before[$_], server_usage($directories[$_])) } 0 .. $#directories;
	my $ended = time;
	my @progress = map { $_ - shift @first } positions($name);
	listen_past($ended);
	my $done = transactions_between($began, $ended);

	kill 'TERM', map { $_->{pid} } @clients;
	close $_->{out} for splice @clients;
	limit_cpu($_, 0) for @directories;
	$system{$name}{settle}->();
	if ($name ne 'physical')
	{
		ask($system{$name}{all}[0], 'SELECT leader_id FROM mtm.status()') == 1 or die "the leader has changed, so the results are not comparable\n";

		# The next workload must not inherit the rate to which this one was throttled
		poll_until(sub { ask($system{$name}{all}[0], 'SELECT count(throttled_by) FROM mtm.stat_throttle') == 0 }) or die "the writers are still throttled\n";
	}

	# A server that falls behind has done only part of the work, and a rate that it cannot follow is not sustained
	my @kept_up = map { $_ / max(@progress) } @progress;
	for my $server (0 .. $#usage)
	{
		for my $by_role (values %{ $usage[$server] })
		{
			$_ /= $done * $kept_up[$server] for values %$by_role;
		}
	}
	return { tps => min(@kept_up) * $done / ($ended - $began), usage => \@usage };
}

my %results;	# by cell, system and figure, one value for each round

sub run_round
{
	my ($round, $cell, $quota) = @_;
	my @order = ('physical', @clusters);
	my %run = map { $_ => measure($_, $cell, $quota) } $round % 2 ? @order : reverse @order;
	my $base = $run{physical}{usage}[0];
	for my $name (@order)
	{
		my @usage = @{ $run{$name}{usage} };
		my ($busiest) = $name eq 'physical' ? $base : sort { $b->{cpu}{all} <=> $a->{cpu}{all} } @usage;
		my $sleeps = sum0(map { $_->{sleeps}{sessions} } @usage);
		my %figures = $quota ? (limited_tps => $run{$name}{tps}, limited => $run{$name}{tps} / $run{physical}{tps})
			: (tps => $run{$name}{tps}, capacity => $base->{cpu}{all} / $busiest->{cpu}{all}, sleeps => $sleeps,
				more_sleeps => $sleeps / $base->{sleeps}{sessions},
				map { ("${_}_us" => 1e6 * $busiest->{cpu}{$_}, "${_}_sleeps" => $busiest->{sleeps}{$_}) } keys %{ $busiest->{cpu} });
		push @{ $results{$cell}{$name}{$_} }, $figures{$_} for keys %figures;
		progress("round $round, $cell, $name: ", join ', ', map { sprintf '%s %.2f', $_, $figures{$_} } grep { $figures{$_} } sort keys %figures);
	}
	return;
}

# Spread clients come last, because the followers keep their read leases for some seconds
for my $group ([ grep { !/:spread$/ } @cells ], [ grep { /:spread$/ } @cells ])
{
	for my $round (1 .. $options{rounds})
	{
		for my $cell (@$group)
		{
			run_round($round, $cell, $_) for @quotas;
		}
	}
}

# --- the report ---

my %label = (physical => 'primary', cluster => 'cluster', previous => 'previous build');

sub rows
{
	my ($systems, $columns) = @_;
	my @rows;
	for my $cell (@cells)
	{
		push @rows, map { [ $cell, $label{$_}, $columns->($results{$cell}{$_}, $results{$cell}{physical}) ] } @$systems;
	}
	return @rows;
}

printf "PostgreSQL %s; %d cores; round trip %g ms; %d clients; %d rounds with runs of %d s; %d s in all.\n",
	ask($primary->uri, 'SHOW server_version') =~ s/ .*//sr, qx(nproc) + 0, @options{qw(round-trip clients rounds seconds)}, time - $^T;
print "Control groups cannot be used here, so nothing ran under CPU quotas.\n" if $options{quota} > 0 && @quotas == 1;
print_table([ 'workload', 'system', 'capacity, to the primary', "sessions' sleeps, to the primary",
		@quotas > 1 ? ("with $options{quota} cores each, to the primary", 'the primary with that quota, tps') : () ],
	rows(\@clusters, sub {
		my ($r, $base) = @_;
		return (ranged($r->{capacity}, 2), ranged($r->{more_sleeps}, 2), @quotas > 1 ? (ranged($r->{limited}, 2), middle($base->{limited_tps}, 0)) : ());
	}));
print "\nCPU microseconds and sleeps per transaction on the busiest server, without quotas:\n";
my @roles = qw(all sessions consensus apply senders other);
print_table([ 'workload', 'system', 'tps', @roles ],
	rows([ 'physical', @clusters ], sub {
		my ($r) = @_;
		return (middle($r->{tps}, 0), map { middle($r->{"${_}_us"}, 0) . ' / ' . middle($r->{"${_}_sleeps"}, 2) } @roles);
	}));
