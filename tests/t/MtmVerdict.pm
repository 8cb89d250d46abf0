# Decides how a test with servers has ended, beyond what its assertions say.
#
# A test fails if a server's log shows a crash (MtmLogs.pm).
# It prints its seed, $SEED, which is MTM_TEST_SEED if that is set.
# It is given up after MTM_TEST_LIMIT seconds, if that is set.
#
# tests/run retries a failed test only if the test has added its name to the
# file MTM_TEST_TIMEOUTS.  It does so when the test has died of
#
#	timed_out('no answer to ...');
#
# and no assertion has failed, including a last comparison of the nodes (MtmCompare.pm).
# Never use timed_out() in a wait for data: a row that does not arrive may be a lost commit.
package MtmVerdict;

use strict;
use warnings;

use Exporter 'import';
use List::Util qw(head);
use Test::More;

use MtmLogs qw(dead_postmasters log_lines log_problems);
use MtmWait ();

our @EXPORT_OK = qw($SEED timed_out record_speed forbid_retry exit_code);

our $SEED = $ENV{MTM_TEST_SEED} //= 1 + int rand 1_000_000;

# What a node logs when its data does not fit a change from another node
my $REPLICATION_STOPPED = qr/applier (?:cannot go on|failed and will retry)|node stops applying|cannot merge|diverge/;

# Code that makes further assertions after a timeout, while the servers still run
our @after_timeout;

my $died_of_timeout;
my $retry_forbidden;
my $owner = $$;

# Of the last program, as a shell reports it.  "$? >> 8" would be 0 for one that has crashed.
sub exit_code { return $? & 127 ? 128 + ($? & 127) : $? >> 8; }

sub timed_out
{
	my ($what) = @_;
	MtmWait::report("timed out: $what");
	die "timed out: $what\n";
}

# For a duration or a rate, which only "make bench" compares with its aim
sub record_speed
{
	my ($measured, $operator, $aim, $name) = @_;
	my $file = $ENV{MTM_TEST_FIGURES} or return;
	open my $f, '>>', $file or die "$file: $!\n";
	print $f join("\t", $name, $measured, $operator, $aim), "\n";
	close $f or die "$file: $!\n";
	return;
}

# For code that collects findings and asserts later: a timeout may come in between.
sub forbid_retry { $retry_forbidden = 1; return; }

$SIG{ALRM} = sub { timed_out('the test has taken too long') };
alarm $ENV{MTM_TEST_LIMIT} if $ENV{MTM_TEST_LIMIT};

$SIG{__DIE__} = sub {
	my ($error) = @_;
	return if $^S // 1;	# it will be caught
	MtmWait::report();

	# The test never gets to its checks, and a dead or diverged node may be why it waited.
	if ($error =~ /^timed out: / && !dead_postmasters() && !log_lines(sub { /$REPLICATION_STOPPED/ }))
	{
		$_->() for $$ == $owner ? @after_timeout : ();
		$died_of_timeout = 1;
	}
	else
	{
		forbid_retry();
	}
};

# Runs after the END blocks of the modules that use this one, which stop the servers.
END
{
	my $status = $?;
	my $builder = Test::More->builder;

	if ($$ == $owner)
	{
		if (my @problems = log_problems())
		{
			diag(join "\n", 'error: a server crashed or reported a bug:', head(10, @problems));
			$status ||= 1;
		}
		elsif ($ENV{MTM_TEST_TIMEOUTS} && $died_of_timeout && !$retry_forbidden && !grep { !$_ } $builder->summary)
		{
			open my $f, '>>', $ENV{MTM_TEST_TIMEOUTS} or die "$ENV{MTM_TEST_TIMEOUTS}: $!\n";
			print $f "$0\n";
			close $f;
		}
		if ($status || !$builder->is_passing) { diag("MTM_TEST_SEED=$SEED"); }
		elsif ($builder->current_test) { note("MTM_TEST_SEED=$SEED"); }
	}
	$? = $status;
}

1;
