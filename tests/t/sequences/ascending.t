# Values of a sequence ascend in real time across nodes, with the numbers of a stock server.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use List::Util qw(max);
use MtmCluster;
use MtmServer;
use SequenceWorker;
use Test::More;

# Only the sessions in %s have the setting
my $c = MtmCluster->new(override => ['monotonic_sequences=off'], nodes => 3, set => ['multimaster.heartbeat_recv_timeout=10s']);
my $stock = MtmServer->new;
my @setup = (setup => [ 'SET multimaster.monotonic_sequences = on', 'SET multimaster.read_consistency = strong', 'SET client_min_messages = error' ]);
my %s = map { $_ => $c->session($_, @setup) } $c->nodes;

sub on { my ($node, $sql) = @_; return $s{$node}->query($sql); }
sub draw { my (@nodes) = @_; return map { on($_, "SELECT nextval('s')") } @nodes; }
sub fresh { my ($options) = @_; return on(1, 'DROP SEQUENCE IF EXISTS s; CREATE SEQUENCE s ' . ($options // '')); }
sub grants { return on(1, "SELECT version FROM mtm.sequence_positions WHERE seq_name = 's'"); }
sub ascend { my ($what, @v) = @_; return ok(!grep({ $v[ $_ - 1 ] >= $v[$_] } 1 .. $#v), $what) || diag("@v"); }

# Blocks that must survive a pause; see the end
$c->query(1, 'CREATE SEQUENCE moved; CREATE SEQUENCE stayed');
$c->sync;
my @before_pause = map { $c->query($_, "SELECT nextval('moved')") } 1, 2;
$c->query(1, "SELECT nextval('stayed')");
my $paused = time;

# --- one client that changes nodes ---

for my $options ('', 'INCREMENT -3', 'MAXVALUE 130 CYCLE')
{
	my @steps = map { "SELECT sum(nextval('s')), currval('s'), lastval() FROM generate_series(1, $_)" } (1, 1, 2, 1, 9, 1, 1) x ($options =~ /CYCLE/ ? 2 : 6);
	my $create = $options =~ s/CYCLE/CYCLE START 115/r;
	my (undef, $expected) = MtmCluster::run_program('psql', '-XAtq', '-d', $stock->uri, map { ('-c', $_) } "CREATE SEQUENCE s $create", @steps, 'DROP SEQUENCE s');

	fresh($create);
	is(join('', map { on($_ % 3 + 1, $steps[$_]) . "\n" } 0 .. $#steps), $expected, "the values of a stock server: $options");
}

fresh('CACHE 5');
is(join(' ', draw(1, 2, 3, 1, 2, 3)), '1 6 11 2 7 12', 'each session has its CACHE');

fresh();
draw(1);
my $grants = grants();
is(join(' ', draw(2, 3, 1, 3, 2)), '2 3 4 5 6', 'alternating nodes');
cmp_ok(on($_, 'SELECT last_value FROM s'), '>=', 6, "last_value on node $_") for $c->nodes;
draw((2) x 5);
my @lenders = map { sequence_worker($c, $_) } 1, 3;
kill 'STOP', @lenders;
is(join(' ', draw(2, 2)), '12 13', 'a node that draws alone no longer needs the others');
kill 'CONT', @lenders;
is(grants(), $grants, 'none of this needed a commit');

on(3, "SELECT setval('s', 20)");
is(join(' ', draw(1, 3, 2)), '21 22 23', 'setval() within the block of another node');
on(3, "SELECT setval('s', 22)");
is(join(' ', draw(2)), '23', 'setval() back to the last value of its own node');
on(3, 'ALTER SEQUENCE s INCREMENT 2');
ascend('ALTER SEQUENCE on a node that has only borrowed', 23, draw(3, 1, 2));

# --- a request that another node has answered is still queued when the block arrives ---

my $slow;
poll_until(sub {
	kill 'CONT', $slow if $slow;
	fresh();
	draw(2);
	$slow = sequence_worker($c, 2);
	fresh();
	draw(1);
	$c->sync;
	kill 'STOP', $slow;
	# If node 1 happens to lag, node 3 waits for node 2 as well, and then takes a new block
	return (draw(3))[0] == 2;
}) or timed_out('node 3 does not borrow');
my @drawn = draw((2) x 5);
kill 'CONT', $slow;
is(join(' ', @drawn, draw(3, 2)), join(' ', 3 .. 9), 'no value is lent for it');

# --- the holder has not applied a setval() yet ---

fresh();
draw(3);
$c->sync;
my $applier = $c->worker_pid(3, 'applier');
$c->pause_appliers(3);
my $row = "SELECT xmin FROM mtm.sequence_positions WHERE seq_name = 's'";
my $old_row = on(2, $row);
$s{1}->send("SELECT setval('s', 20)");
poll_until(sub { on(2, $row) ne $old_row }) or timed_out('setval() does not commit');
ascend('it lends none of the skipped values', 20, draw(2));
kill 'CONT', $applier;
$s{1}->receive;

# --- concurrent sessions; all servers have the same clock ---

fresh();
on(1, q{CREATE TABLE calls (began timestamptz, v bigint, ended timestamptz);
	CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY, n int)});
my @clients = map { $c->session($_, @setup) } ($c->nodes) x 3;
$_->send("INSERT INTO calls SELECT clock_timestamp(), nextval('s'), clock_timestamp() FROM generate_series(1, 300) g WHERE pg_sleep(g % 2 * 0.001) IS NOT NULL") for @clients;
is(join('', map { $_->received_state } @clients), '', 'nine sessions draw at once');
is(on(1, 'SELECT count(DISTINCT v) FROM calls'), 2700, 'no value is repeated');
is(on(1, 'SELECT count(*) FROM (SELECT began > min(ended) OVER (ORDER BY v DESC) AS late FROM calls) c WHERE late'), 0,
	'no call returns less than one that had ended before');
my $top = on(1, 'SELECT max(v) FROM calls');
cmp_ok($top, '<', 2 * 2700, "few values are skipped: the last is $top");

$clients[$_]->send($_ < 2 ? "COPY t (n) FROM PROGRAM 'seq 3000'" : 'INSERT INTO t (n) SELECT generate_series(1, 500)') for 0 .. 5;
is(join('', map { $_->received_state } @clients[ 0 .. 5 ]), '', 'COPY and INSERT fill an identity column');
is(on(1, 'SELECT count(DISTINCT id) FROM t'), 8000, 'without repeating a value');

# --- without the setting, the only writer moves ---

sleep max(0, $paused + 12 - time);
ascend('it returns after a pause', @before_pause, $c->query(1, "SELECT nextval('moved')"));
is($c->query(1, "SELECT nextval('stayed')"), 2, 'a pause alone skips nothing');
fresh();
ascend('it follows the leader', map { $c->set_leader($_); $c->sync; $c->query($_, "SELECT nextval('s')") } 1, 2, 1);

# --- the holder of the last block fails ---

fresh();
my @values = draw(3, 2);
my $holder = sequence_worker($c, 3);
kill 'STOP', $holder;
push @values, draw(2, 1);
kill 'CONT', $holder;
ascend('it does not answer', @values, draw(3, 1, 2));

fresh();
@values = draw(3, 2, 1);
$c->kill(3);
push @values, draw(1, 2, 1);
$c->start(3);
$c->wait_online;
$s{3} = $c->session(3, @setup);
ascend('it crashes', @values, draw(3, 2, 1));

done_testing();
