#!/usr/bin/perl
# Whether a large transaction leaves the others alone, and what memory and disk it
# takes.
#
#	large.pl [--rows 1000000] [--width 60] [--update] [--rewrite N] [--random] [--set NAME=VALUE]...
#
# Node 1 inserts --rows rows of --width bytes in one transaction (with --random of
# bytes that can't be compressed; then, with --update, changes all of them in another
# one; with --rewrite, gives a column another type so many times), while a client on
# each node commits small transactions without a pause.
# Prints how long the large one ran and how long its commit took, in which it
# is shipped and applied; of each of these times how many small ones were committed and the
# longest time without one; the largest memory of a process of each kind on each
# node, the largest log, WAL and temporary files; and the load of the machine.
#
# Environment: MTM_TEST_DIR (where the servers' data is, default /tmp).
# Exits with 1 when a transaction fails, or when the nodes differ at the end.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use Getopt::Long;
use List::Util qw(max sum0);
use MtmCluster;
use MtmFlushes qw(server_processes);
use MtmSmall;
use Time::HiRes qw(sleep time);

my %options = (rows => 1_000_000, width => 60, update => 0, rewrite => 0, random => 0, set => []);
GetOptions(\%options, 'rows=i', 'width=i', 'update', 'rewrite=i', 'random', 'set=s@')
	or die "usage: large.pl [--rows N] [--width BYTES] [--update] [--rewrite N] [--random] [--set NAME=VALUE]...\n";

my $cluster = MtmCluster->new(cluster => 'relaxed', set => [ 'shared_buffers=256MB', 'max_wal_size=1GB', @{ $options{set} } ]);
my @nodes = $cluster->nodes;
my %data = map { $_ => $cluster->data_directory($_) } @nodes;

$cluster->query(1, 'CREATE TABLE large (id int PRIMARY KEY, v int NOT NULL, pad text); ALTER TABLE large ALTER pad SET STORAGE EXTERNAL');
# Many rows a node: while the large one runs nobody may remove their old versions, and
# a single row would have tens of thousands, on any server
my $small_rows = 2000;
$cluster->query(1, 'CREATE TABLE small (node int, id int, v bigint NOT NULL, PRIMARY KEY (node, id))');
$cluster->query(1, "INSERT INTO small SELECT $_, g, 0 FROM generate_series(1, $small_rows) g") for @nodes;
$cluster->sync;

my %maximum;
my $failed = 0;

sub note_maximum
{
	my ($name, $value) = @_;
	$maximum{$name} = $value if $value > ($maximum{$name} // 0);
	return;
}

sub size_mb
{
	my (@patterns) = @_;
	return sum0(map { -s $_ // 0 } map { glob } @patterns) / 1024**2;
}

sub sample
{
	for my $node (@nodes)
	{
		my $processes = eval { server_processes($data{$node}) } // next;
		for my $pid (keys %$processes)
		{
			open my $f, '<', "/proc/$pid/status" or next;
			my $text = do { local $/; <$f> } // next;
			my ($anonymous) = $text =~ /^RssAnon:\s+(\d+)/m or next;
			my $role = $processes->{$pid} =~ /(multimaster [a-z ]*[a-z])/ ? $1 : $processes->{$pid} =~ /mydb/ ? 'client' : 'other';
			note_maximum("memory of node $node: $role (MB)", $anonymous / 1024);
		}
		note_maximum("log of node $node (MB)", size_mb("$data{$node}/pg_multimaster/log/*"));
		note_maximum("WAL of node $node (MB)", size_mb("$data{$node}/pg_wal/*"));
		note_maximum("temporary files of node $node (MB)",
			size_mb("$data{$node}/base/pgsql_tmp/*", "$data{$node}/base/pgsql_tmp/*/*"));
	}
	open my $f, '<', '/proc/loadavg' or return;
	note_maximum('load of the machine, 1 minute', (split ' ', <$f>)[0]);
	return;
}

sub sampled
{
	my ($session, $sql) = @_;
	$session->send($sql);
	while ($session->is_busy) { sample(); sleep 0.2 }
	return ($session->receive)[1];
}

# The longest wait of a client that was going on between two times
sub longest
{
	my ($client, $from, $to) = @_;
	return max(0, map { $_->[1] } grep { $_->[0] < $to && $_->[0] + $_->[1] > $from } @{ $client->{gaps} });
}

sub run
{
	my ($name, $sql) = @_;
	%maximum = ();
	my $small = MtmSmall->new($cluster,
		"UPDATE small SET v = v + 1 WHERE node = %d AND id = (SELECT 1 + (random() * ($small_rows - 1))::int)");
	sleep 2;
	my $large = $cluster->session(1);
	my $began = time;
	$large->query('BEGIN');
	my $error = sampled($large, $sql);
	my $executed = time;
	my $commit_error = sampled($large, 'COMMIT');
	my $committed = time;
	$failed = 1 if "$error$commit_error" ne '';
	my $after = 10;
	for (1 .. 10 * $after) { sample(); sleep 0.1 }
	printf "%s of %d rows%s\n", $name, $options{rows}, $error eq '' && $commit_error eq '' ? '' : ": FAILED $error $commit_error";
	printf "  ran for %.1f s, then its commit took %.1f s\n", $executed - $began, $committed - $executed;
	for my $client ($small->stop)
	{
		printf "  node %d: %d small transactions, %d failed; longest time without one: %.2f s before, %.2f s while it ran, %.2f s while it was committed, %.2f s in %d s after\n",
			@$client{qw(node commits failures)}, longest($client, $began - 2, $began), longest($client, $began, $executed),
			longest($client, $executed, $committed), longest($client, $committed, $committed + $after), $after;
	}
	printf "  largest %-48s %9.1f\n", $_, $maximum{$_} for grep { $maximum{$_} >= 8 || /load/ } sort keys %maximum;
	return;
}

my $pad = $options{random}
	? "substr(b, 1 + (random() * $options{width})::int, $options{width})"
	: "repeat('x', $options{width})";
my $from = "generate_series(1, $options{rows}) g"
	. ($options{random} ? ", (SELECT string_agg(md5(random()::text), '') FROM generate_series(1, $options{width} / 16 + 2)) r (b)" : '');

$| = 1;
run('INSERT', "INSERT INTO large SELECT g, 0, $pad FROM $from");
run('UPDATE', 'UPDATE large SET v = v + 1') if $options{update};
run('ALTER TABLE', 'ALTER TABLE large ALTER v TYPE ' . ($_ % 2 ? 'bigint' : 'int')) for 1 .. $options{rewrite};
$cluster->sync;
print map { "$_\n" } grep { /large transaction/ } map { split /\n/, $cluster->log($_) } @nodes;

my %different = map { $cluster->query($_, 'SELECT count(*), sum(v), sum(hashtext(pad)::numeric * id) FROM large') => 1 } @nodes;
print 'rows, and what is in them, on every node: ', join(' and ', keys %different), "\n";
if (keys %different > 1)
{
	print "THE NODES DIFFER\n";
	$failed = 1;
}
exit $failed;
