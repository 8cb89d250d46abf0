# Whatever one table is going through, the clients of other tables go on, as on a single server.
#
# An index on gate() holds each operation open, first on its origin and then on the other nodes,
# for as long as the node's data directory has a file named "gate".  Meanwhile a client of another
# node writes the same table, which is how an applier would come to wait.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmBystander;
use MtmCluster;
use Test::More;

# No timer may end an operation that the test holds open
my $c = MtmCluster->new(set => [ 'autovacuum=off', 'max_prepared_transactions=2', 'multimaster.heartbeat_recv_timeout=20s',
	'multimaster.large_transaction_wait=10min', 'multimaster.ddl_fence_timeout=10min', 'multimaster.trigger_timeout=0' ]);
my %watcher = map { $_ => $c->session($_, setup => ['SET multimaster.read_consistency = local']) } $c->nodes;

$c->query(1, <<'SQL');
CREATE FUNCTION gate(id int) RETURNS int IMMUTABLE SECURITY DEFINER LANGUAGE plpgsql AS $$
BEGIN
	WHILE id = 1 AND (pg_stat_file('gate', true)).size IS NOT NULL LOOP
		PERFORM pg_sleep(0.05);
	END LOOP;
	RETURN id;
END $$;
CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE ROLE keeper;
SQL

my $SCHEMA = <<'SQL';
DROP SCHEMA IF EXISTS s CASCADE;
CREATE SCHEMA s AUTHORIZATION keeper;
CREATE SEQUENCE s.seq;
CREATE TABLE s.t (id int, v text);
ALTER TABLE s.t ALTER v SET STORAGE PLAIN;
CREATE INDEX gated ON s.t (gate(id));
INSERT INTO s.t VALUES (1, 'first')
SQL
# Well over the megabyte from which a transaction is large, with the gate near its beginning
my $LOAD = "INSERT INTO s.t SELECT g, repeat('x', 6000) FROM generate_series(1, 300) g";
my $GATE = 'INSERT INTO s.t VALUES (1)';

sub set_gate
{
	my ($closed, @nodes) = @_;
	for my $file (map { $c->data_directory($_) . '/gate' } @nodes)
	{
		$closed ? open my $f, '>', $file : unlink $file;
	}
	return;
}

sub wait_at_gate
{
	my ($node, $count, $session) = @_;
	poll_until(sub {
		return 1 if $watcher{$node}->query("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") >= $count;
		die "it has failed: $session->{buffer}" if !$session->is_busy && $session->{buffer} =~ /ERROR/;
		return 0;
	}) or timed_out("node $node does not come to the gate: $session->{pending}");
	return;
}

# Returns when the statement has ended or waits for a lock
sub start_rival
{
	my ($session, $sql) = @_;
	my $waits = "SELECT wait_event_type = 'Lock' FROM pg_stat_activity WHERE pid = $session->{backend}";
	$session->send($sql);
	poll_until(sub { !$session->is_busy(0.02) || $watcher{ $session->{node} }->query($waits) eq 't' });
	return $session;
}

# Options: before (statements), local (it runs only on its origin), aborts (it may abort a rival),
# rival (its statement, or none)
my @OPERATIONS = (
	[ 'REINDEX TABLE s.t' ],
	[ 'REINDEX INDEX s.gated', rival => 'WITH l AS (SELECT FROM s.t FOR UPDATE) INSERT INTO s.o SELECT FROM l', before => 'CREATE TABLE s.o ()' ],
	[ 'SET ROLE keeper; REINDEX SCHEMA s; RESET ROLE' ],
	[ 'BEGIN; REINDEX TABLE s.t; COMMIT', local => 1 ],
	[ 'SET multimaster.maintenance = local; VACUUM FULL s.t; RESET multimaster.maintenance', local => 1 ],
	[ 'VACUUM (FULL, SKIP_LOCKED) s.t', local => 1 ],
	[ 'VACUUM FULL s.t' ],
	[ 'CLUSTER s.t USING gated', aborts => 1 ],
	[ 'VACUUM ANALYZE s.t', local => 1 ],
	[ 'REINDEX TABLE CONCURRENTLY s.t' ],
	[ 'CREATE INDEX CONCURRENTLY ON s.t (gate(id))' ],
	[ 'CREATE INDEX ON s.t (gate(id))', aborts => 1 ],
	[ 'ALTER TABLE s.t ALTER v TYPE varchar(9000)', aborts => 1 ],
	[ 'ALTER TABLE s.t VALIDATE CONSTRAINT c', before => 'ALTER TABLE s.t ADD CONSTRAINT c CHECK (gate(id) > 0) NOT VALID', aborts => 1 ],
	[ "BEGIN; ALTER TABLE s.t ADD n int; ALTER TABLE s.t RENAME v TO w; GRANT ALL ON s.t TO keeper; $GATE; DROP TABLE s.t; COMMIT", rival => '' ],
	[ "BEGIN; ALTER TABLE s.p ATTACH PARTITION s.t DEFAULT; $GATE; COMMIT", before => 'CREATE TABLE s.p (LIKE s.t) PARTITION BY LIST (id)', rival => '' ],
	[ 'REFRESH MATERIALIZED VIEW s.m', before => 'CREATE MATERIALIZED VIEW s.m AS TABLE s.t; CREATE INDEX ON s.m (gate(id))', aborts => 1 ],
	[ $LOAD ],
	[ "BEGIN; TRUNCATE s.t; $LOAD; COMMIT", aborts => 1 ],
	[ "BEGIN; TRUNCATE s.t; $LOAD; PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'", aborts => 1 ],
	[ "BEGIN; LOCK s.t; $LOAD; COMMIT", rival => '' ],
	[ "BEGIN; SELECT nextval('s.seq'), setval('s.seq', 1, false); $LOAD; COMMIT" ],
	[ "BEGIN; SELECT lo_from_bytea(0, 'x'); $LOAD; COMMIT" ],
	[ "$LOAD /* with a trigger */",
		before => 'CREATE TRIGGER a BEFORE INSERT ON s.t FOR EACH ROW EXECUTE FUNCTION nothing(); ALTER TABLE s.t ENABLE ALWAYS TRIGGER a' ]);

for my $level (qw(relaxed strict))
{
	$c->query(1, "SELECT mtm.set_consistency('$level')");
	my $bystander = MtmBystander->new($c);
	my %client = map { $_ => $c->session($_) } $c->nodes;

	for my $operation (@OPERATIONS)
	{
		my ($sql, %option) = @$operation;
		my $name = "$level: " . $sql =~ s/\Q$LOAD/load/r;
		my $rival = $option{rival} // "INSERT INTO s.t VALUES (1000)";
		my @rivals;

		$client{1}->query("BEGIN; SET LOCAL multimaster.commit_wait = 'all'; $SCHEMA; @{[ $option{before} // '' ]}; COMMIT");
		set_gate(1, $c->nodes);
		$client{1}->send($sql);
		for my $node ($option{local} ? 1 : (1, 2))
		{
			wait_at_gate($node, 1, $client{1});
			push @rivals, start_rival($client{ $node + 1 }, $rival) if $rival;
			$bystander->keeps_committing("$name, on node $node");
			set_gate(0, $node);
		}
		set_gate(0, $c->nodes);
		is(join('', ($client{1}->receive)[1], grep { !($option{aborts} && /^40001/) } map { ($_->receive)[1] } @rivals), '', "$name succeeds");
		poll_until(sub { $c->query(1, 'TABLE mtm.analyze_queue') eq '' }) if $sql =~ /ANALYZE/;
		$c->sync;
	}

	# More large transactions than multimaster.large_transaction_workers
	my @loaders = map { $c->session(1) } 1 .. 3;
	$c->query(1, $SCHEMA);
	$c->sync;
	set_gate(1, 2, 3);
	$_->send("BEGIN; $LOAD; COMMIT") for @loaders;
	wait_at_gate($_, 3, $loaders[0]) for 2, 3;
	$bystander->keeps_committing("$level: three loads at once");
	set_gate(0, 2, 3);
	is(join('', map { $_->received_state } @loaders), '', "$level: they succeed");
	$c->everywhere_is('SELECT count(*) FROM s.t', 901, "$level: with all their rows");

	for my $lock ("UPDATE s.t SET v = 'first' WHERE v = 'first'", 'LOCK s.t', 'SELECT pg_advisory_xact_lock(1)')
	{
		$client{1}->query("BEGIN; $lock");
		my @queue = map { start_rival($_, "BEGIN; $lock; ROLLBACK") } @loaders, @client{ 2, 3 };
		$bystander->keeps_committing("$level: a queue behind $lock");
		$client{1}->query('ROLLBACK');
		is(join('', map { $_->received_state } @queue), '', "$level: the queue ends");
	}
	$bystander->finish($level);
}

# Both other nodes lag, so they stay online.  Strong reads wait there, but monitoring must work.
$c->query(1, "CREATE TABLE news (id int); CREATE VIEW pg_stat_news AS TABLE news");
set_gate(1, 2, 3);
$c->query(1, "$GATE; INSERT INTO news VALUES (1)");
my $lagging = $c->session(2, setup => ["SET multimaster.read_timeout = '500ms'"]);
is($lagging->state($_), '', "on a node that lags: $_") for
	'SELECT 1',
	'BEGIN READ ONLY \; SELECT max(age(datfrozenxid)) FROM pg_database \; COMMIT',
	'SELECT pg_is_in_recovery(), version()',
	'SELECT state, count(*), max(extract(epoch FROM now() - xact_start))::int FROM pg_stat_activity GROUP BY 1',
	'WITH w AS (SELECT * FROM pg_locks WHERE NOT granted) SELECT relname, pg_blocking_pids(pid) FROM w JOIN pg_class c ON c.oid = relation',
	'SELECT * FROM mtm.status(), mtm.nodes(), mtm.stat_node';
is($lagging->state($_), '57P03', "but no stale result of $_") for
	'TABLE news', 'TABLE pg_stat_news', 'SELECT FROM pg_stat_activity, news', "SELECT table_to_xml('news', true, true, '') FROM pg_locks";
set_gate(0, 2, 3);
ok($c->wait_online, 'the nodes catch up');

done_testing();
