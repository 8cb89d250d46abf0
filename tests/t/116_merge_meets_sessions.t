# Nodes that write without asking each other: a merge sees what became of the rows while it
# waited, keeps what it replaces, and takes the commits of a busy node together.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;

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
ok(poll_until(60, sub { $c->query(2, "SELECT count(*) FROM pg_locks WHERE relation = 't'::regclass AND NOT granted") eq '1' }),
	'the merge of a TRUNCATE waits for a session');
$s->query('COMMIT');
$c->everywhere_is('TABLE t', '1', 'whose row is the later one, and stays');

# ---- a foreign key replaces a value ----
kill 'STOP', values %exchange;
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
ok(poll_until(60, sub { $c->query(2, 'SELECT count(*) FROM busy') eq '4000' }), 'what has gathered is sent, though nobody asks');
cmp_ok($c->query(2, 'SELECT count(DISTINCT xmin::text) FROM busy'), '<', 50, '80 bursts of commits are merged in fewer transactions');

done_testing;
