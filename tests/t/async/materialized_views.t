# In an asynchronous cluster, the refresh that populates a materialized view does
# so on all nodes.  Any other refresh is of one node.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3, mode => 'eventual', set => ['multimaster.heartbeat_recv_timeout=5s']);

# Each node's answer, or its SQLSTATE
sub answers
{
	my ($sql) = @_;
	$c->sync;
	return join ' ', map { my ($rows, $error) = $c->try($_, $sql); $error =~ /^(\w+)/ ? $1 : $rows } $c->nodes;
}

# In the order of a dump
$c->script(1, q{
	CREATE TABLE sale (id int NOT NULL, amount int);
	CREATE MATERIALIZED VIEW large AS SELECT * FROM sale WHERE amount > 10 WITH NO DATA;
	CREATE MATERIALIZED VIEW total AS SELECT sum(amount) FROM large WITH NO DATA;
	INSERT INTO sale VALUES (1, 5), (2, 20), (3, 30);
	ALTER TABLE sale ADD PRIMARY KEY (id);
	CREATE UNIQUE INDEX ON large (id)});
$c->sync;
is($c->session(1)->state('REFRESH MATERIALIZED VIEW CONCURRENTLY large'), '0A000', 'CONCURRENTLY cannot populate a view');
is($c->session(1)->state('REFRESH MATERIALIZED VIEW total'), '55000', 'nor can a view be populated before the one that it reads');
$c->query(1, 'BEGIN; REFRESH MATERIALIZED VIEW large; ROLLBACK');
is(answers('TABLE large'), '55000 55000 55000', 'a rollback leaves it unpopulated');

$c->query(1, "REFRESH MATERIALIZED VIEW $_") for 'large', 'total';
is(answers('TABLE total'), '50 50 50', 'a chain of views is readable on all nodes');
is(answers('SET enable_seqscan = off; SELECT amount FROM large WHERE id = 3'), '30 30 30', 'also by its index');

$c->query(2, 'INSERT INTO sale VALUES (4, 40)');
$c->query(2, 'REFRESH MATERIALIZED VIEW CONCURRENTLY large');
$c->query(2, 'REFRESH MATERIALIZED VIEW total');
is(answers('SELECT count(*) FROM large'), '2 3 2', 'a later concurrent refresh is local');
is(answers('TABLE total'), '50 90 50', 'and so is a plain one');

# --- populated on some nodes only ---

$c->query(3, 'REFRESH MATERIALIZED VIEW large WITH NO DATA');
$c->query(2, 'REFRESH MATERIALIZED VIEW total WITH NO DATA');
is(answers('TABLE total'), '50 55000 50', 'WITH NO DATA is local');
$c->query(2, 'REFRESH MATERIALIZED VIEW total');
is(answers('TABLE total'), '90 90 90', 'the rows are replaced, even where the query could not run');
$c->query(3, 'REFRESH MATERIALIZED VIEW large');
is(answers('SELECT count(*) FROM large'), '3 3 3', 'nodes with different rows get the same');

# --- who is needed, and who waits ---

$c->query(1, 'REFRESH MATERIALIZED VIEW total WITH NO DATA');
my $s = $c->session(1);
$s->query('BEGIN; REFRESH MATERIALIZED VIEW total');
is($c->session(2)->state(q{SET statement_timeout = '5s'; INSERT INTO sale VALUES (5, 1)}), '', 'writers do not wait for it');
$s->query('COMMIT');
$c->sync;

$c->stop(3);
is($s->state('REFRESH MATERIALIZED VIEW total'), '', 'a populated view is refreshed while a node is down');
$c->start(3);
$c->wait_online(3);
is(answers('TABLE total'), '90 90 90', 'all is as it was');

done_testing;
