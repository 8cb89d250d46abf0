# How many round trips a commit and a strong read take, on the leader and on a follower.
#
#	distance.pl [ROUND_TRIP_MS]
#
# All links are made that slow (20 ms), in clusters of three and of five nodes.  The figure
# is the median time of one client's statements, over that of a round trip.  The logs are in
# memory, so a flush adds nothing.  Prints, judges no times.  In the second half of each
# cluster's rows, all nodes have read leases.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;

BEGIN
{
	$| = 1;
	my $why = FaultNet::enter();
	if ($why ne '')
	{
		print "skipped: $why\n";
		exit 0;
	}
}

use FaultCluster;
use Time::HiRes qw(time);

use constant STATEMENTS => 101;

my $round_trip_ms = shift // 20;
die "the round trip is an even number of milliseconds\n" if $round_trip_ms !~ /^[1-9]\d*$/ || $round_trip_ms % 2;

sub round_trips
{
	my ($session, $sql, @readers) = @_;
	my @ms;
	for (1 .. STATEMENTS)
	{
		$_->query('SELECT') for @readers;
		my $began = time;
		$session->query($sql);
		push @ms, 1000 * (time - $began);
	}
	return (sort { $a <=> $b } @ms)[ @ms / 2 ] / $round_trip_ms;
}

print "| nodes | client on | leases | commit | strong read |\n|---|---|---|---|---|\n";
for my $nodes (3, 5)
{
	# The sessions choose their own reads and leases.
	my $c = FaultCluster->new(cluster => 'relaxed', nodes => $nodes, proxy => 1);
	$c->query(1, 'CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid())');
	$c->sync;
	$c->link('delay', 0, 0, $round_trip_ms / 2, 0);
	my $leader = $c->leader;
	for my $lease_ms (0, 5 * $round_trip_ms)
	{
		my @strong = ('SET multimaster.read_consistency = strong', "SET multimaster.read_lease = $lease_ms");
		my @readers = map { $c->session($_, setup => \@strong) } $lease_ms ? $c->nodes : ();

		for my $place ([ 'the leader', $leader ], [ 'a follower', 1 + $leader % $nodes ])
		{
			my $session = $c->session($place->[1]);
			my $commit = round_trips($session, 'INSERT INTO t DEFAULT VALUES', @readers);
			$session->query($_) for @strong;
			printf "| %d | %s | %s | %.1f | %.1f |\n", $nodes, $place->[0], $lease_ms ? 'yes' : 'no', $commit,
				round_trips($session, 'SELECT FROM t LIMIT 1', @readers);
			$session->close;
		}
		$_->close for @readers;
	}
	$c->destroy;
}
