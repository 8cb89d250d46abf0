# Shows that mtmload can be trusted: on one stock server every workload passes,
# and on two databases that do not replicate every workload finds fault.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use File::Temp qw(tempdir);
use JSON::PP;
use MtmServer qw(pg_program);
use Test::More;

my $tools = $FindBin::Bin;
my $dir = tempdir(CLEANUP => 1);
my $server = MtmServer->new(conf => [ 'fsync = off', 'deadlock_timeout = 20ms' ]);
my $one = $server->uri('one');
my $two = $server->uri('two');

sub sql
{
	my ($uri, $sql) = @_;
	system('psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-d', $uri, '-c', 'SET client_min_messages = warning', '-c', $sql) == 0
		or die "psql: $sql";
	return;
}

# Exit code and output of both streams
sub run
{
	my (@command) = @_;
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec @command or exit 127;
	}
	my $text = do { local $/; <$out> } // '';
	close $out;
	return ($? & 127 ? -1 : $? >> 8, $text);
}

sub load
{
	my ($workload, $uris, @options) = @_;
	my ($code, $text) = run("$tools/mtmload", $workload, '--plain', '--seconds', '1', '--seed', '7',
		$workload eq 'append' ? ('--history', "$dir/history.json") : (), (map { ('-d', $_) } @$uris), @options);
	my $summary = $text =~ /(^\{.*^\})/ms ? decode_json($1) : {};
	return ($code, $summary, $text);
}

sql($server->uri, "CREATE DATABASE $_") for 'one', 'two';

# --- one server, seen as two nodes: all is well --------------------------

for my $workload ('bank', 'counter', 'set', 'fk', 'unique', 'forupdate', 'sequence', 'append')
{
	my ($code, $summary, $text) = load($workload, [ $one, $one ], '--isolation', 'rc');
	ok($code == 0 && $summary->{commits} > 0, "one server: $workload") or diag($text);
}
for my $level ('rc', 'rr')
{
	my ($code, $summary, $text) = load('append', [ $one, $one ], '--isolation', $level);
	is($code, 0, "one server: append, $level") or diag($text);
	($code, $text) = run("$tools/histcheck", '--level', $level, '--realtime', "$dir/history.json");
	is($code, 0, "one server: history, $level") or diag($text);
}
my ($code, $text) = run("$tools/histcheck", "$dir/history.json");
like($text, qr/^[1-9]\d* transactions ok, [1-9]\d* failed/, 'the history has successes and failures');

# Whoever started a load can end it
($code, $text) = run('timeout', '--preserve-status', 3, "$tools/mtmload", 'set', '--plain', '--seconds', 60, '-d', $one, '-d', $one);
is($code, 0, 'SIGTERM ends the clients, and all is checked') or diag($text);
my ($seconds) = $text =~ /"seconds": ([\d.]+)/;
cmp_ok($seconds // 60, '<', 30, 'before their time');

# Read committed is not taken for snapshot isolation
load('append', [ $one, $one ], '--isolation', 'rc', '--clients-per-node', '6');
($code, $text) = run("$tools/histcheck", "$dir/history.json");
is($code, 1, 'read committed is found not to be snapshot isolation');

($code, $text) = run("$tools/mtmload", 'verify', '--plain', '-d', $one, '-d', $one);
like($text, qr/identical$/, 'verify: one server equals itself');
is($code, 0, 'verify: exit code');

# --- two databases that do not replicate ---------------------------------

my ($dumped) = run('sh', '-c', "'@{[ pg_program('pg_dump') ]}' -s -d '$one' | psql -Xq -d '$two'");
is($dumped, 0, 'the same tables in another database');
sql($two, 'INSERT INTO mtm_counter VALUES (1, 0)');
for my $workload ('bank', 'counter', 'set', 'unique', 'sequence')
{
	($code, my $summary, $text) = load($workload, [ $one, $two ], '--no-setup');
	ok($code == 1 && $summary->{anomaly_count} > 0, "two databases: $workload finds fault") or diag($text);
}
load('append', [ $one, $two ], '--no-setup');
($code, $text) = run("$tools/histcheck", "$dir/history.json");
like($text, qr/^divergence [1-9]/m, 'two databases: divergence in the history');

# Workloads whose fault needs a broken server
sql($one, 'ALTER TABLE mtm_child DROP CONSTRAINT mtm_child_parent_fkey');
($code, my $summary, $text) = load('fk', [$one], '--no-setup');
ok($code == 1 && "@{ $summary->{anomalies} }" =~ /orphans/, 'orphans are found') or diag($text);
sql($one, <<'SQL');
UPDATE mtm_guard SET v = 1;
CREATE FUNCTION clear_other() RETURNS trigger LANGUAGE plpgsql AS
	$$ BEGIN UPDATE mtm_guard SET v = 0 WHERE pair = NEW.pair AND v = 1; RETURN NULL; END $$;
CREATE TRIGGER clear_other AFTER UPDATE ON mtm_guard FOR EACH ROW EXECUTE FUNCTION clear_other()
SQL
($code, $summary, $text) = load('forupdate', [ $one, $one ], '--no-setup');
ok($code == 1 && "@{ $summary->{anomalies} }" =~ /both rows/, 'pairs of which both were cleared are found') or diag($text);

# --- what a client is told -----------------------------------------------

# Every seventh insertion fails as told here; does --strict like it?
for my $case (
	[ 'a conflict with a hint', '40001', 'somebody was faster', 'Repeat the transaction.', 0 ],
	[ q{PostgreSQL's own text}, '40001', 'could not serialize access due to concurrent update', '', 0 ],
	[ 'a conflict without a hint', '40001', 'somebody was faster', '', 1 ],
	[ 'another SQLSTATE', '55000', 'not now', 'Try later.', 1 ])
{
	my ($what, $state, $message, $hint, $expected) = @$case;
	my $using = "ERRCODE = '$state'" . ($hint ? ", HINT = '$hint'" : '');
	sql($one, <<"SQL");
TRUNCATE mtm_set;
CREATE OR REPLACE FUNCTION seventh() RETURNS trigger LANGUAGE plpgsql AS \$\$
	BEGIN IF NEW.v % 7 = 0 THEN RAISE EXCEPTION '$message' USING $using; END IF; RETURN NEW; END \$\$;
CREATE OR REPLACE TRIGGER seventh BEFORE INSERT ON mtm_set FOR EACH ROW EXECUTE FUNCTION seventh()
SQL
	($code, $summary, $text) = load('set', [ $one, $one ], '--no-setup', '--strict');
	is($code, $expected, "strict: $what") or diag($text);
}

# --- verify --------------------------------------------------------------

sql($_, 'CREATE TABLE v (a int PRIMARY KEY, b text); INSERT INTO v SELECT i, i FROM generate_series(1, 1000) i')
	for $server->uri('one'), $server->uri('two');
for my $case (
	[ 'a changed row', "UPDATE v SET b = 'x' WHERE a = 7", "UPDATE v SET b = 7 WHERE a = 7", qr/only on node 2: \(7,x\)/ ],
	[ 'a missing row', 'DELETE FROM v WHERE a = 8', 'INSERT INTO v VALUES (8, 8)', qr/only on node 1: \(8,8\)/ ],
	[ 'values that changed places', 'UPDATE v SET b = CASE a WHEN 1 THEN 2 ELSE 1 END WHERE a < 3',
		'UPDATE v SET b = a WHERE a < 3', qr/only on node 2: \(1,2\)/ ],
	[ 'another index', 'CREATE INDEX extra ON v (b)', 'DROP INDEX extra', qr/only on node 2: .*extra/ ],
	[ 'another column', 'ALTER TABLE v ADD c int', 'ALTER TABLE v DROP c', qr/only on node 2: column 3 c integer/ ],
	[ 'another table', 'CREATE TABLE w (a int)', 'DROP TABLE w', qr/only on node 2: .*\bw\b/ ])
{
	my ($what, $change, $back, $message) = @$case;

	# Other tables differ after the workloads; only what is new counts
	my @tables = ('-d', $one, '-d', $two);
	sql($two, $change);
	($code, $text) = run("$tools/mtmload", 'verify', '--plain', @tables);
	like($text, $message, "verify: $what");
	is($code, 1, "verify: $what: exit code");
	sql($two, $back);
}

($code, $text) = run("$tools/mtmload", 'bank', '--plain', '--seconds', '1', '-d', $server->uri('nowhere'), '--settle', '1');
is($code, 2, 'a node that is not there: exit code 2') or diag($text);
($code, $text) = run("$tools/mtmload", 'bank');
is($code, 2, 'no node: exit code 2');

done_testing();
