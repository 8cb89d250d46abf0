# Two copies of a template have the same names, OIDs and files.  As on a single server, nothing that happens in one shows in the other.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(uniq);
use MtmCluster;
use MtmTriggers ();
use Test::More;

my $c = MtmCluster->new(all_databases => 1, consistency => 'strict',
	set => [ 'max_prepared_transactions=3', 'max_worker_processes=24', 'multimaster.heartbeat_recv_timeout=10s' ]);
$c->query(1, 'CREATE DATABASE model');
$c->sync;
$c->in_database('model')->query(1, q{
	CREATE TABLE t (id int PRIMARY KEY, v int);
	INSERT INTO t VALUES (1, 0), (2, 0);
	CREATE SEQUENCE s;
	CREATE FUNCTION twice(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 2 * $1; END';
	CREATE TABLE coded (v int);
	CREATE INDEX ON coded (twice(v));
	SELECT lo_create(4711);} . MtmTriggers::add_table('fragile', 'PERFORM 1 / NEW.v'));

sub copy_as
{
	my ($name) = @_;
	$c->query(1, qq{CREATE DATABASE "$name" TEMPLATE model});
	$c->sync;
	return $c->in_database($name);
}

my ($x, $y) = map { copy_as($_) } 'x', "port=1 y's";
is($x->query(2, "SELECT 's'::regclass::oid"), $y->query(2, "SELECT 's'::regclass::oid"), 'the copies share their OIDs');
my ($x1, $x2, $y1, $y2) = map { ($_->session(1), $_->session(2)) } $x, $y;
$_->query("SET lock_timeout = '$TIMEOUT s'") for $x1, $x2, $y1, $y2;

subtest 'sequences' => sub {
	my (@x, @y);
	for my $round (1 .. 6)
	{
		push @x, map { $_->query("SELECT nextval('s')") } $x1, $x2;
		push @y, map { $_->query("SELECT nextval('s')") } $y2, $y1;
	}
	is_deeply($_, [ sort { $a <=> $b } uniq @$_ ], 'values ascend across nodes') for \@x, \@y;
	is("$x[0] $y[0]", '1 1', 'each counts from 1');
	cmp_ok($_->query(1, 'SELECT version FROM mtm.sequence_positions'), '<', 10, 'loans take the place of new blocks') for $x, $y;

	my $draw = "SET multimaster.monotonic_sequences = off; SELECT nextval('s') FROM generate_series(1, 70)";
	for my $node (1, 2, 3, 1, 2, 3)
	{
		push @x, split /\n/, $x->query($node, $draw);
		push @y, split /\n/, $y->query($node, $draw);
	}
	is(scalar(uniq @$_), 432, 'no value comes twice') for \@x, \@y;
	$x1->query("SELECT setval('s', 1000000)");
	is($x2->query("SELECT nextval('s') > 1000000") . $y2->query("SELECT nextval('s') > 1000000"), 'tf', 'setval() moves only one');

	for my $life (1, 2)
	{
		my $z = copy_as('z');
		my @z = map { split /\n/, $z->query($_, $draw) } 1, 2, 1;
		is("$z[0] " . uniq(@z), '1 210', "life $life of a database");
		$c->query(1, 'DROP DATABASE z');
	}
};

subtest 'locks' => sub {
	for my $key ('-7', '1, -2')
	{
		$x1->query("SELECT pg_advisory_lock($key)");
		is(join('', map { $_->query("SELECT pg_try_advisory_xact_lock($key)") } $x2, $y2), 'ft', "advisory lock $key");
		is(join('/', map { $_->query('SELECT key FROM mtm.locks') } $x2, $y2), $key =~ s/ //r . '/', '... in mtm.locks');
		my $shown = "SELECT classid, objid, objsubid FROM pg_locks WHERE locktype = 'advisory'";
		is($x2->query($shown), $x1->query($shown), '... in pg_locks');
		$x1->query("SELECT pg_advisory_unlock($key)");
	}
	for my $lock ('SELECT FROM t WHERE id = 1 FOR UPDATE', 'LOCK t')
	{
		$x1->query("BEGIN; $lock");
		is(join('/', map { $_->state("BEGIN; $lock NOWAIT; ROLLBACK") } $x2, $y2), '55P03/', $lock);
		is(join('/', map { $_->query('SELECT DISTINCT relation FROM mtm.locks') } $x2, $y2), 'public.t/', '... in mtm.locks');
		$x1->query('COMMIT');
	}

	$c->stop(3);
	$x1->query('BEGIN; LOCK t');
	$y1->query('BEGIN; LOCK coded');
	$c->start(3);
	$c->wait_online or timed_out('node 3 does not return');
	my $locked = q{SELECT relation::regclass FROM pg_locks JOIN pg_database d ON d.oid = database
		WHERE datname = current_database() AND mode = 'AccessExclusiveLock'};
	ok(poll_until(sub { $x->query(3, $locked) eq 't' && $y->query(3, $locked) eq 'coded' }), 'a returning node takes the locks of each');
	$_->query('COMMIT') for $x1, $y1;
	ok(poll_until(sub { $x->query(3, $locked) . $y->query(3, $locked) eq '' }), '... and releases them');
};

# The second session commits while the first one's transaction is open
sub overtake
{
	my ($first, $first_sql, $second, $second_sql) = @_;
	$first->query("BEGIN; $first_sql");
	return $second->state("BEGIN; $second_sql; COMMIT") . $first->state('COMMIT');
}

subtest 'conflicts' => sub {
	my $skew = 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; UPDATE t SET v = (SELECT sum(v) + 1 FROM t) WHERE id =';
	is(overtake($y1, "$skew 1", $x2, "$skew 2"), '', 'SERIALIZABLE in two databases');
	is(overtake($x1, "$skew 1", $x2, "$skew 2"), '40001', '... and in one');
	is(join('/', map { $_->query('SELECT relname FROM mtm.stat_conflicts') } $x1, $y1), 't/', 'the conflict is counted only there');
	is(overtake($x1, "SELECT lo_put(4711, 0, 'x')", $y2, "SELECT lo_put(4711, 0, 'y')"), '', 'the same large object');
	is(join('', map { $_->query(3, "SELECT encode(lo_get(4711), 'escape')") } $x, $y), 'xy', '... has its own contents');

	my $replace = q{CREATE OR REPLACE FUNCTION twice(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 + $1; END'};
	for my $other ($y1, $y2)
	{
		my $ddl = 'CREATE TABLE n (LIKE t); DROP TABLE n; CREATE CAST (t AS int) WITH INOUT; DROP CAST (t AS int)';
		is(overtake($x1, $ddl, $other, $ddl), '', "the same DDL on nodes 1 and $other->{node}");
		is(overtake($x1, "$ddl; INSERT INTO coded VALUES (1)", $other, $replace), '', 'rows do not depend on a function of the twin');
	}
	is(overtake($x1, 'INSERT INTO coded VALUES (1)', $x2, $replace), '40001', '... but on their own');
	$c->query(1, 'CREATE ROLE somebody');
	is(overtake($x1, 'INSERT INTO coded VALUES (1)', $y2, 'ALTER ROLE somebody NOINHERIT'), '', '... and not on roles');
};

subtest 'prepared transactions and NOTIFY' => sub {
	$x1->query("BEGIN; INSERT INTO t VALUES (3, 1); PREPARE TRANSACTION 'one'");
	is($y2->state("BEGIN; INSERT INTO t VALUES (3, 2); PREPARE TRANSACTION 'one'"), '42710', 'identifiers are server-wide');
	$y2->query("BEGIN; INSERT INTO t VALUES (3, 2); PREPARE TRANSACTION 'two'");
	is($y2->state("COMMIT PREPARED 'one'"), '0A000', 'only its own database can finish one');
	$x2->query("COMMIT PREPARED 'one'");
	$y1->query("COMMIT PREPARED 'two'");
	is(join('', map { $_->query(3, 'SELECT v FROM t WHERE id = 3') } $x, $y), '12', 'both commit');

	$_->query('LISTEN news') for $x2, $y2;
	$x1->query("NOTIFY news, 'x'");
	$y1->query("NOTIFY news, 'y'");
	$c->sync;
	is(join('/', map { join '', $_->query('SELECT 1; UNLISTEN *') =~ /payload "(.)"/g } $x2, $y2), 'x/y', 'each hears its own');
};

subtest 'index builds' => sub {
	$x2->query('BEGIN ISOLATION LEVEL REPEATABLE READ; UPDATE t SET v = v');
	$x1->send('CREATE INDEX CONCURRENTLY by_v ON t (v)');
	is($y1->state($_), '', "beside a build that waits: $_") for 'CREATE INDEX CONCURRENTLY by_v ON t (v)', 'VACUUM FULL t';
	$x2->query('ROLLBACK');
	is($x1->received_state, '', 'that build ends');
	$_->everywhere_is("SELECT indisvalid FROM pg_index WHERE indexrelid = 'by_v'::regclass", 't', 'the index is valid') for $x, $y;
	ok(poll_until(sub { $c->query(2, "SELECT coalesce(datname, application_name) FROM pg_stat_activity WHERE backend_type = 'multimaster builder'") eq 'mydb' }),
		'builders do not stay');
};

subtest 'apply failures' => sub {
	my $failed = sub { join '/', map { $_->query(3, 'SELECT failed FROM mtm.apply_failures()') } $c, $x, $y };
	$_->query('INSERT INTO fragile VALUES (1, 0)') for $x1, $y1;
	$c->sync;
	is($failed->(), '/1/1', 'each has its own');
	$y->query(3, 'SELECT mtm.clear_apply_failures()');
	$c->stop(3);
	$c->start(3);
	$c->wait_online or timed_out('node 3 does not return');
	is($failed->(), '/1/', 'after clearing one, and a restart');
};

subtest 'pg_terminate_backend() on all processes of a database' => sub {
	for my $round (1 .. 3)
	{
		$x1->query("ALTER TABLE coded ADD c$round serial; INSERT INTO coded SELECT generate_series(1, 100)");
		$c->query($_, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE (datname = 'x' OR datname IS NULL AND application_name ~ '^multimaster') AND pid <> $x1->{backend}") for $c->nodes;
	}
	$x->everywhere_is('SELECT count(DISTINCT c1) FROM coded', 303, 'the work goes on');
};

done_testing();
