# A node that alone writes a table sends no lock messages.  The leader's consensus worker is stopped, so it
# answers nothing, and whatever is sent to it stays in the kernel's queues.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $ROWS = 20000;
my $c = MtmCluster->new(set => [ 'multimaster.lock_waits=always', 'multimaster.heartbeat_recv_timeout=30s' ]);
$c->set_leader(1);
$c->query(2, "CREATE TABLE $_ (id int PRIMARY KEY, v int); INSERT INTO $_ SELECT generate_series(1, $ROWS), 0") for qw(own common);
$c->sync;

# A strong read would need the leader sooner or later
my $writer = $c->session(2, setup => ['SET multimaster.read_consistency = local']);
my $leader = $c->worker_pid(1, 'consensus');

sub unread_bytes
{
	my %socket = map { (readlink($_) // '') =~ /^socket:\[(\d+)\]/ ? ($1 => 1) : () } glob "/proc/$leader/fd/*";
	my $bytes = 0;
	open my $f, '<', "/proc/$leader/net/tcp" or die "net/tcp: $!";
	for my $row (map { [split] } <$f>)
	{
		$bytes += hex((split /:/, $row->[4])[1]) if $socket{ $row->[9] };
	}
	return $bytes;
}

$c->query(3, 'UPDATE common SET v = 1 WHERE id = 1');
$writer->query('DELETE FROM own WHERE id = 1');
kill 'STOP', $leader;
is($writer->state("SET lock_timeout = '1s'; BEGIN; UPDATE own SET v = 1; INSERT INTO own VALUES (0); DELETE FROM own WHERE id = 2"),
	'', 'after its first request, the only writer of a table needs no answer');
cmp_ok($writer->query('SELECT count(*) FROM mtm.node_locks() WHERE granted'), '>=', $ROWS, 'although it locks each row');
is($writer->state("ROLLBACK; SET lock_timeout = '1s'; UPDATE common SET v = 2 WHERE id = 2"), '55P03', 'a table that another node writes needs one');
my $bytes = unread_bytes();
kill 'CONT', $leader;

# A request or a release takes 31 bytes
ok($bytes > 0 && $bytes < 2 * $ROWS, "$bytes bytes of heartbeats were sent while $ROWS locks were taken and released");

done_testing();
