# Partition keys whose placement can differ between nodes are refused, and existing ones are reported.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCommand;
use MtmServer;

my $server = MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'max_worker_processes = 16', 'fsync = off' ]);
my $uri = $server->uri;
sub answer { return (psql($uri, @_))[1]; }

psql_ok($uri, <<'SQL');
CREATE EXTENSION multimaster;
CREATE EXTENSION citext;
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE DOMAIN feeling AS mood;
CREATE TYPE moods AS RANGE (subtype = mood);
CREATE TYPE pair AS (i int, e mood);
CREATE FUNCTION number(mood) RETURNS int IMMUTABLE RETURN hashenum($1);
CREATE TABLE model (i int, t text, ci citext, e mood, d feeling, a mood[], r moods, p pair, c regclass);
CREATE TABLE existing (e mood) PARTITION BY HASH (e);
SQL
like(answer("SELECT mtm.init_cluster('$uri', '{}')"), qr/WARNING.*public.existing has an unsafe partition key/s, 'an existing table is named');

sub create { return answer("BEGIN; CREATE TABLE t (LIKE model) PARTITION BY $_[0]; ROLLBACK"); }
my $refused = qr/might place rows differently on other nodes/;
like(create($_), $refused, "refused: $_")
  for (map { "HASH ($_)" } qw(e d a r p c), 'i, e', '((p).e)', '(ARRAY[e])'), 'RANGE (c)', 'RANGE (p record_image_ops)',
  'RANGE (hashenum(e))', 'LIST (number(e))', 'RANGE ((c::oid))', "LIST ((i + 'model'::regclass::int))", "LIST ((i + hashenum('sad'::mood)))";
is(create($_), '', "accepted: $_")
  for 'HASH (i, t, ci)', 'LIST (e)', 'RANGE (d, a, r, p)', 'HASH (((p).i))', 'LIST (lower(t))', "HASH ((CASE e WHEN 'sad' THEN i END))";
like(answer('CREATE SCHEMA s CREATE TABLE t (e mood) PARTITION BY HASH (e)'), $refused, 'refused inside CREATE SCHEMA');
is(answer('CREATE TEMP TABLE t (e mood) PARTITION BY HASH (e)'), '', 'a temporary table may have any key');
unlike(answer('CREATE TABLE IF NOT EXISTS existing (e mood) PARTITION BY HASH (e)'), qr/ERROR/, 'IF NOT EXISTS still does nothing');

ok(poll_until(sub { answer('SELECT count(*) FROM mtm.mismatches()') eq '1' }), 'the background check finds the existing table');
mtm_is('and the status shows it', 8, qr/public.existing has an unsafe partition key/, 'status', '-d', $uri);
is(answer('DROP TABLE existing', 'SELECT * FROM mtm.check_nodes()'), '', 'until it is gone');

done_testing();
