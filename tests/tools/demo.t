# scripts/demo.sh leaves the user's own sandboxes alone, and says what remains after a failure.
# Stand-ins for mtm and createdb record their calls.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;

use FakeTree;
use Test::More;

my $tree = FakeTree->new;
$tree->run("cp '$FindBin::Bin/../../scripts/demo.sh' scripts");
$tree->write_script('cli/mtm', 'echo "mtm $2" >>calls; [ "$2" != create ] || { mkdir "$3"; touch "$3/sandbox.conf"; }');
$tree->write_script('bin/createdb', 'echo "createdb$PGSSLMODE" >>calls; exit 3');

my $demo = 'PGBIN=$PWD/bin PGSSLMODE=require scripts/demo.sh "my dir"';
my ($code, $output) = $tree->run($demo);
is($code, 3, 'a failed step fails the demo');
like($output, qr/failed in this step: createdb.*\nThe servers and their logs are in my dir;/, 'which names it, and the servers that remain');
is(($tree->run('cat calls; : >calls'))[1], "mtm create\nmtm uri\ncreatedb\n", "libpq's variables are not inherited");

($code, $output) = $tree->run($demo);
like("$code $output", qr/^1 my dir already holds a sandbox/, 'a sandbox in a directory of the user is refused');
is(($tree->run('cat calls'))[1], '', 'and not touched');

done_testing();
