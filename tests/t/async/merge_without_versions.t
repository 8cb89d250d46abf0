# Nodes that write without asking each other: rows that no session wrote under a key.  Those that
# a statement has made arrive as they are; those of a table without a key stop no merge.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3, mode => 'eventual');
my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
my @sessions = map { $c->session($_) } $c->nodes;
my ($one, $two) = @sessions;
my $tables = 0;

# What a merge does itself travels, too: until these nodes have written nothing more
sub settle
{
	my @nodes = @_ ? @_ : $c->nodes;
	my ($before, $newest) = ('', 'unknown');
	while ($newest ne $before)
	{
		for my $node (@nodes)
		{
			my $position = $sessions[ $node - 1 ]->query('SELECT mtm.journal_position()');
			for my $s (map { $sessions[ $_ - 1 ] } grep { $_ != $node } @nodes)
			{
				$s->query("SELECT mtm.wait_for_node($node, $position, '$TIMEOUT s')") eq 't' or die "what node $node wrote is not merged";
			}
		}
		$before = $newest;
		$newest = join ' ', map { $sessions[ $_ - 1 ]->query("SELECT mtm.merge_all('{}', 0)") } @nodes;
	}
	return;
}

sub rows_of { my ($s, $t) = @_; return $s->query("SELECT string_agg(r::text, '' ORDER BY r::text) FROM $t r"); }

sub all_have
{
	my ($t, $expected, $name) = @_;
	settle();
	return is_deeply([ map { rows_of($_, $t) } @sessions ], [ ($expected // rows_of($one, $t)) x 3 ], $name);
}

# ---- statements whose rows travel, after whatever is remembered of their keys ----

my $fill = 'INSERT INTO % VALUES (1, 0), (2, 0) ON CONFLICT DO NOTHING';
my %pasts = (
	inserted => [$fill],
	deleted => [ $fill, 'DELETE FROM % WHERE id = 1' ],
	truncated => [ 'TRUNCATE %', $fill ]);
my @statements = (
	['ALTER TABLE % ADD u uuid DEFAULT gen_random_uuid()'],
	['ALTER TABLE % ADD s serial'],
	['ALTER TABLE % ALTER v TYPE float8 USING random()'],
	[ 'ALTER TABLE % SET UNLOGGED', $fill, 'ALTER TABLE % SET LOGGED' ]);
for my $past (sort keys %pasts)
{
	for my $statement (@statements)
	{
		for my $together (1, 0)
		{
			my $t = 't' . $tables++;
			my @all = map { s/%/$t/gr } 'CREATE TABLE % (id int PRIMARY KEY, v int)', @{ $pasts{$past} }, @$statement,
				'UPDATE % SET v = v + 1';
			$one->query($_) for $together ? ('BEGIN', @all, 'COMMIT') : @all;
			all_have($t, rows_of($one, $t), "$past, then $statement->[-1]" . ($together ? ', in one transaction' : ''));
			$two->query("UPDATE $t SET v = v + 1");
			all_have($t, rows_of($two, $t), 'and changed on another node');
		}
	}
}
is($_->query("SELECT count(*) FROM mtm.conflict_history WHERE remote_row IS NOT NULL"), 0, 'without a conflict') for @sessions;

# No node takes a write meanwhile, and the others may be far away
$two->query($_) for "ALTER SYSTEM SET track_functions = 'all'", 'SELECT pg_reload_conf()';
poll_until(sub { $c->query(2, 'SHOW track_functions') eq 'all' });
$one->query('CREATE TABLE many AS SELECT g AS id, repeat(md5(g::text), 30) AS what FROM generate_series(1, 10000) g');
my $calls;
poll_until(sub { $calls = $two->query("SELECT calls FROM pg_stat_user_functions WHERE funcname = 'put_statement'") });
is($calls, 3, '10 MB of rows are stored in three round trips');
settle();
is($_->query('SELECT count(*) FROM many WHERE what = repeat(md5(id::text), 30)'), 10000, 'and arrive') for @sessions;
$one->query('DROP TABLE many');

# ---- unique indexes of a table without a key ----

# Each node inserts its rows without knowing of the others.  The appliers stay paused.
sub insert_while_paused
{
	my ($columns, @values) = @_;
	my $t = 't' . $tables++;
	$one->query("CREATE TABLE $t ($columns)");
	settle();
	$c->pause_appliers;
	$sessions[$_]->query("INSERT INTO $t VALUES $values[$_]") for 0 .. $#values;
	return $t;
}

sub inserted_apart
{
	my $t = insert_while_paused(@_);
	kill 'CONT', @exchange;
	return $t;
}

# Node 1 merges first, because it would not record a conflict that another node has resolved for it
my $t = insert_while_paused('u int UNIQUE, v json', "(1, '2'), (NULL, '0')", "(1, '1'), (NULL, '0')", '(1, NULL)');
kill 'CONT', $exchange[0];
for my $node (2, 3)
{
	my $position = $c->query($node, 'SELECT mtm.journal_position()');
	$one->query("SELECT mtm.wait_for_node($node, $position, '$TIMEOUT s')") eq 't' or die "what node $node wrote is not merged";
}
kill 'CONT', @exchange;
all_have($t, '(,0)(,0)(1,1)', 'the lower row stays');
is($one->query("SELECT count(*) FROM mtm.conflict_history WHERE relname = '$t' AND conflict_type = 'multiple_unique_conflicts'"), 2,
	'and the history has the others');

my $both = 'a int UNIQUE, b int UNIQUE';
all_have(inserted_apart($both, ('(1, 1)') x 3), '(1,1)', 'of rows that are the same, one stays');
all_have(inserted_apart($both, '(1, 1)', '(1, 2), (2, 1)'), '(1,1)', 'a row beats two');

# On node 2 the first one loses against a row that has lost on node 1 before they could meet
all_have(inserted_apart($both, '(3, 2), (1, 1)', '(1, 2)'), '(1,1)', 'what has lost on one node is gone on all');

# Node 3 inserts a row that has lost on the others already, and hears of that only afterwards
$one->query("CREATE TABLE late ($both)");
settle();
$c->pause_appliers;
$one->query('INSERT INTO late VALUES (3, 2), (1, 1)');
$two->query('INSERT INTO late VALUES (1, 2)');
kill 'CONT', @exchange[ 0, 1 ];
settle(1, 2);
$sessions[2]->query('INSERT INTO late VALUES (3, 2), (1, 1)');
kill 'CONT', $exchange[2];
all_have('late', '(1,1)', 'also when one more node has inserted it');

srand $SEED;
for my $round (1 .. 20)
{
	my @values = map { join(',', map { sprintf '(%d, %d)', rand 12, rand 12 } 1 .. 10) . ' ON CONFLICT DO NOTHING' } @sessions;
	all_have(inserted_apart($both, @values), undef, 'random rows');
}

done_testing;
