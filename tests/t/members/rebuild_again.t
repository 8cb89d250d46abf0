# A node that was a copy of another one before is rebuilt by what differs.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(pg_program run_as_server);
use POSIX ();
use Test::More;

my $c = MtmCluster->new(nodes => 3, set => ['work_mem=7MB']);
my $dir = "$c->{dir}/node2";
my @rebuild = ('node', 'rebuild', '--dir', $dir, '--from', $c->uri(1), '--yes');

$c->query(1, 'CREATE TABLE big AS SELECT g AS id, repeat(md5(g::text), 30) AS what FROM generate_series(1, 30000) g');
$c->query(1, 'CREATE TABLE gone (a int)');
$c->query(1, 'VACUUM (FREEZE) big');
$c->sync;
unlike(mtm_ok('it becomes a copy', @rebuild, '--force'), qr/differed, and were copied/, 'a whole one');
$c->query(1, 'UPDATE big SET id = -id WHERE id % 10000 = 0');
$c->query(1, 'DROP TABLE gone');
$c->query(3, 'CREATE TABLE new AS SELECT generate_series(1, 1000) AS a');
$c->sync;
run_as_server(pg_program('pg_ctl'), '-w', '-s', '-D', $dir, '-m', 'immediate', 'stop');

# What no time of change and no LSN tells: one bit; and a file that has lost its end
my ($big, $proc) = map { $c->query(1, "SELECT pg_relation_filepath('$_')") } qw(big pg_proc);
open my $file, '+<:raw', "$dir/$big" or die "$big: $!";
my $at = 77 * 8192 + 8000;
seek $file, $at, 0;
read $file, my $byte, 1;
seek $file, $at, 0;
print $file chr(ord($byte) ^ 1);
close $file or die "$big: $!";
truncate "$dir/$proc", 20000 or die "$proc: $!";

# killed in the middle, where it waits for a checkpoint
my $checkpointer = $c->query(1, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'");
kill 'STOP', $checkpointer;
my $pid = fork // die "fork: $!";
if ($pid == 0)
{
	setpgrp;
	open STDOUT, '>', '/dev/null' or POSIX::_exit(1);
	open STDERR, '>&', \*STDOUT or POSIX::_exit(1);
	exec "$FindBin::Bin/../../../cli/mtm", @rebuild or POSIX::_exit(1);
}
ok(poll_until(sub { !-e "$dir/global/pg_control" }), 'it is being compared');
kill 'KILL', -$pid;
waitpid $pid, 0;
kill 'CONT', $checkpointer;
isnt((MtmCluster::run_program(MtmServer::as_server_user(pg_program('pg_ctl'), '-w', '-s', '-D', $dir, '-l', "$dir.log", 'start')))[0],
	0, 'no server starts with the half of it');

# One of its workers is killed, while they wait for a connection
my $postmaster = (split /\n/, MtmCommand::slurp($c->data_directory(1) . '/postmaster.pid'))[0];
my $sessions = $c->session(1);
my $children = sub { map { split ' ', -e "/proc/$_" ? qx(pgrep -P $_) : '' } @_ };
$sessions->query("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name = 'mtm'");
kill 'STOP', $checkpointer;
$pid = open my $output, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', "$FindBin::Bin/../../../cli/mtm", @rebuild or die "fork: $!";
poll_until(sub { $sessions->query("SELECT count(*) FROM pg_stat_activity WHERE wait_event ~ '^Checkpoint(Start|Done)'") });
kill 'STOP', $postmaster;
kill 'CONT', $checkpointer;
my @workers;
ok(poll_until(sub { (@workers = $children->($children->($pid))) == 3 }), 'it has workers');
kill 'KILL', $workers[0];
poll_until(sub { !grep { -e "/proc/$_" } @workers });
kill 'CONT', $postmaster;
like(do { local $/; <$output> }, qr/a file comparison worker exited with code 137/, 'it does not go on without one');
ok(!close $output && !-e "$dir/global/pg_control", 'and leaves no backup');

my $said = mtm_ok('it goes on', @rebuild);
my ($copied, $all) = $said =~ /^(\d+) of (\d+) MB differed, and were copied/m;
cmp_ok($copied // 999, '<', ($all // 0) / 3, 'and copies what differs') or diag($said);
is($c->query(2, 'SHOW work_mem'), '7MB', 'with its settings');
$c->query(2, 'INSERT INTO new VALUES (2)');
$c->is_identical('all nodes');

# --- mtm.page_digests() ---

my $key = '000102030405060708090a0b0c0d0e0f';
my $sample = $c->data_directory(1) . '/sample';
my $digests = sub { "SELECT length, encode(digests, 'hex') FROM mtm.page_digests('$_[0]', '\\x@{[ $_[1] // $key ]}')" };
my $write = sub { open my $f, '>:raw', $sample or die "$sample: $!"; print $f @_; close $f or die "$sample: $!"; chmod 0644, $sample };
my @pages = ('a' x 8192, 'b' x 8192, 'short');
my @gmac = map {
	$write->($_);
	lc(qx(openssl mac -cipher AES-128-GCM -macopt hexkey:$key -macopt hexiv:@{[ '00' x 12 ]} -in $sample GMAC)) =~ s/\s//gr
} @pages;
$write->($pages[0] x 1024, @pages[ 1, 2 ]);
ok($c->query(1, $digests->('sample')) eq (1025 * 8192 + 5) . '|' . $gmac[0] x 1024 . $gmac[1] . $gmac[2], 'digests are the GMAC of each page');
$write->('');
is($c->query(1, $digests->('sample')), '0|', 'an empty file');
is($c->query(1, $digests->('none')), '|', 'one that is gone');
like(($c->try(1, $digests->($_)))[1], qr/^42501: .*below the data directory/, "not $_") for '../node2/PG_VERSION', 'base/../../node2/PG_VERSION', $sample;
like(($c->try(1, $digests->('base')))[1], qr/could not read file "base"/, 'a directory');
like(($c->try(1, $digests->('sample', '00')))[1], qr/^22023: the key must have 16 bytes/, 'a short key');
like(($c->try(1, 'SET ROLE pg_monitor; ' . $digests->('sample')))[1], qr/^42501: permission denied/, 'for superusers only');

done_testing();
