# Many rows of a table without any index changed in one transaction: the time to
# apply grows with their number, not with its square; and the rows that are chosen
# are the right ones: duplicates, values that are equal but not the same, nulls,
# rows that the same transaction made, types without a hash function.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use Time::HiRes qw(time);

my $ROWS = $ENV{MTM_TEST_ROWS} // 20_000;

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(nodes => 2, set => [ 'maintenance_work_mem=64MB', 'multimaster.heartbeat_recv_timeout=5s' ]);

# The same rows on both nodes
sub same
{
	my ($table, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$c->everywhere_is("SELECT count(*), coalesce(sum(hashtext(r::text)), 0) FROM $table r",
		$c->query(1, "SELECT count(*), coalesce(sum(hashtext(r::text)), 0) FROM $table r"), "$name: the same on both nodes");
	is($c->query(2, "SELECT count(*) FROM $table"), $expected, "$name: $expected rows");
	return;
}

# Seconds until node 2 has applied what node 1 does
sub apply_seconds
{
	my ($sql) = @_;
	$c->query(1, $sql);
	my $began = time;
	$c->sync(1, 2);
	return time - $began;
}

$c->query(1, 'CREATE TABLE plain (a int, b text)');
$c->query(1, 'ALTER TABLE plain REPLICA IDENTITY FULL');
$c->query(1, "INSERT INTO plain SELECT g, md5(g::text) FROM generate_series(1, $ROWS) g");
$c->sync;
my $update = apply_seconds('UPDATE plain SET b = b || \'x\'');
my $delete = apply_seconds('DELETE FROM plain WHERE a > 10');
note(sprintf '%d rows: UPDATE applied %.1f s, DELETE %.1f s after its commit', $ROWS, $update, $delete);
same('plain', 10, 'every row changed');

# A quadratic search examines 2 * 10^8 rows, more than 30 s of computing
in_time($update + $delete, '<', 30, 'the search is not quadratic');

# Rows that a hash must not mix up
$c->query(1, 'CREATE TABLE odd (n numeric, f float8, t text, j json, p point)');
$c->query(1, q{INSERT INTO odd SELECT (g % 10)::numeric(10, 2), 0, NULL, '{"a": 1}', '(1,2)' FROM generate_series(1, 3000) g});
$c->query(1, q{INSERT INTO odd SELECT g % 10, '-0', 't' || g % 3, '{"a":1}', '(1,2)' FROM generate_series(1, 3000) g});
$c->sync;
$c->query(1, q{
BEGIN;
UPDATE odd SET t = 'first' WHERE n = 3 AND t IS NULL;
UPDATE odd SET t = 'second' WHERE t = 'first' AND ctid IN (SELECT ctid FROM odd WHERE t = 'first' LIMIT 100);
INSERT INTO odd SELECT 77, 1, 'new', NULL, NULL FROM generate_series(1, 500);
UPDATE odd SET f = 2 WHERE n = 77;
DELETE FROM odd WHERE n = 77 AND ctid IN (SELECT ctid FROM odd WHERE n = 77 LIMIT 200);
DELETE FROM odd WHERE n = 5 AND scale(n) = 0;
DELETE FROM odd WHERE t = 'second';
COMMIT});
same('odd', 6000 + 500 - 200 - 300 - 100, 'rows that are alike');
is($c->query(2, 'SELECT count(*) FROM odd WHERE n = 5 AND scale(n) = 2'), 300, 'of equal rows the identical ones were taken');

# An index that hardly helps
$c->query(1, 'CREATE TABLE low (kind int, v text)');
$c->query(1, 'CREATE INDEX ON low (kind)');
$c->query(1, "INSERT INTO low SELECT g % 2, md5(g::text) FROM generate_series(1, $ROWS / 2) g");
$c->sync;
my $seconds = apply_seconds('UPDATE low SET v = v || kind WHERE kind = 1');
note(sprintf 'with an index of two values: %.1f s', $seconds);
same('low', $ROWS / 2, 'an index of two values');

# A hash that does not fit
$c->query(2, 'ALTER SYSTEM SET maintenance_work_mem = \'1MB\'');
$c->query(2, 'SELECT pg_reload_conf()');
$c->query(1, 'CREATE TABLE big AS SELECT g AS a, 1 AS b FROM generate_series(1, 100000) g');
$c->sync;
$c->query(1, 'UPDATE big SET b = 2 WHERE a <= 40');
same('big', 100000, 'more rows than maintenance_work_mem takes');

done_testing;
