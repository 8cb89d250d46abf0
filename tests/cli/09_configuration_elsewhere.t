# A primary whose configuration lies outside of its data directory, as Debian has
# it: the copy gets the settings, the rules and what they include.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use Test::More;

use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);

my $primary = MtmServer->new(stopped => 1, conf => [
	'wal_level = replica', 'work_mem = 7MB', q{log_line_prefix = '%m it''s \\\\ '}, "include_dir = 'conf.d'" ]);
my ($dir, $data) = @$primary{qw(dir data)};
my $etc = "$dir/etc";
my $standby = "$dir/standby";
my $port = free_ports(1);

sub spew
{
	my ($file, $text) = @_;
	open my $f, '>', $file or die "$file: $!";
	print $f $text;
	close $f or die "$file: $!";
	return;
}

mkdir $_ or die $! for $etc, "$etc/conf.d";
rename "$data/$_", "$etc/$_" or die $! for qw(postgresql.conf pg_hba.conf pg_ident.conf);
spew("$etc/conf.d/more.conf", "data_directory = '$data'\nhba_file = '$etc/pg_hba.conf'\nident_file = '$etc/pg_ident.conf'\n" .
	"shared_buffers = 24MB\nexternal_pid_file = '$dir/pid'\n");
spew("$etc/pg_hba.conf", "local all all trust # \@nobody\nhost all \@admins 127.0.0.1/32 trust\nhost \"\@odd\" all 127.0.0.1/32 reject\n");
spew("$etc/admins", "postgres\n");
chown((getpwnam 'postgres')[ 2, 3 ], $etc, "$etc/pg_hba.conf") if $> == 0;
is(system(as_server_user(pg_program('pg_ctl'), '-D', $data, '-l', "$dir/log", '-w', '-s', '-o', "-c config_file=$etc/postgresql.conf", 'start')),
	0, 'the primary runs') or diag($primary->log);

mtm_ok('a standby', 'standby', 'create', '--from', "host=127.0.0.1 port=$primary->{port} user=postgres dbname=postgres",
	'--dir', $standby, '--port', $port);
my $there = "host=$standby.mtm port=$port user=postgres dbname=postgres";
is(psql_ok($there, "SELECT current_setting('work_mem'), current_setting('shared_buffers'), current_setting('log_line_prefix')"),
	q(7MB|24MB|%m it's \\ ), 'has the settings of the primary');
is(psql_ok($there, 'SHOW data_directory'), $standby, 'but for those of its own');
is(slurp("$dir/pid") + 0, slurp("$data/postmaster.pid") =~ s/\n.*//sr, "the primary's external_pid_file is left alone");
ok(-s psql_ok($there, 'SHOW external_pid_file'), 'and the standby can write its own');
is(slurp("$standby/admins"), "postgres\n", 'and the file that the rules include');

# the same for a certificate: this server looks for it where its configuration says
mtm_ok('an authority', 'cert', 'init-ca', "$dir/pki");
mtm_ok('a certificate', 'cert', 'issue', "$dir/pki", 'db1', '--install', $data);
spew("$etc/conf.d/tls.conf", "ssl_cert_file = '/etc/ssl/certs/elsewhere.pem'\n");
like(mtm_ok('another one', 'cert', 'rotate', "$dir/pki", 'db1', '--install', $data),
	qr{changed ssl_cert_file from /etc/ssl/certs/elsewhere\.pem to server\.crt}, 'goes where the server looks, too');
ok(poll_until(sub { psql_ok($primary->uri, 'SHOW ssl_cert_file') eq 'server.crt' }), 'and the server has read that');
# Where the system starts it
my $unit = (glob "$standby.mtm/*.service")[0];
ok($unit, 'there is a unit for systemd');
SKIP:
{
	skip 'no systemd-analyze', 1 if !-x '/usr/bin/systemd-analyze';
	unlike(scalar qx(systemd-analyze verify $unit 2>&1), qr/\Q$unit\E:/, 'which that understands');
}
my $version = slurp("$standby/PG_VERSION");
chomp $version;
my $name = "mtmd_$$";
SKIP:
{
	skip 'needs root and Debian\'s PostgreSQL of this version', 3 if $> != 0 || !-x '/usr/bin/pg_createcluster' || !-x "/usr/lib/postgresql/$version/bin/postgres";
	run_as_server(pg_program('pg_ctl'), '-D', $standby, '-w', '-s', 'stop');
	is(system("pg_createcluster $version $name -d $standby -p $port > $dir/said 2>&1 && mv $standby/admins /etc/postgresql/$version/$name/ && pg_ctlcluster $version $name start >> $dir/said 2>&1"), 0,
		'Debian takes it over, and starts it') or diag(slurp("$dir/said"));
	like(scalar qx(pg_lsclusters --no-header), qr/^$version +$name +$port +online,recovery /m, 'as a standby');
	mtm_ok('which follows', 'standby', 'verify', '--dir', $standby);
}
mtm_ok('the standby is removed', 'standby', 'remove', '--dir', $standby);
END
{
	my $status = $?;
	system("pg_dropcluster --stop $version $name > /dev/null 2>&1") if defined $name && -e "/etc/postgresql/$version/$name";
	$? = $status;
}

done_testing;
