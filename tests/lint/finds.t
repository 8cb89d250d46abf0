# scripts/lint.sh finds bugs, says nothing of code without them, and checks the right files.
# A copy of it runs in a small repository with its own boundary and releases.

use strict;
use warnings;

use Cwd qw(abs_path);
use File::Basename qw(dirname);
use File::Path qw(make_path);
use File::Temp qw(tempdir);
use FindBin;
use Test::More;

my $top = abs_path("$FindBin::Bin/../..");
my $dir = tempdir(CLEANUP => 1);
$ENV{MTM_CACHE} = "$dir/cache";
delete @ENV{ grep { /^GIT_/ } keys %ENV };

sub write_file
{
	my ($name, $text) = @_;
	make_path(dirname($name));
	open my $f, '>', $name or die "$name: $!";
	print $f $text;
	close $f or die "$name: $!";
}

sub run
{
	my $said = qx($_[0]);
	die "$_[0] failed" if $?;
	return $said =~ s/\n$//r;
}

sub commit
{
	return run('git add -A && git -c user.name=test -c user.email=test@example.org commit -qm step && git rev-parse HEAD');
}

# The exit code, a blank and the output
sub lint
{
	my $said = qx(scripts/lint.sh @_ 2>&1);
	return ($? & 127 ? -1 : $? >> 8) . " $said";
}

sub lint_text
{
	my ($name, $text, @options) = @_;
	write_file($name, $text);
	return lint(@options, $name);
}

my $bad_shell = "#!/bin/bash\n[ -n \$1 ] && exit\n";
my $null_read = "int first(char *text) { return text ? 0 : *text; }\n";
my $redundant = "static inline int same(int n) { return n == n; }\n";

make_path("$dir/repository/scripts");
chdir "$dir/repository" or die $!;
END { chdir '/' }
run("git init -q && cp '$top/.clang-tidy' . && cp '$top/scripts/lint.sh' '$top/scripts/cache-dir.sh' scripts");
write_file('old.sh', "true\n");
write_file('lib/old.c', qq(#include "outer.h"\n$null_read$redundant));
write_file('lib/outer.h', qq(#include "../base/inner.h"\n) . $redundant =~ s/same/outer/r);
write_file('tests/upgrade/releases', "# Releases\n1.0 " . commit() . "\n");
like(lint(), qr/^2 skipped: the history has no commit 78ea957a/, 'without the boundary in the history, nothing is checked');
run('sed -i "s/^boundary=.*/boundary=$(git rev-parse HEAD)/" scripts/lint.sh');

write_file('new.sh', $bad_shell);
write_file('base/inner.h', "\n");
write_file('released.c', $null_read);
write_file('cheap.c', $redundant);
run('echo 1.1 ' . commit() . ' >>tests/upgrade/releases');

# The boundary
run('mv old.sh new.sh released.c tests');
commit();
write_file('tests/old.sh', $bad_shell);
write_file('old.sh', "#!/bin/bash\ntrue\n");
is(lint('--list-checked', '"*.sh"'), "0 old.sh\ntests/new.sh\n", 'a new file is checked, also after a move or under a former name');
is(lint('--list-exempt', '"*.sh"'), "0 scripts/cache-dir.sh\nscripts/lint.sh\ntests/old.sh\n",
	'an old file is exempt, also after it was moved and rewritten');
like(lint('nothing.c'), qr/^1 .*matches no file/, 'a path that matches nothing is an error');
is(run('cd tests && ../scripts/lint.sh --list-exempt old.sh'), 'tests/old.sh', 'paths are relative to the current directory');
is(run('{ scripts/lint.sh --list-checked; scripts/lint.sh --list-exempt; } | sort'),
	run('git ls-files --cached --others | sort'), 'each file is in exactly one list');
my $said = lint();
is(join(' ', sort $said =~ m{(?:^In (?=\S+ line)|/repository/)([^\s:]+)}mg), 'cheap.c tests/new.sh',
	'by default exempt files are left out, and released files get only the cheap checks') or diag($said);
like(lint('--no-exemptions', 'tests/old.sh'), qr/^1 .*SC2070/s, 'an exempt file is checked on request');
like(lint('--unknown'), qr/^1 usage/, 'an unknown option');

# The analyzer
like(lint('--full', 'tests/released.c'), qr/^1 .*NullDereference/, '--full analyzes a released file');
like(lint_text('tests/released.c', "\n$null_read"), qr/^1 .*released\.c:2:.*NullDereference/, 'so does a change to it');
like(lint_text('untracked.c', $null_read), qr/^1 .*NullDereference/, 'a file that is not committed is analyzed');
is(lint_text('good.c', qq(#include "postgres.h"\nSize length(char *text) { return strlen(text); }\n)), '0 ', 'C without a bug');
like(lint_text('broken.c', "int f(;\n"), qr/^1 .*error/s, 'C that does not compile');

# Headers
$said = lint_text('base/inner.h', $redundant =~ s/same/inner/r);
like($said, qr/^1 .*inner\.h:1:.*redundant-expression/, 'a new header that only exempt files include, indirectly');
unlike($said, qr/(old\.c|outer\.h):\d+:\d+: error/, 'their own findings do not count');

# The cache.  A wrapper records which files clang-tidy compiles.
write_file("$dir/bin/clang-tidy-22", qq(#!/bin/sh\necho "\$*" >>'$dir/calls'\nexec ) . run('which clang-tidy-22') . qq( "\$@"\n));
chmod 0755, "$dir/bin/clang-tidy-22" or die $!;
$ENV{PATH} = "$dir/bin:$ENV{PATH}";

sub compiled
{
	write_file("$dir/calls", '');
	my $code = lint(@_, 'share') =~ s/ .*//sr;
	return join ' ', $code, sort { $a cmp $b } run("cat '$dir/calls'") =~ m{ share/(\w+\.c) -- }g;
}

write_file('share/divisor.h', "#define DIVISOR 1\n");
write_file('share/a.c', qq(#include "divisor.h"\n));
write_file('share/b.c', qq(#include "divisor.h"\nint share(int n) { int d = DIVISOR; return n / d; }\n));
is(compiled(), '0 a.c b.c', 'an empty cache');
is(compiled(), '0', 'a pass is remembered');
is(compiled('--full'), '0 a.c b.c', 'but does not count for --full');
is(compiled('--full'), '0', 'which remembers its own');
write_file('share/divisor.h', "#define DIVISOR 0\n");
is(compiled(), '0 a.c', 'a changed header costs one run');
is(compiled('--full'), '1 a.c b.c', '--full finds its effect on another file');
is(compiled('--full'), '1 b.c', 'a failure is not remembered');
write_file('share/a.c', qq(#include "divisor.h"\n$null_read));
is(compiled(), '1 a.c', 'a changed file is checked again');
run('echo >>.clang-tidy');
is(compiled(), '1 a.c b.c', 'and all are when the checks change');

# Scripts
is(lint_text('good.sh', "#!/bin/bash\nrm -rf \"\${1:?}/log\"\n"), '0 ', 'shell without a bug');
like(lint_text('script', $bad_shell), qr/^1 .*SC2070/s, 'shell without a suffix');
is(lint_text('good.py', "import sys\nprint(sys.argv)\n"), '0 ', 'Python without a bug');
like(lint_text('unbound.py', "print(sys.argv)\n"), qr/^1 .*undefined name 'sys'/, 'a missing import');
like(lint_text('program', "#!/usr/bin/env python3\nprint(sys.argv)\n"), qr/^1 .*undefined name 'sys'/, 'Python without a suffix');

done_testing();
