# Updates that are concurrent with the restoration of their row, or with a change of its key.  A stock
# server subscribes to the tables, and must be able to follow every repair.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer;
use MtmSession;
use Test::More;

my $c = MtmCluster->new(nodes => 3, mode => 'eventual', set => ['wal_level=logical']);
my %exchange = map { $_ => $c->worker_pid($_, 'applier') } $c->nodes;
my %node = map { $_ => $c->session($_) } $c->nodes;
my $stock = MtmServer->new;
my $subscriber = MtmSession->new($stock->uri);

my $schema = <<'SQL';
CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE, n numeric(9, 1) NOT NULL DEFAULT 100, a int DEFAULT 0, b int DEFAULT 0, long text);
ALTER TABLE p ALTER long SET STORAGE EXTERNAL;
CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p);
CREATE TABLE parted (id int PRIMARY KEY, n int NOT NULL, twice int GENERATED ALWAYS AS (2 * n) STORED) PARTITION BY RANGE (id);
CREATE TABLE high PARTITION OF parted DEFAULT;
CREATE TABLE low (twice int GENERATED ALWAYS AS (2 * n) STORED, n int NOT NULL, id int NOT NULL);
ALTER TABLE parted ATTACH PARTITION low FOR VALUES FROM (MINVALUE) TO (0)
SQL
$subscriber->query($schema);
$node{1}->query(<<"SQL");
BEGIN; $schema;
SELECT mtm.set_delta_column('p', 'n'), mtm.set_column_merge('p'), mtm.set_delta_column('parted', 'n');
CREATE PUBLICATION news FOR TABLE p, c;
COMMIT
SQL
$subscriber->query("CREATE SUBSCRIPTION news CONNECTION '@{[ $c->uri(1) ]}' PUBLICATION news WITH (copy_data = false)");

sub add { my ($n) = @_; return "UPDATE p SET n = n + $n WHERE id = #1"; }
sub set { my ($what, $id) = @_; return "UPDATE p SET $what WHERE id = #" . ($id // 1); }
my $delete = 'DELETE FROM p WHERE id = #1';
my $child = 'INSERT INTO c VALUES (#1, #1)';

# Name, transactions by node in the order of time, result.  Each case has its own keys #1 to #9, and starts with row #1.
my @cases = (
	[ 'increments on a restored parent', [ 1, add(10), 1, $delete, 2, "$child;" . add(1), 3, add(2), 3, add(0.5) ], '1,1,113.5,0,0' ],
	[ 'two nodes delete it', [ 1, add(10), 1, $delete, 2, add(1), 2, $delete, 3, add(2), 3, $child ], '1,1,113.0,0,0' ],
	[ 'its columns', [ 1, set('a = 1'), 1, $delete, 2, set('b = 1'), 2, $child ], '1,1,100.0,1,1' ],
	[ 'the latest update of each', [ 3, set('a = 3'), 1, set('a = 1, b = 1'), 1, $delete, 2, set('b = 2'), 2, $child, 3, set('b = 3') ],
		'1,1,100.0,1,3' ],
	[ 'a deletion that stands', [ 1, $delete, 2, add(1) ], '' ],
	[ 'an earlier row with its key', [ 1, "$delete; INSERT INTO p VALUES (#1, #1, 7)", 1, $delete, 2, $child, 3, add(1) ], '1,1,7.0,0,0' ],
	[ 'a changed key', [ 2, add(1), 1, set('id = #2, n = n + 10'), 1, set('id = #3', 2), 3, add(2) ], '3,1,113.0,0,0' ],
	[ 'two nodes change it alike', [ 1, add(10), 1, set('id = #2'), 2, add(1), 2, set('id = #2'), 3, add(2) ], '2,1,113.0,0,0' ],
	[ 'the old key is used again', [ 1, set('id = #2'), 1, 'INSERT INTO p VALUES (#1, #5, 7)', 2, add(1) ], '1,5,7.0,0,0 2,1,101.0,0,0' ],
	[ 'also by the updating node', [ 2, "$delete; INSERT INTO p VALUES (#1, #5, 7)", 1, set('id = #2'), 1, 'INSERT INTO p VALUES (#1, #6, 8)', 2, add(1) ],
		'1,6,8.0,0,0 2,1,100.0,0,0' ],
	[ 'duplicate insertions', [ map { ($_, "INSERT INTO p VALUES (#9 - $_, #5)") } 1 .. 3 ], '1,1,100.0,0,0 6,5,100.0,0,0' ],
	[ 'an update that is undone', [ 1, 'INSERT INTO p VALUES (#2, #5)', 2, set('u = #5'), 2, add(1) ], '1,1,101.0,0,0 2,5,100.0,0,0' ],
	[ 'a duplicate within a transaction', [ 1, 'INSERT INTO p VALUES (#2, #5)', 2, set('u = #5') . ';' . set('u = #6') . '; INSERT INTO p VALUES (#3, #1)' ],
		'1,6,100.0,0,0 2,5,100.0,0,0 3,1,100.0,0,0' ]);

sub merge_on
{
	my ($here) = @_;
	kill 'CONT', $exchange{$here};
	for my $other (grep { $_ != $here } $c->nodes)
	{
		my $position = $node{$other}->query('SELECT mtm.journal_position()');
		$node{$here}->query("SELECT mtm.wait_for_node($other, $position, '$TIMEOUT s')") eq 't' or die "the merge has stopped on node $here";
	}
	return;
}

sub everywhere { my ($sql) = @_; return [ map { $node{$_}->query($sql) } $c->nodes ]; }

# Each node merges first once, and then all do at the same time
for my $round (1 .. 4)
{
	my $base = 100 * $round;

	# The images of earlier rounds must remain readable
	$node{1}->query('ALTER TABLE p ALTER a TYPE int USING a + 0') if $round == 2;
	$node{1}->query("INSERT INTO p (id, u, long) SELECT 10 * i + 1, 10 * i + 1, repeat(i::text, 1000) FROM generate_series($base, $base + $#cases) i");
	$node{1}->query("INSERT INTO parted VALUES ($round, 100)");
	merge_on($_) for $c->nodes;
	$c->pause_appliers;
	for my $case (0 .. $#cases)
	{
		my @steps = @{ $cases[$case][1] };
		while (my ($on, $sql) = splice @steps, 0, 2)
		{
			$node{$on}->query("BEGIN; $sql; COMMIT" =~ s/#/$base + $case/ger);
		}
	}
	$node{$_}->query('UPDATE parted SET ' . ($_ == 1 ? 'id = -id' : "n = n + $_") . " WHERE id = $round") for $c->nodes;
	merge_on($round) if $round <= 3;
	kill 'CONT', values %exchange;
	merge_on($_) for ($c->nodes) x 4;
	for my $case (0 .. $#cases)
	{
		is_deeply(everywhere("SELECT string_agg(concat_ws(',', id % 10, u % 10, n, a, b), ' ' ORDER BY id) FROM p WHERE id / 10 = $base + $case"),
			[ ($cases[$case][2]) x 3 ], "$cases[$case][0], round $round");
	}
	is_deeply(everywhere("SELECT n, twice FROM parted WHERE id = -$round"), [ ('105|210') x 3 ], "another partition, round $round");
}

$node{1}->query('INSERT INTO c VALUES (0)');
poll_until(sub { $stock->log =~ /ERROR/ || $subscriber->query('SELECT count(*) FROM c WHERE id = 0') });
is($subscriber->query($_), $node{1}->query($_), "the subscriber has the same result for $_")
	for 'SELECT id, u, n, a, b, md5(long) FROM p ORDER BY id', 'SELECT * FROM c ORDER BY id';
is(($stock->log =~ /(ERROR.*)/)[0] // '', '', 'and has had no error');
$subscriber->query('DROP SUBSCRIPTION news');

done_testing;
