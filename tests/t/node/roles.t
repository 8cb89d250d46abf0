# Who may call each function of the extensions, and how nodes whose role is not a superuser
# recognize each other.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmFunctionRights;
use MtmServer qw(pg_program run_as_server);
use MtmSession;
use Test::More;

my $c = MtmCluster->new(nodes => 2, referee => 1, in_home => 1);

sub leader
{
	my $id;
	poll_until(sub { ($id = ($c->try(1, 'SELECT leader_id FROM mtm.status()'))[0]) =~ /^[12]$/ }) or timed_out('no node leads');
	return $id;
}

sub login { my ($member, $role) = @_; return MtmSession->new($c->uri($member) . " user=$role"); }

# With a service file of its own.  The sandbox would not pass the variable on.
sub start_with_service
{
	my ($member) = @_;
	my $data = "$c->{dir}/" . ($member eq 'referee' ? 'referee' : "node$member");
	open my $file, '>', "$data.services" or die $!;
	print $file "[peer]\nuser=from_$member\n";
	chmod 0644, $file;
	close $file or die $!;
	return run_as_server('env', "PGSERVICEFILE=$data.services", pg_program('pg_ctl'), '-ws', '-D', $data, '-l', "$data.log", 'start');
}

sub links_are
{
	my ($member, $roles, $name) = @_;
	my $query = "SELECT string_agg(usename, ' ' ORDER BY query) FROM pg_stat_activity WHERE query LIKE 'link of node %'";
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { ($c->try_anyway($member, $query))[0] eq $roles }), $name);
}

# Only a superuser could forward this to the leader
sub switch_to
{
	my ($member, $option) = @_;
	$c->wait_online(1, 2, 'referee') or timed_out('the members are not online');
	return $c->query(leader(), sprintf q{SELECT mtm.alter_node(%d, '%s')}, $member eq 'referee' ? 3 : $member, $c->uri($member) =~ s/user=\S+/$option/r);
}

create_roles($c, $_) for 1, 'referee';
$c->query(1, 'CREATE EXTENSION bdr');
$c->sync;
$c->set_leader(1);
switch_to($_, 'user=member') for 2, 'referee';
links_are($_, 'member member', "$_ accepts a role that it learns of only over that link") for 2, 'referee';
ok($c->wait_online(1, 2, 'referee'), 'all are online');

# ---- every function ----

function_rights_hold($c, $_) for 2, 'referee';
is(join(' ', functions_not_found()), '', 'all listed functions exist');

# ---- the sessions of another node: each role gets what PostgreSQL gives it there ----

$c->query(1, 'CREATE ROLE signaler LOGIN IN ROLE pg_signal_backend');
$c->sync;
my %victim = map { $_ => login(2, $_) } qw(ordinary postgres);
my %pid = map { $_ => $victim{$_}->query('SELECT pg_backend_pid()') } keys %victim;
for my $role (qw(ordinary monitor signaler postgres))
{
	my ($far, $near) = map { login($_, $role) } 1, 2;
	for my $of (sort keys %pid)
	{
		my $select = 'SELECT datname, usename, client_addr, backend_start, query, backend_type FROM';
		is($far->query("$select mtm.sessions WHERE (node, pid) = (2, $pid{$of})"), $near->query("$select pg_stat_activity WHERE pid = $pid{$of}"),
			"what $role sees of $of");
		is($far->state("SELECT mtm.cancel_backend(2, $pid{$of})"), $near->state("SELECT pg_cancel_backend($pid{$of})"), "whether $role may signal $of");
	}
}
my $ordinary = login(1, 'ordinary');
$victim{ordinary}->send('SELECT pg_sleep(600)');
ok(poll_until(sub { $ordinary->query("SELECT mtm.cancel_backend(node, pid) FROM mtm.sessions WHERE wait_event = 'PgSleep'") eq 't' }), 'a cancel is sent');
is($victim{ordinary}->received_state, '57014', 'and arrives');
is($ordinary->state("SELECT mtm.terminate_backend(2, $pid{postgres})"), '42501', "a superuser's session is protected");
is($c->query(1, "SELECT mtm.terminate_backend(2, $_)"), 't', 'a session is terminated') for values %pid;
ok(poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE pid IN ($pid{ordinary}, $pid{postgres})") == 0 }), 'they are gone');
is($c->query(1, "SELECT mtm.terminate_backend(2, $pid{ordinary})"), 'f', 'a second attempt finds nothing');
is($ordinary->state('SELECT mtm.cancel_backend(3, 1)'), '22023', 'a referee has no sessions');
$ordinary->close;
is($c->query(1, "SELECT count(*) > 0, count(datname), count(state) FROM mtm.sessions WHERE query ^@ 'link of node'"), 't|0|0',
	'a query that ends the clients of a database, or the idle ones, spares the links');

# ---- other ways to pass for a member ----

my $act = 'SELECT mtm.cancel_build(0)';
$c->query(1, "GRANT member, pg_write_all_data TO capture; ALTER ROLE capture SET statement_timeout = '1h';
	CREATE FUNCTION as_member() RETURNS void SECURITY DEFINER LANGUAGE sql AS '$act'; ALTER FUNCTION as_member OWNER TO member");
$c->sync;
my $capture = login(2, 'capture application_name=multimaster');
is($capture->query('SHOW statement_timeout'), '1h', "a node's name does not override the settings of a role");
is($capture->state('DELETE FROM mtm.subscription_progress'), '55000', "nor open the extension's tables");
is($capture->state($_), '42501', "refused: $_") for 'CALL mtm.peer_link(1, 0, 0)', $act, 'SELECT as_member()', "SET ROLE member; $act";
like(($c->try(2, "SET ROLE capture; $act"))[1], qr/^42501/, "a superuser's session does not lend its rights");
is(login(2, 'member')->state("SELECT mtm.queue_statement(1, 'postgres', '$_', 0, '{}')"), '42501', "the nodes' role cannot queue $_")
	for 'ALTER ROLE member SUPERUSER', 'REINDEX TABLE t; ALTER ROLE member SUPERUSER';
like(($c->try(1, 'ALTER ROLE member NOREPLICATION'))[1], qr/^55006/, "the nodes' role keeps REPLICATION");

# ---- the nodes' role keeps its privileges, however it got them ----

my $db = $c->home_name;
$c->query(1, "CREATE ROLE entry ROLE member; GRANT CONNECT ON DATABASE $db TO entry, capture");
my $admin = $c->session(1);
for my $sql ('REVOKE entry FROM member', 'DROP OWNED BY entry', 'REVOKE USAGE ON SCHEMA mtm FROM PUBLIC',
	'REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA mtm FROM PUBLIC', 'REVOKE ALL ON ROUTINE mtm.peer_link FROM PUBLIC',
	'ALTER ROLE member RENAME TO other', 'ALTER ROLE member NOLOGIN',
	$c->query(1, 'SHOW server_version_num') < 160000 ? 'ALTER ROLE member NOINHERIT' : 'GRANT entry TO member WITH INHERIT false')
{
	$admin->query("BEGIN; REVOKE CONNECT ON DATABASE $db FROM PUBLIC");
	is($admin->state($sql) . $admin->state('ROLLBACK'), '55006', "refused: $sql");
}
is($admin->state("BEGIN; SET LOCAL allow_system_table_mods = on; UPDATE pg_proc SET proacl = '{postgres=X/postgres}' WHERE proname = 'cancel_build';
	REVOKE entry FROM member") . $admin->state('ROLLBACK'), '', 'a privilege that is already missing blocks no other statement');
like(($c->try(leader(), sprintf q{SELECT mtm.alter_node(2, '%s user=ordinary')}, $c->uri(2)))[1], qr/^55000.*lacks REPLICATION\./s,
	'the nodes cannot switch to a role that could not link');

# ---- what needs a superuser says so, before it changes anything ----

for my $command ([ 'rebuild', '--dir', $c->data_directory(1), '--yes', '--allow-online' ], [ 'add', '--dir', "$c->{dir}/new", '--host', '127.0.0.1', '--port', MtmServer::free_ports(1) ])
{
	like(($c->command('node', @$command, '--from', $c->uri(2)))[1], qr/node 2 is not a superuser.*ALTER ROLE/s, "node $command->[0] is refused");
}

sub edit_hba
{
	my ($script, $admits) = @_;
	run_as_server('sed', '-i', $script, $c->data_directory(2) . '/pg_hba.conf');
	$c->query(2, 'SELECT pg_reload_conf()');
	return poll_until(sub { (replication_command('user=member', 'SELECT') == 0) == $admits }) || timed_out('pg_hba.conf is not reloaded');
}
edit_hba('1i host all member all reject', 0);
like(($c->command(qw(node rebuild --yes --allow-online --dir), $c->data_directory(1), '--from', $c->uri(2)))[1],
	qr/could not check whether.*rejects connection.*unable to join/s, 'so is a rebuild that cannot check the role');
edit_hba('1d', 1);
is($c->query(1, "SELECT count(*) FROM mtm.nodes() WHERE state = 'online'"), 3, 'all members are still online');
like(($c->mtm('cluster', 'verify'))[1], qr/connection strings must be a superuser/, 'cluster verify names the cause');
$c->set_leader(2);
like(($c->try(1, 'SELECT mtm.alter_node(1, conninfo) FROM mtm.nodes() WHERE id = 1'))[1], qr/not a superuser.*Call the function on node 2/s,
	'a follower names the leader');

sub replication_command
{
	my ($options, $command) = @_;
	return (MtmCluster::run_program(pg_program('psql'), '-Xc', $command, $c->uri(2) . " $options"))[0];
}
my $borrow = 'replication=database application_name=multimaster options=\' --multimaster_borrow_slot=on\'';
is(replication_command("user=capture replication=$_", 'IDENTIFY_SYSTEM'), 0, "REPLICATION is enough for replication=$_") for qw(true database);
is(replication_command("user=member $borrow", 'SELECT'), 0, 'a member can borrow a WAL sender slot');
isnt(replication_command("user=capture $borrow", 'SELECT'), 0, 'another role cannot');

# ---- the user name is not in the connection string, and differs between the servers ----

$c->query(1, join '; ', map { "CREATE ROLE from_$_ LOGIN REPLICATION" } 1, 2, 'referee');
$c->sync;
$c->stop;
start_with_service($_) for 1, 2, 'referee';
switch_to(2, 'service=peer');
links_are(2, 'from_1 from_referee', 'each member links with the role of its service file');
ok($c->wait_online, 'the nodes are online');
is(($c->try(1, $_))[1], '', $_) for 'ALTER TABLE t ADD x int', 'VACUUM FULL t';
like(($c->try(1, "ALTER ROLE from_1 $_"))[1], qr/^55006/, "a role from a service file is guarded against $_") for 'NOLOGIN', 'CONNECTION LIMIT 0';
is(login(2, 'from_2')->state($act), '', 'a node can log in to itself');
is(login(2, $_)->state('CALL mtm.peer_link(1, 0, 0)'), '42501', "$_ is refused") for qw(capture member);

# ---- the role changes while a member is down ----

$c->stop('referee');
ok($c->wait_online, 'the nodes work without the referee');
$c->query(leader(), sprintf q{SELECT mtm.alter_node(2, '%s')}, $c->uri(2));
$c->stop(2);
$c->stop(1);
start_with_service($_) for 2, 'referee';
links_are(2, 'postgres', 'it comes back with the former role, and learns the new one');
ok($c->wait_online(2, 'referee'), 'the two form a majority');
start_with_service(1);
ok($c->wait_online, 'all are online again');

done_testing();
