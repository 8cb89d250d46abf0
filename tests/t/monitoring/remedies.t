# The remedies for nodes that are down, disabled or unable to return work as "mtm status" prints them.
# No command takes a node down while the status says that it would not return.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmRemedy;
use MtmServer qw(run_as_server);
use Test::More;

my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=5s']);
my @sandbox = ('--sandbox', $c->{dir});
my %dir = map { $_ => $c->data_directory($_) } $c->nodes;
my $rows = 0;

sub shell { my ($node, $command) = @_; return run_as_server('sh', '-ec', "cd $dir{$node}; $command"); }
sub reload { my ($node) = @_; return $c->query($node, 'SELECT pg_reload_conf()'); }
sub insert { my ($node) = @_; return $c->query($node, 'INSERT INTO t VALUES (' . ++$rows . ')'); }
sub start_anyway { my ($node) = @_; return $c->command('sandbox', 'start', $c->{dir}, $node, '--quiet', '--timeout', 1); }
sub facts { return join ' ', map { $c->query($_, 'SELECT pg_postmaster_start_time(), service FROM mtm.status()') } $c->nodes; }

# The commands that take node 3 out of service.  The last argument is the exit code of the restart.
sub all_refuse
{
	my ($pattern, $restart_code) = @_;
	my $before = facts();

	local $Test::Builder::Level = $Test::Builder::Level + 1;
	mtm_is('cluster restart', $restart_code, $pattern, qw(cluster restart), @sandbox);
	mtm_is("@$_", 6, $pattern, @$_, @sandbox) for [qw(node drain 3)], [qw(switchover --from 3)], [qw(node maintenance 3 --ignore-sessions)];
	return is(facts(), $before, 'no node was drained or restarted');
}

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY); CREATE ROLE clerk LOGIN');

# --- a node would not start ---

for my $case (
	[ q{sed -i '/^shared_preload_libraries/d' postgresql.conf postgresql.auto.conf}, qr/stop replicating: shared_preload_libraries/ ],
	[ q{echo 'a secret typo' >> postgresql.conf}, qr/not start: .*postgresql.conf, line \d+/ ],
	[ q{echo 'host all' >> pg_hba.conf}, qr/not start: pg_hba.conf, line \d+/ ],
	[ q{echo 'port = 1' >> postgresql.auto.conf}, qr/listen on another port/ ],
	[ q{echo 'wal_keep_segments = 8' >> postgresql.conf}, qr{not start: \S*node3/postgresql.conf, line \d+: unrecognized} ],
	[ q{echo '# no rules' > pg_hba.conf}, qr/not start: pg_hba.conf has no rules/ ],
	[ q{echo "hba_file = '/missing'" >> postgresql.conf}, qr{not start: could not read "/missing"} ],
	[ q{echo 'unix_socket_group = missing' >> postgresql.conf}, qr/not start: group "missing"/, q{echo "unix_socket_group = ''" >> postgresql.conf} ],
	[ q{chmod 0 pg_hba.conf}, qr/not start: could not read ".*pg_hba.conf": Permission denied/ ],
	[ q{chmod 755 .}, qr/not start: its data directory must have mode/, 'chmod 700 .' ],
	[ q{rmdir pg_snapshots}, qr/not start: could not read "pg_snapshots"/, 'mkdir pg_snapshots' ],
	[ q{touch backup_label}, qr/not rejoin, because .* "backup_label"/, 'rm backup_label' ],
	[ q{sed -i '/^port\b/d' *.conf}, qr/listen on another port/ ],
	[ q{printf "logging_collector = on\nlog_directory = '/missing/log'\n" >> postgresql.auto.conf}, qr{not start: could not write to "/missing/log"},
		q{tar xf ../good.tar; echo 'logging_collector = off' >> postgresql.conf} ],
	[ q{echo "unix_socket_directories = '/missing'" >> postgresql.auto.conf}, qr{not start: could not write to "/missing"} ],
	[ q{echo "listen_addresses = '192.0.2.1'" >> postgresql.auto.conf}, qr/not be reachable: listen_addresses/ ],
	[ q{mkdir ../gone; mv pg_multimaster/log/*.seg ../gone}, qr/not rejoin without a rebuild/, 'mv ../gone/* pg_multimaster/log' ],
	[ q{touch standby.signal}, qr/not rejoin, because .* "standby.signal"/, 'rm standby.signal' ])
{
	my ($edit, $pattern, $undo) = @$case;

	shell(3, "tar cf ../good.tar *.conf; $edit");
	reload(3);
	like(await_problem($c, 'start_obstacle', node => 3)->{problem}, qr/^After a restart, node 3 would $pattern/, '... with its cause');
	mtm_is('the status', 4, qr/\A(?!.*cluster restart).*would not return after a restart/s, 'status', @sandbox);
	is($c->query(3, "SET ROLE clerk; SELECT text FROM mtm.problems() WHERE code = 'start_obstacle'"),
		'After a restart, node 3 would not work with its configuration.', 'an ordinary role sees no details');
	follow_remedy($c, 'start_obstacle', first => sub { shell(3, $undo // 'tar xf ../good.tar') });
}

for my $setting (qw(session_preload_libraries local_preload_libraries))
{
	shell(3, "echo '$setting = missing' >> postgresql.auto.conf");
	reload(3);
	like(await_problem($c, 'start_obstacle', node => 3)->{problem}, qr/would refuse all clients.*missing/, "a missing library in $setting");
	isnt((psql($c->uri(3), 'SELECT 1'))[0], 0, '... keeps clients out');
	follow_remedy($c, 'start_obstacle', on => $c->uri(3) . " options=-c$setting=", first => sub { shell(3, 'tar xf ../good.tar') });
}

# A rolling restart needs all nodes
$c->end_absence;

# Without a reload, the commands find it before the background check does.
shell(3, q{echo "shared_preload_libraries = 'multimaster, missing'" >> postgresql.auto.conf});
all_refuse(qr/node 3 would not start.*missing/s, 2);
mtm_is('another node may go', 0, qr/Nothing was done/, qw(switchover --from 2 --dry-run), @sandbox);
mtm_is('and this one by request', 0, qr/Nothing was done/, qw(switchover --from 3 --dry-run --allow-downtime), @sandbox);
follow_remedy($c, 'start_obstacle', first => sub { shell(3, 'tar xf ../good.tar') });

# --- a node could not log in again, although only the others have been reloaded ---

$c->home->query(1, 'CREATE ROLE link SUPERUSER LOGIN');
$c->home->query(1, "SELECT mtm.alter_node(2, conninfo || ' user=link') FROM mtm.nodes() WHERE id = 2");
poll_until(sub { $c->query(2, "SELECT count(DISTINCT application_name) FROM pg_stat_activity WHERE usename = 'link' AND application_name ~ 'node'") == 2 })
  or timed_out('the links do not use the new role');
$c->wait_online or timed_out('the nodes are not connected');
shell(2, q{cp pg_hba.conf ../good.hba; sed -i '1i host all link 127.0.0.1/32 reject' pg_hba.conf});
reload(2);
poll_until(sub { (psql($c->uri(2) . ' user=link', 'SELECT 1'))[0] != 0 }) or timed_out('the rule has no effect');
all_refuse(qr/login_fails: Node \d still has its link to node 2/, 6);

# --- and once it has been restarted, the others cannot connect ---

$c->stop(2);
start_anyway(2);
follow_remedy($c, 'link_rejected', node => 2, on => $c->home->uri(1), fill => { '...' => $c->home->uri(2) =~ s/'/''/gr });
shell(2, 'cp ../good.hba pg_hba.conf');
reload(2);

# --- settings ---

$c->query(2, $_) for "ALTER SYSTEM SET max_files_per_process = 900", 'SELECT pg_reload_conf()';
like(follow_remedy($c, 'restart_pending'), qr/Restarted node 2\./, 'only that node was restarted');

$c->set_leader(2);
$c->query(2, $_) for 'ALTER SYSTEM SET default_transaction_read_only = on', 'SELECT pg_reload_conf()';
follow_remedy($c, 'writer_read_only');
$c->query(2, $_) for 'ALTER SYSTEM RESET default_transaction_read_only', 'SELECT pg_reload_conf()';
mtm_ok('it returns to service', qw(node undrain 2), @sandbox);

if ($c->is_standard)
{
	$c->home->query(1, "SELECT mtm.set_new_databases('local')");
	follow_remedy($c, 'not_standard');

	$c->query(3, 'ALTER SYSTEM SET max_worker_processes = 11');
	$c->stop(3);
	$c->start(3);
	follow_remedy($c, 'too_few_workers');
}

# --- nodes that are down or disabled ---

$c->kill(3);
insert(1);
follow_remedy($c, 'unreachable', status => \@sandbox);

$c->script(1, <<'SQL');
CREATE FUNCTION held() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
	WHILE (pg_stat_file('hold', true)).size IS NOT NULL LOOP PERFORM pg_sleep(0.05); END LOOP;
	RETURN NULL;
END $$;
CREATE TRIGGER held AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION held();
ALTER TABLE t ENABLE REPLICA TRIGGER held;
SQL
$c->query(3, 'ALTER SYSTEM SET multimaster.trigger_timeout = 0');
$c->stop(3);
insert(1);
shell(3, 'touch hold');
start_anyway(3);
follow_remedy($c, 'catching_up', first => sub { shell(3, 'rm hold') });

$c->stop(3);
shell(3, 'chmod 0 pg_multimaster/log');
start_anyway(3);
follow_remedy($c, 'disabled', status => \@sandbox, first => sub { shell(3, 'chmod 700 pg_multimaster/log') });

$c->stop(3);
insert(1);
shell(3, 'printf rotten > pg_multimaster/log/vote');
start_anyway(3);
like(await_problem($c, 'rebuild_needed', node => 3, ask => $_)->{remedy}, qr/mtm node rebuild 3/, "... as seen from node $_") for 2, 3;
follow_remedy($c, 'rebuild_needed');

$c->kill(3);
insert(2);
follow_remedy($c, 'unreachable', field => 'to_replace');
$c->everywhere_is('SELECT count(*) FROM t', $rows, 'no row is lost');

# --- nodes that are lost ---

$c->kill(3);
follow_remedy($c, 'unreachable', field => 'if_lost');
start_anyway(3);
follow_remedy($c, 'dropped', ask => 3, on => $c->home->uri(3) . ' options=-cmultimaster.allow_stale_reads=on', exit => 2);
is($c->query(3, 'INSERT INTO t VALUES (0); SELECT count(*) FROM t'), $rows + 1, 'it is a standalone server with its data');
$c->stop(3);

insert(1);
$c->sync(1, 2);
$c->kill(2);
follow_remedy($c, 'isolated', field => 'if_lost');
insert(1);
is($c->query(1, 'SELECT count(*) FROM t'), $rows, 'the survivor commits');

done_testing();
