# Random DDL from all nodes while pgbench runs on all: no statement starves,
# no client sees an error but 40001 and 40P01, and the nodes are identical afterwards.
#
# MTM_TEST_SEED chooses the statements, and DDL_STATEMENTS how many.  The default is 60,
# or 200 if MTM_TEST_SECONDS is at least 60.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(pg_program);
use Test::More;
use Time::HiRes qw(sleep time);

my $statements = $ENV{DDL_STATEMENTS} // (load_seconds() >= 60 ? 200 : 60);
srand $SEED;

# a machine that stalls for a second must not look like a lost majority
my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=5s']);

sub start
{
	my (@command) = @_;
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec @command or exit 127;
	}
	return [ $pid, $out ];
}

sub finish
{
	my ($running) = @_;
	my $out = $running->[1];
	my $text = do { local $/; <$out> } // '';
	close $out;
	return ($? >> 8, $text);
}

# A random statement of a node.  Tables t_NODE_I are its own; those of pgbench
# belong to all.
sub statement
{
	my ($node) = @_;
	my $i = int rand 3;
	my $own = "t_${node}_$i";
	my $shared = (qw(pgbench_history pgbench_tellers pgbench_branches))[ rand 3 ];
	my @choice = (
		"CREATE TABLE IF NOT EXISTS $own (id int PRIMARY KEY, v text DEFAULT 'x', n int)",
		"CREATE TABLE IF NOT EXISTS $own (id int PRIMARY KEY, v text DEFAULT 'x', n int)",
		"ALTER TABLE IF EXISTS $own ADD COLUMN IF NOT EXISTS r float8 DEFAULT random()",
		"ALTER TABLE IF EXISTS $own DROP COLUMN IF EXISTS r",
		"ALTER TABLE IF EXISTS $own ALTER COLUMN n TYPE bigint",
		"DO \$\$ BEGIN IF to_regclass('$own') IS NOT NULL THEN INSERT INTO $own (id, n) SELECT i, i FROM generate_series(1, 50) i"
			. " ON CONFLICT (id) DO UPDATE SET v = excluded.v || $own.v; END IF; END \$\$",
		"DO \$\$ BEGIN IF to_regclass('$own') IS NOT NULL THEN CREATE INDEX IF NOT EXISTS ${own}_n ON $own (n); END IF; END \$\$",
		"DROP INDEX IF EXISTS ${own}_n",
		"DROP TABLE IF EXISTS $own",
		"CREATE OR REPLACE VIEW v_$node AS SELECT " . int(rand 100) . " AS a",
		"CREATE OR REPLACE FUNCTION f_$node() RETURNS int LANGUAGE sql AS 'SELECT " . int(rand 100) . "'",
		"ALTER TABLE $shared ADD COLUMN IF NOT EXISTS c_$node int DEFAULT 5",
		"ALTER TABLE $shared DROP COLUMN IF EXISTS c_$node",
		"CREATE INDEX IF NOT EXISTS i_$node ON pgbench_tellers (bid)",
		"DROP INDEX IF EXISTS i_$node",
		"COMMENT ON TABLE $shared IS 'of node $node'",
		"GRANT SELECT ON $shared TO PUBLIC",
		"ALTER TABLE $shared SET (fillfactor = " . (50 + int rand 50) . ")",
	);
	return $choice[ rand @choice ];
}

# A node's statements, each tried until it succeeds; prints what went wrong
sub run_ddl
{
	my ($node, $n) = @_;
	my ($longest, $retries, $errors) = (0, 0, 0);
	for (1 .. $n)
	{
		my $sql = statement($node);
		my $started = time;
		for (;;)
		{
			my (undef, $error) = $c->try($node, $sql);
			last if $error eq '';
			if ($error !~ /^40(001|P01):/ || time - $started > $TIMEOUT)
			{
				print "node $node: $sql: $error\n";
				$errors++;
				last;
			}
			$retries++;
			sleep 0.01 + rand 0.05;
		}
		my $took = time - $started;
		$longest = $took if $took > $longest;
	}
	printf "longest %.1f retries %d errors %d\n", $longest, $retries, $errors;
}

my (undef, $text) = finish(start(pg_program('pgbench'), '-i', '-q', '-s', 2, $c->uri(1)));
$c->everywhere_is('SELECT count(*) FROM pgbench_accounts', 200000, 'tables are on all nodes') or diag($text);

my @pgbench = map {
	start(pg_program('pgbench'), '-n', '-b', 'tpcb-like', '-c', 3, '-T', 600, '--max-tries=0', $c->uri($_))
} $c->nodes;
my @ddl;
for my $node ($c->nodes)
{
	my $node_seed = int rand 1000000;
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		srand $node_seed;
		run_ddl($node, int($statements / 3));
		close STDOUT;
		require POSIX;
		POSIX::_exit(0);
	}
	push @ddl, [ $pid, $out ];
}

my ($longest, $retries) = (0, 0);
for my $node ($c->nodes)
{
	my (undef, $said) = finish($ddl[ $node - 1 ]);
	my ($took, $again, $errors) = $said =~ /longest ([\d.]+) retries (\d+) errors (\d+)/;
	is($errors, 0, "statements of node $node: no error but 40001 and 40P01") or diag($said);
	$longest = $took if ($took // 1e9) > $longest;
	$retries += $again // 0;
}
record_speed($longest, '<=', 10, 'longest DDL under load with its retries, s');
note(sprintf "%d statements, %d retries, longest %.1f s", 3 * int($statements / 3), $retries, $longest);

for my $node ($c->nodes)
{
	kill TERM => $pgbench[ $node - 1 ][0];
	my (undef, $said) = finish($pgbench[ $node - 1 ]);
	ok($said !~ /aborted|FATAL|PANIC|ERROR/, "pgbench on node $node: no error") or diag(substr $said, 0, 2000);
}
ok($c->query(1, 'SELECT count(*) FROM pgbench_history') > 0, 'pgbench did something meanwhile');
ok(poll_until(sub { !grep { ($c->try($_, 'SELECT mtm.ping()'))[0] ne 't' } $c->nodes }), 'all online');
$c->sync;
$c->everywhere_is('SELECT (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT sum(delta) FROM pgbench_history)', 't',
	'sums of balances are equal');
$c->is_identical('after DDL under load');

# The definitions as pg_dump sees them, without the key that differs each time
my @schemas = map {
	my (undef, $dump) = finish(start('pg_dump', '-s', $c->uri($_)));
	join '', grep { !/^\\(un)?restrict / } split /^/, $dump
} $c->nodes;
ok(length $schemas[0] > 1000 && $schemas[0] eq $schemas[$_], 'node ' . ($_ + 1) . ' has the schema of node 1') for 1, 2;

done_testing();
