# While DDL commits in an asynchronous cluster, the tables that it has not locked can be written.
# Only the commits of connected tables wait, or all commits if the DDL could affect any row.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');

$c->query(1, q{
	CREATE FUNCTION gated(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN n; END';
	CREATE FUNCTION code(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n; END';
	CREATE TABLE parent (id int PRIMARY KEY);
	CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent, n int);
	CREATE TABLE other (id int PRIMARY KEY);
	CREATE TABLE coded (id int PRIMARY KEY); CREATE INDEX ON coded (code(id));
	INSERT INTO parent VALUES (0); INSERT INTO child VALUES (0, 0, 0)});
$c->sync;

# The connections that were kept for the next statement end with the session
my $kept = q{SELECT count(*) FROM pg_stat_activity WHERE query = 'SELECT mtm.open_tables()'};
ok(poll_until(sub { !$c->query(1, $kept) && !$c->query(2, $kept) }), 'no connection is left after a migration');
unlike($c->log(1) . $c->log(2), qr/could not (receive data from|send data to) client|idle-session/, '... and no complaint about it');

my ($ddl, $gate) = map { $c->session($_) } 1, 2;
my %writer = map { $_ => $c->session(2) } qw(parent other coded);
my $id = 0;

# How far a writer of that table gets
sub progress
{
	my ($table) = @_;
	my $waits = "SELECT count(*) FROM pg_stat_activity WHERE pid = $writer{$table}{backend} AND wait_event_type = 'Extension'";

	$id++;
	for my $step ([ 'write', "BEGIN; INSERT INTO $table VALUES ($id)" ], [ 'commit', 'COMMIT' ])
	{
		$writer{$table}->send($step->[1]);
		poll_until(sub { !$writer{$table}->is_busy(0.01) || $gate->query($waits) }) or die "$table: $step->[1]";
		return "waits to $step->[0]" if $writer{$table}->is_busy;
		$writer{$table}->received_state eq '' or return 'fails';
	}
	return 'commits';
}

my $rewrite = 'ALTER TABLE child ADD COLUMN g%d int GENERATED ALWAYS AS (gated(n)) STORED';
for my $case (
	[ sprintf($rewrite, 1), 'commits', 'commits', 'waits to commit' ],
	[ 'CREATE OR REPLACE FUNCTION f() RETURNS int RETURN 1; ' . sprintf($rewrite, 2), 'waits to write', 'waits to commit', 'waits to commit' ])
{
	my ($sql, @expected) = @$case;
	my @tables = qw(coded other parent);

	# The DDL would abort any statement of the session that blocks it
	my $blocker = $c->session(2, setup => ['SELECT pg_advisory_lock(1)']);
	$ddl->query("BEGIN; $sql");
	is(join(', ', map { progress($_) } @tables), 'commits, commits, commits', "before the COMMIT of $sql");
	$ddl->send('COMMIT');
	poll_until(sub { $gate->query(q{SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted}) })
		or die 'node 2 does not try the statement';
	my %progress = map { $_ => progress($_) } @tables;
	is("@progress{@tables}", "@expected", '... and during it');
	$blocker->close;
	is($ddl->received_state, '', 'the DDL commits');
	is(join('', map { $writer{$_}->received_state . $writer{$_}->state('COMMIT') } grep { $progress{$_} ne 'commits' } @tables), '',
		'and so do those that have waited');
	$c->sync;
}
$c->everywhere_is('SELECT count(*) FROM (TABLE coded UNION ALL TABLE other UNION ALL TABLE parent) x', $id + 1, 'no row is lost');

# The merge of a child's update checks its parent, which the DDL has locked
$ddl->query('BEGIN; ALTER TABLE parent ADD note text');
$c->query(2, 'UPDATE child SET n = 1');
is($ddl->state('COMMIT'), '', 'DDL does not block the merge that it waits for');
$c->sync;
$c->everywhere_is('SELECT n, note IS NULL FROM child JOIN parent ON parent.id = child.parent', '1|t', 'both have arrived');

# The merge waits for a row lock, its holder for the DDL, and that for the merge
$writer{other}->query('BEGIN; SELECT FROM other WHERE id = 2 FOR UPDATE');
$ddl->query('BEGIN; ALTER TABLE coded ADD note text');
$c->query(1, 'DELETE FROM other WHERE id = 2');
is($writer{other}->state('TABLE coded'), '40001', 'a session that blocks the merge while it waits for DDL is aborted');
is($ddl->state('COMMIT'), '', '... and the DDL commits');
$writer{other}->query('ROLLBACK');

$ddl->query('BEGIN; ALTER TABLE other ADD note text; UPDATE child SET n = n + 1');
$writer{parent}->send('UPDATE child SET n = n * 10');
$c->wait_until_waits($writer{parent}, "wait_event = 'relation'");
is($ddl->state('COMMIT') . $writer{parent}->received_state, '', 'a writer waits for a migration that updates its table');
$c->sync;
$c->everywhere_is('SELECT n FROM child', 20, '... and both updates count');

$gate->query('BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE child');
$ddl->query('TRUNCATE child');
$c->sync;
$c->everywhere_is('SELECT count(*) FROM child', 0, 'a reader does not hold up the merge of a TRUNCATE');
is($gate->query('SELECT count(*) FROM child; COMMIT'), 1, '... and keeps its snapshot');

# Without deadlock detection these would fail after multimaster.ddl_timeout, with 55000
$writer{other}->query('BEGIN; TABLE parent');
$ddl->send('ALTER TABLE parent ADD late int');
poll_until(sub { $gate->query(q{SELECT count(*) FROM pg_locks WHERE relation = 'parent'::regclass AND NOT granted}) }) or die;
is($writer{other}->state('CREATE TABLE second (id int PRIMARY KEY)'), '40P01', 'DDL in a transaction that other DDL waits for');
$writer{other}->query('ROLLBACK');
is($ddl->received_state, '', '... lets that one commit');

$ddl->query('CREATE TABLE staging (id int PRIMARY KEY, n int)');
$ddl->query('BEGIN; TRUNCATE staging');
$c->query(2, 'INSERT INTO staging VALUES (1)');
is($ddl->state('CREATE INDEX ON staging (n)'), '40P01', 'DDL in a transaction that blocks the merge');
$ddl->query('ROLLBACK');
$c->sync;
$c->everywhere_is('SELECT id FROM staging', 1, '... lets the row arrive');

$ddl->query('BEGIN; DROP TABLE other');
$writer{other}->send('INSERT INTO other VALUES (-1)');
$c->wait_until_waits($writer{other}, "wait_event = 'relation'");
$c->kill(1);
is($writer{other}->received_state, '', 'the locks end with the node that has taken them');
$c->start(1);
$c->wait_online or die "node 1 does not come back\n";
$c->sync;

done_testing();
