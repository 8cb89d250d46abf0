# List-append histories over three nodes, judged by histcheck: snapshot
# isolation with session order under REPEATABLE READ; under READ COMMITTED
# nothing acknowledged is lost and nothing diverges; with strong reads what was
# committed before a transaction began is seen by it on any node.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(short_tempdir);
use Test::More;

my $c = MtmCluster->new;
my $dir = short_tempdir();
my $deadlocks = "SET deadlock_timeout = '50ms'";

for my $run (
	[ 'repeatable read', 'rr', 1, [ '--level', 'rr' ], {} ],
	[ 'repeatable read, many clients', 'rr', 0.5, [ '--level', 'rr' ], { clients_per_node => 8 } ],
	[ 'read committed', 'rc', 1, [ '--level', 'rc' ], {} ],
	[ 'strong reads', 'rr', 0.5, [ '--level', 'rr', '--realtime' ],
		{ set => "$deadlocks; SET multimaster.read_consistency = strong", blocks => undef } ],
	# Not in real time: others may read a commit on its node before it is on all
	[ 'commits that wait for all nodes', 'rr', 0.5, [ '--level', 'rr' ],
		{ set => "$deadlocks; SET multimaster.commit_wait = 'all'" } ])
{
	my ($name, $isolation, $factor, $arguments, $options) = @$run;
	my $file = "$dir/history.json";
	my $load = $c->start_load('append', isolation => $isolation, seconds => search_seconds($factor) + $TIMEOUT, clients_per_node => 3,
		history => $file, %$options);
	sleep search_seconds($factor);
	$c->wait_for_commits(40);
	$load->('end');
	my $summary = $load->();
	MtmCluster::load_is_fine($summary, "$name: load");
	cmp_ok($summary->{commits}, '>', 100, "$name: enough was committed");
	MtmCluster::history_is_fine($file, "$name: history", @$arguments);
}
$c->is_identical('at the end');

done_testing();
