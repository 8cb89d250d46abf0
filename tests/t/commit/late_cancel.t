# A cancel that comes when the log has decided is no error: the client would repeat
# what is committed.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmWire;
use Test::More;

# PostgreSQL looks for a cancel after each line that it logs, so also after that of a slow COMMIT
my $c = MtmCluster->new(override => ['read_consistency=local'], nodes => 3, set => [ 'log_min_duration_statement=0', 'max_prepared_transactions=10',
	'multimaster.max_online_lag=-1', 'multimaster.heartbeat_recv_timeout=10s' ]);
my ($here, $there) = map { $c->session($_) } 1, 2;
$there->query('CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE earlier (a int)');
$c->sync;

my $applier = $c->worker_pid(1, 'applier');
my $WAIT_ALL = q{SET multimaster.commit_wait = 'all'};

# The last statement is cancelled while it waits for its turn; returns its answer
sub cancel_late
{
	my (@statements) = @_;
	my $last = pop @statements;
	my $w = MtmWire->new($c->uri(1));
	$w->query($_) =~ /^[IT]$/ or die "$_ has failed\n" for @statements;
	$c->sync;
	kill 'STOP', $applier;
	$there->query('INSERT INTO earlier VALUES (1)');
	my $before = $there->query('SELECT mtm.last_commit()');
	$w->put('Q', "$last\0");
	my $ordered = poll_until(sub { $here->query("SELECT commit_index > $before FROM mtm.status()") eq 't' });
	$here->query("SELECT pg_cancel_backend($w->{pid})");
	kill 'CONT', $applier;
	$ordered or die "$last does not get into the log\n";
	return $w->answer;
}

is(cancel_late('INSERT INTO t VALUES (1)'), 'I', 'a single statement');
is(cancel_late('BEGIN', 'INSERT INTO t VALUES (2)', 'COMMIT'), 'I', 'COMMIT');
is(cancel_late('BEGIN', 'INSERT INTO t VALUES (3)', "PREPARE TRANSACTION 'p'"), 'I', 'PREPARE TRANSACTION');
is(cancel_late("COMMIT PREPARED 'p'"), 'I', 'COMMIT PREPARED');
is(cancel_late('BEGIN', 'INSERT INTO t VALUES (0)', "PREPARE TRANSACTION 'p'", "ROLLBACK PREPARED 'p'"), 'I', 'ROLLBACK PREPARED');
is(cancel_late($WAIT_ALL, 'INSERT INTO t VALUES (4)'), 'I', 'a commit that waits for all nodes');
is(cancel_late($WAIT_ALL, 'BEGIN', 'INSERT INTO t VALUES (6)', "PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'"), 'I',
	'and such a COMMIT PREPARED');
is(cancel_late('DO $$ BEGIN INSERT INTO t VALUES (5); COMMIT; PERFORM pg_sleep(3600); END $$'), '57014 I',
	'a procedure that goes on after its COMMIT is cancelled');
$c->everywhere_is('SELECT array_agg(id ORDER BY id) FROM t', '{1,2,3,4,5,6}', 'all of them have happened');

# With table locks, a cancel is also too late while the verdict is on its way
$here->query('CREATE TABLE emptied AS SELECT 1 AS n');
my $migration = $c->session(1);
$migration->query('BEGIN; TRUNCATE emptied');
my @workers = map { $c->worker_pid($_, 'consensus') } grep { $_ != 1 } $c->nodes;
kill 'STOP', @workers;
$migration->send('COMMIT');
$c->wait_until_in_commit($migration);
$here->query("SELECT pg_cancel_backend($migration->{backend})");
ok($migration->is_busy(0.2), 'a canceled COMMIT keeps its table locks');
kill 'CONT', @workers;
is($migration->received_state, '', '... and succeeds');
$c->everywhere_is('SELECT count(*) FROM emptied', 0, '... on all nodes');

done_testing();
