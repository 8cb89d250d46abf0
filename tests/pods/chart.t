# The Helm chart passes the linter, renders the same every time, and refuses values that cannot work.
use strict;
use warnings;

use File::Temp qw(tempdir);
use FindBin;
use IPC::Run qw(run);
use JSON::PP qw(encode_json);
use Test::More;

my $top = "$FindBin::Bin/../..";
my $chart = "$top/packaging/helm/multimaster";
my $scratch = tempdir(CLEANUP => 1);
chomp(my $programs = qx($FindBin::Bin/programs.sh helm));
BAIL_OUT('Helm is missing') if $? != 0;
$ENV{$_} = $scratch for qw(HOME XDG_CACHE_HOME XDG_CONFIG_HOME XDG_DATA_HOME);

# Returns the output, and the errors if it has failed
sub helm
{
	my ($values, @arguments) = @_;
	my $ok = run([ "$programs/helm", @arguments, $chart, '-f', '-' ], \encode_json($values), \my $out, \my $err);
	return ($out, $ok ? '' : "$out$err");
}

sub render
{
	my ($values, @files) = @_;
	my ($out, $error) = helm($values, qw(template db -n shop), map { ('-s', "templates/$_") } @files);
	die $error if $error;
	return $out;
}

sub slurp { my ($path) = @_; open my $file, '<', $path or die "$path: $!"; local $/; return <$file>; }
sub kinds { my ($text) = @_; my %n; $n{$_}++ for $text =~ /^kind: (\w+)/mg; return join ' ', map { "$n{$_} $_" } sort keys %n; }

my $on = { enabled => JSON::PP::true };
my %everything = (
	tls => { %$on, issuerRef => { name => 'ca', kind => 'ClusterIssuer' } },
	backup => { %$on, existingSecret => 'keys', config => { 'repo1-type' => 's3', 'repo1-path' => '/shop' } },
	restore => { volumeSnapshot => 'nightly', script => "SELECT '{{ 1 }}'" },
	pooler => $on,
	monitoring => { podMonitor => { %$on, labels => { release => 'prometheus' } }, prometheusRule => $on, dashboard => $on },
	settings => { effective_cache_size => 2_000_000, jit => JSON::PP::false },
	commonLabels => { team => 'shop' },
	enabled => JSON::PP::true,    # the condition of a parent chart
	podAntiAffinity => 'soft');

for my $case ([ 'default values', {} ], [ 'all features', \%everything ])
{
	my ($name, $values) = @$case;
	is((helm($values, qw(lint --strict)))[1], '', "$name: the linter passes");
	is(render($values), render($values), "$name: two renderings are the same");
}
is(kinds(render({})), '2 ConfigMap 1 Deployment 1 Job 2 PodDisruptionBudget 1 Role 1 RoleBinding 6 Service 1 ServiceAccount 1 StatefulSet',
	'by default, it needs no custom resource and renders no Secret');
like(kinds(render(\%everything)), qr/1 Certificate 4 ConfigMap 2 Deployment 1 Job 1 PersistentVolumeClaim 3 PodDisruptionBudget 1 PodMonitor 1 PrometheusRule/,
	'values turn on the rest');
like(render(\%everything), qr/^ +effective_cache_size=2000000\n +jit=false$/m, 'numbers and Booleans are valid settings');
is(scalar(() = render(\%everything, 'monitoring.yaml') =~ /- alert: /g), scalar(() = slurp("$top/packaging/monitoring/alerts.yml") =~ /- alert: /g),
	'all alerts are included');

my ($version) = slurp("$top/core/base/version.h") =~ /define MTM_VERSION\s+"(.*)"/;
like(render({}), qr/image: "multimaster:\Q$version\E-pg18"/, 'the default image has this release and PostgreSQL 18');

sub pod_templates { my ($values) = @_; return join '', render($values, qw(nodes.yaml proxy.yaml)) =~ /^  template:\n(?:    .*\n)+/mg; }
like(pod_templates({}), qr/name: node\n.*name: haproxy\n/s, 'the pod templates are found');
is(pod_templates($_->[1]), pod_templates({}), "$_->[0] restarts no pod")
  for [ 'scaling', { replicaCount => 5 } ], [ 'a rule', { accessRules => ['host all all all reject'] } ],
  [ 'choosing the data', { restore => { from => 'none' } } ];

for my $case (
	[ { replicaCount => 2 }, qr/replicaCount/ ],
	[ { replicas => 5 }, qr/replicas/ ],
	[ { settings => { work_mem => "1MB\nfsync=off" } }, qr/work_mem/ ],
	[ { settings => { Port => 1 } }, qr/settings.Port cannot be set/ ],
	[ { settings => { shared_preload_libraries => 'pg_cron' } }, qr/must list multimaster first/ ],
	[ { app => { user => 'postgres' } }, qr/superusers/ ],
	[ { app => { database => "a'b" } }, qr/database/ ],
	[ { tls => $on }, qr/tls.existingSecret or tls.issuerRef/ ],
	[ { backup => $on }, qr/need a repository/ ],
	[ { restore => { from => 'latest' } }, qr/need a repository/ ])
{
	like((helm($case->[0], qw(template db)))[1], $case->[1], encode_json($case->[0]) . ' is refused');
}

done_testing();
