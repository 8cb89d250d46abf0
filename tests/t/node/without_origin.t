#!/usr/bin/perl
# A node that subscribers may follow (wal_level = logical): what its own clients
# commit has no replication origin there, so that a subscription with origin = none
# gets it.  And still the node knows after any crash what it has applied: it does
# nothing twice, and leaves nothing out.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use Test::More;
use Time::HiRes qw(sleep);

my $c = MtmCluster->new(nodes => 3, set => [ 'wal_level=logical', 'track_commit_timestamp=on' ]);

# --- what a subscriber gets ------------------------------------------------

$c->query(1, 'CREATE TABLE news (what text PRIMARY KEY)');
$c->sync;
$c->query($_, "SET multimaster.local_slots = on; SELECT pg_create_logical_replication_slot('outside', 'test_decoding')") for 1, 2;

# Rows that a follower of that node gets, all of them or those without an origin
sub published
{
	my ($node, $own) = @_;
	my $options = $own ? ", 'only-local', '1'" : '';
	$c->query($node, 'CHECKPOINT');		# what is not flushed is not published yet
	return $c->query($node, <<"END");
SELECT string_agg((regexp_match(data, '''(.*)'''))[1], ' ' ORDER BY lsn)
FROM pg_logical_slot_peek_changes('outside', NULL, NULL, 'include-xids', '0'$options) WHERE data LIKE 'table public.news:%'
END
}

$c->query(1, "INSERT INTO news VALUES ('one')");
$c->sync;
$c->query(2, "INSERT INTO news VALUES ('two')");
$c->sync;
$c->script(1, "BEGIN;\nINSERT INTO news VALUES ('half');\nSAVEPOINT s;\nINSERT INTO news VALUES ('full');\nCOMMIT;");
$c->sync;
is(published(1, 1), 'one half full', 'without an origin: what clients of this node wrote');
is(published(2, 1), 'two', '... and of that node');
is(published($_, 0), 'one two half full', "node $_ publishes the changes of all, in their order") for 1, 2;
is($c->query(1, "SELECT string_agg(what || coalesce(' of ' || roname, ''), ', ' ORDER BY what) FROM news," .
	' LATERAL pg_xact_commit_timestamp_origin(news.xmin) AS c(at, origin)' .
	' LEFT JOIN pg_replication_origin o ON o.roident = c.origin'),
	'full, half, one, two of multimaster', 'so do the commit timestamps');

# A subscriber that gets transactions when they are prepared needs both halves, or neither
$c->script(1, "BEGIN;\nINSERT INTO news VALUES ('prepared');\nPREPARE TRANSACTION 'p';");
$c->script(1, "COMMIT PREPARED 'p';");
$c->sync;
is(published(1, 1), 'one half full', 'a prepared transaction has an origin');
is(published(1, 0), 'one two half full prepared', 'and is published');

# --- what is applied is known after a crash ---------------------------------

sub crashes
{
	my ($name, $victims, $writers) = @_;
	my $load = $c->start_load('set', nodes => $writers, seconds => 6, reconnect => undef, isolation => 'rc');

	for (1 .. 2)
	{
		sleep 1;
		# one that stands between a commit and the next
		$c->try_anyway($_, 'CHECKPOINT') for @$victims;
		sleep 0.2;
		$c->kill($_) for @$victims;
		$c->start;
	}
	MtmCluster::load_is_fine($load->(), "$name: no insertion is lost");
	ok($c->wait_online, "$name: all online by themselves")
		or diag(join ', ', map { "node $_: " . $c->status_of($_) } $c->nodes);
	$c->is_identical($name);
	return;
}

crashes('the only writer crashes', [1], [1]);
crashes('one of three writers crashes', [2], [ 1, 2, 3 ]);
crashes('all crash', [ 1, 2, 3 ], [1]);

# The last commit before a crash is the only one that its note tells of
for my $round (1 .. 5)
{
	$c->query(1, "INSERT INTO news VALUES ('last $round')");
	$c->query(1, 'SELECT pg_switch_wal()');		# flushed
	$c->kill(1);
	$c->start(1);
	$c->wait_online;
}
$c->everywhere_is("SELECT count(*) FROM news WHERE what LIKE 'last%'", '5', 'each last commit is there once');
$c->is_identical('after it');


# --- nothing stays behind ----------------------------------------------------

$c->set_leader(1);
mtm_ok('node 3 is taken out', 'node', 'drop', 3, '-d', $c->uri(1));
my ($left, $error) = $c->home->try_anyway(3, 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()');
is($error, '', 'and forgets its cluster');
is(($c->try_anyway(3, 'SELECT count(*) FROM pg_replication_origin'))[0], '0', 'with all replication origins');

$c->destroy;

done_testing();
