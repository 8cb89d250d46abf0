# Holds or fails a server process at an injection point (base/util/injection.h).
#
#	create_inject($c);
#	inject($c, 3, 'early-taken', 'wait');	# or error, fatal
#	my $pid = await_injection($c, 3);
#	inject($c, 3, '', 'off');
package MtmInjection;

use strict;
use warnings;

use Exporter 'import';

use MtmCluster;

our @EXPORT = qw(await_injection create_inject inject);

sub create_inject
{
	my ($c) = @_;
	$c->query(1, "CREATE FUNCTION inject(name, name) RETURNS int AS 'multimaster', 'mtm_inject' LANGUAGE C STRICT");
	$c->sync;
	return;
}

# Returns the process that has reached the previously armed point, or 0
sub inject
{
	my ($c, $node, $point, $action) = @_;
	my ($pid, $error) = $c->try_anyway($node, "SELECT inject('$point', '$action')");
	die "node $node: $error" if $error ne '';
	return $pid;
}

sub await_injection
{
	my ($c, $node) = @_;
	my $pid;
	poll_until(sub { $pid = inject($c, $node, '', 'show') }) or timed_out("node $node does not reach the injection point");
	return $pid;
}

1;
