# "mtm node rebuild" names what exists only on the server, whether that is running, crashed or
# damaged, refuses to lose it, and leaves the user's files as they are.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(pg_program run_as_server);
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3, set => ['multimaster.heartbeat_recv_timeout=5s']);
my $dir = $c->data_directory(2);
my @rebuild = ('node', 'rebuild', '--dir', $dir, '--from', $c->uri(1), '--yes');

sub in_database { my ($node, $name) = @_; return $c->uri($node) . " dbname=$name"; }
sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $c->{dir}; $script"); }

sub losses
{
	my ($name) = @_;
	return [ sort(mtm_is($name, 6, qr/would destroy.*--discard-local/s, @rebuild) =~ /^    (\S.*)$/mg) ];
}

# --- other databases are named ---

like(psql_ok(in_database($_, 'postgres'), 'CREATE DATABASE crm'), qr/"crm" is not replicated/, "CREATE DATABASE on node $_") for 1, 2;
psql_ok($c->uri(2), q{CREATE DATABASE "-pay 'roll"});
mtm_is('status', 0, qr/Only database "mydb" is replicated\. Not replicated: "crm" \(nodes 1, 2\), .*"-pay 'roll" \(node 2\)/,
	'status', '-d', $c->uri(3));
mtm_is('sandbox status', 0, qr/Not replicated: "crm" \(nodes 1, 2\)/, 'sandbox', 'status', $c->{dir});
like(psql_ok(in_database(1, 'crm'), 'CREATE EXTENSION multimaster', 'SELECT status_text FROM mtm.status()'),
	qr/current database is not replicated/, 'mtm.status() in another database');

# --- what would be lost ---

shell('mkdir -p space/PG_14_202107181; echo rows > space/PG_14_202107181/16385');
$c->query(1, $_) for 'CREATE TABLE t AS SELECT 1 AS a', 'CREATE TABLE mine (a int)', 'CREATE TABLE unused (a int)',
	"SELECT mtm.make_table_local('mine'), mtm.make_table_local('unused')";
$c->sync;
psql_ok($c->uri(2), 'CREATE UNLOGGED TABLE staging AS SELECT 1 AS a', "CREATE TABLESPACE fast LOCATION '$c->{dir}/space'",
	"SELECT pg_create_physical_replication_slot('barman')", 'INSERT INTO mine VALUES (2)');
psql_ok(in_database(2, 'template1'), 'CREATE EXTENSION pg_stat_statements', 'CREATE EXTENSION hstore');
psql_ok(in_database(2, 'postgres'), 'CREATE FUNCTION f() RETURNS int RETURN 1', 'SELECT lo_create(7)');
psql_ok(in_database(2, 'crm'), 'CREATE TABLE leads AS SELECT generate_series(1, 100) AS id');
# what is the same on the source is no loss
psql_ok(in_database($_, 'postgres'), "ALTER DATABASE postgres SET work_mem = '${_}MB'", 'ALTER DATABASE postgres SET jit = off',
	'REVOKE ALL ON SCHEMA public FROM PUBLIC') for 1, 2;
psql_ok(in_database(2, 'postgres'), 'REVOKE CONNECT ON DATABASE postgres FROM PUBLIC', 'REVOKE ALL ON pg_user FROM PUBLIC',
	"SELECT pg_replication_origin_create('etl')");
psql_ok($c->uri(2), (map { "CREATE UNLOGGED SEQUENCE $_" } qw(fresh drawn moved)), "SELECT nextval('drawn'), setval('moved', 500, false)");
my @unlogged = ('the rows of unlogged table public.staging', map { "the position of unlogged sequence public.$_" } qw(drawn moved));
my @lost = sort { $a cmp $b } (
	(map { "$_ (not the same on node 1)" } 'replication origin "etl"', 'setting work_mem in database "postgres"',
		'the privileges of database "postgres"', 'the privileges on view pg_catalog.pg_user in database "postgres"'),
	q{database "-pay 'roll", which node 1 does not have},
	'database "crm", which is not replicated: table public.leads',
	'database "postgres", which is not replicated: function public.f(), large object 7',
	'replication slot "barman"',
	'tablespace "fast", which node 1 does not have',
	'the rows of local table public.mine');

is_deeply(losses('running'), [ sort @lost, @unlogged ], 'running: the list');
$c->kill(2);
is_deeply(losses('crashed'), \@lost, 'crashed: the list, with what is only in the WAL');
shell('mv node2/global/pg_control .');
my $damaged = losses('damaged');
is(scalar(grep { /^the database in/ } @$damaged), 2, 'damaged: the databases are found by their files');
like("@$damaged", qr/local table public\.mine.*slot "barman"/, 'damaged: local tables and slots');
shell('mv pg_control node2/global');
$c->start(2);
ok($c->wait_online, 'after the refusals it is still a node');
is(psql_ok(in_database(2, 'crm'), 'SELECT count(*) FROM leads') . $c->query(2, 'TABLE mine'), '1002', 'with its data');

shell('mkdir node2.rebuild; echo mine > node2.rebuild/notes');
mtm_is('a DIR.rebuild of the user', 6, qr/contains "notes", which mtm did not create/, @rebuild, '--force');
shell('rm node2.rebuild/notes; mkdir -p copied/pg_multimaster; cd node2; cp --parents postmaster.opts pg_multimaster/node ../copied');
mtm_is('settings that lead to another directory', 2, qr/belong to the server in \Q$dir/,
	'node', 'rebuild', '--dir', "$c->{dir}/copied", '--from', $c->uri(1), '--yes', '--force');
mtm_is('a tablespace of the source on this machine', 6, qr/holds another server's files/,
	'node', 'rebuild', '--dir', $c->data_directory(3), '--from', $c->uri(2), '--yes', '--force');

# --- what is kept ---

$c->stop(2);
shell(<<'END');
mkdir elsewhere node2.mtm node2/conf.d node2/pg_dumps
echo source > node1/server.key; echo source > node1/only_there; ln -s "$PWD/elsewhere" node1/dumps
cd node2
mv pg_wal ../wal; ln -s "$PWD/../wal" pg_wal
echo "include_dir = 'conf.d'" >> postgresql.conf; echo 'work_mem = 77MB' > conf.d/site.conf
mv pg_hba.conf ../elsewhere; ln -s ../elsewhere/pg_hba.conf .
for f in server.key postgresql.conf.new pg_dumps/monday base/1/1259.bak pg_wal/ballast ../node2.mtm/key; do
	printf 'binary\0%s' $f > $f; chmod 400 $f
done
END
my $files = <<'END';
cd node2
find *.conf* server.key conf.d pg_dumps base/1/*.bak pg_wal pg_wal/ballast ../node2.mtm/key ../elsewhere ../space/PG_14* \
	-printf '%p %y %m %l\n' -type f -exec cksum {} + | sort
END
my $before = shell($files);
my @strays = qw(base/20240101 pg_multimaster/old/node pg_replslot/notes pg_stat/report.csv pg_tblspc/README pg_xact/0000.orig);
my $scatter = "cd node2; mkdir pg_multimaster/old; for f in @strays; do echo \$f > \$f; done";
my $gather = 'find node2.before-mtm -type f -exec cat {} + | LC_ALL=C sort; rm -r node2.before-mtm';
shell($scatter);

like(mtm_ok('with --force', @rebuild, '--force'), qr/kept in .*conf\.d.*will destroy.*"crm"/s, 'it says what it keeps and what it destroys');
is(shell($files), $before, 'a whole copy leaves the files alone');
is(shell($gather), join("\n", @strays, ''), "those in the server's directories are moved out, and nothing else is");
is(shell('ls space'), "PG_14_202107181\n", 'and removes only its own part of the tablespace');
is($c->query(2, 'SHOW work_mem'), '77MB', 'the included settings are in effect');

psql_ok($c->uri(2), 'DROP DATABASE crm');
$c->stop(2);
poll_until(sub { $c->query(1, 'SELECT state FROM mtm.nodes() WHERE id = 2') ne 'online' });
shell($scatter);
my $said = mtm_ok('with nothing to lose it needs no --force', @rebuild);
like($said, qr/differed, and were copied/, 'by what differs');
like($said, qr{moved to \S+: pg_tblspc/README}, 'it names the files that it moves');
unlike($said, qr/created from|kept in .*README|could not/, 'and does not contradict itself');
is(shell($gather), join("\n", @strays, ''), 'they are intact');
is(shell($files), $before, 'that leaves the files alone, too');
ok(!-e "$dir/only_there" && !-e "$dir/dumps", "the source's files are not copied");
$c->query(2, 'INSERT INTO t VALUES (2)');
$c->sync;
is($c->query($_, 'SELECT sum(a) FROM t'), 3, "node $_ has the rows") for $c->nodes;

mtm_is('node drop', 0, qr/not replicated on node 2: "crm"/, 'node', 'drop', 2, '-d', $c->uri(3));

done_testing();
