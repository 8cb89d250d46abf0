# pgbench clients, as the measured load or in the background.
package BenchClients;

use strict;
use warnings;
use feature 'state';

use BenchSystems qw(run_together);
use Exporter 'import';
use File::Temp ();
use MtmServer qw(pg_program);

our @EXPORT_OK = qw(commit_rate script start_clients stop_clients);

# The arguments that make pgbench run these lines
sub script
{
	my (@lines) = @_;
	state @files;
	push @files, my $file = File::Temp->new;
	print $file "$_\n" for @lines;
	close $file or die "$file: $!\n";
	return ('-f', "$file");
}

# Divides the clients among the connection strings, whose position a script finds in :target.
# Returns the transactions per second, without the time for connecting, and their number.
sub commit_rate
{
	my ($uris, $clients, @arguments) = @_;
	my @shares = grep { $_ > 0 } map { int(($clients + $#$uris - $_) / @$uris) } 0 .. $#$uris;
	my @pgbench = (pg_program('pgbench'), qw(-n -M prepared --max-tries=100 --random-seed=rand), @arguments);
	my ($tps, $done) = (0, 0);
	for my $text (run_together(map { [ @pgbench, '-D', "target=$_", '-c', $shares[$_], $uris->[$_] ] } 0 .. $#shares))
	{
		$text =~ /actually processed: ([1-9]\d*).*^tps = ([\d.]+)/ms or die "pgbench committed nothing: $text";
		$done += $1;
		$tps += $2;
	}
	return ($tps, $done);
}

my %running;
my $owner = $$;
END { kill 'KILL', keys %running if $$ == $owner; }

# They run until the result is passed to stop_clients()
sub start_clients
{
	my ($uri, $clients, @arguments) = @_;
	my $pid = open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', pg_program('pgbench'), '-n', '-c', $clients, '-T', 86400,
		'--random-seed=rand', @arguments, $uri or die "pgbench: $!\n";
	$running{$pid} = $out;
	return $pid;
}

sub stop_clients
{
	my (@pids) = @_;
	kill 'ALRM', @pids;	# as when their time is over
	for my $out (delete @running{@pids})
	{
		my $text = do { local $/; <$out> } // '';
		close $out or die "pgbench ended with status $?: $text\n";
	}
	return;
}

1;
