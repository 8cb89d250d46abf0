# Every shipped alerting rule fires when it should, and only then, according to Prometheus's promtool.
# The rules and the dashboard use only metrics that the product exports.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(pairs uniq);
use MtmAlerts qw(rules_file test_rules);
use Test::More;

my $top = "$FindBin::Bin/../../..";
my $day = 86400;

sub text_of { local (@ARGV, $/) = @_; return scalar <>; }

# The alert, after how many seconds it fires, a series with a harmless and an alarming value, and further series with
# their values.  "0+N" grows by N in each step.  promtool's clock starts at 0.
my @cases = (
	[ NoMajority => 10, 'mtm_quorum{node="1"}', 1, 0, 'mtm_quorum{node="2"}' => 0 ],
	[ NoMajority => 10, 'mtm_quorum', 1, undef ],
	[ TwoWriters => 10, 'mtm_writer{node="1"}', 0, 1, 'mtm_writer{node="2"}' => 1, 'mtm_writer{cluster="other"}' => 1, 'mtm_writer{node="0"}' => 'NaN' ],
	[ NoWriter => 30, 'mtm_writer{node="1"}', 1, 0, 'mtm_writer{node="2"}' => 0, 'mtm_writer{cluster="other"}' => 1, 'mtm_writer{node="0"}' => 'NaN' ],
	[ NodeNotOnline => 60, 'mtm_node_state_code', 4, 3 ],
	[ NodeNotOnline => 60, 'mtm_node_state_code', 'NaN', -1 ],
	[ NodeNotOnline => 60, 'up{job="multimaster"}', 1, 0, 'up{job="other"}' => 0 ],
	[ LinkBroken => 60, 'mtm_broken_links', 0, 1 ],
	[ LoginFails => 60, 'mtm_failing_logins', 0, 1 ],
	[ StartObstacle => 300, 'mtm_start_obstacle', 0, 1 ],
	[ ApplyLag => 60, 'mtm_apply_lag_seconds', 10, 11 ],
	[ WritesThrottled => 300, 'mtm_throttled', 0, 1 ],
	[ WritesStopped => 10, 'mtm_throttle_stopped', 0, 1 ],
	[ CannotApply => 0, 'mtm_apply_error_seconds', 30, 31 ],
	[ NodesDiffer => 0, 'mtm_unresolved_differences', 0, 1 ],
	[ RowsOverwritten => 0, 'mtm_unacknowledged_differences', 0, 1 ],
	[ TriggerOrIndexFailed => 0, 'mtm_apply_failures', 0, 1 ],
	[ NodeNeedsResume => 0, 'mtm_quarantined', 0, 1 ],
	[ NodeNeedsResume => 0, 'mtm_apply_stopped', 0, 1 ],
	[ NotFoundEqual => $day, 'mtm_last_equal_timestamp_seconds', -8 * $day, -16 * $day, mtm_members => 3 ],
	[ NotFoundEqual => $day, 'mtm_members', 1, 2, mtm_last_equal_timestamp_seconds => -16 * $day ],
	[ ArchivingFailed => 300, 'mtm_archiving_failed', 0, 1 ],
	[ BackupFailed => 900, 'mtm_backup_failed', 0, 1 ],
	[ BackupOld => 900, 'mtm_backup_overdue', 0, 1 ],
	[ CertificateExpiring => 300, 'mtm_certificate_valid_seconds', 31 * $day, 29 * $day ],
	[ CertificateExpiring => 300, 'mtm_certificate_valid_seconds', -1, 1 ],
	[ CertificateExpired => 10, 'mtm_certificate_valid_seconds', 1, -1, 'mtm_certificate_valid_seconds{kind="client"}' => 'NaN' ],
	[ CertificateNotLoaded => 60, 'mtm_certificate_reload_failed', 0, 1 ],
	[ DiskLow => 300, 'mtm_disk_low', 0, 1, mtm_disk_full => 0 ],
	[ DiskLow => 300, 'mtm_disk_full', 1, 0, mtm_disk_low => 1 ],
	[ DiskFull => 10, 'mtm_disk_full', 0, 1 ],
	[ DiskUnresponsive => 60, 'mtm_disk_unresponsive', 0, 1 ],
	[ DamagedPages => 0, 'mtm_checksum_failures', 0, 1 ],
	[ NearWraparound => 300, 'mtm_near_wraparound', 0, 1 ],
	[ MinorVersionsDiffer => $day, 'mtm_minor_versions_differ', 0, 1 ],
	[ SlotStalled => 900, 'mtm_stalled_slots', 0, 1 ],
	[ SlotCannotFailOver => 900, 'mtm_failover_slot_copies', 2, 1 ],
	[ SubscriptionDown => 300, 'mtm_subscription_up', 1, 0 ],
	[ LogicalReplicationLags => 900, 'mtm_failover_slot_lag_bytes', 1e9, 2e9 ],
	[ LogicalReplicationLags => 900, 'mtm_subscription_lag_bytes', 1e9, 2e9 ],
	[ LogicalReplicationLags => 900, 'mtm_subscription_retained_bytes', 1e10, 2e10 ],
	[ StandbyFailing => 300, 'mtm_failing_standbys', 0, 1 ],
	[ RebuildUnfinished => 3600, 'mtm_unfinished_rebuilds', 0, 1 ],
	[ ManyConflicts => 600, 'mtm_commits_total{outcome="conflict"}', '0+9', '0+11', 'mtm_commits_total{outcome="committed"}' => '0+100' ],
	[ SlowCommits => 300, 'mtm_commit_latency_seconds_bucket{phase="total",le="0.5"}', '0+995', '0+980',
		map { (qq(mtm_commit_latency_seconds_bucket{phase="total",le="$_"}) => '0+1000') } 1, '+Inf' ]);

my $rules = text_of(rules_file());
my @alerts = sort $rules =~ /- alert: (\w+)/g;
my ($listed) = text_of("$top/docs/monitoring.md") =~ /^\| Subject \| Alerts \|\n((?:\|.*\n)+)/m;
is_deeply([ sort(uniq(map { $_->[0] } @cases)) ], \@alerts, 'every rule has a case');
is_deeply([ sort $listed =~ /`(\w+)`/g ], \@alerts, 'and is in the manual');

my %exported = map { $_ => 1 } text_of("$top/ext/multimaster/src/admin/http/metrics.c") =~ /"((?:mtm|pg)_\w+)"/g;
for my $file (qw(alerts.yml dashboard.json))
{
	my @used = map { /\b((?:mtm|pg)_\w+)/g } text_of("$top/packaging/monitoring/$file") =~ /\bexpr"?: (.*)/g or die "no metrics in $file";
	is_deeply([ grep { !$exported{$_} } @used ], [], "the product exports the metrics of $file");
}

# Seven steps of these series.  The delay of a rule takes five, and a rate needs one more.
sub group
{
	my ($name, $alert, $step, $firing, @series) = @_;
	return {
		name => $name,
		input_series => [ map { +{ series => $_->[0], values => $_->[1] =~ /\+/ ? "$_->[1]x6" : join ' ', ($_->[1]) x 7 } }
			grep { defined $_->[1] } pairs @series ],
		promql_expr_test => [ map { +{ expr => "count(ALERTS{alertname='$alert',alertstate='firing'}) or vector(0)", eval_time => $_ * $step . 's',
			exp_samples => [ { labels => '{}', value => $firing->{$_} } ] } } sort keys %$firing ] };
}

for my $delay (uniq map { $_->[1] } @cases)
{
	my $step = $delay / 5 || 1;
	my @these = grep { $_->[1] == $delay } @cases;
	my ($passed, $output) = test_rules("${step}s", map {
		my ($alert, undef, $series, $harmless, $alarming, @others) = @$_;
		(group("harmless $series", $alert, $step, { 6 => 0 }, $series => $harmless, @others),
			group("alarming $series", $alert, $step, { 4 => $delay ? 0 : 1, 6 => 1 }, $series => $alarming, @others))
	} @these);
	ok($passed, "after $delay s, and only if there is a cause: " . join ', ', uniq map { $_->[0] } @these) or diag($output);
}

done_testing();
