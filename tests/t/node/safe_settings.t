# No setting lets a node skip its flushes, or shows a password to a monitoring role.  A sandbox has page checksums.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmServer;
use MtmSession;

my $c = MtmCluster->new(nodes => 2, set => [qw(fsync=off multimaster.heartbeat_recv_timeout=5s)]);

$c->everywhere_is('SHOW data_checksums', 'on', 'the servers of a sandbox have page checksums');

# Changes a setting of node 1, and returns when a new session has the new configuration
my $reloads = 0;

sub reload_with
{
	my ($name, $value) = @_;
	my $mark = 1000 + ++$reloads;

	$c->query(1, $_) for "ALTER SYSTEM SET $name = '$value'", "ALTER SYSTEM SET work_mem = $mark",
		'SELECT pg_reload_conf()';
	poll_until(sub { $c->query(1, 'SHOW work_mem') eq "${mark}kB" }) or timed_out('the server does not reload');
	return;
}

# ---- fsync

$c->everywhere_is('SHOW fsync', 'on', 'fsync is on, although the configuration file turns it off');
like($c->log(1), qr/ignoring "fsync = off"/, '... and the log says so');
reload_with(fsync => 'off');
is($c->query(1, 'SHOW fsync'), 'on', 'a reload does not turn it off either');
for my $assignment (qw(fsync=off FSYNC=no))
{
	my ($code, $text) = $c->command('config', 'set', $assignment, '-d', $c->uri(2));
	like("$code $text", qr/^2 .*"fsync".*could lose acknowledged commits/s, "mtm config set refuses $assignment");
}
$c->query(1, 'ALTER SYSTEM RESET work_mem');
is(($c->command('config', 'set', 'fsync=on', '-d', $c->uri(2)))[0], 0, '... but accepts fsync=on');

# ---- the referee's password

$c->end_absence;
my $referee = MtmServer->new(conf => ["shared_preload_libraries = 'referee'"]);
my $admin = MtmSession->new($referee->uri);
$admin->query("CREATE ROLE link SUPERUSER LOGIN PASSWORD 'Sesame'");
$admin->query(qq{COPY (VALUES ('host all link 127.0.0.1/32 scram-sha-256'), ('host all all 127.0.0.1/32 trust'))
	TO '$referee->{data}/pg_hba.conf'});
$admin->close;
$referee->stop;
$referee->start;

$c->query(1, 'CREATE ROLE exporter LOGIN IN ROLE pg_monitor');
my $address = "host=127.0.0.1 port=$referee->{port} user=link dbname=postgres";

sub shown
{
	return $c->query(1, "SET ROLE exporter; SELECT current_setting(name), s FROM pg_settings s
		WHERE name = 'multimaster.referee_connstring'");
}

for my $value ("postgresql://link:Sesame\@127.0.0.1:$referee->{port}/postgres", "$address sslpassword=Sesame",
	"$address password=Sesame misspelled", "$address password=Sesame2")
{
	reload_with('multimaster.referee_connstring', $value);
	like(shown(), qr/^(?!.*Sesame).*\*{8}/s, "pg_monitor sees no password of \"$value\"");
}
like(shown(), qr/port=\W*$referee->{port}/, '... but it sees the address');
like(($c->home->try(1, 'SELECT mtm.add_referee()'))[1], qr/password authentication failed/, 'a wrong password fails');

# What is shown stays the same.
reload_with('multimaster.referee_connstring', "$address password=Sesame");
is(($c->home->try(1, 'SELECT mtm.add_referee()'))[1], '', 'the right one adds the referee');
$c->stop(1);
$c->start(1);
$c->wait_online;
unlike(shown(), qr/Sesame/, 'nor is the password shown after a restart');

done_testing();
