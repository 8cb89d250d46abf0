# What a cluster whose nodes write without asking each other does in another way than a synchronous
# one, or refuses with a way out.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');

sub refused
{
	my ($statement, $pattern) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	local $ENV{PGOPTIONS} = '-c multimaster.read_timeout=1h -c multimaster.ddl_timeout=1h';	# it must not wait for these
	return like(($c->try(1, $statement))[1], $pattern, $statement);
}

is($c->query(1, 'SHOW multimaster.mode'), 'eventual', 'the mode is shown');
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int)');
$c->query(1, 'CREATE TABLE own (id int PRIMARY KEY)');
$c->query(1, "SELECT mtm.make_table_local('own')");
$c->sync;
$c->query($_, "INSERT INTO own VALUES ($_)") for $c->nodes;
$c->query(2, 'INSERT INTO t VALUES (1, 1)');
$c->sync;
is(join(' ', map { $c->query($_, 'SELECT * FROM own') } $c->nodes), '1 2', 'a local table');
is($c->query(1, 'SELECT count(*) FROM t'), '1', 'and a replicated one');

{
	$c->query(1, 'CREATE EXTENSION IF NOT EXISTS bdr');
	my $reader = $c->session(1);
	$reader->query("SET default_transaction_isolation = 'repeatable read'");
	$reader->query('BEGIN; SELECT 1');
	$c->query(2, 'UPDATE t SET v = v');
	my $wait = 'SELECT mtm.wait_for_node(2, ' . $c->query(2, 'SELECT mtm.journal_position()') . ')';
	is($reader->state($wait), '40001', 'wait_for_node() in a snapshot that is too old');
	$reader->query('ROLLBACK; BEGIN; SELECT 1');
	$c->query(1, 'UPDATE own SET id = id');
	is($reader->query("$wait; COMMIT"), 't', 'and in the retry, on a busy node');
	for my $call ('mtm.wait_for_node(2, mtm.peer_position(2))', 'bdr.wait_for_apply_queue(NULL, NULL)')
	{
		my $blocker = $c->session(1);
		$blocker->query('SELECT pg_advisory_lock(1)');
		$reader->send("SELECT pg_advisory_xact_lock(1), $call");
		$c->wait_until_waits($reader, "wait_event = 'advisory'");
		$c->query(2, 'UPDATE t SET v = v');
		$blocker->query('SELECT pg_advisory_unlock(1)');
		is(($reader->receive)[1], '', "$call in a statement that reads no table");
	}
}

refused("SELECT mtm.make_table_replicated('own')", qr/cannot become a replicated one.*Create another table/s);
refused("SET multimaster.read_consistency = strong; SELECT * FROM t", qr/strong reads are not supported.*mtm\.wait_for_node/s);
refused("SELECT mtm.add_node('host=nowhere')", qr/only supported in synchronous clusters.*mtm\.join_cluster/s);
refused("SELECT mtm.add_referee('host=nowhere')", qr/only supported in synchronous clusters.*without a majority/s);
refused('SELECT mtm.set_leader(2)', qr/only supported in synchronous clusters.*has no leader/s);
refused("SELECT mtm.$_", qr/only supported in synchronous clusters.*replicates only one database/s)
	for 'replicate_all_databases()', "set_new_databases('replicated')";
refused('SELECT lo_create(0)', qr/large objects/i);
refused('CREATE TABLE bad (a int, EXCLUDE USING btree (a WITH =)); INSERT INTO bad VALUES (1)', qr/an exclusion constraint.*make_table_local/s);
refused("SELECT mtm.set_delta_column('t', 'v')", qr/cannot be a delta column.*may be null/s);

# Sequences: no node waits for another one, and none gets another's values
$c->query(1, 'CREATE SEQUENCE s');
$c->sync;
my %drawn;
$drawn{$_}++ for map { split /\n/, $c->query($_, 'SELECT nextval(\'s\') FROM generate_series(1, 2000)') } $c->nodes;
is(scalar(keys %drawn), 4000, 'nextval() on both nodes: no value twice');

# Each node does these for itself
$c->query(1, 'CREATE MATERIALIZED VIEW m AS SELECT count(*) AS n FROM t');
$c->query(1, 'INSERT INTO t VALUES (2, 2)');
$c->query(1, 'REFRESH MATERIALIZED VIEW m');
$c->sync;
is(join(' ', map { $c->query($_, 'SELECT n FROM m') } $c->nodes), '2 1', 'REFRESH MATERIALIZED VIEW is done where it is given');
$c->query(1, $_) for 'VACUUM FULL t', 'REINDEX TABLE t';

# A session that changes definitions is lost when all nodes have stored its statement, or one only.
# The statement is that of an earlier one, under a new number of node 1.
$c->query(1, 'CREATE TABLE IF NOT EXISTS stored (a int PRIMARY KEY)');
$c->sync;
my $parts = q{(SELECT changes FROM (TABLE mtm.journal1 UNION ALL TABLE mtm.journal2 UNION ALL TABLE mtm.journal3) j
	WHERE position('IF NOT EXISTS stored'::bytea IN changes) > 0 LIMIT 1)};
my $changes = $c->query(1, "SELECT $parts");
for my $case ([ 'all', 1, 2 ], [ 'the first', 1 ])
{
	my ($who, @nodes) = @$case;
	$c->query(1, 'DROP TABLE IF EXISTS stored');
	my $version = $c->query(1, 'SELECT (mtm.journal_position() / 16 + 1) * 16');
	# as if it had given that number
	$c->query(1, 'SELECT mtm.journal_position()');
	# Either node would abort a statement that the other does not have yet, but not while its tables are closed.
	my $closer = $c->session(2);
	$closer->query('SELECT mtm.close_tables(0, 10000, true)');
	$c->query($_, "SELECT mtm.put_statement($version, $version, 0, 0, '$changes', 6)") for reverse @nodes;
	$closer->close;
	ok(poll_until(sub { 0 == grep { $c->query($_, "SELECT count(*) FROM mtm.statements WHERE state = 'stored'") > 0 } $c->nodes }),
		"$who had stored a statement: the nodes agree what became of it");
	is(join(' ', map { $c->query($_, "SELECT to_regclass('stored') IS NOT NULL") } $c->nodes), @nodes > 1 ? 't t' : 'f f',
		@nodes > 1 ? 'it was carried out' : 'it was not');
	$c->query($_, 'INSERT INTO t VALUES (10 + (SELECT count(*) FROM t), 0)') && $c->sync for $c->nodes;
}

my ($code, $text) = $c->mtm('status');
is($code, 0, 'mtm status') or diag($text);
like($text, qr/^2 of 2 nodes are online: each accepts writes independently/, 'says how it is');
$c->stop(2);
$c->query(1, 'INSERT INTO t VALUES (3, 3)');
ok(poll_until(sub { ($code, $text) = $c->mtm('status'); $code == 4 && $text =~ /Connection refused/ }), 'a node is away: exit code 4') or diag($text);
like($text, qr/^Node 2 has not answered for \d+ s: .*Connection refused\.( Changes retained for it: \d+ kB\.)?\n +mtm sandbox start \S+ 2\n/m,
	'and the status says since when, why, and what to do');
like($text, qr/mtm\.part_node\('node2', force := true\)/, 'also if it is lost');
$c->start(2);
$c->wait_online;
$c->query(1, 'DROP TABLE own');
$c->sync;
$c->is_identical('it has caught up');

done_testing;
