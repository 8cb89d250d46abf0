# Memory, files and waits that fail inside the extension, one call after the other,
# while transactions of every kind are committed.  Whatever fails: the server stays
# up, the answer to COMMIT is the truth, and the nodes agree.
#
# Environment: MTM_FAULT_CALLS (how many calls of each kind, evenly spaced; 0: all of
# them), MTM_FAULT_ONLY (a pattern of the names below).

use strict;
use warnings;

use File::Copy qw(copy);
use FindBin;
use lib "$FindBin::Bin/../t";

use MtmCluster;
use Test::More;

my $sample = $ENV{MTM_FAULT_CALLS} // 4;
my $only = $ENV{MTM_FAULT_ONLY} // '.';

# Each writes the row N of table marks with the rest of what it does.  "last" is where
# calls fail; "end" is said after it, whatever came of it.
my @kinds = (
	{ name => 'rows', before => [ 'BEGIN', 'INSERT INTO marks VALUES (N)' ], last => 'COMMIT' },
	{ name => 'first statement of a session', fresh => 1, last => 'INSERT INTO marks VALUES (N)' },
	{ name => 'visible everywhere', before => [ 'BEGIN', q(SET LOCAL multimaster.commit_wait = 'all'), 'INSERT INTO marks VALUES (N)' ],
		last => 'COMMIT' },
	{ name => 'subtransactions', before => [ 'BEGIN', 'SAVEPOINT a', 'INSERT INTO marks VALUES (N)',
			'INSERT INTO other SELECT g, N FROM generate_series(1, 100) g', 'ROLLBACK TO a', 'SAVEPOINT b',
			'INSERT INTO marks VALUES (N)', 'RELEASE b' ], last => 'COMMIT' },
	{ name => 'temporary file', before => [ 'BEGIN', q(INSERT INTO wide SELECT N * 100 + g, repeat('x', 10000) FROM generate_series(1, 40) g),
			'INSERT INTO marks VALUES (N)' ], last => 'COMMIT' },
	{ name => 'a file is written', last => q(WITH w AS (INSERT INTO wide SELECT N * 100 + g, repeat('x', 10000) FROM generate_series(1, 10) g) INSERT INTO marks VALUES (N)) },
	{ name => 'a file for nothing', last => q(DO $$
			BEGIN
				BEGIN
					INSERT INTO wide SELECT N * 100 + g, repeat('x', 10000) FROM generate_series(1, 10) g;
					RAISE EXCEPTION 'all of it';
				EXCEPTION WHEN OTHERS THEN
				END;
				INSERT INTO marks VALUES (N);
			END $$) },
	{ name => 'definitions', before => [ 'BEGIN', 'CREATE TABLE made_N (id int PRIMARY KEY, n int REFERENCES marks)',
			'INSERT INTO marks VALUES (N)', 'DROP TABLE made_N' ], last => 'COMMIT' },
	{ name => 'a statement that defines', before => [ 'BEGIN', 'INSERT INTO marks VALUES (N)' ],
		last => 'ALTER TABLE other ALTER n SET DEFAULT N', end => 'COMMIT' },
	{ name => 'NOTIFY', before => [ 'BEGIN', 'INSERT INTO marks VALUES (N)', q(NOTIFY marks, 'N') ], last => 'COMMIT' },
	{ name => 'a notification', before => [ 'BEGIN', 'INSERT INTO marks VALUES (N)' ], last => q(NOTIFY marks, 'N'), end => 'COMMIT' },
	{ name => 'large object', before => [ 'BEGIN', 'INSERT INTO marks VALUES (N)', q(DO $$ BEGIN PERFORM lo_from_bytea(0, 'abc'); END $$) ],
		last => 'COMMIT' },
	{ name => 'temporary table', before => [ 'CREATE TEMP TABLE IF NOT EXISTS own (n int) ON COMMIT DELETE ROWS', 'BEGIN',
			'INSERT INTO own VALUES (N)', 'INSERT INTO marks VALUES (N)' ], last => 'COMMIT' },
	{ name => 'sequence', before => [ 'BEGIN', 'ALTER SEQUENCE counter RESTART 5', 'INSERT INTO marks VALUES (N)' ], last => 'COMMIT' },
	{ name => 'values of a sequence', before => [ 'CREATE SEQUENCE made_N', 'BEGIN', 'INSERT INTO marks VALUES (N)' ],
		last => q(DO $$ BEGIN PERFORM nextval('made_N'); END $$), end => 'COMMIT' },
	# for long: PL/pgSQL needs memory to leave the block whose error it catches
	{ name => 'caught errors', once => 1, last => q(DO $$
			BEGIN
				BEGIN
					INSERT INTO other SELECT g, N FROM generate_series(1000, 1200) g;
					PERFORM * FROM other FOR UPDATE;
				EXCEPTION WHEN OTHERS THEN
				END;
				DELETE FROM other WHERE id >= 1000;
				INSERT INTO marks VALUES (N);
			END $$) },
	# an error may come after the commit within, when the CALL itself ends
	{ name => 'deep subtransactions', fresh => 1, last => 'SELECT deep(N, 20)' },
	{ name => 'procedure', goes_on => 1, last => 'CALL mark(N)' },
	{ name => 'PREPARE', before => [ 'BEGIN', 'INSERT INTO marks VALUES (N)' ], last => q(PREPARE TRANSACTION 'N'),
		end => q(COMMIT PREPARED 'N') },
	{ name => 'COMMIT PREPARED', before => [ 'BEGIN', 'INSERT INTO marks VALUES (N)', q(PREPARE TRANSACTION 'N') ],
		last => q(COMMIT PREPARED 'N'), end => q(COMMIT PREPARED 'N') },
);

my $c = MtmCluster->new(nodes => 3, set => [ 'max_prepared_transactions=100', 'multimaster.writeset_mem=64kB',
	'wal_level=logical' ]);		# more calls at COMMIT
my $library = "$c->{dir}/mtm_backend_faults.so";
copy("$FindBin::Bin/mtm_backend_faults.so", $library) or die "$library: $!";
chmod 0755, $library;

$c->query(1, $_) for (
	'CREATE TABLE marks (n int PRIMARY KEY)',
	'CREATE TABLE other (id int PRIMARY KEY, n int)',
	'CREATE TABLE wide (id int PRIMARY KEY, s text)',
	'ALTER TABLE wide ALTER s SET STORAGE EXTERNAL',
	'CREATE SEQUENCE counter',
	'CREATE PROCEDURE mark(n int) LANGUAGE plpgsql AS $$ BEGIN INSERT INTO marks VALUES (n); COMMIT; END $$',
	q(CREATE FUNCTION deep(n int, levels int) RETURNS void LANGUAGE plpgsql AS $$
		BEGIN
			IF levels > 0 THEN PERFORM deep(n, levels - 1); ELSE INSERT INTO marks VALUES (n); END IF;
		EXCEPTION WHEN unique_violation THEN
		END $$),
	'INSERT INTO other SELECT g, 0 FROM generate_series(101, 110) g');
$c->sync;

my $session;
my $n = 0;
my %expected;					# N: 1 there, 0 not there, undef: the same on all nodes
my %story;
my @wrong;
END { MtmVerdict::forbid_retry() if @wrong; }

sub opened
{
	return $session if $session;
	$session = $c->session(1);
	$session->query($_) for "LOAD '$library'", "SET statement_timeout = '20s'";
	return $session;
}

sub dropped
{
	$session->close if $session;
	undef $session;
	return;
}

# What an answer says about the transaction that it ended: 1 it is there, 0 it is
# not, undef it says neither
sub judge
{
	my ($error) = @_;
	return 1 if $error eq '' || $error =~ /is committed (?:in the cluster|although)/;
	return undef if $error =~ /^(?:08007|lost)/;
	return 0;
}

# Both answers, where there are two
sub judge_end
{
	my ($last, $error, $end) = @_;
	return judge($error) unless defined $end;
	return $error eq '' ? judge($end) : 0 if $last !~ /PREPARE/;
	return judge($end) if $end !~ /^42704/;
	# it is not prepared (any more)
	return judge($error) if $last =~ /^COMMIT/;
	return $error =~ /^08007/ && $error !~ /is prepared in the cluster/ ? undef : $error eq '' ? 'prepared' : 0;
}

# What a session that is terminated after its answer says on the way is no answer
sub answer
{
	my ($s, $sql) = @_;
	$s->send("$sql;\n\\echo state :SQLSTATE");
	my (undef, $error) = $s->receive;
	return $s->{answer} =~ /^state 00000$/m ? '' : $error;
}

# One transaction; returns how many calls there were, or nothing if the session ended
sub transaction
{
	my ($kind, $what, $at, $lasts) = @_;
	$n++;
	my ($last, $end, @before) = map { defined $_ ? s/\bN\b|(?<=_)N\b/$n/gr : undef } @$kind{qw(last end)}, @{ $kind->{before} // [] };
	dropped() if $kind->{fresh};
	my $s = opened();
	my ($error, $calls, $where, $ended);

	$s->query($_) for "SET mtm_faults.kind = '$what'", "SET mtm_faults.lasts = $lasts", "SET mtm_faults.at = $at", @before;
	eval {
		$error = answer($s, "/* faults */ $last");
		# Only a failed wait for a read lease closes the connection without a message; see 051_failing_output_wait.t.
		if ($at > 0 && ($what eq 'terminate' || $what eq 'wait' && $error =~ /^lost/))
		{
			dropped();
			$s = opened();
			$ended = answer($s, $end) if defined $end && $end ne 'COMMIT';
			$ended = "lost with its session" if defined $end && $end eq 'COMMIT';
		}
		else
		{
			$ended = answer($s, $end) if defined $end;
			$s->query('ROLLBACK');	# where COMMIT itself did not begin
			($calls, $where) = map { $s->query("SHOW mtm_faults.$_") } qw(calls hit);
		}
		1;
	} or do {
		$error //= 'no answer';
		push @wrong, "$kind->{name}, $what $at ($lasts): $error, then $@";
		dropped();
	};
	$expected{$n} = judge_end($last, $error, $ended);
	undef $expected{$n} if $kind->{goes_on} && $error =~ /^5[37]/;
	$story{$n} = "$kind->{name}, $what $at ($lasts): " . join(', then ', map { s/\n.*//sr || 'done' } grep { defined } $error, $ended)
		. (($where // '') ne '' ? " [$where]" : '');
	note($story{$n}) if $ENV{MTM_FAULT_TELL};
	return $calls;
}

my %runs;

# Every call of one sort in one kind of transaction, or some of them
sub run
{
	my ($kind, $what, $calls, $lasts) = @_;
	my $runs = $sample == 0 || $calls < $sample ? $calls : $sample;
	transaction($kind, $what, int($_ * $calls / $runs) + 1, $lasts) for 0 .. $runs - 1;
	$runs{ $lasts == 1 ? $what : "$what for long" } += $runs;
	return;
}

for my $kind (grep { $_->{name} =~ /$only/ } @kinds)
{
	transaction($kind, 'memory', 0, 1);	# fills the caches
	for my $what (qw(memory file wait cancel terminate))
	{
		my $calls = transaction($kind, $what, 0, 1) // 0;
		run($kind, $what, $calls, 1);
		run($kind, $what, $calls, 1_000_000) if $what eq 'memory' && !$kind->{once};
	}
}
dropped();

# Transactions that were given up in the middle may still be decided
my %prepared = map { $_ => 1 } grep { $_ ne '' } split /\n/, $c->query(1, 'SELECT gid FROM pg_prepared_xacts');
$c->query(1, "ROLLBACK PREPARED '$_'") for keys %prepared;
$c->sync;
my @there = map { { map { $_ => 1 } split /\n/, $c->query($_, 'SELECT n FROM marks') } } $c->nodes;
for my $i (1 .. $n)
{
	my $on = join '', map { $_->{$i} ? 1 : 0 } @there;
	push @wrong, "the nodes do not agree ($on): $story{$i}" if $on !~ /^(.)\1*$/;
	push @wrong, "told otherwise, it is " . ($on =~ /1/ ? '' : 'not ') . "committed: $story{$i}"
		if defined $expected{$i} && $on !~ /$expected{$i}/;
}
for my $node ($c->nodes)
{
	my $log = $c->log($node);
	push @wrong, "node $node: $1" while $log =~ /(PANIC:.*|server process .* was terminated by signal.*|stuck spinlock.*)/g;
}
is(join("\n", @wrong), '', "$n transactions; calls that failed: " . join(', ', map { "$_ $runs{$_}" } sort keys %runs));
ok($c->wait_online, 'all nodes are online');
$c->is_identical('whatever failed');

done_testing();
