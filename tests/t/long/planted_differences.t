# In each mode, while all nodes write and run DDL: "mtm cluster verify" raises no false alarm, finds
# 100 differences in rows and those of ../verify/scenarios.txt, and "mtm cluster repair" restores the
# rows.  The right rows are those of an unreplicated database in which nothing was planted.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../verify", "$FindBin::Bin/..";

use File::Copy qw(copy);
use MtmCluster;
use Scenarios;
use Test::More;
use VerifyRows qw(start_writers);

my $runs = $ENV{MTM_TEST_COMPARISONS} // 100;

my $TABLES = <<'SQL';
CREATE TABLE t (id int PRIMARY KEY, n numeric, b int8, f float8, v text, long text, j jsonb);
CREATE TABLE keyless (id int);
CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (500);
CREATE TABLE high PARTITION OF parts FOR VALUES FROM (500) TO (MAXVALUE);
CREATE TABLE restored (id int PRIMARY KEY, v int);
CREATE TABLE emptied (id serial PRIMARY KEY);
INSERT INTO t SELECT g, 5, 1, 0, '', (SELECT string_agg(md5(g || ' ' || i), '') FROM generate_series(1, 300) i), '{"a": 1.0}'
	FROM generate_series(1, 100) g;
INSERT INTO keyless SELECT g FROM generate_series(1, 100) g, generate_series(1, 2);
INSERT INTO parts SELECT generate_series(1, 100);
INSERT INTO restored VALUES (1, 1), (2, 1);
SQL
my $SYNCHRONOUS = <<'SQL';
SELECT count(lo_from_bytea(5000 + g, 'contents')) FROM generate_series(1, 100) g;
SQL
my $LOST = 'UPDATE restored SET v = 2 WHERE id = 1; DELETE FROM restored WHERE id = 2; INSERT INTO restored VALUES (3, 1);';
my $CONTENTS = join '', (map { "SELECT '$_', id, md5(r::text) FROM $_ r WHERE id < 1000 ORDER BY 2;" } qw(t keyless low high restored)),
	'SELECT oid, lo_get(oid) FROM pg_largeobject_metadata ORDER BY 1;';

# The ways to damage row $id: a statement, and how the lines about it begin
sub damages
{
	my ($mode, $id) = @_;
	my %wrong = (n => '-n', b => '1::int8 << 32', f => "'-0'", v => 'NULL', long => "overlay(long PLACING '!' FROM 7000)", j => q{'{"a": 1}'});
	my $partition = "UPDATE pg_class SET relispartition = NOT relispartition WHERE relname = 'high'";
	my $object = 5000 + $id;
	return (
		(map { [ "UPDATE t SET $_ = $wrong{$_} WHERE id = $id", "public.t (id)=($id): $_ is" ] } sort keys %wrong),
		[ "DELETE FROM t WHERE id = $id", "public.t (id)=($id): the row is missing" ],
		[ "INSERT INTO t VALUES (-$id)", "public.t (id)=(-$id): the row is present" ],
		[ "INSERT INTO keyless VALUES ($id), ($id)", "public.keyless (id)=($id): the row is present 4 times" ],
		[ "DELETE FROM keyless WHERE id = $id", "public.keyless (id)=($id): the row is missing" ],
		[ "DELETE FROM low WHERE id = $id; $partition; INSERT INTO high VALUES ($id); $partition", "public.low (id)=($id): the row is missing",
			"public.high (id)=($id): the row is present", "public.high (id)=($id): the row violates the partition constraint" ],
		$mode eq 'synchronous' ? [ "SELECT lo_put($object, 3, '!')", "pg_catalog.pg_largeobject (loid, pageno)=($object, 0): data is" ] : ());
}

sub write_rows
{
	my $id = 1000 + int rand 200;
	my @statements = ("INSERT INTO t (id) VALUES ($id) ON CONFLICT (id) DO UPDATE SET f = random()", "DELETE FROM t WHERE id = $id",
		"INSERT INTO keyless VALUES ($id)", "INSERT INTO parts VALUES ($id)", "DELETE FROM parts WHERE id = $id",
		'INSERT INTO emptied DEFAULT VALUES');
	return $statements[ rand @statements ];
}

sub under_load
{
	my ($c, $code) = @_;
	my @ddl = ('TRUNCATE emptied', 'ALTER TABLE emptied ADD IF NOT EXISTS x int CHECK (x > 0)', 'CREATE TABLE IF NOT EXISTS fresh (id serial PRIMARY KEY)',
		'GRANT SELECT ON fresh TO PUBLIC', 'ALTER TABLE emptied DROP x', 'DROP TABLE fresh');
	my $stop = start_writers($c, (map { [ $_, 0.01, \&write_rows ] } $c->nodes), [ 2, 0.2, sub { $ddl[ $_[0] % @ddl ] } ]);
	$code->();
	my @done = $stop->();
	return ok(!grep({ $_ <= 0 } @done), "all writers were at work: @done statements");
}

# Returns [node, beginning of a line] for all that must be reported
sub plant_rows
{
	my ($c, $mode) = @_;
	my $file = $c->data_directory(3) . '/' . $c->query(3, q{SELECT pg_relation_filepath('restored')});
	my @expected = map { [ 3, "public.restored (id)=($_): " ] } 1 .. 3;
	my %script;

	$c->query(3, 'CHECKPOINT');
	copy($file, "$c->{dir}/old") or die $!;
	$c->query(1, $LOST);
	$c->sync;
	$c->stop(3);
	copy("$c->{dir}/old", $file) or die $!;
	$c->start(3);
	$c->wait_online or die 'node 3 did not come back';

	for my $id (1 .. 100)
	{
		my @damages = damages($mode, $id);
		my ($sql, @lines) = @{ $damages[ $id % @damages ] };
		my $node = 1 + int($id / @damages) % 3;
		$script{$node} .= "$sql;\n";
		push @expected, map { [ $node, $_ ] } @lines;
	}
	unreplicated($c, $_, $script{$_}) for $c->nodes;
	return @expected;
}

sub check_rows
{
	my ($c, $mode, $right) = @_;
	my @expected = plant_rows($c, $mode);
	under_load($c, sub {
		my @found = map { "@{ $_->{odd_nodes} } $_->{text}" } @{ verify_json($c, qw(--exact --jobs 2))->{lines} };
		is(join("\n", grep { my $line = $_; !grep { index($_, $line) == 0 } @found } map { "@$_" } @expected), '', 'every damaged row is found');
		is(scalar @found, scalar @expected, 'and no other');

		# the index of the replaced file points to rows that are not there
		$c->query(3, 'BEGIN; REINDEX TABLE restored; COMMIT');
		my ($code, $text) = $c->command(qw(cluster repair --yes -d), $c->uri(1));
		is($code, 0, 'repair') or diag $text;
		is_same($c, 'after the repair', '--exact', '--indexes');
	});
	$c->sync;
	is_deeply([ split /\n/, $c->script($_, $CONTENTS) ], [ split /\n/, $right ], "node $_ has the right rows") for $c->nodes;
	return;
}

sub check_objects
{
	my ($c, $mode) = @_;
	my @scenarios = scenarios($mode);
	$scenarios[$_]{node} = 1 + $_ % 3 for keys @scenarios;
	$c->script(1, setup_script(@scenarios));
	$c->skip_comparison('definitions are not repaired');
	for my $node ($c->nodes)
	{
		unreplicated($c, $node, change_script(grep { $_->{node} == $node } @scenarios));
	}
	return under_load($c, sub { reported_ok(verify_json($c, '--exact'), @scenarios) });
}

sub check_mode
{
	my ($mode) = @_;
	my $c = MtmCluster->new(mode => $mode, override => ['share_unlogged_tables=off']);
	my $setup = $TABLES . ($mode eq 'synchronous' ? $SYNCHRONOUS : '');
	my $reference = $c->in_local_database(1, 'reference');

	$c->script(1, $setup);
	$reference->script(1, "$setup$LOST");
	under_load($c, sub { is_same($c, "no false alarm in run $_", '--exact') for 1 .. $runs });
	check_rows($c, $mode, $reference->script(1, $CONTENTS));
	check_objects($c, $mode);
	$c->destroy;
	return;
}

subtest $_ => \&check_mode, $_ for qw(synchronous eventual);
done_testing();
