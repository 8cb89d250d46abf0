# An aged cluster starts with different counters on each node, and works while they all wrap around.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(uniq);
use MtmCluster;
use MtmHttp;
use Test::More;

$ENV{MTM_TEST_AGED} = 1;
my $c = MtmCluster->new(http => 1);

sub counters
{
	my ($node) = @_;
	$c->query($node, 'CHECKPOINT');
	my %value;
	@value{qw(epoch xid multi index)} = split /[|:]/,
		$c->query($node, 'SELECT next_xid, next_multixact_id, mtm.applied_index() FROM pg_control_checkpoint()');
	return \%value;
}

my @before = map { counters($_) } $c->nodes;
is(scalar(uniq map { $_->{epoch} } @before), 3, 'the nodes are in different epochs');
ok($before[0]{xid} > 2**31 && $before[0]{multi} > 2**31 && $before[1]{xid} < 2**31 && $before[0]{index} < 2**32, 'nothing has wrapped yet')
	or diag(explain(\@before));

# A lock and an update in different subtransactions make a multixact
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)');
$c->script($_, "BEGIN; SELECT FROM t FOR SHARE; SAVEPOINT s; UPDATE t SET n = n + 1; COMMIT;\n" x 100) for $c->nodes;
$c->query(2, 'DO $$ BEGIN FOR i IN 1 .. 500 LOOP CREATE TEMP TABLE x (t text); DROP TABLE x; END LOOP; END $$');

my @after = map { counters($_) } $c->nodes;
ok($after[0]{epoch} == $before[0]{epoch} + 1 && $after[1]{xid} > 2**31, 'transaction IDs have passed 2^32 and 2^31');
ok($after[0]{multi} < 2**31 && $after[1]{multi} > 2**31, 'so have multixacts');
cmp_ok($c->query(2, q{CREATE TEMP TABLE x (); SELECT 'x'::regclass::oid}), '<', 2**31, 'the OIDs of node 2 have wrapped');
cmp_ok($after[0]{index}, '>', 2**32, 'the Raft index has passed 2^32');

$c->kill(1);
$c->start(1);
ok($c->wait_online, 'a node recovers from a crash across the wraps');
$c->everywhere_is('SELECT n FROM t', 300, 'every update is there');

# A float would round the index to a multiple of 512
my $lowest = $c->query(1, 'SELECT mtm.applied_index()');
ok(poll_until(sub {
	my ($shown) = http_get($c->http_port(1), '/metrics')->{body} =~ /^mtm_applied_index\{.*\} (\d+)$/m;
	return $shown && $shown % 512 && $shown >= $lowest && $shown <= $c->query(1, 'SELECT mtm.applied_index()');
}), 'the metric has all digits of the index');

done_testing();
