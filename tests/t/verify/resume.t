# mtm.resume_node() gets a stopped applier going, whatever has stopped it.  The cluster has two
# nodes and a referee, so no vote can decide.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", $FindBin::Bin;
use Test::More;

use MtmCluster;
use MtmDamage;

my $STATUS = 'SELECT status, status_text FROM mtm.status()';
my $RESUME = 'SELECT outcome FROM mtm.resume_node()';
my $c = MtmCluster->new(referee => 1, set => ['multimaster.invalidate_failing_indexes=off', 'max_prepared_transactions=4']);

$c->skip_comparison('node 2 skips changes on purpose');
$c->set_leader(1);
$c->script(1, <<'SQL');
CREATE TABLE t (id int PRIMARY KEY, v int);
INSERT INTO t VALUES (1, 1), (2, 2);
CREATE TABLE gone (id int);
CREATE TABLE indexed (id int PRIMARY KEY);
CREATE TABLE triggered (id int PRIMARY KEY);
CREATE FUNCTION fault(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	IF current_setting('session_replication_role') = 'replica' AND current_setting('work_mem') <> '5MB' THEN
		RAISE 'made up fault';
	END IF;
	RETURN id;
END $$;
CREATE INDEX ON triggered (fault(id));
CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'this is no obstacle'; END $$;
CREATE TRIGGER fail AFTER INSERT ON triggered FOR EACH ROW EXECUTE FUNCTION fail();
ALTER TABLE triggered ENABLE REPLICA TRIGGER fail;
CREATE ROLE preparer SUPERUSER;
SELECT lo_create(4711);
SQL
behind_its_back($c, 2, <<'SQL');
DELETE FROM t;
DROP TABLE gone;
CREATE INDEX ON indexed ((1 / id));
CREATE TABLE taken ();
DROP ROLE preparer;
SELECT lo_unlink(4711);
SQL
is(anyway($c, 2, $RESUME), 'not stopped', 'a node that works is left alone');

# --- the cause is removed ---

$c->query(1, 'INSERT INTO triggered VALUES (1)');
becomes($c, 2, $STATUS, qr/^disabled\|.*made up fault/s, 'an index stops the node');
like(anyway($c, 2, 'SELECT mtm.resume_node(retry_only => true)'), qr/^55000: node 2 still cannot apply.*made up fault/s, 'a retry fails');
like(anyway($c, 2, 'SELECT mtm.return_to_service(NULL)'), qr/^55000/, 'and a stopped node cannot serve');
anyway($c, 2, $_) for q{ALTER SYSTEM SET work_mem = '5MB'}, 'SELECT pg_reload_conf()';
becomes($c, 2, 'SHOW work_mem', '5MB', 'without the cause');
is(anyway($c, 2, $RESUME), 'applied', 'the entry is applied');
ok($c->wait_online(60), 'and the node serves');
$c->everywhere_is('SELECT id, (SELECT count(*) FROM mtm.differences) FROM triggered', '1|0', 'with nothing lost');

# --- it is not ---

$c->query(1, 'UPDATE t SET v = 10 WHERE id = 1');
becomes($c, 2, $STATUS, qr/^disabled\|.*node 1 differ, and neither has a majority/, 'the referee has no say about rows');
becomes($c, 1, 'SELECT state FROM mtm.nodes() WHERE id = 2', 'disabled', 'node 1 continues alone');
$c->script(1, <<'SQL');
BEGIN;
INSERT INTO t VALUES (3, 3);
INSERT INTO triggered VALUES (2);
INSERT INTO indexed VALUES (-1), (0), (1);
INSERT INTO gone VALUES (1);
SELECT lo_put(4711, 0, 'x');
UPDATE t SET v = 30 WHERE id = 3;
COMMIT;
BEGIN;
CREATE TABLE taken ();
CREATE TABLE fresh AS SELECT 7 AS id;
TRUNCATE gone;
COMMIT;
SET ROLE preparer;
BEGIN;
INSERT INTO t VALUES (5, 5);
PREPARE TRANSACTION 'p';
ROLLBACK PREPARED 'p';
RESET ROLE;
INSERT INTO t VALUES (4, 4);
SQL
is(anyway($c, 2, $RESUME), 'quarantined', 'the node is resumed');
becomes($c, 2, 'SELECT array_agg(v ORDER BY id) FROM t', '{10,30,4}', 'and gets past all failures');
is(anyway($c, 2, 'SELECT ARRAY(TABLE triggered ORDER BY 1), ARRAY(TABLE indexed ORDER BY 1), ARRAY(TABLE fresh)'),
	'{1,2}|{-1,1}|{7}', 'it applies all that it can');
is(anyway($c, 2, 'SELECT relation, key, detail FROM mtm.differences ORDER BY recorded_at') . "\n", <<'END', 'and lists the rest');
public.t|(id)=(1)|the row to be updated did not exist, and was inserted
public.indexed|(id)=(0)|INSERT was skipped: division by zero
public.gone||INSERT was skipped: table "public.gone" does not exist on this node
||change of large object 4711 was skipped: large object 4711 does not exist
||statement "CREATE TABLE taken ()" was skipped: relation "taken" already exists
||TRUNCATE public.gone was skipped: table "public.gone" does not exist on this node
||the whole log entry was skipped: role "preparer" does not exist
END

$c->kill(2);
start_anyway($c, 2);
$c->query(1, 'UPDATE t SET v = 20 WHERE id = 2');
becomes($c, 2, 'SELECT v FROM t WHERE id = 2', 20, 'after a crash it still forces rows');
like(anyway($c, 2, $STATUS), qr/^disabled\|.*quarantined/, 'and is still quarantined');

is(anyway($c, 2, 'SELECT mtm.return_to_service(NULL)'), 't', 'it can be returned to service');
ok($c->wait_online(60), 'and serves');
$c->query(1, 'INSERT INTO gone VALUES (2)');
becomes($c, 2, $STATUS, qr/^disabled\|.*"public.gone" does not exist/, 'from then on nothing is skipped');

done_testing();
