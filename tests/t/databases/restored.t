# A base backup of a node with several databases becomes a new cluster, with the choices of the old one.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

my $c = MtmCluster->new(nodes => 2, all_databases => 1, set => ['max_prepared_transactions=2']);
my @copies;

END
{
	local $?;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', $_, '-m', 'immediate', 'stop')) for grep { -e "$_/postmaster.pid" } @copies;
}

# Returns its connection string
sub restore
{
	my ($dir, $port) = ("$c->{dir}/restored" . @copies, free_ports(1));

	push @copies, $dir;
	run_as_server(pg_program('pg_basebackup'), '-d', $c->uri(1), '-D', $dir, '--checkpoint=fast', '--no-sync');
	run_as_server(pg_program('pg_ctl'), '-s', '-D', $dir, '-l', "$dir.log", '-o', "-p $port -c multimaster.http_port=0", 'start');
	return "host=127.0.0.1 port=$port user=postgres";
}

sub choices
{
	my ($server) = @_;
	return psql_ok("$server dbname=mydb", "SELECT current_setting('multimaster.standard'), mtm.new_databases()",
		"SELECT name, replicated, ARRAY(SELECT s FROM pg_db_role_setting, unnest(setconfig) s WHERE setdatabase = d.oid AND s !~ '^mtm.ancestors=' ORDER BY 1)"
			. ' FROM mtm.databases JOIN pg_database d ON datname = name ORDER BY 1');
}

$c->query(1, "CREATE DATABASE $_") for 'shop', q("it's, a {lab}");
$c->in_database("it's, a {lab}")->query(1, sprintf "SELECT mtm.set_consistency('%s')", $c->is_standard ? 'relaxed' : 'strict');
$c->query(1, "SELECT mtm.set_new_databases('local')");
$c->query(1, 'CREATE DATABASE own');
$c->query(1, "SELECT mtm.set_new_databases('replicated')");
psql_ok($c->in_database($_)->uri(1), 'CREATE TABLE t (id serial PRIMARY KEY)', 'INSERT INTO t DEFAULT VALUES') for qw(mydb shop);
my $before = choices($c->uri(1));
like($before, qr/^own\|f\|.*^shop\|t\|/ms, 'the old cluster has a local database and replicated ones');

my $restored = restore();
like((psql("$restored dbname=shop", 'INSERT INTO t DEFAULT VALUES'))[1], qr/read-only/, 'the copy is read-only');
mtm_is('a new cluster', 0, qr/will also replicate .*"shop".* and new databases/, 'cluster', 'create', "main=$restored dbname=mydb", '--yes');
is(psql_ok("$restored dbname=$_", 'INSERT INTO t DEFAULT VALUES', 'SELECT count(*) FROM t'), 2, "$_ has its row, and accepts another")
  for qw(mydb shop);
is(choices($restored), $before, 'it has the choices of the old one');

$restored = restore();
like((psql("$restored dbname=mydb", "SELECT mtm.init_cluster('$restored dbname=mydb', '{}')"))[1],
	qr/WARNING: .*does not replicate these databases.*"shop"/, 'the SQL function inherits nothing, and says so');

# The labels are gone once the cluster exists, so a failure after that moment must not lose the list
$restored = restore();
my @create = ('cluster', 'create', "main=$restored dbname=mydb", '--yes');
# The checks cannot look into a closed database, so they miss its prepared transaction.
psql_ok("$restored dbname=shop application_name=mtm", "BEGIN; PREPARE TRANSACTION 'obstacle'");
psql_ok("$restored dbname=postgres application_name=mtm", 'ALTER DATABASE shop ALLOW_CONNECTIONS false');
mtm_is('the command fails halfway', 2, qr/The cluster exists, but replicates only its home/, @create);
is(psql_ok("$restored dbname=postgres", "SELECT datallowconn FROM pg_database WHERE datname = 'shop'"), 'f', 'and leaves the database closed');
psql_ok("$restored dbname=postgres application_name=mtm", 'ALTER DATABASE shop ALLOW_CONNECTIONS true');
psql_ok("$restored dbname=shop application_name=mtm", "ROLLBACK PREPARED 'obstacle'");
mtm_ok('and is repeated', @create);
is(psql_ok("$restored dbname=postgres", "SELECT datallowconn FROM pg_database WHERE datname = 'shop'"), 'f', 'the database is closed again');
psql_ok("$restored dbname=postgres", 'ALTER DATABASE shop ALLOW_CONNECTIONS true');
is(choices($restored), $before, 'with the same result');

done_testing();
