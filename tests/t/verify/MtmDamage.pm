# Makes one node of a running cluster differ from the others, and reads what the nodes say about it.
package MtmDamage;

use strict;
use warnings;

use Exporter 'import';
use Test::More;

use MtmCluster;
use MtmServer qw(pg_program run_as_server);

our @EXPORT = qw(anyway becomes behind_its_back lose_rows start_anyway);

# A query that a disabled node answers, too
sub anyway
{
	my ($c, $node, $sql) = @_;
	my ($rows, $error) = $c->try_anyway($node, $sql);
	return $error eq '' ? $rows : $error;
}

# Tests that the query comes to return this string, or to match this pattern
sub becomes
{
	my ($c, $node, $sql, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $pattern = ref $expected ? $expected : qr/\A\Q$expected\E\z/;
	my $found;
	poll_until(sub { ($found = anyway($c, $node, $sql)) =~ $pattern });
	return like($found, $pattern, $name);
}

# Runs the statements on a node that is started without the library
sub behind_its_back
{
	my ($c, $node, $sql) = @_;
	my @ctl = (pg_program('pg_ctl'), '-w', '-s', '-D', $c->data_directory($node));
	$c->sync($node, grep { $c->status_of($_) eq 'online' } $c->nodes);
	$c->stop($node);
	run_as_server(@ctl, '-o', "-c shared_preload_libraries=''", '-l', "$c->{dir}/alone", 'start');
	$c->script($node, $sql);
	run_as_server(@ctl, 'stop');
	$c->start($node);
	$c->wait_online($node) or timed_out("node $node did not come back");
	return;
}

# Starts a node without waiting for it to be online
sub start_anyway
{
	my ($c, $node) = @_;
	$c->command('sandbox', 'start', $c->{dir}, $node, '--quiet', '--timeout', 1);
	return;
}

# Removes rows from these nodes only; needs the extension pg_surgery
sub lose_rows
{
	my ($c, $table, $condition, @nodes) = @_;
	$c->sync;
	for my $node (@nodes)
	{
		my $tids = $c->query($node, "SELECT array_agg(ctid) FROM $table WHERE $condition");
		$c->query($node, "SELECT heap_force_kill('$table', '$tids')");
	}
	return;
}

1;
