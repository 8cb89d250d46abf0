# The background check on a table of several slices, across a restart and a change of leader;
# without a free worker slot; and with more findings than the record lists.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

# Only a cluster with one database runs without a free slot.  databases_background_check.t has several.
my $c = MtmCluster->new(cluster => 'relaxed', set => ['multimaster.verify_rate=16kB']);
my $FINDINGS = 'SELECT subject, odd_nodes, differences FROM mtm.unresolved_differences() ORDER BY 1';

sub becomes
{
	my ($node, $sql, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	poll_until(sub { $c->query($node, $sql) eq $expected });
	return is($c->query($node, $sql), $expected, $name);
}

sub lose_rows
{
	my ($node, $table, $ids) = @_;
	my $tids = $c->query($node, "SELECT array_agg(ctid) FROM $table WHERE id IN ($ids)");
	return $c->query($node, "SELECT heap_force_kill('$table', '$tids')");
}

sub restart_with
{
	$c->query(1, "ALTER SYSTEM SET $_") for @_;
	$c->stop(1);
	$c->start(1);
	return $c->wait_online;
}

$c->query(1, $_) for 'CREATE EXTENSION pg_surgery', 'CREATE TABLE big (id int PRIMARY KEY, v text)',
	"INSERT INTO big SELECT i, repeat('x', 200) FROM generate_series(1, 5000) i";
$c->sync;
lose_rows(3, 'big', '1, 5000');

# The permanent workers and the logical replication launcher take all slots
restart_with('max_worker_processes = 6', 'multimaster.verify_interval = 1');
becomes(1, 'SELECT background_state FROM mtm.comparison_status()', 'paused: no background worker is free', 'no slot: the check waits');
is(scalar(() = $c->log(1) =~ /no background worker is free for comparing/g), 1, 'and logs that once');

restart_with('max_worker_processes = 32');
becomes(2, $FINDINGS, 'public.big|{3}|1', 'the first slice is reported before the table is done');
is(($c->try(2, "SET lock_timeout = '5s'; ALTER TABLE big ADD w int"))[1], '', 'DDL runs during the check');

# A pass that began again would count this row too
lose_rows(2, 'big', 2);
restart_with('multimaster.verify_rate = 0', 'multimaster.verify_interval = 10');
$c->set_leader(3);
becomes(2, 'SELECT last_checked IS NOT NULL FROM mtm.comparison_status()', 't', 'the pass ends after a restart');
is($c->query(2, $FINDINGS), 'public.big|{3}|2', 'having continued where it was');
becomes(2, $FINDINGS, 'public.big|{2,3}|3', 'the next pass starts from the beginning');
$c->query(1, $_) for 'ALTER SYSTEM SET multimaster.verify_interval = 0', 'SELECT pg_reload_conf()';
unlike($c->log($_), qr/background check/, "node $_ has run no check") for 2, 3;

$c->query(1, join ';', 'CREATE SCHEMA many', map { "CREATE TABLE many.t$_ AS SELECT 1 AS id" } 1 .. 105);
$c->sync;
lose_rows(3, "many.t$_", 1) for 1 .. 105;
$c->query(2, 'SELECT count(*) FROM mtm.verify_tables()');
my $COUNTS = "SELECT count(*), count(*) FILTER (WHERE subject = 'further tables') FROM mtm.unresolved_differences()";
is($c->query(1, $COUNTS), '101|1', 'findings beyond 100 tables are combined');

my $file = $c->data_directory(3) . '/pg_multimaster/comparisons';
$c->stop(3);
truncate $file, 100 or die "$file: $!";
$c->start(3);
$c->wait_online;
like($c->log(3), qr/ignoring file "pg_multimaster\/comparisons"/, 'a damaged record does not prevent the start');
becomes(3, $COUNTS, '101|1', 'and is restored from the other nodes');

$c->query(1, 'SET client_min_messages = warning; DROP SCHEMA many CASCADE; TRUNCATE big');
is(($c->mtm('cluster', 'verify'))[0], 0, 'an equal full comparison');
is($c->query(3, $COUNTS), '0|0', 'resolves them all');

done_testing();
