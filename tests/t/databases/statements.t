# Statements about databases have the outcome that they have on a stock server, whichever node and
# database they are issued in, and leave the same databases on every node.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(pg_program);
use MtmSession;
use Test::More;

my $c = MtmCluster->new(nodes => 3, all_databases => 1);
my $stock = MtmServer->new(conf => ['fsync = off']);
my %stock = map { $_ => MtmSession->new($stock->uri('postgres')) } qw(postgres ann bob);
my $odd = q{it's a="b" é};
my $quoted = '"' . ($odd =~ s/"/""/gr) . '"';

sub state_in
{
	my ($database, $node, $sql) = @_;
	return substr(($c->in_database($database)->try($node, $sql))[1], 0, 5);
}

# ---- local databases ----

$c->query(1, "SELECT mtm.set_new_databases('local')");
my $local = $c->session(2);
$local->query('SET client_min_messages = notice');
$local->query('CREATE DATABASE scratch');
like($local->{answer}, qr/this node only.*replicate_all_databases.*--all-databases/s, 'a local CREATE DATABASE names the remedy');
$c->query(3, "SELECT mtm.set_new_databases('replicated')");
$local = $c->in_database('scratch')->session(2);
$local->query('SET client_min_messages = notice');
$local->query("COMMENT ON DATABASE scratch IS 'mine'");
like($local->{answer}, qr/"scratch" is not replicated/, 'so do statements about it');
is(state_in('postgres', 1, 'CREATE DATABASE scratch'), '42P04', 'its name is taken on the other nodes');
is(state_in('postgres', 2, 'CREATE DATABASE copy TEMPLATE scratch'), '0A000', 'it is no template');
is(state_in('mydb', 2, "SELECT mtm.add_database('scratch')"), '55000', 'and cannot be added');

# ---- like a stock server ----

my @sessions = ($c->session(1), $local, $c->in_database('postgres')->session(3));
my $turn = 0;

sub like_stock
{
	my ($role, @statements) = @_;
	for my $sql (@statements)
	{
		my @pair = ($sessions[ $turn++ % @sessions ], $stock{$role});
		$_->query("SET SESSION AUTHORIZATION $role") for @pair;
		$_->send($sql) for @pair;
		is(($pair[0]->receive)[1], ($pair[1]->receive)[1], "$role: $sql");
		$_->query('RESET SESSION AUTHORIZATION') for @pair;
	}
}

my $list = q{SELECT datname, datdba::regrole, datistemplate, datallowconn, datconnlimit, datacl, shobj_description(oid, 'pg_database'),
	encoding = 8, ARRAY(SELECT setrole::regrole || ' ' || item FROM pg_db_role_setting, unnest(setconfig) item
		WHERE setdatabase = d.oid AND item !~ '^multimaster[.]' ORDER BY 1)
	FROM pg_database d WHERE oid > 5 AND datname NOT IN ('mydb', 'scratch') ORDER BY 1};

sub same_databases
{
	my ($expected) = $stock{postgres}->query($list);
	is($c->query($_, $list), $expected, "node $_ has the stock server's databases at once") for $c->nodes;
}

like_stock('postgres', 'CREATE ROLE ann LOGIN CREATEDB', 'CREATE ROLE bob LOGIN');
like_stock(
	'ann', "CREATE DATABASE $quoted CONNECTION LIMIT 20",
	"CREATE DATABASE shop TEMPLATE $quoted",
	"CREATE DATABASE latin TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C' IS_TEMPLATE true STRATEGY file_copy",
	'CREATE DATABASE shop', 'CREATE DATABASE x TEMPLATE nothing', 'CREATE DATABASE x OWNER bob', 'CREATE DATABASE x colour = 1',
	'DO $$ BEGIN CREATE DATABASE x; END $$', 'DO $$ BEGIN DROP DATABASE shop; END $$',
	'DROP DATABASE latin', 'DROP DATABASE nothing', 'DROP DATABASE IF EXISTS nothing',
	'ALTER DATABASE shop RENAME TO latin', 'ALTER DATABASE latin ALLOW_CONNECTIONS false',
	"ALTER DATABASE $quoted SET work_mem = '7MB'", "ALTER ROLE ann IN DATABASE shop SET work_mem = '9MB'",
	"GRANT CREATE ON DATABASE shop, $quoted TO bob", "COMMENT ON DATABASE $quoted IS 'odd'",
	"DO \$\$ BEGIN ALTER DATABASE shop RENAME TO t; ALTER DATABASE $quoted RENAME TO shop; ALTER DATABASE t RENAME TO $quoted; END \$\$",
	'DO $$ BEGIN ALTER DATABASE shop RENAME TO undone; RAISE division_by_zero; EXCEPTION WHEN division_by_zero THEN END $$');
like_stock('bob', 'CREATE DATABASE x', 'DROP DATABASE shop', 'ALTER DATABASE shop RENAME TO x', 'GRANT CREATE ON DATABASE latin TO bob');
like_stock('postgres', "ALTER DATABASE $quoted OWNER TO bob", 'ALTER DATABASE latin IS_TEMPLATE false', 'DROP ROLE bob');
same_databases();
like_stock('postgres', map { "UPDATE pg_database SET $_" } "datistemplate = true, datconnlimit = 30 WHERE datname IN ('latin', 'shop')",
	"datallowconn = true, datistemplate = false WHERE datname = 'latin'", "datistemplate = false WHERE datname = 'shop'");
same_databases();
is(state_in('postgres', 1, "UPDATE pg_database SET $_"), '0A000', "refused: SET $_")
  for "datname = 'x' WHERE datname = 'shop'", "datallowconn = false WHERE datname = 'mydb'", "datallowconn = false WHERE datname = 'postgres'";
$c->query(1, "UPDATE pg_database SET datallowconn = true WHERE datname = 'template0'");
is(state_in('template0', 1, 'CREATE TABLE t ()'), '0A000', 'template0 cannot be changed on one node');
$c->query(1, "UPDATE pg_database SET datallowconn = false WHERE datname = 'template0'");
is($local->state($_), '0A000', "a local database refuses $_") for 'DROP OWNED BY bob', 'REASSIGN OWNED BY bob TO ann';
like_stock('bob', "DROP DATABASE $quoted");
like_stock('ann', 'DROP DATABASE latin');
$turn = 0;
like_stock('postgres', 'DO $$ BEGIN DROP OWNED BY bob; DROP ROLE bob; END $$');
same_databases();

# ---- what only a cluster has ----

is(state_in('shop', 1, $_), '55006', "refused: $_")
  for 'DROP DATABASE mydb', 'ALTER DATABASE mydb RENAME TO x', 'CREATE DATABASE x TEMPLATE mydb', 'DROP EXTENSION multimaster';
like(($c->in_database('shop')->try(1, "SELECT mtm.$_"))[1], qr/^55000.*home/, "$_ needs the home")
  for 'drop_node(3)', "set_new_databases('local')", 'node_forget(cluster_id) FROM mtm.status()';
$c->query(1, "SECURITY LABEL FOR multimaster ON DATABASE shop IS '99'; SECURITY LABEL ON DATABASE shop IS NULL");
$c->everywhere_is("SELECT id FROM mtm.databases WHERE name = 'shop'", 3, 'users cannot change the label');

# ---- dumps, as the owner ----

my $shop = $c->in_database('shop');
my $dump = "$stock->{dir}/shop.dump";
$shop->query(1, 'SET ROLE ann; CREATE TABLE goods (id serial PRIMARY KEY); INSERT INTO goods DEFAULT VALUES');

sub dump_of
{
	my ($code, $text) = MtmCluster::run_program(pg_program('pg_dump'), @_);
	die $text if $code != 0;
	return $text =~ s/^\\(un)?restrict.*//gmr;
}

{
	my $elsewhere = $stock->uri('developer') . ' user=ann';

	$stock{postgres}->query('CREATE DATABASE developer OWNER ann');
	dump_of('-Fc', '-f', $dump, $shop->uri(1) . ' user=ann');
	is(join(' ', MtmCluster::run_program(pg_program('pg_restore'), '-1', '-d', $elsewhere, $dump)), '0 ', 'a dump loads on a stock server');
	is(dump_of('-s', $shop->uri(1)), dump_of('-s', $elsewhere), 'which dumps the same schema');
	unlike(dump_of('--create', $c->uri(1)), qr/EXTENSION|SECURITY LABEL|mtm\./, 'the dump of the home has nothing of the extension');
	$stock{postgres}->query('DROP DATABASE developer');
}
for ([ 'CREATE VIEW me AS SELECT mtm.my_node_id()', 'DROP VIEW me' ],
	[ "CREATE TABLE here (); SELECT mtm.make_table_local('here')", 'DROP TABLE here' ],
	[ 'REVOKE USAGE ON SCHEMA mtm FROM PUBLIC', 'GRANT USAGE ON SCHEMA mtm TO PUBLIC' ])
{
	$shop->query(1, $_->[0]);
	like(dump_of($shop->uri(1)), qr/^CREATE EXTENSION IF NOT EXISTS multimaster/m, "a dump needs the extension after $_->[0]");
	$shop->query(1, $_->[1]);
}
unlike(dump_of($shop->uri(1)), qr/multimaster|mtm/, 'but not once that is undone');

my $scratch = $c->in_database('scratch');
$scratch->query(2, 'DROP EXTENSION multimaster; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO ann; ALTER DEFAULT PRIVILEGES GRANT EXECUTE ON FUNCTIONS TO ann; CREATE EXTENSION multimaster');
unlike(dump_of($scratch->uri(2)), qr/multimaster|mtm/, 'nor if default privileges applied to its objects');
$scratch->query(2, 'DROP EXTENSION multimaster; ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM ann; ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM ann; CREATE EXTENSION multimaster');

is($shop->query(1, 'SELECT count(extconfig) FROM pg_extension'), 0, 'there is no configuration table that a migration tool would copy');

# Dumps of release 1.7 have the list of local tables as data
$shop->script(1, "SET ROLE ann;\nCOPY mtm.local_tables (rel_schema, rel_name) FROM stdin;\n\\.\n");
$shop->script(1, "CREATE TABLE here ();\nCOPY mtm.local_tables (rel_schema, rel_name) FROM stdin;\npublic\there\n\\.\n");
$shop->everywhere_is('SELECT rel_name FROM mtm.local_tables', 'here', 'such a list is restored');
$shop->query(1, 'DROP TABLE here');

# With this name, the dump has the extension and the label, like those of release 1.7
for my $command (
	[ 'pg_dump', '-Fc', '-f', $dump, $shop->uri(1) . " user=ann application_name='multimaster test'" ],
	[ 'pg_restore', '--clean', '-d', $shop->uri(2) . ' user=ann', $dump ],
	[ 'pg_restore', '--clean', '--create', '-d', $c->uri(3) . ' user=ann', $dump ],
	[ 'pg_dumpall', '-f', $dump, '-d', $c->uri(1) ])
{
	my ($program, @arguments) = @$command;
	my ($code, $text) = MtmCluster::run_program(pg_program($program), @arguments);
	is($code, 0, "$program @arguments[0, 1]") or diag $text;
}
$shop->query($_, 'INSERT INTO goods DEFAULT VALUES') for $c->nodes;
$c->everywhere_is("SELECT id FROM mtm.databases WHERE name = 'shop'", 6, 'the restored database has a new ID');

# ---- parallel test runners ----

my $migrator = $shop->session(1);
$migrator->query('ALTER TABLE goods ADD price int');
is($c->query(2, "SET ROLE ann; SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = 'shop' AND usename = 'postgres'"), 0,
	"workers and other nodes' sessions do not look like users that the owner would have to terminate");
$migrator->close;

my @runners = map { $c->in_database('postgres')->session($_) } $c->nodes, 1;
$runners[$_]->send("CREATE DATABASE test$_ TEMPLATE shop") for 0 .. $#runners;
is(($_->receive)[1], '', 'concurrent copies of one template') for @runners;
is($c->in_database("test$_")->query($_, 'SELECT count(*) FROM goods'), 4, "the copy is usable on node $_") for $c->nodes;
$runners[$_]->send("DROP DATABASE test$_") for 0 .. $#runners;
is(($_->receive)[1], '', 'concurrent drops') for @runners;

open my $script, '>', $dump or die "$dump: $!";
print $script "\\startpipeline\nCREATE DATABASE piped;\nDROP DATABASE piped;\n\\endpipeline\n";
close $script;
my ($code, $text) = MtmCluster::run_program(pg_program('pgbench'), qw(-n -M extended -t 1 -f), $dump, $c->uri(2));
is($code, 0, 'two statements in one pipeline') or diag $text;

# ---- roles ----

$c->query(1, 'CREATE ROLE leaver');
my $granter = $shop->session(2);
$granter->query('BEGIN; GRANT SELECT ON goods TO leaver');
is(state_in('mydb', $_, 'ALTER ROLE ann CREATEROLE'), '', "open DDL does not hold up a role statement on node $_") for 1, 2;
is($granter->state('COMMIT'), '', 'and commits after it');
for my $node (1, 2)
{
	$granter->query('REVOKE ALL ON goods FROM leaver');
	$granter->query('BEGIN; GRANT SELECT ON goods TO leaver');
	$runners[ $node - 1 ]->send('DROP ROLE leaver');
	my @outcomes = ($granter->state('COMMIT'), $runners[ $node - 1 ]->received_state);
	is(scalar(grep { $_ eq '' } @outcomes), 1, "either a GRANT or DROP ROLE in another database of node $node commits") or diag "@outcomes";
	$c->query(1, 'CREATE ROLE leaver') if $outcomes[1] eq '';
}

# ---- a busy client on another node ----

my $busy_pid = $granter->query('SELECT pg_backend_pid()');
$granter->send('DO $$ BEGIN LOOP INSERT INTO goods DEFAULT VALUES; COMMIT; PERFORM pg_sleep(0.01); END LOOP; END $$');
is($runners[0]->state('DROP DATABASE shop'), '55006', 'it keeps the database');
like($runners[0]{answer}, qr/On node \d: .*PID.* $busy_pid\b.*HINT.*mtm\.terminate_backend/s, 'the error names the session and a remedy');
$runners[2]->query('SET ROLE ann');
is($runners[2]->state('DROP DATABASE shop (FORCE)'), '42501', 'FORCE needs the right to terminate it');
ok($granter->is_busy(0), 'it was not disturbed');
is($runners[0]->state('DROP DATABASE shop (FORCE)'), '', 'a superuser has that right');
$c->everywhere_is(q{SELECT count(*) FROM pg_ls_dir('base') d WHERE d ~ '^\d' AND d NOT IN (SELECT oid::text FROM pg_database WHERE datname !~ 'dropped')},
	0, 'no files are left');

done_testing();
