# A psql session that stays open: for transactions that span several steps.
#
#	my $s = MtmSession->new($conninfo);
#	$s->query('BEGIN');				# dies on an error
#	my $state = $s->state('COMMIT');	# '' or the SQLSTATE
#	$s->send('UPDATE ...');			# does not wait for the answer
#	$s->is_busy;
#	my ($rows, $error) = $s->receive;
package MtmSession;

use strict;
use warnings;

use IO::Handle;
use IO::Select;
use IPC::Open2;
use Time::HiRes qw(time);

use MtmVerdict qw(timed_out);
use MtmWait;

my $PSQL = $ENV{PSQL} // 'psql';

sub new
{
	my ($class, $conninfo, %options) = @_;
	my $self = bless { count => 0, buffer => '', pending => undef }, $class;

	# One pipe for both, so that errors stand where they happened
	$self->{pid} = open2($self->{out}, $self->{in}, 'sh', '-c', 'exec "$@" 2>&1', 'sh',
		$PSQL, '-XAtq', '-v', 'VERBOSITY=verbose', '-d', $conninfo);
	$self->{in}->autoflush(1);
	$self->query('SET client_min_messages = error');
	$self->query($_) for @{ $options{setup} // [] };
	return $self;
}

sub send
{
	my ($self, $sql) = @_;
	die "the last statement was not received yet: $self->{pending}" if defined $self->{pending};
	$self->{count}++;
	$self->{pending} = $sql;
	local $SIG{PIPE} = 'IGNORE';
	print { $self->{in} } "$sql\n;\n\\echo ---$self->{count}---\n";
	return;
}

# Reads what is there; true when the answer is complete
sub _read
{
	my ($self, $timeout) = @_;
	my $end = "---$self->{count}---\n";
	my $deadline = time + $timeout;

	while (index($self->{buffer}, $end) < 0)
	{
		my $left = $deadline - time;
		$left = 0 if $left < 0;
		return 0 unless IO::Select->new($self->{out})->can_read($left);
		return 1 unless sysread $self->{out}, $self->{buffer}, 65536, length $self->{buffer};
	}
	return 1;
}

sub is_busy
{
	my ($self, $timeout) = @_;
	return !$self->_read($timeout // 0);
}

# Rows as text, error as "SQLSTATE: message" or ''; all that was said is in {answer}
sub receive
{
	my ($self, $timeout) = @_;
	die 'nothing was sent' unless defined $self->{pending};
	# A statement that itself waits for $TIMEOUT gets to answer
	$self->_read($timeout // $TIMEOUT + 10) or timed_out("no answer to: $self->{pending}");
	my $answer = $self->{buffer};
	$answer =~ s/---$self->{count}---\n.*//s or $answer .= "\nconnection lost";
	@$self{qw(buffer pending answer)} = ('', undef, $answer);

	my @lines = split /\n/, $answer;
	my ($error) = grep { /^(?:psql:.*?)?(?:ERROR|FATAL|PANIC):  \w{5}: / } @lines;
	if (defined $error)
	{
		$error =~ s/^.*?(?:ERROR|FATAL|PANIC):  //;
	}
	elsif ($answer =~ /connection lost|server closed the connection|connection to server was lost/i)
	{
		$error = "lost: $answer";
	}
	else
	{
		$error = '';
	}
	return ($error eq '' ? join("\n", @lines) : '', $error);
}

sub query
{
	my ($self, $sql, $timeout) = @_;
	$self->send($sql);
	my ($rows, $error) = $self->receive($timeout);
	die "$sql: $error\n" if $error ne '';
	return $rows;
}

# SQLSTATE of a statement, '' when it worked, 'lost' when the connection is
sub state
{
	my ($self, $sql, $timeout) = @_;
	$self->send($sql);
	return $self->received_state($timeout);
}

sub received_state
{
	my ($self, $timeout) = @_;
	my (undef, $error) = $self->receive($timeout);
	return $error =~ /^(\w+): / ? $1 : $error;
}

sub close
{
	my ($self) = @_;
	return unless $self->{pid};
	# it waits for an answer that may never come
	kill 'TERM', $self->{pid} if defined $self->{pending};
	{
		local $SIG{PIPE} = 'IGNORE';
		close $self->{in};
	}
	close $self->{out};
	waitpid $self->{pid}, 0;
	delete $self->{pid};
	return;
}

sub DESTROY
{
	my ($self) = @_;
	local ($?, $@, $!);
	$self->close;
	return;
}

1;
