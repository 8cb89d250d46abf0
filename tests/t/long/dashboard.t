# A real Prometheus scrapes a standard cluster with TLS, backups, a failover slot and a subscription.
# Every query of the Grafana dashboard must return numbers, and the overview must follow an outage.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use File::Copy qw(cp);
use HTTP::Tiny;
use IPC::Run ();
use JSON::PP;
use MtmAlerts qw(rules_file);
use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports run_as_server);
use Test::More;

my $source = "$FindBin::Bin/../../..";
my $dashboard = decode_json(slurp("$source/packaging/monitoring/dashboard.json"));
my @panels = grep { $_->{type} ne 'row' } @{ $dashboard->{panels} };

sub write_file
{
	my ($path, $text) = @_;
	open my $file, '>', $path or die "$path: $!";
	print $file $text;
	close $file or die "$path: $!";
	return;
}

# --- the layout ---

my %taken;
for my $panel (@{ $dashboard->{panels} })
{
	my ($x, $y, $w, $h) = @{ $panel->{gridPos} }{qw(x y w h)};
	$taken{"id $panel->{id}"}++;
	$taken{ 'cell ' . ($x + $_ % $w) . ',' . ($y + int($_ / $w)) }++ for 0 .. $w * $h - 1;
}
is_deeply([ grep { $taken{$_} > 1 } keys %taken ], [], 'no two panels share an ID or a place');
is_deeply([ map { $_->{title} } grep { !$_->{description} || !$_->{fieldConfig}{defaults}{unit} || $_->{datasource}{uid} ne '${datasource}' } @panels ],
	[], 'each has a description, a unit and the chosen data source');

# --- the cluster ---

my $c = MtmCluster->new(nodes => 3, http => 1, cluster => 'standard',
	set => [ 'wal_level=logical', 'archive_mode=on', 'max_slot_wal_keep_size=1GB', 'multimaster.heartbeat_recv_timeout=3s' ]);
my $top = $c->{dir};
my $publisher = MtmServer->new(conf => ['wal_level = logical']);

# The servers' user may be unable to reach the source tree.
cp($ENV{MTM} // "$source/cli/mtm", "$top/mtm") or die $!;
write_file("$top/backrest.conf", join "\n", '[global]', "repo1-path=$top/repo", "lock-path=$top/lock", 'repo1-retention-full=2',
	'log-level-file=off', 'compress-type=lz4', "start-fast=y\n");
run_as_server('mkdir', "$top/repo");
mtm_ok('an authority', qw(cert init-ca), "$top.pki");
for my $node ($c->nodes)
{
	mtm_ok("a certificate for node $node", qw(cert issue), "$top.pki", "node$node", qw(--host 127.0.0.1 --install), $c->data_directory($node));
	$c->query($node, $_) for 'ALTER SYSTEM SET ssl = on',
	  "ALTER SYSTEM SET archive_command = 'PGBACKREST_CONFIG=$top/backrest.conf PGUSER=postgres $top/mtm backup pgbackrest-push %p'",
	  'SELECT pg_reload_conf()', 'SELECT pg_switch_wal()';
}
psql_ok($publisher->uri, 'CREATE TABLE prices (id int PRIMARY KEY)', 'CREATE PUBLICATION p FOR TABLE prices');
$c->query(1, $_) for 'CREATE TABLE prices (id int PRIMARY KEY)', 'CREATE TABLE orders (id serial PRIMARY KEY)',
  "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')", "CREATE SUBSCRIPTION s CONNECTION '@{[ $publisher->uri ]}' PUBLICATION p";
mtm_ok('a comparison', qw(cluster verify -d), $c->uri(1));

# --- Prometheus ---

my $address = '127.0.0.1:' . free_ports(1);
write_file("$top/prometheus.yml", encode_json({ global => { scrape_interval => '1s', evaluation_interval => '1s' }, rule_files => [ rules_file() ],
	scrape_configs => [ { job_name => 'multimaster', static_configs => [ { targets => [ map { '127.0.0.1:' . $c->http_port($_) } $c->nodes ] } ] } ] }));
my $prometheus = IPC::Run::start([ 'prometheus', "--config.file=$top/prometheus.yml", "--storage.tsdb.path=$top.tsdb", "--web.listen-address=$address" ],
	'>&', "$top/prometheus.log");
my $test_pid = $$;
END { local $?; $prometheus->kill_kill if $prometheus && $$ == $test_pid; }

my $http = HTTP::Tiny->new(no_proxy => '127.0.0.1');
my %variables = (__rate_interval => '15s');

# The series of a query, with the variables replaced as Grafana does
sub series
{
	my ($query) = @_;
	$query =~ s{\$(\w+)}{$variables{$1} // die "no variable $1"}ge;
	my $answer = $http->post_form("http://$address/api/v1/query", { query => $query });
	die "$query: $answer->{content}" if !$answer->{success};
	return @{ decode_json($answer->{content})->{data}{result} };
}

sub shown { my ($title) = @_; return join ' ', sort map { $_->{value}[1] } map { series($_->{targets}[0]{expr}) } grep { $_->{title} eq $title } @panels; }

sub shows
{
	my (%expected) = @_;
	for my $title (sort keys %expected)
	{
		poll_until(sub { shown($title) eq $expected{$title} });
		is(shown($title), $expected{$title}, "\"$title\" shows $expected{$title}");
	}
	return;
}

poll_until(sub { $http->get("http://$address/-/ready")->{success} && series('up == 1') == 3 }) or die slurp("$top/prometheus.log");
for my $variable (grep { $_->{type} eq 'query' } @{ $dashboard->{templating}{list} })
{
	my ($query, $label) = $variable->{query} =~ /^label_values\((.*), (\w+)\)$/ or die $variable->{query};
	$variables{ $variable->{name} } = join '|', sort map { $_->{metric}{$label} } series("count by ($label) ($query)");
}
is($variables{cluster}, $c->query(1, 'SELECT cluster_id FROM mtm.status()'), 'the variables offer the cluster');
is($variables{node}, '1|2|3', 'and its nodes');

for my $panel (@panels)
{
	for my $target (@{ $panel->{targets} })
	{
		my $name = "$panel->{title}, query $target->{refId}";
		my (@series, %legends);
		ok(poll_until(sub {
			$c->query($_, 'INSERT INTO orders DEFAULT VALUES') for $c->nodes;
			@series = series($target->{expr});
			return @series && !grep { $_->{value}[1] =~ /NaN|Inf/ } @series;
		}), "$name: returns numbers") or diag(explain(\@series));
		for my $labels (map { $_->{metric} } @series)
		{
			$legends{ $target->{legendFormat} =~ s[\{\{(\w+)\}\}][$labels->{$1} // die "$name: no label $1"]ger } = 1;
		}
		is(scalar keys %legends, scalar @series, "$name: the legend tells the series apart");
		local $variables{cluster} = 'another';
		is(scalar series($target->{expr}), 0, "$name: returns nothing for another cluster");
	}
}

shows(Majority => 1, 'Members not online' => 0, 'Tolerated failures' => 1, 'Broken links' => 0, Differences => 0, 'Backup problems' => 0,
	'Firing alerts' => 0, State => '4 4 4', 'Nodes that can serve a slot' => 3, Subscriptions => 1);
poll_until(sub { series('mtm_backup_age_seconds >= 0') == 3 }) or timed_out('a backup does not finish');
$c->compare_nodes;
$c->stop(3);
shows(Majority => 1, 'Members not online' => 1, 'Tolerated failures' => 0, State => '4 4', Links => '0 0 1 1');
$c->stop(2);
shows(Majority => 0, Writer => '');
ok(poll_until(sub { series('ALERTS{alertname="NoMajority", alertstate="firing"}') && shown('Firing alerts') > 0 }), 'the shipped rules fire');

done_testing();
