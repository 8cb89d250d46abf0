# Routine work and the loss of a site take one command each, without an edited file or an override.
#
# Each machine is a network namespace.  A standard cluster with TLS, SCRAM and backups runs on machines 1 to 4, the second
# site has 5 to 7, and 8 is for a restore.  The oracle is a writer's list of the rows that were acknowledged.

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

my $net = FaultNet->new(8);
my $network = $net->address(0) . '/24';
my $top = short_tempdir();
my @databases = qw(shop billing);
my %pool = (session => 6432, transaction => 6433);
my %environment = (PGPASSWORD => 'secret', PGBACKREST_CONFIG => "$top/backrest.conf", PGBIN => pg_program('postgres') =~ s{/postgres$}{}r);
my @as_owner = as_server_user('env', map { "$_=$environment{$_}" } keys %environment);
my $tls = "sslmode=verify-full sslrootcert=$top/pki/ca.crt";
my ($standby, $restored) = (5, 8);

chown((getpwnam 'postgres')[ 2, 3 ], $top);
@ENV{ keys %environment } = values %environment;

# The machines share a file system, so their Unix sockets need different ports.
sub port { my ($machine) = @_; return 5500 + $machine; }
sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; PATH=\$PATH:/usr/sbin; $script"); }
sub uri { my ($machine) = @_; return 'host=' . $net->address($machine) . ' port=' . port($machine) . " user=postgres dbname=shop $tls"; }
sub place { my ($machine) = @_; return ("--dir=$top/$machine", '--port', port($machine), "--cert=$top/pki/db$machine.crt", "--key=$top/pki/db$machine.key"); }
sub pooled { my ($mode) = @_; return "host=127.0.0.1 port=$pool{$mode} $tls"; }
sub attempts { return map { [split] } split /\n/, slurp("$top/attempts"); }

# Runs mtm on a machine, or with 0 as root where the proxies are
sub try_on
{
	my ($machine, @arguments) = @_;
	system('sh', '-c', "cd $top; \"\$@\" > said 2>&1 < /dev/null", 'sh', $machine ? ($net->in($machine), @as_owner) : (), "$top/mtm", @arguments);
	return ($? >> 8, slurp("$top/said"));
}

sub step
{
	my ($name, $machine, @arguments) = @_;
	my ($code, $text) = try_on($machine, @arguments);
	note($text);
	return is($code, 0, $name) ? $text : die "mtm @arguments:\n$text";
}

sub add_node
{
	my ($machine, $from) = @_;
	return step("add machine $machine", $machine, qw(node add --tls --from), uri($from), '--host', $net->address($machine), place($machine));
}

sub await_status
{
	my ($name, $machine, $condition) = @_;
	my @result;
	return ok(poll_until(sub { sleep 1; $condition->(@result = mtm('status', '-d', uri($machine))) }, 2 * $TIMEOUT), $name) || die $result[1];
}

sub await_health
{
	my ($name, $machine, $nodes) = @_;
	return await_status("$name: standard, no problems, and $nodes backed up", $machine, sub {
			my ($code, $text) = @_;
			return $code == 0 && $text =~ /This is a standard cluster/ && $nodes == (() = $text =~ /^ *\d+ +backup +\S+ +[\d:]+ old/mg);
	});
}

sub destroy
{
	my (@machines) = @_;
	kill 'QUIT', map { slurp("$top/$_/postmaster.pid") =~ /^(\d+)/ } @machines;
	poll_until(sub { !grep { -e "$top/$_/postmaster.pid" } @machines }) or die 'a server does not stop';
	return remove_tree(map { ("$top/$_", "$top/$_.mtm") } @machines);
}

sub point_haproxy_at
{
	my ($machine) = @_;
	step('configure HAProxy', 0, qw(proxy config haproxy -d), uri($machine), "--admin-socket=$top/admin.sock", "--write=$top/haproxy.cfg");
	return system("cd $top; haproxy -D -f haproxy.cfg -p $top/haproxy.pid -sf \$(cat haproxy.pid 2> /dev/null) > haproxy.log 2>&1") == 0
	  || die slurp("$top/haproxy.log");
}

# Logs each attempt as: database, number, start time, and the time of the acknowledgement if there was one
sub start_writer
{
	open my $log, '>', "$top/attempts" or die $!;
	my $writer = fork // die "fork: $!";
	return $writer if $writer;
	my $stopping;
	local $SIG{TERM} = sub { $stopping = 1 };
	open STDERR, '>', "$top/writer.log";
	$log->autoflush(1);
	for (my $n = 1; !$stopping; $n++)
	{
		my ($database, $started) = ($databases[ $n % 2 ], time);
		my $failed = system('timeout', $TIMEOUT, pg_program('psql'), '-Xq', '-c', "INSERT INTO orders (n) VALUES ($n)", pooled('session') . " user=app dbname=$database");
		print $log "$database $n $started ", $failed ? '' : time, "\n";
		sleep 0.2;
	}
	return POSIX::_exit(0);
}

sub await_writes
{
	my $since = time;
	return poll_until(sub { (grep { $_->[2] > $since && $_->[3] } attempts()) >= 10 }) || die 'no writes: ' . slurp("$top/writer.log");
}

# Both conditions get the times at which a row was sent and acknowledged
sub check_rows
{
	my ($name, $machine, $required, $forbidden) = @_;
	for my $database (@databases)
	{
		my @acknowledged = grep { $_->[0] eq $database && $_->[3] } attempts();
		my @needed = map { $_->[1] } grep { $required->(@$_[ 2, 3 ]) } @acknowledged;
		my @lost = map { $_->[1] } grep { $forbidden->(@$_[ 2, 3 ]) } @acknowledged;
		my %found = map { $_ => 1 } split /\n/, psql_ok(uri($machine) . " dbname=$database", 'SELECT n FROM orders');
		ok(@needed && @lost, "$name, $database: " . @needed . ' rows must be there, and ' . @lost . ' cannot');
		is_deeply([ (grep { !$found{$_} } @needed), grep { $found{$_} } @lost ], [], '... and so it is');
	}
	return;
}

sub check_configuration
{
	my ($machine) = @_;
	is(psql_ok(uri($machine), 'SHOW max_connections'), 150, "machine $machine has the setting");
	is(scalar mtm(qw(config hba show -d), uri($machine)), slurp("$top/rules"), '... knows the shared rules');
	return like((psql(uri($machine) . ' user=former', 'SELECT'))[1], qr/pg_hba.conf rejects/, '... and enforces them');
}

# ---- an ordinary server becomes a cluster, with proxies and a standby ----

system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
shell('./mtm cert init-ca pki');
shell("./mtm cert issue pki db$_ --host 127.0.0.1 --host " . $net->address($_)) for 2 .. 8;
shell(<<"END");
printf '%s\\n' '[global]' repo1-path=$top/repo repo1-retention-full=2 lock-path=$top/lock log-level-file=off compress-level=1 start-fast=y > backrest.conf
echo secret > password
@{[ pg_program('initdb') ]} -N -U postgres --pwfile=password 1
./mtm cert issue pki db1 --host 127.0.0.1 --host @{[ $net->address(1) ]} --install $top/1
printf '%s\\n' 'local all all peer' 'hostssl all all $network scram-sha-256' > 1/pg_hba.conf
printf '%s\\n' port=@{[ port(1) ]} "listen_addresses='*'" "unix_socket_directories='$top'" ssl=on multimaster.heartbeat_recv_timeout=5s \\
	archive_mode=on "archive_command='$top/mtm backup pgbackrest-push %p'" archive_timeout=30s >> 1/postgresql.conf
END
system($net->in(1), @as_owner, pg_program('pg_ctl'), '-s', '-D', "$top/1", '-l', "$top/1.log", 'start') == 0 or die slurp("$top/1.log");
step('create a cluster', 1, qw(cluster create --standard --yes --nodes-from), $network, 'main=' . uri(1));
add_node($_, 1) for 2, 3;
psql_ok(uri(1), 'CREATE DATABASE billing', map { "CREATE ROLE $_ LOGIN PASSWORD 'secret'" } qw(app former));
psql_ok(uri(1) . " dbname=$_", 'CREATE TABLE orders (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int)', 'GRANT INSERT ON orders TO app') for @databases;
step('create a standby', $standby, qw(standby create --tls --slot --from), uri(3), place($standby));
await_health('first site', 1, 3);

point_haproxy_at(1);
shell(q{printf '"%s" "secret"\n' app pgbouncer > users});
for my $mode (sort keys %pool)
{
	step("configure $mode pooling", 0, qw(proxy config pgbouncer -d), uri(1), "--pool-mode=$mode", "--port=$pool{$mode}", "--auth-file=$top/users",
		"--client-tls-cert=$top/pki/db1.crt", "--client-tls-key=$top/pki/db1.key", "--write=$top/$mode.ini");
	chmod 0644, "$top/$mode.ini";
	# each has its own PID file and log
	system('unshare', '-m', 'sh', '-ec', "for d in run log; do mount -t tmpfs none /var/\$d/postgresql; done; \"\$@\" > $top/$mode.log 2>&1 &",
		'sh', @as_owner, '/usr/sbin/pgbouncer', "$top/$mode.ini");
	poll_until(sub { (psql(pooled($mode) . ' user=app dbname=shop', 'SELECT'))[0] == 0 }) or die slurp("$top/$mode.log");
}
my $writer = start_writer();
await_writes();

# ---- routine work ----

# This client stays connected, which only transaction pooling allows.
open my $client, '-|', 'sh', '-c', "until [ -e $top/restarted ]; do echo 'INSERT INTO orders (n) VALUES (0);'; sleep 0.2; done | \"\$@\" 2>&1",
  'sh', pg_program('psql'), '-X', pooled('transaction') . ' user=app dbname=shop_writer' or die $!;
step('raise max_connections', 0, qw(config set max_connections=150 -d), uri(1));
step('restart the cluster', 0, qw(cluster restart --pending -d), uri(1), "--haproxy=$top/admin.sock",
	map { ('--pgbouncer', pooled($_) . ' user=pgbouncer') } keys %pool);
await_writes();
shell('touch restarted');
my $answers = join '', <$client>;
like($answers, qr/\A(INSERT 0 1\n)+\z/, 'a client that stayed connected got no error');
is(psql_ok(uri(2), 'SELECT count(*) FROM orders WHERE n = 0'), $answers =~ tr/\n//, '... and its rows are there');
is(scalar(grep { !$_->[3] } attempts()), 0, 'nor did the writer') or diag(slurp("$top/writer.log"));
ok(poll_until(sub { (psql(uri($standby), 'SHOW max_connections'))[1] eq 150 }), 'the standby has taken the setting');
step('and still follows', $standby, qw(standby verify --dir), "$top/$standby");

is(psql_ok(uri(2) . ' user=former', 'SELECT 1'), 1, 'a role can log in');
shell("echo 'host all former all reject' > rules");
step('change an access rule', 0, qw(config hba set rules -d), uri(1));
await_writes();
check_configuration($_) for 1 .. 3;
my $target = int time;

# ---- the standby's source is replaced ----

destroy(3);
my @promote = (qw(standby promote --new-cluster --dir), "$top/$standby", '--host', $net->address($standby), '--nodes-from', $network);
like(join(' ', try_on($standby, @promote)), qr/\A[1-9].*node [12] is still running/s, 'no promotion beside the cluster');
step('replace its source', 4, qw(node rebuild 3 --yes --from), uri(1), '--host', $net->address(4), place(4));
await_status('the status reports the standby', 2, sub { $_[0] != 0 && $_[1] =~ /Standby .* has lost its source/ });
step('move it', $standby, qw(standby move --from 3 --dir), "$top/$standby", '-d', uri(1));
await_health('new source', 2, 3);
check_configuration(4);

# ---- the site is lost, after the standby has received WAL that it has not replayed, and has missed some more ----

psql_ok(uri($standby), 'SELECT pg_wal_replay_pause()');
await_writes();
my $received = time;
psql_ok(uri(4) . " dbname=$_", 'SELECT count(*) FROM orders') for @databases;
my $position = psql_ok(uri(4), 'SELECT pg_current_wal_insert_lsn()');
poll_until(sub { psql_ok(uri($standby), "SELECT pg_last_wal_receive_lsn() >= '$position'") eq 't' }) or die 'the standby receives nothing';
$net->split_into([ 1 .. 4 ], [ 5 .. 8 ]);
my $cut = time;
await_writes();
destroy(1, 2, 4);
my $lost = time;

step('promote the standby', $standby, @promote);
my $promoted = time;
point_haproxy_at($standby);
await_writes();
add_node($_, $standby) for 6, 7;
await_health('second site', 7, 3);
kill 'TERM', $writer;
waitpid $writer, 0;
unlike(slurp("$top/writer.log"), qr/duplicate key/, 'the sequences have continued');
for my $machine (5 .. 7)
{
	check_rows("machine $machine", $machine, sub { $_[1] < $received || $_[1] > $promoted }, sub { $_[0] > $cut && $_[1] < $lost });
	check_configuration($machine);
	is(psql_ok(uri($machine), 'SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE client_addr IS NOT NULL'), 't', '... and TLS');
}

# ---- back to a time at the first site ----

destroy(5 .. 7);
step('restore', $restored, qw(backup restore --yes), POSIX::strftime('%F %T+00', gmtime $target), '--host', $net->address($restored), place($restored));
check_rows('restored', $restored, sub { $_[1] < $target }, sub { $_[0] > $target });
check_configuration($restored);
is((psql(uri($restored) . " user=app dbname=$_", 'INSERT INTO orders (n) VALUES (0)'))[0], 0, "it accepts writes in $_") for @databases;
await_health('restored', $restored, 1);
destroy($restored);

done_testing();
