# Group commit: where many sessions queue for a processor their commits share flushes of the
# log; few on one node never wait; and no commit is lost or left waiting whatever happens to its group.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(all max sum0);
use MtmCluster;
use MtmHttp;
use MtmServer qw(pg_program);
use MtmSession;
use Test::More;
use Time::HiRes qw(sleep);

# Servers and clients share one processor, however many there are
my ($processor) = qx(taskset -cp $$) =~ /(\d+)$/;
qx(taskset -cp $processor $$);
die "taskset failed\n" if $? != 0;

# So long that a slow machine has groups, too
my $c = MtmCluster->new(http => 1, set => [ 'log_min_messages=debug1', 'multimaster.max_commit_delay=50ms' ]);
$c->set_leader(1);
$c->query(1, 'CREATE TABLE t (v bigint)');
$c->sync;
my $script = $c->data_directory(1) . '/../insert.sql';
open my $f, '>', $script or die "$script: $!";
print $f "INSERT INTO t SELECT count(*) FROM generate_series(1, 3000);\n";
close $f;

my $inserted = 0;

# Returns what ends the clients
sub start_clients
{
	my ($node, $clients) = @_;
	my $pid = open my $out, '-|', pg_program('pgbench'), '-n', '-c', $clients, '-T', 600, '-f', $script, $c->uri($node)
		or die "pgbench: $!";
	return sub {
		kill 'ALRM', $pid;	# as when its time is over
		my $text = do { local $/; <$out> };
		close $out or die "pgbench ended with status $?: $text";
		$inserted += ($text =~ /actually processed: (\d+)/)[0];
	};
}

# A new session would take long on that processor
my %session = map { $_ => MtmSession->new($c->uri($_) . " options='-c multimaster.allow_stale_reads=on'") } $c->nodes;

sub commits { my ($node) = @_; return $session{$node}->query('SELECT commits FROM mtm.stat_node'); }
sub leader { return $session{1}->query('SELECT leader_id FROM mtm.status()'); }

sub flushes
{
	my ($count) = http_get($c->http_port(1), '/metrics')->{body} =~ /^mtm_log_syncs_total\S* (\d+)/m or die "no metrics\n";
	return $count;
}

sub wait_for_commits
{
	my ($node, $more) = @_;
	my $before = commits($node);
	return poll_until(sub { sleep 0.2; commits($node) > $before + $more });
}

# As last planned by the worker that runs now
sub group_size
{
	my ($node) = @_;
	my $pid = $c->worker_pid($node, 'consensus') // return 1;
	return ($c->log($node) =~ /\[$pid\].*commits go in groups of (\d+)/g)[-1] // 1;
}

sub has_groups { my ($node) = @_; return poll_until(sub { group_size($node) > 1 }); }

# Do so many commits of these nodes go into one flush of the leader's log?
sub shares_flushes
{
	my ($at_least, @nodes) = @_;
	return poll_until(sub {
		my ($commits, $flushes) = (sum0(map { commits($_) } @nodes), flushes());
		wait_for_commits($nodes[0], 300);
		($commits, $flushes) = (sum0(map { commits($_) } @nodes) - $commits, flushes() - $flushes);
		note("$commits commits, $flushes flushes");
		return $flushes > 0 && $commits > $at_least * $flushes;
	});
}

sub set_delay
{
	my ($node, $delay) = @_;
	$session{$node}->query("ALTER SYSTEM SET multimaster.max_commit_delay = '$delay'");
	$session{$node}->query('SELECT pg_reload_conf()');
	return;
}

my $end = start_clients(1, 3);
wait_for_commits(1, 1000);
$end->();
unlike($c->log(1), qr/commits go in groups/, 'three sessions do not wait for each other');

$end = start_clients(1, 24);
ok(has_groups(1), 'many do');
ok(shares_flushes(3, 1), 'and share the flushes');
is($session{1}->state('CREATE TABLE u AS SELECT generate_series(1, 20000) AS v'), '', 'DDL and fragments pass between groups');
set_delay(1, 0);
ok(poll_until(sub { group_size(1) == 1 }), 'not where that is turned off');
set_delay(1, '50ms');
ok(has_groups(1), 'turned on again');
# the last ones find no group that gets full
$end->();

$end = start_clients(2, 24);
ok(has_groups(2), 'sessions of a follower wait for each other');
ok(shares_flushes(3, 2), 'and share the flushes');
$end->();

# None has groups of its own
set_delay($_, 0) for 2, 3;
my @ends = map { start_clients($_, $_ == 1 ? 1 : 5) } $c->nodes;
wait_for_commits($_, 50) for $c->nodes;
ok(shares_flushes(2, reverse $c->nodes), 'sessions of all nodes wait for each other at the leader');
$_->() for @ends;
set_delay($_, '50ms') for 2, 3;

my $last = max(map { $session{$_}->query('SELECT mtm.applied_index()') } $c->nodes);
ok(poll_until(sub { $session{1}->query("SELECT bool_and(applied_index >= $last) FROM mtm.stat_peers") eq 't' }),
	'all is applied although no further commit comes');
$c->sync;
$c->everywhere_is('SELECT count(*) FROM t', $inserted, 'every commit is there, once');

# Proposals wait in the queues of all nodes, and at the leader
my $load = $c->start_load('set', clients_per_node => 12, seconds => 300, reconnect => undef, isolation => 'rc');
for my $case (
	[ 'the leader hands over', sub { $session{ leader() }->query('SELECT mtm.set_leader(' . (leader() % 3 + 1) . ')') } ],
	[ "a follower's worker ends", sub { kill 'TERM', $c->worker_pid(leader() % 3 + 1, 'consensus') } ],
	[ "the leader's worker ends", sub { kill 'TERM', $c->worker_pid(leader(), 'consensus') } ])
{
	my ($what, $harm) = @$case;
	ok(has_groups(leader()), "$what: there are groups");
	$harm->();
	sleep 0.5;
	ok((all { wait_for_commits($_, 50) } $c->nodes), "$what: all nodes go on");
}
$load->('end');
MtmCluster::load_is_fine($load->(), 'nothing is lost');
$c->is_identical('after that');

done_testing();
