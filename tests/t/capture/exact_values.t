# Values arrive bit for bit, or are refused.  Each node compares what it has stored with the
# result of evaluating the same expression itself.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use MtmCluster;
use MtmFunctions;
use Test::More;

my $library = build_library();
my @values = (
	q{'1.234561'::seg},
	q{'1.234561 .. 2.345671'::reading},
	q{'[0:1][2:3]={{1.234561,NULL},{1.234562,~5}}'::reading[]},
	q{'{}'::seg[]},
	q{ROW('1.234561', 'sad', 'pair', ARRAY['NULL', NULL], 'a <b/>')::pair},
	q{ARRAY[ROW('1.234561', NULL, NULL, NULL, NULL)::pair, NULL]},
	q{segrange('1.234561', '1.234562', '(]')},
	q{ARRAY[segrange(NULL, '1.234562'), 'empty']},
	q{segmultirange(segrange('1.234561', '1.234562'), segrange('1.234563', NULL))},
	q{ARRAY['pair'::regclass, 'pg_class']},
	q{'978-0-393-04002-0!'::isbn13},
	q{cube(ARRAY[1 / 3::float8, '-0'], ARRAY['NaN'::float8, 1e-300])},
	q{'a=>1, b=>NULL'::hstore},
	q{'top.science'::ltree},
	q{'MiXed'::citext},
	q{ARRAY['1.25'::rough]});
my $long = q{(SELECT string_agg(md5(i::text), '') || repeat('/a', 150000) FROM generate_series(1, 5) i)};

for my $mode ('synchronous', 'eventual')
{
	my $c = MtmCluster->new(nodes => 2, mode => $mode, set => [ 'multimaster.heartbeat_recv_timeout=10s', 'multimaster.equal_type_oids=off' ]);

	# The nodes get different OIDs.
	$c->query(2, 'CREATE TEMP TABLE shift (v text)');
	$c->query(1, join('', map { "CREATE EXTENSION $_;" } qw(seg isn cube hstore ltree citext)) . <<"SQL");
CREATE DOMAIN reading AS seg;
CREATE TYPE mood AS ENUM ('glad', 'sad');
CREATE TYPE pair AS (s reading, gone int, m mood, r regclass, a text[], x xml);
ALTER TYPE pair DROP ATTRIBUTE gone;
CREATE TYPE segrange AS RANGE (subtype = seg);
CREATE TYPE rough;
CREATE FUNCTION rough_in(cstring) RETURNS rough IMMUTABLE STRICT LANGUAGE c AS '$library';
CREATE FUNCTION rough_out(rough) RETURNS cstring IMMUTABLE STRICT LANGUAGE c AS '$library';
CREATE TYPE rough (input = rough_in, output = rough_out, like = float8);
CREATE TYPE place AS (url citext);
CREATE TABLE estimate (v rough, a rough[]);
SQL
	my $list = join ', ', map { "$values[$_] AS v$_" } 0 .. $#values;
	$c->query(1, "CREATE TABLE t AS SELECT 1 AS id, $list; ALTER TABLE t ADD PRIMARY KEY (id)");
	$c->sync;
	$c->query(2, "SET extra_float_digits = -10; SET array_nulls = off; SET xmloption = document; UPDATE t SET id = 2");
	$c->query(2, "INSERT INTO t SELECT 3, $list");
	my $differing = join ', ', map { "CASE WHEN record_image_ne(ROW(v$_), ROW($values[$_])) THEN 'v$_' END" } 0 .. $#values;
	$c->everywhere_is("SELECT concat_ws(' ', id, $differing) FROM t ORDER BY id", "2\n3", "$mode: all values are exact");

	like(($c->try(1, "INSERT INTO estimate VALUES ($_)"))[1],
		qr/^0A000: .*column "[va]" of table "public.estimate" exactly.*type public.rough .*to text and back/s, "$mode: $_ is refused")
	  for q{'1.2345'}, q{NULL, '{1, 1.2345}'};
	is(($c->try(1, q{INSERT INTO estimate VALUES ('1.2345'::rough::text::rough)}))[1], '', "$mode: the hint works");

  SKIP:
	{
		skip 'the server lacks LZ4', 3 unless postgres_has('LZ4');
		$c->query(1, <<'SQL');
CREATE TABLE staging (url citext COMPRESSION lz4, urls citext[] COMPRESSION lz4);
CREATE TABLE link (url citext UNIQUE, urls citext[] UNIQUE, p place UNIQUE);
CREATE TABLE page (id int PRIMARY KEY, hits int, url text COMPRESSION lz4);
CREATE INDEX ON page (coalesce(url, ''));
SQL
		$c->query(1, "INSERT INTO staging VALUES ($long, ARRAY[$long]); INSERT INTO link SELECT url, urls, ROW(url)::place FROM staging");
		$c->everywhere_is('SELECT length(url), length(urls[1]), length((p).url) FROM link', '300160|300160|300160',
			"$mode: values that fit into an index only with lz4");

		# An old snapshot on node 2 keeps its page full, so that updates are HOT on node 1 only.
		$c->query(1, q{INSERT INTO page SELECT 1, 0, string_agg('&item=' || i, '') FROM generate_series(1, 700) i});
		cmp_ok($c->query(1, 'SELECT pg_column_size(url) FROM page'), '>', 2704, "$mode: the stored value is too large for an index");
		$c->sync;
		my $reader = $c->session(2, setup => [ 'BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT 1' ]);
		my $writer = $c->session(1);
		my $hits = grep { $writer->state('UPDATE page SET hits = hits + 1') eq '' } 1 .. 150;
		$c->everywhere_is('SELECT hits, length(url) FROM page', "$hits|6192", "$mode: yet it is inserted and updated");
		$_->close for $reader, $writer;
	}

	next if $mode eq 'eventual';
	$c->query(1, q{CREATE TABLE keyless (p pair, s seg[]); INSERT INTO keyless (s) VALUES ('{1.234561}'), ('{1.234562}'), ('{1.234563}')});
	$c->query(1, q{DELETE FROM keyless WHERE s[1] = '1.234562'});
	$c->everywhere_is('SELECT seg_lower(s[1]) FROM keyless ORDER BY 1', "1.234561\n1.234563", 'rows that have the same text are told apart');

	# The checksums of DDL do not cover seg, so this makes the nodes differ in a digit that is not printed
	my $port = $c->query(1, 'SHOW port');
	$c->query(1, qq{CREATE TABLE rounded (id int PRIMARY KEY, s seg[]); INSERT INTO rounded VALUES (1);
		CREATE FUNCTION per_node() RETURNS seg IMMUTABLE RETURN ('1.23456' || 1 + (current_setting('port') = '$port')::int)::seg});
	$c->query(1, 'ALTER TABLE rounded ALTER s TYPE seg[] USING ARRAY[per_node()]');
	$c->sync;
	like(join(' ', $c->command('cluster', 'verify', '-d', $c->uri(1))), qr/^[1-9].*public\.rounded/s, 'a comparison tells them apart too');
	$c->query(1, 'UPDATE rounded SET s = s');
}

done_testing;
