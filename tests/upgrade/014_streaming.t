# Rows are sent while their statement runs only when all nodes have a release that can apply them so.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my ($old) = MtmRelease->released;
my $new = MtmRelease->present;
my $c = $old->cluster(nodes => 3);

$c->query(1, <<'SQL');
CREATE TABLE t (id int, s text);
CREATE FUNCTION waits(id int) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
	IF id = 10000 THEN PERFORM pg_advisory_xact_lock_shared(1); END IF;
	RETURN id;
END $$;
SQL

sub upgrade
{
	my ($node) = @_;
	$c->stop($node);
	$new->start($c, $node);
	ok($c->wait_online, "node $node is upgraded");
	return;
}

# How many entries the first half of a large INSERT on node 1 brings into the log
sub sent_ahead
{
	my ($s, $gate) = ($c->session(1), $c->session(1));
	# the worker looks ten times a second whether a session may
	$gate->query('SELECT pg_advisory_lock(1), pg_sleep(0.5)');
	my $before = $c->query(1, 'SELECT mtm.applied_index()');
	$s->send("INSERT INTO t SELECT waits(g), repeat('x', 400) FROM generate_series(1, 20000) g");
	ok(poll_until(sub { $c->query(1, "SELECT wait_event FROM pg_stat_activity WHERE pid = $s->{backend}") eq 'advisory' }), 'half of it is done');
	# behind all that was sent
	$c->query(1, "INSERT INTO t VALUES (0, '')");
	my $entries = $c->query(1, 'SELECT mtm.applied_index()') - $before - 1;
	$gate->close;
	is($s->received_state, '', 'it commits');
	return $entries;
}

upgrade($_) for 1, 2;
is(sent_ahead(), 0, "nothing is sent ahead while node 3 has release $old->{version}");
upgrade(3);
cmp_ok(sent_ahead(), '>', 5, 'now it is');
$c->is_identical('all nodes');

done_testing();
