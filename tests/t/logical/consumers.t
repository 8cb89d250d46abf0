# What change capture tools rely on besides the stream: positions in SQL, polling, temporary slots, messages and lost slots.
# The expected results follow from the statements that the test has committed.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmConsumer;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use MtmVerdict qw(timed_out);
use Test::More;

my $home = MtmCluster->new(all_databases => 1, set => [qw(wal_level=logical multimaster.standard=on max_slot_wal_keep_size=1GB)]);
$home->query(1, 'CREATE DATABASE shop');
my $c = $home->in_database('shop');
$c->query(1, 'CREATE TABLE events (n int); CREATE ROLE clerk; CREATE ROLE loader LOGIN REPLICATION; CREATE ROLE watcher REPLICATION IN ROLE pg_monitor; '
	. 'CREATE ROLE saver REPLICATION; GRANT EXECUTE ON FUNCTION pg_backup_start TO saver; CREATE PUBLICATION everything FOR ALL TABLES');
$c->sync;
my %loader = map { $_ => $c->session($_, setup => ['SET ROLE loader']) } $c->nodes;

sub insert { my ($node, @rows) = @_; $c->query($node, "INSERT INTO events VALUES ($_)") for @rows; return; }
sub create { my ($name, $temporary) = @_; return "SELECT lsn FROM pg_create_logical_replication_slot('$name', 'test_decoding', '" . ($temporary // 0) . "')"; }
sub lsn { my ($transaction) = @_; return MtmConsumer::lsn_text($transaction->{position}); }

# The inserted rows that a call of get_changes or peek_changes returns
sub poll
{
	my ($node, $how, $slot, $limits) = @_;
	return $loader{$node}->query("SELECT string_agg(substring(data FROM ':(\\d+)\$'), ' ') FROM pg_logical_slot_${how}_changes('$slot', "
		. ($limits // 'NULL, NULL') . ')');
}

sub becomes
{
	my ($node, $sql, $expected, $name) = @_;
	poll_until(sub { ($c->try($node, $sql))[0] eq $expected }) or timed_out($name);
	return pass($name);
}

# The columns of the row that a replication command returns
sub command
{
	my ($consumer, $text) = @_;
	$consumer->put('Q', "$text\0");
	my @columns = unpack 'n/(N/a)', $consumer->wait_for('D');
	$consumer->wait_for('Z');
	return @columns;
}

is($c->query(2, 'SELECT tablename FROM pg_publication_tables'), 'events', "FOR ALL TABLES lists only the user's tables");

# --- who sees what ---

my $is_position = "SELECT pg_current_wal_lsn()::text ^@ '1000000/', pg_current_wal_flush_lsn()::text ^@ '1000000/', pg_current_wal_insert_lsn()::text ^@ '1000000/'";
is($loader{1}->query($is_position), 'f|f|f', 'without a slot, nobody is a consumer');
my $created = $loader{1}->query(create('main'));
becomes($_, 'SELECT nodes FROM mtm.slots', $ENV{MTM_TEST_AWAY} ? '{1,2,3,4}' : '{1,2,3}', "node $_ knows the slot") for $c->nodes;
is($c->query(2, "$_; $is_position"), 't|t|t', "cluster positions after $_")
  for 'SET ROLE loader', 'SET application_name = pgcopydb', 'RESET ROLE', 'SET ROLE clerk', 'SET ROLE watcher; SET multimaster.cluster_positions = on';
is($c->query(2, "$_; $is_position"), 'f|f|f', "LSNs after $_")
  for 'SET multimaster.cluster_positions = off', 'SET ROLE loader; SET multimaster.local_slots = on';
is($home->query(2, $is_position), 'f|f|f', '... and in a database without a slot');
like(($c->try(2, "SET ROLE $_; SELECT pg_current_wal_lsn()"))[1], qr/^55000: .*multimaster.cluster_positions/, "role $_ has to say which it wants")
  for qw(watcher saver);
like($c->query(2, "SELECT FROM pg_backup_start('test', true); SELECT pg_current_wal_lsn()"), qr{^0/}m, 'a backup sees LSNs');
my $before = $home->query(2, "SELECT pg_current_wal_lsn() - '0/0'");
for my $role (qw(postgres watcher clerk))
{
	my $bytes = $c->query(2, "SET ROLE $role; SELECT pg_wal_lsn_diff(lsn, '0/0') FROM pg_current_wal_lsn() lsn");
	ok($bytes >= $before && $bytes <= $home->query(2, "SELECT pg_current_wal_lsn() - '0/0'"), "role $role can measure the WAL");
	like($c->query(2, "SET ROLE $role; SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END"), qr{^0/}, '... also as on a standby');
}
ok(-e $c->data_directory(2) . '/pg_wal/' . $c->query(2, "SET ROLE $_; SELECT pg_walfile_name(pg_current_wal_lsn())"), "role $_ gets the name of a real WAL file")
  for qw(postgres saver loader);
like(($c->try(2, "SELECT pg_walfile_name('$created')"))[1], qr/^22023: .*multimaster.cluster_positions/, 'a position is in no WAL file');
my $lag = "PREPARE lag (pg_lsn) AS SELECT pg_wal_lsn_diff(pg_current_wal_lsn(), \$1); EXECUTE lag('$created')";
like(($c->try(2, $_))[1], qr/^22023: .*multimaster.cluster_positions/, 'a position that the planner cannot see is not subtracted from an LSN')
  for $lag, "SELECT pg_current_wal_lsn() - noted::pg_lsn FROM unnest(ARRAY['$created']) noted",
  "CREATE FUNCTION pg_temp.here() RETURNS pg_lsn LANGUAGE plpgsql AS 'BEGIN RETURN pg_current_wal_lsn(); END';"
  . ' SELECT pg_temp.here() - restart_lsn FROM pg_replication_slots';
like($c->query(2, "SET multimaster.cluster_positions = on; $lag"), qr/^\d+$/m, 'with the setting, the lag is not negative');
my $confirmed = "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = 'main'";
is($loader{3}->query($confirmed), $created, "the view has the slot's position");
is($loader{3}->query('SELECT max(pg_current_wal_lsn() - restart_lsn) < 2^32 FROM pg_replication_slots'), 't', 'no row has the other kind');
like($c->query(3, "SET ROLE watcher; $confirmed"), qr{^0/}, 'monitoring sees its LSN');
is($c->query(3, "SELECT pg_current_wal_lsn() - ($confirmed) BETWEEN 0 AND 2^24"), 't', "so does a superuser's lag query");
like((command(MtmConsumer->new($c, 1), 'IDENTIFY_SYSTEM'))[2], qr{^1000000/}, 'a logical replication connection gets a position');
like((command(MtmConsumer->new($c, 1, replication => 'true'), 'IDENTIFY_SYSTEM'))[2], qr{^0/}, '... and a physical one an LSN');
sub identities { my (@options) = @_; return map { join '/', (command(MtmConsumer->new($c, $_, @options), 'IDENTIFY_SYSTEM'))[ 0, 1 ] } $c->nodes; }
like(join(' ', identities()), qr{^(\d+/1) \1 \1$}, 'a consumer finds the same system and timeline on every node');
is_deeply([ identities(replication => 'true') ],
	[ map { $c->query($_, "SELECT system_identifier || '/' || timeline_id FROM pg_control_system(), pg_control_checkpoint()") } $c->nodes ],
	"... and a standby those of the node");

# --- polling, on another node each time ---

insert(1, 1 .. 4);
my $end = $c->query(2, 'SELECT pg_current_wal_lsn()');
my $has_arrived = "SELECT confirmed_flush_lsn >= '$end' FROM pg_replication_slots WHERE slot_name = 'main'";
is($c->query(3, $has_arrived), 'f', 'a superuser who waits for the consumer sees that it is behind');
insert(2, 5, 6);
my $consumer = MtmConsumer->new($c, 1, user => 'loader');
is($consumer->start('main'), '', 'a consumer with its own role streams');
my @sent = $consumer->read_through(6);
$consumer->confirm($sent[0]{position});
becomes(1, 'SET multimaster.cluster_positions = on; SELECT flush_lsn FROM pg_stat_replication', lsn($sent[0]), 'pg_stat_replication has its position');
$consumer->finish;
is($loader{3}->query("SELECT lsn FROM pg_logical_slot_peek_changes('main', NULL, NULL) WHERE data ^@ 'COMMIT'"),
	join("\n", map { lsn($_) } @sent[ 1 .. 5 ]), 'SQL returns the positions of the stream');
is(poll(3, 'get', 'main', 'NULL, 1'), 2, 'a limit on the rows ends with a transaction');
is(poll(2, 'get', 'main', "'$end', NULL"), '3 4', 'the current position separates earlier commits from later ones');
$loader{$_}->query("SELECT pg_replication_slot_advance('main', '@{[ lsn($sent[4]) ]}')") for 1, 3;
is($loader{3}->query($confirmed), lsn($sent[4]), 'advancing can be repeated');
becomes($_, $has_arrived, 't', "the superuser's wait ends on node $_") for $c->nodes;
$loader{2}->query("SELECT pg_copy_logical_replication_slot('main', 'twin', true)");
is(poll(2, 'get', 'twin') . poll(2, 'get', 'twin'), 6, 'a copy of the slot begins there');
is(poll(1, 'get', 'main') . poll(2, 'get', 'main'), 6, 'nothing is returned twice');
insert(3, 7);
$c->query(3, "SELECT pg_replication_slot_advance('main', pg_current_wal_lsn())");
is(poll(3, 'peek', 'main'), '', 'an administrator can skip everything on any node');

# --- a temporary slot, and non-transactional messages ---

$consumer = MtmConsumer->new($c, 2);
my $point = (command($consumer, 'CREATE_REPLICATION_SLOT short TEMPORARY LOGICAL test_decoding'))[1];
is(poll(2, 'peek', 'twin', "'$point', NULL"), 7, 'the consistent point of a temporary slot is a position');
$loader{2}->query("SELECT pg_drop_replication_slot('twin')");
my $admin = $c->session(1, setup => [ create('own', 1) ]);
insert(1, 8);
my $beat = $loader{3}->query("BEGIN READ ONLY; SELECT pg_logical_emit_message(false, 'beat', 'one'); ROLLBACK");
$home->query(1, "SELECT pg_logical_emit_message(false, 'beat', 'another database')");
insert(1, 9);
is($consumer->start('short'), '', 'it can be streamed');
@sent = $consumer->read_through(9);
my $message = "$beat message: transactional: 0 prefix: beat, sz: 3 content:one";
like(join('|', @{ $consumer->{received} }), qr/^\S+ BEGIN[^|]*\|[^|]*:8\|\S+ COMMIT[^|]*\|\Q$message\E\|\S+ BEGIN/,
	'a message from another node survives a rollback, and arrives between transactions');
$consumer->finish;
$consumer->query('DROP_REPLICATION_SLOT short');
my $messages = "SELECT lsn || ' ' || data FROM pg_logical_slot_peek_changes('main', NULL, NULL) WHERE data ^@ 'message'";
is($loader{$_}->query($messages), $message, "node $_ has it once") for $c->nodes;
is($admin->query($messages =~ s/main/own/r) . $admin->query($is_position), "${message}t|t|t", "so has a superuser's temporary slot");
is($admin->query("SELECT FROM pg_drop_replication_slot('own'); DISCARD ALL; SHOW multimaster.cluster_positions"), 'auto', '... whose session is no consumer after a reset');
$loader{1}->query("SELECT pg_replication_slot_advance('main', '$beat')");
is($loader{2}->query($messages) . poll(2, 'peek', 'main'), 9, 'a confirmed message is not sent again');

# --- more changes than fit between two entries ---

insert(1, 10);
$c->query(1, 'INSERT INTO events SELECT generate_series(1, 140000)');
is($loader{$_}->query("SELECT count(*), bool_and(lsn > previous) FROM (SELECT lsn, lag(lsn) OVER () previous "
	. "FROM pg_logical_slot_peek_changes('main', NULL, NULL) WHERE data !~ '^BEGIN') s"), '140005|t', "positions ascend on node $_") for 1, 2;

# --- the slot of a subscriber's initial copy ---

$consumer = MtmConsumer->new($c, 2);
for my $round (1, 2)
{
	like((command($consumer, 'CREATE_REPLICATION_SLOT pg_1_sync_2_3 LOGICAL test_decoding'))[1], qr{^1000000/}, "its name is free in round $round");
	$consumer->query('DROP_REPLICATION_SLOT pg_1_sync_2_3 WAIT');
}
becomes(1, 'SELECT slot_name FROM mtm.slots', 'main', 'it is dropped after the reply');

# --- PostgreSQL's own means of slot failover ---

if (MtmCluster::postgres_version() >= 17)
{
	my $standby = "$home->{dir}/standby";
	my $port = free_ports(1);
	my @pg_ctl = (pg_program('pg_ctl'), '-sD', $standby, '-l', "$standby.out", '-o', "-p $port -c multimaster.http_port=0 -c hot_standby_feedback=on");

	run_as_server(pg_program('pg_basebackup'), '-d', $c->uri(1), '-D', $standby, qw(-c fast -NRC -S second_site));
	run_as_server(@pg_ctl, 'start');
	my (undef, $said) = MtmCluster::run_program(pg_program('psql'), '-Xc', 'SELECT pg_sync_replication_slots()', $c->uri(1) =~ s/port=\d+/port=$port/r);
	run_as_server(@pg_ctl, 'stop');
	like($said, qr/failover slots cannot be synchronized to a standby/, 'slot synchronization is refused');
	(undef, $said) = MtmCluster::run_program(as_server_user(pg_program('pg_createsubscriber'), '-D', $standby, '-P', $c->uri(1), '-s', $home->{dir}, '-p', $port, '-t', $TIMEOUT));
	ok($said =~ /pg_createsubscriber cannot be used/ && -e "$standby/standby.signal", 'so is pg_createsubscriber, which leaves the standby alone') or diag($said);

	$home->query(1, $_) for "ALTER SYSTEM SET synchronized_standby_slots = 'second_site'", 'SELECT pg_reload_conf()';
	becomes(1, "SELECT severity FROM mtm.problems() WHERE code = 'setting_ignored'", 'risk', 'synchronized_standby_slots is reported');
	$home->query(1, $_) for 'ALTER SYSTEM RESET synchronized_standby_slots', 'SELECT pg_reload_conf()', "SELECT pg_drop_replication_slot('second_site')";
}

# --- one node after the other loses its copy ---

$home->end_absence;
for my $node ($c->nodes)
{
	$home->query($node, $_) for 'ALTER SYSTEM SET max_slot_wal_keep_size = 0', 'SELECT pg_reload_conf()';
	poll_until(sub {
		$c->query($node, $_) for 'SELECT pg_switch_wal()', 'CHECKPOINT';
		$home->log($node) =~ /invalidating .*slot "main"/;
	}) or timed_out('the invalidation');
	$home->query($node, $_) for "ALTER SYSTEM SET max_slot_wal_keep_size = '1GB'", 'SELECT pg_reload_conf()';
}
becomes($_, "SELECT wal_status, restart_lsn FROM pg_replication_slots WHERE slot_name = 'main'", 'lost|', "it is lost on node $_, and retains nothing")
  for $c->nodes;
is($loader{1}->state($messages), '55000', '... and cannot be read');
my (undef, $status) = $home->command(qw(status --json -d), $home->uri(1));
like($status, qr/"slot_lost"/, '... and the status says so');
unlike($status, qr/duplicate_slot_name/, '... without taking the copies for slots of the same name');
$c->query(2, 'SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active');
becomes($_, 'SELECT slot_name FROM pg_replication_slots', 'multimaster_reserve', "the usual cleanup drops it on node $_") for $c->nodes;

done_testing();
