# A server that joins an asynchronous cluster becomes a true copy, and a failed join leaves nothing
# behind.  pg_dump is the judge of both.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster qw(run_program);
use MtmCommand;
use MtmServer qw(pg_program short_tempdir);
use MtmSession;

$ENV{PGSERVICEFILE} = short_tempdir() . '/services';
chmod 0755, $ENV{PGSERVICEFILE} =~ s{/services$}{}r;
my @servers = map { MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'max_worker_processes = 16', 'fsync = off' ]) } 1, 2;
my ($one, $two) = map { $_->uri('mydb') } @servers;
open my $services, '>', $ENV{PGSERVICEFILE} or die $!;
print $services map { "$_\n" } '[first]', split / /, $one;
close $services;

# Sorted, because the order depends on OIDs.  Each node has its own part of a sequence's values.  Grants
# on an extension's objects are dumped relative to its installation; the final comparison covers them.
sub contents
{
	my ($code, $text) = run_program(pg_program('pg_dump'), '--create', '-N', 'mtm', '-N', 'bdr', '-d', $_[0]);
	die $text if $code != 0;
	return [ sort grep { !/^(--|\\(un)?restrict|$)|setval|^GRANT .* (bdr|mtm)\./ } split /\n/, $text ];
}

psql_ok($_->uri, 'CREATE ROLE app', 'CREATE ROLE web', 'CREATE DATABASE mydb') for @servers;
psql_ok($one, split /\n/, <<'SQL');
ALTER DATABASE mydb OWNER TO app
ALTER DATABASE mydb SET DateStyle = 'SQL, DMY'
ALTER DATABASE mydb SET extra_float_digits = -5
ALTER ROLE web IN DATABASE mydb SET search_path = 'A, b', public
REVOKE CONNECT ON DATABASE mydb FROM PUBLIC
COMMENT ON DATABASE mydb IS 'it''s; \ ours'
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO web
CREATE TYPE mood AS ENUM ('glad'); CREATE TYPE moods AS RANGE (subtype = mood); CREATE EXTENSION ltree
CREATE EXTENSION bdr CASCADE
SET ROLE app; CREATE EXTENSION citext VERSION '1.4'; SELECT lo_from_bytea(4711, 'large'); GRANT SELECT ON LARGE OBJECT 4711 TO web; RESET ROLE
COMMENT ON LARGE OBJECT 4711 IS 'a file'
CREATE TABLE parent (id serial PRIMARY KEY, gone int, day date, f float8, name citext)
ALTER TABLE parent DROP gone
INSERT INTO parent (day, f, name) VALUES ('2001-02-03', pi(), E'two\nlines')
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent)
SET session_replication_role = replica; INSERT INTO child VALUES (1, 99); RESET session_replication_role
CREATE FUNCTION twice(int) RETURNS int IMMUTABLE RETURN 2 * $1
CREATE TABLE stock (id int PRIMARY KEY CHECK (twice(id) < 3), total numeric, worth int GENERATED ALWAYS AS (twice(id)) STORED)
INSERT INTO stock VALUES (1, 1998)
CREATE MATERIALIZED VIEW earlier AS SELECT twice(21)
CREATE OR REPLACE FUNCTION twice(int) RETURNS int IMMUTABLE RETURN 3 * $1
UPDATE pg_attribute SET atttypmod = numerictypmodin('{3}') WHERE attrelid = 'stock'::regclass AND attname = 'total'
CREATE EXTENSION seg; CREATE TABLE measure AS SELECT '1.2345678'::seg AS s
CREATE TABLE city (id int NOT NULL CHECK (id > 0)); CREATE TABLE "a capital" (state text COLLATE "C" DEFAULT 'x') INHERITS (city)
CREATE TABLE former (until int GENERATED ALWAYS AS (id + 1) STORED) INHERITS ("a capital")
ALTER TABLE city ADD size numeric(3) DEFAULT 7; INSERT INTO former VALUES (1)
DO $$BEGIN IF current_setting('server_version_num')::int < 180000 THEN ALTER TABLE "a capital" ALTER id DROP NOT NULL; END IF; END$$
CREATE TABLE form (s varchar(9) CHECK (s IN ('a', '::character varying])::')), n int CHECK (n BETWEEN 1 AND 9 AND n <> 5), UNIQUE (s, n))
CREATE INDEX ON form (n) WHERE n NOT BETWEEN 2 AND 3 OR s NOT IN ('a', 'b')
CREATE VIEW framed AS SELECT bool_or(n > 1) OVER (ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) AND true AS b FROM form
ALTER TABLE form RENAME s TO x; ALTER TABLE form RENAME n TO s; ALTER TABLE form RENAME x TO n
CREATE TABLE sale (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE sale1 PARTITION OF sale FOR VALUES IN (1); INSERT INTO sale VALUES (1)
UPDATE pg_inherits SET inhdetachpending = true WHERE inhrelid = 'sale1'::regclass
CREATE TYPE "a pair" AS (m mood, c city); CREATE DOMAIN pairs AS "a pair"[]
CREATE TABLE booking (during int4range, EXCLUDE USING gist (during WITH &&))
CREATE TABLE seat (n int UNIQUE DEFERRABLE)
CREATE TABLE bare (n int UNIQUE DEFERRABLE) PARTITION BY LIST (n)
CREATE FUNCTION obstacle(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$BEGIN PERFORM pg_advisory_xact_lock(1); RETURN $1; END$$
CREATE INDEX ON child (obstacle(id))
SQL

my $create = "SELECT mtm.create_cluster('one', '$one')";
like((psql($one, $create))[1], qr/ERROR(?=.*booking)(?=.*seat)(?=.*bare)/s, 'tables that could take no writes are named');
is(psql_ok($one, 'SELECT count(*) FROM mtm.members'), 0, 'before anything is changed');
psql_ok($one, (map { "SELECT mtm.make_table_local('$_')" } qw(booking seat)), 'DROP TABLE bare', $create, 'CREATE DOMAIN later AS int');

psql_ok($two, 'CREATE EXTENSION bdr CASCADE', "ALTER DATABASE mydb SET work_mem = '7MB'", 'ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app');
my $join = "SELECT mtm.join_cluster('service=first', 'two', '$two')";
my $before = contents($two);

like((psql($two, 'ALTER ROLE web LOGIN', $join))[1], qr/different roles.*web: definition is LOGIN on this server/s, 'a role that differs');
like((psql($two, 'ALTER ROLE web NOLOGIN', 'CREATE EXTENSION tcn', $join))[1], qr/tcn is missing on the cluster/, 'a failure after the copy');
psql_ok($two, 'DROP EXTENSION tcn');
is_deeply(contents($two), $before, 'leaves nothing');

my ($holder, $joiner) = map { MtmSession->new($two) } 1, 2;
my $pid = $joiner->query('SELECT pg_backend_pid()');
my $waiting = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted";
$holder->query('SELECT pg_advisory_lock(1)');
$joiner->send($join);
ok(poll_until(sub { psql_ok($two, $waiting) == 1 }), 'a join has stored all rows');
psql_ok($two, "SELECT pg_cancel_backend($pid)");
is($joiner->received_state, '57014', 'and is canceled');
ok(poll_until(sub { psql_ok($two, $waiting) == 0 }), 'which stops the copy');
$_->close for $holder, $joiner;
is_deeply(contents($two), $before, 'and leaves nothing');
is(psql_ok($one, 'SELECT count(*) FROM mtm.members'), 1, 'nor in the cluster');

psql_ok($two, $join);
is_deeply(contents($two), contents($one), 'the joined node has the same dump');
my $types = q{SELECT typname, t.oid, typarray, typrelid FROM pg_type t LEFT JOIN pg_class c ON c.oid = typrelid
	WHERE typnamespace = 'public'::regnamespace AND typarray <> 0 AND coalesce(relkind, 'c') IN ('c', 'r', 'p') ORDER BY 1};
is(psql_ok($two, $types), psql_ok($one, $types), 'and the same OIDs of types and tables');
is(psql_ok($two, 'SELECT * FROM stock, earlier'), '1|1998|2|42', 'nothing was checked or computed again');
is(psql_ok($two, 'SELECT * FROM "a capital", former'), '1|x|7|1|x|2|7', 'inheritance children keep their column order');
my $required = 'SELECT count(*) FROM pg_attribute WHERE attinhcount > 0 AND attnotnull';
is(psql_ok($two, $required), psql_ok($one, $required), 'and their nullable columns');
is(psql_ok($two, "SELECT attname FROM pg_attribute WHERE attrelid = 'form_s_n_key'::regclass ORDER BY attnum"), "s\nn",
	'an index keeps the former names of its columns');
is(psql_ok($two, "SELECT s = '1.2345678' FROM measure"), 't', 'a value is exact although its text is rounded');
is(psql_ok($two, 'SET enable_seqscan = off', 'SELECT parent FROM child WHERE id = 1'), 99, 'indexes have the rows');
is(psql_ok($two, "SELECT has_table_privilege('web', 'bdr.node_summary', 'SELECT'), nextval('parent_id_seq') > 1, count(*) FROM mtm.local_tables"),
	't|t|2', 'privileges on the views of bdr, sequences and the list of local tables are copied');
is(psql_ok($two, 'SELECT (SELECT count(*) FROM sale), count(*) FROM sale1'), '0|1', 'a pending detach is still pending');
is((psql($one, 'ALTER TABLE sale DETACH PARTITION sale1 FINALIZE'))[0], 0, 'and can be completed');

done_testing();
