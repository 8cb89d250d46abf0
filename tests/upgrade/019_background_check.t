# The background check waits quietly while the SQL objects are old, and runs after their update.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $c = MtmRelease->of('1.5')->cluster;
for my $node ($c->nodes)
{
	$c->stop($node);
	MtmRelease->present->start($c, $node);
	$c->wait_online or die "node $node is not online with the present release\n";
}
$c->query(1, $_) for 'ALTER SYSTEM SET multimaster.verify_interval = 1', 'ALTER SYSTEM SET log_min_messages = debug1', 'SELECT pg_reload_conf()';
ok(poll_until(sub { $c->log(1) =~ /"multimaster verifier".* exited with exit code 0/ }), 'the worker starts and exits');
unlike($c->log(1), qr/background check|mtm\.verify_/, 'without trying to compare');
is(($c->mtm('status'))[0], 0, 'mtm status works without the new functions');

$c->query(1, 'ALTER EXTENSION multimaster UPDATE');
ok(poll_until(sub { ($c->mtm('status'))[1] =~ /last found equal at/ }), 'after the update the nodes are found equal');

done_testing;
