# Concurrent statements whose indexes or sequences would get the same generated name all succeed, and every node chooses
# the names that they get when they run one after the other.  So does a node that replays them later.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new;
$c->set_leader(1);
my ($observer, $first, @others) = map { $c->session($_, setup => ['SET multimaster.ddl_fence_timeout = 0']) } 1, 1, 1, 1, 2;
my $long = 'customer_subscription_events_of_the_northern_region_2027_';

sub names
{
	my ($node, $schema) = @_;
	return $c->query($node, "SELECT relname, indrelid::regclass FROM pg_class LEFT JOIN pg_index ON indexrelid = oid "
		. "WHERE relnamespace = '$schema'::regnamespace ORDER BY 1") =~ s/$schema\.//gr;
}

# The first statement stays open until the others wait for it.  They can then continue in any order.
sub collide
{
	my ($schema, $end, $setup, $open, @later) = @_;
	$observer->query("CREATE SCHEMA $schema; SET search_path = $schema; $setup");
	$c->sync(1, 2);
	$first->query("SET search_path = $schema; BEGIN; $open");
	for my $i (0 .. $#later)
	{
		my $session = $others[$i];
		$session->query("SET search_path = $schema");
		$session->send($later[$i]);
		poll_until(sub {
			!$session->is_busy(0.01) || $c->query($session->{node}, "SELECT wait_event_type FROM pg_stat_activity WHERE pid = $session->{backend}") eq 'Lock';
		}) or timed_out("neither ends nor waits: $later[$i]");
	}
	is(join('', $first->state($end), map { $others[$_]->received_state } 0 .. $#later), '', "$schema: no statement fails");
	return;
}

my $tables = join '', map { "CREATE TABLE $long$_ (organization_id int);" } 0 .. 3;
my @indexes = map { "CREATE INDEX ON $long$_ (organization_id)" } 0 .. 3;
my %cases = (
	truncated => [ 'COMMIT', $tables, @indexes ],
	rolled_back => [ 'ROLLBACK', $tables, @indexes[ 0, 1 ] ],
	new_tables => [ 'COMMIT', '', map { "CREATE TABLE $long$_ (organization_id serial UNIQUE)" } 0, 1 ],
	short => [ 'COMMIT', 'CREATE TABLE a_b (c int); CREATE TABLE a (b_c int)', 'CREATE INDEX ON a_b (c)', 'CREATE INDEX ON a (b_c)' ]);

collide("online_$_", @{ $cases{$_} }) for sort keys %cases;
$c->while_away(3, 'down', sub { collide("away_$_", @{ $cases{$_} }) for sort keys %cases });

for my $case (sort keys %cases)
{
	my ($end, $setup, $open, @later) = @{ $cases{$case} };
	$observer->query(join ';', "CREATE SCHEMA serial_$case; SET search_path = serial_$case", $setup, $end eq 'COMMIT' ? $open : (), @later);
	$c->sync;
	for my $schema ("online_$case", "away_$case")
	{
		is(names(1, $schema) =~ s/\|.*//gr, names(1, "serial_$case") =~ s/\|.*//gr, "$schema: the names are those of a serial run");
		is(names($_, $schema), names(1, $schema), "... and belong to the same tables on node $_") for 2, 3;
	}
}

done_testing();
