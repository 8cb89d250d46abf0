# Open DDL conflicts with other DDL by the names that it has looked up, not by the words in its text.
# Node 1 runs each pair in another order than the other nodes, so their dumps are the oracle.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster qw(run_program);
use Test::More;

my $c = MtmCluster->new;
my ($open, $near, $far) = map { $c->session($_, setup => [ 'SET search_path = mart, raw', 'SET multimaster.ddl_fence_timeout = 0' ]) } 1, 1, 2;

$open->query(<<'SQL');
CREATE SCHEMA mart; CREATE SCHEMA raw; CREATE SCHEMA "tenant-1"; CREATE SCHEMA "tenant-2"; CREATE SCHEMA "tenant-3";
CREATE TABLE raw.orders (id int PRIMARY KEY); CREATE TABLE mart.orders (); CREATE TABLE raw.sale (orders int, kind text)
SQL

sub overtake
{
	my ($first, $session, $second) = @_;
	$open->query("BEGIN; $first");
	$session->query("BEGIN; $second; COMMIT");
	return $open->state('COMMIT');
}

my $rebuild = 'ALTER TABLE mart.orders RENAME TO backup; CREATE TABLE mart.orders (); DROP TABLE backup';
is(overtake(<<'SQL', $_, $rebuild), '', "columns, aliases, CTEs, strings and other schemas, beside node $_->{node}") for $near, $far;
CREATE TABLE built AS SELECT count(*) AS orders, to_regclass('orders') IS NULL AS missing FROM sale;
CREATE TABLE plain (orders int CHECK (orders > 0), kind text DEFAULT 'orders', UNIQUE (orders), FOREIGN KEY (orders) REFERENCES raw.orders);
CREATE INDEX ON plain (orders) WHERE orders > 1; COMMENT ON COLUMN plain.orders IS 'orders';
ALTER TABLE built DROP orders, ADD orders int; ALTER TABLE built ALTER orders TYPE bigint; ALTER TABLE built RENAME orders TO n;
CREATE VIEW shown (orders) AS /* orders */ WITH orders AS (TABLE raw.orders) SELECT orders.id AS orders FROM orders;
CREATE MATERIALIZED VIEW kept AS SELECT orders.orders FROM sale orders JOIN sale s USING (orders) WHERE s.kind = 'orders';
CREATE TYPE pair AS (orders int); CREATE POLICY few ON plain USING (orders < 9);
DROP TYPE pair; DROP TABLE built, plain; DROP VIEW shown; DROP MATERIALIZED VIEW kept
SQL

my $migration = 'SET LOCAL search_path = "tenant-%d"; CREATE TABLE draft (id serial PRIMARY KEY); ALTER TABLE draft RENAME TO invoice';
is(overtake(sprintf($migration, 1), $far, sprintf($migration, 2) . '; DROP SCHEMA "tenant-3"'), '', 'names with the same first word');

my $tenant = q{CREATE SCHEMA "t-N"; CREATE SEQUENCE "t-N".s; CREATE TABLE "t-N".h (i int DEFAULT nextval('"t-N".s')); CREATE INDEX h_i ON "t-N".h (i)};
is(overtake($tenant =~ s/-N/-1/gr, $far, $tenant =~ s/-N/-2/gr), '', '... also of new schemas, and in strings');
is(overtake(<<'SQL', $far, qq{$rebuild; CREATE TABLE comment (); CREATE TABLE "order" ()}), '', 'partition keys, parameters, column privileges and key words');
CREATE TABLE parted (orders int) PARTITION BY LIST (orders); GRANT SELECT (orders) ON parted TO PUBLIC; COMMENT ON TABLE parted IS '';
CREATE FUNCTION one(orders int) RETURNS int RETURN 1; CREATE VIEW sorted AS TABLE parted ORDER BY 1
SQL

# The shadowing object is dropped again, so that the digests are equal and only the names decide
$open->query(<<'SQL');
DROP TABLE mart.orders; CREATE TABLE raw."Two words" (); CREATE TABLE raw."a-b" (); CREATE TABLE raw."group" ();
CREATE DOMAIN raw.pointer AS regclass; CREATE DOMAIN "tenant-1"."o'""k" AS int;
CREATE FUNCTION raw.total(sale) RETURNS int RETURN 1; CREATE TABLE raw.parent (n "tenant-1"."o'""k")
SQL
sub briefly { return "CREATE TABLE $_[0] (); DROP TABLE $_[0]"; }
for my $case (
	(map { [ $_, briefly('orders') ] } 'CREATE VIEW v AS SELECT id AS orders FROM orders',
		'CREATE VIEW v AS WITH orders AS (TABLE orders) TABLE orders',
		'CREATE VIEW v AS SELECT FROM (WITH orders AS (SELECT) TABLE orders) s, orders',
		'CREATE RECURSIVE VIEW v (orders) AS TABLE orders',
		'CREATE VIEW v AS TABLE U&"\006frders"',
		q{CREATE VIEW v AS SELECT 'orders' AS name, pg_relation_size('orders')},
		'CREATE TABLE x (orders orders)',
		q{CREATE TABLE x (name text DEFAULT 'orders', p pointer DEFAULT 'orders')},
		q{CREATE TABLE x (p pointer[] DEFAULT '{orders}')},
		q{CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'TABLE orders'},
		'DROP TABLE IF EXISTS mart.orders, parent'),
	[ q{CREATE VIEW v AS SELECT '"a-b"'::regclass}, briefly('"a-b"') ],
	[ 'CREATE VIEW v AS SELECT EXISTS (TABLE "group") AS group', briefly('"group"') ],
	[ 'CREATE VIEW v AS SELECT s.total FROM sale s', 'CREATE FUNCTION total(sale) RETURNS int RETURN 2; DROP FUNCTION mart.total' ],
	(map { [ qq{SET LOCAL search_path = "tenant-1", raw; CREATE VIEW v AS $_}, briefly('"tenant-1"."Two words"') ] }
		'TABLE "Two words"', q{SELECT '"Two words"'::regclass}),
	[ 'CREATE TABLE x () INHERITS (parent)', q{ALTER DOMAIN "tenant-1"."o'""k" RENAME TO former; CREATE DOMAIN "tenant-1"."o'""k" AS int} ])
{
	my ($first, $second) = @$case;
	my $precedence = 'SET LOCAL multimaster.ddl_precedence = on';

	is(overtake("$precedence; $first", $near, "$precedence; $second"), 40001, "with precedence: $first") if $second !~ /former/;
	is(overtake($first, $far, $first =~ /^DROP/ ? "$precedence; $second" : $second), 40001, $first);
}

$c->sync;
my @dumps = map { (run_program('pg_dump', '-s', '-N', 'mtm', '-d', $c->uri($_)))[1] =~ s/^\\(?:un)?restrict.*//gmr } 1, 3;
like($dumps[0], qr/CREATE TABLE "tenant-1"\.invoice/, 'the migration is in the dump');
is($dumps[1], $dumps[0], 'the dumps are equal');

done_testing;
