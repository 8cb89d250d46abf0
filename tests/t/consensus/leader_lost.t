# A leader that is gone is noticed by its closed connections, not by its silence:
# with a heartbeat timeout of 20 s the others still go on at once, whether the
# whole server was killed or only its consensus worker ended.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use List::Util qw(all);
use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep);

my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=20s' ]);

sub leader
{
	my $leader;
	poll_until(sub { $leader = eval { $c->query(1, 'SELECT leader_id FROM mtm.status()') } });
	return $leader;
}

sub commits { my ($node) = @_; return ($c->try_anyway($node, 'SELECT commits FROM mtm.stat_node'))[0] || 0; }

for my $case (
	[ 'the consensus worker of the leader ends', sub {
		my ($node) = @_;
		$c->query($node, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type LIKE 'multimaster consensus%'");
	} ],
	[ 'the server of the leader is killed', sub { my ($node) = @_; $c->kill($node); } ])
{
	my ($what, $harm) = @$case;
	my $leader = leader();
	my @others = grep { $_ != $leader } $c->nodes;
	my $load = $c->start_load('set', seconds => 60, reconnect => undef, isolation => 'rc');

	$c->wait_for_commits(50);
	my %logged = map { $_ => length $c->log($_) } @others;
	$harm->($leader);
	# more than what was under way
	my %before = map { $_ => commits($_) } @others;
	ok(poll_until(sub { all { commits($_) > $before{$_} + 20 } @others }), "$what: the others go on");
	my ($term, $next) = split /\|/, $c->query($others[0], 'SELECT gen_num, leader_id FROM mtm.status()');
	my $logs = join '', map { substr $c->log($_), $logged{$_} } @others;
	like($logs, qr/no leader: the connection to node $leader was lost/, "$what: the reason is logged");
	like($c->log($next), qr/starting an election for term $term: \w/, "$what: so is the election");
	like($logs, qr/node $next is the leader in term $term$/m, "$what: and its result");
	$c->start($leader) if $what =~ /killed/;
	sleep 1;
	$load->('end');
	my $summary = $load->();
	MtmCluster::load_is_fine($summary, "$what: nothing is lost");
	for my $node (@others)
	{
		my $gap = $summary->{nodes}[ $node - 1 ]{longest_gap_ms};
		note("node $node stood still for $gap ms");
		record_speed($gap, '<', 7000, "$what: pause of node $node, ms");
	}
	ok($c->wait_online, "$what: all online again");
}
$c->is_identical('after two leaders were lost');

done_testing();
