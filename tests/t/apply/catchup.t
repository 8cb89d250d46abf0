# A node that was killed applies the bulk updates that it missed, and comes online.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $AWAY = 3;
my $c = MtmCluster->new(nodes => 3);

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL, pad text)');
$c->query(1, "INSERT INTO t SELECT g, 0, repeat('x', 100) FROM generate_series(1, 20000) g");
$c->sync;

$c->kill($AWAY);
$c->script(1, "UPDATE t SET v = v + 1;\n" x 4);
$c->sync(1, 2);
$c->script(2, "UPDATE t SET v = v + 1;\n" x 4);
$c->start($AWAY);
ok(poll_until(sub { $c->status_of($AWAY) eq 'online' }), 'the node is online again');
$c->everywhere_is('SELECT count(*), sum(v) FROM t', '20000|160000', 'it has everything');
$c->is_identical('after that');
done_testing();
