# The applier takes transactions together where nobody waits for them, and asks for their pages
# together where those come from a disk.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(sum0);
use MtmCluster qw(poll_until run_program);
use Test::More;

# Not in memory
$ENV{MTM_TEST_DIR} = '/tmp';
# Apply workers would take these backlogs away from the applier
my $c = MtmCluster->new(nodes => 3, set => [ 'multimaster.apply_workers=0', 'multimaster.trigger_timeout=0', 'shared_buffers=1MB', 'log_min_messages=debug1' ]);

$c->query(1, <<'SQL');
CREATE TYPE colour AS ENUM ('red');
CREATE TABLE wide (id int PRIMARY KEY, v int, pad text) WITH (fillfactor = 10);
CREATE TABLE by_name (id colour PRIMARY KEY, v int);
CREATE TABLE no_key (v int);
CREATE TABLE stream (id int PRIMARY KEY);
INSERT INTO wide SELECT g, 0, repeat('x', 500) FROM generate_series(0, 1999) g;
INSERT INTO by_name VALUES ('red', 0);
INSERT INTO no_key VALUES (0);
SQL
$c->sync;

# ---- a stream that ends, and nobody on the other nodes who would ask for its rest ----
$c->script(1, 'DO $$ BEGIN FOR i IN 1 .. 1000 LOOP INSERT INTO stream VALUES (i); COMMIT; END LOOP; END $$;');
my $last = $c->query(1, 'SELECT mtm.applied_index()');
ok(poll_until(sub { $c->query(1, "SELECT bool_and(applied_index >= $last) FROM mtm.stat_peers") eq 't' }),
	'what has gathered is applied without anybody asking');

# ---- a backlog whose pages are on the disk only, with definitions that change in it ----
my $file = $c->data_directory(3) . '/' . $c->query(3, "SELECT pg_relation_filepath('wide')");
$c->stop(3);
$c->wait_online(1, 2);
$c->script(1, <<'SQL');
DO $$
BEGIN
	FOR i IN 1 .. 600 LOOP
		UPDATE wide SET v = v + 1 WHERE id = i * 769 % 2000;
		UPDATE by_name SET v = v + 1;
		UPDATE no_key SET v = v + 1;
		IF i % 100 = 0 THEN
			EXECUTE format('ALTER TABLE wide ADD c%s int', i);
		END IF;
		COMMIT;
	END LOOP;
END
$$;
SQL
run_program('dd', "if=$file", 'iflag=nocache', 'count=0');
$c->start(3);
ok($c->wait_online, 'a node catches up');
$c->everywhere_is('SELECT sum(v) FROM wide UNION ALL SELECT v FROM by_name UNION ALL TABLE no_key', "600\n600\n600", 'with all changes');
unlike($c->log(3), qr/the applier failed and will retry/, 'at the first attempt');
SKIP:
{
	open my $io, '<', '/proc/' . $c->worker_pid(3, $c->applying_worker) . '/io' or skip 'this system does not count what a process reads', 1;
	skip '/tmp is on no disk', 1 unless grep { /^read_bytes: (\d+)/ && $1 > 300 * 8192 } <$io>;
	like($c->log(3), qr/the applier reads [1-9]\d+ pages ahead/, 'and has read ahead');
}

# ---- batches of a backlog are long, unless they change the same rows again or hold many tables ----
$c->query(1, <<'SQL');
CREATE TABLE done (kind text, i int);
CREATE FUNCTION rest() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.02); RETURN NEW; END $$;
CREATE TRIGGER rest BEFORE INSERT ON done FOR EACH ROW WHEN (NEW.kind = 'slow') EXECUTE FUNCTION rest();
ALTER TABLE done ENABLE REPLICA TRIGGER rest;
SQL
$c->query(1, "DO \$\$ BEGIN FOR i IN 0 .. 19 LOOP EXECUTE format('CREATE TABLE many%s (v int)', i); END LOOP; END \$\$");
$c->sync;
$c->stop(3);
$c->wait_online(1, 2);
my %statement = (
	plain => 'UPDATE wide SET v = v + 1 WHERE id = i',
	'one row' => 'UPDATE wide SET v = v + 1 WHERE id = 0',
	'many tables' => "EXECUTE format('INSERT INTO many%s VALUES (1)', i % 20)");
for my $kind (sort keys %statement)
{
	$c->script(1, "DO \$\$ BEGIN FOR i IN 1 .. 800 LOOP $statement{$kind}; INSERT INTO done VALUES ('$kind', i); COMMIT; END LOOP; END \$\$;");
}
$c->script(1, "DO \$\$ BEGIN FOR i IN 1 .. 60 LOOP INSERT INTO done VALUES ('slow', i); COMMIT; END LOOP; END \$\$;");
$c->start(3);
ok($c->wait_online, 'a node catches up again');
$c->sync;

# Transactions in the longest one
sub longest_batch
{
	my ($kind) = @_;
	return $c->query(3, "SELECT max(n) FROM (SELECT count(*) AS n FROM done WHERE kind = '$kind' GROUP BY xmin::text) b");
}
cmp_ok(longest_batch('plain'), '>', 64, 'in long batches');
cmp_ok(longest_batch('plain'), '<=', 256, 'that have an end');
cmp_ok(longest_batch($_), '<=', 64, "$_: in short ones") for 'one row', 'many tables';
cmp_ok(longest_batch('slow'), '<=', 13, 'and none goes on for more than a quarter of a second');

# ---- after a batch has failed, what it had come to goes singly; the rest of the backlog does not ----
# Once for each row: the name of a custom setting outlasts the error
$c->query(1, <<'SQL');
CREATE FUNCTION fail_once(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	IF current_setting('session_replication_role') = 'replica' THEN
		PERFORM current_setting('test.failed_' || id);
	END IF;
	RETURN id;
EXCEPTION WHEN undefined_object THEN
	PERFORM set_config('test.failed_' || id, 'yes', true);
	RAISE serialization_failure;
END
$$;
SQL
$c->sync;
$c->stop(3);
$c->wait_online(1, 2);
my @failing = (5, 150);
for my $at (@failing)
{
	# a batch begins after DDL
	$c->script(1, <<"SQL");
CREATE TABLE fails_$at (i int);
CREATE INDEX ON fails_$at (fail_once(i)) WHERE i = $at;
DO \$\$ BEGIN FOR i IN 1 .. 500 LOOP INSERT INTO fails_$at VALUES (i); COMMIT; END LOOP; END \$\$;
SQL
}
$c->start(3);
ok($c->wait_online, 'a node catches up although batches fail');
$c->sync;
for my $at (@failing)
{
	my %single = map { $_ => 1 } split /\n/, $c->query(3, "SELECT min(i) FROM fails_$at GROUP BY xmin::text HAVING count(*) = 1");
	$c->everywhere_is("SELECT count(*), count(DISTINCT i) FROM fails_$at", '500|500', "failure at $at: each entry is applied once");
	ok($single{$at}, "failure at $at: that entry alone");
	cmp_ok(scalar(grep { $_ > $at } keys %single), '<=', 70, "failure at $at: and few of those after it");
}

# ---- a page that it asks for ahead is still pruned, which any other pin would prevent ----
$c->query(1, 'CREATE TABLE packed (id int PRIMARY KEY, v int, pad char(900)) WITH (fillfactor = 80, autovacuum_enabled = off)');
$c->query(1, "INSERT INTO packed SELECT g, 0, '' FROM generate_series(1, 60) g");
$c->sync;
my $size = $c->query(1, "SELECT pg_relation_size('packed')");
for (1 .. 8)
{
	$c->query(1, 'UPDATE packed SET v = v + 1 WHERE id % 6 = 0');
	$c->sync;
}
cmp_ok($c->query(2, "SELECT pg_relation_size('packed')"), '<=', 1.2 * $size, 'updates find room in their pages');

# ---- a transaction is held at its first row; by then the kernel must have been asked for the pages of the others ----
$c->script(1, <<'SQL');
CREATE FUNCTION gate(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
	$$BEGIN WHILE (pg_stat_file('gate', true)).size IS NOT NULL LOOP PERFORM pg_sleep(0.02); END LOOP; RETURN n; END$$;
CREATE TABLE gated (n int);
CREATE INDEX ON gated (gate(n));
CREATE TABLE cold WITH (autovacuum_enabled = off) AS
	SELECT 2 * g AS id, md5(g::text) AS name, nullif(g % 2, 0) AS odd FROM generate_series(0, 29999) g;
ALTER TABLE cold ADD PRIMARY KEY (id) WITH (fillfactor = 10);
CREATE INDEX ON cold (odd NULLS FIRST, name DESC, (id + 1)) WITH (fillfactor = 10);

-- Applying a row with a negative id calls none of these comparisons, and each would fail
CREATE FUNCTION picky(int, int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
	$$BEGIN ASSERT least($1, $2) >= 0; RETURN btint4cmp($1, $2); END$$;
CREATE OPERATOR CLASS picky_ops FOR TYPE int USING btree AS OPERATOR 1 <, OPERATOR 3 =, FUNCTION 1 picky(int, int);
CREATE TABLE tricky AS SELECT g AS id, g::text AS long FROM generate_series(1, 200) g;
CREATE INDEX ON tricky (id picky_ops) WITH (fillfactor = 10) WHERE id > 0;
CREATE INDEX ON tricky (picky(id, id)) WITH (fillfactor = 10) WHERE id > 0;
CREATE INDEX ON tricky (long) WITH (fillfactor = 10) WHERE id > 0;
CREATE INDEX empty ON tricky (id) WHERE id = 0;
CREATE INDEX ON tricky USING hash (id);
SQL
$c->sync;
my $observer = $c->relaxed_session(3);
my $gate = $c->data_directory(3) . '/gate';
my @files = map { $c->data_directory(3) . "/$_" } split /\n/,
  $observer->query("SELECT pg_relation_filepath(oid) FROM pg_class WHERE relname LIKE 'cold%'");

sub pages_read
{
	my ($pid) = @_;
	open my $io, '<', "/proc/$pid/io" or return 0;
	return sum0(map { /^read_bytes: (\d+)/ } <$io>) / 8192;
}

sub evict
{
	$c->sync;
	$observer->query('CHECKPOINT');
	run_program('dd', "of=$_", 'oflag=nocache', 'conv=notrunc,fdatasync', 'count=0') for @files;
	return;
}

my $used = 0;
sub scattered_ids { return join ',', map { 2 * ($used++ * 7919 % 30000) } 1 .. 60; }

my %change = (
	inserts => 'INSERT INTO cold SELECT i + 1, md5((-i)::text), nullif(i %% 4 / 2, 0) FROM unnest(ARRAY[%s]) i',
	updates => 'UPDATE cold SET name = md5(name) WHERE id IN (%s)',
	deletes => 'DELETE FROM cold WHERE id IN (%s)');
my $log_start = length $c->log(3);
for my $process ($c->applying_worker, 'early applier')
{
	if ($process eq 'early applier')
	{
		$observer->query("ALTER SYSTEM SET multimaster.$_") for 'apply_workers = 2', 'debug_parallel_apply = single';
		$observer->query('SELECT pg_reload_conf()');
		poll_until(sub {
			$c->query(1, 'INSERT INTO gated VALUES (0)');
			$observer->query('SELECT count(*) FROM mtm.apply_workers WHERE transactions > 0');
		}) or MtmCluster::timed_out('no worker starts');
	}
	for my $kind (sort keys %change)
	{
		# The first transaction shows the process that its data is not cached
		evict();
		$c->query(1, sprintf $change{updates}, scattered_ids());
		evict();
		my %before = map { $_ => pages_read($_) } $c->pids(3);
		run_program('touch', $gate);
		$c->query(1, "INSERT INTO gated VALUES (1); INSERT INTO tricky SELECT -1, string_agg(md5(g::text), '') FROM generate_series(1, 300) g;"
			  . sprintf $change{$kind}, scattered_ids());
		my $pid;
		poll_until(sub { $pid = $observer->query("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND backend_type = 'multimaster $process'") })
		  or die "the $process does not reach the gate";
		my $ahead = pages_read($pid) - $before{$pid};
		unlink $gate or die "$gate: $!";
		$c->sync;
		my $all = pages_read($pid) - $before{$pid};
	  SKIP:
		{
			skip 'this system counts no reads from /tmp', 1 if $all < 30;
			cmp_ok($ahead, '>=', 0.8 * $all, "the $process prefetches for $kind ($ahead of $all pages)");
		}
	}
}
unlike(substr($c->log(3), $log_start), qr/the applier failed|not applied in parallel/, 'prefetching raises no error');
$c->everywhere_is('SELECT count(*), sum(id % 2), count(*) FILTER (WHERE name = md5(md5((id / 2)::text))) FROM cold', '30000|120|480', 'and the rows are right');

done_testing;
