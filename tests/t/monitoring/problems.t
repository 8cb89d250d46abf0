# SQL, HTTP and "mtm status" report the same code for a real problem, and show each
# reader only what it may see.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use JSON::PP;
use MtmAlerts;
use MtmCluster;
use MtmHttp;
use MtmRemedy;
use MtmServer qw(run_as_server);
use Test::More;

my $c;
my $exit_code;

sub codes { return join ' ', sort map { "$_->{code}:" . ($_->{node} // '') } @_; }

sub sql_json
{
	my ($node, $prefix) = @_;
	my ($rows, $error) = $c->try_anyway($node, ($prefix // '') . q{SELECT coalesce(jsonb_agg(p), '[]') FROM mtm.problems() p});
	die $error if $error ne '';
	return $rows;
}

sub mtm_problems
{
	my ($uri) = @_;
	($exit_code, my $text) = MtmCluster::run_program('sh', '-c', '"$@" 2>/dev/null', 'sh',
		$ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", 'status', '--json', '-d', $uri);
	return @{ (eval { decode_json($text) } // { problems => [ { code => 'no output' } ] })->{problems} };
}

my %source = (
	SQL => sub { @{ decode_json(sql_json($_[0])) } },
	HTTP => sub { @{ decode_json(http_get($c->http_port($_[0]), '/status')->{body})->{problems} } },
	mtm => sub { mtm_problems($c->uri($_[0])) });

# Waits until each source has exactly these problems, as "code:node".  mtm can ask another node.
sub reports
{
	my ($node, $expected, $exit, $mtm_node) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	for my $name (qw(SQL HTTP mtm))
	{
		my $found;
		poll_until(sub {
			$found = codes($source{$name}->($name eq 'mtm' ? $mtm_node // $node : $node));
			return $found eq $expected && ($name ne 'mtm' || $exit_code == $exit);
		});
		is($found, $expected, "$name: " . ($expected || 'no problem'));
	}
	return is($exit_code, $exit, 'exit code');
}

sub anonymous
{
	my ($node) = @_;
	return join '', map { http_get($c->http_port($node), $_, accept => 'text/html')->{body} } '/', '/status', '/cluster';
}

# Applying a row of t fails with its value in the error, on a node that has a row in obstacle
my $schema = <<'SQL';
CREATE ROLE clerk LOGIN;
CREATE TABLE t (id text PRIMARY KEY);
CREATE TABLE obstacle (n int);
SELECT mtm.make_table_local('obstacle');
CREATE FUNCTION checked(id text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	IF EXISTS (SELECT FROM public.obstacle) THEN
		RAISE 'value %', id USING ERRCODE = 'serialization_failure', HINT = id;
	END IF;
	RETURN id;
END $$;
CREATE INDEX ON t (checked(id));
SQL

sub cannot_apply
{
	my ($code) = @_;
	$c->script(1, $schema);
	$c->sync;
	$c->query(2, 'INSERT INTO obstacle VALUES (1)');
	$c->query(1, "INSERT INTO t VALUES ('secret')");
	for my $name (qw(SQL HTTP mtm))
	{
		ok(poll_until(sub { codes($source{$name}->($name eq 'mtm' ? 1 : 2)) =~ /\b$code:2/ }), "$name: $code");
	}
	like(join(' ', map { $_->{problem} } grep { $_->{code} eq $code } mtm_problems($c->uri(1))), qr/^Node 2 (?!.*Node 2).*value secret/,
		'mtm has the cause from that node, once');
	is($exit_code, 4, 'exit code');
	if ($code eq 'merge_blocked')
	{
		# Node 2 closes its connection after each failed attempt.
		ok(poll_until(sub { $c->query(2, q{SELECT NOT connected AND NOT EXISTS (SELECT FROM mtm.problems() WHERE node = 1)
			FROM mtm.nodes() WHERE id = 1}) eq 't' }), 'the origin of the row is not blamed');
		is(($c->command('sandbox', 'status', $c->{dir}))[0], 4, 'mtm sandbox status reports it too');
	}
	like(sql_json(2), qr/value secret/, 'a superuser sees the value');
	like(sql_json(2, 'SET ROLE clerk; '), qr/^(?!.*secret).*"$code"/s, 'another role sees the problem without it');
	unlike(anonymous(2), qr/secret/, 'nor does HTTP show it');
	is(($c->try_anyway(2, 'DELETE FROM obstacle'))[1], '', 'the cause is removed');
	return reports(2, '', 0);
}

$c = MtmCluster->new(http => 1, set => [ 'archive_mode=on', 'archive_command=true', 'multimaster.apply_error_timeout=1',
	'multimaster.invalidate_failing_indexes=off' ]);
reports(1, '', 0);

# --- what every node knows -----------------------------------------------

$c->query(2, "SELECT mtm.set_service('draining')");
$c->query(3, "SELECT mtm.set_service('out')");
reports(1, 'draining:2 out_of_service:3', 0);
is($c->query(1, "SELECT remedy FROM mtm.problems() WHERE code = 'draining'"), 'mtm node undrain 2 -d CONNINFO', 'the remedy in SQL');
like(($c->mtm('status'))[1], qr/^    mtm node undrain 2 --sandbox \S+$/m, 'mtm fills in its options');
follow_remedy($c, 'draining');
follow_remedy($c, 'out_of_service');

# --- what only the node itself knows -------------------------------------

$c->query(2, $_) for "SELECT pg_create_physical_replication_slot('forgotten', true)",
  "ALTER SYSTEM SET archive_command = 'false'", 'SELECT pg_reload_conf()';
poll_until(sub {
	$c->query(2, "SELECT pg_create_restore_point('filler'), pg_switch_wal()");
	return $c->query(2, q{SELECT pg_current_wal_lsn() - restart_lsn > 32 * 1024 * 1024 AND failed_count > 0
		FROM pg_replication_slots, pg_stat_archiver}) eq 't';
});
reports(2, 'archiving_fails:2 slot_stalled:2', 4, 1);
is(codes($source{SQL}->(1)), '', 'another node does not know');
like(sql_json(2), qr/forgotten/, 'SQL names the slot');
unlike(anonymous(2), qr/forgotten/, 'HTTP does not');
like(anonymous(2), qr/>physical<.*"risk">inactive<.*"kind": "physical", "state": "inactive", "retained_bytes": \d{8}/s, 'but lists it');
follow_remedy($c, 'slot_stalled', exit => 4);
$c->query(2, $_) for 'ALTER SYSTEM RESET archive_command', 'SELECT pg_reload_conf()';
poll_until(sub {
	$c->query(2, "SELECT pg_create_restore_point('wakes the archiver'), pg_switch_wal()");
	return $c->query(2, 'SELECT last_archived_time > last_failed_time FROM pg_stat_archiver') eq 't';
});
reports(2, '', 0);

# long/resources.t has the variants, and disks
my $data = $c->data_directory(2);
for my $case ([ 29, 'failed', 1, 'backup_fails:2 backup_old:2 certificate_expiring:2', 'BackupFailed BackupOld CertificateExpiring' ], [ 31, 'done', time, '', '' ])
{
	my ($days, $state, $time, $codes, $alerts) = @$case;
	run_as_server('sh', '-ec', "cd $data; printf 'state = $state\\nstarted = $time\\nfinished = $time\\n' > pg_multimaster/backup; "
		  . "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days $days -subj /CN=hidden -keyout server.key -out server.crt 2>&1");
	$c->query(2, $_) for 'ALTER SYSTEM SET ssl = on', "ALTER SYSTEM SET archive_command = 'true mtm backup pgbackrest-push %p'", 'SELECT pg_reload_conf()';
	reports(2, $codes, $codes ? 4 : 0, 1);
	is(join(' ', grep { /^(Backup|Certificate|Disk)/ } firing_alerts(http_get($c->http_port(2), '/metrics')->{body})), $alerts, 'alerts');
	unlike(anonymous(2), qr/CN=hidden/, 'HTTP shows no subject');
}
for my $case ([ 'cp -p server.key good.key; openssl ecparam -genkey -name prime256v1 > server.key', 'certificate_not_loaded:2', 'CertificateNotLoaded' ],
	[ 'mv good.key server.key', '', '' ])
{
	my ($change, $codes, $alerts) = @$case;
	run_as_server('sh', '-ec', "cd $data; $change");
	$c->query(2, 'SELECT pg_reload_conf()');
	reports(2, $codes, $codes ? 4 : 0, 1);
	is(join(' ', grep { /^Certificate/ } firing_alerts(http_get($c->http_port(2), '/metrics')->{body})), $alerts, 'alerts');
}
$c->query(2, $_) for 'ALTER SYSTEM RESET ssl', 'ALTER SYSTEM RESET archive_command', 'SELECT pg_reload_conf()';

cannot_apply('stuck');

my $applier = $c->worker_pid(2, 'applier');
$c->pause_appliers(2);
$c->query(1, "INSERT INTO t VALUES ('not applied')");
is(($c->try_anyway(2, 'SET multimaster.allow_stale_reads = off; SET multimaster.read_consistency = strong; SELECT * FROM mtm.problems()'))[1],
	'', 'it does not wait for a node to catch up');
kill 'CONT', $applier;

# --- differences ---------------------------------------------------------

$c->query(1, $_) for 'CREATE EXTENSION pg_surgery', 'CREATE TABLE "<i>payroll" (id int PRIMARY KEY)', 'INSERT INTO "<i>payroll" VALUES (1)';
$c->sync;
$c->query(3, 'SELECT heap_force_kill(min(tableoid), array_agg(ctid)) FROM "<i>payroll"');
is(($c->command('cluster', 'verify', '"<i>payroll"', '-d', $c->uri(1)))[0], 8, 'node 3 has lost a row');
reports(1, 'nodes_differ:', 8);
like(sql_json(1), qr/<i>payroll\\" on node 3/, 'SQL names the table and the node');
unlike(anonymous(1), qr/payroll/, 'HTTP names no table');
follow_remedy($c, 'nodes_differ', status => [ '-d', $c->home->uri(1) ]);
reports(1, '', 0);

# --- what only a client knows --------------------------------------------

is(codes(mtm_problems($c->uri(1) . ' dbname=missing')), 'cannot_log_in:', 'a database that does not exist');
is($exit_code, 3, 'exit code');

my $hba = $c->data_directory(2) . '/pg_hba.conf';
my @rules = do { open my $f, '<', $hba or die $!; <$f> };
open my $f, '>', $hba or die $!;
print $f "host all clerk 127.0.0.1/32 reject\n", @rules;
close $f or die $!;
$c->query(2, 'SELECT pg_reload_conf()');
ok(poll_until(sub { codes(mtm_problems($c->uri(1) . ' user=clerk')) eq 'cannot_log_in:2' }), 'another node refuses the role');
is($exit_code, 4, 'a node that was not checked does not pass for healthy');

# --- nodes that are down -------------------------------------------------

$c->kill(3);
reports(1, 'unreachable:3', 4);
is(codes(mtm_problems($c->uri(3))), 'cannot_connect:', 'mtm cannot ask that one');
is($exit_code, 3, 'exit code');
$c->kill(2);
reports(1, 'isolated:1 unreachable:2 unreachable:3', 5);
$c->start;
reports(1, '', 0);
$c->destroy;

# --- an asynchronous cluster ---------------------------------------------

$c = MtmCluster->new(nodes => 2, mode => 'eventual', http => 1, set => ['multimaster.apply_error_timeout=1', 'multimaster.invalidate_failing_indexes=off']);
cannot_apply('merge_blocked');

done_testing();
