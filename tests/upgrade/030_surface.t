# What the previous release offers is there in the present build, with the SQL objects of that
# release and with its own: functions, views, columns, settings, options, exit codes, HTTP
# paths.  The lists come from the release itself.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmHttp;
use MtmRelease qw(why_not);
use MtmSurface;
use Test::More;

plan skip_all => why_not() if why_not();

my $old = MtmRelease->previous;
my $new = MtmRelease->present;

sub online
{
	my ($c, @nodes) = @_;
	@nodes = ($c->nodes, 'referee') unless @nodes;
	return $c->wait_online(@nodes) && poll_until(sub { 1 == grep { http_status($c->http_port($_), '/writer') == 200 } $c->nodes });
}

my $from = "release $old->{version}";
my $c = $old->cluster(referee => 1, http => 1);
my %offered;

# with the SQL objects of one release and the program of the same or another
my $look = sub {
	my ($mtm) = @_;
	online($c) or die "the cluster is not online\n";
	return {
		'objects of mtm' => surface_sql($c, 1, 'mtm'), 'objects of the referee' => surface_sql($c, 'referee', 'referee'),
		'calls of mtm' => surface_calls($c, 1, 'mtm'), 'calls of the referee' => surface_calls($c, 'referee', 'referee'),
		settings => surface_settings($c, 1), 'settings of the referee' => surface_settings($c, 'referee'),
		'HTTP' => surface_http($c, "$old->{tree}/docs/reference/http.md"),
		'mtm, all online' => surface_exit_codes($old->{mtm}, $mtm, $c, 'all online') };
};
my $as_it_was = $look->($old->{mtm});
my %values = map { $_ => surface_values($c, $_) } 1, 'referee';

my $help = surface_help($old->{mtm}, $old->{mtm});
compare($help, surface_help($old->{mtm}, $new->{mtm}), "$from: mtm, options and exit codes");

$c->stop;
$new->start($c);
for my $objects ("SQL objects of $old->{version}", 'its own SQL objects')
{
	my $now = $look->($new->{mtm});
	compare($as_it_was->{$_}, $now->{$_}, "$from, the present build with $objects: $_") for sort keys %$as_it_was;
	for my $node (sort keys %values)
	{
		my @refused = grep { my ($name, $value) = @$_; ($c->try($node, "ALTER SYSTEM SET $name = '$value'"))[1] ne '' } @{ $values{$node} };
		is(join(', ', map { "@$_" } @refused), '', "$node: all " . @{ $values{$node} } . ' values of settings are taken');
		$c->query($node, 'ALTER SYSTEM RESET ALL');
	}
	last if $objects =~ /own/;
	# an older mtm looks at newer servers
	compare($as_it_was->{'mtm, all online'}, surface_exit_codes($old->{mtm}, $old->{mtm}, $c, 'all online'), "$from: its mtm with the present servers");
	$c->query(1, 'ALTER EXTENSION multimaster UPDATE');
	$c->query('referee', 'ALTER EXTENSION referee UPDATE');
}

# states in which the exit codes differ
for my $state ([ 'a node is down', 2 ], [ 'no majority', 'referee' ])
{
	my ($name, $down) = @$state;
	$c->stop($down);
	poll_until(sub { $c->status_of(1) eq ($down eq '2' ? 'online' : 'isolated')
		&& ($c->try_anyway(1, 'SELECT bool_or(id = 2 AND connected) FROM mtm.nodes()'))[0] eq 'f' });
	compare(surface_exit_codes($old->{mtm}, $old->{mtm}, $c, $name), surface_exit_codes($old->{mtm}, $new->{mtm}, $c, $name), "$from: mtm, $name");
}
$c->destroy;

done_testing;
