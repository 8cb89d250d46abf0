# An operating system upgrade, node by node, that changes the sort order of a locale but neither its
# name nor its version.  A preloaded library stands in for the new C library: it sorts "a" before "B".
# Set MTM_TEST_MODE=eventual for an asynchronous cluster.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCommand;
use MtmServer qw(pg_program run_as_server);

my $mode = $ENV{MTM_TEST_MODE} // 'synchronous';
my @servers = map {
	MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'max_worker_processes = 32', 'fsync = off',
		'multimaster.commit_wait = all', 'multimaster.heartbeat_recv_timeout = 5s' ])
} 1 .. 3;

my $library = "$servers[0]{dir}/new_libc.so";
open my $cc, '|-', qw(cc -shared -fPIC -x c - -o), $library or die $!;
print $cc <<'C';
#include <string.h>
#include <strings.h>
int strcoll(const char *a, const char *b) { return strcasecmp(a, b); }
int strcoll_l(const char *a, const char *b, locale_t locale) { return strcasecmp(a, b); }
C
close $cc or die 'could not compile the library';

sub uri { my ($n) = @_; return $servers[ $n - 1 ]->uri('mydb'); }
sub sql { my ($n, @statements) = @_; return psql_ok(uri($n), @statements); }
sub answer { my ($n, $statement) = @_; return (psql(uri($n), $statement))[1]; }

sub eventually
{
	my ($n, $query, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $last;
	poll_until(sub { ($last = answer($n, $query)) eq $expected });
	return is($last, $expected, $name);
}

sub start_upgraded
{
	my $server = $servers[ $_[0] - 1 ];
	run_as_server('env', "LD_PRELOAD=$library", pg_program('pg_ctl'), '-s', '-D', $server->{data}, '-l', "$server->{dir}/log", 'start');
	return;
}

sub upgrade
{
	my ($n, @meanwhile) = @_;
	$servers[ $n - 1 ]->stop;
	eventually($n % 3 + 1, $_, '', "a write while node $n is down") for @meanwhile;
	start_upgraded($n);
	eventually($_, 'SELECT gen_members_online FROM mtm.status()', '{1,2,3}', "node $_ sees node $n again") for $n, grep { $_ != $n } 1 .. 3;
	return;
}

psql_ok($_->uri, "CREATE DATABASE mydb TEMPLATE template0 LOCALE 'C.UTF-8'") for @servers;
sql(1, 'CREATE EXTENSION multimaster');
my $init = sprintf "SELECT mtm.init_cluster('%s', ARRAY['%s', '%s'], '$mode')", map { uri($_) } 1 .. 3;

$servers[2]->stop;
start_upgraded(3);
like(answer(1, $init), qr/node 3 has different collation behavior than node 1/, 'such servers do not become a cluster');
mtm_is('nor by the command', 2, qr/^n3 +collations .*sort order.* by hand/m, qw(cluster create --dry-run), map { "n$_=" . uri($_) } 1 .. 3);
$servers[2]->restart;
sql(1, $init);

sql(1, <<'SQL');
CREATE EXTENSION amcheck;
CREATE COLLATION own (locale = 'C.UTF-8');
CREATE TABLE plain (k text PRIMARY KEY, o text COLLATE own UNIQUE, j jsonb UNIQUE, id int UNIQUE, n int);
INSERT INTO plain SELECT k, k, to_jsonb(k), g, 0 FROM generate_series(1, 500) g, concat(chr(65 + g % 26 + g % 2 * 32), g) k;
CREATE TABLE users (email text PRIMARY KEY);
CREATE UNIQUE INDEX ON users (lower(email));
CREATE TABLE word (w text COLLATE own PRIMARY KEY) PARTITION BY RANGE (w);
CREATE TABLE word_1 PARTITION OF word FOR VALUES FROM (MINVALUE) TO ('m');
CREATE TABLE word_2 PARTITION OF word DEFAULT;
CREATE TABLE quote (id int PRIMARY KEY, w text COLLATE own REFERENCES word);
INSERT INTO word VALUES ('apple'), ('Zebra');
SQL
eventually($_, 'SELECT count(*) FROM word', 2, "node $_ has the tables") for 2, 3;
my $refused = qr/cannot change or lock rows of table .* whose collations differ/;
my $file = "SELECT pg_relation_filenode('plain_id_key')";
my $file_before = sql(3, $file);

is(answer(1, 'ALTER DATABASE mydb REFRESH COLLATION VERSION'), 'NOTICE:  version has not changed',
	'a refresh without effect does not ask to be repeated on other nodes');

sub in_second { my ($n, $statement) = @_; return (psql($servers[ $n - 1 ]->uri('second'), $statement))[1]; }
my $has_second = $mode eq 'synchronous';
if ($has_second)
{
	sql(1, "SELECT mtm.set_new_databases('replicated')", "CREATE DATABASE second TEMPLATE template0 LOCALE 'C.UTF-8'");
	is(in_second(1, <<'SQL'), '', 'a second database depends on the locale too');
CREATE EXTENSION amcheck;
CREATE TABLE users (email text PRIMARY KEY);
CREATE UNIQUE INDEX ON users (lower(email));
INSERT INTO users SELECT concat(chr(65 + g % 26 + g % 2 * 32), g) FROM generate_series(1, 500) g;
SQL
}

# --- a minority has the new library ---

upgrade(3, 'UPDATE plain SET n = 1');
eventually(3, 'SELECT count(*), sum(n) FROM plain', '500|500', 'the upgraded node finds the rows that were updated meanwhile');
is(answer(3, "SELECT count(bt_index_check(indexrelid, true)) FROM pg_index WHERE indrelid = 'plain'::regclass"), 4, 'amcheck accepts its indexes');
is(sql(3, $file), $file_before, 'an index on an integer was left alone');
is(answer(3, "INSERT INTO plain VALUES ('new')"), '', 'it writes a table whose keys are compared bytewise');
like(answer(3, $_), $refused, "it refuses $_")
  for "INSERT INTO word VALUES ('Zebra')", "INSERT INTO word_2 VALUES ('Zebra')", "INSERT INTO users VALUES ('a')",
  "INSERT INTO quote VALUES (1, 'apple')";
is(answer(1, "INSERT INTO word VALUES ('one')"), '', 'the others write everything');
eventually(3, 'SELECT service FROM mtm.status()', 'draining', 'proxies avoid it');
eventually(1, 'SELECT count(*) FROM mtm.mismatches() WHERE node_id = 3', 2, 'the others notice when it connects');
mtm_is('the status says what to do', 8, qr/Node 3 has other collations.*Finish\s+upgrading/s, 'status', '-d', uri(1));

if ($has_second)
{
	is(in_second(3, "SELECT bt_index_check('users_pkey', true)"), '', 'the index of the second database was rebuilt');
	like(in_second(3, "INSERT INTO users VALUES ('a')"), $refused, 'and writes to its table are refused');
}

# --- a majority has it ---

upgrade(2);
like(answer(2, 'SELECT mtm.adopt_collations()'), qr/"word_1" has rows that belong in another partition/, 'a misplaced row prevents the change');
sql(1, "DELETE FROM word WHERE w = 'Zebra'");
eventually(2, "INSERT INTO word VALUES ('Zebra')", '', 'without it, the upgraded nodes take over');
eventually(1, 'TABLE word_2 ORDER BY 1 LIMIT 1', 'Zebra', 'the old node stores their rows');
like(answer(1, "INSERT INTO word VALUES ('Zebra')"), $refused, 'and now refuses the writes');

ok(poll_until(sub { in_second(3, "INSERT INTO users VALUES ('a')") eq '' }), 'they take over in the second database too') if $has_second;

# --- all have it ---

upgrade(1);
is(answer($_, "INSERT INTO users VALUES ('$_')"), '', "node $_ writes everything") for 1 .. 3;
eventually($_, 'SELECT service, (SELECT count(*) FROM mtm.mismatches()) FROM mtm.status()', 'active|0', "node $_ reports nothing") for 1 .. 3;

done_testing();
