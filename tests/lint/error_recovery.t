# A worker that catches an error must release its LWLocks itself.  AbortOutOfAnyTransaction() does so
# only within a transaction, and a lock that is left behind blocks even the shutdown.
use strict;
use warnings;

use FindBin;
use Test::More;

chdir "$FindBin::Bin/../../ext/multimaster/src" or die $!;
my @without = grep { do { local (@ARGV, $/) = $_; <> } =~ /(?<!LWLockReleaseAll\(\);)\n\t+AbortOutOfAnyTransaction\(\);/ } glob '*.c */*/*.c';

# That one ends a session's open transaction, without an error
is("@without", 'locks/manager/doom.c', 'LWLockReleaseAll() precedes AbortOutOfAnyTransaction()');

done_testing();
