# A value that TOAST compresses where it is written travels so: no other node compresses it again.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use Digest::MD5 qw(md5_hex);
use MtmCluster;
use Test::More;

sub new_cluster
{
	my $c = MtmCluster->new(@_, set => ['multimaster.writeset_compression=off']);
	$c->query(1, <<'SQL');
CREATE FUNCTION short(seed int) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT repeat(md5(seed::text), 200)';
CREATE FUNCTION long(seed int) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT repeat(md5(seed::text), 20000)';
CREATE FUNCTION noise(seed int) RETURNS bytea IMMUTABLE LANGUAGE sql AS
	'SELECT string_agg(sha512(int4send(seed) || int4send(g)), '''' ORDER BY g) FROM generate_series(1, 200) g';
CREATE TABLE t (gone text, id int PRIMARY KEY, n int DEFAULT 0, v text, b bytea, twice text GENERATED ALWAYS AS (v || v) STORED);
ALTER TABLE t DROP gone;
CREATE TABLE parted (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
CREATE TABLE low (v text, id int NOT NULL);
ALTER TABLE parted ATTACH PARTITION low FOR VALUES FROM (0) TO (10);
CREATE TABLE high PARTITION OF parted FOR VALUES FROM (10) TO (20);
CREATE TABLE keyed (id text PRIMARY KEY, n int);
CREATE TABLE plain (id int PRIMARY KEY, v text);
ALTER TABLE plain ALTER v SET STORAGE EXTERNAL;
SQL
	$c->sync;
	return $c;
}

# Has node 1 sent the value of this seed without compression?
sub was_sent_plain
{
	my ($c, $seed) = @_;
	my $text = md5_hex($seed) x 10;
	return $c->count_in_entries(1, $text) > 0 if $c->{mode} ne 'eventual';
	return $c->query(1, "SELECT count(*) FROM mtm.journal1 WHERE position('$text'::bytea IN changes) > 0") > 0;
}

for my $mode ('synchronous', 'eventual')
{
	my $c = new_cluster(nodes => 2, mode => $mode);
	my $arrives = sub {
		my ($name, $sql, $table, $id, $value) = @_;
		$c->script(1, $sql);
		$c->everywhere_is("SELECT v = $value FROM $table WHERE id = $id", 't', "$mode: $name");
		return ok(!was_sent_plain($c, $value =~ /(\d+)/), '... and has travelled compressed');
	};

	$arrives->('a value that stays in its row', 'INSERT INTO t (id, v) VALUES (1, short(1));', 't', 1, 'short(1)');
	$arrives->('one that goes out of line', 'INSERT INTO t (id, v) VALUES (2, long(2));', 't', 2, 'long(2)');
	$arrives->('next to one that does not shrink', 'INSERT INTO t (id, v, b) VALUES (3, long(3), noise(3));', 't', 3, 'long(3)');
	$c->everywhere_is('SELECT b = noise(3), twice = v || v FROM t WHERE id = 3', 't|t', "$mode: which arrives, too, as does a generated one");
	$arrives->('UPDATE', 'UPDATE t SET v = long(4) WHERE id = 1;', 't', 1, 'long(4)');
	$arrives->('UPDATE of another column', 'UPDATE t SET n = 1 WHERE id = 1;', 't', 1, 'long(4)');
	$arrives->('UPDATE of the key as well', 'UPDATE t SET id = 5, v = long(5) WHERE id = 1;', 't', 5, 'long(5)');
	my $upsert = sub { "INSERT INTO t (id, v) VALUES (6, long($_[0])) ON CONFLICT (id) DO UPDATE SET v = excluded.v;" };
	$arrives->('an upsert that inserts', $upsert->(6), 't', 6, 'long(6)');
	$arrives->('and one that updates', $upsert->(7), 't', 6, 'long(7)');
	$arrives->('COPY, among small rows', "COPY t (id, v) FROM STDIN;\n7\tsmall\n8\t" . md5_hex(8) x 200 . "\n9\t\\N\n\\.\n", 't', 8, 'short(8)');
	$arrives->('into a partition with other column numbers', 'INSERT INTO parted VALUES (1, long(9));', 'parted', 1, 'long(9)');
	$arrives->('on its way to another one', 'UPDATE parted SET id = 11, v = long(10);', 'parted', 11, 'long(10)');
	$arrives->('from a table that does not compress', 'CREATE TEMPORARY TABLE own (LIKE plain INCLUDING STORAGE); '
			. 'INSERT INTO own VALUES (12, long(11)); INSERT INTO parted TABLE own;', 'parted', 12, 'long(11)');
  SKIP:
	{
		skip 'the server lacks LZ4', 2 unless postgres_has('LZ4');
		$arrives->('with another method', 'SET default_toast_compression = lz4; INSERT INTO parted VALUES (13, long(12));', 'parted', 13, 'long(12)');
		$c->everywhere_is('SELECT pg_column_compression(v) FROM parted WHERE id = 13', 'lz4', "$mode: which all nodes keep");
	}

	$c->query(1, 'INSERT INTO plain VALUES (1, long(13))');
	$c->everywhere_is('SELECT v = long(13), pg_column_compression(v) FROM plain', 't|', "$mode: a value that is stored as it is");
	ok(was_sent_plain($c, 13), '... has travelled so');

	$c->script(1, 'INSERT INTO keyed VALUES (short(20), 0), (short(21), 0); UPDATE keyed SET n = 1; DELETE FROM keyed WHERE id = short(21);');
	$c->sync;
	$c->query(2, 'UPDATE keyed SET n = n + 1 WHERE id = short(20)');
	$c->everywhere_is('SELECT id = short(20), n FROM keyed', 't|2', "$mode: rows are found by a key that is compressed");
	like(($c->try(2, 'INSERT INTO keyed VALUES (short(20), 0)'))[1], qr/^23505/, "$mode: and it is unique");

	# Too long for the row, short enough for the index, and incompressible
	my $key = join '', map { md5_hex($_) } 1 .. 70;
	$c->script(2, "INSERT INTO keyed VALUES ('$key', 10); UPDATE keyed SET n = n + 1 WHERE n = 10;");
	$c->everywhere_is("SELECT n FROM keyed WHERE id = '$key'", '11', "$mode: rows are found by a key that is stored out of line");
	$c->is_identical($mode);
	$c->destroy;
}

done_testing();
