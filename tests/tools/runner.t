# ../run-all.sh and ../release.sh forgive timeouts and nothing else.  Copies of them run tests that
# misbehave the first time and would pass when repeated.

use strict;
use warnings;

use File::Path qw(make_path);
use File::Temp qw(tempdir);
use FindBin;
use Test::More;

sub write_file
{
	my ($name, $text) = @_;
	open my $f, '>', $name or die "$name: $!";
	print $f $text;
	close $f or die "$name: $!";
	return;
}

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
	poll_until(60, sub { $server->log =~ /reinitializing/ }) or die;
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
	my $top = tempdir(CLEANUP => 1);

	make_path("$top/tests/t/some", "$top/tests/tools");
	symlink "$FindBin::Bin/../$_", "$top/tests/$_" or die "$_: $!" for qw(run-all.sh part.mk t/Makefile tools/in-slot tools/slowest);
	write_file("$top/tests/tools/Makefile", "all:\n");
	while (my ($name, $code) = each %tests)
	{
		write_file("$top/tests/t/some/$name.t", $TEMPLATE =~ s/FIRST/$code->[0]/r =~ s{AGAIN}{$code->[1] // ''}er);
	}
	local $ENV{PERL5LIB} = "$FindBin::Bin/../t";
	my $output = qx(env -u MAKEFLAGS -u TESTS -u JOBS -u MTM_TEST_WARNINGS $top/tests/run-all.sh t 2>&1);
	return ($? & 127 ? -1 : $? >> 8, $output);
}

my $LEAK = q{logs('WARNING:  relcache reference leak: relation "t" not closed')};
my %passing = (
	killed_on_purpose => [q{expect_kills(); crash('KILL')}],
	archiver_stopped => [q{logs('FATAL:  archive command was terminated by signal 3: Quit')}],
	leak_not_asked_for => [$LEAK]);
my %flaky = (
	timeout => [q{timed_out('slow')}],
	late => [q{in_time(6, '<', 5, 'soon')}],
	alarm => [q{kill 'ALRM', $$; sleep 60}]);
my %failing = (
	diverged => [q{is(1, 2, 'all nodes identical')}],
	row_never_arrives => [q{ok(poll_until(0, sub { 0 }))}],
	died => [q{die 'unexpected'}],
	always_times_out => [ (q{timed_out('slow')}) x 2 ],
	wrong_then_timeout => [q{fail('lost'); timed_out('slow')}],
	late_then_wrong => [q{in_time(6, '<', 5, 'soon'); fail('lost')}],
	late_then_exit => [q{in_time(6, '<', 5, 'soon'); exit 0}],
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
is_deeply([ sort $output =~ /^flaky some\/(\w+)\.t$/mg ], [ sort keys %flaky ], 'the timeouts are reported as flaky');

($code, $output) = run_all(%failing, timeout => $flaky{timeout});
is($code, 1, 'other failures fail the run, also beside a flaky test');
like($output, qr/^some\/$_\.t +\(Wstat/m, "$_ fails") for sort keys %failing;
is_deeply([ $output =~ /^flaky some\/(\w+)\.t$/mg ], ['timeout'], 'none of them is forgiven');
like($output, qr/^what failed:/m, 'the summary has a section for them');
like($output, qr/^t +\d+ passed.*\(Wstat.*Failed test/ms, 'the last lines name files and assertions');
like($output, qr/\(PID \d+\) was terminated by signal 11/, 'the line from the server log is shown');
like($output, qr/terminating any other active server processes/, 'also for a crash without a signal');

($code) = run_all(a => $flaky{timeout}, b => [q{poll_until(60, sub { -s $ENV{MTM_TEST_TIMEOUTS} }); sleep 1; BAIL_OUT('no use')}]);
is($code, 1, 'a flaky test does not hide that the layer ended early');

# Takes name => [tests of one step], each as for run_all(); returns the output of release.sh
sub release
{
	my (%steps) = @_;
	my $top = tempdir(CLEANUP => 1);

	make_path(map { "$top/tests/$_" } keys %steps);
	symlink "$FindBin::Bin/../$_", "$top/tests/$_" or die "$_: $!" for qw(release.sh inputs.sh);
	write_file("$top/tests/run-all.sh", "#!/bin/sh\necho t\n");
	chmod 0755, "$top/tests/run-all.sh";
	while (my ($name, $tests) = each %steps)
	{
		write_file("$top/tests/$name/Makefile", "check:\n\tprove *.t\n");
		write_file("$top/tests/$name/$_.t", $TEMPLATE =~ s/FIRST/$tests->[$_][0]/r =~ s{AGAIN}{$tests->[$_][1] // ''}er) for 0 .. $#$tests;
	}
	local $ENV{PERL5LIB} = "$FindBin::Bin/../t";
	return scalar qx(cd $top && git init -q && tests/release.sh 2>&1);
}

$output = release(slow => [ @flaky{qw(timeout late)} ], mixed => [ $flaky{timeout}, $failing{diverged} ],
	always => [ $failing{always_times_out} ], wrong => [ $failing{wrong_then_timeout} ]);
is_deeply([ $output =~ /^flaky make -C tests\/(\w+)/mg ], ['slow'], 'a release step that only timed out is retried, and reported') or diag($output);
is_deeply([ $output =~ /^failed: make -C tests\/(\w+)/mg ], [qw(always mixed wrong)], 'only once, and not after any other failure');

done_testing();
