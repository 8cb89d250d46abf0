#!/usr/bin/perl
# Two nodes of an asynchronous cluster that do not hear of each other for long.
#
#	away.pl --seconds 600		both run pgbench -N on the same rows for so long
#	away.pl --changes 50000000	one changes so many rows, a thousand in a transaction: of ten,
#								five are updates of a million accounts, four go into a table
#								without a key, one into a table with one
#
# Prints the size of the journals, how long it takes to merge them, and their size afterwards.
# With --changes also the speed of pgbench -N before and with the whole journal, each as a part
# of that of a stock server that gets the same changes, and is measured by turns with it.  Fails when the nodes differ
# in the end, or keep their journals.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use Getopt::Long;
use List::Util qw(all max);
use MtmCluster qw(poll_until);
use MtmServer qw(pg_program run_as_server);
use POSIX qw(ceil strftime);
use Test::More;
use Time::HiRes qw(time);

# A journal is emptied when it is larger than 64 MB, without its indexes
use constant SMALL_MB => 128;
use constant ORDERS => 'CREATE TABLE orders (id bigserial PRIMARY KEY, account int)';

my %options;
GetOptions(\%options, 'seconds=i', 'changes=i') && keys %options == 1 or die "usage: away.pl --seconds N | --changes N\n";
$| = 1;

sub tell_that { my ($format, @values) = @_; return note(strftime('%H:%M:%S ', localtime), sprintf $format, @values); }

my @settings = ('shared_buffers=512MB', 'max_wal_size=2GB');
my $c = MtmCluster->new(nodes => 2, mode => 'eventual', set => \@settings);

# The nodes log in by TCP, and nobody else does
s/host=\S+/host=$c->{dir}/ for @{ $c->{uris} };

sub let_nodes_in
{
	my ($method) = @_;
	for my $node ($c->nodes)
	{
		my $file = $c->data_directory($node) . '/pg_hba.conf';
		open my $f, '>', $file or die "$file: $!";
		print $f "local all all trust\nhost all all 127.0.0.1/32 $method\n";
		close $f or die "$file: $!";
		$c->query($node, 'SELECT pg_reload_conf()');
		$c->query($node, 'SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE client_addr IS NOT NULL') if $method eq 'reject';
	}
	return;
}

# Returns what waits for it, and tells how many transactions there were
sub start_pgbench
{
	my ($uri, @arguments) = @_;
	open my $out, '-|', pg_program('pgbench'), '-n', '-M', 'prepared', @arguments, $uri or die "pgbench: $!";
	return sub {
		my $text = do { local $/; <$out> };
		close $out or die "pgbench: $text";
		return ($text =~ /actually processed: (\d+)/)[0];
	};
}

sub journal_mb
{
	my ($node) = @_;
	return $c->query($node, q{SELECT sum(pg_total_relation_size(oid)) / 1048576 FROM pg_class
		WHERE relnamespace = 'mtm'::regnamespace AND relname ~ '^(journal|row_versions)\d$'});
}

sub tell_sizes
{
	my ($node) = @_;
	my $memory_kb = max(map { my $f; open($f, '<', "/proc/$_/status") ? map { /^RssAnon:\s+(\d+)/ } <$f> : () } $c->pids($node));
	return tell_that('node %d: journal with versions and indexes %d MB, WAL %d MB, largest process %d MB', $node, journal_mb($node),
		$c->query($node, 'SELECT sum(size) / 1048576 FROM pg_ls_waldir()'), $memory_kb / 1024);
}

sub write_both
{
	my @ends = map { start_pgbench($c->uri($_), '-N', '-c', 4, '-T', $options{seconds}) } $c->nodes;
	return tell_that('%d and %d transactions in %d s', (map { $_->() } @ends), $options{seconds});
}

sub tell_ratio
{
	my ($when, @uris) = @_;
	my @ratios = sort { $a <=> $b } map {
		my %done = map { $_ => start_pgbench($_, '-N', '-c', 4, '-T', 1)->() } $_ % 2 ? @uris : reverse @uris;
		$done{ $uris[0] } / $done{ $uris[1] };
	} 1 .. 21;
	return tell_that('pgbench -N %s: %.2f of a stock server (%.2f to %.2f)', $when, @ratios[ 10, 0, -1 ]);
}

# After a checkpoint the first change of a page writes all of it into the WAL: of a row's version, too
sub tell_speed
{
	my ($stock, $when) = @_;
	my @uris = ($c->uri(1), $stock->uri =~ s/host=\S+/host=$stock->{dir}/r);
	my $on_both = sub { my @sql = @_; run_as_server(pg_program('psql'), '-Xq', '-d', $_, map { ('-c', $_) } @sql) for @uris };
	$on_both->('VACUUM pgbench_accounts', 'CHECKPOINT');
	tell_ratio("$when, right after a checkpoint", @uris);
	$on_both->('UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid % 20 = 0');
	return tell_ratio("$when, when the pages were written since", @uris);
}

sub write_many
{
	my $stock = MtmServer->new(conf => \@settings);
	my $script = "$c->{dir}/thousand.sql";
	open my $f, '>', $script or die "$script: $!";
	print $f <<'SQL';
\set first random(1, 999501)
BEGIN;
UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid BETWEEN :first AND :first + 499;
INSERT INTO pgbench_history SELECT 1, 1, :first + g, 1, now() FROM generate_series(1, 400) g;
INSERT INTO orders (account) SELECT :first + g FROM generate_series(1, 100) g;
COMMIT;
SQL
	close $f or die "$script: $!";
	run_as_server(pg_program('pgbench'), '-i', '-q', '-s', 10, '-F', 80, $stock->uri);
	run_as_server(pg_program('psql'), '-Xq', '-d', $stock->uri, '-c', ORDERS);
	tell_speed($stock, 'at first');
	my $began = time;
	# the same on both, so that their tables have grown alike
	my @ends = map { start_pgbench($_, '-f', $script, '-t', ceil($options{changes} / 1000), '--random-seed=1') } $c->uri(1), $stock->uri;
	my ($transactions) = map { $_->() } @ends;
	tell_that('%d changes in %d s', $transactions * 1000, time - $began);
	return tell_speed($stock, 'with that journal');
}

run_as_server(pg_program('pgbench'), '-i', '-q', '-s', 10, '-F', 80, $c->uri(1));
$c->query(1, ORDERS);
$c->sync;
let_nodes_in('reject');
$options{seconds} ? write_both() : write_many();
is($c->query($_, 'SELECT connected FROM mtm.status()'), "{$_}", "node $_ is alone") for $c->nodes;
tell_sizes($_) for $c->nodes;

my $began = time;
let_nodes_in('trust');
$c->query($_, 'SELECT mtm.wait_for_others(mtm.journal_position())') for $c->nodes;
tell_that('merged in %d s, with %d conflicts', time - $began, $c->query(1, 'SELECT count(*) FROM mtm.conflict_history'));
ok(poll_until(sub { all { journal_mb($_) < SMALL_MB } $c->nodes }), 'the journals shrink');
tell_sizes($_) for $c->nodes;
for my $table (qw(pgbench_accounts pgbench_history orders))
{
	my @sums = map { $c->query($_, "SELECT count(*), sum(hash_record_extended(t, 0)) FROM $table t") } $c->nodes;
	is($sums[0], $sums[1], "$table is the same on both");
}

done_testing;
