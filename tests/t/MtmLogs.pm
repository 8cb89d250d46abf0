# Finds the logs of a test's servers and searches them for crashes.
#
#	watch_logs($dir);		# short_tempdir() does this for its directories
#	open_logs();			# before anything that may remove a log
#	expect_kills();			# this test sends SIGKILL to single server processes
#	my @lines = log_problems();
#
# Logs are recognized by their contents, so it does not matter who started a
# server or what its log is called.  They are kept open, and so can still be read
# after the test has removed the server.
#
# With MTM_TEST_WARNINGS=1, PostgreSQL's warnings about leaked resources, missing
# locks and damaged memory count as problems too.
package MtmLogs;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter 'import';
use List::Util qw(uniq);

our @EXPORT_OK = qw(watch_logs open_logs expect_kills log_problems log_lines dead_postmasters data_directories running_server);

my $CRASH = qr/\bTRAP: |\bPANIC:  |\(PID \d+\) was terminated by signal/;
my $KILL = qr/\(PID \d+\) was terminated by signal 9\b/;
my $BUG_WARNING = qr/\bWARNING:\ \ .*(?:
	\bleak(?:ed|ing)?\b | resource\ was\ not\ closed | not\ closed\ at\ end-of-transaction | nonzero\ refcount
	| snapshot\ \S+\ still\ active | registered\ snapshots\ seem\ to\ remain | left\ non-empty\ SPI\ stack
	| GUC\ nest\ level | missing\ lock | you\ don't\ own\ a\ lock
	| write\ past\ chunk\ end | problem\ in\ (?:alloc\ set|slab|Generation|Bump))/x;

my @watched;
my %logs;	# by device and inode: [name, handle]
my $kills_expected;

sub watch_logs { push @watched, @_; return; }

sub expect_kills { $kills_expected = 1; return; }

# The plain files at or below a path.  Of a data directory's subdirectories only "log" is entered,
# and copies of an installation are skipped.
sub _files
{
	my ($path) = @_;
	lstat $path or return;
	return $path if -f _;
	return unless -d _ && opendir(my $dir, $path);
	my @names = grep { !/^(?:\.\.?|bin|lib|share)$/ } readdir $dir;
	@names = grep { $_ eq 'log' || !-d "$path/$_" } @names if -d "$path/base";
	return map { _files("$path/$_") } @names;
}

sub data_directories
{
	return uniq map { m{(.*)/PG_VERSION$} } map { _files($_) } @watched;
}

# How to reach the server of a data directory; nothing if none runs there
sub running_server
{
	my ($dir) = @_;
	my ($pid, undef, undef, $port, $socket, $address) = _lines("$dir/postmaster.pid");
	my %node = map { /^(\w+) = (.*)/ } _lines("$dir/pg_multimaster/node");

	return if !$port || (readlink("/proc/$pid/cwd") // '') ne abs_path($dir);
	my $uri = sprintf "host='%s' port=$port user=postgres dbname='%s'", map { s/['\\]/\\$&/gr } $socket || $address, $node{database} // 'postgres';
	return { pid => $pid, uri => $uri, is_node => $node{origin} || $node{mode} };
}

sub open_logs
{
	local ($!, $.);
	for my $file (map { _files($_) } @watched)
	{
		open my $f, '<:raw', $file or next;
		sysread $f, my $head, 8192 or next;
		next if $head =~ /\0/ || $head !~ /\b(?:LOG|DEBUG|WARNING|ERROR|FATAL|PANIC):  |\bTRAP: /;
		$logs{ join ':', (stat $f)[ 0, 1 ] } //= [ $file, $f ];
	}
	return;
}

# The lines of all logs for which the code, given each in $_, is true
sub log_lines
{
	my ($wanted) = @_;
	my @found;
	local ($_, $.);
	local $/ = "\n";

	open_logs();
	for my $log (sort { $a->[0] cmp $b->[0] } values %logs)
	{
		my ($name, $f) = @$log;
		seek $f, 0, 0 or die "$name: $!\n";
		while (<$f>)
		{
			chomp;
			push @found, "$name: $_" if $wanted->();
		}
	}
	return @found;
}

sub log_problems
{
	my $explained;

	return log_lines(sub {
		# A process can also cause a crash restart just by exiting.  The startup process
		# does so when it rejects the configuration, which is not a crash.
		$explained = 1 if /$KILL/ || /startup process \(PID \d+\) exited with exit code 1$/;
		$explained = 0 if /starting PostgreSQL |all server processes terminated/;
		return !$explained if /terminating any other active server processes/;
		return !$kills_expected if /$KILL/;
		return /$CRASH/ || ($ENV{MTM_TEST_WARNINGS} && /$BUG_WARNING/);
	});
}

# Nobody logs the death of a postmaster, but it leaves its PID file behind.
sub dead_postmasters
{
	return grep {
		my $pid = _first_line($_) =~ s/\D//gr;
		$pid && _first_line("/proc/$pid/stat") !~ /\) [^Z] /;
	} grep { m{/postmaster\.pid$} } map { _files($_) } @watched;
}

sub _lines
{
	my ($file) = @_;
	local $/ = "\n";
	open my $f, '<', $file or return;
	chomp(my @lines = <$f>);
	return @lines;
}

sub _first_line { return (_lines(@_))[0] // ''; }

1;
