# pg_hba.conf as people leave it: a standby's lines go in and out, and nothing
# else in it changes.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use Test::More;

use MtmCommand;
use MtmServer qw(free_ports);

my $primary = MtmServer->new(conf => ['wal_level = replica']);
my $hba = "$primary->{data}/pg_hba.conf";
my $standby = "$primary->{dir}/standby";
my $local = "host=$primary->{dir} port=$primary->{port} user=postgres dbname=postgres";
my @create = ('standby', 'create', '--from', "host=127.0.0.1 port=$primary->{port} user=postgres dbname=postgres",
	'--dir', $standby, '--port', free_ports(1));
my @rules = ('local all all trust', 'host all all 127.0.0.1/32 trust');
my $roles = "SELECT count(*) FROM pg_roles WHERE rolname LIKE 'standby%'";

# The server accepts it
sub save
{
	my ($text) = @_;
	open my $f, '>:raw', $hba or die "$hba: $!";
	print $f $text;
	close $f or die "$hba: $!";
	psql_ok($local, 'SELECT pg_reload_conf()');
	return;
}

# Windows' line ends, an old encoding, no end of the last line; long, and behind a link
my $text = join("\r\n", @rules, "# Caf\xe9 in the ground floor",
	(map { "host  shop  clerk_$_  10.1.@{[ int $_ / 250 ]}.0/24  scram-sha-256  # " . 'x' x 60 } 1 .. 4000),
	'host all nobody 127.0.0.1/32 reject');
rename $hba, "$primary->{dir}/rules" or die $!;
symlink "$primary->{dir}/rules", $hba or die $!;
save($text);
{
	# a few times what such a file needs
	local $ENV{MTM_COMMAND} = $ENV{MTM} // "$FindBin::Bin/../../cli/mtm";
	is(system('sh', '-c', 'ulimit -v 400000; exec "$MTM_COMMAND" "$@"', 'sh', @create, '--quiet'), 0, 'a standby is made');
}
ok(-l $hba, 'the symbolic link is one still');
my $with = slurp($hba);
like($with, qr/^host +replication +"standby_\w+" .*\r\n/m, 'its lines are in the file');
unlike($with, qr/[^\r]\n/, 'which has one kind of line ends');
is(psql_ok($local, 'SELECT count(*) FROM pg_hba_file_rules WHERE error IS NOT NULL'), 0, 'the server reads it');
mtm_ok('the standby is removed', 'standby', 'remove', '--dir', $standby);
ok(slurp($hba) eq $text, 'the file is what it was, byte by byte');

# The password file is the caller's, also where the work is done as the server's user
my $password = 'in-the-file-of-the-caller';
psql_ok($local, "ALTER ROLE postgres PASSWORD '$password'");
save("local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n");
{
	local $ENV{HOME} = "$primary->{dir}/home";
	mkdir $ENV{HOME}, 0700 or die $!;
	open my $f, '>', "$ENV{HOME}/.pgpass" or die $!;
	chmod 0600, $f;
	print $f "127.0.0.1:$primary->{port}:*:postgres:$password\n";
	close $f;
	mtm_ok('a password file', @create);
	mtm_ok('is used by remove, too', 'standby', 'remove', '--dir', $standby);
}
is(psql_ok($local, $roles), 0, 'which has removed the role');

# A file that is not to be changed
save(join("\n", @rules) . "\n");
chmod 0400, $hba;
mtm_is('a file that is read-only', 2, qr/pg_hba\.conf/, @create);
is(slurp($hba), join("\n", @rules) . "\n", 'stays as it is');
ok(!-e "$primary->{dir}/rules.mtm", 'nothing is left beside it');
is(psql_ok($local, $roles), 0, 'nor in the server');

# A configuration that includes a file which the standby's machine does not have
chmod 0600, $hba;
my $site = "$primary->{dir}/site.conf";
open my $f, '>', $site or die "$site: $!";
print $f "work_mem = 7MB\n";
close $f;
$primary->append_conf("include '$site'");
$primary->restart;
unlink $site or die $!;
like(mtm_ok('a standby', @create), qr/copied postgresql\.conf is not valid on this machine: .*site\.conf/s, 'gets no such line');
is(psql_ok("host=$standby.mtm port=$create[-1] user=postgres dbname=postgres", 'SHOW work_mem'), '7MB', 'but the settings');
mtm_ok('it is removed', 'standby', 'remove', '--dir', $standby);
open $f, '>', $site or die "$site: $!";
close $f;

# A certificate goes where the server looks for it, or the server looks where it went
mtm_ok('an authority', 'cert', 'init-ca', "$primary->{dir}/pki");
mtm_ok('a certificate', 'cert', 'issue', "$primary->{dir}/pki", 'db1', '--install', $primary->{data});
$primary->append_conf("ssl_cert_file = '/etc/ssl/certs/elsewhere.pem'");
like(mtm_ok('another one', 'cert', 'rotate', "$primary->{dir}/pki", 'db1', '--install', $primary->{data}),
	qr{changed ssl_cert_file from /etc/ssl/certs/elsewhere\.pem to server\.crt}, 'for a server with a certificate elsewhere');
ok(poll_until(sub { psql_ok($local, 'SHOW ssl_cert_file') eq 'server.crt' }), 'which uses it');

done_testing;
