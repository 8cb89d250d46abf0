# Failover slots.  The expected streams follow from the statements that the test has committed.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(uniq);
use MtmCluster;
use MtmConsumer;
use MtmInjection;
use MtmServer;
use MtmSession;
use MtmVerdict qw(timed_out);
use Test::More;

my $home = MtmCluster->new(all_databases => 1, set => [ qw(wal_level=logical multimaster.failover_slots=on max_slot_wal_keep_size=1GB
	max_prepared_transactions=2 logical_decoding_work_mem=64kB) ]);
$home->query(1, 'CREATE DATABASE shop');
my $c = $home->in_database('shop');

sub becomes
{
	my ($node, $sql, $expected, $name) = @_;
	MtmCluster::poll_until(sub { ($home->try($node, $sql))[0] eq $expected }) or timed_out($name);
	return pass($name);
}

sub stream
{
	my ($node, $slot, $position, @settings) = @_;
	my $consumer = MtmConsumer->new($c, $node, @settings);
	my $error = $consumer->start($slot, $position);
	die $error if $error ne '';
	return $consumer;
}

sub read_slot
{
	my ($node, $slot, $position, $last, @settings) = @_;
	my $consumer = stream($node, $slot, $position, @settings);
	my @transactions = $consumer->read_through($last);
	$consumer->finish;
	return @transactions;
}

sub rows { my @transactions = @_; return join ' ', map { join ',', @{ $_->{rows} } } @transactions; }
sub refusal { my ($node, @arguments) = @_; return MtmConsumer->new($c, $node)->start(@arguments); }
sub create { my ($name, $more) = @_; return "SELECT lsn FROM pg_create_logical_replication_slot('$name', 'test_decoding'" . ($more // '') . ')'; }
sub insert { my ($node, @rows) = @_; $c->query($node, "INSERT INTO events VALUES ($_)") for @rows; return $c->sync; }
sub lsn { my ($transaction) = @_; return MtmConsumer::lsn_text($transaction->{position}); }
sub nodes_of { my ($name) = @_; return "SELECT nodes FROM mtm.slots WHERE slot_name = '$name'"; }
sub copies_of { my ($name) = @_; return "SELECT count(*) FROM pg_replication_slots WHERE slot_name = '$name'"; }

sub configure
{
	my ($node, $setting) = @_;
	$home->query($node, $_) for "ALTER SYSTEM SET $setting", 'SELECT pg_reload_conf()';
	return;
}

$c->query(1, 'CREATE TABLE events (n int, pad text); CREATE TABLE hot (id int PRIMARY KEY, v int); INSERT INTO hot VALUES (1, 0); CREATE TABLE mine (n int)');
$c->query(1, "SELECT mtm.make_table_local('mine')");
insert(1, 0);
$c->query(2, create('audit'));
becomes($_, 'SELECT slot_name, database, plugin, owner_node, active, nodes FROM mtm.slots', 'audit|shop|test_decoding|2|f|{1,2,3}', "node $_ lists a new slot")
  for $c->nodes;
like(($home->try(3, create('audit')))[1], qr/^42710/, 'its name is taken on all nodes and in all databases');

# --- one stream, however a node has applied it: 1 has written, 2 applies in parallel, 3 in batches ---

configure(2, 'multimaster.debug_parallel_apply = random');
configure(3, 'multimaster.debug_parallel_apply = off');
$home->pause_appliers(2, 3);
$c->script(1, join('', map { "INSERT INTO events VALUES ($_)" . ($_ % 3 ? '' : '\; UPDATE hot SET v = v + 1') . ";\n" } 1 .. 150));
kill 'CONT', map { $home->worker_pid($_, 'applier') } 2, 3;
$c->script(1, <<'SQL');
BEGIN; INSERT INTO events VALUES (152); PREPARE TRANSACTION 'kept';
BEGIN; INSERT INTO events VALUES (-1); PREPARE TRANSACTION 'undone';
BEGIN; INSERT INTO mine VALUES (-2); INSERT INTO events VALUES (151); SAVEPOINT s; INSERT INTO events VALUES (-3); ROLLBACK TO s; COMMIT;
COMMIT PREPARED 'kept';
ROLLBACK PREPARED 'undone';
INSERT INTO mine VALUES (-4);
BEGIN; INSERT INTO events VALUES (153); ALTER TABLE events ADD more int; INSERT INTO events VALUES (154); COMMIT;
BEGIN; TRUNCATE hot; SELECT pg_logical_emit_message(true, '', 'hello'); INSERT INTO events VALUES (155); COMMIT;
INSERT INTO events SELECT g, repeat(md5(g::text), 50) FROM generate_series(156, 1199) g;
SQL
insert(1, 1200);
my @expected = (1 .. 152, '153,154', 155, join(',', 156 .. 1199), 1200);
my @sent = read_slot(1, 'audit', 0, 1200);
is(rows(@sent), "@expected", 'the committed transactions are sent in order');
like("@{ $sent[-3]{changes} }", qr/hot: TRUNCATE.*content:hello/, '... with TRUNCATE and messages');
for my $node (2, 3)
{
	my @here = read_slot($node, 'audit', 0, 1200);
	cmp_ok(scalar(uniq map { $_->{xid} } @here), '<', scalar @here, "node $node has combined transactions");
	is_deeply([ map { [ @$_{qw(position time changes)} ] } @here ], [ map { [ @$_{qw(position time changes)} ] } @sent ], '... and sends the same stream');
	is(rows(read_slot($node, 'audit', $sent[76]{position}, 1200)), "@expected[77 .. $#expected]", '... from any transaction');
}

# --- confirming, and taking over ---

my $first = stream(1, 'audit');
$first->read_through(1200);
like($first->{warnings}, qr/leave out the changes of local table "mine"/, 'the consumer is told what is left out');
$first->confirm($sent[99]{position});
becomes(3, 'SELECT owner_node, active, confirmed_position FROM mtm.slots', '1|t|' . lsn($sent[99]), 'a confirmation reaches the other nodes');
like(($c->try(2, "SELECT pg_drop_replication_slot('audit')"))[1], qr/^55006: .* is active on node 1/, 'a slot in use cannot be dropped elsewhere');
like(refusal(3, 'audit'), qr/55006.* is active on node 1/, '... nor streamed');
is($c->query(2, 'SELECT count(*) FROM pg_replication_slots WHERE NOT active'), 0, '... and neither it nor the reserve looks abandoned');
$first->finish;
is(rows(read_slot(3, 'audit', 1 << 40, 1200)), "@expected[100 .. $#expected]", "another node continues there, and ignores a foreign LSN");
is(stream(2, 'audit', 0, wal_sender_timeout => '200ms')->wait_for('none'), '', 'a silent consumer is disconnected');

# --- refusals ---

like(refusal(1, 'audit', (1 << 56) + (2 << 20)), qr/does not belong to failover slot/, 'a position before the creation');
like(refusal(1, 'audit', 1 << 57), qr/does not belong to failover slot/, 'a position beyond the log');
like(refusal(1, 'audit', 0, '"only-local"'), qr/does not support filtering by origin/, 'a filter by origin');
like(($c->try(1, create('twice', ', false, true')))[1], qr/does not support two_phase/, 'two-phase decoding');
is($c->query(1, copies_of('twice')), 0, '... leaves no slot behind');
like(($home->try(1, "SELECT pg_replication_slot_advance('multimaster_reserve', '1/0')"))[1], qr/is reserved/, 'moving the reserve');
$home->query(1, "SELECT pg_drop_replication_slot('multimaster_reserve')");
like($home->log(1), qr/WARNING: .* is reserved for multimaster, skipping/, 'dropping it');
like(($c->try(1, "SET ROLE pg_monitor; SELECT pg_drop_replication_slot('audit')"))[1], qr/^42501/, 'a role without REPLICATION');

# --- SQL functions with LSNs; consumers.t has those with cluster positions ---

my $with_lsns = 'SET multimaster.cluster_positions = off;';
is($c->query(1, "SELECT end_lsn FROM pg_replication_slot_advance('audit', '@{[ lsn($sent[-2]) ]}')"), lsn($sent[-2]), 'advancing to a position');
is(rows(read_slot(3, 'audit', 0, 1200)), 1200, '... skips exactly that far');
my $get = "$with_lsns SELECT count(*) FROM pg_logical_slot_get_changes('audit', NULL, NULL) WHERE data LIKE '%:1200 %'";
like(($c->try(1, $_))[1], qr/was last used on node 3/, 'LSNs are refused on another node')
  for $get, "$with_lsns SELECT pg_replication_slot_advance('audit', pg_current_wal_lsn())";
is($c->query(3, $get) . $c->query(3, $get), '10', 'the owner returns a change once');
becomes(1, "SELECT confirmed_position >= '@{[ lsn($sent[-1]) ]}' FROM mtm.slots", 't', '... and publishes that');

# --- every node releases its WAL and catalog rows ---

my %marks = map { $_ => $c->query($_, "SELECT format('restart_lsn > %L AND catalog_xmin::text::int8 > %s', pg_current_wal_lsn(), txid_current())") } $c->nodes;
my $consumer = stream(2, 'audit');
my $n = 1200;
ok(MtmCluster::poll_until(sub {
	$c->query($_, 'CHECKPOINT') for $c->nodes;
	insert(2, ++$n);
	$consumer->confirm(($consumer->read_through($n))[-1]{position});
	!grep { $c->query($_, "SELECT $marks{$_} FROM pg_replication_slots WHERE slot_name = 'audit'") ne 't' } $c->nodes;
}), 'all copies follow the consumer');
$consumer->finish;

# --- a node that has lost its copy ---

insert(1, 2000, 2001);
configure(3, 'max_slot_wal_keep_size = 0');
MtmCluster::poll_until(sub {
	$c->query(3, $_) for 'SELECT pg_switch_wal()', 'CHECKPOINT';
	$home->log(3) =~ /invalidating .*slot "audit"/;
}) or timed_out('the invalidation');
configure(3, "max_slot_wal_keep_size = '1GB'");
becomes(3, nodes_of('audit'), '{1,2}', 'a node with an invalidated copy cannot serve');
like(refusal(3, 'audit'), qr/node 3 cannot continue .* these nodes: 1, 2\./, '... and names those that can');
like(($c->try(3, "SELECT pg_copy_logical_replication_slot('audit', 'other')"))[1], qr/cannot copy failover slot/, '... nor can its slot be copied');
insert(1, 2002, 2003);
@sent = read_slot(1, 'audit', 0, 2003);
is(rows(read_slot(3, 'audit', $sent[-2]{position}, 2003)), 2003, 'it serves a consumer that has caught up');

# --- statements that an applier repeats in another way ---

$c->query(1, 'CREATE TABLE "Par.ts" (n int) PARTITION BY LIST (n); CREATE TABLE part PARTITION OF "Par.ts" DEFAULT; '
	. 'CREATE TABLE docs (id int PRIMARY KEY, body text); ALTER TABLE docs ALTER body SET STORAGE EXTERNAL');
$c->query(1, create('same'));
$c->query(1, $_) for "INSERT INTO docs VALUES (1, repeat('x', 3000))", "UPDATE docs SET body = repeat('x', 3000)",
	'ALTER TABLE docs ADD r float DEFAULT random(); INSERT INTO part VALUES (2)', 'CREATE MATERIALIZED VIEW v AS TABLE part WITH NO DATA',
	'REFRESH MATERIALIZED VIEW v', 'CREATE MATERIALIZED VIEW filled AS TABLE part', 'TRUNCATE "Par.ts" RESTART IDENTITY; TRUNCATE part CASCADE';
insert(1, 2500);
# As on a stock server
my $filled = $c->query(1, 'SHOW server_version_num') < 170000 ? "table public.filled: INSERT: n[integer]:2\n" : '';
for my $node (1, 2)
{
	is(join('', map { s/x{3000}/.../r . "\n" } grep { !/public.events/ } map { @{ $_->{changes} } } read_slot($node, 'same', 0, 2500)), <<"END", "on node $node");
table public.docs: INSERT: id[integer]:1 body[text]:'...'
table public.docs: UPDATE: id[integer]:1 body[text]:'...'
table public.part: INSERT: n[integer]:2
${filled}table public."Par.ts", public.part: TRUNCATE: restart_seqs
table public.part: TRUNCATE: cascade
END
}
like(($c->try(1, "SELECT pg_logical_emit_message(true, 'multimaster hint', 'H')"))[1], qr/is reserved/, 'a client cannot hide its changes');
my @others = map { $c->session($_) } 1, 3;
$c->session(2)->query("SELECT pg_drop_replication_slot('same')");
is($_->query(copies_of('same')), 0, 'a dropped name is free on the other nodes at once') for @others;

# --- local slots ---

$c->query(1, 'SET multimaster.local_slots = on; ' . create('old'));
insert(1, 3000, 3001);
my @local = read_slot(1, 'old', 0, 3000, 'multimaster.local_slots' => 'on');
is($c->query(1, "SELECT pg_current_wal_lsn() > '@{[ lsn($local[-1]) ]}'") . $c->query(2, copies_of('old')), 't0', 'a local slot has LSNs and no copies');
like(refusal(1, 'old', $sent[-1]{position}), qr/is not one on this server/, '... and refuses a cluster position');
@sent = read_slot(1, 'old', $local[-1]{position}, 3001);
is(rows(@sent), 3001, 'its conversion honors the LSN');
becomes(2, copies_of('old'), 1, '... and makes copies');
insert(1, 3002);
like(refusal(2, 'old', $local[-1]{position}), qr/node 2 cannot continue/, '... which refuse that LSN');
is(rows(read_slot(2, 'old', $sent[-1]{position}, 3002)), 3002, '... and accept the new position');
is(MtmConsumer->new($c, 3, replication => 'true')->query('DROP_REPLICATION_SLOT old WAIT'), 'I', 'a replication client drops it');
becomes($_, copies_of('old'), 0, "... on node $_") for $c->nodes;

# --- a stock subscriber, whose node crashes ---

my $stock = MtmServer->new(conf => [ 'fsync = off', 'wal_retrieve_retry_interval = 100ms' ]);
my $subscriber = MtmSession->new($stock->uri);
my $ports = join ',', map { $c->query($_, 'SHOW port') } $c->nodes;
my $summary = 'SELECT count(*), sum(n) FROM events';
$c->query(1, 'CREATE PUBLICATION p FOR TABLE events');
$subscriber->query($_) for 'SET client_min_messages = error', 'CREATE TABLE events (n int, pad text, more int)',
  "CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1,127.0.0.1,127.0.0.1 port=$ports user=postgres dbname=shop' PUBLICATION p WITH (streaming)";
MtmCluster::poll_until(sub { insert(2, ++$n); $subscriber->query('SELECT srsubstate FROM pg_subscription_rel') eq 'r' }) or timed_out('the copy');
like(refusal(2, 's', 0, "proto_version '3', publication_names 'p', two_phase 'on'"), qr/does not support two_phase/, 'two_phase as an option of the stream');
$home->set_leader(2);
insert(3, 4000);
$home->kill(1);
$c->query(2, 'INSERT INTO events VALUES (4001)');
MtmCluster::poll_until(sub { $subscriber->query('SELECT max(n) FROM events') == 4001 });
is($subscriber->query($summary), $c->query(2, $summary), 'the subscriber has every row once');

# --- the node learns what happened while it was down ---

$subscriber->query('DROP SUBSCRIPTION s');
$c->query(2, $_) for "SELECT pg_drop_replication_slot('audit')", create('audit'), 'INSERT INTO events VALUES (5000)';
$home->start(1);
becomes(1, 'SELECT slot_name, nodes FROM mtm.slots', 'audit|{1,2,3}', 'it replaces a slot that was created again');
is(rows(read_slot(1, 'audit', 0, 5000)), 5000, '... and serves it from its beginning');

# A canceled creation must not claim that there is no slot
create_inject($home);
my $creator = $c->session(2);
inject($home, 2, 'slot-taken', 'wait');
$creator->send(create('in_doubt'));
await_injection($home, 2);
$home->query(2, "SELECT pg_cancel_backend($creator->{backend})");
is($creator->received_state, '08007', 'a cancel while the worker creates a slot leaves the outcome open');
inject($home, 2, '', 'off');

my $other = $c->session(3);
inject($home, 3, 'slot-done', 'wait');
$other->send(create('holds_worker'));
await_injection($home, 3);
$creator->send(create('late'));
poll_until(sub {
	!$creator->is_busy
	  || $home->query(2, "SELECT pg_cancel_backend(pid) FROM mtm.waits WHERE pid = $creator->{backend} AND wait_event = 'MultimasterAllNodes'");
});
is($creator->received_state, '', 'one while it waits for the other nodes is no error');
inject($home, 3, '', 'off');
$other->receive;
becomes(1, "SELECT nodes FROM mtm.slots WHERE slot_name = 'late'", '{1,2,3}', '... and the slot exists');

undef $_ for $first, $consumer, $creator, $other;
$home->query(2, 'DROP DATABASE shop WITH (FORCE)');
becomes($_, 'SELECT slot_name FROM pg_replication_slots UNION ALL SELECT slot_name FROM mtm.slots', 'multimaster_reserve', "no slot remains on node $_")
  for $home->nodes;

done_testing();
