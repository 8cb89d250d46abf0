# What one node accepts, all carry out, or nobody does: a transaction with statements is
# carried out on every online node before it gets its place in the log.
# replication/applier/early_trial.c and commit/trial.c have the invariants that are named here.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use List::Util qw(max);
use MtmCluster;
use MtmServer qw(lock_extension_directory);
use MtmSession;
use MtmSmall;
use Test::More;
use Time::HiRes qw(sleep time);

my $dir = lock_extension_directory();
my $c = MtmCluster->new(nodes => 3, set => [ 'temp_file_limit=1MB', 'maintenance_work_mem=1MB',
	'max_prepared_transactions=5', 'multimaster.heartbeat_recv_timeout=3s' ]);
my @patient = (setup => ["SET multimaster.ddl_fence_timeout = '1h'"]);

# Small extensions beside those of the server
my @files;

sub extension
{
	my ($name, $script) = @_;
	for ([ "$dir/$name.control", "default_version = '1'\nrelocatable = false\nschema = $name\n" ], [ "$dir/$name--1.sql", $script ])
	{
		my ($file, $text) = @$_;
		open my $f, '>', $file or die "$file: $!";
		print $f $text;
		close $f;
		push @files, $file;
	}
	return;
}
END { local $?; unlink @files; }

sub set_value
{
	my ($node, $name, $value) = @_;
	$c->query($node, $_) for "ALTER SYSTEM SET $name = '$value'", 'SELECT pg_reload_conf()';
	return poll_until(sub { $c->query($node, "SHOW $name") eq $value }) || die "node $node does not take $name = $value";
}

# As an administrator from another database of the server
sub elsewhere
{
	my ($node, $sql) = @_;
	(my $uri = $c->uri($node)) =~ s/dbname=\w+/dbname=postgres/;
	my $s = MtmSession->new($uri);
	$s->send($sql);
	return ($s->receive)[1];
}

sub all_online
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is(join(' ', map { $c->status_of($_) } $c->nodes), 'online online online', $name);
}

my $TRIAL = "FROM pg_stat_activity WHERE backend_type = 'multimaster trial applier'";

# An extension that wants a setting which only node 1 has
{
	extension('mtm_test_ready', <<'SQL');
DO $$
BEGIN
	IF current_setting('log_temp_files') <> '1MB' THEN
		RAISE 'log_temp_files must be 1MB for this extension' USING DETAIL = 'It counts temporary files.';
	END IF;
END $$;
SQL
	set_value(1, 'log_temp_files', '1MB');
	my (undef, $error) = $c->try(1, 'CREATE TABLE with_it (id int PRIMARY KEY); CREATE EXTENSION mtm_test_ready');
	like($error, qr/^P0001: node [23] cannot execute this transaction: log_temp_files must be 1MB.*It counts temporary files\.  Nothing was changed on any node/s,
		'the client is told what is wrong elsewhere');
	$c->everywhere_is("SELECT to_regclass('with_it'), (SELECT count(*) FROM pg_extension WHERE extname = 'mtm_test_ready')", '|0', 'nothing of it happened');
	all_online('nobody is lost');

	# Q4: the processes that are kept have read the configuration
	set_value($_, 'log_temp_files', '1MB') for 2, 3;
	is(($c->try(1, 'CREATE EXTENSION mtm_test_ready'))[1], '', 'once the others have it, too');
	$c->everywhere_is("SELECT count(*) FROM pg_extension WHERE extname = 'mtm_test_ready'", '1', 'it is everywhere');
}

# One that adds to the search_path of new sessions
{
	extension('mtm_test_path', <<'SQL');
DO $$
DECLARE
	path text;
BEGIN
	SELECT reset_val INTO path FROM pg_settings WHERE name = 'search_path';
	EXECUTE format('ALTER DATABASE %I SET search_path = %s, mtm_test_path', current_database(), path);
END $$;
SQL
	is(($c->try(2, 'SET search_path = pg_catalog; CREATE EXTENSION mtm_test_path'))[1], '', 'an extension adds to search_path');
	$c->everywhere_is('SHOW search_path', '"$user", public, mtm_test_path', 'for the new sessions of all nodes');
	$c->query(1, 'ALTER DATABASE mydb RESET search_path; DROP EXTENSION mtm_test_path');
}

# One that notes when and as what it was installed, in a table of its own
{
	extension('mtm_test_row', <<'SQL');
CREATE TABLE installation (n serial PRIMARY KEY, id uuid DEFAULT gen_random_uuid(), at timestamptz, relation oid, owner text);
INSERT INTO installation (at, relation) VALUES (clock_timestamp(), 'installation_pkey'::regclass::oid), (now(), 0);
CREATE TABLE nothing (id int PRIMARY KEY);
SQL
	$c->query(2, 'CREATE EXTENSION mtm_test_row');
	$c->everywhere_is('SELECT * FROM mtm_test_row.installation ORDER BY n', $c->query(2, 'SELECT * FROM mtm_test_row.installation ORDER BY n'),
		'rows that a script makes are the same everywhere');
	is(($c->try(3, q{UPDATE mtm_test_row.installation SET owner = 'somebody'; INSERT INTO mtm_test_row.installation (owner) VALUES ('new')}))[1], '', 'they are changed elsewhere');
	$c->everywhere_is("SELECT count(*), count(DISTINCT n) FROM mtm_test_row.installation WHERE owner IS NOT NULL", '3|3', 'on all nodes');
}

# Event triggers log each command of a script, and say who may use what it makes
{
	$c->query(1, $_) for 'CREATE TABLE commands (n serial PRIMARY KEY, tag text, at timestamptz DEFAULT clock_timestamp())', 'CREATE ROLE reader', <<'SQL',
CREATE FUNCTION note_command() RETURNS event_trigger LANGUAGE plpgsql AS $$
DECLARE
	made record;
BEGIN
	INSERT INTO public.commands (tag) VALUES (tg_tag);
	FOR made IN SELECT * FROM pg_event_trigger_ddl_commands() WHERE object_type = 'table' LOOP
		EXECUTE format('GRANT SELECT ON %s TO reader', made.object_identity);
	END LOOP;
END $$
SQL
		'CREATE EVENT TRIGGER note_command ON ddl_command_end EXECUTE FUNCTION note_command()';
	extension('mtm_test_noted', "CREATE TABLE one (id int PRIMARY KEY);\nCREATE TABLE two (id int PRIMARY KEY);\nINSERT INTO two VALUES (1);\n");
	$c->query(2, 'CREATE EXTENSION mtm_test_noted');
	$c->query(1, 'DROP EVENT TRIGGER note_command');
	my $noted = $c->query(2, 'SELECT * FROM commands ORDER BY n');
	is(scalar(() = $noted =~ /\|CREATE TABLE\|/g), 2, 'an event trigger notes the commands of a script');
	$c->everywhere_is('SELECT * FROM commands ORDER BY n', $noted, 'the same everywhere');
	$c->everywhere_is("SELECT has_table_privilege('reader', 'mtm_test_noted.two', 'SELECT'), (SELECT count(*) FROM mtm_test_noted.two)", 't|1',
		'and grants privileges everywhere');
	$c->query(3, 'DROP EXTENSION mtm_test_noted; DROP TABLE commands');
}

# Limits for users do not hold for what the nodes do for each other
{
	$c->query(1, 'CREATE TABLE words (n int PRIMARY KEY, word text); INSERT INTO words SELECT n, md5(n::text) || n FROM generate_series(1, 60000) n');
	$c->sync;
	my (undef, $error) = $c->try(2, 'CREATE INDEX words_word ON words (word, n)');
	like($error, qr/^53400: temporary file size exceeds/, 'temp_file_limit holds for a user');
	is(($c->try(2, 'SET temp_file_limit = -1; CREATE INDEX words_word ON words (word, n)'))[1], '', 'who may exceed it builds an index');
	$c->everywhere_is("SELECT count(*) FROM pg_indexes WHERE indexname = 'words_word'", '1', 'on all nodes');
	$c->script(3, "SET max_stack_depth = '7MB';\nCREATE TABLE deep (n int DEFAULT 1" . '+1' x 12000 . ');');
	$c->everywhere_is("SELECT count(*) FROM pg_attrdef WHERE adrelid = 'deep'::regclass", '1', 'and a table with a very long expression');
	$c->query(1, 'DROP TABLE deep');
}

# What an administrator does to the database and to the first superuser
{
	like(elsewhere(1, 'ALTER DATABASE ' . $c->home_name . ' ALLOW_CONNECTIONS false'), qr/^55006: /, 'the home stays open');
	all_online('for the nodes, too');
	my $first = $c->query(1, 'SELECT rolname FROM pg_roles WHERE oid = 10');
	like(($c->try(1, "ALTER ROLE $first NOSUPERUSER"))[1], qr/^0A000: .*must have the SUPERUSER attribute/s, 'the first superuser stays one');
	$c->query(1, 'CREATE ROLE chief SUPERUSER LOGIN');
	my $chief = MtmSession->new($c->uri(1) . ' user=chief');
	$chief->query("CREATE ROLE other_name; ALTER ROLE other_name RENAME TO yet_another; DROP ROLE yet_another");
	like($chief->query("SELECT 1"), qr/1/, 'roles are renamed');
}

# Two nodes that change different tables at once
{
	$c->query(1, 'CREATE TABLE one (id int PRIMARY KEY); CREATE TABLE two (id int PRIMARY KEY)');
	$c->sync;
	my ($one, $two) = map { $c->session($_) } 1, 2;
	my %states;
	for my $n (1 .. 10)
	{
		$one->send("ALTER TABLE one ADD COLUMN c$n int");
		$two->send("ALTER TABLE two ADD COLUMN c$n int");
		$states{ $_->received_state }++ for $one, $two;
	}
	is_deeply(\%states, { '' => 20 }, 'two nodes that change different tables at once do not fail');

	# F5: on one node, too, and who would wait for who waits for him goes on
	my ($a, $b) = map { $c->session(3, @patient) } 1, 2;
	$_->query('BEGIN') for $a, $b;
	$a->query('INSERT INTO one (id) VALUES (1)');
	$b->send('ALTER TABLE one ADD COLUMN b int');
	$c->wait_until_waits($b, "wait_event_type = 'Lock'");
	is($a->state('ALTER TABLE one ADD COLUMN a int'), '', 'a session changes the table that it has written, and that another one wants to change');
	is($a->state('COMMIT'), '', 'it commits');
	is($b->received_state, '', 'then the other one can');
	is($b->state('COMMIT'), '', 'and commits');
	$c->everywhere_is("SELECT count(*) FROM pg_attribute WHERE attrelid = 'one'::regclass AND attname IN ('a', 'b')", '2', 'both are everywhere');
}

# T1: silence is no consent.  The statement waits, can be cancelled, and has not happened
{
	extension('mtm_test_slow', <<'SQL');
CREATE TABLE made (id int PRIMARY KEY);
LOCK TABLE public.one IN ACCESS EXCLUSIVE MODE;
DO $$
BEGIN
	IF (SELECT backend_type FROM pg_stat_activity WHERE pid = pg_backend_pid()) <> 'client backend' THEN
		PERFORM pg_sleep(3600);
	END IF;
END $$;
SQL
	my $s = $c->session(1, setup => [ 'SET client_min_messages = notice' ]);
	$s->send('CREATE EXTENSION mtm_test_slow');
	ok(poll_until(sub { !grep { $c->query($_, "SELECT count(*) $TRIAL AND wait_event = 'PgSleep'") ne '1' } 2, 3 }), 'a statement takes long elsewhere');
	is($c->session($_)->state("INSERT INTO two (id) VALUES ($_)"), '', "others commit on node $_ meanwhile") for 1 .. 3;
	ok($s->is_busy(11), 'nothing is committed without an answer');
	$c->query(1, "SELECT pg_cancel_backend($s->{backend})");
	is($s->received_state, '57014', 'it can be cancelled');
	like($s->{answer}, qr/NOTICE: .*waiting for node [23] to execute this transaction/, 'the client was told whom it waits for');
	is($c->session(2)->state('SELECT count(*) FROM one'), '', 'a reader elsewhere does not wait for the end of the statement');
	$c->everywhere_is("SELECT count(*) FROM pg_extension WHERE extname = 'mtm_test_slow'", '0', 'it has not happened');
}

# Others commit while a table is rewritten
{
	$c->query(1, 'CREATE TABLE small (node int PRIMARY KEY, v bigint NOT NULL); INSERT INTO small VALUES (1, 0), (2, 0), (3, 0)');
	$c->query(1, 'CREATE TABLE big (id int PRIMARY KEY, v int, s text)');
	$c->query(1, "SET temp_file_limit = -1; INSERT INTO big SELECT n, n, repeat('x', 100) FROM generate_series(1, 150000) n");
	$c->sync;
	my $small = MtmSmall->new($c, 'UPDATE small SET v = v + 1 WHERE node = %d');
	my $began = time;
	is(($c->try(1, 'SET temp_file_limit = -1; ALTER TABLE big ALTER v TYPE bigint'))[1], '', 'a table is rewritten');
	my $seconds = time - $began;
	my @results = $small->stop;
	my $longest = max(map { $_->{longest} } @results);
	record_speed($longest, '<', max(0.5, $seconds / 2), 'longest commit while another table is rewritten, s');
	$c->everywhere_is("SELECT sum(v), max(pg_typeof(v)::text) FROM big", (150000 * 150001 / 2) . '|bigint', 'it is everywhere');
}

# With everything that a transaction may hold, and prepared
{
	my $s = $c->session(2, @patient);
	$s->query($_) for 'BEGIN', 'CREATE SCHEMA mixed', 'CREATE TABLE mixed.t (id serial PRIMARY KEY, v text)',
		"INSERT INTO mixed.t (v) SELECT repeat('m', 100) FROM generate_series(1, 5000)", 'ALTER TABLE mixed.t ADD COLUMN n int DEFAULT 3',
		'TRUNCATE two', "SELECT lo_from_bytea(0, 'large')", 'CREATE MATERIALIZED VIEW mixed.m AS SELECT sum(n) AS n FROM mixed.t', 'NOTIFY mixed';
	is($s->state('COMMIT'), '', 'statements and rows in one transaction');
	$c->everywhere_is('SELECT count(*), sum(t.n), (SELECT n FROM mixed.m), (SELECT count(*) FROM two), (SELECT count(*) FROM pg_largeobject_metadata) FROM mixed.t',
		'5000|15000|15000|0|1', 'are everywhere');
	$s->query($_) for 'BEGIN', 'CREATE TABLE mixed.prepared (id int PRIMARY KEY)';
	is($s->state(q{PREPARE TRANSACTION 'ddl'}), '', 'prepared');
	is($c->session(2, @patient)->state('CREATE TABLE mixed.after (id int PRIMARY KEY)'), '', 'others do not wait for its end');
	is($c->session(3)->state(q{COMMIT PREPARED 'ddl'}), '', 'committed elsewhere');
	$c->everywhere_is("SELECT count(*) FROM pg_class WHERE relname IN ('prepared', 'after')", '2', 'both are everywhere');
}

# Q5: its node dies in the midst of a statement; the others let go of it
{
	my $s = $c->session(1);
	$s->send('CREATE EXTENSION mtm_test_slow');
	ok(poll_until(sub { !grep { $c->query($_, "SELECT count(*) $TRIAL AND wait_event = 'PgSleep'") ne '1' } 2, 3 }), 'a statement takes long elsewhere again');
	$c->kill(1);
	is($c->session(2)->state('SELECT count(*) FROM one'), '', 'its node is killed: a reader elsewhere does not wait for the statement');
	ok(poll_until(sub { $c->session(3)->state('CREATE TABLE without_one (id int PRIMARY KEY)') eq '' }), 'the others make a table');
	$c->start(1);
	ok($c->wait_online, 'the node is back');
	$c->everywhere_is("SELECT to_regclass('without_one'), (SELECT count(*) FROM pg_extension WHERE extname = 'mtm_test_slow')", 'without_one|0', 'and has what it missed');
}

# A node that starts while a member is away has not heard which release that one has
{
	$c->stop($_) for 3, 2;
	$c->start(2);
	$c->wait_online(1, 2) or die "two nodes are not online\n";
	my $s = $c->session(1);
	$s->send('CREATE TABLE without_three (id int PRIMARY KEY)');
	ok(!$s->is_busy($TIMEOUT), 'a node has started while another is away: it answers for DDL') or die "DDL hangs\n";
	is($s->received_state, '', 'which commits');
	$c->query(2, 'DROP EXTENSION mtm_test_ready');
	set_value(1, 'log_temp_files', '2MB');
	like(($c->try(2, 'CREATE EXTENSION mtm_test_ready'))[1],
		qr/node 1 cannot execute this transaction/, 'and its own DDL is tried by the others');
	$c->start(3);
	ok($c->wait_online, 'all are online');
}
$c->is_identical('after all');

done_testing();
