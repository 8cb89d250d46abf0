# When a majority cannot apply a row, it continues and the origin is quarantined.  Without a
# majority, the nodes that cannot apply it stop.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", $FindBin::Bin;
use Test::More;

use MtmCluster;
use MtmDamage;

my $STATUS = 'SELECT status, status_text FROM mtm.status()';
my $c = MtmCluster->new(nodes => 3, set => ['max_prepared_transactions=4']);

$c->script(1, <<'SQL');
CREATE EXTENSION pg_surgery;
CREATE TABLE t (id int PRIMARY KEY, v text, u int UNIQUE, d int UNIQUE DEFERRABLE, r int4range, EXCLUDE USING gist (r WITH &&));
INSERT INTO t SELECT i, 'old', i, i, int4range(i, i + 1) FROM generate_series(1, 20) i;
CREATE TABLE filler (pad text);
SQL

sub is_quarantined
{
	my ($node, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return becomes($c, $node, $STATUS, qr/^disabled\|.*quarantined.*mtm cluster repair.*mtm node resume $node/, $name);
}

# All rows are equal again, as the caller goes on to check
sub back_in_service
{
	my @nodes = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	is(anyway($c, $_, 'SELECT mtm.return_to_service(NULL)'), 't', "node $_ returns to service") for @nodes;
	$c->wait_online or timed_out('the nodes did not come online');
	$c->sync;
	$c->query($_, 'DELETE FROM mtm.differences') for $c->nodes;
	return;
}

# --- the leader has rows that the others lack ---

$c->set_leader(3);
lose_rows($c, 't', 'id IN (1, 2)', 1, 2);
my $before = $c->query(1, 'SELECT mtm.applied_index()');
$c->query(3, q{UPDATE t SET v = 'new' WHERE id = 1; DELETE FROM t WHERE id = 2});
is_quarantined(3, 'the origin is taken out of service');
like(anyway($c, 3, 'INSERT INTO t VALUES (99)'), qr/^57P03/, 'and refuses writes');
becomes($c, $_, 'SELECT kind, key, origin, acknowledged FROM mtm.differences ORDER BY key',
	"missing row|(id)=(1)|3|f\nmissing row|(id)=(2)|3|f", "node $_ records the rows") for 1, 2;
unlike($c->log(1) . $c->log(2), qr/node state: disabled/, 'the majority has served throughout');
$c->query(1, q{UPDATE t SET v = v || 'er' WHERE id = 1});
becomes($c, 3, 'SELECT v FROM t WHERE id = 1', 'newer', 'the quarantined node keeps applying');
is(anyway($c, 3, "SELECT mtm.return_to_service($before)"), 'f', 'an earlier comparison does not bring it back');
like(anyway($c, 3, 'SELECT mtm.return_to_service(1000000)'), qr/^22023/, 'nor does an index of the future');
back_in_service(3);
$c->everywhere_is('SELECT id, v FROM t WHERE id <= 2', '1|newer', 'no commit is lost');

# --- it lacks rows, and takes their keys in a large prepared transaction ---

lose_rows($c, 't', 'id BETWEEN 3 AND 7', 2);
$c->script(2, <<'SQL');
BEGIN;
INSERT INTO filler SELECT repeat(md5(i::text), 10) FROM generate_series(1, 6000) i;
INSERT INTO t VALUES (3, 'new', 4, 5, '[6,8)');
UPDATE t SET d = 17 - d WHERE id IN (8, 9);
PREPARE TRANSACTION 'p';
SQL
is_quarantined(2, 'duplicate keys take the origin out, too');
becomes($c, 1, 'SELECT count(*) FROM pg_prepared_xacts', 1, 'its transaction is prepared');
$c->query(1, q{COMMIT PREPARED 'p'});
becomes($c, 3, q{SELECT kind, array_agg(local_row->>'id' ORDER BY key) FROM mtm.differences GROUP BY 1},
	'duplicate key|{3,4,5,6,7}', 'the rows in the way of each constraint are saved');
back_in_service(2);
$c->everywhere_is('SELECT id, d, (SELECT count(*) FROM filler) FROM t WHERE id BETWEEN 3 AND 9 ORDER BY id',
	"3|5|6000\n8|9|6000\n9|8|6000", 'and the rest of the transaction is applied as usual');

# --- one node is down; then the origin is; then all crash ---

lose_rows($c, 't', 'id IN (10, 11)', 1, 2);
$c->set_leader(3);
$c->stop(2);
$c->query(3, "UPDATE t SET v = 'new' WHERE id = $_") for 10, 11;
becomes($c, 1, $STATUS, qr/^disabled\|.*node 3 differ, and neither has a majority/, 'one against one decides nothing');
is($c->status_of(3), 'online', 'so the origin still serves');
$c->kill(3);
$c->start(2);
becomes($c, $_, q{SELECT count(*) FROM t WHERE id IN (10, 11) AND v = 'new'}, 2, "node $_ continues once the vote is complete") for 1, 2;
ok($c->wait_online(1, 2), 'and they serve without the origin');
$c->query($_, 'CHECKPOINT') for 1, 2;
$c->kill($_) for 1, 2;
start_anyway($c, $_) for 1, 2;
$c->wait_online(1, 2) or timed_out('the majority did not come back');
my $log_length = length $c->log(3);
start_anyway($c, 3);
is_quarantined(3, 'the origin learns the verdict when it returns');
unlike(substr($c->log(3), $log_length), qr/node state: online/, 'before it serves');
back_in_service(3);

# --- two nodes fail at one entry, but not for the same row ---

lose_rows($c, 't', "id = 11 + $_", $_) for 1, 2;
$c->query(3, q{UPDATE t SET v = 'new' WHERE id IN (12, 13)});
becomes($c, $_, $STATUS, qr/^disabled\|.*does not exist on this node/, "node $_ stops") for 1, 2;
is($c->status_of(3), 'online', 'different failures are no majority');
is(anyway($c, $_, 'SELECT outcome FROM mtm.resume_node()'), 'quarantined', "node $_ is resumed") for 1, 2;
back_in_service(1, 2);
$c->everywhere_is(q{SELECT count(*) FROM t WHERE id IN (12, 13) AND v = 'new'}, 2, 'all have both rows');

done_testing();
