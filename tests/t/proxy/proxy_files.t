# The proxies' files by "mtm proxy config": written, compared, reloaded; and
# passwords, which are in none of them.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(as_server_user free_ports pg_program run_as_server short_tempdir);
use Digest::MD5 qw(md5_hex);
use IO::Socket::UNIX;
use Test::More;
use Time::HiRes qw(sleep time);

my $c = MtmCluster->new(cluster => 'standard', http => 1);
my $dir = short_tempdir();
chmod 0777, $dir;
my $port = free_ports(6);
my @haproxy = ('--listen', '127.0.0.1', '--haproxy-port', $port, '--admin-socket', "$dir/admin.sock");

sub config { my ($program, @options) = @_; return $c->command('proxy', 'config', $program, '-d', $c->uri(1), @options); }

sub slurp
{
	my ($file) = @_;
	open my $f, '<', $file or return '';
	local $/;
	return scalar(<$f>) // '';
}

sub spew
{
	my ($file, $text) = @_;
	open my $f, '>', $file or die "$file: $!";
	print $f $text;
	close $f or die "$file: $!";
	return;
}

# --- write and compare ---------------------------------------------------

for my $case ([ 'haproxy', "$dir/haproxy.cfg", @haproxy ],
	[ 'pgbouncer', "$dir/pgbouncer.ini", '--haproxy-port', $port, '--port', $port + 4, '--auth-file', "$dir/userlist.txt" ])
{
	my ($program, $file, @options) = @$case;
	spew("$dir/userlist.txt", '');
	my ($code, $text) = config($program, @options, '--diff', $file);
	isnt($code, 0, "$program: a file that is not there is no equal");
	($code, $text) = config($program, @options, '--write', $file);
	is($code, 0, "$program: written") or diag($text);
	my $made = slurp($file);
	like($made, qr/^\S.*Made by "mtm proxy config $program"/m, "$program: says who made it");
	($code, $text) = config($program, @options, '--diff', $file);
	is($code, 0, "$program: equal") or diag($text);

	# as editors save it
	spew($file, $made =~ s/\n/\r\n/gr);
	is((config($program, @options, '--diff', $file))[0], 0, "$program: lines that end in CR LF are no difference");
	is((config($program, @options, '--write', $file))[0], 0, "$program: nor a reason to write");
	like(slurp($file), qr/\r\n/, "$program: the file stays as it is");
	spew($file, substr $made, 0, -1);
	is((config($program, @options, '--diff', $file))[0], $program eq 'haproxy' ? 8 : 0,
		"$program: a last line without an end is a difference only where the program refuses it");
	spew($file, "\x{ef}\x{bb}\x{bf}$made");
	($code, $text) = config($program, @options, '--diff', $file);
	is($code, 8, "$program: a byte-order mark is a difference");
	like($text, qr/byte-order mark/, "$program: which cannot be seen, hence is told");
	rename $file, "$file.real";
	symlink "$file.real", $file or die $!;
	is((config($program, @options, '--write', $file))[0], 0, "$program: written through a symbolic link");
	ok(-l $file && slurp($file) eq $made, "$program: which is one still");
	unlink $file;
	rename "$file.real", $file;

	spew($file, $made =~ s/^(.*retries|.*pool_mode).*\n//mr);
	($code, $text) = config($program, @options, '--diff', $file);
	is($code, 8, "$program: a lost line is a difference");
	like($text, qr/^\+.*(retries|pool_mode)/m, "$program: which is shown");
	my $edited = slurp($file);
	like(join(' ', config($program, @options, '--write', $file)), qr/^6 .*has been edited.*--overwrite/s, "$program: an edited file is refused");
	is(slurp($file), $edited, "$program: and stays as it was");
	is((config($program, @options, '--write', $file, '--overwrite'))[0], 0, "$program: --overwrite replaces it");
	is(slurp($file) . slurp("$file.before-mtm"), $made . $edited, "$program: and keeps a copy");
	unlink "$file.before-mtm";

	is((config($program, (map { $_ eq $port ? 999 : $_ } @options), '--write', $file))[0], 0, "$program: an unedited file is replaced");
	ok(slurp($file) =~ /[:=]999\b/ && !-e "$file.before-mtm", "$program: without a copy");

	# as release 1.7 wrote it
	my $unsigned = slurp($file) =~ s/^.*Checksum.*\n//mr =~ s/^max_db_connections.*\n//mr;
	spew($file, $unsigned . ($program eq 'haproxy' ? "    maxconn 50\n" : "stats_users = watcher\n"));
	like(join(' ', config($program, @options, '--write', $file)), qr/^6 .*edited line that begins with "(maxconn|stats_users)"/s,
		"$program: without a checksum, an added line is noticed");
	spew($file, $unsigned =~ s/(timeout client|query_wait_timeout =) \w+/$1 7/r);
	is((config($program, @options, '--write', $file))[0], 6, "$program: and so is a changed one");
	spew($file, $unsigned);
	like(join(' ', config($program, @options, '--write', $file)), qr/^0 .*had no checksum/s, "$program: otherwise it is replaced");
	is(slurp($file) . slurp("$file.before-mtm"), $made . $unsigned, "$program: with a copy");
	unlink "$file.before-mtm";
	spew($file, $made =~ s/^.*Checksum.*\n//mr);
	is((config($program, @options, '--diff', $file))[0], 0, "$program: the missing checksum alone is no difference");

	spew($file, "# somebody's own\n");
	($code, $text) = config($program, @options, '--write', $file);
	isnt($code, 0, "$program: somebody's own file is left alone");
	like($text, qr/--overwrite/, "$program: and the way to overwrite it told");
	is(slurp($file), "# somebody's own\n", "$program: it is as it was");
	is((config($program, @options, '--write', $file, '--force'))[0], 0, "$program: --force overwrites it");
	is(slurp($file), $made, "$program: with what it should be");
	is(slurp("$file.before-mtm"), "# somebody's own\n", "$program: and keeps it beside");

	# as "apt-get install" leaves it: dpkg knows the sum of what the package brought
	{
		local $ENV{DPKG_ADMINDIR} = "$dir/dpkg";
		mkdir "$dir/dpkg";
		mkdir "$dir/dpkg/$_" for qw(info updates);
		spew($file, "# the package's\n");
		spew("$dir/dpkg/status", "Package: $program\nStatus: install ok installed\nMaintainer: x <x\@example.org>\nArchitecture: all\n"
			. "Version: 1\nConffiles:\n $file.other d41d8cd98f00b204e9800998ecf8427e\n $file " . md5_hex("# the package's\n") . "\nDescription: x\n");
		spew($file, "# the package's\n# and a line of somebody\n");
		isnt((config($program, @options, '--write', $file))[0], 0, "$program: the package's file with a change is left alone");
		spew($file, "# the package's\n");
		($code, $text) = config($program, @options, '--write', $file);
		is($code, 0, "$program: without one it is replaced") or diag($text);
		is(slurp($file), $made, "$program: by the cluster's");
		is(slurp("$file.before-mtm.2"), "# the package's\n", "$program: and stays beside it");
		like($text, qr/\Q$file.before-mtm.2\E/, "$program: which is told");
	}
	isnt((config($program, @options, '--write', "$dir/no/such"))[0], 0, "$program: a folder that is not there is an error");
}

# --- the cancel script ---------------------------------------------------

like(slurp("$dir/haproxy.cfg"), qr{^    lua-load "\Q$dir\E/mtm-cancel\.lua"$}m, 'a standard cluster gets the cancel script');
like(slurp("$dir/mtm-cancel.lua"), qr/register_service/, 'next to the configuration');
spew("$dir/printed.cfg", (config('haproxy', @haproxy))[1]);
unlike(slurp("$dir/printed.cfg"), qr/lua/, 'a printed configuration needs no second file');
is(system('haproxy', '-c', '-q', '-f', "$dir/printed.cfg"), 0, 'and is valid');
is((config('haproxy', @haproxy, '--write', "$dir/printed.cfg", '--cancel-script', qq{$dir/a "\$b\n.lua}))[0], 0, 'a script elsewhere');
is((config('haproxy', @haproxy, '--diff', "$dir/printed.cfg"))[0], 0, 'stays there');
mkdir "$dir/own";
spew("$dir/own/haproxy.cfg", "# somebody's own\n");
config('haproxy', @haproxy, '--write', "$dir/own/haproxy.cfg");
ok(!-e "$dir/own/mtm-cancel.lua", 'a refused configuration leaves no script');

# --- PgBouncer's choices -------------------------------------------------

my $said;

# Generates one file again and again; returns its pooling mode and sizes
sub pooling
{
	$said = join ' ', config('pgbouncer', '--write', "$dir/pools.ini", @_);
	return join ' ', slurp("$dir/pools.ini") =~ /^(?:pool_mode|max_client_conn|default_pool_size|max_db_connections) = (.*)/mg;
}

# 100 connections, less 3 for superusers, 3 for each other node and 8 spare ones
is(pooling(), 'session 1000 83 83', 'a standard cluster pools sessions, as many as a node can take');
unlike($said, qr/warning/, 'without a warning');
like(slurp("$dir/pools.ini"), qr/^home_readers = \S+ port=5435 dbname=home$/m, 'other databases have names for the readers too');
is(pooling('--pool-size', 90, '--max-clients', 200), 'session 200 90 90', 'options set the sizes');
like($said, qr/room for 83 clients/, 'with a warning if they are too large');
is(pooling('--port', 7000), 'session 200 90 90', 'the file keeps them');
is(pooling('--pool-mode', 'transaction'), 'transaction 1000 20', 'but not for another mode');
unlike($said, qr/warning/, 'which was asked for');
is(pooling(), 'transaction 1000 20', 'the file keeps its mode');
like($said, qr/^0 .*same advisory lock.*--pool-mode session/s, 'with a warning about transaction pooling');

sub mark_standard
{
	my ($value) = @_;
	$c->query(1, "ALTER SYSTEM SET multimaster.standard = $value");
	$c->query(1, 'SELECT pg_reload_conf()');
	poll_until(sub { $c->query(1, 'SHOW multimaster.standard') eq $value }) or timed_out('the setting was not reloaded');
	return;
}

mark_standard('off');
like((config('pgbouncer'))[1], qr/same advisory lock.*--pool-size 83.*^pool_mode = transaction$/ms, 'another strict cluster gets that mode and warning');
config('haproxy', @haproxy, '--write', "$dir/strict.cfg");
like(slurp("$dir/strict.cfg"), qr/^(?!.*lua).*frontend writer/s, 'and no cancel script');
mark_standard('on');

pooling('--client-tls-cert', '/a/pool.crt');
like($said, qr/^1 .*needs both/, 'a certificate without its key is refused');
pooling('--server-tls-ca', "/a\nauth_type = trust");
like($said, qr/^1 .*cannot be a value/s, 'and so is a line break in a file name');

$c->query(1, 'CREATE DATABASE home_writer');
$c->query(1, 'CREATE DATABASE "a = b"');
$c->home->query(1, "SELECT mtm.set_new_databases('local')");
$c->sync;
$c->query(3, 'CREATE DATABASE legacy');
$c->home->query(1, "SELECT mtm.set_new_databases('replicated')");
pooling();
unlike(slurp("$dir/pools.ini"), qr/^(home_writer|a) = /m, 'no entry hides a database, or has a name that PgBouncer would misread');
like($said, qr/not replicated on node 3: "legacy"/, 'a local database is named, also if only another node has it');
like((config('haproxy', @haproxy))[1], qr/not replicated on node 3: "legacy"/, 'for HAProxy too');
$c->query(1, 'CREATE DATABASE mydb_readers');
mark_standard('off');
like((config('pgbouncer'))[1], qr/^(?!.*^mydb_readers = ).*"mydb_readers" does not lead to database "mydb"/ms, 'no entry hides a database in a cluster that is not standard either');
mark_standard('on');
$c->query(1, 'DROP DATABASE mydb_readers');
$c->query(3, 'DROP DATABASE legacy');
$c->query(1, "DROP DATABASE $_") for 'home_writer', '"a = b"';

# --- a reload keeps the pin ----------------------------------------------

# Without the endpoint the writer is pinned by a stick table
my $cfg = "$dir/pinned.cfg";
$c->query(1, 'CREATE ROLE mtm_check LOGIN');
$c->sync;
my ($code, $text) = config('haproxy', @haproxy, '--no-endpoint', '--write', $cfg);
is($code, 0, 'without the endpoint: written') or diag($text);
# an ordinary user can't give up root's rights
spew($cfg, slurp($cfg) =~ s/^ *(chroot|user|group) .*\n//mgr) if $> != 0;
my $started = time;
my $master = fork // die "fork: $!";
if ($master == 0)
{
	open STDOUT, '>', "$dir/haproxy.log";
	open STDERR, '>&', \*STDOUT;
	exec 'haproxy', '-W', '-f', $cfg, '-p', "$dir/haproxy.pid" or exit 127;
}
END
{
	my $status = $?;
	if ($master)
	{
		kill 'TERM', $master;
		waitpid $master, 0;
	}
	$? = $status;
}

my ($user) = $c->uri(1) =~ /user=(\w+)/;
my $writer = 'host=127.0.0.1 port=' . ($port + 1) . " dbname=mydb user=$user connect_timeout=3";
sub on { my $node = qx(psql -XAtq -d '$writer' -c 'SELECT mtm.my_node_id()' 2>&1); chomp $node; return $node; }
# Its process ids: the newest is last
sub workers { my @pids = split ' ', qx(ps -o pid= --ppid $master); return $pids[-1] // 0; }

ok(poll_until(sub { on() eq '1' }), 'clients are on node 1') or diag(on(), slurp("$dir/haproxy.log"));
$c->stop(1);
ok(poll_until(sub { on() eq '2' }), 'node 1 is stopped: they are on node 2') or diag(on());
$c->start(1);
ok($c->wait_online, 'node 1 is back');
sleep 2;
is(on(), '2', 'the pin stays');

# A process hands its table on only when it has given up hope, for 5 s each, that
# a former one and a peer teach it
sleep 0.1 while time < $started + 11;
# The former process hands the table to the new one after it has begun to serve;
# until then it may be the former one that answers here
sub pinned
{
	my $socket = IO::Socket::UNIX->new(Peer => "$dir/admin.sock") or return 0;
	print $socket "show info;show table writer_nodes\n";
	local $/;
	my $answer = <$socket> // '';
	return $answer =~ /^Pid: (\d+)$/m && $1 == workers() && $answer =~ /server_id=2/;
}
for my $round (1 .. 3)
{
	my $workers = workers();
	kill 'USR2', $master;
	ok(poll_until(sub { workers() ne $workers }), "reload $round: a new process serves");
	ok(poll_until(\&pinned), "reload $round: and knows the pin");
	my $elsewhere = grep { on() ne '2' } 1 .. 10;
	is($elsewhere, 0, "reload $round: clients stay where they are");
}

# --- passwords -----------------------------------------------------------

SKIP:
{
	skip 'pgbouncer is not installed', 12 unless grep { -x "$_/pgbouncer" } '/usr/sbin', '/usr/bin';
	my $secret = 'correct horse 4711';
	$c->query(1, "SET password_encryption = 'scram-sha-256'; CREATE ROLE app LOGIN PASSWORD '$secret'");
	$c->sync;
	my $list = "$dir/secret.txt";

	# as the manual says
	is(system('sh', '-c', qq{umask 077; psql -XAtq -d '@{[ $c->uri(1) ]}' > $list -c "
		SELECT format('\\"%s\\" \\"%s\\"', rolname, rolpassword) FROM pg_authid WHERE rolpassword IS NOT NULL"}), 0,
		'the list of secrets');
	is((stat $list)[2] & 077, 0, 'is nobody else\'s to read');
	chown scalar getpwnam('postgres'), -1, $list if $> == 0;
	unlike(slurp($list), qr/\Q$secret\E/, 'and holds no password');
	my $ini = "$dir/bouncer.ini";
	($code, $text) = config('pgbouncer', '--listen', '127.0.0.1', '--haproxy-port', $port, '--port', $port + 4,
		'--auth-file', $list, '--admin-users', 'app', '--write', $ini);
	is($code, 0, 'PgBouncer accepts its file') or diag($text);
	# the folders of a Debian service belong to another user than ours
	spew($ini, slurp($ini) =~ s{^(logfile|pidfile|unix_socket_dir) *=.*$}{"$1 = " . ($1 eq 'unix_socket_dir' ? '' : "$dir/$1")}mger);
	chmod 0644, $ini;
	my $bouncer = fork // die "fork: $!";
	if ($bouncer == 0)
	{
		open STDOUT, '>', "$dir/bouncer.log";
		open STDERR, '>&', \*STDOUT;
		exec as_server_user('pgbouncer', '-q', $ini) or exit 127;
	}
	my $app = 'host=127.0.0.1 port=' . ($port + 4) . ' dbname=mydb_writer user=app connect_timeout=3';
	local $ENV{PGPASSWORD} = $secret;
	my $answer = '';
	ok(poll_until(sub { ($answer = qx(psql -XAtq -d '$app' -c 'SELECT 42' 2>&1)) eq "42\n" }),
		'the right password leads through both proxies') or diag($answer, slurp("$dir/bouncer.log"));
	{
		local $ENV{PGPASSWORD} = 'wrong';
		like(qx(psql -XAtq -d '$app' -c 'SELECT 42' 2>&1), qr/FATAL/, 'a wrong one does not');
	}
	my @told = grep { slurp($_) =~ /\Q$secret\E|SCRAM-SHA-256/ } glob("$dir/*.cfg $dir/*.ini $dir/*.log $dir/logfile"),
		glob('/proc/[0-9]*/cmdline');
	is(join(' ', @told), '', 'no file, log or process argument tells a secret');

	# what mtm itself needs is told apart from what is wrong with the way
	my $console = 'host=127.0.0.1 port=' . ($port + 4) . ' user=app';
	my @check = ('proxy', 'check', '-d', $c->uri(1) =~ s/user=\w+/user=app/r, '--pgbouncer', $console);
	{
		local $ENV{PGPASSWORD};
		delete $ENV{PGPASSWORD};
		local $ENV{PGPASSFILE} = "$dir/pgpass";
		spew("$dir/pgpass", '127.0.0.1:' . ($port + 4) . ":pgbouncer:app:$secret\n");
		chmod 0600, "$dir/pgpass";
		($code, $text) = $c->command(@check);
		is($code, 4, 'mtm proxy check without a password for the clients\' way');
		like($text, qr/^client -> pgbouncer .* wrong .*This is mtm's own login, as app: provide the password in PGPASSWORD/m, 'says whose it is');
	}

	# A role that was made on each server has a secret on each; here made so behind the cluster's back
	my $data = $c->data_directory(3);
	my ($at) = $c->uri(3) =~ /port=(\d+)/;
	$c->stop(3);
	run_as_server(pg_program('pg_ctl'), '-D', $data, '-w', '-s', '-l', "$data/apart.log", '-o', "-c shared_preload_libraries=''", 'start');
	qx(psql -XAtq -d "host=127.0.0.1 port=$at dbname=postgres user=$user" -c "ALTER ROLE app PASSWORD '$secret'" 2>&1);
	run_as_server(pg_program('pg_ctl'), '-D', $data, '-w', '-s', 'stop');
	$c->start(3);
	ok($c->wait_online, 'node 3 is back with another secret');
	($code, $text) = $c->command('proxy', 'check', '-d', $c->uri(1), '--pgbouncer', $console);
	like($text, qr/^secrets +node 3 +wrong +they differ from node 1 for app, .*ALTER ROLE/m, 'mtm proxy check finds that') or diag($text);
	$c->query(1, "ALTER ROLE app PASSWORD '$secret'");
	$c->sync;
	unlike(($c->command('proxy', 'check', '-d', $c->uri(1), '--pgbouncer', $console))[1], qr/^secrets/m, 'and what it advises helps');

	kill 'TERM', split(' ', qx(ps -o pid= --ppid $bouncer)), $bouncer;
	waitpid $bouncer, 0;
}

done_testing();
