# No row stops a node.  An index that cannot take it is given up, whether its code hangs or keeps failing, and
# whether or not it is a key.  A healthy index is not.  While the applier stands still, the health checks fail.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmHttp;
use MtmInjection;
use MtmRemedy;
use MtmWait;
use Test::More;

my $c = MtmCluster->new(cluster => 'standard', http => 1, set => [ 'max_prepared_transactions=2',
	map { "multimaster.$_" } qw(trigger_timeout=2s apply_error_timeout=-1 max_online_lag=-1 max_apply_lag=1min read_timeout=1min heartbeat_recv_timeout=10s) ]);
my $paused;
END { kill 'CONT', $paused if $paused; }

# In an applier, odd() runs the command that the writer has put into test.command
$c->query(1, <<'SQL');
CREATE EXTENSION amcheck;
CREATE ROLE app;
GRANT CREATE ON SCHEMA public TO app;
CREATE FUNCTION gate() RETURNS void SECURITY DEFINER LANGUAGE plpgsql AS
	$$BEGIN WHILE (pg_stat_file('gate', true)).size IS NOT NULL LOOP PERFORM pg_sleep(0.1); END LOOP; END$$;
SET ROLE app;
CREATE FUNCTION run(command text) RETURNS void LANGUAGE plpgsql AS $$BEGIN EXECUTE format('DO %L', 'BEGIN ' || command || '; END'); END$$;
CREATE FUNCTION odd(v int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	IF current_setting('session_replication_role') = 'replica' AND current_setting('test.command', true) <> '' THEN
		PERFORM public.run(current_setting('test.command'));
	END IF;
	RETURN v;
END $$;
CREATE FUNCTION stubborn() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	LOOP
		BEGIN PERFORM pg_sleep(60); EXCEPTION WHEN query_canceled THEN NULL; END;
	END LOOP;
END $$;
SQL

sub write_with { my ($command, $sql) = @_; return $c->query(1, "SET ROLE app; SET test.command = \$c\$$command\$c\$; $sql"); }
sub invalid { return $c->query($_[0], q{SELECT string_agg(indexrelid::regclass::text, ',') FROM pg_index WHERE NOT indisvalid}); }
sub create_table { my ($name, $index) = @_; return write_with('', "CREATE TABLE $name (id int PRIMARY KEY, v int); CREATE INDEX ON $name (abs(v)); $index"); }

sub gate
{
	my ($closed, @nodes) = @_;
	for my $path (map { $c->data_directory($_) . '/gate' } @nodes)
	{
		($closed ? open my $file, '>', $path : unlink $path) or die "$path: $!";
	}
	return;
}

sub configure
{
	my ($name, $value) = @_;
	for my $node ($c->nodes)
	{
		$c->script($node, "ALTER SYSTEM SET multimaster.$name = '$value'; SELECT pg_reload_conf();");
		poll_until(sub { $c->query($node, "SHOW multimaster.$name") eq $value }) or timed_out("node $node does not reload");
	}
	return;
}

sub rebuild
{
	my ($index, $node, %options) = @_;
	follow_remedy($c, 'apply_failures', node => $node, ask => $node, %options);
	$c->everywhere_is("SELECT indisvalid, bt_index_check(indexrelid, true) FROM pg_index WHERE indexrelid = '$index'::regclass", 't|',
		"$index is valid and complete");
	return;
}

# Returns the process that runs a function for another node's row
sub await_applier
{
	my ($node, $condition) = @_;
	my $pid;
	poll_until(sub { $pid = ($c->try_anyway($node, "SELECT min(pid) FROM pg_stat_activity WHERE backend_type ~ 'multimaster.*appl' AND $condition"))[0] })
	  or timed_out("no applier with $condition");
	return $pid;
}

# --- functions that would keep the applier forever ---

my $holder = $c->relaxed_session(2);
$holder->query('SELECT pg_advisory_lock(7)');
for my $case (
	[ hangs => '(odd(v))', 'LOOP END LOOP', qr/exceeded multimaster.trigger_timeout/ ],
	[ catches => '(v) WHERE odd(v) > 0', 'PERFORM stubborn()', qr/exceeded/ ],
	[ planned => '((v + odd(0)))', 'PERFORM pg_sleep(3600)', qr/exceeded/ ],
	[ locks => '(odd(v))', 'PERFORM pg_advisory_xact_lock_shared(7)', qr/exceeded/ ],
	[ conflicts => '(odd(v))', 'RAISE serialization_failure', qr/keeps raising SQLSTATE 40001/ ],
	[ fills => '(odd(v))', 'RAISE disk_full', qr/keeps raising SQLSTATE 53100/ ],
	[ exits => '(odd(v))', q{SET exit_on_error = on; RAISE 'no'}, qr/exited repeatedly/ ])
{
	my ($name, $definition, $command, $message) = @$case;
	create_table($name, "CREATE INDEX ${name}_odd ON $name $definition");
	write_with($command, "INSERT INTO $name VALUES (1, 1)");
	$c->sync;
	$c->query(2, "INSERT INTO $name VALUES (2, 2)");
	$c->everywhere_is("SELECT sum(v) FROM $name", 3, "$name: the row is stored, and the table can be written");
	is(invalid(2), "${name}_odd", "$name: only that index is given up");
	like($c->query(2, "SELECT message FROM mtm.apply_failures() WHERE name = '${name}_odd'"), $message, "$name: the report says why");
	if ($name eq 'hangs') { rebuild('hangs_odd', 2); }
	else { $c->query(2, "DROP TABLE $name"); }
}
$holder->close;

# An ordinary role can also put a function into an index that has no expression
write_with('', q{CREATE FUNCTION distance(a int, b int) RETURNS float8 IMMUTABLE LANGUAGE sql AS 'SELECT public.odd(a) - b::float8';
	CREATE TYPE span AS RANGE (subtype = int, subtype_diff = distance);
	CREATE DOMAIN checked AS int CHECK (odd(VALUE) > 0);
	CREATE TYPE pair AS (a checked, b checked[]);
	CREATE TYPE checked_span AS RANGE (subtype = checked);
	CREATE TABLE spans (s span);
	CREATE INDEX spans_gist ON spans USING gist (s);
	CREATE TABLE unchecked (k int CHECK (odd(k) > 0), d checked, p pair, s checked_span, g int GENERATED ALWAYS AS (odd(k)) STORED)
		PARTITION BY LIST (odd(k));
	CREATE TABLE unchecked_1 PARTITION OF unchecked FOR VALUES IN (1)});
write_with('LOOP END LOOP', 'INSERT INTO spans SELECT span(g, g + 1) FROM generate_series(1, 1000) g');
write_with('LOOP END LOOP', q{INSERT INTO unchecked VALUES (1, 1, '(1,{1})', '[1,2)'), (1, 2, '(1,{1})', '[1,2)');
	UPDATE unchecked SET d = 3 WHERE d = 2; DELETE FROM unchecked WHERE d = 1});
$c->everywhere_is('SELECT count(*), (SELECT sum(d) FROM unchecked) FROM spans', '1000|3',
	'neither a range type, a domain, a check, a generated column nor a partition key stops a node');
is(invalid(2), 'spans_gist', 'only the range type has run');
$c->query(2, 'DROP TABLE spans, unchecked');

# --- a healthy index survives ---

create_table('slow', 'CREATE INDEX ON slow (odd(v))');
write_with('PERFORM pg_sleep(0.2)', 'INSERT INTO slow SELECT g, g FROM generate_series(1, 20) g');
$c->sync;
is(invalid(2), '', 'a transaction may take longer than the limit');

gate(1, 2);
write_with('PERFORM gate()', 'INSERT INTO slow VALUES (21, 21)');
kill 'STOP', $paused = await_applier(2, "wait_event = 'PgSleep'");
gate(0, 2);
ok(!happens_within(5, sub { ($c->try_anyway(2, 'SELECT count(*) FROM slow'))[0] eq '21' }), 'the applier is paused in a function');
kill 'CONT', $paused;
$c->sync;
is(invalid(2), '', 'which does not count');

$c->query(1, q{CREATE FUNCTION gated(v int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT v FROM public.gate()';
	CREATE TABLE factor AS SELECT 1 AS n; CREATE INDEX ON factor (gated(n)); GRANT SELECT ON factor TO app});
$c->sync;
gate(1, 2);
my $vacuum = $c->session(2);
$vacuum->send('VACUUM FULL factor');
$c->wait_until_waits($vacuum, "wait_event = 'PgSleep'");
write_with('PERFORM FROM factor', 'INSERT INTO slow VALUES (22, 22)');
await_applier(2, "wait_event_type = 'Lock'");
ok(!happens_within(5, sub { ($c->try_anyway(2, 'SELECT count(*) FROM slow'))[0] eq '22' }), 'a function waits for VACUUM FULL');
gate(0, 2);
$vacuum->receive;
$c->everywhere_is('SELECT count(*) FROM slow', 22, 'then its row is stored');
is(invalid(2), '', 'and the index is still valid');

# --- constraints ---

my $refusal = qr/^25006: .*table "\w+" on node \d, where index "\w+" is invalid.*REINDEX INDEX/s;
for my $case ([ names => 'CREATE UNIQUE INDEX names_odd ON names (odd(v))' ],
	[ slots => 'ALTER TABLE slots ADD CONSTRAINT slots_odd EXCLUDE (odd(v) WITH =)' ])
{
	my ($name, $index) = @$case;
	my $open = $c->relaxed_session(2);
	create_table($name, $index);
	$c->sync;
	$open->query("BEGIN; INSERT INTO $name VALUES (9, 1)");
	write_with('RAISE lock_not_available', "SET multimaster.lock_waits = contended; INSERT INTO $name VALUES (1, 1), (2, 2)");
	$c->sync;
	is($open->state('COMMIT'), '40001', "$name: a duplicate that was written before cannot commit");
	like(($c->try(2, $_))[1], $refusal, "refused: $_") for "INSERT INTO $name VALUES (3, 1)", "UPDATE $name SET v = 1";
	$c->query(2, "DELETE FROM $name WHERE id = 2");
	$c->everywhere_is("TABLE $name", '1|1', "$name: DELETE passes");
	rebuild("${name}_odd", 2);
	like(($c->try(2, "INSERT INTO $name VALUES (3, 1)"))[1], qr/^23/, "$name: the constraint holds again");
}

# A replica identity that cannot even be searched
$c->query(1, q{CREATE FUNCTION odd_cmp(a int, b int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT btint4cmp(public.odd(a), b)';
	CREATE OPERATOR CLASS odd_ops FOR TYPE int USING btree AS
		OPERATOR 1 <, OPERATOR 2 <=, OPERATOR 3 =, OPERATOR 4 >=, OPERATOR 5 >, FUNCTION 1 odd_cmp(int, int);
	CREATE TABLE sorted (id int NOT NULL, v int);
	CREATE UNIQUE INDEX sorted_id ON sorted (id odd_ops);
	ALTER TABLE sorted REPLICA IDENTITY USING INDEX sorted_id, OWNER TO app;
	INSERT INTO sorted SELECT g, 0 FROM generate_series(1, 100) g});
write_with('LOOP END LOOP', 'UPDATE sorted SET v = 1 WHERE id <= 10; UPDATE sorted SET id = -id WHERE id <= 5; DELETE FROM sorted WHERE id > 50');
$c->query(3, 'DELETE FROM sorted WHERE id = -1');
$c->everywhere_is('SELECT count(*), sum(id), sum(v) FROM sorted', '49|1246|9', 'rows are found without the replica identity index');
is(invalid(2), 'sorted_id', 'which was given up');
rebuild('sorted_id', 2);

# A primary key that fits on one node only, because the labels of an enum have other OIDs on each
$c->query(1, 'CREATE TYPE color AS ENUM ()');
my $local = $c->in_local_database(2, 'local');
for my $label (1 .. 24)
{
	$local->script(2, 'BEGIN; SELECT count(lo_create(0)) FROM generate_series(1, 300); ROLLBACK;');
	$c->query(1, "ALTER TYPE color ADD VALUE '$label'");
}
$c->query(1, q{CREATE FUNCTION colors(seed int, n int) RETURNS color[] LANGUAGE sql AS
		'SELECT array_agg((abs(hashint4(seed * 10000 + g)) % 24 + 1)::text::color ORDER BY g) FROM generate_series(1, n) g';
	CREATE FUNCTION longest(seed int) RETURNS int LANGUAGE plpgsql AS $$
	DECLARE n int := 0;
	BEGIN
		CREATE TEMP TABLE probe (k color[] PRIMARY KEY) ON COMMIT DROP;
		FOR bit IN REVERSE 12 .. 0 LOOP
			BEGIN INSERT INTO probe VALUES (colors(seed, n + (1 << bit))); n := n + (1 << bit);
			EXCEPTION WHEN program_limit_exceeded THEN NULL; END;
		END LOOP;
		RETURN n;
	END $$;
	CREATE TABLE palette (k color[] PRIMARY KEY, v int);
	CREATE TABLE picture (k color[] REFERENCES palette);
	INSERT INTO palette SELECT colors(g, 9), 0 FROM generate_series(1, 10) g});
my ($seed, $length) = (0, 0);
until ($length > 0 && $length > $c->query(2, "SELECT longest($seed)"))
{
	die 'no key fits on node 1 only' if ++$seed > 50;
	$length = $c->query(1, "SELECT longest($seed)");
}
$c->query(1, $_) for "INSERT INTO palette VALUES (colors($seed, $length), 100)", 'UPDATE palette SET v = v + 1';
$c->everywhere_is('SELECT count(*), sum(v) FROM palette', '11|111', 'a row whose primary key does not fit is stored and updated');
is(invalid(2), 'palette_pkey', 'the primary key is given up');
$c->stop(2);
$c->start(2);
$c->wait_online or timed_out('node 2 did not come back');
like(($c->try(2, q{INSERT INTO palette VALUES ('{}', 0)}))[1], $refusal, 'writes are refused, also after a restart');

my ($child, $parent) = map { $c->relaxed_session($_) } 1, 2;
$child->query('BEGIN; INSERT INTO picture VALUES (colors(1, 9))');
$parent->query('DELETE FROM palette WHERE k = colors(1, 9)');
isnt($child->state('COMMIT'), '', 'a DELETE there still conflicts with a new reference');
rebuild('palette_pkey', 2, first => sub { $c->query(2, 'DELETE FROM palette WHERE v > 100'); $c->sync });
$c->query(2, q{INSERT INTO palette VALUES ('{}', 1)});
$c->everywhere_is('SELECT count(*), sum(v), (SELECT count(*) FROM picture) FROM palette', '10|10|0', 'the table can be written again');

# --- health checks ---

# All nodes must stand still
$c->end_absence;

my @paths = qw(/health /readiness /read-write /read-only);
sub health { my ($node) = @_; return join ' ', map { http_status($c->http_port($node), $_) } @paths; }
sub health_becomes
{
	my ($node, $code, $name) = @_;
	poll_until(sub { health($node) eq join ' ', ($code) x @paths });
	return is(health($node), join(' ', ($code) x @paths), $name);
}

create_inject($c);
configure(trigger_timeout => 0);
configure(read_timeout => '2s');
gate(1, 2);
$vacuum = $c->session(1);
$vacuum->send('CREATE INDEX ON slow (gated(v))');
await_problem($c, 'slow_ddl', node => 2);
is(health(2), '200 200 200 200', 'long DDL does not fail the health checks');
gate(0, 2);
is($vacuum->received_state, '', 'and ends');
$c->sync;

gate(1, 2, 3);
write_with('', 'INSERT INTO slow VALUES (23, 23)');
health_becomes($_, 503, "node $_ fails them while its applier stands still") for 2, 3;
like(($c->try(2, 'TABLE factor'))[1], qr/^57P03: .*could not be brought up to date/, 'as do its reads');
like(await_problem($c, 'apply_stalled', node => 2)->{problem}, qr/strong reads fail/, 'which the status says');
is(health(1) . ' ' . http_status($c->http_port(2), '/liveness'), '200 200 200 200 200', 'the origin passes, and the liveness check does');
gate(0, 2, 3);
health_becomes($_, 200, "node $_ passes when it serves again") for 2, 3;
configure(read_timeout => '1min');
$c->sync;

configure(read_timeout => '2s');
inject($c, 1, 'commit-turn', 'wait');
gate(1, 2, 3);
$vacuum->send('INSERT INTO slow VALUES (24, 24)');
await_injection($c, 1);
health_becomes($_, 404, "if all nodes stand still, node $_ keeps its sessions") for $c->nodes;
gate(0, 2, 3);
inject($c, 1, '', 'off');
is($vacuum->received_state, '', 'which then commit');
health_becomes($_, 200, "node $_ passes again") for $c->nodes;
configure(read_timeout => '1min');
$c->everywhere_is('SELECT count(*) FROM slow', 24, 'no row was lost');

done_testing();
