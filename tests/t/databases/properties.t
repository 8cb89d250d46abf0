# Databases that differ from the home: in their encoding, or in whom they let in.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(all_databases => 1, consistency => 'strict', set => ['wal_level=logical']);
$c->query(1, "CREATE DATABASE latin TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'");
$c->sync;
my $latin = $c->in_database('latin');
my ($one, $two) = map { $latin->session($_, setup => ["SET client_encoding = 'UTF8'"]) } 1, 2;
my $name = "caf\xc3\xa9";

$one->query("CREATE TYPE mood AS ENUM ('$name'); CREATE TABLE $name (id serial, v text, m mood DEFAULT '$name', a text[] DEFAULT '{$name}')");
$_->query("INSERT INTO $name (v) VALUES ('$name')") for $one, $two, $one;
is($one->state($_), '', 'maintenance of a table with a name in LATIN1') for "CREATE INDEX CONCURRENTLY ON $name (v)", "VACUUM FULL $name";
$one->query("BEGIN; LOCK $name");
is($two->state("BEGIN; LOCK $name NOWAIT; ROLLBACK"), '55P03', 'its lock');
is($two->query('SELECT relation FROM mtm.locks'), qq{public."$name"}, '... is shown');
$one->query("ALTER TABLE $name RENAME TO t; COMMIT");
$latin->everywhere_is('SELECT count(DISTINCT id), sum(octet_length(v || m || a[1])) FROM t', '3|36', 'its rows');

$two->query("SELECT pg_create_logical_replication_slot('here', 'test_decoding')");
$_->query(1, "SELECT pg_logical_emit_message(true, 'from', current_database()::text)") for $c, $latin;
$c->sync;
is($two->query("SELECT substring(data, 'content:(.*)') FROM pg_logical_slot_get_changes('here', NULL, NULL) WHERE data ~ '^message'"),
	'latin', 'a slot gets the messages of its database');
$two->query("SELECT pg_drop_replication_slot('here')");

$c->query(1, 'CREATE ROLE linker LOGIN SUPERUSER REPLICATION');
$c->sync;
$c->query(1, sprintf q{SELECT mtm.alter_node(%d, '%s')}, $_, $c->uri($_) =~ s/user=\S+/user=linker/r) for $c->nodes;
$c->query(1, 'ALTER ROLE linker NOSUPERUSER');

my $rows = 3;
for my $closing ('ALTER DATABASE latin ALLOW_CONNECTIONS false', 'ALTER DATABASE latin CONNECTION LIMIT 0',
	'REVOKE CONNECT ON DATABASE latin FROM PUBLIC')
{
	$c->query(1, $closing);
	$c->sync;
	$c->query($_, "SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity
		WHERE datname IS NULL AND application_name ~ '^multimaster'") for $c->nodes;
	$one->query("CREATE TABLE n$rows (id serial); INSERT INTO t (id) SELECT nextval('n${rows}_id_seq')");
	is($two->query('SELECT count(*) FROM t'), ++$rows, "$closing: rows and new tables are replicated");

	my @locking = ("ALTER TABLE t ADD c$rows int", 'CREATE INDEX CONCURRENTLY ON t (id)', 'VACUUM FULL t');
	is($one->state($_), '55000', "refused: $_") for @locking;
	my ($remedy) = $one->{answer} =~ /HINT:  Run (.*)\./;
	$c->query(1, $remedy);
	$c->sync;
	is($one->state($_), '', "after $remedy: $_") for @locking;
}

$c->query(1, "ALTER DATABASE latin SET client_encoding = 'SJIS'");
$c->sync;
$c->query(2, "SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE application_name = 'multimaster in latin'");
$one->query('CREATE TABLE late AS SELECT 7');
is($two->query('TABLE late'), 7, 'workers start although the database has a client_encoding without a conversion');
$c->query(1, 'ALTER DATABASE latin RESET client_encoding');

$c->script($_, "SET allow_in_place_tablespaces = on; CREATE TABLESPACE ts LOCATION '';") for $c->nodes;
$c->query(3, 'ALTER DATABASE latin SET TABLESPACE ts');
is($one->state('CREATE TABLE parted (i int) PARTITION BY RANGE (i) TABLESPACE ts'), '', "a partitioned table in one node's default tablespace");
$c->query(1, 'ALTER DATABASE latin SET default_tablespace = pg_global');
$c->sync;
$c->query(2, "SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE application_name = 'multimaster in latin'");
is($one->state('CREATE TABLE placed (i int)'), '', 'a default_tablespace that only the appliers have does not fail a statement');

$c->query(1, 'ALTER ROLE linker SUPERUSER');	# for the final comparison
$c->sync;

done_testing();
