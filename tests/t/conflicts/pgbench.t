# pgbench on all three nodes at once: no error but serialization failures,
# which it tries again; afterwards all nodes are identical and the sums agree.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(pg_program);
use Test::More;

my $c = MtmCluster->new;
my $scale = $ENV{PGBENCH_SCALE} // (load_seconds() >= 60 ? 10 : 4);

# Several pgbench at once; the outputs
sub run_all
{
	my (@commands) = @_;
	my @running;
	for my $command (@commands)
	{
		my $pid = open(my $out, '-|') // die "fork: $!";
		if ($pid == 0)
		{
			open STDERR, '>&', \*STDOUT;
			exec pg_program('pgbench'), @$command or exit 127;
		}
		push @running, $out;
	}
	return map {
		my $out = $_;
		my $text = do { local $/; <$out> } // '';
		close $out;
		{ code => MtmVerdict::exit_code(), text => $text };
	} @running;
}

my ($init) = run_all([ '-i', '-q', '-s', $scale, $c->uri(1) ]);
is($init->{code}, 0, "pgbench -i -s $scale on node 1") or diag($init->{text});
$c->everywhere_is('SELECT count(*), (SELECT count(*) FROM pgbench_tellers) FROM pgbench_accounts',
	join('|', $scale * 100000, $scale * 10), 'tables are on all nodes');
$c->everywhere_is("SELECT count(*) FROM pg_constraint WHERE contype = 'p' AND conrelid::regclass::text LIKE 'pgbench%'", '3',
	'with their primary keys');

my $history = 0;
for my $run ([ 'TPC-B-like', 'tpcb-like', 'simple', 1 ], [ '-N', 'simple-update', 'simple', 1 ],
	[ 'TPC-B-like, prepared', 'tpcb-like', 'prepared', 0.5 ], [ '-N, extended', 'simple-update', 'extended', 0.5 ])
{
	my ($name, $builtin, $protocol, $factor) = @$run;
	my @results = run_all(map {
			[ '-n', '-b', $builtin, '-M', $protocol, '-c', 8, '-j', 2, '-T', search_seconds($factor), '--max-tries=0',
				'--failures-detailed', $c->uri($_) ]
		} $c->nodes);
	my ($done, $retried, $failed) = (0, 0, 0);
	for my $node ($c->nodes)
	{
		my $result = $results[ $node - 1 ];
		my ($transactions) = $result->{text} =~ /number of transactions actually processed: (\d+)/;
		ok($result->{code} == 0 && $transactions && $result->{text} !~ /abort|FATAL|PANIC|error:/i,
			"$name on node $node: no error") or diag($result->{text});
		$done += $transactions // 0;
		$retried += $1 if $result->{text} =~ /total number of retries: (\d+)/;
		$failed += $1 if $result->{text} =~ /number of failed transactions: (\d+)/;
	}
	note("$name: $done transactions on three nodes, $retried retries");
	is($failed, 0, "$name: no transaction failed for good");
	$history += $done;
	$c->everywhere_is('SELECT count(*) FROM pgbench_history', $history, "$name: every transaction is there, once");
	$c->everywhere_is('SELECT (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT sum(delta) FROM pgbench_history), '
			. '(SELECT sum(bbalance) FROM pgbench_branches) = (SELECT sum(tbalance) FROM pgbench_tellers)', 't|t',
		"$name: sums of balances are equal");
	$c->is_identical($name);
}
ok(poll_until(sub { !grep { ($c->try_anyway($_, 'SELECT mtm.ping()'))[0] ne 't' } $c->nodes }), 'all online');

done_testing();
