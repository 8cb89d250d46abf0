# "Find or create" on several nodes: with mtm.set_duplicate_merge(), children follow the surviving row.
# tests/sim/sim_resolve.c tries the rule in random histories.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3, mode => 'eventual', set => ['multimaster.heartbeat_recv_timeout=10s']);
my %exchange = map { $_ => $c->worker_pid($_, 'applier') } $c->nodes;
my %node = map { $_ => $c->session($_) } $c->nodes;

$c->query(1, <<'SQL');
CREATE TABLE customer (gone int, id int PRIMARY KEY, mail text NOT NULL);
ALTER TABLE customer DROP gone;
CREATE UNIQUE INDEX ON customer (lower(mail));
CREATE TABLE cart (id int PRIMARY KEY, customer int NOT NULL UNIQUE REFERENCES customer ON DELETE CASCADE);
CREATE TABLE profile (customer int PRIMARY KEY REFERENCES customer, since timestamptz DEFAULT now());
CREATE TABLE purchase (id int PRIMARY KEY, customer int REFERENCES customer, cart int REFERENCES cart ON DELETE CASCADE,
	profile int REFERENCES profile, paid bool);
CREATE TABLE tag (site text, id int, name text NOT NULL, PRIMARY KEY (site, id), UNIQUE (site, name)) PARTITION BY LIST (site);
CREATE TABLE post (id int PRIMARY KEY, site text, tag int, FOREIGN KEY (site, tag) REFERENCES tag ON DELETE SET NULL);
CREATE TABLE login (id int PRIMARY KEY, name text NOT NULL UNIQUE);
CREATE TABLE secret (id int PRIMARY KEY, login int REFERENCES login);
SELECT mtm.set_duplicate_merge(r) FROM unnest('{customer,cart,profile,tag,login}'::regclass[]) r;
SELECT mtm.set_column_merge('purchase'), mtm.set_column_merge('login'), mtm.set_duplicate_merge('login', false);
CREATE TABLE tag1 PARTITION OF tag DEFAULT;
CREATE ROLE stranger; GRANT USAGE ON SCHEMA mtm TO stranger
SQL

sub customer { my ($id) = @_; return "INSERT INTO customer VALUES (#$id, '" . ($id % 2 ? 'ann' : 'Ann') . "#');"; }
sub buy { my ($id, $column, $parent) = @_; return "INSERT INTO purchase (id, $column) VALUES (#$id, #$parent);"; }
sub cart { my ($id, $customer) = @_; return "INSERT INTO cart VALUES (#$id, #$customer);" . buy($id, cart => $id); }
sub profile { my ($id) = @_; return "INSERT INTO profile VALUES (#$id);" . buy($id, profile => $id); }

my @both = (1, customer(1), 2, customer(2));
my @late = (2, buy(5, customer => 2));

# Name; transactions by node before and after node 1 alone has merged; customers | purchase:customer.  Each case has its own keys #1 to #9.
my @cases = (
	[ 'three duplicates', [ map { ($_, customer(4 - $_) . buy($_, customer => 4 - $_)) } 1 .. 3 ], [], '1|1:1 2:1 3:1' ],
	[ 'a late child', \@both, \@late, '1|5:1' ],
	[ 'a late update of a child', [ @both, @late ], [ 2, 'UPDATE purchase SET paid = true WHERE id = #5' ], '1|5:1:t' ],
	[ 'the survivor is discarded too', [ 1, customer(2), 2, customer(3) ], [ 3, customer(1), 2, buy(5, customer => 3) ], '1|5:1' ],
	[ 'a cart each', [ map { ($_, customer($_) . cart(4 - $_, $_)) } 1 .. 3 ], [ 2, buy(5, cart => 2) ], '1|1:1 2:1 3:1 5:1' ],
	[ 'late carts', \@both, [ 2, cart(1, 2), 1, cart(2, 1) ], '1|1:1 2:1' ],
	[ 'the reference is the key', [ map { ($_, customer($_) . profile($_)) } 1 .. 3 ], [ 2, buy(5, profile => 2) ], '1|1:1 2:1 3:1 5:1' ],
	[ 'only the duplicate has such a child', [ @both, 2, profile(2) ], [ 2, buy(5, profile => 2) ], '1|2:1 5:1' ],
	[ 'the survivor gets one late', \@both, [ 2, profile(2), 1, profile(1) ], '1|1:1 2:1' ],
	[ 'another row takes the address', \@both, [ 1, "UPDATE customer SET mail = 'new#' WHERE id = #1;" . customer(7), @late ], '1 7|5:1' ],
	[ 'the survivor changes its key', \@both, [ 1, 'UPDATE customer SET id = #8 WHERE id = #1', @late ], '8|5:8' ],
	[ 'the survivor is deleted', \@both, [ 1, 'DELETE FROM customer WHERE id = #1', @late ], '1|5:1' ],
	[ 'with a cascade', \@both, [ 1, 'DELETE FROM customer WHERE id = #1', 2, cart(2, 2) ], '|' ],
	[ 'and created again', \@both, [ 1, 'DELETE FROM customer WHERE id = #1;' . customer(7), @late ], '7|5:7' ]);

my $RESULT = <<'SQL';
SELECT (SELECT string_agg((id % 10)::text, ' ' ORDER BY id) FROM customer WHERE id / 10 = #),
	string_agg(concat_ws(':', p.id % 10, coalesce(p.customer, cart.customer, profile) % 10, paid), ' ' ORDER BY p.id)
FROM purchase p LEFT JOIN cart ON cart.id = p.cart WHERE p.id / 10 = #
SQL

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

sub run_phase
{
	my ($base, $phase) = @_;
	for my $case (0 .. $#cases)
	{
		my @steps = @{ $cases[$case][$phase] };
		while (my ($on, $sql) = splice @steps, 0, 2)
		{
			$node{$on}->query("BEGIN; $sql; COMMIT" =~ s/#/$base + $case/ger);
		}
	}
	return;
}

sub all_have
{
	my ($sql, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is_deeply([ map { $node{$_}->query($sql) } $c->nodes ], [ ($expected) x 3 ], $name);
}

# Each node merges the late changes first once, and then all do at the same time
for my $round (1 .. 4)
{
	my $base = 100 * $round;

	$c->pause_appliers;
	run_phase($base, 1);
	$node{$_}->query("INSERT INTO tag VALUES ('s', $base + $_, 'sql$round'); INSERT INTO login VALUES ($base + $_, 'ann$round')") for $c->nodes;
	merge_on(1);
	$c->pause_appliers(1);
	run_phase($base, 2);
	$node{$_}->query("INSERT INTO post VALUES ($base + $_, 's', $base + $_); INSERT INTO secret VALUES ($base + $_, $base + $_)") for $c->nodes;
	merge_on($round) if $round <= 3;
	kill 'CONT', values %exchange;
	merge_on($_) for ($c->nodes) x 4;

	all_have($RESULT =~ s/#/$base + $_/ger, $cases[$_][3], "$cases[$_][0], round $round") for 0 .. $#cases;
	all_have("SELECT count(*) FROM post WHERE tag = $base + 1", 3, "a partitioned table, round $round");
	all_have("SELECT id - $base FROM secret WHERE id > $base", 1, "no child follows once it is turned off, round $round");
}
is($node{1}->query("SELECT count(*) > 0 FROM mtm.conflict_history WHERE resolution = 'follow_parent'"), 't', 'the history shows the children');

# The second call waits for the first
$node{1}->query("BEGIN; SELECT mtm.set_column_merge('secret')");
$node{2}->send("SELECT mtm.set_duplicate_merge('secret')");
$c->wait_until_waits($node{2}, "wait_event_type IN ('Extension', 'Lock')");
$node{1}->query('COMMIT');
$node{2}->received_state;
$c->everywhere_is("SELECT label FROM pg_seclabels WHERE objname IN ('login', 'secret') ORDER BY objname",
	"column_merge\ncolumn_merge, duplicate_merge", 'the two options of a table are independent');
like(($c->try(1, "SET ROLE stranger; SELECT mtm.set_duplicate_merge('login')"))[1], qr/^42501: must be owner/, 'only the owner chooses');
like(($c->try(1, "SELECT mtm.set_duplicate_merge('tag1', false)"))[1], qr/^55000: .*partition "tag1" alone/, 'not for one partition');

$c->query(1, q{CREATE TABLE wish (customer int REFERENCES customer); SELECT mtm.set_duplicate_merge('customer')});
is(join(' ', $c->log(1) =~ /WARNING: +rows of table "(\w+)" cannot follow/g), 'wish', 'the declaration names children without a key');

done_testing;
