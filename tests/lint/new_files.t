# The files that are not exempt have no bug that scripts/lint.sh finds.

use strict;
use warnings;

use FindBin;
use Test::More;

my $said = qx($FindBin::Bin/../../scripts/lint.sh \$LINT_OPTIONS 2>&1);
my $code = $? & 127 ? -1 : $? >> 8;
plan skip_all => $said =~ s/^skipped: |\n//gr if $code == 2;
is($code, 0, 'no findings') or diag($said);

done_testing();
