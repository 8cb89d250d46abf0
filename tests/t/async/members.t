# Nodes that write without asking each other: one joins while the others write, a lost one is taken
# out, and whoever had more of it passes that on.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster qw(load_seconds poll_until);
use MtmCommand qw(psql psql_ok slurp);
use MtmServer qw(run_as_server);
use MtmSession;
use Test::More;
use Time::HiRes qw(sleep);

my @server = map { MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'fsync = off' ]) } 1 .. 3;

sub uri { my ($n) = @_; return $server[ $n - 1 ]->uri; }
# One that does not serve lets nobody in who does not ask for it
sub anyway { my ($n) = @_; return uri($n) . " options='-c multimaster.allow_stale_reads=on'"; }
sub sql { my ($n, @statements) = @_; return psql_ok(uri($n), @statements); }

sub refused
{
	my ($n, $statement, $pattern, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($code, $text) = psql(uri($n), $statement);
	isnt($code, 0, $name);
	return like($text, $pattern, "$name: message");
}

sub start_load
{
	my ($seconds, @nodes) = @_;
	my @pids;
	for my $n (@nodes)
	{
		my $script = "$server[0]{dir}/load$n.sql";
		open my $f, '>', $script or die $!;
		print $f "\\set k random(1, 500)\nBEGIN;\nINSERT INTO t VALUES (:k, $n) ON CONFLICT (id) DO UPDATE SET v = t.v + $n;\n",
			"INSERT INTO log (node) VALUES ($n);\nEND;\n";
		close $f;
		my $pid = fork // die "fork: $!";
		if ($pid == 0)
		{
			open STDOUT, '>', "$server[0]{dir}/load$n.log";
			open STDERR, '>&', \*STDOUT;
			exec 'pgbench', '-n', '-c', 2, '-T', int($seconds + 0.5), '-f', $script, uri($n) or exit 127;
		}
		push @pids, $pid;
	}
	return @pids;
}

sub wait_for_load
{
	my $fine = 1;
	for my $pid (@_) { waitpid $pid, 0; $fine &&= $? == 0; }
	return $fine;
}

sub answers { my ($query, @nodes) = @_; return join '; ', map { sql($_, $query) } @nodes; }

sub same_rows
{
	my ($name, @nodes) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $query = "SELECT (SELECT md5(string_agg(t::text, ',' ORDER BY id)) FROM t), (SELECT count(*) || ' ' || count(DISTINCT id) FROM log)";
	my %found;
	ok(poll_until(sub { %found = map { sql($_, $query) => 1 } @nodes; keys %found == 1 }), $name) or diag(join "\n", keys %found);
	return;
}

sql(1, 'CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL)', 'CREATE TABLE log (id bigserial PRIMARY KEY, node int)',
	'INSERT INTO t SELECT g, 0 FROM generate_series(1, 100) g', 'CREATE EXTENSION multimaster',
	"SELECT mtm.create_cluster('one', '@{[ uri(1) ]}')");
sql($_, 'CREATE EXTENSION multimaster') for 2, 3;

# --- while the others write ---------------------------------------------------------

my @load = start_load(load_seconds(0.5), 1);
sleep 1;
sql(1, 'CREATE TABLE locked ()', 'CREATE TABLE rewritten AS SELECT 1 AS id');
my ($holder, $joiner) = map { MtmSession->new(uri($_)) } 1, 2;
$holder->query('BEGIN; LOCK locked');
$joiner->send("SELECT mtm.join_cluster('@{[ uri(1) ]}', 'two', '@{[ uri(2) ]}')");
ok(poll_until(sub { sql(1, "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'locked'::regclass") }), 'the copy waits for its locks');
sql(1, 'ALTER TABLE rewritten ALTER id TYPE bigint');
$holder->close;
is($joiner->received_state, '', 'the second node joins');
is(sql(2, 'TABLE rewritten'), 1, 'with the rows of a table that was rewritten meanwhile');
$joiner->close;
sql(1, 'DROP TABLE locked, rewritten');
push @load, start_load(load_seconds(0.5), 2);
sleep 0.5;
sql(3, "SELECT mtm.start_join('@{[ uri(2) ]}', 'three', '@{[ uri(3) ]}')");
ok(poll_until(sub { (psql(anyway(3), 'SELECT status FROM mtm.status()'))[1] eq 'online' }),
	'the third joins through the second, in the background')
	or diag(psql(anyway(3), 'SELECT join_error FROM mtm.local_node'));
sql(3, "INSERT INTO log (node) VALUES (3)");
ok(wait_for_load(@load), 'nobody had an error') or diag(map { slurp("$server[0]{dir}/load$_.log") } 1, 2);
same_rows('all have the same rows', 1 .. 3);
is(answers("SELECT string_agg(id || ' ' || name || ' ' || state, ', ' ORDER BY id) FROM mtm.members", 1 .. 3),
	join('; ', ('1 one active, 2 two active, 3 three active') x 3), 'and know each other');

# --- a new address, told to one -------------------------------------------------------

my $new = uri(2) . ' application_name=moved';
sql(1, "SELECT mtm.alter_node(2, '$new')");
ok(poll_until(sub { sql(3, 'SELECT conninfo FROM mtm.members WHERE id = 2') eq $new }), 'the others hear of a new address');

# --- one is lost, and not all had everything of it ----------------------------------------

sub applier { my ($n) = @_; return (sql($n, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'multimaster applier'")); }
my $stopped = applier(2);
kill 'STOP', $stopped;
sql(3, "INSERT INTO log (id, node) VALUES (-1, 3)");
ok(poll_until(sub { sql(1, 'SELECT count(*) FROM log WHERE id = -1') }), 'one of the others has what the third wrote last');
$server[2]->stop('immediate');
kill 'CONT', $stopped;
refused(2, "SELECT mtm.part_node('three')", qr/node 3 cannot be reached/, 'a node that is away is not taken out like that');
sql(2, "SELECT mtm.part_node('three', force => true)");
is(answers('SELECT count(*) FROM log WHERE id = -1', 1, 2), '1; 1', 'both have its last row');
ok(poll_until(sub { answers("SELECT state FROM mtm.members WHERE id = 3", 1, 2) eq 'parted; parted' }), 'and both have taken it out');
sql(1, 'ALTER TABLE t ADD note text');
sql(2, "INSERT INTO t VALUES (1000, 1, 'written after that')");
$server[2]->start;
ok(poll_until(sub { (psql(uri(3), 'SELECT 1'))[1] =~ /taken out of its cluster/ }), 'when it returns, it is told');
is(psql_ok(anyway(3), 'SELECT count(*) FROM log WHERE id = -1'), '1', 'what it has can be read');
psql_ok(anyway(3), 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()');
is(sql(3, 'INSERT INTO log (node) VALUES (4) RETURNING node'), '4', 'and it can be made a server of its own');
same_rows('the others go on', 1, 2);

# --- it joins again, as another one -----------------------------------------------------------

refused(3, "SELECT mtm.join_cluster('@{[ uri(1) ]}', 'three', '@{[ uri(3) ]}')", qr/this database is not empty/, 'with its old rows it does not join');
sql(3, 'DROP TABLE t, log');
refused(3, "SELECT mtm.join_cluster('@{[ uri(1) ]}', 'three', '@{[ uri(3) ]}')", qr/has a node "three" already/, 'its name is taken');
sql(3, "SELECT mtm.join_cluster('@{[ uri(1) ]}', 'four', '@{[ uri(3) ]}')");
is(sql(3, 'SELECT mtm.my_node_id()'), '4', 'nobody gets the number of a node that was taken out');
same_rows('it has the rows of the others', 1 .. 3);

# --- one is set back to an earlier time ------------------------------------------------------------

my $data = $server[2]{data};
$server[2]->stop;
run_as_server('cp', '-a', $data, "$data.old");
$server[2]->start;
sql(3, "INSERT INTO log (node) VALUES (3)");
ok(poll_until(sub { sql(1, 'SELECT mtm.journal_position()') && (sql(3, 'SELECT bool_and(has_all) FROM mtm.stat_exchange()')) eq 't' }), 'the others have its rows');
$server[2]->stop;
run_as_server('rm', '-r', $data);
run_as_server('mv', "$data.old", $data);
$server[2]->start;
ok(poll_until(sub { (psql(uri(3), 'SELECT 1'))[1] =~ /data directory is that of an earlier time, and node [12] has changes from here/ }),
	'it finds out, and serves nobody') or diag((psql(anyway(3), 'SELECT status_text FROM mtm.status()'))[1]);
$server[2]->restart;
ok(poll_until(sub { (psql(uri(3), 'SELECT 1'))[1] =~ /data directory is that of an earlier time/ }), 'also after a restart');
sql(1, "SELECT mtm.part_node('four', true)");
psql_ok(anyway(3), 'SELECT mtm.node_forget(cluster_id) FROM mtm.status()');
sql(3, 'DROP TABLE t, log');
sql(3, "SELECT mtm.join_cluster('@{[ uri(1) ]}', 'five', '@{[ uri(3) ]}')");
same_rows('made anew, it has all', 1 .. 3);

# --- one goes that is there --------------------------------------------------------------------

sql(1, 'SELECT mtm.drop_node(5)');
ok(poll_until(sub { (psql(uri(3), 'SELECT 1'))[1] =~ /taken out of its cluster/ }), 'one that is there is told at once');
ok(poll_until(sub { sql(1, 'SELECT count(*) FROM mtm.nodes()') eq '2' }), 'two remain');

done_testing;
