# The checksum of the old row: a wrong value does not overwrite the right ones unnoticed, and
# equal rows raise no alarm, however they are stored.  Also the table mtm.differences.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", $FindBin::Bin;
use Test::More;

use MtmCluster qw(:DEFAULT run_program);
use MtmDamage;
use MtmServer qw(pg_program);

my $c = MtmCluster->new(nodes => 3);
my $COUNTS = q{SELECT string_agg(unacknowledged::text, ' ' ORDER BY id) FROM mtm.divergence()};

# Each node gets other OIDs
$c->query($_, 'CREATE TEMP TABLE x (a text); DROP TABLE x;' x $_) for $c->nodes;
$c->script(1, <<'SQL');
SET multimaster.equal_type_oids = off;
CREATE EXTENSION hstore;
CREATE EXTENSION citext;
CREATE EXTENSION seg;
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TYPE pair AS (gone int, m mood, at timestamptz, f float8[], r regclass, x xml, b bytea, n numeric, j jsonb);
CREATE TYPE moods AS RANGE (subtype = mood);
CREATE DOMAIN amount AS numeric;
CREATE FUNCTION noise(int) RETURNS text LANGUAGE sql AS $$ SELECT string_agg(md5(i::text), '') FROM generate_series(1, $1) i $$;
CREATE TABLE t (id int PRIMARY KEY, dropped int, touched int DEFAULT 0, n amount, small int2, packed text, long text,
	m mood, ms mood[], p pair, r moods, mr moods_multirange, h hstore, ci citext, s seg, rel regclass);
INSERT INTO t SELECT i, 0, 0, 5, -1, repeat('abc', 3000), noise(300), 'sad', '{sad,NULL,glad}',
	ROW(1, 'sad', now(), ARRAY[-('NaN'::float8), 0.1], 't', '<?xml version="1.0"?><a/>', '\x00ff', 1.50, '{"a": 1e3}')::pair,
	'[sad,glad)', '{[sad,glad)}', 'a=>1', 'Abc', '1.23456789', 't'
FROM generate_series(1, 30) i;
ALTER TABLE t DROP dropped, ADD added int DEFAULT -7, ADD added_text text DEFAULT 'missing';
ALTER TYPE pair DROP ATTRIBUTE gone, ADD ATTRIBUTE later int;
CREATE TABLE bulk (id int PRIMARY KEY, v int, pad text);
INSERT INTO bulk SELECT i, i, noise(4) FROM generate_series(1, 15000) i;
CREATE TABLE parts (id int PRIMARY KEY, long text) PARTITION BY LIST (id);
CREATE TABLE part1 PARTITION OF parts FOR VALUES IN (1);
CREATE TABLE part2 PARTITION OF parts DEFAULT;
INSERT INTO parts VALUES (1, noise(300));
CREATE TABLE torn (id int PRIMARY KEY, long text);
INSERT INTO torn VALUES (1, noise(300));
CREATE ROLE reader IN ROLE pg_read_all_data, pg_monitor;
SQL

my @wrong = ('n = -5', 'small = NULL', q{packed = overlay(packed PLACING 'x' FROM 8000)}, q{m = 'glad'},
	q{ms = '{sad,glad,NULL}'}, 'p.n = 1.5', q{r = '[sad,glad]'}, q{mr = '{}'}, q{h = 'a=>2'}, q{ci = 'abc'}, 'added = 7');
behind_its_back($c, 3, join('', map { "UPDATE t SET $wrong[$_ - 1] WHERE id = $_;\n" } 1 .. @wrong) . <<'SQL');
UPDATE t SET long = overlay(long PLACING 'x' FROM 9000) WHERE id = 15;
UPDATE t SET n = 6 WHERE id = 16;
UPDATE bulk SET v = 0 WHERE id = 14999;
UPDATE bulk SET v = -1 WHERE id <= 1000;
UPDATE parts SET long = overlay(long PLACING 'x' FROM 9000);
-- the same values, stored in other ways
SELECT set_config(name, 'lz4', false) FROM pg_settings WHERE name = 'default_toast_compression' AND 'lz4' = ANY (enumvals);
UPDATE t SET packed = packed || '' WHERE id BETWEEN 20 AND 24;
ALTER TABLE t ALTER packed SET STORAGE EXTERNAL;
UPDATE t SET packed = packed || '' WHERE id >= 25;
ALTER TABLE t ALTER packed SET STORAGE EXTENDED;
CREATE EXTENSION pg_surgery;
SELECT heap_force_kill(reltoastrelid, '{"(0,2)"}') FROM pg_class WHERE relname = 'torn';
DROP EXTENSION pg_surgery;
SQL

# --- equal rows ---

for my $node ($c->nodes)
{
	$c->query($node, qq{SET TimeZone = 'Asia/Tokyo'; SET bytea_output = escape; SET extra_float_digits = -3;
		DELETE FROM t WHERE id = 27 + $node;
		UPDATE t SET touched = 1, p.later = 1 WHERE id >= 17 AND id % 3 = $node - 1;
		UPDATE t SET long = long || 'x', id = id + 100 WHERE id >= 17 AND id % 3 = $node - 1});
	$c->sync;
}
$c->everywhere_is('SELECT count(*) FROM mtm.differences', 0, 'equal rows raise no alarm');

# --- wrong values ---

sub saved_is
{
	my ($node, $what, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$c->sync;
	is($c->query($node, "SELECT $what FROM mtm.differences WHERE NOT acknowledged ORDER BY length(key), key"), $expected, $name);
	$c->query($_, 'SELECT mtm.acknowledge_differences()') for $c->nodes;
	return;
}

$c->query(3, 'UPDATE t SET touched = 1, p.later = 1 WHERE id <= 15');
becomes($c, 3, $COUNTS, '11 11 0', 'every node knows who has found differences');
like($c->log(1), qr/WARNING: .*11 differences .*"checksum" in table public\.t\b/, 'there is a warning');
$c->kill(2);
$c->start(2);
$c->wait_online;
becomes($c, 2, $COUNTS, '11 11 0', 'a crash neither loses nor repeats them');
is($c->query(1, q{SELECT kind, origin, relation, local_row->>'n', remote_row->>'n' FROM mtm.differences WHERE key = '(id)=(1)'}),
	'checksum|3|public.t|5|-5', 'both values are saved');
saved_is(1, 'key', join("\n", map { "(id)=($_)" } 1 .. @wrong), 'each kind of wrong value is noticed');
becomes($c, 3, $COUNTS, '0 0 0', 'and can be acknowledged');

is($c->query(1, 'SELECT long = noise(300) FROM t WHERE id = 15'), 't', 'an unchanged out-of-line value does not spread');
$c->query(3, q{UPDATE t SET long = long || 'x' WHERE id = 15});
saved_is(1, q{local_row->>'long' = noise(300)}, 't', 'and it is checked when it is overwritten');
$c->query(3, 'UPDATE parts SET id = 2');
saved_is(1, q{local_row->>'long' = noise(300)}, 't', 'or moves to another partition');
$c->query(3, 'DELETE FROM t WHERE n = 6');
saved_is(1, q{key, local_row->>'n'}, '(id)=(16)|5', 'a DELETE is checked');
$c->query(3, 'UPDATE bulk SET v = v + 1 WHERE id > 1000');
saved_is(2, q{key, local_row->>'v'}, '(id)=(14999)|14999', 'and so is the end of a large transaction');

$c->query(1, 'UPDATE torn SET long = reverse(long)');
saved_is(3, q{key, detail ~ 'column "long" of the local row was not saved'}, '(id)=(1)|t', 'an unreadable value does not stop the node');
$c->everywhere_is('SELECT long = reverse(noise(300)) FROM torn', 't', 'and is replaced');

# --- the table ---

is($c->query(1, 'SET ROLE reader; SELECT count(*) FROM mtm.differences'), 0, 'only superusers see its rows');
like(($c->try(1, "SET ROLE reader; SELECT mtm.$_"))[1], qr/^42501/, "or call $_")
	for 'acknowledge_differences()', 'resume_node()', 'return_to_service(NULL)';
my ($code, $dump) = run_program(pg_program('pg_dump'), '-T', 'bulk', '-d', $c->uri(1));
ok($code == 0 && $dump !~ /differences/, 'it is not dumped') or diag(join "\n", $dump =~ /^.*differences.*$/mg);

$c->query(1, $_) for 'TRUNCATE mtm.differences', q{ALTER SYSTEM SET multimaster.max_differences_size = '64kB'}, 'SELECT pg_reload_conf()';
becomes($c, 1, 'SHOW multimaster.max_differences_size', '64kB', 'with a small limit');
for my $half (0, 1)
{
	$c->query(3, "UPDATE bulk SET v = id WHERE id <= 1000 AND id % 2 = $half");
	$c->sync;
}
is($c->query(1, q{SELECT pg_relation_size('mtm.differences') <= 73728, count(*) FROM mtm.differences WHERE kind = 'overflow'}),
	't|1', 'it stops growing, and says so once');
like($c->log(1), qr/mtm.differences is full, and 500 of these/, 'the log counts what is lost');
is($c->query(2, 'SELECT count(*) FROM mtm.differences'), 1015, 'another node still has all its rows');

$c->query($_, 'SELECT mtm.acknowledge_differences()') for $c->nodes;
done_testing();
