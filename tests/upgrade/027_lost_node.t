# An asynchronous cluster of release 1.5 loses a node in the middle of a DDL statement, before the extension is
# updated.  The update needs all members, so the new release has to remove that node by the old rules.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $new = MtmRelease->present;
my $c = MtmRelease->of('1.5')->cluster(nodes => 3, mode => 'eventual');

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
$c->sync;
for my $node (1, 2)
{
	$c->stop($node);
	$new->start($c, $node);
}
$c->wait_online or timed_out('the nodes did not come back');

sub on_survivors { my ($sql) = @_; return join ' ', map { $c->query($_, $sql) } 1, 2; }

# Node 3 stores the statement last.  Its commit waits for a standby that is not there, so it never answers.
# The checkpointer is the process that makes the setting effective.
my $lost = $c->session(3);
$lost->query($_) for "ALTER SYSTEM SET synchronous_standby_names = 'absent'", 'SELECT pg_reload_conf()', 'CHECKPOINT';
poll_until(sub { $lost->query('SHOW synchronous_standby_names') eq 'absent' }) or timed_out('node 3 did not reload');
$lost->query('CHECKPOINT');

my $migration = $c->session(1);
$migration->send('ALTER TABLE t ADD v int');
poll_until(sub { $lost->query("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query = 'COMMIT'") })
	or timed_out('node 3 did not get the statement');
$c->kill(3);
is($migration->received_state, '08007', 'the outcome of the statement is unknown');
is(on_survivors("SELECT count(*) FROM mtm.statements WHERE state = 'stored'"), '1 1', 'and the others cannot find it out');

is(($c->try(1, "SELECT mtm.part_node('node3', force => true)"))[1], '', 'the lost node is removed');
is(($c->try($_, "SET statement_timeout = '$TIMEOUT s'; INSERT INTO t VALUES ($_)"))[1], '', "node $_ takes writes again") for 1, 2;
$c->sync(1, 2);
is(on_survivors('SELECT array_agg(t ORDER BY id) FROM t'), '{(1),(2)} {(1),(2)}', 'the statement has happened on neither');

$c->query(2, 'ALTER EXTENSION multimaster UPDATE');
$c->sync(1, 2);
$c->query(2, 'ALTER TABLE t ADD v int DEFAULT 7');
$c->sync(1, 2);
is(on_survivors('SELECT sum(v) FROM t'), '14 14', 'it can be repeated after the update');

done_testing;
