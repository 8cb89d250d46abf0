# With multimaster.ddl_precedence, a session that has read or locked rows and then waits for DDL to write may
# be waited for itself.  PostgreSQL's deadlock detector does not see that; the session finds out.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int)');
$c->query(1, 'INSERT INTO t SELECT g, 0 FROM generate_series(1, 10) g');
$c->sync;
my ($here, $there) = map { $c->session($_) } 1, 2;
$here->query('SET multimaster.ddl_precedence = on');

# --- the statement waits for the session -------------------------------------------------

my $n = 0;
for my $read ('SELECT count(*) FROM t', 'SELECT count(*) FROM (SELECT FROM t FOR UPDATE) x')
{
	my $session = $c->session(1);
	$n++;
	$session->query($_) for 'BEGIN', $read;
	$here->send("ALTER TABLE t ADD c$n int");
	$c->wait_until_waits($here, "wait_event_type = 'Lock'");
	is($session->state('UPDATE t SET v = v + 1 WHERE id = 1'), '40P01', "who wants to write after $read gives way");
	is($here->received_state, '', 'the statement is carried out');
	is($session->state('ROLLBACK'), '', 'and the session goes on');
	is($session->state('UPDATE t SET v = v + 1 WHERE id = 1'), '', 'with the transaction repeated');
	$c->sync;
}

# --- what was written before the statement waits for the session ---------------------------

$there->query($_) for 'BEGIN', 'SELECT FROM t WHERE id = 2 FOR UPDATE';
$c->query(1, 'UPDATE t SET v = 7 WHERE id = 2');
$here->send('ALTER TABLE t ADD last int');
# The session shows the same wait event while it connects.  Node 2 is closed once it is asked to merge.
poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT mtm.merge_all(%'") })
	or die 'node 2 is not asked to merge';
is($there->state('INSERT INTO t VALUES (11)'), '40P01', 'who holds a row that is to be merged gives way');
is($here->received_state, '', 'so that the statement is carried out');
$there->query('ROLLBACK');
$c->everywhere_is('SELECT v, last IS NULL FROM t WHERE id = 2', '7|t', 'all have both');

# --- not only rows travel by the names of their tables ---------------------------------------

$c->query(1, 'CREATE SEQUENCE s OWNED BY t.v; CREATE SCHEMA first');
for my $write ('TRUNCATE t', "SELECT setval('s', 5000)")
{
	$here->query($_) for 'BEGIN', 'ALTER TABLE t ADD keeps_them_out int';
	like(($c->try(2, "SET statement_timeout = '300ms'; $write"))[1], qr/^57014/, "$write waits while definitions change");
	$here->query('ROLLBACK');

	$there->query($_) for 'BEGIN', $write;
	like(($c->try(1, "SET multimaster.ddl_precedence = on; SET multimaster.ddl_timeout = '300ms'; ALTER TABLE t ADD early int"))[1], qr/has changed rows is still open/,
		'and is waited for');
	$there->query('COMMIT');
}

# A stream of them would keep the nodes from ever having all of each other
$here->query($_) for 'BEGIN', 'ALTER SCHEMA first RENAME TO closes_all';
$there->send('NOTIFY anybody');
$c->wait_until_waits($there, "wait_event_type = 'Extension'");
$here->query('ROLLBACK');
is($there->received_state, '', 'NOTIFY waits in its COMMIT');

# --- IF NOT EXISTS needs all nodes unless it has nothing to do -------------------------------

$c->stop(2);
is(($c->try(1, 'CREATE TABLE IF NOT EXISTS t ()'))[1], '', 'a table that exists needs nobody');
like(($c->try(1, "SET search_path = first, public; $_"))[1], qr/node 2 cannot be reached/, "$_ in another schema does")
	for 'CREATE TABLE IF NOT EXISTS t ()', 'CREATE SEQUENCE IF NOT EXISTS s';
$c->start(2);	# for the final comparison

# The merge gives way in a deadlock, even if the session closes the cycle after the merge's first check
{
	$c->query(1, 'CREATE TABLE crossed (id int PRIMARY KEY, v int)');
	$c->query(1, 'INSERT INTO crossed VALUES (1, 0), (2, 0)');
	$c->sync;
	my $client = $c->session(2);
	$client->query($_) for "SET deadlock_timeout = '10s'", 'BEGIN', 'SELECT FROM crossed WHERE id = 2 FOR UPDATE';
	$c->query(1, 'UPDATE crossed SET v = 1 WHERE id = 1; UPDATE crossed SET v = 1 WHERE id = 2');
	poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_locks WHERE waitstart < now() - interval '0.3 s'") })
		or timed_out('the merge does not wait');
	is($client->state('SELECT FROM crossed WHERE id = 1 FOR UPDATE'), '', 'a session wins a deadlock with the merge');
	$client->query('ROLLBACK');
	$c->everywhere_is('SELECT sum(v) FROM crossed', 2, 'which then retries');
}

done_testing;
