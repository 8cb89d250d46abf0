#!/usr/bin/perl
# Speed of clusters next to one stock server and physical replication, in one run.
#
#	bench.pl [--systems physical,cluster,spread] [--cells n:8,tpcb:8,insert:1] [--seconds 5] [--turn 0.4]
#			 [--rounds 5] [--scale 10] [--on leader|follower|NODE] [--previous PGBIN]
#			 [--round-trip 1] [--flushes] [--bare] [--raw FILE] [--plot FILE.svg]
#
# The servers of a synchronous system are --round-trip milliseconds apart.  Clients are not delayed.
# Systems, each next to the stock server:
#	physical	streaming replication to two standbys, ANY 1, synchronous_commit = on: as in a
#				cluster, a commit waits until one other server has flushed it
#	cluster		a standard cluster of three nodes, clients on one of them: the leader, unless --on says otherwise
#	spread		three nodes, clients on all of them
#	strict, strict_spread	as cluster and spread, with strict consistency but no read leases
#	relaxed, relaxed_spread	the same with relaxed consistency
#	ungrouped	as cluster, without group commit
#	unfenced	as relaxed_spread, without fences around rows
#	serial, serial_spread	as cluster and spread, without parallel apply
#	previous	as cluster, with the build that is installed in the PostgreSQL of PGBIN; implied by --previous
#	previous_spread	that build, clients on all nodes
#	apart		two nodes that write without asking each other
#	alone		one of two such nodes, while the other is away
# Cells are WORKLOAD:CLIENTS:
#	tpcb	pgbench's TPC-B-like		n		pgbench -N
#	insert	one-row INSERT				read	pgbench -S
#	update	one-row UPDATE of a random account
#	hot		UPDATE of one row by all clients
#	alter	ALTER TABLE of a small table	create	CREATE TABLE and DROP TABLE
#	copy	COPY of 1,000,000 rows by each client; "tps" are rows
# With --bare and --round-trip 0, ../tools/bare_commit takes its turns in the cell insert:1.  What its messages and its
# second flush add to the stock server's time is the least that a cluster can add on this machine.
#
# A machine's speed changes from one second to the next.  So the systems take turns of
# --turn seconds, in changing order, until each was measured for --seconds; that is a round.
# The clients of the others are stopped meanwhile.  Of COPY a turn is one statement.  All have the
# same settings, over TCP on 127.0.0.1; the figure to look at is the ratio.  CPU is
# that of all processes of all servers of a system, switches are theirs from one
# process to another.  No checkpoint comes in between: every page was written since the
# last one, so that none writes whole pages into its WAL, and is in shared_buffers.  Prints a table in Markdown:
# medians of the rounds, and behind a ratio its least and greatest.  Five rounds of copy:1 leave 2 GB of WAL on each server.

use strict;
use warnings;
use feature 'state';

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use BenchCpu qw(cpu_seconds);
use BenchSystems qw(ask cluster median on_tcp physical progress run_pgbench run_together);
use File::Temp ();
use Getopt::Long;
use List::Util qw(max min sum0 uniq);
use MtmCluster;
use MtmFlushes qw(count_flushes server_processes);
use MtmServer qw(pg_program short_tempdir);
use POSIX ();
use Time::HiRes qw(sleep time);

use constant { COPY_ROWS => 1_000_000, COPY_S => 1.5 };	# a COPY counts as that much of --seconds
# Of a turn.  Work that lags behind the commits, as a merge does, has begun when the measuring does
use constant { WARM_S => 0.2, MEASURED_S => 0.4 };
# Reads leave no such work, so their turns can be short, which makes their ratios the more exact
use constant { READ_WARM_S => 0.02, READ_MEASURED_S => 0.05 };

my %options = (seconds => 5, rounds => 5, scale => 10, cells => 'n:8,tpcb:8,insert:1', on => 'leader', systems => 'physical,cluster',
	'round-trip' => 1);
GetOptions(\%options, 'seconds=f', 'rounds=i', 'scale=i', 'cells=s', 'flushes!', 'bare!', 'raw=s', 'on=s', 'systems=s', 'previous=s', 'plot=s',
	'round-trip=f', 'turn=f') or die "usage: see the beginning of $0\n";
die "--bare needs the cell insert:1\n" if $options{bare} && !grep { $_ eq 'insert:1' } split /,/, $options{cells};
die "--bare needs --round-trip 0\n" if $options{bare} && $options{'round-trip'} > 0;

my @settings = ('shared_buffers = 256MB', 'max_wal_size = 8GB', 'checkpoint_timeout = 1d', 'max_connections = 100',
	'autovacuum = on');
my $files = File::Temp->newdir;
chmod 0755, $files;
my %arguments = (tpcb => [ '-b', 'tpcb-like' ], n => [ '-b', 'simple-update' ], read => [ '-b', 'select-only' ]);

sub write_script
{
	my ($name, @lines) = @_;
	open my $f, '>', "$files/$name.sql" or die $!;
	print $f "$_\n" for @lines;
	close $f;
	$arguments{$name} = [ '-f', "$files/$name.sql" ];
	return;
}

write_script('insert', '\set n :n + 1', '\set id :base + :client_id * 1000000000 + :n',
	"INSERT INTO bench_insert (id, v, pad) VALUES (:id, :client_id, 'abcdefghijklmnopqrstuvwxyz0123456789');");
write_script('update', '\set aid random(1, 100000 * :scale)', '\set delta random(-5000, 5000)',
	'UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid;');
write_script('hot', 'UPDATE bench_hot SET v = v + 1 WHERE id = 1;');
write_script('alter', 'ALTER TABLE bench_hot ALTER v SET DEFAULT 0;');
write_script('create', 'CREATE TABLE bench_new (id int PRIMARY KEY, v int);', 'DROP TABLE bench_new;');

# --- the systems -----------------------------------------------------

sub chosen_node
{
	my ($cluster) = @_;
	my $leader = ask($cluster->uri(1), 'SELECT leader_id FROM mtm.status()');
	my ($node) = $options{on} eq 'leader' ? $leader : $options{on} eq 'follower' ? grep { $_ != $leader } $cluster->nodes : $options{on};
	return on_tcp($cluster->uri($node));
}

sub run_psql
{
	my ($uri, @sql) = @_;
	open my $out, '-|', 'psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', '-d', $uri, map { ('-c', $_) } @sql or die "psql: $!";
	my $text = do { local $/; <$out> } // '';
	close $out or die "psql: @sql\n";
	chomp $text;
	return $text;
}

my $stock_server = MtmServer->new(conf => \@settings);
my %system = (stock => { directories => [ $stock_server->{data} ], uris => sub { $stock_server->uri },
	all => [ $stock_server->uri ], settle => sub { } });
my @others = split /,/, $options{systems};
push @others, 'previous' if $options{previous} && !grep { /^previous/ } @others;
my @set = map { s/ //gr } @settings;
for my $name (@others)
{
	progress("$name: is made");
	if ($name eq 'physical')
	{
		$system{$name} = physical($options{'round-trip'}, @settings);
	}
	elsif ($name =~ /^(?:cluster|spread|strict|strict_spread|relaxed|relaxed_spread|serial|serial_spread|ungrouped|unfenced)$/)
	{
		my %without = (ungrouped => 'multimaster.max_commit_delay=0', unfenced => 'multimaster.row_fence_timeout=0',
			map { $_ => 'multimaster.apply_workers=0' } qw(serial serial_spread));
		my $level = $name =~ /^strict/ ? 'strict' : $name =~ /^(?:relaxed|unfenced)/ ? 'relaxed' : 'standard';
		$system{$name} = cluster($options{'round-trip'}, set => [ @set, $without{$name} // () ], level => $level);
		my $three = $system{$name}{cluster};
		$system{$name}{uris} = $name !~ /(?:spread|unfenced)$/ ? sub { chosen_node($three) } : sub { map { on_tcp($three->uri($_)) } $three->nodes };
	}
	elsif ($name =~ /^previous(?:_spread)?$/)
	{
		my $pgbin = $options{previous} // die "--systems previous needs --previous\n";
		$system{$name} = cluster($options{'round-trip'}, set => \@set, pgbin => $pgbin);
		my $cluster = $system{$name}{cluster};
		$system{$name}{uris} = $name eq 'previous' ? sub { chosen_node($cluster) } : sub { map { on_tcp($cluster->uri($_)) } $cluster->nodes };
	}
	elsif ($name eq 'apart' || $name eq 'alone')
	{
		$system{$name} = cluster(0, set => \@set, nodes => 2, mode => 'eventual');
		my $cluster = $system{$name}{cluster};
		$system{$name}{uris} = sub { on_tcp($cluster->uri(1)) };
	}
	else
	{
		die "unknown system $name\n";
	}
}

for my $name (sort keys %system)
{
	my $system = $system{$name};
	progress("$name: pgbench -i -s $options{scale}");
	my ($uri) = $system->{uris}->();
	run_pgbench('-i', '-q', '-s', $options{scale}, $uri);
	run_psql($uri, 'CREATE TABLE bench_insert (id bigint PRIMARY KEY, v int, pad text)',
		'CREATE TABLE bench_hot (id int PRIMARY KEY, v bigint)', 'INSERT INTO bench_hot VALUES (1, 0)', 'CREATE EXTENSION pg_prewarm');
	$system->{settle}->();
	ask($_, "SELECT pg_prewarm(oid) FROM pg_class WHERE relname LIKE 'pgbench%'") for @{ $system->{all} };
	next unless $name eq 'alone';
	$system->{cluster}->stop(2);
	pop @{ $system->{directories} };
	$system->{settle} = sub { };
}

# --- one measurement -----------------------------------------------------

# Changes of process by thread: those that end meanwhile do not count
sub switches
{
	my ($directories) = @_;
	my %switches;
	for my $pid (map { keys %{ server_processes($_) } } @$directories)
	{
		for my $status (glob "/proc/$pid/task/*/status")
		{
			open my $f, '<', $status or next;
			$switches{$status} = sum0(map { /ctxt_switches:\s+(\d+)/ } <$f>);
		}
	}
	return \%switches;
}

my $series = 0;

sub pgbench_arguments
{
	my ($workload, $clients, $seconds, $threads) = @_;
	$series++;
	return (@{ $arguments{$workload} // die "unknown workload $workload\n" }, '-n', '-M', 'prepared', '-c', $clients,
		'-j', min($clients, $threads // 2), '-T', $seconds, '--max-tries=100', '-s', $options{scale}, '-D', 'n=0', '-D',
		'base=' . ($series * 1_000_000_000_000));
}

# Adds to the time and the processor time
sub take_copy_turn
{
	my ($system, $clients, $sums) = @_;
	my $file = "$files/rows";
	if (!-e $file)
	{
		open my $f, '>', $file or die $!;
		printf $f "%d\t%d\t%s\n", $_, $_ * 7, 'abcdefghijklmnopqrstuvwxyz0123456789' for 1 .. COPY_ROWS;
		close $f;
	}
	my @uris = $system->{uris}->();
	my @tables = map { "bench_copy_$_" } 1 .. $clients;
	run_psql($uris[0], map { "CREATE TABLE $_ (id bigint PRIMARY KEY, v int, pad text)" } @tables);
	$system->{settle}->();
	my ($cpu, $start) = (cpu_seconds($system->{directories}), time);
	run_together(map { [ 'psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-d', $uris[ $_ % @uris ], '-c', "\\copy $tables[$_] FROM '$file'" ] }
			0 .. $#tables);
	$sums->{took} += time - $start;
	$system->{settle}->();
	$sums->{cpu} += cpu_seconds($system->{directories}) - $cpu;
	run_psql($uris[0], map { "DROP TABLE $_" } @tables);
	$system->{settle}->();
	return;
}

sub measure_copy
{
	my ($clients, @names) = @_;
	my %sums = map { $_ => {} } @names;
	my $turns = POSIX::ceil($options{seconds} / COPY_S);
	my $rows = $turns * COPY_ROWS * $clients;
	for (1 .. $turns)
	{
		take_copy_turn($system{$_}, $clients, $sums{$_}) for @names;
		push @names, shift @names;
	}
	my %results;
	for my $name (@names)
	{
		my ($took, $cpu) = @{ $sums{$name} }{qw(took cpu)};
		$results{$name} = { tps => $rows / $took, failed => 0, cpu_us => 1e6 * $cpu / $rows, switches => 0,
			map { $_ => 1000 * $took / $turns } qw(p50_ms p95_ms p99_ms) };
	}
	return %results;
}

sub turn_seconds
{
	my ($workload) = @_;
	return (WARM_S, $options{turn}) if $options{turn};
	return $workload eq 'read' ? (READ_WARM_S, READ_MEASURED_S) : (WARM_S, MEASURED_S);
}

# The output of each pgbench, by process id.  Kept open up to END: to close it waits for one that may be stopped
my %running;
my $owner = $$;
END { kill 'KILL', keys %running if %running && $$ == $owner; }

# They run, and are connected; then they are stopped until their turn
sub start_clients
{
	my ($name, $workload, $clients) = @_;
	my $system = $system{$name};
	my @uris = $system->{uris}->();
	my @places = grep { $_->{clients} > 0 }
		map { { uri => $uris[$_], clients => int(($clients + $#uris - $_) / @uris) } } 0 .. $#uris;
	# Each pgbench has one at least.  More than the other systems' two would take the servers' processors
	my $threads = @places > 1 ? 1 : 2;
	my $run = { name => $name, system => $system, places => \@places, log => File::Temp->newdir, turns => [], cpu => 0, switches => 0 };
	@$run{qw(warm_s measured_s)} = turn_seconds($workload);
	for my $place (@places)
	{
		$place->{pid} = open $place->{out}, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', pg_program('pgbench'),
			pgbench_arguments($workload, $place->{clients}, 86400, $threads), '--log',
			'--random-seed=rand',	# by the clock two may get the same, and then write the same rows
			"--log-prefix=$run->{log}/log", $place->{uri} or die "fork: $!";
		$running{ $place->{pid} } = $place->{out};
	}
	for my $place (@places)
	{
		poll_until(sub { ask($place->{uri}, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'") >= $place->{clients} })
			or die "$name: pgbench does not connect\n";
	}
	sleep MEASURED_S;
	signal_clients($run, 'STOP');
	$system->{settle}->();
	return $run;
}

sub signal_clients
{
	my ($run, $signal) = @_;
	kill $signal, map { $_->{pid} } @{ $run->{places} };
	return;
}

sub take_turn
{
	my ($run) = @_;
	my $directories = $run->{system}{directories};
	my ($cpu, $before) = (cpu_seconds($directories), switches($directories));
	my $began = time;
	signal_clients($run, 'CONT');
	sleep $run->{warm_s} + $run->{measured_s};
	my $ended = time;
	signal_clients($run, 'STOP');
	$run->{system}{settle}->();
	my $after = switches($directories);
	$run->{cpu} += cpu_seconds($directories) - $cpu;
	$run->{switches} += sum0(map { $after->{$_} - ($before->{$_} // $after->{$_}) } keys %$after);
	push @{ $run->{turns} }, [ $began, $ended ];
	return;
}

sub end_clients
{
	my ($run) = @_;
	my ($failed, $transactions, @latencies) = (0, 0);
	signal_clients($run, $_) for 'ALRM', 'CONT';	# as when its time is over
	for my $place (@{ $run->{places} })
	{
		my $text = do { local $/; readline $place->{out} } // '';
		delete $running{ $place->{pid} };
		close $place->{out} or die "$run->{name}: pgbench ended with status $?: $text\n";
		$failed += ($text =~ /number of failed transactions: (\d+)/)[0] // 0;
	}
	$run->{system}{settle}->();
	for my $file (glob "$run->{log}/log*")
	{
		my @turns = @{ $run->{turns} };
		open my $f, '<', $file or die $!;
		while (my $line = <$f>)
		{
			my ($latency, $seconds, $us) = (split ' ', $line)[ 2, 4, 5 ];
			my $at = $seconds + $us / 1e6;
			shift @turns while @turns && $at > $turns[0][1];
			next if !@turns || $at < $turns[0][0] || $latency !~ /^\d+$/;
			$transactions++;
			push @latencies, $latency if $at >= $turns[0][0] + $run->{warm_s};
		}
	}
	@latencies = sort { $a <=> $b } @latencies;
	die "$run->{name}: nothing was done\n" unless @latencies;
	return {
		tps => @latencies / sum0(map { $_->[1] - $_->[0] - $run->{warm_s} } @{ $run->{turns} }), failed => $failed,
		cpu_us => 1e6 * $run->{cpu} / $transactions, switches => $run->{switches} / $transactions,
		p50_ms => $latencies[ @latencies / 2 ] / 1000, p95_ms => $latencies[ @latencies * 0.95 ] / 1000,
		p99_ms => $latencies[ @latencies * 0.99 ] / 1000 };
}

my @bare_us;	# for each round: of a commit, by shape

# Adds to the commits and the time of each shape
sub take_bare_turns
{
	my ($sums) = @_;
	state $logs = [ map { short_tempdir() . '/log' } 1, 2 ];
	for my $shape (qw(single worker session))
	{
		my ($text) = run_together([ "$FindBin::Bin/../tools/bare_commit", $shape, 1000 * WARM_S, 1000 * MEASURED_S, @$logs ]);
		my ($commits, $us) = split ' ', $text;
		$sums->{$shape}{commits} += $commits;
		$sums->{$shape}{us} += $us;
	}
	return;
}

# One round of a cell: the results, by system
sub measure
{
	my ($workload, $clients, @names) = @_;
	return measure_copy($clients, @names) if $workload eq 'copy';
	my @runs = map { start_clients($_, $workload, $clients) } @names;
	my %bare;
	for (1 .. POSIX::ceil($options{seconds} / $runs[0]{measured_s}))
	{
		take_turn($_) for @runs;
		take_bare_turns(\%bare) if $options{bare} && "$workload:$clients" eq 'insert:1';
		push @runs, shift @runs;
	}
	push @bare_us, { map { $_ => $bare{$_}{us} / $bare{$_}{commits} } keys %bare } if %bare;
	return map { $_->{name} => end_clients($_) } @runs;
}

# Flushes per transaction of each server, in a run of their own: strace slows
sub measure_flushes
{
	my ($name, $workload, $clients) = @_;
	my $system = $system{$name};
	my $done = 0;
	my @counts = count_flushes($system->{directories}, sub {
		my $text = run_pgbench(pgbench_arguments($workload, $clients, POSIX::ceil($options{seconds} / 2)), ($system->{uris}->())[0]);
		($done) = $text =~ /number of transactions actually processed: (\d+)/;
		$system->{settle}->();
	});
	return join ' / ', map { sprintf '%.2f', $_->{total} / $done } @counts;
}

# --- the run -------------------------------------------------------------

my @cells = map { [ split /:/ ] } split /,/, $options{cells};
my (%results, $raw);
if (defined $options{raw})
{
	open $raw, '>>', $options{raw} or die "$options{raw}: $!";
}
my @order = ('stock', @others);
for my $round (1 .. $options{rounds})
{
	for my $cell (@cells)
	{
		my ($workload, $clients) = @$cell;
		my %measured = measure($workload, $clients, @order);
		for my $name (@order)
		{
			my $result = $measured{$name};
			push @{ $results{"@$cell"}{$name} }, $result;
			progress(sprintf 'round %d, %s, %d clients, %s: %.0f tps, %.0f us', $round, $workload, $clients, $name, $result->{tps}, $result->{cpu_us});
			print $raw join("\t", $round, $workload, $clients, $name, map { sprintf '%.3f', $result->{$_} } sort keys %$result), "\n"
				if $raw;
		}
		@order = reverse @order;
	}
}

# One for each round
sub ratios
{
	my ($cell, $field, $name, $to) = @_;
	my ($of, $base) = @{ $results{"@$cell"} }{ $name, $to };
	return map { $of->[$_]{$field} / ($base->[$_]{$field} || 1) } 0 .. $#$of;
}

sub ratio { my (@arguments) = @_; return median(ratios(@arguments)); }

sub ratio_text
{
	my ($cell, $field, $name, $to) = @_;
	my @ratios = ratios($cell, $field, $name, $to);
	return $name eq $to || $name eq 'stock' ? '' : sprintf '**%.3f** (%.2f-%.2f)', median(@ratios), min(@ratios), max(@ratios);
}

sub median_of { my ($cell, $field, $name) = @_; return median(map { $_->{$field} } @{ $results{"@$cell"}{$name} }); }

my $to_physical = grep { $_ eq 'physical' } @others;
my @bases = ('stock', $to_physical ? 'physical' : (), $system{cluster} ? 'cluster' : (),
	grep { /^(?:serial|previous)/ } @others);
printf "PostgreSQL %s; %d cores; round trip %g ms; pgbench scale %d, -M prepared; clients on: %s; %d rounds of %g s each, medians.\n\n",
	run_psql($stock_server->uri, 'SHOW server_version') =~ s/ .*//sr, qx(nproc) + 0, @options{qw(round-trip scale on rounds seconds)};
print '| workload | clients | system | tps |', (map { " to $_ |" } @bases),
	' p50 / p95 / p99 ms | CPU us | to stock | switches |', $options{flushes} ? ' flushes |' : '', " failed |\n";
print '|---' x (9 + @bases + ($options{flushes} ? 1 : 0)), "|\n";
for my $cell (@cells)
{
	my ($workload, $clients) = @$cell;
	for my $name ('stock', @others)
	{
		my @row = ($workload, $clients, $name, sprintf('%.0f', median_of($cell, 'tps', $name)));
		push @row, map { ratio_text($cell, 'tps', $name, $_) } @bases;
		push @row, join ' / ', map { sprintf '%.2f', median_of($cell, $_, $name) } qw(p50_ms p95_ms p99_ms);
		push @row, sprintf('%.0f', median_of($cell, 'cpu_us', $name)), ratio_text($cell, 'cpu_us', $name, 'stock'),
			sprintf('%.1f', median_of($cell, 'switches', $name));
		push @row, $workload eq 'copy' ? '' : measure_flushes($name, $workload, $clients) if $options{flushes};
		push @row, sum0(map { $_->{failed} } @{ $results{"@$cell"}{$name} });
		print '| ', join(' | ', @row), " |\n";
	}
}

# The ratio to a system of a cluster that adds nothing else to the stock server's insert
sub bare_ratio
{
	my ($shape, $to) = @_;
	my ($stock, $base) = @{ $results{'insert 1'} }{ 'stock', $to };
	return median(map { 1e6 / $base->[$_]{tps} / (1e6 / $stock->[$_]{tps} + $bare_us[$_]{$shape} - $bare_us[$_]{single}) } 0 .. $#bare_us);
}

if (@bare_us)
{
	print "\n| bare commit | us | insert at best, to stock |", $to_physical ? ' to physical |' : '', "\n", '|---' x ($to_physical ? 4 : 3), "|\n";
	for my $shape (qw(single worker session))
	{
		my @row = ($shape, sprintf '%.0f', median(map { $_->{$shape} } @bare_us));
		push @row, map { sprintf '%.2f', bare_ratio($shape, $_) } 'stock', $to_physical ? 'physical' : ();
		print '| ', join(' | ', @row), " |\n";
	}
}

# --- the plot ------------------------------------------------------------

# Bars of the ratio to the stock server, by cell
sub plot
{
	my ($file) = @_;
	my %colour = (physical => '#9aa5b1', cluster => '#2f6fb0', spread => '#7fb2e5', strict => '#a03a52', strict_spread => '#dc94a5',
		relaxed => '#d9730d', relaxed_spread => '#f2b880', serial => '#1f8a8a', serial_spread => '#8fd0d0', ungrouped => '#5b4b9a',
		unfenced => '#b0602f', previous => '#c9a227', previous_spread => '#e3cd7d', apart => '#3b8f5a', alone => '#93cfa7');
	my ($bar, $gap, $left, $top, $height) = (16, 18, 40, 34, 200);
	my $group = @others * $bar + $gap;
	my $width = max($left + @cells * $group + 10, 420);
	my $highest = max(1, map { my $cell = $_; map { ratio($cell, 'tps', $_, 'stock') } @others } @cells);
	my $y = sub { my ($ratio) = @_; return $top + $height * (1 - $ratio / $highest) };
	open my $f, '>', $file or die "$file: $!";
	printf $f qq{<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="11">\n}, $width, $top + $height + 40;
	printf $f qq{<title>Throughput, as a part of one stock server's</title>\n<rect width="100%%" height="100%%" fill="#fff"/>\n};
	for my $i (0 .. $#others)
	{
		printf $f qq{<rect x="%d" y="8" width="10" height="10" fill="%s"/><text x="%d" y="17">%s</text>\n}, $left + 90 * $i, $colour{ $others[$i] },
			$left + 90 * $i + 14, $others[$i];
	}
	for my $line (grep { $_ / 4 <= $highest } 0 .. 8)
	{
		printf $f qq{<path d="M%d %.1fH%d" stroke="#ddd"/><text x="%d" y="%.1f" text-anchor="end">%.2f</text>\n}, $left, $y->($line / 4), $width - 10,
			$left - 4, $y->($line / 4) + 4, $line / 4;
	}
	for my $c (0 .. $#cells)
	{
		my $x = $left + $gap / 2 + $c * $group;
		for my $i (0 .. $#others)
		{
			my $ratio = ratio($cells[$c], 'tps', $others[$i], 'stock');
			printf $f qq{<rect x="%.1f" y="%.1f" width="%d" height="%.1f" fill="%s"><title>%s: %.2f</title></rect>\n}, $x + $i * $bar, $y->($ratio),
				$bar - 2, $y->(0) - $y->($ratio), $colour{ $others[$i] }, $others[$i], $ratio;
		}
		my $middle = $x + @others * $bar / 2;
		printf $f qq{<text x="%.1f" y="%d" text-anchor="middle">%s</text><text x="%.1f" y="%d" text-anchor="middle">%s</text>\n}, $middle,
			$top + $height + 15, $cells[$c][0], $middle, $top + $height + 29, $cells[$c][1];
	}
	print $f "</svg>\n";
	close $f or die "$file: $!";
	return;
}

plot($options{plot}) if defined $options{plot};
