# A large COPY or INSERT is applied on the other nodes while it runs.  Whatever comes between, it
# is everywhere or nowhere, and holds nothing for long in vain.  commit/streaming.c and replication/applier/early.c
# have the invariants that are named here.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

# Each node has a gate of its own, and a read lease would move the applied index
my $c = MtmCluster->new(nodes => 3, override => [ 'advisory_locks=node', 'read_lease=0' ],
	set => [ 'multimaster.max_apply_delay=10min', 'multimaster.large_transaction_wait=10min',
	'multimaster.log_keep_size=16MB', 'multimaster.max_log_size=128MB',
	'multimaster.max_online_lag=-1' ]);
# The setup has read in the home, where leases stay on.  They are given up within 10 s, by further log entries.
my $leases_end = time + 13;

my $ROWS = 20_000;
my $MIDDLE = $ROWS / 2;

# The first spins, for S2 ends only what waits.  Its lock 2 shows that it has reached the middle.
$c->query(1, <<"SQL");
CREATE TABLE other (id int PRIMARY KEY, s text);
CREATE FUNCTION works(id int) RETURNS int LANGUAGE plpgsql AS \$\$
BEGIN
	WHILE id = $MIDDLE AND pg_try_advisory_xact_lock_shared(2) AND NOT pg_try_advisory_xact_lock_shared(1) LOOP END LOOP;
	RETURN id;
END \$\$;
CREATE FUNCTION waits(id int) RETURNS int LANGUAGE plpgsql AS \$\$
BEGIN
	IF id = $MIDDLE THEN PERFORM pg_advisory_xact_lock_shared(1); END IF;
	RETURN id;
END \$\$;
SQL

my $EARLY = "FROM pg_stat_activity WHERE pid IN (SELECT pid FROM mtm.apply_workers WHERE task = 'large transaction')";

sub insert { my ($id, $more) = @_; return "INSERT INTO t SELECT $id, repeat('x', 400) FROM generate_series(1, $ROWS) g " . ($more // ''); }
sub writes_early { my ($node) = @_; return $c->query($node, "SELECT count(*) $EARLY AND backend_xid IS NOT NULL"); }
sub count_in_log { my ($node, $text) = @_; return scalar(() = $c->log($node) =~ /$text/g); }
sub in_turn { return count_in_log(2, 'not applied ahead of its commit') + count_in_log(3, 'not applied ahead of its commit'); }

sub ends_elsewhere
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { writes_early(2) + writes_early(3) == 0 }), $name);
}

sub new_table
{
	$c->query(1, 'DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, s text)');
	$c->query(1, $_) for @_;
	$c->sync;
	# S1: the worker looks ten times a second whether the fragments of that have their entry
	$c->query(1, 'SELECT pg_sleep(0.5)');
	return;
}

# On node 1, up to the row in the middle; it goes on when the second session ends
sub send_half
{
	my ($sql, @before) = @_;
	my ($s, $gate) = ($c->session(1), $c->session(1));
	$gate->query('SELECT pg_advisory_lock(1)');
	$s->query($_) for @before;
	$s->send($sql);
	return ($s, $gate);
}

sub stream_half
{
	my ($name, $sql, @before) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my @sessions = send_half($sql // insert('works(g)'), @before);
	ok(poll_until(sub { writes_early(2) == 1 && writes_early(3) == 1 }), "$name: it is applied while it runs");
	return @sessions;
}

sub finishes
{
	my ($s, $gate, $name, $width) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$gate->close;
	is($s->received_state, '', $name);
	return $c->everywhere_is('SELECT count(*), count(DISTINCT id), min(length(s)) FROM t', "$ROWS|$ROWS|" . ($width // 400), 'all nodes have its rows');
}

# The rows of an attempt that was given up would stand before
sub was_written_once
{
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return $c->everywhere_is("SELECT ctid FROM t WHERE id = 1", '(0,1)', 'they were written once');
}

{
	new_table();
	my ($s, $gate) = stream_half('INSERT');
	$c->everywhere_is('SELECT count(*) FROM t', 0, 'nobody sees it yet');
	is($c->session($_)->state("INSERT INTO other VALUES ($_)"), '', "node $_ commits meanwhile") for $c->nodes;
	is($c->session(2)->state("INSERT INTO other SELECT g, repeat('o', 400) FROM generate_series(100, 10000) g"), '',
		'a large one, too');
	finishes($s, $gate, 'it commits');
	was_written_once();
	is(in_turn(), 0, 'no node had to apply it in its turn');
}

{
	new_table();
	my $file = $c->data_directory(1) . '/rows.copy';
	$c->query(1, "COPY (SELECT g, repeat('x', 400) FROM generate_series(1, $ROWS) g) TO '$file'");
	finishes(stream_half('COPY', "COPY t FROM '$file' WHERE works(id) > 0"), 'it commits');
	was_written_once();
}

sleep 1 while time < $leases_end;
for my $case ([ 'BEGIN', 'in a transaction block' ], [ 'SET multimaster.stream_inserts = off', 'when it is switched off' ])
{
	new_table();
	my $before = $c->query(1, 'SELECT mtm.applied_index()');
	my ($s, $gate) = send_half(insert('waits(g)'), $case->[0]);
	ok(poll_until(sub { $c->query(1, "SELECT wait_event FROM pg_stat_activity WHERE pid = $s->{backend}") eq 'advisory' }), 'half of it is done');
	is($c->query(1, 'SELECT mtm.applied_index()'), $before, "nothing is sent $case->[1]");
	$gate->close;
	is($s->received_state, '', 'it ends');
	$s->query('COMMIT');
}

# S1
{
	new_table();
	my ($s, $gate) = stream_half('another one begins');
	my ($second, $second_gate) = ($c->session(2), $c->session(2));
	$second_gate->query('SELECT pg_advisory_lock(1), pg_sleep(0.5)');
	$second->send("INSERT INTO other SELECT $ROWS + waits(g), repeat('o', 400) FROM generate_series(1, $MIDDLE) g");
	ok(poll_until(sub { $c->query(2, "SELECT wait_event FROM pg_stat_activity WHERE pid = $second->{backend}") eq 'advisory' }),
		'on another node');
	$c->sync;
	is(writes_early(1) . writes_early(3), '01', 'it takes no early applier before its COMMIT');
	$second_gate->close;
	is($second->received_state, '', 'it commits');
	finishes($s, $gate, 'and so does the first');
	$c->query(2, "DELETE FROM other WHERE id > $ROWS");
}

# E2
{
	new_table();
	my ($s, $gate) = stream_half('a row of another node comes between',
		insert('works(g)', 'ON CONFLICT (id) DO UPDATE SET s = t.s || left(excluded.s, 399)'));
	$c->query(2, "INSERT INTO t VALUES ($MIDDLE + 100, 'y')");
	$c->sync;
	finishes($s, $gate, 'it changes that row');
	$c->everywhere_is("SELECT left(s, 2) FROM t WHERE id = $MIDDLE + 100", 'yx', 'on all nodes');
	is(in_turn(), 0, 'before its turn');
}

{
	new_table();
	my ($s, $gate) = stream_half('it fails', insert("works(g) + 0 / (g - $ROWS)"));
	my $waiter = $c->session(2);
	$waiter->send("INSERT INTO t VALUES (1, 'two')");
	ok(poll_until(sub { $c->query(2, "SELECT wait_event_type FROM pg_stat_activity WHERE pid = $waiter->{backend}") eq 'Lock' }),
		'who wants one of its keys waits for it');
	$gate->close;
	is($s->received_state, '22012', 'its last row fails');
	is($waiter->received_state, '', 'then the key is free');
	ends_elsewhere('the others roll it back');
	$c->everywhere_is('SELECT id, s FROM t', '1|two', 'nothing of it is left');
}

# E5: an applier comes in one batch to its end, and to rows that take its keys
{
	new_table();
	my ($s, $gate) = stream_half('it is cancelled');
	my $applier = $c->worker_pid(3, 'applier');
	kill 'STOP', $applier;
	$gate->query("SELECT pg_cancel_backend($s->{backend})");
	my $state = $s->received_state;
	my (undef, $error) = $c->try(2, "INSERT INTO t SELECT g, 'two' FROM generate_series(1, 4000) g");
	my $index = $c->query(2, 'SELECT mtm.applied_index()');
	poll_until(sub { ($c->try_anyway(3, 'SELECT commit_index FROM mtm.status()'))[0] >= $index });
	kill 'CONT', $applier;
	is("$state$error", '57014', 'and its keys are taken');
	ends_elsewhere('the others roll it back');
	$c->everywhere_is('SELECT count(*), max(s) FROM t', '4000|two', 'nothing of it is left');
	is(in_turn(), 0, 'nobody tells of a conflict with what was given up');
}

# S2, S4
{
	new_table();
	my ($s, $gate) = send_half(insert('waits(g)'));
	ok(poll_until(sub { count_in_log(1, 'no longer sent while its statement runs: it waits') == 1 }), 'one that waits is not streamed for long');
	ends_elsewhere('the others let its keys go');
	finishes($s, $gate, 'it commits all the same');
	is(in_turn(), 0, 'and is applied before its turn');
}

# S3.  The others' 76 MB would be within the limit if its own 19 MB counted as they are before compression
{
	new_table();
	my ($s, $gate) = stream_half('others write much', insert('works(g)') =~ s/400/1900/r);
	$c->query(2, "SET multimaster.writeset_compression = off; UPDATE other SET s = repeat('$_', 1900)") for 1 .. 4;
	ends_elsewhere('the log is not kept for it beyond half of max_log_size');
	is(count_in_log(1, 'too much of the log is kept'), 1, 'which its node says');
	finishes($s, $gate, 'it commits all the same', 1900);
}

{
	new_table(<<"SQL");
CREATE FUNCTION make_table() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN CREATE TABLE made AS SELECT count(*) FROM t; RETURN NULL; END';
CREATE TRIGGER make_table AFTER INSERT ON t EXECUTE FUNCTION make_table()
SQL
	finishes(stream_half('DDL follows'), 'it is tried, and commits');
	$c->everywhere_is('TABLE made', $ROWS, 'with its DDL');
}

for my $ddl ('ALTER TABLE t ADD more int DEFAULT 7', 'CREATE UNIQUE INDEX CONCURRENTLY t_negative ON t ((-id))')
{
	new_table();
	my ($s, $gate) = stream_half($ddl);
	my $other = $c->session(2);
	$other->send($ddl);
	ok($other->is_busy(1), 'the statement of another node waits for it');
	$gate->close;
	my $state = $s->received_state;
	like($state, qr/^(40001)?$/, 'it commits, or is to be repeated');
	is($other->received_state, '', 'the statement ends');
	$c->everywhere_is('SET enable_seqscan = off; SELECT count(*) FROM t WHERE -id < 0', $state eq '' ? $ROWS : 0, 'all nodes have what its client was told');
}

{
	new_table();
	my ($s, $gate) = stream_half('another leader');
	$c->set_leader($c->query(1, 'SELECT leader_id FROM mtm.status()') % 3 + 1);
	finishes($s, $gate, 'it is sent again');
}

{
	new_table();
	# with strong reads, the statement would be refused while the node is not online
	my ($s, $gate) = stream_half('its worker starts anew', undef, 'SET multimaster.read_consistency = local');
	my $pid = $c->worker_pid(1, 'consensus');
	# likewise if it were still inserting rows
	poll_until(sub { $c->query(1, "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = 2 AND pid = $s->{backend}") })
		or die "the statement does not reach its middle\n";
	$c->query(1, "SELECT pg_terminate_backend($pid)");
	ends_elsewhere('the others roll it back');
	ok($c->wait_online, 'the node is online again');
	finishes($s, $gate, 'it is sent again');
}

{
	new_table();
	my ($s, $gate) = stream_half('its node dies');
	$c->kill(1);
	ends_elsewhere('the others roll it back');
	$c->start(1);
	ok($c->wait_online, 'its node is back');
	$c->everywhere_is('SELECT count(*) FROM t', 0, 'nothing of it is left');
}
$c->is_identical('after all');

done_testing();
