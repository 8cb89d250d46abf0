# Rows that C code writes past the table access method, and catalogs that change
# without a statement for it, can't be sent to other nodes: whoever does it is told.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use MtmCluster;
use MtmFunctions;
use Test::More;

my $library = build_library();
my $c = MtmCluster->new(override => ['share_unlogged_tables=off'], nodes => 2);
$c->script(1, <<"SQL");
CREATE FUNCTION remove_first(regclass) RETURNS bool LANGUAGE c AS '$library', 'remove_first';
CREATE TABLE job (id int PRIMARY KEY, note text);
INSERT INTO job SELECT i, repeat('x', 5000) FROM generate_series(1, 20) i;
CREATE TABLE here (id int PRIMARY KEY);
INSERT INTO here SELECT generate_series(1, 20);
SELECT mtm.make_table_local('here');
CREATE UNLOGGED TABLE cache (id int);
INSERT INTO cache SELECT generate_series(1, 20);
CREATE TYPE colour AS ENUM ('red', 'green');
SQL
$c->sync;

# All statements of $sql are one transaction
sub refused
{
	my ($name, $error, $sql) = @_;
	my (undef, $got) = $c->try(1, $sql);
	return like($got, $error, $name);
}

sub accepted
{
	my ($name, $sql) = @_;
	my (undef, $got) = $c->try(1, $sql);
	return is($got, '', $name);
}

my $no_sql = qr/^0A000: .*change of table "job" that a C function made without SQL.*make_table_local/s;

refused('a row that a C function deletes', $no_sql, q{SELECT remove_first('job')});
refused('with others that a statement deletes', $no_sql,
	q{DELETE FROM job WHERE id > 18; SELECT remove_first('job'); INSERT INTO job VALUES (30)});
refused('before DDL', $no_sql, q{SELECT remove_first('job'); ALTER TABLE job ADD COLUMN late int});
refused('in a subtransaction', $no_sql,
	q{DO $$ BEGIN INSERT INTO job VALUES (31); BEGIN PERFORM remove_first('job'); EXCEPTION WHEN division_by_zero THEN NULL; END; END $$});
refused('after TRUNCATE', $no_sql, q{TRUNCATE job; INSERT INTO job VALUES (1), (2); SELECT remove_first('job')});
refused('in a transaction that is prepared', qr/^0A000: .*"job"|^55000/, q{BEGIN; SELECT remove_first('job'); PREPARE TRANSACTION 'p'});
accepted('one that was rolled back',
	q{DO $$ BEGIN INSERT INTO job VALUES (40, 'a'); BEGIN UPDATE job SET note = 'b' WHERE id < 5; PERFORM remove_first('job'); PERFORM 1 / 0;
		EXCEPTION WHEN division_by_zero THEN INSERT INTO job VALUES (41, 'b'); END; UPDATE job SET note = 'c' WHERE id = 40; END $$});
accepted('a local table', q{SELECT remove_first('here')});
accepted('an unlogged table', q{SELECT remove_first('cache')});
accepted('a temporary table', q{CREATE TEMP TABLE t AS SELECT 1 AS id; SELECT remove_first('t')});
accepted('statements of all kinds',
	q{BEGIN; INSERT INTO job VALUES (41, 'x'), (50, 'y') ON CONFLICT (id) DO UPDATE SET note = repeat('z', 9000); CREATE TABLE made AS SELECT * FROM job;
		DELETE FROM made; ALTER TABLE job ADD COLUMN n int DEFAULT random() * 10; SAVEPOINT a; INSERT INTO job VALUES (51); RELEASE a; DROP TABLE made; COMMIT});
$c->everywhere_is(q{SELECT count(*), sum(id), md5(string_agg(note, ',' ORDER BY id)) FROM job},
	$c->query(1, q{SELECT count(*), sum(id), md5(string_agg(note, ',' ORDER BY id)) FROM job}), 'all nodes have the same rows');

my $no_statement = qr/^0A000: .*direct change of system catalog "\w+".*allow_system_table_mods/s;

refused('a row of a catalog', $no_statement, q{DELETE FROM pg_enum WHERE enumlabel = 'green'});
refused('an update of one', $no_statement, q{UPDATE pg_proc SET procost = 7 WHERE proname = 'remove_first'});
refused('a function that changes one', $no_statement, q{SELECT pg_import_system_collations('public')});
refused('the same after DDL', $no_statement, q{CREATE TABLE u (id int); SELECT pg_import_system_collations('public')});
accepted('statistics', q{DELETE FROM pg_statistic WHERE starelid = 'job'::regclass});
accepted('a repair of this node', q{SET allow_system_table_mods = on; UPDATE pg_proc SET procost = 7 WHERE proname = 'remove_first'});
is($c->query(2, q{SELECT procost FROM pg_proc WHERE proname = 'remove_first'}), '1', 'is of this node');
$c->everywhere_is(q{SELECT string_agg(enumlabel, ',') FROM pg_enum}, 'red,green', 'the catalogs are the same');
is($c->query(2, q{SELECT status FROM mtm.status()}), 'online', 'and nobody has left');
accepted('and can be undone', q{SET allow_system_table_mods = on; UPDATE pg_proc SET procost = 1 WHERE proname = 'remove_first'});

# The same from a trigger in the applier
$c->query(1, <<"SQL");
CREATE FUNCTION empty_it(regclass) RETURNS bool LANGUAGE c AS '$library', 'remove_all';
CREATE FUNCTION comment_it(regclass) RETURNS bool LANGUAGE c AS '$library', 'add_comment';
CREATE TABLE target AS SELECT 1 AS id;
CREATE UNLOGGED TABLE scratch (id int);
CREATE TABLE request (call text);
CREATE FUNCTION serve() RETURNS trigger LANGUAGE plpgsql AS \$\$ BEGIN EXECUTE 'SELECT ' || NEW.call; RETURN NULL; END \$\$;
CREATE TRIGGER serve AFTER INSERT ON request FOR EACH ROW EXECUTE FUNCTION serve();
ALTER TABLE request ENABLE REPLICA TRIGGER serve;
SQL
$c->sync;
$c->query(2, 'INSERT INTO scratch VALUES (1)');
$c->query(1, "INSERT INTO request VALUES (\$\$$_\$\$)")
	for "remove_first('target')", "empty_it('target')", "comment_it('target')", "remove_first('scratch')";
$c->everywhere_is(q{SELECT id, obj_description(tableoid), (TABLE scratch) FROM target}, '1||', 'C code in a replica trigger changes only local tables');
is($c->query(2, 'SELECT failed, sqlstate FROM mtm.apply_failures()'), '3|38002', 'and the rest is reported');

done_testing;
