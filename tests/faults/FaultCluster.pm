# A cluster for the fault tests: servers in network namespaces of their own,
# each reachable for its peers under an address of its own, for clients through
# Unix sockets (which no partition of the nodes' network touches).
#
#	my $c = FaultCluster->new(nodes => 5, proxy => 1, set => ['work_mem=8MB']);
#	$c->kill_server(2);  $c->start_server(2);
#	$c->pause_server(2);  $c->resume_server(2);
#	$c->disk(2, sync_errno => 5);  $c->disk(2, lookup_ms => 9000);  $c->clock(2, 3600);
#
# The rest is as in MtmCluster, including the choice between a standard and a relaxed cluster.
package FaultCluster;

use strict;
use warnings;

use parent -norequire, 'MtmCluster';

use Cwd qw(abs_path);
use FaultNet;
use File::Basename qw(dirname);
use File::Path qw(make_path);
use MtmCluster;
use MtmLogs qw(open_logs);
use MtmServer qw(pg_program programs_for_initdb run_as_server short_tempdir);
use POSIX ();
use Time::HiRes qw(sleep time);

our $PORT = 5432;

# A server that hangs accepts connections and says nothing
$ENV{PGCONNECT_TIMEOUT} = 3;
my $here = dirname(abs_path(__FILE__));
my %alive;

sub new
{
	my ($class, %options) = @_;
	my $nodes = $options{nodes} // 3;
	my $dir = short_tempdir();
	my $standard = MtmCluster::_wants_standard(%options);
	my $self = bless { dir => $dir, nodes => $nodes, owner => $$, proxy => $options{proxy} // 0,
		standard => $standard, home => $standard ? 'home' : 'mydb',
		net => FaultNet->new($nodes), mode => $options{mode} // 'synchronous', log_mb => $options{log_mb} // 512, tools => "$here/../tools" }, $class;

	$alive{$self} = $self;
	chown((getpwnam 'postgres')[ 2, 3 ], $dir);
	$self->{uris} = [ map { "host=$dir/s$_ port=$PORT dbname=mydb user=postgres" } $self->nodes ];
	$self->_make_node($_, @{ $options{set} // [] }) for $self->nodes;
	$self->_start_proxy if $self->{proxy};
	$self->start_server($self->nodes);
	run_as_server('psql', '-Xq', '-d', $self->_maintenance_uri($_), '-c', "CREATE DATABASE $self->{home}") for $self->nodes;
	$self->home->query(1, 'CREATE EXTENSION multimaster');
	$self->home->query(1, sprintf q{SELECT mtm.init_cluster('%s', ARRAY[%s], '%s')}, $self->peer_conninfo(1),
		join(', ', map { "'" . $self->peer_conninfo($_) . "'" } 2 .. $nodes), $self->{mode});
	$self->home->wait_online or timed_out('the cluster was not online after its creation');
	if ($ENV{MTM_TEST_AGED} && $self->{mode} ne 'eventual')
	{
		$self->home->sync;
		$self->stop_server($_) for $self->nodes;
		MtmCluster::_age_log(map { $self->data_directory($_) } $self->nodes);
		$self->start_server($self->nodes);
		$self->home->wait_online or timed_out('the aged cluster was not online');
	}
	if ($standard)
	{
		# What "mtm sandbox create --standard" does, which cannot put servers into namespaces
		$self->home->query(1, $_)
			for q{SELECT mtm.set_consistency('strict-leased')}, 'SELECT FROM mtm.replicate_all_databases()', 'CREATE DATABASE mydb';
	}
	$self->_set_first_leader;
	return $self;
}

sub peer_conninfo
{
	my ($self, $node) = @_;
	my $host = $self->{proxy} ? $self->{net}->proxy_address($node) : $self->{net}->address($node);
	return "host=$host port=$PORT dbname=$self->{home} user=postgres";
}

sub _maintenance_uri { my ($self, $node) = @_; return "host=$self->{dir}/s$node port=$PORT dbname=postgres user=postgres"; }

sub data_directory { my ($self, $node) = @_; return "$self->{dir}/node$node"; }

sub log_directory { my ($self, $node) = @_; return "$self->{dir}/node$node/pg_multimaster"; }

sub _make_node
{
	my ($self, $node, @settings) = @_;
	my $data = $self->data_directory($node);
	my $as_owner = sub { run_as_server(@_) };

	$as_owner->('mkdir', "$self->{dir}/s$node");
	$as_owner->(programs_for_initdb($self->{dir}) . '/initdb', '-N', '-A', 'trust', '-U', 'postgres', '-E', 'UTF8', '--locale=C.UTF-8',
		'--no-instructions', '-D', $data);
	open my $f, '>>', "$data/postgresql.conf" or die $!;
	print $f "$_\n" for "listen_addresses = '*'", "port = $PORT", "unix_socket_directories = '$self->{dir}/s$node'",
		"cluster_name = 'node$node'", "shared_preload_libraries = 'multimaster'", 'wal_level = replica',
		'max_connections = 100', 'max_worker_processes = 32', 'max_wal_senders = 16', 'max_replication_slots = 32',
		'shared_buffers = 64MB', 'max_wal_size = 1GB', "log_line_prefix = '%m [%p] %q%u@%d %a '",
		($self->is_standard ? ('multimaster.standard = on', 'multimaster.http_port = 8008') : ()),
		($ENV{MTM_TEST_PARALLEL} ? "multimaster.debug_parallel_apply = $ENV{MTM_TEST_PARALLEL}" : ()),
		($ENV{MTM_TEST_DELEGATION} ? 'multimaster.debug_delegation = on' : ()),
		'restart_after_crash = on', map { s/=/ = '/r . q{'} } @settings;
	close $f;
	open $f, '>', "$data/pg_hba.conf" or die $!;
	print $f "local all all trust\nhost all all 10.77.0.0/24 trust\nhost all all 127.0.0.1/32 trust\n";
	close $f;

	# The log has a file system of its own, which can be filled up
	$as_owner->('mkdir', '-m', '700', $self->log_directory($node));
	my ($uid, $gid) = (getpwnam 'postgres')[ 2, 3 ];
	system('mount', '-t', 'tmpfs', '-o', "size=$self->{log_mb}m,uid=$uid,gid=$gid,mode=700", 'faults',
		$self->log_directory($node)) == 0
		or die "mount: failed\n";
	open $f, '>', $self->_fault_file($node) or die $!;
	print $f pack('l<4 q< l<2', (0) x 7);
	close $f;
	return;
}

# --- processes -----------------------------------------------------------

sub _launch
{
	my ($self, $node) = @_;
	return if $self->postmaster($node);
	unlink $self->data_directory($node) . '/postmaster.pid';	# of a server that was killed
	system($self->{net}->in($node), 'runuser', '-u', 'postgres', '--', 'env', '-u', 'PGCONNECT_TIMEOUT', "LD_PRELOAD=$here/mtm_fault_shim.so",
		'MTM_FAULT_FILE=' . $self->_fault_file($node), pg_program('pg_ctl'), '-D', $self->data_directory($node),
		'-l', $self->log_file($node), '-s', '-W', 'start') == 0
		or die "node $node did not start: " . substr($self->log($node), -2000);
	return;
}

# Returns when they listen; whether they let anybody in is up to them
sub start_server
{
	my ($self, @nodes) = @_;
	$self->_launch($_) for @nodes;
	for my $node (@nodes)
	{
		poll_until(sub { system(pg_program('pg_isready'), '-q', '-h', "$self->{dir}/s$node", '-p', $PORT) == 0 });
	}
	return;
}

sub log_file { my ($self, $node) = @_; return "$self->{dir}/node$node.log"; }

sub postmaster
{
	my ($self, $node) = @_;
	open my $f, '<', $self->data_directory($node) . '/postmaster.pid' or return;
	my $pid = <$f> // return;
	chomp $pid;
	return if !CORE::kill(0, $pid);
	return $pid;
}

# All processes of a node
sub processes
{
	my ($self, $node) = @_;
	my $postmaster = $self->postmaster($node) // return;
	return ($postmaster, split ' ', scalar qx(ps -o pid= --ppid $postmaster));
}

# As when the power goes: no process has time for anything
sub kill_server
{
	my ($self, $node) = @_;
	my @pids = $self->processes($node) or return;

	CORE::kill 'STOP', $pids[0];
	CORE::kill 'KILL', $self->processes($node), @pids;
	poll_until(sub { !grep { CORE::kill(0, $_) } @pids }) or die "the processes of node $node do not end\n";
	return;
}

sub stop_server
{
	my ($self, $node, $mode) = @_;
	return unless $self->postmaster($node);
	$self->resume_server($node);
	run_as_server(pg_program('pg_ctl'), '-D', $self->data_directory($node), '-s', '-w', '-m',
		$mode // 'fast', 'stop');
	return;
}

sub pause_server
{
	my ($self, $node) = @_;
	my @pids = $self->processes($node);
	CORE::kill 'STOP', @pids;
	CORE::kill 'STOP', $self->processes($node);	# those that were born meanwhile
	return;
}

sub resume_server { my ($self, $node) = @_; CORE::kill 'CONT', $self->processes($node); return; }

# One process of a node, by a condition on pg_stat_activity
sub process_like
{
	my ($self, $node, $condition) = @_;
	my $pid;
	happens_within(5, sub {
		($pid, my $error) = $self->try($node, "SELECT pid FROM pg_stat_activity WHERE $condition LIMIT 1");
		return $pid =~ /^\d+$/;
	}) or return;
	return $pid;
}

sub leader
{
	my ($self) = @_;
	for my $node ($self->nodes)
	{
		my ($leader, $error) = $self->try($node, 'SELECT leader_id FROM mtm.status()');
		return $leader if $error eq '' && $leader =~ /^[1-9]\d*$/;
	}
	return;
}

# The term, and how often a node was in another state than "online"
sub disturbances
{
	my ($self) = @_;
	my ($term) = $self->try_anyway(1, 'SELECT gen_num FROM mtm.status()');
	my $away = 0;
	for my $node ($self->nodes)
	{
		$away += () = $self->log($node) =~ /node state: (?!online)/g;
	}
	return ($term, $away);
}

# --- disk and clock ------------------------------------------------------

sub _fault_file { my ($self, $node) = @_; return "$self->{dir}/node$node.faults"; }

my %place = (sync_errno => [ 0, 'l<' ], write_errno => [ 4, 'l<' ], sync_ms => [ 8, 'l<' ], all_files => [ 12, 'l<' ],
	clock_us => [ 16, 'q<' ], lookup_ms => [ 24, 'l<' ], mark_ms => [ 28, 'l<' ]);

# What the shim does from now on
sub disk
{
	my ($self, $node, %faults) = @_;
	open my $f, '+<', $self->_fault_file($node) or die $!;
	binmode $f;
	for my $name (keys %faults)
	{
		my ($offset, $format) = @{ $place{$name} };
		sysseek $f, $offset, 0;
		syswrite $f, pack($format, $faults{$name});
	}
	close $f;
	return;
}

sub clock { my ($self, $node, $seconds) = @_; return $self->disk($node, clock_us => int($seconds * 1e6)); }

sub fill_log_disk
{
	my ($self, $node) = @_;
	system('dd if=/dev/zero of=' . $self->log_directory($node) . '/ballast bs=64k status=none 2>/dev/null');
	return;
}

sub empty_log_disk { my ($self, $node) = @_; unlink $self->log_directory($node) . '/ballast'; return; }

# --- the proxy -----------------------------------------------------------

sub _start_proxy
{
	my ($self) = @_;
	my @routes = map { $self->{net}->proxy_address($_) . '=' . $self->{net}->address($_) } $self->nodes;
	pipe(my $read, my $write) or die "pipe: $!";
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDIN, '<&', $read or POSIX::_exit(127);
		close $write;
		exec "$here/linkproxy", $PORT, @routes or POSIX::_exit(127);
	}
	close $read;
	$write->autoflush(1);
	@{$self}{qw(proxy_pid proxy_in)} = ($pid, $write);
	return;
}

# A command of the proxy, see linkproxy.c
sub link
{
	my ($self, @words) = @_;
	print { $self->{proxy_in} } "@words\n" or die "the proxy has ended\n";
	return;
}

# --- figures -------------------------------------------------------------

# Memory that the processes of a node have for themselves, and its disk, in MB
sub usage
{
	my ($self, $node) = @_;
	my $memory = 0;
	my $largest = 0;
	for my $pid ($self->processes($node))
	{
		open my $f, '<', "/proc/$pid/smaps_rollup" or next;
		my $kb = 0;
		while (<$f>) { $kb += $1 if /^Private_(?:Clean|Dirty):\s+(\d+)/; }
		$memory += $kb;
		$largest = $kb if $kb > $largest;
	}
	my ($data) = qx(du -sxm @{[ $self->data_directory($node) ]} 2>/dev/null) =~ /^(\d+)/;
	my ($log) = qx(du -sm --exclude=ballast @{[ $self->log_directory($node) ]} 2>/dev/null) =~ /^(\d+)/;
	return (memory_mb => int($memory / 1024), process_mb => int($largest / 1024), data_mb => $data // 0, log_mb => $log // 0);
}

# --- end -----------------------------------------------------------------

sub kill { my ($self, $node) = @_; return $self->kill_server($node); }
sub start { my ($self, @nodes) = @_; return $self->start_server(@nodes ? @nodes : $self->nodes); }
sub stop { my ($self, @nodes) = @_; $self->stop_server($_) for @nodes ? @nodes : $self->nodes; return; }

sub keep_logs
{
	my ($self, $to) = @_;
	make_path($to);
	for my $node ($self->nodes)
	{
		system('cp', $self->log_file($node), "$to/node$node.log");
	}
	return;
}

sub destroy
{
	my ($self) = @_;
	return unless $alive{$self};
	$self->compare_before_destroy;
	delete $alive{$self};
	for my $node ($self->nodes)
	{
		eval { $self->resume_server($node); $self->kill_server($node) };
		system('umount', '-l', $self->log_directory($node));
	}
	if ($self->{proxy_pid})
	{
		close $self->{proxy_in};
		CORE::kill('TERM', $self->{proxy_pid});
		waitpid $self->{proxy_pid}, 0;
	}
	$self->{net}->destroy;
	open_logs();
	system('rm', '-rf', $self->{dir});
	return;
}

END
{
	my $status = $?;
	$_->destroy for grep { $_->{owner} == $$ } values %alive;
	$? = $status;
}

1;
