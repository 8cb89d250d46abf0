# Expiring certificates, full disks and missing backups appear in "mtm status" of another node, in the
# HTTP status and as alerts, and go away after their remedies.  A full writer hands over its role.
use strict;
use warnings;

use Test::More;

BEGIN
{
	plan skip_all => 'needs pgbackrest, promtool and a mount namespace'
	  if system('(pgbackrest version && promtool --version && unshare -m true) > /dev/null 2>&1') != 0;
	exec 'unshare', '-m', $^X, $0, 'inside' unless @ARGV;
}

use FindBin;
use lib "$FindBin::Bin/..";
use JSON::PP;
use MtmAlerts;
use MtmCluster;
use MtmHttp;
use MtmRemedy;
use MtmServer qw(run_as_server);

my ($c, $top);
my %alert = (certificate_expiring => 'CertificateExpiring', certificate_expired => 'CertificateExpired', disk_low => 'DiskLow',
	certificate_not_loaded => 'CertificateNotLoaded',
	disk_full => 'DiskFull', disk_unresponsive => 'DiskUnresponsive', backup_fails => 'BackupFailed', backup_old => 'BackupOld');

sub shell { return run_as_server('sh', '-ec', "cd $top; umask 077; $_[0]"); }
sub get { return http_get($c->http_port(2), $_[0], accept => 'text/html')->{body}; }
sub codes { return join ' ', sort grep { $alert{$_} } map { $_->{code} } @{ decode_json($_[0])->{problems} }; }
sub set { $c->query(2, $_) for (map { "ALTER SYSTEM SET $_" } @_), 'SELECT pg_reload_conf()'; return; }

# Node 2 has exactly these problems, or none
sub reports
{
	my ($name, $code, $text) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($exit, $said);
	poll_until(sub { codes(get('/status')) eq $code });
	is(codes(get('/status')), $code, "$name: HTTP");
	poll_until(sub { ($exit, $said) = $c->command('status', '--json', '-d', $c->uri(1)); $text ? $said =~ $text : $exit == 0 });
	is("$exit " . codes($said), ($code ? 4 : 0) . " $code", "$name: mtm status") or diag($said);
	like($said, $text, "$name: the text") if $text;
	return is(join(' ', grep { /^(Certificate|Disk|Backup)/ } firing_alerts(get('/metrics'))), join(' ', @alert{ split ' ', $code }), "$name: alerts");
}

sub issue
{
	my ($name, $subject, $days, $issuer) = @_;
	return shell("test -e $name.key || openssl ecparam -genkey -name prime256v1 -out $name.key; echo basicConstraints=CA:TRUE > extensions;"
		  . "openssl req -new -key $name.key -subj '/CN=$subject' | openssl x509 -req -days $days -extfile extensions -out $name.crt "
		  . ($issuer ? "-CA $issuer.crt -CAkey $issuer.key" : "-signkey $name.key") . ' 2> /dev/null');
}

sub days_left
{
	my ($kind, $days) = @_;
	return ok(poll_until(sub { get('/metrics') =~ /kind="$kind"\} (-?\d+)/ && abs($1 / 86400 - $days) < 0.1 }), "$kind: $days days");
}

sub certificates
{
	issue(@$_) for [ 'ca', 'ca', 900 ], [ 'old', 'ca', 5 ], [ 'unused', 'unused', -1 ], [ 'server', 'db', 29, 'ca' ];
	shell('cat unused.crt old.crt ca.crt > bundle.crt');
	set("ssl_cert_file = '$top/server.crt'", "ssl_key_file = '$top/server.key'", "ssl_ca_file = '$top/bundle.crt'", 'ssl = on');
	reports('29 days', 'certificate_expiring', qr/server certificate of node 2 \(.CN=db in/);
	is(http_status($c->http_port(2), '/primary'), 200, 'the node still gets clients');
	is(($c->mtm('status', '--wait'))[0], 0, 'a rolling restart can go on');
	is(($c->mtm('node', $_, 2))[0], 0, "so can $_") for $c->{nodes} > 2 ? qw(drain undrain) : ();

	issue('server', 'db', 31, 'ca');
	sleep 3;
	days_left(server => 29);
	set("ssl_key_file = '$top/old.key'");
	ok(poll_until(sub { $c->log(2) =~ /SSL configuration was not reloaded/ }), 'a reload fails');
	kill 'TERM', $c->worker_pid(2, 'http');
	sleep 4;
	reports('renewed, but not loaded', 'certificate_expiring certificate_not_loaded', qr/pg_reload_conf/);
	follow_remedy($c, 'certificate_not_loaded', first => sub { $c->query(2, "ALTER SYSTEM SET ssl_key_file = '$top/server.key'") });
	reports('reloaded, with unused authorities in the bundle', '');
	days_left(authority => 900);

	issue(@$_) for [ 'middle', 'middle', -1, 'ca' ], [ 'server', 'db', 100, 'middle' ];
	shell('cat middle.crt >> server.crt');
	$c->stop(2);
	$c->start(2);
	$c->wait_online;
	reports('the chain, after a restart', 'certificate_expired', qr/CN=middle/);
	follow_remedy($c, 'certificate_expired', first => sub { issue('server', 'db', 100, 'old') }, exit => 4);
	reports('the old authority is in use', 'certificate_expiring', qr/certificate authority of node 2/);
	days_left(authority => 5);
	follow_remedy($c, 'certificate_expiring', first => sub { issue('old', 'ca', 800); shell('cat old.crt >> bundle.crt') });
	reports('it is renewed with the same key', '');

	shell('echo secret > node2/phrase; openssl pkey -in server.key -aes128 -passout file:node2/phrase -out locked.key');
	set("ssl_key_file = '$top/locked.key'", "ssl_passphrase_command = 'cat phrase'", 'ssl_passphrase_command_supports_reload = on');
	is($c->home->query(2, 'SELECT mtm.restart_obstacle(false)'), '', 'the passphrase command runs in the data directory');

	# Relative paths, so that only node 2 has these files
	issue('node2/client', '<i>secret', 10, 'ca');
	$c->home->query(1, 'SELECT mtm.alter_node(1, $$' . $c->home->uri(1) . ' sslcert=client.crt sslkey=client.key sslrootcert=roots.crt$$)');
	reports('a client', 'certificate_expiring', qr/client certificate of node 2 .*secret/);
	unlike(get('/') . get('/status') . get('/metrics'), qr/secret|client\.crt/, 'HTTP shows neither role nor file');
	issue('node2/client', 'node', 100, 'ca');
	shell('cp unused.crt node2/roots.crt');
	reports('sslrootcert', 'certificate_expired', qr/roots\.crt/);
	shell('cp bundle.crt node2/roots.crt');
	reports('both are renewed', '');
	shell('head -c 900000 /dev/urandom > node2/client.crt');
	ok(poll_until(sub { get('/metrics') =~ /kind="client"\} NaN/ }), 'a file that is no certificate');
	set('ssl = off');
	return ok(poll_until(sub { !@{ decode_json(get('/status'))->{certificates} } }), 'none without TLS');
}

sub backups
{
	my $mtm = "PGBACKREST_CONFIG=$top/backrest.conf PGUSER=postgres $top/mtm";
	system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
	shell("printf '%s\\n' '[global]' repo1-path=$top/repo repo1-retention-full=2 lock-path=$top/lock log-level-file=off "
		  . 'compress-type=none start-fast=y > backrest.conf; echo x > node2/unreadable; chmod 0 node2/unreadable');
	set("archive_command = '$mtm backup pgbackrest-push %p'");
	$c->query(2, 'SELECT pg_switch_wal()');
	reports('a failed backup', 'backup_fails', qr/last backup of node 2 failed/);
	follow_remedy($c, 'backup_fails', first => sub { shell('rm -f node2/unreadable') }, environment => "PGBACKREST_CONFIG=$top/missing PGUSER=nobody");
	reports('it is repeated with the variables of archive_command', '');

	my $record = 'node2/pg_multimaster/backup';
	my $then = time - 72 * 3600;
	set("archive_command = 'true mtm backup pgbackrest-push %p'");
	shell("sed -i -E 's/^(started|finished) = .*/\\1 = $then/' $record");
	reports('an old backup', 'backup_old', qr/for 72 hours/);
	like(get('/metrics'), qr/^mtm_backup_age_seconds\S+ 259\d{3}$/m, 'its age');
	set("archive_command = '$mtm backup pgbackrest-push %p --every=168'");
	reports('with weekly backups', '');
	set("archive_command = '$mtm backup pgbackrest-push %p'");
	reports('with daily ones', 'backup_old', qr/mtm backup run/);
	follow_remedy($c, 'backup_old');
	reports('a new backup', '');
	set("archive_command = 'true'");
	return like(shell("PATH=/nowhere $top/mtm backup run --dir node2 2>&1 || true"), qr/warning: cannot tell .* which repository/, 'the default is not used silently');
}

sub fill { shell("cat /dev/zero >> /mnt/$_/filler 2> /dev/null || true") for @_; return; }
sub empty { unlink "/mnt/$_/filler" for @_; return; }
sub writer { return join ' ', grep { http_status($c->http_port($_), '/writer') == 200 } $c->nodes; }

sub disks
{
	my ($synchronous) = @_;
	for my $node ($c->nodes)
	{
		system("mount --mkdir -t tmpfs -o size=20m,nr_inodes=100,uid=postgres,mode=700 none /mnt/$node") == 0 or die 'could not mount';
		$c->query($node, "CREATE TABLESPACE secret LOCATION '/mnt/$node'");
	}
	$c->query(1, $_) for 'CREATE TABLE t (id int PRIMARY KEY) TABLESPACE secret', 'INSERT INTO t VALUES (1)';
	$c->sync;
	shell('head -c 17M /dev/zero > /mnt/2/filler');
	reports('little space', 'disk_low', qr/tablespace \\"secret/);
	my ($free) = qx(df -B1 --output=avail /mnt/2) =~ /(\d+)/;
	like(get('/metrics'), qr/^mtm_disk_free_bytes\S+use="tablespace"\} $free$/m, 'df agrees');
	unlike(get('/') . get('/status'), qr/secret/, 'HTTP names no tablespace');
	is(http_status($c->http_port(2), '/primary'), 200, 'the node still gets clients');
	shell('rm /mnt/2/filler; mkdir /mnt/2/many; touch $(seq -f /mnt/2/many/%g 100) 2> /dev/null || true');
	reports('no inodes', 'disk_full', qr/Node 2 has a full disk.* MB of 20 MB free, and 0 of 100 inodes/);
	is(get('/status') =~ /mtm node drain 2/ ? 1 : 0, $synchronous ? 0 : 1, 'the remedy drains a node that does not drain itself');
	if (!$synchronous)
	{
		follow_remedy($c, 'disk_full', stays => 1, exit => 4);
		shell('rm /mnt/2/many/[1-5]');
		await_problem($c, 'disk_low');
		follow_remedy($c, 'draining', node => 2, exit => 4);
	}
	shell('rm -f /mnt/2/many/[1-5]');
	reports('few inodes', 'disk_low', qr/running out of inodes.* 5 of 100 inodes/);
	shell('rm -r /mnt/2/many');
	return reports('space is freed', '');
}

sub stays_writer
{
	my ($node, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	poll_until(sub { writer() =~ /^$node$/ });
	my $term = decode_json(get('/status'))->{term};
	sleep 12;
	return like(writer() . ' ' . decode_json(get('/status'))->{term}, qr/^$node $term$/, $name);
}

sub writer_role
{
	$c->query($_, 'ALTER SYSTEM SET multimaster.preferred_writer = 2'), $c->query($_, 'SELECT pg_reload_conf()') for $c->nodes;
	poll_until(sub { writer() eq '2' });
	like(($c->try(2, $_))[1], qr/^53100/, 'a client gets 53100')
	  for 'DO $$ BEGIN RAISE disk_full; END $$', 'SET temp_tablespaces = secret; SELECT count(*) FROM generate_series(1, 10000000)';
	stays_writer(2, 'which does not move the role');
	fill(1, 2);
	stays_writer(3, 'a full preferred writer yields to the node that has room');
	empty(1, 2);
	ok(poll_until(sub { writer() eq '2' }), 'and gets the role back');
	fill(1, 2, 3);
	stays_writer(2, 'it keeps the role when all fill up');
	is(($c->try(2, 'DELETE FROM t'))[1], '', 'and can delete');
	$c->query(2, "SELECT mtm.set_service('out')");
	stays_writer('[13]', 'a full node steps in for one that is out of service');
	$c->query(2, "SELECT mtm.set_service('active')");
	empty(1, 3);

	$c->kill(3);
	reports('with a node down', 'disk_full', qr/^(?!.*Node 1 has a full).*It drains until/s);
	ok(poll_until(sub { http_status($c->http_port(1), '/writer') == 200 }), 'the remaining node is the writer');
	empty(2);
	$c->start(3);
	return reports('all is well again', '');
}

# Without space beside its Raft log, a node cannot vote
sub log_disks
{
	my @logs = map { "$top/node$_/pg_multimaster/log" } $c->nodes;
	$c->stop;
	system("mv $_ $_.x && mount --mkdir -t tmpfs -o size=100m none $_ && cp -a $_.x/. $_") == 0 or die 'could not mount' for @logs;
	$c->start;
	$c->wait_online;
	poll_until(sub { writer() eq '2' });
	system("cat /dev/zero > $logs[1]/filler 2> /dev/null");
	ok(poll_until(sub { writer() =~ /^[13]$/ }), 'the disk of the Raft log is full: the role moves');
	my $next = writer();
	system("cat /dev/zero > $logs[$next - 1]/filler 2> /dev/null");
	stays_writer($next, 'but not again, since no majority could vote');
	is(($c->try($next, 'INSERT INTO t VALUES (3)'))[1], '', 'the cluster still commits');
	unlink "$_/filler" for @logs;
	reports('the logs have room', '');
	$c->compare_nodes;
	$c->stop;
	return system('umount', @logs);
}

sub drain_when_full
{
	my $dir = "$top/node2/pg_multimaster";
	$c->stop;
	system("rm $dir/service; mv $dir $top/moved && mount --mkdir -t tmpfs -o size=100m none $dir && cp -a $top/moved/. $dir") == 0 or die 'could not mount';
	$c->start;
	$c->wait_online;
	for my $case ([ drain => 404 ], [ undrain => 200 ], [ drain => 404 ])
	{
		system("cat /dev/zero >> $dir/filler 2> /dev/null");
		my ($exit, $said) = $c->mtm('node', $case->[0], 2);
		is($exit, 0, "$case->[0] on a full disk") or diag($said);
		unlink "$dir/filler";
		ok(poll_until(sub { http_status($c->http_port(2), '/read-write') == $case->[1] }), 'the health check follows');
	}
	$c->kill(2);
	$c->start(2);
	ok(poll_until(sub { $c->log(2) =~ /node service: draining\n.*brings the node back/ }), 'the state survives a crash');
	$c->stop;
	system("cp -a $dir $top/back && umount $dir && mv -T $top/back $dir && rm $dir/service") == 0 or die 'could not unmount';
	$c->start;
	return $c->wait_online;
}

# Opening a pipe blocks, as any file does on a dead mount
sub hanging_file
{
	my $record = 'node2/pg_multimaster/backup';
	shell("mkfifo pipe; ln -f pipe $record");
	reports('a hanging file', 'disk_unresponsive', qr/does not respond/);
	is(http_status($c->http_port(2), '/primary') . ($c->try(2, 'INSERT INTO t VALUES (2)'))[1], 200, 'the node works');
	shell("rm $record; : > pipe");
	return reports('it responds', '');
}

system('mount -t tmpfs -o mode=755 none /mnt') == 0 or die 'could not mount';
for my $synchronous (1, 0)
{
	$c = MtmCluster->new($synchronous ? () : (nodes => 2, mode => 'eventual'),
		http => 1, set => [ 'archive_mode=on', 'archive_command=true', 'multimaster.heartbeat_recv_timeout=5s' ]);
	$top = $c->{dir};
	certificates();
	backups();
	disks($synchronous);
	is(join(' ', map { $_->{use} } @{ decode_json(get('/status'))->{disks} }), 'data wal ' . ($synchronous ? 'log' : 'journal') . ' tablespace', 'all disks');
	drain_when_full();
	$synchronous ? writer_role() : hanging_file();
	log_disks() if $synchronous;
	$c->destroy;
}

# A referee reports only its state
$c = MtmCluster->new(referee => 1, set => ['multimaster.heartbeat_recv_timeout=3s']);
my $log = "$c->{dir}/referee/pg_multimaster/log";
$c->stop('referee');
system("mv $log $log.x && mount --mkdir -t tmpfs -o size=100m none $log && cp -a $log.x/. $log") == 0 or die 'could not mount';
$c->start('referee');
$c->set_leader(1);
$c->mtm('status', '--wait');
system("cat /dev/zero > $log/filler 2> /dev/null");
$c->set_leader(2);
ok(poll_until(sub { ($c->mtm('status'))[1] =~ /referee is stuck: the disk .* is full/ }), 'the full disk of a referee is named');
unlink "$log/filler";
is(($c->mtm('status', '--wait'))[0], 0, 'it resumes when there is space');
$c->stop('referee');
system('umount', $log);

done_testing();
