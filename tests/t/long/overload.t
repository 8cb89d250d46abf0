# Ten minutes of writes at three times what the appliers can take.  No node is
# disabled; after kill -9 of the writer the others commit within three times
# max_apply_lag; no acknowledged row is lost.  MTM_TEST_SECONDS changes the length.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(max min);
use MtmCluster;
use MtmOverload;
use Test::More;
use Time::HiRes qw(sleep time);

my $SECONDS = $ENV{MTM_TEST_SECONDS} // 600;
my $CAPACITY = 50;				# rows per second
my $MAX_LAG = 5;
my $CLIENTS = 16;

# Without flow control the backlog would exceed this log in less than three minutes
my $c = MtmCluster->new(set => [ "multimaster.max_apply_lag=${MAX_LAG}s", 'multimaster.max_log_size=64MB',
	'multimaster.log_keep_size=16MB', 'multimaster.writeset_compression=off', 'multimaster.heartbeat_recv_timeout=5s' ]);
create_slow_table($c);
set_apply_cost($c, 1 / $CAPACITY, $c->nodes);
$c->set_leader(1);

# Strong reads would wait for the backlog that they are to measure
my %session = map { $_ => $c->relaxed_session($_) } $c->nodes;
my $stop = start_writers($c, 1, clients => $CLIENTS, rate => 3 * $CAPACITY, bytes => 4096);
my $began = time;
my ($most_work, %states) = (0);
while (time < $began + $SECONDS)
{
	sleep 2;
	$states{ $session{$_}->query('SELECT status FROM mtm.status()') }++ for $c->nodes;
	my ($written, @applied) = map { $session{$_}->query('SELECT count(*) FROM item') } $c->nodes;
	$most_work = max($most_work, ($written - min(@applied)) / $CAPACITY);
}
is(join(' ', keys %states), 'online', 'all nodes were online throughout');
like(throttle_column($c, 1, 'throttled_by'), qr/^[23]$/, 'the writer is throttled');
cmp_ok($most_work, '<', $MAX_LAG, sprintf('the work left, by the rows counted, was at most %.1f s', $most_work));

my $killed = time;
$c->kill(1, 'KILL');
for my $node (2, 3)
{
	ok(poll_until(sub { ($c->try($node, "INSERT INTO item VALUES ($node) ON CONFLICT (id) DO UPDATE SET body = ''"))[1] eq '' }),
		"node $node commits");
	record_speed(time - $killed, '<', 3 * $MAX_LAG, "node $node commits after the overloaded writer is killed, s");
}

my $acknowledged = $stop->(may_fail => 1);
my @times = sort { $a <=> $b } values %$acknowledged;
my @per_second = (0) x $SECONDS;
$per_second[ max($_ - $began, 0) ]++ for @times;
@per_second = sort { $a <=> $b } @per_second[ 10 .. $SECONDS - 1 ];
note(sprintf '%d commits; per second: least %d, median %d, most %d; longest gap %.2f s', scalar @times,
	@per_second[ 0, @per_second / 2, -1 ], max(map { $times[$_] - $times[ $_ - 1 ] } 1 .. $#times));
cmp_ok(scalar @times, '>', $CAPACITY * $SECONDS / 2, 'the writers were not starved');

$c->start(1);
ok($c->wait_online, 'the writer comes back');
$c->sync;
is(missing_rows($c, $_, $acknowledged), 0, "node $_ has every acknowledged row") for $c->nodes;
cmp_ok($c->query(1, 'SELECT count(*) FROM item WHERE id > 3'), '<=', @times + $CLIENTS, 'and no more than were in flight');
$c->is_identical('after the overload');

done_testing;
