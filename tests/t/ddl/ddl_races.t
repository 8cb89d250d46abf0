# DDL on one node while another one writes.  The second waits for the first, as on one server.  With
# precedence nobody waits, and one of the two gets an error (40001, or PostgreSQL's own).  Either way,
# definitions and rows are the same on all nodes, and what the DDL promises holds.
#
# Precedence is tried with the first write of each case, and in the long run with all.
#
# Each case in four orders:
#	1	the writer's transaction is open when the DDL commits
#	2	the DDL's transaction is open when the writer commits
#	3	both are open, and commit at the same time
#	4	the writer's snapshot is older than the DDL

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(undisturbed => 1, set => [ 'autovacuum=off', 'multimaster.heartbeat_recv_timeout=20s' ]);
my %session = map { $_ => $c->session($_) } $c->nodes;
my $watch = $c->session(2);

my $setup = q{
	CREATE TYPE en AS ENUM ('a', 'c');
	CREATE DOMAIN dom AS int;
	CREATE TABLE parent (id int PRIMARY KEY);
	INSERT INTO parent SELECT generate_series(1, 20);
	CREATE TABLE t (id int PRIMARY KEY, v int, w int, p int, e en, d dom);
	INSERT INTO t SELECT i, i * 10, i, i, 'a', i FROM generate_series(1, 20) i;
	CREATE TABLE child (id int PRIMARY KEY, tid int REFERENCES t);
	CREATE TABLE part (LIKE t) PARTITION BY RANGE (id);
	CREATE TABLE part_high PARTITION OF part FOR VALUES FROM (100000) TO (200000);
	CREATE TABLE pd (id int, v int) PARTITION BY RANGE (id);
	CREATE TABLE pd_default PARTITION OF pd DEFAULT;
	CREATE TABLE pd_new (id int, v int);
	CREATE TABLE third (id int);
	CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.w := -1; RETURN NEW; END $$};

# What a DDL promises: rows that must not be there
my $large = 'SELECT count(*) FROM t WHERE v >= 1000';

my %writes = (
	insert => q{INSERT INTO t VALUES (100, 10, 100, 1, 'a', 1)},
	large => q{INSERT INTO t VALUES (103, 5000, 101, 2, 'a', 5000)},
	update => 'UPDATE t SET w = w + 1 WHERE id = 3',
	key => 'UPDATE t SET id = 200 WHERE id = 6',
	delete => 'DELETE FROM t WHERE id = 7',
	lock => 'SELECT * FROM t WHERE id = 8 FOR UPDATE',
	prepared => 'EXECUTE ins(300)',
	child => 'INSERT INTO child VALUES (1, 9)',
	# no DML on t, but a lock that DDL meets
	locks => 'DO $$ BEGIN LOCK TABLE t IN SHARE MODE; INSERT INTO third VALUES (1); END $$',
	locks_weakly => 'DO $$ BEGIN LOCK TABLE t IN SHARE UPDATE EXCLUSIVE MODE; INSERT INTO third VALUES (1); END $$',
	analyzes => 'DO $$ BEGIN ANALYZE t; INSERT INTO third VALUES (1); END $$',
	reindexes => 'DO $$ BEGIN REINDEX TABLE t; INSERT INTO third VALUES (1); END $$',
);

my @cases = (
	# DDL, its promise, what the other node does
	[ 'ALTER TABLE t ADD COLUMN x int DEFAULT 7', undef, qw(insert update key delete lock prepared) ],
	[ 'ALTER TABLE t ADD COLUMN x float DEFAULT random()', undef, qw(insert update delete) ],
	[ 'ALTER TABLE t DROP COLUMN w', undef, qw(insert update prepared) ],
	[ 'ALTER TABLE t ALTER COLUMN v TYPE bigint', undef, qw(insert update prepared) ],
	[ 'ALTER TABLE t RENAME TO t_new', undef, qw(insert update lock prepared) ],
	[ 'ALTER TABLE t RENAME COLUMN v TO v2', undef, qw(insert update) ],
	[ 'DROP TABLE t CASCADE', undef, qw(insert update lock child prepared) ],
	[ 'ALTER TABLE t ADD CHECK (v < 1000)', $large, qw(large update) ],
	[ 'ALTER DOMAIN dom ADD CHECK (VALUE < 1000)', $large, qw(large) ],
	[ 'ALTER TABLE t CLUSTER ON t_pkey', undef, qw(insert locks locks_weakly analyzes reindexes) ],
	[ 'ALTER TABLE t SET (fillfactor = 70)', undef, qw(locks locks_weakly analyzes) ],
	[ q{COMMENT ON TABLE t IS 'a table'}, undef, qw(insert locks locks_weakly analyzes) ],
	[ 'CREATE INDEX t_w ON t (w)', undef, qw(update locks_weakly analyzes reindexes) ],
	[ 'UPDATE t SET w = 0 WHERE id = 12', undef, qw(locks reindexes) ],
);

my $definitions = q{
	SELECT concat_ws(' ', 'column', attrelid::regclass, attname, atttypid::regtype, attnotnull) FROM pg_attribute
		JOIN pg_class c ON c.oid = attrelid WHERE attnum > 0 AND NOT attisdropped AND relnamespace = %s
	UNION ALL SELECT concat_ws(' ', 'constraint', conname, pg_get_constraintdef(oid)) FROM pg_constraint WHERE connamespace = %s
	UNION ALL SELECT concat_ws(' ', 'table', relname, relkind, relispartition, relrowsecurity, relhastriggers) FROM pg_class
		WHERE relnamespace = %s
	UNION ALL SELECT concat_ws(' ', 'index', pg_get_indexdef(indexrelid), indisvalid) FROM pg_index
		JOIN pg_class c ON c.oid = indexrelid WHERE relnamespace = %s};
my $rows = q{
	SELECT relname || ' ' || query_to_xml(format('SELECT * FROM %%I.%%I x ORDER BY x::text', nspname, relname), true, true, '')
	FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r' AND relnamespace = %s};

sub sync
{
	my ($newest) = sort { $b <=> $a } map { $session{$_}->query('SELECT mtm.applied_index()') } @_;
	$session{$_}->query("SELECT mtm.wait_for($newest, '$TIMEOUT s')") eq 't' or die "node $_ does not apply" for @_;
	return;
}

# Runs a statement, while the transaction of $open has been open.  That one commits as soon as the statement
# waits, and else after it.  Returns the SQLSTATEs of the statement and of that COMMIT.
sub beside
{
	my ($session, $sql, $open) = @_;
	$session->send($sql);
	$session->is_busy(0.1);
	my $commit = $open->state('COMMIT');
	return ($session->received_state, $commit);
}

# SQLSTATEs of the DDL on node 1 and of the writer on node 2
sub run_with_locks
{
	my ($ddl, $write, $order) = @_;
	my ($one, $two) = @session{ 1, 2 };

	if ($order == 1)
	{
		$two->query("BEGIN; $write");
		return beside($one, $ddl, $two);
	}
	if ($order == 4)
	{
		$two->query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM third');
		return ($one->state($ddl), $two->state($write) || $two->state('COMMIT'));
	}
	$one->query("BEGIN; $ddl");
	$two->query('BEGIN') if $order == 3;
	my ($second, $first) = beside($two, $write, $one);
	return ($first, $second || ($order == 3 ? $two->state('COMMIT') : ''));
}

# The same
sub run_with_precedence
{
	my ($ddl, $write, $order) = @_;
	my ($one, $two) = @session{ 1, 2 };
	my ($first, $second) = ('', '');
	my $and = sub { my ($state, $more) = @_; return $state ne '' ? $state : $more };

	if ($order == 2 || $order == 3)
	{
		$one->query('BEGIN');
		$two->query('BEGIN') if $order == 3;
		$first = $one->state($ddl);
		$second = $two->state($write);
		if ($order == 2)
		{
			sync(2);
			$first = $and->($first, $one->state('COMMIT'));
		}
		else
		{
			$_->send('COMMIT') for $one, $two;
			$first = $and->($first, $one->received_state);
			$second = $and->($second, $two->received_state);
		}
		return ($first, $second);
	}
	$two->query($order == 1 ? 'BEGIN' : 'BEGIN ISOLATION LEVEL REPEATABLE READ');
	$second = $two->state($order == 1 ? $write : 'SELECT count(*) FROM third');
	$first = $one->state($ddl);
	sync(1);
	$watch->query('SELECT mtm.wait_for(' . $one->query('SELECT mtm.applied_index()') . qq{, '$TIMEOUT s')});
	$second = $and->($second, $two->state($write)) if $order == 4;
	$second = $and->($second, $two->state('COMMIT'));
	return ($first, $second);
}

my $n = 0;
for my $case (@cases)
{
	my ($ddl, $promise, @writes) = @$case;
	my @problems;
	my %outcomes;

	for my $run ((map { [ $_, 'off' ] } @writes), map { [ $_, 'on' ] } load_seconds() >= 60 ? @writes : $writes[0])
	{
		my ($write, $precedence) = @$run;

		for my $order (1 .. 4)
		{
			my $schema = 's' . ++$n;
			my $name = "$write, order $order, precedence $precedence";
			$session{1}->query("BEGIN; CREATE SCHEMA $schema; SET LOCAL search_path = $schema; $setup; COMMIT");
			sync(1, 2);
			for my $s (@session{ 1, 2 })
			{
				$s->query('DEALLOCATE ALL');
				$s->query("SET search_path = $schema");
			}
			$session{2}->query(q{PREPARE ins(int) AS INSERT INTO t VALUES ($1, $1 * 10, 1, 1)});
			if ($write eq 'prepared')
			{
				$session{2}->query("EXECUTE ins(40$_)") for 0 .. 6;
				sync(1, 2);
			}

			(my $text = $ddl) =~ s/%s/$schema/g;
			# REINDEX locks the table on all nodes, so the later statement waits for the open transaction
			my $waits = $precedence eq 'on' && $write eq 'reindexes' && $order != 4;
			$_->query("SET multimaster.ddl_precedence = $precedence; SET lock_timeout = " . ($waits ? 2000 : 0)) for @session{ 1, 2 };
			my @states = ($precedence eq 'on' ? \&run_with_precedence : \&run_with_locks)->($text, $writes{$write}, $order);
			# Whom it hits at the very beginning of its COMMIT, as a cancel might,
			# is still in its failed block
			$_->query('ROLLBACK; RESET lock_timeout; RESET multimaster.ddl_precedence') for @session{ 1, 2 };
			$outcomes{"@states"}++;
			push @problems, "$name: @states" if $waits && "@states" ne ($order == 1 ? '55P03 ' : ' 55P03');
			push @problems, "$name: @states" if !$waits && grep { !/^$|^40001$|^42\w{3}$|^23\w{3}$|^22P02$/ } @states;
			push @problems, "$name: a serialization failure: @states" if $precedence eq 'off' && $order != 4 && grep { $_ eq '40001' } @states;
			push @problems, "$name: both failed: @states" if $states[0] eq '40001' && $states[1] eq '40001';

			sync($c->nodes);
			my $space = "(SELECT oid FROM pg_namespace WHERE nspname IN ('$schema', '${schema}_new'))";
			for my $what ($definitions, $rows)
			{
				(my $sql = $what) =~ s/%s/$space/g;
				$sql =~ s/%%/%/g;
				my @answers;

				# an index is visible an instant before the caches of other sessions hear of it
				push @problems, "$name: nodes differ: @answers" if !poll_until(sub {
					@answers = map { join "\n", sort grep { /\S/ } split /\n/, $session{$_}->query("SET search_path = ''; $sql") =~ s/^SET\n//r } $c->nodes;
					return !grep { $_ ne $answers[0] } @answers;
				});
				MtmVerdict::forbid_retry() if @problems;
			}
			if (defined $promise && $states[0] eq '')
			{
				$session{1}->query("SET search_path = $schema");
				my $broken = $session{1}->query($promise);
				push @problems, "$name: $broken rows break the promise" if $broken ne '0';
				MtmVerdict::forbid_retry() if @problems;
			}
		}
	}
	(my $name = $ddl) =~ s/%s/s/g;
	is(join("\n", @problems), '', "$name: " . join(', ', map { (my $o = $_) =~ s/^$/both/; "$o x$outcomes{$_}" } sort keys %outcomes));
}

$c->end_absence;
ok(poll_until(sub { !grep { ($c->try($_, 'SELECT mtm.ping()'))[0] ne 't' } $c->nodes }), 'all nodes are online');
done_testing();
