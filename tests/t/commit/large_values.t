# Values that are stored out of line: a large one arrives everywhere; updates of
# other columns do not send it again, as the log shows; without a primary key the
# old row travels, and so it does.
#
# VALUE_MB: size of the large value (100).

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;
use Time::HiRes qw(time);

my $mb = $ENV{VALUE_MB} // 100;
# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(nodes => 3, set => [ 'multimaster.max_log_size=8GB', 'multimaster.heartbeat_recv_timeout=5s' ]);

# where the log ends; what mtm.status() tells is a moment old
sub log_end
{
	my $end;
	poll_until(sub { $end = $c->query(1, 'SELECT log_last FROM mtm.status() WHERE log_last >= mtm.applied_index()') })
		or die 'node 1 does not tell where its log ends';
	return $end;
}

# entries that something adds to the log; large transactions travel in entries of up to 256 kB
sub entries_of
{
	my ($sql, $name) = @_;
	my $before = log_end();
	my $start = time;
	$c->query(1, "SET statement_timeout = 0; $sql");
	my $entries = log_end() - $before;
	note(sprintf '%s: %d entries, %.1f s', $name, $entries, time - $start);
	return $entries;
}

# the least number of entries that it takes, and a bit less
my $whole = int($mb * 1024 / 256 * 0.9);

$c->query(1, <<'SQL');
CREATE TABLE v (id int PRIMARY KEY, t text, n int DEFAULT 0);
ALTER TABLE v ALTER t SET STORAGE EXTERNAL;
CREATE TYPE holder AS (t text, n int);
CREATE TABLE held (id int PRIMARY KEY, h holder, a holder[], b bytea, j jsonb, n int DEFAULT 0);
CREATE TABLE bare (t text, n int DEFAULT 0);
ALTER TABLE bare ALTER t SET STORAGE EXTERNAL;
SQL
$c->sync;

cmp_ok(entries_of("INSERT INTO v VALUES (1, repeat(md5('a'), $mb * 32768))", "insert $mb MB"), '>', $whole,
	"a value of $mb MB goes through the log");
$c->everywhere_is("SELECT length(t), right(t, 32) = md5('a') FROM v", $mb * 1024 * 1024 . '|t', 'and is there everywhere');
cmp_ok(entries_of("UPDATE v SET n = n + 1", 'update of another column'), '<', 20,
	'an update of another column does not send it');
cmp_ok(entries_of("UPDATE v SET id = 2", 'update of the key'), '<', 20, 'nor does an update of the key');
cmp_ok(entries_of("UPDATE v SET t = t", 'update of the value with itself'), '<', 20, 'nor one that leaves it as it is');
$c->query(1, 'UPDATE v SET n = n + 1') for 1 .. 10;
$c->everywhere_is("SELECT id, n, length(t), right(t, 32) = md5('a') FROM v", '2|11|' . $mb * 1024 * 1024 . '|t',
	'every node has it after all that');
cmp_ok(entries_of("UPDATE v SET t = 'b' || left(t, 4000000)", 'update of the value'), '>', 4_000_000 * 0.9 / 262144,
	'a new value is sent');

# in a row without key, values that travel as text, and others
entries_of("INSERT INTO bare SELECT repeat(md5(g::text), 100000) FROM generate_series(1, 3) g", 'insert into a table without key');
cmp_ok(entries_of("UPDATE bare SET n = 1", 'update without key'), '>', 3 * 3_200_000 * 0.9 / 262144,
	'without a key the old row is sent, and with it the value');
entries_of(<<'SQL', 'composite types, bytea, jsonb');
INSERT INTO held SELECT 1, (repeat(md5('h'), 100000), 1)::holder, ARRAY[(repeat(md5('a'), 50000), 2)::holder, NULL],
	decode(repeat(md5('b'), 50000), 'hex'), jsonb_build_object('k', (SELECT string_agg(md5(g::text), '') FROM generate_series(1, 50000) g))
SQL
cmp_ok(entries_of("UPDATE held SET n = 1", 'update next to composite types'), '<', 20, 'compressed values are not sent again either');
$c->query(1, 'UPDATE held SET h.n = 5, a[2].t = (h).t');
$c->is_identical('all rows are the same');

done_testing();
