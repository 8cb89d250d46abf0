# How many lock requests a follower sends for a table that the leader keeps writing.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, consistency => 'strict', set => ['multimaster.heartbeat_recv_timeout=6s']);
$c->set_leader(1);
my ($rival, $follower) = map { $c->session($_) } 1, 2;

$rival->query(<<'SQL');
CREATE TABLE t (id int PRIMARY KEY, v int DEFAULT 0, a int UNIQUE, b int UNIQUE, c int UNIQUE, d int UNIQUE);
INSERT INTO t SELECT generate_series(0, 200);
CREATE TABLE parted (id int PRIMARY KEY, v int) PARTITION BY LIST (id);
CREATE TABLE part PARTITION OF parted DEFAULT;
INSERT INTO parted VALUES (0), (1);
CREATE TABLE stop ()
SQL

sub requests
{
	my ($sql) = @_;
	$rival->query('BEGIN; DELETE FROM t WHERE id = 0; DELETE FROM parted WHERE id = 0; ROLLBACK');
	$follower->query("BEGIN; SET LOCAL client_min_messages = debug2; $sql\n; ROLLBACK");
	return scalar(() = $follower->{answer} =~ /requesting a lock from the leader/g);
}

# After a stall of the machine, the table no longer counts as busy.  So a count gets several attempts.
sub requests_are
{
	my ($sql, $expected, $name) = @_;
	my $count;
	for (1 .. 5)
	{
		last if ($count = requests($sql)) == $expected;
	}
	return is($count, $expected, "$name: $expected");
}

my $UPDATE = 'UPDATE t SET v = v + 1 WHERE id BETWEEN 1 AND 100';
my $SINGLES = join '', map { "UPDATE t SET v = 1 WHERE id = $_;" } 101 .. 120;

requests_are($UPDATE, 4, 'UPDATE');
requests_are('DELETE FROM t', 4, 'DELETE');
requests_are('SELECT FROM t FOR UPDATE', 4, 'FOR UPDATE');
requests_are('INSERT INTO t SELECT generate_series(301, 400)', 4, 'INSERT');
requests_are(q{COPY t (id) FROM PROGRAM 'seq 301 400'}, 1, 'COPY');
requests_are('INSERT INTO t VALUES (301, 0, 1, 1, 1, 1)', 5, 'one row with five keys');
requests_are("DO \$\$ BEGIN $SINGLES END \$\$", 20, 'single rows in a function');
requests_are($SINGLES =~ s/;/\\;/gr, 20, 'single rows in one message');
requests_are('DECLARE c CURSOR FOR SELECT FROM t FOR UPDATE;' . 'FETCH c;' x 20, 20, 'single rows from a cursor');
requests_are("$UPDATE; $SINGLES", 24, 'the loan ends with its statement');
for my $table ('t', 'parted')
{
	requests_are("INSERT INTO $table VALUES (1) ON CONFLICT (id) DO $_", 1, "$table: DO $_")
		for 'NOTHING', 'UPDATE SET v = 1', 'UPDATE SET id = excluded.id';
}

# The statement ends only after the other node has committed all its updates
$rival->query(q{CREATE FUNCTION goes_on() RETURNS bool LANGUAGE sql AS 'SELECT NOT EXISTS (TABLE stop) FROM pg_sleep(0.002)'});
$rival->query('UPDATE t SET v = 0 WHERE id = 0');
$follower->send('WITH RECURSIVE n (i) AS (SELECT 1000 UNION ALL SELECT i + 1 FROM n WHERE goes_on()) INSERT INTO t TABLE n');
poll_until(sub { $rival->query('UPDATE t SET v = 0 WHERE id = 0; SELECT count(*) > 10 FROM mtm.locks WHERE node = 2') eq 't' })
	or timed_out('the bulk statement does not start');
for my $waits ('always', 'contended')
{
	is($rival->state("SET multimaster.lock_waits = $waits;" . 'UPDATE t SET v = v + 1 WHERE id = 0;' x 10), '',
		"a writer with lock_waits = $waits does not starve");
}
$rival->query('INSERT INTO stop DEFAULT VALUES');
is($follower->received_state, '', 'and the bulk statement commits');

done_testing();
