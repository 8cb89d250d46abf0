# One flush per commit and node: what the log needs.  The flushes of every
# process are counted with strace while one client inserts single rows.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmFlushes qw(count_flushes);
use Test::More;
use Time::HiRes qw(time);

use constant INSERTS => 300;

my $c = MtmCluster->new;
my @directories = map { $c->data_directory($_) } $c->nodes;

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v text)');
$c->query($_, 'CHECKPOINT') for $c->nodes;
my $s = $c->session(1);
$s->query("INSERT INTO t VALUES (-$_, 'warm')") for 1 .. 20;
$c->sync;

my $seconds;
my @counts = count_flushes(\@directories, sub {
	my $began = time;
	$s->query("INSERT INTO t VALUES ($_, 'x')") for 1 .. INSERTS;
	$c->sync;
	$seconds = time - $began;
});
is($c->query(3, 'SELECT count(*) FROM t'), INSERTS + 20, 'inserted');

# A commit waits for two of three; the third gets, and syncs, what came in 5 ms together.
# Which one that is may change.
my @log = sort { $a <=> $b } map { $_->{multimaster} / INSERTS } @counts;
cmp_ok($log[2], '>=', 0.95, 'the leader flushes each commit');
cmp_ok($log[0] + $log[1], '>=', 0.95, 'and so does one of the others');
for my $node ($c->nodes)
{
	my $count = $counts[ $node - 1 ];
	my $log = $count->{multimaster} / INSERTS;

	# The WAL writer goes by the clock: 5 times a second, whatever is committed
	my $wal_writer = 0;
	$wal_writer += $count->{calls}{$_} for grep { /walwriter/ } keys %{ $count->{calls} };
	my $others = ($count->{total} - $count->{multimaster} - $wal_writer) / INSERTS;
	cmp_ok($wal_writer, '<=', 6 * $seconds + 10, sprintf 'node %d: %d flushes of the WAL writer in %.1f s', $node, $wal_writer, $seconds);

	# A new segment may add a few
	ok($log > 0 && $log <= 1.1, sprintf 'node %d: %.2f flushes of the log per commit', $node, $log);
	cmp_ok($others, '<', 0.2, sprintf 'node %d: %.2f flushes of everything else per commit', $node, $others);
	note("node $node: $_: $count->{calls}{$_}") for sort keys %{ $count->{calls} };
}

@counts = count_flushes(\@directories, sub { $s->query('SELECT count(*) FROM t') for 1 .. INSERTS; });
my $reads = 0;
$reads += $_->{multimaster} for @counts;
cmp_ok($reads, '<=', 6, "$reads flushes of the logs for " . INSERTS . ' reads');
$s->close;

done_testing();
