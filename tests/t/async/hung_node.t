# DDL needs every node of an asynchronous cluster.  If one is slow or hangs, the statement ends at its timeout,
# and the other nodes can use the table again.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use Time::HiRes qw(time);

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');
$c->query(1, <<'SQL');
CREATE TABLE t (id int PRIMARY KEY);
INSERT INTO t VALUES (0);
CREATE FUNCTION slow(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
	'BEGIN PERFORM pg_sleep(600) WHERE mtm.my_node_id() = 2; RETURN n; END';
SQL
$c->sync;
my ($ddl, $holder) = map { $c->session($_) } 1, 2;

$holder->query('BEGIN; INSERT INTO t VALUES (2)');
$ddl->query("SET multimaster.ddl_timeout = '4s'");
$ddl->send('ALTER TABLE t ADD c int');
$c->wait_until_waits($ddl, "pid IN (SELECT pid FROM mtm.waits WHERE wait_event = 'MultimasterLock' AND awaited_node = 2)");
$c->kill(2, 'STOP');
my $began = time;
my (undef, $error) = $ddl->receive;
record_speed(time - $began, '<', 12, 'DDL with a timeout of 4 s gives up on a hung node, s');
like($error, qr/^55P03: .*on node 2/, 'DDL that waits for a lock on a hung node ends, and names that node');
is($ddl->state('INSERT INTO t VALUES (1)'), '', 'the table is free again');
$c->kill(2, 'CONT');
$holder->query('COMMIT');
$c->everywhere_is('SELECT array_agg(t ORDER BY id) FROM t', '{(0),(1),(2)}', 'no node has the column');

$ddl->query("RESET multimaster.ddl_timeout; SET statement_timeout = '2s'");
is($ddl->state('CREATE INDEX ON t (slow(id))'), '57014', 'statement_timeout covers the execution on the other node');
is($holder->state('INSERT INTO t VALUES (3)'), '', '... which stops executing it');
$c->everywhere_is("SELECT count(*) FROM pg_indexes WHERE tablename = 't'", 1, 'no node has the index');

# --- a node that cannot write its files for a while, as on a full disk

my $files = $c->data_directory(1) . '/pg_multimaster';
chmod 0500, $files;
ok(poll_until(sub { $c->log(1) =~ /(?:could not maintain the journal.*){2}/s }), 'the applier keeps trying');
chmod 0700, $files;
$c->query($_, "INSERT INTO t VALUES (10 + $_)") for $c->nodes;
$c->everywhere_is('SELECT sum(id) FROM t WHERE id > 10', 23, 'then the node commits and merges again');

done_testing();
