#!/usr/bin/perl
# A hot standby over TLS: docs/standby.md, "Create a standby", and docs/tls.md.
#
# What their reader wants: a copy of the database next to the web server, fed
# over TLS, checked by comparing positions.  And what can go wrong with that.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin", "$FindBin::Bin/../t";
use Test::More;

use MtmCommand;
use MtmServer qw(free_ports short_tempdir as_server_user);

my $admin = 'admin-password-4711';
my $dir = short_tempdir();
chmod 0777, $dir;
my $pki = "$dir/pki";
my $standby = "$dir/s1";
my $standby_port = free_ports(1);

# --- certificates --------------------------------------------------------

my $said = mtm_ok('an authority', 'cert', 'init-ca', $pki);
like($said, qr/valid until \d{4}-\d\d-\d\d .*\(36\d\d days\)/, 'its end is named');
is((stat "$pki/ca.key")[2] & 0777, 0600, 'its key is for its owner only');
mtm_is('a second authority in the same place', 6, qr/a certificate authority already exists/, 'cert', 'init-ca', $pki);
mtm_is('a certificate that would outlive it', 6, qr/would outlive it/, 'cert', 'issue', $pki, 'db1', '--days', '9999');
mtm_is('a place that is no data directory', 2, qr/not a data directory/, 'cert', 'issue', $pki, 'db1', '--install', $pki);

my $primary = MtmServer->new(stopped => 1, conf => [ 'wal_log_hints = on', 'log_statement = all' ]);
my $port = $primary->{port};
mtm_ok('a certificate, installed', 'cert', 'issue', $pki, 'db1', '--host', 'localhost', '--install', $primary->{data});
is((stat "$primary->{data}/server.key")[2] & 0777, 0600, 'the key in the data directory is for its owner only');
is((stat "$primary->{data}/server.key")[4], (stat $primary->{data})[4], 'who is the owner of the data directory');
$primary->append_conf('ssl = on');

# A line as the seed has it, of the kind that lets everybody in
$primary->write_hba('local all all trust', 'hostssl all postgres 127.0.0.1/32 scram-sha-256',
	'host replication all 127.0.0.1/32 trust', 'host replication all ::1/128 trust');
$primary->start;
my $local = "host=$primary->{dir} port=$port user=postgres dbname=postgres";
psql_ok($local, "ALTER ROLE postgres PASSWORD '$admin'", 'CREATE TABLE production (id int PRIMARY KEY, what text)',
	"INSERT INTO production SELECT i, 'row ' || i FROM generate_series(1, 1000) i");
my $from = "host=localhost port=$port user=postgres dbname=postgres";
my @create = ('standby', 'create', '--from', $from, '--dir', $standby, '--tls', '--slot', '--port', $standby_port);

# --- what is refused, and leaves nothing ---------------------------------

{
	delete local $ENV{PGPASSWORD};
	mtm_is('no password', 3, qr/password/, @create, '--ca', "$pki/ca.crt");
	mtm_is('no password for status', 3, qr/The password comes from PGPASSWORD/, 'status', '-d', $from);
	mtm_is('a password in the arguments', 1, qr/list of processes/, 'standby', 'create', '--from', "$from password=x",
		'--dir', $standby, '--port', $standby_port);
}
$ENV{PGPASSWORD} = $admin;
mtm_ok('another authority', 'cert', 'init-ca', "$dir/other", '--name', 'other-ca');
mtm_is('a certificate of another authority', 3, qr/certificate verify failed.*not signed by the CA/s,
	@create, '--ca', "$dir/other/ca.crt");
mtm_is('a certificate for another host', 3, qr/for these names: DNS:localhost/, 'standby', 'create', '--from',
	"host=127.0.0.1 port=$port user=postgres dbname=postgres", '--dir', $standby, '--tls', '--ca', "$pki/ca.crt",
	'--port', $standby_port);
mtm_is('a Unix socket and TLS', 1, qr/no TLS/, 'standby', 'create', '--from', $local, '--dir', $standby, '--tls',
	'--ca', "$pki/ca.crt", '--port', $standby_port);
mtm_is('the primary\'s own port', 2, qr/cannot be used for the new server/, @create[ 0 .. 7 ], '--ca', "$pki/ca.crt");
ok(!-e $standby && !-e "$standby.mtm", 'nothing was made');
is(psql_ok($local, "SELECT count(*) FROM pg_roles WHERE rolname LIKE 'standby%'"), '0', 'nor on the primary');

# --- the standby ---------------------------------------------------------

# mtm gets in on the standby's socket all the same
$primary->write_hba('local all all reject', 'hostssl all postgres 127.0.0.1/32 scram-sha-256',
	'host replication all 127.0.0.1/32 trust', 'host replication all ::1/128 trust');
psql_ok($local, 'SELECT pg_reload_conf()');
$local = $from;

my $end_watch = watch_processes("$dir/processes");
$said = mtm_ok('a standby over TLS', @create, '--ca', "$pki/ca.crt");
my $processes = $end_watch->();
mtm_is('a playbook repeats that', 0, qr/^nothing changed: /m, @create, '--ca', "$pki/ca.crt", '--if-not-exists');
like($said, qr/max_slot_wal_keep_size on the primary is now \d+ MB \(disk size/, 'the slot has a limit');
my ($secret) = slurp("$standby.mtm/passfile") =~ /:([0-9a-f]{64})$/m;
ok(defined $secret, 'a password was made');
like($processes, qr/pg_basebackup/, 'the list of processes was watched');
for my $word ($secret, $admin)
{
	ok(index($processes, $word) < 0, 'no password in the list of processes');
	ok(index($primary->log, $word) < 0 || $word eq $admin, 'none in the log of the primary');
	ok(index(slurp("$standby.mtm/server.log"), $word) < 0, 'none in the log of the standby');
	is(join(' ', world_readable($word, $dir)), '', 'none in a file that others can read');
}
unlike($primary->log, qr/SCRAM-SHA-256\$.*standby_s1|standby_s1.*SCRAM-SHA-256\$/, 'nor the verifier in the log');
is((stat "$standby.mtm/passfile")[2] & 0777, 0600, 'the password file is for its owner only');

my $there = "host=$standby.mtm port=$standby_port user=postgres dbname=postgres";
is(psql_ok($there, 'SELECT count(*) FROM production'), '1000', 'the rows are there');
$said = mtm_ok('verify', 'standby', 'verify', '--dir', $standby);
like($said, qr/^OK: the standby standby_s1 follows/, 'verify says so');
like($said, qr/tls +ok +TLSv1\.[23]/, 'over TLS');
like($said, qr/certificate +ok +CN=db1, valid until/, 'the certificate\'s end is named');
like($said, qr/lag +ok +\d+ bytes, [\d.]+ s/, 'lag in bytes and time');

# The role's only way in is TLS, whatever else pg_hba.conf says
delete $ENV{PGPASSWORD};		# it would go before the password file
my $login = "port=$port user=standby_s1 dbname=postgres replication=true passfile=$standby.mtm/passfile";
my ($code, $text) = psql("host=localhost sslmode=verify-full sslrootcert=$standby.mtm/root.crt $login", 'IDENTIFY_SYSTEM');
is($code, 0, 'the role logs in over TLS') or diag($text);
($code, $text) = psql("host=localhost sslmode=disable $login", 'IDENTIFY_SYSTEM');
like($text, qr/pg_hba.conf rejects replication connection .* no encryption/, 'plaintext is refused');
($code, $text) = psql("host=$primary->{dir} $login", 'IDENTIFY_SYSTEM');
like($text, qr/pg_hba.conf rejects/, 'the Unix socket, too');
($code, $text) = psql("host=localhost sslmode=require port=$port user=standby_s1 dbname=postgres passfile=$standby.mtm/passfile", 'SELECT 1');
like($text, qr/pg_hba.conf rejects/, 'and the databases');

# A hint is about what is wrong
($code, $text) = mtm('standby', 'verify', '--dir', $standby);
like($text, qr/Provide the password in PGPASSWORD/, 'verify without a password asks for one');
unlike($text, qr/Connect using one of these names/, 'and not for another name');
$ENV{PGPASSWORD} = $admin;
($code, $text) = mtm('status', '-d', "$from dbname=nowhere");
like($text, qr/database "nowhere" does not exist/, 'a wrong database');
unlike($text, qr/PGPASSWORD/, 'is not blamed on the password');

# --- what verify finds ---------------------------------------------------

psql_ok($there, 'SELECT pg_wal_replay_pause()');
mtm_is('replay was stopped', 4, qr/replay +failed +replay was stopped/, 'standby', 'verify', '--dir', $standby, '--timeout', 2);
psql_ok($there, 'SELECT pg_wal_replay_resume()');
mtm_ok('replay goes on', 'standby', 'verify', '--dir', $standby);

my $stranger = MtmServer->new;
{
	# TLS is asked for of this one, too: it gets the same certificate
	mtm_ok('a certificate for a stranger', 'cert', 'issue', $pki, 'db2', '--host', 'localhost', '--install', $stranger->{data});
	$stranger->append_conf('ssl = on');
	$stranger->restart;
	mtm_is('the wrong host', 8, qr/different system identifier .*: wrong host/, 'standby', 'verify', '--dir', $standby, '--from',
		"host=localhost port=$stranger->{port} user=postgres dbname=postgres");
	is(psql_ok($stranger->uri, "SELECT count(*) FROM pg_namespace WHERE nspname = 'mtm_standby'"), '0',
		'nothing was written to the stranger');
	$stranger->destroy;
}

# An expired certificate: the open connection lasts, the next one would not
is(system("openssl req -new -key $pki/db1.key -subj /CN=db1 -out $dir/db1.csr && openssl x509 -req -in $dir/db1.csr"
		. " -days 0 -CA $pki/ca.crt -CAkey $pki/ca.key -set_serial 77 -out $dir/expired.crt 2>/dev/null"),
	0, 'a certificate that ends now');
open my $crt, '>', "$primary->{data}/server.crt" or die $!;
print $crt slurp("$dir/expired.crt");
close $crt;
psql_ok($local, 'SELECT pg_reload_conf()');
sleep 1;	# it has expired in this second
ok(poll_until(sub { my ($c) = psql("$from sslmode=verify-full sslrootcert=$pki/ca.crt", 'SELECT 1'); $c != 0 }), 'it is in use');
mtm_is('an expired certificate', 3, qr/certificate \(CN=db1\) expired on \d{4}-\d\d-\d\d/, 'standby', 'verify', '--dir', $standby);
$said = mtm_ok('rotated', 'cert', 'rotate', $pki, 'db1', '--install', $primary->{data});
like($said, qr/db1.crt: for DNS:localhost, valid until/, 'for the same names');
ok(poll_until(sub { my ($c) = mtm('standby', 'verify', '--dir', $standby); $c == 0 }), 'verify is content again');
mtm_ok('list', 'cert', 'list', $pki);

# --- promotion, and the way back -----------------------------------------

mtm_is('promotion while the primary lives', 6, qr/two servers would accept writes/, 'standby', 'promote', '--dir', $standby);
psql_ok($local, "INSERT INTO production VALUES (1001, 'before')");
mtm_ok('it has all', 'standby', 'verify', '--dir', $standby);
$primary->stop;
$said = mtm_ok('promotion', 'standby', 'promote', '--dir', $standby);
like($said, qr/accepts writes on port $standby_port, on timeline 2/, 'it says where');
is(psql_ok($there, "INSERT INTO production VALUES (1002, 'after')", 'SELECT max(id) FROM production'), '1002', 'it takes writes');
$primary->start;
mtm_is('a promoted standby', 8, qr/recovery +failed +it was promoted/, 'standby', 'verify', '--dir', $standby);
mtm_is('removal of a promoted one', 6, qr/data of its own/, 'standby', 'remove', '--dir', $standby);
psql_ok($local, "INSERT INTO production VALUES (1003, 'on the wrong side')");

my @rejoin = ('standby', 'rejoin', '--from', "host=localhost port=$standby_port user=postgres dbname=postgres",
	'--dir', $primary->{data}, '--name', 'back', '--tls', '--ca', "$pki/ca.crt", '--slot', '--port', $port);
mtm_is('a server that may have clients', 6, qr/clients may be writing/, @rejoin);
$primary->stop;
$said = mtm_ok('the former primary follows', @rejoin);
like($said, qr/pg_rewind synchronized/, 'by pg_rewind');
my $back = "host=$primary->{data}.mtm port=$port user=postgres dbname=postgres";
is(psql_ok($back, 'SELECT max(id) FROM production'), '1002', 'with the rows of the new primary');
mtm_ok('verify of the former primary', 'standby', 'verify', '--dir', $primary->{data});

mtm_ok('removal', 'standby', 'remove', '--dir', $primary->{data});
ok(!-e $primary->{data} && !-e "$primary->{data}.mtm", 'its files are gone');
is(psql_ok($there, "SELECT (SELECT count(*) FROM pg_roles WHERE rolname = 'back') + (SELECT count(*) FROM pg_replication_slots)"
		. " + (SELECT count(*) FROM pg_hba_file_rules WHERE 'back' = ANY (user_name))"
		. " + (SELECT count(*) FROM pg_namespace WHERE nspname = 'mtm_standby')"),
	'0', 'and so are role, slot, lines in pg_hba.conf and the probe');
mtm_ok('the last one', 'standby', 'remove', '--dir', $standby, '--force');

done_testing();
