# For tests of the command mtm with servers: the command run with its
# output kept, psql, and a watch for secrets.
#
# Run as root, everything that a DBA would do as the server's user is done by
# mtm itself, which becomes the user postgres.
package MtmCommand;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter 'import';
use File::Basename qw(dirname);
use File::Find;
use File::Temp;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep);

use MtmCompare ();
use MtmLogs qw(open_logs);
use MtmPsql;
use MtmServer qw(as_server_user pg_program);
use MtmVerdict qw(exit_code);
use MtmWait;

our @EXPORT = qw(mtm mtm_ok mtm_is mtm_until_step psql psql_ok $TIMEOUT poll_until happens_within watch_processes world_readable slurp);

my $mtm = $ENV{MTM} // abs_path(dirname(__FILE__) . '/../../cli/mtm');
my @watchers;
my %standbys;

# Exit code, and stdout with stderr
sub _run
{
	my (@command) = @_;
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec @command or POSIX::_exit(127);
	}
	my $text = do { local $/; <$out> } // '';
	close $out;
	return (exit_code(), $text);
}

# Standbys that a test makes end with it, however it ends
sub mtm
{
	my (@arguments) = @_;
	if ($arguments[0] eq 'standby' && $arguments[1] =~ /^(create|rejoin)$/)
	{
		for my $i (2 .. $#arguments - 1)
		{
			$standbys{ $arguments[ $i + 1 ] } = $$ if $arguments[$i] eq '--dir';
		}
	}
	open_logs();
	my @result = _run($mtm, @arguments);
	open_logs();
	return wantarray ? @result : $result[-1];
}

# Ends with 0; returns what was said
sub mtm_ok
{
	my ($name, @arguments) = @_;
	my ($code, $text) = mtm(@arguments);
	is($code, 0, $name) or diag($text);
	return $text;
}

# Ends with that code and says that
sub mtm_is
{
	my ($name, $expected, $pattern, @arguments) = @_;
	my ($code, $text) = mtm(@arguments);
	is($code, $expected, "$name: exit code") or diag($text);
	like($text, $pattern, "$name: message");
	return $text;
}

# Signals it, with its children, before that one of the steps that match $only and not $skip (see
# ../tools/at_step.c).  Exit code, output, the steps up to there.
sub mtm_until_step
{
	my ($signal, $step, $only, $skip, @arguments) = @_;
	my %numbers = (INT => POSIX::SIGINT, KILL => POSIX::SIGKILL);
	my $log = File::Temp->new;

	chmod 0666, $log;
	my ($code, $text) = _run('setsid', 'env', 'LD_PRELOAD=' . abs_path(dirname(__FILE__) . '/../tools/at_step.so'),
		"AT_STEP=$numbers{$signal} $step", "AT_STEP_ONLY=$only", "AT_STEP_SKIP=$skip", "AT_STEP_LOG=$log", $mtm, @arguments);
	return ($code, $text, split /\n/, slurp("$log"));
}

sub psql
{
	my ($conninfo, @sql) = @_;
	my ($code, $text) = MtmPsql::run($conninfo, 'default', @sql);
	# the program itself: Debian's wrapper has warnings of its own
	($code, $text) = _run(as_server_user(pg_program('psql'), '-XAtq', '-v', 'ON_ERROR_STOP=1', '-d', $conninfo, map { ('-c', $_) } @sql))
		if !defined $code;
	chomp $text;
	return ($code, $text);
}

sub psql_ok
{
	my ($conninfo, @sql) = @_;
	my ($code, $text) = psql($conninfo, @sql);
	die "psql: $text" if $code != 0;
	return $text;
}

# From now on keeps what the list of processes shows; the code returned ends
# that, and gives it back
sub watch_processes
{
	my ($file) = @_;
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		my %seen;
		open my $out, '>', $file or POSIX::_exit(1);
		$out->autoflush(1);
		my $stop;
		local $SIG{TERM} = sub { $stop = 1 };
		until ($stop)
		{
			for my $cmdline (glob '/proc/[0-9]*/cmdline')
			{
				open my $f, '<', $cmdline or next;
				my $line = do { local $/; <$f> } // '';
				$line =~ tr/\0/ /;
				print $out "$line\n" unless $seen{$line}++;
			}
			sleep 0.01;
		}
		POSIX::_exit(0);
	}
	push @watchers, $pid;
	return sub {
		kill 'TERM', $pid;
		waitpid $pid, 0;
		@watchers = grep { $_ != $pid } @watchers;
		return slurp($file);
	};
}

sub slurp
{
	my ($file) = @_;
	open my $f, '<', $file or die "$file: $!";
	local $/;
	return scalar <$f>;
}

# Files below the directories that others than their owner can reach and read,
# and in which the text occurs
sub world_readable
{
	my ($text, @directories) = @_;
	my @found;
	my $look = sub {
		my @st = lstat $_ or return;
		if (-d _)
		{
			$File::Find::prune = 1 unless $st[2] & 0055;
			return;
		}
		return unless -f _ && $st[2] & 0044;
		push @found, $File::Find::name if index(slurp($_), $text) >= 0;
	};
	find({ wanted => $look, no_chdir => 1 }, @directories);
	return @found;
}

END
{
	my $status = $?;
	kill 'KILL', $_ for @watchers;
	for my $dir (grep { $standbys{$_} == $$ && -e "$_/postmaster.pid" } keys %standbys)
	{
		_run(as_server_user(pg_program('pg_ctl'), '-D', $dir, '-m', 'immediate', '-w', '-s', 'stop'));
	}
	$? = $status;
}

1;
