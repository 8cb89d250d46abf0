# A statement must not silently skip a row that another node moved after its snapshot was taken.
# The expected outcome is that of the same two sessions in a database that is not replicated.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmSession;
use Test::More;

my $schema = q{CREATE TABLE account (id int, state int, balance int, PRIMARY KEY (id, state)) PARTITION BY LIST (state);
	CREATE TABLE account1 PARTITION OF account FOR VALUES IN (1, 3);
	CREATE TABLE account2 PARTITION OF account FOR VALUES IN (2)};
my $held = "(SELECT pg_advisory_xact_lock(1)::text = '')";
my %statement = (
	update => "UPDATE account SET balance = balance + 100 WHERE $held",
	delete => "DELETE FROM account WHERE $held",
	lock => "SELECT id FROM account WHERE $held FOR UPDATE",
	merge => "MERGE INTO account USING (VALUES (1)) s(i) ON id = i WHEN MATCHED AND $held THEN UPDATE SET balance = 100");

# The statement takes its snapshot, then the change commits, then the statement goes on
sub outcome
{
	my ($change, $sql, $writer, $reader, $gate) = @_;
	$writer->('DELETE FROM account; INSERT INTO account VALUES (1, 1, 0)');
	$gate->query('SELECT pg_advisory_lock(1)');
	$reader->send($sql);
	poll_until(sub { $gate->query("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted") })
		or timed_out("waiting for $sql");
	$writer->($change);
	$gate->query('SELECT pg_advisory_unlock(1)');
	return substr(($reader->receive)[1], 0, 5) . '/' . $gate->query('TABLE account');
}

for my $mode (undef, 'eventual')
{
	my $c = MtmCluster->new(cluster => 'relaxed', nodes => 2, mode => $mode);
	my @sessions = map { MtmSession->new($c->uri(1) . ' dbname=postgres') } 1, 2;
	my @stock = (sub { $sessions[1]->query(@_) }, @sessions);
	my @cluster = (sub { $c->query(1, @_); $c->sync }, $c->session(2), $c->session(2));
	$_->($schema) for $stock[0], $cluster[0];

	for my $case ((map { [ 'UPDATE account SET state = 2', $_ ] } sort keys %statement), [ 'DELETE FROM account', 'update' ])
	{
		my ($change, $name) = @$case;
		my $expected = outcome($change, $statement{$name}, @stock);
		is(outcome($change, $statement{$name}, @cluster), $expected, "$c->{mode}: $name beside $change ($expected)");
	}

	# An asynchronous cluster replicates any change of the key as a DELETE and an INSERT
	is(outcome('UPDATE account SET state = 3', $statement{update}, @cluster), $mode ? '40001/1|3|0' : '/1|3|100',
		"$c->{mode}: update beside a change of the key");
	$_->close for @sessions, @cluster[ 1, 2 ];
	$c->destroy;
}

done_testing();
