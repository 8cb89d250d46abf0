# An error that lasts, such as a full disk, keeps a node from applying what the
# others commit: it says so everywhere, its clients get an error instead of old
# rows, nobody waits for it, and it comes back by itself.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use JSON::PP;
use MtmCluster;
use MtmHttp;
use Test::More;
use Time::HiRes qw(sleep);

my $STUCK = 2;
my $c = MtmCluster->new(override => ['read_consistency=local'], nodes => 3, http => 1, set => [ 'multimaster.apply_error_timeout=2s',
	'multimaster.max_online_lag=-1', 'multimaster.invalidate_failing_indexes=off' ]);

# A disk that is full where the node's own table says so
$c->script(1, <<'SQL');
CREATE TABLE t (id int PRIMARY KEY, v int);
CREATE TABLE own (id int PRIMARY KEY);
CREATE TABLE full_disk (a int);
SELECT mtm.make_table_local('full_disk');
CREATE FUNCTION write_to_disk(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	IF EXISTS (SELECT FROM public.full_disk WHERE a = 2) THEN
		RAISE 'secret %', id USING ERRCODE = 'serialization_failure', HINT = 'secret';
	ELSIF EXISTS (SELECT FROM public.full_disk) THEN
		RAISE 'could not extend file "attic"' USING ERRCODE = 'disk_full', HINT = 'Check free disk space.';
	END IF;
	RETURN id;
END $$;
CREATE INDEX ON t (write_to_disk(id));
SQL
$c->sync;
$c->set_leader($STUCK);
my $old_session = $c->session($STUCK);

sub answer
{
	my ($node, $path) = @_;
	return http_get($c->http_port($node), $path);
}
sub ask { my ($node, $sql) = @_; return ($c->try_anyway($node, $sql))[0]; }
sub becomes
{
	my ($state, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $now;
	poll_until(sub { ($now = $c->status_of($STUCK)) eq $state });
	return is($now, $state, $name);
}

# --- an applier that is slow is not stuck --------------------------------

my $applier = $c->worker_pid($STUCK, 'applier');
kill 'STOP', $applier;
$c->query(1, 'INSERT INTO own VALUES (1)');
sleep 3;
is($c->status_of($STUCK), 'online', 'an applier that has no error, but gets no further, is not stuck');
kill 'CONT', $applier;
$c->sync;

# --- but one that does not run at all, as when a disk is silent, is ------

kill 'STOP', $applier;
my $began = time;
my $changes = $c->session(1);
$changes->query("SET statement_timeout = '$TIMEOUT s'");
is($changes->state('CREATE TABLE made_without (id int PRIMARY KEY)'), '', 'DDL waits for its node, but not for ever');
cmp_ok(time - $began, '>', 3, 'as long as it may pass');
is($c->status_of($STUCK), 'stuck', 'it is stuck then');
like(ask($STUCK, 'SELECT status_text FROM mtm.status()'),
	qr/for \d+ s .*: process $applier \(multimaster applier\) does not run\.  Check whether a disk is unresponsive/, 'and says why');
kill 'CONT', $applier;
becomes('online', 'it goes on by itself');
is($c->query($STUCK, 'SELECT count(*) FROM made_without'), '0', 'and has what the others made');

# --- stuck ---------------------------------------------------------------

$c->query($STUCK, 'INSERT INTO full_disk VALUES (1)');
$c->query(1, 'INSERT INTO t VALUES (1, 0)');
my $commits = $c->session($STUCK);
my $id = $commits->query('BEGIN; INSERT INTO own VALUES (2); SELECT mtm.current_transaction_id()');
$commits->send('COMMIT');
is($c->status_of($STUCK), 'online', 'it may pass at first');
becomes('stuck', 'the node says that it is stuck');

my $text = ask($STUCK, 'SELECT status_text FROM mtm.status()');
like($text, qr/for \d+ s an error has kept it from applying .*could not extend file "attic" \(applying log entry \d+ .*\)\.  Check free disk space\./,
	'and why, and what to do');
is($commits->received_state, '08007', 'who waits in COMMIT there hears that it will not see its end');
is($c->query(1, "SELECT mtm.transaction_status('$id')"), 'committed', 'which is known elsewhere');

my $monitor = 'SET ROLE pg_monitor; SELECT status_text FROM mtm.status()';
like(ask($STUCK, $monitor), qr/attic/, 'everybody may know of a full disk');
ask($STUCK, 'UPDATE full_disk SET a = 2');
ok(poll_until(sub { ask($STUCK, 'SELECT status_text FROM mtm.status()') =~ /secret/ }), 'a superuser sees an error with values');
like(ask($STUCK, $monitor), qr/^(?!.*secret).*error 40001/, 'others see only its SQLSTATE');
ask($STUCK, 'UPDATE full_disk SET a = 1');
ok(poll_until(sub { ask($STUCK, $monitor) =~ /attic/ }), 'the disk is full again');

my (undef, $error) = $c->try($STUCK, 'SELECT count(*) FROM t');
like($error, qr/this node accepts no sessions: an error keeps it .*could not extend file "attic".*state is "stuck".*Check free disk space/s,
	'new clients are told the cause and the remedy');
is($old_session->state('SELECT count(*) FROM t'), '57P03', 'clients that were there read no old rows');
$old_session->query("SET multimaster.read_timeout = '1h'; SET multimaster.read_consistency = strong");
is($old_session->state('BEGIN'), '57P03', 'nor does a strong read begin, or wait for what does not come');
is(ask($STUCK, "SELECT state || ': ' || advice FROM mtm.catchup WHERE id = $STUCK"),
	'stuck: stuck: an error keeps it from applying, see mtm.status()', 'mtm.catchup there');

for my $node (1, 3)
{
	ok(poll_until(sub { $c->query($node, "SELECT state FROM mtm.nodes() WHERE id = $STUCK") eq 'stuck' }), "node $node sees it");
	is($c->query($node, "SELECT advice FROM mtm.catchup WHERE id = $STUCK"),
		'stuck: an error keeps it from applying, see mtm.status() there', "mtm.catchup of node $node");
}
is($c->query(1, "SET multimaster.commit_wait = 'all'; INSERT INTO own VALUES (3) RETURNING id"), 3, 'commit_wait = all does not wait for it');

for my $node (1, $STUCK)
{
	my ($code, $said) = $c->command('status', '-d', $c->uri($node));
	is($code, 4, "mtm status at node $node: exit code");
	like($said, qr/^\s*$STUCK\s+stuck/m, "mtm status at node $node: the state");
	like($said, qr/^Node $STUCK is stuck: for \d+ s an error .*attic/m, "mtm status at node $node: the cause");
}

my $health = answer($STUCK, '/read-only');
is($health->{status}, 503, 'the health endpoint sends clients elsewhere');
like(decode_json($health->{body})->{reason}, qr/could not extend file "attic"/, 'and says why');
is(decode_json(answer($STUCK, '/status')->{body})->{state}, 'stuck', '/status');
my ($samples) = parse_metrics(answer($STUCK, '/metrics')->{body});
is((map { $samples->{$_} } grep { /^mtm_node_state\{.*state="stuck"/ } keys %$samples)[0], 1, '/metrics');
ok(poll_until(sub { answer(1, '/cluster')->{body} =~ /"id":\s*$STUCK,.*?"state":\s*"stuck"/ }), '/cluster of another node');
like(http_get($c->http_port($STUCK), '/', accept => 'text/html')->{body}, qr/This node is stuck and accepts no clients/, 'the status page');
ok(poll_until(sub { grep { answer($_, '/writer')->{status} == 200 } 1, 3 }), 'another node is the writer')
	or diag($c->query(1, 'SELECT leader_id FROM mtm.status()'));

# --- room again ----------------------------------------------------------

($error) = ($c->try_anyway($STUCK, 'DELETE FROM full_disk'))[1];
is($error, '', 'there is room again');
becomes('online', 'the node is online by itself');
$c->everywhere_is('SELECT (SELECT count(*) FROM t), (SELECT count(*) FROM own)', '1|3', 'nothing was lost');
is($old_session->state('ROLLBACK'), '', 'the old session is served again');
is($old_session->query('SELECT count(*) FROM t'), 1, 'with the new rows');

# --- an applier that cannot start ----------------------------------------

my $database = $c->data_directory($STUCK) . '/base/' . $c->query($STUCK, "SELECT oid FROM pg_database WHERE datname = 'mydb'");
rename "$database/PG_VERSION", "$database/PG_VERSION.away" or die $!;
# An apply worker that is still connected could take the applier's place.
$old_session->query("SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity
	WHERE backend_type IN ('multimaster ${\ $c->applying_worker}', 'multimaster early applier')");
$c->query(1, 'INSERT INTO own VALUES (4)');
ok(poll_until(sub { $old_session->query('SELECT status FROM mtm.status()') eq 'stuck' }), 'a node whose applier cannot start is stuck, too')
	or diag($old_session->query('SELECT status_text FROM mtm.status()'));
is($old_session->state('SELECT count(*) FROM own'), '57P03', 'a session that reads strongly is told so, and gets no old rows');
like($old_session->query('SELECT status_text FROM mtm.status()'),
	$c->is_standard ? qr/applier for the database .* is not ready.*server log/ : qr/is not a valid data directory/, 'and says why');
like($c->log($STUCK), qr/is not a valid data directory/, 'as does its log');
rename "$database/PG_VERSION.away", "$database/PG_VERSION" or die $!;
becomes('online', 'it is online when the applier can');
$c->everywhere_is('SELECT count(*) FROM own', 4, 'with what it missed');

done_testing;
