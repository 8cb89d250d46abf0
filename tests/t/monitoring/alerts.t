# The manual's alerting rules about differences and backups, evaluated by Prometheus's promtool.
use strict;
use warnings;

use File::Temp qw(tempdir);
use FindBin;
use JSON::PP;
use Test::More;

plan skip_all => 'promtool is not installed' if system('command -v promtool > /dev/null') != 0;

my $dir = tempdir(CLEANUP => 1);

sub write_file
{
	my ($name, $text) = @_;
	open my $file, '>', "$dir/$name" or die $!;
	print $file $text;
	return close $file;
}

write_file('rules.yml', do { local (@ARGV, $/) = "$FindBin::Bin/../../../packaging/monitoring/alerts.yml"; <> });

# The alert, its metric, a harmless and an alarming value.  promtool's clock starts at 0.
for my $case ([ 'NodesDiffer', 'mtm_unresolved_differences', 0, 1 ], [ 'RowsOverwritten', 'mtm_unacknowledged_differences', 0, 1 ],
	[ 'NodeNeedsResume', 'mtm_quarantined', 0, 1 ], [ 'NodeNeedsResume', 'mtm_apply_stopped', 0, 1 ],
	[ 'ArchivingFailed', 'mtm_archiving_failed', 0, 1 ], [ 'SlotStalled', 'mtm_stalled_slots', 0, 1 ],
	[ 'SlotCannotFailOver', 'mtm_failover_slot_copies', 2, 1 ], [ 'SubscriptionDown', 'mtm_subscription_up', 1, 0 ],
	(map { [ 'LogicalReplicationLags', "mtm_${_}_bytes", 1e6, 2e10 ] } qw(failover_slot_lag subscription_lag subscription_retained)),
	[ 'RebuildUnfinished', 'mtm_unfinished_rebuilds', 0, 1 ],
	[ 'NotFoundEqual', 'mtm_last_equal_timestamp_seconds', -8 * 86400, -16 * 86400 ])
{
	my ($alert, $metric, $good, $bad) = @$case;
	my @series = map {
		({ series => "$metric\{cluster='$_->[0]'}", values => "$_->[1]+0x30" }, { series => "mtm_members{cluster='$_->[0]'}", values => '3+0x30' })
	} [ good => $good ], [ bad => $bad ];
	my $test = { expr => "count by (cluster) (ALERTS{alertname='$alert',alertstate='firing'})", eval_time => '26h',
		exp_samples => [ { labels => '{cluster="bad"}', value => 1 } ] };
	write_file('test.yml', encode_json({ rule_files => ['rules.yml'], evaluation_interval => '1h',
		tests => [ { interval => '1h', input_series => \@series, promql_expr_test => [$test] } ] }));
	my $output = qx(promtool test rules $dir/test.yml 2>&1);
	is($?, 0, "$alert fires for $metric = $bad, and not for $good") or diag($output);
}

done_testing();
