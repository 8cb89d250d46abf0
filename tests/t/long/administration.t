# Administration of servers that have passwords, service files, included rules and command-line
# settings, and what the status reports about their archivers, slots and rebuilds.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use JSON::PP;
use MtmCommand;
use MtmHttp;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

my $http = free_ports(1);
my @conf = ('wal_level = logical', 'fsync = off', 'multimaster.heartbeat_recv_timeout = 5s', 'idle_session_timeout = 3s');
my ($east, $west) = map { MtmServer->new(conf => \@conf, stopped => 1) } 1, 2;
my $top = $east->{dir};
my %port = map { $_ => free_ports(1) } 3, 4;
my ($one, $two) = map { $_->uri('shop') } $east, $west;
my $bin = pg_program('');

sub shell { return run_as_server('sh', '-ec', "cd $top; PATH=$bin:\$PATH; $_[0]"); }
sub uri { return "host=127.0.0.1 port=$port{$_[0]} dbname=shop user=postgres"; }
sub add { my ($n, @more) = @_; return ('node', 'add', '--dir', "$top/n$n", '--host', '127.0.0.1', '--port', $port{$n}, @more); }

sub metric_is
{
	my ($name, $value) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { http_get($http, '/metrics')->{body} =~ /^$name\{.*\} $value$/m }), "$name is $value");
}

END { local $?; shell("pg_ctl -D n$_ -m immediate stop") for grep { -e "$top/n$_/postmaster.pid" } keys %port; }

shell(q{mkdir -p 'etc/hba d'; echo '@more' > 'etc/hba d/users'; echo postgres > 'etc/hba d/more'; rm data/pg_hba.conf
	printf '%s\n' 'local all all trust' 'host all @"hba d/users" all trust' 'host all all all scram-sha-256' > etc/pg_hba.conf
	openssl req -x509 -days 365 -newkey rsa:2048 -nodes -subj /CN=127.0.0.1 -keyout key -out crt});
$_->append_conf('ssl = on', "ssl_cert_file = '$top/crt'", "ssl_key_file = '$top/key'") for $east, $west;
$east->append_conf("hba_file = '$top/etc/pg_hba.conf'", 'archive_mode = on', "archive_command = 'test ! -e $top/full'");
shell("pg_ctl -D data -l log -o '-c max_connections=133 -c work_mem=7MB -c multimaster.http_port=$http' start");

# Only the caller can read it
$ENV{PGSERVICEFILE} = "$top/services";
open my $file, '>', $ENV{PGSERVICEFILE} or die $!;
print $file "[$_->[0]]\nhost=127.0.0.1\nport=$_->[1]{port}\ndbname=shop\nuser=postgres\n" for [ east => $east ], [ west => $west ];
print $file "[dba]\nhost=127.0.0.1\nport=$east->{port}\ndbname=shop\nuser=dba\npassword=s3cret\n[broken]\nhost=127.0.0.1\nnonsense\n";
close $file;
chmod 0600, $ENV{PGSERVICEFILE};

# --- cluster create ---

my @create = ('cluster', 'create', 'east=service=east', 'w<st=service=west', '--yes');
my $supervisor = fork // die $!;
exec as_server_user('sh', '-c', "cd /; exec ${bin}postgres -D $west->{data} >> $west->{dir}/log 2>&1") if $supervisor == 0;
ok(poll_until(sub { (psql($west->uri, 'SELECT'))[0] == 0 }), 'a server runs under a supervisor');
mtm_is('which has to restart it', 7, qr/w<st: restart it now/, @create, '--timeout', 2);
$west->restart;
waitpid $supervisor, 0;
{
	local @ENV{qw(PGSSLMODE PGSSLROOTCERT)} = ('verify-full', "$top/crt");
	mtm_ok('cluster create with services', @create);
}
is(psql_ok($one, "SELECT count(*) FROM mtm.nodes() WHERE conninfo ~ 'verify-full'"), 2, 'the nodes verify certificates too');
mtm_is('names', 0, qr/ east\n.* w<st\n/, 'status', '--wait', '-d', $two);
like(http_get($http, '/', accept => 'text/html')->{body}, qr{<i>w&lt;st</i>}, 'also on the page');
like((psql($one, "ALTER SYSTEM SET multimaster.node_names = 'east'"))[1], qr/Expected node IDs/, 'a malformed list is refused');

# --- node add ---

mtm_is("service $_", 1, qr/could not use service "$_"/, add(3, '--from', "service=$_")) for 'missing', 'broken';
mtm_is('--listen without the host', 1, qr/must include 127.0.0.1/, add(3, '--from', $one, '--listen', '127.0.0.2'));
psql_ok($east->uri, "CREATE SUBSCRIPTION s CONNECTION 'host=$top port=1' PUBLICATION p WITH (connect = false)", 'ALTER SUBSCRIPTION s ENABLE');
unlike(mtm_is('a subscription', 2, qr/"s" in database "postgres"/, add(3, '--from', $one)), qr/copying/, 'is found before the copy');
mtm_is('and before a rebuild', 2, qr/has subscriptions/, 'node', 'rebuild', '--dir', $west->{data}, '--from', $one, '--yes', '--force');
psql_ok($east->uri, 'ALTER SUBSCRIPTION s DISABLE', 'ALTER SUBSCRIPTION s SET (slot_name = NONE)', 'DROP SUBSCRIPTION s');

psql_ok($one, "CREATE ROLE dba SUPERUSER LOGIN PASSWORD 's3cret'");
mtm_until_step('KILL', 1, 'standby.signal', '^$', add(3, '--from', $one));
shell("mv n3 interrupted; pg_basebackup -d '$two' -D n3 -c fast -N");
mtm_is('a backup in place of an interrupted copy', 6, qr/no longer the copy/, add(3, '--from', $one));
like(shell('pg_verifybackup n3; rm -r n3; mv interrupted n3'), qr/successfully verified/, 'is left intact');

my $said = mtm_is('node add', 0, qr/earlier attempt.*node 3 is online/s, add(3, '--from', 1, '-d', 'service=dba', '--max-rate', '10M'));
unlike($said . slurp("$top/n3.mtm/standby.conf"), qr/s3cret/, "the service's password is neither shown nor stored");
is(psql_ok(uri(3), map { "SHOW $_" } qw(max_connections work_mem listen_addresses)), "133\n7MB\n127.0.0.1", "it has its source's settings");
unlike(slurp("$top/n3/pg_hba.conf") . slurp("$top/n3/postgresql.auto.conf"), qr/standby_n3|mtm_standby|primary_conninfo/, 'and none of a standby');
{
	local $ENV{PGSERVICE} = 'east';
	mtm_ok('PGSERVICE and --listen', add(4, '--from', 'dbname=shop', '--listen', '127.0.0.2,127.0.0.1'));
}
is(psql_ok(uri(4), 'SHOW listen_addresses'), '127.0.0.2,127.0.0.1', 'it listens there');

# --- node rebuild, while a lower ID is free ---

shell('pg_ctl -D n3 stop');
ok(poll_until(sub { mtm('status', '-d', $one) =~ /if its data is lost: mtm node rebuild 3 / }), 'status suggests a rebuild');
psql_ok($one, 'SELECT mtm.drop_node(3)', 'SELECT mtm.free_number(3)', 'CREATE TABLE t AS SELECT 1 AS a', 'CREATE UNLOGGED TABLE u AS TABLE t');
my $path = psql_ok($one, "SELECT pg_relation_filepath('t')");
my @rebuild = ('node', 'rebuild', '--dir', "$top/n4", '--from', $one, '--yes', '--force');
shell("pg_ctl -D n4 stop; chmod -R g+rX n4; rm -f n4/$path");
mtm_until_step('KILL', 1, 'standby.signal', '^$', @rebuild);
metric_is('mtm_unfinished_rebuilds', 1);
like(http_get($http, '/status')->{body}, qr/"degraded".*rebuild of node 4/, 'the page reports the rebuild');
mtm_ok('which is resumed', @rebuild);
is(psql_ok(uri(4), 'SELECT mtm.my_node_id(), count(*) FROM u'), '4|0', 'the node keeps its ID, and unlogged tables are empty');
is((stat "$top/n4/$path")[2] & 0777, 0640, 'new files have group access');
metric_is('mtm_unfinished_rebuilds', 0);

# --- slots and the archiver ---

psql_ok($_, "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')") for $one, $two;
mtm_is('slots of the same name', 0, qr/2 +logical slot +cdc +inactive.*Nodes 1 and 2 .*"cdc".*loses changes/s, 'status', '--wait', '-d', uri(4));
metric_is('mtm_stalled_slots', 0);
psql_ok($one, ('INSERT INTO t VALUES (2)', 'SELECT pg_switch_wal()') x 2);
unlike(mtm_is('a stalled slot', 4, qr/"cdc" on node 1 is inactive/, 'status', '-d', $two), qr/works/, 'is not called healthy');
is(decode_json(mtm_ok('it does not stop a rolling restart', 'status', '--wait', '--json', '-d', $two))->{health}, 'degraded', 'but is reported');
metric_is('mtm_stalled_slots', 1);
is(http_status($http, '/read-write'), 200, 'the node still gets clients');
psql_ok($_, "SELECT pg_drop_replication_slot('cdc')") for $one, $two;

shell('touch full');
psql_ok($one, 'INSERT INTO t VALUES (3)', 'SELECT pg_switch_wal()');
metric_is('mtm_archiving_failed', 1);
mtm_is('a failing archiver', 4, qr/Node 1 cannot archive/, 'status', '-d', $two);
shell('rm full');
psql_ok($one, 'INSERT INTO t VALUES (4)', 'SELECT pg_switch_wal()');
metric_is('mtm_archiving_failed', 0);
mtm_is('all is well again', 0, qr/the cluster works.*1 +archiving +up to/s, 'status', '-d', $two);

psql_ok($one, "ALTER SYSTEM SET archive_command = ''");
shell('pg_ctl -D data -l log restart');
mtm_ok('an archiver that neither works nor fails', 'status', '--wait', '-d', $one);
psql_ok($one, 'INSERT INTO t VALUES (5)', 'SELECT pg_switch_wal()');
shell('touch -c -d "1 hour ago" data/pg_wal/archive_status/*.ready');
mtm_is('is noticed', 4, qr/Node 1 cannot archive/, 'status', '-d', $one);

# --- an added node that was given up ---

shell('pg_ctl -D n4 stop');
$west->stop;
ok(poll_until(sub { mtm('status', '-d', $one) =~ /is isolated/ }), 'the majority is lost');
mtm_ok('force-quorum', 'cluster', 'force-quorum', '-d', $one, '--yes');
shell('pg_ctl -D n4 -l n4.log start');
ok(poll_until(sub { mtm('status', '-d', uri(4)) =~ /given up.*^ +4 +disabled .*:$port{'4'} \(asked\)/ms }), 'the node lists itself')
  or diag(scalar mtm('status', '-d', uri(4)));
mtm_is('and is rebuilt without --host', 0, qr/node 4 is online again/, @rebuild);

done_testing();
