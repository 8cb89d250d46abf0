# A sequence has one position: all readers see it, and setval() moves it as on a stock server.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(max min uniq);
use MtmCluster;
use MtmServer qw(pg_program run_as_server);
use Test::More;

my $c = MtmCluster->new(nodes => 3, set => [ 'multimaster.heartbeat_recv_timeout=10s', "lock_timeout=${TIMEOUT}s" ]);
my $stock = MtmServer->new;
my %s = map { $_ => $c->session($_, setup => [ 'SET multimaster.commit_wait = "all"', 'SET client_min_messages = error' ]) } $c->nodes;

sub on { my ($node, $sql) = @_; return $s{$node}->query($sql); }
sub draw { my ($node, $n) = @_; return split /\n/, on($node, "SELECT nextval('s') FROM generate_series(1, $n)"); }
sub fresh { my ($options) = @_; return on(1, 'DROP SEQUENCE IF EXISTS s CASCADE; CREATE SEQUENCE s ' . ($options // '')); }
sub psql { my ($uri, @sql) = @_; return (MtmCluster::run_program('psql', '-XAtq', '-d', $uri, map { ('-c', $_) } @sql))[1] =~ s/\n\z//r; }

# --- a single writer cannot be told from a stock server ---

my $look = "SELECT last_value, is_called, pg_sequence_last_value('s'), ctid, xmin, tableoid::regclass FROM s";
my $next = "SELECT nextval('s')";
for my $options ('', 'INCREMENT 7', 'INCREMENT -3 MAXVALUE 5000 START 1000', 'MAXVALUE 5000', 'MAXVALUE 5000 CYCLE')
{
	my @steps = map { ($_, $look) } "CREATE SEQUENCE s $options", $next, "SELECT setval('s', 10), currval('s')", $next,
	  "SELECT setval('s', 20, false), currval('s')", $next, "SELECT setval('s', nextval('s') + 9)",
	  "SELECT sum(nextval('s')) FROM generate_series(1, 100)", "SELECT setval('s', last_value) FROM s", $next,
	  "SELECT setval('s', nextval('s'), false)", $next, "SELECT setval('s', 900), setval('s', 800)", $next, "SELECT setval('s', 3)", $next,
	  "SELECT setval('s', 5000, false)", $next, $next, "SELECT setval('s', 5000)", $next, "SELECT setval('s', 5001)";
	is(psql($c->uri(2), @steps, 'DROP SEQUENCE s'), psql($stock->uri, @steps, 'DROP SEQUENCE s'), "one writer: $options");
}
my @rollback = ('CREATE SEQUENCE s CACHE 5', $next, "BEGIN; SELECT setval('s', 70); ROLLBACK", $next, $look, 'DROP SEQUENCE s');
is(psql($c->uri(2), @rollback), psql($stock->uri, @rollback), 'a rollback does not undo a forward setval()');
$c->sync;

# --- readers ---

fresh();
on(1, q{CREATE ROLE guest; CREATE VIEW v AS TABLE s; GRANT SELECT ON v TO guest;
	CREATE FUNCTION inlined() RETURNS SETOF bigint STABLE LANGUAGE sql AS 'SELECT last_value FROM s'});
on(1, 'PREPARE early AS SELECT last_value FROM s; EXECUTE early');
my $top = max(draw(1, 1), draw(2, 500));
$c->sync;
cmp_ok(on(1, 'EXECUTE early'), '>=', $top, 'a prepared statement');

$stock->stop;
my $standby = $stock;
run_as_server('rm', '-r', $standby->{data});
run_as_server(pg_program('pg_basebackup'), '-d', $c->uri(1), '-D', $standby->{data}, '-R', '-c', 'fast', '-N');
$standby->append_conf("port = $standby->{port}", "unix_socket_directories = '$standby->{dir}'");
$standby->start;

my @readers = (
	'SELECT last_value FROM s WHERE is_called AND last_value > 1',
	"SELECT last_value FROM s WHERE ctid = '(0,1)'",
	'SELECT min(l) FROM generate_series(1, 3) g, LATERAL (SELECT last_value + (SELECT 0 * g * log_cnt) l FROM s OFFSET 0) x HAVING count(*) = 3',
	'SELECT min(last_value) FROM (TABLE s UNION ALL TABLE v) u',
	'SELECT * FROM inlined()',
	'COPY (SELECT last_value FROM s) TO STDOUT',
	"SELECT last_value FROM pg_sequences WHERE sequencename = 's'",
	(postgres_version() >= 18 ? "SELECT last_value FROM pg_get_sequence_data('s')" : ()),
	'SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0; '
	  . "SELECT last_value FROM s, (SELECT count(*) FROM pg_proc WHERE prosrc ~ 'x') p WHERE count > 0",
	'SET ROLE guest; SELECT last_value FROM v');
for my $server ([ 'node 1', $c->uri(1) ], [ 'node 3', $c->uri(3) ], [ 'a standby', $standby->uri(on(1, 'SELECT current_database()')) ])
{
	my ($name, $uri) = @$server;
	my @seen = split /\n/, psql($uri, @readers);
	is(scalar(grep { /^\d+$/ && $_ >= $top } @seen), scalar @readers, "all readers on $name cover the values of node 2") or diag "@seen";
	my ($dumped) = (MtmCluster::run_program('pg_dump', '-t', 's', '-d', $uri))[1] =~ /setval\('public\.s', (\d+), true/;
	cmp_ok($dumped, '>=', $top, 'and so does pg_dump');
}
$standby->destroy;

like(($c->try(3, 'SET ROLE guest; TABLE s'))[1], qr/^42501/, 'reading a sequence needs a privilege');
like(($c->try(3, "SET ROLE guest; SELECT mtm.sequence_is_before('public', 's', 1, true, 0)"))[1], qr/^42501/, 'so does probing it');
my $positions = "SET ROLE guest; SELECT next_value IS NULL FROM mtm.sequence_positions WHERE seq_name = 's'";
is($c->query(3, $positions), 't', 'its position is hidden');
on(1, 'GRANT USAGE ON s TO guest');
is($c->query(3, $positions), 'f', 'until the role may use it');

# --- setval() while all nodes have blocks ---

for my $sign (1, -1)
{
	for my $case ([ 1, 0 ], [ 1, 10 ], [ 3, 10 ], [ 2, 5000 ], [ 2, 10, 'false' ])
	{
		my ($node, $ahead, $called) = (@$case, 'true');
		fresh("INCREMENT $sign");
		on($_, 'BEGIN') for $c->nodes;
		my $value = $ahead + max(map { abs } map { draw($_, 3) } $c->nodes);
		$c->query($node, "SELECT setval('s', $sign * $value, $called)");
		my @after = map { abs } map { draw($_, 40) } $c->nodes;
		is(join(' ', min(@after), scalar(uniq @after), map { $s{$_}->state('COMMIT') || 'ok' } $c->nodes),
			($value + ($called eq 'true')) . ' 120 ok ok ok', "setval($sign * $value, $called) on node $node, beside open transactions");
	}
}

for my $case ([ 1, 2 ], [ 1, 50 ], [ 2, 50 ], [ 3, 2 ], [ 3, 131 ])
{
	my ($node, $value) = @$case;
	fresh();
	draw(@$_) for [ 1, 5 ], [ 2, 100 ];
	on($node, "SELECT setval('s', $value)");
	is((draw(2, 1))[0], $value + 1, "node $node sets it back to $value");
}

for my $ahead (9, 40)
{
	fresh();
	my @values = map { draw($_, 20) } 1, 2;
	$c->sync;
	push @values, draw(1, 1);
	on(1, "SELECT setval('s', $values[-1] + $ahead)");
	for my $node (1, 2, 3, 1)
	{
		my $end = on($node, "SELECT setval('s', nextval('s') + $ahead)");
		push @values, $end - $ahead .. $end, map { draw($_, 1) } $c->nodes;
		$c->sync;
	}
	push @values, map { draw($_, 100) } $c->nodes;
	is(scalar(uniq @values), scalar @values, "reserved ranges of $ahead more values overlap nothing");
}

for my $idiom ("setval('s', nextval('s'), false)", "setval('s', greatest(3, nextval('s')) - 1)")
{
	fresh();
	on(2, 'BEGIN');
	my @values = map { draw($_, 5) } 1, 2;
	$c->sync;
	on(1, "SELECT $idiom") for 1, 2;
	$c->sync;
	is($s{2}->state('COMMIT'), '', "$idiom does not disturb other users");
	push @values, map { draw($_, 200) } 3, 2, 1;
	is(scalar(uniq @values), scalar @values, 'and repeats none of their values');
}

my @clients = map { $c->session($_) } ($c->nodes) x 2;
for my $cache (1, 5)
{
	on(1, "DROP TABLE IF EXISTS t; CREATE TABLE t (id bigint GENERATED ALWAYS AS IDENTITY (CACHE $cache), n int)");
	$s{1}->send("COPY t (n) FROM PROGRAM 'seq 20000'");
	$_->send(q{DO $$ BEGIN FOR i IN 1..15 LOOP
		INSERT INTO t (n) SELECT generate_series(1, 10); PERFORM setval('t_id_seq', nextval('t_id_seq') + 9); COMMIT; END LOOP; END $$}) for @clients;
	is(join('', map { $_->received_state } @clients, $s{1}), '', "CACHE $cache: concurrent calls do not fail");
	$c->everywhere_is('SELECT count(DISTINCT id) FROM t', 20_900, 'and repeat no value');
}

# --- monotonic_sequences ---

fresh();
on($_, 'SET multimaster.monotonic_sequences = on; SET multimaster.read_consistency = strong') for $c->nodes;
my @ordered = map { draw($_ % 3 + 1, $_ % 7 + 1) } 1 .. 42;
is("@ordered", join(' ', uniq sort { $a <=> $b } @ordered), 'monotonic values ascend');
cmp_ok($ordered[-1], '<=', 4 * @ordered, 'and are used up in proportion');

# --- aliases of replaced functions ---

on(1, q{CREATE FUNCTION my_next(regclass) RETURNS bigint LANGUAGE internal STRICT AS 'nextval_oid';
	CREATE FUNCTION my_set(regclass, bigint) RETURNS bigint LANGUAGE internal STRICT AS 'setval_oid';
	CREATE FUNCTION my_last(regclass) RETURNS bigint LANGUAGE internal STRICT AS 'pg_sequence_last_value';
	CREATE FUNCTION my_object(oid, bytea) RETURNS oid LANGUAGE internal STRICT AS 'be_lo_from_bytea'});
for my $jit ('off', 'on')
{
	fresh();
	on($_, "SET jit = $jit; SET jit_above_cost = 0") for 1, 2;
	isnt(on(1, "SELECT my_next('s')"), on(2, "SELECT my_next('s')"), "JIT $jit: an alias of nextval()");
	on(1, "SELECT my_set('s', 700)");
	is((draw(3, 1))[0], 701, 'of setval()');
	cmp_ok(on(2, "SELECT my_last('s')"), '>=', 701, 'of pg_sequence_last_value()');
	is(on(3, 'SELECT lo_get(' . on(1, "SELECT my_object(0, 'a')") . ')'), '\x61', 'of lo_from_bytea()');
}

done_testing();
