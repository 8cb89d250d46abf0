# Triggers that take too long or end the applier are suspended, and a small lock table is enough.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmTriggers;
use Test::More;

for my $mode ([ nodes => 3 ], [ nodes => 2, mode => 'eventual' ])
{
	my $c = MtmCluster->new(@$mode, override => ['share_unlogged_tables=off'],
		set => [ 'multimaster.trigger_timeout=2s', 'multimaster.apply_error_timeout=-1', 'max_locks_per_transaction=10', 'max_connections=20', 'fsync=off' ]);

	check_triggers($c,
		[ pretends => '53100|f', 'RAISE disk_full' ],
		[ dawdles => '57014|t', 'PERFORM pg_sleep(0.2)' ],
		[ terminates => '57P01|t', 'PERFORM pg_terminate_backend(pg_backend_pid())' ],
		[ catches => '57014|t', 'LOOP BEGIN LOOP BEGIN PERFORM pg_sleep(3600); EXCEPTION WHEN query_canceled THEN END; END LOOP;
			EXCEPTION WHEN query_canceled THEN END; END LOOP' ]);
	is($c->query(2, q{SELECT failed, skipped FROM mtm.apply_failures() WHERE name = 'catches'}), '1|101', 'skipped calls are counted');

	$c->query(1, add_table('holds', q{DECLARE c refcursor; BEGIN OPEN c FOR SELECT * FROM holds; END}));
	$c->query(1, 'INSERT INTO holds VALUES (1); TRUNCATE holds; INSERT INTO holds VALUES (2)');
	$c->everywhere_is('SELECT id FROM holds', 2, 'a cursor that a trigger leaves open does not block TRUNCATE');

	$c->query(1, 'CREATE TABLE model (id int PRIMARY KEY' . join('', map { ", c$_ int UNIQUE" } 1 .. 11) . ')');
	$c->script(1, join '', map { "CREATE TABLE t$_ (LIKE model INCLUDING ALL);\n" } 1 .. 250);
	$c->query(1, join '', map { "INSERT INTO t$_ VALUES (1);" } 1 .. 250);
	$c->everywhere_is('SELECT count(*) FROM t250', 1, 'a transaction with more indexes than the lock table holds');

	$c->kill(2);
	$c->start(2);
	$c->wait_online;
	is(failure_of($c, 'catches'), '57014|f', 'a crash keeps the report, and ends the suspension');
	$c->destroy;
}

done_testing();
