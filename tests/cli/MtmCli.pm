# Runs the command mtm and keeps what it said.
package MtmCli;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter qw(import);
use File::Basename qw(dirname);
use IPC::Run qw(run timeout);
use Test::More;

use lib dirname(abs_path(__FILE__)) . '/../t';
use MtmLogs qw(open_logs watch_logs);
use MtmVerdict ();
use MtmWait;

our @EXPORT = qw(mtm mtm_ok mtm_says mtm_fails $MTM $BASE_PORT scratch_name $TIMEOUT poll_until);

our $MTM = abs_path(dirname(__FILE__) . '/../../cli/mtm');
our $BASE_PORT = 7610;

my @scratch;

# (exit code, stdout, stderr)
sub mtm
{
	my @args = @_;
	my ($out, $err) = ('', '');

	open_logs();
	run([ $MTM, @args ], '<', \undef, '>', \$out, '2>', \$err, timeout($TIMEOUT));
	return ($? & 127 ? "signal " . ($? & 127) : $? >> 8, $out, $err);
}

# Succeeds; returns stdout
sub mtm_ok
{
	my ($name, @args) = @_;
	my ($rc, $out, $err) = mtm(@args);

	is($rc, 0, $name) or diag("stderr: $err");
	return $out;
}

# Ends with that exit code and says that on stdout
sub mtm_says
{
	my ($name, $code, $pattern, @args) = @_;
	my ($rc, $out, $err) = mtm(@args);

	is($rc, $code, "$name: exit code") or diag("stderr: $err");
	like($out, $pattern, "$name: output");
	return;
}

# Ends with that exit code, an error that matches, and nothing on stdout
sub mtm_fails
{
	my ($name, $code, $pattern, @args) = @_;
	my ($rc, $out, $err) = mtm(@args);

	is($rc, $code, "$name: exit code");
	like($err, $pattern, "$name: message");
	is($out, '', "$name: nothing on stdout");
	return $err;
}

# A name for a directory that everybody can reach; gone when the test ends
sub scratch_name
{
	my $name = ($ENV{MTM_TEST_DIR} // '/tmp') . "/mtm-cli-test-$$-" . scalar(@scratch);

	push @scratch, $name;
	watch_logs($name);
	return $name;
}

END
{
	my $rc = $?;

	foreach my $name (@scratch)
	{
		mtm('sandbox', 'destroy', '-q', $name) if -e "$name/sandbox.conf";
		system('rm', '-rf', $name) if -e $name;
	}
	$? = $rc;
}

1;
