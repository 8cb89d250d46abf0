# The comparison of everything but rows finds a difference in each system catalog, agrees with
# pg_dumpall, and raises no false alarm.  MTM_TEST_COMPARISONS is the number of runs under DDL.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use List::Util qw(uniq);
use MtmCluster qw(run_program);
use MtmCommand qw(psql_ok);
use MtmServer qw(pg_program);
use Scenarios;
use Test::More;
use VerifyRows qw(start_writers);

my $runs = $ENV{MTM_TEST_COMPARISONS} // 4;
my $COMPARE = q{SELECT concat_ws(' ', verdict, object, odd_nodes, detail) FROM mtm.verify_objects()};

# The entries of a dump, apart from the order of rows and GRANTs.  Roles are dumped as single lines.
sub dump_entries
{
	my ($c, $node) = @_;
	my ($code, $dump) = run_program(pg_program('pg_dumpall'), '-d', $c->uri($node));
	die $dump if $code != 0;
	my ($roles, @entries) = split /^(?=-- (?:Data for )?Name: )/m, $dump =~ s/^\\(un)?restrict .*//mgr;
	return uniq(split(/\n/, $roles), map { join "\n", sort split /\n/ } grep { !/\A.*(SEQUENCE SET|Schema: mtm;)/ } @entries);
}

sub agrees_with_dump
{
	my ($c, $report, @scenarios) = @_;
	my %copies;
	$copies{$_}++ for map { dump_entries($c, $_) } 1, 3;
	my $by_dump = join "\n", grep { $copies{$_} == 1 } keys %copies;
	my $by_verify = join "\n", map { $_->{text} } @{ $report->{lines} };
	my @names = map { $_->{name} } grep { $_->{dumped} } @scenarios;
	return is(join(' ', grep { $by_verify =~ /$_/ } @names), join(' ', grep { $by_dump =~ /$_/ } @names),
		'exactly those scenarios are reported whose dumps differ');
}

sub compare_under_ddl
{
	my ($c, $expected, $name) = @_;
	my @ddl = (
		q{DROP SCHEMA IF EXISTS busy, idle CASCADE; DROP ROLE IF EXISTS carol, dave},
		q{CREATE SCHEMA busy; CREATE ROLE carol; CREATE TYPE busy.e AS ENUM ('a')},
		q{CREATE TABLE busy.t (id serial PRIMARY KEY, e busy.e CHECK (e = 'a')); CREATE VIEW busy.w AS TABLE busy.t},
		q{GRANT SELECT ON busy.t TO carol}, q{ALTER TYPE busy.e RENAME VALUE 'a' TO 'b'}, q{ALTER ROLE carol RENAME TO dave},
		q{INSERT INTO busy.t SELECT FROM generate_series(1, 100)}, q{TRUNCATE busy.t RESTART IDENTITY},
		q{REINDEX TABLE CONCURRENTLY busy.t}, q{ALTER TABLE busy.t RENAME e TO f}, q{ALTER SCHEMA busy RENAME TO idle});
	my @temporary = ('CREATE TEMP TABLE mine (id serial PRIMARY KEY, v text)',
		q{CREATE FUNCTION public.uses(mine) RETURNS int LANGUAGE sql AS 'SELECT 1'}, 'DROP TABLE mine CASCADE');
	my @rewrites = ('SET multimaster.maintenance = local', 'VACUUM FULL pg_constraint', 'REINDEX TABLE pg_namespace');
	my $stop = start_writers($c, [ 1, 0.03, sub { $ddl[ $_[0] % @ddl ] } ], [ 2, 0.03, sub { $temporary[ $_[0] % @temporary ] } ],
		[ 3, 1, sub { $rewrites[ $_[0] % @rewrites ] } ]);
	my @results = map { $c->query(1 + $_ % 3, $COMPARE) } 1 .. $runs;
	my @done = $stop->();
	is(join("\n--\n", uniq @results), $expected, "$name: $runs runs");
	return ok(!grep({ $_ <= 0 } @done), "DDL ran meanwhile: @done statements");
}

sub check_concurrent_ddl
{
	my ($c) = @_;
	$c->query(1, 'CREATE TABLE steady (id int PRIMARY KEY)');
	compare_under_ddl($c, 'same {}', 'no false alarm during DDL');
	$c->query(2, q{SET allow_system_table_mods = on; UPDATE pg_class SET reloptions = '{fillfactor=70}' WHERE relname = 'steady'});
	compare_under_ddl($c, "differs table public.steady {2} option fillfactor is '70' on node 2, not set on nodes 1 and 3\ndiffers {2}",
		'a difference is found during DDL');
	$c->query(1, 'ALTER TABLE steady RESET (fillfactor)');
	return is_same($c, 'DDL corrects it');
}

subtest synchronous => sub {
	my $c = MtmCluster->new(override => ['share_unlogged_tables=off']);
	my @scenarios = map { +{ %$_, node => 3 } } scenarios('synchronous');

	is($c->query(1, 'SELECT catalog FROM mtm.verify_catalogs() WHERE compared OR note IS NOT NULL ORDER BY catalog COLLATE "C"'),
		$c->query(1, q{SELECT relname FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace AND relkind = 'r' ORDER BY 1}),
		'every system catalog is compared, or omitted for a reason');
	check_concurrent_ddl($c);

	$c->query(2, 'ALTER TABLE steady ADD CONSTRAINT positive CHECK (id > 0)');
	my $locker = $c->session(2);
	$locker->query($_) for 'BEGIN', 'LOCK TABLE steady';
	like($c->query(1, "SET multimaster.verify_timeout = '2s'; $COMPARE"), qr/^not compared \{\} .*lock timeout.*positive on public.steady/,
		'a definition that cannot be read is not called the same');
	$locker->query('ROLLBACK');

	$c->query(1, 'CREATE SEQUENCE plain; CREATE SEQUENCE cached CACHE 50; CREATE SEQUENCE turned; CREATE UNLOGGED SEQUENCE late');
	$c->sync;
	$c->query($_, qq{SELECT nextval(s) FROM unnest('{plain,cached,turned,late}'::regclass[]) s, generate_series(1, 20 * $_)}) for 2, 1, 3;
	$c->kill(3);
	$c->start(3);
	$c->wait_online or die "node 3 did not come back\n";
	$c->sync;
	$c->query(1, 'ALTER SEQUENCE turned INCREMENT -1; ALTER SEQUENCE late SET LOGGED');
	$c->script(1, setup_script(@scenarios));
	is_same($c, 'objects of all kinds, and sequences after a crash and after ALTER');

	$c->skip_comparison('differences are planted');
	unreplicated($c, 3, change_script(@scenarios));
	my $report = verify_json($c);
	is("$report->{code} $report->{verdict}", '8 differs', 'the nodes differ');
	reported_ok($report, @scenarios);
	unlike($report->{text}, qr/hush|SCRAM-SHA/, 'no secret is shown');
	agrees_with_dump($c, $report, @scenarios);
	$c->destroy;
};

subtest asynchronous => sub {
	my $c = MtmCluster->new(mode => 'eventual');
	check_concurrent_ddl($c);
	$c->destroy;
};

subtest 'a node that joined through pg_dump' => sub {
	my @servers = map { MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'fsync = off' ]) } 1, 2;
	my ($first, $second) = map { $_->uri } @servers;
	my @scenarios = grep { $_->{setup} !~ /CREATE ROLE|\\gexec|VERSION/ } scenarios('eventual');

	psql_ok($first, 'CREATE EXTENSION multimaster', "SELECT mtm.create_cluster('one', \$\$$first\$\$)", split /\n/, setup_script(@scenarios));
	psql_ok($second, 'CREATE EXTENSION multimaster', setup_script(), "SELECT mtm.join_cluster(\$\$$first\$\$, 'two', \$\$$second\$\$)");
	is(psql_ok($second, $COMPARE), 'same {}', 'has the same definitions');
};

done_testing();
