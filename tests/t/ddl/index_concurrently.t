# CREATE, DROP and REINDEX INDEX CONCURRENTLY: every node builds the index while
# its table is written to everywhere, the order goes on meanwhile, and the index
# becomes valid at one place in the order.
#
# gate() stops the build on a node, at the first row, for as long as a session
# there has an advisory lock.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(override => ['advisory_locks=node'], set => ['multimaster.heartbeat_recv_timeout=5s']);

$c->query(1, q{CREATE TABLE t (id int PRIMARY KEY, v text);
	INSERT INTO t SELECT i, 'v' || i FROM generate_series(1, 500) i;
	CREATE FUNCTION gate(id int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
	BEGIN
		IF id = 1 THEN
			PERFORM pg_advisory_xact_lock_shared(63);
		END IF;
		RETURN id;
	END $$});
$c->sync;

my $valid = q{SELECT string_agg(c.relname || ' ' || i.indisvalid, ', ' ORDER BY c.relname)
	FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid WHERE c.relname LIKE 'i\_%'};

# An index scan finds what a sequential scan finds
my $complete = q{SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off;
	SELECT (SELECT count(*) FROM t WHERE gate(id) > 0) = (SELECT count(*) FROM t)};

sub close_gate
{
	my ($node) = @_;
	my $s = $c->session($node);
	$s->query('SELECT pg_advisory_lock(63)');
	return $s;
}

sub is_building
{
	my ($node) = @_;
	return poll_until(sub {
		$c->query($node, q{SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted}) > 0
	});
}

# --- writes go on, on all nodes and to all nodes

my $gate = close_gate(3);
my $s = $c->session(1);
$s->send('CREATE INDEX CONCURRENTLY i_gate ON t (gate(id))');
ok(is_building(3), 'node 3 builds the index');
$c->query($_, "INSERT INTO t VALUES (1000 + $_, 'new $_'); UPDATE t SET v = v || '!' WHERE id = 10 + $_; DELETE FROM t WHERE id = 20 + $_")
	for $c->nodes;
$c->everywhere_is('SELECT count(*) FROM t', 500, 'the order goes on while an index is built');
$c->everywhere_is($valid, 'i_gate false', 'the index is there on all nodes, valid on none');
ok($s->is_busy, 'the statement waits for node 3');
$gate->query('SELECT pg_advisory_unlock(63)');
is(($s->receive)[1], '', 'CREATE INDEX CONCURRENTLY');
$c->everywhere_is($valid, 'i_gate true', 'valid on all nodes');
$c->everywhere_is($complete, 't', 'complete on all nodes');

# --- a unique index: duplicates from a node that does not refuse them yet

$gate->query('SELECT pg_advisory_lock(63)');
$s->send('CREATE UNIQUE INDEX CONCURRENTLY i_unique ON t (v) WHERE gate(id) > 0');
ok(is_building(3), 'node 3 builds the unique index');
ok(poll_until(sub { $c->query(2, q{SELECT state FROM mtm.builds WHERE name = 'i_unique'}) eq 'built' }),
	'node 2 has built it');
ok(poll_until(sub { $c->query(3, q{SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT mtm.build_state(%'}) > 0 }),
	'so has node 1: it asks node 3');
like(($c->try(2, "INSERT INTO t VALUES (2000, 'v100')"))[1], qr/^23505/, 'node 2 refuses duplicates');
$c->query(3, "INSERT INTO t VALUES (2000, 'v100')");
$c->everywhere_is("SELECT count(*) FROM t WHERE v = 'v100'", 2, 'node 3 does not yet: the duplicate is on all nodes');
$gate->query('SELECT pg_advisory_unlock(63)');
my (undef, $error) = $s->receive;
like($error, qr/^23505: .*(could not be built on node 3|could not create unique index)/, 'the duplicate is found');
$c->everywhere_is($valid, 'i_gate true, i_unique false', 'the unique index is valid on no node');
like($c->query(3, q{SELECT state || ': ' || error FROM mtm.builds WHERE name = 'i_unique'}),
	qr/failed: .*v100/, 'mtm.builds says why');

$c->query(1, 'DELETE FROM t WHERE id = 2000');
$s->query('REINDEX INDEX CONCURRENTLY i_unique');
$c->everywhere_is($valid, 'i_gate true, i_unique true', 'REINDEX INDEX CONCURRENTLY makes it valid on all nodes');
like(($c->try($_, "INSERT INTO t VALUES (2000, 'v100')"))[1], qr/^23505/, "node $_ refuses duplicates") for $c->nodes;

# one of two at a time gets through
my @both = map { $c->relaxed_session($_) } 1, 2;
$_->query('BEGIN') for @both;
$both[ $_ - 1 ]->query("INSERT INTO t VALUES (300$_, 'same')") for 1, 2;
$_->send('COMMIT') for @both;
my @errors = grep { $_ ne '' } map { ($_->receive)[1] } @both;
is(scalar @errors, 1, 'one of two that insert the same value at once fails');
like($errors[0] // '', qr/40001/, 'with 40001');
$c->everywhere_is("SELECT count(*) FROM t WHERE v = 'same'", 1, 'the other one succeeds');

# --- two nodes at once, on one table

my $s2 = $c->session(2);
$s->send('CREATE INDEX CONCURRENTLY i_one ON t (v)');
$s2->send('CREATE INDEX CONCURRENTLY i_two ON t (v DESC)');
# (only when both are over is nobody in the way of the second attempt)
my %error_of = map { $_ => ($_->receive)[1] } $s, $s2;
for my $session ($s, $s2)
{
	my $e = $error_of{$session};
	if ($e =~ /40001|40P01/)
	{
		my $name = $session == $s ? 'i_one' : 'i_two';
		$session->query("DROP INDEX IF EXISTS $name");
		$session->query("CREATE INDEX CONCURRENTLY $name ON t (v" . ($name eq 'i_two' ? ' DESC' : '') . ')');
		$e = '';
	}
	is($e, '', 'one of two indexes on the same table');
}
$c->everywhere_is($valid, 'i_gate true, i_one true, i_two true, i_unique true', 'both are valid on all nodes');

# --- DROP INDEX CONCURRENTLY waits for no reader elsewhere

my $reader = $c->session(3);
$reader->query('BEGIN');
$reader->query('SELECT count(*) FROM t');
$s->query('DROP INDEX CONCURRENTLY i_two');
$s->query('CREATE TABLE i_two ()');
$c->everywhere_is("SELECT relkind FROM pg_class WHERE relname = 'i_two'", 'r', 'the name is free on all nodes');
is($reader->state('SELECT count(*) FROM t'), '', 'a reader is not cancelled');
$reader->query('COMMIT');
ok(poll_until(sub { $c->query(3, q{SELECT count(*) FROM pg_class WHERE relname LIKE 'mtm\_dropped%'}) eq '0' }),
	'then its file is removed');

# --- a node that stops in the middle builds it when it is back

$c->query(1, 'DROP INDEX i_gate');
$gate->query('SELECT pg_advisory_lock(63)');
$s->send('CREATE INDEX CONCURRENTLY i_gate ON t (gate(id))');
ok(is_building(3), 'node 3 builds an index');
$c->kill(3);
is(($s->receive)[1], '', 'the others do not wait for a node that is gone');
is($c->query(1, $valid), 'i_gate true, i_one true, i_unique true', 'it is valid');
$c->query(1, "INSERT INTO t VALUES (4000, 'while node 3 is down')");
$c->start(3);
ok($c->wait_online, 'node 3 is back');
$c->everywhere_is($valid, 'i_gate true, i_one true, i_unique true', 'the index is valid on it, too');
$c->everywhere_is($complete, 't', 'and complete');

# --- a unique index, too

$gate = close_gate(3);
$s->send('CREATE UNIQUE INDEX CONCURRENTLY i_unique2 ON t (gate(id))');
ok(is_building(3), 'node 3 builds a unique index');
$c->kill(3);
$c->query(1, 'UPDATE t SET id = id + 10000 WHERE id > 400');
is(($s->receive)[1], '', 'it is not waited for');
$c->start(3);
ok($c->wait_online, 'node 3 is online');
$c->everywhere_is($valid, 'i_gate true, i_one true, i_unique true, i_unique2 true', 'valid on all nodes');

# --- DROP TABLE in the middle

$gate = close_gate(3);
$s->send('CREATE INDEX CONCURRENTLY i_late ON t (gate(id), v)');
ok(is_building(3), 'node 3 builds an index');
$c->sync;
$c->query(2, 'SET multimaster.ddl_precedence = on; DROP TABLE t');
like(($s->receive)[1], qr/40001|40P01|does not exist/, 'the table is dropped on another node: an error');
ok($c->wait_online, 'all nodes are online');
$c->everywhere_is(q{SELECT to_regclass('t') IS NULL}, 't', 'the table is gone everywhere');
$gate->query('SELECT pg_advisory_unlock(63)');

# --- under load, from all nodes

$c->query(1, 'CREATE TABLE loaded (id int PRIMARY KEY, n int); INSERT INTO loaded SELECT i, i FROM generate_series(1, 3000) i');
$c->sync;
my @writers = map {
	my $w = $c->session($_);
	$w->send(qq{DO \$\$ BEGIN FOR i IN 1..150 LOOP
		UPDATE loaded SET n = n + 1 WHERE id = 3 * (random() * 999)::int + $_; COMMIT; END LOOP; END \$\$});
	$w;
} $c->nodes;
$s->query('CREATE INDEX CONCURRENTLY i_loaded ON loaded (n)');
$s->query('DROP INDEX CONCURRENTLY i_loaded');
$s->query('CREATE INDEX CONCURRENTLY i_loaded ON loaded (n)');
is(($_->receive)[1], '', 'no writer is disturbed') for @writers;
$c->everywhere_is(q{SET LOCAL enable_seqscan = off; SELECT count(*) = 3000 FROM loaded WHERE n > 0}, 't', 'the index is complete');
$c->end_absence;
ok(poll_until(sub { !grep { ($c->try($_, 'SELECT mtm.ping()'))[0] ne 't' } $c->nodes }), 'all nodes are online');
$c->is_identical('after all that');

done_testing();
