# statement_timeout limits statements, not the sum of a transaction's.  Only DDL that takes far longer elsewhere is ended.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=10s']);
$c->query(1, q{CREATE FUNCTION costly(i int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN PERFORM pg_sleep(0.1); RETURN i; END';
	CREATE TABLE facts (id int PRIMARY KEY, body text); ALTER TABLE facts ALTER body SET STORAGE EXTERNAL; CREATE INDEX ON facts (costly(id))});
$c->sync;

# Each transaction takes six seconds on every node
my $s = $c->session(1, setup => ["SET statement_timeout = '4s'"]);
my $id = 0;
for my $first ('SELECT', 'CREATE TABLE migrated ()')
{
	$s->query("BEGIN; $first");
	$s->query('INSERT INTO facts SELECT ' . ++$id . ", string_agg(md5(random()::text), '') FROM generate_series(1, 3000)") for 1 .. 60;
	is($s->state('COMMIT'), '', "a large transaction of short statements commits, beginning with $first");
}
$c->everywhere_is('SELECT count(*) FROM facts', $id, 'all rows have arrived');

done_testing();
