# Nodes that write without asking each other: what one of them does must not keep the others from
# merging it, nor cost them more than that.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmHttp qw(http_get);
use Test::More;

my $c = MtmCluster->new(nodes => 3, mode => 'eventual', http => 1, set => ['multimaster.invalidate_failing_indexes=off', 'max_prepared_transactions=5']);
my $merging = sub { $c->worker_pid($_[0], 'applier') };

sub merged
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(eval { $c->sync; 1 }, $name) || diag($@);
}

sub own_memory
{
	my ($node) = @_;
	my $pid = $merging->($node);
	open my $f, '<', "/proc/$pid/status" or die "process $pid: $!";
	my ($kb) = map { /^RssAnon:\s+(\d+)/ ? $1 : () } <$f>;
	return $kb;
}

# ---- definitions change in a transaction that has written rows ----
$c->query(1, 'CREATE TABLE parent (id int PRIMARY KEY, code text UNIQUE)');
$c->query(1, "INSERT INTO parent SELECT g, 'c' || g FROM generate_series(1, 9) g");
$c->query(1, 'CREATE TABLE child (id int PRIMARY KEY, code text REFERENCES parent (code))');
$c->query(1, 'CREATE TABLE staging (id int PRIMARY KEY, parent int REFERENCES parent)');
is(($c->try(1, 'BEGIN; INSERT INTO staging VALUES (1, 1); DROP TABLE staging; COMMIT'))[1], '', 'a table is filled and dropped');
is(($c->try(1, "BEGIN; INSERT INTO child VALUES (1, 'c1'); ALTER TABLE child ALTER id TYPE text; COMMIT"))[1], '', 'or gets another type of column');
merged('and merged');
is($c->query($_, 'SELECT id, code FROM child'), '1|c1', "node $_ has the row") for $c->nodes;

# ---- a deleted row that was kept has other columns than its table by now ----
$c->query(1, 'DELETE FROM parent WHERE id = 9');
$c->query(1, 'ALTER TABLE parent ADD COLUMN more int');
$c->sync;
$c->pause_appliers;
$c->query(1, "UPDATE parent SET code = 'other' WHERE id = 2");
$c->query(2, "INSERT INTO child VALUES ('2', 'c2')");
kill 'CONT', map { $merging->($_) } $c->nodes;
merged('a row refers to what is no more');
$c->is_identical('all nodes have the same');

# ---- ON DELETE SET NULL of some of the columns ----
$c->query(1, 'CREATE TABLE above (tenant int, id int, PRIMARY KEY (tenant, id))');
$c->query(1, 'INSERT INTO above VALUES (7, 1)');
$c->query(1, 'CREATE TABLE below (id int PRIMARY KEY, tenant int NOT NULL, above int,
	FOREIGN KEY (tenant, above) REFERENCES above ON DELETE SET NULL (above))');
$c->sync;
$c->pause_appliers;
$c->query(1, 'DELETE FROM above');
$c->query(2, 'INSERT INTO below VALUES (1, 7, 1)');
kill 'CONT', map { $merging->($_) } $c->nodes;
$c->everywhere_is('SELECT id, tenant, above FROM below', '1|7|', 'ON DELETE SET NULL of one column leaves the others, and the row');

# ---- both transactions notify ----
$c->query(1, 'INSERT INTO above VALUES (7, 2)');
$c->sync;
$c->pause_appliers;
$c->query(1, 'DELETE FROM above; NOTIFY changed');
$c->query(2, "INSERT INTO below VALUES (2, 7, 2); SELECT pg_notify('changed', 'below')");
kill 'CONT', map { $merging->($_) } $c->nodes;
$c->everywhere_is('SELECT id, tenant, above FROM below WHERE id = 2', '2|7|', 'a foreign key holds in spite of NOTIFY');

# ---- PREPARE TRANSACTION ----
my $s = $c->session(1);
$s->query($_) for 'BEGIN', 'DROP TABLE IF EXISTS never_made', "PREPARE TRANSACTION 'nothing'";
is(($c->try(2, "SET statement_timeout = '10s'; INSERT INTO parent VALUES (20)"))[1], '', 'a prepared transaction does not keep writers out');
$s->query("COMMIT PREPARED 'nothing'");
$s->close;

# ---- a long entry arrives from two nodes ----
$c->query(1, 'CREATE TABLE long (id int PRIMARY KEY, v text)');
$c->sync;
$c->pause_appliers(3);
$c->query(1, "INSERT INTO long SELECT g, repeat('x', 1000) FROM generate_series(1, 5000) g");
$c->sync(1, 2);
kill 'CONT', $merging->(3);
merged('a long entry that two nodes have');
unlike($c->log(3), qr/cannot merge/, 'is merged once');

# ---- it cannot be merged for a while ----
$c->query(1, 'CREATE TABLE obstacle (a int)');
$c->query(1, "SELECT mtm.make_table_local('obstacle')");
$c->query(1, <<'SQL');
CREATE FUNCTION refuse(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	IF id = 14999 AND EXISTS (SELECT FROM public.obstacle) THEN
		RAISE 'there is an obstacle';
	END IF;
	RETURN id;
END
$$
SQL
$c->query(1, 'CREATE INDEX ON long (refuse(id))');
$c->sync;
$c->query(3, 'INSERT INTO obstacle VALUES (1)');
$c->pause_appliers(2);
$c->query(1, "INSERT INTO long SELECT g, repeat('x', 1000) FROM generate_series(10001, 15000) g");
ok(poll_until(sub { $c->log(3) =~ /there is an obstacle/ }), 'an entry that cannot be merged');
my @memory;
for my $round (0 .. 40)
{
	# who hears that the members have changed tries at once
	$c->query(3, "SELECT mtm.apply_member(id, name, conninfo, state, 0) FROM mtm.members WHERE id = 1");
	select undef, undef, undef, 0.3;
	push @memory, own_memory(3) if $round % 20 == 0;
}
cmp_ok($memory[2] - $memory[0], '<', 5000, "costs no memory at each attempt: @memory kB");
# Meanwhile node 2 has answered many times.  It lacks the entry, and so has nothing that fails
my $status = sub { join ' ', $c->command('status', '-d', $c->uri(3)) };
my $seconds = sub { (http_get($c->http_port(3), '/metrics')->{body} =~ /^mtm_apply_error_seconds\S* (\d+)/m)[0] };
like($status->(), qr/^4 .*Node 3 cannot merge.*there is an obstacle/s, 'the node says so, whatever others send');
cmp_ok($seconds->(), '>=', 10, 'and since when');
cmp_ok(scalar(() = $c->log(3) =~ /cannot merge changes from node 1/g), '<=', 2, 'the log not at each attempt');
kill 'CONT', $merging->(2);
$c->query(3, 'DELETE FROM obstacle');
merged('it is merged when the obstacle has gone');
ok(poll_until(sub { $status->() =~ /^0 / && $seconds->() == 0 }), 'and the node is well again');

# ---- a value's cast to json, in what is noted of conflicts ----
$c->script(1, <<'SQL');
CREATE ROLE owner;
CREATE SCHEMA own AUTHORIZATION owner;
SET ROLE owner;
CREATE TYPE own.mood AS ENUM ('good');
CREATE FUNCTION own.who(own.mood) RETURNS json LANGUAGE sql AS 'SELECT to_json(current_user::text)';
CREATE CAST (own.mood AS json) WITH FUNCTION own.who(own.mood);
CREATE TABLE own.t (id int PRIMARY KEY, m own.mood);
CREATE TABLE own.up (id int PRIMARY KEY);
CREATE TABLE own.down (id int PRIMARY KEY, up int REFERENCES own.up ON DELETE CASCADE, m own.mood);
INSERT INTO own.up VALUES (1);
SQL
$c->sync;
$c->pause_appliers;
$c->query(1, 'TRUNCATE own.t');
$c->query(1, 'DELETE FROM own.up');
$c->query(2, "INSERT INTO own.t VALUES (1, 'good')");
$c->query(2, "INSERT INTO own.down VALUES (1, 1, 'good')");
# Only a node that repairs a violation records it.  Node 3 must not do so first, and pass its repair on with the rows.
kill 'CONT', map { $merging->($_) } 1, 2;
$c->sync(1, 2);
kill 'CONT', $merging->(3);
merged('conflicts');
is($c->query($_, "SELECT DISTINCT coalesce(remote_row, local_row)->>'m' FROM mtm.conflict_history WHERE nspname = 'own'") || 'owner',
	'owner', "node $_ has called it as the table's owner") for $c->nodes;
cmp_ok($c->query(1, "SELECT count(*) FROM mtm.conflict_history WHERE nspname = 'own'") + $c->query(2, "SELECT count(*) FROM mtm.conflict_history WHERE nspname = 'own'"), '>', 0, 'there were conflicts');

$c->query(1, "CREATE OR REPLACE FUNCTION own.who(own.mood) RETURNS json LANGUAGE sql AS 'SELECT to_json(1 / 0)'");
$c->sync;
$c->pause_appliers;
$c->query($_, "INSERT INTO own.t VALUES (2, 'good')") for 1, 2;
kill 'CONT', map { $merging->($_) } $c->nodes;
merged('a conflict of rows whose cast fails');
is($c->query(1, "SELECT local_row FROM mtm.conflict_history WHERE relname = 't' AND local_row->>'id' = '2'"), '{"id":"2","m":"good"}',
	'the history has the values as text');

# ---- a node is lost ----
my $told = () = $c->log(1) =~ /lost the connection to node 2/g;
$c->kill(2);
ok(poll_until(sub { (() = $c->log(1) =~ /lost the connection to node 2/g) > $told }), 'a node is killed');
my ($why) = $c->log(1) =~ /.*lost the connection to node 2: (.*)/s;
$why =~ s/\n.*//s;
like($why, qr/^[\x20-\x7e]{10,}$/, 'and the log says how');
$c->start(2);
$c->wait_online;

# ---- a node falls silent in the midst of a transaction that takes several answers ----
$c->query(1, 'CREATE TABLE long_one (id int PRIMARY KEY, v text)');
$c->query(1, q{CREATE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql AS $$
	BEGIN
		WHILE (pg_stat_file('linger', true)).size IS NOT NULL LOOP
			PERFORM pg_sleep(0.05);
		END LOOP;
		RETURN NEW;
	END $$});
$c->query(1, 'CREATE TRIGGER linger BEFORE INSERT ON long_one FOR EACH ROW WHEN (NEW.id = 1) EXECUTE FUNCTION linger()');
$c->query(1, 'ALTER TABLE long_one ENABLE REPLICA TRIGGER linger');
$c->sync;
my @gates = map { $c->data_directory($_) . '/linger' } 2, 3;
for my $gate (@gates)
{
	open my $f, '>', $gate or die "$gate: $!";
}
$c->query(1, 'INSERT INTO long_one SELECT g, md5(g::text) FROM generate_series(1, 50000) g');
poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") }) or die "node 2 does not merge\n";
my $log_from = length $c->log(2);
$c->kill(1, 'STOP');
unlink @gates;
# as a server wakes its processes for many a reason
ok(poll_until(sub { kill 'USR1', $merging->(2); substr($c->log(2), $log_from) =~ /lost the connection to node 1/ }),
	'who is woken often gives up a silent node all the same');
$c->query(3, 'INSERT INTO above VALUES (8, 1)');
ok(poll_until(sub { $c->query(2, 'SELECT count(*) FROM above WHERE tenant = 8') }), 'and merges what others write');
$c->kill(1, 'CONT');
merged('the silent one answers again');
$c->everywhere_is('SELECT count(*) FROM long_one', 50000, 'and all have its transaction');

$c->compare_nodes;
$c->skip_comparison('the last case plants a statement that no node can apply');

# ---- a statement that was stored cannot be carried out (async/differences.t) ----
$c->query(1, 'CREATE TABLE twice (a int PRIMARY KEY)');
$c->sync;
my $changes = $c->query(1, q{SELECT changes FROM (TABLE mtm.journal1 UNION ALL TABLE mtm.journal2 UNION ALL TABLE mtm.journal3) j
	WHERE position('TABLE twice'::bytea IN changes) > 0 LIMIT 1});
my $version = $c->query(1, 'SELECT (mtm.journal_position() / 16 + 1000000000) * 16');
# a node that saw it before the others had it would have it aborted
my @planting = map { $c->session($_) } $c->nodes;
for my $step ('BEGIN', "SELECT mtm.put_statement($version, $version, 0, 0, '$changes', 14)", 'COMMIT')
{
	$_->query($step) for @planting;
}
my $failed = qr/could not maintain the journal: relation "twice" already exists/;
ok(poll_until(sub { (() = $c->log(1) =~ /$failed/g) > 2 }), 'a stored statement cannot be carried out, and is tried again');
unlike($c->log(1), qr/stored DDL statement although [^\n]*\n[^\n]*STATEMENT/, 'the log does not name what failed before');
unlike($c->log($_), qr/terminated by signal/, "node $_ goes on") for $c->nodes;

done_testing();
