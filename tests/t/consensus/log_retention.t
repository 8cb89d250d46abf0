# The log on disk: bounded by multimaster.log_keep_size while all members follow,
# by multimaster.max_log_size for one that is away.  Who lacks what was forgotten
# says "rebuild needed", never serves, and disturbs nobody.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(
	set => [ 'multimaster.log_keep_size=16MB', 'multimaster.max_log_size=64MB', 'multimaster.large_transaction_wait=10min',
		# the session that blocks the large transaction must not be aborted before node 3 is killed
		'multimaster.max_apply_delay=10min',
		# the rows are to fill the log
		'multimaster.writeset_compression=off',
		# with two nodes of three, a stall is no lost majority
		'multimaster.heartbeat_recv_timeout=10s' ]);
my $segment = 16 * 1024 * 1024;
my $next = 1;

# About 20 MB of log
sub write_rows
{
	my $from = $next;
	$next += 60000;
	$c->query(1, "INSERT INTO big SELECT g, repeat(md5(g::text), 10) FROM generate_series($from, $from + 59999) g");
}

sub log_bytes { my ($node) = @_; return $c->query($node, 'SELECT log_bytes FROM mtm.status()'); }

$c->query(1, 'CREATE TABLE big (id int PRIMARY KEY, v text)');
write_rows() for 1 .. 3;
$c->sync;
for my $node ($c->nodes)
{
	ok(poll_until(sub { log_bytes($node) <= 3 * $segment }), "node $node: log is trimmed")
		or diag(log_bytes($node));
}
cmp_ok($c->query(1, 'SELECT log_first FROM mtm.status()'), '>', 1, 'the oldest entries are gone');

# Away for a moment: the log is kept for it
$c->kill(3, 'KILL');
write_rows();
cmp_ok($c->query(1, 'SELECT log_first FROM mtm.status()'), '<',
	$c->query(1, 'SELECT applied_index FROM mtm.stat_peers WHERE id = 3'), 'what node 3 lacks is kept');
$c->start(3);
ok($c->wait_online, 'node 3 catches up from the log');
$c->is_identical('after catching up');

# Away for too long, and it went in the middle of a large transaction.  Node 1 is
# to be the leader: a change of the leader would end that.
$c->set_leader(1);
my $holder = $c->relaxed_session(1);
$holder->query('BEGIN');
$holder->query("INSERT INTO big VALUES (-1000, 'held')");
my $large = $c->session(3);
$large->send(q{INSERT INTO big SELECT -g, repeat(md5(g::text), 10) FROM generate_series(1, 20000) g});
ok(poll_until(sub { $c->query(1, q{SELECT count(*) FROM pg_stat_activity
	WHERE backend_type = 'multimaster early applier' AND wait_event_type = 'Lock'}) > 0 }), 'a large transaction is on its way');
$c->kill(3, 'KILL');
$holder->query('ROLLBACK');
write_rows() for 1 .. 5;
for my $node (1, 2)
{
	ok(poll_until(sub { log_bytes($node) <= 5 * $segment }), "node $node: log stays bounded")
		or diag(log_bytes($node));
}
$c->start(3);
ok(poll_until(sub { $c->status_of(3) eq 'disabled' }), 'node 3 is disabled');
like(($c->try_anyway(3, 'SELECT status_text FROM mtm.status()'))[0], qr/rebuild needed/, 'and says why');
my (undef, $error) = $c->try_anyway(3, 'INSERT INTO big VALUES (0)');
like($error, qr/^57P03/, 'it takes no writes');
is($c->status_of($_), 'online', "node $_ is not disturbed") for 1, 2;
is($c->query(1, 'INSERT INTO big VALUES (-1) RETURNING id'), -1, 'the others go on');
$c->expect_disabled(3, 'the log was trimmed past its position');

done_testing;
