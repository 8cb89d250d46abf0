# The 64-bit transaction IDs never go back when the writer changes or crashes, and still match xmin.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

# The nodes' counters are billions apart, and node 1's is about to enter another epoch.
$ENV{MTM_TEST_AGED} = 1;
my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=5s']);
$c->set_leader(1);
is($c->session(1)->state('BEGIN; ALTER ROLE CURRENT_USER IN DATABASE ' . $c->home_name . " SET work_mem = '6MB'; SELECT txid_current(); COMMIT"), '',
	'the first ID is asked for after a change of the row that stores the offset');
$c->query(1, 'CREATE TABLE outbox (tx xid8 DEFAULT pg_current_xact_id(), old bigint DEFAULT txid_current(), n int PRIMARY KEY)');

# The consumer's position, what it has received, and what was acknowledged to the producer
my ($position, $sent, @received) = (0, 0);

sub consume
{
	my ($node) = @_;
	for (split /\n/, $c->query($node, "SELECT tx, n FROM outbox WHERE tx > '$position' AND tx < pg_snapshot_xmin(pg_current_snapshot()) ORDER BY tx"))
	{
		($position, my $n) = split /\|/;
		push @received, $n;
	}
	return;
}

sub delivers
{
	my ($node, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$c->query($node, 'INSERT INTO outbox (n) VALUES (' . ++$sent . ')') for 1 .. 3;
	poll_until(sub { consume($node); @received && $received[-1] == $sent });
	is("@received", join(' ', 1 .. $sent), $name);
	is($c->query($node, "SELECT tx::xid = xmin, tx = mtm.xact_id(xmin), tx::text = old::text, pg_xact_status(tx), txid_status(old),
		pg_visible_in_snapshot(tx, pg_current_snapshot()), txid_visible_in_snapshot(old, txid_current_snapshot()) FROM outbox WHERE n = $sent"),
		't|t|t|committed|committed|t|t', "$name: the functions agree with xmin");
	return;
}

delivers(1, 'the first writer');
$c->script(1, "BEGIN; SELECT pg_current_xact_id(); ROLLBACK;\n" x 3000);
delivers(1, 'after it has entered another epoch');
for my $writer (3, 2, 1)
{
	$c->set_leader($writer);
	delivers($writer, "node $writer");
}
is($c->query(1, 'SELECT pg_xact_status(tx) IS NULL FROM outbox WHERE n = ' . ($sent - 3)), 't', "the status of another writer's ID is unknown");
like(($c->try(1, "SELECT txid_status(txid_current() + 10000)"))[1], qr/^22023: .* is in the future/, 'and a later ID is an error');
is($c->home->query(1, "SELECT pg_current_xact_id() > '$position'"), 't', 'all databases have the same IDs');

# The offset is a setting of a role, which an administrator can reset or load from a dump.
my $alter = 'ALTER ROLE CURRENT_USER IN DATABASE ' . $c->home_name;
my $setting = "SELECT substring(s FROM '=(.*)') FROM pg_db_role_setting, unnest(setconfig) s WHERE s LIKE 'mtm.xid_epochs=%'";
my $dumped = $c->query(1, $setting);
$c->set_leader($_) for 2, 1;
delivers(1, 'after a dump');
my $open = $c->session(1);
for my $change ('RESET ALL', 'RESET mtm.xid_epochs', "SET mtm.xid_epochs = '$dumped'", "SET work_mem = '5MB'")
{
	$open->query('BEGIN; INSERT INTO outbox (n) VALUES (' . ++$sent . ')');
	$c->query(2, "$alter $change");
	$c->sync;
	is($open->state('COMMIT'), '', "$change lets an open transaction commit");
	delivers(1, $change);
}
like(($c->try(1, "$alter SET mtm.xid_epochs = 'on'"))[1], qr/^22023: invalid setting/, 'an invalid value is refused');
$c->query(1, "$alter SET mtm.xid_epochs = '1 7 500 499 498'");
is($c->query(1, 'SELECT txid_current() >> 32'), 501, 'the IDs continue above those of the cluster that a dump comes from');
delivers(1, 'after its restore');
$c->everywhere_is($setting, $c->query(1, $setting), 'all nodes have the same setting');

# These transactions are open while the writer changes from node 1 to node 2.
my ($old, $plain, $bystander) = map { $c->session($_) } 1, 1, 3;
$c->query(1, 'CREATE TABLE other (n int)');
$old->query('BEGIN; INSERT INTO outbox (n) VALUES (-1)');
$plain->query('BEGIN; INSERT INTO other VALUES (1)');
my $id = $bystander->query('BEGIN; INSERT INTO other VALUES (3); SELECT pg_current_xact_id()');
my $snapshot = $c->query(3, 'SELECT pg_current_snapshot()');
$c->set_leader(2);
delivers(2, 'beside open transactions');
is($old->state('COMMIT'), '40001', 'a row with an ID of the old writer cannot appear behind the consumer');
is($plain->state('COMMIT'), '', 'a transaction that has not asked for its ID commits');
$c->sync;
is($c->query(3, "SELECT pg_snapshot_xmin(pg_current_snapshot()) <= '$id'"), 't', 'one on a third node still holds back its snapshots');
is($bystander->query('SELECT pg_current_xact_id_if_assigned(); COMMIT'), $id, 'keeps its ID, and commits');
is($c->query(3, "SELECT count(*) FROM outbox WHERE NOT pg_visible_in_snapshot(mtm.xact_id(xmin), '$snapshot')"), 3,
	'a consumer that stays on that node finds only the new rows by xmin');

# All nodes fail at once, so that the same one can be the next writer, with a counter that has lost its latest values.
$c->script(2, "BEGIN; SELECT pg_current_xact_id(); ROLLBACK;\n" x 500);
my $highest = $c->query(2, 'BEGIN; SELECT pg_current_xact_id(); ROLLBACK');
$c->kill($_) for $c->nodes;
$c->start($_) for $c->nodes;
$c->wait_online;
$c->set_leader(2);
is($c->query(2, "SELECT pg_current_xact_id() > '$highest'"), 't', 'after a crash, not even the ID of a rollback is used again');
delivers(2, 'after the crash');

$c->kill(2);
my $writer;
poll_until(sub { ($writer) = grep { ($c->try($_, 'SELECT mtm.is_writer()'))[0] eq 't' } 1, 3 }) or timed_out('no writer');
delivers($writer, 'after a failover');
$c->start(2);
$c->wait_online;

done_testing();
