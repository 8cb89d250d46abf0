# SERIALIZABLE across nodes under load: abort rates, phantoms, starvation and DDL.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmLocks;
use Test::More;

my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=20s']);
my $BEGIN = 'BEGIN ISOLATION LEVEL SERIALIZABLE';
$c->query(1, <<'SQL');
CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT generate_series(0, 11999), 0; ANALYZE t;
CREATE TABLE booking (at int); CREATE INDEX ON booking (at);
CREATE TABLE report (total bigint)
SQL
$c->query(1, "SELECT mtm.set_consistency('strict')") if !$c->is_standard;
$c->sync;

sub start { my ($script, @options) = @_; return start_pgbench($c, $script, '-c', 2, '-M', 'prepared', @options); }

# Returns the numbers of commits and of serialization failures
sub finish
{
	my ($commits, $output) = finish_pgbench(@_);
	my $failed = 0;
	die $output if $output =~ /aborted|error/;
	$failed += $_ for $output =~ /failed transactions: (\d+)/g;
	note("$commits commits, $failed failures");
	return ($commits, $failed);
}

# Each of the six clients has a range of its own, and uses ten rows of it at a time
my $disjoint = <<"SQL";
SELECT my_node_id AS node FROM mtm.status() \\gset
\\set low ((:node - 1) * 2 + :client_id) * 2000 + random(0, 1990)
$BEGIN;
SELECT sum(v) FROM t WHERE id >= :low AND id < :low + 10;
UPDATE t SET v = v + 1 WHERE id = :low;
COMMIT;
SQL
my ($commits, $failed) = finish(start($disjoint, '-t', 500));
cmp_ok($failed, '<', $commits / 100, 'under 1 % of the transactions on disjoint ranges fail');
$c->everywhere_is('SELECT sum(v) FROM t', $commits, 'and the others are committed');

(undef, $failed) = finish(start(<<"SQL", '-t', 200));
SET enable_seqscan = off;
SELECT coalesce(max(at), 0) AS last FROM booking \\gset
\\set at :last + random(5, 30)
$BEGIN;
INSERT INTO booking SELECT :at::int WHERE NOT EXISTS (SELECT FROM booking WHERE at > :at - 10 AND at < :at + 10);
COMMIT;
SQL
cmp_ok($failed, '>', 0, 'bookings compete');
$c->everywhere_is('SELECT min(gap) >= 10 FROM (SELECT at - lag(at) OVER (ORDER BY at) AS gap FROM booking) g', 't', 'but never overlap');

my @runs = start($disjoint, '-R', 30, '-T', 15);
my $session = $c->session(2, setup => ['SET default_transaction_isolation = serializable']);
poll_until(sub { $session->query('SELECT sum(v) FROM t') > $commits }) or timed_out('the load does not start');
my $attempts = 1;
$attempts++ while $session->state('INSERT INTO report SELECT sum(v) FROM t, pg_sleep(0.3)') eq '40001';
cmp_ok($attempts, '<', 8, "a slow reader of the whole table commits at attempt $attempts");
is($session->state($_), '', $_) for 'CREATE INDEX CONCURRENTLY ON t (v)', 'ALTER TABLE t ADD CHECK (v >= 0)', 'VACUUM ANALYZE t';
finish(@runs);

my $asynchronous = MtmCluster->new(nodes => 2, mode => 'eventual', set => ['multimaster.serializable=cluster']);
$asynchronous->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
is($asynchronous->session(1)->state("$BEGIN; $_"), '0A000', "an asynchronous cluster refuses $_") for 'TABLE t', 'INSERT INTO t VALUES (1)';

done_testing();
