# One large transaction: the memory of every process of every node stays
# bounded, and other transactions keep committing while it runs and while it is
# shipped and applied.  Figures are printed.
#
#	MTM_LARGE_ROWS		rows of some 100 bytes (default 10 million)
use strict;
use warnings;

use FindBin;
use IO::Select;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep time);

my $rows = $ENV{MTM_LARGE_ROWS} // 10_000_000;
my $memory_limit_mb = 256;

my $c = MtmCluster->new(nodes => 3, set => [ 'shared_buffers=64MB', 'max_wal_size=2GB' ]);
$c->query(1, 'CREATE TABLE large (id bigint PRIMARY KEY, s text)');
$c->query(1, 'CREATE TABLE small (id serial PRIMARY KEY, node int)');
$c->sync;
my %postmaster = map { $_ => ($c->pids($_))[0] } $c->nodes;

# Memory of a process that is its own, in MB
sub private_mb
{
	my ($pid) = @_;
	open my $f, '<', "/proc/$pid/smaps_rollup" or return 0;
	my $kb = 0;
	while (<$f>)
	{
		$kb += $1 if /^(?:Private_Clean|Private_Dirty):\s+(\d+) kB/;
	}
	return $kb / 1024;
}

# The largest process of each node, by what it does
my %largest;
sub sample_memory
{
	for my $node ($c->nodes)
	{
		for my $line (split /\n/, qx(ps -o pid=,args= --ppid $postmaster{$node}))
		{
			my ($pid, $what) = $line =~ /^\s*(\d+)\s+(?:postgres: )?(.*)/ or next;
			my $mb = private_mb($pid);
			$what =~ s/\s+$//;
			$what = $1 if $what =~ /(multimaster \w+)/;
			$what = 'client' if $what =~ /INSERT|COMMIT|idle/;
			$largest{$node}{$what} = $mb if $mb > ($largest{$node}{$what} // 0);
		}
	}
	return;
}

# A client on each node that commits small transactions
my @clients;
for my $node ($c->nodes)
{
	pipe(my $in, my $out) or die "pipe: $!";
	pipe(my $stopped, my $stop) or die "pipe: $!";
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		close $stop;
		close $_->{stop} for @clients;
		my $s = $c->session($node);
		my ($commits, $longest, $last, %errors) = (0, 0, time);
		until (IO::Select->new($stopped)->can_read(0.02))
		{
			my $state = $s->state("INSERT INTO small (node) VALUES ($node)", 4 * $TIMEOUT);
			$state eq '' ? $commits++ : $errors{$state}++;
			my $now = time;
			$longest = $now - $last if $now - $last > $longest;
			$last = $now;
		}
		printf {$out} "%d %.2f %s\n", $commits, $longest, join(',', map { "$_=$errors{$_}" } sort keys %errors);
		close $out;
		require POSIX;
		POSIX::_exit(0);
	}
	close $out;
	push @clients, { node => $node, pid => $pid, in => $in, stop => $stop };
}
sleep 2;

my $start = time;
my $s = $c->session(1);
$s->send("INSERT INTO large SELECT g, repeat('x', 90) || g FROM generate_series(1, $rows) g");
sample_memory() while $s->is_busy(1);
is($s->received_state, '', sprintf('%d rows committed after %.0f s', $rows, time - $start));
my $newest = $c->query(1, 'SELECT mtm.applied_index()');
for my $node (2, 3)
{
	# A strong read would wait for the applier, whose memory is to be sampled meanwhile
	poll_until(sub { sample_memory(); ($c->try_anyway($node, 'SELECT mtm.applied_index()'))[0] >= $newest }, 20 * $TIMEOUT);
}
note(sprintf 'on all nodes after %.0f s', time - $start);

for my $client (@clients)
{
	close $client->{stop};
	my ($commits, $longest, $errors) = split ' ', readline($client->{in}) // '0 999';
	waitpid $client->{pid}, 0;
	note("node $client->{node}: $commits small commits, longest pause $longest s");
	is($errors // '', '', "node $client->{node}: no error of a small transaction");
	cmp_ok($commits, '>', 0, "node $client->{node}: small transactions go on");
	record_speed($longest, '<', 30, "longest commit on node $client->{node} beside $rows rows, s");
}
for my $node ($c->nodes)
{
	my $all = $largest{$node};
	note("node $node: " . join(', ', map { sprintf '%s %.0f MB', $_, $all->{$_} }
			grep { $all->{$_} > 4 } sort { $all->{$b} <=> $all->{$a} } keys %$all));
	my ($top) = sort { $b <=> $a } values %$all;
	cmp_ok($top, '<', $memory_limit_mb, sprintf('node %d: no process has more than %.0f MB of its own', $node, $top));
}
$c->everywhere_is('SELECT count(*), sum(length(s)) > 0 FROM large', "$rows|t", 'all rows on all nodes');

done_testing();
