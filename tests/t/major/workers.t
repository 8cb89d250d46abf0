# Another extension's background worker must not write in the private servers of a major upgrade.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmMajor;
use MtmPurgeWorker;
use Test::More;

my $c = MtmCluster->new(set => ['multimaster.heartbeat_recv_timeout=10s']);
my $library = build_purge_worker("$new_pgbin/pg_config", qx('$new_pgbin/pg_config' --pkglibdir) =~ s/\n//r);

END { unlink $library if $library; }

preload_purge_worker($c, 3);
cluster_ok($c, 'upgrade', 'begin', '--to', $new_version);
upgrade_ok($c, 3);
like($c->log(3), qr/worker "purge"/, 'the worker runs on the upgraded node, which accepts no writes yet');
$c->everywhere_is('SELECT count(*) FROM tokens', 10, 'it has deleted nothing during the upgrade');

$c->skip_comparison('the catalogs of two major versions cannot be compared');

done_testing();
