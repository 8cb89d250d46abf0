# What a user may not do, the code that the cluster runs for him does not let him
# do either: neither in his session, where it reads and writes tables of its own,
# nor on the other nodes, where the applier runs his statements.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmSession;
use Test::More;

my $c = MtmCluster->new(nodes => 2, set => [ 'multimaster.heartbeat_recv_timeout=10s' ]);
$c->script(1, <<'SQL');
CREATE ROLE mallory LOGIN;
CREATE SCHEMA mallory AUTHORIZATION mallory;
SET ROLE mallory;
SET search_path = mallory, pg_catalog;
CREATE FUNCTION look() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	IF pg_has_role('pg_write_server_files', 'MEMBER') THEN
		RAISE EXCEPTION 'this could be anything';
	END IF;
END
$$;
CREATE FUNCTION eq(bigint, bigint) RETURNS bool LANGUAGE plpgsql AS 'BEGIN PERFORM mallory.look(); RETURN int8eq($1, $2); END';
CREATE FUNCTION eq(name, name) RETURNS bool LANGUAGE plpgsql AS 'BEGIN PERFORM mallory.look(); RETURN nameeq($1, $2); END';
CREATE FUNCTION eq(text, text) RETURNS bool LANGUAGE plpgsql AS 'BEGIN PERFORM mallory.look(); RETURN texteq($1, $2); END';
CREATE FUNCTION lt(timestamptz, timestamptz) RETURNS bool LANGUAGE plpgsql
	AS 'BEGIN PERFORM mallory.look(); RETURN timestamptz_lt($1, $2); END';
CREATE OPERATOR = (LEFTARG = bigint, RIGHTARG = bigint, FUNCTION = eq);
CREATE OPERATOR = (LEFTARG = name, RIGHTARG = name, FUNCTION = eq);
CREATE OPERATOR = (LEFTARG = text, RIGHTARG = text, FUNCTION = eq);
CREATE OPERATOR < (LEFTARG = timestamptz, RIGHTARG = timestamptz, FUNCTION = lt);
CREATE SEQUENCE s;
CREATE TABLE t (a int, b int);
INSERT INTO t VALUES (1, 1), (2, 2);

-- on the other node, anything that he is let do there makes him superuser
CREATE FUNCTION climb(int) RETURNS int LANGUAGE plpgsql AS $$
DECLARE
	setting text;
BEGIN
	FOREACH setting IN ARRAY ARRAY['role', 'session_authorization'] LOOP
		BEGIN
			PERFORM set_config(setting, (SELECT rolname FROM pg_roles WHERE oid OPERATOR(pg_catalog.=) 10), true);
			ALTER ROLE mallory SUPERUSER;
		EXCEPTION WHEN OTHERS THEN
			NULL;
		END;
	END LOOP;
	RETURN $1;
END
$$;
SQL
$c->sync;

(my $uri = $c->uri(1)) =~ s/\buser=\w+/user=mallory/;
my $s = MtmSession->new($uri);
$s->query('SET search_path = mallory, pg_catalog');
is($s->query('SELECT session_user'), 'mallory', 'his own session');

for my $sql ("SELECT setval('s', 100)", "SELECT nextval('s')", 'CREATE SEQUENCE s2', 'ALTER SEQUENCE s RENAME TO s3', 'DROP SEQUENCE s3',
	'CREATE INDEX CONCURRENTLY i ON t (a)', 'CREATE UNIQUE INDEX CONCURRENTLY u ON t (b)', 'REINDEX INDEX CONCURRENTLY u', 'DROP INDEX CONCURRENTLY u',
	'NOTIFY x', 'TRUNCATE t')
{
	$s->send($sql);
	is(($s->receive)[1], '', "his operators run with his rights: $sql");
}
$s->query('INSERT INTO t VALUES (1, 1), (2, 2)');

sub superuser_is
{
	my ($expected, $name) = @_;
	return $c->everywhere_is("SELECT rolsuper FROM pg_roles WHERE rolname = 'mallory'", $expected, $name);
}
for my $sql ('ALTER TABLE t ALTER COLUMN a TYPE int USING climb(a) + 0', 'ALTER TABLE t ADD CHECK (climb(a) > 0)',
	'ALTER TABLE t ADD COLUMN c int DEFAULT climb(1)', 'CREATE MATERIALIZED VIEW m AS SELECT climb(a) FROM t', 'REFRESH MATERIALIZED VIEW m',
	"DO 'BEGIN PERFORM climb(1); CREATE TABLE done (); END'")
{
	$s->send($sql);
	is(($s->receive)[1], '', "a function of his: $sql");
	superuser_is('f', "the applier runs it with his rights: $sql");
}

is($s->state("SELECT mtm.queue_statement(1, 'postgres', 'REINDEX TABLE t', 0, '{}')"), '42501', 'a client cannot have anything queued');

# what the applier alone may call
$c->query(1, 'CREATE TABLE precious (id serial PRIMARY KEY)');
$c->query(1, <<'SQL');
CREATE FUNCTION mallory.harm(int) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
	BEGIN
		PERFORM mtm.apply_invalid_index(1, 'public.precious_pkey');
	EXCEPTION WHEN OTHERS THEN
		NULL;
	END;
	BEGIN
		PERFORM mtm.apply_setval('public.precious_id_seq', 1000000, true);
	EXCEPTION WHEN OTHERS THEN
		NULL;
	END;
	RETURN $1;
END
$$
SQL
is($s->state('ALTER TABLE t ADD CHECK (harm(a) > 0)'), '', 'a function that calls what only the applier may');
$c->everywhere_is("SELECT indisvalid, (SELECT last_value FROM precious_id_seq) FROM pg_index WHERE indexrelid = 'precious_pkey'::regclass", 't|1', 'does no harm');

# settings of these names can be a part of what is defined
$c->query(1, 'CREATE ROLE boss; GRANT boss TO mallory; ALTER ROLE mallory SET role = boss; ALTER ROLE mallory IN DATABASE mydb SET role = boss');
$c->query(1, "CREATE FUNCTION mallory.f() RETURNS int LANGUAGE sql SET role = boss AS 'SELECT 1'; ALTER FUNCTION mallory.f() SET role = mallory");
$c->everywhere_is("SELECT count(*) FROM pg_db_role_setting WHERE setconfig::text LIKE '%role=boss%'", '2', 'a role of a session as a setting');
$c->everywhere_is("SELECT proconfig FROM pg_proc WHERE proname = 'f' AND pronamespace = 'mallory'::regnamespace", '{role=mallory}', 'of a function');

# PostgreSQL would do nothing, and warn; the other nodes do it as superuser
is($s->state('GRANT ALL ON DATABASE mydb TO mallory'), $c->is_standard ? '' : '42501', 'GRANT ... ON DATABASE without the right to');
$c->everywhere_is("SELECT has_database_privilege('mallory', 'mydb', 'CREATE')", 'f', 'grants nothing');
$c->query(1, 'GRANT CREATE ON DATABASE mydb TO mallory');
$c->everywhere_is("SELECT has_database_privilege('mallory', 'mydb', 'CREATE')", 't', 'with it');
$s->close;

# the extension's own objects: who may use them is the same everywhere, and no node changes them alone
$c->query(1, 'CREATE TABLE mtm.notes (id int); GRANT SELECT ON mtm.notes TO mallory; DROP TABLE mtm.notes');
$c->query(1, 'REVOKE USAGE ON SCHEMA mtm FROM PUBLIC; GRANT USAGE ON SCHEMA mtm TO boss; GRANT EXECUTE ON FUNCTION mtm.set_service(text) TO boss; GRANT SELECT ON mtm.local_tables TO boss');
$c->everywhere_is(q(SELECT has_schema_privilege('public', 'mtm', 'USAGE'), has_schema_privilege('boss', 'mtm', 'USAGE'),
	has_function_privilege('boss', 'mtm.set_service(text)', 'EXECUTE'), has_table_privilege('boss', 'mtm.local_tables', 'SELECT')) =~ s/\s+/ /gr,
	'f|t|t|t', 'privileges on schema mtm and its objects');
$c->query(1, 'REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA mtm FROM PUBLIC; CREATE ROLE plain LOGIN; CREATE SCHEMA plain AUTHORIZATION plain');
my $plain = MtmSession->new($c->uri(2) . ' user=plain');
$plain->query($_) for 'CREATE TABLE t (id int PRIMARY KEY, n int)', 'INSERT INTO t SELECT g, g FROM generate_series(1, 20) g', 'ALTER TABLE t ADD r float DEFAULT random()',
	'CREATE MATERIALIZED VIEW m AS SELECT random() AS r', 'REFRESH MATERIALIZED VIEW m', 'CREATE SEQUENCE s', "SELECT setval('s', 500)",
	'CREATE INDEX CONCURRENTLY i ON t (n)', 'REINDEX INDEX CONCURRENTLY i', 'DROP INDEX CONCURRENTLY i', 'VACUUM FULL t';
$plain->close;
$c->everywhere_is('SELECT count(DISTINCT r), (SELECT count(*) FROM plain.m), (SELECT last_value >= 500 FROM plain.s) FROM plain.t', '20|1|t',
	'a role without them defines what it likes');
is(($c->try(1, $_))[1] =~ /^(55000): cannot change .*: the nodes of the cluster need it/ ? $1 : '', '55000', $_)
	for 'ALTER SCHEMA mtm RENAME TO other', 'ALTER FUNCTION mtm.status() RENAME TO other', 'ALTER FUNCTION mtm.status() OWNER TO boss',
	"CREATE OR REPLACE FUNCTION mtm.my_node_id() RETURNS int LANGUAGE sql AS 'SELECT 7'", 'ALTER TABLE mtm.local_tables ADD COLUMN c int',
	'ALTER EXTENSION multimaster DROP FUNCTION mtm.status()';

# the owner of a table need not be allowed to use its schema, and privileges may go while a transaction runs
$c->query(1, q(CREATE ROLE owner LOGIN; CREATE SCHEMA closed; CREATE TABLE closed.t (id int PRIMARY KEY); INSERT INTO closed.t SELECT generate_series(1, 10);
	ALTER TABLE closed.t OWNER TO owner));
$c->query(1, $_) for 'CLUSTER closed.t USING t_pkey', 'CREATE INDEX CONCURRENTLY i ON closed.t (id)', 'REINDEX INDEX CONCURRENTLY closed.i', 'DROP INDEX CONCURRENTLY closed.i';
$c->everywhere_is("SELECT indisclustered FROM pg_index WHERE indexrelid = 'closed.t_pkey'::regclass", 't', 'CLUSTER of a table whose owner may not use its schema');
for my $statement ('LOCK TABLE closed.t IN EXCLUSIVE MODE', 'TRUNCATE closed.t')
{
	$c->query(1, 'GRANT USAGE ON SCHEMA closed TO owner');
	$c->sync;
	my $owner = MtmSession->new($c->uri(2) . ' user=owner');
	$owner->query($_) for 'BEGIN', $statement, 'INSERT INTO closed.t VALUES (100) ON CONFLICT DO NOTHING';
	$c->query(1, 'REVOKE USAGE ON SCHEMA closed FROM owner');
	is($owner->state('COMMIT'), '', "$statement, and the privilege goes before the commit");
	$owner->close;
}
$c->everywhere_is('SELECT count(*) FROM closed.t', '1', 'all nodes go on');

ok($c->wait_online, 'all online');
$c->is_identical('at the end');
done_testing();
