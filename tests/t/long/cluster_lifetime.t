# Routine administration of a standard cluster loses no acknowledged row, and needs neither an edited file nor --force.
#
# Each machine is a network namespace.  With TLS, SCRAM, two databases and a running writer, the test changes a setting
# while a node is down, rotates the password, replaces every node, and restores to a time between two replacements.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", "$FindBin::Bin/../../faults";
use FaultNet;

my $obstacle;
BEGIN { $obstacle = FaultNet::enter(); }

use File::Path qw(remove_tree);
use MtmCommand;
use MtmServer qw(as_server_user pg_program run_as_server short_tempdir);
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

plan skip_all => $obstacle if $obstacle ne '';
plan skip_all => 'pgbackrest is not installed' if system('pgbackrest version > /dev/null 2>&1') != 0;

my @all_machines = 1 .. 5;
my @machines = 1 .. 3;
my @databases = qw(shop billing);
my $net = FaultNet->new(scalar @all_machines);
my $top = short_tempdir();
my @owner = (getpwnam 'postgres')[ 2, 3 ];
my %pid;

chown @owner, $top;
@ENV{qw(PGPASSWORD PGSSLMODE PGSSLROOTCERT PGBACKREST_CONFIG)} = ('first secret', 'verify-full', "$top/pki/ca.crt", "$top/backrest.conf");

sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; export PGBACKREST_CONFIG=$top/backrest.conf; $script"); }
sub addresses { my (@list) = @_; return join ',', map { $net->address($_) } @list; }
sub output { my ($machine) = @_; return slurp("$top/output$machine"); }
sub status { return (mtm('status', '-d', uri($machines[0])))[1]; }

sub uri
{
	my ($machine, $database) = @_;
	return "host=@{[ addresses($machine) ]} port=5432 user=postgres dbname=" . ($database // $databases[0]);
}

sub await
{
	my ($what, $condition) = @_;
	my @exited;
	my $met = poll_until(sub { sleep 0.5; (@exited = grep { waitpid $pid{$_}, POSIX::WNOHANG } keys %pid) || $condition->() });
	return pass($what) if $met && !@exited;
	diag("--- machine $_\n", substr(output($_), -3000)) for sort keys %pid;
	diag(status(), map { slurp($_) } glob "$top/*/data/pg_multimaster/backup.log");
	die @exited ? "machine @exited has exited: $what" : "timed out: $what";
}

sub start
{
	my ($machine, $certificate) = @_;
	$certificate //= $machine;
	shell("mkdir -p $machine");
	open my $log, '>', "$top/output$machine" or die $!;
	return if $pid{$machine} = fork // die "fork: $!";
	open STDOUT, '>&', $log;
	open STDERR, '>&', $log;
	chdir '/';
	$ENV{MTM_PASSWORD} = delete $ENV{PGPASSWORD};
	$ENV{MTM_SET} = join "\n", 'ssl=on', "ssl_cert_file=$top/pki/db$certificate.crt", "ssl_key_file=$top/pki/db$certificate.key",
	  'archive_mode=on', "archive_command=$top/mtm backup pgbackrest-push %p", 'archive_timeout=15s',
	  'multimaster.heartbeat_recv_timeout=3s';
	exec($net->in($machine), 'setpriv', "--reuid=$owner[0]", "--regid=$owner[1]", '--clear-groups', 'env', "HOME=$top",
		"$top/mtm", qw(node run --standard), "--database=$databases[0]", "--dir=$top/$machine/data",
		'--host', addresses($machine), '--peers', addresses(@machines)) or POSIX::_exit(127);
}

sub stop
{
	my ($machine, $signal) = @_;
	kill $signal, $pid{$machine};
	waitpid delete $pid{$machine}, 0;
	return;
}

# Returns the stanzas
sub await_health
{
	my ($name) = @_;
	my @stanzas;
	await("$name: all servers run", sub { !grep { output($_) !~ /^starting PostgreSQL/m } @machines });
	await("$name: no problems, and three backups", sub {
			my ($code, $text) = mtm('status', '-d', uri($machines[0]));
			@stanzas = $text =~ /^ *\d+ +backup +(\S+) +[\d:]+ old/mg;
			return $code == 0 && @stanzas == 3;
	});
	return @stanzas;
}

# Logs each attempt as: database, ID, start time, and the time of the acknowledgement if there was one
sub start_writer
{
	my $writer = fork // die "fork: $!";
	return $writer if $writer;
	my $stopping;
	local $SIG{TERM} = sub { $stopping = 1 };
	open my $log, '>', "$top/attempts" or POSIX::_exit(1);
	open STDERR, '>', "$top/writer.log";
	$log->autoflush(1);
	for (my $id = 1; !$stopping; $id++)
	{
		my ($database, $started) = ($databases[ $id % 2 ], time);
		my $failed = system(pg_program('psql'), '-Xq', '-c', "INSERT INTO orders VALUES ($id)",
			"host=@{[ addresses(@all_machines) ]} port=5432 user=app password=app dbname=$database target_session_attrs=read-write");
		print $log "$database $id $started ", $failed ? '' : time, "\n";
		sleep 0.2;
	}
	POSIX::_exit(0);
}

# Every row that was acknowledged before that time is there, and none that was sent after it
sub check_rows
{
	my ($name, $machine, $until) = @_;
	for my $database (@databases)
	{
		my @attempts = grep { $_->[0] eq $database } map { [split] } split /\n/, slurp("$top/attempts");
		my @acknowledged = map { $_->[1] } grep { $_->[3] && $_->[3] < $until } @attempts;
		my %sent = map { $_->[1] => 1 } grep { $_->[2] < $until } @attempts;
		my %found = map { $_ => 1 } split /\n/, psql_ok(uri($machine, $database), 'TABLE orders');
		cmp_ok(scalar @acknowledged, '>', 10, "$name, $database: @{[ scalar @acknowledged ]} of @{[ scalar keys %sent ]} rows acknowledged");
		is_deeply([ grep { !$found{$_} } @acknowledged ], [], '... none is missing');
		is_deeply([ grep { !$sent{$_} } keys %found ], [], '... and none is unexpected');
	}
	return;
}

# A planned move to another machine
sub replace
{
	my ($old, $new) = @_;
	my $id = psql_ok(uri($old), 'SELECT my_node_id FROM mtm.status()');
	mtm_ok("drain machine $old", 'node', 'drain', $id, '-d', uri(1));
	stop($old, 'INT');
	mtm_ok('drop it', 'node', 'drop', $id, '-d', uri(1));
	remove_tree("$top/$old");
	@machines = map { $_ == $old ? $new : $_ } @machines;
	start($new);
	return await_health("machine $new");
}

# The server's user may be unable to read the build directory
system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
shell("printf '%s\\n' '[global]' repo1-path=$top/repo repo1-retention-full=2 lock-path=$top/lock spool-path=$top/spool "
	  . 'log-level-file=off compress-level=1 start-fast=y > backrest.conf; ./mtm cert init-ca pki');
shell("./mtm cert issue pki db$_ --host " . addresses($_)) for @all_machines;
start($_) for @machines;
my @stanzas = await_health('new cluster');
psql_ok(uri(1), "CREATE DATABASE $databases[1]", "CREATE ROLE app LOGIN PASSWORD 'app'");
psql_ok(uri(1, $_), 'CREATE TABLE orders (id int PRIMARY KEY)', 'GRANT INSERT ON orders TO app') for @databases;
my $writer = start_writer();

stop(3, 'INT');
mtm_ok('a setting while a node is down', qw(config set work_mem=37MB -d), uri(2));
start(3);
await('reaches that node', sub { (psql(uri(3), 'SHOW work_mem'))[1] eq '37MB' });

$ENV{PGPASSWORD} = 'second secret';
for my $machine (@machines)
{
	stop($machine, 'INT');
	start($machine);
	await("machine $machine has the new password", sub { output($machine) =~ /^the cluster has this node's address and password/m });
}

stop(1, 'QUIT');
remove_tree("$top/1");
start(1);
push @stanzas, await_health('lost disk'), replace(2, 4);
my $target = int time;
push @stanzas, replace(3, 5);

kill 'TERM', $writer;
waitpid $writer, 0;
unlike(slurp("$top/writer.log"), qr/does not support SSL|does not match host name/, 'clients pass over a node that is being set up');
is(scalar(keys %{ { map { $_ => 1 } @stanzas } }), 6, 'each replacement has its own stanza');
for my $machine (@machines)
{
	check_rows("machine $machine", $machine, time);
	is(psql_ok(uri($machine), 'SHOW work_mem'), '37MB', 'it has the setting');
	is(psql_ok(uri($machine), "SELECT count(*) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE client_addr IS NOT NULL AND NOT ssl"),
		0, 'all its connections use TLS');
	like((psql(uri($machine) . " password='first secret'", 'SELECT 1'))[1], qr/password authentication failed/, 'it refuses the old password');
}

# After the writer has ended, because clients refuse this certificate too
stop(1, 'INT');
remove_tree("$top/1");
for ([ 'verify-full', qr/does not match host name/ ], [ 'prefer', qr/db2.crt is not valid for/ ])
{
	(local $ENV{PGSSLMODE}, my $reason) = @$_;
	start(1, 2);
	await("another machine's certificate is refused with PGSSLMODE=$ENV{PGSSLMODE}", sub { output(1) =~ $reason });
	stop(1, 'INT');
	unlike(output(1), qr/^copying/m, 'before the copy');
}

# All machines are lost, and one of them is set up again from the repository.
stop($_, 'INT') for keys %pid;
remove_tree("$top/$_") for @machines;
{
	delete local @ENV{qw(PGPASSWORD PGSSLMODE PGSSLROOTCERT)};
	is(system($net->in(2), "$top/mtm", qw(backup restore --yes), POSIX::strftime('%F %T+00', gmtime $target), "--dir=$top/restored",
			'--host', addresses(2), "--cert=$top/pki/db2.crt", "--key=$top/pki/db2.key", '--pgbin', pg_program('postgres') =~ s{/postgres$}{}r),
		0, 'a restore to the time between two replacements');
}
check_rows('restored', 2, $target);
like(mtm_ok('its status', 'status', '--wait', '-d', uri(2)), qr/This is a standard cluster/, 'says that it is standard');
is((psql(uri(2, $_), 'INSERT INTO orders VALUES (0)'))[0], 0, "accepts writes in $_") for @databases;
run_as_server(pg_program('pg_ctl'), '-s', '-D', "$top/restored", '-m', 'immediate', 'stop');
diag(map { slurp("$top/$_.log") } qw(writer restored.mtm/server)) if !Test::More->builder->is_passing;

done_testing();
