# ../run forgives timeouts and nothing else.  A copy of it runs tests that misbehave the first
# time and would pass when repeated.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;

use FakeTree;
use Test::More;

my $TEMPLATE = <<'PERL';
use strict;
use Test::More;
use MtmCluster;
use MtmServer qw(run_as_server short_tempdir);

sub logs
{
	my $dir = short_tempdir();
	open my $f, '>', "$dir/any name" or die;
	print $f "$_\n" for 'LOG:  starting PostgreSQL 15', @_;
	return $dir;
}

sub crash
{
	my $server = MtmServer->new;
	my $session = MtmSession->new($server->uri);
	kill $_[0], $session->query('SELECT pg_backend_pid()');
	poll_until(sub { $server->log =~ /reinitializing/ }) or die;
}

my $first = mkdir "$0.ran";
pass('begins');
if ($first) { FIRST } else { AGAIN }
done_testing();
PERL

# Takes name => [code of the first run, code of later runs]; returns exit code and output
sub run_all
{
	my (%tests) = @_;
	my $tree = FakeTree->new;

	$tree->write('tests/manifest', join '', map { "check 1 - t/some/$_.t\n" } keys %tests);
	while (my ($name, $code) = each %tests)
	{
		$tree->write("tests/t/some/$name.t", $TEMPLATE =~ s/FIRST/$code->[0]/r =~ s{AGAIN}{$code->[1] // ''}er);
	}
	local $ENV{PERL5LIB} = "$FindBin::Bin/../t";
	return $tree->run('tests/run t; code=$?; cat build/tests/selected/*.log; exit $code');
}

my $LEAK = q{logs('WARNING:  relcache reference leak: relation "t" not closed')};
my %passing = (
	killed_on_purpose => [q{expect_kills(); crash('KILL')}],
	archiver_stopped => [q{logs('FATAL:  archive command was terminated by signal 3: Quit')}],
	leak_not_asked_for => [$LEAK]);
my %flaky = (
	timeout => [q{timed_out('slow')}],
	alarm => [q{kill 'ALRM', $$; sleep 60}]);
my %failing = (
	diverged => [q{is(1, 2, 'all nodes identical')}],
	row_never_arrives => [q{ok(poll_until(sub { 0 }, 0))}],
	died => [q{die 'unexpected'}],
	always_times_out => [ (q{timed_out('slow')}) x 2 ],
	wrong_then_timeout => [q{fail('lost'); timed_out('slow')}],
	caught_timeout => [q{eval { timed_out('slow') }; die 'unexpected'}],
	finding_then_timeout => [q{MtmVerdict::forbid_retry(); timed_out('slow')}],
	stopped_node_then_timeout => [q{logs('LOG:  this node stops applying: no such row'); timed_out('slow')}],
	panic_then_timeout => [q{logs('PANIC:  stuck spinlock'); timed_out('slow')}],
	dead_postmaster_then_timeout => [q{system('echo $$ >' . logs() . '/postmaster.pid'); timed_out('slow')}],
	crash_in_retry => [ q{timed_out('slow')}, q{logs('PANIC:  stuck spinlock')} ],
	segfault => [q{expect_kills(); crash('SEGV')}],
	unexpected_kill => [q{logs('LOG:  server process (PID 7) was terminated by signal 9: Killed')}],
	crash_by_exit => [q{crash('QUIT')}],
	trap_in_removed_log => [q{my $dir = logs('TRAP: FailedAssertion'); run_as_server('true'); unlink "$dir/any name"}],
	leak => [ q{$ENV{MTM_TEST_WARNINGS} = 1; } . $LEAK ],
	missing_lock => [q{$ENV{MTM_TEST_WARNINGS} = 1; logs('WARNING:  missing lock for relation "t"')}]);

my ($code, $output) = run_all(%passing, %flaky);
is($code, 0, 'timeouts and intended kills do not fail the run') or diag($output);
is_deeply([ sort $output =~ /^flaky t\/some\/(\w+)\.t:/mg ], [ sort keys %flaky ], 'the timeouts are reported as flaky');

($code, $output) = run_all(%failing, timeout => $flaky{timeout});
is($code, 1, 'other failures fail the run, also beside a flaky test');
like($output, qr/^FAILED t\/some\/$_\.t:/m, "$_ fails") for sort keys %failing;
is_deeply([ $output =~ /^flaky t\/some\/(\w+)\.t:/mg ], ['timeout'], 'none of them is forgiven');
like($output, qr/\(PID \d+\) was terminated by signal 11/, 'the line from the server log is shown');
like($output, qr/terminating any other active server processes/, 'also for a crash without a signal');

done_testing();
