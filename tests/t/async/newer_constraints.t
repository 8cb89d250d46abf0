# The constraints and generated columns of PostgreSQL 18 in an asynchronous cluster.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

plan skip_all => 'only PostgreSQL 18 and later have them' if postgres_version() < 18;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual', set => [ 'multimaster.max_apply_delay=1h', 'multimaster.ddl_timeout=1h' ]);
my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
my ($one, $two) = map { $c->session($_) } $c->nodes;

sub concurrently
{
	my ($first, $second) = @_;
	$c->sync;
	$c->pause_appliers;
	$one->query($first);
	$two->query($second);
	kill 'CONT', @exchange;
	return;
}

# ---- NOT ENFORCED ----

$one->query($_) for 'CREATE TABLE parent (id int PRIMARY KEY)',
	'CREATE TABLE child (id int PRIMARY KEY, u int UNIQUE, p int CONSTRAINT fk REFERENCES parent ON DELETE CASCADE NOT ENFORCED)',
	'INSERT INTO parent VALUES (1), (2)';
concurrently('DELETE FROM parent WHERE id = 1; INSERT INTO child VALUES (3, 3, 2)', 'INSERT INTO child VALUES (1, 1, 1), (2, 2, 99)');
$c->everywhere_is('SELECT id, p FROM child ORDER BY id', "1|1\n2|99\n3|2", 'the merge keeps rows that violate a key which is not enforced');

$one->query('DELETE FROM child WHERE p <> 2');
$c->sync;
$one->query('BEGIN; ALTER TABLE child ALTER CONSTRAINT fk ENFORCED');
$two->send('INSERT INTO parent VALUES (3)');
$c->wait_until_waits($two, "wait_event_type = 'Lock'");
$one->query('ROLLBACK');
is($two->received_state, '', 'a writer of the parent on another node waits while the key becomes enforced');

$one->query('ALTER TABLE child ALTER CONSTRAINT fk ENFORCED');
concurrently('DELETE FROM parent WHERE id = 3', 'INSERT INTO child VALUES (4, 4, 3)');
$c->everywhere_is('SELECT id FROM child', '3', 'from then on, the merge enforces it');

# ---- virtual columns ----

$one->query($_) for 'CREATE TABLE v (id int PRIMARY KEY, sum int GENERATED ALWAYS AS (a + b) CHECK (sum < 10), a int, b int, x int, y int,'
	. ' ratio int GENERATED ALWAYS AS (1 / (x - y)), CHECK (x <> y) NOT ENFORCED)',
	"SELECT mtm.set_column_merge('v')", 'INSERT INTO v (id, a, b, x, y) VALUES (1, 0, 0, 0, 1)';
concurrently('UPDATE v SET a = 6, x = 5', 'UPDATE v SET b = 6, y = 5');
$c->everywhere_is('SELECT sum, x, y FROM v', '6|5|5', 'only an enforced CHECK ties columns together, also through a virtual one');
concurrently('DELETE FROM v', 'UPDATE v SET a = 1');
$c->everywhere_is('SELECT count(*) FROM v', '0', 'a virtual column that cannot be computed does not stop the merge');

# ---- what the merge could not guarantee is refused ----

$one->query($_) for 'CREATE TABLE d (id int PRIMARY KEY, n int NOT NULL CHECK (n > 0) NOT ENFORCED, m int)',
	'INSERT INTO d VALUES (1, 1, NULL)', 'ALTER TABLE d ADD NOT NULL m NOT VALID', "SELECT mtm.set_delta_column('d', 'n')";
is($one->state($_), '0A000', $_) for "SELECT mtm.set_delta_column('d', 'm')",
	'ALTER TABLE d ADD g int GENERATED ALWAYS AS (n) CHECK (g > 0)',
	'ALTER TABLE d ADD g int GENERATED ALWAYS AS (nullif(n, 0)) NOT NULL',
	'CREATE TABLE room (id int4range, valid daterange, PRIMARY KEY (id, valid WITHOUT OVERLAPS))';

# ---- a NOT NULL constraint decides which unique key identifies the rows ----

# The deleted row's old key equals the other row's new one, and must not be mistaken for it
my $tables = 0;
for (
	[ 'k int UNIQUE', 'ALTER TABLE % ADD NOT NULL k' ],
	[ 'k int UNIQUE', 'ALTER TABLE % ADD CONSTRAINT k NOT NULL k NOT VALID', 'ALTER TABLE % VALIDATE CONSTRAINT k' ],
	[ 'z int NOT NULL UNIQUE', 'ALTER TABLE % DROP CONSTRAINT %_m_not_null' ])
{
	my $t = 'keyed' . $tables++;
	my ($column, @ddl) = map { s/%/$t/gr } @$_;
	my $change = pop @ddl;
	$one->query($_) for "CREATE TABLE $t (m int NOT NULL UNIQUE, $column, v int)", @ddl,
		"INSERT INTO $t VALUES (1, 2, 0), (2, 1, 0)", "DELETE FROM $t WHERE m = 2", $change;
	concurrently("UPDATE $t SET v = 1", "UPDATE $t SET v = 2");
	$c->everywhere_is("SELECT v FROM $t", '2', $change);
	$one->query("DROP TABLE $t");
}

done_testing();
