# A sequence that gets a new file without RESTART goes on behind what any node has drawn.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(max);
use MtmCluster;
use Test::More;

# Each node draws from a block of its own, and SET UNLOGGED gives the sequence a new file
my $c = MtmCluster->new(override => [ 'monotonic_sequences=off', 'share_unlogged_tables=off' ], nodes => 3,
	set => ['multimaster.heartbeat_recv_timeout=10s']);
my %session = map { $_ => $c->session($_, setup => [ 'SET multimaster.commit_wait = "all"', 'SET client_min_messages = warning' ]) } $c->nodes;

sub on { my ($node, $sql) = @_; return $session{$node}->query($sql); }
sub insert { my ($rows) = @_; return "INSERT INTO t SELECT FROM generate_series(1, $rows)"; }

# A new table t with its sequence t_id_seq, from which these nodes have drawn five values each
sub begin_with
{
	my ($kind, @nodes) = @_;
	on(1, "DROP TABLE IF EXISTS t; CREATE $kind t (id serial)");
	on($_, insert(5)) for @nodes;
	return;
}

sub none_twice
{
	my ($name) = @_;
	on($_, insert(100)) for 2, 3, 1;
	return is(join(' ', map { on($_, 'SELECT count(*) - count(DISTINCT id) FROM t') } $c->nodes), '0 0 0', $name);
}

my $alter = 'ALTER SEQUENCE t_id_seq';
my ($logged, $unlogged) = map { "ALTER TABLE t SET $_" } 'LOGGED', 'UNLOGGED';
my $rows = insert(200);

for my $steps (
	[ "$alter CACHE 1", $rows, "$alter AS bigint", $rows ],
	[ "$alter CACHE 1", $rows, "$alter RENAME TO renamed" ],
	[ "$alter CACHE 1", $rows, 'SELECT mtm.alter_sequences()' ],
	[ "DO 'BEGIN $alter CACHE 1; RAISE division_by_zero; EXCEPTION WHEN division_by_zero THEN END'", "$alter CACHE 2", $rows ],
	[ $unlogged ],
	[ $unlogged, $rows, $logged ],
	[ "$alter RENAME TO renamed", $unlogged, $rows, $logged, $rows, $logged ],
	[ "$alter SET UNLOGGED", $rows, "$alter SET LOGGED" ],
	[ $unlogged, "$alter SET LOGGED", $rows, $logged, $rows ],
	[ $logged, $rows ],
	[ 'INSERT INTO t VALUES (7), (40)', 'SELECT mtm.alter_sequences()' ])
{
	my $text = join '; ', @$steps;
	for my $together (0, 1)
	{
		begin_with('TABLE', 1, 2);
		on(1, $_) for $together ? ('BEGIN', @$steps, 'COMMIT') : @$steps;
		none_twice(($together ? 'in one transaction: ' : 'one by one: ') . $text =~ s/\Q$rows/INSERT/gr);
	}
}

begin_with('UNLOGGED TABLE', 1, 2);
on(1, $_) for $rows, $logged;
none_twice('a table that was loaded unlogged');

# --- another increment ---

begin_with('TABLE', 1);
is(on(1, "$alter INCREMENT 50; SELECT nextval('t_id_seq')"), 55, 'a node that draws alone goes on as one server does');
begin_with('TABLE', 1, 2);
on(1, "$alter INCREMENT 50");
is(on(1, "SELECT currval('t_id_seq')"), 5, 'currval() stays');
cmp_ok(on(3, "SELECT nextval('t_id_seq') - max(id) FROM t"), '>=', 50, 'with several, a whole step is free before the next value');
on(1, "$alter RESTART 1000");
is(on(2, "$alter INCREMENT 7; SELECT nextval('t_id_seq')"), 1000, 'but no step is made where nothing was drawn');

# --- a smaller range ---

begin_with('TABLE', 1, 2);
is($session{1}->state("$alter MAXVALUE 50"), '22023', "a range that ends in another node's block is refused");
is(on(2, "$alter MAXVALUE 50; SELECT nextval('t_id_seq')"), 38, 'but not on that node');
begin_with('TABLE', 1, 2);
on(1, "$alter MAXVALUE 64");
is($session{1}->state(insert(1)), '2200H', 'one that ends with the block is used up');

# --- a sequence without a position, as those that are older than the cluster ---

begin_with('TABLE');
on(1, 'SET allow_system_table_mods = on; DELETE FROM mtm.sequence_positions; RESET allow_system_table_mods');
on(1, "BEGIN; SET LOCAL multimaster.ddl_precedence = on; $alter CACHE 1");
my @drawn = split /\n/, $c->query(2, "SELECT nextval('t_id_seq') FROM generate_series(1, 5)");
$c->sync;
is($session{1}->state('COMMIT'), '40001', 'its first block conflicts with an ALTER under way');
cmp_ok(on(1, "SELECT nextval('t_id_seq')"), '>', max(@drawn), 'and is not granted again');

$c->is_identical('at the end');
done_testing();
