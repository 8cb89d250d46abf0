# The replicated systems that the benchmarks compare, and what they need to drive them.
package BenchSystems;

use strict;
use warnings;
use feature 'state';

use BenchRelay;
use Exporter 'import';
use List::Util qw(max min);
use MtmCluster;
use MtmCluster qw(run_program);
use MtmServer qw(pg_program run_as_server);
use MtmSession;
use POSIX qw(strftime);

our @EXPORT_OK = qw(add_database ask cluster configure median middle on_tcp physical print_table progress ranged run_pgbench run_together);

sub progress { print STDERR strftime('%H:%M:%S ', localtime), @_, "\n"; return; }

# By sessions that stay: a new one costs the servers as much as dozens of transactions.  They read locally,
# because a strong read would make their node take a read lease.
sub ask
{
	my ($uri, $sql) = @_;
	state %session;
	return ($session{$uri} //= MtmSession->new("$uri options='-c multimaster.read_consistency=local'"))->query($sql);
}

sub configure
{
	my ($uri, $name, $value) = @_;
	ask($uri, $_) for "ALTER SYSTEM SET multimaster.$name = $value", 'SELECT pg_reload_conf()';
	return;
}

sub settle_cluster
{
	my ($cluster, @nodes) = @_;
	my @uris = map { $cluster->uri($_) } @nodes ? @nodes : $cluster->nodes;
	my $wait = $cluster->{mode} eq 'eventual' ? sprintf("SELECT mtm.wait_for_node(1, %s, '1 s')", ask($uris[0], 'SELECT mtm.journal_position()'))
		: sprintf("SELECT mtm.wait_for(%s, '1 s')", max(map { ask($_, 'SELECT mtm.applied_index()') } @uris));
	for my $uri (@uris)
	{
		poll_until(sub { ask($uri, $wait) eq 't' }, 2 * $TIMEOUT) or die "a node does not follow\n";
	}
	return;
}

sub delay_links
{
	my ($cluster, $round_trip_ms) = @_;
	my @ports = map { $cluster->{port} + $_ - 1 } $cluster->nodes;
	my $relay = BenchRelay->new(@ports);
	$cluster->home->query(1, sprintf "SELECT mtm.alter_node(%d, '%s')", $_,
		BenchRelay::through("port=$ports[$_ - 1] user=postgres dbname=" . $cluster->home_name)) for $cluster->nodes;
	$cluster->sync;

	# Only a restart ends all direct links
	$cluster->stop;
	$cluster->start;
	$cluster->wait_online or die "the nodes do not reach each other through the relay\n";
	$relay->set_round_trip($round_trip_ms);
	return $relay;
}

# Creates a database with the system's consistency level, and returns its connection string on the first server
sub add_database
{
	my ($system, $name) = @_;
	my $uri = "$system->{all}[0] dbname=$name";
	ask($system->{all}[0], "CREATE DATABASE $name");
	ask($uri, "SELECT mtm.set_consistency('$system->{level}')") if $system->{level};
	$system->{settle}->();
	return $uri;
}

sub describe_cluster
{
	my ($cluster, %more) = @_;
	return { %more, cluster => $cluster, directories => [ map { $cluster->data_directory($_) } $cluster->nodes ],
		all => [ map { $cluster->uri($_) } $cluster->nodes ], settle => sub { settle_cluster($cluster, @_) } };
}

# A cluster that is led by node 1, and has the application's database outside the home.  With a round trip of 0, its
# nodes are connected directly.  The options are those of MtmCluster, and:
#
#	level	"standard" (the default), or a consistency level
#	pgbin	another build.  It may predate standard clusters, so it gets the equivalent options.
#
# In the result, "settle" waits until all servers have everything, or those whose numbers it is given.
# "destroy" removes the servers before the program ends.
sub cluster
{
	my ($round_trip_ms, %options) = @_;
	return describe_cluster(MtmCluster->new(%options)) if ($options{mode} // '') eq 'eventual';

	my ($level, $pgbin) = (delete $options{level} // 'standard', delete $options{pgbin});
	die "$pgbin loads the present build.  A copy of a conda environment does so; install a second one.\n"
		if $pgbin && library_directory("$pgbin/pg_config") eq library_directory(pg_program('pg_config'));
	local $ENV{PGBIN} = $pgbin if $pgbin;
	my %kind = $level ne 'standard' ? (consistency => $level, all_databases => 1)
		: $pgbin ? (consistency => 'strict-leased', all_databases => 1, http => 1)
		: (cluster => 'standard');
	my $cluster = MtmCluster->new(%kind, %options);
	my %more = (level => $kind{consistency}, relay => $round_trip_ms > 0 ? delay_links($cluster, $round_trip_ms) : undef,
		destroy => sub { $cluster->destroy });
	$cluster->set_leader(1);
	my $system = describe_cluster($cluster, %more);
	return $system if $cluster->is_standard;
	add_database($system, 'app');
	return describe_cluster($cluster->in_database('app'), %more);
}

sub library_directory
{
	my ($pg_config) = @_;
	my ($code, $text) = run_program($pg_config, '--pkglibdir');
	return $code == 0 ? $text : die "$pg_config: $text\n";
}

sub on_tcp { my ($uri) = @_; return $uri =~ s/host='?[^ ']+'?/host=127.0.0.1/r; }

# Asks the standbys themselves, because the primary can learn late how far they have replayed
sub settle_standbys
{
	my ($primary, @standbys) = @_;
	my $lsn = ask($primary->uri, 'SELECT pg_current_wal_flush_lsn()');
	for my $uri (map { $_->uri } @standbys)
	{
		poll_until(sub { ask($uri, "SELECT pg_last_wal_replay_lsn() >= '$lsn'") eq 't' }, 2 * $TIMEOUT) or die "a standby does not catch up\n";
	}
	return;
}

sub physical
{
	my ($round_trip_ms, @settings) = @_;
	my $primary = MtmServer->new(conf => \@settings);
	my $relay = $round_trip_ms > 0 ? BenchRelay->new($primary->{port}) : undef;
	my $upstream = $relay ? BenchRelay::through($primary->uri) : $primary->uri;
	my @servers = ($primary);
	for my $name ('s1', 's2')
	{
		my $standby = MtmServer->new(stopped => 1);
		run_as_server('rm', '-rf', $standby->{data});
		run_as_server(pg_program('pg_basebackup'), '-c', 'fast', '-R', '-D', $standby->{data}, '-d',
			"$upstream application_name=$name");
		$standby->append_conf("port = $standby->{port}", "unix_socket_directories = '$standby->{dir}'");
		$standby->start;
		push @servers, $standby;
	}
	$primary->append_conf("synchronous_standby_names = 'ANY 1 (s1, s2)'", 'synchronous_commit = on');
	run_as_server(pg_program('pg_ctl'), '-D', $primary->{data}, '-s', 'reload');
	$relay->set_round_trip($round_trip_ms) if $relay;
	return { servers => \@servers, relay => $relay, uris => sub { $primary->uri }, directories => [ map { $_->{data} } @servers ],
		all => [ map { $_->uri } @servers ], settle => sub { settle_standbys(@_ ? @servers[ map { $_ - 1 } @_ ] : @servers) },
		destroy => sub { $_->destroy for @servers } };
}

# Runs commands at the same time, and returns the output of each
sub run_together
{
	my (@commands) = @_;
	my (@running, @texts);
	for my $command (@commands)
	{
		open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', @$command or die "fork: $!";
		push @running, $out;
	}
	for my $out (@running)
	{
		push @texts, do { local $/; <$out> } // '';
		close $out or die "@{ $commands[$#texts] }: $texts[-1]\n";
	}
	return @texts;
}

sub run_pgbench { my (@arguments) = @_; return (run_together([ pg_program('pgbench'), @arguments ]))[0]; }

sub print_table
{
	my ($head, @rows) = @_;
	return unless @rows;
	print "\n", map { '| ' . join(' | ', @$_) . " |\n" } $head, [ ('---') x @$head ], @rows;
	return;
}

sub median
{
	my @sorted = sort { $a <=> $b } @_;
	return @sorted % 2 ? $sorted[ $#sorted / 2 ] : ($sorted[ $#sorted / 2 ] + $sorted[ @sorted / 2 ]) / 2;
}

# The median as text, and the same with the range
sub middle { my ($values, $digits) = @_; return sprintf '%.*f', $digits, median(@$values); }

sub ranged
{
	my ($values, $digits) = @_;
	return sprintf '%s (%.*f to %.*f)', middle($values, $digits), $digits, min(@$values), $digits, max(@$values);
}

1;
