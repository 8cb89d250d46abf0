# The least of PostgreSQL's protocol: enough to stop in the middle of it.
package MtmWire;

use strict;
use warnings;

use IO::Select;
use IO::Socket::INET;

use MtmVerdict qw(timed_out);
use MtmWait;
use Socket qw(IPPROTO_TCP TCP_NODELAY);

sub new
{
	my ($class, $uri, $database, @parameters) = @_;
	my ($host) = $uri =~ /host=([^\s&]+)/;
	my ($port) = $uri =~ /port=(\d+)/;
	if (!defined $port)
	{
		($host, $port) = $uri =~ m{//(?:[^@/]*@)?([^:/]+):(\d+)};
	}
	my $socket = IO::Socket::INET->new(PeerAddr => ($host =~ m{^/} ? '127.0.0.1' : $host), PeerPort => $port) // die "$uri: $!";
	$socket->setsockopt(IPPROTO_TCP, TCP_NODELAY, 1);
	my $self = bless { socket => $socket, in => '' }, $class;
	my $body = pack('N', 196608) . pack('(Z*)*', user => 'postgres', database => $database // 'mydb', @parameters, '');
	$self->{socket}->syswrite(pack('N', 4 + length $body) . $body);
	$self->{pid} = unpack 'N', $self->wait_for('K');
	$self->wait_for('Z');
	return $self;
}

sub put
{
	my ($self, $type, $body) = @_;
	$self->{socket}->print($type . pack('N', 4 + length $body) . $body);
	return;
}

# One message each.  The statement's name is optional, and the portal has none.
sub put_parse { my ($self, $sql, $name) = @_; return $self->put('P', pack('Z*Z*n', $name // '', $sql, 0)); }
sub put_bind { my ($self, $name) = @_; return $self->put('B', pack('Z*Z*nnn', '', $name // '', 0, 0, 0)); }
sub put_execute { my ($self) = @_; return $self->put('E', pack('Z*N', '', 0)); }

# Parse, Bind, Execute; no Sync
sub execute
{
	my ($self, $sql) = @_;
	$self->put_parse($sql);
	$self->put_bind;
	$self->put_execute;
	return;
}

# Next message as (type, body); ('', '') when the server has hung up
sub get
{
	my ($self) = @_;
	for (;;)
	{
		if (length $self->{in} >= 5)
		{
			my ($type, $length) = unpack 'aN', $self->{in};
			if (length $self->{in} >= 1 + $length)
			{
				my $body = substr $self->{in}, 5, $length - 4;
				$self->{in} = substr $self->{in}, 1 + $length;
				return ($type, $body);
			}
		}
		IO::Select->new($self->{socket})->can_read($TIMEOUT) or timed_out('no answer');
		$self->{socket}->sysread($self->{in}, 65536, length $self->{in}) or return ('', '');
	}
}

sub wait_for
{
	my ($self, $wanted) = @_;
	for (;;)
	{
		my ($type, $body) = $self->get;
		return $body if $type eq $wanted || $type eq '';
	}
}

# SQLSTATE and severity of the next error
sub error
{
	my ($self) = @_;
	my %field = map { (substr($_, 0, 1) => substr($_, 1)) } split /\0/, $self->wait_for('E');
	return ($field{C} // 'none', $field{V} // 'none');
}

# Up to ReadyForQuery: the first value of each row, lines of COPY, SQLSTATEs, and the transaction's status or "lost"
sub answer
{
	my ($self) = @_;
	my @said;
	for (;;)
	{
		my ($type, $body) = $self->get;
		push @said, unpack 'x2 N/a', $body if $type eq 'D';
		push @said, $body =~ s/\n//r if $type eq 'd';
		push @said, $body =~ /\0C(\w{5})\0/ if $type eq 'E';
		return join ' ', @said, $body || 'lost' if $type eq 'Z' || $type eq '';
	}
}

sub query { my ($self, $sql) = @_; $self->put('Q', "$sql\0"); return $self->answer; }
sub sync { my ($self) = @_; $self->put('S', ''); return $self->answer; }

1;
