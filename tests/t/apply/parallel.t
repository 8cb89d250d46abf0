# Parallel apply: what overlaps, what waits, and what happens when a worker fails.
#
# An index function holds up the row (n) of the table "gated" for as long as the file gate<n> exists in
# the node's data directory.  Node 1 writes, and node 2 is observed.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

# The log must have only the test's entries.  A read lease from the setup would be given back by an entry some seconds
# later, which is a further run on a follower and a barrier on the leader.
$ENV{PGOPTIONS} = '-c multimaster.read_lease=0';

my $c = MtmCluster->new(override => ['read_consistency=local'], nodes => 2, set => [ map { "multimaster.$_" }
	qw(debug_parallel_apply=single max_apply_lag=10min heartbeat_recv_timeout=10s trigger_timeout=0) ]);
$c->script(1, <<'SQL');
BEGIN;
CREATE FUNCTION gate(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
	$$BEGIN WHILE (pg_stat_file('gate' || n, true)).size IS NOT NULL LOOP PERFORM pg_sleep(0.02); END LOOP; RETURN n; END$$;
CREATE TABLE gated (n int);
CREATE INDEX ON gated (gate(n));
CREATE TABLE t (id int PRIMARY KEY, v text);
INSERT INTO t VALUES (1, '');
CREATE TABLE wide (n int PRIMARY KEY) PARTITION BY LIST (n);
SELECT format('CREATE TABLE wide%s PARTITION OF wide FOR VALUES IN (%1$s)', g) FROM generate_series(1, 30) g \gexec
CREATE TABLE triggered (n int);
CREATE FUNCTION report() RETURNS trigger LANGUAGE plpgsql AS
	$$BEGIN RAISE LOG 'the trigger sees % rows', (SELECT count(*) FROM public.gated WHERE n = NEW.n); RETURN NULL; END$$;
CREATE TRIGGER report AFTER INSERT ON triggered FOR EACH ROW EXECUTE FUNCTION report();
ALTER TABLE triggered ENABLE REPLICA TRIGGER report;
CREATE FUNCTION counted(int) RETURNS int8 IMMUTABLE LANGUAGE plpgsql AS
	$$BEGIN RETURN (SELECT count(*) FROM public.gated WHERE n = $1); EXCEPTION WHEN query_canceled THEN RETURN -1; END$$;
CREATE TABLE reading (n int);
CREATE INDEX ON reading (counted(n));
COMMIT;
SQL
$c->sync;
my ($writer, $observer, $local) = ($c->session(1), map { $c->relaxed_session(2) } 1, 2);
my $gate = 0;

sub gate_file { return $c->data_directory(2) . "/gate$gate"; }

sub await
{
	my ($sql, $expected) = @_;
	my $got;
	poll_until(sub { ($got = $observer->query($sql)) eq $expected }) or timed_out("$sql: '$got', not '$expected'");
	return;
}

sub runs_are
{
	await("SELECT string_agg(coalesce(waits_for, 'working'), ', ' ORDER BY first_index) FROM mtm.apply_workers WHERE task <> 'idle'", @_);
	return;
}

# Commits a transaction that node 2 cannot finish; the statements come after the gate
sub close_gate
{
	my (@statements) = @_;
	my $applied = sub { $observer->query('SELECT coalesce(sum(transactions), 0) FROM mtm.apply_workers') };

	# An idle worker may still be starting, or belong to another database
	poll_until(sub {
		my $earlier = $applied->();
		$writer->query('INSERT INTO gated VALUES (0)');
		$c->sync;
		runs_are('');
		$applied->() > $earlier;
	}) or timed_out('no worker starts');
	$gate++;
	open my $file, '>', gate_file() or die "gate: $!";
	close $file;
	$writer->query($_) for 'BEGIN', "INSERT INTO gated VALUES ($gate)", @statements, 'COMMIT';
	runs_are('working');
	return;
}

sub open_gate { unlink gate_file() or die "gate: $!"; $c->sync; return; }
sub append { return "UPDATE t SET v = v || '$_[0]' WHERE id = 1"; }
sub value { return $observer->query('SELECT v FROM t WHERE id = 1'); }
sub rollbacks { return $observer->query('SELECT sum(rollbacks) FROM mtm.apply_workers'); }

sub configure
{
	my ($name, $value) = @_;
	$observer->query($_) for "ALTER SYSTEM SET multimaster.$name = '$value'", 'SELECT pg_reload_conf()';
	await("SHOW multimaster.$name", $value);
	return;
}

close_gate(append('a'));
$writer->query($_) for "INSERT INTO t VALUES (2, '')", append('b');
runs_are('working, commit order, dependency');
is($observer->query("SELECT awaited_index FROM mtm.apply_workers WHERE waits_for = 'dependency'"),
	$observer->query('SELECT min(first_index) FROM mtm.apply_workers'), 'an update waits for the previous writer of its row');
is($observer->query('SELECT count(*) FROM t'), 1, 'a finished transaction is not visible before an earlier one');
open_gate();
is(value(), 'ab', 'updates of one row keep their order');
is(rollbacks(), 0, 'nothing was repeated');

$local->query($_) for 'BEGIN', append('x');
close_gate();
$writer->query(append('c'));
runs_are('working, commit order');
is($local->state('COMMIT'), '40001', 'a worker aborts a conflicting transaction before its own turn');
$local->send("INSERT INTO t VALUES (3, '')");
poll_until(sub { $writer->query('SELECT count(*) FROM t') == 3 }) or timed_out('the local transaction is not ordered');
$writer->query($_) for "UPDATE t SET v = 'later' WHERE id = 3", "INSERT INTO t VALUES (4, '')";
runs_are('working, commit order, dependency, commit order');
open_gate();
is(($local->receive)[1], '', 'a local transaction commits between two runs');
is($observer->query('SELECT v FROM t WHERE id = 3'), 'later', 'and the next run finds its row');

close_gate();
my $leaver = $c->relaxed_session(2);
$leaver->send("INSERT INTO t VALUES (5, '')");
poll_until(sub { $writer->query('SELECT count(*) FROM t') == 5 }) or timed_out('the local transaction is not ordered');
$writer->query("UPDATE t SET v = 'later' WHERE id = 5");
runs_are('working, dependency');
$observer->query("SELECT pg_terminate_backend($leaver->{backend}, 30000)");
open_gate();
is($observer->query('SELECT v FROM t WHERE id = 5'), 'later', 'the applier takes over from a session that ends between two runs');

close_gate();
$writer->query('INSERT INTO wide SELECT generate_series(1, 30)');
runs_are('working, commit order');
is($observer->query("SELECT count(*) FROM pg_locks WHERE relation = 'wide30'::regclass AND pid IN (SELECT pid FROM mtm.apply_workers)"),
	1, 'a transaction with more than max_locks_per_transaction relations is applied before its turn');
open_gate();

$local->query('LISTEN news');
close_gate();
$writer->query("NOTIFY news, '$_'") for qw(one one two);
runs_are('working, commit order, commit order, commit order');
open_gate();
my @payloads;
poll_until(sub { push(@payloads, $local->query('SELECT') =~ /with payload "(\w+)"/g) >= 3 });
is("@payloads", 'one one two', 'notifications are no barrier, and all arrive in order');

my $before = rollbacks();
close_gate();
$writer->query("INSERT INTO triggered VALUES ($gate)");
await('SELECT sum(rollbacks) FROM mtm.apply_workers', $before + 1);
open_gate();
is(join(',', $c->log(2) =~ /LOG: +the trigger sees (\d+) rows/g), '1', 'a replica trigger fires once, and sees all earlier transactions');

close_gate();
$writer->query("INSERT INTO reading VALUES ($gate)");
await('SELECT sum(rollbacks) FROM mtm.apply_workers', $before + 2);
open_gate();
is($c->query(2, 'SET enable_seqscan = off; SELECT n FROM reading WHERE counted(n) = 1'), $gate,
	'so does an index function that reads a table, even if it catches the cancel');

$writer->query("INSERT INTO $_ VALUES (0)") for qw(triggered reading);
$c->sync;
is(rollbacks(), $before + 2, 'those tables are not given to workers again');

my %victims = (
	'the first worker is canceled' => 'pg_cancel_backend(pid) FROM mtm.apply_workers WHERE last_index > 0 AND waits_for IS NULL',
	'a later worker is terminated' => "pg_terminate_backend(pid, 30000) FROM mtm.apply_workers WHERE waits_for = 'commit order'",
	'the applier is terminated' => "pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE backend_type = 'multimaster applier'");
for my $case (sort keys %victims)
{
	close_gate();
	$writer->query($_) for "UPDATE t SET v = 'a$gate' WHERE id = 1", append('b');
	runs_are('working, commit order, dependency');
	$observer->query("SELECT $victims{$case}");
	await('SELECT count(waits_for) FROM mtm.apply_workers', 0);
	open_gate();
	is(value() . $observer->query("SELECT count(*) FROM gated WHERE n = $gate"), "a${gate}b1", "all is applied once when $case");
}

# The later transaction takes the key first, as it would if a certification key were missing
configure(debug_parallel_apply => 'no_dependencies');
close_gate("INSERT INTO t VALUES (6, 'first')", 'DELETE FROM t WHERE id = 6');
$writer->query("INSERT INTO t VALUES (6, 'second')");
runs_are('working, commit order');
open_gate();
is($observer->query('SELECT v FROM t WHERE id = 6'), 'second', 'an earlier run aborts a later one that blocks it');
is($observer->query('SELECT count(*) FROM mtm.differences'), 0, 'no failure was taken for a difference between the nodes');

# A comparison's snapshot must include the transactions just before its mark.  Both workers are held up,
# so these form a backlog.  A wrong snapshot would make the comparison commit a second mark to confirm it.
configure(debug_parallel_apply => 'random');
configure(apply_workers => 2);
close_gate();
$writer->query(append('d'));
runs_are('working, commit order');
my $log_end = sub { $writer->query('SELECT applied_index FROM mtm.status()') };
my @comparing = map { $c->session(1) } 1 .. 4;
for my $session (@comparing)
{
	$writer->query(append('e')) for 1 .. 2;
	my $index = $log_end->();
	$session->send("SELECT verdict FROM mtm.verify_tables('{t}')");
	poll_until(sub { $log_end->() > $index }) or timed_out('no mark is committed');
}
my $last_mark = $log_end->();
open_gate();
is(join(' ', map { ($_->receive)[0] } @comparing), 'same same same same', 'a node with a backlog is compared');
is($log_end->(), $last_mark, 'and its first snapshots are right');

# Returns the length of the eighth run of a backlog, relative to the first.  No run can finish meanwhile, so the
# estimated cost of a transaction is the same for both.
my $updates = 0;

sub later_run_length
{
	my ($rows) = @_;
	my $runs = "FROM mtm.apply_workers WHERE task <> 'idle'";
	my $write = sub {
		$writer->query("DO 'BEGIN FOR i IN $updates .. $updates + 127 LOOP INSERT INTO hot VALUES (i % $rows, 1)
			ON CONFLICT (id) DO UPDATE SET n = hot.n + 1; COMMIT; END LOOP; END'");
		$updates += 128;
	};

	# Runs that are short anyway show nothing, so first let the applier see cheap transactions
	for (1 .. 10)
	{
		$write->();
		configure(debug_parallel_apply => 'single');
		configure(apply_workers => 2);
		close_gate();
		$write->() for 1, 2;
		runs_are('working, commit order');
		configure(debug_parallel_apply => 'off');
		for my $workers (3, 10)
		{
			await('SELECT commit_index >= ' . $log_end->() . ' FROM mtm.status()', 't');
			configure(apply_workers => $workers);
			await("SELECT count(*) $runs", $workers);
			my $needed = $observer->query("SELECT max(last_index) + 8 * max(last_index - first_index + 1) $runs");
			$write->() while $workers == 3 && $log_end->() < $needed;
		}
		my @lengths = split /\n/, $observer->query("SELECT last_index - first_index + 1 $runs ORDER BY first_index OFFSET 2");
		open_gate();
		note "runs with $rows rows: @lengths";
		return $lengths[-1] / $lengths[0] if $lengths[0] >= 4;
	}
	return timed_out('applying is too slow for long runs');
}

$writer->query('CREATE TABLE hot (id int PRIMARY KEY, n int)');
configure(debug_parallel_apply => 'off');
cmp_ok(later_run_length(1_000_000), '>=', 1, 'runs of independent transactions stay long');
cmp_ok(later_run_length(8), '<', 1, 'runs get shorter with hot rows');
is($observer->query('SELECT sum(n) FROM hot'), $updates, 'and each transaction is applied once');

configure(apply_workers => 0);
$writer->query("UPDATE t SET v = 'alone' WHERE id = 1");
await('SELECT count(*) FROM mtm.apply_workers', 0);
$c->sync;
is(value(), 'alone', 'apply_workers = 0 ends the workers');

done_testing;
