# "mtm node resume" gets a stopped merge going, leaves out as little as it can, and says so.
# "mtm cluster repair" then restores what was skipped, and later changes of those rows converge.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual', set => ['multimaster.invalidate_failing_indexes=off', 'multimaster.apply_error_timeout=0']);

sub mtm_is
{
	my ($command, $expected, $pattern, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($code, $output) = $c->mtm(split ' ', $command);
	note $output;
	return ok($code == $expected && $output =~ $pattern, $name) || diag("exit code $code\n$output");
}

# Each statement is a transaction on node 1.  The first one stops the merge of node 2.
sub stop_merge
{
	my ($place, $sqlstate, @statements) = @_;
	$c->sync;
	$c->query(2, "TRUNCATE mtm.differences; DELETE FROM obstacle; INSERT INTO obstacle VALUES ('$place', '$sqlstate')");
	$c->query(1, $_) for @statements;
	poll_until(sub { $c->query(2, 'SELECT status_text FROM mtm.status()') =~ /obstacle in $place.*mtm node resume 2/ })
		or die "the merge did not stop in $place";
	return;
}

$c->query(1, 'CREATE TABLE obstacle (place text, code text)');
$c->query(1, q{SELECT mtm.make_table_local('obstacle')});
$c->query(1, <<'SQL');
CREATE FUNCTION pass(at text, id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
DECLARE
	code text := (SELECT o.code FROM public.obstacle o WHERE place = at);
BEGIN
	-- DDL is tried in an ordinary session before it is merged
	IF id % 2 = 1 AND code IS NOT NULL AND
		(SELECT backend_type <> 'client backend' FROM pg_stat_activity WHERE pid = pg_backend_pid()) THEN
		RAISE 'obstacle in %', at USING ERRCODE = code;
	END IF;
	RETURN id;
END $$;
CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL DEFAULT 0, u int UNIQUE);
CREATE TABLE child (id int PRIMARY KEY, t int REFERENCES t ON DELETE CASCADE);
CREATE INDEX ON t (pass('index', id));
SQL
$c->query(1, q{SELECT mtm.set_delta_column('t', 'n')});
my $rows = q{SELECT string_agg(t::text, ' ' ORDER BY id) FROM t};
mtm_is('node resume 2', 0, qr/not stopped/, 'a working node is left alone');

stop_merge('index', '53100', 'INSERT INTO t VALUES (1, 0, 1), (2, 0, 2), (3, 0, 3)');
mtm_is('node resume 2', 4, qr/still cannot merge: obstacle/, 'nothing is skipped for a full disk');
$c->query(2, 'DELETE FROM obstacle');
mtm_is('node resume 2 --retry-only', 0, qr/is online/, 'a retry works once the cause is gone');
is($c->query(2, $rows), '(1,0,1) (2,0,2) (3,0,3)', 'and has merged the transaction');

stop_merge('index', 'P0001', ('UPDATE t SET n = n + 1, u = -u') x 6);
mtm_is('node resume 2 --retry-only', 4, qr/still cannot merge/, '--retry-only omits nothing');
$c->query(2, 'DELETE FROM obstacle');
mtm_is('node resume 2 --retry-only', 0, qr/is online|not stopped/, 'the backlog is merged without the cause');
$c->everywhere_is($rows, '(1,6,1) (2,6,2) (3,6,3)', 'each increment counts once');

# While a member is joining, the nodes forget no row versions
my $member = "SELECT mtm.apply_member(3, 'new', conninfo || ' dbname=none', '%s', 0) FROM mtm.members WHERE id = 1";
$c->query($_, sprintf $member, 'joining') for 1, 2;

# Node 2 is left with a stale unique value, a missing parent, and a key that it believes deleted
stop_merge('index', '22012', 'UPDATE t SET u = 10, n = n + 1 WHERE id = 1', 'DELETE FROM t WHERE id = 3',
	'INSERT INTO t VALUES (3, 0, 3), (4, 0, 4)');
mtm_is('node resume 2', 8, qr/skipped: 2.*mtm cluster repair/s, 'changes that cannot be merged are skipped');
is($c->query(2, $rows), '(1,6,1) (2,6,2) (4,0,4)', 'but not the rest of their transactions');
is($c->query(2, q{SELECT kind, origin, key, remote_row->>'u' FROM mtm.differences ORDER BY key}),
	"skipped|1|(id)=(1)|10\nskipped|1|(id)=(3)|3", 'they are recorded');
ok(poll_until(sub { join(' ', $c->mtm('status')) =~ /^[1-9].*mtm\.differences/s }), 'and are a problem in the status');

$c->query(2, 'DELETE FROM obstacle');
$c->query(1, 'INSERT INTO t VALUES (6, 0, 1); INSERT INTO child VALUES (1, 3)');
$c->sync;
my $right = '(1,7,10) (2,6,2) (3,0,3) (4,0,4) (6,0,1)';
is($c->query(1, "SELECT ($rows), (SELECT count(*) FROM child)"), "$right|1", 'conflicts that the skip has caused delete nothing on the other node');

mtm_is('cluster repair --yes', 6, qr/--from/, 'two nodes have no majority');
mtm_is('cluster repair --from 1 --yes', 8, qr/node 2 has 3 unacknowledged.*No difference was found.*need review/s, 'the repair');
$c->everywhere_is($rows, $right, 'restores the skipped changes');
$c->query($_, 'UPDATE t SET n = n + 1') for 1, 2;
$c->everywhere_is('SELECT sum(n) FROM t', 23, 'later changes of the repaired rows reach both nodes');
$c->query($_, sprintf $member, 'parted') for 1, 2;
mtm_is('cluster verify --acknowledge', 0, qr/The nodes are the same/, 'acknowledging');
ok(poll_until(sub { ($c->mtm('status'))[0] == 0 }), 'clears the status');

stop_merge('index', 'P0001', 'INSERT INTO t VALUES (7)');
$c->query(1, "SET LOCAL allow_system_table_mods = on; UPDATE mtm.journal$_ SET changes = '\\x01010000007f'") for 1 .. 3;
mtm_is('node resume 2', 8, qr/skipped: 1/, 'a damaged entry is skipped as a whole');
$c->query(2, 'DELETE FROM obstacle');
mtm_is('cluster repair t --from 1 --yes', 8, qr/\(id\)=\(7\).*insert on node 2.*No difference was found/s, 'and repaired');

stop_merge('ddl', 'P0001', q{CREATE INDEX late ON t (pass('ddl', id))});
mtm_is('node resume 2', 8, qr/skipped: 1/, 'DDL can be skipped too');
like($c->query(2, 'SELECT detail FROM mtm.differences'), qr/CREATE INDEX late.*obstacle in ddl/, 'its text is recorded');
$c->query(2, 'DELETE FROM child');
$c->query(1, 'DROP INDEX IF EXISTS late');
$c->everywhere_is('TABLE child', '', 'the node accepts writes again');
$c->query(2, 'SELECT mtm.acknowledge_differences()');

done_testing();
