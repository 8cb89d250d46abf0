# A transaction that outlasts the leader's certification window fails only if it really conflicts.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed', set => [ 'autovacuum=off', 'multimaster.heartbeat_recv_timeout=10s', 'multimaster.certification_memory=1MB' ]);

# Node 3 will not notice by itself that the leader has forgotten anything.
$c->query(3, "ALTER SYSTEM SET multimaster.certification_memory = '64MB'");
$c->stop(3);
$c->start(3);
$c->wait_online;
$c->set_leader(2);
$c->query(1, 'CREATE TABLE job (id int PRIMARY KEY); CREATE TABLE step (job int REFERENCES job); CREATE TABLE idle (n int);
	INSERT INTO job SELECT generate_series(1, 4)');
$c->sync;

my @cases = (
	[ 2, 'DELETE FROM job WHERE id = 1', '' ],
	[ 2, 'DELETE FROM job WHERE id = 2', '40001' ],
	[ 3, 'DELETE FROM job WHERE id = 3', '' ],
	[ 3, 'DELETE FROM job WHERE id = 4', '40001' ],
	[ 3, 'CREATE INDEX built ON idle (n)', '' ]);
my @sessions = map { my $s = $c->session($_->[0]); $s->query("BEGIN; $_->[1]"); $s } @cases;

# Only certification can find this conflict, and the window holds 12,288 keys.
$c->query(1, 'INSERT INTO step VALUES (2), (4)');
$c->query(1, "INSERT INTO job SELECT $_ * 10000 + generate_series(1, 5000)") for 1 .. 4;
$c->set_leader(1);
$c->sync;

for my $i (0 .. $#cases)
{
	my ($node, $sql, $expected) = @{ $cases[$i] };
	is($sessions[$i]->state('COMMIT'), $expected, "node $node: $sql");
	$sessions[$i]->close;
}
$c->everywhere_is("SELECT array_agg(id ORDER BY id), to_regclass('built') FROM job WHERE id < 10", '{2,4}|built', 'the result');

# A short transaction is too old as well if its node has not applied what the leader has forgotten.
my $short = $c->session(2);
my $applier = $c->worker_pid(2, 'applier');
$c->pause_appliers(2);
$c->query(1, "INSERT INTO job SELECT $_ * 10000 + generate_series(1, 5000)") for 5 .. 8;
$short->send('INSERT INTO job VALUES (5)');
ok($short->is_busy(2), 'a commit on a node that lags by more than the window waits');
kill 'CONT', $applier;
is($short->received_state, '', 'and succeeds when the node has caught up');
$short->close;
$c->everywhere_is('SELECT count(*) FROM job WHERE id = 5', 1, 'with its row');
$c->everywhere_is('SELECT aborts_too_old FROM mtm.stat_node', 0, 'none has failed because of its age');

done_testing();
