# Large transactions of other nodes are applied before their turn: others commit
# meanwhile; nobody sees anything of it before its turn; whatever was ordered before
# it wins; and whatever ends it, no node keeps any of it.  replication/applier/early.c has the
# invariants that are named here.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(max);
use MtmCluster;
use MtmSmall;
use Test::More;
use Time::HiRes qw(sleep time);

# However long the test takes to look, what is held is not given its place meanwhile
my $c = MtmCluster->new(nodes => 3,
	set => [ 'multimaster.max_apply_delay=1h', 'multimaster.large_transaction_wait=10min', 'max_prepared_transactions=10',
	'multimaster.max_online_lag=-1' ]);

my $ROWS = 20_000;
$c->query(1, 'CREATE TABLE l (id int PRIMARY KEY, v int NOT NULL, s text)');
$c->query(1, 'CREATE TABLE plain (v int, s text)');
$c->query(1, 'CREATE TABLE small (node int PRIMARY KEY, v bigint NOT NULL)');
$c->query(1, 'INSERT INTO small VALUES (1, 0), (2, 0), (3, 0)');
$c->query(1, "INSERT INTO l SELECT g, 0, repeat('x', 200) FROM generate_series(1, $ROWS) g");
$c->query(1, "INSERT INTO plain SELECT g % 2, repeat('p', 200) FROM generate_series(1, 10000) g");
$c->sync;

my $EARLY = "FROM pg_stat_activity WHERE pid IN (SELECT pid FROM mtm.apply_workers WHERE task = 'large transaction')";

sub early_appliers
{
	my ($node) = @_;
	my ($count, $error) = $c->try_anyway($node, "SELECT count(*) $EARLY");
	return $error eq '' ? $count : 'unknown';
}

# How often a node said that it had to apply one in its turn, for that reason
sub said
{
	my ($node, $why) = @_;
	my $text = $c->log($node);
	$why //= '';
	return () = $text =~ /is not applied ahead of its commit: $why/g;
}

# All rows, one of them after half of the others: what comes last travels with the
# entry itself, not in a fragment
my $MIDDLE = $ROWS / 2;
my @ALL = map { "UPDATE l SET v = v + 1 WHERE id $_ $MIDDLE" } '<', '=', '>';

# Runs a large transaction on a node up to its COMMIT, which is sent
sub send_large
{
	my ($node, $end, @sql) = @_;
	my $s = $c->session($node);
	$s->query($_) for 'BEGIN', @sql;
	$s->send($end);
	return $s;
}

# A session that has the row in the middle, so that it goes no further
sub hold
{
	my ($node) = @_;
	my $s = $c->relaxed_session($node);
	$s->query('BEGIN');
	$s->query("SELECT 1 FROM l WHERE id = $MIDDLE FOR UPDATE");
	return $s;
}

sub wait_held
{
	my (@nodes) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { !grep { $c->query($_, "SELECT count(*) $EARLY AND wait_event_type = 'Lock'") == 0 } @nodes }),
		'it is applied early, up to what is locked');
}

sub set_value
{
	my ($node, $name, $value) = @_;
	open my $f, '>>', $c->data_directory($node) . '/postgresql.conf' or die "postgresql.conf: $!";
	print $f "multimaster.$name = '$value'\n";
	close $f;
	$c->query($node, 'SELECT pg_reload_conf()');
	return poll_until(sub { $c->query($node, "SHOW multimaster.$name") eq $value })
		|| die "node $node does not take $name = $value";
}

# Shorter than max_apply_delay, after which a lock wait might end by itself
sub wait_no_early
{
	my ($name, @nodes) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { !grep { early_appliers($_) ne '0' } @nodes }), $name);
}

my $sum = 0;

sub sum_is
{
	my ($more, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$sum += $more;
	return $c->everywhere_is('SELECT count(*), sum(v) FROM l', "$ROWS|$sum", $name);
}

# Others go on committing while it is applied, and at its turn
{
	my $before = said(2) + said(3);
	my $small = MtmSmall->new($c, 'UPDATE small SET v = v + 1 WHERE node = %d');
	my $holder = hold(2);
	my $s = send_large(1, 'COMMIT', @ALL, 'UPDATE plain SET v = v + 1');
	my $began = time;
	wait_held(2);
	my $committed = sub { $c->query($_[0], "SELECT v FROM small WHERE node = $_[0]") };
	my %then = map { $_ => $committed->($_) } $c->nodes;
	ok(poll_until(sub { !grep { $committed->($_) < $then{$_} + 50 } $c->nodes }), 'others commit on every node meanwhile');
	sleep 4;
	$holder->query('ROLLBACK');
	is($s->received_state, '', 'a large transaction beside small ones');
	my $seconds = time - $began;
	sum_is($ROWS, 'it is everywhere');
	my @results = $small->stop;
	my $longest = max(map { $_->{longest} } @results);
	record_speed($longest, '<', max(1, $seconds / 2), 'longest commit beside a large one, s');
	is(scalar(grep { $_->{commits} == 0 || $_->{failures} > 0 } @results), 0, 'nobody failed');
	is(said(2) + said(3), $before, 'no node had to apply it in its turn');
	$c->everywhere_is('SELECT v, count(*) FROM plain GROUP BY 1 ORDER BY 1', "1|5000\n2|5000", 'a table without a key');
}

# Nobody sees it before its turn; who wants one of its rows waits for it
{
	my $holder = hold(2);
	my $s = send_large(1, 'COMMIT', @ALL);
	wait_held(2);
	my $local = $c->relaxed_session(2);
	$local->send('UPDATE l SET v = v + 100 WHERE id = 1');
	ok(poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'UPDATE l SET v = v + 100%' AND wait_event_type = 'Lock'") == 1 }), 'a local transaction waits for it');
	sum_is(0, 'nobody sees it yet');
	$holder->query('ROLLBACK');
	is($s->received_state, '', 'it commits');
	is($local->received_state, '', 'then the local one does');
	sum_is($ROWS + 100, 'both are everywhere');
}

# E3: who has one of its rows and does not end gives way to it
{
	set_value(2, 'max_apply_delay', '500ms');
	my $holder = hold(2);
	my $s = send_large(1, 'COMMIT', @ALL);
	is($s->received_state, '', 'a large transaction while a row is locked elsewhere');
	is($holder->state('COMMIT'), '40001', 'an idle transaction gives way');
	sum_is($ROWS, 'it is everywhere');
	set_value(2, 'max_apply_delay', '1h');
}

# E3: who has one of its rows and commits first wins, at once, also where all of
# the large one has been applied, and nothing of that stays
{
	my $before = said(3, 'it blocked an earlier');
	my $first = $c->relaxed_session(2);
	$first->query('BEGIN');
	$first->query("UPDATE l SET v = v + 1000 WHERE id = $MIDDLE");
	# with a cluster-wide lock on the row, the large one would win
	my $s = send_large(1, 'COMMIT', 'SET LOCAL multimaster.lock_waits = contended', @ALL);
	wait_held(2);
	ok(poll_until(sub { $c->query(3, "SELECT count(*) $EARLY AND wait_event_type = 'Extension'") == 1 }), 'node 3 waits for its turn');

	# its own node would tell the others to give it up, before or after they have to
	kill 'STOP', $s->{backend};
	is($first->state('COMMIT'), '', 'the earlier one commits');
	ok(poll_until(sub { said(3, 'it blocked an earlier') > $before }), 'where the large one had been applied it is aborted');
	kill 'CONT', $s->{backend};
	sum_is(1000, 'it is everywhere');
	is($s->received_state, '40001', 'the large one conflicts with it');
	wait_no_early('nobody applies it any more', 2, 3);
	is(said(3, 'it blocked an earlier'), $before + 1, 'it was aborted once');
	sum_is(0, 'only the earlier one is there');
}

# Whoever goes on waiting for a node that gets no further takes its place in the end
{
	my $holder = hold(3);
	my $s = send_large(1, 'COMMIT', "SET LOCAL multimaster.large_transaction_wait = '100ms'", @ALL);
	is($s->received_state, '', 'a large transaction waits no longer than large_transaction_wait');
	$c->sync;
	is($holder->state('COMMIT'), '40001', 'who was in its way must give way then');
	sum_is($ROWS, 'it is everywhere');
}

# As on a single server, it waits for an open change of the table
{
	my ($ddl, $s) = map { $c->session($_) } 1, 2;
	$ddl->query('BEGIN; ALTER TABLE l ADD COLUMN first int');
	$s->send('UPDATE l SET v = v + 1');
	ok($s->is_busy(0.5), 'a large transaction waits for DDL');
	is($ddl->state('COMMIT') . $s->received_state, '', 'both commit');
	sum_is($ROWS, 'it is everywhere');
}

# With ddl_precedence, a change of the table is carried out everywhere first, so it and a large
# transaction may block each other, too: that of the node with the lower number goes on
{
	set_value(2, 'max_apply_delay', '500ms');
	my $ddl = $c->session(1);
	$ddl->query('SET multimaster.ddl_precedence = on; BEGIN');
	$ddl->query('ALTER TABLE l ADD COLUMN added int DEFAULT 7');
	my $s = send_large(2, 'COMMIT', @ALL);
	wait_held(1);
	is($ddl->state('COMMIT'), '', 'a change of the table commits');
	is($s->received_state, '40001', 'the large transaction does not');
	wait_no_early('nobody applies it any more', 1, 3);
	set_value(2, 'max_apply_delay', '1h');
	$c->everywhere_is('SELECT sum(added), sum(v) FROM l', 7 * $ROWS . "|$sum", 'the table has changed everywhere');
}

# Two at once that do not mind each other
{
	my $a = send_large(1, 'COMMIT', "UPDATE l SET v = v + 1 WHERE id <= $MIDDLE");
	my $b = send_large(2, 'COMMIT', "UPDATE l SET v = v + 1 WHERE id > $MIDDLE");
	is($_->received_state, '', 'two at once') for $a, $b;
	sum_is($ROWS, 'both are everywhere');
}

# Two at once that do: each waits for the other where that comes from
{
	set_value($_, 'max_apply_delay', '1s') for 1, 2;
	my @both = map { $c->relaxed_session($_) } 1, 2;
	for my $s (@both)
	{
		$s->query($_) for 'BEGIN', @ALL;
	}
	$_->send('COMMIT') for @both;
	my @states = sort map { $_->received_state } @both;
	is("@states", ' 40001', 'of two that conflict one commits');
	sum_is($ROWS, 'which is everywhere');
	set_value($_, 'max_apply_delay', '1h') for 1, 2;
}

# Statements do not make it wait for its turn
{
	my $why = 'it has statements other than row changes';
	my $before = said(2, $why);
	my $s = send_large(1, 'COMMIT', 'CREATE TABLE made (LIKE l INCLUDING ALL)', 'INSERT INTO made SELECT * FROM l');
	is($s->received_state, '', 'with DDL');
	$c->everywhere_is('SELECT count(*) FROM made', $ROWS, 'it is everywhere');
	is(said(2, $why), $before, 'and did not have to wait');
	$s = send_large(1, 'COMMIT', 'NOTIFY before', 'UPDATE made SET v = -1', "SELECT pg_notify('after', 'x')");
	is($s->received_state, '', 'with NOTIFY');
	$c->everywhere_is('SELECT count(*) FROM made WHERE v = -1', $ROWS, 'it is applied everywhere');
	is(said(2, $why), $before, 'and did not have to wait either');
	$s = send_large(1, 'COMMIT', 'UPDATE made SET v = v + 1', 'TRUNCATE plain');
	is($s->received_state, '', 'with TRUNCATE');
	$c->everywhere_is('SELECT (SELECT count(*) FROM made), (SELECT count(*) FROM plain)', "$ROWS|0", 'it is everywhere, too');
	is(said(2, $why), $before, 'and did not have to wait');
}

# A node that applies none early
{
	set_value(2, 'large_transaction_workers', 0);
	my $holder = hold(3);
	my $s = send_large(1, 'COMMIT', @ALL);
	wait_held(3);
	is(early_appliers(2), 0, 'with large_transaction_workers = 0 none is applied early');
	$holder->query('ROLLBACK');
	is($s->received_state, '', 'it commits');
	sum_is($ROWS, 'it is everywhere');
	set_value(2, 'large_transaction_workers', 2);
}

# PREPARE TRANSACTION: it is prepared in its turn, with its locks
{
	my $before = said(2) + said(3);
	my $s = send_large(1, "PREPARE TRANSACTION 'large'", @ALL);
	is($s->received_state, '', 'a large transaction is prepared');
	$c->everywhere_is('SELECT gid FROM pg_prepared_xacts', 'large', 'on all nodes');
	is(said(2) + said(3), $before, 'before its turn');
	sum_is(0, 'nobody sees it');
	is($c->session(3)->state("SET lock_timeout = '100ms'; UPDATE l SET v = 0 WHERE id = $MIDDLE"), '55P03', 'it holds its rows');
	is($c->session(2)->state("COMMIT PREPARED 'large'"), '', 'another node commits it');
	sum_is($ROWS, 'it is everywhere');
}

# E5: given up by its node, while another one waits for a lock to apply it
{
	my $holder = hold(3);
	my $s = $c->session(1);
	my $pid = $s->query('SELECT pg_backend_pid()');
	$s->query($_) for 'BEGIN', @ALL;
	$s->send('COMMIT');
	wait_held(3);
	$c->query(1, "SELECT pg_cancel_backend($pid)");
	is($s->received_state, '57014', 'it is cancelled');
	wait_no_early('the others roll it back', 2, 3);
	is($c->session($_)->state('UPDATE l SET v = v + 1 WHERE id = 1'), '', 'its rows are free') for 2, 3;
	$holder->query('ROLLBACK');
	sum_is(2, 'nothing of it is left');
}

# Another leader: its fragments are sent again
{
	my $holder = hold(3);
	my $s = send_large(1, 'COMMIT', @ALL);
	wait_held(3);
	my $leader = $c->query(1, 'SELECT leader_id FROM mtm.status()');
	$c->home->query($leader, 'SELECT mtm.set_leader(' . ($leader % 3 + 1) . ')');
	wait_held(3);
	$holder->query('ROLLBACK');
	is($s->received_state, '', 'the leader changes while it is applied');
	sum_is($ROWS, 'it is everywhere');
}

# E1: whoever applies it may be gone at any time
for my $case (
	[ 'the early applier', sub { $c->query(3, "SELECT pg_terminate_backend(pid) $EARLY") } ],
	[ 'the applier', sub { $c->query(3, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'multimaster applier'") } ])
{
	my ($who, $harm) = @$case;
	my $holder = hold(3);
	my $s = send_large(1, 'COMMIT', @ALL);
	wait_held(3);
	my $pid = $c->query(3, "SELECT pid $EARLY");
	$harm->();
	ok(poll_until(sub { $c->query(3, "SELECT count(*) $EARLY AND pid = $pid") == 0 }), "$who is terminated");
	$holder->query('ROLLBACK');
	is($s->received_state, '', 'it commits');
	sum_is($ROWS, 'it is everywhere');
}

# E1: a node that applies it dies; it commits without that one, which gets it later
{
	my $holder = hold(3);
	my $s = send_large(1, 'COMMIT', @ALL);
	wait_held(3);
	$c->kill(3);
	is($s->received_state, '', 'a node is killed while it applies');
	$c->start(3);
	ok($c->wait_online, 'it is back');
	sum_is($ROWS, 'and has it');
}

# E5: its own node dies; the others let its rows go
{
	my $holder = hold(3);
	my $s = send_large(1, 'COMMIT', @ALL);
	wait_held(3);
	$c->kill(1);
	isnt($s->received_state, '', 'its node is killed');
	wait_no_early('the others roll it back', 2, 3);
	is($c->session(2)->state('UPDATE l SET v = v + 1 WHERE id = 1'), '', 'its rows are free');
	$holder->query('ROLLBACK');
	$c->start(1);
	ok($c->wait_online, 'its node is back');
	sum_is(1, 'nothing of it is left');
}
$c->is_identical('after all');

done_testing();
