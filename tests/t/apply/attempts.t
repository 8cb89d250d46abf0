# An attempt that other nodes have begun to carry out, and that comes to nothing: they let its
# locks go whatever else is open on its node, and the next attempt is not kept waiting by it.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3,
	set => [ 'multimaster.max_apply_delay=10min', 'multimaster.large_transaction_wait=10min' ]);

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL, s text)');
$c->query(1, "INSERT INTO t SELECT g, 0, repeat('x', 200) FROM generate_series(1, 20000) g");
$c->sync;

my $WAITS = "FROM pg_stat_activity WHERE backend_type ~ '^multimaster (early|trial) applier' AND wait_event_type = 'Lock'";

sub locks { my ($node) = @_; return $c->query($node, "SELECT count(*) FROM pg_locks WHERE relation = 't'::regclass"); }

# Sent on node 1; node 2 carries it out, node 3 comes as far as a row that is locked there
sub send_held
{
	my ($sql) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($s, $holder) = ($c->session(1), $c->relaxed_session(3));

	# otherwise DDL would wait for the holder before it begins
	$s->query('SET multimaster.ddl_precedence = on') if $sql =~ /^ALTER/;
	$holder->query($_) for 'BEGIN', 'SELECT FROM t WHERE id = 10000 FOR UPDATE';
	$s->send($sql);
	ok(poll_until(sub { $c->query(3, "SELECT count(*) $WAITS") == 1 && locks(2) > 0 }), "$sql: is under way elsewhere");
	return ($s, $holder);
}

# Its number is below those that follow, and may still be used
my $older = $c->session(1);
$older->query('BEGIN');
my $id = $older->query('SELECT mtm.current_transaction_id()');

for my $sql ('ALTER TABLE t ADD more int', 'UPDATE t SET v = v + 1')
{
	my ($s, $holder) = send_held($sql);
	$c->query(1, "SELECT pg_cancel_backend($s->{backend})");
	is($s->received_state, '57014', 'it is cancelled');
	$holder->query('ROLLBACK');
	ok(poll_until(sub { locks(2) + locks(3) == 0 }), 'the others let its locks go, while an older transaction is open');
}
$older->query($_) for 'UPDATE t SET v = 7 WHERE id = 1', 'COMMIT';
is($c->query(2, "SELECT mtm.wait_for(" . $c->query(1, 'SELECT mtm.applied_index()') . "), mtm.transaction_status('$id')"), 't|committed',
	'the older one commits under its id');
$c->everywhere_is('SELECT sum(v) FROM t', 7, 'nothing else has happened');

# Under the same leader
{
	my ($s, $holder) = send_held('ALTER TABLE t ADD again int');
	$c->query(3, "SELECT pg_terminate_backend(pid) $WAITS");
	$holder->query('ROLLBACK');
	is($s->received_state, '', 'a node loses what it had carried out: it is sent again');
	$c->everywhere_is('SELECT count(again) FROM t', 0, 'and is everywhere');
}
$c->is_identical('after all');

done_testing();
