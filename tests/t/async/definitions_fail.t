# A statement that changes definitions in an asynchronous cluster fails, or is taken back.  The next
# one needs all nodes again, and an error at COMMIT tells the truth.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual', set => ['multimaster.max_apply_delay=1h']);

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0), (2, 0)');
$c->sync;
my ($here, $beside, $there) = map { $c->session($_) } 1, 1, 2;
my $rename = 'ALTER TABLE t RENAME v TO w';

sub write_on_2 { return ($c->try(2, "SET statement_timeout = '$_[0]'; UPDATE t SET id = id"))[1] =~ s/:.*//sr; }

# Writers wait until the nodes know what became of a statement
sub exists_is
{
	my ($table, $expected, $name) = @_;
	$c->query($_, 'UPDATE t SET id = id') for $c->nodes;
	return $c->everywhere_is("SELECT to_regclass('$table') IS NOT NULL", $expected, $name);
}

# ---- savepoints ----

$there->query($_) for 'BEGIN', 'UPDATE t SET v = 1';
$here->query($_) for 'BEGIN', 'SAVEPOINT a';
for my $attempt (1, 2)
{
	is($here->state("SET LOCAL lock_timeout = '300ms'; $rename"), '55P03', "attempt $attempt does not pass a writer on the other node");
	$here->query('ROLLBACK TO a');
	is($here->state("SET LOCAL multimaster.ddl_precedence = on; SET LOCAL multimaster.ddl_timeout = '300ms'; $rename"), '55000', 'nor with precedence');
	$here->query('ROLLBACK TO a');
}
$there->query('COMMIT');
$here->query($rename);
is($here->query('SELECT sum(w) FROM t'), 2, 'the one after its commit has its rows');
$here->query('ROLLBACK TO a');
is(write_on_2('30s'), '', 'a statement that is taken back keeps nobody out');
$here->query($_) for $rename, 'RELEASE a', 'SAVEPOINT b', 'DROP TABLE t', 'ROLLBACK TO b';
is(write_on_2('300ms'), '57014', 'one that stays does');
$here->query('ROLLBACK');

# ---- COMMIT ----

$c->query(1, "CREATE TABLE own (id int); SELECT mtm.make_table_local('own'); CREATE TABLE before ()");
$c->sync;
$_->query('BEGIN ISOLATION LEVEL SERIALIZABLE; TABLE own; INSERT INTO own VALUES (1)') for $here, $beside;
$there->query('BEGIN; TABLE before');
$here->query('SET LOCAL multimaster.ddl_precedence = on; ALTER TABLE before RENAME TO after');
$here->send('COMMIT');
ok(poll_until(sub { $there->query("SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'before'::regclass") }), 'the other node tries a statement');
is($beside->state('COMMIT'), '40001', 'of two serializable transactions the other one fails then');
$there->query('COMMIT');
is($here->received_state, '', 'and not the one that all store');
exists_is('after', 't', 'which happens');

$here->query($_) for 'BEGIN', 'CREATE TABLE with_temporary ()', 'CREATE TEMP TABLE a (id int PRIMARY KEY) ON COMMIT DELETE ROWS',
	'CREATE TEMP TABLE b (id int REFERENCES a)';
is($here->state('COMMIT'), '0A000', 'an ON COMMIT action fails');
exists_is('with_temporary', 'f', 'and nothing has happened');

# The last node's commit of the statement waits for a standby that is not there
sub set_standby
{
	my ($name) = @_;
	$there->query($_) for "ALTER SYSTEM SET synchronous_standby_names = '$name'", 'SELECT pg_reload_conf()', 'CHECKPOINT';
	poll_until(sub { $there->query('SHOW synchronous_standby_names') eq $name }) or die 'no reload';
	return $there->query('CHECKPOINT');
}

my $pid = $here->query('SELECT pg_backend_pid()');
set_standby('absent');
$here->send('CREATE TABLE cancelled ()');
ok(poll_until(sub { $there->query("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query = 'COMMIT'") }), 'the last node stores a statement');
$beside->query("SELECT pg_cancel_backend($pid)");
is($here->received_state, '08007', 'a cancel then leaves its outcome unknown');
set_standby('');
exists_is('cancelled', 't', 'for it has happened');

$there->query($_) for 'BEGIN', 'SET LOCAL synchronous_commit = off', 'SELECT mtm.ask_statement(16, 1, 0, false)';
my $written = $there->query('SELECT pg_current_wal_insert_lsn()');
is($there->query("COMMIT \\; SELECT pg_current_wal_flush_lsn() > '$written'"), 't', 'what a node answers is on its disk, whatever synchronous_commit is');

# ---- a node is away ----

$c->stop(2);
$here->query($_) for 'BEGIN', 'SAVEPOINT a';
for my $attempt (1, 2)
{
	is($here->state($rename), '55000', "attempt $attempt without a node is refused");
	$here->query('ROLLBACK TO a');
}
$here->query($_) for 'SELECT mtm.part_node(name, true) FROM mtm.members WHERE id = 2', 'ROLLBACK TO a';
is($here->state($rename), '55000', 'and so is one after the node was nearly taken out');
$here->query($_) for 'ROLLBACK TO a', 'INSERT INTO t VALUES (3, 0)';
is($here->state('COMMIT'), '', 'the rest of the transaction needs nobody');
$c->start(2);
$c->wait_online;
$c->everywhere_is('SELECT count(v) FROM t', 3, 'and arrives');

done_testing;
