# Data of every kind, and everything that clients do, for clusters whose nodes have
# different releases.
#
#	load_kinds($c);							# tables of all types, large objects, a prepared transaction
#	use_everything($c, $node, 'name');		# on one node, visible on all afterwards
#	end_prepared($c, $node);
package MtmData;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT = qw(load_kinds use_everything end_prepared);

sub load_kinds
{
	my ($c) = @_;
	$c->script(1, <<'SQL');
CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy');
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE TYPE pair AS (a int, b text);
CREATE TABLE kinds (
	id bigserial PRIMARY KEY, identity int GENERATED ALWAYS AS IDENTITY, twice int GENERATED ALWAYS AS (small * 2) STORED,
	small smallint, big bigint, amount numeric(20, 5), real_ real, double_ double precision, price money,
	word varchar(100), padded char(10), long text, raw bytea, yes bool,
	day date, moment timestamptz, local_ timestamp, clock time, clock_tz timetz, span interval,
	mood mood, positive positive, pair pair, pairs pair[], numbers int[], words text[][],
	address inet, net cidr, mac macaddr, bits bit(8), more_bits varbit, id_ uuid, doc json, docb jsonb, markup xml,
	words_ tsvector, question tsquery, point_ point, box_ box, polygon_ polygon,
	ints int4range, days daterange, several int4multirange, lsn pg_lsn, relation regclass);
INSERT INTO kinds (small, big, amount, real_, double_, price, word, padded, long, raw, yes, day, moment, local_, clock, clock_tz,
	span, mood, positive, pair, pairs, numbers, words, address, net, mac, bits, more_bits, id_, doc, docb, markup, words_, question,
	point_, box_, polygon_, ints, days, several, lsn, relation)
SELECT g, g * 10000000000, g / 7.0, g / 3.0, sqrt(g), g::money, 'word ' || g, 'p', repeat(md5(g::text), 1 + (g % 5) * 200),
	decode(md5(g::text), 'hex'), g % 2 = 0, date '2000-01-01' + g, timestamptz '2000-01-01 UTC' + g * interval '1 hour',
	'infinity', '12:34:56.789', '12:34:56+02', g * interval '1 month 1 day 1 s', 'happy', g, (g, 'x,"' || g)::pair,
	ARRAY[(1, NULL)::pair, (g, '')::pair], ARRAY[g, NULL, -g], '{{a,b},{c,NULL}}', '10.0.0.1/8', '10.0.0.0/8',
	'08:00:2b:01:02:03', B'10101010', B'101', md5(g::text)::uuid, '{"a": [1, null]}', jsonb_build_object('g', g), '<a>b</a>',
	to_tsvector('simple', 'one two ' || g), 'one & !two', point(g, -g), '((0,0),(1,1))', '((0,0),(1,1),(2,0))',
	int4range(g, NULL), '[2000-01-01,2001-01-01)', '{[1,3),[5,7)}', '1/2', 'pg_class'
FROM generate_series(1, 200) g;
INSERT INTO kinds DEFAULT VALUES;
CREATE TABLE parts (id int, region text, v int, PRIMARY KEY (region, id)) PARTITION BY LIST (region);
CREATE TABLE parts_north PARTITION OF parts FOR VALUES IN ('north');
CREATE TABLE parts_rest PARTITION OF parts DEFAULT;
INSERT INTO parts SELECT g, CASE WHEN g % 2 = 0 THEN 'north' ELSE 'south' END, g FROM generate_series(1, 100) g;
CREATE MATERIALIZED VIEW summary AS SELECT region, sum(v) FROM parts GROUP BY region;
CREATE TABLE parent (id int PRIMARY KEY, v int);
CREATE TABLE child (id serial PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE);
INSERT INTO parent SELECT g, 0 FROM generate_series(1, 100) g;
CREATE TABLE keyless (what text, at int);
CREATE SEQUENCE plain_sequence;
CREATE TABLE used (what text PRIMARY KEY, release text);
SELECT lo_from_bytea(4711, decode(repeat('00ff', 5000), 'hex'));
BEGIN;
INSERT INTO used VALUES ('prepared', 'before');
UPDATE parent SET v = 1 WHERE id = 100;
PREPARE TRANSACTION 'open while servers change';
SQL
	$c->sync;
	return;
}

# Each kind of entry that goes through the log; name: distinct; online: if not all are
sub use_everything
{
	my ($c, $node, $name, @online) = @_;
	$c->script($node, <<"SQL");
INSERT INTO kinds (word, long, small) SELECT '$name', repeat('$name', 100), g FROM generate_series(1, 20) g;
UPDATE kinds SET docb = '{"by": "$name"}', raw = '\\x00' WHERE id % 17 = 3;
DELETE FROM kinds WHERE word = '$name' AND small = 20;
UPDATE parts SET region = CASE region WHEN 'north' THEN 'south' ELSE 'north' END WHERE id % 10 = 1;
REFRESH MATERIALIZED VIEW summary;
INSERT INTO keyless VALUES ('$name', 1), ('$name', 1);
UPDATE keyless SET at = at + 1 WHERE what = '$name';
INSERT INTO child (parent) SELECT 1 + g % 50 FROM generate_series(1, 10) g;
SELECT nextval('plain_sequence');
CREATE TABLE "t $name" (id int PRIMARY KEY, v text);
INSERT INTO "t $name" SELECT g, repeat('x', 1000) FROM generate_series(1, 2000) g;
ALTER TABLE "t $name" ADD COLUMN w int DEFAULT 7;
CREATE INDEX CONCURRENTLY ON "t $name" (w);
VACUUM FULL "t $name";
TRUNCATE "t $name";
BEGIN; SAVEPOINT a; INSERT INTO "t $name" VALUES (1); ROLLBACK TO a; INSERT INTO "t $name" VALUES (2); COMMIT;
SELECT lo_from_bytea(0, convert_to('$name', 'UTF8'));
SELECT lo_put(4711, 100, convert_to('$name', 'UTF8'));
NOTIFY anybody, '$name';
BEGIN; INSERT INTO used VALUES ('two-phase $name'); PREPARE TRANSACTION '$name'; COMMIT PREPARED '$name';
DROP TABLE "t $name";
SQL
	# it conflicts with a block of values that another node takes for its clients meanwhile
	my $error;
	for (1 .. 10)
	{
		(undef, $error) = $c->try($node, "SELECT setval('plain_sequence', nextval('plain_sequence') + 100)");
		last if $error !~ /^40001: /;
	}
	die "setval() on node $node: $error\n" if $error ne '';
	$c->sync(@online);
	return;
}

sub end_prepared
{
	my ($c, $node) = @_;
	return $c->query($node, "COMMIT PREPARED 'open while servers change'");
}

1;
