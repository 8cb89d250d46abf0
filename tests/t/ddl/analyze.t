# ANALYZE on one node gives all nodes statistics.  The tables are smaller than the sample, so these must equal the origin's.
# MTM_TEST_MODE=eventual tests an asynchronous cluster.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $async = ($ENV{MTM_TEST_MODE} // '') eq 'eventual';
my $c = MtmCluster->new(set => ['autovacuum=off'], $async ? (mode => 'eventual') : ());
my $STATISTICS = q{SELECT tablename, attname, inherited, n_distinct, md5(histogram_bounds::text) FROM pg_stats
	WHERE schemaname = 'public' ORDER BY 1, 2, 3};

sub eventually
{
	my ($node, $sql) = @_;
	return poll_until(sub { ($c->try($node, $sql))[0] eq 't' }) || timed_out("node $node: $sql");
}

sub statistics_arrive
{
	my ($name, @nodes) = @_;
	my $expected = $c->query(1, $STATISTICS);
	for my $node (1, @nodes ? @nodes : (2, 3))
	{
		poll_until(sub { $c->query($node, $STATISTICS) eq $expected });
		eventually($node, 'SELECT count(*) = 0 FROM mtm.analyze_queue');
		is($c->query($node, $STATISTICS), $expected, "$name: node $node") if $node != 1;
	}
	return;
}

my $s = $c->session(1);
$s->query(join ' ', 'BEGIN; CREATE ROLE loader;',
	map({ "CREATE TABLE $_ AS SELECT i AS a, i AS b, i AS c FROM generate_series(1, 200) i;" } qw(listed own untouched gated missed alone)),
	q{ALTER TABLE own OWNER TO loader;
	CREATE TABLE parted (a int) PARTITION BY HASH (a); CREATE TABLE "Part's" PARTITION OF parted FOR VALUES WITH (MODULUS 1, REMAINDER 0);
	INSERT INTO parted SELECT a FROM own; DO 'BEGIN ANALYZE parted; END'; ALTER TABLE parted RENAME TO renamed;
	CREATE TABLE dropped (); ANALYZE dropped; DROP TABLE dropped;
	SAVEPOINT s; ANALYZE untouched; ROLLBACK TO s; COMMIT});
$s->query($_) for 'VACUUM untouched', 'VACUUM ANALYZE listed (a)', 'SET ROLE loader', 'ANALYZE', 'ANALYZE untouched', 'RESET ROLE';
statistics_arrive('only what was analyzed');
is($c->query(2, "SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_stats WHERE schemaname = 'public'"),
	"Part's listed own own own renamed", 'which is this');
$s->query('BEGIN READ ONLY; SET LOCAL default_statistics_target = 5; ANALYZE listed (b); COMMIT');
statistics_arrive("read-only, with the session's target");

# ---- an analysis that does not end by itself gives way ----

$s->query(q{CREATE TABLE closed AS SELECT 1 AS id; ALTER TABLE closed ADD PRIMARY KEY (id);
	CREATE FUNCTION gate(a int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN
		PERFORM pg_sleep(600) FROM public.closed, pg_stat_activity WHERE a = 1 AND pid = pg_backend_pid() AND backend_type = 'multimaster builder';
		RETURN a; END $$;
	CREATE STATISTICS gated_a ON (gate(a)) FROM gated; ANALYZE gated});
my $at_gate = "SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
for my $sql ('ALTER TABLE gated ALTER c SET DEFAULT 0', 'CREATE INDEX CONCURRENTLY ON untouched (a)',
	$c->is_standard ? 'BEGIN; LOCK gated NOWAIT; COMMIT' : ())
{
	eventually($_, $at_gate) for 2, 3;
	is($s->state($sql), '', $sql);
}

# ---- a node that crashes during it, and misses another one ----

eventually(3, $at_gate);
$c->set_leader(1) if !$async;
$c->kill(3);
$s->query($_) for 'DELETE FROM closed', 'ANALYZE missed';
is($c->query(1, 'SELECT DISTINCT node FROM mtm.sessions ORDER BY 1'), "1\n2", 'mtm.sessions shows the other nodes');
$s->query('SET client_min_messages = warning; SELECT mtm.cancel_backend(3, 1)');
like($s->{answer}, qr/WARNING.*could not reach the sessions of node 3/, 'and that one costs a warning');

$s->query('SET multimaster.allow_stale_reads = on; SET multimaster.read_consistency = local');
$c->stop(2);
is($s->state('ANALYZE alone'), '', 'ANALYZE needs no majority');
$c->start($_) for 3, 2;
$c->wait_online or timed_out('the nodes are not online');
$c->sync;
# It may have begun again before the DELETE arrived.
$c->query($_, 'VACUUM gated') for 2, 3;
statistics_arrive('after a crash, a stop and a loss of the majority');

done_testing();
