# Network latency between servers on one machine, by way of ../faults/linkproxy.
#
#	my $relay = BenchRelay->new(@ports);
#	$relay->set_round_trip(1);				# milliseconds
#	BenchRelay::through($conninfo);			# reaches the same server with that delay
package BenchRelay;

use strict;
use warnings;

use File::Basename qw(dirname);
use IO::Handle;
use IO::Socket::INET;
use MtmCluster qw(poll_until);

use constant ADDRESS => '127.0.0.2';

sub through { my ($conninfo) = @_; return "$conninfo host=" . ADDRESS; }

sub new
{
	my ($class, @ports) = @_;
	my $program = dirname(__FILE__) . '/../faults/linkproxy';
	-x $program or die "$program does not exist: run \"make -C tests/faults linkproxy\"\n";

	# A real network does not wait for a processor of the servers
	my @priority = qw(chrt --fifo 1);
	if (system("@priority true 2>/dev/null") != 0)
	{
		warn "real-time priority is not available, so the delay will grow while the processors are busy\n";
		@priority = ();
	}

	# The relay exits when this pipe is closed
	open my $commands, '|-', @priority, $program, join(',', @ports), ADDRESS . '=127.0.0.1' or die "$program: $!\n";
	$commands->autoflush(1);
	poll_until(sub { IO::Socket::INET->new(PeerAddr => ADDRESS, PeerPort => $ports[-1]) }) or die "the relay does not listen\n";
	return bless { commands => $commands }, $class;
}

sub set_round_trip
{
	my ($self, $ms) = @_;
	printf { $self->{commands} } "delay 0 0 %g 0\n", $ms / 2 or die "the relay has exited\n";
	return;
}

1;
