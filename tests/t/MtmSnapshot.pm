# Snapshots of the disks of a cluster's members, and what to expect after a restore.

package MtmSnapshot;

use strict;
use warnings;

use Exporter 'import';
use MtmCluster;
use Test::More;

our @EXPORT = qw(snapshot restore all_online rows_of has_diverged);

sub _directory { my ($c, $node) = @_; return $node eq 'referee' ? "$c->{dir}/referee" : "$c->{dir}/node$node"; }

sub _copy
{
	my ($from, $to) = @_;
	system('rm', '-rf', $to) == 0 && system('cp', '-a', '--sparse=always', $from, $to) == 0 or die "could not copy $from";
	return;
}

# Of a running member: a restart after the snapshot would give a restored copy away
sub snapshot
{
	my ($c, $node) = @_;
	my $dir = _directory($c, $node);
	$c->kill($node, 'STOP');
	_copy($dir, "$dir.snapshot");
	unlink "$dir.snapshot/postmaster.pid";
	$c->kill($node, 'CONT');
	return;
}

# The whole data directory of a stopped member, or one subdirectory
sub restore
{
	my ($c, $node, $part) = @_;
	my $dir = _directory($c, $node);
	$part = defined $part ? "/$part" : '';
	return _copy("$dir.snapshot$part", "$dir$part");
}

# Also waits for a leader: a node stays online for a moment without one
sub all_online
{
	my ($c, @nodes) = @_;
	my $among = join ', ', @nodes;
	for my $node (@nodes)
	{
		poll_until(sub { ($c->try_anyway($node, "SELECT status, leader_id IN ($among) FROM mtm.status()"))[0] eq 'online|t' })
			or timed_out("node $node is not online");
	}
	return;
}

# The ids in table t, also on a node that is not online
sub rows_of
{
	my ($c, $node) = @_;
	return join '', $c->try_anyway($node, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM t");
}

sub has_diverged
{
	my ($c, $node, $rows, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	ok(poll_until(sub { $c->status_of($node) eq 'disabled' }), "$name: node $node stops");
	like(($c->try_anyway($node, 'SELECT status_text FROM mtm.status()'))[0],
		qr/history has diverged.*log entry \d+.*"mtm node rebuild"/, 'it names the cause and the remedy');
	like(($c->try_anyway($node, 'INSERT INTO t VALUES (-1)'))[1], qr/^57P03/, 'it refuses writes');
	is(rows_of($c, $node), $rows, 'it keeps its rows');
	return;
}

1;
