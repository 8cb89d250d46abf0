#!/usr/bin/perl
# Network round trips per operation at each consistency level, next to physical replication.
#
#	trips.pl [--only read,read_written,order,order_all,order_routed,tpcb,update] [--levels relaxed,strict,standard]
#			 [--round-trip 20] [--seconds 5]
#
# One client repeats an operation for --seconds, and at least three times.  The result is its mean time with
# --round-trip milliseconds between the servers, minus its mean time without a delay, divided by the round-trip time.
# The product's timers do not grow with the delay, which must stay below a third of the read lease.
#
# A session on every node keeps reading, so that all nodes hold a lease in the standard cluster.  For operations
# with "rivals", two sessions on each other node keep updating other rows of those tables.  Prints a table in Markdown.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use BenchClients qw(script start_clients stop_clients);
use BenchSystems qw(ask cluster physical print_table progress);
use Getopt::Long;
use List::Util qw(max sum0);
use MtmSession;
use Time::HiRes qw(sleep time);

use constant { LEADER => 1, FOLLOWER => 2, ROWS => 2000, MIN_SAMPLES => 3 };
# The lock manager remembers for a second which nodes write a table (core/lock/lock_cover.c)
use constant { FORGET_WRITERS_S => 1.2, WARM_S => 0.2 };

my @tables = qw(account teller branch history district item stock orders new_order line);
my $last_id = ROWS;

sub select_row { my ($table) = @_; return "SELECT v FROM $table WHERE id = " . (1 + int rand ROWS); }
sub update_row { my ($table) = @_; return "UPDATE $table SET v = v + 1 WHERE id = " . (1 + int rand ROWS); }
sub insert_row { my ($table) = @_; return "INSERT INTO $table VALUES (" . ++$last_id . ')'; }

sub tpcb
{
	return ('BEGIN', update_row('account'), select_row('account'), update_row('teller'), update_row('branch'), insert_row('history'), 'COMMIT');
}

sub new_order
{
	return ('BEGIN', select_row('branch'), select_row('account'), update_row('district'), insert_row('orders'), insert_row('new_order'),
		(map { (select_row('item'), update_row('stock'), insert_row('line')) } 1 .. 10), 'COMMIT');
}

my @operations = (
	{ name => 'read', title => 'Read of a table that is not being written', sql => sub { select_row('item') }, rivals => ['account'] },
	{ name => 'read_written', title => 'Read of a table that is being written', sql => sub { select_row('account') }, rivals => ['account'] },
	{ name => 'order', title => 'New-order, one writing node', sql => \&new_order },
	{ name => 'order_all', title => 'New-order, all nodes writing', sql => \&new_order, rivals => [qw(district orders new_order stock line)] },
	{ name => 'order_routed', title => 'New-order, all nodes writing other partitions', sql => \&new_order, schema => 'routed',
		rivals => [ map { "routed.$_" } qw(district orders new_order stock line) ] },
	{ name => 'tpcb', title => 'TPC-B, all nodes writing', sql => \&tpcb, rivals => [qw(account teller branch)] },
	{ name => 'update', title => 'UPDATE of 100 rows, all nodes writing', rivals => ['account'],
		sql => sub { 'UPDATE account SET v = v + 1 WHERE id BETWEEN 1 AND 100' } });

my %options = (only => 'order,order_all,order_routed', levels => 'standard', 'round-trip' => 20, seconds => 5);
GetOptions(\%options, 'only=s', 'levels=s', 'round-trip=f', 'seconds=f') && !@ARGV or die "usage: see the beginning of $0\n";
$options{'round-trip'} > 0 or die "--round-trip must be greater than 0\n";
my %by_name = map { $_->{name} => $_ } @operations;
@operations = map { $by_name{$_} // die "unknown operation $_\n" } split /,/, $options{only};
my $round_trip_s = $options{'round-trip'} / 1000;

# --- other clients -------------------------------------------------------

# Each rival has a row of its own, with a negative key
sub start_rivals
{
	my ($uri, $node, $tables) = @_;
	my @pause = (sprintf('\set pause random(0, %d)', 2e6 * $round_trip_s), '\sleep :pause us');
	return start_clients("$uri options='-c multimaster.read_consistency=local'", 2,
		script(map { ("UPDATE $_ SET v = v + 1 WHERE id = -2 * $node - :client_id;", @pause) } @$tables));
}

# --- one measurement -----------------------------------------------------

sub mean_seconds
{
	my ($session, $operation, $seconds, $pause) = @_;
	my ($deadline, @samples) = (time + $seconds);
	while (@samples < MIN_SAMPLES || time < $deadline)
	{
		# psql sends each statement when the previous one has returned
		my $sql = join ";\n", $operation->{sql}->();
		sleep $pause * (1 + rand 0.5);
		my $began = time;
		$session->query($sql);
		push @samples, time - $began;
	}
	return sum0(@samples) / @samples;
}

sub round_trips
{
	my ($system, $node, $operation) = @_;
	my @uris = @{ $system->{all} };
	my @others = $system->{cluster} && $operation->{rivals} ? grep { $_ != $node } 1 .. @uris : ();
	my @rivals = map { start_rivals($uris[ $_ - 1 ], $_, $operation->{rivals}) } @others;
	my $session = MtmSession->new($uris[ $node - 1 ]);

	$session->query("SET search_path = $operation->{schema}") if $operation->{schema};
	mean_seconds($session, $operation, 0, 0);
	sleep($operation->{rivals} && !$operation->{schema} ? WARM_S : FORGET_WRITERS_S);
	my $near = mean_seconds($session, $operation, $options{seconds}, 0);
	$system->{relay}->set_round_trip($options{'round-trip'});

	# The pause lets the messages of the previous sample arrive
	my $far = mean_seconds($session, $operation, $options{seconds}, $round_trip_s);
	$system->{relay}->set_round_trip(0);
	stop_clients(@rivals);
	return sprintf '%.1f', max(0, $far - $near) / $round_trip_s;
}

# --- the run -------------------------------------------------------------

sub prepare
{
	my ($system) = @_;
	$system->{relay}->set_round_trip(0);
	ask($system->{all}[0], "CREATE TABLE $_ (id int PRIMARY KEY, v int DEFAULT 0); INSERT INTO $_ SELECT generate_series(-10, " . ROWS . ')')
		for @tables;
	ask($system->{all}[0], 'CREATE SCHEMA routed');
	ask($system->{all}[0], "CREATE TABLE routed.$_ (LIKE $_ INCLUDING ALL) PARTITION BY RANGE (id);"
			. "CREATE TABLE routed.${_}_rivals PARTITION OF routed.$_ FOR VALUES FROM (MINVALUE) TO (0);"
			. "CREATE TABLE routed.${_}_own PARTITION OF routed.$_ FOR VALUES FROM (0) TO (MAXVALUE); INSERT INTO routed.$_ TABLE $_")
		for @tables;
	$system->{settle}->();
	return $system;
}

progress('physical');
my @settings = ('fsync=off', 'autovacuum=off');
my $physical = prepare(physical($options{'round-trip'}, @settings));
$_->{row} = [ $_->{title}, round_trips($physical, LEADER, $_) ] for @operations;

my @levels = split /,/, $options{levels};
for my $level (@levels)
{
	progress($level);
	my $cluster = prepare(cluster($options{'round-trip'}, level => $level, set => \@settings));
	my @readers = map { start_clients($_, 1, script(select_row('item') . ';', '\sleep 500 ms')) } @{ $cluster->{all} };
	for my $operation (@operations)
	{
		push @{ $operation->{row} }, join ' / ', map { round_trips($cluster, $_, $operation) } LEADER, FOLLOWER;
		die "the leader has changed\n" if ask($cluster->{all}[0], 'SELECT leader_id FROM mtm.status()') ne LEADER;
	}
	stop_clients(@readers);
	$cluster->{destroy}->();
}
printf "Round trips of %g ms, on the leader / on a follower; %d s in all.\n", $options{'round-trip'}, time - $^T;
print_table([ 'operation', 'physical', @levels ], map { $_->{row} } @operations);
