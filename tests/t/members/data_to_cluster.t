#!/usr/bin/perl
# A server with a populated database becomes a cluster of one while clients write, and
# copies of it become the next nodes: no dump, no lost row.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

use MtmCluster qw(run_program);
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program);
use MtmSession;
use MtmVerdict qw(record_speed);

my $port = free_ports(4);
my $shop = MtmServer->new(port => $port, conf => [ 'max_prepared_transactions = 5' ]);
my $other = MtmServer->new(port => $port + 3);
my $uri = $shop->uri('shop');
my @create = ('cluster', 'create', "main=host=127.0.0.1 port=$port user=postgres dbname=shop");
my @copies;

# Rows of all kinds, also what has no key
psql_ok($shop->uri, 'CREATE ROLE app LOGIN', 'CREATE DATABASE shop OWNER app');
my ($code, $text) = run_program('pgbench', '-i', '-q', '-s', 3, $uri);
is($code, 0, 'a database with data') or diag($text);
psql_ok($uri, 'CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, s serial, what text)',
	"INSERT INTO numbered (what) SELECT 'before' FROM generate_series(1, 100)", 'CREATE TABLE heap (a int)',
	'INSERT INTO heap VALUES (1), (1)', 'CREATE UNLOGGED TABLE fleeting (a int)', "SELECT lo_from_bytea(0, 'large')",
	'CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM numbered');

# --- what a node cannot have is told before anything is done -----------------

psql_ok($uri, 'CREATE ACCESS METHOD other TYPE TABLE HANDLER heap_tableam_handler', 'CREATE TABLE fine (a int) USING other',
	"CREATE SUBSCRIPTION news CONNECTION 'host=nowhere' PUBLICATION p WITH (connect = false, two_phase)",
	'BEGIN', 'INSERT INTO heap VALUES (2)', "PREPARE TRANSACTION 'open'");
$text = mtm_is('a subscription and a prepared transaction', 2, qr/2 problems are left for you/, @create, '--yes');
like($text, qr/Subscription "news": DROP SUBSCRIPTION/, 'the subscription is named');
like($text, qr/prepared transactions +1 +0 +by hand/, 'and the transaction');
psql_ok($uri, "ROLLBACK PREPARED 'open'");
psql_ok($uri, $_) for 'ALTER SUBSCRIPTION news SET (slot_name = NONE)', 'DROP SUBSCRIPTION news';
like(mtm_is('with another server', 2, qr/1 problem is left for you/, @create, 'b=' . $other->uri('shop'), '--yes'),
	qr/make a cluster of main alone, then "mtm node add" copies it/, 'it is told how');

# --- while clients write ---------------------------------------------------------

# One that writes all the time, and goes on after an error, as applications do: commits, the longest time without
# one, how often it was refused because the database was becoming a node
sub start_writer
{
	my ($file) = @_;
	my $writer = fork // die "fork: $!";
	return $writer if $writer;
	my ($stop, $last, $longest, $n, $refused) = (0, time, 0, 0, 0);
	local $SIG{TERM} = sub { $stop = 1 };
	until ($stop)
	{
		my ($failed, $why) = run_program('psql', '-XAtq', '-d', $uri, '-c', "INSERT INTO numbered (what) VALUES ('during')");
		$refused++ if $why =~ /this node/;
		next if $failed;
		my $now = time;
		$longest = $now - $last if $now - $last > $longest;
		($last, $n) = ($now, $n + 1);
	}
	open my $f, '>', $file or POSIX::_exit(1);
	print $f "$n $longest $refused";
	close $f;
	POSIX::_exit(0);
}

sub end_writer
{
	my ($writer, $file) = @_;
	kill 'TERM', $writer;
	waitpid $writer, 0;
	return split / /, slurp($file);
}

# pgbench gives up when its connections end, and begins anew
sub start_bench
{
	my $bench = fork // die "fork: $!";
	return $bench if $bench;
	my $stop = 0;
	local $SIG{TERM} = sub { $stop = 1 };
	run_program('pgbench', '-n', '-c', 2, '-T', 1, '--max-tries', 100, $uri) until $stop;
	POSIX::_exit(0);
}

# In another database of the server; it ends at the first error
sub start_neighbour
{
	my $script = "$shop->{dir}/neighbour.sql";
	open my $f, '>', $script or die $!;
	print $f "INSERT INTO here VALUES (1);\n";
	close $f;
	psql_ok($shop->uri, 'CREATE TABLE here (a int)');
	my $neighbour = fork // die "fork: $!";
	return $neighbour if $neighbour;
	open STDOUT, '>', "$shop->{dir}/neighbour.log" or POSIX::_exit(1);
	open STDERR, '>&', \*STDOUT or POSIX::_exit(1);
	exec 'pgbench', '-n', '-c', 2, '-T', 600, '-f', $script, $shop->uri or POSIX::_exit(1);
}

# With the library loaded, what is left is the pause while it becomes a node
my $bench = start_bench();
$shop->append_conf("shared_preload_libraries = 'multimaster'", 'max_worker_processes = 32');
$shop->restart;
my $writer = start_writer("$shop->{dir}/writer");
my $open = MtmSession->new($uri);
$open->query('BEGIN');
$open->query('INSERT INTO heap VALUES (4)');
my $neighbour = start_neighbour();
$text = mtm_ok('becomes a cluster of one under load', @create, '--yes');
unlike($text, qr/restarting/, 'without a restart, where the library is loaded');
# on a busy machine the command may be over before the writer has committed anything
my $written = "SELECT count(*) FROM numbered WHERE what = 'during'";
my $so_far = psql_ok($uri, $written);
poll_until(sub { psql_ok($uri, $written) > $so_far + 2 });
my ($n, $longest, $refused) = end_writer($writer, "$shop->{dir}/writer");
is($refused, 0, 'new sessions waited for it');
is(waitpid($neighbour, POSIX::WNOHANG()), 0, 'sessions of another database noticed nothing');
kill 'TERM', $neighbour;
waitpid $neighbour, 0;
cmp_ok($n, '>', 2, 'a client has gone on writing');
record_speed($longest, '<', 3, 'pause of a writer while its server becomes a cluster, s');
is(psql_ok($uri, 'SELECT count(*) FROM heap'), '2', 'who had begun to write has not committed half of it');
is(psql_ok($uri, 'SELECT status FROM mtm.status()'), 'online', 'the cluster of one works');

for my $i (1, 2)
{
	my $dir = "$shop->{dir}/copy$i";
	push @copies, $dir;
	mtm_ok("copy $i becomes a node under load", 'node', 'add', '--from', $uri, '--dir', $dir, '--host', '127.0.0.1',
		'--port', $port + $i);
}
kill 'TERM', $bench;
waitpid $bench, 0;

# --- all the same ------------------------------------------------------------------

my @uris = map { "host=127.0.0.1 port=$_ user=postgres dbname=shop" } $port .. $port + 2;
psql_ok($_, "INSERT INTO numbered (what) SELECT 'after' FROM generate_series(1, 50)") for @uris;
my $token = psql_ok($uris[2], 'SELECT mtm.last_commit()', 'SELECT mtm.applied_index()');
my ($newest) = $token =~ /(\d+)\s*\z/;
is(psql_ok($_, "SELECT mtm.wait_for($newest, '$TIMEOUT s')"), 't', 'it has all') for @uris;
is(psql_ok($uris[1], 'SELECT count(*) - count(DISTINCT id), count(*) - count(DISTINCT s), count(*) FILTER (WHERE what = \'during\') FROM numbered'),
	"0|0|$n", 'no number came twice, and every commit is there');
($code, $text) = run_program("$FindBin::Bin/../../tools/mtmload", 'verify', map { ('-d', $_) } @uris);
is($code, 0, "all nodes identical: $text");

END
{
	my $status = $?;
	run_program(as_server_user(pg_program('pg_ctl'), '-D', $_, '-m', 'immediate', '-w', '-s', 'stop')) for @copies;
	$? = $status;
}
done_testing();
