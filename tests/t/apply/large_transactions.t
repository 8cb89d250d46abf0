# A transaction that is larger than the log that a node would keep: its first
# fragments stay until every node has applied its end, and go after that.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3,
	set => [ 'multimaster.log_keep_size=16MB', 'multimaster.max_apply_delay=10min', 'multimaster.large_transaction_wait=10min',
		# the rows are to fill the log
		'multimaster.writeset_compression=off' ]);

$c->query(1, 'CREATE TABLE b (id int PRIMARY KEY, s text); ALTER TABLE b ALTER s SET STORAGE EXTERNAL');
$c->sync;

$c->query(1, "INSERT INTO b SELECT g, repeat('x', 400) FROM generate_series(1, 200000) g");
$c->everywhere_is('SELECT count(*), sum(length(s)) FROM b', '200000|80000000', '80 MB with 16 MB of log');

# A node that begins in the middle of it finds the beginning in its log
{
	my $s = $c->session(2);
	$s->send("INSERT INTO b SELECT g, repeat('y', 400) FROM generate_series(200001, 500000) g");
	my $before = $c->query(3, 'SELECT mtm.applied_index()');
	ok(poll_until(sub { $c->query(3, 'SELECT mtm.applied_index()') > $before + 100 }),
		'fragments arrive before the transaction ends');
	$c->stop(3);
	$c->start(3);
	is($s->received_state, '', 'a large transaction while a node restarts');
}
ok($c->wait_online, 'all nodes are online');
$c->everywhere_is('SELECT count(*), sum(length(s)) FROM b', '500000|200000000', 'it arrives everywhere');

# One that is given up holds nothing
my $committed = $c->query(1, 'SELECT mtm.applied_index()');
{
	my $holder = $c->relaxed_session(3);
	$holder->query($_) for 'BEGIN', 'INSERT INTO b VALUES (700000)';
	my $s = $c->session(1);
	$s->query('SET statement_timeout = 0');
	$s->send("INSERT INTO b SELECT g, repeat('z', 400) FROM generate_series(600001, 800000) g");
	ok(poll_until(sub { $c->query(3, "SELECT count(*) FROM pg_stat_activity "
				. "WHERE backend_type = 'multimaster early applier' AND wait_event_type = 'Lock'") eq '1' }),
		'a node cannot apply the rest of it');
	$c->query(1, "SELECT pg_cancel_backend($s->{backend})");
	is($s->received_state, '57014', 'given up in the middle');
	$holder->query('ROLLBACK');
}
# and nobody writes after it: no commit tells how far the nodes were
for my $node ($c->nodes)
{
	ok(poll_until(sub { $c->query($node, 'SELECT log_first FROM mtm.status()') > $committed }),
		"node $node has forgotten fragments that no transaction followed")
		or diag($c->query($node, 'SELECT log_first, log_last, log_bytes FROM mtm.status()'));
}
$c->kill($_) for $c->nodes;
$c->start;
ok($c->wait_online, 'all nodes find their place in the log');
for my $i (1 .. 100)
{
	$c->query($i % 3 + 1, "INSERT INTO b VALUES (-$i, repeat('s', 400000))");
}
$c->sync;
for my $node ($c->nodes)
{
	$c->query($node, 'CHECKPOINT');
	ok(poll_until(sub { $c->query($node, 'SELECT log_bytes FROM mtm.status()') <= 64 * 1024 * 1024 }),
		"node $node has trimmed its log")
		or diag($c->query($node, 'SELECT log_first, log_last, log_bytes FROM mtm.status()'));
}
$c->is_identical('after all');

done_testing();
