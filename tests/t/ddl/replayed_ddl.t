# DDL that another node replays has the origin's timestamps, and takes the locks
# that PostgreSQL relies on.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=10s', 'multimaster.max_apply_delay=100ms' ]);

$c->query(1, 'CREATE TABLE t (a int, b int) WITH (autovacuum_enabled = off, fillfactor = 10);
	INSERT INTO t SELECT i, i FROM generate_series(1, 1000) i');
my $now = $c->query(1, q{ALTER TABLE t ADD added timestamptz DEFAULT now(); SELECT now()});
$c->everywhere_is('SELECT DISTINCT added FROM t', $now, 'ADD COLUMN ... DEFAULT now()');

# A VACUUM that saw no index resets relhasindex at its end, and writers then skip the index.
my %session = map { $_ => $c->session($_) } 1, 2;
my $vacuum = $c->session(2, setup => [ 'SET vacuum_cost_delay = 100', 'SET vacuum_cost_limit = 1' ]);
$vacuum->send('VACUUM t');
$c->wait_until_waits($vacuum, "wait_event = 'VacuumDelay'");
$session{1}->send('CREATE INDEX CONCURRENTLY first ON t (a)');
ok($session{1}->is_busy(0.5), 'CREATE INDEX CONCURRENTLY waits for VACUUM on another node');
$c->query(2, "SELECT pg_cancel_backend($vacuum->{backend})");
is($vacuum->received_state . '/' . $session{1}->received_state, '57014/', 'until that ends');
$c->query(1, 'DROP INDEX first');

$vacuum->send('VACUUM t');
$c->wait_until_waits($vacuum, "wait_event = 'VacuumDelay'");
$_->query('SET multimaster.ddl_precedence = on') for values %session;
$session{1}->query('CREATE INDEX CONCURRENTLY first ON t (a)');
is($vacuum->received_state, '40001', 'with precedence, VACUUM is aborted');
$c->everywhere_is(q{SELECT relhasindex FROM pg_class WHERE oid = 't'::regclass}, 't', 'the table is marked as indexed');

# With precedence, each of these sessions holds the lock that its node needs to replay the other's statement.
$c->set_leader(3);
my $leader = $c->worker_pid(3, 'consensus');
for my $round (1 .. 4)
{
	$_->query('RESET multimaster.ddl_precedence') for $round == 3 ? values %session : ();

	# The first time, both wait for the leader before it answers either.
	kill 'STOP', $leader if $round == 1;
	$session{$_}->send("CREATE INDEX CONCURRENTLY i_${round}_$_ ON t (b)") for 1, 2;
	if ($round == 1)
	{
		$c->wait_until_waits($session{$_}, "wait_event_type IN ('Lock', 'Extension')") for 1, 2;
		kill 'CONT', $leader;
	}
	my %state = map { $_ => $session{$_}->received_state } 1, 2;
	like("@state{1, 2}", qr/^(40001|40P01)? (40001|40P01)?$/, "two nodes index one table at once (@state{1, 2})");
	$c->everywhere_is("SELECT indexrelid::regclass FROM pg_index WHERE indisvalid AND indexrelid::regclass::text ~ '^i_$round' ORDER BY indexrelid::regclass::text",
		join("\n", map { "i_${round}_$_" } grep { $state{$_} eq '' } 1, 2), 'exactly the acknowledged indexes are valid');
}
unlike($c->log($_), qr/was waiting for its turn to commit/, "no commit blocked the applier of node $_") for 1, 2;
$c->is_identical('at the end');

done_testing();
