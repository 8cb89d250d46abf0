# Sequences of nodes that write without asking each other: no value twice, whatever the definition,
# and an error where a node's own values cannot do.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual', set => [ "statement_timeout=${TIMEOUT}s", 'multimaster.max_apply_delay=1h' ]);
my @sessions = map { $c->session($_) } ($c->nodes) x 3;
my $tables = 0;

sub table_with
{
	my ($type, $options) = @_;
	my $t = 't' . $tables++;
	$c->query(1, "CREATE TABLE $t (id $type GENERATED ALWAYS AS IDENTITY ($options), n int)");
	$c->sync;
	return $t;
}

sub copy { my ($t, $n) = @_; return "COPY $t (n) FROM PROGRAM 'seq $n'"; }
sub insert { my ($t, $n) = @_; return "INSERT INTO $t (n) SELECT generate_series(1, $n)"; }

# On each node two sessions copy and one inserts, through many blocks
for my $options ('CACHE 1', 'CACHE 20', 'CACHE 300', 'INCREMENT -7 CACHE 3', 'START 1023 CACHE 5', 'MAXVALUE 1000000 CACHE 7',
	'MINVALUE -9223372036854775808')
{
	my $t = table_with('bigint', $options);
	$sessions[$_]->send($_ < 4 ? copy($t, 5000) : insert($t, 5000)) for 0 .. $#sessions;
	is(join('', map { ($_->receive)[1] // '' } @sessions), '', "$options: all get values");
	$c->everywhere_is("SELECT count(DISTINCT id) FROM $t", 30_000, 'and no two the same');
}

# After each of these, a session has used up its cache in a way that is hard to count.  It refills the cache only
# when the node has moved on to another block, which must not make the node overrun that block.
for my $steps (
	copy('%t', 16),
	copy('%t', 5) . '; ' . insert('%t', 11),
	insert('%t', 5) . '; DISCARD PLANS; ' . insert('%t', 11),
	insert('%t', 5) . '; BEGIN; ALTER SEQUENCE %t_id_seq CACHE 2; ROLLBACK')
{
	for my $case ([ \&insert, 'NO CYCLE' ], [ \&copy, 'NO CYCLE' ], [ \&insert, 'CYCLE' ], [ \&copy, 'CYCLE' ])
	{
		my ($refill, $cycle) = @$case;
		my $t = table_with('bigint', "CACHE 16 $cycle");
		my ($first, $remote, $second) = @sessions;
		$first->query($steps =~ s/%t/$t/gr);
		$second->query(insert($t, 1100));
		$first->query($refill->($t, 1));
		$_->query(insert($t, 1100)) for $second, $remote;
		$c->everywhere_is("SELECT count(*) > 3300, count(*) - count(DISTINCT id) FROM $t", 't|0', "$cycle: $steps; " . $refill->('%t', 1));
	}
}

my $t = table_with('int', 'CACHE 1024');
is(($c->try(1, insert($t, 3000)))[1], '', 'a session takes a whole block at once');
like(($c->try(1, copy($t, 3000)))[1], qr/^0A000: .*CACHE 512, or less/s, 'COPY needs room for twice as many');
like(($c->try(1, insert(table_with('int', 'CACHE 1025'), 1)))[1], qr/^0A000: .*CACHE 1024, or less/s, 'more than a block');
like(($c->try(1, "SET multimaster.monotonic_sequences = on; " . insert($t, 1)))[1], qr/^0A000: .*monotonic/, 'nobody can be asked who drew last');

$t = table_with('smallint', 'MAXVALUE 40 CYCLE');
is($c->query(2, insert($t, 4) . ' RETURNING id'), "2\n18\n34\n2", 'a node has each sixteenth value of a small range');
like(($c->try(1, copy($t, 3)))[1], qr/^0A000: .*too small for COPY/, 'which leaves COPY no room');
like(($c->try(2, insert(table_with('smallint', 'MAXVALUE 40'), 4)))[1], qr/^2200H: /, 'and comes to its end');

# A sequence gets a new file, and the same transaction draws from it
for my $change ("SELECT setval('%s_id_seq', 10)", 'ALTER TABLE %s ALTER id SET CACHE 2')
{
	$t = table_with('bigint', 'CACHE 1');
	$c->query(2, insert($t, 100));
	$c->query(1, sprintf($change, $t) . '; ' . insert($t, 2000));
	$c->everywhere_is("SELECT count(DISTINCT id) FROM $t", 2100, sprintf "$change leaves a node in its own blocks", $t);
}

# A forward setval() disturbs no transaction that has drawn, on any node
$t = table_with('bigint', 'CACHE 1');
$_->query('BEGIN; ' . insert($t, 1)) for @sessions[ 0, 1, 3 ];
$_->send("SELECT setval('${t}_id_seq', nextval('${t}_id_seq') + 20000); COMMIT") for @sessions[ 1, 3 ];
is(join('', map { $_->received_state } @sessions[ 1, 3 ]), '', 'two calls of setval() on one node do not deadlock');
$c->sync;
cmp_ok($sessions[0]->query(insert($t, 1) . ' RETURNING id'), '>', 20_000, 'an open transaction on another node continues after the value');
is($sessions[0]->state('COMMIT'), '', 'and commits');

$t = table_with('bigint', 'CACHE 1');
$c->query(1, insert($t, 100));
$c->query(2, "SELECT setval('${t}_id_seq', 10)");
$c->sync;
$c->query(1, insert($t, 100));
is($c->query(1, "SELECT count(DISTINCT id) FROM $t"), 200, 'setval() does not set another node back');
is($c->query(1, "SELECT setval('${t}_id_seq', 10), nextval('${t}_id_seq')"), '10|11', 'but it does so with its own');

$c->query(1, 'CREATE UNLOGGED TABLE loaded (id bigserial)');
$c->query(1, $_) for 'INSERT INTO loaded SELECT FROM generate_series(1, 3000)', 'ALTER TABLE loaded SET LOGGED';
$c->sync;
cmp_ok($c->query(2, "SELECT nextval('loaded_id_seq')"), '>', 3000, 'after SET LOGGED other nodes go on behind the rows');

$c->query(1, 'CREATE TABLE numbered (id bigserial)');
$c->sync;
$c->query(2, "INSERT INTO numbered SELECT generate_series(1, 20); SELECT nextval('numbered_id_seq')");
$c->query(2, 'SELECT mtm.alter_sequences()');
$c->sync;
cmp_ok($c->query(1, "SELECT nextval('numbered_id_seq')"), '>', 20, 'and after mtm.alter_sequences() on a node that has passed them');

done_testing;
