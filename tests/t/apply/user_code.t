# The applier stores committed rows whatever triggers, invalid indexes, privileges and settings say.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmHttp;
use MtmTriggers;
use Test::More;

my $c = MtmCluster->new(override => ['share_unlogged_tables=off'], nodes => 3, http => 1, set => [ 'max_prepared_transactions=4' ]);

check_triggers($c,
	[ changes => '', 'NEW.v := 0' ],
	[ drops => '', 'RETURN NULL' ],
	[ raises => 'P0001|f', q{INSERT INTO seen VALUES ('raises and is rolled back'); RAISE 'no'} ],
	[ compiles => '0A000|f', 'PERFORM plpgsql_validator(tgfoid) FROM pg_trigger WHERE tgrelid = TG_RELID' ],
	[ deadlocks => '40P01|f', 'RAISE deadlock_detected' ],
	[ cancels => '57014|f', 'PERFORM pg_cancel_backend(pg_backend_pid())' ],
	[ conditional => '22012|f', 'NULL', 'AFTER INSERT ON %s FOR EACH ROW WHEN (1 / (NEW.id - 7) > 0)' ],
	[ truncates => '22012|f', 'NULL', 'BEFORE TRUNCATE ON %s WHEN (1 / 0 > 0)' ],
	[ litters => '', 'SET search_path = nowhere; SET session_replication_role = origin; PERFORM pg_advisory_lock(7), lo_create(0); SET TRANSACTION READ ONLY' ]);
is($c->query(2, 'SELECT pg_try_advisory_lock(7), (SELECT count(*) FROM pg_largeobject_metadata)'), 't|0', 'a trigger leaves nothing behind');

# --- other kinds of triggers ---

$c->query(1, add_table('notifies', 'NOTIFY news') . <<'SQL');
CREATE TABLE line (amount int);
CREATE FUNCTION total() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	INSERT INTO seen SELECT concat_ws(' ', 'total', TG_OP, sum(amount), current_setting('app.who', true)::int) FROM line;
	RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER total AFTER INSERT ON line INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION total();
CREATE TRIGGER emptied BEFORE TRUNCATE ON line EXECUTE FUNCTION total();
ALTER TABLE line ENABLE ALWAYS TRIGGER total, ENABLE ALWAYS TRIGGER emptied;
CREATE FUNCTION no_ddl() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no'; END $$;
CREATE EVENT TRIGGER no_ddl ON ddl_command_start WHEN TAG IN ('CREATE VIEW') EXECUTE FUNCTION no_ddl();
ALTER EVENT TRIGGER no_ddl ENABLE REPLICA;
SQL
$c->query(1, $_) for 'SET app.who = 7; INSERT INTO line VALUES (10), (-10)', 'INSERT INTO line VALUES (5)', 'TRUNCATE line', 'TRUNCATE line';
$c->everywhere_is(q{SELECT string_agg(what, ', ' ORDER BY what) FROM seen WHERE what ~ '^total'},
	'total INSERT 0 7, total INSERT 0 7, total INSERT 5, total TRUNCATE, total TRUNCATE 5',
	'deferred and TRUNCATE triggers see what they saw on the origin');
$c->script(1, q{CREATE VIEW news AS TABLE notifies; BEGIN; INSERT INTO notifies VALUES (1, 1); PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p';});
$c->everywhere_is('TABLE news', '1|1', 'neither an event trigger nor one that makes PREPARE fail is an obstacle');
is(failure_of($c, 'no_ddl') . ' ' . failure_of($c, 'notifies'), 'P0001|f 0A000|f', 'and both are reported');

# --- the status ---

sub status { return join ' ', $c->command('status', '-d', $c->uri(1)); }
ok(poll_until(sub { status() =~ /^4 .*failed on node 2.*mtm\.apply_failures/s }), 'mtm status on another node reports them');
ok(poll_until(sub { http_get($c->http_port(2), '/metrics')->{body} =~ /^mtm_apply_failures\S* 8$/m }), 'so does a metric');
is($c->query($_, 'SELECT mtm.clear_apply_failures()'), 8, "node $_ is cleared") for 2, 3;
ok(poll_until(sub { status() =~ /^0 / }), 'and the status is good again');

# --- index expressions ---

# From PostgreSQL 17 on, CREATE INDEX ignores the session's search_path, so the functions have their own meanwhile.
$c->query(1, <<'SQL');
CREATE ROLE keeper;
CREATE ROLE app;
CREATE TABLE factor AS SELECT 2 AS n;
ALTER TABLE factor ENABLE ROW LEVEL SECURITY;
CREATE POLICY everyone ON factor USING (true);
CREATE FUNCTION scaled(int) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT quote_ident(''x'' || $1 * n) FROM factor';
CREATE TABLE mixed (id int, source regclass);
ALTER FUNCTION scaled SET search_path = public;
CREATE UNIQUE INDEX ON mixed (scaled(id));
ALTER FUNCTION scaled RESET search_path;
ALTER TABLE mixed OWNER TO keeper;
GRANT ALL ON mixed, factor TO app;
CREATE FUNCTION inverse(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1 / $1';
CREATE TABLE coded (id int);
CREATE INDEX ON coded (inverse(id));
CREATE TABLE named (object regclass);
CREATE TABLE plain (id int);
CREATE INDEX ON plain (abs(id));
SQL
$c->query(1, 'INSERT INTO mixed VALUES (1); SET ROLE app; SET quote_all_identifiers = on; INSERT INTO mixed VALUES (2)');
$c->everywhere_is(q{SET enable_seqscan = off; SELECT sum(id) FROM mixed WHERE scaled(id) IN ('x2', '"x4"')}, 3,
	"each row is indexed with its writer's privileges and settings");

# A HOT update evaluates nothing on its origin.  Node 2 has no room on the page, so it must.
$c->query(1, <<'SQL');
CREATE ROLE clerk;
CREATE FUNCTION nested(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT inverse($1)';
CREATE TABLE hot (id int PRIMARY KEY, v int) WITH (autovacuum_enabled = off);
ALTER FUNCTION scaled SET search_path = public;
CREATE INDEX ON hot (scaled(id));
ALTER FUNCTION scaled RESET search_path;
CREATE TABLE locked AS SELECT 5 AS id;
ALTER FUNCTION nested SET search_path = public;
CREATE INDEX ON locked (nested(id));
ALTER FUNCTION nested RESET search_path;
GRANT ALL ON hot TO clerk;
INSERT INTO hot VALUES (1, 0);
SQL
$c->sync;
# After a worker's additional attempt the page would be pruned, and the update would need no index entry.
$c->script(2, 'ALTER SYSTEM SET multimaster.apply_workers = 0; SELECT pg_reload_conf();');
$c->script(2, 'BEGIN; INSERT INTO hot SELECT g, 0 FROM generate_series(2, 300) g; ROLLBACK;');
$c->query(1, 'SET ROLE clerk; UPDATE hot SET v = 1');
$c->sync;
is($c->query(2, q{SELECT v, ctid >= '(1,0)' FROM hot}), '1|t', 'an update by a role that cannot evaluate the index');
SKIP:
{
	skip 'the server lacks lz4', 1 if $c->query(1, q{SELECT 'lz4' = ANY (enumvals) FROM pg_settings WHERE name = 'default_toast_compression'}) ne 't';
	$c->query(1, q{CREATE TABLE packed (n int PRIMARY KEY, v int) WITH (autovacuum_enabled = off); CREATE INDEX ON packed (repeat('a', n));
		SET default_toast_compression = lz4; INSERT INTO packed VALUES (500000, 0)});
	$c->sync;
	$c->script(2, 'BEGIN; INSERT INTO packed SELECT g, 0 FROM generate_series(2, 300) g; ROLLBACK;');
	$c->query(1, 'SET default_toast_compression = pglz; UPDATE packed SET v = 1');
	$c->sync;
	is($c->query(2, q{SELECT v, ctid >= '(1,0)' FROM packed}), '1|t', 'or with whose compression method the entry is too large');
}
$c->script(2, 'ALTER SYSTEM RESET multimaster.apply_workers; SELECT pg_reload_conf();');
$c->query(1, 'SELECT FROM locked FOR UPDATE; INSERT INTO notifies VALUES (2, 2)');
$c->everywhere_is('SELECT count(*) FROM notifies', 2, 'a row lock needs no search_path');

my @sessions = map { $c->session($_) } 1, 2, 3;
$c->query(1, 'INSERT INTO coded VALUES (2)');
$sessions[$_]->query('BEGIN; INSERT INTO ' . ($_ < 2 ? 'coded' : 'plain') . ' VALUES (1)') for 0 .. 2;
$c->query(1, q{CREATE OR REPLACE FUNCTION inverse(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1 / ($1 - 1) / 2'});
is(join(',', map { $_->state('COMMIT') } @sessions), '40001,40001,', 'rows that run user-defined code conflict with DDL, on any node');
$sessions[1]->query(q{BEGIN; INSERT INTO named VALUES ('locked')});
$c->query(1, 'ALTER TABLE locked RENAME TO renamed');
is($sessions[1]->state('COMMIT'), '40001', 'and rows that name objects');
is($sessions[0]->state('INSERT INTO coded VALUES (1)'), '22012', 'an old session uses the new function');
$c->query(1, 'INSERT INTO coded VALUES (0)');
$c->everywhere_is('SELECT count(*) FROM coded', 2, 'and so do the appliers');

# --- an index that is ready on some nodes only ---

$sessions[2]->query('BEGIN; INSERT INTO plain VALUES (2)');
$sessions[0]->send('CREATE INDEX CONCURRENTLY late ON plain ((1 / id))');
for my $node (1, 2)
{
	poll_until(sub { $c->query($node, q{SELECT indisready FROM pg_index WHERE indexrelid = to_regclass('late')}) eq 't' })
		or die "the index is not ready on node $node";
}
$c->query(3, 'INSERT INTO plain VALUES (0)');
$c->everywhere_is('SELECT count(*) FROM plain', 2, 'a row that an invalid index rejects is stored');
$c->query(2, 'SELECT mtm.clear_apply_failures()');
is(failure_of($c, 'late'), '22012|f', 'the index is reported, and cannot be cleared');
$c->query(3, 'DELETE FROM plain WHERE id = 0');
$sessions[2]->query('ROLLBACK');
like($sessions[0]->received_state, qr/^(55000|22012)$/, 'it does not become valid');
$c->query(1, 'REINDEX INDEX CONCURRENTLY late');
$c->everywhere_is(q{SELECT indisvalid FROM pg_index WHERE indexrelid = 'late'::regclass}, 't', 'until it is rebuilt');
ok(poll_until(sub { status() =~ /^0 / }), 'which ends the report');

# --- only a rebuild on all nodes makes an index valid ---

sub wait_for_builds
{
	poll_until(sub { !grep { $c->query($_, q{SELECT count(*) FROM pg_stat_progress_create_index}) } $c->nodes })
		or die 'the index is still being built';
	return;
}

$c->query(1, 'CREATE SCHEMA rebuilt; CREATE TABLE rebuilt.t (id int PRIMARY KEY); INSERT INTO rebuilt.t VALUES (0)');
is($sessions[0]->state('CREATE INDEX CONCURRENTLY broken ON rebuilt.t ((1 / id))'), '22012', 'an index build fails');
my $valid = q{SELECT indisvalid FROM pg_index WHERE indexrelid = 'rebuilt.broken'::regclass};
wait_for_builds();
# A rebuild also evaluates deleted rows that a snapshot may need, so TRUNCATE comes first
for my $sql ('TRUNCATE rebuilt.t', 'BEGIN; CLUSTER rebuilt.t USING t_pkey; COMMIT', 'VACUUM FULL rebuilt.t', 'REINDEX SCHEMA rebuilt')
{
	$c->query(1, $sql);
	$c->everywhere_is($valid, 'f', "it stays invalid after $sql");
}
$c->query(1, 'TRUNCATE rebuilt.t; INSERT INTO rebuilt.t VALUES (0)');
$c->everywhere_is('TABLE rebuilt.t', 0, 'and rejects no row');
$c->query(1, 'TRUNCATE rebuilt.t; REINDEX INDEX rebuilt.broken');
$c->everywhere_is($valid, 't', 'REINDEX INDEX makes it valid');

# --- a trigger cannot change what is replicated ---

$c->query(1, add_table('job', 'EXECUTE NEW.command') . <<'SQL');
ALTER TABLE job ADD command text;
CREATE TABLE local_parent (id int PRIMARY KEY);
CREATE TABLE local_log (id serial);
CREATE UNLOGGED TABLE ancestor (id int);
CREATE TABLE kept (id int REFERENCES local_parent) INHERITS (ancestor);
CREATE SEQUENCE counter;
INSERT INTO local_parent VALUES (1);
INSERT INTO kept VALUES (1);
INSERT INTO local_log VALUES (1);
SELECT mtm.make_table_local('local_parent'), mtm.make_table_local('local_log');
SQL
my $jobs = 0;
for my $case (
	[ 'TRUNCATE local_parent CASCADE', '38002|f' ],
	[ 'TRUNCATE ancestor', '38002|f' ],
	[ 'TRUNCATE local_log RESTART IDENTITY', '38002|f' ],
	[ q{UPDATE pg_class SET relname = 'lost' WHERE relname = 'kept'}, '38002|f' ],
	[ q{SELECT setval('counter', 5000)}, '' ],
	[ q{SELECT nextval('counter'), nextval('counter')}, '', 'ALTER SEQUENCE counter RESTART; %s' ],
	[ q{SELECT mtm.make_table_local('kept')}, '' ],
	[ q{SELECT mtm.make_table_replicated('local_log')}, '' ],
	[ 'DECLARE forgotten CURSOR FOR TABLE job', '', '%s; ALTER TABLE job ADD later int' ],
	[ 'TRUNCATE local_log; INSERT INTO local_log VALUES (7)', '' ])
{
	my ($command, $report, $transaction) = @$case;
	$jobs++;
	$c->query(1, sprintf $transaction // '%s', "INSERT INTO job VALUES ($jobs, 0, \$\$$command\$\$)");
	$c->everywhere_is('SELECT (TABLE kept), last_value, (SELECT count(*) FROM mtm.local_tables) FROM counter', '1|1|2', $command);
	is(failure_of($c, 'job'), $report, 'its report');
	$c->query($_, 'SELECT mtm.clear_apply_failures()') for $report ? (2, 3) : ();
}
is($c->query(2, 'TABLE local_log'), 7, 'it can change a local table');

check_local_serial($c);

# --- no index stops a node ---

check_failing_index($c);
$c->query(1, <<'SQL');
CREATE DOMAIN positive AS int;
CREATE TABLE narrowed (id int, v int) WITH (autovacuum_enabled = off);
CREATE INDEX narrowed_id ON narrowed ((id::positive));
INSERT INTO narrowed VALUES (-1, 0);
ALTER DOMAIN positive ADD CHECK (VALUE > 0);
CREATE TABLE wandering (id int);
ALTER FUNCTION nested SET search_path = public;
CREATE INDEX wandering_id ON wandering (nested(id));
ALTER FUNCTION nested RESET search_path;
CREATE FUNCTION bucket(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1';
CREATE TABLE merged (id int PRIMARY KEY, v int) WITH (autovacuum_enabled = off);
CREATE UNIQUE INDEX merged_id ON merged (bucket(id));
INSERT INTO merged VALUES (1, 0), (-1, 0);
CREATE OR REPLACE FUNCTION bucket(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT abs($1)';
SQL
$c->sync;
$sessions[1]->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');    # no retry finds the page pruned
$c->script(2, "BEGIN; INSERT INTO $_ SELECT g, 0 FROM generate_series(2, 300) g; ROLLBACK;") for 'narrowed', 'merged';
$c->query(1, q{UPDATE narrowed SET v = 1; UPDATE merged SET v = 1 WHERE id = -1;
	INSERT INTO wandering VALUES (2); SET search_path = ''; INSERT INTO public.wandering VALUES (3)});
$c->sync;
is($c->query(2, q{SELECT v, ctid >= '(1,0)', (SELECT sum(v) FROM merged), (SELECT sum(id) FROM wandering) FROM narrowed}), '1|t|1|5',
	'rows are stored after a domain, a function or the search_path has changed');
is(join(',', map { failure_of($c, "${_}_id") } qw(narrowed wandering merged)), ',,23505|f', 'which costs only the index that is wrong');
$sessions[1]->query('COMMIT');
$c->query(1, 'DROP INDEX merged_id');

# --- without its list of failures, a node trusts no index that is not valid yet ---

my $list = $c->data_directory(2) . '/pg_multimaster/failures';
$c->query(1, 'CREATE TABLE doubted (id int); INSERT INTO doubted VALUES (0)');
is($sessions[0]->state('CREATE INDEX CONCURRENTLY leftover ON doubted ((1 / id))'), '22012', 'a failed build leaves an invalid index');
$c->sync;
$c->stop(2);
truncate $list, 1 or die "$list: $!";
$c->start(2);
$c->wait_online or timed_out('node 2 did not come back');
my $builder = $c->session(2);
$builder->send('CREATE INDEX CONCURRENTLY doubted_id ON doubted (id)');
like(($builder->receive)[1], qr/^55000: .*incomplete until all invalid indexes are dropped/, 'a damaged list prevents concurrent builds');
wait_for_builds();
$c->query(2, "DROP INDEX $_") for 'leftover', 'doubted_id';
ok(poll_until(sub { -s $list > 1 }), 'without invalid indexes the list is written anew');
is($builder->state('CREATE INDEX CONCURRENTLY doubted_id ON doubted (id)'), '', 'and they succeed again');

# --- a writer's objects never run as another role ---

$c->query(1, add_table('ledger', q{DECLARE note text := lower('A'::varchar); BEGIN INSERT INTO private_log VALUES (note, current_user); END}) . <<'SQL');
CREATE UNLOGGED TABLE private_log (note text, who name);
CREATE FUNCTION folded(varchar) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower($1)';
CREATE TABLE folded (v varchar);
CREATE INDEX ON folded (folded(v));
GRANT INSERT ON ledger, folded TO app;
CREATE SCHEMA app AUTHORIZATION app;
GRANT CREATE ON SCHEMA public TO app;
SET ROLE app;
CREATE TABLE public.harmless (id int);
CREATE FUNCTION app.lower(varchar) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$
	BEGIN RAISE LOG 'substitute ran as %', current_user; RETURN 'z'; END $$;
CREATE DOMAIN app.text AS text CHECK (app.lower(VALUE) = 'z');
SQL
$c->query(1, 'SET ROLE app; SET search_path = app, pg_catalog, public; INSERT INTO ledger VALUES (1)');
$c->query(1, q{SET ROLE app; INSERT INTO ledger VALUES (2); INSERT INTO folded VALUES ('A')});
$c->query(1, q{INSERT INTO folded VALUES ('B')});
$c->sync;
is($c->query(2, 'SELECT note, who = current_user FROM private_log'), "a|t\na|t", "unqualified names work with the owner's privileges");
my %ran_as = map { $_ => 1 } $c->log(2) =~ /substitute ran as (\w+)/g;
is(join(',', sort keys %ran_as), 'app', "the writer's function and domain have run only as the writer");

done_testing();
