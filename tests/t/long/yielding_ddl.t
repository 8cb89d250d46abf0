# In an asynchronous cluster, a role without privileges cannot hold up the DDL of other roles until it times out.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual', set => ['multimaster.ddl_timeout=12s']);
$c->query(1, 'CREATE ROLE stranger; CREATE ROLE guest; CREATE ROLE tenant; CREATE SCHEMA s AUTHORIZATION tenant; CREATE TABLE t (id int PRIMARY KEY)');
$c->sync;
my $defaults = 'ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC';
my $migration = "COMMENT ON TABLE t IS 'migrated'";
my $hurried = "SET LOCAL multimaster.ddl_timeout = '4s'";
my $ddl = $c->session(1);

sub session_of
{
	my ($role, $node) = @_;
	my $session = $c->session($node);
	$session->query("SET ROLE $role");
	return $session;
}

sub transact
{
	my ($session, $sql) = @_;
	return $session->state("BEGIN; $sql") . $session->state('COMMIT');
}

# All DDL queues on the first node
sub await_waiters
{
	my ($n) = @_;
	return poll_until(sub { $n == $c->query(1, q{SELECT count(*) FROM pg_stat_activity
		WHERE state = 'active' AND query ~ '^SELECT mtm.(queue_for_ddl|close_relations|end_yielding_ddl)'}) }) || die "not $n waiters";
}

my ($stranger, $guest, $tenant) = map { session_of($_, 2) } qw(stranger guest tenant);
$stranger->query('CREATE TEMP TABLE scratch ()');

for ([ $stranger, '42501', 'TRUNCATE t', 'ROLLBACK TO a' ], [ $stranger, '', 'TRUNCATE scratch' ],
	[ $tenant, '', 'CREATE TABLE s.undone ()', 'ROLLBACK TO a' ], [ $tenant, '', 'DROP TABLE IF EXISTS s.missing' ])
{
	my ($holder, $state, @sql) = @$_;
	$holder->query("BEGIN; $defaults; SAVEPOINT a");
	is(join('', map { $holder->state($_) } @sql), $state, join '; ', @sql);
	is(transact($ddl, "$hurried; $migration"), '', 'other DDL still gets through');
	is($holder->state('SELECT 1'), '40001', 'and has aborted the transaction');
	$holder->query('ROLLBACK');
}

$tenant->query("BEGIN; $defaults; CREATE TABLE s.kept (); SAVEPOINT a; CREATE TABLE s.undone (); ROLLBACK TO a");
is(transact($ddl, "SET LOCAL lock_timeout = '1s'; $migration"), '55P03', 'DDL waits for a role that uses its rights');
is($tenant->state('COMMIT'), '', 'which commits');

$stranger->query("BEGIN; $defaults");
is(transact($guest, "SET LOCAL lock_timeout = '400ms'; $defaults"), '55P03', 'a role without privileges times out');
is(transact(session_of('stranger', 1), "SET LOCAL lock_timeout = '2s'; $defaults"), '55P03', 'so does the same role');
is($stranger->state('SELECT 1'), '', 'neither has aborted the holder');
is(transact($guest, "$hurried; $defaults"), '', 'with more patience, the other role gets through');
$stranger->state('ROLLBACK');

$tenant->query("BEGIN; $defaults; SAVEPOINT a; CREATE TABLE s.undone ()");
$ddl->send($migration);
await_waiters(1);
$tenant->query('ROLLBACK TO a');
is($ddl->received_state, '', 'DDL aborts a holder that began to yield while it was waiting');
$tenant->state('ROLLBACK');

# Sessions that have queued earlier neither keep the waiter out, nor are they aborted for the first holder's delay
for ([ $ddl, $migration ], [ $guest, $defaults ])
{
	my ($waiter, $sql) = @$_;
	my @crowd = map { session_of('stranger', 2) } 1 .. 4;
	my @states;
	$stranger->query("BEGIN; $defaults");
	$_->send("BEGIN; SET LOCAL multimaster.ddl_timeout = '1h'; $defaults") for @crowd;
	await_waiters(4);
	is(transact($waiter, "$hurried; $sql"), '', "passes a crowd: $sql");
	$stranger->state('ROLLBACK');
	while (my $next = shift @crowd)
	{
		if ($next->is_busy(0.05)) { push @crowd, $next; next; }
		push @states, $next->received_state . $next->state('SELECT 1');
		$next->query('ROLLBACK');
	}
	is(join('', @states), '', 'of which none is aborted');
}

# Each of the two holds the gate for less than the grace period, but the last one has waited for longer
$stranger->query("BEGIN; $defaults");
$_->send("BEGIN; SET LOCAL multimaster.ddl_timeout = '1h'; $defaults; SELECT pg_sleep(1); COMMIT") for $guest, $tenant;
is($guest->received_state . $tenant->received_state, '', 'each holder has a grace period of its own');
is($stranger->state('COMMIT'), '40001', 'only the first is aborted');
$c->everywhere_is("SELECT string_agg(defaclrole::regrole::text, ',' ORDER BY defaclrole::regrole::text) FROM pg_default_acl", 'guest,tenant', 'on all nodes');

done_testing;
