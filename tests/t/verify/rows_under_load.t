# While all nodes write, with DDL and TRUNCATE among the writes, every comparison finds the one
# planted difference and nothing else.  MTM_TEST_COMPARISONS is the number of runs of each kind.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use VerifyRows;

my $runs = $ENV{MTM_TEST_COMPARISONS} // 3;

sub write_rows
{
	my $id = 1 + int rand 300;
	my @statements = (
		(map { ("INSERT INTO $_ (id, v) VALUES ($id, 0) ON CONFLICT (id) DO UPDATE SET v = random()", "DELETE FROM $_ WHERE id = $id") }
			qw(plain planted emptied altered parts)),
		"INSERT INTO keyless VALUES ($id % 5)",
		"DO 'BEGIN UPDATE plain SET v = random() WHERE id = $id; EXCEPTION WHEN division_by_zero THEN NULL; END'",
		('UPDATE hot SET v = random()') x 3);
	return $statements[ rand @statements ];
}

my @DDL = (
	'TRUNCATE emptied', 'ALTER TABLE altered ADD extra int DEFAULT 1', q{ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'},
	'CREATE TABLE fresh (id int PRIMARY KEY)', 'ALTER TABLE altered ALTER extra TYPE int8', 'ALTER TABLE named RENAME TO renamed',
	'TRUNCATE keyless, parts', 'ALTER TABLE altered DROP extra', q{ALTER TYPE mood RENAME VALUE 'blue' TO 'sad'},
	'DROP TABLE fresh', 'ALTER TABLE renamed RENAME TO named');

# Rows that are rewritten faster than they are replicated
sub check_hot_rows
{
	my ($c) = @_;
	my $burst = q{DO 'BEGIN FOR i IN 1..100 LOOP UPDATE hot SET v = random(); COMMIT; PERFORM pg_sleep(0.001); END LOOP; END'};
	my $stop = start_writers($c, [ 1, 0, sub { $burst } ]);
	my $result;
	poll_until(sub { ($result) = compare_rows($c, 3, q{'{hot}'}); $result->{verdict} ne 'same' });
	like("$result->{verdict}: $result->{detail}", qr/^not compared: 1 row kept changing; an exact/, 'a hot row is not compared');
	is((compare_rows($c, 3, q{'{hot}', exact => true}))[0]{verdict}, 'same', 'unless the writers may be paused');
	$stop->();
	return;
}

sub check_mode
{
	my ($mode) = @_;
	my $c = MtmCluster->new(mode => $mode);
	$c->skip_comparison('a difference is planted');
	$c->query(1, join('', map { "CREATE TABLE $_ (id int PRIMARY KEY, v float8);" } qw(plain planted emptied altered hot)) . <<~'SQL');
		CREATE TABLE parts (id int PRIMARY KEY, v float8) PARTITION BY RANGE (id);
		CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (150);
		CREATE TABLE high PARTITION OF parts DEFAULT;
		CREATE TABLE keyless (v int);
		CREATE TYPE mood AS ENUM ('sad');
		CREATE TABLE named (id int PRIMARY KEY);
		CREATE TABLE labels (id int PRIMARY KEY, m mood[], r regclass);
		SQL
	$c->query(1, <<~'SQL');
		INSERT INTO hot VALUES (1, 0);
		INSERT INTO labels VALUES (1, '{sad}', 'named');
		INSERT INTO planted SELECT g, 0 FROM generate_series(0, 600) g;
		SQL
	change_alone($c, 2, 'UPDATE planted SET v = 1 WHERE id = 0');

	my $stop = start_writers($c, (map { [ $_, 0.003, \&write_rows ] } $c->nodes), [ 3, 0.15, sub { $DDL[ $_[0] % @DDL ] } ]);
	for my $how ($mode eq 'eventual' ? ('exact => false', 'exact => true') : ('exact => false', 'slice_bytes => 32768'))
	{
		my (@found, @undecided);
		my $complete = 0;
		for my $run (1 .. $runs)
		{
			my @result = compare_rows($c, 1 + $run % 3, $how);
			my @open = grep { $_->{verdict} eq 'not compared' } @result;
			push @found, join '; ', map { "$_->{relation} " . ($_->{key} // $_->{differences}) . " @{ $_->{odd_nodes} }" }
				grep { $_->{verdict} eq 'differs' } @result;
			push @undecided, map { "$_->{relation}: $_->{detail}" } @open;
			$complete++ unless @open;
		}
		is_deeply(\@found, [ ('public.planted (id)=(0) 2; public.planted 1 2') x $runs ], "$how: no false alarm and no miss");
		note "$mode, $how: all other tables were the same in $complete of $runs runs";
		my %count;
		$count{$_}++ for @undecided;
		note "not compared $count{$_} times: $_" for sort keys %count;
		@undecided = grep { !/rows? kept changing/ } @undecided if $mode eq 'eventual' && $how eq 'exact => false';
		is_deeply(\@undecided, [], "$how: every table gets a verdict, unless that needs an exact comparison");
	}
	my @done = $stop->();
	ok(!grep({ $_ <= 0 } @done), "all writers were at work: @done statements");
	check_hot_rows($c) if $mode eq 'eventual';
	$c->destroy;
	return;
}

subtest $_ => \&check_mode, $_ for qw(synchronous eventual);
done_testing();
