# mtm.verify_tables() finds exactly the differences that were planted on one node, and none in
# rows that are only stored differently.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use VerifyRows;

my $LONG = '(SELECT string_agg(md5(g::text), \'\') FROM generate_series(1, 400) g)';
my $ODD = q{"odd '""; \name"};

sub check_mode
{
	my ($mode) = @_;
	my $sync = $mode eq 'synchronous';
	my $c = MtmCluster->new(mode => $mode);
	$c->skip_comparison('differences are planted');

	# from here on the nodes assign different OIDs
	$c->query(2, 'CREATE TEMP TABLE shift (a text)');
	$c->query(1, <<~SQL);
		SET multimaster.equal_type_oids = off;
		CREATE TYPE mood AS ENUM ('sad', 'glad');
		CREATE TYPE pair AS (r regclass, n int, t timestamptz, b bytea);
		CREATE TABLE gone ();
		CREATE TABLE vals (id int PRIMARY KEY, n numeric, b int8, f float8, s text, t text, m mood, ms mood[], p pair, r regclass);
		CREATE TABLE stored (id int PRIMARY KEY, dropped int, t text, a int[], r regclass, ps pair[], m mood);
		CREATE TABLE keyless (a int, b text);
		CREATE TABLE broken (id int PRIMARY KEY, v text);
		CREATE TABLE hidden (id int PRIMARY KEY, v int);
		ALTER TABLE hidden ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
		CREATE ROLE keeper;
		ALTER TABLE hidden OWNER TO keeper;
		CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY RANGE (id);
		CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10);
		CREATE TABLE wide (b text, a int, v int, PRIMARY KEY (b, a));
		CREATE TABLE all_wrong (id int PRIMARY KEY, v int);
		CREATE TABLE $ODD ("k""ey" text PRIMARY KEY, "v'al" text);
		CREATE TABLE no_columns ();
		CREATE TABLE lost (id int);
		CREATE TABLE altered (id int PRIMARY KEY);
		SET multimaster.share_unlogged_tables = off;
		CREATE UNLOGGED TABLE unlogged (id int);
		SQL
	$c->query(1, <<~SQL);
		INSERT INTO vals SELECT g, 5, 1, 0, '', $LONG, 'sad', '{sad}', ('vals', 1, '2020-01-01 UTC', 'x')::pair, 'vals'
			FROM generate_series(1, 20) g;
		INSERT INTO stored VALUES (1, 1, repeat('abc', 50000), '{1,2}', 'gone', ARRAY[('gone', 1, now(), 'x')::pair], 'glad');
		INSERT INTO keyless VALUES (1, 'a'), (1, 'a'), (2, NULL);
		INSERT INTO broken VALUES (1, 'a');
		INSERT INTO hidden VALUES (1, 1);
		INSERT INTO parts VALUES (1), (7);
		INSERT INTO wide SELECT 'k,"' || g / 4000, g, 0 FROM generate_series(1, 10000) g;
		INSERT INTO all_wrong SELECT g, 0 FROM generate_series(1, 10000) g;
		INSERT INTO $ODD VALUES ('it''s', 'a');
		INSERT INTO unlogged VALUES (1);
		SQL
	$c->query(1, 'ALTER TABLE stored DROP dropped, ADD missing int DEFAULT 7; DROP TABLE gone');
	$c->query(1, 'CREATE MATERIALIZED VIEW view AS SELECT v FROM hidden');
	$c->query(1, q{SELECT lo_from_bytea(4242, 'abc')}) if $sync;
	is_deeply([ grep { $_->{verdict} ne 'same' } compare_rows($c, 2) ], [], 'equal nodes are the same');

	my @changes = ('n = -5', 'n = 5.0', 'b = 4294967296', q{f = '-0'}, 's = NULL', q{t = overlay(t PLACING '!' FROM 9000)},
		q{m = 'glad'}, q{ms = '{glad}'}, 'p.n = 2', q{p.r = 'wide'}, q{r = 'wide'});
	change_alone(
		$c, 3,
		(map { "UPDATE vals SET $changes[$_ - 1] WHERE id = $_" } 1 .. @changes),
		'DELETE FROM vals WHERE id = 20', 'INSERT INTO vals (id) VALUES (21)',
		'INSERT INTO keyless VALUES (2, NULL), (2, NULL)', 'DELETE FROM keyless WHERE a = 1',
		q{UPDATE pg_index SET indisready = false WHERE indrelid = 'broken'::regclass},
		q{INSERT INTO broken VALUES (1, 'a')},
		q{UPDATE pg_index SET indisready = true WHERE indrelid = 'broken'::regclass},
		'UPDATE hidden SET v = 2', 'REFRESH MATERIALIZED VIEW view',
		'CREATE TABLE other (id int) PARTITION BY RANGE (id)',
		'CREATE TABLE lower PARTITION OF other FOR VALUES FROM (0) TO (5)',
		q{UPDATE pg_class SET relpartbound = (SELECT relpartbound FROM pg_class WHERE relname = 'lower') WHERE relname = 'low'},
		'DROP TABLE other, lost', 'ALTER TABLE altered ADD extra int',
		'UPDATE wide SET v = 1 WHERE a % 100 = 0', 'UPDATE all_wrong SET v = 1',
		qq{UPDATE $ODD SET "v'al" = '"b'''}, 'INSERT INTO no_columns DEFAULT VALUES',
		($sync ? q{SELECT lo_put(4242, 1, 'X')} : ()),

		# the same values: uncompressed, with a null bitmap, in another column order, printed otherwise
		'ALTER TABLE stored ALTER t SET STORAGE EXTERNAL, DROP m', q{ALTER TABLE stored ADD m mood DEFAULT 'glad'},
		q{UPDATE stored SET t = t || '', a[1] = NULL}, 'UPDATE stored SET a[1] = 1',
		q{ALTER DATABASE mydb SET TimeZone = 'Asia/Tokyo'}, 'ALTER DATABASE mydb SET bytea_output = escape');

	my @result = compare_rows($c, 1);
	my (%table, %rows);
	for my $row (@result)
	{
		my $name = $row->{relation} =~ s/^public\.//r;
		if ($row->{kind} eq 'table') { $table{$name} = $row }
		else { $rows{$name}{ $row->{key} } = $row }
	}
	is_deeply(
		{ map { $_ => "$table{$_}{verdict} $table{$_}{differences}" } keys %table },
		{
			vals => 'differs 13', stored => 'same 0', keyless => 'differs 2', wide => 'differs 100',
			all_wrong => 'differs 10000', (map { $_ => 'differs 1' } $ODD, qw(broken hidden low no_columns lost altered)),
			'pg_catalog.pg_largeobject' => $sync ? 'differs 1' : 'same 0',
			($sync ? (view => 'differs 2', map { ("mtm.$_" => 'same 0') }
				qw(hba_restores origin_progress sequence_positions slot_copies slot_positions subscription_copies subscription_progress)) : ())
		},
		'verdict and number of differences of each table') or diag explain \%table;
	is_deeply([ grep { $_->{verdict} eq 'differs' && "@{ $_->{odd_nodes} }" ne '3' } @result ], [], 'node 3 is the odd one');
	is_deeply([ map { $rows{vals}{"(id)=($_)"}{columns} } 1 .. @changes ], [ map { [/^(\w+)/] } @changes ],
		'key and column of each wrong value');

	for (
		[ 'vals', '(id)=(1)', q{n is '-5' on node 3, '5' on nodes 1 and 2} ],
		[ 'vals', '(id)=(5)', q{s is NULL on node 3, '' on nodes 1 and 2} ],
		[ 'vals', '(id)=(20)', 'the row is missing on node 3, present on nodes 1 and 2' ],
		[ 'vals', '(id)=(21)', 'the row is present on node 3, missing on nodes 1 and 2' ],
		[ 'keyless', '(a, b)=(2, null)', 'the row is present 3 times on node 3, present on nodes 1 and 2' ],
		[ 'keyless', '(a, b)=(1, a)', 'the row is missing on node 3, present 2 times on nodes 1 and 2' ],
		[ 'broken', '(id)=(1)', 'the row is present 2 times on node 3, present on nodes 1 and 2' ],
		[ 'low', '(id)=(7)', 'the row violates the partition constraint on node 3' ])
	{
		is($rows{ $_->[0] }{ $_->[1] }{detail}, $_->[2], "$_->[0] $_->[1]");
	}
	like($rows{vals}{'(id)=(6)'}{detail}, qr/^t is '\w{200}\.\.\. \(12800 bytes, hash \w+\)' on node 3, /, 'a long value is abbreviated');
	is($table{lost}{detail}, 'the table does not exist on node 3, has columns (id) on nodes 1 and 2', 'a missing table');
	like($table{altered}{detail}, qr/\(extra, id \[key\]\) on node 3/, 'an extra column');
	is_deeply([ @{ $rows{$ODD}{q{("k""ey")=(it's)}} }{qw(key_columns key_values copies node_values)} ],
		[ ['k"ey'], ["it's"], [ 1, 1, 1 ], { 1 => { "v'al" => 'a' }, 2 => { "v'al" => 'a' }, 3 => { "v'al" => q{"b'} } } ],
		'odd names and values stay text');
	is(scalar keys %{ $rows{all_wrong} }, 100, 'max_rows limits the list');
	is(join(' ', map { "$_->{kind} $_->{relation}" } compare_rows($c, 3, q{'{parts}'})),
		'partition public.low table public.low', 'a partitioned table stands for its partitions');

	for my $how ('exact => true', 'slice_bytes => 100000')
	{
		my @found = compare_rows($c, 3, "'{wide}', max_rows => NULL, $how");
		is(pop(@found)->{rows}, 10000, "$how: each row is read once");
		is_deeply([ sort { $a <=> $b } map { $_->{key_values}[1] } @found ], [ map { 100 * $_ } 1 .. 100 ], "$how: all keys");
	}
	is(join(' ', map { $_->{differences} } compare_rows($c, 1, q{'{keyless,all_wrong}', max_rows => 0, slice_bytes => 100000})),
		'2 10000', 'slices without a key, and with a key of one column');

	$c->stop(2);
	my ($equal, $row, $unequal) = compare_rows($c, 1, q{'{stored,hidden}', exact => true});
	is("$equal->{verdict} @{ $equal->{nodes} }", 'not compared 1 3', 'with a node down, no table is the same');
	like($equal->{detail}, qr/^node 2: could not connect/, 'the result says why');
	is("$unequal->{verdict} @{ $row->{odd_nodes} }", 'differs 1 3', 'the other two still differ, and neither has a majority');
	$c->destroy;
	return;
}

subtest $_ => \&check_mode, $_ for qw(synchronous eventual);
done_testing();
