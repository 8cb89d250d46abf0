# No applier waits for a prepared transaction: its end comes later in the log, so that
# would be for ever.  What one node allows next to it, all others have to.
#
# Pairs of statements: the first is prepared, the second then commits or waits on the same node or
# another one.  The soak tries all pairs.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

# More rows than a transaction has keys for
my $MANY = 33_000;

my %statements = (
	parent => {
		read => 'PERFORM FROM parent',
		insert => 'INSERT INTO parent VALUES (3, 0)',
		update => 'UPDATE parent SET v = v + 1 WHERE id = 1',
		upsert => 'INSERT INTO parent VALUES (1, 0) ON CONFLICT (id) DO UPDATE SET v = 1 WHERE false',
		rekey => 'UPDATE parent SET id = 4 WHERE id = 1',
		delete => 'DELETE FROM parent WHERE id = 1',
		refer => 'INSERT INTO child VALUES (1)',
		share => 'PERFORM FROM parent WHERE id = 1 FOR SHARE',
		lock => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE',
		'update, lock' => 'UPDATE parent SET v = 1 WHERE id = 1; PERFORM FROM parent WHERE id = 1 FOR UPDATE',
		'lock, index' => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE; CREATE INDEX ON parent (v)',
		'lock, share table' => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE; LOCK parent IN SHARE MODE',
		'lock, trigger' => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE; ALTER TABLE parent ENABLE TRIGGER ALL',
		'lock, rename' => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE; ALTER TABLE parent RENAME id TO id2',
		'lock, rewrite' => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE; ALTER TABLE parent ALTER id TYPE bigint USING id + 10',
		'lock, set option' => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE; ALTER TABLE parent SET (fillfactor = 90)',
		'lock, other key' => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE; ALTER TABLE parent DROP CONSTRAINT parent_pkey CASCADE',
		'lock, local' => q{PERFORM FROM parent WHERE id = 1 FOR UPDATE; PERFORM mtm.make_table_local('child'), mtm.make_table_local('parent')},
		'lock, undo delete' => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE; '
			. 'BEGIN DELETE FROM parent; RAISE division_by_zero; EXCEPTION WHEN division_by_zero THEN END',
		'lock, drop' => 'PERFORM FROM parent WHERE id = 1 FOR UPDATE; DROP TABLE parent CASCADE',
		'share table' => 'LOCK parent IN SHARE MODE',
		'lock table' => 'LOCK parent IN EXCLUSIVE MODE',
		analyze => 'ANALYZE parent',
		grant => 'GRANT SELECT ON parent TO PUBLIC',
		truncate => 'TRUNCATE parent CASCADE' },
	many => {
		update => 'UPDATE many SET v = v + 1 WHERE id = 0',
		'update of them' => "UPDATE many SET v = v + 1 WHERE id = $MANY",
		lock => 'PERFORM FROM many WHERE id > 0 FOR UPDATE',
		upsert => "INSERT INTO many SELECT g, 0 FROM generate_series(1, $MANY) g ON CONFLICT (id) DO UPDATE SET v = 1",
		'refer, delete' => "PERFORM FROM many WHERE id > 0 FOR KEY SHARE; DELETE FROM many WHERE id = $MANY" },
	twins => {
		first => 'DELETE FROM twins WHERE ctid = (SELECT min(ctid) FROM twins)',
		last => 'UPDATE twins SET a = 2 WHERE ctid = (SELECT max(ctid) FROM twins)',
		share => 'PERFORM FROM twins LIMIT 1 FOR SHARE',
		'lock a free one' => 'PERFORM FROM twins LIMIT 1 FOR UPDATE SKIP LOCKED',
		'lock both' => 'PERFORM FROM twins FOR UPDATE' },
	unhashed => {
		'lock both' => 'PERFORM FROM unhashed FOR UPDATE',
		'refer to both' => 'PERFORM FROM unhashed FOR KEY SHARE',
		'lock both, delete first' => q{PERFORM FROM unhashed FOR UPDATE; DELETE FROM unhashed WHERE id = B'0'},
		'lock both, rekey first' => q{PERFORM FROM unhashed FOR UPDATE; UPDATE unhashed SET id = B'11' WHERE id = B'0'},
		'delete last' => q{DELETE FROM unhashed WHERE id = B'1'} },
	counter => {
		next => q{PERFORM nextval('counter') FROM generate_series(1, 100)},
		set => q{PERFORM setval('counter', 1000)},
		'set back' => q{PERFORM setval('counter', 1000), setval('counter', 1)},
		alter => 'ALTER SEQUENCE counter CACHE 1' },
	object => {
		first => q{PERFORM lo_put(7, 0, 'a')},
		last => q{PERFORM lo_put(7, 9000, 'a')},
		shorten => 'PERFORM lo_truncate(lo_open(7, 131072), 5000)',
		grant => 'GRANT SELECT ON LARGE OBJECT 7 TO PUBLIC',
		unlink => 'PERFORM lo_unlink(7)' });

my %reset = (
	parent => 'DROP TABLE IF EXISTS parent, child; CREATE TABLE parent (id int PRIMARY KEY, v int); '
		. 'CREATE TABLE child (id int REFERENCES parent); INSERT INTO parent VALUES (1, 0), (2, 0)',
	many => "INSERT INTO many VALUES ($MANY, 0) ON CONFLICT DO NOTHING",
	twins => 'TRUNCATE twins; INSERT INTO twins VALUES (1), (1)',
	unhashed => q{TRUNCATE unhashed; INSERT INTO unhashed VALUES (B'0'), (B'1')},
	counter => 'ALTER SEQUENCE counter RESTART',
	object => q{SELECT lo_unlink(oid) FROM pg_largeobject_metadata; SELECT lo_from_bytea(7, repeat('x', 10000)::bytea)});

my $c = MtmCluster->new(nodes => 3, set => [ 'max_prepared_transactions=10', 'autovacuum=off', 'multimaster.row_fence_timeout=0' ]);
my %s = map { $_ => $c->session($_) } $c->nodes;
$s{1}->query("CREATE TABLE many (id int PRIMARY KEY, v int); INSERT INTO many SELECT g, 0 FROM generate_series(0, $MANY) g; "
		. 'CREATE TABLE twins (a int); CREATE TABLE unhashed (id varbit PRIMARY KEY); CREATE TABLE other (a int); CREATE SEQUENCE counter');

# Until all nodes have the last commit of that one's session
sub all_follow
{
	my ($node, $what) = @_;
	my $index = $s{$node}->query('SELECT mtm.last_commit()') || 0;
	$s{$_}->query("SELECT mtm.wait_for($index, '$TIMEOUT s')") eq 't' or die "node $_ has stopped at: $what\n" for $c->nodes;
	return;
}

sub reset_table { my ($table) = @_; $s{1}->query($reset{$table}); return all_follow(1, $reset{$table}); }

# "commits", "waits" or an SQLSTATE.  It writes, for only then its locks travel.
sub run
{
	my ($node, $sql, $end, $patience) = @_;
	$s{$node}->query("BEGIN; SET LOCAL lock_timeout = '$patience'");
	my $state = $s{$node}->state("DO \$\$ BEGIN $sql; INSERT INTO other VALUES (1); END \$\$");
	my $end_state = $s{$node}->state($state eq '' ? $end : 'ROLLBACK');
	all_follow($node, $sql);
	$state ||= $end_state;
	return $state eq '' ? 'commits' : $state eq '55P03' ? 'waits' : $state;
}

sub prepare
{
	my ($sql) = @_;
	my $outcome = run(1, $sql, "PREPARE TRANSACTION 'p'", 0);
	$outcome eq 'commits' or die "$sql: $outcome\n";
	return;
}

sub commit_prepared { $s{1}->query("COMMIT PREPARED 'p'"); return all_follow(1, 'COMMIT PREPARED'); }

sub try_pair
{
	my ($table, $first, $second, $expected) = @_;
	for my $node (1, 2)
	{
		reset_table($table);
		prepare($statements{$table}{$first});
		like(run($node, $statements{$table}{$second}, 'COMMIT', $expected eq 'commits' ? '30s' : '20ms'), qr/^(?:$expected)$/,
			"$table: next to \"$first\", \"$second\" on node $node $expected");
		commit_prepared();
	}
	return;
}

try_pair(@$_) for (
	[ 'parent', 'refer', 'update', 'commits' ],
	[ 'parent', 'refer', 'share table', 'commits' ],
	[ 'parent', 'share table', 'lock', 'commits' ],
	[ 'parent', 'share table', 'update', 'waits' ],
	[ 'parent', 'share table', 'refer', 'commits' ],
	[ 'parent', 'update, lock', 'refer', 'waits' ],
	[ 'parent', 'lock, undo delete', 'refer', 'waits' ],
	[ 'parent', 'lock, set option', 'update', 'waits' ],
	[ 'parent', 'lock, rename', 'read', 'waits' ],
	[ 'many', 'lock', 'update', 'waits' ],
	[ 'many', 'update', 'lock', 'waits' ],
	[ 'many', 'upsert', 'update', 'commits' ],
	[ 'many', 'update', 'upsert', 'commits' ],
	[ 'many', 'refer, delete', 'update', 'commits' ],
	[ 'twins', 'first', 'last', 'commits' ],
	[ 'twins', 'share', 'lock a free one', 'commits' ],
	[ 'twins', 'lock both', 'last', 'waits' ],
	[ 'unhashed', 'refer to both', 'delete last', 'waits' ],
	[ 'unhashed', 'lock both, delete first', 'delete last', 'waits' ]);

for my $table (load_seconds() >= 60 ? sort keys %statements : ())
{
	for my $first (sort keys %{ $statements{$table} })
	{
		try_pair($table, $first, $_, 'commits|waits') for sort keys %{ $statements{$table} };
	}
}

# --- the lock of a foreign key check meets an update that is under way ---

reset_table('parent');
my $updater = $c->relaxed_session(2);
$updater->query("BEGIN; $statements{parent}{update}");
prepare($statements{parent}{refer});
is($updater->state('COMMIT'), '', 'the update of a parent commits while its child is prepared');
$c->sync;
is(run($_, $statements{parent}{delete}, 'COMMIT', '20ms'), 'waits', "its new version is locked on node $_") for $c->nodes;
commit_prepared();

# --- of two identical rows, the one that is not the prepared transaction's is held, too ---

for my $first ('first', 'share')
{
	reset_table('twins');
	prepare($statements{twins}{$first});
	$updater->query("BEGIN; SAVEPOINT a; $statements{twins}{last}");
	is(run(1, $statements{twins}{last}, 'COMMIT', 0), 'commits', "next to \"$first\" the applier takes the open transaction's row");
	is($updater->state('COMMIT'), '40001', 'and that gives way');
	commit_prepared();
}

# --- an old version of a row is locked after its newest was deleted ---

reset_table('parent');
$s{1}->query('BEGIN; DECLARE k CURSOR FOR SELECT id FROM parent WHERE id = 1 FOR KEY SHARE');
$c->query(1, $statements{parent}{update});
is($s{1}->query("$statements{parent}{delete}; FETCH k; PREPARE TRANSACTION 'p'"), '1', 'a cursor locks a row that is gone');
commit_prepared();

# --- the same locks meet open transactions when they come with a plain commit ---

$s{1}->query('SET multimaster.ddl_precedence = on');
for ([ 'unhashed', 'lock both', q{UPDATE unhashed SET id = id WHERE id = B'1'} ], [ 'many', 'lock', $statements{many}{'update of them'} ],
	[ 'parent', 'lock, rename', $statements{parent}{update} ], [ 'parent', 'lock, rewrite', $statements{parent}{update} ])
{
	my ($table, $name, $update) = @$_;
	reset_table($table);
	$updater->query("BEGIN; $update");
	is(run(1, $statements{$table}{$name}, 'COMMIT', 0), 'commits', "$table: \"$name\" commits");
	is($updater->state('COMMIT'), '40001', 'and who has changed the last of its rows elsewhere does not');
}

$c->is_identical('after all');

done_testing();
