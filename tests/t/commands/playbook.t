# A playbook can run twice: commands that create something accept --if-not-exists, and all of them say
# whether they have changed anything.  Something else in the same place is still refused.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use File::Copy qw(copy);
use MtmCluster;
use MtmCommand qw(mtm mtm_ok mtm_is mtm_until_step psql_ok slurp);
use MtmServer qw(free_ports pg_program run_as_server short_tempdir);
use Test::More;

my $SAME = qr/^nothing changed: /m;
my $dir = short_tempdir();
chmod 0777, $dir;

sub changes
{
	my ($name, @arguments) = @_;
	return unlike(mtm_ok($name, @arguments), $SAME, "$name: is a change");
}

# Runs the command twice.  $state returns what the second run must leave as it is.
sub repeats
{
	my ($name, $state, @arguments) = @_;
	changes($name, @arguments);
	my $before = $state->();
	mtm_is("$name, again", 0, $SAME, @arguments);
	return is($state->(), $before, "$name, again: that is true");
}

# --- certificates ---

my $pki = "$dir/etc/mtm/pki";
my $stock = MtmServer->new(stopped => 1);
my @issue = ('cert', 'issue', $pki, 'db1', '--host', 'db1.example.com', '--host', '2001:db8::1', '--if-not-exists');
{
	my $umask = umask 077;
	repeats('a CA below missing directories', sub { slurp("$pki/ca.key") }, 'cert', 'init-ca', $pki, '--if-not-exists');
	umask $umask;
}
is((stat "$dir/etc/mtm")[2] & 0777, 0755, 'others can pass through those, whatever the umask');
mtm_is('without the option', 6, qr/already exists/, 'cert', 'init-ca', $pki);
repeats('a certificate', sub { slurp("$pki/db1.key") }, @issue);
mtm_is('for another name', 6, qr/for other names/, @issue, '--host', 'db2.example.com');
repeats('its installation', sub { slurp("$pki/db1.key") . slurp("$stock->{data}/server.key") }, @issue, '--install', $stock->{data});

my $copied = "$dir/copied";
my @install = ('cert', 'install', $copied, 'db1', $stock->{data});
my $old_key = slurp("$pki/db1.key");
mkdir $copied or die "$copied: $!";
copy("$pki/$_", $copied) or die "$_: $!" for qw(ca.crt db1.key);
mtm_ok('a renewal elsewhere', 'cert', 'rotate', $pki, 'db1');
mtm_is('a file was not copied', 2, qr/could not read \S+db1.crt/, @install);
copy("$pki/db1.crt", $copied) or die $!;
mtm_is('the new certificate with the old key', 6, qr/is not the key of/, @install);
copy("$pki/db1.key", $copied) or die $!;
mtm_ok('another CA', 'cert', 'init-ca', "$dir/other");
copy("$dir/other/ca.crt", $copied) or die $!;
mtm_is('the certificate of the other CA', 6, qr/verify failed/, @install);
is(slurp("$stock->{data}/server.key"), $old_key, 'the server has kept its key');
copy("$pki/ca.crt", $copied) or die $!;
repeats("an installation without the CA's key", sub { slurp("$stock->{data}/server.crt") }, @install);
is(slurp("$stock->{data}/server.key"), slurp("$pki/db1.key"), 'now it has the new one');
chmod 0644, "$stock->{data}/server.key";
changes('a key with which the server would not start', @install);
is((stat "$stock->{data}/server.key")[2] & 0777, 0600, 'gets its mode back');
for (my $step = 1;; $step++)
{
	mtm('cert', 'rotate', $pki, 'db1');
	my (undef, undef, @steps) = mtm_until_step('INT', $step, 'rename', '^$', 'cert', 'install', $pki, 'db1', $stock->{data});
	my @are_new = grep { slurp("$pki/db1.$_") eq slurp("$stock->{data}/server.$_") } qw(crt key);
	isnt(scalar @are_new, 1, "an interrupt at rename $step leaves a pair");
	next if @steps >= $step;
	cmp_ok($step, '>', 2, 'both files were covered');
	last;
}
copy("$dir/other/ca.key", $pki) or die $!;
mtm_is('a CA with a wrong key', 6, qr/already exists/, 'cert', 'init-ca', $pki, '--if-not-exists');

# --- settings and access rules ---

my $c = MtmCluster->new(nodes => 2, in_home => 1);
my @at = ('-d', $c->uri(1));
my $work_mem = sub { $c->query(2, "SELECT string_agg(setting, ',') FROM pg_file_settings WHERE name = 'work_mem'") };

repeats('a setting', $work_mem, 'config', 'set', 'work_mem=9MB', @at);
changes('another value', 'config', 'set', 'work_mem=10MB', @at);
$c->query(2, "ALTER SYSTEM SET work_mem = '11MB'");
changes('the same value, which a node has overridden', 'config', 'set', 'work_mem=10MB', @at);
is($work_mem->(), '10MB', 'that node has it again');
unlike(mtm_ok('quietly', 'config', 'set', 'work_mem=10MB', '--quiet', @at), $SAME, 'without a report');
repeats('a reset', $work_mem, 'config', 'reset', 'work_mem', @at);
repeats('a secret', sub { 1 }, 'config', 'set', 'app.password=one', @at);
changes('another secret, although both are masked', 'config', 'set', 'app.password=two', @at);
repeats('a stopped server', sub { slurp("$stock->{data}/postgresql.auto.conf") }, 'config', 'set', 'work_mem=9MB', '--dir', $stock->{data});
changes('another value there', 'config', 'set', 'work_mem=8MB', '--dir', $stock->{data});

open my $rules, '>', "$dir/rules" or die $!;
print $rules "host shop app 192.0.2.0/24 scram-sha-256\n";
close $rules or die $!;
repeats('access rules', sub { slurp($c->data_directory(2) . '/pg_hba.conf') }, 'config', 'hba', 'set', "$dir/rules", @at);

# --- servers ---

my $port = free_ports(3);
my ($node, $standby) = map { "$dir/$_/18/data" } qw(node standby);
my @add = ('node', 'add', '--from', $c->uri(1), '--host', '127.0.0.1', '--dir');
my @create = ('standby', 'create', '--from', $c->uri(2), '--port', $port + 1, '--dir');
my @stop = (pg_program('pg_ctl'), qw(-s -m fast -D), $node, 'stop');

END { local $?; run_as_server(@stop) if $node && -e "$node/postmaster.pid" }

repeats('a node below missing directories', sub { $c->query(1, 'SELECT count(*) FROM mtm.nodes()') . slurp("$node/postmaster.opts") },
	@add, $node, '--port', $port, '--if-not-exists');
mtm_is('without the option', 6, qr/exists and is not empty/, @add, $node, '--port', $port);
mtm_is('with another port', 6, qr/has the address 127.0.0.1:$port/, @add, $node, '--port', $port + 2, '--if-not-exists');

repeats('a standby below missing directories', sub { slurp("$standby.mtm/passfile") }, @create, $standby, '--if-not-exists');
mtm_is('without the option', 6, qr/exists and is not empty/, @create, $standby);
mtm_is('with a slot', 6, qr/with another/, @create, $standby, '--slot', '--if-not-exists');
mtm_is('of another node', 6, qr/was not created as a standby of/, 'standby', 'create', '--from', $c->uri(1), '--dir', $standby, '--if-not-exists');
mtm_is('a standby is no node', 6, qr/exists and is not empty/, @add, $standby, '--if-not-exists');
mtm_is('a node is no standby', 6, qr/exists and is not empty/, @create, $node, '--if-not-exists');
mtm_ok('the standby is removed', 'standby', 'remove', '--dir', $standby);

$c->compare_nodes;
run_as_server(@stop);
mtm_ok('the node is dropped', 'node', 'drop', $c->query(1, "SELECT id FROM mtm.nodes() WHERE conninfo ~ 'port=$port\\M'"), @at);
mtm_is('a former member', 6, qr/is not a member/, @add, $node, '--port', $port, '--if-not-exists');
system('rm', '-r', $node) == 0 or die;
mtm_is('what it has left beside its directory', 6, qr/rm -r \Q$node\E\.mtm$/m, @add, $node, '--port', $port, '--if-not-exists');

my @sandbox = ('sandbox', 'create', "$dir/new/box", '--nodes', 2, '--port', free_ports(2), '--mode', 'asynchronous', '--if-not-exists');
END { local $?; mtm('sandbox', 'destroy', "$dir/new/box") if $dir && -e "$dir/new/box" }
repeats('an asynchronous sandbox', sub { slurp("$dir/new/box/sandbox.conf") }, @sandbox);
chomp(my $uri = mtm('sandbox', 'uri', "$dir/new/box", 1));
psql_ok($uri, 'CREATE TABLE t (id int PRIMARY KEY)');
mtm_ok('one node is stopped', 'sandbox', 'stop', "$dir/new/box", 2);
is(psql_ok($uri, 'INSERT INTO t VALUES (1) RETURNING id'), '1', 'the other commits without a majority');
mtm_ok('it is stopped', 'sandbox', 'stop', "$dir/new/box");
mtm_is('and may then be incomplete', 6, qr/is a sandbox already/, @sandbox);

done_testing();
