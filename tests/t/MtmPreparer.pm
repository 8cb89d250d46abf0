# Keeps a transaction prepared beside a test, so that a node that is away must replay the test's statements across it.
package MtmPreparer;

use strict;
use warnings;

use POSIX qw(_exit);
use Test::More;
use Time::HiRes qw(sleep);

# A writer's locks on the tables in which a concurrent statement is between its steps.  The transaction must not read
# the catalogs itself: as on one server, REINDEX SYSTEM would wait for it, and keep out the session that ends it.
my $LOCKS = <<'SQL';
SELECT format('LOCK ONLY %s IN ROW EXCLUSIVE MODE NOWAIT;', oid::regclass)
FROM pg_class WHERE relkind IN ('r', 'p') AND relpersistence = 'p' AND oid IN
	(SELECT indrelid FROM pg_index WHERE NOT indisvalid UNION SELECT inhparent FROM pg_inherits WHERE inhdetachpending)
SQL

my $running = 0;

# Exclusive DDL fails if a transaction is prepared before its commit (docs/reference/differences.md).  The test has not asked for ours.
sub has_aborted
{
	my ($error) = @_;
	return $running && $error =~ /^40001: .*DDL conflicts with the DDL or the prepared transaction/s;
}

sub start
{
	my ($class, $c, $node) = @_;
	my $parent = $$;
	my $stopping = 0;

	$c->query($node, 'CREATE SCHEMA away CREATE TABLE prepared (n int)');
	local $SIG{USR1} = sub { $stopping = 1 };
	pipe my $from, my $to or die $!;
	my $pid = fork // die $!;
	$running++ if $pid;
	return bless { cluster => $c, pid => $pid, from => $from }, $class if $pid;

	# The test's own failures may make any step fail, so each is repeated until its outcome is known.
	my @committed;
	for (my $n = 1; !$stopping && getppid == $parent; $n++)
	{
		my ($locks) = $c->try($node, $LOCKS);
		my (undef, $error) = $c->try($node, "BEGIN; SET LOCAL lock_timeout = 100; INSERT INTO away.prepared VALUES ($n); $locks PREPARE TRANSACTION 'away'");
		my $end = $error eq '' ? 'COMMIT' : 'ROLLBACK';
		do { sleep 0.2 } until ($c->try($node, "$end PREPARED 'away'"))[1] =~ /^(?:$|42704)/ || getppid != $parent;
		push @committed, $n if $error eq '';
	}
	print $to "@committed\n";
	close $to;
	return _exit(0);
}

sub stop
{
	my ($self) = @_;
	local $? = 0;
	$running--;
	kill 'USR1', $self->{pid};
	chomp($self->{committed} = readline $self->{from});
	waitpid $self->{pid}, 0;
	return;
}

# Dies unless the node has exactly the acknowledged transactions.  The test's plan may be complete by now.
sub check
{
	my ($self, $node) = @_;
	my $found = $self->{cluster}->query($node, q{SELECT string_agg(n::text, ' ' ORDER BY n) FROM away.prepared});

	die "no transaction was prepared" if $self->{committed} eq '';
	die "node $node has the prepared transactions $found instead of $self->{committed}" if $found ne $self->{committed};
	note('transactions prepared while a node was away: ' . split / /, $found);
	return;
}

1;
