# Nodes that write without asking each other remember what became of each key.  Keys that differ
# are never taken for one, equal ones always; and that holds when definitions change.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');
my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
my ($one, $two) = map { $c->session($_) } $c->nodes;

sub both_are
{
	my ($sql, $expected, $name) = @_;
	return is(join(' / ', map { $_->query($sql) } $one, $two), "$expected / $expected", $name);
}

# ---- type, two values, and how many rows they are.  PostgreSQL gives each pair one hash, with any seed ----

my $far = 2**32;
my @pairs = (
	[ 'bigint', 1, $far, 2 ],
	[ 'big', 1, $far, 2 ],
	[ 'timestamp', '2000-01-01 00:00:00.000001', '2000-01-01 01:11:34.967296', 2 ],
	[ 'timestamptz', '2000-01-01 00:00:00.000001Z', '2000-01-01 01:11:34.967296Z', 2 ],
	[ 'time', '00:00:00.000001', '01:11:34.967296', 2 ],
	[ 'timetz', '00:00:00.000001Z', '01:11:34.967296Z', 2 ],
	[ 'interval', '00:00:00.000001', '01:11:34.967296', 2 ],
	[ 'pg_lsn', '0/1', '1/0', 2 ],
	[ 'xid8', 1, $far, 2 ],
	[ 'numeric', 5, -5, 2 ],
	[ 'numeric', 'NaN', 'Infinity', 2 ],
	[ 'bigint[]', '{1,NULL}', "{$far,NULL}", 2 ],
	[ 'int[]', '{1,2}', '{{1},{2}}', 2 ],
	[ 'pair', '(1,a)', "($far,a)", 2 ],
	[ 'int8range', '[1,)', "[$far,)", 2 ],
	[ 'nummultirange', '{[5,)}', '{[-5,)}', 2 ],
	[ 'jsonb', '{"a": [5, true, null, "b"]}', '{"a": [-5, true, null, "b"]}', 2 ],
	[ 'numeric', '5.0', '5.00', 1 ],
	[ 'interval', '1 mon', '720 hours', 1 ],
	[ 'interval', '1 day -1 hour', '23 hours', 1 ],
	[ 'float8', '0', '-0', 1 ],
	[ 'bpchar[]', '{a}', '{"a "}', 1 ],
	[ 'pair', '(1,a)', '(1,"a ")', 1 ],
	[ 'numrange', '[5.0,6)', '[5.00,6)', 1 ],
	[ 'numrange', '[5,5)', 'empty', 1 ],
	[ 'jsonb', '{"a": 5.0, "b": 1}', '{"b": 1, "a": 5.00}', 1 ]);
$c->query(1, join ';', 'CREATE DOMAIN big AS bigint', 'CREATE TYPE pair AS (a big, b bpchar)',
	map { "CREATE TABLE t$_ (id $pairs[$_][0] PRIMARY KEY, node int)" } 0 .. $#pairs);
$c->sync;
$c->pause_appliers;
for my $i (0 .. $#pairs)
{
	($one, $two)[ $_ - 1 ]->query("INSERT INTO t$i VALUES ('$pairs[$i][$_]', $_)") for $c->nodes;
}
kill 'CONT', @exchange;
$c->sync;
for my $i (0 .. $#pairs)
{
	my ($type, $first, $second, $n) = @{ $pairs[$i] };
	both_are("SELECT array_agg(node ORDER BY node) FROM t$i", $n == 2 ? '{1,2}' : '{2}', "$type: $first and $second");
}

# ---- rows get other keys by a statement, and are changed at once ----

my @refill = ('TRUNCATE %', 'INSERT INTO % VALUES (1, 0), (2, 0)');
my @stories = (
	[ @refill, 'ALTER TABLE % RENAME id TO number' ],
	[ @refill, 'ALTER TABLE % ALTER id TYPE text' ],
	[ 'ALTER TABLE % DROP CONSTRAINT %_pkey', @refill, 'ALTER TABLE % ADD PRIMARY KEY (id)' ],
	[ 'INSERT INTO % VALUES (1, 0), (2, 0), (3, 0)', 'DELETE FROM % WHERE id = 3', 'ALTER TABLE % ALTER id TYPE int USING id + 1' ]);
my $tables = 0;
for my $story (@stories)
{
	for my $way ('one by one', 'in a transaction', 'and changed on the other node')
	{
		my $t = 'story' . $tables++;
		my @statements = map { s/%/$t/gr } @$story;
		my $update = "UPDATE $t SET v = v + 1";
		$one->query("CREATE TABLE $t (id int PRIMARY KEY, v int)");
		$one->query($_) for $way eq 'in a transaction' ? ('BEGIN', @statements, $update, 'COMMIT') : (@statements, $update);
		$two->query("SELECT mtm.wait_for_node(1, @{[ $one->query('SELECT mtm.journal_position()') ]})");
		($way =~ /other/ ? $two : $one)->query($update);
		$c->sync;
		both_are("SELECT array_agg(v) FROM $t", '{2,2}', "$statements[-1], $way");
	}
}

# ---- a session remembers where the version of a busy row is ----

my $other = $c->session(1);
my @anew = ('DELETE FROM busy', 'INSERT INTO busy VALUES (1, 0)');
my $its_version = "relation = 'busy'::regclass AND key <> 0";
my @meanwhile = (
	[ 'another session changes the row', $other, 'UPDATE busy SET v = 0' ],
	[ 'or makes it anew', $other, @anew ],
	[ 'or the other node does', $two, @anew ],
	[ 'the version moves to another page', $other, ('UPDATE busy SET v = 0') x 300, @anew ],
	[ 'or another file', $other, 'VACUUM FULL mtm.row_versions1', @anew ],
	# as a merge leaves it that has deleted the row's last life, while a session began this one
	[ 'an older one comes before it', $other,
		"SET allow_system_table_mods = on; UPDATE mtm.row_versions1 o SET key2 = n.key2, born = 1, version = 1, dead = true FROM mtm.row_versions1 n
		WHERE n.relation = 'busy'::regclass AND o.key = n.key AND o.key2 = 0 AND n.key2 <> 0", @anew ]);
$one->query($_) for 'CREATE TABLE busy (id int PRIMARY KEY, v int)', 'INSERT INTO busy VALUES (1, 0)';
for (@meanwhile)
{
	my ($name, $session, @statements) = @$_;
	$one->query($_) for $name !~ /older/ ? () : ("SET allow_system_table_mods = on; WITH v AS (DELETE FROM mtm.row_versions1 WHERE $its_version RETURNING *)
		INSERT INTO mtm.row_versions1 SELECT relation, key, key2 * g, version, born, dead FROM v, generate_series(0, 1) g ORDER BY g");
	$one->query('UPDATE busy SET v = 1') for 1, 2;
	$c->sync;
	# nothing is pruned
	$one->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT') if $name =~ /page/;
	$session->query($_) for @statements;
	$one->query('COMMIT') if $name =~ /page/;
	$c->sync;
	$one->query('UPDATE busy SET v = 7');
	$c->sync;
	both_are("SELECT v, (SELECT count(*) FROM mtm.conflict_history WHERE relname = 'busy') FROM busy", '7|0', $name);
}

# ---- a delta column that is no number ----

$one->query($_) for 'CREATE TABLE account (id int PRIMARY KEY, n numeric NOT NULL, v int)', "SELECT mtm.set_delta_column('account', 'n')",
	"INSERT INTO account VALUES (1, 'Infinity'), (2, 'NaN')", 'UPDATE account SET v = 1, n = n + 1';
like(($c->try(1, "UPDATE account SET n = 0 WHERE id = $_"))[1], qr/^22003: .*delta column "n".*insert it/s, 'no addition leads back from there')
	for 1, 2;
$c->sync;
both_are('SELECT array_agg(n ORDER BY id) FROM account', '{Infinity,NaN}', 'and it stays what it is');

$one->query($_) for 'INSERT INTO account VALUES (3, 1.000)', 'UPDATE account SET n = 5 WHERE id = 3';
$c->sync;
both_are('SELECT n FROM account WHERE id = 3', '5', 'a number has the decimals that it was given');

$one->query($_) for 'CREATE TABLE parted (id int, n int NOT NULL) PARTITION BY RANGE (n)',
	'CREATE TABLE part PARTITION OF parted (PRIMARY KEY (id)) FOR VALUES FROM (0) TO (10)';
like(($c->try(1, "SELECT mtm.set_delta_column('$_', 'n')"))[1], qr/^0A000: .*partition key/s, "$_: a sum could belong elsewhere")
	for 'parted', 'part';

done_testing;
