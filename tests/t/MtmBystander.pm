# A client on each healthy node that reads and writes a table of its own.  Nothing that
# happens to other tables, or to a node that the majority does not need, may stop it.
#
#	my $bystander = MtmBystander->new($c);			# or ($c, 1, 2): only on these nodes
#	... hold an operation open, with a lock and not with a timer ...
#	$bystander->keeps_committing('during REINDEX');	# one test
#	... let the operation end ...
#	$bystander->finish('all in all');				# two tests
#
# The clients run all the time, so an error between two checks fails the next one.
package MtmBystander;

use strict;
use warnings;

use File::Basename qw(dirname);
use File::Temp ();
use Test::More;

use MtmCluster;

# More than one, because a transaction may have been under way when the check began
my $COMMITS = 3;

my $tables = 0;

sub new
{
	my ($class, $c, @nodes) = @_;
	@nodes = $c->nodes unless @nodes;
	my @clients = map { { node => $_, table => 'public.bystander_' . ++$tables, commits => 0, file => File::Temp->new } } @nodes;
	my $self = bless { c => $c, clients => \@clients, errors => [] }, $class;

	$c->query($nodes[0], join '', map { "CREATE TABLE $_->{table} (id int PRIMARY KEY, n int); INSERT INTO $_->{table} VALUES (1, 0);" } @clients);
	$c->sync(@nodes);
	for my $client (@clients)
	{
		open $client->{input}, '|-', dirname(__FILE__) . '/../tools/bystander', $c->uri($client->{node}), $client->{table}, "$client->{file}"
			or die "bystander: $!";
	}
	poll_until(sub { $self->_read; !grep { $_->{commits} == 0 } @clients })
		or timed_out("the bystander does not start: @{ $self->{errors} }");
	return $self;
}

sub _read
{
	my ($self) = @_;
	for my $client (@{ $self->{clients} })
	{
		seek $client->{file}, 0, 1;
		while (my $line = readline $client->{file})
		{
			chomp $line;
			$line eq 'ok' ? $client->{commits}++ : push @{ $self->{errors} }, "node $client->{node}: $line";
		}
	}
	return;
}

# The different errors since the last call
sub _errors
{
	my ($self) = @_;
	my %seen;
	return grep { !$seen{$_}++ } splice @{ $self->{errors} };
}

# Every client commits from now on, and none has had an error since the last check
sub keeps_committing
{
	my ($self, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my @blocked = @{ $self->{clients} };

	$self->_read;
	$_->{goal} = $_->{commits} + $COMMITS for @blocked;
	poll_until(sub {
		$self->_read;
		@blocked = grep { $_->{commits} < $_->{goal} } @blocked;
		return !@blocked || @{ $self->{errors} };
	});
	my @problems = $self->_errors;
	@problems = map { "node $_->{node}: blocked" } @blocked unless @problems;
	return is(join(', ', @problems), '', "the bystander keeps committing: $name");
}

# Ends the clients.  Their nodes must have exactly the commits that were acknowledged.
sub finish
{
	my ($self, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($c, @clients) = ($self->{c}, @{ $self->{clients} });

	close delete $_->{input} or push @{ $self->{errors} }, "node $_->{node}: the client failed" for @clients;
	$self->_read;
	is(join(', ', $self->_errors), '', "the bystander had no error: $name");
	$c->sync(map { $_->{node} } @clients);
	my $sql = 'SELECT ' . join ', ', map { "(SELECT n FROM $_->{table})" } @clients;
	my $acknowledged = join '|', map { $_->{commits} } @clients;
	return is_deeply([ map { $c->query($_->{node}, $sql) } @clients ], [ ($acknowledged) x @clients ],
		"the bystander's commits are all there: $name ($acknowledged)");
}

1;
