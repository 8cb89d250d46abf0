# A session holds back a result while another node has a read lease, and that wait raises an error.
# The result is already in the send buffer.  The client must not be told that the statement has
# succeeded when the error has aborted its transaction.

use strict;
use warnings;

use File::Copy qw(copy);
use FindBin;
use lib "$FindBin::Bin/../t";

use MtmCluster;
use MtmWire;
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3, set => ['multimaster.heartbeat_recv_timeout=4s']);
my $library = "$c->{dir}/mtm_backend_faults.so";
copy("$FindBin::Bin/mtm_backend_faults.so", $library) or die "$library: $!";
chmod 0755, $library;
$c->set_leader(1);
$c->query(1, 'CREATE TABLE t AS SELECT 0 AS v');
$c->sync;

sub client
{
	my ($node, @statements) = @_;
	my $client = MtmWire->new($c->uri($node));
	$client->query($_) =~ /^[IT]$/ or die "$_ has failed\n" for @statements;
	return $client;
}

my @STRONG = ('SET multimaster.read_consistency = strong', 'SELECT WHERE false');
my $holder = client(3, @STRONG, "SET multimaster.read_lease = '8s'", "SET multimaster.read_timeout = '300ms'");
my $writer = client(1);

# The first waits of a strong read are for the leader, so each reader fails at another one.
my @readers = map { client(1, @STRONG, "LOAD '$library'", 'SET mtm_faults.kind = wait', "SET mtm_faults.at = $_", 'BEGIN') } 1 .. 6;

# While node 3 hangs with a lease, no client may learn of a new commit.
my $worker = $c->worker_pid(3, 'consensus');
END { kill 'CONT', $worker if $worker; }
ok(poll_until(sub {
	kill 'STOP', $worker;
	return 1 if $holder->query('TABLE t') eq '0 I';
	kill 'CONT', $worker;
	$holder->query('TABLE t');
	return 0;
}), 'node 3 hangs with a lease');
$writer->put('Q', "UPDATE t SET v = 1\0");
poll_until(sub { $c->query(1, 'TABLE t') eq '1' }) or die "the update does not commit\n";

# The library notices the mark only if the statement itself waits.
$_->put('Q', "/* faults */ SELECT v, pg_sleep(0.1) FROM t\0") for @readers;
my @answers = map { $_->answer } @readers;
kill 'CONT', $worker;
note("answers: @{[ join ', ', @answers ]}");

for my $at (1 .. @readers)
{
	my $answer = $answers[ $at - 1 ];

	# A success is true if the lease ended before that wait, and then the transaction goes on.
	$answer .= ', ' . $readers[ $at - 1 ]->query('SELECT 2') if $answer eq '1 T';
	like($answer, qr/^(?:XX000 E|lost|1 T, 2 T)$/, "wait $at: the answer is true");
}
ok((grep { $_ eq 'lost' } @answers), 'a session whose result was held back is closed without it');
like($c->log(1), qr/FATAL:  epoll_wait\(\) failed/, 'and the server log has the cause');
is($writer->answer, 'I', 'the commit of another session is not affected');

done_testing();
