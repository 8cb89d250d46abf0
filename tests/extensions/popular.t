# Ordinary use of popular extensions and tools, in both modes.  Those that are not installed
# are skipped.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use MtmCluster qw(run_program);
use MtmServer qw(pg_program);
use Test::More;

chomp(my $share = qx(pg_config --sharedir));
sub installed { my ($name) = @_; return -e "$share/extension/$name.control"; }

# Stores the rows of a query through node 1.  Every node must get the same images from the query.
sub stored_exactly
{
	my ($c, $table, $query, @indexes) = @_;
	$c->query(1, join ';', "CREATE TABLE $table AS $query WITH NO DATA", "ALTER TABLE $table ADD PRIMARY KEY (id)",
		map { "CREATE INDEX ON $table USING $_" } @indexes);
	$c->query(1, "INSERT INTO $table $query");
	$c->sync;
	$c->query(2, "UPDATE $table SET id = id");
	return $c->everywhere_is("SELECT count(*) FROM $table t JOIN ($query) q USING (id) WHERE t *= q", 20, 'values are exact');
}

my %tests = (
	postgis => sub {
		stored_exactly($_[0], 'places', q{SELECT id, p::geometry(Point, 4326), p::geography AS g, ST_Buffer(p, 1, 500) AS area,
			ARRAY[p, 'POLYGON EMPTY'] AS list, box3d(p) FROM generate_series(1, 20) id, ST_Point(id / 3.0, id / 7.0, 4326) p},
			'gist (area)', 'gist (g)');
	},
	vector => sub {
		stored_exactly($_[0], 'items', q{SELECT id, v::vector(1000), v::halfvec AS h, v::vector::sparsevec AS s
			FROM generate_series(1, 20) id, array_fill(id / 7.0, '{1000}') v}, 'hnsw (v vector_l2_ops)', 'ivfflat (v)');
	},
	pg_partman => sub {
		my ($c) = @_;
		$c->query(1, q{CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY RANGE (id);
			SELECT create_parent('public.parted', 'id', 'native', '10'); INSERT INTO parted VALUES (45)});
		$c->sync;
		$c->query(2, 'CALL run_maintenance_proc()');
		$c->everywhere_is(q{SELECT to_regclass('parted_p80')}, 'parted_p80', 'maintenance creates partitions');
	},
	pg_cron => sub {
		my ($c) = @_;
		$c->query($_, "SELECT cron.schedule('job $_', '0 0 30 2 *', 'SELECT 1')") for $c->nodes;
		$c->everywhere_is('SELECT count(DISTINCT jobid) FROM cron.job', 2, 'jobs get unique IDs');
		like(($c->try(1, "$_ SELECT cron.unschedule('job 1')"))[1], qr/^0A000: .*"job"/, 'unschedule() is refused') for '', 'CREATE TEMP TABLE r AS';
		$c->query(1, 'DELETE FROM cron.job');
		$c->everywhere_is('SELECT count(*) FROM cron.job', 0, 'DELETE removes jobs');
	},
	pg_repack => sub {
		my ($c) = @_;
		$c->query(1, 'CREATE TABLE bloated (id int PRIMARY KEY, v text); INSERT INTO bloated SELECT generate_series(1, 20)');
		my ($code, $text) = run_program(pg_program('pg_repack'), '-t', 'bloated', '-h', '127.0.0.1', '-p', $c->query(1, 'SHOW port'),
			'-U', $c->query(1, 'SELECT current_user'), '-d', 'mydb');
		like("$code $text", qr/^[1-9].*cannot replicate.*VACUUM FULL/s, 'it is refused, with the alternative');
		$c->everywhere_is(q{SELECT count(*), (SELECT count(*) FROM pg_trigger WHERE tgrelid = 'bloated'::regclass),
			(SELECT count(*) FROM pg_tables WHERE schemaname = 'repack') FROM bloated}, '20|0|0', 'and leaves nothing behind');
	});

for my $mode ('synchronous', 'eventual')
{
	my @cron = installed('pg_cron') ? ('shared_preload_libraries=multimaster,pg_cron', 'cron.database_name=mydb') : ();
	my $c = MtmCluster->new(nodes => 2, mode => $mode, set => [ 'multimaster.heartbeat_recv_timeout=10s', @cron ]);

	for my $name (sort keys %tests)
	{
		subtest "$mode: $name" => sub {
			plan skip_all => 'not installed' if !installed($name);
			is(eval { $c->query(1, "CREATE EXTENSION $name"); $c->sync; $tests{$name}->($c); '' } // $@, '', 'no error');
		};
	}
}
done_testing();
