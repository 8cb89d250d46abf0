# Every snapshot is a prefix of one order, while apply workers, appliers and a server are killed.
#
# Each client numbers its transactions.  A snapshot must have no gap in any client's numbers, and of any
# two snapshots on any nodes, one must contain the other.  In the end, each node must have exactly the
# transactions that pgbench saw commit.  Nodes 1 and 2 write; node 3 is also crashed.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use File::Temp;
use List::Util qw(any sum0);
use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep time);

my $SECONDS = load_seconds(2);
my $script = File::Temp->new;
print $script <<'SQL';
\set n :n + 1
\set client :node * 100 + :client_id
\set counter :node * 100 + random(1, 40)
\set kind random(1, 6)
BEGIN;
INSERT INTO event VALUES (:client, :n, :kind);
\if :kind = 1
UPDATE counter SET n = n + 1 WHERE id = :counter;
\elif :kind = 2
UPDATE keyless SET n = n + 1 WHERE id = :counter;
\elif :kind = 3
DELETE FROM token WHERE client = :client;
INSERT INTO token VALUES (:client * 1000000 + :n, :client);
\elif :kind = 4
NOTIFY news;
\endif
COMMIT;
SQL
close $script;

my $SNAPSHOT = <<'SQL';
SELECT (SELECT sum(n) FROM counter) = sum(ones) AND (SELECT sum(n) FROM keyless) = sum(twos) AND bool_and(count = max),
	string_agg(client || ' ' || count, ' ')
FROM (SELECT client, count(*), max(n), count(*) FILTER (WHERE kind = 1) ones, count(*) FILTER (WHERE kind = 2) twos
	FROM event GROUP BY client) e
SQL

sub create_cluster
{
	my (@settings) = @_;
	my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=10s', @settings,
		'multimaster.max_online_lag=-1' ]);
	$c->set_leader(1);
	$c->query(1, <<'SQL');
CREATE FUNCTION slowly(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.004); RETURN n; END';
CREATE TABLE event (client int, n int, kind int, PRIMARY KEY (client, n));
CREATE INDEX ON event (slowly(n)) WHERE kind = 5;
CREATE TABLE counter (id int PRIMARY KEY, n int);
INSERT INTO counter SELECT g, 0 FROM generate_series(1, 300) g;
CREATE TABLE keyless AS TABLE counter;
CREATE INDEX ON keyless (id);
CREATE TABLE token (id int8 PRIMARY KEY, client int UNIQUE);
SQL
	$c->sync;
	return $c;
}

sub start_clients
{
	my ($c, $node) = @_;
	open my $output, '-|', 'pgbench', '-n', '-c', 8, '-T', $SECONDS, '-f', "$script", '-Dn=0', "-Dnode=$node", '--max-tries=100', $c->uri($node)
		or die "pgbench: $!";
	return $output;
}

sub acknowledged
{
	my ($output) = @_;
	my $text = do { local $/; <$output> };
	close $output or die "pgbench failed: $text";
	return $text =~ /actually processed: (\d+)/;
}

# The number of snapshots that do not contain the next smaller one
sub out_of_order
{
	my @snapshots = sort { sum0(values %$a) <=> sum0(values %$b) } @_;
	return scalar grep {
		my ($smaller, $larger) = @snapshots[ $_ - 1, $_ ];
		any { $smaller->{$_} > ($larger->{$_} // 0) } keys %$smaller;
	} 1 .. $#snapshots;
}

for my $case ([qw(single replica)], [qw(random replica)], [qw(random logical)], [qw(no_dependencies replica)], [qw(off replica)])
{
	my $name = join ', ', @$case;
	my $c = create_cluster("multimaster.debug_parallel_apply=$case->[0]", "wal_level=$case->[1]");
	my %reader = map { $_ => $c->relaxed_session($_) } $c->nodes;
	my $listener = $c->session(2);
	$listener->query('LISTEN news');
	my @clients = map { start_clients($c, $_) } 1, 2;
	my @faults = (
		sub { kill 'TERM', $c->worker_pid(2, 'applier') },
		sub {
			local $ENV{PGOPTIONS} = '-c multimaster.allow_stale_reads=on';
			delete $reader{3};
			$c->kill(3);
			$c->start(3);
			$reader{3} = $c->relaxed_session(3);
		});
	my ($end, $signals, $broken, @snapshots) = (time + $SECONDS, 0, 0);

	while (time < $end)
	{
		for my $reader (values %reader)
		{
			my ($consistent, $counts) = split /\|/, $reader->query($SNAPSHOT);
			next unless $counts;
			$broken++ if $consistent ne 't';
			push @snapshots, { split ' ', $counts };
			my $function = rand() < 0.5 ? 'pg_terminate_backend' : 'pg_cancel_backend';
			$signals++ if rand() < 0.15 &&
				$reader->query("SELECT $function(pid) FROM (SELECT pid FROM mtm.apply_workers ORDER BY random() LIMIT 1) w") eq 't';
		}
		(shift @faults)->() if @faults && $end - time < @faults * $SECONDS / 3;
		sleep 0.02;
	}

	my $total = sum0(map { acknowledged($_) } @clients);
	$c->wait_online or timed_out('node 3 does not catch up');
	cmp_ok($signals, '>', 0, "$name: $signals workers were signaled");
	is($broken, 0, "$name: none of " . @snapshots . ' snapshots has a gap or part of a transaction');
	is(out_of_order(@snapshots), 0, "$name: all are prefixes of one order");
	$c->everywhere_is('SELECT count(*) FROM event', $total, "$name: every node has the $total acknowledged transactions");
	$c->everywhere_is("SELECT ok FROM ($SNAPSHOT) s (ok)", 't', "$name: no update was lost");
	$c->everywhere_is('SELECT count(*) FROM mtm.differences', 0, "$name: no difference was reported");
	is(scalar(() = $listener->query('SELECT') =~ /Asynchronous notification/g), $c->query(1, 'SELECT count(*) FROM event WHERE kind = 4'),
		"$name: each notification arrived once");
	$c->destroy;
}

# A frozen worker stops its node, which must say so
srand $SEED;
my $c = create_cluster('multimaster.debug_parallel_apply=single', 'multimaster.apply_error_timeout=1');
my $updates = 0;
my @workers;
poll_until(sub {
	$c->query(1, 'UPDATE counter SET n = ' . ++$updates . ' WHERE id = 1');
	@workers = split /\n/, $c->query(3, 'SELECT pid FROM mtm.apply_workers WHERE EXISTS (SELECT FROM mtm.apply_workers WHERE commits > 0)');
}) or timed_out('no worker starts');
$c->sync;
kill 'STOP', @workers;
$c->query(1, 'UPDATE counter SET n = n + 1 WHERE id = 1');
ok(poll_until(sub { $c->status_of(3) eq 'stuck' }), 'a node with a frozen worker is reported as stuck');
kill 'CONT', @workers;
ok($c->wait_online, 'it is online again when the worker continues');
$c->everywhere_is('SELECT n FROM counter WHERE id = 1', $updates + 1, 'and has the update');

done_testing;
