# An asynchronous cluster of the previous release moves to this one node by node, with journals
# that the other release wrote.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $old = MtmRelease->previous;
my $new = MtmRelease->present;
my $update = 'ALTER EXTENSION multimaster UPDATE';

my $v = $old->{version};
my $c = $old->cluster(nodes => 3, mode => 'eventual');
my $added = 0;
my $add = sub { $c->query($_, 'UPDATE counter SET n = n + 1'), $added++ for @_ };

$c->query(1, $_) for 'CREATE TABLE counter (id int PRIMARY KEY, n int NOT NULL)', "SELECT mtm.set_delta_column('counter', 'n')",
	'INSERT INTO counter VALUES (1, 0)', 'CREATE TABLE t (id bigint PRIMARY KEY, v int)',
	'CREATE TABLE no_key (a int UNIQUE, b int UNIQUE)', 'CREATE TABLE emptied (id int PRIMARY KEY)',
	'INSERT INTO emptied VALUES (1), (2)', 'CREATE TABLE named (id int PRIMARY KEY, code text NOT NULL UNIQUE)',
	'ALTER TABLE named REPLICA IDENTITY USING INDEX named_code_key', "INSERT INTO named VALUES (1, 'a')";
$c->sync;
for my $node ($c->nodes)
{
	my $too_early = $node == 3 && $new->default_version ne $v;
	like(($c->try(1, $update))[1], qr/^55000: .*node 3 runs release \Q$v\E/, "$v: no update before all have it") if $too_early;
	$add->($c->nodes);

	if ($node == 3)
	{
		$c->query(3, 'CREATE TABLE sent (id int PRIMARY KEY); INSERT INTO sent VALUES (1); ALTER TABLE sent ADD r float8 DEFAULT random()');
		$c->everywhere_is('SELECT count(r) FROM sent', 1, "$v: rows that come with its statement arrive");
	}

	# Only the version that the old release wrote tells the new one which row stays.  (After a
	# start a node's clock is ahead, so only with the first node is it known which.)
	my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
	kill 'STOP', @exchange;
	$c->query($_, "INSERT INTO t VALUES ($node, $_)") for $node % 3 + 1, $node;
	$c->query($_, "INSERT INTO no_key VALUES (1, $_)") for $node == 3 ? $c->nodes : ();
	if ($node == 3)
	{
		# Its entry names the table twice, and meets changes that it does not know
		$c->query(1, 'UPDATE emptied SET id = id');
		$c->query(3, 'TRUNCATE emptied, emptied');
	}
	$c->kill($node);
	kill 'CONT', @exchange[ grep { $_ != $node - 1 } 0 .. 2 ];
	$add->(grep { $_ != $node } $c->nodes);
	like(($c->try(1, $update))[1], qr/^55000: .*node 3/, "$v: nor while one is away") if $too_early;
	$new->start($c, $node);
	$c->wait_online;
	$add->($c->nodes);
	$c->everywhere_is('SELECT n FROM counter', $added, "$v: node $node has moved, and nothing is lost");
}
$c->everywhere_is('SELECT v FROM t WHERE id = 1', 1, "$v: versions of rows are found by the new release");
$c->everywhere_is('SELECT b FROM no_key', 1, "$v: its row without a key loses by a unique index");
$c->everywhere_is('TABLE emptied', '', "$v: its TRUNCATE is merged");
$c->is_identical("$v: on each node");

# The update may give rows other names, so no conflict may reach across it
if ($new->default_version ne $v)
{
	my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
	kill 'STOP', @exchange;
	$c->query($_, "UPDATE t SET v = $_") for 1, 3;
	like(($c->try(3, "SET multimaster.ddl_timeout = 300; $update"))[1] // 'done', qr/^55000: .*has not merged/s,
		"$v: no update before all have merged what was written");
	kill 'CONT', @exchange;
	$c->is_identical("$v: which they do");
}

# A session that knows the table from before, and a row that is younger than the horizon
my $s = $c->session(1);
$s->query('UPDATE t SET v = 0');
$c->sync;
$c->query(2, "TRUNCATE t; INSERT INTO t VALUES (1, 0), (2, 0); $update; UPDATE t SET v = 1");
$s->query($_) for "SELECT mtm.wait_for_node(2, @{[ $c->query(2, 'SELECT mtm.journal_position()') ]})", 'UPDATE t SET v = v + 1';
$c->everywhere_is('SELECT array_agg(v) FROM t', '{2,2}', "$v: rows are changed across the update");
$add->($c->nodes);
$c->everywhere_is("SELECT extversion, n FROM pg_extension, counter WHERE extname = 'multimaster'",
	$new->default_version . "|$added", "$v: the SQL objects are updated on all nodes, which go on");
$c->query(1, $_) for 'REINDEX SCHEMA CONCURRENTLY public', 'UPDATE named SET id = 2';
$add->(1);
$c->everywhere_is("SELECT count(DISTINCT (key, key2)) FROM mtm.row_versions1 WHERE relation = '$_'::regclass", 1,
	"$v: the row of $_ has kept its name through the update and a REINDEX") for qw(counter named);
$c->destroy;

done_testing;
