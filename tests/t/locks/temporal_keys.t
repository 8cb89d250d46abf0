# A temporal key identifies rows like any other: for the applier, for locks across nodes, and for prepared transactions.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

plan skip_all => 'temporal keys need PostgreSQL 18' if postgres_version() < 18;

my $c = MtmCluster->new(cluster => 'standard', set => [qw(autovacuum=off max_prepared_transactions=4)]);
# The index is lossy for both columns of "note"
$c->query(1, q{CREATE EXTENSION btree_gist;
	CREATE TABLE price (product int, valid daterange, cents int, PRIMARY KEY (product, valid WITHOUT OVERLAPS));
	CREATE TABLE sale (id int PRIMARY KEY, product int, day daterange, FOREIGN KEY (product, PERIOD day) REFERENCES price);
	CREATE TABLE note (name text, valid int4multirange, n int, PRIMARY KEY (name, valid WITHOUT OVERLAPS));
	INSERT INTO price SELECT i, '[2027-01-01,)', 100 FROM generate_series(1, 2000) i;
	INSERT INTO note VALUES ('a', '{[1,2),[4,5),[8,9)}', 0), ('a', '{[2,3),[6,7)}', 0), ('b', '{[1,2),[4,5),[8,9)}', 0)});

$c->query(1, "UPDATE price SET cents = 101 WHERE product = $_") for 1990 .. 1994;
$c->query(1, $_) for "UPDATE note SET n = 1 WHERE name = 'a' AND valid @> 6", "UPDATE note SET valid = '{[1,2)}' WHERE name = 'b'", "DELETE FROM note WHERE valid @> 4";
$c->everywhere_is("SELECT string_agg(note::text, ' ' ORDER BY name) FROM note", '(a,"{[2,3),[6,7)}",1) (b,"{[1,2)}",0)', 'the applier finds the right rows');
my $counters = "FROM pg_stat_user_tables WHERE relname = 'price'";
poll_until(sub { $c->query(2, "SELECT n_tup_upd $counters") == 5 }) or timed_out('the updates are not counted');
is($c->query(2, "SELECT seq_tup_read $counters"), 0, 'without scanning the table');

my ($one, $two) = map { $c->session($_) } 1, 2;
sub sale { return "INSERT INTO sale VALUES ($_[0], $_[0], '[2027-02-01,2027-02-02)')"; }

$one->query("BEGIN; UPDATE price SET valid = '[2027-01-01,2027-06-01)' WHERE product = 1; INSERT INTO price VALUES (1, '[2027-06-01,)', 110)");
$two->send('BEGIN; ' . sale(1));
$c->wait_until_waits($two, "wait_event_type = 'Lock'");
$one->query('COMMIT');
is(($two->receive)[1] . $two->state('COMMIT'), '', 'a foreign key check waits for a change of the period, and both commit');

$two->query('BEGIN; ' . sale(2));
is($one->state("SET lock_timeout = '$TIMEOUT s'; UPDATE price SET cents = 5 WHERE product = 2"), '', 'an update of another column does not wait for one');
is($two->state('COMMIT'), '', 'nor abort it');

$two->query('BEGIN; ' . sale(3) . "; PREPARE TRANSACTION 'sale'");
is($one->state('UPDATE price SET cents = 5 WHERE product IN (3, 4)'), '', 'a prepared transaction locks no more than the key');
is($one->state("SET lock_timeout = '200ms'; DELETE FROM price WHERE product = 3"), '55P03', 'but that on every node');
$two->query("COMMIT PREPARED 'sale'");

done_testing();
