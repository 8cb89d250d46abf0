# What an asynchronous cluster can do without all nodes: change how a role logs in, and remove
# any number of lost nodes.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 4, mode => 'eventual');

$c->query(1, <<'SQL');
CREATE ROLE "o'neil" LOGIN PASSWORD 'old';
CREATE ROLE app LOGIN;
CREATE TABLE t (id int PRIMARY KEY, v text);
INSERT INTO t VALUES (0, 'initial');
SQL
$c->sync;

sub await
{
	my ($node, $sql, $expected) = @_;
	return poll_until(sub { ($c->try($node, $sql))[0] eq $expected });
}

sub start { $c->start($_) for @_; return $c->wait_online(@_) || die "nodes @_ do not start"; }

# ---- two sides that never meet: nodes 1, 3 and 4, and then node 2 ----

my $role = q{FROM pg_authid WHERE rolname = 'o''neil'};
$c->stop(2);
$c->query(1, q{ALTER ROLE "o'neil" NOLOGIN PASSWORD 'earlier secret' VALID UNTIL '2040-01-01 00:00+00'});
ok(await(3, "SELECT rolcanlogin $role", 'f'), 'a role is locked out while a node is away');
is($c->query(1, "SELECT count(*) FROM mtm.journal1 WHERE position('secret'::bytea IN changes) > 0"), 0, 'the password is not in the journal');
like(($c->try(1, 'ALTER ROLE app NOLOGIN CREATEDB'))[1], qr/node 2 cannot be reached/, 'other attributes need all nodes');
like(($c->try(1, q{SET ROLE app; ALTER ROLE "o'neil" LOGIN}))[1], qr/^42501/, 'privileges are checked');
like(($c->try(1, "SELECT mtm.apply_role_attribute('app', 'canlogin', 'f', 1)"))[1], qr/^42501/, 'only the merge applies such changes');
$c->query(1, 'BEGIN; ALTER ROLE app NOLOGIN; ROLLBACK');

$c->query(3, "INSERT INTO t VALUES (3, 'via 1'); UPDATE t SET v = 'earlier' WHERE id = 0");
ok(await(1, 'SELECT count(*) FROM t', 2), 'only node 1 will have the last rows of node 3');
$c->kill(3);
$c->stop($_) for 1, 4;
start(2);
$c->query(2, q{SET ROLE "o'neil"; ALTER ROLE CURRENT_USER PASSWORD 'later secret'});
my $verifier = $c->query(2, "SELECT rolpassword $role");
$c->query(2, "UPDATE t SET v = 'later' WHERE id = 0");
is(($c->try(2, "SELECT mtm.part_node('node3', true)"))[1], '', 'a lost node is removed while the others are away');

# ---- the merge of node 2 stops, and node 4 is lost with a statement in doubt ----

my $break = "SET allow_system_table_mods = on; UPDATE pg_class SET relname = '%s' WHERE relname = '%s'";
$c->query(2, sprintf $break, 'hidden', 't');
start(1, 4);
ok(await(1, 'SELECT state FROM mtm.members WHERE id = 3', 'parted'), 'they learn of it when they return');
$c->query(4, "INSERT INTO t VALUES (4, 'via 1')");
ok(await(1, 'SELECT count(*) FROM t', 3), 'only node 1 has the last row of node 4');
ok(poll_until(sub { $c->log(2) =~ /cannot merge changes from node 1/ }), 'because the merge of node 2 has stopped');
$c->kill(4);

# A statement of node 1, which nodes 1 and 2 have told each other and node 4 about
my $version = $c->query(1, 'SELECT (mtm.journal_position() / 16 + 1) * 16');
# A real statement takes its number from the clock, so the clock is never behind it
await(1, "SELECT mtm.journal_position() > $version", 't') or die 'the clock of node 1 stands still';
my @storers = map { $c->session($_) } 1, 2;
$_->query('SELECT mtm.close_tables(0, 60000, false)') for @storers;
$_->query("SELECT mtm.put_statement($version, $version, 0, 0, '\\x01', 22); SET allow_system_table_mods = on;
	UPDATE mtm.statements SET told = 22 WHERE version = $version") for @storers;
$_->close for @storers;

is(($c->try(1, "SELECT mtm.part_node('node4', true)"))[1], '', 'a second lost node is removed');
ok(await(2, 'SELECT state FROM mtm.members WHERE id = 4', 'parted'), 'also on the node that cannot merge');
ok(await($_, "SELECT state FROM mtm.statements WHERE version = $version", 'refused'), "node $_ gives the statement up") for 1, 2;
like(($c->try(1, "SET multimaster.ddl_timeout = '200ms'; ALTER TABLE t RENAME v TO w"))[1], qr/^55000/, 'DDL waits for the rows in transit');

$c->query(2, sprintf $break, 't', 'hidden');
is(($c->try(1, 'ALTER TABLE t RENAME v TO w'))[1], '', 'and works once they can be merged');
$c->sync(1, 2);
my $position = $c->query(1, 'SELECT mtm.journal_position()');
for my $node (1, 2)
{
	is($c->query($node, 'SELECT id, w FROM t ORDER BY id'), "0|later\n3|via 1\n4|via 1", "node $node has all that either had received");
	is($c->query($node, "SELECT rolpassword, rolcanlogin, rolvaliduntil = '2040-01-01 00:00+00' $role"), "$verifier|f|t",
		'the later password wins, and the role stays locked out');
	is($c->query($node, "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'app'"), 't', 'a change that was rolled back has no effect');
	ok(await($node, "SELECT upto > $position FROM mtm.progress WHERE node = 0", 't'), 'the horizon advances again');
}

done_testing;
