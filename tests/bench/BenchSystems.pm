# The replicated systems that bench.pl and workloads.pl compare, and what both need to drive them.
package BenchSystems;

use strict;
use warnings;
use feature 'state';

use Exporter 'import';
use List::Util qw(max);
use MtmCluster;
use MtmServer qw(pg_program run_as_server);
use MtmSession;
use POSIX qw(strftime);

our @EXPORT_OK = qw(ask median of_cluster on_tcp physical progress run_pgbench);

sub progress { print STDERR strftime('%H:%M:%S ', localtime), @_, "\n"; return; }

# By sessions that stay: a new one costs the servers as much as dozens of transactions
sub ask
{
	my ($uri, $sql) = @_;
	state %session;
	return ($session{$uri} //= MtmSession->new($uri))->query($sql);
}

sub settle_cluster
{
	my ($cluster) = @_;
	my @uris = map { $cluster->uri($_) } $cluster->nodes;
	my $wait = $cluster->{mode} eq 'eventual' ? sprintf("SELECT mtm.wait_for_node(1, %s, '1 s')", ask($uris[0], 'SELECT mtm.journal_position()'))
		: sprintf("SELECT mtm.wait_for(%s, '1 s')", max(map { ask($_, 'SELECT mtm.applied_index()') } @uris));
	for my $uri (@uris)
	{
		poll_until(300, sub { ask($uri, $wait) eq 't' }) or die "a node does not follow\n";
	}
	return;
}

# Uris are those that clients go to; settle waits until all servers have everything
sub of_cluster
{
	my ($cluster) = @_;
	return { cluster => $cluster, directories => [ map { $cluster->data_directory($_) } $cluster->nodes ],
		all => [ map { $cluster->uri($_) } $cluster->nodes ], settle => sub { settle_cluster($cluster) } };
}

sub on_tcp { my ($uri) = @_; return $uri =~ s/host='?[^ ']+'?/host=127.0.0.1/r; }

# Asks the standbys themselves, because the primary can learn late how far they have replayed
sub settle_standbys
{
	my ($primary, @standbys) = @_;
	my $lsn = ask($primary->uri, 'SELECT pg_current_wal_flush_lsn()');
	for my $uri (map { $_->uri } @standbys)
	{
		poll_until(300, sub { ask($uri, "SELECT pg_last_wal_replay_lsn() >= '$lsn'") eq 't' }) or die "a standby does not catch up\n";
	}
	return;
}

sub physical
{
	my (@settings) = @_;
	my $primary = MtmServer->new(conf => \@settings);
	my @servers = ($primary);
	for my $name ('s1', 's2')
	{
		my $standby = MtmServer->new(stopped => 1);
		run_as_server('rm', '-rf', $standby->{data});
		run_as_server(pg_program('pg_basebackup'), '-c', 'fast', '-R', '-D', $standby->{data}, '-d',
			$primary->uri . " application_name=$name");
		$standby->append_conf("port = $standby->{port}", "unix_socket_directories = '$standby->{dir}'");
		$standby->start;
		push @servers, $standby;
	}
	$primary->append_conf("synchronous_standby_names = 'ANY 1 (s1, s2)'", 'synchronous_commit = on');
	run_as_server(pg_program('pg_ctl'), '-D', $primary->{data}, '-s', 'reload');
	return { servers => \@servers, uris => sub { $primary->uri }, directories => [ map { $_->{data} } @servers ],
		all => [ map { $_->uri } @servers ], settle => sub { settle_standbys(@servers) } };
}

sub run_pgbench
{
	my (@arguments) = @_;
	open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', pg_program('pgbench'), @arguments or die "fork: $!";
	my $text = do { local $/; <$out> } // '';
	close $out or die "pgbench @arguments: $text";
	return $text;
}

sub median
{
	my @sorted = sort { $a <=> $b } @_;
	return @sorted % 2 ? $sorted[ $#sorted / 2 ] : ($sorted[ $#sorted / 2 ] + $sorted[ @sorted / 2 ]) / 2;
}

1;
