# With multimaster.lock_waits = always, LOCK TABLE, TRUNCATE and DDL hold their locks on all nodes.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmLocks;
use Test::More;

# With max_apply_delay = 0, a session is aborted at once if it blocks an applier
my $c = MtmCluster->new(set => [ 'multimaster.lock_waits=always', 'multimaster.read_consistency=strong',
	'multimaster.heartbeat_recv_timeout=8s', 'multimaster.max_apply_delay=0', 'deadlock_timeout=100ms' ]);
my ($one, $two, $three, $observer) = map { $c->session($_) } 1, 2, 3, 1;
$one->query('CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (id int PRIMARY KEY); CREATE VIEW v AS TABLE t; CREATE ROLE nobody');
$c->sync;

sub available_modes
{
	my ($session) = @_;
	return join ', ', grep { my $state = $session->state("BEGIN; LOCK t IN $_ MODE NOWAIT"); $session->query('ROLLBACK'); $state ne '55P03' }
		'ACCESS SHARE', 'ROW SHARE', 'ROW EXCLUSIVE', 'SHARE UPDATE EXCLUSIVE', 'SHARE', 'SHARE ROW EXCLUSIVE', 'EXCLUSIVE', 'ACCESS EXCLUSIVE';
}

# This session takes only PostgreSQL's own locks, on the holder's node
my $stock = $c->session(1, setup => ['SET multimaster.lock_waits = contended']);
for my $holds ('INSERT INTO t VALUES (1)', 'LOCK v IN EXCLUSIVE MODE', 'LOCK t IN SHARE MODE; SAVEPOINT s; LOCK t; ROLLBACK TO s')
{
	$one->query("BEGIN; $holds");
	is(available_modes($two), available_modes($stock), "the modes that are compatible with: $holds");
	$one->query('ROLLBACK');
}

$one->query('BEGIN; INSERT INTO t VALUES (1)');
is($two->state('BEGIN; SET LOCAL ROLE nobody; LOCK t'), '42501', 'no lock without the privilege');
is($two->state("ROLLBACK; BEGIN; LOCK u; SAVEPOINT s; SET LOCAL lock_timeout = '200ms'; TRUNCATE t"), '55P03', 'lock_timeout');
is($three->state('BEGIN; LOCK t IN ROW SHARE MODE NOWAIT'), '', 'withdraws the request');
is($three->state('LOCK u IN ROW SHARE MODE NOWAIT'), '55P03', 'but keeps earlier locks');
$_->query('ROLLBACK') for $two, $three;
start_waiting($observer, $two, 'TRUNCATE t');
$c->query(2, "SELECT pg_cancel_backend($two->{backend})");
is($two->received_state, '57014', 'a wait can be canceled');

ok(start_waiting($observer, $two, 'BEGIN; ALTER TABLE t ADD n int DEFAULT 7'), 'DDL waits for a writer');
is($observer->query('SELECT node, locktype, relation, mode, blocking_nodes FROM mtm.locks WHERE NOT granted'),
	'2|table|public.t|access exclusive|{1}', 'mtm.locks shows that');
is($one->state('COMMIT') . $two->received_state, '', 'the writer commits');
ok(start_waiting($observer, $one, 'INSERT INTO t VALUES (2) RETURNING *'), 'the next one waits for the DDL');
is($three->state('CREATE TABLE w ()'), '', 'unrelated DDL does not');
ok(start_waiting($observer, $three, 'GRANT SELECT ON t TO nobody'), 'but DDL on that table does');
$two->query('COMMIT');
is(join('', $one->receive) . $three->received_state, '2|7', 'and both continue with the new definition');

for my $wants ('LOCK', 'TABLE')
{
	my $holds = $wants eq 'LOCK' ? 'TABLE' : 'LOCK';
	$one->query("BEGIN; $holds t");
	$two->query("BEGIN; $holds u");
	$one->send("$wants u");
	is($two->state("$wants t") . $one->received_state, '40P01', "a deadlock in $wants has one victim");
	like($one->{answer} . $two->{answer}, qr/DETAIL:  Process \d+ waits for \w+ on relation .*(node [12]|another node)/, '... which is told what it waited for');
	like($one->{answer} . $two->{answer}, qr/HINT:  The transaction might succeed if retried/, '... and what to do');
	$_->query('ROLLBACK') for $one, $two;
}

# On one server, the deadlock check would move the last statement ahead in the queue
$one->query('BEGIN; TABLE t');
$two->query('BEGIN; INSERT INTO u VALUES (1)');
start_waiting($observer, $three, 'BEGIN; LOCK t; SELECT count(*) FROM t; COMMIT');
poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_locks WHERE relation = 't'::regclass") }) or timed_out('node 2 is not locked');
start_waiting($observer, $one, 'INSERT INTO u VALUES (1) ON CONFLICT DO NOTHING; COMMIT');
is($two->state('INSERT INTO t VALUES (3); COMMIT') . $one->received_state, '', 'a request that is only queued causes no deadlock');
is(join('', $three->receive), 3, 'and sees what has overtaken it');

done_testing();
