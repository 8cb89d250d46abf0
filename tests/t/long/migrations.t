# The steps of migrations.sql, on rotating nodes, under writers on all nodes and a running pg_dump.  Nothing is retried.
# A stock server gives no error under this workload, so a cluster must not give any either.
#
# MTM_TEST_MODES: some of "stock strict relaxed async".  The stock server always provides the expected schema, but
# runs the load only if it is listed.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use File::Temp ();
use List::Util qw(first min uniq);
use MtmCluster qw(:DEFAULT run_program);
use MtmCommand qw(psql_ok slurp);
use MtmPsql;
use MtmServer qw(pg_program);
use MtmSession;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

my %CLUSTERS = (strict => [ consistency => 'strict' ], relaxed => [ consistency => 'relaxed' ], async => [ mode => 'eventual' ]);
my @NODES = (1 .. 3);
my $WRITERS = 6;
# Writer w owns the IDs from w * $RANGE on.  Its first user and its first order have that ID.
my $RANGE = 1_000_000;
my $STEPS_PER_DUMP = 4;
# How long a dump goes on while a step runs, and how long every tenth does: past deadlock_timeout
my ($HOLD, $LONG_HOLD) = (0.2, 1.3);

my @modes = split ' ', $ENV{MTM_TEST_MODES} || 'stock strict relaxed async';
$_ eq 'stock' || $CLUSTERS{$_} or die "MTM_TEST_MODES: unknown mode $_\n" for @modes;

my @steps = map { s/\s+/ /gr } slurp("$FindBin::Bin/migrations.sql") =~ /^(\w.*(?:\n\t.*)*)/mg;
cmp_ok(scalar uniq(@steps), '>=', 100, 'there are at least a hundred different steps');

# The articles make a dump larger than a pipe.
my @SCHEMA = (<<"SQL", 'CREATE SCHEMA partman', 'CREATE EXTENSION pg_partman SCHEMA partman', <<'SQL');
CREATE TABLE schema_migrations (version int PRIMARY KEY);
CREATE TABLE articles (id int PRIMARY KEY, body text);
CREATE TABLE users (id bigint PRIMARY KEY, email varchar(100) NOT NULL, logins int NOT NULL DEFAULT 0);
CREATE TABLE products (id bigint PRIMARY KEY, name text);
CREATE TABLE orders (id bigint PRIMARY KEY, user_id bigint NOT NULL REFERENCES users, total int DEFAULT 10);
CREATE TABLE order_items (id bigint PRIMARY KEY, order_id bigint NOT NULL REFERENCES orders,
	product_id bigint REFERENCES products, quantity int DEFAULT 1);
CREATE TABLE audit_log (id serial PRIMARY KEY, what text, subject bigint);
CREATE TABLE events (id bigint, day int, user_id bigint REFERENCES users, PRIMARY KEY (id, day)) PARTITION BY RANGE (day);
CREATE TABLE events_0 PARTITION OF events FOR VALUES FROM (0) TO (100);
CREATE TABLE events_1 PARTITION OF events FOR VALUES FROM (100) TO (200);
CREATE TABLE metrics (id bigint, day int, user_id bigint REFERENCES users, PRIMARY KEY (id, day)) PARTITION BY RANGE (day);
INSERT INTO articles SELECT n, repeat('words ', 10000) FROM generate_series(1, 10) n;
INSERT INTO users SELECT n, n || '\@example.com' FROM generate_series(1, 20) n;
INSERT INTO users SELECT n * $RANGE, 'writer' || n || '\@example.com' FROM generate_series(1, $WRITERS) n;
INSERT INTO products SELECT id, 'product' FROM users;
INSERT INTO orders SELECT id, id FROM users
SQL
SELECT partman.create_parent('public.metrics', 'day', 'native', '10', p_premake => 10);
UPDATE partman.part_config SET premake = 4;
INSERT INTO metrics VALUES (1, 100, 1);
SELECT partman.run_maintenance()
SQL

# The statements of the writers.  NEW is a fresh ID, OWN the writer's first, and READ the previous statement's result.
my %TRANSACTIONS = (
	'parent, then child' => [ 'BEGIN', q{INSERT INTO users (id, email) VALUES (NEW, 'NEW@example.com')},
		'INSERT INTO orders (id, user_id) VALUES (NEW, NEW)', 'COMMIT' ],
	'read, then update' => [ 'BEGIN', 'SELECT logins FROM users WHERE id = OWN', 'UPDATE users SET logins = READ + 1 WHERE id = OWN',
		'COMMIT' ],
	'lock, then insert' => [ 'BEGIN', 'SELECT id FROM orders WHERE id = OWN FOR UPDATE',
		'INSERT INTO order_items (id, order_id, product_id) VALUES (NEW, READ, OWN)', 'COMMIT' ],
	'child alone' => ['INSERT INTO orders (id, user_id) VALUES (NEW, OWN)'],
	'serial key' => [q{INSERT INTO audit_log (what, subject) VALUES ('login', NEW)}],
	'partitioned table' => ['INSERT INTO events (id, day, user_id) VALUES (NEW, 100, OWN)'],
	'table of pg_partman' => ['INSERT INTO metrics (id, day, user_id) VALUES (NEW, 100, OWN)']);

# What the writers have left, in the form of acknowledged()
my $WRITTEN = join ' UNION ALL ',
	(map { "SELECT '$_ ' || id FROM $_ WHERE id > $RANGE AND id % $RANGE > 0" } qw(users orders order_items events metrics)),
	q{SELECT 'audit_log ' || subject FROM audit_log WHERE subject IS NOT NULL},
	q{SELECT 'login ' || id || ' ' || generate_series(1, logins) FROM users};

sub first_error
{
	my ($text) = @_;
	return $text =~ /(?:ERROR|FATAL|PANIC):  (.*)/ ? $1 : $text =~ s/\s+/ /gr;
}

# Runs until SIGTERM, and logs the time, kind, ID and error of each transaction
sub write_rows
{
	my ($writer, $uri, $log) = @_;
	my ($parent, $stop, @kinds) = (getppid, 0, sort keys %TRANSACTIONS);
	local $SIG{TERM} = sub { $stop = 1 };
	delete local $ENV{MTM_TEST_PSQL};
	my $psql = MtmPsql->new($uri) or die "could not connect to $uri\n";
	my %value = (OWN => $writer * $RANGE, NEW => $writer * $RANGE);

	srand $writer;
	$log->autoflush(1);
	until ($stop || getppid != $parent)
	{
		my ($kind, $code, $text) = ($kinds[ rand @kinds ]);
		$value{NEW}++;
		for my $statement (@{ $TRANSACTIONS{$kind} })
		{
			($code, $text) = $psql->execute('verbose', $statement =~ s/\b(NEW|OWN|READ)\b/$value{$1}/gr);
			last if $code != 0;
			$value{READ} = $text =~ /^(\d+)$/m ? $1 : 'no_row_was_read';
			sleep 0.008;
		}
		print $log join("\t", time, $kind, $value{NEW}, $code == 0 ? '' : first_error($text)), "\n";
		last if $code == 2;
		$psql->execute('default', 'ROLLBACK') if $code != 0;
	}
	return;
}

sub start_writer
{
	my ($number, $uris) = @_;
	my $writer = { node => $NODES[ $number % @NODES ], own => $number * $RANGE, log => File::Temp->new };
	$writer->{pid} = fork // die "fork: $!";
	if ($writer->{pid} == 0)
	{
		eval { write_rows($number, $uris->{ $writer->{node} }, $writer->{log}); 1 } or print STDERR $@;
		POSIX::_exit(0);
	}
	poll_until(sub { -s "$writer->{log}" }) or timed_out("writer $number does not start");
	return $writer;
}

sub stop_writer
{
	my ($writer) = @_;
	kill 'TERM', $writer->{pid};
	poll_until(sub { waitpid $writer->{pid}, POSIX::WNOHANG }) or timed_out("a writer on node $writer->{node} hangs");
	return map {
		my %transaction = (%$writer{qw(node own)});
		@transaction{qw(time kind id error)} = split /\t/, $_, -1;
		\%transaction;
	} split /\n/, slurp("$writer->{log}");
}

sub acknowledged
{
	my (@rows, %logins);
	for my $transaction (grep { $_->{error} eq '' } @_)
	{
		for (@{ $TRANSACTIONS{ $transaction->{kind} } })
		{
			push @rows, "$1 $transaction->{id}" if /^INSERT INTO (\w+)/;
			push @rows, "login $transaction->{own} " . ++$logins{ $transaction->{own} } if /^UPDATE/;
		}
	}
	return @rows;
}

# Even on a stock server, pg_dump fails if DDL commits while it reads the catalogs.  So this returns at its first
# output, when it holds all its locks and only rows remain.  It then stays in its transaction until the pipe is read.
sub start_dump
{
	my ($node, $uri) = @_;
	my $dump = { node => $node, errors => File::Temp->new };
	open $dump->{output}, '-|', 'sh', '-c', 'exec "$@" 2>"$0"', "$dump->{errors}", pg_program('pg_dump'), '-d', $uri
		or die "pg_dump: $!";
	sysread $dump->{output}, my $byte, 1;
	return $dump;
}

# Returns the error, if any
sub finish_dump
{
	my ($dump) = @_;
	1 while sysread $dump->{output}, my $bytes, 65536;
	return if close $dump->{output};
	return { time => time, node => $dump->{node}, kind => 'pg_dump', error => first_error(slurp("$dump->{errors}") || "status $?") };
}

# Most tools record the version in the step's transaction.  Every other single statement goes alone, as if typed.
sub script_of
{
	my ($number) = @_;
	my $sql = $steps[ $number - 1 ];
	return $sql if $sql =~ /^CALL|^(?!REFRESH).*CONCURRENTLY/ || ($sql !~ /;/ && $number % 2);
	return "BEGIN; $sql; INSERT INTO schema_migrations VALUES ($number); COMMIT";
}

# Without strict consistency, a client that moves to another node has to wait for its own commits there.
sub catch_up
{
	my ($mode, $sessions, $from, @nodes) = @_;
	return if $mode eq 'stock' || $mode eq 'strict';
	my $position = $sessions->{$from}->query($mode eq 'async' ? 'SELECT mtm.journal_position()' : 'SELECT mtm.applied_index()');
	my $wait = $mode eq 'async' ? "mtm.wait_for_node($from, $position, '$TIMEOUT s')" : "mtm.wait_for($position, '$TIMEOUT s')";
	$sessions->{$_}->query("SELECT $wait") eq 't' or die "node $_ does not catch up with node $from\n" for @nodes;
	return;
}

# Returns the time at which each step began, and the errors of the steps and the dumps
sub migrate
{
	my ($mode, $uris, $with_dumps) = @_;
	my %sessions = map { $_ => MtmSession->new($uris->{$_}) } @NODES;
	my ($dumps, $dump, @began, @errors) = (0);

	for my $number (1 .. @steps)
	{
		my ($node, $next) = map { $NODES[ $_ % @NODES ] } $number, $number + 1;
		if ($with_dumps && !$dump && $number % $STEPS_PER_DUMP == 1)
		{
			$dump = start_dump($next, $uris->{$next});
			$dumps++;
		}
		push @began, time;
		$sessions{$node}->send(script_of($number));
		if ($dump && $sessions{$node}->is_busy($dumps % 10 ? $HOLD : $LONG_HOLD))
		{
			push @errors, finish_dump($dump);
			undef $dump;
		}
		my (undef, $error) = $sessions{$node}->receive;
		push @errors, { time => time, node => $node, kind => 'the step itself', error => $error } if $error ne '';
		$sessions{$node} = MtmSession->new($uris->{$node}) if $error =~ /^lost|^57P/;
		catch_up($mode, \%sessions, $node, grep { $_ != $node } @NODES);
		# The writers that have queued behind this step get through before the next.
		sleep 0.03 if $with_dumps;
	}
	push @errors, finish_dump($dump) if $dump;
	note "$mode: $dumps dumps";
	return (\@began, @errors);
}

sub show_errors
{
	my ($began, @errors) = @_;
	my %count;
	for my $error (@errors)
	{
		my $number = (first { $began->[ $_ - 1 ] <= $error->{time} } reverse 1 .. @$began) // 0;
		$count{$number}{"node $error->{node}, $error->{kind}: $error->{error}"}++;
	}
	for my $number (sort { $a <=> $b } keys %count)
	{
		diag($number ? sprintf('step %d on node %d: %.150s', $number, $NODES[ $number % @NODES ], $steps[ $number - 1 ]) : 'before the first step');
		diag("    $count{$number}{$_} x $_") for sort keys %{ $count{$number} };
	}
	return;
}

# The members of the first list that the second lacks
sub lacking
{
	my ($these, $those) = @_;
	my %present = map { $_ => 1 } @$those;
	return grep { !$present{$_} } @$these;
}

sub schema_of
{
	my ($uri) = @_;
	my ($code, $text) = run_program(pg_program('pg_dump'), '-s', (map { ('-n', $_) } qw(public archive partman)), '-d', $uri);
	die "pg_dump: $text" if $code != 0;
	return [ grep { !/^\\(?:un)?restrict / } split /\n/, $text ];
}

# $c is undefined for the stock server
sub run_workload
{
	my ($mode, $uris, $c) = @_;
	my $with_load = grep { $_ eq $mode } @modes;

	psql_ok($uris->{1}, 'SET client_min_messages = error', @SCHEMA);
	$c->sync if $c;
	my @writers = $with_load ? map { start_writer($_, $uris) } 1 .. $WRITERS : ();
	my ($began, @errors) = migrate($mode, $uris, $with_load);
	my @transactions = map { stop_writer($_) } @writers;
	push @errors, grep { $_->{error} ne '' } @transactions;
	is(scalar @errors, 0, sprintf '%s: no error in %d steps and %d transactions (%.0f s)', $mode, scalar @steps,
		scalar @transactions, time - $began->[0]) or show_errors($began, @errors);
	return if !$with_load;

	my %commits;
	$commits{ $_->{node} }++ for grep { $_->{error} eq '' && $_->{time} > $began->[0] } @transactions;
	my $fewest = min(map { $commits{$_} // 0 } @NODES);
	cmp_ok($fewest, '>', 0, "$mode: each node has committed meanwhile");
	record_speed($fewest / @steps, '>', 1, "$mode: commits per step on the slowest node");

	$c->sync if $c;
	my @acknowledged = acknowledged(@transactions);
	for my $node ($c ? @NODES : 1)
	{
		my @present = split /\n/, psql_ok($uris->{$node}, $WRITTEN);
		my @wrong = ((map { "lost: $_" } lacking(\@acknowledged, \@present)), map { "extra: $_" } lacking(\@present, \@acknowledged));
		is(scalar @wrong, 0, "$mode: node $node has exactly the acknowledged writes") or diag(join "\n", splice @wrong, 0, 20);
	}
	return;
}

my $stock = MtmServer->new(conf => ['fsync = off']);
run_workload('stock', { map { $_ => $stock->uri } @NODES });
my $expected = schema_of($stock->uri);
is(psql_ok($stock->uri, q{SELECT to_regclass('metrics_p30'), to_regclass('metrics_p200')}), '|metrics_p200',
	'pg_partman has dropped and created partitions');
$stock->destroy;

for my $mode (grep { $_ ne 'stock' } @modes)
{
	my $c = MtmCluster->new(@{ $CLUSTERS{$mode} }, set => [ 'fsync=off', 'multimaster.heartbeat_recv_timeout=10s' ]);
	run_workload($mode, { map { $_ => $c->uri($_) } @NODES }, $c);
	is_deeply(schema_of($c->uri($_)), $expected, "$mode: node $_ has the schema of the stock server") for @NODES;
	$c->destroy;
}

done_testing();
