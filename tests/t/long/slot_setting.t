# Turning failover slots on and off, and the clusters in which they cannot work.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmConsumer;
use MtmVerdict qw(timed_out);
use Test::More;

my $c = MtmCluster->new(nodes => 2, consistency => 'strict', set => ['wal_level=logical']);
my $create = "SELECT pg_create_logical_replication_slot('audit', 'test_decoding')";
my $slots = 'SELECT slot_name FROM pg_replication_slots';

sub read_slot
{
	my ($node, $position, $last) = @_;
	my $consumer = MtmConsumer->new($c, $node);
	my $error = $consumer->start('audit', $position);
	die $error if $error ne '';
	my @transactions = $consumer->read_through($last);
	$consumer->finish;
	return @transactions;
}

sub rows { my @transactions = @_; return join ' ', map { @{ $_->{rows} } } @transactions; }

sub configure
{
	my ($node, $value) = @_;
	open my $file, '>>', "$c->{dir}/node$node/postgresql.auto.conf" or die $!;
	print $file "multimaster.failover_slots = $value\n";
	return close $file;
}

# --- a slot with a backlog from before ---

$c->query(1, $_) for 'CREATE TABLE events (n int)', $create, map { "INSERT INTO events VALUES ($_)" } 1 .. 3;
is($c->query(1, $slots) . $c->query(2, $slots), 'audit', 'by default, a slot is local and there is no reserve');
my $lsn = (read_slot(1, 0, 1))[-1]{position};
configure($_, 'on') for $c->nodes;
$c->stop;
$c->start;
$c->wait_online($_) for $c->nodes;
$c->query(2, "INSERT INTO events VALUES (4)");
is(rows(read_slot(1, $lsn, 4)), '2 3 4', 'a converted slot sends its backlog');
MtmCluster::poll_until(sub { $c->query(2, $slots) =~ /audit/ }) or timed_out('the copy');
$c->query(2, "INSERT INTO events VALUES ($_)") for 5, 6;
my @sent = read_slot(1, $lsn, 5);
is(rows(@sent), '2 3 4 5', '... again if it was not confirmed');
is(rows(read_slot(2, $sent[-1]{position}, 6)), 6, 'after that it continues on another node');

# --- a forced quorum ---

$c->skip_comparison('node 2 is lost for good');
$c->kill(2);
MtmCluster::poll_until(sub { $c->status_of(1) eq 'isolated' }) or timed_out('the loss of the majority');
like((MtmCluster::run_program(MtmCluster::pg_program('psql'), '-X', '-c', 'IDENTIFY_SYSTEM',
	"host=127.0.0.1 port=$c->{port} user=postgres dbname=mydb replication=database"))[1], qr/FATAL/, 'an isolated node turns consumers away');
is(($c->try_anyway(1, 'SELECT mtm.force_quorum()'))[1], '', 'the quorum is forced');
like(MtmConsumer->new($c, 1)->start('audit', $sent[-1]{position}), qr/invalidated by a forced quorum/, '... which invalidates the slot');
is($c->query(1, 'SELECT nodes FROM mtm.slots'), '{}', '... as the view shows');
$c->query(1, $_) for "SELECT pg_drop_replication_slot('audit')", $create, 'INSERT INTO events VALUES (7)';
is(rows(read_slot(1, 0, 7)), 7, 'a new slot works');

# --- turning it off ---

$c->stop(1);
configure(1, 'off');
ok(!eval { $c->start(1); 1 }, 'a node with a failover slot does not start without the setting');
like($c->log(1), qr/failover slot "audit" exists, but/, '... and says why');
configure(1, 'on');
$c->start(1);
$c->wait_online(1);
$c->query(1, "SELECT pg_drop_replication_slot('audit')");
$c->stop(1);
configure(1, 'off');
$c->start(1);
$c->wait_online(1);
is($c->query(1, $slots), '', 'without one it does, and removes the reserve');

$c->destroy;
$c = MtmCluster->new(nodes => 2, mode => 'eventual', set => [ 'wal_level=logical', 'multimaster.failover_slots=on' ]);
like(($c->try(1, $create))[1], qr/^0A000: .* asynchronous cluster/, 'an asynchronous cluster refuses failover slots');
$c->query(1, "SET multimaster.local_slots = on; $create");
is($c->query(1, $slots), 'audit', '... and has local ones');

done_testing();
