# Other nodes build and maintain indexes as efficiently as the origin.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2,
	set => [ 'autovacuum=off', 'multimaster.heartbeat_recv_timeout=10s', 'maintenance_work_mem=10MB', 'multimaster.max_maintenance_work_mem=50MB' ]);
my $s = $c->session(1);
$s->query("SET multimaster.commit_wait = 'all'");

$s->query(q{CREATE TABLE ticket (id int PRIMARY KEY, owner text, version int);
	CREATE INDEX by_column ON ticket (owner) WITH (deduplicate_items = off);
	CREATE INDEX by_expression ON ticket (upper(owner)) WITH (deduplicate_items = off);
	CREATE INDEX ON ticket (version);
	INSERT INTO ticket SELECT i, md5(i::text), 0 FROM generate_series(1, 200) i});
$s->query("UPDATE ticket SET version = version + 1 WHERE id % 2 = $_ % 2") for 1 .. 100;
$c->sync;
for my $index ('by_column', 'by_expression')
{
	my ($origin, $other) = map { $c->query($_, "SELECT pg_relation_size('$index') / 8192") } 1, 2;
	note("$index: $origin and $other pages");
	cmp_ok($other, '<=', 3 * $origin, "$index does not bloat on the other node");
}

$s->query(q{CREATE TABLE t AS SELECT 1 AS n;
	CREATE FUNCTION tell(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
		RAISE LOG 'built with %/%', current_setting('maintenance_work_mem'), current_setting('max_parallel_maintenance_workers');
		RETURN n; END $$});
my $workers = 2;
for my $sql ('CREATE INDEX ON t (tell(n))', 'CREATE INDEX CONCURRENTLY ON t (tell(n))', 'REINDEX TABLE t')
{
	for ([ '20MB', '20MB' ], [ '1GB', '50MB' ])
	{
		my ($wanted, $used) = @$_;
		$workers++;
		$s->query("SET maintenance_work_mem = '$wanted'; SET max_parallel_maintenance_workers = $workers");
		$s->query($sql);
		ok(poll_until(sub { $c->log(2) =~ m{built with $used/$workers} }), "$sql with $wanted gets $used");
	}
}
$c->query(1, 'REINDEX TABLE t');
ok(poll_until(sub { $c->log(2) =~ m{built with 10MB/2} }), 'the settings do not outlast their statement');
$s->close;

done_testing();
