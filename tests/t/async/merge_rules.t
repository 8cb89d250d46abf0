# The three guarantees of conflict resolution (docs/asynchronous.md), on servers.
# tests/sim/sim_resolve.c checks the rules themselves on random histories.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');
my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
my @node = map { $c->session($_) } $c->nodes;

sub merge_on
{
	my ($i) = @_;
	my $position = $node[ 1 - $i ]->query('SELECT mtm.journal_position()');
	$node[$i]->query('SELECT mtm.wait_for_node(' . (2 - $i) . ", $position, '$TIMEOUT s')") eq 't' or die 'the merge has stopped';
	return;
}

my $parents = 'CREATE TABLE p (id int PRIMARY KEY, u int NOT NULL UNIQUE, v int); INSERT INTO p VALUES (1, 10, 0), (2, 20, 0)';
my $by_id = 'CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p ON UPDATE CASCADE ON DELETE CASCADE); INSERT INTO c VALUES (1, 1)';
my $by_code = 'CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p (u) ON UPDATE CASCADE); INSERT INTO c VALUES (1, 10)';
my $unchanged = '(1,10,0) (2,20,0)';

# Name, schema, transactions of node 1, later ones of node 2, rows of p and c, resolutions other than last write wins
my @cases = (
	[ 'a value held inside a transaction', $by_id, ['INSERT INTO p VALUES (3, 40); UPDATE p SET u = 30 WHERE id = 3'],
		['INSERT INTO p VALUES (4, 40)'], "$unchanged (3,30,) (4,40,)|(1,1)", '' ],
	[ 'a child that a trigger keeps',
		"$by_id; CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';"
		  . 'CREATE TRIGGER keep BEFORE DELETE ON c FOR EACH ROW EXECUTE FUNCTION keep()',
		['INSERT INTO c VALUES (2, 2)'], ['DELETE FROM p WHERE id = 1'], '(2,20,0)|(1,1) (2,2)', '' ],
	[ 'TRUNCATE of rows that its node knew', $by_id, [], [ 'INSERT INTO c VALUES (2, 2)', 'TRUNCATE c' ], "$unchanged|", '' ],
	[ 'a renamed code that loses', $by_code, ['UPDATE p SET u = 11 WHERE id = 1'], ['UPDATE p SET v = 1 WHERE id = 1'],
		'(1,10,1) (2,20,0)|(1,10)', 'follow_parent' ],
	[ 'the same with a delta column', "$by_code; ALTER TABLE p ALTER v SET NOT NULL; SELECT mtm.set_delta_column('p', 'v')",
		['UPDATE p SET u = 11, v = 5 WHERE id = 1'], ['UPDATE p SET v = 1 WHERE id = 1'], '(1,10,6) (2,20,0)|(1,10)', 'follow_parent' ],
	[ 'two updates to one value; later changes and children stay', $by_code, ['UPDATE p SET u = 7 WHERE id = 2'],
		[ 'UPDATE p SET u = 7 WHERE id = 1', 'UPDATE p SET v = 1 WHERE id = 1', 'INSERT INTO c VALUES (2, 7)' ],
		'(1,10,1) (2,7,0)|(1,10) (2,10)', 'follow_parent undo_update' ],
	[ 'an update gives way to an insertion', $by_id, ['UPDATE p SET u = 7, v = 1 WHERE id = 1'], ['INSERT INTO p VALUES (0, 7)'],
		"(0,7,) $unchanged|(1,1)", 'undo_update' ],
	[ 'the old value was given to a new row', $by_id, ['UPDATE p SET u = 7 WHERE id = 2'],
		[ 'UPDATE p SET u = 7 WHERE id = 1', 'INSERT INTO p VALUES (0, 10)' ], '(1,10,0) (2,7,0)|(1,1)', 'discard undo_update' ],
	[ 'a swap', $by_id, ['UPDATE p SET u = -u; UPDATE p SET u = 30 + u'], ['UPDATE p SET v = 1 WHERE id = 1'],
		'(1,20,0) (2,10,0)|(1,1)', 'undo_update' ],
	[ 'children stay with parents that swap their codes', $by_code, ['UPDATE p SET u = -u; UPDATE p SET u = 30 + u'],
		[ 'UPDATE c SET id = id', 'INSERT INTO c VALUES (2, 20)' ], '(1,20,0) (2,10,0)|(1,20) (2,10)', 'follow_parent' ],
	[ 'also if the swap loses', $by_code, ['UPDATE p SET u = -u; UPDATE p SET u = 30 + u'], ['UPDATE p SET v = 1'],
		'(1,10,1) (2,20,1)|(1,10)', 'follow_parent' ],
	[ 'a partial index on an expression',
		"$by_id; CREATE UNIQUE INDEX ON p (abs(v)) WHERE v <> 0",
		['UPDATE p SET v = 5 WHERE id = 2'], ['UPDATE p SET v = -5 WHERE id = 1'], '(1,10,0) (2,20,5)|(1,1)', 'undo_update' ],
	[ 'an old child that was pointed at a deleted parent', $by_id, ['DELETE FROM p WHERE id = 2'], ['UPDATE c SET p = 2'],
		'(1,10,0)|(1,1)', 'undo_update' ],
	[ 'both of its parents were deleted', $by_id, ['DELETE FROM p WHERE id = 2'], [ 'UPDATE c SET p = 2', 'DELETE FROM p WHERE id = 1' ],
		'(1,10,0)|(1,1)', 'undo_delete undo_update' ],
	[ 'a deletion is undone with its cascade', "$by_id; CREATE TABLE payment (p int PRIMARY KEY REFERENCES p)",
		['DELETE FROM p WHERE id = 1'], ['INSERT INTO payment VALUES (1)'], "$unchanged|(1,1)", 'undo_delete' ],
	[ 'a child follows into another partition',
		'CREATE TABLE c (id int, p bigint PRIMARY KEY REFERENCES p ON DELETE CASCADE) PARTITION BY LIST (p);'
		  . 'CREATE TABLE c1 PARTITION OF c FOR VALUES IN (1); CREATE TABLE c2 (p bigint NOT NULL, id int); ALTER TABLE c ATTACH PARTITION c2 DEFAULT',
		['UPDATE p SET id = 3 WHERE id = 1'], ['INSERT INTO c VALUES (7, 1)'], '(2,20,0) (3,10,0)|(7,3)', 'follow_parent' ],
	[ 'a changed key that loses to an insertion', $by_id, ['UPDATE p SET id = 3 WHERE id = 1'], ['INSERT INTO p VALUES (3, 30)'],
		"$unchanged (3,30,)|(1,1)", 'follow_parent undo_update' ],
	[ 'a changed key that loses a unique value', $by_id, ['INSERT INTO p VALUES (0, 7)'], ['UPDATE p SET id = 3, u = 7 WHERE id = 1'],
		"(0,7,) $unchanged|(1,1)", 'follow_parent undo_update' ],
	[ 'a deletion that loses to a changed key', $by_id, ['DELETE FROM p WHERE id = 2'], ['UPDATE p SET id = 3 WHERE id = 2'],
		'(1,10,0) (3,20,0)|(1,1)', 'discard' ],
	[ 'a reused key returns to its row without an alarm', $by_id, ['INSERT INTO p VALUES (0, 7)'],
		['UPDATE p SET id = 3 WHERE id = 2; UPDATE p SET id = 2, u = 7 WHERE id = 1'], "(0,7,) $unchanged|(1,1)", 'follow_parent undo_update' ],
	[ 'a replaced row returns with its own delta column', "$by_id; ALTER TABLE p ALTER v SET NOT NULL; SELECT mtm.set_delta_column('p', 'v')",
		['INSERT INTO p VALUES (0, 7, 0)'], ['DELETE FROM p WHERE id = 2; INSERT INTO p VALUES (2, 7, 5)'], "(0,7,0) $unchanged|(1,1)", 'undo_update' ],
	[ 'both keys of a row were given away', $by_id, [ 'UPDATE p SET id = 3 WHERE id = 2', 'INSERT INTO p VALUES (2, 21)' ],
		['INSERT INTO p VALUES (3, 30)'], "$unchanged (3,30,)|(1,1)", 'discard undo_update' ],
	[ 'one of them to another old row', $by_id, [ 'UPDATE p SET id = 3 WHERE id = 2', 'UPDATE p SET id = 2 WHERE id = 1' ],
		['INSERT INTO p VALUES (3, 30)'], '(2,10,0) (3,30,)|(1,2)', 'row_lost' ]);

# The node that merges first makes the repair, and both must choose the same
for my $first (0, 1)
{
	my @schemas = map { "s${first}_$_" } 0 .. $#cases;
	$node[0]->query(join ';', 'BEGIN', (map { "CREATE SCHEMA $schemas[$_]; SET search_path = $schemas[$_]; $parents; $cases[$_][1]" } 0 .. $#cases), 'COMMIT');
	merge_on($_) for 1, 0;
	$c->pause_appliers;
	for my $i (0, 1)
	{
		for my $case (0 .. $#cases)
		{
			$node[$i]->query("BEGIN; SET LOCAL search_path = $schemas[$case]; $_; COMMIT") for @{ $cases[$case][ 2 + $i ] };
		}
	}
	for my $i ($first, 1 - $first)
	{
		kill 'CONT', $exchange[$i];
		merge_on($i);
	}
	merge_on($_) for 0, 1, 0, 1;

	for my $case (0 .. $#cases)
	{
		my ($name, $rows, $resolutions) = @{ $cases[$case] }[ 0, 4, 5 ];
		my $query = 'SELECT ' . join ', ', map { "(SELECT string_agg(t::text, ' ' ORDER BY id) FROM $schemas[$case].$_ t)" } qw(p c);
		my $history = "SELECT string_agg(DISTINCT regexp_replace(resolution, 'skip|apply_remote', 'discard'), ' ')"
		  . " FROM mtm.conflict_history WHERE nspname = '$schemas[$case]'"
		  . ($resolutions eq '' ? '' : " AND conflict_type NOT IN ('update_origin_change', 'insert_exists')");
		is(join(' / ', (map { $_->query($query) } @node), $node[$first]->query($history) || $node[ 1 - $first ]->query($history)), "$rows / $rows / $resolutions",
			"$name, node @{[ $first + 1 ]} first");
	}
}

is($node[0]->query("SELECT count(*) FROM mtm.differences WHERE relation::text = 's0_$#cases.p'"), 1, 'the lost row is reported');
is($node[0]->query("SELECT count(*) FROM mtm.differences WHERE relation::text !~ '_$#cases.p'"), 0, 'nothing else is');
ok(poll_until(sub { join(' ', $c->mtm('status')) =~ /^8 .*mtm\.differences/s }), 'it is a problem in the status');
$node[0]->query(qq{SELECT mtm.restore_row(id, '{"id": 4}') FROM mtm.discarded_rows WHERE nspname = 's0_$#cases' AND resolution = 'row_lost'});
merge_on(1);
is($node[1]->query("SELECT * FROM s0_$#cases.p WHERE id = 4"), '4|20|0', 'one call restores it');
$_->query('SELECT mtm.acknowledge_differences()') for @node;
ok(poll_until(sub { ($c->mtm('status'))[0] == 0 }), 'until it is acknowledged');

done_testing;
