# A hot counter under relaxed consistency, while some nodes run release 1.9.  That release asks for hot rows with
# messages of its own, which this one refuses, and it takes this one's requests for those of any table.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use List::Util qw(sum);
use MtmCluster;
use MtmRelease qw(why_not);
use MtmSmall;
use Test::More;

plan skip_all => why_not() if why_not();

# Nodes 1 and 2 get the present release
my $OLD = 3;
my $c = MtmRelease->of('1.9')->cluster(set => ['multimaster.heartbeat_recv_timeout=5s']);
my $rows = 0;

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL DEFAULT 0)');
$c->query(1, 'INSERT INTO t SELECT generate_series(1, 20)');
for my $node (1, 2)
{
	$c->stop($node);
	MtmRelease->present->start($c, $node);
	$c->wait_online or die "node $node is not online with the present release\n";
}
my %log_before = map { $_ => length $c->log($_) } $c->nodes;

sub add { my ($id, $n) = @_; return sprintf 'UPDATE t SET v = v + %d WHERE id = %d', $n // 1, $id; }
sub value { my ($node, $id) = @_; return $c->query($node, "SELECT v FROM t WHERE id = $id"); }
sub values_of { my ($id) = @_; $c->sync; return [ map { value($_, $id) } $c->nodes ]; }

sub with_timeout
{
	my ($node, $timeout) = @_;
	return $c->session($node, setup => ["SET multimaster.row_fence_timeout = '$timeout'"]);
}

# A session that has lost twice over the row, which is unchanged, and so asks for its lock
sub loser
{
	my ($node, $id, $timeout) = @_;
	my $s = with_timeout($node, $timeout);
	for (1, 2)
	{
		$s->query($_) for 'BEGIN', 'SET LOCAL multimaster.row_fence_timeout = 0', add($id);
		with_timeout($node % 3 + 1, 0)->query(add($id, 0));
		$c->sync;
		$s->state('COMMIT') eq '40001' or die "node $node has not lost over row $id\n";
	}
	return $s;
}

for my $case ([ $OLD, 'a leader of 1.9' ], [ 1, 'a leader of this release' ])
{
	my ($leader, $which) = @$case;
	$c->set_leader($leader);
	$c->sync;

	for my $nodes ([ 2, 1 ], [ 2, $OLD ], [ $OLD, 2 ])
	{
		my $id = ++$rows;
		my ($first, $second) = map { loser($_, $id, '10min') } @$nodes;
		$first->query($_) for 'BEGIN', add($id);
		if ($leader == $OLD || !grep { $_ == $OLD } @$nodes)
		{
			$second->send(add($id, 10));
			$c->wait_until_waits($second, "wait_event_type = 'Extension'");
			ok($second->is_busy(0.2), "$which: node $second->{node} waits for node $first->{node}");
			is($first->state('COMMIT') . $second->received_state, '', 'both commit');
			is_deeply(values_of($id), [ (11) x 3 ], 'one after the other');
			next;
		}
		my $old_is_first = $first->{node} == $OLD;
		my $state = $second->state(add($id, 10));
		$c->sync;
		is_deeply([ $first->state('COMMIT'), $state ], $old_is_first ? [ '40001', '' ] : [ '', '40001' ],
			"$which: node $second->{node} does not wait for node $first->{node}, and node $OLD fails");
		is_deeply(values_of($id), [ ($old_is_first ? 10 : 1) x 3 ], 'the other one counts');
	}

	{
		my $id = ++$rows;
		my $idle = loser(2, $id, '200ms');
		$idle->query($_) for 'BEGIN', add($id);
		is(with_timeout(1, '10min')->state(add($id, 10)), '', "$which: the lock of an idle session expires");
		$c->sync;
		is($idle->state('COMMIT'), '40001', 'then it loses');
	}

	{
		my $id = ++$rows;
		my $load = MtmSmall->new($c, add($id) . ' -- %d');
		poll_until(sub { value(1, $id) >= 1000 }) or die "the counter does not advance\n";
		my @results = $load->stop;
		note("node $_->{node}: $_->{commits} commits, $_->{failures} failures") for @results;
		is_deeply(values_of($id), [ (sum(map { $_->{commits} } @results)) x 3 ],
			"$which: each acknowledged increment counts once");
		cmp_ok($_->{failures}, '<', $_->{commits} / 4, "few increments of node $_->{node} fail")
			for grep { $leader == $OLD || $_->{node} != $OLD } @results;
	}
}

unlike(substr($c->log($_), $log_before{$_}), qr/dropped a (?:malformed )?message|connection to node \d+: /,
	"node $_ has understood every message, and kept its links") for $c->nodes;
$c->is_identical('all nodes');
done_testing;
