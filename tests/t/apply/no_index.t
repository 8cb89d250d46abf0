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

my $ROWS = $ENV{MTM_TEST_ROWS} // 20_000;

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(nodes => 2, set => [ 'maintenance_work_mem=1MB', 'autovacuum=off', 'multimaster.heartbeat_recv_timeout=5s' ]);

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

$c->query(1, 'CREATE TABLE plain (a int, b text)');
$c->query(1, 'ALTER TABLE plain REPLICA IDENTITY FULL');
$c->query(1, "INSERT INTO plain SELECT g, md5(g::text) FROM generate_series(1, $ROWS) g");
$c->sync;

# The search is not quadratic.  The statistics of the second statement include the first.
reads_at_most('plain', "UPDATE plain SET b = b || 'x'", $ROWS, 10 * $ROWS, 'every row changed');
reads_at_most('plain', 'DELETE FROM plain WHERE a > 10', 2 * $ROWS - 10, 20 * $ROWS, 'nearly every row deleted');
is($c->query(2, 'SELECT count(*) FROM plain'), 10, 'ten are left');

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

# Runs a transaction that changes so many rows, and checks how many node 2 reads for it
sub reads_at_most
{
	my ($table, $sql, $changes, $limit, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $stats = "FROM pg_stat_user_tables WHERE relname = '$table'";
	$c->query(1, $sql);
	$c->sync;
	ok(poll_until(sub { $c->query(2, "SELECT n_tup_upd + n_tup_del >= $changes $stats") eq 't' }), "$name: statistics are reported");
	cmp_ok($c->query(2, "SELECT seq_tup_read + coalesce(idx_tup_fetch, 0) $stats"), '<=', $limit, "$name: rows read");
	same($table, $c->query(1, "SELECT count(*) FROM $table"), $name);
	return;
}

# A statement that changes every nth row, in an order unrelated to that of the table
sub shuffled
{
	my ($table, $statement, $n) = @_;
	return "DO \$\$ DECLARE t tid; BEGIN
		FOR t IN SELECT ctid FROM $table ORDER BY md5(ctid::text) LIMIT (SELECT count(*) / $n FROM $table)
		LOOP $statement WHERE ctid = t; END LOOP; END \$\$;";
}

$c->query(1, q{
CREATE TABLE big (a int, b int);
CREATE TABLE low (kind int, v text);
CREATE INDEX ON low (kind);
CREATE TYPE wrapped AS (j json);
CREATE TABLE unhashable (p point, w wrapped, long text);
CREATE TABLE account (tenant int, state int, id int);
CREATE INDEX ON account (tenant, state);
CREATE UNIQUE INDEX ON account (id)});
$c->query(1, q{
INSERT INTO big SELECT g % 100000, 1 FROM generate_series(1, 150000) g;
INSERT INTO low SELECT g % 2, md5(g::text) FROM generate_series(1, 10000) g;
INSERT INTO unhashable SELECT '(1,2)', ROW(to_json(g % 50))::wrapped, lpad((g / 50)::text, 3000) FROM generate_series(1, 1000) g;
INSERT INTO account SELECT 0, 0, generate_series(1, 5000)});

# The scan can also meet new row versions in the table's last page.  Since PostgreSQL 16, a bulk insert
# leaves up to 64 empty pages at the end, which have room for all 5,000.
reads_at_most('big', shuffled('big', 'UPDATE big SET b = 2', 30) . 'DELETE FROM big WHERE b = 2',
	10_000, postgres_version() >= 16 ? 155_000 : 150_300, 'more rows than fit in maintenance_work_mem');
ok(poll_until(sub { $c->query(2, 'SELECT count(*) = 0 FROM pg_ls_tmpdir()') eq 't' }), 'temporary files are removed');
reads_at_most('low', shuffled('low', 'UPDATE low SET v = v || kind', 2), 5000, 12_500, 'an index of two values');
reads_at_most('unhashable', shuffled('unhashable', 'DELETE FROM unhashable', 2), 500, 1000, 'long values and types without a hash function');
reads_at_most('account', shuffled('account', 'DELETE FROM account', 100), 50, 50, 'a unique index beside a wider one');

my %unique = (expression => '(lower(mail))', partial => '(mail) WHERE n > 0', pattern => '(mail text_pattern_ops)',
	collated => '(mail COLLATE "POSIX" DESC)', tenant => '(n, lower(mail))');
for my $table (sort keys %unique)
{
	$c->query(1, "CREATE TABLE $table (mail text, n int); CREATE UNIQUE INDEX ON $table $unique{$table};
		INSERT INTO $table SELECT 'User' || g, 1 FROM generate_series(1, 2000) g");
	reads_at_most($table, shuffled($table, "UPDATE $table SET mail = mail || 'x'", 100) . shuffled($table, "DELETE FROM $table", 100),
		40, 40, "a unique index on $unique{$table}");
}
$c->query(1, $_) for 'UPDATE partial SET n = 0', "DELETE FROM partial WHERE mail > 'User2'", 'UPDATE expression SET mail = NULL, n = length(mail)',
	'DELETE FROM expression WHERE n = 8';
same($_, $c->query(1, "SELECT count(*) FROM $_"), "$_: rows that the index cannot find") for qw(partial expression);

$c->query(1, q{DELETE FROM plain WHERE a = 10; ALTER TABLE plain ALTER a TYPE bigint, ADD c int DEFAULT 1; DELETE FROM plain WHERE a = 9;
	TRUNCATE plain; INSERT INTO plain VALUES (7), (8); DELETE FROM plain WHERE a = 8});
same('plain', 1, 'a table that is rewritten between the searches');

done_testing;
