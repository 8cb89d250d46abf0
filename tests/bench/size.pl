#!/usr/bin/perl
# What a commit costs as things grow, next to one stock server: rows, transactions, tables, connections, nodes.
#
#	size.pl [--seconds 3] [--only rows,transactions,tables,connections,nodes]
#
# One client on the leader of three nodes, where nothing else is said.  The stock server does the same
# before and after the cluster, and the mean of both counts.  CPU is that of all processes of all nodes,
# until each has applied everything; memory is what a process has allocated itself.
# Prints tables in Markdown.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use BenchCpu qw(cpu_seconds);
use File::Temp ();
use Getopt::Long;
use List::Util qw(max min);
use MtmCluster;
use MtmFlushes qw(server_processes);
use MtmServer qw(pg_program);
use MtmSession;
use POSIX qw(strftime);
use Time::HiRes qw(time);

use constant CLIENTS => 8;
use constant TABLE_COMMITS => 3000;
# Connections of one pgbench: each takes a descriptor
use constant IDLE_TOGETHER => 500;

my %options = (seconds => 3, only => 'rows,transactions,tables,connections,nodes');
GetOptions(\%options, 'seconds=f', 'only=s') or die "usage: see the beginning of $0\n";
my %only = map { $_ => 1 } split /,/, $options{only};
my $files = File::Temp->newdir;
my @settings = qw(shared_buffers=256MB max_wal_size=4GB checkpoint_timeout=30min max_connections=1100);
my $ROWS_TABLE = 'CREATE TABLE r (id bigserial PRIMARY KEY, v text)';

sub progress { print STDERR strftime('%H:%M:%S ', localtime), @_, "\n"; return; }

# --- the systems ---------------------------------------------------------

sub new_system
{
	my (%system) = @_;
	$system{session} = MtmSession->new($system{uri});
	$system{session}->query($ROWS_TABLE);
	$system{settle}->();
	return \%system;
}

sub new_cluster
{
	my ($nodes) = @_;
	my $c = MtmCluster->new(cluster => 'relaxed', set => \@settings, nodes => max($nodes, 2));
	$c->set_leader(1);
	# no cluster is made with one node, but one may be left of it
	if ($nodes == 1)
	{
		$c->stop(2);
		poll_until(sub { $c->status_of(1) eq 'isolated' }) or die "node 2 is not missed\n";
		my ($code, $text) = $c->command('cluster', 'force-quorum', '-d', $c->uri(1), '--yes');
		die $text if $code != 0;
	}
	return new_system(cluster => $c, uri => $c->uri(1), directories => [ map { $c->data_directory($_) } 1 .. $nodes ],
		settle => sub { $c->sync(1 .. $nodes) });
}

my $server = MtmServer->new(conf => \@settings);
my $stock = new_system(uri => $server->uri, directories => [ $server->{data} ], settle => sub { });
my $three = new_cluster(3);

sub run
{
	my ($system, $sql) = @_;
	my $error = $system->{session}->state($sql, 20 * $TIMEOUT);
	die "$sql: $error\n" if $error ne '';
	return;
}

# Of the processes with this in their title: the largest
sub own_mb
{
	my ($system, $title) = @_;
	my @kb = (0);
	for my $processes (map { server_processes($_) } @{ $system->{directories} })
	{
		for my $pid (grep { $processes->{$_} =~ /$title/ } keys %$processes)
		{
			open my $f, '<', "/proc/$pid/status" or next;
			push @kb, map { /^RssAnon:\s+(\d+)/ } <$f>;
		}
	}
	return sprintf '%.0f', max(@kb) / 1024;
}

# --- kinds of work: each returns how much it has done, and in how many seconds ---

sub write_script
{
	my ($name, $line) = @_;
	open my $f, '>', "$files/$name" or die $!;
	print $f "$line\n";
	close $f or die $!;
	return "$files/$name";
}

sub pgbench
{
	my ($clients, $sql) = @_;
	return sub {
		my ($system) = @_;
		open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', pg_program('pgbench'), '-n', '-c', $clients, '-j', $clients > 1 ? 2 : 1,
			'-T', POSIX::ceil($options{seconds}), '-f', write_script('work', $sql), $system->{uri} or die "pgbench: $!";
		my $text = do { local $/; <$out> };
		close $out or die $text;
		my ($done) = $text =~ /number of transactions actually processed: (\d+)/;
		return ($done, $done / ($text =~ /^tps = ([\d.]+)/m)[0]);
	};
}

# A statement that counts so many times, again and again for these seconds
sub statement
{
	my ($sql, $counts, $seconds) = @_;
	return sub {
		my ($system) = @_;
		my ($done, $start) = (0, time);
		do { run($system, $sql); $done += $counts } while time < $start + $seconds;
		return ($done, time - $start);
	};
}

# --- measuring -----------------------------------------------------------

sub measure
{
	my ($system, $work, $before) = @_;
	run($system, $before) if defined $before;
	$system->{settle}->();
	my $cpu = cpu_seconds($system->{directories});
	my ($done, $seconds) = $work->($system);
	$system->{settle}->();
	return { us => 1e6 * $seconds / $done, cpu_us => 1e6 * (cpu_seconds($system->{directories}) - $cpu) / $done };
}

my @COMPARED = ('us', 'to stock', 'CPU us', 'to stock');

# The columns @COMPARED
sub compare
{
	my ($cluster, $work, $before) = @_;
	my ($first, $own, $last) = map { measure($_, $work, $before) } $stock, $cluster, $stock;
	return map { (sprintf('%.*f', $own->{$_} < 100 ? 1 : 0, $own->{$_}), sprintf('%.1f', 2 * $own->{$_} / ($first->{$_} + $last->{$_}))) }
		qw(us cpu_us);
}

sub print_row { print '| ', join(' | ', @_), " |\n"; return; }

sub print_head
{
	my (@head) = @_;
	progress($head[0]);
	print "\n";
	print_row(@head);
	print '|---' x @head, "|\n";
	return;
}

local $| = 1;

if ($only{rows})
{
	my %piece = ('text that compresses' => q{'{"id": ' || lpad(i::text, 5) || ', "state": "shipped"},'}, 'random digits' => 'md5(i::text)');
	print_head('a row of bytes', 'of', @COMPARED);
	for my $kind (sort keys %piece)
	{
		for my $bytes (100, 10_000, 1_000_000)
		{
			# as a client would send it: not compressed, and without work to make it
			my $before = 'DROP TABLE IF EXISTS value; CREATE TABLE value (v text); ALTER TABLE value ALTER v SET STORAGE EXTERNAL; '
				. "INSERT INTO value SELECT left(string_agg($piece{$kind}, ''), $bytes) FROM generate_series(1, $bytes / 25) i";
			print_row($bytes, $kind, compare($three, pgbench(1, 'INSERT INTO r (v) TABLE value;'), $before));
		}
	}
}

if ($only{transactions})
{
	my $insert = sub { "INSERT INTO r (v) SELECT i FROM generate_series(1, $_[0]) i" };
	my $memory = sub { own_mb($three, 'multimaster consensus'), own_mb($three, 'postgres mydb') };
	print_head('each row of a transaction of', @COMPARED, 'consensus worker, MB', 'session, MB');
	print_row("$_ inserted", compare($three, statement($insert->($_), $_, $options{seconds}), 'TRUNCATE r'), $memory->())
		for 1, 100, 10_000, 1_000_000;
	my %sql = (updated => "UPDATE r SET v = v || '.'", deleted => 'DELETE FROM r');
	print_row("300000 $_", compare($three, statement($sql{$_}, 300_000, 0), 'TRUNCATE r; ' . $insert->(300_000)), $memory->())
		for 'updated', 'deleted';
}

if ($only{tables})
{
	my $made = 0;
	print_head('tables that are written in turn', @COMPARED, 'applier, MB', 'session, MB');
	for my $n (100, 1_000, 10_000)
	{
		my $each = sub {
			my ($from, $to, $sql, $number) = @_;
			return "DO \$\$ BEGIN FOR i IN $from .. $to LOOP EXECUTE format('$sql', $number); COMMIT; END LOOP; END \$\$";
		};
		my $insert = 'INSERT INTO many_%s VALUES (random() * 1e18)';
		for (; $made < $n; $made += 100)
		{
			run($_, join '', map { "CREATE TABLE many_$_ (id bigint PRIMARY KEY);" } $made + 1 .. $made + 100) for $stock, $three;
		}
		# a process looks into the catalog when it first writes to a table
		run($_, $each->(1, $n, $insert, 'i')) for $stock, $three;
		print_row($n, compare($three, statement($each->(1, TABLE_COMMITS, $insert, "i * 7919 % $n + 1"), TABLE_COMMITS, $options{seconds})),
			own_mb($three, 'multimaster applier'), own_mb($three, 'postgres mydb'));
	}
}

# The output of each pgbench that only keeps connections open, by process id
my %idle;
my $owner = $$;
END { kill 'KILL', keys %idle if $$ == $owner; }

sub open_connections
{
	my ($system, $n) = @_;
	my $open = sub { $system->{session}->query("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'idle'") };
	while ((my $have = $open->()) < $n)
	{
		my $more = min($n - $have, IDLE_TOGETHER);
		local $ENV{PGAPPNAME} = 'idle';
		my $pid = open my $out, '-|', pg_program('pgbench'), '-n', '-c', $more, '-t', 1, '-f', write_script('idle', '\sleep 1800 s'),
			$system->{uri} or die "pgbench: $!";
		$idle{$pid} = $out;
		poll_until(sub { $open->() >= $have + $more }) or die "pgbench does not connect\n";
	}
	return;
}

my $small_inserts = pgbench(CLIENTS, 'INSERT INTO r (v) VALUES (1);');

if ($only{connections})
{
	print_head('connections, ' . CLIENTS . ' of them at work', @COMPARED);
	for my $n (10, 100, 1_000)
	{
		open_connections($_, $n - CLIENTS) for $stock, $three;
		print_row($n, compare($three, $small_inserts));
	}
	kill 'KILL', keys %idle;
	%idle = ();
}

$three->{cluster}->destroy;
if ($only{nodes})
{
	print_head('nodes, ' . CLIENTS . ' clients', @COMPARED);
	for my $n (1, 2, 3, 5, 7)
	{
		my $cluster = new_cluster($n);
		print_row($n, compare($cluster, $small_inserts));
		$cluster->{cluster}->destroy;
	}
}
