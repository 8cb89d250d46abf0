# When a node stops making progress, its status names the processes that wait for each other.  A slow process
# is only named.  A wait that cannot end makes the node stuck, and the other nodes go on.  Meanwhile clients get
# an answer to their timeouts and cancels.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmInjection;
use Test::More;

my $c = MtmCluster->new(set => [ 'max_prepared_transactions=5',
	map { "multimaster.$_" } qw(apply_error_timeout=1 max_apply_delay=100 max_online_lag=-1 max_apply_lag=1min heartbeat_recv_timeout=5s) ]);
$c->script(1, <<'SQL');
CREATE TABLE t (n int);
CREATE TABLE altered (n int);
CREATE ROLE visitor;
CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	IF mtm.my_node_id() = 3 THEN
		WHILE (pg_stat_file('cycle', true)).size IS NOT NULL LOOP
			PERFORM mtm.wait_for(mtm.applied_index() + 1, '1 s');
		END LOOP;
		LOCK pg_shdescription IN ACCESS SHARE MODE;
	END IF;
	RETURN NULL;
END $$;
CREATE TABLE held (n int);
CREATE TRIGGER hold AFTER INSERT ON held FOR EACH ROW EXECUTE FUNCTION hold();
ALTER TABLE held ENABLE REPLICA TRIGGER hold;
CREATE FUNCTION gate(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
	$$BEGIN WHILE (pg_stat_file('gate', true)).size IS NOT NULL LOOP PERFORM pg_sleep(0.2); END LOOP; RETURN n; END$$;
DO $$ BEGIN FOR i IN 1..18 LOOP EXECUTE format('CREATE TABLE part%s AS SELECT 1 AS n', i); END LOOP; END $$;
SQL
create_inject($c);
my $local = $c->in_local_database(3, 'local');
$c->in_local_database(3, 'dropped');
my ($writer, $client) = ($c->session(1), $c->relaxed_session(3));
my $frozen;
END { kill 'CONT', $frozen if $frozen; }

sub ask { return ($c->try_anyway(@_))[0]; }

sub reports
{
	my ($code, $pattern, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $text;
	poll_until(sub { ($text = ask(3, 'SELECT code, text FROM mtm.problems()')) =~ /^$code\|.*$pattern/m });
	return like($text, qr/^$code\|.*$pattern/m, $name);
}

sub recovers
{
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	ok(poll_until(sub { ask(3, "SELECT count(*) FROM mtm.problems() WHERE code = 'slow_ddl' OR severity <> 'notice'") eq '0' }),
		'the node recovers by itself') or die ask(3, 'SELECT text FROM mtm.problems()');
	poll_until(sub { $c->query(1, 'SELECT state FROM mtm.nodes() WHERE id = 3') eq 'online' }) or timed_out('node 1 does not notice');
	$c->sync;
	return;
}

sub create_file
{
	my $path = $c->data_directory(3) . "/$_[0]";
	open my $file, '>', $path or die "$path: $!";
	return $path;
}

# --- a slow applier, and a client behind it ------------------------------

$client->query('BEGIN; INSERT INTO t VALUES (2)');
$c->sync;
inject($c, 3, 'apply-commit', 'wait');
$writer->query('INSERT INTO t VALUES (1)');
my $pid = await_injection($c, 3);
my $sent = ask(3, 'SELECT now()');
$client->send('COMMIT');
reports('apply_stalled', qr/has applied nothing for ([6-9]|\d\d+) s: .*process $pid \(multimaster .*applier\).* MultimasterInjectionPoint/,
	'a slow process is named');
is($c->status_of(3), 'online', '... but does not make the node stuck');
my ($code, $said) = $c->command('status', '-d', $c->uri(1));
like("$code $said", qr/^4 .*process\s+$pid\b/s, 'mtm status shows it through another node');

my $waits = "FROM mtm.waits WHERE pid = $client->{backend}";
my $row;
poll_until(sub { $row = ask(3, "SELECT wait_event, awaited_pid, wait_start BETWEEN '$sent' AND now() - interval '2 s' $waits") });
is($row, 'MultimasterCommit|' . $c->worker_pid(3, 'applier') . '|t', 'mtm.waits shows for whom a commit waits, and since when');
is(ask(3, "SET ROLE visitor; SELECT count(*) $waits"), 0, '... but not to other roles');

my $admin = $local->session(3);
is($admin->state('DROP DATABASE dropped'), '', 'DROP DATABASE, which needs an answer from every process, does not wait for it');
ask(3, "SELECT pg_cancel_backend($client->{backend})");
is($client->received_state, '08007', 'a canceled COMMIT gets an answer');
inject($c, 3, '', 'off');
recovers();
$c->everywhere_is('SELECT array_agg(n ORDER BY n) FROM t', '{1,2}', 'its transaction is committed once');

# --- a cycle, and a prepared transaction ---------------------------------

my $file = create_file('cycle');
$writer->query('INSERT INTO held VALUES (1)');
reports('stuck', qr/process (\d+) \(multimaster applier\) waits for .*process \g1 .*deadlocked/, 'a cycle makes the node stuck');
unlink $file or die $!;
recovers();

my $xid = $admin->query("BEGIN; LOCK pg_shdescription; PREPARE TRANSACTION 'p'; SELECT transaction FROM pg_prepared_xacts");
$writer->query('INSERT INTO held VALUES (2)');
reports('stuck', qr/waits for a lock of prepared transaction $xid\b/, 'so does a prepared transaction');
$admin->query("COMMIT PREPARED 'p'");
$admin->close;
recovers();
$c->everywhere_is('SELECT count(*) FROM held', 2, 'nothing was lost');

# --- a session that freezes when it is next in the commit order ----------

inject($c, 3, 'commit-turn', 'wait');
$client->send('INSERT INTO t VALUES (3)');
kill 'STOP', $frozen = await_injection($c, 3);
reports('stuck', qr/: process $frozen does not run/, 'a frozen session makes the node stuck');
kill 'CONT', $frozen;
inject($c, 3, '', 'off');
is($client->received_state, '', '... and commits when it continues');
recovers();

# --- DDL before its commit -----------------------------------------------

$file = create_file('gate');
$writer->query("SET statement_timeout = '1s'");
$writer->send('CREATE INDEX ON part1 (gate(n))');
like(($writer->receive)[1], qr/^57014: .*statement timeout/, 'statement_timeout covers the execution on other nodes');
is($writer->state('CREATE INDEX CONCURRENTLY unfinished ON part2 (gate(n))'), '57014', '... and their concurrent builds');
$writer->query('RESET statement_timeout; DROP INDEX IF EXISTS unfinished');
is(($c->try(3, "SET lock_timeout = '$TIMEOUT s'; INSERT INTO part1 VALUES (2)"))[1], '', '... and frees the table');

# A node has 16 slots for them.  Without a queue, the others would be sent again and again.
my @sessions = map { $c->session(1) } 1 .. 18;
$sessions[ $_ - 1 ]->send("CREATE INDEX ON part$_ (gate(n))") for 1 .. 18;
ok(poll_until(sub { ask(1, "SELECT count(*) FROM mtm.waits WHERE wait_event = 'MultimasterDDL' AND awaited_node IS NOT NULL") eq '18' }),
	'18 statements wait for other nodes');
my $index = ask(1, 'SELECT commit_index FROM mtm.status()');
reports('slow_ddl', qr/trial applier\) is in wait event PgSleep/, 'slow DDL is named');
ok($sessions[-1]->is_busy(3), 'the last one is queued');
cmp_ok(ask(1, 'SELECT commit_index FROM mtm.status()') - $index, '<', 6, '... and is not sent again');
unlink $file or die $!;
is(join('', map { ($_->receive)[1] } @sessions), '', 'all of them succeed');
$c->everywhere_is("SELECT count(*) FROM pg_indexes WHERE tablename LIKE 'part%'", 18, '... on all nodes');

for my $point (qw(early-taken proxy-locked))
{
	inject($c, 3, $point, 'wait');
	$writer->send(qq{ALTER TABLE altered ADD "$point" int});
	kill 'STOP', $frozen = await_injection($c, 3);
	reports('stuck', qr/process $frozen\b.* does not run/, "a process that freezes at $point makes the node stuck");
	is($writer->received_state, '', '... so that the statement goes on');
	kill 'CONT', $frozen;
	inject($c, 3, '', 'off');
	recovers();
	$c->everywhere_is(qq{SELECT count("$point") FROM altered}, 0, 'the node has executed it too');
}

done_testing();
