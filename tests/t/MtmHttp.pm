# A small HTTP client, and a strict reader of the Prometheus text format.
#
#	my $r = http_get($port, '/writer');		# { status, header => {..}, body }, status 0: no answer
#	my $r = http_raw($port, "GET / HTTP/1.0\r\n\r\n");
#	my ($samples, $error) = parse_metrics($text);	# { 'name{labels}' => value }
package MtmHttp;

use strict;
use warnings;

use Exporter 'import';
use IO::Select;
use IO::Socket::INET;
use Time::HiRes qw(time);

use MtmWait;

our @EXPORT = qw(http_connect http_read http_raw http_get http_status parse_metrics);

sub http_connect
{
	my ($port) = @_;
	return IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $port, Proto => 'tcp', Timeout => $TIMEOUT);
}

# One answer; undef-safe: a closed connection gives status 0
sub http_read
{
	my ($socket, $seconds, $head_only) = @_;
	my $deadline = time + ($seconds // $TIMEOUT);
	my $select = IO::Select->new($socket);
	my $text = '';
	for (;;)
	{
		my ($head, $body) = $text =~ /\A(.*?\r\n)\r\n(.*)\z/s;
		if (defined $head)
		{
			my ($length) = $head =~ /^Content-Length: (\d+)/mi;
			if ($head_only || !defined $length || length $body >= $length)
			{
				my ($status) = $head =~ m{\AHTTP/1\.[01] (\d{3}) };
				my %header = map { /^([^:]+):\s*(.*)$/ ? (lc $1 => $2) : () } split /\r\n/, $head;
				return { status => $status // 0, header => \%header, body => $body };
			}
		}
		my $left = $deadline - time;
		return { status => 0, header => {}, body => '', timeout => 1 } if $left <= 0;
		next unless $select->can_read($left);
		my $n = sysread $socket, $text, 65536, length $text;
		return { status => 0, header => {}, body => '' } unless $n;
	}
}

sub http_raw
{
	my ($port, $request, $seconds, $head_only) = @_;
	my $socket = http_connect($port) or return { status => 0, header => {}, body => '', refused => 1 };
	local $SIG{PIPE} = 'IGNORE';
	syswrite $socket, $request;
	return http_read($socket, $seconds, $head_only);
}

sub http_get
{
	my ($port, $path, %options) = @_;
	my $method = $options{method} // 'GET';
	my $accept = $options{accept} ? "Accept: $options{accept}\r\n" : '';
	return http_raw($port, "$method $path HTTP/1.1\r\nHost: localhost\r\n${accept}Connection: close\r\n\r\n",
		$options{seconds}, $method eq 'HEAD');
}

sub http_status { return http_get(@_)->{status}; }

# Prometheus text format 0.0.4, more strictly than Prometheus takes it: HELP and
# TYPE before the samples of a family, all of them together, no sample twice,
# histograms complete and rising.
sub parse_metrics
{
	my ($text) = @_;
	my (%samples, %type, %help, %closed, %histogram, $family);
	my $line_no = 0;
	my $name = qr/[a-zA-Z_:][a-zA-Z0-9_:]*/;
	my $label = qr/[a-zA-Z_][a-zA-Z0-9_]*="(?:[^"\\\n]|\\[\\"n])*"/;

	return ({}, 'does not end with a newline') unless $text =~ /\n\z/;
	for my $line (split /\n/, $text)
	{
		$line_no++;
		my $bad = sub { return ({}, "line $line_no: $_[0]: $line") };
		if ($line =~ /^# HELP ($name) \S.*$/)
		{
			return $bad->('second HELP') if $help{$1}++;
			$closed{$family} = 1 if defined $family;
			$family = $1;
		}
		elsif ($line =~ /^# TYPE ($name) (counter|gauge|histogram)$/)
		{
			return $bad->('TYPE without its HELP') unless defined $family && $family eq $1;
			return $bad->('second TYPE') if $type{$1};
			$type{$1} = $2;
			return $bad->('a counter must end with _total') if $2 eq 'counter' && $1 !~ /_total$/;
		}
		elsif ($line =~ /^($name)\{($label(?:,$label)*)\} (NaN|[+-]Inf|-?\d+(?:\.\d+)?(?:e[+-]?\d+)?)$/)
		{
			my ($sample, $labels, $value) = ($1, $2, $3);
			my $of = $sample;
			$of =~ s/_(?:bucket|sum|count)$// if defined $family && ($type{$family} // '') eq 'histogram';
			return $bad->('not of the family that was announced') unless defined $family && $of eq $family && $type{$family};
			return $bad->('the family came earlier') if $closed{$of};
			return $bad->('twice') if exists $samples{"$sample\{$labels}"};
			return $bad->('a counter below zero') if $type{$of} eq 'counter' && $value =~ /^-/;
			my %seen;
			return $bad->('a label twice') if grep { $seen{$_}++ } $labels =~ /([a-zA-Z_][a-zA-Z0-9_]*)="/g;
			$samples{"$sample\{$labels}"} = $value;
			if ($type{$of} eq 'histogram')
			{
				(my $key = $labels) =~ s/,?le="([^"]*)"//;
				my $le = $1;
				if ($sample =~ /_bucket$/)
				{
					return $bad->('a bucket without le') unless defined $le;
					my $h = $histogram{"$of $key"} //= { last => -1, bound => -1 };
					return $bad->('buckets do not rise')
						if $value < $h->{last} || ($le ne '+Inf' && $le <= $h->{bound});
					($h->{last}, $h->{bound}, $h->{inf}) = ($value, $le eq '+Inf' ? 9e99 : $le, $le eq '+Inf');
				}
				elsif ($sample =~ /_count$/)
				{
					my $h = $histogram{"$of $key"} // {};
					return $bad->('the count is not that of the +Inf bucket')
						unless $h->{inf} && $h->{last} == $value;
				}
			}
		}
		else
		{
			return $bad->('malformed');
		}
	}
	return (\%samples, '');
}

1;
