# A synchronous cluster of an earlier release is stopped, and started with the present build.  Node 3 has been down for
# a while, so the present build applies log entries that the earlier release wrote.  The expected values are those
# that the statements were acknowledged with, and never come from another node.
#
# Nothing is written between the start and the update of the extension, since old SQL objects refuse that.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use List::Util qw(max);
use MtmCluster;
use MtmData;
use MtmRelease qw(why_not);
use MtmServer;
use MtmSession;
use MtmStopped;
use Test::More;

plan skip_all => why_not() if why_not();

my $new = MtmRelease->present;
my $from;

# Each case has code for some of these phases:
#
#	all_up		the earlier release runs on all nodes
#	missed		node 3 is down
#	last		nothing else is written before the other nodes stop
#	all_down
#	started		the present build runs with the old SQL objects, and node 3 has caught up
#	updated		the extension is updated
my @cases;

# ---- rows and DDL

push @cases, {
	name => 'rows and DDL',
	all_up => sub {
		my ($c, $old, $m) = @_;
		$c->query(1, 'CREATE TABLE ledger (id int PRIMARY KEY, v int, receipt bigserial UNIQUE)');
		$c->sync;
		for my $node ($c->nodes)
		{
			$m->{receipt}{$node} = $c->query($node, "INSERT INTO ledger VALUES ($node, 0) RETURNING receipt");
		}
	},
	missed => sub {
		my ($c, $old, $m) = @_;
		$m->{receipt}{4} = $c->query(2, 'INSERT INTO ledger VALUES (4, 4) RETURNING receipt');
		$c->sync(1, 2);
		$c->query(1, $_) for 'UPDATE ledger SET v = v + 10', 'DELETE FROM ledger WHERE id = 2',
			"ALTER TABLE ledger ADD note text DEFAULT 'added'", "UPDATE ledger SET note = 'changed' WHERE id = 3",
			'BEGIN; DELETE FROM ledger; ROLLBACK',
			"CREATE TABLE large AS SELECT g AS id, repeat('x', 200) AS s FROM generate_series(1, 20000) g";
	},
	started => sub {
		my ($c, $old, $m) = @_;
		my $r = $m->{receipt};
		$c->everywhere_is('SELECT * FROM ledger ORDER BY id',
			"1|10|$r->{1}|added\n3|10|$r->{3}|changed\n4|14|$r->{4}|added",
			"$from: the acknowledged rows");
		$c->everywhere_is('SELECT count(*), sum(id), sum(length(s)) FROM large', '20000|200010000|4000000',
			"$from: a large transaction");
	},
	updated => sub {
		my ($c, $old, $m) = @_;
		my %used = reverse %{ $m->{receipt} };
		my @receipts = map { $c->query($_, "INSERT INTO ledger VALUES (10 + $_, 0) RETURNING receipt") } $c->nodes;
		is_deeply([ grep { $used{$_}++ } @receipts ], [], "$from: no value of a sequence is used again");
	},
};

# The session that has written them reads them on the earlier release, and the test keeps the result.
my $contents = join ' UNION ALL ',
	map { "SELECT '$_', count(*), md5(string_agg(t::text, '' ORDER BY t::text)) FROM $_ t" }
	qw(kinds parts summary parent child keyless used);
$contents .= " UNION ALL SELECT 'objects', count(*), md5(string_agg(lo_get(oid), '' ORDER BY oid))"
	. ' FROM pg_largeobject_metadata';

push @cases, {
	name => 'all types and kinds of entries',
	all_up => sub { load_kinds($_[0]) },
	missed => sub {
		my ($c, $old, $m) = @_;
		my $columns = $c->query(1, "SELECT string_agg(attname, ', ') FROM pg_attribute
			WHERE attrelid = 'kinds'::regclass AND attnum > 3");
		$c->query(1, "INSERT INTO kinds ($columns) SELECT $columns FROM kinds");
		use_everything($c, 1, 'missed', 1, 2);
		$m->{contents} = $c->query(1, $contents);
	},
	started => sub {
		my ($c, $old, $m) = @_;
		$c->everywhere_is($contents, $m->{contents}, "$from: values of all types, and large objects");
	},
	updated => sub { use_everything($_[0], 3, 'updated') },
};

# Before 1.6, composite values travel as text.  A name that a node does not know must not spoil the other fields.
sub links_to
{
	my ($target) = @_;
	my $link = qq{ROW($target, 'a "b", (c) \\ {d}', NULL)::link};
	return "$link, array_fill($link, '{1,2}', '{0,1}') || ARRAY[NULL, ROW(NULL, '', 7)::link]";
}

push @cases, {
	name => 'names in composite values',
	missed => sub {
		$_[0]->query(1, $_) for 'CREATE TYPE link AS (gone int, target regclass, note text, missing int)',
			'ALTER TYPE link DROP ATTRIBUTE gone', 'CREATE TABLE linked (id int PRIMARY KEY, one link, many link[])',
			sprintf 'INSERT INTO linked VALUES (1, %s)', links_to("'linked'");
	},
	started => sub {
		$_[0]->everywhere_is("SELECT (one, many) = (@{[ links_to(q{'linked'}) ]}) FROM linked", 't',
			"$from: a name in a composite value is looked up");
	},
};

# ---- prepared transactions

# load_kinds() has prepared one while all nodes were up.
push @cases, {
	name => 'prepared transactions',
	all_up => sub {
		my ($c) = @_;
		$c->query(1, 'CREATE TABLE two_phase (what text PRIMARY KEY)');
		$c->sync;
		$c->query(3, "BEGIN; INSERT INTO two_phase VALUES ('finished'); PREPARE TRANSACTION 'finished'");
	},
	missed => sub {
		my ($c) = @_;
		$c->query(2, "COMMIT PREPARED 'finished'");
		$c->query(2, "BEGIN; INSERT INTO two_phase VALUES ('$_'); PREPARE TRANSACTION '$_'") for qw(early late undone);
	},
	started => sub {
		my ($c) = @_;
		$c->everywhere_is('SELECT gid FROM pg_prepared_xacts ORDER BY 1',
			"early\nlate\nopen while servers change\nundone",
			"$from: the transactions are still prepared");
		$c->query(3, "COMMIT PREPARED 'early'");
		$c->query(1, "ROLLBACK PREPARED 'undone'");
		$c->everywhere_is('TABLE two_phase ORDER BY 1', "early\nfinished", "$from: they end before the update");
	},
	updated => sub {
		my ($c) = @_;
		$c->query(1, "COMMIT PREPARED 'late'");
		end_prepared($c, 2);
		$c->everywhere_is("TABLE two_phase UNION SELECT what FROM used WHERE release = 'before' ORDER BY 1",
			"early\nfinished\nlate\nprepared", "$from: and after it");
	},
};

push @cases, {
	name => 'an unfinished index build',
	all_up => sub { create_gate($_[0]) },
	last => sub { start_index_build($_[0], $_[2]) },
	all_down => sub { open_gate($_[0], $_[2]) },
	updated => sub { check_index_build($_[0], $from) },
};

# ---- entries whose meaning depends on the release that wrote them

# The digest of a statement's result includes a child that loses a column only since 1.7.  The comparison tolerates the
# missing column, but not another change of that child.  Here "kept" becomes its own, and "copy" goes with the view.
push @cases, {
	name => 'DROP COLUMN with children',
	all_up => sub {
		$_[0]->query(1, 'CREATE TABLE base (id int, gone int, kept int); CREATE VIEW dependent AS SELECT kept FROM base;
			CREATE TABLE heir (copy dependent) INHERITS (base)');
	},
	missed => sub {
		$_[0]->query(1, $_) for 'ALTER TABLE base DROP gone', 'ALTER TABLE ONLY base DROP kept CASCADE',
			'INSERT INTO heir VALUES (1, 2)';
	},
	started => sub { $_[0]->everywhere_is('TABLE heir', '1|2', "$from: the child has lost two columns") },
};

# The script of an extension has a seed for OIDs since 1.7, which applies to its tables only since 1.8.
sub install_extension
{
	my ($release) = @_;
	my %files = ('seeded.control' => "default_version = '1'\n",
		'seeded--1.sql' => "CREATE TABLE seeded_table (id int PRIMARY KEY); CREATE TYPE seeded_type AS ENUM ('a');\n");
	for my $name (keys %files)
	{
		open my $f, '>', "$release->{share}/extension/$name" or die "$name: $!";
		print $f $files{$name};
		close $f or die "$name: $!";
	}
	return;
}

push @cases, {
	name => 'OIDs from a seed',
	since => '1.7',
	all_up => sub { install_extension($_) for $_[1], $new },
	missed => sub {
		my ($c, $old, $m) = @_;
		$c->query(1, 'CREATE EXTENSION seeded');
		@$m{qw(type table)} = split /\|/,
			$c->query(1, "SELECT 'seeded_type'::regtype::oid, 'seeded_table'::regclass::oid");
	},
	started => sub {
		my ($c, $old, $m) = @_;
		my $table = "SELECT 'seeded_table'::regclass::oid";
		$c->everywhere_is("SELECT 'seeded_type'::regtype::oid", $m->{type},
			"$from: a type has the OID that it was given");
		return $c->everywhere_is($table, $m->{table}, "$from: and so has a table") if $old->is_since('1.8');
		$c->everywhere_is("$table < x'40000000'::int::oid", 't',
			"$from: the OID of a table is not derived from the seed");
	},
};

# Before 1.9, an entry names a row of a table with a temporal key by all its columns, and says so itself.
# The previous release can still compare the nodes then, and they must all name the rows alike.
sub compare_from_previous_release
{
	my ($c) = @_;

	$c->stop(2);
	MtmRelease->previous->start($c, 2);
	$c->wait_online or timed_out('the previous release does not come online');
	is($c->query(2, "SELECT verdict, nodes, rows FROM mtm.verify_tables('{price}')"), 'same|{1,2,3}|2',
		"$from: the previous release finds these rows on all nodes");
	$c->stop(2);
	start_upgraded($c, 2);
	$c->wait_online or timed_out('the nodes do not come online');
	return;
}

push @cases, {
	name => 'a temporal key',
	since => '1.8',
	all_up => sub {
		my $key = postgres_version() >= 18 ? 'product, valid WITHOUT OVERLAPS' : 'product, valid';
		$_[0]->query(1, "CREATE EXTENSION btree_gist;
			CREATE TABLE price (product int, valid daterange, cents int, PRIMARY KEY ($key));
			INSERT INTO price SELECT generate_series(1, 3), '[2027-01-01,)', 0");
	},
	missed => sub {
		$_[0]->query(2, $_) for 'UPDATE price SET cents = cents + 1', 'DELETE FROM price WHERE product = 2',
			"UPDATE price SET valid = '[2027-01-01,2028-01-01)' WHERE product = 3";
	},
	started => sub {
		$_[0]->everywhere_is('TABLE price ORDER BY 1', "1|[2027-01-01,)|1\n3|[2027-01-01,2028-01-01)|1",
			"$from: rows with a temporal key are updated and deleted");
		compare_from_previous_release($_[0]) if postgres_version() >= 18 && !$_[1]->is_since('1.9');
	},
	updated => sub {
		my ($c) = @_;
		$c->query($_, 'UPDATE price SET cents = cents + 1'), $c->sync for $c->nodes;
		$c->everywhere_is('SELECT sum(cents) FROM price', 8, "$from: they are found by their key after the update");
	},
};

# Since 1.6 the entry contains the message.  Before, the trigger has to emit it again on each node.
push @cases, {
	name => 'a logical message of a trigger',
	all_up => sub {
		$_[0]->script(1, <<'SQL');
CREATE TABLE outbox (id int PRIMARY KEY);
CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	PERFORM pg_logical_emit_message(true, 'outbox', 'row ' || NEW.id);
	RETURN NULL;
END $$;
CREATE TRIGGER announce AFTER INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION announce();
ALTER TABLE outbox ENABLE ALWAYS TRIGGER announce;
SQL
	},
	missed => sub { $_[0]->query(1, 'INSERT INTO outbox VALUES (1)') },
	updated => sub {
		my ($c) = @_;
		$c->query(1, 'INSERT INTO outbox VALUES (2)');
		$c->sync;
		is($c->query(3, "SELECT substring(data, 'content:(.*)')
			FROM pg_logical_slot_peek_changes('consumer', NULL, NULL)
			WHERE data LIKE 'message:%prefix: outbox%'"), "row 1\nrow 2",
			"$from: a consumer on node 3 gets each message once");
		$c->query(3, "SELECT pg_drop_replication_slot('consumer')");
	},
};

# ---- subscriptions and origins

sub arrives
{
	my ($database, $publisher, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $sql = 'SELECT count(*), sum(n) FROM feed';
	my $expected = $publisher->query($sql);
	poll_until(sub { $database->query(1, 'SELECT max(n) FROM feed') eq $publisher->query('SELECT max(n) FROM feed') });
	return $database->everywhere_is($sql, $expected, $name);
}

my $publish = 'INSERT INTO feed SELECT FROM generate_series(1, 10)';

# The table has no key, so a row that arrives twice stays twice.  Release 1.8 has moved the position to another table.
push @cases, {
	name => 'subscriptions',
	since => '1.7',
	all_up => sub {
		my ($c, $old, $m) = @_;
		local $ENV{MTM_TEST_AGED} = '';
		$m->{server} = MtmServer->new(conf => [ 'wal_level = logical', 'fsync = off' ]);
		$m->{publisher} = MtmSession->new($m->{server}->uri);
		$m->{publisher}->query("CREATE TABLE feed (n serial); CREATE PUBLICATION p FOR TABLE feed; $publish");
		$c->query(1, 'CREATE DATABASE shop');
		$m->{databases} = { s => $c, shop => $c->in_database('shop') };
		while (my ($name, $database) = each %{ $m->{databases} })
		{
			$database->query(1, $_) for 'CREATE TABLE feed (n int)',
				"CREATE SUBSCRIPTION $name CONNECTION '@{[ $m->{server}->uri ]}' PUBLICATION p";
			arrives($database, $m->{publisher}, "$from: subscription $name has copied its table");
		}
	},
	missed => sub {
		my ($c, $old, $m) = @_;
		$m->{publisher}->query($publish);
		for my $database (values %{ $m->{databases} })
		{
			poll_until(sub { $database->query(1, 'SELECT count(*) FROM feed') == 20 }) or timed_out('no rows arrive');
		}
	},
	all_down => sub { $_[2]{publisher}->query($publish) },
	updated => sub {
		my ($c, $old, $m) = @_;
		my $publisher = $m->{publisher};

		$publisher->query($publish);
		arrives($m->{databases}{$_}, $publisher, "$from: every row of subscription $_ arrives once") for qw(s shop);
		ok($c->query(2, 'SELECT count(*) FROM mtm.origin_progress'), "$from: the position is in the present table");
		$m->{databases}{shop}->query(1, 'DROP SUBSCRIPTION shop');

		# Without a progress row, the function sets the local origin, as for a subscription that is older than its
		# cluster.
		my $advance = "SELECT pg_replication_origin_advance('pg_' || oid, '%s') FROM pg_subscription";
		$c->query(1, 'ALTER SUBSCRIPTION s DISABLE');
		poll_until(sub { !grep { $c->query($_, 'SELECT count(pid) FROM pg_stat_subscription') } $c->nodes })
			or timed_out('a worker is left');
		$c->query(1, 'SET allow_system_table_mods = on; DELETE FROM mtm.subscription_progress');
		$c->sync;
		$c->query($_, sprintf $advance, 'F/0') for $c->nodes;
		$c->query(1, $_) for 'ALTER SUBSCRIPTION s DISABLE',
			sprintf($advance, $publisher->query('SELECT pg_current_wal_lsn()')), 'ALTER SUBSCRIPTION s ENABLE';
		$publisher->query($publish);
		arrives($c, $publisher, "$from: the position goes back behind the local origin");
		is($publisher->query("SELECT confirmed_flush_lsn < 'F/0' FROM pg_replication_slots"), 't',
			'... which is not confirmed');
		$c->query(1, 'DROP SUBSCRIPTION s');
		$publisher->close;
		$m->{server}->destroy;
	},
};

push @cases, {
	name => 'an origin that is local',
	until => '1.7',
	all_up => sub {
		$_[0]->query(1, $_) for 'CREATE TABLE imported (n int)',
			"SELECT pg_replication_origin_create('old'), pg_replication_origin_advance('old', '1/1')";
	},
	updated => sub {
		my ($c) = @_;
		my $write = "SELECT pg_replication_origin_session_setup('old'); INSERT INTO imported VALUES (1)";
		like(($c->try(1, $write))[1], qr/^0A000: .* exists only on this node/, "$from: an old origin is local");
		$c->query(2, "SELECT pg_replication_origin_create('old'), pg_replication_origin_drop('old')");
		is($c->query(1, "SELECT pg_replication_origin_progress('old', true)"), '1/1',
			'... and outlasts a new one of its name');
		my $again = "SELECT pg_replication_origin_drop('old'), pg_replication_origin_create('old')";
		poll_until(sub { !($c->try(1, $again))[1] });
		$c->sync;
		$c->query(3, $write);
		$c->everywhere_is('TABLE imported', 1, '... when it is created again, its sessions can write');
	},
};

# ---- what the update begins

# The servers of this release are aged, so their counters are billions apart.
my $AGED = '1.8';

push @cases, {
	name => 'transaction IDs',
	since => $AGED,
	until => $AGED,
	all_up => sub {
		my ($c, $old, $m) = @_;
		my @ids = map { $c->query($_, 'SELECT txid_current()') } $c->nodes;
		$m->{highest} = max(@ids);
		cmp_ok($m->{highest} - $ids[2], '>', 1e9, "$from: the IDs of node 3 are far behind those of another node");
	},
	updated => sub {
		my ($c, $old, $m) = @_;
		for my $writer (3, 1, 2, 3)
		{
			$c->set_leader($writer);
			my $id = $c->query($writer, 'SELECT txid_current()');
			cmp_ok($id, '>', $m->{highest}, "$from: the IDs ascend with node $writer as the writer");
			$m->{highest} = $id;
		}
	},
};

# Later releases do not let this happen.
push @cases, {
	name => 'nodes that differ already',
	until => '1.5',
	all_up => sub {
		my ($c) = @_;
		$c->query(1, 'CREATE ROLE app; CREATE TYPE empty AS ENUM ();
			CREATE TABLE spread (e empty) PARTITION BY HASH (e)');
		$c->sync;
		$c->query(3, "SET allow_system_table_mods = on; UPDATE pg_authid SET rolconnlimit = 2 WHERE rolname = 'app'");
	},
	updated => sub {
		my ($c) = @_;
		$c->everywhere_is('SELECT count(*) FROM mtm.collations', 1, "$from: the update records the default collation");
		ok(poll_until(sub { $c->query(1, 'SELECT count(*) FROM mtm.mismatches()') == 2 }),
			"$from: the check runs by itself");
		my ($code, $text) = $c->command('status', '-d', $c->uri(1));
		is($code, 8, "$from: the status reports differences");
		like($text, qr/Node 3 has different roles than node 1: role app.*CONNECTION LIMIT 2/s, '... in the roles');
		like($text, qr/public.spread has an unsafe partition key/, '... and a partition key');
		$c->query(3, 'ALTER ROLE app CONNECTION LIMIT -1; DROP TABLE spread');
		$c->sync;
		is($c->query(1, 'SELECT count(*) FROM mtm.check_nodes()'), 0, "$from: the remedies work");
	},
};

# Before 1.3, the applied position is in one replication origin (base/node/position.c).
push @cases, {
	name => 'the applied position',
	until => '1.2',
	updated => sub {
		my ($c) = @_;
		my $notes = "SELECT count(*) FROM pg_replication_origin WHERE roname LIKE 'multimaster note%'";
		my $increments = 0;
		my $increment = sub { $increments += $c->query(1, 'UPDATE ledger SET v = v + 1 WHERE id = 11 RETURNING 1') };

		ok(poll_until(sub { $increment->(); $c->query(1, $notes) eq '2' }),
			"$from: the position is kept in the present way");
		$increment->();
		$c->kill(1);
		start_upgraded($c, 1);
		$c->everywhere_is('SELECT v FROM ledger WHERE id = 11', $increments, "$from: a node that crashes finds it");
	},
};

for my $old (MtmRelease->selected)
{
	$from = "release $old->{version}";
	local $ENV{MTM_TEST_AGED} = $old->{version} eq $AGED ? 1 : '';
	my @kind = $old->is_since('1.8') ? (cluster => 'standard') : $old->is_since('1.7') ? (all_databases => 1) : ();
	my $c = $old->cluster(@kind,
		set => [qw(multimaster.heartbeat_recv_timeout=5s wal_level=logical wal_retrieve_retry_interval=200ms)]);

	# First, because it waits for prepared transactions
	$c->query(3, "SELECT pg_create_logical_replication_slot('consumer', 'test_decoding')");
	my $worker_errors;
	run_cases($c, $old, [
		'all_up',
		sub { $c->sync; $c->set_leader(1); $c->stop(3) },
		'missed', 'last',
		sub { $c->stop },
		'all_down',
		sub { $worker_errors = watch_workers($c); start_upgraded($c); $c->sync },
		'started',
		sub {
			like(($c->try(3, 'DELETE FROM ledger'))[1], qr/^55000: .*ALTER EXTENSION multimaster UPDATE/s,
				"$from: writes wait for the update") if !$old->is_since('1.9');
			update_extension($c);
			is($worker_errors->(), '', "$from: no background worker has logged an error");
		},
		'updated' ], @cases);

	$c->everywhere_is("SELECT extversion FROM pg_extension WHERE extname = 'multimaster'", $new->default_version,
		"$from: the SQL objects are those of the present build");
	$c->is_identical($from);
	$c->destroy;
}

done_testing;
