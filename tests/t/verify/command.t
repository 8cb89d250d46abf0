# mtm cluster verify: arguments, output formats, exit codes, interruption, and --indexes; mtm node resume.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use Encode ();
use File::Copy qw(copy);
use MtmCluster qw($TIMEOUT poll_until run_program);
use MtmCommand qw(mtm_is);
use MtmDamage qw(lose_rows);
use Scenarios;
use Test::More;
use Time::HiRes qw(time);

my $mtm = $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm";
my $c = MtmCluster->new;
# This role can log in only to node 1
$c->query(1, 'CREATE ROLE boss LOGIN SUPERUSER');
$c->demand_password('boss', 2, 3);
my $login = $c->uri(1) . ' user=boss';
my @verify = (qw(cluster verify -d), $login);
my $in_home = $c->is_standard ? ' in database "home"' : '';
my $odd = qq{O'dd ""%s\n\e[2J\t\\};

$c->script(2, <<~SQL);
	CREATE TABLE "$odd" ("$odd" text PRIMARY KEY, v text);
	INSERT INTO "$odd" VALUES (E'k\\r\\n\\x1b]0;\\x07', 'plain'), ('huge', 'small'), ('bytes', 'valid');
	CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY RANGE (id);
	CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10);
	CREATE TABLE high PARTITION OF parts DEFAULT;
	INSERT INTO parts SELECT generate_series(1, 30);
	CREATE TABLE big1 AS SELECT repeat('x', 1000) FROM generate_series(1, 2000);
	CREATE TABLE big2 AS TABLE big1;
	CREATE TABLE restored (id int PRIMARY KEY, v int);
	INSERT INTO restored VALUES (1, 1), (2, 1);
	CREATE TABLE indexed (id int PRIMARY KEY);
	INSERT INTO indexed VALUES (1);
	CREATE VIEW a_view AS SELECT;
	CREATE ROLE app LOGIN;
	SQL

sub finding { my ($report, $kind) = @_; return grep { $_->{kind} eq $kind } @{ $report->{results} } }

sub scans
{
	my ($node) = @_;
	return $c->query($node, q{SELECT count(*) FROM pg_stat_activity WHERE query ~ 'verify_[d]igest' AND state = 'active'});
}

subtest arguments => sub {
	mtm_is('a partitioned table', 0, qr/nodes 1, 2 and 3: 2 tables with 30 rows/, @verify, 'parts', 'public.LOW');
	mtm_is('an odd name, quoted and as it is', 0, qr/1 table with 3 rows/, @verify, qq{public."$odd"}, $odd =~ s/""/"/r);
	mtm_is('an unknown table', 1, qr/table "no\\n\\u001b" does not exist/, @verify, "no\n\e");
	mtm_is('a view', 1, qr/"a_view" because it has no replicated rows/, @verify, 'a_view');
	mtm_is("@$_", 1, qr/$_->[0]/, @verify, @$_) for [qw(--rate fast)], [qw(--rate nan)], [qw(--jobs 0)], [qw(--acknowledge low)];
	mtm_is('no superuser', 2, qr/requires a superuser, and role "app"/, qw(cluster verify -d), $c->uri(1) . ' user=app');
};

subtest 'a slow comparison' => sub {
	local $ENV{TERM} = 'xterm';
	local $ENV{PGOPTIONS} = '-c statement_timeout=1500';
	my $began = time;
	my ($code, $text) = run_program('script', '-qec', join(' ', map { "'$_'" } $mtm, @verify, qw(big1 big2 --jobs 2 --rate 2)), '/dev/null');
	is($code, 0, 'outlasts statement_timeout');
	cmp_ok(time - $began, '>', 1.8, 'the jobs share the rate');
	like($text, qr/\rcomparing rows \[#+\.+\] +\d+% .*\r\e\[KThe nodes are the same/s, 'a terminal shows a progress bar');
};

subtest interruption => sub {
	my $pid = open(my $out, '-|', $mtm, @verify, qw(big1 big2 --jobs 2 --rate 32kB --quiet)) or die "$mtm: $!";
	ok(poll_until(sub { scans(2) == 2 }), 'two jobs scan at the same time');
	kill 'INT', $pid;
	like(join('', <$out>), qr/big\d, public.big\d: not compared: interrupted\nThe comparison is incomplete/, 'the report');
	close $out;
	is($? >> 8, 4, 'the exit code');
	ok(poll_until(sub { !grep { scans($_) } $c->nodes }), 'the scans end');
};

subtest 'node resume' => sub {
	my @resume = (qw(node resume 3 --timeout), $TIMEOUT, '-d', $login);
	my $stop = sub {
		lose_rows($c, 'high', $_[0], 3);
		$c->query(1, "UPDATE high SET id = id WHERE id = 20");
		poll_until(sub { $c->status_of(3) eq 'disabled' }) or die 'node 3 did not stop';
	};
	mtm_is('an unknown node', 1, qr/has no node "9"/, qw(node resume 9 -d), $c->uri(1));
	mtm_is('a node that works', 0, qr/Node 3 is online/, @resume);

	$c->query(1, 'CREATE EXTENSION pg_surgery');
	$stop->('id IN (20, 21)');
	mtm_is('--retry-only', 4, qr/could not resume node 3: .*still cannot apply/, @resume, '--retry-only');
	mtm_is('another row differs', 8, qr/\(id\)=\(21\): the row is missing on node 3.*stays quarantined/s, @resume);
	mtm_is('other tables are the same', 0, qr/are the same/, @verify, 'low');
	is($c->status_of(3), 'disabled', 'which does not end the quarantine');
	mtm_is('--force', 0, qr/Node 3 is online/, @resume, '--force');
	$stop->('id = 20');
	mtm_is('--skip-comparison', 0, qr/Node 3 is online/, @resume, '--skip-comparison');

	$stop->('id = 20');
	$c->query(1, 'UPDATE high SET id = id WHERE id = 21');
	mtm_is('no difference remains', 0, qr/are the same.*Node 3 is online/s, @resume);
	$c->everywhere_is('SELECT count(*) FROM parts', 30, 'all rows are there');
	mtm_is('--acknowledge', 0, qr/are the same/, @verify, '--acknowledge');
	$c->everywhere_is('SELECT count(*) FROM mtm.differences WHERE NOT acknowledged', 0, 'nothing is left to review');
};

subtest 'files are replaced by older copies' => sub {
	my @files = map { $c->data_directory(3) . '/' . $c->query(3, "SELECT pg_relation_filepath('$_')") } qw(restored indexed_pkey);
	mtm_is('sound indexes', 0, qr/3 tables with 31 rows and 9 indexes/, @verify, qw(parts indexed --indexes));
	$c->query(3, 'CHECKPOINT');
	copy($files[$_], "$c->{dir}/old$_") or die $! for 0, 1;
	$c->query(1, 'UPDATE restored SET v = 2 WHERE id = 1; DELETE FROM restored WHERE id = 2; INSERT INTO restored VALUES (3, 1);'
			. 'INSERT INTO indexed VALUES (2)');
	$c->sync;
	$c->stop(3);
	mtm_is('a node is down', 4, qr/^definitions$in_home, .* more: not compared: node 3: .*No difference was found between nodes 1 and 2/ms, @verify);

	$c->skip_comparison('differences are planted');
	copy("$c->{dir}/old$_", $files[$_]) or die $! for 0, 1;
	$c->start(3);
	$c->wait_online or die "node 3 did not come back\n";
	is(join('', sort map { "$_->{text}\n" } @{ verify_json($c)->{lines} }), <<~'TEXT', 'the lost changes');
		public.restored (id)=(1): v is '1' on node 3, '2' on nodes 1 and 2
		public.restored (id)=(2): the row is present on node 3, missing on nodes 1 and 2
		public.restored (id)=(3): the row is missing on node 3, present on nodes 1 and 2
		TEXT
	mtm_is('--max-rows', 8, qr/restored: 2 differences not shown.*Found 3 differences on node 3/s, @verify, qw(restored --max-rows 1));
	mtm_is('the old index', 8, qr/\Aindex public.indexed_pkey: corrupt on node 3: .*lacks matching index tuple.*Found 1 difference/s,
		@verify, qw(indexed --indexes --quiet));
	is(join(' ', map { "$_->{name} @{ $_->{odd_nodes} }" } grep { $_->{verdict} ne 'same' } finding(verify_json($c, '--indexes'), 'index')),
		'public.indexed_pkey 3', 'among all indexes');
	like(($c->mtm('status'))[1], qr/indexes/, 'mtm status reports it');
	$c->everywhere_is(q{SELECT count(*) FROM pg_proc WHERE probin ~ 'amcheck'}, 0, 'amcheck was not installed');

	my @repair = (qw(cluster repair restored --from 2 --yes -d), $login);
	mtm_is('an index that is newer than its table', 8, qr/sent 2 of 3 rows.*On node 3, run REINDEX/s, @repair);
	$c->query(3, 'REINDEX TABLE restored');
	mtm_is('the second repair', 0, qr/sent 1 of 1 row/, @repair);
	$c->everywhere_is(q{SELECT string_agg(r::text, '' ORDER BY id) FROM restored r}, '(1,2)(3,1)', 'the repaired rows');
};

subtest 'odd names and values' => sub {
	unreplicated($c, 2, <<~SQL);
		CREATE FUNCTION pg_temp.unchecked(bytea) RETURNS text LANGUAGE internal STRICT AS 'byteasend';
		UPDATE "$odd" SET v = CASE v WHEN 'plain' THEN E'"\\t\\x1b[31m\\u009b\\u202e\\u00e9'
			WHEN 'small' THEN repeat(E'\\u20ac', 1000000) ELSE pg_temp.unchecked('\\x61ffc3') END;
		COMMENT ON TABLE "$odd" IS E'\\nThe nodes are the same.';
		SQL
	my %output = map { $_ => ($c->command(@verify, '--quiet', '--format', $_))[1] } qw(table tsv json);
	for my $format (sort keys %output)
	{
		my $text = eval { Encode::decode('UTF-8', $output{$format}, Encode::FB_CROAK | Encode::LEAVE_SRC) };
		like($text, qr/a\\+xff\\+xc3/, "$format: valid UTF-8 that shows the invalid bytes");
		unlike($text, qr/[\0-\x08\x0b-\x1f\x7f-\x9f\x{202e}]|^The nodes are the same/m, "$format: no control characters");
		# Only this table, because JSON also lists all those that are the same
		my (undef, $alone) = $c->command(@verify, qq{public."$odd"}, '--quiet', '--format', $format);
		like($alone, qr/huge/, "$format: the row with the huge value is reported");
		cmp_ok(length $alone, '<', 10000, "$format: the huge value is abbreviated");
	}
	my $tabs = $c->is_standard ? 11 : 10;	# all databases are compared, and named in one more field
	is(scalar(grep { tr/\t// != $tabs } split /\n/, $output{tsv}), 0, 'each line of TSV has all its fields');
	my ($row) = grep { $_->{key} =~ /=\(k\r\n\e/ } finding(verify_json($c), 'row');
	is_deeply([ @$row{qw(name odd_nodes values)} ],
		[ qq{public."$odd"}, [2], { 1 => { v => 'plain' }, 2 => { v => qq{"\t\e[31m\x{9b}\x{202e}\x{e9}} }, 3 => { v => 'plain' } } ],
		'JSON preserves names and values');
};

done_testing();
