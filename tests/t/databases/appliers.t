# The appliers of further databases: more databases than worker slots, workers that are terminated,
# parallel apply, large transactions, and entries that cannot be applied.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", "$FindBin::Bin/../verify";
use Test::More;

use MtmCluster;
use MtmDamage;

my $c = MtmCluster->new(all_databases => 1, set => [ 'max_worker_processes=12', 'multimaster.heartbeat_recv_timeout=3s',
	'multimaster.invalidate_failing_indexes=off' ]);
my @names = map { "shop$_" } 1 .. 6;
my ($first, $second) = my @shops = map { $c->in_database($_) } @names;

sub configure
{
	my ($node, $name, $value) = @_;
	anyway($c, $node, $_) for "ALTER SYSTEM SET $name = '$value'", 'SELECT pg_reload_conf()';
	return;
}

$c->query(1, 'CREATE DATABASE shop1');
$first->query(1, 'CREATE TABLE sale (id serial PRIMARY KEY, shop name DEFAULT current_database(), amount int)');
$c->query(2, "CREATE DATABASE $_ TEMPLATE shop1") for @names[ 1 .. $#names ];

# --- more databases than slots ---

my @sessions = map { $shops[$_]->session(1 + $_ % 2) } 0 .. $#shops;
$_->send('DO $$ BEGIN FOR i IN 1 .. 20 LOOP INSERT INTO sale (amount) VALUES (i); COMMIT; END LOOP;'
	  . ' ALTER TABLE sale ADD note text; END $$') for @sessions;
my $terminated = 0;
$terminated += anyway($c, 3, "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE backend_type = 'multimaster database applier'")
  while $terminated < 10 && grep { $_->is_busy(0.02) } @sessions;
is(join('', map { ($_->receive)[1] } @sessions), '', 'all databases commit rows and DDL at the same time');
ok($terminated > 0, 'while appliers are terminated');
$shops[$_]->everywhere_is('SELECT shop, count(*), sum(amount), count(note) FROM sale GROUP BY 1', "$names[$_]|20|210|0",
	"$names[$_] has its own rows, once") for 0 .. $#shops;
$c->query(1, "DROP DATABASE $_ WITH (FORCE)") for @names[ 2 .. $#names ];

# --- the pool ---

$c->query(3, 'ALTER SYSTEM SET max_worker_processes = 32');
configure(3, 'multimaster.debug_parallel_apply', 'random');
$c->stop(3);
poll_until(sub { ($c->try(1, 'NOTIFY leader'))[1] eq '' }) or timed_out('no leader');
$_->send('DO $$ BEGIN FOR i IN 1 .. 500 LOOP UPDATE sale SET amount = amount + 1 WHERE id = (SELECT min(id) FROM sale); COMMIT; END LOOP; END $$')
  for @sessions[ 0, 1 ];
is(join('', map { ($_->receive)[1] } @sessions[ 0, 1 ]), '', 'two databases build up a backlog');
$c->start(3);
$c->wait_online or timed_out('node 3 does not catch up');
$_->everywhere_is('SELECT sum(amount) FROM sale', 710, 'which the third node applies') for $first, $second;

# The applier does not wait for workers to start, so it may have finished the backlog without them.
my $sum = 710;
ok(poll_until(sub {
	$_->query('UPDATE sale SET amount = amount + 1') for @sessions[ 0, 1 ];
	$sum += 20;
	$c->query(3, 'SELECT application_name FROM mtm.apply_workers JOIN pg_stat_activity USING (pid) WHERE commits > 0') =~ /shop/
}), 'parallel workers commit in these databases');
$_->everywhere_is('SELECT sum(amount) FROM sale', $sum, 'with the right result') for $first, $second;
configure(3, 'multimaster.debug_parallel_apply', 'off');

configure(3, 'multimaster.max_apply_delay', '1h');
my $obstacle = $first->relaxed_session(3);
$obstacle->query('BEGIN; INSERT INTO sale VALUES (-100)');
$sessions[0]->send("INSERT INTO sale SELECT -i, 'bulk', 1, sha512(i::text::bytea) FROM generate_series(1, 30000) i");
becomes($c, 3, "SELECT application_name FROM mtm.apply_workers JOIN pg_stat_activity USING (pid) WHERE task = 'large transaction'", qr/shop1/,
	'a large transaction is applied early, in its database');
$sessions[1]->query("INSERT INTO sale VALUES (-1, 'bulk', 1)");
$second->everywhere_is('SELECT count(*) FROM sale', 21, 'another database meanwhile commits one of its keys');
$obstacle->query('ROLLBACK');
$sessions[0]->receive;
$first->everywhere_is('SELECT count(*) FROM sale', 30020, 'and then the large transaction commits');

# --- the applier's precedence ---

my $holder = $second->relaxed_session(3);
$holder->query('BEGIN; UPDATE sale SET amount = 5 WHERE id = -1');
$second->query(1, 'UPDATE sale SET amount = 7 WHERE id = -1');
$second->everywhere_is('SELECT amount FROM sale WHERE id = -1', 7, 'a local transaction does not hold up the applier');
is($holder->state('COMMIT'), '40001', 'but is aborted');
is(($second->try(3, 'VACUUM FULL sale'))[1], '', 'the applier lets a table be rewritten');

# --- entries that cannot be applied ---

$second->query(1, <<'SQL');
CREATE FUNCTION fragile(i int) RETURNS int IMMUTABLE LANGUAGE sql
	RETURN i / (current_setting('geqo_effort')::int - 1);
CREATE INDEX ON sale (fragile(amount));
SQL
configure(3, geqo_effort => 1);
becomes($c, 3, 'SHOW geqo_effort', 1, 'an index expression fails on one node');
$second->query(1, "INSERT INTO sale VALUES (-2, 'bulk', 0)");
becomes($c, 3, 'SELECT status, status_text FROM mtm.status()', qr/^disabled\|.*in database "shop2".*division by zero/s,
	'that node stops, and names the database');
configure(3, geqo_effort => 5);
becomes($c, 3, 'SELECT outcome FROM mtm.resume_node(retry_only => true)', qr/^[a-z]/, 'it resumes without the cause');
ok($c->wait_online, 'and comes online');
$second->everywhere_is('SELECT count(*) FROM sale', 22, 'with the row');

behind_its_back($second, 3, 'UPDATE sale SET amount = 9 WHERE id = -2');
$second->query(1, 'UPDATE sale SET amount = 1 WHERE id = -2');
my $count = 'SELECT unacknowledged FROM mtm.divergence() WHERE id = 3';
becomes($c, 1, $count, 1, 'an overwritten difference counts for the whole node');
$c->query(3, "SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE application_name = 'multimaster in shop2'");
$second->query(3, 'SELECT mtm.acknowledge_differences()');
becomes($c, 1, $count, 0, 'until it is acknowledged, even if no applier runs in its database');

done_testing();
