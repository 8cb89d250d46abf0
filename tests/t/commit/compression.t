# Changes go into the log compressed, where that is allowed and pays, and arrive as they were.
# capture/writeset/compression.c has the invariants that are named here; tests/upgrade has C1.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 3, set => ['max_prepared_transactions=2']);

$c->query(1, <<'SQL');
CREATE TABLE t (id int, s text);
CREATE TABLE noise (b bytea);
ALTER TABLE noise ALTER b SET STORAGE PLAIN;
CREATE TABLE hidden (id int, s text);
CREATE TABLE policed (id int, s text);
ALTER TABLE policed ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON policed USING (id > 0);
CREATE TABLE parted (id int, s text) PARTITION BY HASH (id);
CREATE TABLE part PARTITION OF parted FOR VALUES WITH (MODULUS 1, REMAINDER 0);
CREATE TABLE heir (secret text) INHERITS (t);
CREATE ROLE clerk;
GRANT ALL ON t, policed, parted TO clerk;
GRANT INSERT, SELECT (id) ON hidden, heir TO clerk;
CREATE FUNCTION for_clerk(mark text) RETURNS void SECURITY DEFINER LANGUAGE sql AS
	'INSERT INTO hidden SELECT g, repeat(''x'', 100) || mark FROM generate_series(1, 30000) g';
CREATE FUNCTION noise() RETURNS bytea LANGUAGE sql AS
	'SELECT string_agg(sha512(gen_random_uuid()::text::bytea), '''') FROM generate_series(1, 100)';
SQL

# Of one entry, of a few fragments, of so many that they are streamed and applied early
my ($MEDIUM, $LARGE, $STREAMED) = (500, 5000, 30_000);
my $cases = 0;

# Each row has a mark, which the log has as often as there are rows unless they are compressed
sub insert { my ($table, $rows) = @_; return "INSERT INTO $table SELECT g, repeat('x', 100) || 'MARK' FROM generate_series(1, $rows) g"; }

sub marks_of
{
	my (@statements) = @_;
	my $mark = sprintf '<mark of case %03d>', ++$cases;
	my $s = $c->session(1);
	$s->query(s/MARK/$mark/gr) for @statements;
	$s->close;
	$c->sync;
	return $c->count_in_entries(2, $mark);
}

sub is_compressed
{
	my ($name, $rows, @statements) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return cmp_ok(marks_of(@statements), '<', $rows / 20, "compressed: $name");
}

# The end of a fragment may cut a mark in two
sub is_plain
{
	my ($name, $rows, @statements) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return cmp_ok(marks_of(@statements), '>=', $rows * 0.99, "plain: $name");
}

is_plain('a small transaction', 20, insert('t', 20));
is_compressed("$_ rows", $_, insert('t', $_)) for $MEDIUM, $LARGE, $STREAMED;
is_compressed('UPDATE', $LARGE, "UPDATE t SET s = s || 'MARK' WHERE id <= $LARGE");
is_compressed('a prepared transaction', $LARGE, 'BEGIN', insert('t', $LARGE), "PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'");
is_compressed('one that is tried', $LARGE, 'BEGIN', 'CREATE TABLE made (LIKE t)', insert('made', $LARGE), 'COMMIT');
is_plain('when it is switched off', $LARGE, 'SET multimaster.writeset_compression = off', insert('t', $LARGE));
is_plain('what would hardly shrink', 200, "INSERT INTO noise SELECT noise() || 'MARK'::bytea FROM generate_series(1, 200)");
is_compressed('between such fragments', $STREAMED, 'BEGIN', 'INSERT INTO noise SELECT noise() FROM generate_series(1, 100)',
	insert('t', $STREAMED), 'INSERT INTO noise SELECT noise() FROM generate_series(1, 100)', 'COMMIT');
$c->is_identical('all of that');

# C2
my $clerk = 'SET ROLE clerk';
is_compressed('for who may read the table', $MEDIUM, $clerk, insert('t', $MEDIUM));
is_compressed('or that of which it is a partition', $MEDIUM, $clerk, insert('parted', $MEDIUM));
is_plain('for who may read only some columns', $MEDIUM, $clerk, insert('hidden', $MEDIUM));
is_plain('or only a parent, which has fewer', $MEDIUM, $clerk, insert('heir', $MEDIUM));
is_plain('or only some rows', $MEDIUM, $clerk, insert('policed', $MEDIUM));
is_plain('or has a function write for him', $STREAMED, $clerk, "INSERT INTO t SELECT 0 FROM for_clerk('MARK')");
is_plain('with one such row among others', $MEDIUM, $clerk, 'BEGIN', insert('t', $MEDIUM), 'INSERT INTO hidden VALUES (0)', 'COMMIT');
is_plain('after a transaction that was compressed', $MEDIUM, $clerk, insert('t', $MEDIUM) =~ s/MARK//r, insert('hidden', $MEDIUM));
is_compressed('when that row was taken back', $MEDIUM, $clerk, 'BEGIN', insert('t', $MEDIUM), 'SAVEPOINT s',
	'INSERT INTO hidden VALUES (0)', 'ROLLBACK TO s', 'COMMIT');
like(($c->try(1, "$clerk; SET multimaster.writeset_compression = off"))[1], qr/^42501/, 'the setting is for superusers');

# A node that was away reads them from the others' logs, and in their turn
$c->query(3, 'ALTER SYSTEM SET multimaster.large_transaction_workers = 0');
$c->stop(3);
$c->query(1, insert('t', $_)) for $MEDIUM, $STREAMED, $MEDIUM, $LARGE;
$c->kill($_) for 1, 2;
$c->start;
ok($c->wait_online, 'all nodes are back');
$c->is_identical('after a crash, and catching up');

done_testing;
