# The extension must not test for the asynchronous mode in ever more places.
# Put new mode-specific code in a file of its own, behind an existing test, and
# lower the limit here whenever tests are removed.

use strict;
use warnings;

use FindBin;
use Test::More;

my $limit = 90;

sub mode_tests
{
	my $code = shift =~ s{/\*.*?\*/}{}gsr;
	return scalar(() = $code =~ /\bmtm_shared->eventual\b(?!\s*=[^=])/g);
}

chdir "$FindBin::Bin/../../ext/multimaster/src" or die $!;
my ($total, @found) = (0);
for my $file (glob '*.[ch] */*/*.[ch]')
{
	open my $f, '<', $file or die "$file: $!";
	my $n = mode_tests(do { local $/; <$f> }) or next;
	$total += $n;
	push @found, "$file: $n";
}
cmp_ok($total, '>', 0, 'the flag still has the name that this test looks for');
cmp_ok($total, '<=', $limit, "the mode is tested in $total places") or diag(join "\n", @found);
is(mode_tests('if (!mtm_shared->eventual) mtm_shared->eventual = true; /* mtm_shared->eventual */'),
	1, 'reads count, but assignments and comments do not');

done_testing;
