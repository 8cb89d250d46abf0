# A client of the logical replication protocol, for slots with test_decoding.  It confirms only when told to.
#
#	my $consumer = MtmConsumer->new($cluster, $node);
#	my $error = $consumer->start('slot', $position);	# '' if it streams
#	my @transactions = $consumer->read_through(42);		# up to the one that inserts 42 into a table
package MtmConsumer;

use strict;
use warnings;

use parent 'MtmWire';

use MtmVerdict qw(timed_out);
use MtmWait;

sub new
{
	my ($class, $cluster, $node, @settings) = @_;
	my %settings = (replication => 'database', @settings);
	return $class->SUPER::new($cluster->uri($node), $cluster->query($node, 'SELECT current_database()'), %settings);
}

sub lsn_text { my ($lsn) = @_; return sprintf '%X/%X', $lsn >> 32, $lsn & 0xFFFFFFFF; }

sub start
{
	my ($self, $slot, $position, $options) = @_;
	$self->put('Q', sprintf "START_REPLICATION SLOT %s LOGICAL %s (%s)\0", $slot, lsn_text($position // 0), $options // '"include-timestamp"');
	my ($type, $body) = $self->get;
	for (; $type eq 'N'; ($type, $body) = $self->get) { $self->{warnings} .= $body; }
	return '' if $type eq 'W';
	$self->wait_for('Z');
	return "$type $body" =~ tr/\0/ /r;
}

# Each transaction has its commit position and time, its XID, its changes, and the first column of the rows that it inserts
sub read_through
{
	my ($self, $last) = @_;
	my (@transactions, @rows, @changes);
	my $deadline = time + $TIMEOUT;
	while (time < $deadline)
	{
		my ($type, $body) = $self->get;
		die "the stream has ended: $body" if $type eq 'E' || $type eq '';
		$self->{warnings} .= $body if $type eq 'N';
		next if $type ne 'd' || $body !~ /^w/;
		my ($position, $text) = unpack 'x Q> x16 a*', $body;
		push @{ $self->{received} }, lsn_text($position) . " $text";
		push @changes, $text if $text =~ /^(table|message)/;
		push @rows, $1 if $text =~ /^table \S+ INSERT: \w+\[integer\]:(-?\d+)/;
		my ($xid, $time) = $text =~ /^COMMIT (\d+)(.*)/ or next;
		push @transactions, { position => $position, time => $time, xid => $xid, rows => [ splice @rows ], changes => [ splice @changes ] };
		return @transactions if grep { $_ == $last } @{ $transactions[-1]{rows} };
	}
	return timed_out("row $last is not sent");
}

sub confirm { my ($self, $position) = @_; return $self->put('d', pack 'a (Q>)4 C', 'r', ($position) x 3, 0, 0); }

# Returns when the server has released the slot
sub finish
{
	my ($self) = @_;
	$self->put('c', '');
	$self->wait_for('Z') eq 'I' or die 'the stream did not end in order';
	return;
}

1;
