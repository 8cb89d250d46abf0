# The life of a sandbox, from create to destroy.
use strict;
use warnings;

use IPC::Run qw(run start finish timeout);
use JSON::PP;
use MtmCli;
use Test::More;

my $dir = scratch_name();

# whoever is asked to run something must be able to be here
chdir '/' or die;

sub sql
{
	my ($node, $query) = @_;
	my ($rc, $uri) = mtm('sandbox', 'uri', $dir, $node);
	my ($out, $err) = ('', '');

	chomp $uri;
	run([ 'psql', '-X', '-A', '-t', '-v', 'ON_ERROR_STOP=1', '-d', $uri, '-c', $query ],
		'<', \undef, '>', \$out, '2>', \$err, timeout($TIMEOUT));
	chomp $out;
	return $? == 0 ? $out : "error: $err";
}

# Status as data; waits until the exit code is the one wanted
sub status_becomes
{
	my ($want, $name) = @_;
	my ($rc, $out);

	poll_until(sub { ($rc, $out) = mtm('sandbox', 'status', $dir, '--json'); $rc eq $want });
	is($rc, $want, $name) or diag($out);
	return decode_json($out);
}

sub processes_in
{
	my ($data_dir) = @_;

	return grep { (readlink("/proc/$_/cwd") // '') eq $data_dir } map { m{/proc/(\d+)} } glob('/proc/[0-9]*');
}

# ---- create ----
my ($rc, $out, $err) = mtm('sandbox', 'create', $dir, '--port', $BASE_PORT,
	'--database', 'shop', '--set', 'work_mem=7MB', '--set', "log_line_prefix=it's %p ");
is($rc, 0, 'create') or BAIL_OUT("no sandbox, no tests: $err");
is($out, '', 'create: nothing on stdout');
like($err, qr/node 3: online/, 'create: progress on stderr');

my @uris = split /\n/, mtm_ok('uri', 'sandbox', 'uri', $dir);
is_deeply(\@uris, [ map { "host=127.0.0.1 port=@{[$BASE_PORT + $_]} dbname=shop user=postgres" } 0 .. 2 ],
	'uri: one line per node');
is(mtm_ok('uri of node 2', 'sandbox', 'uri', $dir, '2'), "$uris[1]\n", 'uri: one node');

is(sql($_, 'SHOW work_mem'), '7MB', "node $_: --set") foreach 1 .. 3;
is(sql(1, 'SHOW log_line_prefix'), "it's %p ", '--set with a quote');
is(sql(1, 'SHOW fsync'), 'on', 'fsync is on');
is(sql(1, "SELECT count(*) FROM pg_hba_file_rules WHERE address IS NOT NULL AND address <> '127.0.0.1'"),
	'0', 'no other machine is let in');
is(sql(1, 'SHOW listen_addresses'), '127.0.0.1', 'listens on the loopback address');
run([ 'psql', '-XAt', '-h', $dir, '-p', $BASE_PORT, '-U', 'postgres', '-d', 'shop', '-c', 'SELECT 42' ], '>', \$out);
is($out, "42\n", 'the Unix socket in the directory');

SKIP:
{
	skip 'needs root', 4 unless $> == 0;
	my $owner = getpwuid((stat $dir)[4]);
	is($owner, 'postgres', 'made by root, it belongs to postgres');

	run([ 'runuser', '-u', 'nobody', '--', 'psql', '-XAt', '-d', $uris[0], '-c', 'SELECT 42' ], '>', \$out);
	is($out, "42\n", 'the connection string works for any user');
	# the source directory may be closed to others
	my $place = scratch_name();
	mkdir $place, 0755 or die;
	system('install', '-m', '755', $MTM, "$place/mtm");
	run([ 'runuser', '-u', 'nobody', '--', "$place/mtm", 'sandbox', 'stop', $dir ], '2>', \$err);
	is($? >> 8, 2, 'another user cannot stop it');
	like($err, qr/belongs to the user postgres.*Run the command as postgres or as root/s, 'and is told who can');
}

# ---- status ----
my $status = status_becomes(0, 'status of a whole cluster');
is($status->{health}, 'ok', 'health');
like($status->{summary}, qr/^3 of 3 nodes are online/, 'summary');
is_deeply([ map { $_->{state} } @{ $status->{nodes} } ], [ ('online') x 3 ], 'state of each node');

like(mtm_ok('status as a table', 'sandbox', 'status', $dir),
	qr/\A3 of 3 nodes are online.*\n\nnode +server +state .*\n +1 +running +online +$BASE_PORT /, 'table');
like(mtm_ok('status as TSV', 'sandbox', 'status', $dir, '--format', 'tsv'),
	qr/\Anode\tserver\tstate\t.*\n1\trunning\tonline\t$BASE_PORT\t/, 'TSV');
# which may hear a moment later that the others are online
{
	my ($port) = $uris[1] =~ /port=(\d+)/;
	my ($user) = $uris[1] =~ /user=(\S+)/;
	my ($database) = $uris[1] =~ /dbname=(\S+)/;
	like(mtm_ok('the options of psql', 'status', '-h', '127.0.0.1', '-p', $port, '-U', $user, '-d', $database),
		qr/^\s*2\s+online .* \(asked\)\n/m, 'lead to that node');
	like(mtm_ok('a connection string', 'status', '-p', 1, '-d', $uris[1]), qr/^3 of 3 nodes/, 'counts more');
	local $ENV{PGSERVICEFILE} = "$dir/services";
	local $ENV{PGSERVICE} = 'here';
	open my $f, '>', $ENV{PGSERVICEFILE} or die $!;
	print $f "[here]\nhost=127.0.0.1\nport=$port\nuser=$user\ndbname=$database\n";
	close $f;
	like(mtm_ok('PGSERVICE', 'status'), qr/^3 of 3 nodes/, 'is used');
	unlink $ENV{PGSERVICEFILE};
}
like(mtm_ok('mtm status --wait', 'status', '--wait', '-d', $uris[1]), qr/\A3 of 3 nodes are online/, 'mtm status asks one node');

my $nodes = decode_json(mtm_ok('mtm nodes', 'nodes', '-d', $uris[0], '--json'));
is_deeply([ map { $_->{id} } @$nodes ], [ 1, 2, 3 ], 'mtm nodes: ids');
is_deeply([ map { $_->{is_self} ? 1 : 0 } @$nodes ], [ 1, 0, 0 ], 'mtm nodes: is_self');

mtm_fails('a database outside the cluster', 2, qr/the database "postgres" has no extension multimaster/,
	'status', '-d', "$uris[0] dbname=postgres");

# ---- refusals of a live sandbox ----
mtm_fails('create over it', 6, qr/is a sandbox already/, 'sandbox', 'create', $dir);
mtm_fails('its ports are busy', 2, qr/port $BASE_PORT of 127\.0\.0\.1, for node 1, cannot be used/,
	'sandbox', 'create', scratch_name(), '--port', $BASE_PORT);
like((mtm('sandbox', 'start', $dir, '2'))[2], qr/node 2: already running/, 'start of a running server');

# ---- kill: the whole process tree ----
# a client that sleeps, and a program run by the server in another session and directory
my $client = start([ 'psql', '-X', '-d', $uris[2], '-c', 'SELECT pg_sleep(600)' ], '>', '/dev/null', '2>', '/dev/null');
my $copy = start([ 'psql', '-X', '-d', $uris[2], '-c', "COPY (SELECT 1) TO PROGRAM 'cd / && exec setsid sleep 4711.$$'" ],
	'>', '/dev/null', '2>', '/dev/null');
poll_until(sub { `pgrep -f '^sleep 4711.$$'` });
cmp_ok(scalar(processes_in("$dir/node3")), '>=', 5, 'node 3 has a tree of processes');
($rc, $out, $err) = mtm('sandbox', 'kill', $dir, '3');
is($rc, 0, 'kill') or diag($err);
is(scalar(processes_in("$dir/node3")), 0, 'no process of node 3 is left');
is(`pgrep -f '^sleep 4711.$$'`, '', 'nor the program that it ran');
finish($client);
finish($copy);
mtm_fails('kill of a dead server', 2, qr/node 3 is not running.*mtm sandbox start \S+ 3/s, 'sandbox', 'kill', $dir, '3');

$status = status_becomes(4, 'status with one node dead');
is($status->{nodes}[2]{server}, 'stopped', 'the dead server shows');
is((mtm('status', '--sandbox', $dir, '--wait', '-t', '1'))[0], 4, 'mtm status --wait, in vain');
like($status->{nodes}[2]{detail}, qr/^mtm sandbox start \S+ 3$/, 'with the command that helps');

($rc, $out, $err) = mtm('sandbox', 'start', $dir, '3', '--wait');
is($rc, 0, 'start after kill -9') or diag($err);
status_becomes(0, 'whole again');

# ---- pause and continue ----
mtm_ok('pause', 'sandbox', 'kill', $dir, '2', '--signal', 'STOP');
my @running = grep { `cat /proc/$_/stat 2>/dev/null` !~ /\) [TtZ] / } processes_in("$dir/node2");
is_deeply(\@running, [], 'every process is stopped');
mtm_fails('a paused server does not answer', 3, qr/no answer within 2\.0 s/, 'status', '-t', '2', '-d', $uris[1]);
mtm_fails('start of a paused server', 6, qr/node 2 is running, but paused.*--signal CONT/s, 'sandbox', 'start', $dir, '2');
$status = status_becomes(4, 'status with one node paused');
is($status->{nodes}[1]{server}, 'paused', 'the paused server shows');
mtm_ok('continue', 'sandbox', 'kill', $dir, '2', '-s', 'CONT');
status_becomes(0, 'whole again after the pause');

# ---- no majority ----
mtm_ok('pause one of the two to be stopped', 'sandbox', 'kill', $dir, '1', '--signal', 'STOP');
mtm_ok('stop of two', 'sandbox', 'stop', $dir, $_) foreach 1, 3;
$status = status_becomes(5, 'status without a majority');
like($status->{summary}, qr/there is no majority/, 'and says so');
# the node that is left needs a moment to notice
poll_until(sub { (mtm('status', '-d', $uris[1]))[1] =~ /isolated/ });
mtm_says('mtm status of the node that is left', 5, qr/Node 2 is isolated/, 'status', '-d', $uris[1]);
is((mtm('sandbox', 'start', $dir, '2', '--wait', '-t', '2'))[0], 7, 'waiting for a majority that is not there');

# ---- stop and start of all; what it prints must end although the servers live on ----
mtm_ok('stop', 'sandbox', 'stop', $dir);
like((mtm('sandbox', 'stop', $dir))[2], qr/node 2: not running/, 'stop of a stopped sandbox');
is((mtm('sandbox', 'status', $dir))[0], 5, 'status of a stopped sandbox');
is(system('bash', '-c', "x=\$($MTM sandbox start '$dir' --wait 2>&1) && [[ \$x == *'node 3: online'* ]]"), 0,
	'start in a command substitution ends');
mtm_ok('immediate stop', 'sandbox', 'stop', $dir, '--mode', 'immediate');

# a postmaster.pid that names a stranger is no reason to kill it
my $stranger = start([ 'sleep', '600' ]);
my $pid = $stranger->{KIDS}[0]{PID};
open(my $fh, '>', "$dir/node1/postmaster.pid") or die;
print $fh "$pid\n$dir/node1\n";
close $fh;
is((mtm('sandbox', 'kill', $dir, '1'))[0], 2, 'kill with a stale postmaster.pid');
ok(kill(0, $pid), 'the stranger lives');
unlink "$dir/node1/postmaster.pid";

# ---- destroy ----
mtm_ok('start', 'sandbox', 'start', $dir, '1');
my $outside = scratch_name();
mkdir $outside or die;
open($fh, '>', "$outside/keep") or die;
close $fh;
symlink($outside, "$dir/node2/link") or die;
mtm_ok('destroy', 'sandbox', 'destroy', $dir);
ok(!-e $dir, 'the directory is gone');
ok(-e "$outside/keep", 'a symbolic link was not followed');
ok(kill(0, $pid), 'the stranger still lives');
is(scalar(map { processes_in("$dir/node$_") } 1 .. 3), 0, 'no server is left');
$stranger->kill_kill;

# ---- a creation that fails half-way leaves nothing ----
my $broken = scratch_name();
mtm_fails('a setting that the server rejects', 2, qr/the server of node 1 did not start.*work_mem.*was removed/s,
	'sandbox', 'create', $broken, '--port', $BASE_PORT, '--set', 'work_mem=lots');
ok(!-e $broken, 'the directory is gone');

mkdir $broken or die;
mtm_fails('the same in a directory that was there', 2, qr/did not start/,
	'sandbox', 'create', $broken, '--port', $BASE_PORT, '--set', 'work_mem=lots');
is_deeply([ glob("$broken/*"), glob("$broken/.s*") ], [], 'it is empty again');

is((mtm('sandbox', 'create', $broken, '--port', $BASE_PORT, '--set', 'work_mem=lots', '--keep'))[0], 2, 'with --keep');
ok(-e "$broken/node1.log", 'the log is kept');
mtm_ok('destroy of the rest', 'sandbox', 'destroy', $broken);

# interrupted
my $half = start([ $MTM, 'sandbox', 'create', $broken, '--port', $BASE_PORT ], '>', '/dev/null', '2>', \$err);
poll_until(sub { -e "$broken/node1/PG_VERSION" });
kill 'TERM', $half->{KIDS}[0]{PID};
finish($half);
is($half->full_result(0) >> 8, 7, 'interrupted: exit code');
ok(!-e $broken, 'interrupted: the directory is gone') or diag($err);
is(scalar(map { processes_in("$broken/node$_") } 1 .. 3), 0, 'interrupted: no server is left');

done_testing();
