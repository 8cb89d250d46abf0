# While a node is away, the journal grows into its next tables.  What is known of a row may then stand
# in several of them, and the newest counts.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster qw(poll_until);
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v text)');
$c->query(1, 'CREATE TABLE large (id int PRIMARY KEY, v text); ALTER TABLE large ALTER v SET STORAGE EXTERNAL');
$c->query(1, "INSERT INTO t SELECT g, 'first' FROM generate_series(1, 100) g");
my $inserted = $c->query(1, 'SELECT mtm.journal_position()');
ok(poll_until(sub { $c->query(1, 'SELECT coalesce(max(upto), 0) FROM mtm.progress WHERE node = 0') > $inserted }),
	'all nodes know the rows');

# Node 2 changes them, and is gone before node 1 hears of it
my $exchange = $c->worker_pid(1, 'applier');
$c->pause_appliers(1);
$c->query(2, "UPDATE t SET v = 'older'");
$c->stop(2);
kill 'CONT', $exchange;

my $tables = "SELECT string_agg(serial::text, ' ' ORDER BY serial) FROM mtm.generations";
is($c->query(1, $tables), '0 0 1', 'the journal is in its first tables');
$c->query(1, "INSERT INTO large SELECT g, repeat(md5(g::text), 32768) FROM generate_series(1, 70) g");
ok(poll_until(sub { $c->query(1, $tables) eq '0 1 2' }), 'and grows into the next ones');
$c->query(1, "UPDATE t SET v = 'newer' WHERE id <= 50");

$c->start(2);
$c->everywhere_is('SELECT v, count(*) FROM t GROUP BY v ORDER BY v', "newer|50\nolder|50", 'the newer change stays on all nodes');
is($c->query(1, "SELECT count(*) FROM mtm.conflict_history WHERE remote_row->>'v' = 'older'"), '50', 'what it replaced is in the history');
ok(poll_until(sub { $c->query(1, $tables) =~ /^0 0 / }), 'the tables are emptied when all have what is in them');

done_testing;
