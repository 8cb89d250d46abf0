# The status and the metrics report different minor releases, damaged pages and wraparound, and the remedies work as printed.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use HTTP::Tiny;
use MtmCluster;
use MtmCommand;
use MtmRemedy;
use MtmServer qw(free_ports pg_program run_as_server short_tempdir);
use Test::More;

my $top = short_tempdir();
my $library = "$top/decay.so";
chomp(my $headers = qx('@{[ $ENV{PG_CONFIG} // 'pg_config' ]}' --includedir-server));
system('cc', qw(-shared -fPIC -D_GNU_SOURCE), "-I$headers", "$FindBin::Bin/decay.c", '-o', $library) == 0 or die 'decay.c does not compile';
chmod 0755, $library;

# The reserve of the failover slots would delay each recovery from wraparound by minutes.
my $c = MtmCluster->new(http => 1, set => [qw(wal_level=logical multimaster.failover_slots=off autovacuum_naptime=1s multimaster.heartbeat_recv_timeout=10s)]);
my %dir = map { $_ => $c->data_directory($_) } $c->nodes;

sub page { my ($node, $path) = @_; return HTTP::Tiny->new(no_proxy => '127.0.0.1')->get('http://127.0.0.1:' . $c->http_port($node) . $path)->{content}; }
sub metric { my ($node, $name) = @_; return (page($node, '/metrics') =~ /^$name\{.*\} (\S+)$/m)[0] // 'NaN'; }
sub metric_is { my ($node, $name, $value) = @_; return ok(poll_until(sub { metric($node, $name) == $value }), "$name is $value on node $node"); }
sub exit_code { return status_exit_code($c); }

sub restart
{
	my ($node, $meanwhile) = @_;
	$c->stop($node);
	$meanwhile->();
	$c->start($node);
	$c->wait_online or timed_out("node $node is not back");
	return;
}

sub overwrite
{
	my ($path, $offset) = @_;
	open my $file, '+<', $path or die "$path: $!";
	seek $file, $offset, 0;
	print $file 'rotten';
	close $file or die $!;
	return;
}

$c->query(1, 'CREATE TABLE ledger (id int PRIMARY KEY, v text) WITH (autovacuum_enabled = off); INSERT INTO ledger SELECT i, md5(i::text) FROM generate_series(1, 2000) i');
$c->query(1, "CREATE FUNCTION $_(int) RETURNS void AS '$library' LANGUAGE c") for qw(skip_xids use_up_xids age_multixacts);
for my $node ($c->nodes)
{
	my $enable = $c->query($node, 'SHOW data_checksums') eq 'off';
	$c->query($node, "ALTER SYSTEM SET shared_preload_libraries = multimaster, '$library'");
	restart($node, sub { run_as_server(pg_program('pg_checksums'), '-eN', $dir{$node}) if $enable });
}
metric_is(2, $_, 0) for qw(mtm_checksum_failures mtm_near_wraparound mtm_minor_versions_differ);

# --- minor releases ---

my $major = postgres_version();
my ($real) = $c->query(1, 'SHOW server_version') =~ /([\d.]+)/;
restart(3, sub { run_as_server('touch', "$dir{3}/other_release") });
like(await_problem($c, 'minor_versions_differ')->{problem}, qr/: $real on node 1, $real on node 2, $major\.99 on node 3\b/, '... with the running versions');
ok(poll_until(sub { exit_code() == 0 }), '... and exits with 0');
metric_is(1, 'mtm_minor_versions_differ', 1);
like(page(3, '/metrics'), qr/^mtm_build_info.*postgresql="$major\.99"/m, 'the metrics have the running version');

$c->query(1, "CREATE FUNCTION release() RETURNS text IMMUTABLE LANGUAGE sql AS \$\$SELECT current_setting('server_version_num')\$\$");
like(($c->try(1, 'ALTER TABLE ledger ALTER v TYPE text USING v || release()'))[1],
	qr/different result \(PostgreSQL is $real on the origin node, and $major\.99 on node 3\) for table/, 'refused DDL names both versions');
restart(3, sub { unlink "$dir{3}/other_release" });
metric_is(1, 'mtm_minor_versions_differ', 0);

# --- damaged pages ---

my $path = $c->query(2, "SELECT pg_relation_filepath('ledger_pkey')");
restart(2, sub { overwrite("$dir{2}/$path", 8192 + 7000) });
like(($c->try(2, 'SELECT v FROM ledger WHERE id = 1'))[1], qr/^XX001/, 'a query meets a damaged index');
await_problem($c, 'damaged_pages', node => 2);
is(exit_code(), 4, '... and exits with 4');
metric_is(2, 'mtm_checksum_failures', $c->query(2, 'SELECT sum(checksum_failures) FROM pg_stat_database'));
$c->query(2, $_) for 'REINDEX INDEX ledger_pkey', 'SELECT pg_stat_reset()';
ok(poll_until(sub { exit_code() == 0 }), 'the problem can be cleared without a rebuild');

$path = $c->query(3, "SELECT pg_relation_filepath('ledger')");
restart(3, sub { overwrite("$dir{3}/$path", 3 * 8192 + 7000) });
like(($c->try(3, 'SELECT count(v) FROM ledger'))[1], qr/^XX001/, 'a query meets a damaged table');
follow_remedy($c, 'damaged_pages', node => 3);
$c->everywhere_is('SELECT count(v) FROM ledger', 2000, 'all rows are back');

$c->end_absence;

# --- wraparound, on a node without clients ---

sub skip_xids { my ($n) = @_; return $c->query(2, "SELECT skip_xids($n); SELECT pg_current_xact_id()"); }

sub holds_back
{
	my ($what, $name, %options) = @_;

	skip_xids(1_200_000_000);
	like(await_problem($c, 'near_wraparound', node => 2)->{problem}, qr/used 5\d% of its transaction IDs.* $what holds back its vacuums\.$/, "... and blames \L$what");
	metric_is(2, 'mtm_near_wraparound', 1);
	my $age = $c->query(2, 'SELECT max(age(datfrozenxid)) FROM pg_database');
	cmp_ok(abs(metric(2, 'mtm_xid_age') - $age), '<', $age / 10, '... and the age is that of pg_database');
	my $public = page(2, '/') . page(2, '/status');
	ok($public =~ /$what holds back/ && $public !~ $name, '... without its name over HTTP');
	return follow_remedy($c, 'near_wraparound', node => 2, %options);
}

# The snapshot of this session is as old as the prepared transaction, but is not the cause.
my $session = $c->session(2);
$c->query(1, "BEGIN; INSERT INTO ledger VALUES (0); PREPARE TRANSACTION 'it''s forgotten'");
$c->sync;
$session->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
holds_back('A prepared transaction', qr/forgotten/, first => sub { $session->query('COMMIT') });

my $pid = $session->query('SELECT pg_backend_pid()');
$session->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
holds_back('An open transaction', qr/\($pid\)/);

$c->query(2, "SELECT pg_create_logical_replication_slot('abandoned', 'pgoutput')");
holds_back('A logical replication slot', qr/abandoned/);

run_as_server(pg_program('pg_basebackup'), '-d', $c->uri(2), '-D', "$c->{dir}/standby", qw(-c fast -NRC -S second_site));
run_as_server(pg_program('pg_ctl'), '-D', "$c->{dir}/standby", '-l', "$c->{dir}/standby.out", '-o',
	'-c hot_standby_feedback=on -c wal_receiver_status_interval=1 -c multimaster.http_port=0 -p ' . free_ports(1), 'start');
my $has_feedback = poll_until(sub { $c->query(2, "SELECT xmin FROM pg_replication_slots WHERE slot_name = 'second_site'") });
run_as_server(pg_program('pg_ctl'), '-D', "$c->{dir}/standby", qw(-m immediate stop));
$has_feedback or timed_out('the standby sends no feedback');
holds_back('The feedback of a standby', qr/second_site/);

# --- multixacts.  Autovacuum can correct their age at any moment, so each attempt sets it again. ---

sub problem_at { my ($age) = @_; return $c->query(2, "SELECT age_multixacts($age); SELECT text FROM mtm.problems() WHERE code = 'near_wraparound'"); }
ok(poll_until(sub { problem_at(300_000_000) !~ /\w/ && metric(2, 'mtm_multixact_age') == 300_000_000 }), 'a normal age of multixacts is no problem');
ok(poll_until(sub { problem_at(1_300_000_000) =~ /used 60% of its multixact IDs/ }), 'a high one is');

# --- at the limit, the rollback that would help is queued behind a transaction that needs an ID ---

$c->query(2, "VACUUM FREEZE pg_class");
$c->query(1, "BEGIN; INSERT INTO ledger VALUES (0); PREPARE TRANSACTION 'forgotten'");
$c->sync;
$c->query(2, 'SELECT use_up_xids(0)');
$c->query(1, 'INSERT INTO ledger VALUES (-1)');
like(await_problem($c, 'apply_stopped', node => 2)->{problem}, qr/run out of transaction IDs/, '... with the cause');
follow_remedy($c, 'apply_stopped', node => 2, first => sub { $c->query(1, "ROLLBACK PREPARED 'forgotten'") });
$c->everywhere_is('SELECT id FROM ledger WHERE id <= 0', -1, 'only the committed row is there');

done_testing();
