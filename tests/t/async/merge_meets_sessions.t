# Nodes that write without asking each other: a merge sees what became of the rows while it
# waited, keeps what it replaces, and takes the commits of a busy node together.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');
my %exchange = map { $_ => $c->worker_pid($_, 'applier') } $c->nodes;

$c->query(1, <<'SQL');
CREATE TABLE t (id int PRIMARY KEY);
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE set_null (id int PRIMARY KEY, p int REFERENCES parent ON DELETE SET NULL);
CREATE TABLE set_default (id int PRIMARY KEY, p int DEFAULT 0 REFERENCES parent ON DELETE SET DEFAULT);
CREATE TABLE busy (id int PRIMARY KEY);
INSERT INTO parent VALUES (0), (7);
SQL
$c->sync;

# ---- TRUNCATE waits for a session that inserts ----
my $s = $c->session(2);
$s->query($_) for 'BEGIN', 'INSERT INTO t VALUES (1)';
$c->query(1, 'TRUNCATE t');
ok(poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_locks WHERE relation = 't'::regclass AND NOT granted") eq '1' }),
	'the merge of a TRUNCATE waits for a session');
$s->query('COMMIT');
$c->everywhere_is('TABLE t', '1', 'whose row is the later one, and stays');

# ---- whatever a session does to a key, it is the same whether the merge waits for it or comes after it ----
my @remote = ('INSERT INTO % VALUES (5, 7, 1)', 'UPDATE % SET v = 1 WHERE id = 6', 'UPDATE % SET u = 7 WHERE id = 6', 'DELETE FROM % WHERE id = 6');
my @local = (
	'INSERT INTO % VALUES (5, 7, 2)',
	'INSERT INTO % VALUES (5, 9, 2)',
	'INSERT INTO % VALUES (5, 9, 2); DELETE FROM % WHERE id = 5',
	'INSERT INTO % VALUES (5, 9, 2); UPDATE % SET id = 4 WHERE id = 5',
	'INSERT INTO % VALUES (5, 9, 2), (1, 7, 2)',
	'INSERT INTO % VALUES (5, 9, 2), (9, 7, 2)',
	'INSERT INTO % VALUES (5, 9, 2), (1, 7, 2); DELETE FROM % WHERE id = 5',
	'UPDATE % SET v = 2 WHERE id = 6',
	'UPDATE % SET u = 7, v = 2 WHERE id = 6',
	'UPDATE % SET v = 2 WHERE id = 6; INSERT INTO % VALUES (9, 7, 2)',
	'DELETE FROM % WHERE id = 6; INSERT INTO % VALUES (9, 8, 2)',
	'DELETE FROM % WHERE id = 6; INSERT INTO % VALUES (6, 8, 2)');
my @cases = map { my $remote = $_; map { [ $remote, $_ ] } @local } @remote;
my ($origin, $watcher) = map { $c->session($_) } 1, 2;
$c->query(1, join ';', map { "CREATE TABLE $_ (id int PRIMARY KEY, u int UNIQUE, v int); INSERT INTO $_ VALUES (6, 8, 0)" }
		map { ("after$_", "meets$_") } 0 .. $#cases);
$c->sync;

$c->pause_appliers;
for my $i (0 .. $#cases)
{
	my ($remote, $local) = map { s/%/after$i/gr } @{ $cases[$i] };
	$origin->query($remote);
	$s->query("BEGIN; $local; COMMIT");
}
kill 'CONT', $exchange{2};
for my $i (0 .. $#cases)
{
	my ($remote, $local) = map { s/%/meets$i/gr } @{ $cases[$i] };
	$s->query("BEGIN; $local");
	$origin->query($remote);
	my $merged = sprintf "mtm.wait_for_node(1, %s, '10 ms')", $origin->query('SELECT mtm.journal_position()');
	poll_until(sub { $watcher->query("SELECT $merged OR pg_blocking_pids($exchange{2}) <> '{}'") eq 't' }) or die "$remote does not come";
	$s->query('COMMIT');
	poll_until(sub { $watcher->query("SELECT $merged") eq 't' }) or die "$remote is not merged";
}
kill 'CONT', $exchange{1};
$c->sync;
for my $i (0 .. $#cases)
{
	my ($after, @meets) = map { $_->[0]->query("SELECT array_agg(t ORDER BY id) FROM $_->[1]$i t") }
		[ $origin, 'after' ], [ $origin, 'meets' ], [ $watcher, 'meets' ];
	is("@meets", "$after $after", join(' meets ', @{ $cases[$i] }) =~ s/%/t/gr);
}

# ---- a foreign key replaces a value ----
$c->pause_appliers;
$c->query(1, 'DELETE FROM parent WHERE id = 7');
$c->query(2, "INSERT INTO $_ VALUES (1, 7)") for qw(set_null set_default);
kill 'CONT', values %exchange;
$c->everywhere_is('TABLE set_null UNION ALL TABLE set_default', "1|\n1|0", 'rows no longer refer to a deleted one');
for my $table (qw(set_null set_default))
{
	like(join(' ', map { $c->query($_, "SELECT local_row->>'p' FROM mtm.conflict_history WHERE relname = '$table' AND conflict_type = 'parent_missing'") } $c->nodes),
		qr/7/, "$table: the history has what they referred to");
}

# ---- commits gather ----
$c->query(1, $_) for "ALTER SYSTEM SET multimaster.max_send_delay = '1s'", 'SELECT pg_reload_conf()';
$c->sync;
$c->script(1, <<'SQL');
SET synchronous_commit = off;
DO $$
BEGIN
	FOR i IN 1 .. 4000 LOOP
		INSERT INTO busy VALUES (i);
		COMMIT;
		PERFORM pg_sleep(0.02) WHERE i % 50 = 0;
	END LOOP;
END
$$;
SQL
ok(poll_until(sub { $c->query(2, 'SELECT count(*) FROM busy') eq '4000' }), 'what has gathered is sent, though nobody asks');
cmp_ok($c->query(2, 'SELECT count(DISTINCT xmin::text) FROM busy'), '<', 50, '80 bursts of commits are merged in fewer transactions');

# ---- but a merge holds its rows, and hides them, for no long time ----
$c->query(1, <<'SQL');
CREATE TABLE slow (id int PRIMARY KEY);
CREATE FUNCTION rest() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.02); RETURN NEW; END $$;
CREATE TRIGGER rest BEFORE INSERT ON slow FOR EACH ROW EXECUTE FUNCTION rest();
ALTER TABLE slow ENABLE REPLICA TRIGGER rest;
SQL
$c->sync;
$c->pause_appliers(2);
$c->script(1, 'DO $$ BEGIN FOR i IN 1 .. 60 LOOP INSERT INTO slow VALUES (i); COMMIT; END LOOP; END $$;');
kill 'CONT', $exchange{2};
$c->everywhere_is('SELECT count(*) FROM slow', '60', 'rows that take their time are merged');
cmp_ok($c->query(2, 'SELECT max(n) FROM (SELECT count(*) AS n FROM slow GROUP BY xmin::text) x'), '<=', 13,
	'in transactions of a quarter of a second');

# ---- an idle session blocks the merge, with another one queued behind it ----
sub configure { return $c->script(2, "ALTER SYSTEM SET multimaster.$_[0]; SELECT pg_reload_conf();"); }
sub lag { return $c->query(2, 'SELECT extract(epoch FROM lag_time) FROM mtm.stat_peers WHERE id = 2'); }

$c->query(1, 'CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account VALUES (1, 0)');
$c->sync;
configure("apply_error_timeout = '1s'");
my $idle = $c->session(2, setup => [ 'BEGIN', 'SELECT FROM account FOR UPDATE' ]);
$s->send('SELECT FROM account FOR UPDATE');
$c->wait_until_waits($s, "wait_event_type = 'Lock'");
$c->query(1, 'UPDATE account SET n = 1');
my $blocker = qr/a lock has kept this node from merging .* process $idle->{backend}\./;
ok(poll_until(sub { $c->log(2) =~ $blocker }), 'the log names the session that blocks the merge');
like($c->query(2, 'SELECT status_text FROM mtm.status()'), $blocker, 'so does mtm.status()');
cmp_ok(lag(), '>=', 1, 'the wait counts as lag');
for my $node ($c->nodes)
{
	my ($code, $text);
	poll_until(sub { ($code, $text) = $c->command('status', '-d', $c->uri($node)); $text =~ $blocker });
	like($text, qr/Node 2 cannot merge.*$blocker/s, "mtm status on node $node names it");
	isnt($code, 0, 'and fails');
}
is($idle->state('SELECT 1'), '', 'by default the session is left alone');
configure("max_merge_delay = '1s'");
$c->everywhere_is('SELECT n FROM account', '1', 'max_merge_delay ends a wait that has already begun');
is($idle->state('COMMIT'), '40001', 'by aborting the blocker');
$s->receive;
unlike($c->query(2, 'SELECT status_text FROM mtm.status()'), qr/a lock/, 'the report ends with the wait');
ok(poll_until(sub { lag() == 0 }), 'and so does the lag');

done_testing;
