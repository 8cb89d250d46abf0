#!/usr/bin/perl
# What it costs a standard cluster if its clients write to four databases instead of one.
#
#	databases.pl [--seconds 5] [--backlog 25] [--rounds 3] [--round-trip 1] [--pgbin PGBIN]
#
#	throughput	Sixteen clients run pgbench -N on the leader for --seconds, in one database and in four.  The time
#				includes the wait until all nodes have applied everything.
#	backlog		They write to the four for --backlog seconds while both followers' appliers are stopped.  The
#				followers then catch up in turn, one without apply workers and one with the default settings.
#				A batch ends at each change of database, so this work is serial, and the inverse of its time per
#				commit is a ceiling for the cluster.
#
# --pgbin selects another build.  Prints tables in Markdown, with the median of the rounds and their range.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use BenchBacklog qw(apply_backlog pause_applier);
use BenchClients qw(commit_rate);
use BenchSystems qw(add_database ask cluster configure middle on_tcp print_table progress ranged run_pgbench);
use Getopt::Long;
use Time::HiRes qw(time);

use constant { CLIENTS => 16, LEADER => 1, SERIAL => 2, PARALLEL => 3 };

my %options = (seconds => 5, backlog => 25, rounds => 3, 'round-trip' => 1);
GetOptions(\%options, 'seconds=i', 'backlog=i', 'rounds=i', 'round-trip=f', 'pgbin=s') && !@ARGV or die "usage: see the beginning of $0\n";
$options{$_} > 0 or die "--$_ must be at least 1\n" for qw(seconds backlog rounds);

progress('creating the servers');
my $system = cluster($options{'round-trip'}, pgbin => $options{pgbin},
	set => [qw(shared_buffers=256MB max_wal_size=8GB checkpoint_timeout=1d autovacuum=off multimaster.max_online_lag=-1
		multimaster.apply_error_timeout=-1)]);
my $cluster = $system->{cluster};
my $leader = $cluster->uri(LEADER);
my @databases = map { on_tcp($_) } $leader, map { add_database($system, "d$_") } 1 .. 3;
run_pgbench('-i', '-q', $_) for @databases;

# Both have four pgbench processes
my %targets = (one => [ ($databases[0]) x @databases ], four => \@databases);

sub throughput
{
	my ($uris, $seconds) = @_;
	my ($tps, $done) = commit_rate($uris, CLIENTS, '-N', '-T', $seconds);
	my $ended = time;
	$system->{settle}->();
	return $done / ($done / $tps + time - $ended);
}

# Warms up the caches and the appliers
throughput(\@databases, 1);

my %rates;
for my $round (1 .. $options{rounds})
{
	push @{ $rates{$_} }, throughput($targets{$_}, $options{seconds}) for $round % 2 ? qw(one four) : qw(four one);
	push @{ $rates{ratio} }, $rates{four}[-1] / $rates{one}[-1];
	progress(sprintf 'round %d: %.2f', $round, $rates{ratio}[-1]);
}
die "the leader has changed\n" if ask($leader, 'SELECT leader_id FROM mtm.status()') ne LEADER;
printf "pgbench -N with %d clients; round trip %g ms; %d rounds with runs of %d s.\n", CLIENTS, @options{qw(round-trip rounds seconds)};
print_table([ 'one database, tps', 'four databases, tps', 'four to one' ],
	[ ranged($rates{one}, 0), ranged($rates{four}, 0), ranged($rates{ratio}, 2) ]);

# Flow control would keep the backlog from growing
configure($leader, 'max_apply_lag', -1);
configure($cluster->uri(SERIAL), 'apply_workers', 0);

my @followers = ({ node => SERIAL, title => 'without workers' }, { node => PARALLEL, title => 'default settings' });
for my $round (1 .. $options{rounds})
{
	progress("round $round: backlog");
	pause_applier($cluster->uri($_->{node})) for @followers;
	my (undef, $done) = commit_rate(\@databases, CLIENTS, '-N', '-T', $options{backlog});
	my $index = ask($leader, 'SELECT mtm.applied_index()');
	for my $follower (@followers)
	{
		my $seconds = apply_backlog($cluster, $follower->{node}, $index)->{seconds};
		push @{ $follower->{seconds} }, $seconds;
		push @{ $follower->{us} }, 1e6 * $seconds / $done;
		push @{ $follower->{ceiling} }, $done / $seconds;
	}
}
print_table([ 'backlog of four databases', 'seconds', 'serial time per commit, us', 'derived ceiling, commits per second' ],
	map { [ $_->{title}, middle($_->{seconds}, 1), ranged($_->{us}, 0), ranged($_->{ceiling}, 0) ] } @followers);
