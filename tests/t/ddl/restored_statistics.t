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
	skip 'statistics can be restored from PostgreSQL 18 on', 4 if postgres_version() < 18;
	$c->query(1, 'CREATE TABLE reading (day int) PARTITION BY LIST (day); CREATE TABLE reading_0 PARTITION OF reading DEFAULT;
		CREATE TABLE word (w text); CREATE INDEX word_lower ON word (lower(w)); INSERT INTO reading VALUES (1); INSERT INTO word VALUES ($$a$$)');
	$c->query(1, "SELECT pg_restore_attribute_stats('schemaname', 'public', 'relname', 'reading', 'attname', 'day', 'inherited', true, 'null_frac', 0.25::real)");
	$c->query(1, "SELECT pg_restore_relation_stats('schemaname', 'public', 'relname', 'word_lower', 'reltuples', 1::real)");
	ok(has_statistics($_, 'reading'), "node $_ analyzes a partitioned table whose statistics were restored") for 2, 3;
	ok(has_statistics(2, 'word_lower'), 'and the table of such an index');
	is($c->query(1, "SELECT null_frac FROM pg_stats WHERE tablename = 'reading'"), '0.25', 'the first node keeps the restored values');
}

done_testing();
