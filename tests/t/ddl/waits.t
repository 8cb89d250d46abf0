# DDL and clients on different nodes wait for each other exactly when they do on a stock server,
# and then both commit.  Relaxed and asynchronous clusters; locks/tables.t has strict ones.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer;
use MtmSession;
use Test::More;

my $server = MtmServer->new(conf => ['fsync = off']);
my $stock = MtmSession->new($server->uri);
my $c;

my $SCHEMA = q{DROP SCHEMA IF EXISTS s CASCADE; CREATE SCHEMA s; SET search_path = s;
	CREATE DOMAIN amount AS int;
	CREATE TABLE shop (id int PRIMARY KEY, name text);
	CREATE TABLE voucher (id int PRIMARY KEY, shop int CONSTRAINT owner REFERENCES shop, worth amount);
	CREATE TABLE sale (id int, day int, shop int REFERENCES shop, price int, PRIMARY KEY (day, id)) PARTITION BY LIST (day);
	CREATE TABLE sale_1 PARTITION OF sale FOR VALUES IN (1);
	CREATE TABLE review (id int PRIMARY KEY, shop int);
	INSERT INTO shop VALUES (1), (2); INSERT INTO voucher VALUES (1, 1, 1); INSERT INTO review VALUES (1, 1);
	ALTER TABLE review ADD CONSTRAINT about FOREIGN KEY (shop) REFERENCES shop NOT VALID};

# Reads sale_1 through its index if it has one
my $ROWS = q{SET enable_seqscan = off; SELECT (SELECT string_agg(x::text, ' ' ORDER BY id) FROM s.shop x),
	(SELECT string_agg(x::text, ' ' ORDER BY id) FROM s.voucher x), (SELECT count(*) FROM s.sale_1 WHERE price = 7)};

# Sends the statement, and returns whether it waits for a lock rather than ends
sub waits
{
	my ($session, $observe, $sql) = @_;
	my $pid = $session->query('SELECT pg_backend_pid()');
	my $waits;

	$session->send($sql);
	poll_until(sub { !$session->is_busy(0.01) || ($waits = $observe->($pid)) }) or die "neither ends nor waits: $sql";
	return $waits ? 'waits' : 'passes';
}

sub blocked { return "SELECT count(*) FROM pg_locks WHERE pid = $_[0] AND NOT granted AND waitstart < clock_timestamp() - '0.3 s'::interval" }

# The first statement stays open while the second runs.  Then the first session runs the third, and commits.
sub play
{
	my ($holder, $other, $observe, $first, $second, $third) = @_;

	$_->query('SET search_path = s') for $holder, $other;
	$holder->query("BEGIN; $first");
	my @outcome = waits($other, $observe, $second);
	push @outcome, $holder->state($third // 'SELECT') || 'ok', $holder->state('COMMIT') || 'ok';
	return join ', ', @outcome, ($other->receive)[1] =~ s/\n.*//sr || 'ok';
}

my @cases = (
	[ 'SELECT count(*) FROM voucher', 'ALTER TABLE voucher ADD note text' ],
	[ 'ALTER TABLE voucher ADD note text', 'INSERT INTO voucher VALUES (2, 1, 2)' ],
	# tables that the statement does not name
	[ "UPDATE shop SET name = 'x' WHERE id = 1", 'ALTER TABLE voucher DROP CONSTRAINT owner' ],
	[ "UPDATE shop SET name = 'x' WHERE id = 1", 'CREATE TABLE sale_2 PARTITION OF sale FOR VALUES IN (2)' ],
	# a row that arrives during that wait is indexed, rewritten and checked
	[ 'INSERT INTO sale_1 VALUES (1, 1, NULL, 7)', 'CREATE INDEX ON sale (price)' ],
	[ 'INSERT INTO sale_1 VALUES (1, 1, NULL, 7)', 'ALTER TABLE sale ALTER price TYPE bigint' ],
	[ 'INSERT INTO voucher VALUES (2, NULL, -1)', 'ALTER DOMAIN amount ADD CHECK (VALUE > 0)' ],
	# row locks and foreign key checks pass a lock that blocks only writes
	[ 'SELECT FROM shop WHERE id = 1 FOR UPDATE', 'CREATE INDEX ON shop (name)', 'INSERT INTO voucher VALUES (2, 1, 2)' ],
	[ 'CREATE INDEX ON shop (name)', 'BEGIN; SELECT FROM shop FOR UPDATE; INSERT INTO voucher VALUES (2, 1, 2); COMMIT' ],
	[ 'ALTER TABLE review VALIDATE CONSTRAINT about', 'INSERT INTO shop VALUES (3); INSERT INTO review VALUES (3, 3)' ],
	[ 'ALTER TABLE shop SET (fillfactor = 70)', "UPDATE shop SET name = 'y'" ],
	# writers of connected tables
	[ 'INSERT INTO shop VALUES (3)', 'ALTER TABLE voucher ADD note text', 'INSERT INTO voucher VALUES (3, 3, 3)' ],
	[ 'ALTER TABLE shop ADD note text', 'UPDATE voucher SET worth = 5', 'ALTER TABLE voucher ADD note text' ],
	[ "CREATE OR REPLACE FUNCTION f() RETURNS int RETURN 1", "UPDATE shop SET name = 'z'", 'ALTER TABLE shop ADD note text' ],
	[ 'LOCK shop IN SHARE MODE; ALTER TABLE shop ADD note text; UPDATE shop SET note = id', 'SELECT count(*) FROM shop' ],
	# the name belongs to another table after the wait
	map { [ 'DROP TABLE review; CREATE TABLE review (id int PRIMARY KEY)', $_ ] } 'CLUSTER review USING review_pkey', 'REINDEX TABLE review',
);

my @expected = map {
	$stock->query($SCHEMA);
	my $outcome = play(map({ MtmSession->new($server->uri) } 1, 2), sub { $stock->query(blocked(@_)) }, @$_);
	[ $outcome, $stock->query($ROWS) ];
} @cases;
is(scalar(grep { $_->[0] =~ /^waits/ } @expected), 10, 'on the stock server, ten of the cases wait');

for my $mode ('relaxed', 'asynchronous')
{
	$c = MtmCluster->new($mode eq 'relaxed' ? (undisturbed => 1) : (mode => 'eventual'));
	my ($holder, $other, $observer) = map { $c->session($_) } 2, 1, 1;

	for my $i (0 .. $#cases)
	{
		my $name = "$mode: " . join ' / ', @{ $cases[$i] };

		$c->query(3, $SCHEMA);
		$c->sync;
		is(play($holder, $other, sub { $observer->query(blocked(@_)) }, @{ $cases[$i] }), $expected[$i][0], $name);
		$c->sync;
		$c->everywhere_is($ROWS, $expected[$i][1], '... with the same rows');
	}

	$holder->query('BEGIN; SELECT count(*) FROM shop');
	is($other->state(q{SET lock_timeout = '200ms'; ALTER TABLE shop ADD late int}), '55P03', "$mode: lock_timeout ends the wait");
	is($other->state('SET multimaster.ddl_precedence = on; ALTER TABLE shop ADD late int; RESET multimaster.ddl_precedence'), '',
		"$mode: with precedence, DDL does not wait for a reader");
	$c->sync;
	is($holder->state('SELECT 1'), '40001', '... which is aborted');
	$holder->query('ROLLBACK');

	$other->query('CREATE TYPE pair AS (a int); CREATE TABLE pairs (id int PRIMARY KEY, p pair)');
	$c->sync;
	$holder->query('BEGIN; INSERT INTO pairs VALUES (1, ROW(1))');
	$other->send('RESET lock_timeout; ALTER TYPE pair ADD ATTRIBUTE b int');
	poll_until(sub { !$other->is_busy(0.01) || $holder->query(q{SELECT count(*) FROM pg_locks WHERE NOT granted}) }) or die;
	is($holder->state('COMMIT') . $other->received_state, '', "$mode: a writer and a change of its column's type both commit");
	$c->sync;
	$c->everywhere_is('SELECT p FROM s.pairs', '(1,)', '... and the value has the new attribute');

	my $builder = q{SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'multimaster builder' AND wait_event = 'virtualxid'};
	$holder->query('BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE review');
	$other->send('CREATE INDEX CONCURRENTLY abandoned ON pairs (p)');
	poll_until(sub { $c->query(2, $builder) }) or die 'the builder does not wait';
	$c->query(1, "SELECT pg_cancel_backend($other->{backend})");
	is($other->received_state, '57014', "$mode: an index build that waits for a snapshot on another node is canceled");
	is($other->state(qq{BEGIN; SET LOCAL lock_timeout = '$TIMEOUT s'; DROP INDEX abandoned; COMMIT}), '', '... and leaves no lock there');
	$holder->query('COMMIT');

	if ($mode eq 'relaxed')
	{
		my $third = $c->session(3);

		$holder->query('BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE review');
		$other->send('RESET lock_timeout; CREATE INDEX CONCURRENTLY awaited ON pairs (p)');
		poll_until(sub { $c->query(2, $builder) && $c->query(3, q{SELECT state FROM mtm.builds WHERE name = 'awaited'}) eq 'built' })
			or die 'the builder does not wait';
		is($observer->state('BEGIN; SET LOCAL multimaster.ddl_precedence = on; LOCK s.pairs IN SHARE MODE NOWAIT'), '55P03',
			'an index build keeps its lock while it waits for other nodes');
		$observer->query('ROLLBACK');
		is(waits($third, sub { $c->query(3, blocked(@_)) }, 'VACUUM FULL s.pairs'), 'waits', 'VACUUM FULL waits for it');
		$holder->query('COMMIT');
		is($other->received_state . $third->received_state, '', '... and both succeed');
		$c->everywhere_is(q{SELECT indisvalid FROM pg_index WHERE indexrelid = 's.awaited'::regclass}, 't', '... with a valid index');

		$holder->query('BEGIN; SELECT count(*) FROM pairs');
		$other->query('DROP INDEX CONCURRENTLY awaited');
		poll_until(sub { $c->query(2, $builder) }) or die 'the builder does not wait';
		is($third->state('CREATE INDEX CONCURRENTLY ON s.shop (name); VACUUM FULL s.shop'), '',
			'an index that waits for a reader does not hold up the work on other tables');
		$holder->query('COMMIT');
		ok(poll_until(sub { $c->query(2, q{SELECT count(*) FROM pg_index WHERE indrelid = 's.pairs'::regclass}) == 1 }),
			'... and is dropped afterwards');

		$observer->query('BEGIN; SELECT count(*) FROM s.shop');
		is(waits($other, sub { $c->query(1, blocked(@_)) }, 'DROP TABLE voucher')
			  . waits($third, sub { $c->query(3, blocked(@_)) }, 'ALTER TABLE s.sale DROP CONSTRAINT sale_shop_fkey'),
			'waitswaits', 'two nodes drop foreign keys to a table that is being read');
		$observer->query('COMMIT');
		is($other->received_state . $third->received_state, '', '... without a deadlock');
		$third->close;
	}
	else
	{
		# LOCK TABLE is local until the transaction has DDL
		$other->query('RESET lock_timeout; CREATE TABLE old (id int PRIMARY KEY); CREATE TABLE new (id int PRIMARY KEY)');
		$c->sync;
		$other->query('BEGIN; LOCK old; INSERT INTO new TABLE old');
		$holder->query('INSERT INTO old VALUES (1)');
		is($other->state('DROP TABLE old'), '40001', 'a table that has changed since it was copied is not dropped');
		$other->query('ROLLBACK; BEGIN; LOCK old');
		$holder->query('INSERT INTO old VALUES (2)');
		is($other->state(q{COMMENT ON TABLE old IS 'x'; INSERT INTO new TABLE old; DROP TABLE old; COMMIT}), '', '... and the hint helps');
		$other->query('BEGIN; LOCK new');
		$holder->query('INSERT INTO new VALUES (3)');
		is($other->state('ALTER TABLE new ADD note text; COMMIT'), '', 'a change does not matter if the table was not read');
		$c->sync;
		$c->everywhere_is('SELECT count(*) FROM s.new', 3, 'no row is lost');
	}

	my $proxy = q{SELECT pid FROM pg_stat_activity WHERE application_name = 'multimaster table locks of node 1'};
	my @pids = map {
		$other->query("BEGIN; ALTER TABLE shop ADD $_ int");
		my $pid = $holder->query($proxy);
		$other->query('COMMIT');
		$pid;
	} 'a', 'b';
	is($pids[1], $pids[0] || 'a proxy', "$mode: the next transaction uses the same connection");
	ok(poll_until(sub { !$holder->query("SELECT count(*) FROM pg_stat_activity WHERE pid = $pids[1]") }), '... which then ends');
	unlike($c->log(2), qr/idle-session timeout/, '... quietly');
	is($other->state('ALTER TABLE shop ADD c int'), '', '... and is replaced');
	$_->close for $holder, $other, $observer;
	$c->destroy;
}

done_testing();
