# Dead processes that still show: a postmaster that nobody takes note of, and a
# process whose main thread has ended while another one still works.  Also servers in
# containers, where paths and process IDs mean something else.
use strict;
use warnings;

use MtmCli;
use POSIX ();
use Test::More;

require 'syscall.ph';

my $PR_SET_CHILD_SUBREAPER = 36;
my $dir = scratch_name();

chdir '/' or die;

# State of a process, or ''
sub state_of
{
	my ($pid) = @_;
	open my $f, '<', "/proc/$pid/stat" or return '';
	return (<$f> // '') =~ /\) (\w) / ? $1 : '';
}

sub postmaster
{
	my ($node) = @_;
	open my $f, '<', "$dir/node$node/postmaster.pid" or return 0;
	return <$f> + 0;
}

# ---- the parent of orphans, which is us, never asks for them ----
is(syscall(SYS_prctl(), $PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0), 0, 'we are the parent of orphans');
my ($rc, undef, $err) = mtm('sandbox', 'create', $dir, '--port', $BASE_PORT);
is($rc, 0, 'create') or BAIL_OUT("no sandbox, no tests: $err");
my $first = postmaster(1);
mtm_ok('kill', 'sandbox', 'kill', $dir, '1');
ok(poll_until(sub { state_of($first) eq 'Z' }), 'the dead postmaster stays a zombie');
mtm_ok('start', 'sandbox', 'start', $dir, '1', '--wait');
is(state_of($first), 'Z', 'although it still is one');
isnt(postmaster(1), $first, 'another one runs');
my $second = postmaster(2);
is(kill('KILL', $second), 1, 'a postmaster is killed by somebody else');
ok(poll_until(sub { state_of($second) eq 'Z' }), 'and stays a zombie, too');
mtm_ok('start', 'sandbox', 'start', $dir, '2', '--wait');

# ---- a main thread that has ended ----
my $half = fork // die "fork: $!";
if ($half == 0)
{
	# (it is not to keep the test's output open, if it is left)
	open STDOUT, '>', '/dev/null' or die;
	open STDERR, '>', '/dev/null' or die;
	chdir "$dir/node3" or die;
	my ($uid, $gid) = (stat '.')[ 4, 5 ];	# the server's own user
	POSIX::setgid($gid) && POSIX::setuid($uid) or die "setuid: $!";
	exec $^X, '-Mthreads', '-e', '$0 = "postgres"; require "syscall.ph"; threads->create(sub { sleep 600 })->detach; syscall(SYS_exit(), 0)' or exit 1;
}
ok(poll_until(sub { state_of($half) eq 'Z' && (() = glob("/proc/$half/task/*")) > 1 }), 'a process lives on in its second thread');
mtm_ok('kill of the server to which it belongs', 'sandbox', 'kill', $dir, '3');
ok(poll_until(sub { (() = glob("/proc/$half/task/*")) == 1 }), 'ends that thread, too');

# ---- node 2 runs in a container, under the path that node 3 has outside ----
SKIP:
{
	skip 'cannot create namespaces', 1 if system('unshare --mount --pid --fork true 2> /dev/null') != 0;
	my ($program) = qx(cat $dir/node2/postmaster.opts) =~ /^(\S+)/;
	mtm_ok('stop', 'sandbox', 'stop', $dir, '2');
	my $container = IPC::Run::start([ qw(unshare --mount --pid --fork --kill-child sh -ec),
		'mount --bind "$0/node2" "$0/node3"; runuser -u postgres -- "$1" -D "$0/node3"', $dir, $program ], '>&', "$dir/contained.log");
	my $answers = sub { system($program =~ s/postgres$/pg_isready/r, qw(-q -h 127.0.0.1 -p), $BASE_PORT + 1) >> 8 < 2 };
	ok(poll_until($answers), 'it runs there');
	mtm_ok('start of its namesake', 'sandbox', 'start', $dir, '3');
	mtm_ok('start of itself', 'sandbox', 'start', $dir, '2');
	mtm_fails('stop by its process ID', 6, qr/runs in a container/, 'sandbox', 'stop', $dir, '2');
	ok($answers->(), 'none of which has ended it');
	mtm_ok('kill', 'sandbox', 'kill', $dir, '2');
	ok(!$answers->(), 'finds it under the other path');
	$container->kill_kill(grace => 1);
}
mtm_ok('start', 'sandbox', 'start', $dir, '3', '--wait');
mtm_ok('destroy', 'sandbox', 'destroy', $dir);
ok(!-e $dir, 'the directory is gone');

done_testing();
