# The horizon passes rows while a transaction that has changed them is being committed.  What it
# says of them must be understood by a node that still remembers when they were born.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int)');
$c->sync;

# These processes move the horizon
my %exchange = map { $_ => $c->worker_pid($_, 'applier') } $c->nodes;

sub has_passed
{
	my ($node, $position) = @_;
	return $c->query($node, "SELECT count(*) FROM mtm.progress WHERE node = 0 AND upto >= $position") > 0;
}

$c->pause_appliers(1);
$c->query(1, 'INSERT INTO t SELECT generate_series(1, 3), 0');
my $born = $c->query(1, 'SELECT mtm.journal_position()');
$c->query(2, "SELECT mtm.wait_for_node(1, $born, '$TIMEOUT s')") eq 't' or die 'the rows do not arrive';

# The horizon also needs node 2's clock, which stops a second or two after its applier does.
poll_until(sub { $c->query(2, "SELECT mtm.journal_position() >= $born") eq 't' }) or die 'the clock of node 2 stays behind';
$c->pause_appliers(2);

# It has begun its entry when it looks for the first row's version
my ($holder, $writer) = map { $c->session(1) } 1, 2;
$holder->query('BEGIN; LOCK mtm.row_versions1 IN SHARE MODE');
$writer->query($_) for 'BEGIN', 'UPDATE t SET v = 1 WHERE id <= 2', 'UPDATE t SET v = v + 1 WHERE id = 2', 'DELETE FROM t WHERE id = 3';
$writer->send('COMMIT');
poll_until(sub { $c->query(1, "SELECT pg_blocking_pids($writer->{backend}) <> '{}'") eq 't' }) or die 'the commit does not wait';
ok(!has_passed(1, $born), 'the commit begins with the rows above the horizon');
kill 'CONT', $exchange{1};
ok(poll_until(sub { has_passed(1, $born) }), 'which passes them');
$holder->query('ROLLBACK');
is($writer->received_state, '', 'it is committed');

ok(!has_passed(2, $born), 'on the other node it has not');
kill 'CONT', $exchange{2};
$c->everywhere_is("SELECT string_agg(id || ':' || v, ' ' ORDER BY id) FROM t", '1:1 2:2', 'the changes are merged');
$c->everywhere_is('SELECT count(*) FROM mtm.conflict_history', 0, 'and are in conflict with nothing');

done_testing;
