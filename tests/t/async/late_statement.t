# Statements that change definitions, and whose session is lost, are carried out later than what their
# node wrote next.  Nothing of that comes twice to a node, from whoever passes it on.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster qw(poll_until);
use Test::More;

my $c = MtmCluster->new(nodes => 3, mode => 'eventual');

$c->query(1, 'CREATE TABLE counter (id int PRIMARY KEY, n int NOT NULL)');
$c->query(1, "SELECT mtm.set_delta_column('counter', 'n')");
$c->query(1, 'INSERT INTO counter VALUES (1, 0)');
$c->query(1, 'CREATE TABLE log (what text)');
$c->query(1, "COMMENT ON TABLE log IS 'stored'");
$c->sync;
$c->query(1, "COMMENT ON TABLE log IS 'something else'");
$c->sync;

# All have stored a statement of node 1, and its session is gone.  It is the first comment again, with the
# number behind its own, which nobody has: so node 1 has promised, and written, what is newer.
my ($version, $changes) = split /\|/, $c->query(1, <<'SQL');
SELECT version + 16, changes FROM (TABLE mtm.journal1 UNION ALL TABLE mtm.journal2 UNION ALL TABLE mtm.journal3) j
WHERE position('stored'::bytea IN changes) > 0 ORDER BY version LIMIT 1
SQL
my $exchange_of_3 = $c->worker_pid(3, 'applier');
my $closer = $c->session(2);
$closer->query("SELECT mtm.close_tables(0, 10000, true)");	# while it lasts, node 2 settles nothing
$c->pause_appliers(3);
# node 1 comes last, because it would abort a statement that the others do not have yet
$c->query($_, "SELECT mtm.put_statement($version, $version, 0, 0, '$changes', 14)") for reverse $c->nodes;

sub state_on { return $c->query($_[0], "SELECT state FROM mtm.statements WHERE version = $version"); }
sub comment_on { return $c->query($_[0], "SELECT obj_description('log'::regclass)"); }

ok(poll_until(sub { state_on(1) eq 'done' }), 'node 1 finds out that all have stored it');
is(comment_on(1), 'stored', 'and carries it out');
$c->query(1, 'UPDATE counter SET n = n + 1');
$c->query(1, "INSERT INTO log VALUES ('once')");
ok(poll_until(sub { $c->query(2, 'SELECT count(*) FROM log') eq '1' }), 'node 2 gets what node 1 writes next');
is(state_on(2), 'stored', 'before it has carried out the statement');

# Without node 1, nobody tells node 2 anew how much of it is there
$c->stop(1);
$closer->close;
ok(poll_until(sub { state_on(2) eq 'done' }), 'node 2 carries it out late');
kill 'CONT', $exchange_of_3;
ok(poll_until(sub { state_on(3) eq 'done' && $c->query(3, 'SELECT count(*) FROM log') eq '1' }),
	'node 3 gets all of that from node 2');
$c->query(3, 'INSERT INTO counter VALUES (3, 0)');
ok(poll_until(sub { $c->query(2, 'SELECT count(*) FROM counter') eq '2' }), 'and node 2 has read the journal of node 3');
is($c->query($_, 'SELECT (SELECT n FROM counter WHERE id = 1), (SELECT count(*) FROM log)'), '1|1', "node $_ has it once") for 2, 3;
$c->start(1);
ok($c->wait_online, 'node 1 is back');
$c->sync;
$c->is_identical('after all that');

# ---- what keeps rows and definitions in order outlasts a crash ----

sub exchange_processes { return map { $c->worker_pid($_, 'applier') } @_; }

sub start_1
{
	$c->start(1);
	return poll_until(sub { ($c->try(1, 'SELECT'))[1] eq '' }) || die 'node 1 does not start';
}

sub write_on_1 { return ($c->try(1, "SET statement_timeout = '500ms'; INSERT INTO log VALUES ('more')"))[1]; }

my @stopped = exchange_processes(2, 3);
$c->pause_appliers(2, 3);
$c->query(1, "INSERT INTO log VALUES ('not fetched')");
$c->kill(1);
start_1();
like(($c->try(2, "SET multimaster.ddl_timeout = '1s'; ALTER TABLE log RENAME what TO other"))[1], qr/has not merged all changes from node 1/,
	'a statement waits for rows from before the start');
kill 'CONT', @stopped;
$c->query(1, "COMMENT ON TABLE log IS 'something else'");
$c->sync;

# A real statement's number is in commit, so no horizon passes it.  Here the others hear nothing more
$c->pause_appliers(2, 3);

# The exchange process reads the table while the statement is being stored, and not afterwards
$version = $c->query(1, 'SELECT (mtm.journal_position() / 16 + 2) * 16');
# If the node counts ahead of the clock, this uses up the forged number, so that no entry has it as its place
$c->query(1, 'UPDATE counter SET n = n');
my $put = "SELECT mtm.put_statement($version, $version, 0, 0, '$changes', 14)";
my $storer = $c->session(1);
$storer->query($_) for 'BEGIN', $put;
$c->query(1, 'SELECT mtm.refuse_statement(0)');
poll_until(sub { write_on_1() eq '' }) or die 'the table is not read';
poll_until(sub { $c->query(1, "SELECT wait_event_type FROM pg_stat_activity WHERE backend_type = 'multimaster applier'") eq 'Extension' });
kill 'STOP', exchange_processes(1);
$storer->query('COMMIT');
like(write_on_1(), qr/^57014/, 'a node that has stored a statement is closed at once');

$c->kill(1);
$c->query($_, $put) for 2, 3;
kill 'CONT', @stopped;
ok(poll_until(sub { state_on(2) eq 'done' && state_on(3) eq 'done' }), 'it dies, and the others carry out its statement');
$c->query(2, "INSERT INTO log VALUES ('by the new definition')");
$c->stop($_) for 2, 3;
start_1();
like(write_on_1(), qr/^57014/, 'after its start it is closed still');

$closer = $c->session(1);
$closer->query("SELECT mtm.close_tables(0, 10000, true)");
$c->start;
my $followers = "SELECT count(*) FROM log WHERE what = 'by the new definition'";
my $later = $c->query(1, 'SELECT mtm.journal_position()');
ok(poll_until(sub { $c->query(1, "SELECT count(*) FROM mtm.nodes() WHERE connected AND NOT is_self") eq '2' }), 'it has read their journals');
is($c->query(1, $followers), 0, 'but merges no row that follows the statement');
is($c->query(2, "SELECT mtm.wait_for_node(1, $later, '2 s')"), 'f', 'and promises nothing beyond it: the others would forget it');
like(($c->try(2, "SET statement_timeout = '200ms'; SELECT mtm.wait_for_node(1, $later, '400000 years')"))[1], qr/^57014/,
	'however long one would wait');
$closer->close;
ok(poll_until(sub { state_on(1) eq 'done' }), 'it asks, though nobody asks it');
is(comment_on(1), 'stored', 'then it carries the statement out, too');
$c->everywhere_is($followers, 1, 'and merges what follows');
is(($c->try(1, "INSERT INTO log VALUES ('last')"))[1], '', 'and takes writes');

done_testing;
