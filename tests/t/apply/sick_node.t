# A sick node that the majority does not need fails its health checks, and nobody waits for it.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmBystander;
use MtmCluster;
use MtmHttp qw(http_status);
use Test::More;
use Time::HiRes qw(time);

my ($c, $bystander, $admin, $level);
my $n = 0;

sub limit_lag
{
	my ($node, $value) = @_;
	$c->script($node, join('', map { "ALTER SYSTEM SET multimaster.max_${_}_lag = '$value';" } qw(apply online)) . 'SELECT pg_reload_conf();');
	return;
}

# Until release(), index entries of the table "slow" cannot be computed on that node
sub hold
{
	open my $f, '>', $c->data_directory($_[0]) . '/hold' or die "hold: $!";
	return close $f;
}

sub release { return unlink map { $c->data_directory($_) . '/hold' } @_; }
sub slow_row { return $c->query(1, 'INSERT INTO slow VALUES (' . ++$n . ')'); }
sub health { return join ' ', map { http_status($c->http_port($_[0]), "/$_") } qw(read-write read-only readiness); }
sub departures { return scalar(() = $c->log($_[0]) =~ /stops serving clients/g); }

sub is_left_behind
{
	my ($name) = @_;
	return ok(poll_until(sub { health(3) eq '503 503 503' }), "$level, $name: the health checks fail");
}

sub returns { return ok($c->wait_online && poll_until(sub { health(3) eq '200 200 200' }), "$level, $_[0]: the node returns"); }

# The first statement begins while the node still counts as online
sub nobody_waits
{
	my ($name, $first) = @_;
	$n++;
	is($admin->state($_), '', "$level, $name: $_")
		for $first, "ALTER TABLE t ADD c$n int", "INSERT INTO t VALUES ($n)", "CREATE INDEX CONCURRENTLY ON t (c$n)", 'VACUUM FULL t';
	return $bystander->keeps_committing("$level, $name");
}

sub suspended_applier
{
	$c->set_leader(3);
	$c->pause_appliers(3);
	nobody_waits('suspended applier on the leader', 'ALTER TABLE t ADD first int');
	is_left_behind('suspended applier');
	ok(poll_until(sub { $c->query(1, 'SELECT writer_id IN (1, 2) FROM mtm.status()') eq 't' }), 'another node becomes the writer');
	for my $uri ($c->uri(3), $c->uri(3) . ' user=exporter')
	{
		my $s = MtmSession->new($uri);
		is($s->query('SELECT count(*) > 0 FROM pg_stat_activity, pg_stat_user_tables'), 't', $s->query('SELECT user') . ' can monitor the node');
		like($s->query('SELECT status_text FROM mtm.status()'), qr/left behind/, 'and is told the cause');
		is($s->state('TABLE t'), '57P03', 'but gets no stale rows');
		$s->query('SET multimaster.read_consistency = strong');
		is($s->state($_), '57P03', "nor stale definitions in a strong read: $_")
			for 'SELECT first FROM t', "SELECT count(*) FROM pg_attribute WHERE attname = 'first'";
		is($s->state('SELECT code FROM mtm.problems()'), '', 'which can still list the problems');
	}
	ok(!eval { MtmSession->new($c->uri(3) . ' user=application') }, 'applications are sent elsewhere');
	kill 'CONT', $c->worker_pid(3, 'applier');
	return returns('suspended applier');
}

sub blocked_row
{
	hold(3);
	slow_row();
	nobody_waits('blocked row', 'REINDEX TABLE t');
	is_left_behind('blocked row');

	# It catches up, and at once falls behind again
	my $before = departures(3);
	my $s = $c->session(3);
	my $index = $admin->query('SELECT mtm.applied_index()');
	my $released = time;
	release(3);
	$s->query("SELECT mtm.wait_for($index, '$TIMEOUT s')");
	hold(3);
	slow_row();
	my $may_return = time - $released > 0.5;	# on a busy machine it may have kept up for long enough
	ok(poll_until(sub { $s->query("SELECT apply_lag > '2 s' FROM mtm.flow_control") eq 't' }), 'it lags again');
	ok(departures(3) <= $before || $may_return, 'and was not online in between');
	release(3);
	return returns('blocked row');
}

sub frozen_server
{
	# An old snapshot keeps the build on node 3 from finishing, so the session keeps asking that node
	my $s = $c->session(3, setup => [ 'BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT 1' ]);
	$admin->send('CREATE INDEX CONCURRENTLY ON t (id)');
	poll_until(sub { $c->query(3, "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT mtm.build_state%'") })
		or timed_out('node 3 is not asked about its build');
	$c->kill(3, 'STOP');
	is(($c->try(2, "SET statement_timeout = '$TIMEOUT s'; ALTER TABLE slow ADD frozen int"))[1], '', "$level, frozen server: DDL");
	is($admin->received_state, '', 'a call that was under way ends');
	nobody_waits('frozen server', 'TRUNCATE t');
	$c->kill(3, 'CONT');
	$s->close;
	poll_until(sub { $c->query(1, 'SELECT cardinality(gen_members_online) FROM mtm.status()') == 3 });
	return returns('frozen server');
}

sub no_connections
{
	my @sessions;
	while (my $s = eval { $c->session(3) }) { push @sessions, $s; }
	my $refusals = sub { scalar(() = $c->log(3) =~ /too many clients/g) };
	my $before = $refusals->();
	$admin->send('ALTER TABLE t ADD crowded int');
	if ($level eq 'strict')
	{
		poll_until(sub { $refusals->() > $before || !$admin->is_busy(0.01) });
		is(($c->try(1, "SET lock_timeout = '1s'; TABLE t"))[1], '', 'the table is not locked while DDL waits for a connection');
	}
	$bystander->keeps_committing("$level, no free connection");
	$_->close for @sessions;
	return is($admin->received_state, '', "$level, no free connection: DDL");
}

# Writers do not wait for a rebuild on a drained node, so its applier has to
sub own_maintenance
{
	$c->query(3, "SELECT mtm.set_service('out')");
	hold(3);
	$admin->send('REINDEX TABLE slow');
	poll_until(sub { $c->query(3, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") }) or timed_out('no rebuild');
	slow_row();
	ok(poll_until(sub { $c->status_of(3) eq 'catchup' }), 'a drained node is left behind during maintenance');
	release(3);
	is($admin->received_state, '', 'REINDEX ends');
	is($c->status_of(3), 'online', 'and the node is back in time for the next statement');
	$c->query(3, "SELECT mtm.set_service('active')");
	return returns('maintenance');
}

sub own_table_lock
{
	my $s = $c->session(3, setup => [ 'BEGIN', 'LOCK t', 'INSERT INTO t VALUES (0)' ]);
	limit_lag(3, '10min');
	hold(3);
	slow_row();
	$s->send('COMMIT');
	local $ENV{PGOPTIONS} = '-c multimaster.read_consistency=local';
	poll_until(sub { $c->query(3, "SELECT wait_event_type FROM pg_stat_activity WHERE pid = $s->{backend}") eq 'Extension' })
		or timed_out('COMMIT does not wait');
	limit_lag(3, '1s');
	is($admin->query('SELECT count(*) FROM t WHERE id = 0'), 1, 'a commit on the sick node does not keep its table locked');
	is($s->received_state, '08007', 'its client has to look up the outcome');
	release(3);
	limit_lag(3, -1);
	return returns('with the limit disabled');
}

sub lag_together
{
	limit_lag(2, '1s');
	hold($_) for 2, 3;
	slow_row();
	ok(poll_until(sub { $c->query(2, "SELECT apply_lag > '2.5 s' FROM mtm.flow_control") eq 't' }), 'two nodes lag together');
	is(join(' ', map { $c->status_of($_) } $c->nodes), 'online online online', 'and stay online');
	limit_lag(2, '1min');
	release(2);
	is_left_behind('when the other node has recovered');
	release(3);
	limit_lag(3, -1);
	return returns('with the limit disabled');
}

local $SIG{PIPE} = 'IGNORE';
for (qw(relaxed strict))
{
	$level = $_;
	$c = MtmCluster->new(http => 1, consistency => $level, set => [ 'max_connections=20', 'max_wal_senders=0',
		map { "multimaster.$_" } qw(heartbeat_recv_timeout=3s apply_error_timeout=-1 max_apply_lag=1min trigger_timeout=0) ]);
	$c->query(1, <<'SQL');
CREATE FUNCTION held(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
	$$ BEGIN WHILE (pg_stat_file('hold', true)).size IS NOT NULL LOOP PERFORM pg_sleep(0.05); END LOOP; RETURN n; END $$;
CREATE TABLE slow (id int PRIMARY KEY);
CREATE INDEX ON slow (held(id));
CREATE TABLE t (id int PRIMARY KEY);
CREATE USER exporter IN ROLE pg_monitor;
CREATE USER application;
GRANT SELECT ON t TO PUBLIC;
SQL
	$c->set_leader(1);
	$admin = $c->session(1, setup => [ "SET statement_timeout = '$TIMEOUT s'", "SET multimaster.commit_wait = 'all'" ]);
	$bystander = MtmBystander->new($c, 1, 2);

	no_connections();
	frozen_server();
	$c->sync;
	limit_lag(3, '1s');
	suspended_applier();
	blocked_row();
	$level eq 'strict' ? own_table_lock() : own_maintenance();
	$bystander->finish($level);
	lag_together() if $level eq 'relaxed';
	$admin->close;
	$c->destroy;
}

done_testing;
