#!/usr/bin/perl
# Debian's servers: what mtm makes of one is another one, with its settings, and starts
# with the system; certificates go where the server looks for them.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCommand;
use MtmLogs qw(watch_logs);
use MtmServer qw(free_ports pg_program short_tempdir);

my ($version) = qx(@{[ pg_program('postgres') ]} --version) =~ /(\d+)/;
plan skip_all => 'needs root' if $> != 0;
plan skip_all => 'needs Debian\'s postgresql-common' if !-x '/usr/bin/pg_createcluster';
plan skip_all => "Debian's tools know no PostgreSQL $version here" unless -d "/usr/lib/postgresql/$version/bin";

my $bin = "/usr/lib/postgresql/$version/bin";
my $dir = short_tempdir();
chmod 0777, $dir;
my ($one, $two) = map { "mtmd_$$\_$_" } 1, 2;
watch_logs(map { "/var/log/postgresql/postgresql-$version-$_.log" } $one, $two);
my $port = free_ports(2);
my ($port1, $port2) = ($port, $port + 1);

sub spew
{
	my ($file, $text) = @_;
	open my $f, '>', $file or die "$file: $!";
	print $f $text;
	close $f or die "$file: $!";
	return;
}

sub run
{
	my ($name, @command) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is(system("{ @command; } > $dir/said 2>&1"), 0, $name) || diag(slurp("$dir/said"));
}

# As pg_lsclusters has it; '' when it does not
sub line_of
{
	my ($name) = @_;
	return (grep { /^\d+ +\Q$name\E / } qx(pg_lsclusters --no-header))[0] // '';
}

END
{
	my $status = $?;
	for my $name (grep { defined } $one, $two)
	{
		system("pg_dropcluster --stop $version $name > /dev/null 2>&1") if -e "/etc/postgresql/$version/$name";
	}
	$? = $status;
}

run('a server of Debian\'s', 'pg_createcluster', $version, $one, '-d', "$dir/$one", '-p', $port1, '--', '-N');
my $etc = "/etc/postgresql/$version/$one";
spew("$etc/conf.d/site.conf", "shared_buffers = 24MB\nwork_mem = 7MB\nlog_min_duration_statement = 3s\nsite.name = 'north'\n"
		. "listen_addresses = '127.0.0.1, localhost'\nwal_log_hints = on\nwal_keep_size = 128MB\nkrb_server_keyfile = '$dir/elsewhere'\n"
		. "ssl = on\nssl_cert_file = '$dir/own.pem'\nssl_key_file = '$dir/own.key'\n");
run('with a certificate of its own', 'openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=own', '-keyout', "$dir/own.key", '-out', "$dir/own.pem",
	"&& chown postgres $dir/own.key && chmod 600 $dir/own.key");
spew("$etc/pg_hba.conf", "local all \@admins reject\n" . slurp("$etc/pg_hba.conf"));
spew("$etc/admins", "nobody\n");
run('it starts', 'pg_ctlcluster', $version, $one, 'start');
psql_ok("port=$port1 dbname=postgres", "ALTER ROLE postgres PASSWORD 'for-the-test'");
$ENV{PGPASSWORD} = 'for-the-test';

# --- its certificate -------------------------------------------------------

my $pki = "$dir/pki";
my $tls = "host=localhost user=postgres dbname=postgres sslmode=verify-full sslrootcert=$pki/ca.crt";
mtm_ok('an authority', 'cert', 'init-ca', $pki);
my $said = mtm_ok('a certificate, installed', 'cert', 'issue', $pki, 'db1', '--host', 'localhost', '--install', "$dir/$one");
like($said, qr{changed ssl_cert_file from $dir/own\.pem}, 'which says what was in use');
ok(poll_until(sub { (psql("$tls port=$port1", 'SELECT 1'))[0] == 0 }), 'the server uses it');
is(slurp("$dir/own.pem") =~ /BEGIN CERTIFICATE/ ? 1 : 0, 1, 'the old one is left as it was');

# --- a standby -------------------------------------------------------------

my $from = "host=localhost port=$port1 user=postgres dbname=postgres";
$said = mtm_ok('a standby', 'standby', 'create', '--from', $from, '--dir', "$dir/$two", '--port', $port2, '--pgbin', $bin,
	'--tls', '--ca', "$pki/ca.crt");
like(line_of($two), qr/^$version +$two +$port2 +online,recovery +postgres +$dir\/$two /, 'which pg_lsclusters knows');
my $there = "port=$port2 dbname=postgres";
is(psql_ok($there, q{SELECT string_agg(current_setting(s), ' ') FROM unnest('{shared_buffers,work_mem,log_min_duration_statement,site.name,listen_addresses}'::text[]) s}),
	'24MB 7MB 3s north 127.0.0.1,localhost', 'with the settings of its primary');
like($said, qr/machine-specific settings of the primary that were not copied: .*krb_server_keyfile/, 'and a list of the others');
is(slurp("/etc/postgresql/$version/$two/start.conf") =~ /^auto$/m ? 1 : 0, 1, 'the system starts it');
unlike(slurp("$dir/$two/postgresql.auto.conf"), qr/^(?:hba_file|ident_file|port|unix_socket)/m, 'postgresql.auto.conf names no place');
run('as at a reboot', 'pg_ctlcluster', $version, $two, 'restart');
mtm_ok('it follows', 'standby', 'verify', '--dir', "$dir/$two");

# --- failover, and back ----------------------------------------------------

run('the primary is lost', 'pg_ctlcluster', $version, $one, 'stop', '-m', 'immediate');
$said = mtm_ok('promoted', 'standby', 'promote', '--dir', "$dir/$two");
like($said, qr/other machines cannot reach it: it listens on port $port2 of 127\.0\.0\.1,localhost only/, 'which says where it listens');
psql_ok($there, 'CREATE TABLE later (a int)');
my $rules = slurp("$etc/pg_hba.conf");
$said = mtm_ok('the former primary rejoins', 'standby', 'rejoin', '--from', "host=localhost port=$port2 user=postgres dbname=postgres", '--dir', "$dir/$one",
	'--pgbin', $bin, '--tls', '--ca', "$pki/ca.crt");
like($said, qr/pg_rewind synchronized/, 'without a new copy');
like(line_of($one), qr/^$version +$one +$port1 +online,recovery /, 'as the server that it was');
is(psql_ok("port=$port1 dbname=postgres", "SELECT current_setting('hba_file'), current_setting('work_mem'), (SELECT count(*) FROM later)"),
	"$etc/pg_hba.conf|7MB|0", 'with its own configuration');
ok(index(slurp("$etc/pg_hba.conf"), $rules) >= 0, 'in which the rules are those it had');

# --- and away --------------------------------------------------------------

mtm_is('a promoted one is not removed by mistake', 6, qr/was promoted/, 'standby', 'remove', '--dir', "$dir/$two");
$said = mtm_ok('the other is removed', 'standby', 'remove', '--dir', "$dir/$one");
like($said, qr/\Q$etc\E was not created by mtm and is kept/, 'but for what mtm did not make');
mtm_ok('a new copy in its place', 'standby', 'create', '--from', "host=localhost port=$port2 user=postgres dbname=postgres", '--dir', "$dir/$one",
	'--port', $port1, '--pgbin', $bin);
like(line_of($one), qr/^$version +$one +$port1 +online,recovery /, 'is the server that Debian knows there');
is(scalar(() = qx(pg_lsclusters --no-header) =~ /\Q$dir\E/g), 2, 'and no other one');
mtm_ok('it is removed', 'standby', 'remove', '--dir', "$dir/$one");

# As the one that Debian makes when PostgreSQL is installed, emptied for the copy
spew("$etc/conf.d/site.conf", "max_connections = 20\n");
$said = mtm_ok('in the place of a small one', 'standby', 'create', '--from', "host=localhost port=$port2 user=postgres dbname=postgres",
	'--dir', "$dir/$one", '--port', $port1, '--pgbin', $bin);
like($said, qr/\Q$etc\E: its settings are insufficient/, 'whose settings are insufficient');
like(line_of($one), qr/^$version +$one +$port1 +online,recovery /, 'it is there, too');
ok(-e "$etc/postgresql.conf.before-mtm", 'and the settings are kept');
mtm_ok('this one is removed', 'standby', 'remove', '--dir', "$dir/$one");
spew("/etc/postgresql/$version/$two/conf.d/notes", "mine\n");
mtm_ok('the one that mtm made', 'standby', 'remove', '--dir', "$dir/$two", '--force');
is(line_of($two), '', 'is gone from the list, too');
ok(!-e "/etc/postgresql/$version/$two", 'with its configuration');
my $kept = "/etc/postgresql/$version/$two.before-mtm";
is(qx(find $kept -type f | sort), "$kept/admins\n$kept/conf.d/notes\n", 'except for a file that the user added, and one that pg_hba.conf included');
system('rm', '-rf', $kept);

done_testing();
