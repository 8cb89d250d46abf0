# NOTIFY on every node; transactions that are too large are refused.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3, set => [ 'multimaster.heartbeat_recv_timeout=10s' ]);
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, s text)');
$c->sync;

# --- NOTIFY --------------------------------------------------------------

# What a listener has been told; psql prints it after a statement
sub heard
{
	my ($listener) = @_;
	my $text = $listener->query('SELECT 1');
	return map { /notification "(\w+)"(?: with payload "(.*?)")? received/ ? "$1:" . ($2 // '') : () } split /\n/, $text;
}

my @listeners = map { $c->session($_, setup => [ 'LISTEN news', 'LISTEN other' ]) } $c->nodes;
# Listeners are told after the commit is visible, in their own time; once more is asked
# when all that should come is there: nothing more may come
sub all_heard
{
	my ($expected, $name) = @_;
	my $n = () = $expected =~ /:/g;
	$c->sync;
	for my $node ($c->nodes)
	{
		my @heard;
		poll_until(sub { push @heard, heard($listeners[ $node - 1 ]); return @heard >= $n });
		push @heard, heard($listeners[ $node - 1 ]);
		is("@heard", $expected, "$name: node $node");
	}
	return;
}

$c->query(1, "NOTIFY news, 'one'");
all_heard('news:one', 'NOTIFY');
$c->query(2, "SELECT pg_notify('news', 'it''s two')");
all_heard("news:it's two", 'pg_notify');
$c->query(3, "BEGIN; NOTIFY news; INSERT INTO t VALUES (1, 'a'); NOTIFY other, 'x'; NOTIFY other, 'x'; COMMIT");
all_heard('news: other:x', 'with a row, the same one once');
$c->script(1, "BEGIN; NOTIFY news, 'never'; ROLLBACK; BEGIN; SAVEPOINT a; NOTIFY news, 'nor this'; ROLLBACK TO a; NOTIFY news, 'but this'; COMMIT;\n");
all_heard('news:but this', 'rolled back ones are not sent');
$c->script($_, "NOTIFY news, 'again';\n" x 3) for 2;
all_heard('news:again news:again news:again', 'the same from three transactions');
$c->script(3, "BEGIN; NOTIFY news, 'a'; SAVEPOINT s; NOTIFY news, 'b'; NOTIFY news, 'a'; RELEASE s; NOTIFY news, 'b';\n"
	. "SAVEPOINT s; NOTIFY news, 'c'; SAVEPOINT t; NOTIFY news, 'd'; RELEASE t; ROLLBACK TO s; NOTIFY news, 'd'; NOTIFY news, 'c'; COMMIT;\n");
all_heard('news:a news:b news:d news:c', 'equal ones once, but for those rolled back');
# 5 MB if each had a place in the log
$c->query(1, "SET multimaster.max_transaction_size = '1MB'; SELECT count(pg_notify('news', 'same')) FROM generate_series(1, 10000)");
all_heard('news:same', 'of many equal ones one travels');
$c->query(2, "CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS \$\$BEGIN PERFORM pg_notify('news', TG_OP || NEW.id); RETURN NEW; END\$\$; CREATE TRIGGER tell AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION tell()");
$c->sync;
$c->query(3, "INSERT INTO t SELECT g, 'b' FROM generate_series(11, 13) g");
all_heard('news:INSERT11 news:INSERT12 news:INSERT13', 'by a trigger');
$c->query(3, "INSERT INTO t VALUES (21, 'c')");
$c->sync;
$c->query(1, "INSERT INTO t VALUES (22, 'c')");
$c->sync;
$c->query(2, "INSERT INTO t VALUES (23, 'c')");
all_heard('news:INSERT21 news:INSERT22 news:INSERT23', 'in the order of the commits');
like(($c->try(1, 'SELECT pg_notify(NULL, \'x\')'))[1], qr/^22023: channel name cannot be empty/, 'errors are PostgreSQL\'s');
undef @listeners;

# --- large transactions ---------------------------------------------------

my (undef, $error) = $c->try(1, "SET multimaster.max_transaction_size = '10MB'; INSERT INTO t SELECT g, repeat('x', 100) FROM generate_series(1000, 301000) g");
like($error, qr/^54000: the transaction changes more than multimaster.max_transaction_size \(10 MB\)/, 'a transaction that is too large');
like($error, qr/HINT: .*Commit in smaller parts/, 'with a hint');
{
	my $s = $c->session(1);
	$s->query("SET multimaster.max_transaction_size = '10MB'");
	$s->query('BEGIN');
	$s->query("INSERT INTO t VALUES (31, 'small')");
	$s->query('SAVEPOINT a');
	is($s->state("INSERT INTO t SELECT g, repeat('x', 100) FROM generate_series(1000, 301000) g"), '54000', 'in a savepoint');
	$s->query('ROLLBACK TO a');
	$s->query("INSERT INTO t VALUES (32, 'small')");
	is($s->state('COMMIT'), '', 'the rest of the transaction is committed');
}
$c->everywhere_is('SELECT count(*) FROM t WHERE id > 30', '2', 'on every node');
like(($c->try(1, "CREATE ROLE low; SET ROLE low; SET multimaster.max_transaction_size = 0"))[1], qr/^42501:/,
	'the limit is the administrator\'s');

# 300,000 rows; others commit while it runs and while it is shipped
{
	$c->query(1, "ALTER TABLE t DISABLE TRIGGER tell; CREATE TABLE small (id serial PRIMARY KEY, node int)");
	$c->sync;
	my ($s, $gate) = map { $c->session(1) } 1, 2;

	# The statement stops at the gate after two thirds of its rows, so a commit that waits for it cannot end.
	$gate->query('SELECT pg_advisory_lock(1)');
	$s->send("INSERT INTO t SELECT g, repeat('x', 100) FROM generate_series(1000, 300999) g"
			. ' WHERE CASE WHEN g = 201000 THEN pg_advisory_xact_lock(1) IS NOT NULL ELSE true END');
	$c->wait_until_waits($s, "wait_event = 'advisory'");
	for my $node ($c->nodes)
	{
		my $other = $c->session($node);
		$other->send("INSERT INTO small (node) VALUES ($node)");
		ok(!$other->is_busy($TIMEOUT) && $other->received_state eq '', "node $node commits meanwhile");
	}
	ok($s->is_busy, 'while the large transaction is still open');
	$gate->query('SELECT pg_advisory_unlock(1)');

	my $during = 0;
	$c->query($during++ % 3 + 1, 'INSERT INTO small (node) VALUES (0)') while $s->is_busy(0.02);
	is($s->received_state, '', 'a large transaction');
	$c->everywhere_is('SELECT count(*) FROM small WHERE node = 0', $during, 'no commit is lost while it is shipped');
	$c->everywhere_is('SELECT count(*), min(id), max(id) FROM t WHERE id >= 1000', '300000|1000|300999', 'it is everywhere');
	$c->is_identical('after a large transaction');
}

$c->is_identical('at the end');

done_testing();
