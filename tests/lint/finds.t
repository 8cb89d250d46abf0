# scripts/lint.sh finds bugs, and says nothing of code without them.

use strict;
use warnings;

use File::Temp qw(tempdir);
use FindBin;
use Test::More;

my $dir = tempdir(CLEANUP => 1);
$ENV{MTM_CACHE} = "$dir/cache";

# Exit code and output for a file with this text
sub lint
{
	my ($name, $text) = @_;
	open my $f, '>', "$dir/$name" or die "$dir/$name: $!";
	print $f $text;
	close $f or die "$dir/$name: $!";
	my $said = qx($FindBin::Bin/../../scripts/lint.sh --all '$dir/$name' 2>&1);
	return ($? & 127 ? -1 : $? >> 8, $said);
}

my $good = <<'C';
#include "postgres.h"

int			length(const char *text);

int
length(const char *text)
{
	return text == NULL ? 0 : (int) strlen(text);
}
C

my ($code, $said) = lint('good.c', $good);
is("$code$said", '0', 'C without a bug');
($code, $said) = lint('null.c', $good =~ s/text == NULL \? 0 : (.*);/text == NULL ? *text : $1;/r);
is($code, 1, 'a null pointer is read');
like($said, qr/null\.c:8:.*NullDereference/, 'file, line and check');
($code, $said) = lint('broken.c', $good =~ s/strlen/strlen(/r);
is($code, 1, 'C that does not compile');

# Only a pass is remembered, and only for the same input.
my $divides = qq(#include "divisor.inc"\nint share(int n) { int d = DIVISOR; return n / d; }\n);
for my $divisor (1, 0, 0, 1)
{
	lint('divisor.inc', "#define DIVISOR $divisor\n");
	is((lint('divides.c', $divides))[0], $divisor ? 0 : 1, "an included file makes the divisor $divisor");
}
is(scalar(() = glob "$dir/cache/lint/*"), 2, 'the two files that passed are remembered');

($code, $said) = lint('good.sh', "#!/bin/bash\nrm -rf \"\${1:?}/log\"\n");
is("$code$said", '0', 'shell without a bug');
($code, $said) = lint('script', "#!/bin/bash\nrm -rf \"\$1/\"*\n[ -n \$1 ] && exit\n");
is($code, 1, 'a test that is always true, in a file without an ending');
like($said, qr/SC2070/, 'the check');

($code, $said) = lint('good.py', "import sys\nprint(sys.argv)\n");
is("$code$said", '0', 'Python without a bug');
($code, $said) = lint('unbound.py', "print(sys.argv)\n");
like("$code $said", qr/^1 .*undefined name 'sys'/, 'a missing import');

# A repository in which an old file is moved and then rewritten, and a new one is moved
local $ENV{SCRIPT} = <<'SH';
mkdir -p "$1"/{scripts,tests/upgrade}
cd "$1"
cp "$2" scripts
commit() { git add -A; git -c user.name=test -c user.email=test@example.org commit -qm step; }
git init -q
echo true >old.sh
commit
echo "1.0 $(git rev-parse HEAD)" >tests/upgrade/releases
printf '#!/bin/bash\n[ -n $1 ] && exit\n' >new.sh
commit
mv old.sh new.sh tests
commit
cp tests/new.sh tests/old.sh
scripts/lint.sh
SH
$said = qx(bash -ec "\$SCRIPT" bash '$dir/repository' '$FindBin::Bin/../../scripts/lint.sh' 2>&1);
is_deeply([ $said =~ /^In (\S+) line/mg ], ['tests/new.sh'], 'moving a file makes it neither new nor old') or diag($said);

done_testing();
