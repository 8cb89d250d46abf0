# Large objects: the same on every node, through psql, pg_dump, vacuumlo, two-phase
# commit, crashes; who writes one on two nodes; what the applier does about local
# transactions in its way; who may write next to whom on one node.
#
# OBJECT_MB: size of the largest object (20).

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use File::Temp qw(tempdir);
use MtmCluster qw(:DEFAULT run_program);
use MtmServer qw(pg_program);
use Test::More;
use Time::HiRes qw(sleep time);

my $mb = $ENV{OBJECT_MB} // 20;
my $INV_WRITE = 131072;

# long enough to stop the others without an election
my $c = MtmCluster->new(set => [ 'max_prepared_transactions=5', 'multimaster.heartbeat_recv_timeout=6s',
	'multimaster.max_log_size=8GB', 'autovacuum=off' ]);
my $dir = tempdir(CLEANUP => 1);
chmod 0755, $dir;

sub contents
{
	my ($file) = @_;
	open my $f, '<:raw', $file or die "$file: $!";
	local $/;
	return scalar <$f>;
}

# All large objects of the node, and pages that are of none
sub nothing_is_left
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$c->everywhere_is('SELECT count(*) FROM pg_largeobject WHERE loid NOT IN (SELECT oid FROM pg_largeobject_metadata)', 0, $name);
	return;
}

# --- psql, which uses the function call of the protocol ---------------------

my $file = "$dir/import";
open my $f, '>:raw', $file or die "$file: $!";
srand(74);
for (1 .. $mb)
{
	my $block = join '', map { pack 'N', int(rand(2**32)) } 1 .. 16384;
	print $f $block x 16;
}
close $f;

# where the log ends; what mtm.status() tells is a moment old
sub log_end
{
	my ($node) = @_;
	my $end;
	poll_until(sub { $end = $c->query($node, 'SELECT log_last FROM mtm.status() WHERE log_last >= mtm.applied_index()') })
		or die "node $node does not tell where its log ends";
	return $end;
}
my $before = log_end(2);
my $start = time;
my ($code, $text) = run_program('psql', '-XAtq', '-d', $c->uri(2), '-c', "\\lo_import $file 'by psql'", '-c', "\\echo :LASTOID");
is($code, 0, '\lo_import') or diag($text);
my ($imported) = $text =~ /(\d+)\s*\z/;
my $entries = log_end(2) - $before;
note(sprintf '%d entries, %.1f s', $entries, time - $start);
cmp_ok($entries, '>', $mb * 4 * 0.9, "$mb MB take more than one entry");
is($imported % 16, 2, 'its number is one of node 2');
$c->everywhere_is("SELECT length(lo_get($imported)), obj_description($imported, 'pg_largeobject')",
	$mb * 1024 * 1024 . '|by psql', 'it is everywhere');
($code, $text) = run_program('psql', '-Xq', '-d', $c->uri(3), '-c', "\\lo_export $imported $dir/export");
is($code, 0, '\lo_export on another node') or diag($text);
ok(contents("$dir/export") eq contents($file), 'gives the same bytes');
$c->is_identical('after an import');
($code, $text) = run_program('psql', '-Xq', '-d', $c->uri(3), '-c', "\\lo_unlink $imported");
is($code, 0, '\lo_unlink there') or diag($text);
$c->everywhere_is('SELECT (SELECT count(*) FROM pg_largeobject_metadata), (SELECT count(*) FROM pg_largeobject)', '0|0', 'it is gone everywhere');

# --- the applier and local transactions --------------------------------------

my ($local, $look, $other) = map { $c->session($_) } 1, 1, 2;
$other->query("SET multimaster.commit_wait = 'all'");

sub make_objects
{
	$other->query(<<'SQL');
SELECT lo_unlink(oid) FROM pg_largeobject_metadata WHERE oid < 1000;
SELECT lo_from_bytea(101, decode(repeat('61', 10000), 'hex')), lo_from_bytea(102, 'second');
SQL
	return;
}

my $next = 0;
for my $case (
	[ 'writes the same page', "SELECT lo_put(101, 0, 'v')", "SELECT lo_put(101, 0, '%d')" ],
	[ 'writes the same page, with a savepoint', "SAVEPOINT a; SELECT lo_put(101, 0, 'v')", "SELECT lo_put(101, 0, '%d')" ],
	[ 'writes another page', "SELECT lo_put(101, 9000, 'v')", "SELECT lo_put(101, 0, '%d')" ],
	[ 'adds a page that is added', "SELECT lo_put(101, 90000, 'v')", "SELECT lo_put(101, 90000, '%d')" ],
	[ 'writes what is truncated', "SELECT lo_put(101, 90000, 'v')", "SELECT lo_truncate(lo_open(101, $INV_WRITE), %d)" ],
	[ 'truncates what is written', "SELECT lo_truncate(lo_open(101, $INV_WRITE), 0)", "SELECT lo_put(101, 90000, '%d')" ],
	[ 'writes what is removed', "SELECT lo_put(101, 90000, 'v')", 'SELECT lo_unlink(101)' ],
	[ 'removes what is written', 'SAVEPOINT a; SELECT lo_unlink(101)', "SELECT lo_put(101, 0, '%d')" ],
	[ 'removes what is removed', 'SELECT lo_unlink(101)', 'SELECT lo_unlink(101)' ],
	[ 'creates what is created', 'SELECT lo_create(103)', "SELECT lo_from_bytea(103, '%d')" ],
	[ 'writes what gets another owner', "SELECT lo_put(101, 0, 'v')", 'ALTER LARGE OBJECT 101 OWNER TO pg_monitor' ],
	[ 'grants what is removed', 'GRANT SELECT ON LARGE OBJECT 101 TO PUBLIC', 'SELECT lo_unlink(101)' ],
	[ 'comments on what is removed', "COMMENT ON LARGE OBJECT 101 IS 'v'", 'SELECT lo_unlink(101)' ])
{
	my ($name, $statement, $remote) = @$case;

	make_objects();
	$local->query("BEGIN; $statement");
	$next++;
	# which returns when all nodes have applied it
	is($other->state($remote =~ s/%d/$next/r), '', "$name: the applier does not wait");
	is($local->state('COMMIT'), '40001', "$name: the local transaction is told so");
	is($local->query('SELECT 1'), '1', "$name: its connection lives");
}
$c->is_identical('after local transactions gave way');
nothing_is_left('no page without its object');

# in the middle of a statement
make_objects();
$local->query("BEGIN; SELECT lo_put(101, 0, 'v')");
$local->send('SELECT pg_sleep(3600)');
is($other->state("SELECT lo_put(101, 0, 'w')"), '', 'a running victim');
is($local->received_state, '40001', 'is cancelled');
is($look->query("SELECT lo_get(101, 0, 1)"), '\x77', 'the other one has won');
$local->query('ROLLBACK');

# --- on one node PostgreSQL's rules hold ---------------------------------------

{
	my ($one, $two) = ($local, $look);
	make_objects();
	$_->query('BEGIN') for $one, $two;
	$one->query("SELECT lo_put(101, 0, 'one')");
	is($two->state("SELECT lo_put(101, 5000, 'two')"), '', 'two sessions write two pages');
	is($_->state('COMMIT'), '', 'and both commit') for $one, $two;
	$c->everywhere_is("SELECT convert_from(lo_get(101, 0, 3) || lo_get(101, 5000, 3), 'UTF8')", 'onetwo', 'everywhere');

	$_->query('BEGIN') for $one, $two;
	my $fd = $two->query("SELECT lo_open(101, $INV_WRITE)");
	$one->query("SELECT lo_put(101, 20000, 'one')");
	$two->send("SELECT lo_truncate($fd, 10)");
	ok($two->is_busy(0.3), 'a truncation waits for a writer');
	$one->query('COMMIT');
	is($two->received_state, '', 'until that has committed');
	is($two->state('COMMIT'), '', 'and commits');
	$c->everywhere_is('SELECT length(lo_get(101))', 10, 'and has cut off what that wrote');

	$_->query('BEGIN') for $one, $two;
	$fd = $two->query("SELECT lo_open(101, $INV_WRITE)");
	$one->query('SELECT lo_unlink(101)');
	$two->send("SELECT lowrite($fd, 'x')");
	ok($two->is_busy(0.3), 'a writer waits for a removal');
	$one->query('COMMIT');
	is($two->received_state, '42704', 'and is told that there is no such object any more');
	$two->query('ROLLBACK');
	# who creates one, and who does something to all that its owner has
	$two->query('CREATE ROLE first; CREATE ROLE second; GRANT CREATE ON SCHEMA public TO first');
	for my $case ([ 'REASSIGN OWNED BY first TO second', 'second|second' ], [ 'DROP OWNED BY first', '' ])
	{
		my ($statement, $owner) = @$case;

		$_->query('BEGIN') for $one, $two;
		$one->query('SET LOCAL ROLE first; SELECT lo_create(120); CREATE TABLE made (a int)');
		$two->send($statement);
		ok($two->is_busy(0.3), "$statement waits for who creates an object");
		$one->query('COMMIT');
		is($two->received_state, '', 'until that has committed');
		is($two->state('COMMIT'), '', 'and commits');
		$c->everywhere_is("SELECT lomowner::regrole, relowner::regrole FROM pg_largeobject_metadata m, pg_class WHERE m.oid = 120 AND relname = 'made'",
			$owner, 'and has found it, and a table');
		$two->query('SELECT lo_unlink(oid) FROM pg_largeobject_metadata WHERE oid = 120; DROP TABLE IF EXISTS made');
	}
	$c->is_identical('after sessions of one node');
	nothing_is_left('no page without its object: sessions of one node');
}

# a transaction may have more new objects than there is room for locks
is($local->state("SELECT count(lo_put(lo_create(200000 + g), 0, 'x')) FROM generate_series(1, 15000) g"), '', 'many objects in a transaction');
$c->everywhere_is('SELECT count(*), count(DISTINCT data) FROM pg_largeobject WHERE loid > 200000', '15000|1', 'are everywhere');
$local->query('DO $$ BEGIN FOR i IN 0 .. 15 LOOP PERFORM lo_unlink(oid) FROM pg_largeobject_metadata WHERE oid::bigint / 1000 = 200 + i; COMMIT; END LOOP; END $$');

# --- two-phase commit -----------------------------------------------------------

make_objects();
$c->query(1, "BEGIN; SELECT lo_put(101, 0, 'prepared'), lo_from_bytea(104, 'new'), lo_unlink(102); PREPARE TRANSACTION 'p'");
$c->sync;
my (undef, $error) = $c->try(2, "SET lock_timeout = '100ms'; SELECT lo_put(101, 0, 'x')");
like($error, qr/^(55P03|40001)/, 'another node waits for a prepared write');
(undef, $error) = $c->try(3, "SET lock_timeout = '100ms'; SELECT lo_unlink(101)");
like($error, qr/^(55P03|40001)/, 'and removes nothing of it');
(undef, $error) = $c->try(2, "SET lock_timeout = '100ms'; SELECT lo_put(102, 0, 'x')");
like($error, qr/^(55P03|40001)/, 'nor writes what is to be removed');
is(($c->try(3, "SELECT lo_put(101, 5000, 'next to it')"))[1], '', 'another page may be written next to it');
$c->query(3, "COMMIT PREPARED 'p'");
$c->everywhere_is("SELECT convert_from(lo_get(101, 0, 8) || lo_get(104) || lo_get(101, 5000, 10), 'UTF8'), (SELECT count(*) FROM pg_largeobject_metadata WHERE oid = 102)",
	'preparednewnext to it|0', 'committed on another node');
$c->query(1, "BEGIN; SELECT lo_unlink(101); PREPARE TRANSACTION 'p'");
$c->query(2, "ROLLBACK PREPARED 'p'");
$c->is_identical('after prepared transactions');

# --- a certified transaction whose backend has left -----------------------------

{
	my ($first, $second) = map { $c->relaxed_session(1) } 1, 2;
	make_objects();
	my $pid = $first->query('SELECT pg_backend_pid()');
	$c->kill($_, 'STOP') for 2, 3;
	$first->query("BEGIN; SELECT lo_put(101, 0, 'replayed'), lo_from_bytea(105, 'replayed')");
	$first->send('COMMIT');
	ok(poll_until(sub {
		$second->query("SELECT query LIKE 'COMMIT%' AND state = 'active' AND wait_event_type = 'Extension' FROM pg_stat_activity WHERE pid = $pid") eq 't'
	}), 'COMMIT waits for the majority');
	# by the second turn of the worker it has taken the transaction: a cancel does not withdraw it any more
	for my $turn (1, 2)
	{
		my $turned = q{SELECT last_heard FROM mtm.stat_peers WHERE id = 1};
		my $before = $second->query($turned);
		poll_until(sub { $second->query($turned) ne $before }) or fail('the worker of node 1 does not turn');
	}
	ok($first->is_busy, 'and goes on waiting');
	$c->query(1, "SELECT pg_cancel_backend($pid)");
	is($first->received_state, '08007', 'outcome unknown after a cancel');
	$second->query("BEGIN; SET LOCAL statement_timeout = 0; SELECT lo_put(101, 0, 'second')");
	$second->send('COMMIT');
	sleep 0.2;
	$c->kill($_, 'CONT') for 2, 3;
	is($second->received_state, '40001', 'who wrote over the old version loses');
	$c->everywhere_is("SELECT convert_from(lo_get(101, 0, 8) || lo_get(105), 'UTF8')", 'replayedreplayed', 'the first one was replayed');
	ok($c->wait_online, 'all online');
}

# --- load on all nodes, and a crash ----------------------------------------------

make_objects();
my $script = "$dir/load.sql";
open $f, '>', $script or die "$script: $!";
print $f <<"SQL";
\\set o random(301, 308)
\\set what random(1, 10)
\\set at random(0, 20000)
BEGIN;
SELECT count(*) AS there FROM pg_largeobject_metadata WHERE oid = :o \\gset
\\if :there = 0
SELECT lo_from_bytea(:o, repeat(:client_id || ' ', :at / 10 + 1)::bytea);
\\elif :what = 1
SELECT lo_unlink(:o);
\\elif :what = 2
SELECT lo_truncate(lo_open(:o, $INV_WRITE), :at);
\\elif :what = 3
SAVEPOINT a;
SELECT lo_put(:o, :at, 'taken back');
ROLLBACK TO a;
SELECT lo_put(lo_create(0), :at, 'new');
\\else
SELECT lo_put(:o, :at, repeat(:client_id || ' ' || :what, 300)::bytea);
\\endif
COMMIT;
SQL
close $f;

sub start_pgbench
{
	my ($node, $seconds) = @_;
	my @command = ('timeout', $seconds + $TIMEOUT, pg_program('pgbench'), '-n', '-f', $script, '-c', 4, '-j', 1, '-T', $seconds,
		'--max-tries=0', '--failures-detailed', $c->uri($node));
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec @command or exit 127;
	}
	return $out;
}

# A client ends at its first error, so one round may commit little
my $done = 0;
my $enough = poll_until(sub {
	$c->wait_online;
	my @running = map { start_pgbench($_, 6) } 1 .. 3;
	sleep 2;
	$c->kill(3);
	sleep 1;
	$c->start(3);
	for my $node (1 .. 3)
	{
		my $out = $running[ $node - 1 ];
		my $output = do { local $/; <$out> } // '';
		close $out;
		my ($n) = $output =~ /transactions actually processed: (\d+)/;
		$done += $n // 0;
		# sessions of one node that meet in a page or a number are told so, as on one server
		unlike($output, qr/ERROR:(?!.*(could not serialize|tuple concurrently|duplicate key|does not exist|deadlock))/, "node $node: no other errors") if $node != 3;
	}
	return $done > 20;
});
ok($enough, "$done transactions");
ok($c->wait_online, 'all online after a crash');
$c->is_identical('after load and a crash');
nothing_is_left('no page without its object: load');
ok(!grep({ $c->log($_) =~ /Please report this|the applier stops|tuple concurrently updated.*applying/ } $c->nodes), 'the applier was not in trouble');

# --- a node that was away while a large one was made ------------------------------

$c->kill(3);
$c->query(1, "SELECT lo_from_bytea(106, decode(repeat(md5('x'), 100000), 'hex'))");
$c->start(3);
ok($c->wait_online, 'back');
$c->is_identical('after it has caught up');

# --- pg_dump, pg_restore, vacuumlo, extension lo ------------------------------------

$c->script(1, <<'SQL');
CREATE TABLE images (id int PRIMARY KEY, image oid);
CREATE ROLE painter;
INSERT INTO images SELECT g, lo_from_bytea(0, repeat('image ' || g, g * 1000)::bytea) FROM generate_series(1, 5) g;
SELECT format('ALTER LARGE OBJECT %s OWNER TO painter; GRANT SELECT ON LARGE OBJECT %s TO PUBLIC', image, image) FROM images WHERE id = 2 \gexec
SQL
my $sums = "SELECT string_agg(id || md5(lo_get(image)) || lomowner::regrole::text || coalesce(lomacl::text, ''), ' ' ORDER BY id)"
	. ' FROM images JOIN pg_largeobject_metadata m ON m.oid = image';
my $expected = $c->query(1, $sums);
($code, $text) = run_program('pg_dump', '-Fc', '-b', '-t', 'images', '-f', "$dir/dump", $c->uri(1));
is($code, 0, 'pg_dump -b') or diag($text);
$c->sync;
$c->query(2, 'DROP TABLE images; SELECT lo_unlink(oid) FROM pg_largeobject_metadata');
$c->everywhere_is('SELECT count(*) FROM pg_largeobject', 0, 'all are gone');
($code, $text) = run_program('pg_restore', '-d', $c->uri(2), '--clean', '--if-exists', "$dir/dump");
is($code, 0, 'pg_restore through node 2') or diag($text);
$c->everywhere_is($sums, $expected, 'has restored them everywhere');
($code, $text) = run_program('pg_restore', '-1', '-d', $c->uri(3), '--clean', '--if-exists', "$dir/dump");
is($code, 0, 'pg_restore --clean in one transaction') or diag($text);
$c->everywhere_is($sums, $expected, 'the same again');
($code, $text) = run_program(pg_program('vacuumlo'), '-v', $c->uri(3));
is($code, 0, 'vacuumlo') or diag($text);
$c->everywhere_is('SELECT count(*) FROM pg_largeobject_metadata', 5, 'leaves those that a table refers to');
$c->is_identical('at the end');

# --- a database outside of the cluster ------------------------------------------------

my $elsewhere = $c->in_local_database(1, 'other')->uri(1);
($code, $text) = run_program('psql', '-XAtq', '-d', $elsewhere, '-c', "SELECT lo_create(77), lo_put(77, 0, 'x')", '-c', "SELECT lo_unlink(77), lo_from_bytea(0, 'x') > 0",
	'-c', 'DELETE FROM pg_largeobject');
is("$code $text", "0 77|\n1|t\n", 'a database outside of the cluster');
$c->query(1, 'DROP DATABASE other');

done_testing();
