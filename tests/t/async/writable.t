# DDL that would leave a table unable to take writes is refused, and a NOT NULL unique key serves
# where a table has no primary key.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');
my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
my ($one, $two) = map { $c->session($_) } $c->nodes;

$one->query($_) for 'BEGIN',
	'CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL, place int, price money NOT NULL UNIQUE)',
	"SELECT mtm.set_delta_column('t', 'n')",
	'CREATE UNLOGGED TABLE scratch (a int, EXCLUDE USING btree (a WITH =))',
	'CREATE TABLE parts (a int) PARTITION BY LIST (a)', 'CREATE TABLE first PARTITION OF parts FOR VALUES IN (1)',
	"SELECT mtm.make_table_local('parts')", 'ALTER TABLE parts ADD UNIQUE (a) DEFERRABLE',
	'CREATE TABLE bare (a int, n int NOT NULL) PARTITION BY LIST (a)', "SELECT mtm.set_delta_column('bare', 'n')",
	'CREATE TABLE loose (a int)',
	'CREATE TABLE own (a int)', "SELECT mtm.make_table_local('own')",
	'COMMIT';
for (
	[ 'ALTER TABLE t ADD UNIQUE (place) DEFERRABLE', 't', 'deferrable' ],
	[ 'ALTER TABLE t ADD EXCLUDE USING btree (place WITH =)', 't', 'exclusion' ],
	[ 'ALTER TABLE t ADD r regclass UNIQUE', 't', 'name objects' ],
	[ 'ALTER TABLE t ALTER id TYPE money', 't', 'hash function' ],
	[ 'ALTER TABLE t REPLICA IDENTITY USING INDEX t_price_key', 't', 'hash function' ],
	[ 'ALTER TABLE t ALTER n DROP NOT NULL', 't', 'delta column' ],
	[ 'ALTER TABLE t ADD CHECK (n > 0) NOT VALID', 't', 'delta column' ],
	[ q{DO 'BEGIN CREATE INDEX ON t (n); END'}, 't', 'delta column' ],
	[ 'ALTER TABLE scratch SET LOGGED', 'scratch', 'exclusion' ],
	[ 'CREATE TABLE copied (LIKE scratch INCLUDING ALL)', 'copied', 'exclusion' ],
	[ 'CREATE TABLE part PARTITION OF parts DEFAULT', 'part', 'deferrable' ],
	[ 'ALTER TABLE parts ATTACH PARTITION loose DEFAULT', 'loose', 'deferrable' ],
	[ 'CREATE TABLE prices (p money PRIMARY KEY) PARTITION BY RANGE (p)', 'prices', 'hash function' ],
	[ 'ALTER TABLE bare ADD UNIQUE (a) DEFERRABLE', 'bare', 'deferrable' ],
	[ 'CREATE INDEX ON bare (n)', 'bare', 'delta column' ],
	[ 'CREATE SCHEMA s CREATE TABLE flags (b bit(3) PRIMARY KEY)', 'flags', 'hash function' ])
{
	my ($sql, $table, $cause) = @$_;
	like(($c->try(1, $sql))[1], qr/^0A000: table "$table" would accept no writes.*$cause.*make_table_local/s, $sql);
}
is($one->state('ALTER TABLE own ADD UNIQUE (a) DEFERRABLE'), '', 'a local table can have such a constraint');
is($one->state('ALTER TABLE own RENAME TO mine'), '', 'and can be renamed with it');
is($one->state($_), '', "the last local partition: $_")
	for 'ALTER TABLE parts DETACH PARTITION first', 'ALTER TABLE parts ATTACH PARTITION first DEFAULT', 'DROP TABLE first';
$two->query('INSERT INTO t VALUES (1, 2, 3, 4)');
$c->everywhere_is('SELECT id, n, place FROM t', '1|2|3', 'the table still takes writes');

# ---- a unique key in place of the primary key ----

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

$one->query('CREATE TABLE link (a int NOT NULL, b int NOT NULL, v text, UNIQUE (a, b))');
$one->query('INSERT INTO link SELECT g, g FROM generate_series(1, 3) g');
concurrently("UPDATE link SET v = 'earlier'", "DELETE FROM link WHERE a = 1; UPDATE link SET v = 'later' WHERE a = 2");
$c->everywhere_is('SELECT * FROM link ORDER BY a', "2|2|later\n3|3|earlier", 'updates and deletes are merged');

$one->query('DELETE FROM link WHERE a = 2');
$two->query('REINDEX TABLE CONCURRENTLY link');
$two->query("UPDATE link SET v = 'reindexed' WHERE a = 3");
$c->everywhere_is('SELECT * FROM link', '3|3|reindexed', 'also after one node has replaced the index');

$one->query("CREATE TABLE person (id int NOT NULL UNIQUE, email text NOT NULL UNIQUE); INSERT INTO person VALUES (1, 'a')");
concurrently('DELETE FROM person', "UPDATE person SET email = 'b'");
$c->everywhere_is('SELECT count(*) FROM person', '0', 'a number is preferred to text, so a new address makes no new row');

$one->query('CREATE TABLE weak (a int UNIQUE, b int NOT NULL); CREATE UNIQUE INDEX ON weak (b) WHERE b > 0');
$one->query('INSERT INTO weak VALUES (1, 1)');
is($one->state('DELETE FROM weak'), '55000', 'a nullable or partial key does not serve');
$one->query($_) for 'ALTER TABLE weak ADD id uuid PRIMARY KEY DEFAULT gen_random_uuid()', 'UPDATE weak SET b = 2';
$c->everywhere_is('SELECT a, b FROM weak', '1|2', 'one statement gives existing rows a key');

# The deleted row's old key equals the other row's new one, and must not be mistaken for it
my $tables = 0;
for (
	[ 'k int NOT NULL', 'CREATE UNIQUE INDEX ON % (k)' ],
	[ 'k int NOT NULL', 'ALTER TABLE % ADD PRIMARY KEY (k)' ],
	[ 'k int UNIQUE', 'ALTER TABLE % ALTER k SET NOT NULL' ],
	[ 'z int NOT NULL UNIQUE', 'ALTER TABLE % RENAME z TO k' ],
	[ 'z int NOT NULL UNIQUE', 'ALTER TABLE % ALTER m DROP NOT NULL' ],
	[ 'z int NOT NULL UNIQUE', 'ALTER TABLE % DROP m' ],
	[ 'z int NOT NULL', 'CREATE UNIQUE INDEX %_z ON % (z)', 'ALTER TABLE % ADD PRIMARY KEY USING INDEX %_z' ],
	[ 'z int', 'ALTER TABLE % ALTER m TYPE int USING z' ])
{
	my $t = 'keyed' . $tables++;
	my ($column, @ddl) = map { s/%/$t/gr } @$_;
	my $change = pop @ddl;
	$one->query($_) for "CREATE TABLE $t (m int NOT NULL UNIQUE, $column, v int)", @ddl,
		"INSERT INTO $t VALUES (1, 2, 0), (2, 1, 0)", "DELETE FROM $t WHERE m = 2", $change;
	concurrently("UPDATE $t SET v = 1", "UPDATE $t SET v = 2");
	$c->everywhere_is("SELECT v FROM $t", '2', $change);
}

done_testing();
