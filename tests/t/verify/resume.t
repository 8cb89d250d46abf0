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
CREATE TABLE narrow (id int PRIMARY KEY);
CREATE TABLE keyless (kind int, n numeric);
CREATE TABLE by_kind (LIKE keyless);
CREATE INDEX ON by_kind (kind);
INSERT INTO keyless SELECT 0, generate_series(1, 100);
INSERT INTO by_kind TABLE keyless;
CREATE TABLE disc (id int PRIMARY KEY, c circle, EXCLUDE USING gist (c WITH &&));
CREATE TABLE letter (body text);
SQL
behind_its_back($c, 2, <<'SQL');
DELETE FROM t;
DROP TABLE gone;
CREATE INDEX ON indexed ((1 / id));
CREATE TABLE taken ();
DROP ROLE preparer;
SELECT lo_unlink(4711);
ALTER TABLE narrow ADD tag text NOT NULL DEFAULT upper('here'), ADD empty int;
UPDATE keyless SET n = round(n, 2);
UPDATE by_kind SET n = round(n, 2);
INSERT INTO disc VALUES (1, '<(0,0),10>'), (2, '<(30,18),5>');
SQL
is(anyway($c, 2, $RESUME), 'not stopped', 'a node that works is left alone');

# --- differences that stop nothing ---

$c->query(1, 'INSERT INTO narrow VALUES (1), (2)');
becomes($c, 2, 'TABLE narrow ORDER BY id', "1|HERE|\n2|HERE|", 'columns that the origin lacks get their defaults');
for my $table (qw(keyless by_kind))
{
	$c->query(1, "DELETE FROM $table WHERE n = 90; UPDATE $table SET kind = 1 WHERE n = 95");
	becomes($c, 2, "SELECT count(*), sum(n)::int, sum(n * kind)::int FROM $table", '99|4960|95',
		"$table: without a key, a row is found whose values are equal but not identical");
}

# --- the cause is removed ---

$c->query(1, 'INSERT INTO triggered VALUES (1)');
becomes($c, 2, $STATUS, qr/^disabled\|.*made up fault/s, 'an index stops the node');
like(anyway($c, 2, 'SELECT mtm.resume_node(retry_only => true)'), qr/^55000: node 2 still cannot apply.*made up fault/s, 'a retry fails');
like(anyway($c, 2, 'SELECT mtm.return_to_service(NULL)'), qr/^55000/, 'and a stopped node cannot serve');
anyway($c, 2, $_) for q{ALTER SYSTEM SET work_mem = '5MB'}, 'SELECT pg_reload_conf()';
becomes($c, 2, 'SHOW work_mem', '5MB', 'without the cause');
is(anyway($c, 2, $RESUME), 'applied', 'the entry is applied');
ok($c->wait_online, 'and the node serves');
$c->everywhere_is('SELECT id, (SELECT count(*) FROM mtm.differences) FROM triggered', '1|0', 'with nothing lost');

# Swaps a text in the log files of node 2 for one of the same length
sub overwrite_in_log
{
	my ($from, $to) = @_;
	for my $segment (glob $c->data_directory(2) . '/pg_multimaster/log/*.seg')
	{
		open my $f, '+<:raw', $segment or die "$segment: $!";
		my $at = index do { local $/; <$f> }, $from;
		next if $at < 0;
		seek $f, $at, 0;
		print $f $to;
		close $f or die "$segment: $!";
		return;
	}
	die "the log does not have $from";
}

my $applier = $c->worker_pid(2, 'applier');
$c->pause_appliers(2);
$c->query(1, q{INSERT INTO letter VALUES ('pay 100')});
poll_until(sub { $c->count_in_entries(2, 'pay 100') }) or timed_out('node 2 did not get the entry');
overwrite_in_log('pay 100', 'pay 900');
kill 'CONT', $applier;
becomes($c, 2, $STATUS, qr/^disabled\|.*could not read log entry \d+/s, 'a damaged log entry stops the node');
is(anyway($c, 2, 'TABLE letter'), '', 'and is not applied');
overwrite_in_log('pay 900', 'pay 100');
is(anyway($c, 2, $RESUME), 'applied', 'until the file reads correctly again');
ok($c->wait_online, 'then the node serves');
$c->everywhere_is('TABLE letter', 'pay 100', 'with the row that was committed');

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

# The index has only bounding boxes.  That of the new circle overlaps both, the circle itself only the second.
$c->query(1, q{INSERT INTO disc VALUES (3, '<(18,18),10>')});
becomes($c, 2, 'SELECT array_agg(id ORDER BY id) FROM disc', '{1,3}', 'a forced row displaces only rows that it really excludes');

is(anyway($c, 2, 'SELECT mtm.return_to_service(NULL)'), 't', 'it can be returned to service');
ok($c->wait_online, 'and serves');
$c->query(1, 'INSERT INTO gone VALUES (2)');
becomes($c, 2, $STATUS, qr/^disabled\|.*"public.gone" does not exist/, 'from then on nothing is skipped');

done_testing();
