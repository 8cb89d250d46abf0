# A failover slot with a long backlog, which all nodes have written and applied in parallel.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use Digest::MD5 qw(md5_hex);
use MtmCluster;
use MtmConsumer;
use Test::More;

my $c = MtmCluster->new(set => [qw(wal_level=logical multimaster.failover_slots=on multimaster.debug_parallel_apply=random fsync=off logical_decoding_work_mem=1MB)]);
my $writers = 12;

# Each transaction depends on an earlier one of its writer, so apply workers have to wait
sub write_rows
{
	my ($each, $last) = @_;
	my @sessions = map { $c->session($_ % 3 + 1) } 1 .. $writers;
	$sessions[ $_ - 1 ]->send("DO 'BEGIN FOR i IN 1 .. $each LOOP INSERT INTO events VALUES (i); UPDATE counters SET v = v + 1 WHERE id = $_; COMMIT; END LOOP; END'")
	  for 1 .. $writers;
	$_->receive(4 * $TIMEOUT) for @sessions;
	$c->query(1, "INSERT INTO events SELECT generate_series(1, 20 * $each) UNION ALL SELECT $last");
	return $c->sync;
}

sub memory_kb
{
	my ($consumer) = @_;
	open my $status, '<', "/proc/$consumer->{pid}/status" or die $!;
	return (map { /^RssAnon:\s*(\d+)/ } <$status>)[0];
}

$c->query(1, "CREATE TABLE events (n int); CREATE TABLE counters (id int PRIMARY KEY, v int); INSERT INTO counters SELECT generate_series(1, $writers), 0");
$c->query(1, "SELECT pg_create_logical_replication_slot('audit', 'test_decoding')");
$c->sync;
write_rows(500, -1);
my $mark = $c->query(3, 'SET multimaster.cluster_positions = off; SELECT pg_current_wal_lsn()');
my $consumer = MtmConsumer->new($c, 2);
$consumer->start('audit');
$consumer->read_through(-1);
my $short = memory_kb($consumer);
$consumer->finish;

write_rows(4000, -2);
my %digests;
for my $node ($c->nodes)
{
	$consumer = MtmConsumer->new($c, $node);
	$consumer->start('audit');
	my @sent = $consumer->read_through(-2);
	is(scalar @sent, 4500 * $writers + 2, "node $node sends every transaction");
	is(scalar(map { @{ $_->{rows} } } @sent), $c->query($node, 'SELECT count(*) FROM events'), '... and every row');
	note "the sender has @{[ memory_kb($consumer) ]} kB, and had $short kB";
	cmp_ok(memory_kb($consumer), '<', $short + 1024, '... with the memory that a ninth of the backlog took');
	$digests{ md5_hex(map { ($_->{position}, $_->{time}, @{ $_->{changes} }) } @sent) } = 1;
	$consumer->finish;
}
is(scalar keys %digests, 1, 'all streams are equal');

# A copy is made from a reserve that has moved, while nothing else protects the old rows of the catalogs
$c->query(1, "SELECT pg_drop_replication_slot('audit')");
ok(MtmCluster::poll_until(sub {
	$c->query(1, 'INSERT INTO events VALUES (0); SELECT pg_sleep(1)');
	$c->query(3, "SELECT bool_and(restart_lsn > '$mark') FROM pg_replication_slots") eq 't';
}, 2 * $TIMEOUT), 'the reserve releases its WAL');
$c->query(1, $_) for "SELECT pg_create_logical_replication_slot('later', 'test_decoding')", 'INSERT INTO events VALUES (1)',
  'ALTER TABLE events RENAME n TO m', 'INSERT INTO events VALUES (2)';
$c->sync;
$c->query(3, $_) for 'VACUUM pg_attribute', 'CHECKPOINT';
$c->kill(3);
$c->start(3);
$c->wait_online(3);
$consumer = MtmConsumer->new($c, 3);
$consumer->start('later');
is(join(' ', map { $_->{changes}[0] =~ /(\S+)$/ } $consumer->read_through(2)), 'n[integer]:1 m[integer]:2', '... and its copy decodes with the old definition');

done_testing();
