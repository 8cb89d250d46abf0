#!/usr/bin/perl
# How many of 16 apply workers are busy when every transaction updates one of a few hot rows.
#
#	hot_rows.pl [--rows 0,100] [--seconds 5]
#
#	--rows		numbers of hot rows, with one measurement each; 0 means none
#
# Node 3 of a standard cluster applies a backlog of TPC-B-like transactions.  An index expression
# makes each sleep for 10 ms there, so that the workers need no cores of their own.  The node's
# monotonic clock runs 200 times slower, so it plans for transactions of 50 us.  A worker counts as
# busy while it sleeps in that expression.  This method hides the cost of commits and wake-ups.
#
# Prints a Markdown table.  Needs a C compiler.  PGBIN selects the build.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use Getopt::Long;
use List::Util qw(sum);
use MtmCluster;
use MtmServer qw(pg_program run_as_server short_tempdir);
use Time::HiRes qw(CLOCK_MONOTONIC clock_gettime sleep time);

my ($WORKERS, $SLEEP, $SLOWER, $CLIENTS, $ACCOUNTS) = (16, 0.01, 200, 8, 100_000);
# Transactions after which the length of runs has settled
my $WARM_UP = 1500;

my %options = (rows => '0,100', seconds => 5);
GetOptions(\%options, 'rows=s', 'seconds=f') && $options{rows} =~ /^\d+(,\d+)*$/ && $options{seconds} > 0
  or die "usage: see the beginning of $0\n";

my $dir = short_tempdir();
chmod 0755, $dir;

sub write_file
{
	my ($mode, $path, $content) = @_;
	open my $file, $mode, $path or die "$path: $!";
	print $file $content;
	close $file or die "$path: $!";
	return;
}

system($ENV{CC} // 'cc', qw(-O2 -shared -fPIC -o), "$dir/clock.so", "$FindBin::Bin/hot_rows_clock.c") == 0 or die "could not compile\n";
write_file('>', "$dir/clock", pack('qq', 0, $SLOWER));

my $c = MtmCluster->new(cluster => 'standard', set => [ 'autovacuum=off', map { "multimaster.$_" }
	"apply_workers=$WORKERS", qw(max_online_lag=-1 max_apply_lag=10min heartbeat_recv_timeout=20s) ]);
$c->query(1, <<"SQL");
CREATE FUNCTION work(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
	'BEGIN IF (pg_stat_file(''slow'', true)).size IS NOT NULL THEN PERFORM pg_sleep($SLEEP); END IF; RETURN n; END';
CREATE TABLE account (id int PRIMARY KEY, balance int);
CREATE TABLE branch (LIKE account INCLUDING ALL);
CREATE TABLE history (account int);
CREATE INDEX ON history (work(account));
SQL
$c->query(1, "INSERT INTO $_ SELECT generate_series(1, $ACCOUNTS), 0") for qw(account branch);
$c->set_leader(1);
$c->sync;
$c->stop(3);
{
	local @ENV{qw(LD_PRELOAD SLOW_CLOCK)} = ("$dir/clock.so", "$dir/clock");
	$c->start(3);
}
$c->wait_online or die "node 3 does not return\n";
my $observer = $c->relaxed_session(3);
my $slow = $c->data_directory(3) . '/slow';
my $applier = $c->worker_pid(3, 'applier');
my $owner = $$;
END { kill 'CONT', $applier if $applier && $$ == $owner; }

# Returns its last index
sub make_backlog
{
	my ($rows) = @_;
	my $transactions = $WARM_UP + ($options{seconds} + 2) * $WORKERS / $SLEEP;

	write_file('>', "$dir/script", <<"SQL");
\\set account random(1, $ACCOUNTS)
\\set branch random(1, $rows)
WITH a AS (UPDATE account SET balance = balance + 1 WHERE id = :account),
	b AS (UPDATE branch SET balance = balance + 1 WHERE id = :branch)
INSERT INTO history VALUES (:account);
SQL
	$c->pause_appliers(3);
	run_as_server(pg_program('pgbench'), qw(-n -M prepared -f), "$dir/script", '-c', $CLIENTS, '-t', int($transactions / $CLIENTS), $c->uri(1));
	return $c->query(1, 'SELECT mtm.applied_index()');
}

sub workers { return split /\|/, $observer->query("SELECT $_[0] FROM mtm.apply_workers"); }
sub applied { return $observer->query('SELECT mtm.applied_index()'); }

# Returns the mean number of busy workers, and of transactions in a run
sub measure
{
	my ($last) = @_;
	my @busy;

	write_file('>', $slow, '');
	kill 'CONT', $applier;
	# With a slow clock, the applier would take long to notice that it needs workers
	poll_until(sub { (workers('count(last_index)'))[0] >= $WORKERS / 2 }) or die "the workers do not start\n";
	write_file('+<', "$dir/clock", pack('q', clock_gettime(CLOCK_MONOTONIC) * 1e9));
	my $warm = applied() + $WARM_UP;
	poll_until(sub { applied() >= $warm }) or die "node 3 makes no progress\n";

	my @before = workers('sum(transactions), sum(commits)');
	for (my $end = time + $options{seconds}; time < $end; sleep rand 0.04)
	{
		push @busy, $observer->query("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'");
	}
	my @after = workers('sum(transactions), sum(commits), coalesce(max(last_index), mtm.applied_index())');
	die "the backlog was too short\n" if $after[2] >= $last;

	unlink $slow or die "$slow: $!";
	write_file('+<', "$dir/clock", pack('q', 0));
	# The node has gone offline if its applier was paused for long
	$c->wait_online or die "node 3 does not return\n";
	$c->sync;
	return (sum(@busy) / @busy, ($after[0] - $before[0]) / ($after[1] - $before[1]));
}

print "| Hot rows | Busy workers of $WORKERS | Transactions per run |\n|---|---|---|\n";
printf "| %s | %.1f | %.0f |\n", $_ || 'None', measure(make_backlog($_ || $ACCOUNTS)) for split /,/, $options{rows};
