# The remedies for nodes that cannot apply a transaction work as "mtm status" prints them, and lose no committed row.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", "$FindBin::Bin/../verify";

use MtmCluster;
use MtmDamage;
use MtmRemedy;
use MtmServer qw(free_ports pg_program run_as_server);
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=5s', 'wal_level=logical' ]);
my $dir = $c->data_directory(2);

sub while_stopped
{
	my ($command) = @_;
	$c->sync;
	$c->stop(2);
	run_as_server('sh', '-ec', "cd $dir; $command");
	$c->start(2);
	$c->wait_online or timed_out('node 2 is not back');
	return;
}

$c->script(1, <<'SQL');
CREATE EXTENSION pg_surgery;
CREATE TABLE ledger (id int PRIMARY KEY, v text) WITH (autovacuum_enabled = off);
INSERT INTO ledger SELECT i, md5(i::text) FROM generate_series(1, 2000) i;
SQL

# A quarantine cannot end without all nodes
$c->end_absence;

# --- a node lacks a row ---

lose_rows($c, 'ledger', 'id = 1', 2);
$c->query(1, "UPDATE ledger SET v = 'paid' WHERE id = 1");
follow_remedy($c, 'apply_stopped', node => 2);
$c->everywhere_is('SELECT v FROM ledger WHERE id = 1', 'paid', 'the update is on all nodes');

# --- it has a row that the others lack ---

lose_rows($c, 'ledger', 'id IN (2, 3)', 1, 3);
$c->query(2, "UPDATE ledger SET v = 'paid' WHERE id = 2");
follow_remedy($c, 'quarantined', node => 2, first => sub { $c->sync(1, 3); $c->query($_, 'SELECT mtm.acknowledge_differences()') for 1, 3 });
$c->everywhere_is('SELECT id, v FROM ledger WHERE id IN (2, 3)', '2|paid', 'the update and the majority have prevailed');

lose_rows($c, 'ledger', 'id = 4', 1, 3);
$c->query(2, "UPDATE ledger SET v = 'paid' WHERE id = 4");
await_problem($c, 'quarantined', node => 2);
$c->sync(1, 3);
$c->stop(3);
ok(poll_until(sub { ($c->command('status', '-d', $c->uri(2)))[1] =~ /First bring back or drop node 3/ }), 'the remedy names a node that is down');
$c->start(3);
$c->wait_online(1, 3) or timed_out('node 3 is not back');
is(($c->command(qw(node resume 2 -d), $c->uri(1)))[0], 8, 'the nodes are equal again, but have overwritten a row');
follow_remedy($c, 'unacknowledged_differences');

# --- it has a damaged page ---

while_stopped(pg_program('pg_checksums') . ' -eN .') if $c->query(2, 'SHOW data_checksums') eq 'off';
my $path = $c->query(2, "SELECT pg_relation_filepath('ledger')");
while_stopped("printf rotten | dd of=$path bs=1 seek=" . (3 * 8192 + 7000) . ' conv=notrunc status=none');
my $id = $c->query(1, "UPDATE ledger SET v = 'paid' WHERE ctid = '(3,1)' RETURNING id");
ok(poll_until(sub { $c->home->query(3, "SELECT remedy FROM mtm.problems() WHERE code = 'apply_stopped'") =~ /node rebuild 2/ }),
	'another node knows the remedy from its heartbeats');
like(anyway($c, 2, 'SELECT status_text FROM mtm.status()'), qr/^(?!.*resume).*node rebuild 2/, 'its own status text agrees');
follow_remedy($c, 'apply_stopped', node => 2);
$c->everywhere_is("SELECT v FROM ledger WHERE id = $id", 'paid', 'the update is on all nodes');

$path = $c->query(2, "SELECT pg_relation_filepath('ledger')");
while_stopped("rm $path");
$c->query(1, "UPDATE ledger SET v = 'lost' WHERE id = 5");
like(follow_remedy($c, 'apply_stopped', node => 2), qr/online again/, 'a node that has lost a file is rebuilt too');

# A page of zeros has no wrong checksum
$c->query(1, 'CREATE INDEX ledger_v ON ledger (v)');
$path = $c->query(2, "SELECT pg_relation_filepath('ledger_v')");
while_stopped("dd if=/dev/zero of=$path bs=8192 seek=1 count=1 conv=notrunc status=none");
$c->query(1, "INSERT INTO ledger VALUES (0, '')");
like(await_problem($c, 'apply_stopped', node => 2)->{remedy}, qr/mtm node rebuild 2/, 'a damaged index does not lead to a quarantine');
follow_remedy($c, 'apply_stopped', node => 2);

# --- slots have lost their WAL ---

sub invalidate
{
	my ($node, $slot) = @_;
	$c->query($node, $_) for 'ALTER SYSTEM SET max_slot_wal_keep_size = 1', 'SELECT pg_reload_conf()';
	poll_until(sub {
		$c->query($node, $_) for "SELECT pg_create_restore_point('filler'), pg_switch_wal()", 'CHECKPOINT';
		return $c->query($node, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = '$slot' AND wal_status <> 'lost'") == 0;
	}) or timed_out("slot $slot is not invalidated");
	$c->query($node, $_) for 'ALTER SYSTEM RESET max_slot_wal_keep_size', 'SELECT pg_reload_conf()';
	return;
}

if ($c->is_standard)
{
	$c->query(1, "SELECT pg_create_logical_replication_slot('consumer', 'pgoutput')");
	$c->query(1, "UPDATE ledger SET v = 'unread' WHERE id = 1");
	$c->sync;
	invalidate($_, 'consumer') for $c->nodes;
	follow_remedy($c, 'slot_unavailable');
}
$c->query(3, "SELECT pg_create_physical_replication_slot('forgotten', true)");
invalidate(3, 'forgotten');
follow_remedy($c, 'slot_lost', node => 3);
$c->destroy;

# --- a relaxed cluster with a referee to add ---

$c = MtmCluster->new(nodes => 2, cluster => 'relaxed', set => ['multimaster.heartbeat_recv_timeout=5s']);
$c->query($_, 'SELECT pg_advisory_xact_lock(1)') for $c->nodes;
follow_remedy($c, 'consistency_too_weak', stays => 1);
is($c->query(2, 'SELECT mtm.consistency()'), 'strict', 'the level has changed');

my $referee = MtmServer->new(port => free_ports(1), conf => ["shared_preload_libraries = 'referee'"]);
$c->query(1, $_) for "ALTER SYSTEM SET multimaster.referee_connstring = '" . $referee->uri . "'", 'SELECT pg_reload_conf()';
follow_remedy($c, 'referee_not_added');
is($c->query(2, "SELECT count(*) FROM mtm.nodes() WHERE kind = 'referee'"), 1, 'it is a member');
$c->destroy;

# --- an asynchronous node cannot merge ---

$c = MtmCluster->new(nodes => 2, mode => 'eventual', set => [ 'multimaster.apply_error_timeout=1', 'multimaster.invalidate_failing_indexes=off' ]);
$c->script(1, <<'SQL');
CREATE TABLE t (id int PRIMARY KEY);
CREATE TABLE divisor (n int);
SELECT mtm.make_table_local('divisor');
CREATE FUNCTION divided(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 / min(n) FROM public.divisor';
CREATE INDEX ON t (divided(id));
SQL
$c->sync;
$c->query(2, 'INSERT INTO divisor VALUES (0)');
$c->query(1, 'INSERT INTO t VALUES (1)');
follow_remedy($c, 'merge_blocked', node => 2, first => sub { $c->query(2, 'DELETE FROM divisor') });
$c->everywhere_is('TABLE t', 1, 'the row is on both nodes');

done_testing();
