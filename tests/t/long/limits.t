# Transactions just below, at and just above the fixed limits of the commit and apply path.
# A stock server runs the same statements, and every node must end with its rows.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer;
use MtmSession;
use Test::More;

my @settings = ('max_prepared_transactions=4', 'autovacuum=off');
my $server = MtmServer->new(conf => \@settings);
my $stock = MtmSession->new($server->uri);
my ($c, $session);

sub on_both
{
	my (@statements) = @_;
	for my $sql (@statements)
	{
		$stock->query($sql);
		$session->query($sql);
	}
	return;
}

sub like_stock
{
	my ($name, @tables) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $sql = 'SELECT ' . join ', ', map { "(SELECT (count(*), sum(hashtext(r::text))) FROM $_ r)" } @tables;
	return $c->everywhere_is($sql, $stock->query($sql), $name);
}

sub around { return map { $_ - 1 .. $_ + 1 } @_; }

sub begin_cluster
{
	my ($mode, $nodes) = @_;
	$c = MtmCluster->new(mode => $mode, nodes => $nodes, set => [ @settings, 'multimaster.heartbeat_recv_timeout=10s' ]);
	$session = $c->session(2);
	$stock->query('SET client_min_messages = error; DROP SCHEMA public CASCADE; CREATE SCHEMA public');
	$session->query('SET multimaster.writeset_compression = off');
	on_both('CREATE TABLE a (id int PRIMARY KEY, v int)',
		'CREATE TABLE doc (id int PRIMARY KEY, body text)', 'ALTER TABLE doc ALTER body SET STORAGE EXTERNAL');
	return;
}

# One transaction for every length near the limit, so that the size of record headers does not matter
sub sweep_bytes
{
	my ($name, $limit, $step) = @_;
	on_both("DO \$\$ BEGIN FOR n IN $limit - 96 .. $limit + 8 BY $step LOOP
		INSERT INTO doc VALUES (n, repeat('x', n - 1) || 'y'); COMMIT; END LOOP; END \$\$");
	like_stock($name, 'doc');
	on_both('TRUNCATE doc');
	return;
}

begin_cluster(undef, 3);
$c->set_leader(1);
$c->query(1, 'CREATE TABLE other (n int)');
$c->sync;

# --- the keys of one log entry; see also commit/key_limits.t

on_both('CREATE TABLE part (id int PRIMARY KEY) PARTITION BY LIST (id)', 'CREATE TABLE spread (id int PRIMARY KEY) PARTITION BY HASH (id)',
	join '; ', map { "CREATE TABLE part$_ PARTITION OF part FOR VALUES IN ($_);
		CREATE TABLE spread$_ PARTITION OF spread FOR VALUES WITH (MODULUS 33, REMAINDER $_)" } 0 .. 32);
for my $rows (65535, 65537)
{
	on_both('TRUNCATE spread', "INSERT INTO spread SELECT generate_series(0, $rows)", 'BEGIN', 'DELETE FROM spread WHERE id > 0');
	$c->query(2, 'INSERT INTO other VALUES (1)');
	on_both("PREPARE TRANSACTION '" . 'g' x 199 . "'", "COMMIT PREPARED '" . 'g' x 199 . "'");
	like_stock("$rows keys in many partitions, prepared under the longest identifier", 'spread');
}

# --- the changes

sweep_bytes('the first buffer of a write set', 8192, 1);
sweep_bytes("the reader's buffer, and the bytes of a multi-row insert", 65536, 1);
sweep_bytes('one fragment', 128 * 1024, 1);
sweep_bytes('the fragments from which a transaction is applied early', 8 * 128 * 1024, 52);
sweep_bytes('the window of fragments', 17 * 128 * 1024, 104);
sweep_bytes('writeset_mem', 4096 * 1024, 104);

on_both('TRUNCATE a', map { "INSERT INTO a SELECT $_ * 10000 + g, g FROM generate_series(1, $_) g" } around(64, 1000, 1024));
like_stock('the rows of a multi-row insert, and the sizes of the key journal', 'a');

for my $n (around(16, 32))
{
	on_both('TRUNCATE ' . join(', ', map { "part$_" } 0 .. $n - 1), "INSERT INTO part SELECT generate_series(0, $n - 1)");
	like_stock("$n tables in a DDL statement and in a transaction", 'part');
}

on_both('CREATE TABLE wide (' . join(', ', map { 'c' x 58 . "$_ smallint DEFAULT $_" } 1 .. 1600) . ')',
	'INSERT INTO wide DEFAULT VALUES', 'UPDATE wide SET ' . 'c' x 58 . '1600 = 0');
like_stock('the most columns, with long names', 'wide');

$session->query('SET multimaster.max_transaction_size = 1');
on_both("INSERT INTO doc VALUES (1, repeat('x', 1024 * 1024 - 96))");
is($session->state("INSERT INTO doc VALUES (2, repeat('x', 1024 * 1024))"), '54000', 'above max_transaction_size');
$session->query('RESET multimaster.max_transaction_size');
like_stock('below it', 'doc');

on_both('INSERT INTO spread SELECT generate_series(1, 65536)');
my $lock_parents = 'BEGIN; SELECT count(*) FROM (SELECT FROM spread WHERE id >= %d FOR KEY SHARE) r';
$session->query(sprintf $lock_parents, 1);
is($session->state("PREPARE TRANSACTION 'p'"), '', 'the most foreign key locks of a prepared transaction');
$session->query("COMMIT PREPARED 'p'");
$session->query(sprintf $lock_parents, 0);
is($session->state("PREPARE TRANSACTION 'p'"), '54000', 'one more is refused');

# --- more large transactions at once than there are early appliers, and a backlog of several batches

$c->stop(3);
on_both('DO $$ BEGIN FOR n IN 1 .. 513 LOOP INSERT INTO a VALUES (-n, n); COMMIT; END LOOP; END $$');
my @writers = map { $c->session(2) } 1 .. 17;
for my $i (0 .. $#writers)
{
	my $sql = "INSERT INTO doc VALUES (100 + $i, repeat('x', 1200000))";
	$stock->query($sql);
	$writers[$i]->query("BEGIN; $sql");
}
$_->send('COMMIT') for @writers;
is(join('', map { ($_->receive)[1] } @writers), '', '17 large transactions commit at once');
$c->start(3);
ok($c->wait_online, 'all nodes are online');
like_stock('also on the node that caught up', 'a', 'doc');
$_->close for @writers, $session;
$c->destroy;

# --- the journal of an asynchronous cluster

begin_cluster('eventual', 2);
sweep_bytes('a part of a journal entry', 7900, 1);
sweep_bytes("the journal writer's buffer", 65536, 1);
sweep_bytes('an answer to another node', 1024 * 1024, 52);
on_both('INSERT INTO a SELECT g, 0 FROM generate_series(1, 65537) g', 'UPDATE a SET v = id WHERE id <= 65535');
like_stock('the row versions that are kept in memory', 'a');
$_->close for $stock, $session;

done_testing();
