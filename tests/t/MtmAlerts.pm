# Evaluates the shipped alerting rules with Prometheus's promtool.
package MtmAlerts;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter 'import';
use File::Basename qw(dirname);
use File::Temp;
use JSON::PP;

our @EXPORT = qw(firing_alerts);
our @EXPORT_OK = qw(rules_file test_rules);

my $rules = abs_path(dirname(__FILE__) . '/../../packaging/monitoring/alerts.yml');

sub rules_file { return $rules; }

# Runs "promtool test rules" on groups of tests, in its format.  Returns whether they passed, and the output.
sub test_rules
{
	my ($interval, @groups) = @_;
	my $file = File::Temp->new(SUFFIX => '.yml');
	print $file encode_json({ rule_files => [$rules], evaluation_interval => $interval, tests => [ map { +{ interval => $interval, %$_ } } @groups ] });
	close $file or die "$file: $!";
	my $output = qx(promtool test rules $file 2>&1) // die "could not run promtool: $!";
	return ($? == 0, $output);
}

# The sorted names of the alerts that fire if these pages of /metrics, one for each node, stay
# as they are for three hours.  undef stands for a node that does not answer.
sub firing_alerts
{
	my @pages = @_;
	my @series;
	for my $i (0 .. $#pages)
	{
		my $target = qq(job="multimaster",instance="node$i");
		push @series, [ "up{$target}", defined $pages[$i] ? 1 : 0 ];
		for my $line (grep { !/^#/ } split /\n/, $pages[$i] // '')
		{
			my ($name, $labels, $value) = $line =~ /^(\w+)\{(.*)\} (\S+)$/ or die "not a sample: $line";

			# promtool's clock starts at 0
			$value -= time if $name =~ /_timestamp_seconds$/;
			push @series, [ "$name\{$target,$labels}", $value ];
		}
	}

	# promtool shows a result only if it is not the expected one
	my ($passed, $output) = test_rules('1h', {
		input_series => [ map { +{ series => $_->[0], values => join ' ', ($_->[1]) x 4 } } @series ],
		promql_expr_test => [ { expr => 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time => '3h', exp_samples => [] } ] });
	my @names = sort $output =~ /\{alertname="(\w+)"\}/g;
	die "promtool failed: $output" if !$passed && !@names;
	return @names;
}

1;
