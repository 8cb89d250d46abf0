# "mtm config" and "mtm status" for roles that can log in to only one node.
# The oracle is SHOW in a new session on each server.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use File::Copy qw(copy);
use IO::Socket::INET;
use MtmCluster;
use MtmServer qw(pg_program short_tempdir);
use Test::More;

my $c;

sub run_as
{
	my ($role, $words, $expected, $pattern) = @_;
	my ($code, $text) = $c->command(@$words, '-d', $c->uri(1) . " user=$role");
	ok($code == $expected && $text =~ $pattern, "$role: @$words") or diag("exit code $code: $text");
	return;
}

sub shows
{
	my ($name, $value, @nodes) = @_;
	for my $node (@nodes)
	{
		ok(poll_until(sub { $c->query($node, "SHOW $name") eq $value }), "node $node has $name = $value");
	}
	return;
}

sub alter_system
{
	my ($node, $clause) = @_;
	$c->query($node, $_) for "ALTER SYSTEM $clause", 'SELECT pg_reload_conf()';
	return;
}

sub has_problem { my ($node, $code) = @_; return $c->query($node, "SELECT count(*) FROM mtm.problems() WHERE code = '$code'"); }

sub prepare
{
	$c = MtmCluster->new(in_home => 1, @_);
	$c->query(1, 'CREATE ROLE boss LOGIN SUPERUSER; CREATE ROLE watcher LOGIN IN ROLE pg_monitor; CREATE ROLE clerk LOGIN');
	$c->demand_password('boss,watcher,clerk', grep { $_ > 1 } $c->nodes);
	$c->sync;
	return;
}

# --- one login ---

prepare(nodes => 3, set => [ 'wal_level=logical', 'max_prepared_transactions=4' ]);
run_as($_, ['status'], 0, qr/\A(?!.*(Could not|vary))/s) for qw(boss watcher);
run_as('clerk', ['status'], 4, qr/not all of them could be checked/);
run_as('boss', [qw(node drain 2)], 0, qr//);
is($c->query(2, 'SELECT service FROM mtm.status()'), 'draining', 'the command reached the right node');
run_as('watcher', [qw(node undrain 2)], 3, qr/could not connect/);
run_as('boss', [qw(node undrain 2)], 0, qr//);
run_as('boss', [qw(proxy check)], 0, qr/node 3 at .*online.*asks for a password/);
run_as('watcher', [qw(proxy check)], 4, qr/no password supplied/);

like(($c->try(1, "SET ROLE watcher; SELECT * FROM mtm.$_"))[1], qr/^42501/, "a monitoring role may not use $_")
  for "relay_query(2, 5, 'SELECT 1', '{}', 'SELECT')", "set_config('work_mem', '1MB')", "check_config('work_mem', '1MB')",
  "merge_config('')", 'get_config()', 'node_config';
like(($c->try(1, 'SET ROLE clerk; SELECT mtm.relay_problems(2)'))[1], qr/^42501/, 'other roles cannot ask at all');
$c->query(1, 'REVOKE EXECUTE ON FUNCTION mtm.problems FROM PUBLIC');
$c->sync;
like(($c->try(1, 'SET ROLE watcher; SELECT mtm.relay_problems(2)'))[1], qr/permission denied for function problems/,
	'the other node checks the privileges of the caller');
$c->query(1, 'GRANT EXECUTE ON FUNCTION mtm.problems TO PUBLIC');

my $taken = IO::Socket::INET->new(LocalAddr => '127.0.0.1', Listen => 1) or die $!;
alter_system(2, 'SET multimaster.http_port = ' . $taken->sockport);
poll_until(sub { has_problem(2, 'endpoint_down') });
run_as($_, ['status'], 4, qr/HTTP endpoint of node 2/) for qw(boss watcher);
alter_system(2, 'RESET multimaster.http_port');

# --- validation ---

alter_system(3, 'SET superuser_reserved_connections = 20');
# The paths of the certificate and the key are relative to the data directory.
$c->command(qw(cert init-ca), "$c->{dir}.pki");
$c->command(qw(cert issue), "$c->{dir}.pki", qw(three --host 127.0.0.1 --install), $c->data_directory(3));
alter_system(3, 'SET ssl = on');
$c->query(3, "SET multimaster.local_slots = on; SELECT pg_create_logical_replication_slot('s' || i, 'pgoutput') FROM generate_series(1, 2) i");
$c->query(3, "BEGIN; PREPARE TRANSACTION 'p'");
my %refused = (
	'local_preload_libraries=auto_explain' => qr/could not access.*plugins/,
	'ssl_ciphers=none_such' => qr/node 3 would not start.*cipher/,
	'wal_level=replica' => qr/node 3 would not start.*slot "s1"/,
	'max_prepared_transactions=0' => qr/would not start.*prepared transactions is 1/,
	'work_mem=much' => qr/invalid value/,
	'wrok_mem=1MB' => qr/no such parameter/,
	'port=1' => qr/one machine/,
	'archive_command=true' => qr/one machine/,
	"log_line_prefix=a\nb" => qr/newline/,
	'shared_preload_libraries=' => qr/stop replicating/,
	'shared_preload_libraries=multimaster,missing' => qr/would not start.*missing/,
	'session_preload_libraries=missing' => qr/could not access/,
	'max_worker_processes=2' => qr/would not start.*background workers/,
	'shared_buffers=7TB' => qr/more than its machine has/,
	'max_worker_processes=7' => qr/= 7, but needs at least/,
	'max_wal_size=16MB' => qr/would not start: FATAL:.*at least twice/,
	"search_path='a', 'b'" => qr/not one quoted string/,
	"search_path='a\\'" => qr/not one quoted string/,
	'app.too.deep=1' => qr/no such parameter/,
	'multimaster.none_such=1' => qr/no such parameter/,
	$c->is_standard ? ('max_worker_processes=11' => qr/needs at least 12/) : (),
	qx(cat /proc/sys/vm/nr_hugepages /proc/sys/vm/nr_overcommit_hugepages) !~ /[1-9]/ ? ('huge_pages=on' => qr/huge pages/) : (),
	'max_connections=20' => qr/node 3 would not start/);
run_as('boss', [ qw(config set), $_ ], 2, $refused{$_}) for sort keys %refused;
run_as('watcher', [qw(config set work_mem=1MB)], 2, qr/superuser/);
is($c->query($_, q{SELECT count(*) FROM pg_file_settings WHERE sourcefile ~ 'auto\.conf' AND name <> 'multimaster.standard'}), 0, "node $_ has stored none") for 1, 2;

like(($c->try(3, "SELECT mtm.check_config('max_replication_slots', '1')"))[1], $c->is_standard ? qr/replication slots is 3/ : qr/replication slots is 2/, 'too few slots');
is(($c->try(3, "SELECT mtm.check_config($_)"))[1], '', "a node with TLS accepts $_") for "'shared_buffers', '64MB'", "'ssl_ciphers', 'HIGH'";
$c->query(3, $_) for "ROLLBACK PREPARED 'p'", 'SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ $$^s$$';

run_as('boss', [qw(config reset shared_preload_libraries)], 0, qr/multimaster/);

alter_system(1, "SET $_") for "max_wal_size = '16MB'", 'max_worker_processes = 7';
run_as('boss', [qw(config reset max_worker_processes)], 0, qr/with or without this change, node 1 would not start/);
run_as('boss', [qw(config reset max_wal_size)], 0, qr/\A(?!.*would)/s);

# --- changes ---

# PostgreSQL itself says what each line means in a file.
my $lines = short_tempdir();
chmod 0755, $lines or die $!;
for my $line (q{app.note='a, "b c"'}, q{ app.note = 'it''s \'\\\\ \101\t#\q'  # it's a comment}, q{app.note = 64MB # much}, q{app.note=''})
{
	open my $file, '>', "$lines/postgresql.conf" or die $!;
	print $file "$line\n";
	close $file or die $!;
	my (undef, $meaning) = MtmCluster::run_program(pg_program('postgres'), '-C', 'app.note', '-D', $lines, '--log_min_messages=fatal');
	run_as('boss', [ qw(config set), $line ], 0, qr/(?:app\.note .*ok\s*){3}/);
	shows('app.note', $meaning =~ s/\n\z//r, 2);
}
run_as('boss', [qw(config set app.conninfo=password=hidden)], 0, qr/\A(?!.*hidden).*\*{8}/s);
run_as('boss', [ qw(config reset), $_ ], 0, qr//) for qw(app.note app.conninfo);

for my $pair ([ search_path => '"$user", public, "a,b"' ], [ syslog_ident => q{it's a=\b #} ], [ TimeZone => 'Asia/Tokyo' ])
{
	run_as('boss', [ qw(config set), join '=', @$pair ], 0, qr/(?:\Q$pair->[1]\E .*\Q$pair->[1]\E .*ok\s*.*){3}/);
	shows(@$pair, 1 .. 3);
}
alter_system(2, "SET timezone = 'Europe/Oslo'");
run_as('boss', ['status'], 0, qr/vary between nodes: timezone\./);
run_as('boss', [qw(config show)], 0, qr/Oslo.*Tokyo.*overridden/);

$c->stop(3);
poll_until(sub { $c->query(1, "SELECT status = 'online' AND NOT n.connected FROM mtm.status(), mtm.nodes() n WHERE id = 3") eq 't' });
run_as('boss', [qw(config set work_mem=11MB)], 0, qr/node 3.*when it is online again/);
run_as('boss', [qw(config reset syslog_ident)], 0, qr/postgres/);
run_as('boss', [qw(config set max_connections=20)], 0, qr/restart pending/);
run_as('boss', [qw(config show)], 4, qr/node 3/);
$c->start(3);
$c->wait_online;
shows(work_mem => '11MB', 1 .. 3);
shows(syslog_ident => 'postgres', 1 .. 3);
shows(timezone => 'Europe/Oslo', 2);
poll_until(sub { has_problem(3, 'setting_rejected') });
run_as('watcher', ['status'], 4, qr/Node 2 .*need a restart.*Node 3 could not apply .*max_connections/s);
run_as('boss', [qw(config reset max_connections)], 0, qr//);
run_as('boss', ['status'], 0, qr/\A(?!.*restart)/s);

# --- turning failover slots off ---

if ($c->is_standard)
{
	my $create = "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')";
	my @ways_off = ([ 'set multimaster.failover_slots=off', 'reset multimaster.failover_slots' ],
		[ 'reset multimaster.standard', 'set multimaster.standard=on' ], [ 'set wal_level=replica', 'reset wal_level' ]);
	for my $way (@ways_off)
	{
		run_as('boss', [ 'config', split ' ', $way->[0] ], 0, qr//);
		like(($c->try(1, $create))[1], qr/^55000.*next restart/, 'then no slot can be created that would prevent the start');
		run_as('boss', [ 'config', split ' ', $way->[1] ], 0, qr//);
	}
	$c->query(1, $create);
	run_as('boss', [ 'config', split ' ', $_->[0] ], 2, qr/would not start.*failover slot "feed"/) for @ways_off;
	$c->query(1, "SELECT pg_drop_replication_slot('feed')");
}

# --- no node starts, because a library was removed after it had been accepted ---

my $library = "$lines/doomed.so";
copy($c->query(1, "SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'") . '/auto_explain.so', $library) or die $!;
run_as('boss', [ qw(config set), "shared_preload_libraries='multimaster, $library'" ], 0, qr/restart pending/);
unlink $library or die $!;

sub offline { my ($node, @words) = @_; return ($c->command('config', @words, '--dir', $c->data_directory($node)))[0]; }

is(offline(1, qw(reset work_mem)), 6, '--dir refuses a running server');
$c->stop($_) for 1 .. 3;
isnt(($c->command(qw(sandbox start), $c->{dir}, 1))[0], 0, 'a node does not start');
is(offline(1, @$_), 2, "--dir refuses @$_") for [qw(reset shared_preload_libraries)], [qw(set shared_preload_libraries=)], [qw(reset wrok_mem)];
is(offline($_, qw(set shared_preload_libraries=multimaster)), 0, "the value is taken back on node $_") for 1 .. 3;
is(offline(2, qw(reset WORK_MEM)), 0, 'another one is removed');
$c->start($_) for 1 .. 3;
$c->wait_online or timed_out('the nodes do not return');
run_as('boss', [qw(config show shared_preload_libraries)], 0, qr/(?:overridden.*){3}/s);
run_as('boss', [qw(config set shared_preload_libraries=multimaster)], 0, qr/(?:ok\b.*){3}/s);
shows(work_mem => '4MB', 2);
shows(work_mem => '11MB', 1);
$c->destroy;

# --- asynchronous nodes that were never up together agree on the later change ---

prepare(nodes => 2, mode => 'eventual');
for my $node (2, 1)
{
	$c->stop(3 - $node);
	$c->start(1) if $node == 1;
	ok(poll_until(sub { ($c->try($node, "SELECT mtm.set_config('work_mem', '1${node}MB')"))[1] eq '' }), "node $node alone");
	$c->query(2, "SELECT mtm.set_config('max_files_per_process', '900')") if $node == 2;
}
$c->start(2);
shows(work_mem => '11MB', 1, 2);
shows(max_files_per_process => 900, 2);
ok(poll_until(sub { has_problem(1, 'restart_pending') }), 'node 1 gets what it has missed');
run_as('boss', [qw(config show max_files_per_process)], 0, qr/1000.*restart pending\s.*900.*ok/);

done_testing();
