# A transaction's keys must fit into one log entry: beyond that, whole tables are certified.
# long/limits.t tests the other fixed limits.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed', set => [ 'autovacuum=off', 'multimaster.heartbeat_recv_timeout=10s', 'multimaster.writeset_compression=off' ]);
$c->set_leader(1);
my $session = $c->session(2);
$session->query('CREATE TABLE other (n int)');
$session->query("CREATE TABLE $_ (id int PRIMARY KEY, v int); INSERT INTO $_ SELECT g, 0 FROM generate_series(0, 33000) g") for 'a', 'b';

# The keys of a DELETE have their largest size once something else has committed.  Two tables
# have one key each for themselves, and a short and a long one for the kinds of access.
my $FITTING_ROWS = int((1024 * 1024 - 68 - 128 * 1024 - 2 * 9) / 17) - 4;

# Locks take the same keys as a DELETE, and NOTIFY is a write without keys.  Returns the SQLSTATE of COMMIT.
sub commit_beside
{
	my ($in_a, $in_b, $concurrent) = @_;
	$c->sync;
	$session->query("BEGIN; SELECT count(*) FROM (SELECT FROM a WHERE id BETWEEN 1 AND $in_a FOR UPDATE) r;
		SELECT count(*) FROM (SELECT FROM b WHERE id BETWEEN 1 AND $in_b FOR UPDATE) r; NOTIFY locked");
	$c->query(3, $concurrent);
	$c->sync;
	return $session->state('COMMIT');
}

my $other_row = 'INSERT INTO other SELECT id FROM a WHERE id = 0 FOR KEY SHARE';
my $other_table = 'INSERT INTO other VALUES (1)';
is(commit_beside(30000, $FITTING_ROWS - 30000, $other_row), '', 'keys that just fit are certified row by row');
is(commit_beside(30000, $FITTING_ROWS - 29999, $other_row), '40001', 'with one more, the largest table is certified as a whole');
is(commit_beside(30000, $FITTING_ROWS - 29999, $other_row =~ s/FROM a/FROM b/r), '', 'and only that table');
is(commit_beside(32767, 1, $other_row), '', 'one row less than the limit of a table');
is(commit_beside(32768, 1, $other_row), '40001', 'at that limit it is certified as a whole');
is(commit_beside(32769, 32767, $other_table), '', 'more row locks than are replicated one by one');

# Deletes all old rows of a table while node 3 commits something, and returns the SQLSTATE of COMMIT
sub purge_beside
{
	my ($concurrent) = @_;
	$c->sync;
	$session->query('BEGIN; DELETE FROM orders WHERE id BETWEEN 1 AND 17000');
	$c->query(3, $concurrent);
	$c->sync;
	return $session->state('COMMIT');
}

$session->query('CREATE TABLE orders (id int PRIMARY KEY, u int UNIQUE, v int); CREATE TABLE line (id int REFERENCES orders)');
$session->query('INSERT INTO orders SELECT g, g FROM generate_series(0, 17000) g');
is(purge_beside('INSERT INTO line VALUES (16999)'), '40001', 'a purge fails if one of its rows gets a child');
$c->query(3, 'DELETE FROM line');
is(purge_beside('BEGIN; INSERT INTO orders VALUES (-1); INSERT INTO line VALUES (-1); COMMIT; BEGIN; UPDATE orders SET v = 1 WHERE id = 0; COMMIT;'
		. 'INSERT INTO orders SELECT g, g FROM generate_series(20001, 37000) g'),
	'', 'but not because of a new row with a child, an update of another row, or a bulk load');
$c->everywhere_is('SELECT count(*) FROM orders', 17002, 'all of which are kept');

$session->query('BEGIN; DELETE FROM a WHERE id < 32767; SAVEPOINT s; DELETE FROM a; ROLLBACK TO s; DELETE FROM b WHERE id < 32767');
$c->query(2, $other_table);
is($session->state('COMMIT'), '', 'a purge of two tables, whose row keys a rollback has brought back');
$c->everywhere_is("SELECT min(id), count(*) FROM $_", '32767|234', "the remaining rows of $_") for 'a', 'b';
$session->close;

done_testing();
