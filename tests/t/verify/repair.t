# "mtm cluster repair" restores the contents that the tables had before they were damaged, in both
# modes, and loses nothing that clients write meanwhile.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use VerifyRows;

open STDIN, '<', '/dev/null' or die "/dev/null: $!";

my $LONG = q{(SELECT string_agg(md5(g::text), '') FROM generate_series(1, 400) g)};
my $ODD = q{"odd '""; \name"};
my @TABLES = (qw(vals child keyless no_columns parts many fired view pg_largeobject pg_largeobject_metadata), $ODD);
my $CONTENTS = 'SELECT ' . join ', ', map {"(SELECT md5(string_agg(x::text, '' ORDER BY x::text)) FROM $_ x)"} @TABLES;

sub repair_is
{
	my ($c, $words, $expected, $pattern, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($code, $output) = $c->command(qw(cluster repair -d), $c->uri(1), @$words);
	ok($code == $expected && $output =~ $pattern, $name) or diag("exit code $code\n$output");
	note $output;
	return $output;
}

sub create_tables
{
	my ($c, $sync) = @_;
	$c->query(1, <<~SQL);
		CREATE ROLE keeper;
		CREATE FUNCTION inner_one(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
			'BEGIN ASSERT \$1 <> 10 OR current_user = ''keeper''; RETURN \$1; END';
		CREATE FUNCTION outer_one(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN inner_one(\$1); END';
		CREATE TABLE vals (id int PRIMARY KEY, u int UNIQUE, n numeric, t text, twice numeric GENERATED ALWAYS AS (n * 2) STORED);
		CREATE INDEX ON vals (outer_one(id));
		ALTER TABLE vals OWNER TO keeper;
		CREATE TABLE child (id int PRIMARY KEY, val int REFERENCES vals ON DELETE CASCADE);
		CREATE TABLE keyless (n numeric, j json, at timestamptz, r regclass);
		CREATE TABLE no_columns ();
		CREATE TABLE parts (id int, k varchar(9), PRIMARY KEY (k, id)) PARTITION BY RANGE (id);
		CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10);
		CREATE TABLE high PARTITION OF parts DEFAULT;
		CREATE TABLE many (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, u int UNIQUE);
		CREATE TABLE $ODD ("k""ey" text PRIMARY KEY, v text);
		CREATE TABLE tie (id int PRIMARY KEY, v int);
		CREATE TABLE orphan (id int PRIMARY KEY, tie int REFERENCES tie);
		CREATE TABLE retyped (id int PRIMARY KEY, v int);
		CREATE TABLE counter (id int PRIMARY KEY, n int NOT NULL, t text);
		CREATE TABLE fired (what text);
		GRANT ALL ON fired TO PUBLIC;
		CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.fired VALUES (TG_OP); RETURN NULL; END';
		ALTER DATABASE mydb SET TimeZone = 'Asia/Tokyo';
		SQL
	$c->query(1, q{SELECT mtm.set_delta_column('counter', 'n')}) if !$sync;
	$c->query(1, "BEGIN; SET LOCAL ROLE keeper; INSERT INTO vals SELECT g, g, 5, $LONG FROM generate_series(1, 10) g; COMMIT");
	$c->query(1, <<~SQL);
		INSERT INTO child SELECT g, g FROM generate_series(1, 9) g;
		INSERT INTO keyless SELECT n, '{"a":  1}', '2020-01-01', 'vals' FROM unnest('{1,1,1,198,198.0,NULL}'::numeric[]) n;
		INSERT INTO parts VALUES (1, 'a'), (11, 'b');
		INSERT INTO many (u) SELECT generate_series(1, 2500);
		INSERT INTO $ODD VALUES (E'it''s \\\\ "\\033[2J', 'a');
		INSERT INTO tie VALUES (1, 1), (2, 2);
		INSERT INTO orphan VALUES (1, 2);
		INSERT INTO retyped VALUES (1, 1);
		INSERT INTO counter SELECT g, 0, $LONG FROM generate_series(1, 20) g;
		SQL
	$c->query(1, q{SELECT lo_from_bytea(g, repeat('abc', 2000)::bytea) FROM generate_series(1, 3) g}) if $sync;
	$c->query(1, <<~SQL);
		CREATE MATERIALIZED VIEW view AS SELECT n FROM vals;
		CREATE TRIGGER fire AFTER INSERT OR UPDATE OR DELETE ON vals FOR EACH ROW EXECUTE FUNCTION fire();
		ALTER TABLE vals ENABLE REPLICA TRIGGER fire;
		SQL
	return;
}

sub damage
{
	my ($c, $sync) = @_;
	change_alone(
		$c, 3,
		'UPDATE vals SET n = -5 WHERE id = 1', 'UPDATE vals SET n = NULL WHERE id = 2',
		q{UPDATE vals SET t = overlay(t PLACING '!' FROM 9000) WHERE id = 3},
		'UPDATE vals SET u = -u WHERE id IN (4, 5)', 'UPDATE vals SET u = 9 + u WHERE id IN (4, 5)',
		'DELETE FROM vals WHERE id >= 9', 'INSERT INTO vals VALUES (11, 10)',
		'DELETE FROM keyless WHERE n = 1', 'UPDATE keyless SET n = 198 WHERE n = 198', 'INSERT INTO keyless DEFAULT VALUES',
		'INSERT INTO no_columns DEFAULT VALUES', 'UPDATE parts SET id = 12 WHERE id = 1',
		'UPDATE many SET u = -u', 'UPDATE many SET u = 2501 + u', "UPDATE $ODD SET v = 'b'",
		'UPDATE tie SET v = 3 WHERE id = 1', 'DELETE FROM orphan', 'DELETE FROM tie WHERE id = 2',
		q{ALTER TABLE retyped ALTER v TYPE text USING '7'}, q{UPDATE counter SET t = t || '!'},
		$sync ? ('REFRESH MATERIALIZED VIEW view', q{SELECT lo_put(1, 5000, repeat('X', 3000)::bytea), lo_unlink(2), lo_from_bytea(4, 'x')})
		: 'UPDATE counter SET n = 1000');

	# no node is right in everything
	change_alone($c, 1, 'UPDATE vals SET n = 6 WHERE id = 6', 'UPDATE tie SET v = 0 WHERE id = 1', 'INSERT INTO vals VALUES (12)');
	return;
}

sub check_refusals
{
	my ($c) = @_;
	my $output = repair_is($c, [], 6, qr/--yes/, 'without a terminal it refuses');
	like($output, qr/vals \(id\)=\(6\): n is '6' on node 1.*\n  will replace on node 1$/m, 'it shows the change');
	like($output, qr/will delete 0 rows and copy 2500 rows on node 3/, 'and sums up what it does not show');
	unlike($output, qr/\e/, 'values are escaped');
	repair_is($c, [qw(--from 9 --yes)], 1, qr/no data node 9/, 'an unknown node is rejected');
	repair_is($c, [qw(retyped --yes)], 8, qr/definition differs/, 'rows are not sent to a column of another type');
	like(($c->try(2, "SELECT mtm.repair_rows('vals', '$_')"))[1], qr/do not match the key/, "$_ is rejected")
		for '{}', '1', '[{"u": "1"}]', '[{"id": null}]';
	is($c->query(2, q{SELECT mtm.repair_rows('vals', '[{"id": "11"}]')}), 0, 'a row that unexpectedly is not found is not deleted');
	$c->everywhere_is('SELECT count(*) FROM mtm.differences', 0, 'nothing was changed so far');
	$c->query(1, 'DROP TABLE retyped');
	return;
}

sub check_tie
{
	my ($c) = @_;
	my $tie = 'SELECT v FROM tie ORDER BY id';
	repair_is($c, [qw(tie --yes)], 8, qr/no version has a majority/, 'a tie is left alone');
	is($c->query(3, $tie), "3\n2", 'while the other row is repaired');
	repair_is($c, [qw(tie --yes)], 6, qr/--from NODE/, 'it needs --from');
	repair_is($c, [qw(tie --from 2 --yes)], 0, qr/replace on nodes 1 and 3/, 'which decides it');
	$c->everywhere_is($tie, "1\n2", 'for that node');
	repair_is($c, [qw(orphan --from 3 --yes)], 0, qr/delete on nodes 1 and 2/, '--from overrules a majority');
	$c->everywhere_is('TABLE orphan', '', 'on all nodes');
	repair_is($c, [qw(child --yes)], 8, qr/"child_val_fkey" is violated on node 3: Key \(val\)=\(9\)/, 'foreign keys are checked');
	return;
}

sub check_under_load
{
	my ($c, $sync) = @_;

	# An asynchronous UPDATE carries the whole row, so there only the delta column stays wrong.
	my $stop = start_writers($c, map { [ $_, 0.01, sub { 'UPDATE counter SET n = n + 1 WHERE id = ' . (1 + int rand 20) } ] } 1 .. 3);
	MtmCluster::poll_until(sub { $c->query(2, 'SELECT sum(n) FROM counter') > 20 });
	repair_is($c, [qw(counter --yes)], 0, qr/sent 20 of 20/, 'rows that all nodes keep changing are repaired');
	my $acknowledged = 0;
	$acknowledged += $_ for $stop->();
	$c->everywhere_is('SELECT sum(n) FROM counter', $acknowledged, "all $acknowledged increments count once");
	$c->everywhere_is("SELECT bool_and(t = $LONG) FROM counter", 't', 'the TOASTed values are right') if $sync;
	return;
}

# Writes between the read and the commit of a repair
sub check_races
{
	my ($c) = @_;
	my $repair = $c->session(1);
	for my $node (1, 2)
	{
		for my $race (
			[ q{'tie', '[{"id": "1"}]'}, 'UPDATE tie SET v = v + 1 WHERE id = 1' ],
			[ qq{'tie', '[]', '[{"id": "1$node"}]'}, "INSERT INTO tie VALUES (1$node, 0)" ],
			[ q{'fired', '[]', '[{"what": "x"}]'}, q{INSERT INTO fired VALUES ('x')} ],
			[ q{'pg_largeobject', '[{"loid": "3", "pageno": "0"}]'}, "SELECT lo_put(3, $node, 'X')" ])
		{
			$c->sync;
			$repair->query("BEGIN; SELECT mtm.repair_rows($race->[0])");
			$c->query($node, $race->[1]);
			is($repair->state('COMMIT'), '40001', "a repair loses to $race->[1] on node $node");
		}
	}
	$c->query(2, q{BEGIN; UPDATE tie SET v = v + 1 WHERE id = 1; PREPARE TRANSACTION 'p'});
	$c->sync;
	is($repair->state(q{SET lock_timeout = 100; SELECT mtm.repair_rows('tie', '[{"id": "1"}]')}),
		'55P03', 'it waits for a prepared transaction');
	$c->query(2, q{COMMIT PREPARED 'p'});
	$c->everywhere_is(q{SELECT sum(v), count(*), (SELECT count(*) FROM fired), encode(lo_get(3, 0, 3), 'escape') FROM tie},
		'6|4|2|aXX', 'no write was lost');
	return;
}

for my $mode (qw(synchronous eventual))
{
	subtest $mode => sub {
		my $sync = $mode eq 'synchronous';
		my $c = MtmCluster->new(mode => $mode, set => ['max_prepared_transactions=2']);
		create_tables($c, $sync);
		my $right = $c->query(1, $CONTENTS);
		damage($c, $sync);
		check_refusals($c);
		check_tie($c);
		check_under_load($c, $sync);

		$c->query(3, $_) for q{ALTER SYSTEM SET multimaster.max_differences_size = '128kB'}, 'SELECT pg_reload_conf()';
		$c->query(3, 'TRUNCATE mtm.differences');
		repair_is($c, [qw(many --yes)], 4, qr/no room.*sent \d000 of 2500/s, 'it stops between batches when mtm.differences is full');
		$c->query(3, $_) for 'ALTER SYSTEM RESET multimaster.max_differences_size', 'SELECT pg_reload_conf()';

		repair_is($c, ['--yes'], 0, qr/The nodes are the same/, 'the next run repairs the rest');
		$c->everywhere_is($CONTENTS, $right, 'all tables have their original contents');
		is($c->query(3, q{SELECT count(DISTINCT local_row) FROM mtm.differences WHERE relation = 'public.many'}), 2500, 'every lost row is saved');
		is($c->query(1, q{SELECT local_row->>'n' FROM mtm.differences WHERE key = '(id)=(6)' AND relation = 'public.vals'}),
			6, 'with its values');
		repair_is($c, [], 0, qr/The nodes are the same/, 'a repeated repair has nothing to ask');
		ok(MtmCluster::poll_until(sub { ($c->mtm('status'))[0] == 0 }), 'the status shows no problem');
		check_races($c) if $sync;
		$c->destroy;
	};
}

done_testing();
