# A major upgrade under pgbench behind the generated PgBouncer and HAProxy: with three nodes, with
# two and a referee, and in an asynchronous cluster.  pgbench's own counts are the oracle.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmMajor;
use MtmServer qw(pg_program);
use Test::More;

my %running;
END { kill 'KILL', keys %running; }

# Returns a function that ends the run and returns its number of commits
sub start_pgbench
{
	my ($c, $front) = @_;
	my $pid = open(my $out, '-|', pg_program('pgbench'), '-n', '-c3', '-R40', '-T3600', '--failures-detailed', $c->proxy_uri($front))
	  or die "pgbench: $!";
	$running{$pid} = $out;    # if the test dies, closing it would wait for pgbench
	return sub {
		kill 'ALRM', $pid;
		my $text = do { local $/; <$out> };
		close $out;
		delete $running{$pid};
		# any error other than 40001 and 40P01 aborts its client
		is($?, 0, "$front: no client of pgbench was aborted") or diag($text);
		like($text, qr/deadlock failures: 0 /, "$front: nor was there a deadlock");
		note(join "\n", $text =~ /^(number of (?:transactions act|serial).*)/mg);
		return ($text =~ /actually processed: (\d+)/)[0];
	};
}

sub commits_continue
{
	my ($c, $node) = @_;
	my $count = sub { $c->query($node, 'SELECT count(*) FROM pgbench_history') };
	my $before = $count->();
	ok(poll_until(sub { $count->() > $before + 100 }), "node $node gets new transactions");
}

sub replace_referee
{
	my ($c) = @_;
	mtm_is('a referee is not converted', 6, qr/referee can keep its version/,
		'node', 'upgrade', '--dir', "$c->{dir}/referee", '--pgbin', $new_pgbin, '--sandbox', $c->{dir}, '--check');
	$c->kill(1);
	ok(poll_until(sub { ($c->try(2, 'INSERT INTO later VALUES (1)'))[1] eq '' }), 'the old referee still makes a majority');
	$c->start(1);
	ok($c->wait_online, 'the sandbox starts an upgraded node');

	my $dir = "$c->{dir}/referee";
	$c->home->query(1, 'SELECT mtm.drop_referee()');
	$c->stop('referee');
	rename $dir, "$dir.old" or die "rename: $!";
	MtmServer::run_as_server("$new_pgbin/initdb", '-N', '-A', 'trust', '-U', 'postgres', $dir);
	MtmServer::run_as_server('cp', "$dir.old/postgresql.conf", $dir);
	$c->start('referee');
	$c->query('referee', 'CREATE EXTENSION referee');
	$c->home->query(1, "SELECT mtm.add_referee('" . $c->uri('referee') . "')");
	is(version_of($c, 'referee'), $new_version, 'a referee of the new version replaces it');
}

for my $kind ([ mode => 'eventual' ], [ nodes => 3 ], [ referee => 1 ])
{
	note("@$kind");
	my $c = MtmCluster->new(@$kind, proxy => 1, balance => 'connection', set => ['multimaster.heartbeat_recv_timeout=5s']);
	my %balances = (accounts => 'abalance', tellers => 'tbalance', branches => 'bbalance');
	my ($code, $text) = MtmCluster::run_program(pg_program('pgbench'), '-iq', '-s2', $c->uri(1));
	die $text if $code != 0;
	$c->query(1, 'ALTER TABLE pgbench_history ADD id bigserial PRIMARY KEY');
	if ($c->{mode} eq 'eventual')
	{
		$c->query(1, "ALTER TABLE pgbench_$_ ALTER $balances{$_} SET NOT NULL; SELECT mtm.set_delta_column('pgbench_$_', '$balances{$_}')")
		  for sort keys %balances;
	}
	$c->sync;

	# Only with transaction pooling do the clients stay connected while their node drains
	psql_ok($c->proxy_uri('any') . ' dbname=pgbouncer', 'SET pool_mode = transaction');

	# an asynchronous cluster has no single writer
	my @loads = map { start_pgbench($c, $_) } 'any', $c->{mode} eq 'eventual' ? 'any' : 'writer';
	commits_continue($c, 1);
	cluster_ok($c, 'upgrade', 'begin', '--to', $new_version);
	like(($c->try(2, 'CREATE TABLE later (a int)'))[1], qr/^55000.*during a major upgrade/, 'DDL is refused');
	for my $node ($c->nodes)
	{
		if ($node == $c->{nodes} && $c->{mode} ne 'eventual')
		{
			ok(poll_until(sub { $c->query($node, 'SELECT service FROM mtm.status()') eq 'draining' }), 'the last old node drains');
			commits_continue($c, $node);
		}
		if ($node == 1)
		{
			my (undef, $said, @calls) = mtm_until_step('KILL', 1, 'restore_position', '^$', upgrade_words($c, $node));
			is(scalar @calls, 1, 'the first attempt is killed') or diag($said);
		}
		upgrade_ok($c, $node);
		commits_continue($c, $node);
		my $upgraded = join ', ', 1 .. $node;
		mtm_is('status', 0, qr/to $new_version is in progress.*Upgraded nodes: $upgraded\./, 'status', '--wait', '--sandbox', $c->{dir});
	}
	cluster_ok($c, 'upgrade', 'finish');
	commits_continue($c, 1);

	my $commits = 0;
	$commits += $_->() for @loads;
	$c->everywhere_is('SELECT count(*) FROM pgbench_history', $commits, "all nodes have exactly the $commits acknowledged commits");
	$c->everywhere_is("SELECT sum($balances{$_}) - (SELECT sum(delta) FROM pgbench_history) FROM pgbench_$_", 0, "the $_ add up")
	  for sort keys %balances;
	$c->query(2, 'CREATE TABLE later (a int)');
	replace_referee($c) if $c->{referee};
	cluster_ok($c, 'verify');
	unlike(mtm_ok('status at the end', 'status', '--wait', '--sandbox', $c->{dir}), qr/upgrade|draining/, 'shows no trace of the upgrade');
	$c->destroy;
}

done_testing();
