# Tens of thousands of sequences, a purge beside constant inserts, and a transaction that outlasts log_keep_size.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $SEQUENCES = 20_000;
my $c = MtmCluster->new(nodes => 2, set => [ 'autovacuum=off', 'multimaster.heartbeat_recv_timeout=30s', 'multimaster.certification_memory=1MB',
	'multimaster.log_keep_size=16MB', 'multimaster.writeset_compression=off' ]);

$c->query(1, 'CREATE TABLE event (id int PRIMARY KEY, body text); CREATE TABLE job AS SELECT 1 AS id');
$c->query(1, 'INSERT INTO event SELECT generate_series(1, 100000)');
$c->sync;

my $long = $c->session(1);
$long->query('BEGIN; DELETE FROM job');

my $inserter = $c->session(2);
$inserter->send('DO $$ DECLARE n int := 0; BEGIN WHILE EXISTS (SELECT FROM event WHERE id = 1) LOOP
	n := n - 1; INSERT INTO event VALUES (n); COMMIT; END LOOP; END $$');
ok(poll_until(sub { $c->query(1, 'SELECT count(*) FROM event WHERE id = -1') }), 'another node is inserting');
is(($c->try(1, 'DELETE FROM event WHERE id > 0'))[1], '', 'the purge commits at the first attempt');
is($inserter->received_state, '', 'and no insert has failed');
$inserter->close;

for my $part (1 .. 12)
{
	$c->query(2, "INSERT INTO event SELECT $part * 10000 + generate_series(1, 5000), repeat('x', 1500)");
	$c->query($_, 'CHECKPOINT') for $c->nodes;
}
is($long->state('COMMIT'), '', 'a transaction commits after 90 MB of other changes');
$long->close;

sub for_sequences
{
	my ($body) = @_;
	return ($c->try(1, "DO \$\$ DECLARE skips int := 0; BEGIN
		FOR i IN 1 .. $SEQUENCES LOOP $body; IF i % 500 = 0 THEN COMMIT; END IF; END LOOP;
		ASSERT skips = 0, skips || ' sequences have skipped values'; END \$\$"))[1];
}

is(for_sequences("EXECUTE 'CREATE SEQUENCE s' || i"), '', 'the sequences are created');
is(for_sequences("skips := skips + (nextval('s' || i) <> $_)::int"), '', "each returns $_") for 1, 2;

done_testing();
