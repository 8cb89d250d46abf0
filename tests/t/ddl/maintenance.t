# VACUUM FULL, CLUSTER and REINDEX: given on one node, carried out on one node
# after the other, while the others go on.
#
# gate() stops the work on a node, at the first row, for as long as a session
# there has an advisory lock: an index on it is rebuilt with the table.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

# A node at work that loses contact for a moment is not online before it is done
my $c = MtmCluster->new(override => [ 'share_unlogged_tables=off', 'advisory_locks=node' ],
	set => [ 'autovacuum=off', 'multimaster.heartbeat_recv_timeout=20s' ]);

$c->query(1, q{CREATE FUNCTION gate(id int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
	BEGIN
		IF id = 1 THEN
			WHILE EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND objid = 65) LOOP
				PERFORM pg_sleep(0.02);
			END LOOP;
		END IF;
		RETURN id;
	END $$;
	CREATE TABLE t (id int PRIMARY KEY, v text);
	CREATE TABLE other (id int PRIMARY KEY);
	INSERT INTO t SELECT i, repeat('x', 200) || i FROM generate_series(1, 2000) i});
$c->query(1, 'CREATE INDEX t_gate ON t (gate(id))');
$c->query(1, 'DELETE FROM t WHERE id > 100');
$c->sync;

sub close_gate
{
	my ($node) = @_;
	my $s = $c->relaxed_session($node);
	$s->query('SELECT pg_advisory_lock(65)');
	return $s;
}

sub is_at_work
{
	my ($node) = @_;
	return poll_until(sub {
		$c->query($node, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}) > 0
	});
}

# What psql says besides errors
sub told
{
	my ($node, $sql, %options) = @_;
	my $role = $options{role} ? "SET ROLE $options{role}" : 'SELECT 1';
	open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', 'psql', '-XAtq', '-d', $c->uri($node),
		'-c', $role, '-c', $sql or die $!;
	local $/;
	my $text = <$out> // '';
	close $out;
	return $text;
}

my $states = q{SELECT string_agg(state, ',' ORDER BY queued_at) FROM mtm.builds WHERE what = 'statement'};
my $small = q{SELECT pg_relation_size('t') < 100000};
my $big = q{SELECT pg_relation_size('t') > 400000};

# --- one node after the other; the others go on

$c->everywhere_is($big, 't', 'the table is bloated on all nodes');
my $gate = close_gate(2);
my $gate3 = close_gate(3);
my $s = $c->session(1);
$s->send('VACUUM FULL t');
ok(is_at_work(2), 'node 2 is at work');
is($c->query(1, $small), 't', 'node 1 is done');
is($c->query(3, $big), 't', 'node 3 waits for its turn');
my @waiting = map { $c->session($_) } 1, 3;
$_->send("INSERT INTO t VALUES (10000 + $_->{node}, 'waited')") for @waiting;
$c->wait_until_waits($_, "wait_event_type = 'Lock'") for @waiting;
is($c->query($_, 'SELECT count(*) FROM t'), '100', "node $_ reads the table while its writers wait") for 1, 3;
is(($c->try(2, 'INSERT INTO other VALUES (2)'))[1], '', 'node 2 goes on committing');
is($c->query(2, q{SELECT state FROM mtm.builds WHERE what = 'statement'}), 'running', 'mtm.builds of node 2 shows it');
$gate->query('SELECT pg_advisory_unlock(65)');
is(($_->receive)[1], '', 'a writer commits when node 2 is done') for @waiting;
ok(is_at_work(3), 'node 3 is at work');
$c->sync;
is($c->query(2, 'SELECT count(*) FROM t WHERE id > 10000'), '2', 'node 2 has their rows');
$gate3->query('SELECT pg_advisory_unlock(65)');
is(($s->receive)[1], '', 'VACUUM FULL');
$c->everywhere_is($small, 't', 'all nodes have done it');
$c->everywhere_is($states, 'done', 'mtm.builds says so');

# --- it does not starve on a table that is written to everywhere, nor is anybody disturbed

my @writers = map {
	my $w = $c->session($_);
	$w->send(qq{DO \$\$ BEGIN FOR i IN 1..600 LOOP
		UPDATE t SET v = v || '.' WHERE id = 3 * (random() * 32)::int + $_; COMMIT; END LOOP; END \$\$});
	$w;
} $c->nodes, $c->nodes;
$s->query('VACUUM (FULL, ANALYZE) t, other');
my $busy = grep { $_->is_busy } @writers;
$s->query('CLUSTER t USING t_pkey');
$s->query('REINDEX TABLE t');
is(join(' ', map { ($_->receive)[1] } @writers[ 0 .. 2 ]), '  ', 'no writer is disturbed');
($_->receive)[1] =~ /^$|^40001|^40P01/ or fail('the same rows') for @writers[ 3 .. 5 ];
$c->is_identical('VACUUM FULL, CLUSTER and REINDEX under load');
diag("$busy of 6 writers were still writing after VACUUM FULL");

# --- a transaction of its node that waits for its turn is not waited for in vain

my $holder = $c->session(2);
$holder->query('BEGIN');
$holder->query("INSERT INTO t VALUES (30002, 'open')");
my $on_two = $c->session(2);
$on_two->send('VACUUM FULL t');
ok(poll_until(sub { $c->query(2, q{SELECT count(*) FROM pg_locks WHERE relation = 't'::regclass AND mode = 'AccessExclusiveLock' AND NOT granted}) > 0 }),
	'node 2 waits for a transaction that has written to the table');
$c->query(1, "INSERT INTO t VALUES (30001, 'meanwhile')");
$c->query(2, "SELECT mtm.wait_for(" . $c->query(1, 'SELECT mtm.applied_index()') . ", '$TIMEOUT s')");
is($holder->state('SELECT count(*) FROM t WHERE id = 30001'), '', 'the applier passes by');
is($holder->state('COMMIT'), '', 'the transaction commits');
is(($on_two->receive)[1], '', 'then VACUUM FULL goes on');
$c->everywhere_is('SELECT count(*) FROM t WHERE id IN (30001, 30002)', '2', 'both are there');

# --- SKIP_LOCKED and lock_timeout see the writers of other nodes

$holder->query("BEGIN; INSERT INTO t VALUES (30003, 'open')");
like(told(1, 'VACUUM (FULL, SKIP_LOCKED) t'), qr/WARNING:  skipping vacuum of "t" --- lock not available/, 'a busy table is skipped');
is($c->session(1)->state("SET lock_timeout = '200ms'; REINDEX TABLE t"), '55P03', 'or the wait for it times out');
is($holder->state('COMMIT'), '', 'the writer is not disturbed');

# --- a node that takes no clients keeps nobody waiting

$gate->query('SELECT pg_advisory_lock(65)');
$on_two->send("SELECT mtm.set_service('out'); SET multimaster.maintenance = local; VACUUM FULL t; SELECT mtm.set_service('active')");
ok(is_at_work(2), 'node 2 is at work, out of service');
is($s->state("INSERT INTO t VALUES (30004, 'meanwhile')"), '', 'the table is written on node 1');
$gate->query('SELECT pg_advisory_unlock(65)');
is($on_two->received_state, '', 'node 2 is done');
ok($c->wait_online, 'and catches up');

# --- which index CLUSTER uses is the same everywhere

my $mark = q{SELECT string_agg(indexrelid::regclass::text, ', ' ORDER BY indexrelid::regclass::text) FROM pg_index WHERE indisclustered};
$c->query(3, 'CREATE INDEX t_v ON t (v DESC)');
$c->query(3, 'CLUSTER (VERBOSE) t USING t_v');
$c->everywhere_is($mark, 't_v', 'CLUSTER marks its index on all nodes');
$c->query(3, <<'SQL');
CREATE FUNCTION fragile(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
CREATE TABLE unsorted AS SELECT 1 AS id;
CREATE INDEX unsorted_id ON unsorted (fragile(id));
CREATE OR REPLACE FUNCTION fragile(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 / 0; END';
SQL
like(($c->try(3, 'CLUSTER unsorted USING unsorted_id'))[1], qr/^22012/, 'a CLUSTER that fails');
$c->everywhere_is(q{SELECT indisclustered FROM pg_index WHERE indrelid = 'unsorted'::regclass}, 'f', 'leaves no mark');
$c->query(3, 'DROP TABLE unsorted');
$c->everywhere_is('SELECT v = max(v) OVER () FROM t LIMIT 1', 't', 'the rows are in its order');
$c->query(2, q{CREATE TABLE p (id int, v int) PARTITION BY RANGE (id);
	CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (1000);
	CREATE TABLE p2 PARTITION OF p FOR VALUES FROM (1000) TO (2000);
	CREATE INDEX p_v ON p (v);
	INSERT INTO p SELECT i, -i FROM generate_series(0, 1999) i});
$c->query(2, 'CLUSTER p USING p_v');
$c->everywhere_is($mark, 'p1_v_idx, p2_v_idx, t_v', 'so are the indexes of partitions');
$c->everywhere_is('SELECT string_agg(id::text, $$,$$) FROM (SELECT id FROM p1 LIMIT 1) a', '999', 'partitions are in order');
$c->query(2, 'DELETE FROM p WHERE id % 100 > 0');
$c->sync;
for my $node ($c->nodes)
{
	# With a node away, the harness prepares transactions, and one that is older than the DELETE keeps its rows.
	my $deleted = $c->query($node, 'SELECT now()');
	poll_until(sub { !$c->query($node, "SELECT count(*) FROM pg_prepared_xacts WHERE prepared < '$deleted'") }) or timed_out('a transaction stays prepared');
}
$c->query(2, 'VACUUM FULL p');
$c->everywhere_is('SELECT pg_relation_size($$p1$$) + pg_relation_size($$p2$$)', '16384', 'VACUUM FULL of partitions');
$c->query(1, 'INSERT INTO t VALUES (40000, $$zz$$)');
$c->sync;
$c->query(3, 'CLUSTER');
$c->everywhere_is('SELECT v FROM t LIMIT 1', 'zz', 'CLUSTER of all tables that have a mark');
$c->query(1, 'ALTER TABLE t SET WITHOUT CLUSTER');
like(($c->try(1, 'CLUSTER t'))[1], qr/^42704.*no previously clustered index/s, 'without a mark, an error as on one server');
like(($c->try(1, 'CLUSTER t USING nothing'))[1], qr/^42704: .*index "nothing" for table "t" does not exist/, 'and without the index');
like(($c->try(1, 'VACUUM FULL nothing'))[1], qr/^42P01/, 'and without the table');

# --- REINDEX

my $file = q{SELECT pg_relation_filenode('other_pkey')};
my @before = map { $c->query($_, $file) } $c->nodes;
$c->query(2, 'REINDEX TABLE other');
isnt($c->query($_, $file), $before[ $_ - 1 ], "REINDEX TABLE on node $_") for $c->nodes;
@before = map { $c->query($_, $file) } $c->nodes;
$c->query(2, 'REINDEX (CONCURRENTLY, VERBOSE) INDEX other_pkey');
isnt($c->query($_, $file), $before[ $_ - 1 ], "REINDEX INDEX CONCURRENTLY on node $_") for $c->nodes;
@before = map { $c->query($_, $file) } $c->nodes;
$c->query(3, 'REINDEX SCHEMA public');
isnt($c->query($_, $file), $before[ $_ - 1 ], "REINDEX SCHEMA on node $_") for $c->nodes;
@before = map { $c->query($_, $file) } $c->nodes;
my $catalog = "SELECT pg_relation_filenode('pg_class_oid_index')";
my @catalog = map { $c->query($_, $catalog) } $c->nodes;
$c->query(3, 'REINDEX DATABASE mydb');
is(scalar(grep { $c->query($_, $catalog) == $catalog[ $_ - 1 ] } $c->nodes), postgres_version() >= 16 ? 3 : 0,
	'from PostgreSQL 16 on, REINDEX DATABASE leaves the catalogs alone');
isnt($c->query($_, $file), $before[ $_ - 1 ], "REINDEX DATABASE on node $_") for $c->nodes;

# --- what is of one node stays there

@before = map { $c->query($_, $file) } $c->nodes;
$c->script(1, "SET multimaster.maintenance = local;\nREINDEX TABLE other;");
isnt($c->query(1, $file), $before[0], 'multimaster.maintenance = local: this node');
is($c->query($_, $file), $before[ $_ - 1 ], "not node $_") for 2, 3;
my $builds = q{SELECT count(*) FROM mtm.builds WHERE what = 'statement'};
my $n = $c->query(2, $builds);
$c->query(1, q{CREATE TABLE here (id int PRIMARY KEY); SELECT mtm.make_table_local('here'); CREATE UNLOGGED TABLE volatile (id int)});
$c->query(1, 'VACUUM FULL here, volatile');
$c->script(1, "CREATE TEMP TABLE mine (id int PRIMARY KEY);\nVACUUM FULL mine;\nCLUSTER mine USING mine_pkey;\nREINDEX TABLE mine;");
is($c->query(2, $builds), $n, 'local, unlogged and temporary tables are the affair of their node');
like(told(1, 'BEGIN; REINDEX TABLE other; COMMIT'), qr/NOTICE:  REINDEX in a transaction block affects this node only/, 'in a transaction block a NOTICE says so');
$c->query(1, 'VACUUM t');
$c->query(1, 'ANALYZE t');
is($c->query(2, $builds), $n, 'plain VACUUM and ANALYZE queue no statement');

# --- the whole database

$c->query(2, q{INSERT INTO t SELECT i, repeat('y', 200) FROM generate_series(50001, 52000) i});
$c->query(2, 'DELETE FROM t WHERE id > 50000');
$c->query(2, 'VACUUM FULL');
$c->everywhere_is($small, 't', 'VACUUM FULL of the whole database');

# --- who may not

$c->end_absence;
$c->query(1, 'CREATE ROLE nobody_special; CREATE ROLE owner_of_one; CREATE TABLE owned (id int PRIMARY KEY); ALTER TABLE owned OWNER TO owner_of_one; GRANT ALL ON SCHEMA public TO owner_of_one');
like(told(1, 'VACUUM FULL t', role => 'nobody_special'), qr/WARNING:  (?:skipping|permission denied to vacuum) "t"/, 'VACUUM FULL of what is not his');
like(told(1, 'CLUSTER t USING t_v', role => 'nobody_special'), qr/ERROR:  (?:must be owner of|permission denied for) table t/, 'CLUSTER');
like(told(1, 'REINDEX TABLE t', role => 'nobody_special'), qr/ERROR:  (?:must be owner of|permission denied for) table t/, 'REINDEX');
is(told(1, 'VACUUM FULL owned', role => 'owner_of_one'), '', 'the owner may, on all nodes');
is($c->query($_, q{SELECT state FROM mtm.builds WHERE name LIKE '%owned%'}), 'done', "done on node $_") for $c->nodes;

# --- cancelled

$gate = close_gate(2);
$s->send('VACUUM FULL t');
ok(is_at_work(2), 'node 2 is at work');
$c->query(1, q{SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query = E'VACUUM FULL t\n;'});
like(($s->receive)[1], qr/^57014/, 'the statement is cancelled');
ok(poll_until(sub { $c->query(2, q{SELECT count(*) FROM pg_locks WHERE relation = 't'::regclass AND mode = 'AccessExclusiveLock'}) eq '0' }),
	'so is the work on node 2');
like($c->query(2, q{SELECT error FROM mtm.builds WHERE state = 'failed' ORDER BY queued_at DESC LIMIT 1}), qr/cancel/, 'mtm.builds of node 2 says so');
$gate->query('SELECT pg_advisory_unlock(65)');

# --- terminated

$gate = close_gate(2);
my $victim = $c->session(1);
$victim->send('VACUUM FULL t');
ok(is_at_work(2), 'node 2 is at work');
$c->query(1, "SELECT pg_terminate_backend($victim->{backend})");
is(($c->try(3, "SET statement_timeout = '$TIMEOUT s'; DELETE FROM t WHERE id = -1"))[1], '', 'terminating the session frees the table');
$gate->query('SELECT pg_advisory_unlock(65)');

# --- statement_timeout applies to each node's turn

$c->query(1, q{CREATE FUNCTION slow(id int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
	BEGIN PERFORM pg_sleep(2); RETURN id; END $$;
	CREATE TABLE slow (id int); INSERT INTO slow VALUES (1); CREATE INDEX ON slow (slow(id))});
is($c->session(1, setup => ["SET statement_timeout = '5s'"])->state('REINDEX TABLE slow'), '', 'three turns may take longer than the timeout');
$gate = close_gate(2);
is($c->session(1, setup => ["SET statement_timeout = '1s'"])->state('REINDEX TABLE t'), '57014', 'a node that takes much longer may not');
$gate->query('SELECT pg_advisory_unlock(65)');
$c->query(1, 'DROP TABLE slow');

# --- one at a time

$gate = close_gate(1);
my $quiet = $c->session(1, setup => ['SET track_activities = off']);
$quiet->send('VACUUM FULL t');
ok(is_at_work(1), 'node 1 is at work');

# The builder looks after its start who has ended without saying so
$c->query(1, q{SET LOCAL allow_system_table_mods = on; INSERT INTO mtm.builds (id, what, name, state, pid) VALUES (64, 'statement', 'of a session that died', 'session', 0)});
$c->query(1, q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'multimaster builder'});
ok(poll_until(sub { $c->query(1, 'SELECT state FROM mtm.builds WHERE id = 64') eq 'failed' }), 'a session that died is noted');
is($c->query(1, "SELECT count(*) FROM mtm.builds WHERE state = 'session' AND pid = $quiet->{backend}"), '1',
	'one at work is not, though it does not say what it does');
my $late = $c->session(2);
$late->send('REINDEX TABLE other');
ok($late->is_busy(1), 'another one waits, on another node');
$gate->query('SELECT pg_advisory_unlock(65)');
is(($quiet->receive)[1], '', 'the first is done');
is(($late->receive)[1], '', 'then the second');

# What a session left behind that died is waited for, under every isolation level
$c->query(2, q{SET LOCAL allow_system_table_mods = on; INSERT INTO mtm.builds (id, what, name, state) VALUES (65, 'statement', 'left behind', 'running')});
my $repeatable = $c->session(2, setup => [ q{SET default_transaction_isolation = 'repeatable read'}, 'SET multimaster.maintenance = local' ]);
$repeatable->send('REINDEX TABLE other');
ok($repeatable->is_busy(1), 'what is left behind is waited for');
$c->query(2, q{SET LOCAL allow_system_table_mods = on; UPDATE mtm.builds SET state = 'failed', ended_at = now() WHERE id = 65});
is($repeatable->received_state, '', 'until it has ended, also under REPEATABLE READ');

# --- a node that fails

$c->query(1, 'CREATE FUNCTION fails() RETURNS int LANGUAGE sql IMMUTABLE AS $$SELECT 1$$; CREATE INDEX t_fails ON t ((id / fails()))');
$c->sync;
$c->query(3, q{SET allow_system_table_mods = on; UPDATE pg_proc SET prosrc = 'SELECT 0' WHERE proname = 'fails'});
like(($c->try(1, 'VACUUM FULL t'))[1], qr/^22012: VACUUM FULL failed on node 3: division by zero.*completed on: 1, 2\..*HINT/s, 'a node that fails is named');
$c->query(1, 'DROP INDEX t_fails');
$c->query(1, 'DROP FUNCTION fails');

# --- a node that stops in the middle, and one that is not there

$gate = close_gate(3);
$c->query(1, q{INSERT INTO t SELECT i, repeat('z', 200) FROM generate_series(60001, 62000) i});
$c->query(1, 'DELETE FROM t WHERE id > 60000');
$s->send('VACUUM FULL t');
ok(is_at_work(3), 'node 3 is at work');
$c->kill(3);
is(($s->receive)[1], '', 'the others do not wait for a node that is gone');
is($c->query($_, $small), 't', "node $_ is done") for 1, 2;
like(told(1, 'REINDEX TABLE other'), qr/WARNING:  REINDEX was not executed on node 3, which is not online.*HINT/s, 'a node that is not online is named');
$c->query(2, 'INSERT INTO t VALUES (70000, $$while node 3 is down$$)');
$c->start(3);
ok($c->wait_online, 'node 3 is back');
ok(poll_until(sub { $c->query(3, $small) eq 't' }), 'and goes on with what it had begun');
ok(poll_until(sub { $c->query(3, qq{SELECT count(*) FROM mtm.builds WHERE state IN ('queued', 'running')}) eq '0' }), 'nothing is left to do');

ok(poll_until(sub { !grep { ($c->try($_, 'SELECT mtm.ping()'))[0] ne 't' } $c->nodes }), 'all nodes are online');

# REINDEX CONCURRENTLY waits for older snapshots, so a command that waits for it must hold none
my ($blocker, $waiter) = map { $c->session(2) } 1, 2;
$blocker->query($_) for 'BEGIN', 'LOCK TABLE other IN ROW EXCLUSIVE MODE';
$s->send('REINDEX TABLE CONCURRENTLY other');
ok(poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_locks WHERE locktype = 'virtualxid' AND NOT granted") > 0 }),
	'a concurrent rebuild has begun on node 2');
$waiter->query($_) for 'SET multimaster.maintenance = local', "SET default_transaction_isolation = 'repeatable read'";
$waiter->send('VACUUM FULL pg_am');
$c->wait_until_waits($waiter, "wait_event_type = 'Extension'");
$blocker->query('ROLLBACK');
is($s->received_state, '', 'it ends although VACUUM FULL waits for it');
is($waiter->received_state, '', 'and then VACUUM FULL runs');

# Commands that concern no other node must clean up after themselves too
$waiter->query('CREATE TEMP TABLE scratch (id int PRIMARY KEY)');
for my $sql ('REINDEX TABLE CONCURRENTLY scratch', 'CLUSTER pg_toast.pg_toast_826 USING pg_toast_826_index')
{
	$waiter->query($sql);
	unlike($waiter->{answer}, qr/WARNING/, "$sql leaks no snapshot");
}
$c->is_identical('after all that');

done_testing();
