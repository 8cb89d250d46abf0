# A node crashes while sessions have temporary objects, and their owner is dropped before it returns.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(cluster => 'standard', set => ['autovacuum=off']);
$c->set_leader(1);
$c->query(1, 'CREATE ROLE etl');
my @sessions = map { $_->session(3) } $c, $c->home;
$_->query('SET ROLE etl; CREATE TEMP TABLE t (id serial PRIMARY KEY, v text); CREATE FUNCTION pg_temp.f() RETURNS int RETURN 1') for @sessions;
$c->query(3, 'CHECKPOINT');
$c->kill(3);
$c->query(1, 'DROP ROLE etl');

$c->start(3);
ok($c->wait_online, 'the node catches up') or die $c->try_anyway(3, 'SELECT status_text FROM mtm.status()');
$c->everywhere_is("SELECT count(*) FROM pg_roles WHERE rolname = 'etl'", 0, 'the role is gone');

done_testing();
