# At every injection point of the source, a process is held, raises an error, is terminated, and is killed.
# While it is held, the cluster must go on or say what it waits for.  Afterwards every node must have exactly
# what the client was told.
#
# MTM_TEST_POINTS is a pattern for the points, and MTM_TEST_ACTIONS a list of actions.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(all uniq);
use MtmCluster;
use MtmInjection;
use MtmLogs qw(expect_kills);
use Test::More;

my ($ORIGIN, $OTHER) = (1, 3);

# A statement, a query for its effect, and the result of that.  # stands for a number that is used once.
my %workloads = (
	row => [ 'INSERT INTO t VALUES (#)', 'SELECT count(*) FROM t WHERE n = #', 1 ],
	large => [ 'INSERT INTO t SELECT #, sha512(int4send(i)) FROM generate_series(1, 25000) i', 'SELECT count(*) FROM t WHERE n = #', 25000 ],
	ddl => [ 'ALTER TABLE small ADD c# int', "SELECT count(*) FROM pg_attribute WHERE attname = 'c#'", 1 ],
	prepare => [ "BEGIN; INSERT INTO t VALUES (#); PREPARE TRANSACTION 'p#'", "SELECT count(*) FROM pg_prepared_xacts WHERE gid = 'p#'", 1 ],
	nextval => [ "CREATE SEQUENCE s#; INSERT INTO t VALUES (# * nextval('s#') / currval('s#'))", 'SELECT count(*) FROM t WHERE n = #', 1 ],
	build => [ 'CREATE INDEX CONCURRENTLY i# ON small (n)', "SELECT count(*) FROM pg_index WHERE indexrelid = to_regclass('i#') AND indisvalid", 1 ],
	slot => [ "SELECT FROM pg_create_logical_replication_slot('s#', 'pgoutput')", "SELECT count(*) FROM mtm.slots WHERE slot_name = 's#'", 1 ],
	dropdb => [ 'CREATE DATABASE d#; DROP DATABASE d#', "SELECT (count(*) = 3 + (SELECT count(*) FROM pg_database WHERE datname IN ('home', 'mydb')))::int FROM pg_ls_dir('base') d WHERE d ~ '^[0-9]'", 1 ],
);

# By the name of a point or its first word: the node on which it is armed, and the workloads that reach it
my %plans = (
	commit => [ $ORIGIN, qw(row ddl prepare) ],
	'commit-fragment-sent' => [ $ORIGIN, qw(ddl) ],
	apply => [ $OTHER, qw(row prepare) ],
	delegate => [ $OTHER, qw(row) ],
	run => [ $OTHER, qw(row) ],
	early => [ $OTHER, qw(large ddl) ],
	proxy => [ $OTHER, qw(ddl) ],
	sequence => [ $ORIGIN, qw(nextval) ],
	build => [ $OTHER, qw(build) ],
	slot => [ $ORIGIN, qw(slot) ],
	cleaner => [ $OTHER, qw(dropdb) ],
);

my @points = uniq sort map { local (@ARGV, $/) = $_; <> =~ /MTM_POINT\("([^"]+)"\)/g } glob "$FindBin::Bin/../../../ext/multimaster/src/*/*/*.c";
my @actions = split ' ', $ENV{MTM_TEST_ACTIONS} // 'wait error fatal kill';
cmp_ok(scalar @points, '>=', scalar keys %plans, 'the source has injection points');

my $c = MtmCluster->new(cluster => 'standard', set => [ qw(max_prepared_transactions=10 wal_level=logical max_replication_slots=20 fsync=off),
	map { "multimaster.$_" } qw(apply_error_timeout=1 heartbeat_recv_timeout=3s large_transaction_wait=2s max_online_lag=-1) ]);
expect_kills();
$c->query(1, 'CREATE TABLE t (n int, v bytea); CREATE TABLE small AS SELECT 1 AS n');
create_inject($c);
my $number = 0;

sub ask { return ($c->try_anyway(@_))[0]; }

sub effects
{
	my ($query) = @_;
	return join ' ', map { ask($_, $query) } $c->nodes;
}

# Starts the workload, again and again if need be, until a process reaches the point
sub reach
{
	my ($node, $session, $workload) = @_;
	my ($pid, $statement, $query);
	poll_until(sub {
		return 1 if $query && ($pid = inject($c, $node, '', 'show'));
		return 0 if $query && ($session->is_busy || ask($node, $query) ne $workload->[2]);
		return 1 if $query && ($pid = inject($c, $node, '', 'show'));
		$session->receive if $query;
		$number++;
		($statement, $query) = map { s/#/$number/gr } @$workload[ 0, 1 ];
		$session->send($statement);
		return 0;
	}) or timed_out("the point is not reached by: $statement");
	return ($pid, $query);
}

# A process that holds up the commit order must be in the status.  One that holds up only the client must be in mtm.waits, with that client.
sub is_explained
{
	my ($node, $pid, $session) = @_;
	return ask($node, 'SELECT text FROM mtm.problems()') =~ /process $pid\b/
	  if ask($node, 'SELECT applied_index < commit_index FROM mtm.status()') ne 'f';
	return ask($node, "SELECT wait_event FROM mtm.waits WHERE pid = $pid") eq 'MultimasterInjectionPoint'
	  && (!$session->is_busy || ask($ORIGIN, "SELECT 1 FROM mtm.waits WHERE pid = $session->{backend} AND wait_start < now() - interval '0.3 s'"));
}

sub visit
{
	my ($point, $action, $node, $kind) = @_;
	my $name = "$point, $action, $kind";
	my $whole = join ' ', ($workloads{$kind}[2]) x 3;
	my $session = $c->session($ORIGIN);

	inject($c, $node, $point, $action eq 'kill' ? 'wait' : $action);
	my ($pid, $query) = reach($node, $session, $workloads{$kind});
	if ($action eq 'wait')
	{
		ok(poll_until(sub { is_explained($node, $pid, $session) }), "$name: the wait is explained")
		  or diag(map { ask($_, 'SELECT text FROM mtm.problems(); TABLE mtm.waits') . "\n" } $c->nodes);
		inject($c, $node, '', 'off');
	}
	elsif ($action eq 'kill')
	{
		kill 'KILL', $pid;
		poll_until(sub { ask($node, "SELECT inject('', 'show')") eq '0' }) or timed_out("$name: the server does not restart");
	}

	my (undef, $error) = $session->receive;
	# Only a statement that needs the failed process may fail with it.
	is($error, '', "$name: the client succeeds") if $action eq 'wait' || ($node != $ORIGIN && $point !~ /^(proxy|build)/);
	ok($c->wait_online, "$name: all nodes are online") or die ask($node, 'SELECT status_text FROM mtm.status()');
	poll_until(sub { all { ($c->try($_, 'INSERT INTO small VALUES (1)'))[1] eq '' } $c->nodes }) or die "$name: a node cannot commit";
	$c->sync;

	my $allowed = $error eq '' ? qr/^$whole$/ : $error =~ /^(08007|lost)/ ? qr/^($whole|0 0 0)$/ : qr/^0 0 0$/;
	# slots and the files of databases follow the log with a delay
	poll_until(sub { effects($query) =~ $allowed }) if $kind eq 'slot' || $kind eq 'dropdb';
	like(effects($query), $allowed, "$name: the nodes have what the client was told") or diag($error);

	$c->query(2, "COMMIT PREPARED '$_'") for split /\n/, $c->query(2, 'SELECT gid FROM pg_prepared_xacts');
	$c->query(2, 'SELECT pg_drop_replication_slot(slot_name) FROM mtm.slots') if $kind eq 'slot';
	$c->query(2, "SET lock_timeout = '$TIMEOUT s'; TRUNCATE t, small") if $kind ne 'row';
	$c->sync;
	return;
}

my $wanted = $ENV{MTM_TEST_POINTS} // '.';
for my $point (grep { /$wanted/ } @points)
{
	my ($node, @kinds) = @{ $plans{$point} // $plans{ $point =~ s/-.*//r } // die "no workload reaches the point $point" };
	$c->query($OTHER, 'ALTER SYSTEM SET multimaster.debug_parallel_apply = ' . ($point =~ /^run-/ ? 'single' : 'off'));
	$c->query($OTHER, 'SELECT pg_reload_conf()');
	for my $action (@actions)
	{
		visit($point, $action, $node, $_) for @kinds;
	}
}

done_testing();
