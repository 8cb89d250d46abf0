# The completion scripts, run in the shells they are for.
use strict;
use warnings;

use IPC::Run qw(run timeout);
use MtmCli;
use Test::More;

my $bash = mtm_ok('script for bash', 'completion', 'bash');
my $zsh = mtm_ok('script for zsh', 'completion', 'zsh');

# What bash offers after these words; the last one is being typed
sub offers
{
	my @words = @_;
	my $quoted = join ' ', map { "'$_'" } 'mtm', @words;
	my ($out, $err);

	run(
		[ 'bash', '--norc', '-c',
			"$bash\nCOMP_WORDS=($quoted); COMP_CWORD=" . scalar(@words)
			  . "; _mtm; printf '%s\\n' \"\${COMPREPLY[\@]}\"" ],
		'<', \undef, '>', \$out, '2>', \$err, timeout($TIMEOUT));
	is($err, '', "no complaint from bash: @words");
	return join ' ', sort split /\n/, $out;
}

my @commands = split /\n/, mtm_ok('list of commands', 'help', '--list');
my $top = join ' ', sort grep { !/ / } @commands;
my $sandbox = join ' ', sort map { /^sandbox (\S+)$/ ? $1 : () } @commands;

is(offers(''), $top, 'every command is offered');
is(offers('sand'), 'sandbox', 'the rest of a word');
is(offers('sandbox', ''), $sandbox, 'every sub-command is offered');
is(offers('sandbox', 'sta'), 'start status', 'two that begin alike');
is(offers('sandbox', 'create', '--no'), '--nodes', 'an option');
like(offers('sandbox', 'create', '-'), qr/--database .*--help .*--set/, 'every option');
is(offers('status', '--format', ''), 'json table tsv', 'the choices of an option');
is(offers('status', '-f', 'j'), 'json', 'the choices by the letter');
is(offers('sandbox', 'kill', '/tmp', '1', '--signal', ''), 'CONT KILL STOP', 'the choices after arguments');
is(offers('sandbox', 'create', '/usr/shar'), '/usr/share', 'directories for DIR');
is(offers('sandbox', 'create', '--port', '7000', '/usr/shar'), '/usr/share', 'an option\'s value is no argument');
is(offers('sandbox', 'stop', '/tmp', ''), '1 2 3', 'node numbers');
is(offers('completion', ''), 'bash zsh', 'shells');
is(offers('help', 'sandbox', 'cr'), 'create', 'help takes commands');
like(offers('help', ''), qr/exit-codes/, 'help takes exit-codes');

like($zsh, qr/\A#compdef mtm\n/, 'zsh: the first line that compinit looks for');
like($zsh, qr/'\Q$_\E'\)/, "zsh: the table has $_") foreach @commands;

SKIP:
{
	my $out;

	skip 'zsh is not installed', 2 unless grep { -x "$_/zsh" } split /:/, $ENV{PATH};

	# the walk without the terminal: what it would hand to compadd
	my $script = $zsh;
	$script =~ s/^_mtm\(\)\n.*//ms;
	is(run([ 'zsh', '-f', '-c', "$script\nlocal reply directories; _mtm_walk sta sandbox; print -r -- \$reply" ],
			'<', \undef, '>', \$out, timeout($TIMEOUT)),
		1, 'zsh runs the script');
	is(join(' ', sort split /\s+/, $out), $sandbox, 'zsh: the sub-commands');
}

done_testing();
