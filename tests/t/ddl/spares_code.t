# Which DDL aborts an open transaction whose rows have an index on a user-defined function: only a change of that function.
# What its body might use does not count.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2);

$c->query(1, <<'SQL');
CREATE SCHEMA front;
CREATE DOMAIN amount AS int;
CREATE SEQUENCE counter;
CREATE FUNCTION doubled(int) RETURNS int IMMUTABLE LANGUAGE plpgsql SET search_path = front, public
	AS 'BEGIN EXECUTE ''SELECT''; RETURN 2 * $1::amount; END';
CREATE TABLE coded (id int);
CREATE INDEX ON coded (doubled(id));
CREATE TABLE events (day int, n int) PARTITION BY LIST (day);
SQL

my $parallel = $c->query(1, q{SELECT name FROM pg_settings WHERE name IN ('force_parallel_mode', 'debug_parallel_query')});
my $writer = $c->session(2);
my $acknowledged = 0;
for my $case (
	[ '', 'CREATE TABLE events_1 PARTITION OF events FOR VALUES IN (1)' ],
	[ '', 'CREATE TABLE other (id serial PRIMARY KEY, note text); CLUSTER other USING other_pkey' ],
	[ '', q{CREATE INDEX ON events (n); CREATE STATISTICS both_columns ON day, n FROM events; COMMENT ON TABLE events IS 'x'} ],
	[ '', "SET $parallel = on; CREATE TABLE copied AS TABLE coded" ],
	[ '', 'CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM events' ],
	[ '', 'TRUNCATE events; REFRESH MATERIALIZED VIEW totals' ],
	[ '', 'REFRESH MATERIALIZED VIEW totals WITH NO DATA' ],
	[ '', 'CREATE SEQUENCE next; DROP TABLE other' ],
	[ '', 'CREATE TABLE front.counter AS SELECT 1' ],
	[ '', 'CREATE ROLE visitor; ALTER ROLE visitor NOINHERIT; DROP ROLE visitor' ],
	[ '', q{DO $$ BEGIN EXECUTE pg_get_functiondef('doubled'::regproc); END $$} ],
	[ '40001', 'ALTER FUNCTION doubled SET search_path = public' ],
	[ '40001', q{CREATE OR REPLACE FUNCTION doubled(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 + $1; END'} ])
{
	my ($expected, $ddl) = @$case;
	$c->sync;
	$writer->query('BEGIN; INSERT INTO coded VALUES (1)');
	$c->query(1, $ddl);
	my $state = $writer->state('COMMIT');
	is($state, $expected, $ddl);
	$acknowledged++ if $state eq '';
}
$c->everywhere_is('SELECT count(*) FROM coded', $acknowledged, 'all nodes have the acknowledged rows');

done_testing();
