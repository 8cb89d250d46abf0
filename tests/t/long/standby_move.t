# A standby moves to another node, although the command is killed, and then becomes a cluster of the same mode.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports);

for my $async (0, 1)
{
	my $c = MtmCluster->new(nodes => 2, $async ? (mode => 'eventual') : (), set => [qw(multimaster.heartbeat_recv_timeout=5s max_prepared_transactions=2)]);
	my ($dir, $port) = ("$c->{dir}.far", free_ports(1));
	my $far = "host=127.0.0.1 port=$port user=postgres dbname=mydb options='-c default_transaction_isolation=repeatable\\\\ read'";
	my @move = (qw(standby move --from 2 --dir), $dir);
	my $follows = sub {
		my $id = $c->query(2, 'INSERT INTO t DEFAULT VALUES RETURNING id');
		return poll_until(sub { (psql($far, "SELECT 1 FROM t WHERE id = $id"))[1] eq '1' });
	};

	$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY)');
	if (!$async)
	{
		# A standby refuses queries at this level.
		mtm_ok('a default for the application', qw(config set default_transaction_isolation=serializable -d), $c->uri(1));
		like((mtm(qw(config show default_transaction_isolation -f tsv -d), $c->uri(1)))[1], qr/^default_transaction_isolation\t1\tserializable/m,
			"its value is not hidden by mtm's own");
	}
	mtm_ok('a standby', qw(standby create --slot --name far --from), $c->uri(1), '--dir', $dir, '--port', $port);
	mtm_is('its name is taken on the other node', 6, qr/name "far" is in use/, qw(standby create --name far --from), $c->uri(2),
		'--dir', "$dir.twin", '--port', free_ports(1));
	if (!$async)
	{
		isnt(psql_ok($far, 'SHOW multimaster.http_port'), $c->query(1, 'SHOW multimaster.http_port'), 'it leaves the node its HTTP port');
		isnt((mtm_until_step('KILL', 1, 'moving', '^$', @move))[0], 0, 'killed before the copies are exchanged');
		ok($follows->(), 'the old copy still follows');
		for my $file ("$dir/global/pg_control", "rename to $dir/pg_xact")
		{
			isnt((mtm_until_step('KILL', 1, $file, '^$', @move))[0], 0, "killed at $file");
			ok(-e "$dir.mtm/moving", 'during the exchange');
		}
	}
	mtm_ok("move $_", @move) for 1, 2;
	is($c->query(1, "SELECT 1 FROM pg_replication_slots WHERE slot_name = 'far' UNION SELECT 2 FROM pg_hba_file_rules WHERE user_name = '{far}'"),
		'', 'nothing is left on node 1');
	is($c->query(2, 'SELECT usename FROM pg_stat_replication'), 'far', 'it follows node 2');
	$c->query(1, 'INSERT INTO t SELECT FROM generate_series(1, 500)');
	$c->sync;
	ok($follows->(), 'and gets its rows');
	psql_ok($far, "ALTER SYSTEM SET recovery_min_apply_delay = '1h'", 'SELECT pg_reload_conf()');
	poll_until(sub { psql_ok($far, 'SHOW recovery_min_apply_delay') eq '1h' });
	$c->query(2, $async ? 'INSERT INTO t VALUES (0)' : "BEGIN ISOLATION LEVEL READ COMMITTED; INSERT INTO t VALUES (0); PREPARE TRANSACTION 'open'");
	mtm_ok('a delayed standby counts as following', qw(standby verify --dir), $dir);
	$c->compare_nodes;
	$c->stop;
	if (!$async)
	{
		mtm_is('a prepared transaction needs a decision', 2, qr/last transaction that the standby received.*PGAPPNAME=mtm/s,
			qw(standby promote --new-cluster --host 127.0.0.1 --dir), $dir);
		psql_ok("$far application_name=mtm", "COMMIT PREPARED 'open'");
	}
	mtm_ok("promotion $_", qw(standby promote --new-cluster --host 127.0.0.1 --dir), $dir) for 1, 2;
	is(psql_ok($far, "SELECT nextval('t_id_seq') > max(id), (SELECT status FROM mtm.status()), (SELECT count(*) FROM mtm.members) FROM t"),
		"t|online|$async", 'it is a node of the same mode, with a right sequence');
	is(psql_ok($far, 'SELECT min(id) FROM t'), 0, 'and with what it had not replayed yet');
}

done_testing();
