# A node is shut down while its applier is behind.  After the restart it reads those entries from disk,
# and compares one of them with its anchor (consensus/worker/anchor.c) while it hands that entry on.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3);
$c->set_leader(1);
$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY, v bytea)');
my $session = $c->session(1);
my $rows = 0;

# Each entry has 32 kB that do not compress, so that a few of them fill the log's read buffer.
sub insert
{
	my ($count) = @_;
	$session->query("INSERT INTO t (v) SELECT string_agg(sha256(random()::text::bytea), '') FROM generate_series(1, 1000)")
	  for 1 .. $count;
	$rows += $count;
	return;
}

for my $round (1 .. 3)
{
	$c->sync;
	my ($postmaster) = $c->pids(3);
	my ($applier, $worker) = map { $c->worker_pid(3, $_) } 'applier', 'consensus';
	$c->pause_appliers(3);
	insert(40);
	my $index = $session->query('SELECT mtm.applied_index()');
	ok(poll_until(sub { $c->query(3, "SELECT commit_index >= $index FROM mtm.status()") eq 't' }), "round $round: node 3 has a backlog");

	# The applier must find the request to shut down when it continues.
	kill 'INT', $postmaster;
	poll_until(sub { !kill 0, $worker });
	kill 'CONT', $applier;
	poll_until(sub { !-e $c->data_directory(3) . '/postmaster.pid' });

	# Under load, the log ends with entries that the node did not yet know to be committed.
	open my $anchor, '+<', $c->data_directory(3) . '/pg_logical/multimaster_anchor' or die "anchor: $!";
	my $text = do { local $/; <$anchor> };
	$text =~ s/^index = \K(\d+)/sprintf '%020d', $1 - 3/me or die "the anchor has no index: $text";
	cmp_ok($1, '>=', $index, "round $round: its anchor is ahead of its database");
	seek $anchor, 0, 0;
	print $anchor $text;
	close $anchor or die "anchor: $!";
	insert(2);

	$c->start(3);
	poll_until(sub { $c->status_of(3) =~ /online/ || $c->log(3) =~ /leaves consensus/ });
	is($c->status_of(3), 'online', "round $round: it comes back") or last;
	$c->sync;
	is($c->query(3, 'SELECT count(*) FROM t'), $rows, "round $round: with every row");
}

done_testing();
