# A batch with too many rows to lock one by one lets pass what cannot conflict with it, and
# still makes real conflicts wait.  The outcomes are those of a stock server.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer;
use MtmSession;
use Test::More;

my $c = MtmCluster->new(nodes => 2, consistency => 'strict', set => [ 'autovacuum=off', 'multimaster.heartbeat_recv_timeout=20s' ]);
my $stock = MtmServer->new;
my @cluster = map { $c->session($_) } 1, 2;
my @stock = map { MtmSession->new($stock->uri) } 1, 2;

$_->query(<<'SQL') for $cluster[0], $stock[0];
CREATE TABLE customer (id serial PRIMARY KEY, score int DEFAULT 0);
CREATE TABLE purchase (customer int REFERENCES customer);
CREATE INDEX ON purchase (customer);
INSERT INTO customer SELECT FROM generate_series(1, 34000)
SQL

my $NEW = 'INSERT INTO customer DEFAULT VALUES';
my $TOTALS = 'SELECT count(*), sum(score), (SELECT count(*) FROM purchase) FROM customer';

# The batch, a statement that has to wait for it, and those that do not
for my $case (
	[ 'UPDATE customer SET score = 1 WHERE id <= 33500', 'UPDATE customer SET score = score + 1 WHERE id = 33400',
		'INSERT INTO purchase VALUES (33400), (34000)', $NEW, 'INSERT INTO customer VALUES (-1)' ],
	[ 'INSERT INTO purchase SELECT generate_series(1, 33500)', 'DELETE FROM customer WHERE id = 33450',
		'INSERT INTO purchase VALUES (33450)', 'UPDATE customer SET score = 5 WHERE id = 33450', $NEW ],
	[ 'INSERT INTO customer SELECT generate_series(1000001, 1033500)', 'INSERT INTO customer VALUES (1033400)',
		'INSERT INTO purchase VALUES (1)', 'UPDATE customer SET score = 7 WHERE id = 1', $NEW, 'INSERT INTO customer VALUES (-2)' ],
	[ 'DELETE FROM customer WHERE id > 1000000; ANALYZE customer', 'INSERT INTO customer VALUES (1033400)',
		$NEW, 'INSERT INTO customer VALUES (-3)' ])
{
	my ($batch, $waits, @passes) = @$case;
	my @outcomes;

	for my $sessions (\@cluster, \@stock)
	{
		my ($one, $two) = @$sessions;
		$one->query("BEGIN; $batch");
		my @states = map { $two->state("SET lock_timeout = '10s'; $_") } @passes;
		push @states, $two->state("SET lock_timeout = '100ms'; $waits");
		$two->send("RESET lock_timeout; $waits");
		push @outcomes, [ @states, $one->state('COMMIT'), $two->received_state, $two->query($TOTALS) ];
	}
	is_deeply($outcomes[0], $outcomes[1], "$batch (@{ $outcomes[1] })");
}

# What passes the batch must not make it fail at COMMIT either
my $busy = $cluster[1];
$cluster[0]->query('CREATE TABLE stop ()');
$busy->send("DO \$\$ BEGIN WHILE NOT EXISTS (TABLE stop) LOOP $NEW; INSERT INTO purchase VALUES (1); COMMIT; END LOOP; END \$\$");
is($cluster[0]->state($_), '', "beside constant inserts: $_")
	for 'UPDATE customer SET score = 9 WHERE id <= 33500', 'INSERT INTO customer SELECT FROM generate_series(1, 33500)';
$cluster[0]->query('INSERT INTO stop DEFAULT VALUES');
is($busy->received_state, '', 'and none of those fails');

# Without locks, certification still finds a reference to a row that another node deletes
$_->query('SET multimaster.lock_waits = contended') for @cluster;
$cluster[0]->query('TRUNCATE purchase');
$cluster[1]->query('BEGIN; DELETE FROM customer WHERE id = 33000');
$cluster[0]->query('INSERT INTO purchase SELECT generate_series(1, 33500)');
$c->sync;
is($cluster[1]->state('COMMIT'), '40001', 'a delete loses against a batch of references');

done_testing();
