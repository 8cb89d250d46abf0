# Members of release 1.8 beside the present build are refused by name, and nothing is replicated to or from them.  With
# the SQL objects of 1.8, the present build serves reads, and refuses writes until the extension is updated.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use MtmStopped;
use Test::More;

plan skip_all => why_not('1.8') if why_not('1.8');

my $old = MtmRelease->of('1.8');
my $new = MtmRelease->present;
my $update = 'ALTER EXTENSION multimaster UPDATE';

# Long enough for several attempts to connect, and for an election
my $QUIET_SECONDS = 4;

sub rows_on { my ($c, $node) = @_; return ($c->try_anyway($node, 'SELECT array_agg(id ORDER BY id) FROM t'))[0]; }

sub is_refused
{
	my ($c, $node, $member, $title, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $sql = "SELECT p::text FROM mtm.problems() p WHERE code = 'old_release' AND node = $member";
	my $problem;

	poll_until(sub { ($problem) = $c->try_anyway($node, $sql); $problem ne '' });
	like($problem, qr/\Q$title\E is refused because it runs release 1\.8.*\b1\.9\b/s,
		"$name: node $node names member $member, its release and the remedy");
	like($c->log($node), qr/refusing node $member, which runs release 1\.8.*\n.*HINT: .*\b1\.9\b/,
		'... also in its log');
	return;
}

sub test_old_objects
{
	my ($c, $name) = @_;
	my $session = $c->session(2);
	my $refusal = qr/^55000: .*HINT: .*\Q$update\E/s;
	my $rows = rows_on($c, 2);

	for my $sql ('INSERT INTO t VALUES (9)', 'UPDATE t SET id = id', 'DELETE FROM t', 'TRUNCATE t', 'CREATE TABLE u ()',
		'ALTER TABLE t ADD v int', 'CREATE INDEX CONCURRENTLY ON t (id)', 'CREATE ROLE app')
	{
		like(($c->try(1, $sql))[1], $refusal, "$name, old objects: $sql");
	}
	is($session->state('INSERT INTO t VALUES (9)'), '55000', "$name: so it is in a session that stays open");
	is($session->query('SELECT array_agg(id ORDER BY id) FROM t'), $rows, '... which can read');
	for my $command ([qw(status)], [qw(cluster verify)], [qw(node drain 1)])
	{
		my ($code, $text) = $c->command(@$command, '-d', $c->uri(1));
		ok($code != 0 && $text =~ /\Q$update\E/, "$name: mtm @$command fails, and prints the statement") or diag($text);
	}

	$c->query(1, "BEGIN; $update; ROLLBACK");
	like(($c->try(1, 'INSERT INTO t VALUES (9)'))[1], $refusal, "$name: an update that is rolled back changes nothing");
	$c->everywhere_is('SELECT array_agg(id ORDER BY id) FROM t', $rows,
		"$name: the refused statements have left nothing");

	update_extension($c);
	is($session->state('INSERT INTO t VALUES (9)'), '', "$name: after the update, the open session writes");
	is($session->state('ALTER TABLE t ADD v int'), '', '... and runs DDL');
	$c->everywhere_is('SELECT array_agg(id ORDER BY id) FROM t', $rows =~ s/}/,9}/r, '... on all nodes');
	$c->everywhere_is("SELECT code FROM mtm.problems() WHERE code ^\@ 'old_'", '', "$name: the problems are gone");
	return;
}

# ---- an old node beside two new ones

for my $mode ('synchronous', 'asynchronous')
{
	my $synchronous = $mode eq 'synchronous';
	my $c = $old->cluster($synchronous ? () : (mode => 'eventual'));

	$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)');
	$c->sync;
	$c->set_leader(1) if $synchronous;
	$c->stop(3);
	$c->query(1, 'INSERT INTO t VALUES (2)');
	$c->sync(1, 2);
	$c->stop;
	my $worker_errors = watch_workers($c);
	start_upgraded($c, 1, 2);
	$old->start($c, 3);

	is_refused($c, $_, 3, 'Node 3', $mode) for 1, 2;
	my $error = ($c->try(3, "SET statement_timeout = '$QUIET_SECONDS s'; INSERT INTO t VALUES (3)"))[1];
	is($error eq '', !$synchronous, "$mode: the old node commits only what needs no other node");
	my $expected = $synchronous ? '{1,2} {1,2} {1}' : '{1,2} {1,2} {1,3}';
	my $found;
	happens_within($QUIET_SECONDS, sub { ($found = join ' ', map { rows_on($c, $_) } $c->nodes) ne $expected });
	is($found, $expected, "$mode: nothing is replicated to or from it");
	like(($c->try(1, $update))[1], qr/^55000: .*node 3/s, "$mode: it prevents the update");

	$c->stop(3);
	start_upgraded($c, 3);
	$c->everywhere_is('SELECT array_agg(id ORDER BY id) FROM t', $synchronous ? '{1,2}' : '{1,2,3}',
		"$mode: once it is upgraded, the nodes catch up");
	test_old_objects($c, $mode);
	is($worker_errors->(), '', "$mode: no background worker has logged an error");
	$c->destroy;
}

# ---- an event trigger that writes, which cannot be disabled before the update

for my $mode ('synchronous', 'asynchronous')
{
	my $c = $old->cluster($mode eq 'synchronous' ? () : (mode => 'eventual'));

	$c->script(1, <<'SQL');
CREATE TABLE audit (id bigserial PRIMARY KEY, tag text);
CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql AS $$
BEGIN
	BEGIN
		PERFORM 1 / 0;
	EXCEPTION WHEN division_by_zero THEN
	END;
	INSERT INTO public.audit (tag) VALUES (tg_tag);
END $$;
CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION audit();
SQL
	$c->sync;
	$c->stop;
	start_upgraded($c);
	like(($c->try(2, "BEGIN; $update; INSERT INTO audit (tag) VALUES ('mine'); COMMIT"))[1], qr/^55000: /,
		"$mode: the transaction of the update cannot write anything else");
	is(($c->try(2, $update))[1], '', "$mode: an audit trigger does not prevent the update");
	$c->sync;
	$c->everywhere_is("SELECT count(*) FROM audit WHERE tag IN ('ALTER EXTENSION', 'mine')", 1,
		'... and has recorded it');
	$c->is_identical("$mode: with the trigger");
	$c->destroy;
}

# ---- a new node beside an old majority, and an old referee

my $c = $old->cluster(referee => 1);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)');
$c->sync;
$c->set_leader(2);
$c->stop(1);
$new->start($c, 1);

is_refused($c, 1, 2, 'Node 2', 'old majority');
$c->query(2, 'INSERT INTO t VALUES (2)');
ok(!happens_within($QUIET_SECONDS, sub { rows_on($c, 1) ne '{1}' }), 'the new node gets nothing of what they commit');

$c->stop(2);
start_upgraded($c, 2);
$c->wait_online or timed_out('the nodes do not come online');
$c->everywhere_is('SELECT array_agg(id ORDER BY id) FROM t', '{1,2}', 'two new nodes need no referee');
is_refused($c, $_, 3, 'The referee', 'old referee') for $c->nodes;

$c->stop('referee');
start_upgraded($c, 'referee');
update_extension($c);
$c->stop(2);
ok(poll_until(sub { ($c->try(1, 'INSERT INTO t VALUES (3) ON CONFLICT DO NOTHING'))[1] eq '' }),
	'the upgraded referee votes');
start_upgraded($c, 2);
$c->everywhere_is('SELECT array_agg(id ORDER BY id) FROM t', '{1,2,3}', 'and nothing is lost');

done_testing;
