# Help, manual pages and the committed reference pages come from one table.
use strict;
use warnings;

use Cwd qw(abs_path);
use File::Basename qw(dirname);
use MtmCli;
use Test::More;

my $docs = abs_path(dirname(__FILE__) . '/../../docs/reference');
my @commands = split /\n/, mtm_ok('list of commands', 'help', '--list');

cmp_ok(scalar(@commands), '>=', 12, 'the list has every command');

my $top = mtm_ok('help', 'help');

foreach my $command (@commands)
{
	my @words = split / /, $command;
	my $help = mtm_ok("help $command", 'help', @words);

	like($help, qr/\Amtm \Q$command\E - \S.*\n\nUsage: mtm \Q$command\E /, "$command: name and usage");
	like($help, qr/^  -h, --help +\S/m, "$command: options with their help");
	is(mtm_ok("$command --help", @words, '--help'), $help, "$command --help prints the same");
	unlike($help, qr/^.{79}/m, "$command: no line is longer than 78 columns");
	like($top, qr/^  \Q$command\E +\S/m, "$command is in the list of commands") if @words == 1;

	my $page = mtm_ok("manual page of $command", 'help', '--man', @words);
	my $name = join '-', 'mtm', @words;

	like($page, qr/\A\.TH \Q$name\E 1 /, "$command: manual page");
	foreach my $section ('NAME', 'SYNOPSIS', 'DESCRIPTION', 'OPTIONS', 'EXIT STATUS')
	{
		like($page, qr/^\.SH $section$/m, "$command: section $section");
	}
}

mtm_fails('help of an unknown command', 1, qr/no command "mtm sandbox frob"/, 'help', 'sandbox', 'frob');
mtm_fails('help below a command', 1, qr/"mtm status" has no sub-commands/, 'help', 'status', 'x');

# Exit codes: in the header, in the help, in the page
my $codes = mtm_ok('exit codes', 'help', 'exit-codes');

like($codes, qr/^  $_  \S/m, "exit code $_ is explained") foreach 0 .. 9;

sub page
{
	my ($file) = @_;

	open(my $fh, '<', "$docs/$file") or return "could not read $docs/$file: $!";
	local $/;
	return scalar <$fh>;
}

is(page('exit-codes.md'), mtm_ok('exit codes as Markdown', 'help', 'exit-codes', '--markdown'),
	'docs/reference/exit-codes.md is what the command prints');
is(page('mtm.md'), mtm_ok('all commands as Markdown', 'help', '--markdown'),
	'docs/reference/mtm.md is what the command prints');

# Common options are described once, and every other one with its command
my ($common, @sections) = grep { /\A## / } split /^(?=## )/m, page('mtm.md');
like($common, qr/\A## Common options\n.*^\| `-d, --dbname /ms, 'the reference begins with the common options');
foreach my $section (@sections)
{
	my ($command, $synopsis) = $section =~ /\A## (.*?)\n.*?^```\n(.*?)\n/ms;
	my @rows = $section =~ /^\| `-.*/mg;

	is_deeply([ grep { "$section$common" !~ /^\| `(?:-\w, )?\Q$_\E[ `]/m } $synopsis =~ /\[(--[\w-]+)/g ], [],
		"$command: all options are described");
	is_deeply([ grep { index($common, $_) >= 0 } @rows ], [], "$command: no common option is repeated");
}

done_testing();
