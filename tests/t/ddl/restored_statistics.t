# Statistics reach the other nodes when they are restored from a dump, and when clients queue for a row of the table.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(set => ['autovacuum=off']);
$c->query(1, q{CREATE FUNCTION costly(i int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN PERFORM pg_sleep(0.005); RETURN i; END';
	CREATE TABLE stock (id int PRIMARY KEY); INSERT INTO stock SELECT generate_series(1, 100); CREATE STATISTICS ON (costly(id)) FROM stock});
$c->sync;

sub has_statistics
{
	my ($node, $table) = @_;
	return poll_until(sub { $c->query($node, "SELECT count(*) FROM pg_stats WHERE tablename = '$table'") });
}

# The second waits for the first one's transaction, and the third for the tuple
my @queue = map { $c->session(2) } 1 .. 3;
my $lock = 'BEGIN; SELECT FROM stock WHERE id = 1 FOR UPDATE';
$queue[0]->query($lock);
for my $session (@queue[ 1, 2 ])
{
	$session->send("$lock; COMMIT");
	$c->wait_until_waits($session, "wait_event_type = 'Lock'");
}
$c->query(1, 'ANALYZE stock');
ok(has_statistics(2, 'stock'), 'a node analyzes a table with contended rows');
$queue[0]->query('COMMIT');
$_->receive for @queue[ 1, 2 ];

SKIP:
{
	skip 'statistics can be restored from PostgreSQL 18 on', 1 if postgres_version() < 18;
	subtest 'restored statistics' => \&restored;
}

sub all_nodes_have
{
	my ($query, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	poll_until(sub { $c->query(1, 'SELECT count(*) FROM mtm.analyze_queue') == 0 });
	$c->sync;
	for my $node (2, 3)
	{
		poll_until(sub { $c->query($node, 'SELECT count(*) FROM mtm.analyze_queue') == 0 });
	}
	return $c->everywhere_is($query, $expected, $name);
}

sub restored
{
	# The tables stay empty, so that ANALYZE could not produce these values.
	$c->query(1, q{CREATE ROLE keeper; CREATE SCHEMA "it's" AUTHORIZATION keeper; SET ROLE keeper; SET search_path = "it's";
		CREATE TABLE reading (day date) PARTITION BY LIST (day); CREATE TABLE word (w text); CREATE INDEX word_lower ON word (lower(w));
		CREATE TABLE wide (} . join(', ', map { "c$_ int" } 1 .. 250) . ')');
	my $in = q{'schemaname', 'it''s', 'relname'};
	$c->while_away(3, 'down', sub {
		$c->query(1, qq{SET DateStyle = 'SQL, DMY'; SET ROLE keeper; SET client_min_messages = error;
			SELECT pg_restore_attribute_stats($in, 'reading', 'attname', 'day', 'inherited', true, 'null_frac', 0.25::real,
				'most_common_vals', '{01/02/2020}', 'most_common_freqs', '{0.5}'::real[], 'avg_width', NULL, 'unknown', now());
			SELECT pg_restore_attribute_stats($in, 'word_lower', 'attnum', 1::int2, 'inherited', false, 'histogram_bounds', '{a,o''clock}');
			SELECT pg_restore_relation_stats($in, 'word', 'reltuples', n::real) FROM generate_series(1, 9) n;
			SELECT pg_restore_attribute_stats($in, 'wide', 'attname', 'c' || n, 'inherited', false, 'avg_width', n) FROM generate_series(1, 250) n;
			ALTER TABLE "it's".reading RENAME TO measured});
	});
	all_nodes_have("SELECT null_frac, most_common_vals FROM pg_stats WHERE tablename = 'measured'", '0.25|{2020-02-01}',
		'of a partitioned table that was renamed afterwards, also on a node that was down');
	all_nodes_have("SELECT histogram_bounds FROM pg_stats WHERE tablename = 'word_lower'", "{a,o'clock}", 'of an index');
	all_nodes_have("SELECT sum(avg_width) FROM pg_stats WHERE tablename = 'wide'", 250 * 251 / 2, 'of many columns');

	# A role with MAINTAIN must not choose the functions that the owner's constraints find.
	$c->query(1, q{CREATE DOMAIN "it's".guarded AS int CHECK (current_user <> 'keeper' OR current_setting('search_path') !~ 'public');
		CREATE TABLE "it's".checked (n "it's".guarded); ALTER TABLE "it's".checked OWNER TO keeper});
	$c->query(1, qq{SET search_path = public; SELECT pg_restore_attribute_stats($in, 'checked', 'attname', 'n', 'inherited', false, 'histogram_bounds', '{1,2}')});
	all_nodes_have("SELECT histogram_bounds FROM pg_stats WHERE tablename = 'checked'", '{1,2}', "the owner does not get the caller's search_path");

	my $rows = "SELECT reltuples FROM pg_class WHERE relname = 'word'";
	all_nodes_have($rows, 9, 'the last call counts');

	$c->query(1, qq{BEGIN; SELECT pg_restore_relation_stats($in, 'word', 'reltuples', 5::real); ROLLBACK});
	all_nodes_have($rows, 9, 'a call that is rolled back does not');
	$c->query(1, qq{SELECT pg_restore_relation_stats($in, 'word', 'reltuples', 5::real); ANALYZE "it's".word});
	all_nodes_have($rows, 0, 'a later ANALYZE replaces them');
	$c->query(1, qq{ANALYZE "it's".word; SELECT pg_restore_relation_stats($in, 'word', 'reltuples', 7::real)});
	all_nodes_have($rows, 7, 'and an earlier one does not');
	$c->query(1, q{SELECT pg_clear_relation_stats('it''s', 'word'), pg_clear_attribute_stats('it''s', 'measured', 'day', true)});
	all_nodes_have("SELECT ($rows), count(*) FROM pg_stats WHERE tablename = 'measured'", '-1|0', 'they are cleared everywhere');
	return;
}

done_testing();
