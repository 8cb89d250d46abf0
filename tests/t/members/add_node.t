#!/usr/bin/perl
# A node joins the cluster while clients write on all others, and a lost one is
# replaced: nobody's writes stop, and afterwards the new one is a node as any other.
use strict;
use warnings;

use File::Copy qw(copy);
use File::Path qw(remove_tree);
use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);

my $c = MtmCluster->new(nodes => 3, set => [ 'multimaster.log_keep_size=16MB', 'max_prepared_transactions=10' ]);
my $first_port = free_ports(3);
my @made;

sub place { my ($n) = @_; return ("$c->{dir}.new$n", $first_port + $n); }

# Through its socket, where the server's user is let in
sub there { my ($n) = @_; my ($dir, $port) = place($n); return "host=$dir.mtm port=$port user=postgres dbname=mydb"; }
sub conninfo { my ($n) = @_; return 'host=127.0.0.1 port=' . (place($n))[1]; }

sub stop_server
{
	my ($n) = @_;
	run_as_server(pg_program('pg_ctl'), '-D', (place($n))[0], '-m', 'immediate', '-w', '-s', 'stop');
	return;
}

sub start_server
{
	my ($n, $name) = @_;
	my ($dir) = place($n);
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is(system(as_server_user(pg_program('pg_ctl'), '-D', $dir, '-l', "$dir.mtm/server.log", '-w', '-s', 'start')), 0, $name);
}

sub add_node
{
	my ($name, $n, $from) = @_;
	my ($dir, $port) = place($n);
	push @made, $n;
	return mtm_ok($name, 'node', 'add', '--from', $from, '--dir', $dir, '--port', $port, '--host', '127.0.0.1');
}

# The members as node 1 sees them, which may hear of a change a little later
sub members_are
{
	my ($expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $found;
	poll_until(sub {
		$found = $c->query(1, "SELECT string_agg(id || ' ' || kind || ' ' || state, ', ' ORDER BY id) FROM mtm.nodes()");
		$found eq $expected;
	});
	return is($found, $expected, $name);
}

# A failure leaves no member behind
sub refused
{
	my ($name, $conninfo, $pattern) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	like(($c->home->try(1, "SELECT mtm.add_node(\$\$$conninfo\$\$)"))[1], $pattern, $name);
	return members_are('1 node online, 3 node online, 4 node online', 'and no member is left of it');
}

$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY, what text)');
$c->query(1, "INSERT INTO t (what) SELECT 'before' FROM generate_series(1, 100)");
$c->query(1, 'SELECT lo_from_bytea(0, \'before\')');
$c->query(1, 'CREATE TABLE own (a int)');
$c->query(1, "SELECT mtm.make_table_local('own')");
$c->query(2, 'INSERT INTO own VALUES (2)');
$c->script(3, "BEGIN;\nINSERT INTO t VALUES (1000000, 'prepared');\nPREPARE TRANSACTION 'before';\n");

# --- while everybody writes ----------------------------------------------

my $load = $c->start_load('bank', seconds => 300);
like(add_node('a node joins', 0, $c->uri(2)), qr/node 4 is online/, 'as node 4');
$load->('end');
MtmCluster::load_is_fine($load->(), 'the others worked all the time');
$c->{uris}[3] = conninfo(0) . ' user=postgres dbname=mydb';
$c->{nodes} = 4;
is($c->query(4, 'SELECT * FROM own'), '2', 'local tables have the rows of the node that was copied');
$c->query(1, 'DROP TABLE own');
$c->is_identical('after it joined');
members_are('1 node online, 2 node online, 3 node online, 4 node online', 'all are nodes');
$c->everywhere_is("SELECT count(*) FROM pg_roles WHERE rolname LIKE 'standby%'", '0', 'the role of the copy is gone');
is($c->query(2, 'SELECT count(*) FROM pg_replication_slots'), '0', 'and its slot');

MtmCluster::load_is_fine($c->load('bank', seconds => load_seconds(0.3)), 'it takes writes as the others do');
$c->query($_, "INSERT INTO t (what) SELECT 'after' FROM generate_series(1, 100)") for $c->nodes;
$c->query(4, "COMMIT PREPARED 'before'");
$c->query(4, "SELECT lo_from_bytea(0, 'after')");
$c->everywhere_is('SELECT count(*), count(DISTINCT id), max(id) FROM t', '501|501|1000000',
	'no number comes twice, and what was prepared before is committed through it');
$c->everywhere_is('SELECT count(*) FROM pg_largeobject_metadata', '2', 'large objects');
$c->is_identical('after it was written to');

# --- it counts: with one of four down, a majority needs all others --------

$c->kill(2);
ok(poll_until(sub { ($c->try(1, "INSERT INTO t (what) VALUES ('without node 2')"))[1] eq '' }),
	'its vote makes a majority');

# --- a lost node is replaced, by a copy of the newcomer -------------------

my ($code, $text);
ok(poll_until(sub { ($code, $text) = $c->mtm('node', 'drop', 2); $code == 0 }), 'the lost node is dropped') or diag($text);
$c->start(2);
ok(poll_until(sub { $c->status_of(2) eq 'isolated' }), 'should it come back, it finds nobody');
refused('it does not come back', $c->home->uri(2), qr/^42710: .*already node 2/);

my ($dir, $port) = place(1);
push @made, 1;
refused('a server that does not answer', conninfo(1), qr/^08001: could not connect to the new node/);
mtm_ok('a standby of node 4', 'standby', 'create', '--from', $c->uri(4), '--dir', $dir, '--port', $port);
refused('another database', conninfo(1) . ' dbname=postgres',
	$c->is_standard ? qr/^22023: .*a database other than "home"/ : qr/^55000: .*not a copy of a node/);

my $copied_from = slurp("$dir/pg_multimaster/copied_from");
sub say_copied_from
{
	open my $f, '>', "$dir/pg_multimaster/copied_from" or die $!;
	print $f @_;
	close $f;
	return;
}
say_copied_from($copied_from =~ s/^cluster = \K\w{8}/00000000/mr);
refused('a copy of another cluster\'s node', conninfo(1), qr/^55000: .*not a copy of a node of this cluster/);
say_copied_from($copied_from);

# What it has must be followed by what the others keep
my $primary = psql_ok(there(1), "SELECT quote_literal(current_setting('primary_conninfo'))");
psql_ok(there(1), "ALTER SYSTEM SET primary_conninfo = ''", 'SELECT pg_reload_conf()');
ok(poll_until(sub { psql_ok(there(1), 'SELECT count(*) FROM pg_stat_wal_receiver') eq '0' }), 'the standby follows no more');
$c->query(1, 'CREATE TABLE bulk (a int, b text)');
my $position = psql_ok(there(1), 'SELECT mtm.applied_index()');
ok(poll_until(sub {
	$c->query(1, "SET multimaster.writeset_compression = off; INSERT INTO bulk SELECT i, repeat(md5(i::text), 30) FROM generate_series(1, 8000) i");
	my ($leader) = $c->query(1, 'SELECT leader_id FROM mtm.status()');
	$c->query($leader, 'SELECT log_first FROM mtm.status()') > $position + 1;
}), 'the others forget what comes next');
refused('a copy that is too old', conninfo(1), qr/^55000: the copy is too old/);
psql_ok(there(1), "ALTER SYSTEM SET primary_conninfo = $primary", 'SELECT pg_reload_conf()');
my $token = $c->script(1, "DROP TABLE bulk;\nSELECT mtm.last_commit();");
is(psql_ok(there(1), "SELECT mtm.wait_for($token, '$TIMEOUT s')"), 't', 'it follows again');

# A crash before the end of recovery leaves the standby that it was
stop_server(1);
copy("$dir/pg_multimaster/copied_from", "$dir/pg_multimaster/node") or die $!;
start_server(1, 'a standby that was to become a node starts anew');
is(psql_ok(there(1), 'SELECT status FROM mtm.status()'), 'standby', 'and is a standby');
ok(!-e "$dir/pg_multimaster/node" && slurp("$dir/pg_multimaster/copied_from") eq $copied_from, 'of the same node');

# Who adds it disappears in the middle: when the leader has the new member, and
# when that one is a learner
my $leader = $c->query(1, 'SELECT leader_id FROM mtm.status()');
my $full = $c->query(1, "SELECT regexp_replace(conninfo, 'port=\\d+', 'port=$port') FROM mtm.nodes() WHERE is_self");
my $answer = $c->home->query($leader, "SELECT mtm.change_member(5, 'newcomer', '$full')");
my (undef, undef, $index, $term, $members) = split / /, $answer;
ok(poll_until(sub { !grep { $c->query($_, 'SELECT kind FROM mtm.nodes() WHERE id = 5') ne 'learner' } 1, 3 }),
	'a learner that does not know it');
my $cluster = $c->query(1, 'SELECT cluster_id FROM mtm.status()');
psql_ok(there(1) . ' dbname=' . $c->home_name, "SELECT mtm.node_join('$cluster', 5, '\\x$members', $index, $term)");
ok(poll_until(sub { ($c->query(1, 'SELECT state FROM mtm.nodes() WHERE id = 5')) eq 'catchup' }), 'a learner that catches up');
stop_server(1);
remove_tree("$dir/pg_multimaster/log");
start_server(1, 'it crashes before it has got any log');
($code, $text) = psql(conninfo(1) . ' user=postgres dbname=mydb', 'SELECT 1');
like($text, qr/accepts no sessions/, 'and serves nobody');
is($c->home->query(3, "SELECT mtm.add_node('" . conninfo(1) . "')"), '5', 'the same call again completes it');
members_are('1 node online, 3 node online, 4 node online, 5 node online', 'these are the members');
$c->{uris}[1] = conninfo(1) . ' user=postgres dbname=mydb';
MtmCluster::load_is_fine($c->load('bank', seconds => load_seconds(0.3)), 'all four take writes');
$c->is_identical('with the replacement');

# A crash of the new one is a crash as any other's
stop_server(1);
$c->query(1, "INSERT INTO t (what) VALUES ('without node 5')");
start_server(1, 'the new node starts after a crash');
ok($c->wait_online, 'and is online again');
$c->is_identical('after its crash');

# The final comparison needs the servers.
done_testing();
stop_server($_) for @made;
