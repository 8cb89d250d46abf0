# DETACH PARTITION CONCURRENTLY blocks nobody, waits for the users of the table on all
# nodes, and leaves on each of them what it leaves on a stock server.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer;
use MtmSession;
use Test::More;

my $server = MtmServer->new(conf => ['fsync = off']);
my $stock = MtmSession->new($server->uri);
my $c;

my $CATALOG = q{SELECT string_agg(fact, E'\n' ORDER BY fact) FROM (
	SELECT concat_ws(' ', inhrelid::regclass, inhparent::regclass, inhdetachpending) FROM pg_inherits
	UNION ALL SELECT concat_ws(' ', conrelid::regclass, conname, conislocal, coninhcount, convalidated, pg_get_constraintdef(oid))
		FROM pg_constraint WHERE connamespace = 'public'::regnamespace) s (fact)};

sub on_both { for my $sql (@_) { $stock->query($sql); $c->query(1, $sql); } $c->sync; return; }
sub detach { return "ALTER TABLE $_[0] DETACH PARTITION $_[1] CONCURRENTLY"; }
sub finalize { return "ALTER TABLE $_[0] DETACH PARTITION $_[1] FINALIZE"; }

sub as_stock
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$c->sync;
	$c->everywhere_is($CATALOG, $stock->query($CATALOG), $name);
	return;
}

sub fails_as_stock
{
	my ($sql, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$stock->send($sql);
	is(($c->try(1, $sql))[1] =~ s/\n.*//sr, ($stock->receive)[1] || 'an error', $name);
	return;
}

sub becomes_pending
{
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my @nodes = @_;
	return ok(poll_until(sub { !grep { !$c->query($_, 'SELECT count(*) FROM pg_inherits WHERE inhdetachpending') } @nodes }),
		'the partition is pending');
}

# On the stock server and on the cluster, where the reader is on node 2
sub interrupt_detach
{
	my ($partition) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	for my $pair ([ map { MtmSession->new($server->uri) } 1, 2 ], [ map { $c->session($_) } 1, 2 ])
	{
		my ($ddl, $reader) = @$pair;
		$reader->query('BEGIN; SELECT FROM t WHERE id < 0');
		$ddl->query(q{SET lock_timeout = '1s'});
		is($ddl->state(detach('t', $partition)), '55P03', 'lock_timeout ends the wait');
		$reader->query('COMMIT');
	}
	return;
}

for my $variant ({}, { consistency => 'strict' }, { mode => 'eventual' })
{
	note join ' ', 'cluster', %$variant;
	$c = MtmCluster->new(nodes => 3, %$variant, set => ['multimaster.heartbeat_recv_timeout=5s']);
	$stock->query('DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO PUBLIC; DROP ROLE IF EXISTS app');
	on_both(join ';', 'CREATE TABLE t (id int PRIMARY KEY, v int) PARTITION BY RANGE (id)',
		(map { "CREATE TABLE t$_ PARTITION OF t FOR VALUES FROM (${_}00) TO (${_}99)" } 0 .. 4, 6, 7),
		'CREATE TABLE t5 PARTITION OF t FOR VALUES FROM (500) TO (599) PARTITION BY HASH (id)',
		(map { "CREATE TABLE t5$_ PARTITION OF t5 FOR VALUES WITH (MODULUS 2, REMAINDER $_)" } 0, 1),
		'INSERT INTO t SELECT g * 100, 0 FROM generate_series(0, 5) g', 'CREATE TABLE other (id int PRIMARY KEY)',
		'CREATE ROLE app', 'ALTER TABLE t OWNER TO app');

	# --- who waits for whom ---

	my ($ddl, $local, $reader, $writer, $unrelated) = map { $c->session($_) } 1, 1, 2, 3, 2;
	$local->query('BEGIN; TABLE t');
	$unrelated->query('BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE other');
	$reader->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t WHERE id = 0');
	$writer->query('BEGIN; INSERT INTO t VALUES (101, 0)');
	$ddl->query('SET ROLE app; SET default_transaction_isolation = serializable');
	$ddl->send(detach('t', 't1'));
	becomes_pending($c->nodes);
	is($c->session($_)->state("SET statement_timeout = '5s'; INSERT INTO t VALUES ($_, 0); TABLE t"), '', "node $_ reads and writes meanwhile")
		for $c->nodes;
	is($c->session(2)->state('INSERT INTO t VALUES (102, 0)'), '23514', 'but not the pending partition');
	my $late = $c->session(3);
	is($writer->state('COMMIT'), '', 'an earlier writer of the partition commits');
	$local->query('COMMIT');
	ok($ddl->is_busy(1), 'the statement waits for a reader on another node');
	$late->query('BEGIN; INSERT INTO t VALUES (10, 0)');
	is($reader->query('SELECT count(*) FROM t'), 6, 'which still sees the partition');
	$reader->query('COMMIT');
	is($ddl->received_state, '', 'it waits neither for later users of the table nor for other snapshots');
	$stock->query(detach('t', 't1'));
	as_stock('detached');
	is($late->state('COMMIT') . $unrelated->state('TABLE other; COMMIT'), '', 'and has aborted none of them');
	$c->everywhere_is('SELECT count(*) FROM t1', 2, 'the partition has its rows');

	# --- interrupted ---

	interrupt_detach('t2');
	as_stock('pending');
	is(($c->mtm('cluster', 'verify'))[0], 0, 'the nodes compare as equal');
	fails_as_stock(detach('t', 't3'), 'only one partition can be pending');
	$reader->query('BEGIN; TABLE t');
	$ddl = $c->session(3);
	$ddl->send(finalize('t', 't2'));
	ok($ddl->is_busy(1), 'FINALIZE waits for other nodes too');
	$reader->query('COMMIT');
	is($ddl->received_state, '', 'FINALIZE on another node');
	$stock->query(finalize('t', 't2'));
	as_stock('finalized');

	# This FINALIZE does not wait, so the reader must not go on without the partition
	$reader->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t WHERE id = 0');
	interrupt_detach('t6');
	$stock->query(finalize('t', 't6'));
	$ddl->send('BEGIN; INSERT INTO other VALUES (1); ' . finalize('t', 't6') . '; COMMIT');
	$ddl->is_busy(2);
	my ($plan, $error) = do { $reader->send('EXPLAIN TABLE t'); $reader->receive };
	like($error || $plan, qr/^40001|on t6/, 'a reader that was not waited for keeps the partition, or is aborted');
	$reader->query('ROLLBACK');
	is($ddl->received_state, '', 'FINALIZE in a transaction that has written');
	as_stock('finalized');

	# --- foreign keys, subpartitions, errors ---

	on_both('CREATE TABLE child (id int PRIMARY KEY, t int REFERENCES t); INSERT INTO child VALUES (1, 300)');
	fails_as_stock(detach('t', 't3'), 'a row refers to the partition');
	fails_as_stock(detach('t', 'other'), 'not a partition');
	fails_as_stock(detach('other', 't3'), 'not partitioned');
	fails_as_stock(finalize('t', 't3'), 'not pending');
	fails_as_stock("DO 'BEGIN @{[ detach('t', 't3') ]}; END'", 'in a function');

	on_both('INSERT INTO t VALUES (700, 0)');
	$writer->query('BEGIN; INSERT INTO child VALUES (2, 700)');
	$ddl->send(detach('t', 't7'));
	$ddl->is_busy(1);
	my @states = ($writer->state('COMMIT'), $ddl->received_state);
	like("@states", qr/^( 23503| 40001|40001 )$/, 'either a reference from another node commits, or the detach');
	$stock->query(detach('t', 't7')) if $states[1] eq '';

	on_both('DELETE FROM child', detach('t', 't3'), 'DROP TABLE child', detach('t', 't5'), detach('t5', 't50'));
	as_stock('a referenced, a partitioned and a hash partition');
	is($c->session(1)->state(q{SELECT mtm.apply_detach_pending('t', 't4')}), '55000', 'only the applier takes steps');

	on_both(q{CREATE FUNCTION veto() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''no''; END';
		CREATE EVENT TRIGGER veto ON ddl_command_start WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION veto()});
	fails_as_stock(detach('t', 't4'), 'an event trigger forbids it');
	on_both('DROP EVENT TRIGGER veto');
	as_stock('nothing is pending');

	# --- DDL whose snapshot is older than the mark does what PostgreSQL does with a newer one ---

	my $COLUMNS = q{SELECT string_agg(attrelid::regclass || '.' || attname, ' ' ORDER BY attrelid::regclass::text, attnum)
		FROM pg_attribute WHERE attrelid::regclass::text IN ('m', 'm1', 'm2') AND attnum > 0 AND NOT attisdropped};
	on_both('CREATE TABLE m (id int PRIMARY KEY, a int, b int) PARTITION BY LIST (id); CREATE TABLE whole (id int NOT NULL, a int) PARTITION BY LIST (id)',
		map { "CREATE TABLE m$_ PARTITION OF m FOR VALUES IN ($_)" } 1, 2);
	my @old = map { $c->session(2) } 1, 2;
	$_->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1') for @old;
	for my $pair ([ map { MtmSession->new($server->uri) } 1, 2 ], [ map { $c->session(1) } 1, 2 ])
	{
		my $pid = $pair->[0]->query('SELECT pg_backend_pid()');

		$pair->[1]->query('BEGIN; TABLE m');
		$pair->[0]->send(detach('m', 'm1'));
		poll_until(sub { $pair->[1]->query('SELECT count(*) FROM pg_inherits WHERE inhdetachpending') }) or die;
		$pair->[0]->is_busy(0.5);
		$pair->[1]->query("SELECT pg_cancel_backend($pid); COMMIT");
		$pair->[0]->received_state;
	}
	$stock->query('ALTER TABLE m DROP b');
	is($old[0]->state('ALTER TABLE m DROP b; COMMIT'), '', 'an old transaction drops a column during a detach');
	$c->sync;
	$c->everywhere_is($COLUMNS, $stock->query($COLUMNS), '... from the same partitions everywhere');
	is($old[1]->state('ALTER TABLE whole ATTACH PARTITION m DEFAULT'), '40001', 'it must retry if the statement locks the table later');
	$_->close for @old;
	on_both(finalize('m', 'm1'));

	# --- a node that is away ---

	if (!$variant->{mode})
	{
		$c->stop(3);
		ok(poll_until(sub { ($c->try(1, 'INSERT INTO t VALUES (401, 0)'))[1] eq '' }), 'node 3 is down');
		$stock->query(detach('t', 't4'));
		$c->query(1, detach('t', 't4'));
		$c->start(3);
		$c->wait_online(3);
		as_stock('it has replayed both steps');
	}
	$_->close for $ddl, $local, $reader, $writer, $unrelated, $late;
	$c->destroy;
}

done_testing;
