# A strong read sees what was committed before it, and has one snapshot, whatever
# kind of statement it is and however a driver sends it.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use IO::Select;
use MtmCluster;
use MtmWire;
use Test::More;

# read_leases.t is about leases.  With one, a node that loses the majority may close the connection instead of reporting an error.
my $c = MtmCluster->new(override => [ 'read_consistency=local', 'read_lease=0' ], nodes => 3, set => ['multimaster.max_online_lag=-1']);
my ($here, $there) = map { $c->session($_) } 1, 2;

$there->query(<<'SQL');
CREATE TABLE t (id int PRIMARY KEY, v int);
INSERT INTO t VALUES (1, 0);
CREATE FUNCTION v() RETURNS int STABLE LANGUAGE sql AS 'SELECT v FROM public.t';
CREATE FUNCTION looped_v() RETURNS int STABLE LANGUAGE plpgsql AS 'DECLARE r int; BEGIN FOR r IN SELECT v FROM public.t LOOP END LOOP; RETURN r; END';
CREATE FUNCTION strong_v() RETURNS int STABLE LANGUAGE sql SET multimaster.read_consistency = strong AS 'SELECT v FROM public.t';
CREATE PROCEDURE echo(INOUT a int) LANGUAGE plpgsql AS 'BEGIN END';
CREATE PROCEDURE echo_later(INOUT a int) LANGUAGE plpgsql AS 'BEGIN COMMIT; END'
SQL
$c->sync;

my $applier = $c->worker_pid(1, 'applier');
my $STRONG = 'SET multimaster.read_consistency = strong';
my $REPEATABLE = 'BEGIN ISOLATION LEVEL REPEATABLE READ';

sub reader
{
	my (@statements) = @_;
	my $w = MtmWire->new($c->uri(1));
	$w->query($_) =~ /^[IT]$/ or die "$_ has failed\n" for @statements;
	return $w;
}

sub change { return $there->query('UPDATE t SET v = v + 1 RETURNING v'); }

# Node 1 lacks a commit until the reader has answered, or waits.  Returns the committed value.
sub while_behind
{
	my ($w, $send) = @_;
	$c->sync;
	kill 'STOP', $applier;
	my $v = change();
	$send->();
	my $settled = poll_until(sub {
		IO::Select->new($w->{socket})->can_read(0)
			|| $here->query("SELECT wait_event_type FROM pg_stat_activity WHERE pid = $w->{pid}") eq 'Extension' });
	kill 'CONT', $applier;
	$settled or die "the reader neither answers nor waits\n";
	return $v;
}

my %send = (
	simple => sub { my ($w, @sql) = @_; $w->put('Q', join('; ', @sql) . "\0") },
	extended => sub { my ($w, @sql) = @_; $w->execute($_) for @sql; $w->put('S', '') });

# What the session has done before; the statements; the transaction's status after them
my @cases = (
	[ [$STRONG], ['SELECT v FROM t'] ],
	[ [$STRONG], ['SELECT public.v()'] ],
	[ [$STRONG], ['COPY t (v) TO STDOUT'] ],
	[ [$STRONG], ['COPY public.t (v) TO STDOUT'] ],
	[ [ $STRONG, 'BEGIN' ], ['COPY public.t (v) TO STDOUT'], 'T' ],
	[ [$STRONG], ['COPY (SELECT v FROM t WHERE v <= v()) TO STDOUT'] ],
	[ [$STRONG], ['CALL echo(v())'] ],
	[ [$STRONG], ['CALL echo_later(looped_v())'] ],
	[ [ $STRONG, 'PREPARE p (int) AS SELECT v FROM t WHERE v <= $1' ], ['EXECUTE p (looped_v())'] ],
	[ [$STRONG], [ 'CREATE TEMP TABLE kept AS SELECT v FROM t WHERE v <= looped_v()', 'TABLE kept' ] ],
	[ [ $STRONG, 'BEGIN' ], [ 'DECLARE k CURSOR FOR SELECT v FROM t WHERE v <= looped_v()', 'FETCH k' ], 'T' ],
	[ [ $STRONG, 'BEGIN', 'DECLARE k CURSOR FOR SELECT v()' ], [ 'MOVE k', 'SELECT v FROM t' ], 'T' ],
	[ [], ['SELECT strong_v()'] ],
	[ [$STRONG], [ $REPEATABLE, 'SELECT v FROM t' ], 'T' ],
	[ [$STRONG], [ $REPEATABLE, 'COPY t (v) TO STDOUT' ], 'T' ],
	[ [], [ $STRONG, $REPEATABLE, 'SELECT v FROM t' ], 'T' ],
	[ [$REPEATABLE], [ 'SET LOCAL multimaster.read_consistency = strong', 'SELECT v FROM t' ], 'T' ]);
for my $level ('repeatable read', 'serializable')
{
	my @before = ($STRONG, "SET default_transaction_isolation = '$level'");
	push @cases,
		(map { [ \@before, [$_] ] } 'SELECT v FROM t', 'SELECT v FROM t WHERE v <= looped_v()', 'COPY t (v) TO STDOUT', 'CALL echo(v())'),
		[ [ @before, 'PREPARE p AS SELECT v FROM t' ], ['EXECUTE p'] ],
		[ [ @before, 'BEGIN READ ONLY DEFERRABLE' ], ['SELECT v FROM t'], 'T' ],
		[ [ @before, 'BEGIN', 'LOCK t IN ACCESS SHARE MODE', 'SAVEPOINT s' ], ['SELECT v FROM t'], 'T' ],
		[ [ @before, 'BEGIN', 'SELECT WHERE false', 'COMMIT AND CHAIN' ], ['SELECT v FROM t'], 'T' ];
}
for my $protocol (sort keys %send)
{
	for (@cases)
	{
		my ($before, $statements, $status) = @$_;
		my $w = reader(@$before);
		my $v = while_behind($w, sub { $send{$protocol}->($w, @$statements) });
		is($w->answer, "$v " . ($status // 'I'), "$protocol protocol: " . join '; ', @$statements);
	}
}

{
	my $w = reader($STRONG);
	$w->put_parse('SELECT v FROM t');
	$w->put('H', '');
	$w->wait_for('1');
	my $v = while_behind($w, sub { $w->put_bind; $w->put_execute; $w->put('S', '') });
	is($w->answer, "$v I", 'the wait of Parse does not cover a Bind that is sent later');
}

# --- reads that no query begins ---

{
	my $w = reader($STRONG, 'BEGIN');
	my $lo_open = $here->query("SELECT 'lo_open'::regproc::oid");
	my $INV_READ = 0x40000;
	while_behind($w, sub {
		$there->query("SELECT lo_from_bytea(7, 'x')");
		$w->put('F', pack 'N n n (N/a*)2 n', $lo_open, 0, 2, 7, $INV_READ, 0) });
	is($w->answer, 'T', 'a function call message finds a new large object');

	$there->query('CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int REFERENCES parent)');
	$w = reader($STRONG);
	$send{simple}->($w, 'COPY child FROM STDIN');
	$w->wait_for('G');
	while_behind($w, sub { $there->query('INSERT INTO parent VALUES (1)'); $w->put('d', "1\n"); $w->put('c', '') });
	is($w->answer, 'I', 'the foreign key check of COPY sees what was committed while the data was sent');

	my $has_role = "SELECT count(*) FROM pg_roles WHERE rolname = 'newcomer'";
	$c->session(2, setup => [$STRONG])->query('CREATE ROLE newcomer');
	is($here->query($has_role), 1, 'DDL is visible without a strong read, as a login needs');
}

# --- a snapshot that is taken already ---

for my $sql ('SELECT v FROM t', 'COPY t TO STDOUT')
{
	is(reader($REPEATABLE, 'SELECT WHERE false', $STRONG)->query($sql), '0A000 E', "$sql: refused after a read that was not strong");
}

for my $first ("$REPEATABLE; SELECT WHERE false", "SELECT WHERE false; COMMIT; $REPEATABLE; SELECT WHERE false", "$REPEATABLE; DO 'BEGIN END'")
{
	my $v = change();
	my $w = reader($STRONG, $first);
	change();
	is($w->query('SELECT v FROM t'), "$v T", "the snapshot stays after $first");
}

{
	my $begin = 'BEGIN ISOLATION LEVEL SERIALIZABLE';
	my $exporter = reader($STRONG, $begin);
	my $v = while_behind($exporter, sub { $send{simple}->($exporter, 'SELECT pg_export_snapshot()') });
	my ($snapshot) = split ' ', $exporter->answer;
	change();
	is(reader($STRONG, $begin, "SET TRANSACTION SNAPSHOT '$snapshot'")->query('SELECT v FROM t'), "$v T",
		'an exported snapshot is fresh, and an imported one is not replaced');

	$here->query('CREATE TABLE once (id int PRIMARY KEY)');
	my @writers = map { reader($STRONG, $begin, "INSERT INTO once SELECT $_ WHERE NOT EXISTS (TABLE once)") } 1, 2;
	is(join(', ', map { $_->query('COMMIT') } @writers), 'I, 40001 I', 'write skew is detected with renewed snapshots');
}

# --- a STABLE function sees what its statement sees ---

for my $function ('v()', 'looped_v()')
{
	my $w = reader($STRONG);
	$w->put_parse("SELECT $function - v FROM t");
	$w->put_bind;
	$w->put('H', '');
	$w->wait_for('2');
	change();
	$w->put_execute;
	is($w->sync, '0 I', "$function, with a commit between Bind and Execute");

	$w = reader($STRONG, 'BEGIN', "DECLARE k CURSOR FOR SELECT $function - v FROM t");
	change();
	is($w->query('FETCH k'), '0 T', 'and between DECLARE and FETCH');
}

# --- the first query of a statement runs in an EXCEPTION block, under the snapshot of the planner or of an outer query ---

$there->query(<<'SQL');
CREATE FUNCTION caught(bad text) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
	'DECLARE r int; BEGIN SELECT v INTO r FROM public.t; PERFORM bad::date; EXCEPTION WHEN others THEN RETURN (SELECT r + v FROM public.t) / 2; END';
CREATE FUNCTION strong_caught(bad text) RETURNS int STABLE LANGUAGE plpgsql SET multimaster.read_consistency = strong AS
	'BEGIN PERFORM bad::date; EXCEPTION WHEN others THEN RETURN (SELECT v FROM public.t); END'
SQL
for my $case ([ 'caught', $STRONG ], ['strong_caught'])
{
	my ($function, @setup) = @$case;
	my $w = reader(@setup);
	my $v = while_behind($w, sub { $send{simple}->($w, "SELECT $function('x')") });
	is($w->answer, "$v I", "$function() keeps that snapshot after the error");
}

# --- the node loses the others while COPY waits ---

{
	my $w = reader($STRONG);
	$c->kill($_, 'STOP') for 2, 3;
	is($w->query('COPY public.t TO STDOUT'), '57P03 I', 'COPY is refused without a majority');
	is($w->query('COPY (SELECT my_node_id FROM mtm.status()) TO STDOUT'), '1 I', 'what is not replicated can be read');
	$c->kill($_, 'CONT') for 2, 3;
}

done_testing();
