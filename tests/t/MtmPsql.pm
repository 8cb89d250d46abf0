# Does what "psql -XAtq -v ON_ERROR_STOP=1 -c ..." does, without starting psql, which costs
# more than most statements of a test.
#
#	my ($code, $text) = MtmPsql::run($conninfo, 'verbose', @statements) or ask_psql();
#
#	my $psql = MtmPsql->new($conninfo) or ask_psql();		# for several calls
#	my ($code, $text) = $psql->execute('default', @statements);
#	$psql->finish;
#
# The exit code and the text, including errors and notices, are those of psql; ../tools/psql.t
# compares the two.  Anything other than a plain connection to this machine is left to psql,
# and so is every connection that fails.  No statement has been sent by then.
#
# With MTM_TEST_PSQL=1, everything is left to psql.
package MtmPsql;

use strict;
use warnings;

use List::Util qw(any max min);
use Socket qw(AF_INET INADDR_LOOPBACK IPPROTO_TCP MSG_NOSIGNAL SOCK_STREAM TCP_NODELAY pack_sockaddr_in);
use Time::HiRes qw(sleep);

# The variables that libpq ignores or that new() handles, given a complete connection string
my $HARMLESS_VARIABLE = qr/^PG(?:_\w+|BIN|CTLTIMEOUT|DATA|DATABASE|HOST|OPTIONS|PASSFILE|PASSWORD|PORT|SERVICEFILE|SRC|USER)$/;

# About as long as psql takes to start.  Tests see the same pace with and without psql, and a
# loop around a query leaves the processors to the servers.
my $PAUSE = 0.01;

# How much of a statement an error quotes, and how much of that follows the position at least
my $EXCERPT = 60;
my $EXCERPT_AFTER = 10;

sub run
{
	my ($conninfo, $verbosity, @statements) = @_;
	return if any { _needs_psql($_) } @statements;
	sleep $PAUSE;
	my $self = __PACKAGE__->new($conninfo) or return;
	my @result = $self->execute($verbosity, @statements);
	$self->finish;
	return @result;
}

# Meta-commands, COPY from psql's input, and characters whose width depends on the encoding
sub _needs_psql
{
	my ($sql) = @_;
	return $sql =~ /^\\|\bSTDIN\b|[^\t\n\x20-\x7e]/i;
}

sub new
{
	my ($class, $conninfo) = @_;
	my %part = map { /^(\w+)=([\w.]+)$/a or return; ($1, $2) } split ' ', $conninfo;

	return if join(' ', sort keys %part) ne 'dbname host port user' || $part{host} ne '127.0.0.1';
	return if $ENV{MTM_TEST_PSQL} || any { /^PG/ && !/$HARMLESS_VARIABLE/ } keys %ENV;

	socket my $socket, AF_INET, SOCK_STREAM, 0 or return;
	connect $socket, pack_sockaddr_in($part{port}, INADDR_LOOPBACK) or return;
	setsockopt $socket, IPPROTO_TCP, TCP_NODELAY, 1;

	my $self = bless { socket => $socket, in => '', early => [] }, $class;
	$self->_put('', pack 'N (Z*)*', 3 << 16, user => $part{user}, database => $part{dbname}, application_name => 'psql',
		(length $ENV{PGOPTIONS} ? (options => $ENV{PGOPTIONS}) : ()), '');
	while (my ($type, $body) = $self->_get)
	{
		return $self if $type eq 'Z';
		push @{ $self->{early} }, $body if $type eq 'N';
		last if $type eq 'E' || ($type eq 'R' && unpack 'N', $body);
	}
	return;
}

# Returns the exit code and the output
sub execute
{
	my ($self, $verbosity, @statements) = @_;
	my $text = join '', map { _report($_, 'default', '') } splice @{ $self->{early} };

	for my $sql (@statements)
	{
		my ($rows, $notifications, $failed) = ('', '', 0);

		$self->_put('Q', "$sql\0");
		for (;;)
		{
			my ($type, $body) = $self->_get or return (2, $text . _lost());

			last if $type eq 'Z';
			if ($type eq 'D') { $rows .= _row($body); }
			elsif ($type eq 'C') { $text .= substr $rows, 0, length $rows, ''; }
			elsif ($type eq 'd') { $text .= $body; }
			elsif ($type eq 'A') { $notifications .= _notification($body); }
			elsif ($type eq 'N' || $type eq 'E') { $text .= _report($body, $verbosity, $sql); }
			$failed = 1 if $type eq 'E';
		}
		$text .= $notifications;
		return (1, $text) if $failed;
	}
	return (0, $text);
}

# Waits until the backend has exited, so that the next statement cannot see it or its locks.
# The wait has a limit, because the test may have stopped a process that the backend needs.
sub finish
{
	my ($self) = @_;
	vec(my $readable = '', fileno $self->{socket}, 1) = 1;

	$self->_put('X', '');
	select $readable, undef, undef, 0.25;
	close $self->{socket};
	return;
}

# An error shows when the answer is read.
sub _put
{
	my ($self, $type, $body) = @_;
	my $message = $type . pack('N', 4 + length $body) . $body;

	while (length $message)
	{
		my $sent = send $self->{socket}, $message, MSG_NOSIGNAL;
		return if !defined $sent && !$!{EINTR};
		substr $message, 0, $sent // 0, '';
	}
	return;
}

# The type and body of the next message; nothing if the connection is lost
sub _get
{
	my ($self) = @_;

	until (length $self->{in} >= 5 && length $self->{in} > unpack 'xN', $self->{in})
	{
		my $read = sysread $self->{socket}, $self->{in}, 65536, length $self->{in};
		return if defined $read ? $read == 0 : !$!{EINTR};
	}
	return unpack 'a x4 a*', substr $self->{in}, 0, 1 + unpack('xN', $self->{in}), '';
}

sub _row
{
	my ($body) = @_;
	my ($at, @values) = (2);

	while ($at < length $body)
	{
		my $length = max(0, unpack 'l>', substr $body, $at, 4);	# -1 is NULL
		push @values, substr $body, $at + 4, $length;
		$at += 4 + $length;
	}
	return @values ? join('|', @values) . "\n" : '';
}

sub _notification
{
	my ($pid, $channel, $payload) = unpack 'N Z* Z*', shift;
	return qq{Asynchronous notification "$channel" } . ($payload ne '' ? qq{with payload "$payload" } : '')
		. "received from server process with PID $pid.\n";
}

sub _lost
{
	return "server closed the connection unexpectedly\n\tThis probably means the server terminated abnormally\n"
		. "\tbefore or while processing the request.\nconnection to server was lost\n";
}

# The line of $sql that has the character at $position, and a line that points to it
sub _excerpt
{
	my ($sql, $position) = @_;
	return '' if $position > length($sql) + 1;

	my $before = substr $sql, 0, $position - 1;
	my $start = rindex($before, "\n") + 1;
	my $column = length($before) - $start;
	my $line = substr($sql, $start) =~ s/\n.*//sr =~ tr/\t/ /r;
	my $end = min(length $line, max($EXCERPT, $column + $EXCERPT_AFTER));
	my $begin = max(0, $end - $EXCERPT);
	my $prefix = 'LINE ' . (1 + $before =~ tr/\n//) . ': ' . ($begin > 0 ? '...' : '');

	return $prefix . substr($line, $begin, $end - $begin) . ($end < length $line ? '...' : '') . "\n"
		. ' ' x (length($prefix) + $column - $begin) . "^\n";
}

# An error or a notice
sub _report
{
	my ($body, $verbosity, $sql) = @_;
	my %field = map { unpack 'a a*' } split /\0/, $body;
	my $verbose = $verbosity eq 'verbose';
	my $text = "$field{S}:  " . ($verbose ? "$field{C}: " : '') . "$field{M}\n";
	my @labels = (D => 'DETAIL', H => 'HINT', q => 'QUERY');

	$text .= $field{P} ? _excerpt($sql, $field{P}) : $field{p} ? _excerpt($field{q}, $field{p}) : '';
	push @labels, W => 'CONTEXT' if $field{V} =~ /^(?:ERROR|FATAL|PANIC)$/;
	push @labels, s => 'SCHEMA NAME', t => 'TABLE NAME', c => 'COLUMN NAME', d => 'DATATYPE NAME', n => 'CONSTRAINT NAME' if $verbose;
	while (my ($key, $label) = splice @labels, 0, 2)
	{
		$text .= "$label:  $field{$key}\n" if defined $field{$key};
	}
	$text .= 'LOCATION:  ' . (defined $field{R} ? "$field{R}, " : '') . "$field{F}:$field{L}\n" if $verbose && defined $field{F};
	return $text;
}

1;
