# Foreign keys of nodes that write without asking each other.  What one node does alone is no
# conflict, and arrives as it is.  What is one ends with the constraint true, and stops no merge.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');
my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
my ($one, $two) = map { $c->session($_) } $c->nodes;
my $rows = 'SELECT (SELECT array_agg(id ORDER BY id) FROM parent), (SELECT array_agg(ARRAY[id, p] ORDER BY id) FROM child)';
my $parent = 'CREATE TABLE parent (id int PRIMARY KEY, u int UNIQUE)';
my $schemas = 0;

sub child { my ($more) = @_; return "CREATE TABLE child (id int PRIMARY KEY, v int, p int REFERENCES parent $more)"; }

sub wait_for
{
	my ($here, $node, $there) = @_;
	my $position = $there->query('SELECT mtm.journal_position()');
	$here->query("SELECT mtm.wait_for_node($node, $position, '$TIMEOUT s')") eq 't' or die "what node $node wrote is not merged";
	return;
}

# Twice: what a merge does itself travels, too
sub settle
{
	for (1, 2)
	{
		wait_for($two, 1, $one);
		wait_for($one, 2, $two);
	}
	return;
}

sub begin_with
{
	my (@definitions) = @_;
	$schemas++;
	$_->query("SET search_path = s$schemas") for $one, $two;
	$one->query(join ';', 'BEGIN', "CREATE SCHEMA s$schemas", @definitions, 'INSERT INTO parent VALUES (1, 1), (2, 2)', 'COMMIT');
	return settle();
}

sub rows_are
{
	my ($expected, $name) = @_;
	settle();
	return is(join(' ', map { $_->query($rows) } $one, $two), "$expected $expected", $name);
}

sub apart
{
	my ($first, $second) = @_;
	$c->pause_appliers;
	$one->query("BEGIN; $first; COMMIT");
	$two->query("BEGIN; $second; COMMIT");
	kill 'CONT', @exchange;
	return;
}

# ---- one node alone ----

begin_with($parent, child(''));
$one->query('BEGIN; INSERT INTO child VALUES (1, 0, 1); DELETE FROM child; DELETE FROM parent WHERE id = 1; COMMIT');
rows_are('{2}|', 'a row that was referred to for a moment stays deleted');

$one->query($_) for 'SET session_replication_role = replica', 'INSERT INTO child VALUES (1, 0, 7), (2, 0, 2)', 'DELETE FROM parent',
	'RESET session_replication_role', 'UPDATE child SET v = 1';
rows_are('|{{1,7},{2,2}}', 'rows that are loaded with session_replication_role = replica');

begin_with($parent, child('ON DELETE CASCADE'));
$c->pause_appliers;
$one->query($_) for 'DELETE FROM parent', 'SET session_replication_role = replica', 'INSERT INTO child VALUES (1, 0, 1)', 'RESET session_replication_role';
kill 'CONT', @exchange;
rows_are('|{{1,1}}', 'also when they are merged together with a deletion that was checked');

begin_with($parent, child(''), 'ALTER TABLE child DISABLE TRIGGER ALL');
$one->query('INSERT INTO child VALUES (1, 0, 7)');
rows_are('{1,2}|{{1,7}}', 'and with the triggers disabled, as by pg_restore');

begin_with($parent, 'CREATE TABLE child (id int PRIMARY KEY, v int, p int)', 'INSERT INTO child VALUES (1, 0, 7), (2, 0, 8)',
	'ALTER TABLE child ADD FOREIGN KEY (p) REFERENCES parent NOT VALID');
$one->query('UPDATE child SET v = 1 WHERE id = 1; UPDATE child SET id = 3 WHERE id = 2');
rows_are('{1,2}|{{1,7},{3,8}}', 'old rows under a constraint that is NOT VALID');

begin_with($parent, child('ON DELETE CASCADE'), 'CREATE TABLE heir (PRIMARY KEY (id)) INHERITS (child)');
$one->query($_) for 'INSERT INTO heir VALUES (1, 0, 1)', 'DELETE FROM parent WHERE id = 1';
rows_are('{2}|{{1,1}}', 'a table that inherits has no part in the constraint');

begin_with($parent =~ s/id int/id bigint/r, 'CREATE TABLE narrow (p int REFERENCES parent)', child('') =~ s/p int/p bigint/r);
$one->query($_) for 'INSERT INTO narrow VALUES (1)', 'INSERT INTO parent VALUES (5000000000)', 'INSERT INTO child VALUES (1, 0, 5000000000)';
rows_are('{1,2,5000000000}|{{1,5000000000}}', 'columns of two types refer to the same key');

begin_with($parent, child(''), 'CREATE TABLE long (k text PRIMARY KEY REFERENCES long)', 'ALTER TABLE long ALTER k SET STORAGE EXTERNAL');
$one->query($_) for "INSERT INTO long VALUES (repeat('x', 2500))", 'BEGIN; DELETE FROM long; TRUNCATE long; INSERT INTO long VALUES (repeat($$y$$, 2500)); COMMIT';
rows_are('{1,2}|', 'a key that is stored out of line, in a table that is then emptied');

begin_with($parent =~ s/UNIQUE/, pad text/r, child(''));
$one->query($_) for "UPDATE parent SET pad = (SELECT string_agg(md5(g::text), '') FROM generate_series(1, 500) g)",
	'DELETE FROM parent WHERE id = 1', 'ALTER TABLE parent DROP pad';
rows_are('{2}|', 'definitions change while a large deleted row is kept');

begin_with($parent, 'CREATE TABLE own (id int PRIMARY KEY)', "SELECT mtm.make_table_local('own')", child('') =~ s/parent/own/r);
$one->query('INSERT INTO own VALUES (7); INSERT INTO child VALUES (1, 0, 7)');
rows_are('{1,2}|{{1,7}}', 'a parent in a local table');

# Any transactions: the same ones on temporary tables tell what one server makes of them
my @family = ($parent, child('ON UPDATE CASCADE DEFERRABLE INITIALLY DEFERRED'),
	'CREATE TABLE other (id int PRIMARY KEY, v int REFERENCES child ON DELETE CASCADE, p int REFERENCES parent (u) ON DELETE SET NULL)');
my %columns = (parent => [qw(id u)], child => [qw(id v p)], other => [qw(id v p)]);
my $alone = $c->session(1);
begin_with(@family);
$alone->query($_) for (map { s/TABLE/TEMP TABLE/r } @family), 'INSERT INTO parent VALUES (1, 1), (2, 2)';
srand $SEED;

sub any_of { my (@choice) = @_; return $choice[ rand @choice ]; }

sub any_statement
{
	my $table = any_of(sort keys %columns);
	my $insert = "INSERT INTO $table VALUES (" . join(', ', map { any_of(1 .. 4) } @{ $columns{$table} }) . ')';
	my $where = 'WHERE id = ' . any_of(1 .. 4);
	return any_of($insert, $insert, "DELETE FROM $table $where",
		"UPDATE $table SET " . any_of(@{ $columns{$table} }) . ' = ' . any_of(1 .. 4) . " $where");
}

sub if_allowed { my ($sql) = @_; return "BEGIN $sql; EXCEPTION WHEN integrity_constraint_violation THEN END"; }

for (1 .. 600)
{
	my $sql = if_allowed(join ';', (map { if_allowed(any_statement()) } 0 .. rand 12), 'SET CONSTRAINTS ALL IMMEDIATE');
	$_->query("DO \$\$ $sql \$\$") for $one, $alone;
}
settle();
my $all = 'SELECT ' . join ', ', map { "(SELECT array_agg(t ORDER BY id) FROM $_ t)" } sort keys %columns;
is($_->query($all), $alone->query($all), 'random transactions') for $one, $two;
is($two->query('SELECT count(*) FROM mtm.journal1'), 0, 'in all that, the other node has changed nothing by itself');
is($_->query('SELECT count(*) FROM mtm.conflict_history'), 0, 'and there was no conflict') for $one, $two;

# ---- one deletes what the other refers to ----

my ($delete, $refer) = ('DELETE FROM parent WHERE id = 1', 'INSERT INTO child VALUES (1, 0, 1)');
for (
	[ 'a default that is not there either', '{2}|', $parent, child('ON DELETE SET DEFAULT DEFAULT 9') ],
	[ 'a NULL that a CHECK forbids', '{2}|', $parent, child('ON DELETE SET NULL CHECK (p IS NOT NULL)') ],
	[ 'a table without a key cannot lose its row', '{1,2}|{{1,1}}', $parent, child('ON DELETE CASCADE') =~ s/PRIMARY KEY//r ],
	[ 'a column named like the row in our queries', '{2}|{{1,NULL}}', $parent, child('ON DELETE SET NULL, x int DEFAULT 1') ],
	[ 'the same in the row that comes back', '{1,2}|{{1,1}}', $parent =~ s/ u / x /r, child('') ],
	[ 'a constraint that is NOT VALID', '{2}|', $parent, 'CREATE TABLE child (id int PRIMARY KEY, v int, p int)',
		'ALTER TABLE child ADD FOREIGN KEY (p) REFERENCES parent ON DELETE CASCADE NOT VALID' ],
	[ 'a row of a partition comes back', '{1,2}|{{1,1}}', 'CREATE TABLE parent (id int PRIMARY KEY, u int) PARTITION BY RANGE (id)',
		'CREATE TABLE part (u int, id int NOT NULL)', 'ALTER TABLE parent ATTACH PARTITION part DEFAULT', child('') ])
{
	my ($name, $expected, @definitions) = @$_;
	begin_with(@definitions);
	apart($delete, $refer);
	rows_are($expected, $name);
}

begin_with($parent =~ s/UNIQUE/UNIQUE NOT NULL/r, child('') =~ s/PRIMARY KEY//r);
apart("$delete; UPDATE parent SET u = 1", $refer);
rows_are('{1,2}|{{1,1}}', 'for a row without a key, an update that is in the way is undone');
like(join(' ', map { $_->query("SELECT resolution FROM mtm.conflict_history WHERE nspname = 's$schemas' AND conflict_type = 'parent_missing'") } $one, $two),
	qr/undo_delete/, 'and the history of the node that was first has it');

begin_with($parent, child(''));
apart('UPDATE parent SET id = 3, u = 3 WHERE id = 1', $refer);
rows_are('{2,3}|{{1,3}}', 'a child follows a key that was changed');

begin_with($parent, child('ON DELETE CASCADE'));
apart('UPDATE parent SET u = 7 WHERE id = 2', 'UPDATE parent SET u = 7 WHERE id = 1; INSERT INTO child VALUES (1, 0, 2)');
rows_are('{1,2}|{{1,2}}', 'an update that loses a unique value costs no row');

begin_with('CREATE DOMAIN d AS int', $parent =~ s/u int/u d/r, child(''));
$one->query('ALTER DOMAIN d ADD CHECK (VALUE > 1) NOT VALID');
settle();
apart('DELETE FROM parent', 'INSERT INTO child VALUES (1, 0, 1), (2, 0, 2)');
rows_are('{2}|{{2,2}}', 'a row that its domain no longer allows stays deleted, and others come back');

# What is checked again in the same transaction counts again
begin_with($parent, child('ON DELETE CASCADE'));
apart("SET LOCAL session_replication_role = replica; INSERT INTO child VALUES (7, 0, 7); RESET session_replication_role; $delete",
	"SET LOCAL session_replication_role = replica; INSERT INTO child VALUES (8, 0, 8); RESET session_replication_role; $refer");
rows_are('{2}|{{7,7},{8,8}}', 'only rows that were not checked are left alone');

# ---- the row that is to come back refers to a deleted one itself ----

sub with_grandparent
{
	my ($action, @more) = @_;
	return begin_with('CREATE TABLE top (id int PRIMARY KEY)', 'INSERT INTO top VALUES (1), (2)', $parent =~ s/UNIQUE/UNIQUE REFERENCES top $action/r, @more);
}

sub own_entries { return join ' ', map { $_->query('SELECT count(*) FROM mtm.journal1') } $one, $two; }

my $delete_both = "$delete; DELETE FROM top WHERE id = 1";
for (
	[ 'both come back', '{1,2}|{{1,1}}', '', child('') ],
	[ 'it comes back without the other', '{1,2}|{{1,1}}', 'ON DELETE SET NULL', child('') ],
	[ 'not if it is referred to by that very column', '{2}|', 'ON DELETE SET NULL', child('(u)') ],
	[ 'nor if it cannot be without', '{2}|', 'ON DELETE SET NULL NOT NULL', child('') ],
	[ 'a cascade is undone from its top', '{1,2}|{{1,1}}', 'ON DELETE CASCADE', child('') ],
	[ 'also for a row without a key', '{1,2}|{{1,1}}', 'ON DELETE CASCADE', child('') =~ s/PRIMARY KEY//r ])
{
	my ($name, $expected, @definitions) = @$_;
	with_grandparent(@definitions);
	apart($delete_both, $refer);
	rows_are($expected, $name);
	my $entries = own_entries();
	settle();
	is(own_entries(), $entries, 'and the nodes come to rest');
}

with_grandparent('ON DELETE CASCADE', child(''), 'CREATE TABLE holds (id int PRIMARY KEY REFERENCES top)');
apart($delete_both, "$refer; INSERT INTO holds VALUES (1)");
rows_are('{1,2}|{{1,1}}', 'and if the other comes back for a reason of its own');

begin_with($parent, child('ON DELETE CASCADE'), 'CREATE TABLE holds (id int PRIMARY KEY REFERENCES parent)');
apart($delete, "$refer; INSERT INTO holds VALUES (1)");
rows_are('{1,2}|{{1,1}}', 'nothing goes with a row that comes back');

begin_with($parent =~ s/UNIQUE/REFERENCES parent/r, child(''));
$one->query('UPDATE parent SET u = 3 - id');
settle();
apart('DELETE FROM parent', $refer);
rows_are('{1,2}|{{1,1}}', 'rows that refer to each other');

begin_with($parent, child('ON DELETE SET NULL CHECK (p IS NOT NULL OR id = 2)'));
apart($delete, "$refer, (2, 0, 1)");
rows_are('{2}|{{2,NULL}}', 'a row that cannot be set takes no other with it');

for ([ 'text', map { [ $_, $_ ] } '', 'a b', 'a"b', '\\', 'x\\y', '.5', '(1,2)', 'a.b' ], [ 'numeric', [ '1.50', '1.5' ], [ '2', '2.0' ], [ '-0.5', '-.50' ] ],
	[ 'interval', [ '1 day', '24 hours' ] ], [ 'bpchar', [ 'a', 'a ' ] ])
{
	my ($type, @pairs) = @$_;
	my ($keys, $references) = map { my $side = $_; join ', ', map { "('$_->[$side]')" } @pairs } 0, 1;
	begin_with($parent, "CREATE TABLE p (k $type PRIMARY KEY)", "CREATE TABLE c (k $type PRIMARY KEY REFERENCES p)", "INSERT INTO p VALUES $keys");
	apart('DELETE FROM p', "INSERT INTO c VALUES $references");
	settle();
	is($one->query('SELECT count(*) FROM p JOIN c USING (k)'), scalar @pairs, "deleted rows are found by keys of type $type");
}

begin_with(q{CREATE FUNCTION in_path() RETURNS bool LANGUAGE plpgsql AS 'BEGIN PERFORM FROM child; RETURN true; END'},
	$parent =~ s/UNIQUE/CHECK (in_path())/r, child(''));
apart($delete, $refer);
rows_are('{2}|', 'a CHECK that fails in the merge is one that forbids');

begin_with($parent, child('ON DELETE CASCADE'), q{CREATE FUNCTION never() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'never'; END $$},
	'CREATE TRIGGER never BEFORE DELETE ON child FOR EACH ROW EXECUTE FUNCTION never()', 'ALTER TABLE child ENABLE ALWAYS TRIGGER never');
apart($delete, $refer);
rows_are('{2}|', 'but a trigger cannot prevent a repair');

begin_with($parent, 'CREATE SEQUENCE s START 100', child("ON DELETE SET DEFAULT DEFAULT nextval('s')"));
apart($delete, $refer);
rows_are('{2}|', 'a default that is another one each time, and never there');

begin_with($parent, 'CREATE TABLE middle (id int PRIMARY KEY, p int REFERENCES parent ON DELETE CASCADE) PARTITION BY RANGE (id)',
	'CREATE TABLE part (p int, id int NOT NULL)', 'ALTER TABLE middle ATTACH PARTITION part DEFAULT', child('ON DELETE CASCADE') =~ s/parent/part/r);
$c->pause_appliers;
$one->query($delete);
$two->query('INSERT INTO middle VALUES (7, 1); INSERT INTO child VALUES (1, 0, 7)');
kill 'CONT', $exchange[1];
wait_for($two, 1, $one);
is($two->query($rows), '{2}|', 'a constraint that only a partition has');
kill 'CONT', $exchange[0];
settle();

# ---- a session inserts the row that is to come back ----

begin_with($parent, child(''));
$c->pause_appliers;
$one->query($_) for $delete, 'BEGIN', 'INSERT INTO parent VALUES (1, 5)';
$two->query($refer);
kill 'CONT', $exchange[0];
ok(poll_until(sub { $alone->query("SELECT pg_blocking_pids($exchange[0]) <> '{}'") eq 't' }), 'the merge waits for a session');
$one->query('COMMIT');
wait_for($one, 2, $two);
kill 'CONT', $exchange[1];
rows_are('{1,2}|{{1,1}}', 'whose row is the one that is referred to');

# ---- many rows ----

begin_with($parent, child(''), 'CREATE INDEX ON child (p)');
$one->query('INSERT INTO parent SELECT generate_series(3, 20000)');
settle();
apart('DELETE FROM parent', 'INSERT INTO child SELECT g, 0, g FROM generate_series(1, 20000, 10) g');
settle();
is($_->query('SELECT count(*), count(p) FROM parent LEFT JOIN child ON p = parent.id'), '2000|2000', 'many of many deleted rows come back') for $one, $two;

# ---- the transaction that deletes takes an hour ----

begin_with($parent, child(''));
$c->pause_appliers;
$one->query($_) for 'BEGIN', $delete, "SET LOCAL allow_system_table_mods = on; UPDATE mtm.deleted_rows SET deleted_at = deleted_at - interval '1 hour'", 'COMMIT';
$two->query($refer);
kill 'TERM', @exchange;
kill 'CONT', @exchange;
rows_are('{1,2}|{{1,1}}', 'an exchange process that begins by tidying up leaves the row that has to come back');

done_testing;
