# Many more active databases than worker slots: each needs a sequence worker, a builder, a trial and an applier at once.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmRemedy;
use Test::More;

my $c = MtmCluster->new(all_databases => 1, set => [ 'max_worker_processes=12', 'max_connections=200', 'multimaster.heartbeat_recv_timeout=10s' ]);
is($c->query(1, 'SHOW max_worker_processes'), 12, 'the lowest setting');
my @names = map { "d$_" } 1 .. 30;
$c->query(1, "CREATE DATABASE $_") for @names;
$c->sync;
my @databases = map { $c->in_database($_) } @names;
my @sessions = map { $databases[$_]->session($_ % 3 + 1) } 0 .. $#names;

$_->send(q{
	CREATE TABLE t (id serial PRIMARY KEY, v int);
	INSERT INTO t (v) SELECT generate_series(1, 100);
	CREATE INDEX CONCURRENTLY ON t (v);
	ALTER TABLE t ADD w int;
	INSERT INTO t (v) SELECT generate_series(1, 100);
	VACUUM FULL t}) for @sessions;
is(join('', map { ($_->receive(2 * $TIMEOUT))[1] } @sessions), '', 'all statements end');
$_->everywhere_is("SELECT count(*), (SELECT count(*) FROM pg_index WHERE indrelid = 't'::regclass AND indisvalid) FROM t", '200|2',
	'rows and indexes') for @databases;

my $recommended = "SELECT remedy FROM mtm.problems() WHERE code = 'workers_evicted'";
poll_until(sub { $_->query('UPDATE t SET v = v WHERE v = 1') for @sessions; $c->query(1, $recommended) });
like($c->query(1, $recommended), qr/max_worker_processes=48/, 'the status recommends more slots');

my $blocker = $databases[0]->session(2);
$blocker->query('BEGIN; UPDATE t SET v = v');
$sessions[0]->send('CREATE INDEX CONCURRENTLY ON t (w)');
poll_until(sub { $c->query(2, "SELECT count(*) FROM pg_stat_activity WHERE backend_type ~ 'builder' AND wait_event_type = 'Lock'") })
	or timed_out('the builder does not wait');
is($sessions[3]->state('CREATE INDEX CONCURRENTLY ON t (w)'), '', 'a waiting builder gives its slot to another database');
$blocker->query('ROLLBACK');
is($sessions[0]->received_state, '', '... and gets it back');

poll_until(sub { $_->query('UPDATE t SET v = v WHERE v = 1') for @sessions; $c->query(1, $recommended) });
$_->close for @sessions, $blocker;
follow_remedy($c, 'workers_evicted', node => 1);
$c->query(1, "DROP DATABASE $_") for @names[ 4 .. $#names ];

done_testing();
