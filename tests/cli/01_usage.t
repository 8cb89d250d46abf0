# Wrong command lines: exit code 1, an error that names the thing, a hint.
use strict;
use warnings;

use MtmCli;
use File::Temp qw(tempdir);
use Test::More;

my $parent = tempdir(CLEANUP => 1);
my $dir = "$parent/x";
chmod 0755, $parent;

my ($rc, $out, $err) = mtm();
is($rc, 1, 'no command: exit code');
like($err, qr/^Usage: mtm COMMAND/m, 'no command: the usage, on stderr');
is($out, '', 'no command: nothing on stdout');

like(mtm_ok('--version', '--version'), qr/^mtm \(multimaster\) \d+\.\d+\.\d+$/, 'version');

mtm_fails('unknown command', 1, qr/no command "mtm sandbx".*Did you mean "mtm sandbox"/s, 'sandbx');
mtm_fails('unknown command, nothing near', 1, qr/no command "mtm frobnicate".*"mtm help" lists/s, 'frobnicate');
mtm_fails('command without its group', 1, qr/Did you mean .*"mtm cluster verify"/, 'verify');
mtm_fails('unknown sub-command', 1, qr/no command "mtm sandbox create2".*Did you mean "mtm sandbox create"/s,
	'sandbox', 'create2');
mtm_fails('group without sub-command', 1, qr/"mtm sandbox" needs a sub-command/, 'sandbox');
mtm_fails('option before the command', 1, qr/no option "--frob" before a command/, '--frob');

mtm_fails('missing argument', 1, qr/"mtm sandbox uri" needs DIR/, 'sandbox', 'uri');
mtm_fails('too many arguments', 1, qr/cannot use "3": there are too many/, 'sandbox', 'uri', '/tmp', '2', '3');
mtm_fails('argument where none belongs', 1, qr/cannot use "now": it takes no arguments/, 'status', 'now');
mtm_fails('very many arguments', 1, qr/too many arguments: "1025"/, 'help', 1 .. 1025);
mtm_fails('too many servers', 1, qr/at most 16 nodes, not 17/, 'cluster', 'create', map { "n$_=port=$_" } 1 .. 17);

mtm_fails('unknown option', 1, qr/has no option --node\b.*Did you mean --nodes\?/s,
	'sandbox', 'create', $dir, '--node', '3');
mtm_fails('unknown letter', 1, qr/has no option -Z/, 'status', '-Z');
mtm_fails('an option of another command', 1, qr/"mtm sandbox uri" has no option --nodes/,
	'sandbox', 'uri', $dir, '--nodes', '3');
mtm_fails('option without its value', 1, qr/--port needs a value: PORT/, 'sandbox', 'create', $dir, '--port');
mtm_fails('value for a switch', 1, qr/--json takes no value: --json=yes/, 'status', '--json=yes');
mtm_fails('option given twice', 1, qr/--port is given twice: "7700" and "7800"/,
	'sandbox', 'create', $dir, '--port', '7700', '--port=7800');
mtm_fails('not one of the choices', 1, qr/--format "xml" is not one of: table json tsv/, 'status', '-f', 'xml');
mtm_fails('part of a choice', 1, qr/--format "js" is not one of/, 'status', '--format=js');
mtm_fails('empty choice', 1, qr/--format "" is not one of/, 'status', '--format=');

foreach my $bad ('abc', '', '3x', '1', '17', '99999999999999999999', '-3')
{
	mtm_fails("--nodes \"$bad\"", 1, qr/--nodes "\Q$bad\E" is not a number from 2 to 16/,
		'sandbox', 'create', $dir, "--nodes=$bad");
}
foreach my $bad ('0', '80', '65536')
{
	mtm_fails("--port $bad", 1, qr/--port "$bad" is not a number from 1024 to 65535/,
		'sandbox', 'create', $dir, "--port=$bad");
}
mtm_fails('ports past the highest', 1, qr/ports 65535 to 65537 are needed/,
	'sandbox', 'create', $dir, '--port=65535');
mtm_fails('--timeout 0', 1, qr/--timeout "0" is not a number/, 'status', '-t0');

foreach my $bad ('work_mem', '=1', 'a b=1', '1a=2', "a=1\nb=2")
{
	mtm_fails("--set \"$bad\"", 1, qr/is not NAME=VALUE/, 'sandbox', 'create', $dir, '--set', $bad);
}
mtm_fails('too many --set', 1, qr/--set can be given 64 times/,
	'sandbox', 'create', $dir, map { ('--set', "a.b=$_") } 1 .. 65);
foreach my $bad ('', 'postgres', 'template1', 'a b', "a'b", 'a=b', 'x' x 64)
{
	mtm_fails("--database \"$bad\"", 1, qr/--database "\Q$bad\E"/,
		'sandbox', 'create', $dir, '--database', $bad);
}
mtm_fails('unknown shell', 1, qr/no completion for the shell "fish"/, 'completion', 'fish');

ok(!-e $dir, 'nothing was made');

# -h is the host where there is a server to ask; a script must not take the help for "all online"
mtm_fails('-h HOST of a server that is not there', 3, qr/could not connect/, 'status', '-h', '127.0.0.1', '-p', '1', '-U', 'x');
mtm_fails('-h without its host', 1, qr/cannot use "5432"/, 'status', '-h', '-p', '5432');
mtm_fails('-h HOST where it has no meaning', 1, qr/no option -h with a value: 127\.0\.0\.1/, 'sandbox', 'status', '-h', '127.0.0.1');
mtm_fails('a wrong option and --help', 1, qr/has no option --frob/, 'status', '--frob', '--help');
mtm_fails('-h and --sandbox', 1, qr/--host and --sandbox cannot be used together/, 'status', '-h', 'localhost', '--sandbox', $dir);
like(mtm_ok('-h alone', 'status', '-h'), qr/^mtm status - /, 'is the help');
mtm_fails('a node without a number', 1, qr/"three" is not a valid node ID/, 'node', 'drop', 'three');

# -- ends the options
mtm_fails('a directory that begins with a dash', 2, qr/-x: No such file/, 'sandbox', 'uri', '--', '-x');

# A full disk is an error, a reader that went away is not.
SKIP:
{
	skip 'no /dev/full', 1 unless -c '/dev/full';
	is(system("$MTM help --markdown > /dev/full 2>/dev/null") >> 8, 9, 'output to a full disk: exit code 9');
}
is(system('bash', '-c', "set -o pipefail; $MTM help --markdown | true") >> 8, 0, 'reader went away: exit code 0');

# Commands that copy a data directory check their options before they touch it
foreach my $command ('standby create', 'standby rejoin', 'node add', 'node rebuild')
{
	my @copy = (split(/ /, $command), '--dir', '/proc/nowhere/data', '--from', 'host=/proc/nowhere',
		$command eq 'node add' ? ('--host', '127.0.0.1') : ());

	mtm_fails("$command --max-rate '$_'", 1, qr/--max-rate "\Q$_\E" is not a rate from 32k to 1024M/, @copy, '--max-rate', $_)
	  foreach '', qw(0 31 -64 1025M 1048577 1G 1025MB 50Mb M nan 0x40 1.2.3M 99999999999999999999);
	mtm_fails("$command --max-rate $_ is accepted", 2, qr{/proc/nowhere}, @copy, '--max-rate', $_)
	  foreach qw(32 32k 700kB 50MB 0.5M 1024M);
	mtm_fails("$command $_ x", 1, qr/error: $_ /, @copy, $_, 'x') foreach qw(--timeout --port --address --cert);
}

done_testing();
