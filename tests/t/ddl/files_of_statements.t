# To remove the old files of a table that was rewritten or dropped may take seconds.  No other
# transaction waits for it.  strace makes it take until the test says so.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand qw(slurp);
use Test::More;

my $c = MtmCluster->new(nodes => 3);
$c->query(1, 'CREATE TABLE t AS SELECT 1 AS a; CREATE TABLE other (a int)');
$c->sync;
my $file = $c->data_directory(2) . '/' . $c->query(2, "SELECT pg_relation_filepath('t')");
my @pids = split /\n/, $c->query(2, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'multimaster trial applier'");

my $strace = fork // die "fork: $!";
if ($strace == 0)
{
	exec 'strace', '-qq', '-o', '/dev/null', '-e', 'trace=truncate', '-e', 'inject=truncate:delay_enter=3600s', map { ('-p', $_) } @pids;
	die "strace: $!";
}
poll_until(sub { !grep { slurp("/proc/$_/status") !~ /^TracerPid:\s+$strace$/m } @pids }) or die 'strace does not attach';

$c->query(1, $_) for 'ALTER TABLE t ALTER a TYPE bigint', 'INSERT INTO other VALUES (1)';
ok(poll_until(sub { ($c->try(2, 'TABLE other'))[0] eq '1' }), 'what follows a rewrite is applied');
ok(-s $file, 'while the old file is still there');
kill 'KILL', $strace;
waitpid $strace, 0;
ok(poll_until(sub { !-s $file }), 'which goes later');
$c->query(1, 'DROP TABLE t');
$c->is_identical('all nodes');

done_testing;
