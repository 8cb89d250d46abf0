# The extension runs a table owner's code as that owner, and shows row values only to roles that
# may read them.  The oracle for the latter is what the role gets from the table itself.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmFunctionRights;
use MtmServer;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');

# ---- row values ----

$c->query(1, 'CREATE EXTENSION bdr');
$c->query(1, q{CREATE ROLE watcher BYPASSRLS IN ROLE pg_monitor; CREATE SCHEMA pay;
	CREATE TABLE pay.wages (id int PRIMARY KEY, amount text) PARTITION BY RANGE (id);
	CREATE TABLE pay.part PARTITION OF pay.wages DEFAULT;
	CREATE FUNCTION inlined() RETURNS SETOF json STABLE LANGUAGE sql AS 'SELECT local_row FROM mtm.conflict_history';
	CREATE FUNCTION stored() RETURNS SETOF json STABLE BEGIN ATOMIC SELECT remote_tuple FROM bdr.conflict_history; END});
$c->sync;
my $s = $c->session(2);
$s->query("BEGIN; INSERT INTO pay.wages VALUES (1, 'secret-2')");
$c->query(1, "INSERT INTO pay.wages VALUES (1, 'secret-1')");
$s->query('COMMIT');
$c->sync;

$s = $c->session(1);
$s->query("PREPARE cached AS SELECT local_row FROM mtm.conflict_history; SET allow_system_table_mods = on;
	INSERT INTO mtm.builds (id, what, relation, name, state, error)
	SELECT generate_series(1, 2), 'create index', 'pay.part_pkey'::regclass, 'i', 'failed', 'Key (amount)=(secret) is duplicated.'");
$s->query('ANALYZE mtm.builds');

sub as_watcher
{
	my ($sql) = @_;
	$s->query('SET ROLE watcher');
	$s->send($sql);
	my ($rows, $error) = $s->receive;
	$s->query('RESET ROLE');
	return $error ? "error $error" : $rows;
}

for my $sql (
	'TABLE mtm.conflict_history', 'TABLE bdr.conflict_history', 'TABLE mtm.builds', 'EXECUTE cached',
	'COPY mtm.conflict_history TO STDOUT', 'COPY mtm.conflict_history (relname, remote_row) TO STDOUT',
	'SELECT to_json(h) FROM mtm.conflict_history h', 'SELECT * FROM inlined()', 'SELECT * FROM stored()',
	"SELECT 'secret' FROM mtm.conflict_history WHERE local_row->>'amount' LIKE 'sec%'",
	'SELECT (SELECT h.remote_row) FROM mtm.conflict_history h', 'SELECT ARRAY(SELECT local_row FROM mtm.conflict_history)',
	'WITH w AS MATERIALIZED (TABLE mtm.conflict_history) TABLE w UNION ALL TABLE mtm.conflict_history',
	'SELECT j, local_row FROM (generate_series(1, 3) origin FULL JOIN mtm.conflict_history USING (origin)) j',
	'SELECT value FROM mtm.conflict_history, json_each_text(local_row)', 'SELECT error, count(*) FROM mtm.builds GROUP BY ROLLUP (1)')
{
	like($s->query($sql), qr/secret/, "a superuser sees values: $sql");
	unlike(as_watcher($sql), qr/secret|^error/, 'pg_monitor can run it, and sees none');
}
unlike(as_watcher("SELECT * FROM pg_stats WHERE schemaname = 'mtm'"), qr/secret|^error/, 'nor in the statistics');
is(as_watcher('SELECT conflict_type, relname, local_row IS NULL FROM mtm.conflict_history'), 'insert_exists|part|t', 'it sees the conflict');

# pg_read_all_data may select from all our tables, but is subject to row security
$s->query('CREATE ROLE reader IN ROLE pg_read_all_data; ALTER TABLE pay.wages ENABLE ROW LEVEL SECURITY; ALTER TABLE pay.part ENABLE ROW LEVEL SECURITY');
$s->query("BEGIN; UPDATE pay.wages SET amount = 'secret-3'; COMMIT; SET bytea_output = escape");
my $all = $s->query("SELECT string_agg('TABLE mtm.' || tablename, ';') FROM pg_tables WHERE schemaname = 'mtm'");
unlike($s->query("SET ROLE reader; TABLE pay.wages; $all; RESET ROLE"), qr/secret/, 'none of our tables bypasses row security');
is($s->query('SET ROLE reader; SELECT DISTINCT conninfo FROM mtm.members; RESET ROLE'), '<insufficient privilege>', 'nor shows a connection string');
$s->query('ALTER TABLE pay.wages DISABLE ROW LEVEL SECURITY; DROP ROLE reader');

my $readable = '';
for my $change (
	'GRANT SELECT ON pay.wages TO watcher', 'GRANT USAGE ON SCHEMA pay TO watcher',
	'REVOKE SELECT ON pay.wages FROM watcher; GRANT SELECT (id) ON pay.wages TO watcher', 'GRANT SELECT (amount) ON pay.wages TO watcher',
	'ALTER TABLE pay.wages ENABLE ROW LEVEL SECURITY', 'ALTER ROLE watcher NOBYPASSRLS', 'DROP TABLE pay.wages')
{
	$c->query(1, $change);
	my ($table, @ours) = map { as_watcher("TABLE $_") =~ /secret/ ? 1 : 0 } qw(pay.wages mtm.conflict_history bdr.conflict_history mtm.builds);
	is("@ours", "$table $table $table", "values are as visible as in the table after $change");
	$readable .= $table;
}
is($readable, '0101100', 'both outcomes occurred');

# ---- the owners' code ----

for my $role (qw(keeper tenant))
{
	$c->query(1, qq{CREATE ROLE $role; CREATE SCHEMA $role AUTHORIZATION $role; SET ROLE $role;
		CREATE FUNCTION $role.lowest() RETURNS int IMMUTABLE LANGUAGE plpgsql
			AS \$\$BEGIN RAISE LOG 'code of % runs as %', '$role', current_user; RETURN 0; END\$\$;
		CREATE TABLE $role.t (id serial PRIMARY KEY, a int, b text, UNIQUE (a, b))});
}
$c->query(1, "ALTER TABLE tenant.t ADD CONSTRAINT whole FOREIGN KEY (a, b) REFERENCES keeper.t (a, b) MATCH FULL,
	ADD CONSTRAINT simple FOREIGN KEY (b, a) REFERENCES keeper.t (b, a)");
$c->query(1, "INSERT INTO keeper.t VALUES (1, 1, 'x'); INSERT INTO tenant.t VALUES (1, 1, 'x'), (2, NULL, NULL)");
my $check = "SELECT constraint_name, substring(detail FROM '=(\\S+)') FROM mtm.check_foreign_keys('{keeper.t}') ORDER BY 1, 2";
is($s->query("BEGIN; SET LOCAL session_replication_role = replica; INSERT INTO tenant.t VALUES (3, 1, NULL), (4, 2, 'x'); $check; ROLLBACK"),
	"simple|(x,2)\nwhole|(1,)\nwhole|(2,x)", 'orphans are found in tables of different owners');
$c->query(1, "SET ROLE $_; CREATE INDEX ON $_.t (id) WHERE id > $_.lowest(); REVOKE ALL ON $_.t FROM $_;
	ALTER TABLE $_.t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY") for qw(keeper tenant);
$c->sync;

sub runs_as_owners
{
	my ($name, $code) = @_;
	my $before = length $c->log(1);
	$code->();
	my %seen = map { $_ => 1 } substr($c->log(1), $before) =~ /code of (\w+ runs as \w+)/g;
	return is(join(', ', sort keys %seen), 'keeper runs as keeper, tenant runs as tenant', $name);
}

runs_as_owners('mtm.check_foreign_keys()', sub { is($c->query(1, $check), '', 'the owners need no privileges') });
runs_as_owners('mtm.alter_sequences()', sub { $c->query(1, 'SELECT mtm.alter_sequences()') });

my $third = MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'fsync = off' ]);
MtmSession->new($third->uri)->query($c->query(1, q{SELECT format('CREATE DATABASE joined TEMPLATE template0 ENCODING %s LC_COLLATE %L LC_CTYPE %L',
	encoding, datcollate, datctype) FROM pg_database WHERE datname = current_database()}));
my $uri = $third->uri . ' dbname=joined';
my $three = MtmSession->new($uri);
$three->query($_) for 'CREATE ROLE watcher IN ROLE pg_monitor', 'CREATE ROLE keeper', 'CREATE ROLE tenant', 'CREATE EXTENSION bdr CASCADE';
runs_as_owners('the copy for a joining node',
	sub { $three->query(sprintf('SELECT mtm.join_cluster($$%s$$, $$three$$, $$%s$$)', $c->uri(1), $uri)) });
unlike($third->log, qr/runs as postgres/, 'that node has not run the code as a superuser either');
is($three->query('SELECT count(*) FROM tenant.t'), 2, 'it has all rows');

# ---- statements that are refused or do nothing block nobody ----

create_roles($c, 1);
$c->query(1, 'CREATE TABLE keyless (n int)');
$c->sync;
my $visitor = MtmSession->new($c->uri(1) . ' user=ordinary');
$visitor->query("SET lock_timeout = '5s'; BEGIN; DROP PUBLICATION IF EXISTS missing; DROP TABLE IF EXISTS missing; REVOKE ALL ON SCHEMA public FROM PUBLIC");
is(($c->try(2, "SET lock_timeout = '5s'; COMMENT ON TABLE t IS 'free'"))[1], '', 'DDL does not wait for statements that have done nothing');
$visitor->query('COMMIT');
my $writer = $c->session(2);
$writer->query('BEGIN; ALTER TABLE t ADD y int');
is($visitor->state('DROP TABLE IF EXISTS missing') . $visitor->state('DROP TABLE t'), '42501', 'neither kind waits for a migration');
$writer->query('ROLLBACK; BEGIN; INSERT INTO t VALUES (0); INSERT INTO keyless VALUES (0)');
is($visitor->state($_), '42501', "refused without waiting for a writer: $_")
	for 'REVOKE ALL ON t FROM PUBLIC', 'TRUNCATE keyless', 'SET multimaster.ddl_precedence = on; ALTER TABLE t ADD x int', 'ALTER SCHEMA pay RENAME TO p';
is($writer->state('COMMIT'), '', 'which commits');

# ---- who may call the functions of this mode ----

function_rights_hold($c, 1, qr/merge$|delta/);
my $node_1_as = sub { sprintf q{SELECT mtm.alter_node(1, '%s user=%s')}, $c->uri(1), $_[0] };
like(($c->try($_, $node_1_as->('member')))[1], qr/^55000.*lacks EXECUTE on mtm.read_journal, EXECUTE on mtm.wait_for_news\./s,
	"node $_ refuses a role that cannot read the journal") for 1, 2;
$c->query(1, "GRANT EXECUTE ON ROUTINE mtm.$_ TO member, capture") for qw(read_journal wait_for_news);
$c->sync;
$c->query(2, $node_1_as->('member'));
ok(poll_until(sub { $c->query(1, "SELECT count(*) FROM pg_stat_activity WHERE usename = 'member'") >= 2 }), 'the nodes use another role');
$c->query(1, 'INSERT INTO t VALUES (-1)');
$c->everywhere_is('SELECT count(*) FROM t', 2, 'which can read the journal');
is(MtmSession->new($c->uri(1) . ' user=capture')->state("SELECT mtm.read_journal(cluster_id, 2, 0, 0, '{}', 1) FROM mtm.status()"), '42501',
	'REPLICATION is not enough for that');
$c->query(2, $node_1_as->('postgres'));
$c->sync;

$third->stop;
ok(poll_until(sub { $c->query(1, 'SELECT connected FROM mtm.nodes() WHERE id = 3') eq 'f' }), 'a node is out of reach');
is(($c->try(1, "SELECT mtm.alter_node(3, '$_')"))[1], '', 'its string can be changed to any role') for "$uri user=ordinary", $uri;
$third->start;
$c->sync;

done_testing();
