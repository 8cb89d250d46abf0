# scripts/phase.sh prints one line, and the log only on failure.

use strict;
use warnings;

use File::Temp qw(tempdir);
use FindBin;
use IPC::Run qw(run);
use Test::More;

my $top = tempdir(CLEANUP => 1);
my $phase = "$top/scripts/phase.sh";
mkdir "$top/scripts" or die $!;
system('cp', "$FindBin::Bin/../../scripts/phase.sh", $phase) == 0 or die 'cp failed';
$ENV{TMPDIR} = $top;

# The exit code or the signal, standard output and standard error
sub outcome
{
	# The input is a file, because nobody would read it from a pipe.
	run([@_], '<', $phase, '>', \my $out, '2>', \my $err);
	return join '|', $? & 127 ? 'signal ' . ($? & 127) : $? >> 8, $out, $err;
}

like(outcome($phase, 'Building it', 'sh', '-c', 'echo out; echo err >&2; cat'), qr/^0\|\|Building it \.\.\. \d+ s\n\z/,
	'success is one line on standard error');
is(qx(cat $top/build/log/building-it.log), "out\nerr\n", 'the log has the output, and the command had no input');

my $said = outcome($phase, 'Failing', 'sh', '-c', 'seq 1000; exit 7');
like($said, qr/^7\|\|Failing \.\.\. failed after \d+ s\n961\n.*\n1000\nThe full log is in /s, 'failure shows the end of the log');
my ($log) = $said =~ /(\S+)\n\z/;
is(qx(wc -l <$log), "1000\n", 'and the path of all of it');
like(outcome($phase, 'Missing', "$top/missing"), qr/^127\|.*No such file/s, 'a command that does not exist');
like(outcome($phase, 'Nothing'), qr/^2\|\|usage/, 'no command');

# Each waits until the other has written to its log.
$said = outcome('sh', '-c', <<'SH', $phase, $top);
for pair in "a b" "b a"; do
	"$0" Twice sh -c 'echo "from $1"; touch "$0/$1"; until [ -e "$0/$2" ]; do sleep 0.05; done; false' "$1" $pair &
done
wait
SH
is(join(' ', sort { $a cmp $b } $said =~ /failed after \d+ s\nfrom (\w)\nThe full log/g), 'a b', 'two phases with one label have separate logs');

# Like Ctrl-C, the signal goes to the whole process group, here a new one.
like(outcome($^X, '-e', 'setpgrp; $SIG{INT} = "DEFAULT"; exec @ARGV', $phase, 'Waiting', 'sh', '-c', 'kill -INT 0; sleep 60'),
	qr/^signal 2\|\|Waiting \.\.\. interrupted; the log is in \S+\n\z/, 'Ctrl-C');

system("rm -r $top/build && touch $top/build") == 0 or die 'cannot replace the directory';
like(outcome($phase, 'Elsewhere', 'false'), qr{^1\|.* \Q$top\E/elsewhere\.\w+\.log$}s, 'the log goes to TMPDIR if build/log is not writable');

done_testing();
