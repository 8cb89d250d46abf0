# By default a sandbox admits only its creator, by whichever port or socket, and its commands still work.
use strict;
use warnings;

use IPC::Run qw(run timeout);
use MtmCli;
use Test::More;

plan skip_all => 'needs root, to act as another user' unless $> == 0;
delete $ENV{MTM_SANDBOX_AUTH};
chdir '/' or die;

# Returns the output, or the error message.
sub output_of
{
	my (@command) = @_;
	my $text;

	run(\@command, '<', \undef, '>&', \$text, timeout($TIMEOUT));
	chomp $text;
	return $text;
}

sub sql
{
	my ($conninfo, $query, @prefix) = @_;

	return output_of(@prefix, 'psql', '-XAtqw', '-d', $conninfo, '-c', $query);
}

my @stranger = qw(runuser -u nobody --);
my $dir = scratch_name();
my $port = $BASE_PORT;

mtm_fails('a comma in the name', 2, qr/has a comma/, 'sandbox', 'create', "$dir,2");
{
	local $ENV{MTM_SANDBOX_AUTH} = 'Trust';
	mtm_fails('a misspelt variable', 1, qr/MTM_SANDBOX_AUTH "Trust" is not one of: password trust/,
		'sandbox', 'create', $dir);
}

# The directory exists already, and is open to all.
mkdir $dir or die;
chmod 0777, $dir or die;
mtm_ok('create', 'sandbox', 'create', $dir, '--standard', '--referee', '--proxy', '--port', $port);
my @uris = split /\n/, mtm_ok('uri', 'sandbox', 'uri', $dir);
my @pooled = split /\n/, mtm_ok('uri --proxy', 'sandbox', 'uri', $dir, '--proxy');

my %ports = ('node 1' => $port, 'node 2' => $port + 1, 'the referee' => $port + 2, HAProxy => $port + 6,
	PgBouncer => $port + 9);
foreach my $name (sort keys %ports)
{
	my $database = $name eq 'the referee' ? 'postgres' : 'mydb';
	my $conninfo = "host=127.0.0.1 port=$ports{$name} dbname=$database user=postgres";

	# HAProxy needs a moment to find a healthy node.
	ok(poll_until(sub { sql("$conninfo passfile=$dir/pgpass", 'SELECT 42') eq '42' }), "$name takes the password");
	like(sql($conninfo, 'SELECT 42', @stranger), qr/no password supplied/, "$name refuses a user without it");
	like(sql("$conninfo password=postgres", 'SELECT 42', @stranger), qr/authentication failed/, 'and a wrong one');
}
like(sql("host=127.0.0.1 port=$port user=postgres replication=true", 'IDENTIFY_SYSTEM', @stranger),
	qr/no password supplied/, 'a replication connection needs it too');
like(sql($uris[0], 'SELECT 42', @stranger), qr/Permission denied/, 'the printed string is of no use to another user');
like(sql($pooled[0], 'SELECT 42', @stranger), qr/no password supplied/, 'nor is that of the proxies');
like(output_of(@stranger, 'cat', "$dir/node1.log"), qr/Permission denied/, 'who cannot read the logs either');

my $place = scratch_name();
mkdir $place, 0755 or die;
system('install', '-m', '755', $MTM, "$place/mtm") == 0 or die;
like(output_of(@stranger, "$place/mtm", 'sandbox', 'uri', $dir), qr/belongs to the user postgres/,
	'and is told whose sandbox it is');

my ($password) = output_of('cat', "$dir/pgpass") =~ /:([0-9a-f]{64})$/ or die 'no password';
is(output_of('grep', '-rlF', '-D', 'skip', $password, $dir) =~ s{\Q$dir/}{}gr =~ s/^(?:pgpass|pgbouncer.userlist.txt)\n?//gmr,
	'', 'the password is only in the two files that need it');

sql($uris[0], 'CREATE ROLE alice LOGIN; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)');
is(sql($uris[1], 'TABLE t'), 1, 'the printed strings work, and the nodes replicate');
is(sql("$uris[1] user=alice", 'SELECT current_user'), 'alice', 'also for a role without a password');
is(sql($_, 'TABLE t'), 1, 'and through the proxies') foreach @pooled;

mtm_ok('a command that visits all nodes', 'config', 'set', 'work_mem=9MB', '-d', $uris[0]);
is(sql($uris[1], 'SHOW work_mem'), '9MB', 'reaches the other one');
mtm_ok('a command that uses the proxies', 'node', 'drain', 2, '--sandbox', $dir);
mtm_ok('and its opposite', 'node', 'undrain', 2, '--sandbox', $dir);
mtm_ok('stop', 'sandbox', 'stop', $dir);
mtm_ok('the links log in again after a restart', 'sandbox', 'start', $dir, '--wait');
mtm_ok('destroy', 'sandbox', 'destroy', $dir);

# A copy of a node has its sockets in a directory that others can enter.
mtm_ok('create again', 'sandbox', 'create', $dir, '--standard', '--nodes', 2, '--port', $port);
chomp(my $uri = mtm_ok('uri', 'sandbox', 'uri', $dir, 1));
chown scalar(getpwnam 'postgres'), -1, $place or die;
mtm_ok('a node is added', 'node', 'add', '--from', $uri, '--dir', "$place/three", '--host', '127.0.0.1',
	'--port', $port + 10);
my $third = "port=@{[ $port + 10 ]} dbname=mydb user=postgres";
my ($sockets) = sql("host=127.0.0.1 $third passfile=$dir/pgpass", 'SHOW unix_socket_directories') =~ m{(/[^",]+)};
like(sql("host=127.0.0.1 $third", 'SELECT 42', @stranger), qr/no password supplied/, 'it asks for the password');
like(sql("host=$sockets $third", 'SELECT 42', @stranger), qr/Permission denied/, 'and its socket is closed to others');
mtm_ok('all three are online', 'status', '--wait', '-d', $uri);
mtm_ok('destroy', 'sandbox', 'destroy', $dir);

mtm_ok('--auth trust', 'sandbox', 'create', $dir, '--standard', '--nodes', 2, '--auth', 'trust', '--port', $port);
is(sql("host=$_ port=$port dbname=mydb user=postgres", 'SELECT 42', @stranger), 42, "admits any user at $_")
  foreach '127.0.0.1', $dir;

done_testing();

END
{
	local $? = 0;
	my $pid = defined $place && -e "$place/three/postmaster.pid" && output_of('head', '-1', "$place/three/postmaster.pid");

	kill 'QUIT', $pid if $pid;
}
