# mtm.init_cluster(): each kind of bad input is refused with an error that has a
# hint, nothing half done is left, and a right call works afterwards.
#
# No server of another major version is at hand: for that case one peer's
# server_version_num is faked, which exercises the same check.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(free_ports run_as_server pg_program);
use MtmSession;
use Test::More;

my @settings = ("shared_preload_libraries = 'multimaster'", 'wal_level = replica',
	'max_worker_processes = 20', 'max_connections = 50', 'max_prepared_transactions = 2', 'log_statement = all');
my $port = free_ports(4);
my @servers = map { MtmServer->new(port => $port + $_, conf => \@settings) } 0 .. 2;
my $bare = MtmServer->new(port => $port + 3);

# Statement as psql shows it with \set VERBOSITY default: error, detail, hint
sub run_sql
{
	my ($server, $sql, $database) = @_;
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec 'psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', '-d', $server->uri($database // 'mydb'), '-c',
			'SET client_min_messages = error', '-c', $sql or exit 127;
	}
	my $text = do { local $/; <$out> } // '';
	close $out;
	chomp $text;
	return (MtmVerdict::exit_code(), $text);
}

sub must_run
{
	my ($code, $text) = run_sql(@_);
	die "$_[1]: $text" if $code != 0;
	return $text;
}

# No quotes inside: conninfos here have none
sub init
{
	my ($own, @peers) = @_;
	return "SELECT mtm.init_cluster('$own', ARRAY[" . join(', ', map { "'$_'" } @peers) . ']::text[])';
}

my @uris = map { $_->uri('mydb') } @servers;
must_run($_, 'CREATE DATABASE mydb', 'postgres') for @servers, $bare;
must_run($servers[0], 'CREATE EXTENSION multimaster');

# What a server shows of a cluster: nothing, or what is half done
sub leftovers
{
	my ($server, $may_have_extension) = @_;
	my @found;
	push @found, 'directory pg_multimaster' if -e "$server->{data}/pg_multimaster/node";
	my $has = must_run($server, "SELECT count(*) FROM pg_extension WHERE extname = 'multimaster'");
	push @found, 'extension' if $has && !$may_have_extension;
	push @found, 'replication origin'
		if must_run($server, 'SELECT count(*) FROM pg_replication_origin') ne '0';
	push @found, 'replication slot' if must_run($server, 'SELECT count(*) FROM pg_replication_slots') ne '0';
	return @found;
}

sub is_refused
{
	my ($name, $sql, $error, %options) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($code, $text) = run_sql($options{server} // $servers[0], $sql);
	ok($code != 0 && $text =~ /ERROR:.*$error/is, "$name: refused") or diag($text);
	like($text, qr/^HINT: +\S/m, "$name: has a hint") or diag($text) unless $options{speaks_for_itself};
	unlike($text, qr/secret/, "$name: shows no password");
	my @left = (leftovers($servers[0], 1), map { leftovers($servers[$_], $options{keeps}{$_}) } 1 .. $#servers);
	is("@left", '', "$name: leaves nothing");

	# It still writes as the single server that it is
	is(must_run($servers[0], 'BEGIN; CREATE TABLE probe (a int); INSERT INTO probe VALUES (1); '
			. 'SELECT count(*) FROM probe; ROLLBACK'), '1', "$name: first server still writes");
}

# --- the call itself -----------------------------------------------------

is_refused('no list of peers', "SELECT mtm.init_cluster('$uris[0]', NULL)", 'list of the other nodes');
is_refused('no peers in an asynchronous cluster', "SELECT mtm.init_cluster('$uris[0]', '{}', 'eventual')", 'no other server');
is_refused('17 nodes', init($uris[0], ($uris[1]) x 16), '16 nodes', speaks_for_itself => 1);
is_refused('malformed conninfo', init($uris[0], 'port=abc=def nonsense'), 'connection string of node 2',
	speaks_for_itself => 1);
is_refused('one server twice', init($uris[0], $uris[1], $uris[1]), 'same|twice');
is_refused('itself as peer', init($uris[0], $uris[0]), 'same|itself|twice');

# --- peers that can't be used --------------------------------------------

my $nowhere = "host=127.0.0.1 port=1 user=postgres dbname=mydb connect_timeout=3";
is_refused('unreachable peer', init($uris[0], $uris[1], $nowhere), 'could not connect|connection');

is_refused('no such database', init($uris[0], $uris[1], $servers[2]->uri('nodb')), 'nodb|does not exist');

must_run($servers[2], "CREATE ROLE teller SUPERUSER LOGIN PASSWORD 'right'", 'postgres');
$servers[2]->write_hba('host all teller all scram-sha-256', 'local all all trust', 'host all all all trust');
must_run($servers[2], 'SELECT pg_reload_conf()', 'postgres');
(my $teller = $uris[2]) =~ s/user=postgres/user=teller password=secret/;
is_refused('wrong password', init($uris[0], $uris[1], $teller), 'password|authentication');

must_run($servers[2], 'CREATE ROLE clerk LOGIN', 'postgres');
(my $clerk = $uris[2]) =~ s/user=postgres/user=clerk/;
is_refused('no superuser', init($uris[0], $uris[1], $clerk), 'superuser');

is_refused('peer without shared_preload_libraries', init($uris[0], $uris[1], $bare->uri('mydb')),
	'not loaded|shared_preload');

must_run($servers[2], 'CREATE TABLE notes (a int); INSERT INTO notes VALUES (1)');
is_refused('peer with other content', init(@uris), 'not empty|content');
is(must_run($servers[2], 'SELECT a FROM notes'), '1', 'other content is still there');
must_run($servers[2], 'DROP TABLE notes');
must_run($servers[2], 'SELECT lo_create(1)');
is_refused('peer with a large object', init(@uris), 'not empty');
must_run($servers[2], 'SELECT lo_unlink(1)');
for (['FUNCTION f()', "RETURNS int LANGUAGE sql AS 'SELECT 1'"], ['TYPE colour', "AS ENUM ('red')"], ['SCHEMA s', ''])
{
	my ($object, $definition) = @$_;
	must_run($servers[2], "CREATE $object $definition");
	is_refused("a peer's $object", init(@uris), 'node 3 is not empty');
	must_run($servers[2], "DROP $object");
}

must_run($servers[0], "BEGIN; PREPARE TRANSACTION 'earlier'");
is_refused('a prepared transaction', init(@uris), 'prepared transactions');
must_run($servers[0], "ROLLBACK PREPARED 'earlier'");

# A peer that says it is PostgreSQL 14
must_run($servers[2], <<'SQL');
SET allow_system_table_mods = on;
ALTER FUNCTION pg_catalog.current_setting(text) RENAME TO real_current_setting;
CREATE FUNCTION pg_catalog.current_setting(name text) RETURNS text LANGUAGE sql STABLE AS
	$$SELECT CASE name WHEN 'server_version_num' THEN '140001'
		ELSE pg_catalog.real_current_setting(name) END$$
SQL
is_refused('other major version', init(@uris), 'PostgreSQL is 14 on node 3');
must_run($servers[2], <<'SQL');
SET allow_system_table_mods = on;
DROP FUNCTION pg_catalog.current_setting(text);
ALTER FUNCTION pg_catalog.real_current_setting(text) RENAME TO current_setting
SQL

$servers[2]->write_hba('local all all trust', 'host all all all trust');
must_run($servers[2], 'SELECT pg_reload_conf()', 'postgres');

# --- the own side --------------------------------------------------------

(my $wrong_self = $uris[0]) =~ s/port=\d+/port=1 connect_timeout=3/;
is_refused('own conninfo unreachable', init($wrong_self, @uris[ 1, 2 ]), 'connect');
is_refused("own conninfo is another server's", init($uris[1], $uris[2]), 'another server|not this|same|itself');

{
	my ($code, $text) = run_sql($bare, 'CREATE EXTENSION multimaster');
	($code, $text) = run_sql($bare, init($bare->uri('mydb'), $uris[1])) if $code == 0;
	ok($code != 0 && $text =~ /shared_preload_libraries/, 'own library not loaded: refused') or diag($text);
	like($text, qr/^HINT: +\S/m, 'own library not loaded: has a hint') or diag($text);
}

must_run($servers[0], 'CREATE ROLE nobody LOGIN', 'postgres');
{
	my ($code, $text) = run_sql($servers[0], 'SET ROLE nobody; ' . init(@uris));
	ok($code != 0 && $text =~ /permission denied/, 'an ordinary user may not') or diag($text);
}
{
	my ($code, $text) = run_sql($servers[0], 'BEGIN; ' . init(@uris) . '; COMMIT');
	is(join(' ', leftovers($servers[1], 0)), '', 'refused in a transaction block: leaves nothing')
		if $code != 0;
	ok($code != 0 && $text =~ /transaction block|ERROR/, 'not inside a transaction block') or diag($text);
}
must_run($servers[0], 'DROP ROLE nobody', 'postgres');
is_refused('a role that another node lacks', init(@uris), 'node 3 has different roles than node 1.*missing on node 1 .CREATE ROLE clerk LOGIN.*CREATE ROLE teller SUPERUSER LOGIN');
must_run($servers[2], 'DROP ROLE teller; DROP ROLE clerk', 'postgres');
must_run($servers[0], 'CREATE EXTENSION hstore');
is_refused('an extension that another node lacks', init(@uris), 'node 2 has different extensions than node 1.*CREATE EXTENSION hstore');
must_run($servers[0], 'DROP EXTENSION hstore');

must_run($_, 'CREATE ROLE app') for @servers;
for (
	[ 'ALTER DATABASE mydb OWNER TO app', 'ALTER DATABASE mydb OWNER TO postgres', 'owner is app on node 2, postgres on node 1' ],
	[ "ALTER DATABASE mydb SET timezone = 'Asia/Tokyo'", 'ALTER DATABASE mydb RESET ALL', "setting timezone is 'Asia/Tokyo' on node 2" ],
	[ 'GRANT CREATE ON DATABASE mydb TO app', 'REVOKE ALL ON DATABASE mydb FROM app', 'privilege of app is CREATE on node 2' ],
	[ "ALTER ROLE app NOINHERIT CONNECTION LIMIT 2", 'ALTER ROLE app INHERIT CONNECTION LIMIT -1', 'NOINHERIT NOLOGIN CONNECTION LIMIT 2' ])
{
	my ($change, $undo, $detail) = @$_;
	must_run($servers[1], $change);
	is_refused($change, init(@uris), "node 2 has .*different.*$detail");
	must_run($servers[1], $undo);
}

# --- now a right one -----------------------------------------------------

must_run($servers[0], init(map { "$_ password=Sesame-0" } @uris));
ok(poll_until(sub {
		!grep { (run_sql($_, 'SELECT status FROM mtm.status()'))[1] ne 'online' } @servers
	}), 'a right call works after all that');
must_run($servers[0], 'CREATE TABLE t (a int PRIMARY KEY)');
must_run($servers[0], 'INSERT INTO t VALUES (1)');
ok(poll_until(sub { (run_sql($servers[2], 'SELECT a FROM t'))[1] eq '1' }), 'and replicates');
# clusters of earlier releases can have different owners
must_run($servers[0], "SET allow_system_table_mods = on; UPDATE pg_database SET datdba = 'app'::regrole WHERE datname = 'mydb'");
must_run($servers[0], 'SET ROLE app; CREATE SCHEMA apps; CREATE TABLE apps.t (a int)');
ok(poll_until(sub { (run_sql($servers[2], 'SELECT count(*) FROM apps.t'))[1] eq '0' }), 'a schema of the owner that only one has');
must_run($servers[1], 'ALTER DATABASE mydb OWNER TO app');	# the final comparison wants the same owner
ok(poll_until(sub { must_run($servers[0], 'SELECT mtm.ping()') eq 't' }), 'ping');

# --- passwords: in the log of the server where they are typed, if it logs that ----

must_run($servers[$_], "SELECT mtm.alter_node(2, '$uris[1] password=Sesame-$_')") for 0 .. 2;
for my $typed (0 .. 2)
{
	my $password = "Sesame-$typed";
	my $pattern = join '|', $password, unpack('H*', $password);
	my @in = grep { $servers[$_]->log =~ /$pattern/ } 0 .. 2;
	is("@in", $typed, "$password is in no other server's log");
}

# --- a node that is in a cluster already ---------------------------------

{
	my ($code, $text) = run_sql($servers[0], init(@uris));
	ok($code != 0 && $text =~ /ERROR:.*already/i, 'twice: refused') or diag($text);
	like($text, qr/^HINT: +\S/m, 'twice: has a hint') or diag($text);
}
{
	my $fresh = MtmServer->new(conf => \@settings);
	must_run($fresh, 'CREATE DATABASE mydb', 'postgres');
	must_run($fresh, 'CREATE EXTENSION multimaster');
	my ($code, $text) = run_sql($fresh, init($fresh->uri('mydb'), $uris[2]));
	ok($code != 0 && $text =~ /ERROR:.*(already|not empty)/i, 'peer is in a cluster already: refused') or diag($text);
	like($text, qr/^HINT: +\S/m, 'peer is in a cluster already: has a hint') or diag($text);
	ok(!-e "$fresh->{data}/pg_multimaster/node", 'peer is in a cluster already: leaves nothing');
}
must_run($servers[1], 'INSERT INTO t VALUES (2)');
ok(poll_until(sub { (run_sql($servers[0], 'SELECT count(*) FROM t'))[1] eq '2' }),
	'the cluster goes on after that');

# --- settings with which a server does not start -------------------------

$bare->stop;
for (
	[ 'order of the libraries', qr/multimaster must be the first of shared_preload_libraries/, 'shared_preload_libraries=auto_explain,multimaster' ],
	(map { [ "referee beside $_", qr/"referee" and "$_" cannot both be/, "shared_preload_libraries=referee,\$libdir/$_" ] } 'multimaster', 'bdr'),
	[ 'wal_level', qr/needs wal_level "replica" or higher/, 'wal_level=minimal', 'max_wal_senders=0' ],
	[ 'no replication origin', qr/needs at least one replication origin/,
		(postgres_version() >= 18 ? 'max_active_replication_origins' : 'max_replication_slots') . '=0' ],
	[ 'too few background workers', qr/needs 5 background workers, and there is room for 2/, 'max_worker_processes=3' ],
	[ 'more processes than can be numbered', qr/at most 65536 processes.*allow 6[6-9]\d{3}\./s, 'max_connections=66000' ],
  )
{
	my ($name, $expected, @set) = @$_;
	eval {
		run_as_server(pg_program('postgres'), '-D', $bare->{data}, '-c', 'shared_preload_libraries=multimaster',
			(map { ('-c', $_) } @set), '-C', 'shared_memory_size');
	};
	my $text = $@;
	ok($text =~ /FATAL:.*$expected/s && $text =~ /^\S.*HINT: +\S/m, "$name: refused, with a hint") or diag($text);
}

done_testing();
