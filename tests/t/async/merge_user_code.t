# Neither triggers nor missing privileges stop a merge.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmTriggers;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');

check_triggers($c, [ changes => '', 'NEW.v := 0' ], [ raises => 'P0001|f', q{RAISE 'no'} ]);
ok(poll_until(sub { $c->query(1, 'SELECT apply_failures FROM mtm.divergence() WHERE id = 2') eq '1' }), 'the other node is told');

$c->query(1, <<'SQL');
CREATE ROLE keeper;
CREATE SCHEMA closed;
CREATE TABLE closed.parent (id int PRIMARY KEY);
CREATE TABLE closed.child (id int PRIMARY KEY, parent int REFERENCES closed.parent);
INSERT INTO closed.parent VALUES (1);
CREATE TRIGGER refuses BEFORE INSERT OR DELETE ON closed.parent FOR EACH ROW EXECUTE FUNCTION raises();
ALTER TABLE closed.parent ENABLE REPLICA TRIGGER refuses;
ALTER TABLE closed.child OWNER TO keeper;
REVOKE ALL ON closed.child FROM keeper;
SQL
$c->sync;
# The owner of the child can neither use the schema nor read the table
$c->query(1, 'INSERT INTO closed.parent VALUES (2); INSERT INTO closed.child VALUES (1, 2)');
$c->query(1, 'INSERT INTO closed.child VALUES (2, 1)');
$c->everywhere_is('SELECT count(*) FROM closed.child', 2, "foreign keys are checked without the owner's privileges");

# Deleting a parent needs those of the child's owner; inserting a child needs those of the parent's
$c->query(1, 'DELETE FROM closed.child; GRANT USAGE ON SCHEMA closed TO keeper; GRANT SELECT (parent), UPDATE (parent) ON closed.child TO keeper');
$c->sync;
my @sessions = map { $c->session($_) } 1, 2;
$sessions[1]->query('BEGIN; INSERT INTO closed.child VALUES (3, 1)');
$sessions[0]->query('DELETE FROM closed.parent WHERE id = 1');
$sessions[1]->query('COMMIT');
$c->everywhere_is('SELECT c.id FROM closed.child c JOIN closed.parent p ON p.id = c.parent', 3, 'and repaired, although a trigger refuses');

check_local_serial($c);
check_failing_index($c);

$c->query(1, <<'SQL');
CREATE FUNCTION moody(v int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	IF current_setting('test.moody', true) = 'on' AND current_setting('session_replication_role') = 'replica' THEN
		RAISE serialization_failure;
	END IF;
	RETURN v;
END $$;
CREATE TABLE moody (id int PRIMARY KEY, v int);
CREATE UNIQUE INDEX moody_v ON moody (moody(v));
SQL
$c->query(1, 'SET test.moody = on; INSERT INTO moody VALUES (1, 1), (2, 2)');
$c->everywhere_is('SELECT count(*) FROM moody', 2, 'a unique index that keeps asking for a retry is given up');
like(($c->try(2, 'INSERT INTO moody VALUES (3, 1)'))[1], qr/^25006: .*index "moody_v" is invalid/, 'that node refuses inserts');
$c->query(2, $_) for 'DELETE FROM moody WHERE id = 2', 'REINDEX INDEX moody_v', 'INSERT INTO moody VALUES (3, 3)';
$c->everywhere_is('SELECT sum(id) FROM moody', 4, 'until the index is rebuilt');

done_testing();
