# mtm status and mtm nodes when there is no cluster to talk to.
use strict;
use warnings;

use IO::Socket::INET;
use MtmCli;
use MtmVerdict qw(record_speed);
use Test::More;
use Time::HiRes qw(time);

foreach my $command ('status', 'nodes')
{
	mtm_fails("$command: nobody listens", 3, qr/could not connect: .*Connection refused/,
		$command, '-d', 'host=127.0.0.1 port=' . ($BASE_PORT + 5));
	mtm_fails("$command: not a connection string", 3, qr/could not connect: .*missing "=" after "nonsense"/,
		$command, '-d', 'host=127.0.0.1 nonsense');
	mtm_fails("$command: URI with a wrong port", 3, qr/could not connect: .*invalid port number/,
		$command, '-d', 'postgresql://localhost:99999/x');

	# A server that is paused accepts and says nothing.
	my $silent = IO::Socket::INET->new(LocalAddr => '127.0.0.1', LocalPort => $BASE_PORT + 5, Listen => 5, ReuseAddr => 1)
	  or die "port: $!";
	my $start = time();
	mtm_fails("$command: no answer", 3, qr/no answer within 1\.0 s/,
		$command, '-t', '1', '-d', 'host=127.0.0.1 dbname=x sslmode=disable port=' . ($BASE_PORT + 5));
	record_speed(time() - $start, '<', 8, "$command with a timeout of 1 s gives up, s");
	mtm_fails("$command: the first of two addresses does not answer", 3, qr/port @{[$BASE_PORT + 6]} failed: Connection refused/,
		$command, '-t', '2', '-d', 'host=127.0.0.1,127.0.0.1 dbname=x sslmode=disable port=' . join ',', $BASE_PORT + 5, $BASE_PORT + 6);
	close $silent;
}

{
	local $ENV{PGHOST} = '127.0.0.1';
	local $ENV{PGPORT} = $BASE_PORT + 5;
	mtm_fails('libpq variables are used', 3, qr/port @{[$BASE_PORT + 5]} failed.*Specify a node with -d/s, 'status');
}

done_testing();
