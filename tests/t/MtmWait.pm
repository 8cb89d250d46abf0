# The timeout of all waits, and the report of what the servers wait for when it expires.
#
#	ok(poll_until(sub { ... }), 'name');			# waits for something that is expected
#	ok(!happens_within(3, sub { ... }), 'name');	# watches for 3 s that it does not happen
#	$c->query(1, "SELECT mtm.wait_for($index, '$TIMEOUT s')");
#
# To show that something does not wait for a timeout of the product, set that one to an hour.
package MtmWait;

use strict;
use warnings;

use Carp ();
use Exporter 'import';
use Test::More;
use Time::HiRes qw(sleep time);

use MtmLogs qw(data_directories running_server);

our @EXPORT = qw($TIMEOUT poll_until happens_within);

our $TIMEOUT = $ENV{MTM_TEST_TIMEOUT} || 180;
$ENV{PGCTLTIMEOUT} = $TIMEOUT;

my $ACTIVITY = <<'SQL';
SELECT pid, backend_type, state, wait_event_type, wait_event, pg_blocking_pids(pid) AS blockers,
	left(regexp_replace(query, '\s+', ' ', 'g'), 80) AS query
FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND state IS DISTINCT FROM 'idle' AND wait_event IS DISTINCT FROM 'MultimasterIdle' AND wait_event_type IS DISTINCT FROM 'Activity'
SQL

my $reported = 0;

# For a wait that may well expire.  Calls the code until it is true, and returns whether it was.
sub happens_within
{
	my ($seconds, $code) = @_;
	my $deadline = time + $seconds;
	until ($code->())
	{
		return 0 if time > $deadline;
		sleep 0.05;
	}
	return 1;
}

# Only work that takes minutes passes $seconds, as a multiple of $TIMEOUT.
sub poll_until
{
	my ($code, $seconds) = @_;
	return 1 if happens_within($seconds //= $TIMEOUT, $code);
	report("a wait of $seconds s has expired");
	return 0;
}

sub _output_of
{
	open my $out, '-|', 'sh', '-c', 'exec timeout 5 "$@" 2>&1', 'sh', @_ or return "$_[0]: $!\n";
	return join '', <$out>;
}

# The list of processes needs no answer from the server.  mtm.locks is last, because it asks the other nodes.
sub _state_of
{
	my ($dir) = @_;
	my $server = running_server($dir) or return "$dir: not running\n";
	my @queries = ($ACTIVITY, $server->{is_node} ? ('SELECT * FROM mtm.status()', 'TABLE mtm.waits', 'TABLE mtm.locks') : ());

	local $ENV{PGOPTIONS} = '-c multimaster.allow_stale_reads=on -c multimaster.read_consistency=local';
	return "$dir:\n", _output_of('ps', '-o', 'pid,stat,wchan:20,args', '-p', $server->{pid}, '--ppid', $server->{pid}),
		_output_of($ENV{PSQL} // 'psql', '-XAqw', '-P', 'footer=off', '-d', $server->{uri}, map { ('-c', $_) } @queries);
}

# A test often dies because a wait has just expired.  That gives one report.
sub report
{
	my ($what) = @_;
	local ($?, $!, $@, $_, $.);
	diag(Carp::longmess($what)) if $what;
	return if time < $reported + 2;
	diag(_state_of($_)) for sort(data_directories());
	$reported = time;
	return;
}

1;
