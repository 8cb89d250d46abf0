# One command makes a standby a cluster like the lost one, with TLS, SCRAM, today's settings and backups.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server short_tempdir);

plan skip_all => 'pgbackrest is not installed' if system('pgbackrest version > /dev/null 2>&1') != 0;

my $top = short_tempdir();
my %port = map { $_ => free_ports(1) } qw(old far plain added async_old async_far);

chown((getpwnam 'postgres')[ 2, 3 ], $top) if $> == 0;
@ENV{qw(PGPASSWORD PGBACKREST_CONFIG)} = ('secret', "$top/backrest.conf");

sub uri { return "host=127.0.0.1 port=$port{$_[0]} user=postgres sslmode=verify-full sslrootcert=$top/pki/ca.crt dbname=" . ($_[1] // 'shop'); }
sub control { my ($name, @words) = @_; return system(as_server_user('env', "PGBACKREST_CONFIG=$top/backrest.conf", pg_program('pg_ctl'), '-s', '-D', "$top/$name", @words)); }
sub promote { my ($name, $host) = @_; return (qw(standby promote --new-cluster --host), $host, '--dir', "$top/$name"); }
sub cluster_id { my ($name) = @_; return psql_ok(uri($name), 'SELECT left(cluster_id::text, 8) FROM mtm.status()'); }
sub is_backed_up { my $record = "$top/$_[0]/pg_multimaster/backup"; my $id = cluster_id($_[0]); return poll_until(sub { -e $record && slurp($record) =~ /$id.*state = done/s }); }
END { local $?; control($_, qw(stop -m immediate)) for grep { -e "$top/$_/postmaster.pid" } keys %port; }

system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
run_as_server('sh', '-ec', <<"END");
cd $top
printf '%s\\n' '[global]' repo1-path=$top/repo repo1-retention-full=2 lock-path=$top/lock log-level-file=off compress-type=none start-fast=y > backrest.conf
echo secret > password
@{[ pg_program('initdb') ]} -N -U postgres --auth-local=trust --auth-host=scram-sha-256 --pwfile=password old
./mtm cert init-ca pki
./mtm cert issue pki db --host 127.0.0.1 --install old
printf '%s\\n' port=$port{old} ssl=on "unix_socket_directories='$top'" >> old/postgresql.conf
printf '%s\\n' archive_mode=on "archive_command='$top/mtm backup pgbackrest-push %p'" >> old/postgresql.conf
cp -a old async_old
printf '%s\\n' port=$port{async_old} shared_preload_libraries=multimaster max_worker_processes=32 >> async_old/postgresql.conf
END
control('old', '-l', "$top/old.log", 'start');
mtm_ok('a cluster', qw(cluster create --standard --role links --yes), 'a=' . uri('old'));
mtm_ok('a standby', qw(standby create --tls --slot --from), uri('old'), '--dir', "$top/far", '--port', $port{far}, '--listen', '127.0.0.1,127.0.0.2');
psql_ok(uri('old'), 'CREATE DATABASE billing');
psql_ok(uri('old', 'billing'), 'CREATE TABLE t (id serial PRIMARY KEY)', 'INSERT INTO t DEFAULT VALUES');
psql_ok(uri('old'), 'CREATE DATABASE closed');
psql_ok(uri('old', 'closed'), 'CREATE TABLE t (id serial PRIMARY KEY)', 'INSERT INTO t SELECT FROM generate_series(1, 50)');
psql_ok(uri('old'), 'ALTER DATABASE closed ALLOW_CONNECTIONS false');
mtm_ok('a second standby', qw(standby create --tls --from), uri('old'), '--dir', "$top/plain", '--port', $port{plain});
psql_ok(uri('old'), "SELECT mtm.set_hba('host all intruder all reject')");
mtm_ok('a setting', qw(config set shared_buffers=37MB -d), uri('old'));
ok(poll_until(sub { (psql(uri('far'), 'TABLE mtm.standby_state'))[1] =~ /37MB/ }), 'reaches the standby');
my $password = "SELECT md5(rolpassword) FROM pg_authid WHERE rolname = 'links'";
my $before = psql_ok(uri('old'), $password);
my $former = cluster_id('old');
control('old', qw(stop -m immediate));

mtm_is('a plain promotion', 0, qr/database "closed" allows no connections/, qw(standby promote --dir), "$top/plain");
control('plain', qw(stop -m immediate));

mtm_is('a wrong host', 3, qr/could not log in.*Nothing was changed/s, promote('far', '127.0.0.9'));
mtm_is('a name that the certificate lacks', 3, qr/does not match host name.*Nothing was changed/s, promote('far', '127.0.0.2'));
is(psql_ok(uri('far'), 'SELECT pg_is_in_recovery()'), 't', 'it is still a standby');
note(mtm_ok("promotion $_", qw(standby promote --new-cluster --host 127.0.0.1 --dir), "$top/far")) for 1, 2;
is(psql_ok(uri('far'), $password), $before, 'the nodes keep their password');
like(psql_ok(uri('far'), 'SELECT conninfo FROM mtm.nodes()'), qr/user='?links.*verify-full/, 'their role and TLS');
is(psql_ok(uri('far'), 'SHOW shared_buffers'), '37MB', 'the setting is in effect');
like(slurp("$top/far/pg_hba.conf"), qr/intruder/, 'and the access rule');
like(psql_ok(uri('far'), 'SHOW mtm.ancestors'), qr/^$former\@\d+$/, 'it knows its ancestor');
ok(is_backed_up('far'), 'it is backed up');
mtm_is('its status', 0, qr/This is a standard cluster/, qw(status --wait -d), uri('far'));
mtm_ok('a second node', qw(node add --host 127.0.0.1 --from), uri('far'), '--dir', "$top/added", '--port', $port{added});
psql_ok(uri('added', 'billing'), 'INSERT INTO t DEFAULT VALUES');
is(psql_ok(uri('far', 'billing'), 'SELECT count(*) FROM t'), 2, 'replicates the further database');
is(psql_ok(uri('added'), "SELECT datallowconn FROM pg_database WHERE datname = 'closed'"), 'f', 'a database that allowed no connections still allows none');
psql_ok(uri('far'), 'ALTER DATABASE closed ALLOW_CONNECTIONS true');
psql_ok(uri($_, 'closed'), 'INSERT INTO t SELECT FROM generate_series(1, 50)') for qw(far added);
is(psql_ok(uri('far', 'closed'), 'SELECT count(*) FROM t'), 150, 'and is replicated, with right sequences');

control($_, qw(stop -m immediate)) for qw(far added);

control('async_old', '-l', "$top/async_old.log", 'start');
psql_ok(uri('async_old', 'postgres'), 'CREATE DATABASE shop', "CREATE ROLE links SUPERUSER LOGIN PASSWORD 'links'");
psql_ok(uri('async_old'), 'CREATE EXTENSION multimaster', "SELECT mtm.create_cluster('a', '@{[ uri('async_old') ]} user=links password=links', 'shops')");
mtm_ok('an asynchronous standby', qw(standby create --tls --slot --from), uri('async_old'), '--dir', "$top/async_far", '--port', $port{async_far});
ok(poll_until(sub { (psql(uri('async_far'), 'TABLE mtm.standby_state'))[1] =~ /pgbackrest-push/ }), 'knows of the backups');
$former = cluster_id('async_old');
control('async_old', qw(stop -m immediate));
for ([ '1i host all links all reject', 3, qr/nodes could not log in.*pg_hba.conf.*Nothing was changed/s ], [ '1d', 0, qr/node of a new cluster/ ])
{
	my ($edit, $code, $message) = @$_;
	run_as_server('sed', '-i', $edit, "$top/async_far/pg_hba.conf");
	control('async_far', 'reload');
	poll_until(sub { !(psql(uri('async_far') . ' user=links password=links', 'SELECT 1'))[0] == !$code }) or die 'no reload';
	mtm_is("promotion after the edit $edit", $code, $message, promote('async_far', '127.0.0.1'));
}
like(psql_ok(uri('async_far'), 'SHOW mtm.ancestors'), qr/^$former\@\d+$/, 'it knows its ancestor');
ok(is_backed_up('async_far'), 'and is backed up without a manual restart');

done_testing();
