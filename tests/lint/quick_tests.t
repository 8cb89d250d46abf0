# "make check" would silently leave out a cluster test that is listed under a wrong name.

use strict;
use warnings;

use FindBin;
use Test::More;

my @quick = split ' ', qx(env -u MAKEFLAGS make -s -C $FindBin::Bin/../t --eval='show: ; \@echo \$(QUICK)' show);
ok(@quick, 'some cluster tests are listed for make check');
is(join(' ', grep { !-e "$FindBin::Bin/../t/$_" } @quick), '', 'all of them exist');

done_testing();
