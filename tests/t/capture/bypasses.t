# Functions inside utility statements, direct calls of nextval(), and clients' changes to the
# extension's tables are replicated or refused, in both modes.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use MtmCluster qw(run_program);
use MtmFunctions;
use MtmServer qw(pg_program);
use Test::More;

sub refused
{
	my ($session, $error, @statements) = @_;
	for my $sql (@statements)
	{
		$session->send($sql);
		like(($session->receive)[1], $error, $sql);
	}
	return;
}

sub unseen_writes
{
	my ($c, $s) = @_;
	my @places = (
		'SELECT @', 'CREATE TEMP TABLE r AS SELECT @', 'CREATE TABLE r AS SELECT @', 'EXPLAIN ANALYZE SELECT @',
		'CREATE MATERIALIZED VIEW r AS SELECT @', 'ALTER TABLE scratch ADD b bool DEFAULT @', 'ALTER TABLE scratch ADD CHECK (@)',
		'CREATE TEMP TABLE r AS SELECT run($$SELECT @$$)', 'CREATE TEMP TABLE r AS SELECT run($$SELECT @; CREATE TEMP TABLE q ()$$)',
		'SET LOCAL test.on_ddl = $$SELECT @$$ \; CREATE TABLE r ()', 'SET LOCAL track_counts = off \; SELECT @');

	$s->query('CREATE TEMP TABLE scratch AS SELECT 1 AS id');
	for (
		[ q{remove_first('job')}, qr/0A000: .*"job" that a C function/ ],
		[ q{remove_all('job')}, qr/0A000: .*"job" that a C function/ ],
		[ q{add_comment('job')}, qr/0A000: .*"pg_description"/ ],
		[ q{swap_files('job', 'ticket')}, qr/0A000: .*"pg_class"/ ])
	{
		my ($call, $error) = @$_;
		refused($s, $error, map { s/@/$call/r } @places);
	}
	refused($s, qr/0A000: .*direct change of system catalog/, q{CREATE TEMP TABLE r AS SELECT pg_import_system_collations('public')});
	refused($s, qr/0A000: .*large object/, 'SELECT write_object(lo_create(0))');
	$s->query(q{CREATE TEMP TABLE r AS SELECT remove_first('scratch'), run('ALTER TABLE job ADD n int DEFAULT 2; DELETE FROM job WHERE id = 1')});
	$c->everywhere_is(q{SELECT sum(n), obj_description('job'::regclass) FROM job}, '18|', 'only what a function does with SQL has happened');
	return;
}

sub sequences
{
	my ($c) = @_;
	$c->query($_, q{INSERT INTO ticket SELECT unnest(ARRAY[NULL, draw('s'), nextval('s')]) FROM generate_series(1, 50)}) for 1, 2, 1;
	$c->everywhere_is('SELECT count(DISTINCT no) FROM ticket', 450, 'C code gets unique values');
	$c->query(1, q{SELECT set_to_million('s')});
	$c->everywhere_is(q{SELECT draw('s') > 1000000}, 't', 'its setval() is replicated');
	return;
}

sub own_tables
{
	my ($c, $s) = @_;
	my $error = qr/55000: cannot change table mtm\./;
	my @tables = split /\n/, $s->query(q{SELECT oid::regclass FROM pg_class WHERE relnamespace = 'mtm'::regnamespace AND relkind = 'r'
		AND relname NOT IN ('conflict_history', 'differences', 'discarded_rows', 'local_tables')});

	refused($s, $error, map { ("DELETE FROM $_", "TRUNCATE $_") } @tables);
	refused($s, $error, 'TRUNCATE mtm.local_tables', 'DROP TRIGGER list_local_table ON mtm.local_tables',
		'DROP INDEX mtm.row_versions1_key', 'ALTER INDEX mtm.row_versions1_key RENAME TO other',
		'INSERT INTO mtm.discarded_rows DEFAULT VALUES');
	refused($s, $error, map { s/@/mtm.sequence_positions/r }
		  'UPDATE @ SET next_value = 1', 'INSERT INTO @ DEFAULT VALUES', q{COPY @ FROM '/dev/null'},
		'WITH d AS (DELETE FROM @) SELECT', 'MERGE INTO @ USING job ON true WHEN MATCHED THEN DELETE', q{SELECT run('DELETE FROM @')},
		'CREATE TEMP VIEW v AS TABLE @ \; DELETE FROM v', 'ALTER TABLE @ DROP version', 'ALTER TABLE @ SET UNLOGGED',
		'ALTER TABLE @ ADD CHECK (version < 9)', 'CREATE UNIQUE INDEX ON @ (version)', 'CREATE RULE r AS ON UPDATE TO @ DO INSTEAD NOTHING',
		'CREATE TRIGGER t BEFORE UPDATE ON @ EXECUTE FUNCTION autoinc()', 'CREATE TABLE child () INHERITS (@)',
		'CREATE TABLE child (a name, b name, FOREIGN KEY (a, b) REFERENCES @)');
	refused($s, qr/0A000: cannot move/, 'ALTER TABLE job SET SCHEMA mtm');
	is($s->state($_), '', $_)
	  for 'INSERT INTO mtm.conflict_history TABLE mtm.conflict_history', 'DELETE FROM mtm.conflict_history',
	  'TRUNCATE mtm.conflict_history, mtm.differences, mtm.discarded_rows', 'VACUUM ANALYZE mtm.sequence_positions';

	my $dump = "$c->{dir}/data.sql";
	# What pg_dump --data-only --disable-triggers wrote up to release 1.7
	open my $file, '>', $dump or die "$dump: $!";
	print $file "ALTER TABLE mtm.local_tables DISABLE TRIGGER ALL;\n", "COPY mtm.local_tables (rel_schema, rel_name) FROM stdin;\n\\.\n",
	  "ALTER TABLE mtm.local_tables ENABLE TRIGGER ALL;\n";
	close $file or die "$dump: $!";
	my ($code, $text) = run_program(pg_program('psql'), '-Xe', '-v', 'ON_ERROR_STOP=1', '-f', $dump, '-d', $c->uri(1));
	like("$code $text", qr/^0 .*mtm.local_tables ENABLE TRIGGER ALL/s, 'a dump that disables triggers can be restored');
	return;
}

# The linker's options decide where a library keeps the addresses of server functions.
for ([ 'synchronous', '-Wl,-z,lazy' ], [ 'eventual', '-fno-plt', '-Wl,-z,relro,-z,now' ])
{
	my ($mode, @options) = @$_;
	my $library = build_library(@options);
	my $c = MtmCluster->new(nodes => 2, mode => $mode, set => ['multimaster.heartbeat_recv_timeout=10s']);
	my @functions = (
		(map { "$_(regclass) RETURNS bool" } qw(remove_first remove_all add_comment)),
		(map { "$_(regclass) RETURNS int8" } qw(draw set_to_million)),
		'swap_files(regclass, regclass) RETURNS bool', 'write_object(oid) RETURNS bool');

	$c->query(1, join('', map { "CREATE FUNCTION $_ LANGUAGE c AS '$library';" } @functions) . <<'SQL');
CREATE FUNCTION run(text) RETURNS bool LANGUAGE plpgsql AS 'BEGIN EXECUTE $1; RETURN true; EXCEPTION WHEN division_by_zero THEN END';
CREATE FUNCTION on_ddl() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN EXECUTE 'SELECT;' || coalesce(current_setting('test.on_ddl', true), ''); END$$;
CREATE EVENT TRIGGER on_ddl ON ddl_command_end EXECUTE FUNCTION on_ddl();
CREATE TABLE job (id int PRIMARY KEY);
INSERT INTO job SELECT generate_series(1, 10);
CREATE EXTENSION autoinc;
CREATE SEQUENCE s;
CREATE TABLE ticket (no int);
CREATE TRIGGER number BEFORE INSERT ON ticket FOR EACH ROW EXECUTE FUNCTION autoinc(no, s);
SQL
	my $s = $c->session(1);
	subtest "$mode: unseen writes" => \&unseen_writes, $c, $s;
	subtest "$mode: sequences" => \&sequences, $c;
	subtest "$mode: own tables" => \&own_tables, $c, $s;
	$s->close;
}

done_testing;
