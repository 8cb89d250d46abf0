# Each file that we keep in a data directory is removed, emptied and replaced with an older copy, on one node.  The node
# either takes part again, or stays closed and names a remedy, which the test then runs.  The oracle is the list of
# acknowledged rows, which another node must have.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmServer qw(run_as_server);
use MtmVerdict qw(timed_out);
use Test::More;

my $c = MtmCluster->new;
my $data = $c->data_directory(3);
my $older = "$c->{dir}/older";
my @acknowledged;
my $next = 0;

sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $data; $script"); }

sub insert
{
	my ($node) = @_;
	my $row = ++$next;
	my $error = ($c->try($node, "SET statement_timeout = '20s'; INSERT INTO t VALUES ($row)"))[1];
	push @acknowledged, $row if $error eq '';
	return $error eq '';
}

sub remedy { return ($c->home->try_anyway(3, "SELECT text || ' ' || remedy FROM mtm.problems() WHERE code IN ('not_started', 'disabled', 'rebuild_needed', 'quarantined') AND (local OR node IS NULL)"))[0]; }

# Returns "heals", or the problem that the node has named
sub after
{
	my ($name, $damage) = @_;

	# The older copy is from before the last start, election and commit.
	$c->stop(3);
	shell("rm -rf $older; mkdir $older; cp -a pg_multimaster pg_logical $older");
	$c->start(3);
	$c->wait_online or timed_out('node 3 is not back');
	$c->set_leader($c->query(1, 'SELECT leader_id FROM mtm.status()') == 1 ? 2 : 1);
	poll_until(sub { insert(3) }) or timed_out('node 3 does not write');
	$c->stop(3);
	shell($damage);
	insert(1);
	$c->start(3);

	my $outcome;
	poll_until(sub { $outcome = insert(3) ? 'heals' : remedy() =~ s/.*has not started yet.*//sr }) or timed_out("$name: node 3 neither writes nor says why");
	if ($outcome =~ /mtm node resume 3/)
	{
		mtm_ok("$name: the node is quarantined until it has been compared", qw(node resume 3 -d), $c->home->uri(1));
	}
	elsif ($outcome ne 'heals')
	{
		like($outcome, qr/mtm node rebuild/, "$name: the node stays closed, and names its remedy");
		mtm_ok('... which works', qw(node rebuild --yes --dir), $data, '--from', $c->home->uri(1));
	}
	$c->wait_online or timed_out("$name: node 3 is not online");
	$c->sync;
	$c->everywhere_is("SELECT count(*) FROM t WHERE id IN (@{[ join ',', @acknowledged ]})", scalar @acknowledged,
		"$name: all nodes have what was acknowledged" . ($outcome eq 'heals' ? ', without help' : ''));
	return $outcome;
}

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
$c->sync;

# --- the disk of the Raft log is not mounted ---

$c->stop(3);
shell("mv pg_multimaster $older; mkdir pg_multimaster");
$c->start(3);
ok(poll_until(sub { remedy() =~ /is missing; is the disk of the Raft log mounted/ }), 'a node without its directory says what it lacks');
ok(!insert(3), 'it accepts no writes');
like(($c->home->try_anyway(3, "SELECT mtm.init_cluster('host=$c->{dir}', '{}')"))[1], qr/already node 3/, 'nor does it found a cluster');
shell("mv -T $older pg_multimaster");
ok(poll_until(sub { insert(3) }), 'with the disk it goes on, without a restart');

# --- one file after the other ---

$c->home->query(3, "SELECT mtm.set_service('$_')") for 'draining', 'active';
my @files = ('pg_multimaster', map { s{^\Q$data\E/}{}r } grep { -f && !/[.](seg|spare)$/ } glob "$data/pg_multimaster/* $data/pg_multimaster/log/* $data/pg_logical/multimaster*");
push @files, 'pg_multimaster/log/*.seg';
note("files: @files");
for my $file (sort { ($a =~ /divergence$/ ? 1 : 0) <=> ($b =~ /divergence$/ ? 1 : 0) } @files)
{
	# last, because only a comparison with all members ends a quarantine
	$c->end_absence if $file =~ /divergence$/;
	my $outcome = after("$file removed", "rm -rf $file");
	isnt($outcome, 'heals', 'the file might have recorded a quarantine') if $file =~ /divergence$/;
	after("$file emptied", "find $file -type f -exec truncate -s 0 {} + || true");
	after("$file older", "rm -rf $file; cd $older; cp -a --parents $file $data || true");
}

# --- PostgreSQL's file with the node's position in the log ---

like(after('replorigin_checkpoint removed', 'rm pg_logical/replorigin_checkpoint'), qr/position in the log was lost/, 'the log is not applied twice');

# --- the disk of node 1, of which it is now a copy, is mounted instead ---

$c->stop(3);
shell("rm -r $older; mv pg_multimaster $older; mkdir pg_multimaster; cp @{[ $c->data_directory(1) ]}/pg_multimaster/node pg_multimaster");
$c->start(3);
ok(poll_until(sub { remedy() =~ /belongs to node 1, but the database to node 3/ }), "it does not take another node's disk for its own");
$c->stop(3);
shell("rm -r pg_multimaster; mv $older pg_multimaster");
$c->start(3);
$c->wait_online or timed_out('node 3 is not back');

# --- the cluster is gone too ---

$c->skip_comparison('node 3 leaves the cluster');
$c->stop(3);
shell('rm -r pg_multimaster');
$c->start(3);
ok(!insert(3), 'a node that has lost its files is closed');
is(($c->home->try_anyway(3, 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()'))[1], '', 'until it is released');
$c->stop(3);
$c->start(3);
ok(insert(3), 'it is then a standalone server, also after a restart');

done_testing();
