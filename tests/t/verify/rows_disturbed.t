# A comparison that is cancelled, meets DDL or cannot read a node never says "same" without
# reason, and is in no other session's way.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use Time::HiRes ();
use VerifyRows;

my $c = MtmCluster->new;
$c->skip_comparison('a page is damaged');
$c->query(1, <<~'SQL');
	CREATE TABLE big (id int PRIMARY KEY, v text);
	CREATE TABLE small (id int PRIMARY KEY);
	SET multimaster.share_unlogged_tables = off;
	CREATE UNLOGGED TABLE unlogged (id int);
	CREATE ROLE visitor;
	GRANT EXECUTE ON FUNCTION mtm.verify_tables, mtm.verify_digest TO visitor;
	SQL
my $FILL = q{INSERT INTO big SELECT g, repeat('x', 1000) FROM generate_series(1, 1000) g};
$c->query(1, $FILL);

for (
	[ 'SET ROLE visitor; SELECT mtm.verify_tables()', qr/^42501: must be superuser/ ],
	[ q{SET ROLE visitor; SELECT mtm.verify_digest('public', 'big', '{}', '{}', 0)}, qr/^42501: must be superuser/ ],
	[ q{SELECT mtm.verify_digest('public', 'big', '{}', '{}', 0)}, qr/^55000: .*step of a comparison/ ],
	[ 'SELECT mtm.verify_take_snapshot()', qr/^55000: .*step of a comparison/ ],
	[ 'SELECT mtm.verify_tables(rate => -1)', qr/^22023: argument "rate"/ ],
	[ q{SELECT mtm.verify_tables('{NULL}')}, qr/^22004/ ],
	[ q{SELECT mtm.verify_tables('{unlogged}')}, qr/^42809: cannot compare "unlogged"/ ])
{
	like(($c->try(1, $_->[0]))[1], $_->[1], "refused: $_->[0]");
}

my $s = do { local $ENV{PGAPPNAME} = 'mtm'; $c->session(1) };
my $SCANS = q{FROM pg_stat_activity WHERE query LIKE 'SELECT shape%' AND state = 'active'};

sub verdicts { return "SELECT verdict, nodes, rows, detail FROM mtm.verify_tables('{big,small}', $_[0])"; }

# It would take minutes to finish
sub start_slow_scan
{
	$s->send(verdicts('rate => 8'));
	for my $node ($c->nodes)
	{
		poll_until(sub { $c->query($node, "SELECT count(*) $SCANS AND wait_event_type = 'Extension'") == 1 })
			or die "no scan on node $node";
	}
	return;
}

my $began = Time::HiRes::time();
$s->query('SET client_min_messages = notice');
like($s->query(verdicts('rate => 700, progress => true')), qr/compared [1-9]\d* of \d+ bytes.*^same\|\{1,2,3\}\|1000\|$/ms,
	'a scan in many steps reports progress, and reads each row once');
cmp_ok(Time::HiRes::time() - $began, '>', 1.3, 'the rate is not exceeded');

start_slow_scan();
$c->query(2, 'ALTER TABLE big SET (fillfactor = 90)');
$c->query(1, 'CREATE INDEX CONCURRENTLY ON big (length(v))');
$c->sync;
ok($s->is_busy, 'DDL is applied on all nodes during a scan');
$c->query(2, q{TRUNCATE big; INSERT INTO big VALUES (0, 'new')});
is(($s->receive)[0], "same|{1,2,3}|1|\nsame|{1,2,3}|0|", 'after TRUNCATE the table is compared again');

$c->query(1, $FILL);
start_slow_scan();
$c->query(3, "SELECT pg_cancel_backend(pid) $SCANS");
poll_until(sub { $c->query(3, "SELECT count(*) $SCANS") == 0 });
$c->query(2, 'TRUNCATE big');
is(($s->receive)[0], "not compared|{1,2}|0|node 3: canceling statement due to user request\nsame|{1,2,3}|0|",
	'a cancelled scan leaves that node out, for that table');

$c->query(1, $FILL);
my $pid = $s->query('SELECT pg_backend_pid()');
start_slow_scan();
$c->query(1, "SELECT pg_cancel_backend($pid)");
is($s->received_state, '57014', 'the caller can cancel');
ok(poll_until(sub { !grep { $c->query($_, "SELECT count(*) $SCANS") } $c->nodes }), 'which ends the scans on all nodes');

my $locker = $c->session(2);
$locker->query($_) for 'BEGIN', 'REINDEX TABLE big';
like($c->query(1, q{SET multimaster.verify_timeout = '2s'; } . verdicts('rate => 0')),
	qr/^not compared\|\{1,3\}\|1000\|node 2: the table was locked.*\nsame/, 'a table that stays locked');
$locker->query('ROLLBACK');

my $path = $c->data_directory(3) . '/' . $c->query(3, q{SELECT pg_relation_filepath('big')});
$c->stop(3);
open my $file, '+<:raw', $path or die "$path: $!";
seek $file, 5 * 8192, 0;
print $file "\xff" x 64;
close $file or die "$path: $!";
$c->start(3);
$c->wait_online;
like($c->query(3, verdicts($_)), qr/^not compared\|\{1,2\}\|1000\|node 3: invalid page in block 5 .*\nsame/, "an unreadable page, $_")
	for 'slice_bytes => 0', 'slice_bytes => 300000';
is($c->query(1, 'SELECT subject, odd_nodes FROM mtm.unresolved_differences()'), 'public.big|{3}', 'which the other nodes know of');
my ($code, $status) = $c->command('status', '-d', $c->uri(1));
is($code, 8, 'and which is a problem in mtm status');
note($status);

# This takes 15 seconds, so only the long runs do it
if ($ENV{MTM_TEST_COMPARISONS})
{
	$c->set_leader(1);
	$c->query(1, "TRUNCATE big; $FILL");
	start_slow_scan();
	my @frozen = $c->pids(3);
	kill 'STOP', @frozen;
	$c->query(1, 'TRUNCATE big');
	my ($answer) = $s->receive;
	kill 'CONT', @frozen;
	like($answer, qr/^(not compared\|\{1,2\}\|0\|node 3: lost the connection: the server does not respond\n?){2}\z/, 'a frozen node');
}

$c->stop($_) for 2, 3;
$s->query(q{SET multimaster.verify_timeout = '1s'});
like($s->query(verdicts('rate => 0')), qr/^(not compared\|\{\}\|0\|node 1: could not take a common snapshot.*\n?){2}\z/,
	'without a majority nothing is compared');

done_testing();
