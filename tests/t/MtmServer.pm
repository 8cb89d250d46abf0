# An ordinary PostgreSQL server of its own, for what a sandbox can't show: one
# stock server to compare with, servers before they are a cluster.
#
# Run as root, the server runs as the user postgres.  Everything is removed at
# the end of the test.
package MtmServer;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter 'import';
use Fcntl ':flock';
use File::Basename qw(dirname);
use File::Copy qw(copy);
use File::Temp qw(tempdir);
use IO::Socket::INET;

use MtmLogs qw(open_logs watch_logs);
use MtmVerdict ();

our @EXPORT_OK = qw(free_ports short_tempdir run_as_server as_server_user pg_program programs_for_initdb lock_extension_directory);

my %alive;
my $created = 0;

# A signal would leave the servers running: END blocks remove them
my $program = $$;
for my $signal (qw(HUP INT TERM))
{
	$SIG{$signal} //= sub {
		$SIG{$signal} = 'DEFAULT';
		exit 1 if $$ == $program;
		kill $signal, $$;
	};
}

# Locks of the ports that this process was given, so that tests that run at the
# same time get others although no server listens yet
my %reserved;

sub _reserve
{
	my ($port) = @_;
	return if $reserved{$port};
	open my $lock, '>>', "/tmp/.mtm-test-port-$port" or return;
	return unless flock $lock, LOCK_EX | LOCK_NB;
	# Only now, or the probe could keep another test's server from binding its port
	return unless IO::Socket::INET->new(LocalAddr => '127.0.0.1', LocalPort => $port, Proto => 'tcp', Listen => 1,
		ReuseAddr => 1);
	$reserved{$port} = $lock;
	return 1;
}

# The first of $count consecutive ports that nobody uses
sub free_ports
{
	my ($count) = @_;
	my $first = $ENV{MTM_TEST_PORT} // 7700;
	# The ports in between are left to ../free_port.sh and to tests with ports of their own.
	for my $port ($first .. $first + 90 - $count, $first + 400 .. $first + 700)
	{
		my @got = grep { _reserve($_) } $port .. $port + $count - 1;
		return $port if @got == $count;
		delete @reserved{@got};
	}
	die "no $count free ports from $first on";
}

# Short, because a Unix socket's path is limited to 107 bytes; in the directory
# that tests/run chose, if it did
sub short_tempdir
{
	my $dir = tempdir('mtm.XXXXXX', DIR => $ENV{MTM_TEST_DIR} // '/tmp', CLEANUP => 1);
	chmod 0755, $dir;
	watch_logs($dir);
	return $dir;
}

my $bindir;

sub pg_program
{
	my ($name) = @_;
	return "$ENV{PGBIN}/$name" if defined $ENV{PGBIN};
	chomp($bindir = qx(pg_config --bindir)) unless defined $bindir;
	return "$bindir/$name";
}

# A directory with the programs of PostgreSQL that make and start a server.  Where
# tests/run has prepared that, its initdb only copies (see ../tools/initdb).
# $dir: of the test, for what it takes.
sub programs_for_initdb
{
	my ($dir) = @_;
	my $bin = dirname(pg_program('postgres'));
	die "aged servers need MTM_TEST_INITDB: use tests/run --cluster aged\n" if $ENV{MTM_TEST_AGED} && !$ENV{MTM_TEST_INITDB};
	return $bin if !$ENV{MTM_TEST_INITDB};
	if (!-e "$dir/bin")
	{
		mkdir "$dir/bin" or die "$dir/bin: $!";
		symlink "$bin/$_", "$dir/bin/$_" or die "$dir/bin/$_: $!" for qw(pg_config pg_ctl postgres);
		copy(dirname(abs_path(__FILE__)) . '/../tools/initdb', "$dir/bin/initdb") or die "$dir/bin/initdb: $!";
		chmod 0755, "$dir/bin", "$dir/bin/initdb";
	}
	return "$dir/bin";
}

my $extension_lock;

# For a test that installs extensions: waits until no other such test runs, and returns the directory.  CREATE
# EXTENSION reads all control files, and fails if one of them is removed at that moment.
sub lock_extension_directory
{
	my $pg_config = pg_program('pg_config');
	my $dir = qx('$pg_config' --sharedir) =~ s{\n}{/extension}r;
	open $extension_lock, '<', $dir or die "$dir: $!";
	flock $extension_lock, LOCK_EX or die "$dir: $!";
	return $dir;
}

sub as_server_user
{
	return $> == 0 ? ('runuser', '-u', 'postgres', '--', @_) : @_;
}

# Runs a program as the server's user; dies with its output when it fails
sub run_as_server
{
	my @command = as_server_user(@_);
	open_logs();
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec @command or exit 127;
	}
	my $text = do { local $/; <$out> };
	open_logs();
	close $out or die "@command: $text";
	return $text;
}

sub new
{
	my ($class, %options) = @_;
	my $dir = short_tempdir();
	my $self = bless { dir => $dir, data => "$dir/data",
		port => $options{port} // free_ports(1), owner => $$ }, $class;

	chown((getpwnam 'postgres')[ 2, 3 ], $dir) if $> == 0;
	# Each server gets other counters
	local $ENV{MTM_TEST_AGED} = $ENV{MTM_TEST_AGED} && ++$created;
	run_as_server(programs_for_initdb($dir) . '/initdb', '-N', '-A', 'trust', '-U', 'postgres', '-E', 'UTF8', '--locale=C',
		'-D', $self->{data});
	$self->append_conf("port = $self->{port}", "listen_addresses = '127.0.0.1'",
		"unix_socket_directories = '$dir'", @{ $options{conf} // [] });
	$alive{$self} = $self;
	$self->start unless $options{stopped};
	return $self;
}

sub append_conf
{
	my ($self, @lines) = @_;
	open my $f, '>>', "$self->{data}/postgresql.conf" or die $!;
	print $f "$_\n" for @lines;
	close $f;
	return;
}

sub write_hba
{
	my ($self, @lines) = @_;
	open my $f, '>', "$self->{data}/pg_hba.conf" or die $!;
	print $f "$_\n" for @lines;
	close $f;
	return;
}

sub start
{
	my ($self) = @_;
	# Through a file: the server must not keep a pipe of ours open
	system(as_server_user(pg_program('pg_ctl'), '-D', $self->{data}, '-l', "$self->{dir}/log", '-w', '-s',
			'start')) == 0
		or die 'server did not start: ' . $self->log;
	return;
}

sub stop
{
	my ($self, $mode) = @_;
	run_as_server(pg_program('pg_ctl'), '-D', $self->{data}, '-w', '-s', '-m', $mode // 'fast', 'stop');
	return;
}

sub restart
{
	my ($self) = @_;
	$self->stop;
	$self->start;
	return;
}

sub log
{
	my ($self) = @_;
	open my $f, '<', "$self->{dir}/log" or return '';
	local $/;
	return scalar <$f>;
}

sub uri
{
	my ($self, $database) = @_;
	return "host=127.0.0.1 port=$self->{port} user=postgres dbname=" . ($database // 'postgres');
}

sub destroy
{
	my ($self) = @_;
	return unless delete $alive{$self};
	# not {data}, which a test may have pointed at a directory with only the configuration
	eval { $self->stop('immediate') } if -e "$self->{dir}/data/postmaster.pid";
	return;
}

END
{
	my $status = $?;
	$_->destroy for grep { $_->{owner} == $$ } values %alive;
	$? = $status;
}

1;
