#!/usr/bin/perl
# What the applier takes for transactions of pgbench -N that have waited for it.
#
#	backlog.pl [--transactions 8000] [--rounds 5] [--previous PGBIN] [--cold]
#
# The applier of node 3 is stopped while they are committed, and then measured alone.
#	--previous	by turns with another build, installed for the PostgreSQL whose programs are in PGBIN
#	--cold		the table is in no cache, instead of in shared_buffers; MTM_TEST_DIR has to be on a disk
# Prints medians of its processor time and of the time by the clock, for one transaction, and
# of the ratios of each round.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use Getopt::Long;
use MtmCluster;
use MtmServer qw(pg_program run_as_server);
use Time::HiRes qw(sleep time);

my %options = (transactions => 8000, rounds => 5);
GetOptions(\%options, 'transactions=i', 'rounds=i', 'previous=s', 'cold') or die "usage: see the beginning of $0\n";

sub cluster
{
	my $c = MtmCluster->new(cluster => 'relaxed', set => [ 'shared_buffers=' . ($options{cold} ? '48MB' : '256MB'), 'autovacuum=off' ]);
	run_as_server(pg_program('pgbench'), '-i', '-q', '-s', 10, $c->uri(1));
	$c->query(1, 'CREATE EXTENSION pg_prewarm');
	$c->set_leader(1);
	$c->sync;
	$c->query($_, "SELECT pg_prewarm(oid) FROM pg_class WHERE relname LIKE 'pgbench%'") for $options{cold} ? () : $c->nodes;
	return $c;
}

sub cpu_ns
{
	my ($pid) = @_;
	open my $f, '<', "/proc/$pid/schedstat" or die "process $pid: $!";
	return (split ' ', <$f>)[0];
}

# Stopped ones must not stay so
my %stopped;
my $owner = $$;
END { kill 'CONT', keys %stopped if $$ == $owner; }

sub make_backlog
{
	my ($c) = @_;
	my $s = $c->session(3);
	my $applier = $c->worker_pid(3, 'applier');
	my $file = $c->data_directory(3) . '/' . $s->query("SELECT pg_relation_filepath('pgbench_accounts')");
	$s->query('CHECKPOINT') if $options{cold};
	$s->query($_) for 'ALTER SYSTEM SET multimaster.max_online_lag = -1', 'SELECT pg_reload_conf()';
	$stopped{$applier} = kill 'STOP', $applier;
	run_as_server(pg_program('pgbench'), '-n', '-N', '-M', 'prepared', '-c', 16, '-t', int($options{transactions} / 16), $c->uri(1));
	run_as_server('dd', "if=$file", 'iflag=nocache', 'count=0') if $options{cold};
	return { session => $s, applier => $applier, upto => $c->query(1, 'SELECT mtm.applied_index()') };
}

# Microseconds of processor, and by the clock
sub measure
{
	my ($backlog) = @_;
	my ($s, $applier, $upto) = @$backlog{qw(session applier upto)};
	my ($cpu, $began) = (cpu_ns($applier), time);
	kill 'CONT', $applier;
	delete $stopped{$applier};
	sleep 0.005 while $s->query('SELECT mtm.applied_index()') < $upto;
	return [ map { $_ / $options{transactions} } (cpu_ns($applier) - $cpu) / 1000, (time - $began) * 1e6 ];
}

sub median { return (sort { $a <=> $b } @_)[ @_ / 2 ]; }

my %cluster = (present => cluster());
if (defined $options{previous})
{
	local $ENV{PGBIN} = $options{previous};
	$cluster{previous} = cluster();
}
my %results;
for my $round (1 .. $options{rounds})
{
	my @names = $round % 2 ? sort keys %cluster : reverse sort keys %cluster;
	my %backlog = map { $_ => make_backlog($cluster{$_}) } @names;

	# one right after the other, for a machine's speed changes from one second to the next
	push @{ $results{$_} }, measure($backlog{$_}) for @names;
}
for my $name (sort keys %results)
{
	printf "%-8s %6.1f us of processor, %6.1f us by the clock\n", $name, map { my $i = $_; median(map { $_->[$i] } @{ $results{$name} }) } 0, 1;
}
if ($results{previous})
{
	my @ratios = sort { $a <=> $b } map { $results{present}[$_][0] / $results{previous}[$_][0] } 0 .. $options{rounds} - 1;
	printf "processor, present to previous: %.2f (rounds: %.2f to %.2f)\n", median(@ratios), @ratios[ 0, -1 ];
}
