# A statement that needs files of the server is refused if another node lacks
# them, and warned about if a node cannot be asked.  Roles are the cluster's, in
# whatever database of a node they are made and changed.  A node that stopped at a
# statement all the same goes on once what differs there is put right by hand.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use File::Basename qw(dirname);
use File::Path qw(make_path);
use MtmCluster qw(:DEFAULT run_program);
use MtmServer qw(run_as_server pg_program short_tempdir);
use MtmSession;
use Test::More;

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(in_home => 1, set => ['multimaster.heartbeat_recv_timeout=5s']);
my $function = 'CREATE FUNCTION check_primary_key() RETURNS trigger LANGUAGE c AS \'refint\'';

sub library_path
{
	my ($node, $path) = @_;
	$c->query($node, $_) for "ALTER SYSTEM SET dynamic_library_path = '$path'", 'SELECT pg_reload_conf()';
	ok(poll_until(sub { $c->query($node, 'SHOW dynamic_library_path') eq $path }), "node $node looks for libraries in $path");
}

library_path(2, '/nowhere');
my (undef, $error) = $c->try(1, $function);
like($error, qr/^55000: .*library "refint" is not installed on node 2/, 'a library that node 2 lacks');
(undef, $error) = $c->try(2, $function);
like($error, qr/^58P01: /, 'on that node it is the ordinary error');
# PostgreSQL 18 looks for our own library there, too
library_path(2, '$libdir');
$c->everywhere_is("SELECT count(*) FROM pg_proc WHERE proname = 'check_primary_key'", '0', 'no node has the function');
$c->query(1, $function);
$c->sync;
$c->query(3, 'CREATE EXTENSION hstore; CREATE TABLE h (id int PRIMARY KEY, v hstore)');
$c->sync;
$c->query(2, q{INSERT INTO h VALUES (1, 'a=>1')});
$c->everywhere_is("SELECT v->'a' FROM h", '1', 'an extension that all have');
$c->sync;

# conda writes absolute paths into a program when it installs it, and these do not follow a copy.
sub replace_path
{
	my ($program, $old, $new) = @_;
	length $new <= length $old or die "$new is longer than $old";
	open my $f, '+<:raw', $program or die "$program: $!";
	my $bytes = do { local $/; <$f> };
	$bytes =~ s/\Q$old\E(?=\0)/pack 'a' . length($old), $new/ge or die "$program does not contain $old";
	seek($f, 0, 0) && print({$f} $bytes) && close($f) or die "$program: $!";
	return;
}

# Restarts a node from a copy of PostgreSQL that lacks these files of extensions.  A server finds its
# other directories relative to its program.
sub restart_without
{
	my ($node, @files) = @_;
	my $root = short_tempdir();
	my $pg_config = pg_program('pg_config');
	my ($bin, $lib, $share) = split /\n/, qx('$pg_config' --bindir --pkglibdir --sharedir);

	make_path("$root$bin", "$root$share", dirname("$root$lib"));
	system('cp', '-a', "$bin/postgres", "$bin/pg_ctl", "$root$bin") == 0 && system('cp', '-a', "$share/.", "$root$share") == 0
		&& symlink($lib, "$root$lib") && system('chmod', '-R', 'a+rX', $root) == 0 or die 'could not copy PostgreSQL';
	unlink "$root$share/extension/$_" or die "$_: $!" for @files;
	if (-d "$bin/../conda-meta")
	{
		symlink("$root$share", "$root/s") or die "$root/s: $!";
		replace_path("$root$bin/postgres", $share, "$root/s");
	}
	$c->stop($node);
	$c->set_programs("$root$bin");
	$c->start($node);
	$c->set_programs($bin);
	$c->wait_online or timed_out("node $node does not come back");
	return;
}

restart_without(2, 'cube.control', 'seg--1.1--1.2.sql');
like(($c->try(1, 'CREATE EXTENSION cube'))[1], qr/^55000: extension "cube" is not installed on node 2/, 'an extension that node 2 lacks');
like(($c->try(1, "CREATE EXTENSION seg VERSION '1.2'"))[1], qr/^55000: version "1.2" of extension "seg" is not installed on node 2/,
	'a version that node 2 lacks');
like(($c->try(1, "CREATE EXTENSION seg VERSION '99'"))[1], qr/^22023: extension "seg" has no installation script/,
	'a version that none has is the ordinary error');

my $own = $c->in_local_database(1, 'own');

# A session of a node in a database that is not the cluster's
sub elsewhere
{
	my ($node, $sql) = @_;
	my $s = $own->session($node);
	$s->send($sql);
	return ($s->receive)[1];
}
is(elsewhere(1, $_), '', "in another database: $_")
	for q{CREATE ROLE clerk LOGIN PASSWORD 'secret'}, 'CREATE ROLE staff', 'GRANT staff TO clerk', "ALTER ROLE clerk SET work_mem = '5MB'",
	'CREATE TABLE elsewhere (a int)', 'ALTER TABLE elsewhere OWNER TO clerk', 'GRANT CREATE ON DATABASE mydb TO staff', 'ALTER ROLE staff RENAME TO team';
$c->query(1, 'CREATE TABLE roles (id int PRIMARY KEY); GRANT SELECT ON roles TO clerk, team');
$c->everywhere_is(<<'SQL', 't|t|t|t|1', 'every node has the roles and what was granted');
SELECT pg_has_role('clerk', 'team', 'MEMBER'), has_database_privilege('team', 'mydb', 'CREATE'), has_table_privilege('clerk', 'roles', 'SELECT'),
	(SELECT rolpassword LIKE 'SCRAM%' FROM pg_authid WHERE rolname = 'clerk'), (SELECT count(*) FROM pg_db_role_setting WHERE setrole <> 0)
SQL
like(elsewhere(1, q{BEGIN; CREATE ROLE late; PREPARE TRANSACTION 'late'}), qr/^0A000: /, 'not in a prepared transaction there');
$c->query(2, 'DROP OWNED BY clerk');
(undef, $error) = $c->try(2, 'DROP ROLE clerk');
like($error, qr/^55000: .*role "clerk" still has objects or privileges on node 1/, 'a role that owns something on one node only');
is(elsewhere(1, $_), '', "in another database: $_") for 'DROP TABLE elsewhere', 'DROP ROLE clerk';
$c->everywhere_is(q{SELECT count(*) FROM pg_roles WHERE rolname = 'clerk'}, '0', 'no node has it any more');
$c->query(1, 'DROP TABLE roles');
is(elsewhere(1, 'DROP OWNED BY team'), '', 'in another database: what it may do in the cluster\'s goes on this node only');
like(elsewhere(1, 'DROP ROLE team'), qr/^55000: .*role "team" still has objects or privileges on node [23]/, 'so it is kept');
is(($c->try(1, 'BEGIN; DROP OWNED BY team; DROP ROLE team; COMMIT'))[1], '', 'in the cluster\'s database it goes');

(undef, $error) = $c->try(1, 'DROP EXTENSION multimaster');
like($error, qr/^55006: .*this server is node 1/, 'a node needs the extension');
like(elsewhere(1, 'DROP DATABASE mydb WITH (FORCE)'), qr/^55006: .*belongs to a multimaster cluster/, 'and its database');

like(elsewhere(1, 'ALTER DATABASE mydb ALLOW_CONNECTIONS false'), qr/^55006: .*connections between the nodes/, 'open');

# The nodes get another role to connect with, and keep it
$c->query(1, "CREATE ROLE link SUPERUSER LOGIN PASSWORD 'known'");
$c->sync;
my @uris = map { $c->uri($_) . ' user=link password=known' } $c->nodes;
(undef, $error) = $c->try(1, "SELECT mtm.alter_node(2, '$uris[2]')");
like($error, qr/^22023: .*does not lead to node 2.*leads to node 3/s, 'a string that leads to another node');
is(($c->try($_ % 3 + 1, "SELECT mtm.alter_node($_, '$uris[$_ - 1]')"))[1], '', "node $_ gets another connection string") for $c->nodes;
like(($c->try(2, $_))[1], qr/^55006: role "link" is used for connections between the nodes/, "refused: $_")
	for q{ALTER ROLE link PASSWORD 'other'}, 'ALTER ROLE link NOLOGIN', 'ALTER ROLE link NOSUPERUSER', q{ALTER ROLE link VALID UNTIL '2100-01-01'}, 'ALTER ROLE link RENAME TO chain', 'DROP ROLE link';
is(($c->try(2, $_))[1], '', "allowed: $_") for q{ALTER ROLE link PASSWORD 'known'}, q{ALTER ROLE link VALID UNTIL 'infinity'};
ok(poll_until(sub { $c->query(1, q{SELECT string_agg(DISTINCT usename, ',') FROM pg_stat_activity WHERE application_name LIKE 'multimaster node%'}) eq 'link' }),
	'they use it');

$c->stop(3);
{
	my $s = $c->session(1, setup => ['SET client_min_messages = warning']);
	is($s->state('CREATE EXTENSION citext'), '', 'a node that is down cannot be asked, and holds nothing up');
	like($s->{answer}, qr/WARNING:  01000: could not ask node 3: .*HINT:  If extension "citext" is not installed there, that node will stop/s,
		'the user is warned');
}
$c->start(3);
$c->wait_online;
$c->everywhere_is("SELECT count(*) FROM pg_extension WHERE extname IN ('hstore', 'citext')", '2', 'it has it when it is back');

# As a plain server, without the library
sub by_hand
{
	my ($node, $sql) = @_;
	my @pg_ctl = (pg_program('pg_ctl'), '-s', '-w', '-D', $c->data_directory($node));

	$c->stop($node);
	run_as_server(@pg_ctl, '-l', '/dev/null', '-o', "-c shared_preload_libraries=''", 'start');
	my ($code, $text) = run_program('psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', '-d', $c->uri($node), '-c', $sql);
	is($code, 0, "node $node by hand: $sql") or diag($text);
	run_as_server(@pg_ctl, 'stop');
	return $c->start($node);
}
by_hand(3, 'CREATE TABLE odd (a int)');
$c->wait_online;
like(($c->try(1, 'CREATE TABLE odd (id int PRIMARY KEY)'))[1], qr/^42P07: node 3 cannot execute this transaction: relation "odd" already exists/,
	'a statement that fails on a node that differs is refused');
$c->stop(3);
$c->query(1, 'CREATE TABLE odd (id int PRIMARY KEY)');
$c->start(3);
my $text;
ok(poll_until(sub { ($text) = $c->try_anyway(3, 'SELECT status_text FROM mtm.status()'); ($text // '') =~ /is disabled/ }), 'a node that was not asked, and differs, stops');
like($text, qr/relation "odd" already exists\.  .*"mtm node resume 3"/, 'and says what to do');
by_hand(3, 'DROP TABLE odd');
ok($c->wait_online, 'it goes on where it stopped');
$c->is_identical('at the end');

done_testing();
