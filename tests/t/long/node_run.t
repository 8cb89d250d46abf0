# "mtm node run" forms one cluster, refills empty volumes, and never overrides a node that has data.
#
#	MTM_TEST_REPEATS	how often a cluster is formed, with and without a crash (default: 1)
#	MTM_TEST_PART		"changes" or "volumes" runs only that half.  "files" tests --config-dir, refills and restores instead.

use strict;
use warnings;

use File::Path qw(remove_tree);
use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster ();
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program short_tempdir);
use MtmVerdict qw($SEED);
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep);

srand $SEED;
my $repeats = $ENV{MTM_TEST_REPEATS} // 1;
my $top = short_tempdir();
my $base = free_ports(3) - 1;
my @peers = map { '127.0.0.1:' . ($base + $_) } 1 .. 3;
my @owner = $> == 0 ? (getpwnam 'postgres')[ 2, 3 ] : ();
my $password = q(it's a \ secret);
my (%pid, $rows);
my %host = map { $_ => '127.0.0.1' } 1 .. 3;

# The server's user may be unable to read the build directory
system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
$ENV{PGPASSWORD} = $password;

sub uri { my ($n) = @_; return "host=$host{$n} port=@{[ $base + $n ]} user=postgres dbname=shop"; }
sub value { my ($n, $sql) = @_; return (psql(uri($n) . ' application_name=mtm', $sql))[1]; }
sub output { my ($n) = @_; return slurp("$top/output$n"); }
sub cluster_id { my ($n) = @_; return psql_ok(uri($n) . ' application_name=mtm', 'SELECT cluster_id FROM mtm.status()'); }

sub await
{
	my ($what, $condition) = @_;
	my @exited;
	my $met = poll_until(sub { (@exited = grep { waitpid $pid{$_}, POSIX::WNOHANG } keys %pid) || $condition->() });
	return pass($what) if $met && !@exited;
	diag("--- node $_\n", substr(output($_), -3000)) for sort keys %pid;
	delete @pid{@exited};
	die @exited ? "node @exited has exited: $what" : "timed out: $what";
}

sub await_output { my ($n, $pattern) = @_; return await("node $n logs $pattern", sub { output($n) =~ $pattern }); }

sub start
{
	my ($n, @options) = @_;
	mkdir "$top/$n";
	chown @owner, "$top/$n" if @owner;
	open my $log, '>', "$top/output$n" or die $!;
	return if $pid{$n} = fork // die "fork: $!";
	open STDOUT, '>&', $log;
	open STDERR, '>&', $log;
	POSIX::setsid();
	chdir '/';
	delete $ENV{PGPASSWORD};
	@ENV{qw(MTM_PEERS MTM_HOST MTM_DATABASE MTM_PASSWORD MTM_SET)} = (join(',', @peers), $host{$n}, 'shop', $password,
		"max_connections=133\nwork_mem=${n}MB\nmultimaster.heartbeat_recv_timeout=3s\n");
	delete @ENV{qw(MTM_PEERS MTM_SET)} if $ENV{MTM_CONFIG_DIR};
	$ENV{MTM_STANDARD} = 'on';
	$ENV{MTM_DIR} = "$top/$n/data";
	exec(@owner ? ('setpriv', "--reuid=$owner[0]", "--regid=$owner[1]", '--clear-groups') : (),
		"$top/mtm", qw(node run), (grep { $_ eq '--port' } @options) ? () : ('--port', $base + $n), @options) or POSIX::_exit(127);
}

# Returns the wait status
sub stop
{
	my ($n, $signal) = @_;
	kill $signal, $signal eq 'KILL' ? -$pid{$n} : $pid{$n};
	waitpid delete $pid{$n}, 0;
	return $?;
}

sub wipe
{
	for my $n (@_)
	{
		stop($n, 'QUIT') if $pid{$n};
		remove_tree("$top/$n");
	}
	return;
}

END { local $?; stop($_, 'QUIT') for keys %pid; }

# Three online voters, which have every acknowledged row
sub check_cluster
{
	my ($name) = @_;
	my $sql = "SELECT count(*), count(*) FILTER (WHERE state = 'online' AND kind = 'node') FROM mtm.nodes()";
	await("$name: all servers are started", sub { !grep { output($_) !~ /^starting PostgreSQL/m } 1 .. 3 });
	await("$name: all are online", sub { !grep { value($_, $sql) ne '3|3' } 1 .. 3 });
	is(join(' ', grep { slurp($_) =~ /node state: online/ } glob "$top/*/data.mtm/server.log"), '', "$name: no copy was online before its restart");
	psql_ok(uri(1), 'CREATE TABLE t (id int PRIMARY KEY)') if $rows == 0;
	psql_ok(uri($_), 'INSERT INTO t VALUES (' . ++$rows . ')') for 1 .. 3;
	await("$name: all have $rows rows", sub { !grep { value($_, 'SELECT count(*) FROM t') ne $rows } 1 .. 3 });
	return;
}

sub overwrite
{
	my ($file, $text) = @_;
	return system(as_server_user('sh', '-c', 'printf %s "$1" > "$0"', $file, $text)) == 0 || die "could not write $file";
}

sub settled { await_output($_, qr/^the cluster has this node's address and password/m) for @_; return; }
sub restart { my @nodes = @_; stop($_, 'INT') for @nodes; start($_) for @nodes; return; }
sub use_password { ($password) = @_; $ENV{PGPASSWORD} = $password; return; }

# The living mtm processes in the process group of a node
sub followers
{
	my ($group) = @_;
	return map { (eval { slurp($_) } // '') =~ /^(\d+) \(mtm\) [^Z] \d+ $group / } glob '/proc/[0-9]*/stat';
}

# How many logins a password allows, of three roles on three nodes
sub logins
{
	local $ENV{PGPASSWORD} = shift;
	return scalar grep { (psql($_, 'SELECT 1'))[1] eq '1' } map { my $uri = uri($_); map {"$uri user=$_"} qw(postgres mtmuser mtm_link) } 1 .. 3;
}

# The servers listen only on their own address, so that the old one stops working
sub move
{
	my ($address, @nodes) = @_;
	stop($_, 'INT') for @nodes;
	$host{$_} = $address for @nodes;
	@peers = map { "$host{$_}:" . ($base + $_) } 1 .. 3;
	start($_, "--set=listen_addresses=$address", '--set=max_connections=133', '--set=multimaster.heartbeat_recv_timeout=3s') for @nodes;
	settled(@nodes);
	return check_cluster("node @nodes at $address");
}

sub scale_down
{
	settled(3);
	stop(3, 'INT');
	return await('node 3 is dropped', sub { value(1, 'SELECT mtm.drop_node(3)'); !grep { value($_, 'SELECT count(*) FROM mtm.nodes()') ne '2' } 1, 2 });
}

my $part = $ENV{MTM_TEST_PART} // '';
if ($part eq 'files')
{
	local $ENV{MTM_CONFIG_DIR} = my $config = "$top/config";
	chown @owner, $top if @owner;
	system(as_server_user('mkdir', $config, "$top/repository")) == 0 or die 'mkdir failed';
	chomp(my $programs = MtmCluster::postgres_version() > 15 ? qx($FindBin::Bin/../../versions/pgbackrest.sh) : '/usr/bin');
	local $ENV{PATH} = "$programs:$ENV{PATH}";
	overwrite("$top/pgbackrest.conf", "[global]\nrepo1-path=$top/repository\nlock-path=$top/lock\nlog-level-file=off\nstart-fast=y\ncompress-type=lz4\n");
	my $rules = "local all all peer\nhost all,replication all all scram-sha-256\n";
	my $settings = join "\n", '# a comment', '', "hba_file = '$top/rules'", 'archive_mode=on',
	  "archive_command=PGBACKREST_CONFIG=$top/pgbackrest.conf $top/mtm backup pgbackrest-push %p",
	  map { "multimaster.$_" } qw(heartbeat_recv_timeout=3s max_log_size=64MB log_keep_size=16MB writeset_compression=off);
	overwrite("$top/rules", $rules);
	chmod 0444, "$top/rules";
	overwrite("$config/set", $settings);
	overwrite("$config/peers", "@peers[ 0, 1 ]\n");
	$rows = 0;
	start(3);
	await_output(3, qr/does not list this node.*waiting: the files/s);
	overwrite("$config/peers", join "\n", @peers);
	start($_) for 1, 2;
	check_cluster('read-only rules, and a list that was late');
	is(value(3, 'SHOW hba_file'), "$top/rules", 'a copy uses those rules');

	overwrite("$config/set", "$settings\nwork_mem=9MB\n");
	await('a setting is reloaded', sub { !grep { value($_, 'SHOW work_mem') ne '9MB' } 1 .. 3 });
	overwrite("$config/set", "nonsense\n");
	await_output(1, qr/the changed configuration is not used/);
	is(value(1, 'SHOW work_mem'), '9MB', 'an invalid file changes nothing');
	overwrite("$config/set", $settings);
	await('a removed setting is reset', sub { value(1, 'SHOW work_mem') eq '4MB' });
	chmod 0644, "$top/rules";
	overwrite("$top/rules", "host all nobody all reject\n$rules");
	chmod 0444, "$top/rules";
	await('a rule is reloaded', sub { join('', psql(uri(2) . ' user=nobody', 'SELECT')) =~ /rejects connection/ });

	stop(3, 'INT');
	await('the status notices', sub { mtm('status', '-d', uri(1)) =~ /Start its server \(the container or service of.*with an empty volume/s });
	my $version = slurp("$top/3/data/PG_VERSION");
	overwrite("$top/3/data/PG_VERSION", "14\n");
	start(3);
	is(stop(3, 0) >> 8, 2, 'data of another major version is refused');
	like(output(3), qr/has data of PostgreSQL 14, but/, 'with the reason');
	overwrite("$top/3/data/PG_VERSION", $version);

	overwrite("$config/set", "$settings\nwork_memm=1MB\n");
	start(3);
	await_output(3, qr/work_memm.*waiting: the files/s);
	overwrite("$config/set", $settings);
	check_cluster('a corrected setting');
	stop(3, 'INT');

	psql_ok(uri(1), 'CREATE TABLE bulk (v text)', 'ALTER TABLE bulk ALTER v SET STORAGE EXTERNAL');
	psql_ok(uri(1), "INSERT INTO bulk SELECT repeat('x', 1000000) FROM generate_series(1, 10)", 'TRUNCATE bulk') for 1 .. 10;
	await('the log is trimmed', sub { !grep { value($_, 'CHECKPOINT; SELECT log_first > 1 FROM mtm.status()') !~ /t$/ } 1, 2 });
	start(3);
	is(stop(3, 0), 0, 'a node that is too far behind shuts down');
	start(3);
	check_cluster('refilled');
	ok(-e "$top/3/data.dropped/PG_VERSION", 'its old data is kept');

	# The copy has another port
	my ($original, $copied) = ($base + 3, $rows);
	stop(3, 'INT');
	system('cp', '-a', "$top/3", "$top/4") == 0 or die 'cp failed';
	start(3);
	check_cluster('after a snapshot');
	{
		local $ENV{MTM_CONFIG_DIR} = "$top/4/config";
		local $ENV{MTM_AFTER_RESTORE} = "$top/4/script";
		my $port = free_ports(1);
		system(as_server_user('mkdir', $ENV{MTM_CONFIG_DIR})) == 0 or die 'mkdir failed';
		overwrite("$top/4/config/peers", "127.0.0.1:$port");
		overwrite("$top/4/script", 'INSERT INTO t VALUES (-1)');
		$host{4} = '127.0.0.1';
		start(4, '--port', $port);
		await_output(4, qr/waiting: this volume is a copy of the node at 127.0.0.1:$original/);
		overwrite("$top/4/config/restore", "snapshot\n");
		settled(4);
		my $uri = uri(4) . " port=$port";
		is(psql_ok($uri, 'SELECT count(*), min(id) FROM t'), ($copied + 1) . '|-1', 'it becomes a cluster of its own on request');
		stop(4, 'INT');
		start(4, '--port', $port);
		settled(4);
		unlike(output(4), qr/snapshot/, 'only once');
		wipe(4);
	}
	is(value(1, 'SELECT count(*) FROM t WHERE id < 0'), 0, 'the original is not affected');

	wipe(1, 2);
	start($_) for 1, 2;
	await_output($_, qr/waiting: a cluster exists, but no node is online/) for 1, 2;
	mtm_ok('a quorum is forced beside empty nodes', qw(cluster force-quorum --yes -d), uri(3));
	check_cluster('they are refilled');

	for my $n (1 .. 3)
	{
		await("node $n has a backup", sub { value($n, "SELECT pg_switch_wal(); SELECT pg_read_file('pg_multimaster/backup')") =~ /finished = [1-9]/ });
	}
	stop($_, 'INT') for 1 .. 3;
	wipe(1 .. 3);
	start($_) for 1 .. 3;
	await_output(1, qr/waiting: all volumes are empty, but the repository has backups/);
	overwrite("$config/restore", 'yesterday');
	await_output(1, qr/yesterday.*retrying/s);
	overwrite("$config/restore", 'latest');
	await_output(1, qr/replaying the WAL/);
	stop(1, 'KILL');
	use_password("new $password");
	restart(2, 3);
	start(1);
	check_cluster('an interrupted restore with a new password');

	wipe(1 .. 3);
	overwrite("$config/restore", 'none');
	$rows = 0;
	start($_) for 1 .. 3;
	check_cluster('an empty cluster on request');
	done_testing();
	exit;
}
if ($part ne 'volumes')
{
	local $ENV{MTM_INIT_DIR} = "$top/init";
	mkdir "$top/init";
	chown @owner, "$top/init" if @owner;
	overwrite("$top/init/1.sql", 'CREATE TABLE seed (id int PRIMARY KEY)');
	overwrite("$top/init/$_", 'nonsense') for '2.sql', 'README';
	$rows = 0;
	start($_) for 1 .. 3;
	poll_until(sub { output(1) =~ /2\.sql failed/ }) or die output(1);
	is(stop(1, 0) >> 8, 2, 'a failing script stops the creation');
	overwrite("$top/init/2.sql", 'INSERT INTO seed VALUES (7)');
	start(1);
	settled(1 .. 3);
	check_cluster('corrected script');
	is(value(3, 'TABLE seed'), 7, 'each script has run once');

	my $first = $password;
	stop(3, 'INT');
	use_password("second $first");
	restart(2);
	await_output(2, qr/the password was changed/);
	use_password($first);
	start(3);
	restart(1);
	await_output(1, qr/the configured password is not/);
	is(kill('KILL', followers($pid{1})), 1, 'the process that keeps trying is killed');
	my $group = $pid{3};
	await_output(3, qr/the configured password is not/);
	restart(3);
	await('another ends with its server', sub { !followers($group) });
	use_password("second $first");
	check_cluster('rotation while a node is down');
	unlike(output(1), qr/terminated by signal/, 'the server takes no notice');
	is(logins($first), 0, 'the old password opens nothing, although two nodes were started with it');
	is(logins($password), 6, 'the new one opens both administrative roles');

	move('127.0.0.2', 3);
	move('127.0.0.3', 1 .. 3);

	# As in release 1.6, the nodes connect with the configured password
	my $quoted = $password =~ s/(['\\])/\\$1/gr;
	psql_ok(uri(1), "SELECT mtm.alter_node($_, \$\$@{[ uri($_) ]} user=mtmuser password='$quoted'\$\$)") for 1 .. 3;
	psql_ok(uri(1), 'DROP ROLE mtm_link');
	use_password("third $first");
	move('127.0.0.1', 1 .. 3);
	is(logins("second $first"), 0, 'an older cluster changes its password and addresses at once');
	unlike(join('', map { output($_) } 1 .. 3), qr/secret|SCRAM-SHA-256\$|password='?\w{64}/, 'no password is logged');

	for my $volume ('retained', 'empty', 'started first')
	{
		scale_down();
		wipe(3) if $volume eq 'empty';
		if ($volume eq 'started first')
		{
			stop($_, 'INT') for 1, 2;
			start(3);
			await_output(3, qr/^starting PostgreSQL/m);
			start($_) for 1, 2;
			poll_until(sub { output(3) =~ /shutting down, to join again/ }) or die output(3);
			is(stop(3, 0), 0, 'a node that learns late that it was dropped shuts down');
		}
		if ($volume eq 'retained')
		{
			psql_ok(uri($_), "ALTER SYSTEM SET max_wal_size = '1000TB'", 'SELECT pg_reload_conf()') for 1, 2;
			start(3);
			await_output(3, qr/Delete the old data in \S+dropped/);
			psql_ok(uri($_), "ALTER SYSTEM SET max_wal_size = '128MB'", 'SELECT pg_reload_conf()') for 1, 2;
		}
		if ($volume eq 'empty')
		{
			local $ENV{PGSSLMODE} = 'require';
			start(3);
			await_output(3, qr/does not support SSL.*\n.*does not support SSL.*\n.*: empty/);
			stop(3, 'INT');
		}
		start(3) if !$pid{3};
		check_cluster("scaled up, $volume");
		is(value(3, 'SELECT mtm.my_node_id()'), 3, 'no ID is used up');
		ok(-e "$top/3/data.dropped/PG_VERSION", 'the old data is kept') if $volume ne 'empty';
	}
	mtm_ok('the nodes are the same after all changes', qw(cluster verify -d), uri(1));
}
if ($part eq 'changes')
{
	done_testing();
	exit;
}

for my $try (1 .. $repeats)
{
	# Kill the first node while it creates the cluster, and the second while it joins
	wipe(1 .. 3);
	$rows = 0;
	start($_) for 1 .. 3;
	for my $n (1, 2)
	{
		my $delay = rand 2.5;
		await_output($n, qr/creating a new cluster|joining the cluster/);
		note("killing node $n after $delay s");
		sleep $delay;
		stop($n, 'KILL');
		start($n);
	}
	check_cluster("crashes $try");

	wipe(1 .. 3);
	$rows = 0;
	start($_) for 1 .. 3;
	check_cluster("simultaneous start $try");
}
my $cluster = cluster_id(1);
is(value($_, 'SHOW work_mem'), "${_}MB", "node $_ has its own settings") for 1 .. 3;
is(value(3, "SELECT mtm.has_standard_level('shop'), current_setting('multimaster.standard')"), 't|on', 'the cluster is standard');
is(value($_, 'SHOW multimaster.http_port'), $base + $_ + 8008 - 5432, "node $_ has an endpoint of its own") for 1 .. 3;
is(value(3, 'SELECT name FROM mtm.databases WHERE replicated ORDER BY 1'), "postgres\nshop\ntemplate1", 'and replicates all databases');
unlike(output(2), qr/systemctl/, 'no systemd unit is suggested');
unlike(slurp("/proc/$pid{1}/environ") . join('', map { output($_) } 1 .. 3), qr/secret/, 'the password does not leak');

kill 'HUP', $pid{2};
await_output(2, qr/received SIGHUP/);
is(stop(2, 'TERM'), 0, 'SIGTERM shuts the server down');
like(output(2), qr/smart shutdown.*database system is shut down/s, 'cleanly');
start(2);
check_cluster('restart');
unlike(output(2), qr/^copying/m, 'a restart uses the existing data');

# A start that must fail; the prefix is a command that runs it
sub refused
{
	my ($name, $n, $code, $pattern, $prefix) = @_;
	local $ENV{MTM_PASSWORD} = $password;
	my $options = "--dir $top/$n/data --host 127.0.0.1 --port @{[ $base + $n ]} --peers " . join(',', @peers);
	my $text = `timeout -s KILL 30 $prefix $top/mtm node run $options 2>&1`;
	is($? >> 8, $code, "$name is refused");
	return like($text, $pattern, 'with the reason');
}

my $pid_file = "$top/2/data/postmaster.pid";
my $pid_text = slurp($pid_file);
SKIP:
{
	my $container = 'unshare --pid --ipc --net --mount-proc --kill-child';
	skip 'cannot create namespaces', 3 if system("$container true 2>/dev/null") != 0;
	refused('a second container on the same volume', 2, 6, qr/already running/, $container);
	is(slurp($pid_file), $pid_text, 'and has not started a server');
}

my $auto_conf = slurp("$top/2/data/postgresql.auto.conf");
psql_ok(uri(2), 'ALTER SYSTEM SET shared_preload_libraries = pg_stat_statements');
stop(2, 'INT');
refused('a start without the library', 2, 2, qr/without replicating/, '');
overwrite("$top/2/data/postgresql.auto.conf", $auto_conf);

system('chmod', '-R', 'g+rwX', "$top/2") == 0 or die 'chmod failed';
overwrite($pid_file, '');
start(2);
check_cluster('a group-writable volume with an empty postmaster.pid');
stop(2, 'INT');
overwrite($_, $pid_text =~ s/^\d+/$pid{1}/r) for $pid_file, "$top/2/data.run/.s.PGSQL.@{[ $base + 2 ]}.lock";
start(2);
check_cluster('another process has the old process ID');

stop($_, 'INT') for 2, 3;
start($_, '--dir', "$top/@{[ 5 - $_ ]}/data") for 2, 3;
await_output(2, qr/connection to node 2: .*leads to node 3 itself/);
await_output(2, qr/node 3 keeps its address/);
unlike(scalar mtm('status', '-d', uri(2)), qr/dropped|node_forget/, 'exchanged volumes are not reported as dropped');
stop($_, 'INT') for 2, 3;
start($_) for 2, 3;
check_cluster('the volumes are back in place');

# The first peer is the one that could create a second cluster
wipe(1);
start(1, '--peers', $peers[0]);
await_output(1, qr/waiting: an existing cluster is trying to connect/);
sleep 5;
ok(!-e "$top/1/data", 'a list from before the cluster grew creates nothing');
wipe(1);
stop($_, 'INT') for 2, 3;
start(1);
await_output(1, qr/waiting: no cluster was found/);
is(system(pg_program('pg_isready'), '-q', '-d', uri(1)) >> 8, 1, 'a waiting node rejects connections');
kill 'HUP', $pid{1};
start($_) for 2, 3;
check_cluster('one empty volume');
is(value(1, 'SELECT cluster_id, my_node_id FROM mtm.status()'), "$cluster|1", 'the node has its cluster and ID again');

# Only the data directory is emptied, and the first copy is interrupted
stop(3, 'QUIT');
remove_tree("$top/3/data", { keep_root => 1 });
start(3, '--max-rate', '32k');
await_output(3, qr/^copied \d+ of/m);
stop(3, 'KILL');
mtm_is("status on node $_", 4, qr/The rebuild of node 3 .* has not finished/, 'status', '-d', uri($_)) for 1, 2;
start(3, '--set=archive_mode=on', '--set=multimaster.heartbeat_recv_timeout=3s');
check_cluster('interrupted copy');
mtm_is('the copy needs a new archive', 4, qr/Node 3 has not archived/, 'status', '-d', uri(1));
is(value($_, 'SELECT count(*) FROM pg_replication_slots'), 0, "no slot is left on node $_") for 1 .. 3;

# A copy follows --set, unless that names a fixed archive or ALTER SYSTEM overrides it
my $push = 'true mtm backup pgbackrest-push %p';
for ([ $push, $push ], [ "$push --every '25'", "$push --every '25'" ], [ "cp %p $top/3", '(disabled)' ],
	[ $push, '(disabled)', 'ALTER SYSTEM SET archive_mode = off' ])
{
	my ($given, $expected, $sql) = @$_;
	psql_ok(uri(3) . ' application_name=mtm', $sql) if $sql;
	stop(3, 'INT');
	start(3, '--set=archive_mode=on', "--set=archive_command=$given", '--set=multimaster.heartbeat_recv_timeout=3s');
	check_cluster("archive_command=$given");
	is(value(3, 'SHOW archive_command'), $expected, "results in $expected");
}
unlike(slurp("$top/3/data/postgresql.auto.conf"), qr/^synchronous_standby_names/m, '--set can name a synchronous standby');

stop(3, 'INT');
wipe(1, 2);
start($_) for 1, 2;
await_output($_, qr/waiting: no cluster was found.*\n.*: empty\n.*: empty\n.*refused/) for 1, 2;
start(3);
await_output($_, qr/waiting: a cluster exists.*\n.*: empty\n.*: empty\n.*isolated/) for 1, 2;
is(cluster_id(3), $cluster, 'two empty volumes: the survivor keeps its cluster');
ok(!-e "$top/$_/data", "and node $_ creates nothing") for 1, 2;
is(stop($_, 'TERM'), 0, "waiting node $_ stops on request") for 1, 2;
mtm_ok('the administrator forces a quorum', qw(cluster force-quorum --yes -d), uri(3));
start($_) for 1, 2;
check_cluster('forced quorum');
mtm_ok('the nodes are the same', qw(cluster verify -d), uri(1));

# Two nodes that both consider themselves the first
wipe(1 .. 3);
start($_) for 1, 3;
start(2, '--peers', join(',', @peers[ 1, 0, 2 ]));
await_output($_, qr/waiting: no cluster was found.*\n.*: empty\n.*does not match.*\n.*: empty/) for 1, 2;
ok(!-e "$top/$_/data", "different lists: node $_ creates nothing") for 1 .. 3;
stop($_, 'INT') for 1 .. 3;

system(as_server_user('sh', '-c', "mkdir $top/1/data && echo precious > $top/1/data/file"));
$ENV{MTM_PASSWORD} = $password;
my @run = (qw(node run --host 127.0.0.1 --port), $base + 1, '--dir', "$top/1/data", '--peers');
mtm_is('foreign data', 6, qr/neither empty nor a node's/, @run, $peers[0]);
is(slurp("$top/1/data/file"), "precious\n", 'is left alone');
mtm_is("--peers $_", 1, qr/is not HOST, HOST:PORT/, @run, $_) for '127.0.0.1:x', '[::1', ':5', "a'b";
mtm_is('a duplicate peer', 1, qr/twice/, @run, "127.0.0.1,$peers[0]");
mtm_is('a list without this node', 1, qr/does not list this node/, @run, $peers[1]);
mtm_is('an invalid setting', 1, qr/--set/, @run, $peers[0], '--set', $_) for 'x', 'port=1', "a=1\nb=2", 'shared_preload_libraries=pg_cron';
delete $ENV{MTM_PASSWORD};
mtm_is('no password', 1, qr/needs a password/, @run, $peers[0]);

done_testing();
