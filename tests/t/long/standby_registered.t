# The cluster watches its registered standbys.  They adopt its settings, never replay another node's WAL,
# and are promoted only when no node accepts writes.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmHttp;
use MtmRemedy;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);

my $c = MtmCluster->new(nodes => 3, set => ['multimaster.heartbeat_recv_timeout=5s']);
my %port = map { $_ => free_ports(2) } qw(far paused cut);

sub dir { return "$c->{dir}.$_[0]"; }
sub uri { return "host=127.0.0.1 port=$port{$_[0]} user=postgres dbname=mydb"; }
sub health { return http_status($port{ $_[0] } + 1, '/replica'); }
sub answers { my ($name, $sql, $wanted) = @_; return poll_until(sub { (psql(uri($name), $sql))[1] eq $wanted }); }
sub control { my ($name, $verb) = @_; return system(as_server_user(pg_program('pg_ctl'), '-s', '-D', dir($name), '-l', dir($name) . '.mtm/server.log', $verb)); }

sub problems_are
{
	my ($node, $wanted) = @_;
	my $sql = q{SELECT string_agg(split_part(text, '"', 2) || ' ' || code, ', ' ORDER BY text) FROM mtm.problems() WHERE code ~ '^standby'};
	poll_until(sub { $c->query($node, $sql) eq $wanted });
	return is($c->query($node, $sql), $wanted, "node $node reports '$wanted'");
}

sub set_connections
{
	my ($value) = @_;
	mtm_ok("max_connections=$value", 'config', 'set', "max_connections=$value", '-d', $c->uri(1));
	$c->stop(3);
	$c->start(3);
	$c->wait_online or die 'node 3 does not return';
	$c->query(2, "INSERT INTO t (v) VALUES ($value)");
	return;
}

$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY, v int)');
for my $name (sort keys %port)
{
	mtm_ok("standby $name", qw(standby create --slot --from), $c->uri(3), '--name', $name, '--dir', dir($name), '--port', $port{$name});
	psql_ok(uri($name), 'ALTER SYSTEM SET multimaster.http_port = ' . ($port{$name} + 1), 'SELECT pg_reload_conf()');
}
$c->query(1, 'ALTER ROLE paused RESET ALL');
mtm_ok('an unrecorded standby is registered', qw(standby register --dir), dir('paused'));

# --- settings

control('cut', 'stop');
for my $value (230, 120)
{
	set_connections($value);
	ok(answers('far', "SELECT count(*) FROM t WHERE v = $value", 1), 'the standby goes on');
}
control('cut', 'start');
ok(answers($_, 'SELECT count(*) FROM t', 2), "and so does $_") for qw(cut paused);

# --- diagnosis

psql_ok(uri('paused'), 'SELECT pg_wal_replay_pause()');
$c->query(3, 'ALTER ROLE cut NOLOGIN');
$c->query(3, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE usename = 'cut'");
problems_are($_, 'cut standby_disconnected, paused standby_frozen') for 1 .. 3;
ok(poll_until(sub { health($_) == 503 }), "the health check of $_ fails") for qw(cut paused);
mtm_is('verify names the cause', 4, qr/NOT OK: .*not permitted to log in/, qw(standby verify --timeout 1 --dir), dir('cut'));
is(health('far'), 200, 'an idle cluster is no lag');
isnt((mtm('status', '-d', $c->uri(1)))[0], 0, 'the status fails');
follow_remedy($c, 'standby_frozen', fill => { DATADIR => dir('paused') }, exit => 4, first => sub { psql_ok(uri('paused'), 'SELECT pg_wal_replay_resume()') });
control('cut', 'stop');
mtm_is('a connected standby is not forgotten', 6, qr/still connected/, qw(standby forget far -d), $c->uri(1));
follow_remedy($c, 'standby_disconnected', field => 'if_lost');
problems_are(2, '');

# --- the source is replaced, by a copy of a former standby of its own

my $newest = $c->home->query(3, "SELECT mtm.add_node('host=127.0.0.1 port=$port{paused}')");
$c->query(3, "SELECT pg_drop_replication_slot('paused')");
mtm_ok('another standby', qw(standby create --name orphan --from), $c->uri(3), '--dir', dir('orphan'), '--port', $port{cut});
$c->stop(3);
mtm_is('no promotion beside the other nodes', 6, qr/node 1 is still running/, qw(standby promote --dir), dir('far'));
mtm_ok('a rebuild', qw(node rebuild --yes --from), uri('paused'), '--dir', "$c->{dir}/node3");
problems_are(1, 'far standby_orphaned, orphan standby_orphaned');
ok(poll_until(sub { slurp(dir('far') . '.mtm/server.log') =~ /not the one that the standby was copied from/ }), 'the new server refuses it');
mtm_is('verify names the cause', 8, qr/not the server that the standby was copied from/, qw(standby verify --dir), dir('far'));
mtm_is('rejoin does not try its WAL', 0, qr/WAL of node 3 does not continue/, qw(standby rejoin --dir), dir('far'));
problems_are(1, 'orphan standby_orphaned');
follow_remedy($c, 'standby_orphaned', fill => { DATADIR => dir('orphan'), CONNINFO => "'" . $c->uri(2) . "'" });
mtm_ok('it is not needed any more', qw(standby remove --dir), dir('orphan'));
problems_are(1, '');

# --- promotion

$c->query(2, 'INSERT INTO t (v) SELECT generate_series(1, 500)');
ok(answers('far', 'SELECT count(*) FROM t', 502), 'it follows again');
mtm_ok('a setting', qw(config set work_mem=37MB -d), $c->uri(1));
ok(poll_until(sub { (psql(uri('far') . ' dbname=' . $c->home->query(1, 'SELECT current_database()'), 'TABLE mtm.standby_state'))[1] =~ /37MB/ }), 'arrives');

# Without the option, it does not restart itself.
run_as_server('sed', '-i', 's/ options=-cmtm.history=[-0-9A-Fa-f]*//', dir('far') . '/postgresql.auto.conf');
control('far', 'reload');
set_connections(260);
ok(answers('far', 'SELECT pg_get_wal_replay_pause_state()', 'paused'), 'an unregistered standby freezes');
mtm_is('verify names the setting', 4, qr/primary has max_connections = 260/, qw(standby verify --dir), dir('far'));
$c->compare_nodes;
$c->stop;
$c->start(1);
poll_until(sub { ($c->try_anyway(1, 'SELECT status FROM mtm.status()'))[0] eq 'isolated' }) or timed_out('node 1 is not isolated');
run_as_server('sed', '-i', '1i host all all all reject', dir('paused') . '/pg_hba.conf');
control('paused', 'reload');
ok(poll_until(sub { (psql(uri('paused'), 'SELECT 1'))[0] != 0 }), 'the newest node refuses logins');
mtm_is('and counts as alive', 6, qr/node $newest is still running/, qw(standby promote --dir), dir('far'));
control('paused', 'stop');
mtm_is('promotion beside a minority', 0, qr/node 1 accepts no writes/, qw(standby promote --dir), dir('far'));
is(psql_ok(uri('far'), "SELECT count(*), nextval('t_id_seq') > max(id), current_setting('work_mem') FROM t"), '503|t|37MB',
	'with all rows, a right sequence and the setting');

diag(substr(slurp(dir('far') . '.mtm/server.log'), -5000)) if !Test::More->builder->is_passing;
done_testing();
