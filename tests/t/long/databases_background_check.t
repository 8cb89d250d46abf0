# The background check visits every database, and is never in the way of a statement about one.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", "$FindBin::Bin/../verify";
use Test::More;

use MtmCluster;
use MtmDamage;

my $c = MtmCluster->new(all_databases => 1, set => [ 'multimaster.heartbeat_recv_timeout=10s', 'multimaster.verify_rate=32kB' ]);

sub configure { my ($setting) = @_; return $c->script(1, "ALTER SYSTEM SET multimaster.$setting; SELECT pg_reload_conf();"); }

$c->query(1, 'CREATE DATABASE big');
# Without a key, the table is read in one step of several minutes
$c->in_database('big')->query(1, 'CREATE EXTENSION pg_surgery; CREATE TABLE t AS SELECT n, repeat(md5(n::text), 30) FROM generate_series(1, 8000) n');
lose_rows($c->in_database('big'), 't', 'n = 1', 3);
configure('verify_interval = 1');
for ([ 2, 'CREATE DATABASE copy TEMPLATE big' ], [ 1, 'ALTER DATABASE big RENAME TO bigger' ], [ 3, 'DROP DATABASE bigger' ])
{
	becomes($c, 3, "SELECT count(*) FROM pg_stat_activity WHERE datname IS NULL AND state = 'active' AND query ~ 'verify_digest'"
		. " AND query_start < now() - interval '1s'", '1', 'the check reads the database');
	is(($c->try(@$_))[1], '', "$_->[1] on node $_->[0]");
}
configure('verify_rate = 0');
$c->query(1, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'multimaster verifier'");

my $findings = 'SELECT subject, odd_nodes FROM mtm.unresolved_differences()';
becomes($c, 2, $findings, 'database "copy"|{3}', 'the copy has inherited the damage');
$c->stop;
$c->start;
ok($c->wait_online, 'after a restart of all nodes');
is($c->in_database('copy')->query(2, $findings), 'public.t|{3}', 'the finding still belongs to its database');

my $before = $c->query(1, 'SELECT now()');
$c->query(1, 'DROP DATABASE copy');
becomes($c, 2, "SELECT last_equal > '$before', unresolved FROM mtm.comparison_status()", 't|0', 'without it, a pass finds the nodes equal');

done_testing();
