# Helpers for the tests of mtm.verify_tables().
package VerifyRows;

use strict;
use warnings;

use Exporter 'import';
use JSON::PP;
use POSIX ();
use Time::HiRes ();

use MtmServer qw(pg_program run_as_server);
use MtmVerdict qw($SEED);

our @EXPORT = qw(compare_rows change_alone start_writers);

# The function's result, as a list of hashes
sub compare_rows
{
	my ($c, $node, $arguments) = @_;
	$arguments //= '';
	return @{ decode_json($c->query($node, "SELECT coalesce(json_agg(v), '[]') FROM mtm.verify_tables($arguments) v")) };
}

sub _write_file
{
	my ($path, @statements) = @_;
	open my $file, '>', $path or die "$path: $!";
	print $file map { s/\n/ /gr . ";\n" } @statements;
	close $file or die "$path: $!";
	chmod 0644, $path;
	return $path;
}

# Runs statements on one node without replicating them, and restarts it
sub change_alone
{
	my ($c, $node, @statements) = @_;
	my $data = $c->data_directory($node);
	$c->sync;
	$c->stop($node);
	my $output = run_as_server('sh', '-c', 'exec "$0" --single -D "$1" -c shared_preload_libraries= mydb < "$2" 2>&1',
		pg_program('postgres'), $data, _write_file("$c->{dir}/alone.sql", @statements));
	die $output if $output =~ /ERROR: |FATAL: /;
	$c->start($node);
	$c->wait_online or die "node $node did not come back";
	return;
}

# Each writer is [node, pause in seconds, code that returns a statement], and ignores errors.  Returns
# a function that stops them and returns how many statements of each have succeeded.
sub start_writers
{
	my ($c, @writers) = @_;
	my $stop = "$c->{dir}/stop_writers";
	my $parent = $$;
	my @pipes;
	unlink $stop;
	for my $writer (@writers)
	{
		my ($node, $pause, $statement) = @$writer;
		my $pid = open(my $pipe, '-|') // die "fork: $!";
		push @pipes, $pipe;
		next if $pid;

		my $done = 0;
		srand $SEED + @pipes;
		eval {
			my $session = $c->session($node);
			until (-e $stop || getppid != $parent)
			{
				$done++ if $session->state($statement->($done)) eq '';
				Time::HiRes::sleep($pause);
			}
			1;
		} or do { warn $@; $done = -1 };
		syswrite STDOUT, "$done\n";
		POSIX::_exit(0);
	}
	return sub { _write_file($stop); return map { 0 + readline $_ } @pipes };
}

1;
