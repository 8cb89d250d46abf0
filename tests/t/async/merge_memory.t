# The memory of a merge does not grow with the rows of a transaction, whatever they make it do.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $ROWS = 20_000;
my $MOST_KB = 15_000;
my $c = MtmCluster->new(nodes => 2, mode => 'eventual');

$c->query(1, <<'SQL');
CREATE TABLE gate (id int PRIMARY KEY);
INSERT INTO gate VALUES (1);
CREATE TABLE last (id int REFERENCES gate);
CREATE TABLE parent (id int PRIMARY KEY, u int UNIQUE);
CREATE TABLE child (id int PRIMARY KEY REFERENCES parent);
CREATE TABLE computed (id int);
CREATE INDEX ON computed ((id + 1));
CREATE FUNCTION put(i int) RETURNS void LANGUAGE plpgsql SET search_path = public AS 'BEGIN INSERT INTO computed VALUES (i); END'
SQL
$c->sync;
my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
my $holder = $c->session(2);

sub private_kb
{
	open my $status, '<', "/proc/$exchange[1]/status" or die $!;
	return (map { /^RssAnon:\s+(\d+)/ } <$status>)[0];
}

my $at_first = private_kb();

# Measured at the end of the entry, when its last reference is looked at.  beside: on node 2, which does not know of it
sub stays_small
{
	my ($name, $sql, $beside) = @_;
	$holder->query('BEGIN; SELECT FROM gate FOR UPDATE');
	$c->pause_appliers if $beside;
	$c->query(1, "$sql; INSERT INTO last VALUES (1)");
	$c->query(2, $beside) if $beside;
	kill 'CONT', @exchange;
	poll_until(sub { $holder->query("SELECT pg_blocking_pids($exchange[1]) <> '{}'") eq 't' }) or die "$name: not merged";
	cmp_ok(private_kb() - $at_first, '<', $MOST_KB, $name);
	$holder->query('COMMIT');
	return $c->sync;
}

my $numbers = "generate_series(1, $ROWS) g";
stays_small('conflicts', ("INSERT INTO parent SELECT g, g FROM $numbers") x 2);
stays_small('rows that refer to others', "INSERT INTO child SELECT g FROM $numbers");
stays_small('deleted rows that are kept', 'DELETE FROM child; DELETE FROM parent');
stays_small('rows that lose by a unique key', map { "INSERT INTO parent SELECT $_, g FROM $numbers" } '-g', 'g');
stays_small('another search_path for each row', "INSERT INTO computed SELECT g FROM $numbers WHERE put(g) IS NOT NULL");

done_testing;
