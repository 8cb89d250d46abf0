# An asynchronous cluster of an earlier release is stopped, and started with the present build.  Node 3 has stored a
# transaction with DDL but not executed it, and lacks the rows that followed.  Nodes 1 and 2 have written in turns while
# the other was down, so their journals conflict and no node has merged them.  The expected values follow from the
# acknowledged statements and the rules in docs/asynchronous.md.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use MtmStopped;
use Test::More;

plan skip_all => why_not() if why_not();

my $new = MtmRelease->present;
my $from;

# Each case has code for some of these phases:
#
#	all_up		the earlier release runs on all nodes
#	last		the last moment at which all nodes merge
#	ddl			node 3 stores DDL, but does not execute it.  One transaction can get that far.
#	missed		node 3 is down
#	first		only node 1 is up
#	second		only node 2 is up
#	all_down
#	started		the present build runs with the old SQL objects, and the nodes have merged
#	updated		the extension is updated
my @cases;

push @cases, {
	name => 'rows and DDL',
	all_up => sub {
		my ($c) = @_;
		$c->query(1, 'CREATE TABLE ledger (id int PRIMARY KEY, v int);
			CREATE TABLE base (id int PRIMARY KEY, gone int CHECK (gone > 0)) PARTITION BY LIST (id);
			CREATE TABLE part PARTITION OF base DEFAULT');
		$c->script(1, <<'SQL');
CREATE FUNCTION holds_applier(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	-- the trial of a statement runs in a session, and must pass
	WHILE (pg_stat_file('hold', true)).size IS NOT NULL AND inet_client_addr() IS NULL LOOP
		PERFORM pg_sleep(0.05);
	END LOOP;
	RETURN id;
END $$;
SQL
		$c->sync;
		$c->query($_, "INSERT INTO ledger VALUES ($_, 0)") for $c->nodes;
	},
	ddl => sub {
		my ($c, $old, $m) = @_;
		$m->{hold} = $c->data_directory(3) . '/hold';
		open my $hold, '>', $m->{hold} or die "$m->{hold}: $!";
		# Releases before 1.5 lose this row themselves when they merge the transaction.
		my $row = $old->is_since('1.5') ? 'INSERT INTO sent VALUES (1);' : '';
		$c->query(1, "ALTER TABLE ledger ADD note text DEFAULT 'added'; CREATE INDEX ON ledger (holds_applier(id));
			ALTER TABLE base DROP gone; CREATE TABLE sent (id int PRIMARY KEY); $row
			ALTER TABLE sent ADD r float8 DEFAULT random()");
		$m->{sent} = $c->query(1, 'TABLE sent');
		is($c->query(3, "SELECT to_regclass('sent')"), '', "$from: node 3 has not executed the DDL");
	},
	missed => sub {
		my ($c) = @_;
		$c->query(1, "UPDATE ledger SET v = 10, note = 'changed' WHERE id = 3; INSERT INTO base VALUES (1)");
		$c->query(2, 'DELETE FROM ledger WHERE id = 2; INSERT INTO ledger VALUES (4, 4)');
	},
	first => sub { $_[0]->query(1, $_) for 'INSERT INTO ledger VALUES (5, 5)', 'BEGIN; DELETE FROM ledger; ROLLBACK' },
	second => sub { $_[0]->query(2, 'INSERT INTO ledger VALUES (6, 6)') },
	all_down => sub { unlink $_[2]{hold} or die "$_[2]{hold}: $!" },
	started => sub {
		my ($c, $old, $m) = @_;
		$c->everywhere_is('TABLE ledger ORDER BY id', "1|0|added\n3|10|changed\n4|4|added\n5|5|added\n6|6|added",
			"$from: the acknowledged rows");
		$c->everywhere_is('TABLE part', 1, "$from: a partition has lost its column");
		$c->everywhere_is('TABLE sent', $m->{sent}, "$from: rows that came with a statement");
	},
};

push @cases, {
	name => 'conflicts',
	all_up => sub {
		$_[0]->script(1, <<'SQL');
CREATE TABLE counter (id int PRIMARY KEY, n int NOT NULL);
SELECT mtm.set_delta_column('counter', 'n');
INSERT INTO counter VALUES (1, 0);
CREATE TABLE edited (id int PRIMARY KEY, v int);
INSERT INTO edited VALUES (1, 0), (2, 0);
CREATE TABLE signup (id int PRIMARY KEY, mail text UNIQUE);
CREATE TABLE no_key (a int UNIQUE, b int UNIQUE);
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent);
INSERT INTO parent VALUES (1);
CREATE TABLE emptied (id int PRIMARY KEY);
INSERT INTO emptied VALUES (1), (2);
SQL
	},
	missed => sub { $_[0]->query($_, 'UPDATE counter SET n = n + 1') for 1, 2 },
	first => sub {
		$_[0]->query(1, $_) for 'UPDATE counter SET n = n + 10', 'UPDATE edited SET v = 1 WHERE id = 1',
			'DELETE FROM edited WHERE id = 2', 'INSERT INTO edited VALUES (3, 1)',
			"INSERT INTO signup VALUES (1, 'same')",
			'INSERT INTO no_key VALUES (1, 1)', 'DELETE FROM parent', 'UPDATE emptied SET id = id';
	},
	second => sub {
		my ($c) = @_;
		is($c->query(2, 'SELECT n FROM counter'), 2, "$from: node 2 has not merged the last changes of node 1");
		$c->query(2, $_) for 'UPDATE counter SET n = n + 100', 'UPDATE edited SET v = 2',
			'INSERT INTO edited VALUES (3, 2)',
			"INSERT INTO signup VALUES (2, 'same')", 'INSERT INTO no_key VALUES (1, 2)',
			'INSERT INTO child VALUES (1, 1)',
			'TRUNCATE emptied, emptied';
	},
	started => sub {
		my ($c) = @_;
		$c->everywhere_is('SELECT n FROM counter', 112, "$from: all increments count");
		$c->everywhere_is('TABLE edited ORDER BY id', "1|2\n3|2", "$from: the later change wins, and so does a delete");
		$c->everywhere_is('TABLE signup', '1|same', "$from: of two rows with a unique value, the lower key stays");
		$c->everywhere_is('SELECT b FROM no_key', 1, "$from: without a key, the row that sorts first");
		$c->everywhere_is('SELECT * FROM parent, child', '1|1|1', "$from: a parent comes back for its new child");
		$c->everywhere_is('TABLE emptied', '', "$from: a TRUNCATE that names its table twice");
	},
	updated => sub {
		my ($c) = @_;
		$c->query($_, 'UPDATE counter SET n = n + 1000') for $c->nodes;
		$c->query(3, 'UPDATE edited SET v = v + 1');
		$c->everywhere_is('SELECT n, (SELECT array_agg(v) FROM edited) FROM counter', '3112|{3,3}',
			"$from: the same rows are changed after the update");
	},
};

# With SQL objects before 1.4, the merge computes a row's key as those releases did.
push @cases, {
	name => 'a key of two columns',
	all_up => sub { $_[0]->query(1, 'CREATE TABLE pair (a int, b text, node int, PRIMARY KEY (a, b))') },
	first => sub { $_[0]->query(1, "INSERT INTO pair VALUES (1, 'x', 1), (1, 'y', 1), (2, 'x', 1)") },
	second => sub { $_[0]->query(2, "INSERT INTO pair VALUES (1, 'x', 2)") },
	started => sub {
		$_[0]->everywhere_is('TABLE pair ORDER BY a, b', "1|x|2\n1|y|1\n2|x|1",
			"$from: the later insert wins, and only its own key");
	},
};

# Before 1.4, rows had other keys in the table of versions.
push @cases, {
	name => 'the keys of row versions',
	since => '1.4',
	all_up => sub {
		$_[0]->query(1, $_) for 'CREATE TABLE named (id int PRIMARY KEY, code text NOT NULL UNIQUE)',
			'ALTER TABLE named REPLICA IDENTITY USING INDEX named_code_key';
	},
	first => sub { $_[0]->query(1, "INSERT INTO named VALUES (1, 'a')") },
	updated => sub {
		my ($c) = @_;
		$c->query(1, $_) for 'REINDEX TABLE CONCURRENTLY named', 'UPDATE named SET id = 2';
		$c->everywhere_is(
			"SELECT count(DISTINCT (key, key2)) FROM mtm.row_versions1 WHERE relation = 'named'::regclass", 1,
			"$from: a row keeps its key through the update and a REINDEX");
	},
};

push @cases, {
	name => 'an unfinished index build',
	since => '1.6',
	all_up => sub { create_gate($_[0]) },
	last => sub { start_index_build($_[0], $_[2]) },
	all_down => sub { open_gate($_[0], $_[2]) },
	updated => sub { check_index_build($_[0], $from) },
};

for my $old (MtmRelease->selected('1.2'))
{
	$from = "release $old->{version}";
	my $c = $old->cluster(mode => 'eventual');

	my $worker_errors;
	run_cases($c, $old, [
		'all_up',
		sub { $c->sync },
		'last', 'ddl',
		sub { $c->kill(3); $c->sync(1, 2) },
		'missed',
		sub { $c->sync(1, 2); $c->stop(2) },
		'first',
		sub { $c->stop(1); $c->start(2); $c->wait_online(2) or timed_out('node 2 does not come online alone') },
		'second',
		sub { $c->stop(2) },
		'all_down',
		sub { $worker_errors = watch_workers($c); start_upgraded($c) },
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
