# Clients on all nodes fight over a few rows with random statements, sent in all the ways
# that drivers have, while they are cancelled and a table is altered.  What each was told has
# to be true, and has to leave its session as one server would.  In the second half nodes crash, too.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use File::Temp ();
use MtmCluster;
use MtmWire;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

my $CLIENTS = 9;
srand $SEED;
my $c = MtmCluster->new(nodes => 3, set => [ 'max_prepared_transactions=20', 'deadlock_timeout=50ms', 'multimaster.max_apply_delay=50ms' ]);
my $files = File::Temp->newdir;
local $SIG{PIPE} = 'IGNORE';

$c->query(1, <<'SQL');
CREATE TABLE hot (id int PRIMARY KEY, v bigint);
INSERT INTO hot SELECT g, 0 FROM generate_series(0, 7) g;
CREATE TABLE ledger (id text PRIMARY KEY, n bigserial UNIQUE, hot int REFERENCES hot INITIALLY DEFERRED, added int);
CREATE TABLE scratch (id bigserial PRIMARY KEY, pad text);
CREATE TABLE parent (id int PRIMARY KEY, code int UNIQUE, pad text);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON UPDATE CASCADE ON DELETE CASCADE,
	code int REFERENCES parent (code) INITIALLY DEFERRED) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF child FOR VALUES FROM (0) TO (4);
CREATE TABLE high PARTITION OF child DEFAULT;
CREATE TABLE seat (id int PRIMARY KEY, place int UNIQUE INITIALLY DEFERRED);
CREATE TABLE booking (id int PRIMARY KEY, during int4range, EXCLUDE USING gist (during WITH &&));
CREATE TABLE keyless (id int, parent int REFERENCES parent ON UPDATE CASCADE ON DELETE SET NULL);
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER pass BEFORE UPDATE ON parent FOR EACH ROW WHEN (NEW.id < 4) EXECUTE FUNCTION pass();
CREATE FUNCTION add(i int) RETURNS SETOF int LANGUAGE plpgsql AS
	'BEGIN UPDATE hot SET v = v + 1 WHERE id = i; EXCEPTION WHEN division_by_zero THEN NULL; END'
SQL
$c->sync;

my $calm_until = time + load_seconds(3);
my $until = $calm_until + load_seconds(3);

sub any { my (@choices) = @_; return $choices[ rand @choices ]; }

# On the tables with constraints
sub random_change
{
	my ($x, $y, $z) = map { int rand 8 } 1 .. 3;
	my $table = any(qw(parent parent child seat booking keyless));
	my $sql = any("INSERT INTO parent VALUES ($x, $y) ON CONFLICT DO NOTHING", "INSERT INTO parent VALUES ($x, $y)",
		"UPDATE parent SET code = $y WHERE id = $x",
		"UPDATE parent SET pad = (SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 50 * $y)) WHERE id = $x",
		"INSERT INTO child VALUES ($x, $y, " . any($z, 'NULL') . ')', "UPDATE child SET parent = $y WHERE id = $x",
		"INSERT INTO seat VALUES ($x, $y)", "UPDATE seat SET place = $x + $y - place WHERE place IN ($x, $y)",
		"INSERT INTO booking VALUES ($x, int4range($y, $y + 2))", "INSERT INTO keyless VALUES ($x, $y)",
		("UPDATE $table SET id = $y WHERE id = $x", "DELETE FROM $table WHERE id = $x") x 2,
		("PERFORM FROM $table WHERE id = $x FOR " . any('SHARE', 'UPDATE', 'NO KEY UPDATE', 'UPDATE SKIP LOCKED')) x 2);
	$sql = any("LOCK $table IN SHARE MODE", "ANALYZE $table", 'TRUNCATE keyless') if rand() < 0.005;
	return "DO \$\$ BEGIN $sql; " . any('', 'EXCEPTION WHEN integrity_constraint_violation THEN') . ' END $$';
}

# Statements that return no rows; the first of each list is what they add to the table hot
sub random_work
{
	my ($id, $in_block, $two_phase) = @_;
	return (0, map { random_change() } 0 .. rand 2) if rand() < 0.6;
	my $row = int rand 8;
	my $add = "UPDATE hot SET v = v + 1 WHERE id = $row";
	my @kinds = (([ 1, $add ]) x 4, [ 1, "SELECT add($row)" ], [ 1, "DO \$\$ BEGIN $add; END \$\$" ],
		[ 1, "INSERT INTO hot VALUES ($row, 0) ON CONFLICT (id) DO UPDATE SET v = hot.v + 1" ],
		[ 1, "MERGE INTO hot USING (VALUES ($row)) s (i) ON id = i WHEN MATCHED THEN UPDATE SET v = v + 1" ],
		[ 0, "DO \$\$ BEGIN PERFORM FROM hot WHERE id = $row FOR " . any('SHARE', 'UPDATE', 'KEY SHARE') . '; END $$' ],
		[ 0, 'SELECT FROM scratch WHERE id = 0' ], [ 0, 'SELECT WHERE pg_sleep(0.002) IS NULL' ],
		[ 0, 'INSERT INTO scratch (pad) SELECT repeat(md5(g::text), 50) FROM generate_series(1, ' . any(1, 1, 1, 600) . ') g' ],
		[ 0, q{SELECT WHERE lo_unlink(lo_from_bytea(0, 'x')) = 0} ], [ 0, 'SELECT WHERE mtm.current_transaction_id() IS NULL' ]);
	push @kinds, [ 1, 'SAVEPOINT a', $add ], [ 1, 'SAVEPOINT a', $add, 'RELEASE a' ], [ 0, 'SAVEPOINT a', $add, 'ROLLBACK TO a' ],
		[ 0, q{SET LOCAL timezone = 'UTC'} ],
		[ 1, "DECLARE k CURSOR FOR SELECT FROM hot WHERE id = $row FOR UPDATE", 'MOVE k', 'UPDATE hot SET v = v + 1 WHERE CURRENT OF k', 'CLOSE k' ]
		if $in_block;
	push @kinds, [ 0, "NOTIFY news, '$id'" ], [ 0, 'LISTEN news' ], [ 0, 'CREATE TEMP TABLE IF NOT EXISTS own (a int) ON COMMIT DROP' ],
		[ 0, 'CLOSE ALL', 'DECLARE held CURSOR WITH HOLD FOR TABLE hot' ]
		if !$two_phase;
	return @{ any(@kinds) };
}

# Each sends the statements up to one ReadyForQuery
my %send = (
	simple => sub { my ($w, @sql) = @_; $w->query(join '; ', @sql) },
	pipeline => sub { my ($w, @sql) = @_; $w->execute($_) for @sql; $w->sync },
	pausing => sub { my ($w, @sql) = @_; for (@sql) { $w->execute($_); sleep rand 0.004 } $w->sync });

# Returns "committed", "aborted" or "unknown"; dies if an answer is not one that may be given
sub transaction
{
	my ($w, $id, $errors) = @_;
	my $way = any(sort keys %send);
	my $end = any('', '', 'COMMIT', 'COMMIT', 'COMMIT', 'ROLLBACK', "PREPARE TRANSACTION '$id'");
	my ($added, @work) = (0);
	for (0 .. rand 3)
	{
		my ($adds, @sql) = random_work($id, $end ne '', scalar $end =~ /^PREPARE/);
		$added += $adds;
		push @work, @sql;
	}
	push @work, sprintf q{INSERT INTO ledger (id, hot, added) VALUES ('%s', %d, %d)}, $id, rand 8, $added;
	my $ask = sub {
		my ($good, $bad, @sql) = @_;
		my $answer = $send{$way}->($w, @sql);
		# a cancel may meet any statement, as on one server
		$answer =~ /^(?:$good|(?:$errors) $bad|57014 [IE]|40001 lost)$/
			or time > $calm_until && $answer =~ /^(?:57P03 [IE]|08007 I|.*lost)$/
			or die "$way: @sql: $answer\n";
		$w->{lost} = $answer =~ /lost/;
		return $answer eq $good ? '' : $answer;
	};
	my $error;
	if ($end eq '')
	{
		$error = $ask->('I', 'I', @work);
	}
	else
	{
		$error = $ask->('T', 'never', 'BEGIN ISOLATION LEVEL ' . any(('READ COMMITTED') x 3, 'REPEATABLE READ', 'SERIALIZABLE'));
		# a transaction that is SERIALIZABLE across nodes cannot be prepared
		$error ||= $ask->('T', 'E', 'SET LOCAL multimaster.serializable = node') if $end =~ /^PREPARE/;
		$error ||= $ask->('T', 'E', splice @work, 0, 1 + rand 2) while @work && !$error;
		$error ||= $ask->('I', $end eq 'ROLLBACK' ? 'never' : 'I', $end);
	}
	for (my $left = $error; $left =~ /E$/;) { $left = $ask->('I', 'never', 'ROLLBACK') }
	return 'unknown' if $error =~ /^08007|(?<!40001 )lost/;
	return 'aborted' if $error || $end eq 'ROLLBACK';
	return 'committed' if $end !~ /^PREPARE/;
	# what stays prepared is committed by the one who disturbs
	$w->query("COMMIT PREPARED '$id'");
	return 'committed';
}

sub run_client
{
	my ($number) = @_;
	open my $out, '>', "$files/$number" or die $!;
	my $impatient = $number >= 6;
	my $errors = '40001|40P01|23503|23505|23P01' . ($impatient ? '|55P03|08007' : '');
	my $w;
	for (my $n = 0; time < $until; $n++)
	{
		if (!$w || $w->{lost} || $n % 50 == 0)
		{
			$w = eval { MtmWire->new($c->uri(1 + $number % 3)) };
			if (!$w || !$w->{pid})
			{
				die "no connection: $@" if time < $calm_until;
				undef $w;
				sleep 0.05;
				next;
			}
			$w->query(join '; ', 'SET multimaster.row_fence_timeout = ' . any(0, 100), 'SET multimaster.read_consistency = ' . any(qw(local local strong)),
				sprintf("SET multimaster.commit_wait = '%s'", any(qw(origin origin all))),
				$impatient ? ('SET application_name = impatient', any('SET lock_timeout = 3', 'SET statement_timeout = 10')) : ());
		}
		my $outcome = eval { transaction($w, "$number-$n", $errors) } // do { undef $w; "wrong $@" =~ s/\n//gr };
		print $out "$number-$n $outcome\n";
	}
	close $out or die $!;
	return;
}

my %running;
for my $number (0 .. $CLIENTS - 1)
{
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		srand $SEED + $number;
		POSIX::_exit(eval { run_client($number); 1 } ? 0 : do { warn $@; 1 });
	}
	$running{$pid} = 1;
}

sub open_sessions { return map { $c->session($_, setup => ['SET statement_timeout = 500']) } $c->nodes; }

my @sessions = open_sessions();
my $crashes = 0;

sub crash
{
	my $node = any($c->nodes);
	$c->kill($node, 'KILL');
	sleep rand 1;
	$c->start($node);
	$c->wait_online or die "node $node does not come back\n";
	@sessions = open_sessions();
	$crashes++;
	return;
}

sub commit_left_over
{
	my ($s, $age) = @_;
	$s->state("COMMIT PREPARED '$_'") for split /\n/, $s->query("SELECT gid FROM pg_prepared_xacts WHERE prepared <= now() - interval '$age'");
	return;
}

my $broken = '';
my $violations = <<'SQL';
SELECT 'child' FROM child WHERE parent NOT IN (SELECT id FROM parent) OR (code IS NOT NULL AND code NOT IN (SELECT code FROM parent))
UNION SELECT 'keyless' FROM keyless WHERE parent IS NOT NULL AND parent NOT IN (SELECT id FROM parent)
UNION SELECT 'seat' FROM seat GROUP BY place HAVING count(*) > 1
UNION SELECT 'booking' FROM booking a, booking b WHERE a.id < b.id AND a.during && b.during
SQL

while (%running)
{
	crash() if time > $calm_until && time < $until && rand() < 0.01;
	my $s = any(@sessions);
	$s->query(q{SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = 'impatient'});
	commit_left_over($s, '100 ms');
	$s->send($violations);
	my ($rows, $error) = $s->receive;
	$broken ||= $error =~ /^(?:40001|40P01|57014)/ ? '' : $rows . $error;
	$s->state(any('TRUNCATE scratch', 'ALTER TABLE scratch ALTER pad SET DEFAULT NULL', 'ALTER TABLE hot ALTER v SET DEFAULT 0')) if rand() < 0.02;
	for my $pid (keys %running)
	{
		next if waitpid($pid, POSIX::WNOHANG()) == 0;
		is($?, 0, 'a client has come to its end');
		delete $running{$pid};
	}
	sleep 0.02;
}
$c->sync;
commit_left_over($c->session(1), '0');
$c->sync;

my %present = map { $_ => 1 } split /\n/, $c->query(1, 'SELECT id FROM ledger');
my (%count, @wrong);
for my $number (0 .. $CLIENTS - 1)
{
	open my $in, '<', "$files/$number" or die $!;
	while (my $line = <$in>)
	{
		my ($id, $outcome) = split ' ', $line;
		$count{$outcome}++;
		push @wrong, $line if $outcome eq 'wrong' || $outcome eq ($present{$id} ? 'aborted' : 'committed');
	}
}
note(join ', ', map { "$count{$_} $_" } sort keys %count);
ok($crashes, "nodes have crashed $crashes times");
ok($count{$_}, "some have $_") for qw(committed aborted);
is(scalar @wrong, 0, 'every answer was true') or diag(splice @wrong, 0, 30);
$c->everywhere_is('SELECT sum(v) - (SELECT sum(added) FROM ledger) FROM hot', '0', 'no update is lost, and none is too many');
is($broken, '', 'constraints have held all the time');
$c->is_identical('after all');
is($c->status_of($_), 'online', "node $_ is online") for $c->nodes;
is(join("\n", $c->log($_) =~ /^.*(?:WARNING:  (?!canceling the wait|PID \d+ is not)|terminated by signal).*$/mg), '', "node $_ has warned of nothing") for $c->nodes;

done_testing();
