# A node whose clock is set back does not wait for the former time to come again, and one
# whose clock is set forward does not take a wait for long.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;
use Test::More;
use Time::HiRes qw(sleep time);

BEGIN
{
	my $why = FaultNet::enter();
	plan skip_all => $why if $why ne '';
}

use FaultCluster;
use MtmCluster;

# ---- asynchronous ----

my $c = FaultCluster->new(nodes => 2, mode => 'eventual');
$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY)');
$c->sync;

$c->kill_server(2);
poll_until(sub { $c->query(1, 'SELECT connected FROM mtm.nodes() WHERE NOT is_self') eq 'f' }) or die 'node 2 is not missed';
$c->clock(1, -3600);
$c->start_server(2);
$c->wait_online or die 'node 2 does not start';
$c->query($_, "INSERT INTO t VALUES ($_)") for $c->nodes;
ok(poll_until(sub { $c->query($_, 'SELECT count(*) FROM t') == 2 }), "node $_ connects, and gets the other's row") for $c->nodes;

my $written = $c->query(1, 'SELECT max(version) FROM mtm.journal1');
ok(poll_until(sub { $c->query(1, "SELECT upto >= $written FROM mtm.progress WHERE node = 0") eq 't' }), 'the horizon moves on');

my $waiter = $c->session(1);
$waiter->send("SELECT mtm.wait_for_node(2, 9223372036854775807, '3s')");
$c->wait_until_waits($waiter, 'wait_event IS NOT NULL');
$c->clock(1, -7200);
is(eval { ($waiter->receive)[0] } // $@, 'f', 'a wait for another node ends at its timeout');

$c->destroy;

# ---- synchronous: the applier takes a table's lock for the builder ----

$c = FaultCluster->new(nodes => 3, set => ['multimaster.max_online_lag=-1']);
$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY)');
my $session = $c->session(1);
$session->query('SET multimaster.ddl_precedence = on');
for my $seconds (0, -3600)
{
	$c->clock($_, $seconds) for $c->nodes;
	is($session->state($_), '', "$_, with the clocks at $seconds s") for 'VACUUM FULL t', 'CREATE INDEX CONCURRENTLY x ON t (i)', 'DROP INDEX CONCURRENTLY x';
}

# ---- the clock of node 2 jumps while its applier is at work ----

my $off = -3600;
sub jump { $off += $_[0]; $c->clock(2, $off); return; }

sub set
{
	my ($name, $value) = @_;
	$c->query(2, "ALTER SYSTEM SET multimaster.$name = '$value'");
	$c->query(2, 'SELECT pg_reload_conf()');
	poll_until(sub { $c->query(2, "SHOW multimaster.$name") eq $value }) or die "$name is not set";
	return;
}

sub applier_waits_for
{
	my ($event) = @_;
	return $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE backend_type LIKE '%applier%' AND wait_event = '$event'") > 0;
}

# Its reader is in the way of the statement that $session is sent
sub block
{
	my ($sql, $meanwhile) = @_;
	$c->sync;
	my $reader = $c->session(2);
	$reader->query('BEGIN; SELECT FROM t');
	$session->send($sql);
	poll_until(sub { $meanwhile->() if $meanwhile; applier_waits_for('relation') }) or die "no applier waits for $sql";
	return $reader;
}

sub gives_way
{
	my ($reader, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $locks = "SELECT count(*) FROM pg_locks WHERE pid = $reader->{backend} AND locktype = 'relation'";
	ok(poll_until(sub { ($c->try_anyway(2, $locks))[0] eq '0' }), $name);
	$reader->close;
	is($session->received_state, '', 'and the statement is carried out');
	return;
}

set(max_apply_delay => '3s');
for my $sql ('TRUNCATE t', 'ALTER TABLE t ADD v int')
{
	my $reader = block($sql);
	jump(-3600);
	gives_way($reader, "set back while $sql waits: a reader gives way in time");
}

# PostgreSQL's timer for the first look runs for a millisecond
my $reader = block('TRUNCATE t', sub { my $until = time + 0.5; jump(-0.01) while time < $until });
gives_way($reader, 'and so it does if the clock is set back as the wait begins');

set(max_apply_delay => '10min');
$reader = block('TRUNCATE t');
jump(3600);
sleep 1;
is($reader->state('COMMIT'), '', 'set forward: the reader keeps its time');
is($session->received_state, '', 'and the statement is carried out');

$c->script(1, <<'SQL');
CREATE FUNCTION dawdle() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(7); RETURN new; END';
CREATE TRIGGER dawdle BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION dawdle();
ALTER TABLE t ENABLE REPLICA TRIGGER dawdle;
SQL
$c->sync;
set(apply_error_timeout => '1s');
jump(-3600);
$c->query(1, 'INSERT INTO t VALUES (1)');
my %states;
ok(poll_until(sub { $states{ $c->status_of(2) } = 1; ($c->try_anyway(2, 'SELECT count(*) FROM t'))[0] eq '1' }), 'a slow applier gets on');
is(join(' ', sort keys %states), 'online', 'and is not taken for one that does not run');

done_testing;
