# Nodes that write without asking each other, for as long as they are cut off, become the
# same again, also when one is killed.
#
# Environment: MTM_NODES, MTM_ROUNDS, MTM_CUT_OFF (seconds for which they are cut off in the last
# round, with fewer transactions a second).
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster qw(load_seconds poll_until run_program);
use Test::More;
use Time::HiRes qw(sleep time);

$ENV{MTM_TEST_PORT} //= 8300;

my $nodes = $ENV{MTM_NODES} // 2;
my $rounds = $ENV{MTM_ROUNDS} // 2;
my $c = MtmCluster->new(nodes => $nodes, mode => 'eventual', set => [ 'autovacuum_naptime=1s', 'deadlock_timeout=50ms' ]);

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE, v text, n int NOT NULL DEFAULT 0)');
$c->query(1, 'CREATE TABLE two (a text, b int, v text, PRIMARY KEY (a, b))');
$c->query(1, 'CREATE TABLE log (node int, what text)');
$c->query(1, 'CREATE TABLE kept (id int PRIMARY KEY, value text NOT NULL)');
$c->query(1, 'CREATE TABLE written (value text, replaced text)');
$c->query(1, 'CREATE TABLE counter (id int PRIMARY KEY, n numeric NOT NULL, last text)');
$c->query(1, "SELECT mtm.set_delta_column('counter', 'n')");
$c->query(1, 'INSERT INTO counter SELECT g, 0 FROM generate_series(0, 4) g');
$c->query(1, 'CREATE TABLE parent (id int PRIMARY KEY, u int UNIQUE)');
$c->query(1, "CREATE TABLE $_->[0] (id int PRIMARY KEY, p int REFERENCES parent $_->[1])")
	for ['cascade', 'ON DELETE CASCADE'], ['set_null', 'ON DELETE SET NULL'], ['no_action', ''];
$c->query(1, <<'SQL');
CREATE FUNCTION act_on_family(k int, what int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	child text := (ARRAY['cascade', 'set_null', 'no_action'])[1 + floor(random() * 3)];
BEGIN
	k := k % 12;
	IF what < 30 THEN
		INSERT INTO parent VALUES (k, floor(random() * 20)) ON CONFLICT DO NOTHING;
	ELSIF what < 70 THEN
		EXECUTE format('INSERT INTO %I VALUES ($1, (SELECT id FROM parent ORDER BY random() LIMIT 1))
			ON CONFLICT (id) DO UPDATE SET p = excluded.p', child) USING floor(random() * 40)::int;
	ELSIF what < 80 THEN
		EXECUTE format('DELETE FROM %I WHERE id = $1', child) USING floor(random() * 40)::int;
	ELSE
		DELETE FROM parent WHERE id = k;
	END IF;
EXCEPTION WHEN foreign_key_violation THEN
	NULL;
END
$$
SQL
# Each value is written once, and who replaces or deletes it says so
$c->query(1, <<'SQL');
CREATE FUNCTION act_on_kept(k int, what int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	new text := gen_random_uuid();
	old text;
BEGIN
	IF what = 0 THEN
		LOCK TABLE kept IN ACCESS EXCLUSIVE MODE;
		INSERT INTO written SELECT NULL, value FROM kept;
		TRUNCATE kept;
		RETURN;
	END IF;
	SELECT value INTO old FROM kept WHERE id = k FOR UPDATE;
	IF NOT FOUND THEN
		INSERT INTO kept VALUES (k, new) ON CONFLICT DO NOTHING;
		IF FOUND THEN
			INSERT INTO written VALUES (new, NULL);
		END IF;
	ELSIF what < 60 THEN
		UPDATE kept SET value = new WHERE id = k;
		INSERT INTO written VALUES (new, old);
	ELSIF what < 80 THEN
		DELETE FROM kept WHERE id = k;
		INSERT INTO written VALUES (NULL, old);
	ELSE
		DELETE FROM kept WHERE id = k;
		INSERT INTO kept VALUES (k, new);
		INSERT INTO written VALUES (new, old);
	END IF;
END
$$
SQL
# One random transaction.  What the constraints do not allow does not happen.  Dense: it is longer, of
# fewer rows, and often empties a table.
$c->query(1, <<'SQL');
CREATE FUNCTION act(node int, dense bool) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	keys int := CASE WHEN dense THEN 10 ELSE 40 END;
	k int;
	what int;
BEGIN
	FOR i IN 1 .. 1 + floor(random() * CASE WHEN dense THEN 6 ELSE 3 END) LOOP
		k := 1 + floor(random() * keys);
		what := floor(random() * 100);
		BEGIN
			IF random() < 0.15 THEN
				UPDATE counter SET n = n + 0.5, last = node WHERE id = k % 5;
				INSERT INTO log VALUES (node, 'added');
			ELSIF random() < 0.35 THEN
				PERFORM act_on_family(k, what);
			ELSIF random() < 0.3 THEN
				PERFORM act_on_kept(k, CASE WHEN dense AND what < 5 THEN 0 ELSE what END);
			ELSIF what < 30 THEN
				INSERT INTO t VALUES (k, floor(random() * keys * 1.5), format('n%s', node)) ON CONFLICT DO NOTHING;
			ELSIF what < 50 THEN
				UPDATE t SET v = format('n%s %s', node, random()), n = n + 1 WHERE id = k;
			ELSIF what < 60 THEN
				UPDATE t SET u = floor(random() * keys * 1.5) WHERE id = k;
			ELSIF what < 70 THEN
				DELETE FROM t WHERE id = k;
			ELSIF what < 75 THEN
				UPDATE t SET id = 1 + floor(random() * keys) WHERE id = k;
			ELSIF what < 85 THEN
				INSERT INTO two VALUES (chr(64 + k), k % 3, node) ON CONFLICT (a, b) DO UPDATE SET v = excluded.v || two.v;
			ELSIF what < 95 THEN
				UPDATE two SET v = node || repeat(md5(random()::text), (random() * 2)::int * 60) WHERE a = chr(64 + k);
			ELSIF what < 99 OR (random() < 0.95 AND NOT dense) THEN
				INSERT INTO log VALUES (node, format('%s', what));
			ELSE
				TRUNCATE two;
			END IF;
		EXCEPTION WHEN unique_violation THEN
			NULL;
		END;
	END LOOP;
END
$$
SQL
$c->sync;

sub load
{
	my ($seconds, $dense, @options) = @_;
	my @pids;
	for my $node ($c->nodes)
	{
		my $script = "$c->{dir}/act$node.sql";
		open my $f, '>', $script or die "$script: $!";
		print $f "SELECT act($node, $dense);\n";
		close $f;
		my $pid = fork // die "fork: $!";
		if ($pid == 0)
		{
			open STDOUT, '>', '/dev/null';
			open STDERR, '>', "$c->{dir}/act$node.log";
			exec 'pgbench', '-n', '-c', 2, '-T', int($seconds + 0.5), '-f', $script, '--max-tries', 100, @options, $c->uri($node)
				or exit 127;
		}
		push @pids, $pid;
	}
	return @pids;
}

# The exchange processes stand still: nobody hears of anybody
sub cut_off
{
	my ($signal) = @_;
	kill $signal, grep { defined } map { eval { $c->worker_pid($_, 'applier') } } $c->nodes;
	return;
}

# Definitions change meanwhile, where and when all nodes can agree on it
sub change_definitions
{
	my ($round) = @_;
	my $node = 1 + $round % $nodes;
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDOUT, '>>', "$c->{dir}/definitions.log";
		open STDERR, '>&', \*STDOUT;
		open my $psql, '|-', 'psql', '-Xaq', $c->uri($node) or exit 127;
		print $psql "SET multimaster.ddl_timeout = '1s';\n";
		print $psql "ALTER TABLE log ADD c${round}_$_ int DEFAULT $_;\nSELECT pg_sleep(0.1);\n" for 1 .. 20;
		close $psql;
		exit 0;
	}
	return $pid;
}

# Values that nobody has replaced, and that are neither in the table nor in the history of each node
sub without_trace
{
	my %seen;
	for my $node ($c->nodes)
	{
		$seen{$_}++ for split /\n/, $c->query($node, <<'SQL');
SELECT value FROM written WHERE value IS NOT NULL
EXCEPT SELECT replaced FROM written
EXCEPT SELECT value FROM kept
EXCEPT SELECT remote_row->>'value' FROM mtm.conflict_history WHERE relname = 'kept'
EXCEPT SELECT local_row->>'value' FROM mtm.conflict_history WHERE relname = 'kept'
SQL
	}
	return sort keys %seen;
}

for my $round (1 .. $rounds)
{
	my $longer = $round == $rounds && $ENV{MTM_CUT_OFF} || 0;
	my @pids = (load(load_seconds(0.4) + $longer, $round % 2 ? 'true' : 'false', $longer ? ('--rate', 20) : ()), change_definitions($round));
	sleep load_seconds(0.1);
	cut_off('STOP');
	sleep load_seconds(0.2) + $longer;
	my $victim = 1 + $round % $nodes;
	$c->kill($victim);
	cut_off('CONT');
	$c->start($victim);
	waitpid $_, 0 for @pids;
	$c->wait_online;
	poll_until(sub { !grep { $c->query($_, "SELECT count(*) FROM mtm.statements WHERE state = 'stored'") } $c->nodes })
		or die "a node does not find out what became of a statement\n";
	$c->sync;
	$c->is_identical("round $round");
	is($c->query(1, 'SELECT count(*) FROM t a JOIN t b ON a.u = b.u AND a.id < b.id'), 0, 'the unique key holds');
	is($c->query(1, "SELECT sum(n) * 2 = (SELECT count(*) FROM log WHERE what = 'added') FROM counter"), 't',
		'what was added adds up');
	is($c->query(1, "SELECT count(*) FROM $_ WHERE p NOT IN (SELECT id FROM parent)"), 0, "the foreign key holds: $_")
		for qw(cascade set_null no_action);
	is(join("\n", without_trace()), '', 'what was lost is in the history');
}
cmp_ok($c->query(1, "SELECT count(*) FROM pg_attribute WHERE attrelid = 'log'::regclass AND attnum > 0"), '>', 2, 'some definitions were changed');
note($c->query(1, q{SELECT string_agg(format('%s %s %s', conflict_type, resolution, n), ', ') FROM
	(SELECT conflict_type, resolution, count(*) AS n FROM mtm.conflict_history GROUP BY 1, 2 ORDER BY 1, 2) h}));
is($c->query($_, "SELECT count(*) FROM mtm.conflict_history WHERE remote_row IS NULL AND local_row IS NULL"), 0,
	"node $_: no conflict without a row") for $c->nodes;

# The load changes and reuses the keys of t, so conflicts may report lost rows.  Nothing else may be reported.
is($c->query($_, "SELECT count(*) FROM mtm.differences WHERE kind <> 'unresolvable conflict' OR relation <> 'public.t'"), 0,
	"node $_ has found no difference") for $c->nodes;
$c->query($_, 'SELECT mtm.acknowledge_differences()') for $c->nodes;

done_testing;
