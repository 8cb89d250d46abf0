# DDL with precedence in an asynchronous cluster blocks only the writers of its own tables, and waits only for them.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual',
	set => [ 'multimaster.max_apply_delay=1h', 'multimaster.ddl_timeout=1h' ]);

$c->query(1, <<'SQL');
CREATE TYPE mood AS ENUM ('fine');
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE t (id int PRIMARY KEY, v int, p int REFERENCES parent);
CREATE TABLE other (id int PRIMARY KEY);
CREATE TABLE part (a int);
CREATE TABLE whole (id int PRIMARY KEY, p part[]);
CREATE TABLE names (id int PRIMARY KEY, r regclass);
INSERT INTO t VALUES (0, 0);
CREATE FUNCTION held(v int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	WHILE v = 0 AND EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND objid = 1) LOOP
		PERFORM pg_sleep(0.01);
	END LOOP;
	RETURN v;
END $$;
SQL
$c->sync;
my ($ddl, $idle) = map { $c->session($_) } 1, 2;
$ddl->query('SET multimaster.ddl_precedence = on');
my %writer = map { $_ => $c->session($_) } $c->nodes;
my %control = map { $_ => $c->session($_) } $c->nodes;
my ($id, %rows) = (0, t => 1);

sub insert { $rows{ $_[0] }++; return "INSERT INTO $_[0] VALUES (" . ++$id . ')'; }

sub is_open
{
	my ($table, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is(join('', map { $writer{$_}->state(insert($table)) } $c->nodes), '', "$table takes writes on all nodes $name");
}

sub await
{
	my ($node, $condition) = @_;
	return poll_until(sub { $control{$node}->query("SELECT count(*) FROM pg_stat_activity WHERE $condition") })
		|| die "node $node: no process with $condition";
}

sub hold_builds { $control{$_}->query('SELECT pg_advisory_lock(1)') for $c->nodes; return; }
sub release_build { return $control{ $_[0] }->query('SELECT pg_advisory_unlock(1)'); }

sub validity_is
{
	my ($index, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return $c->everywhere_is("SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('$index')", $expected, $name);
}

# ---- an index build ----

$idle->query('BEGIN; ' . insert('other'));
hold_builds();
$ddl->send('CREATE INDEX plain ON t (held(v))');
for my $node ($c->nodes)
{
	await($node, "wait_event = 'PgSleep'");
	is_open($_, "while node $node builds an index") for qw(other parent);
	release_build($node);
}
is($ddl->received_state, '', 'an open transaction on another table does not hold it up');
is($ddl->state($_), '', "nor $_")
	for 'DROP INDEX plain', 'ALTER TABLE t ADD w serial', 'ALTER TABLE t DROP w', 'GRANT SELECT ON t TO PUBLIC',
	'CREATE TABLE copy AS TABLE t', 'TRUNCATE copy', 'DROP TABLE copy';
$idle->query('COMMIT');

# ---- what a statement closes ----

for my $case (
	['ALTER TABLE t ADD w int', 'parent'],
	['ALTER TABLE parent ADD w int', 't'],
	['CREATE TABLE child () INHERITS (other)', 'other'],
	['ALTER TABLE part ADD b int', 'whole'],
	['ALTER TABLE t RENAME TO u', 'names'],
	["ALTER TYPE mood RENAME VALUE 'fine' TO 'good'", 'other'],
	['ALTER TABLE t ADD w int; DROP TYPE mood', 'other'],
	['INSERT INTO other VALUES (-1); ALTER TABLE t ADD w int', 'other'],
	['ALTER TABLE t ADD w int; INSERT INTO other VALUES (-1)', 'other'])
{
	my ($sql, $table) = @$case;
	$ddl->query("BEGIN; $sql");
	$writer{2}->send(insert($table));
	await(2, "pid = $writer{2}{backend} AND wait_event_type = 'Extension'");
	$ddl->query('ROLLBACK');
	is($writer{2}->received_state, '', "a writer of $table waits for $sql");
}

for my $node ($c->nodes)
{
	$ddl->query('BEGIN; ALTER TABLE t ADD w int');
	$writer{$node}->query('BEGIN; INSERT INTO other VALUES (-1)');
	$writer{$node}->send('INSERT INTO t VALUES (-1)');
	await($node, "pid = $writer{$node}{backend} AND (wait_event = 'relation' OR wait_event_type = 'Extension')");
	is($ddl->state('ALTER TABLE other ADD w int'), '', "a second statement wins a deadlock with a writer on node $node");
	like($writer{$node}->received_state, qr/^40/, 'which is told to retry');
	$_->query('ROLLBACK') for $ddl, $writer{$node};
}

$ddl->query('BEGIN; CREATE TABLE locker (); SELECT FROM other FOR UPDATE');
$writer{2}->query('UPDATE other SET id = id');
await(1, "backend_type = 'multimaster applier' AND wait_event = 'transactionid'");
is($ddl->state('COMMIT'), '', 'DDL commits although the merge waits for its row lock');

# ---- CONCURRENTLY ----

hold_builds();
$ddl->send('CREATE UNIQUE INDEX CONCURRENTLY uniq ON t (held(v))');
await($_, "wait_event = 'PgSleep'") for $c->nodes;
is_open('t', 'while it is indexed concurrently');
$c->everywhere_is('SELECT count(*) FROM t', $rows{t}, 'and replication continues');
release_build($_) for $c->nodes;
is($ddl->received_state, '', 'CREATE UNIQUE INDEX CONCURRENTLY');
validity_is('uniq', 't', 'the index is valid');
is($writer{$_}->state('INSERT INTO t VALUES (-1, 0)'), '23505', "and enforced on node $_") for $c->nodes;
is($ddl->state('DROP INDEX CONCURRENTLY uniq'), '', 'DROP INDEX CONCURRENTLY');
validity_is('uniq', '', 'the index is gone');

# Both nodes have built the index, and the search for duplicates is over, when two equal values meet
hold_builds();
$ddl->send('CREATE UNIQUE INDEX CONCURRENTLY late ON t (held(v))');
await($_, "wait_event = 'PgSleep'") for $c->nodes;
my $closer = $c->session(1);
$closer->query("SELECT mtm.close_relations(0, 60000, '{}')");
release_build($_) for $c->nodes;
await(1, "wait_event_type = 'Extension' AND query LIKE 'SELECT mtm.queue_for_ddl(%'");
$writer{$_}->query("BEGIN; INSERT INTO t VALUES (-$_, 7)") for $c->nodes;
$writer{$_}->query('COMMIT') for $c->nodes;
$rows{t} += 2;
$closer->close;
is($ddl->received_state, '23505', 'a duplicate across nodes fails the statement');
validity_is('late', 'f', 'the index stays invalid');
like(($c->try(1, "SELECT mtm.add_member('new', conninfo || ' dbname=none') FROM mtm.members WHERE id = 1"))[1], qr/^55006: .*index late is invalid/,
	'no node joins meanwhile');
is($ddl->query('WITH u AS (UPDATE t SET v = id WHERE v = 7 RETURNING 1) SELECT count(*) FROM u'), 2, 'both rows were kept');
is($ddl->state('REINDEX INDEX CONCURRENTLY late'), '', 'without the duplicate, REINDEX completes it');
validity_is('late', 't', 'on all nodes');

$ddl->query($_) for 'CREATE TABLE link (a int NOT NULL, n int NOT NULL)', 'INSERT INTO link VALUES (1, 0)',
	'CREATE UNIQUE INDEX CONCURRENTLY link_a ON link (a)', 'UPDATE link SET n = 1', 'DROP INDEX CONCURRENTLY link_a',
	'CREATE UNIQUE INDEX CONCURRENTLY link_a ON link (a)', "SELECT mtm.set_delta_column('link', 'n')";
is($ddl->state('CREATE INDEX CONCURRENTLY ON link (n)'), '0A000', 'an index that would make the table unwritable is refused');
is($ddl->state('CREATE UNIQUE INDEX CONCURRENTLY ON names (r)'), '0A000', 'also a unique one');
is_open('names', 'afterward');
$ddl->query('UPDATE link SET n = n + 1');
$c->everywhere_is('TABLE link', '1|2', 'an index that was built concurrently serves as the key');

# ---- on one server, a role without privileges blocks nobody (more in long/yielding_ddl.t) ----

$ddl->query('CREATE ROLE stranger; CREATE ROLE guest');
for my $node ($c->nodes)
{
	my $stranger = $c->session($node);
	$c->sync;
	$stranger->query('SET ROLE stranger; SET multimaster.ddl_precedence = on');
	$stranger->query('BEGIN; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC');
	is_open('other', "during a stranger's DDL on node $node");
	is($stranger->state('SAVEPOINT a; TRUNCATE t') . $stranger->state('ROLLBACK TO a'), '42501', 'it attempts more');
	my $sql = $node == 1 ? 'CREATE TABLE beside (id int PRIMARY KEY)' : "SET LOCAL ROLE guest; ALTER ROLE guest SET work_mem = '5MB'";
	is($ddl->state("BEGIN; SET LOCAL multimaster.ddl_timeout = '6s'; $sql; COMMIT"), '', 'other DDL gets through');
	is($stranger->state('COMMIT'), '40001', 'and has aborted it');
}
$c->everywhere_is('SELECT count(*) FROM pg_default_acl', 0, 'on all nodes');

# ---- the session is lost after all nodes have stored the statement ----

sub set_standby
{
	my ($name) = @_;
	$idle->query($_) for "ALTER SYSTEM SET synchronous_standby_names = '$name'", 'SELECT pg_reload_conf()', 'CHECKPOINT';
	poll_until(sub { $idle->query('SHOW synchronous_standby_names') eq $name }) or die 'no reload';
	return $idle->query('CHECKPOINT');
}

set_standby('absent');
$ddl->query('BEGIN; ALTER TABLE t ADD last int');
$writer{1}->query(insert('other'));
$ddl->send('COMMIT');
await(2, "wait_event = 'SyncRep' AND query = 'COMMIT'");
$writer{1}->query(insert('other'));
$control{1}->query("SELECT pg_cancel_backend($ddl->{backend})");
is($ddl->received_state, '08007', 'the outcome of a canceled COMMIT is unknown');
is($writer{1}->state(insert('other')), '', 'other tables take writes meanwhile');
set_standby('');
$c->everywhere_is('SELECT count(last) FROM t', 0, 'the statement arrives ahead of those writes');

$c->everywhere_is('SELECT ' . join(', ', map {"(SELECT count(*) FROM $_)"} sort keys %rows),
	join('|', @rows{ sort keys %rows }), 'every acknowledged row is on every node');

done_testing;
