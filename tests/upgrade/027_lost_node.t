# An asynchronous cluster of release 1.5 loses a node in the middle of a DDL statement.  The others are stopped, and
# start with the present build.  The update of the extension needs all members, so that has to remove the node by the
# old rules.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use MtmStopped;
use Test::More;

plan skip_all => why_not('1.5') if why_not('1.5');

my $c = MtmRelease->of('1.5')->cluster(nodes => 3, mode => 'eventual');

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (0)');
$c->sync;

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
$c->stop($_) for 1, 2;
start_upgraded($c, 1, 2);
is(on_survivors("SELECT count(*) FROM mtm.statements WHERE state = 'stored'"), '1 1', 'and the others cannot find it out');

is(($c->try(1, "SELECT mtm.part_node('node3', force => true)"))[1], '', 'the lost node is removed');
$c->sync(1, 2);
is(on_survivors('SELECT array_agg(t) FROM t'), '{(0)} {(0)}', 'the statement has happened on neither');

update_extension($c, 1, 2);
is(($c->try($_, "SET statement_timeout = '$TIMEOUT s'; INSERT INTO t VALUES ($_)"))[1], '',
	"node $_ takes writes again") for 1, 2;
$c->sync(1, 2);
$c->query(2, 'ALTER TABLE t ADD v int DEFAULT 7');
$c->sync(1, 2);
is(on_survivors('SELECT sum(v) FROM t'), '21 21', 'it can be repeated after the update');

done_testing;
