# REFRESH MATERIALIZED VIEW CONCURRENTLY writes the same rows on every node as on
# its origin, where PostgreSQL itself has decided which they are.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3, set => ['multimaster.heartbeat_recv_timeout=5s']);
$c->script(1, q{
	CREATE TYPE mood AS ENUM ('sad', 'glad');
	CREATE TABLE t (n int PRIMARY KEY, id int, code text, price numeric, doc json, mood mood, body text);
	INSERT INTO t SELECT g, g, 'c' || g, 1.0, '{}', 'sad' FROM generate_series(1, 20000) g;
	UPDATE t SET body = (SELECT string_agg(md5(g::text), '') FROM generate_series(n, n + 500) g) WHERE n <= 3;
	CREATE MATERIALIZED VIEW v AS SELECT id, code, price, doc, mood, body FROM t;
	CREATE UNIQUE INDEX ON v (id);
	CREATE UNIQUE INDEX ON v (code)});
$c->sync;

my $REFRESH = 'REFRESH MATERIALIZED VIEW CONCURRENTLY v';

sub digest_of { return "SELECT count(*), md5(string_agg(m::text, ' ' ORDER BY m::text)) FROM ($_[0]) m"; }

sub has_query_result
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$c->everywhere_is(digest_of('TABLE v'), $c->query(1, digest_of('SELECT id, code, price, doc, mood, body FROM t')), $name);
	return;
}

# After the change and a refresh on that node, every node has written that many rows
sub refresh
{
	my ($node, $change, $written, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my %before = map { $_ => $c->query($_, 'SELECT max(xmin::text::int8) FROM v') } $c->nodes;
	$c->query($node, $change);
	$c->query($node, $REFRESH);
	$c->sync;
	has_query_result($name);
	is(join(' ', map { $c->query($_, "SELECT count(*) FROM v WHERE xmin::text::int8 > $before{$_}") } $c->nodes),
		"$written $written $written", "$name: rows written");
	return;
}

refresh(1, 'SELECT', 0, 'no change');
refresh(2, q{UPDATE t SET mood = 'glad' WHERE n = 10; DELETE FROM t WHERE n = 11; INSERT INTO t VALUES (0, 0, 'c0')}, 2,
	'an update, a delete and an insert');
refresh(3, 'UPDATE t SET price = 1.00 WHERE n = 12', 1, 'an equal value that is not identical');
refresh(1, q{UPDATE t SET code = 'c' || 41 - n WHERE n IN (20, 21)}, 2, 'unique values change places');
refresh(2, q{UPDATE t SET body = body || 'x' WHERE n = 1; UPDATE t SET price = 2 WHERE n = 2; DELETE FROM t WHERE n = 3}, 2,
	'values that are stored out of line');

# --- the search for the rows ---

# A scan for each of these rows would read 40 million
my $SCANNED = q{SELECT seq_tup_read FROM pg_stat_all_tables WHERE relid = 'v'::regclass};
my $DELETED = q{SELECT n_tup_del FROM pg_stat_all_tables WHERE relid = 'v'::regclass};
$c->query(1, 'UPDATE t SET price = 3 WHERE n > 18000');
$c->query(1, $REFRESH);
$c->sync;
ok(poll_until(sub { $c->query(2, $DELETED) >= 2000 }), 'the statistics of the applier have arrived');
cmp_ok($c->query(2, $SCANNED), '<', 1_000_000, 'it has not scanned the view for each row');
has_query_result('many changes');

# --- nulls: PostgreSQL replaces every row with a null in a unique column, each time ---

refresh(1, 'INSERT INTO t (n, price) VALUES (-1, 1.0), (-2, 1.0), (-3, 1.00), (-4, 1.00)', 4, 'rows that repeat');
refresh(2, 'DELETE FROM t WHERE n = -3', 3, 'one of them goes');
refresh(3, 'DELETE FROM t WHERE n < 0', 0, 'all of them go');

# --- transactions ---

$c->query(1, qq{BEGIN; UPDATE t SET price = 4 WHERE n = 30; SAVEPOINT a; $REFRESH; ROLLBACK TO a;
	UPDATE t SET price = 5 WHERE n = 30; $REFRESH; UPDATE t SET price = 6 WHERE n = 30; $REFRESH; COMMIT});
$c->sync;
has_query_result('rolled back, and done twice');

my $s = $c->session(1);
is($s->state(qq{BEGIN; UPDATE t SET id = 41 WHERE n = 40; $REFRESH}), '23505', 'a refresh fails after its delete');
$s->query('ROLLBACK');
refresh(1, 'UPDATE t SET price = 7 WHERE n = 40', 1, 'the next one');

# Both would delete the same row
my $other = $c->session(2);
$c->query(1, 'UPDATE t SET price = 8 WHERE n = 50');
$c->sync;
$s->query("BEGIN; $REFRESH");
$other->send("SET multimaster.ddl_fence_timeout = 0; $REFRESH");
$other->is_busy(1);
my @states = ($s->state('COMMIT'), $other->received_state);
like("@states", qr/^(| 40001|40001 | )$/, 'of two refreshes at once, one or both commit');
$c->sync;
has_query_result('two at once');

# --- a node that is away ---

$c->stop(3);
for my $price (9, 10)
{
	$c->query(1, "UPDATE t SET price = $price WHERE n BETWEEN 60 AND 69");
	ok(poll_until(sub { ($c->try(1, $REFRESH))[1] eq '' }), 'a refresh without node 3');
}
$c->start(3);
$c->wait_online(3);
$c->sync;
has_query_result('it has caught up');

done_testing;
