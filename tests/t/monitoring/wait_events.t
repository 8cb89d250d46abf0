# pg_stat_activity tells what a session waits for.  Before PostgreSQL 17 the events have no names.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

# No timeout ends a wait before the test has seen it.
my $c = MtmCluster->new(nodes => 3, set => [ 'multimaster.max_apply_delay=10min', 'multimaster.max_online_lag=-1' ]);
my $named = $c->query(1, 'SHOW server_version_num') >= 170000;

sub waits_for
{
	my ($node, $who, $name) = @_;
	my $expected = 'Extension ' . ($named ? $name : 'Extension');
	my $seen;

	poll_until(sub {
		$seen = $c->query($node, "SELECT wait_event_type || ' ' || wait_event FROM pg_stat_activity WHERE $who");
		return $seen eq $expected;
	});
	return is($seen, $expected, $name);
}

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY)');
$c->query(1, q{CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$
	BEGIN
		WHILE (pg_stat_file('pause', true)).size IS NOT NULL LOOP
			PERFORM pg_sleep(0.05);
		END LOOP;
		RETURN NULL;
	END $$;
	CREATE TRIGGER pause AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION pause();
	ALTER TABLE t ENABLE REPLICA TRIGGER pause});
$c->sync;
waits_for(2, "backend_type = 'multimaster applier'", 'MultimasterIdle');

# Node 2 stops in the middle of applying a row.
my $pause = $c->data_directory(2) . '/pause';
open my $f, '>', $pause or die "$pause: $!";
my $writer = $c->session(1);
my ($reader, $committer) = map { $c->relaxed_session(2) } 1, 2;
$writer->query(q{SET multimaster.commit_wait = 'all'});
$writer->send('INSERT INTO t VALUES (1)');
poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") })
	or timed_out('node 2 does not run the trigger');
waits_for(1, "pid = $writer->{backend}", 'MultimasterAllNodes');

$reader->send(sprintf q{SELECT mtm.wait_for(%d, '10 min')}, $c->query(1, 'SELECT mtm.applied_index()'));
waits_for(2, "pid = $reader->{backend}", 'MultimasterApply');

$committer->send('INSERT INTO other VALUES (1)');
waits_for(2, "pid = $committer->{backend}", 'MultimasterCommit');

unlink $pause or die "$pause: $!";
is(($_->receive)[1], '', 'the statement completes') for $writer, $reader, $committer;
$c->everywhere_is('SELECT count(*) FROM t, other', '1', 'the waits end with the pause');

done_testing;
