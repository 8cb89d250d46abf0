# DDL has the same result on every node, or fails and says what differed (src/commands/ddl_digest).

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(lock_extension_directory);
use Test::More;

my $directory = lock_extension_directory();
my $c = MtmCluster->new(override => ['share_unlogged_tables=off'], nodes => 3, set => ['multimaster.heartbeat_recv_timeout=3s']);
my $x = "mtm_result_$$";
my %files;
END { local $?; unlink keys %files; }

# Installs a script, and makes the version that it leads to the default
sub extension
{
	my ($name, $versions, $script, $control) = @_;
	my $default = $versions =~ s/.*--//r;
	for ([ "$name.control", "default_version = '$default'\n" . ($control // '') ], [ "$name--$versions.sql", $script ])
	{
		my $file = "$directory/${x}_$_->[0]";
		open my $f, '>', $file or die "$file: $!";
		print $f $_->[1];
		close $f;
		$files{$file} = 1;
	}
	return;
}

sub refused
{
	my ($sql, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return like(($c->try(1, $sql))[1], qr/different result for $expected/s, $name);
}

sub as_on_origin
{
	my ($sql, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return $c->everywhere_is($sql, $c->query(1, $sql) || die("no result: $sql"), $name);
}

sub check_refusals
{
	my ($mode) = @_;
	my $port = $c->query(1, 'SHOW port');
	$c->query(1, q{CREATE TABLE t (n int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a');
		CREATE TYPE mood AS ENUM ('ok'); CREATE VIEW spare AS SELECT 1; CREATE ROLE app;
		CREATE TABLE d (n int DEFAULT 1); CREATE TABLE heir () INHERITS (d); ALTER TABLE heir ALTER n DROP DEFAULT;
		COMMENT ON TABLE d IS 'x'; GRANT SELECT ON d TO app; GRANT pg_signal_backend TO app;
		CREATE FUNCTION port() RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN current_setting('port'); END$$});

	refused('ALTER TABLE t ALTER v TYPE text USING v || port()', qr/table public.t.*rows on node \d differ/, "$mode: a rewrite");
	refused('ALTER TABLE t ADD p text DEFAULT port()', qr/table public.t, column p.*existing rows is "\{$port\}" on the origin/,
		"$mode: a new column without a rewrite");
	refused('ALTER TABLE t ADD p text GENERATED ALWAYS AS (port()) STORED', qr/table public.t/, "$mode: a generated column");

	# What a script does on the origin, and elsewhere
	for (
		[ 'CREATE TABLE u (a int DEFAULT 1)', 'CREATE TABLE u (a int DEFAULT 2)', qr/table public.u, column a.*default is "1".*but "2"/ ],
		[ 'CREATE INDEX i ON t (v)', 'NULL', qr/index public.i.*present on the origin node, but absent/ ],
		[ 'NULL', 'CREATE INDEX i ON t (v)', qr/index public.i.*not written on the origin node, but present/ ],
		[ 'DROP VIEW spare', 'NULL', qr/view public.spare.*absent on the origin node, but present/ ],
		[ 'NULL', 'DROP VIEW spare', qr/view public.spare/ ],
		[ 'ALTER TABLE t DROP v', 'NULL', qr/table public.t, column v/ ],
		[ 'ALTER TABLE d DROP n', 'ALTER TABLE ONLY d DROP n', qr/table public.heir, column n.*absent on the origin node, but present/ ],
		[ 'GRANT SELECT ON t TO app', 'NULL', qr/table public.t.*privilege app=r/ ],
		[ 'REVOKE ALL ON FUNCTION port() FROM PUBLIC', 'NULL', qr/function public.port\(\).*privilege PUBLIC=X/ ],
		[ 'GRANT pg_monitor TO app', 'NULL', qr/role app, membership in pg_monitor/ ],
		[ 'ALTER TABLE t ENABLE ROW LEVEL SECURITY', 'NULL', qr/table public.t.*relrowsecurity/ ],
		[ q{COMMENT ON COLUMN t.v IS 'x'}, 'NULL', qr/table public.t, column v.*comment/ ],
		[ q{ALTER TYPE mood ADD VALUE 'a'}, q{ALTER TYPE mood ADD VALUE 'b'}, qr/type public.mood.*"ok, a".*"ok, b"/ ],
		[ 'ALTER ROLE app SET work_mem = 100', 'ALTER ROLE app SET work_mem = 200', qr/role app.*work_mem is "100"/ ],
		[ 'ALTER TABLE d ALTER n DROP DEFAULT', 'NULL', qr/table public.d, column n.*default is absent/ ],
		[ 'COMMENT ON TABLE d IS NULL', 'NULL', qr/table public.d.*comment is absent/ ],
		[ 'REVOKE pg_signal_backend FROM app', 'NULL', qr/role app, membership in pg_signal_backend/ ],
		[ 'DROP OWNED BY app', 'NULL', qr/table public.d.*privilege app=r/ ],
		[ 'INSERT INTO t VALUES (2)', 'INSERT INTO t VALUES (3)', qr/table public.t.*rows/ ],
		[ 'NULL', 'DELETE FROM t', qr/table public.t.*rows/ ])
	{
		my ($origin, $elsewhere, $expected) = @$_;
		extension('odd', 1, "DO \$\$BEGIN IF port() = '$port' THEN $origin; ELSE $elsewhere; END IF; END\$\$;");
		refused("CREATE EXTENSION ${x}_odd", $expected, "$mode: $origin / $elsewhere");
	}
	$c->query(1, q{BEGIN; SAVEPOINT s; ALTER TABLE t ADD p text DEFAULT port(); ROLLBACK TO s; ALTER TABLE t ADD w int DEFAULT 7; COMMIT});
	$c->everywhere_is('TABLE t', '1|a|7', "$mode: nothing remains of what was refused or rolled back");

	$c->query(1, q{ALTER TABLE d ALTER n SET DEFAULT 2; INSERT INTO d DEFAULT VALUES; ALTER TABLE d ALTER n DROP DEFAULT;
		COMMENT ON TABLE d IS NULL; REVOKE pg_signal_backend FROM app; DROP OWNED BY app});
	$c->script(1, q{CREATE FUNCTION pg_temp.stars(int) RETURNS text IMMUTABLE RETURN repeat('*', $1);
		ALTER TABLE d ALTER n TYPE text USING pg_temp.stars(n);});
	$c->everywhere_is('TABLE d', '**', "$mode: a conversion by a temporary function");

	# Each script would fail if it found what the previous one has left
	for my $name ('first', 'second')
	{
		extension($name, 1, qq{CREATE TEMP TABLE work (m mood); PREPARE step AS SELECT 1;
			DECLARE held CURSOR WITH HOLD FOR SELECT 1; SELECT pg_advisory_lock_shared(4711);
			SELECT 1 / (current_setting('work_mem') <> '77MB')::int; SET work_mem = '77MB';});
		my $session = $c->session(1);
		$session->query("CREATE EXTENSION ${x}_$name");
		$session->query('DISCARD ALL');
	}
	$c->everywhere_is(q{SELECT (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = 4711),
		(SELECT count(*) FROM pg_class WHERE relname = 'work'),
		(SELECT count(*) FROM pg_extension WHERE extname ~ '_(first|second)$')}, '0|0|2', "$mode: no session state is left");
	return;
}

check_refusals('synchronous');

# Settings of the origin's session
{
	my $session = $c->session(1);
	$session->query(q{SET work_mem = '64MB'; SET lock_timeout = '55s'; SET search_path = "a b", public;
		SET timezone_abbreviations = 'India'; SET xmlbinary = hex; SET quote_all_identifiers = on});
	$session->query(q{ALTER ROLE app SET work_mem FROM CURRENT; ALTER ROLE app SET search_path FROM CURRENT;
		CREATE FUNCTION f() RETURNS int SET lock_timeout FROM CURRENT RETURN 1;
		CREATE TABLE visit AS SELECT '2026-01-05 12:00 IST' AS at, 'A'::bytea AS b;
		ALTER TABLE visit ALTER at TYPE timestamptz USING at::timestamptz, ALTER b TYPE text USING xmlelement(name b, b)});
	$c->everywhere_is(q{SELECT rolconfig[1], rolconfig[2], proconfig FROM pg_roles, pg_proc WHERE rolname = 'app' AND proname = 'f'},
		'work_mem=64MB|search_path="a b", public|{lock_timeout=55s}', 'FROM CURRENT');
	$c->everywhere_is(q{SELECT at = '2026-01-05 06:30+00', b FROM visit}, 't|<b>41</b>', 'other settings');
}

# The refused statements have made OIDs differ; now row positions do too
$c->query(1, 'BEGIN; CREATE TABLE skew (); INSERT INTO t VALUES (9); ROLLBACK; INSERT INTO t VALUES (2)');
$c->query(1, q{SET multimaster.equal_type_oids = off;
	CREATE TABLE k (id serial, at timestamptz DEFAULT 'now', who name DEFAULT CURRENT_USER, m mood DEFAULT 'ok');
	ALTER TABLE t ADD r regclass DEFAULT 'k', ADD at timestamptz DEFAULT 'now';
	ALTER TABLE t ALTER v TYPE text USING ctid; ALTER TABLE t ADD o oid DEFAULT 'k'::regclass::oid;
	ALTER TABLE t ADD file oid DEFAULT pg_relation_filenode('k');
	CREATE FUNCTION same(float8 DEFAULT random()) RETURNS float8 IMMUTABLE RETURN $1; ALTER TABLE t ADD f float8 DEFAULT same()});
as_on_origin('SELECT array_agg(t ORDER BY n) FROM t', 'times, OIDs and system columns');
$c->query(1, $_) for 'ALTER TABLE t ALTER r TYPE oid', 'ALTER TABLE t ALTER o TYPE regclass';
as_on_origin('SELECT r, o FROM t', 'conversions between OIDs and names');

extension('rows', 1, q{CREATE TABLE site AS SELECT random(); CREATE MATERIALIZED VIEW lot AS SELECT random();
	CREATE TABLE job (r float8); CREATE TABLE old (n int); INSERT INTO old VALUES (1);
	CREATE TABLE parent (n int PRIMARY KEY); CREATE TABLE child (n int REFERENCES parent ON UPDATE CASCADE)});
$c->query(1, "CREATE EXTENSION ${x}_rows; INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1)");
extension('rows', '1--2', 'INSERT INTO job VALUES (random()); ALTER TABLE old ADD r float8 DEFAULT random()');
$c->query(1, "ALTER EXTENSION ${x}_rows UPDATE");
as_on_origin('SELECT * FROM site, lot, job, old', 'random values of scripts');
extension('rows', '2--3', 'UPDATE parent SET n = 2');
$c->query(1, "ALTER EXTENSION ${x}_rows UPDATE");
$c->everywhere_is('TABLE child', 2, 'the actions of foreign keys in scripts');

extension('filled', 1, 'CREATE TABLE filled (n int); INSERT INTO filled VALUES (1)');
$c->query(1, q{CREATE FUNCTION widen() RETURNS event_trigger LANGUAGE plpgsql AS
	$$BEGIN ALTER TABLE filled ADD port text DEFAULT current_setting('port'); END$$;
	CREATE EVENT TRIGGER widen ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION widen()});
$c->query(1, "CREATE EXTENSION ${x}_filled; DROP EVENT TRIGGER widen");
$c->everywhere_is('TABLE filled', '1|' . $c->query(1, 'SHOW port'), 'an event trigger alters a table that the script fills later');

# No applier keeps temporary objects, so statements about them must stay on their node
{
	my $session = $c->session(1);
	$session->query($_) for 'CREATE STATISTICS pg_temp.s ON n, v FROM t', 'CREATE TYPE pg_temp.span AS RANGE (subtype = int)';
	$session->send('DROP STATISTICS pg_temp.s; DROP TYPE span');
	is(($session->receive)[1], '', 'temporary statistics and types');
}

# Existing differences
$c->query(2, q{BEGIN; SET LOCAL allow_system_table_mods = on;
	UPDATE pg_class SET reloptions = '{fillfactor=50}', relrowsecurity = true WHERE relname = 'job';
	UPDATE pg_class SET relname = 'job_r_idx' WHERE relname = 'spare'; COMMIT});
refused('CREATE INDEX ON job (r)', qr/index public.job_r_idx/, 'a generated name that is taken on one node');
$c->query(1, $_) for 'ALTER TABLE job DISABLE ROW LEVEL SECURITY', 'ALTER TABLE job RESET (fillfactor)',
  'DROP VIEW IF EXISTS spare, job_r_idx';
$c->everywhere_is(q{SELECT relname, reloptions IS NULL, relrowsecurity FROM pg_class WHERE relname ~ '^(job|spare)'}, 'job|t|f',
	'DDL can repair differences one by one');

# A node that was down
{
	my $rate = 'CREATE FUNCTION rate() RETURNS int LANGUAGE sql AS $$SELECT %d$$';
	extension('base', 1, '');
	extension('top', 1, '', "requires = '${x}_base'\n");
	extension('rate', 1, sprintf($rate, 10));
	$c->set_leader(1);
	$c->query(3, 'CREATE DOMAIN amount AS int; CREATE TABLE whole (n int) PARTITION BY LIST (n);
		CREATE UNLOGGED TABLE part (n int); CREATE UNLOGGED TABLE bad (n amount); CREATE UNLOGGED TABLE good (n amount);
		INSERT INTO part VALUES (5); INSERT INTO bad VALUES (-1); INSERT INTO good VALUES (1)');
	$c->sync;
	$c->stop(3);
	$c->query(1, 'ALTER DOMAIN amount ADD CHECK (VALUE > 0); ALTER TABLE whole ATTACH PARTITION part FOR VALUES IN (1)');
	$c->query(1, "SET client_min_messages = error; CREATE EXTENSION ${x}_$_ CASCADE") for 'top', 'rate';
	extension('base', 2, '');
	extension('top', 2, '', "requires = '${x}_base'\n");
	extension('rate', 1, sprintf($rate, 11));
	$c->command('sandbox', 'start', $c->{dir}, 3, '--quiet', '--timeout', 1);
	ok(poll_until(sub { $c->status_of(3) eq 'disabled' }), 'a node that gets another result stops');
	like(($c->try_anyway(3, 'SELECT status_text FROM mtm.status()'))[0], qr/different result for function public.rate\(\).*SELECT 10.*SELECT 11/s,
		'and says what differed');
	$c->query($_, 'INSERT INTO job VALUES (rate())') for 1, 2;
	extension('rate', 1, sprintf($rate, 10));
	$c->try_anyway(3, 'SELECT mtm.resume_node()');
	$c->wait_online or die 'node 3 does not resume';
	$c->everywhere_is('SELECT count(*) FROM job WHERE r = rate()', 2, 'the others went on, and it resumes with the right files');
	$c->everywhere_is("SELECT array_agg(extversion) FROM pg_extension WHERE extname IN ('${x}_base', '${x}_top')", '{1,1}',
		'it installs the versions that the origin chose');
	is($c->query(3, 'SELECT (TABLE part), (TABLE bad), (TABLE good)'), '||1', 'and has emptied the unlogged tables that DDL rejected');
}
$c->destroy;

$c = MtmCluster->new(nodes => 2, mode => 'eventual');
check_refusals('asynchronous');
$c->destroy;

done_testing();
