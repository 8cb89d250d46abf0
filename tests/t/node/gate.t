# A node that is not online lets no new session in and serves no replicated
# table, says why, and answers what tells an operator more.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep time);

# A refusal that waited for this timeout would outlast the test
my $c = MtmCluster->new(set => ['multimaster.read_timeout=1h']);
$c->script(1, <<'SQL');
CREATE TABLE shared (a int PRIMARY KEY);
INSERT INTO shared SELECT generate_series(1, 10);
CREATE VIEW shared_view AS SELECT a FROM shared;
CREATE MATERIALIZED VIEW shared_matview AS SELECT 1 AS a;
SET multimaster.share_unlogged_tables = off;
CREATE UNLOGGED TABLE own (a int);
CREATE FUNCTION count_shared() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM shared); END';
CREATE ROLE watcher LOGIN IN ROLE pg_monitor;
GRANT SELECT ON shared TO watcher;
CREATE ROLE guarded LOGIN PASSWORD 'old';
CREATE ROLE barred;
CREATE ROLE outsider LOGIN IN ROLE barred;
CREATE ROLE limited LOGIN CONNECTION LIMIT 0;
SQL
$c->query(1, 'REVOKE CONNECT ON DATABASE template1 FROM PUBLIC');
$c->sync;
{
	my $path = $c->data_directory(1) . '/pg_hba.conf';
	my $rules = $c->query(1, "SELECT pg_read_file('$path')");
	open my $file, '>', $path or die $!;
	print $file "host all guarded,missing all scram-sha-256\nhost mydb +barred all reject\n$rules\n";
	close $file;
	$c->query(1, 'SELECT pg_reload_conf()');
}
my $before = $c->session(1);
my $stale = $c->session(1);
$stale->query('SET multimaster.allow_stale_reads = on');
my $temp = $c->session(1);
$temp->query('CREATE TEMP TABLE mine AS SELECT 1 AS a');

# Libpq, given all nodes, lands on the first that serves
my @ports = map { $c->uri($_) =~ /port=(\d+)/ ? $1 : die $c->uri($_) } $c->nodes;
my ($user) = $c->uri(1) =~ /user=(\w+)/;
sub lands_on
{
	my (@nodes) = @_;
	@nodes = $c->nodes unless @nodes;
	my $list = 'host=' . join(',', ('127.0.0.1') x @nodes) . ' port=' . join(',', @ports[ map { $_ - 1 } @nodes ]);
	my $answer = qx(psql -XAtqc 'SELECT mtm.my_node_id()' '$list dbname=mydb user=$user' 2>&1);
	chomp $answer;
	return $answer;
}
is(lands_on(), 1, 'with all nodes online a list of hosts leads to the first');

# Node 1 is listed twice, so the number of failures shows whether libpq has tried its next host
sub login { my ($options) = @_; return scalar qx(psql -XAtqwc 'SELECT 1' 'host=127.0.0.1,127.0.0.1 port=$ports[0] dbname=mydb user=$user $options' 2>&1); }
sub hosts_tried { my ($options) = @_; return scalar(() = login($options) =~ /FATAL:/g); }
my @denied = ('dbname=unknown', 'dbname=unknown user=watcher', 'user=guarded password=new', 'user=missing password=new', 'user=outsider',
	'dbname=postgres user=unknown', 'dbname=postgres user=barred', 'dbname=postgres user=limited', 'dbname=template1 user=watcher', 'dbname=template0');
poll_until(sub { hosts_tried('user=outsider') }) or timed_out('pg_hba.conf is not reloaded');
is(hosts_tried($_), 1, "the refusal of an online node is final: $_") for @denied;

# --- isolated ------------------------------------------------------------

$c->kill($_) for 2, 3;
ok(poll_until(sub { $c->status_of(1) eq 'isolated' }), 'without the others node 1 is isolated');

my (undef, $error) = $c->try(1, 'SELECT 1');
like($error, qr/FATAL:  this node accepts no sessions: it has no connection to a majority of the cluster/,
	'a new session is refused');
like($error, qr/The node's state is "isolated"/, 'and told the state');
like($error, qr/allow_stale_reads=on/, 'and the way in');

is(hosts_tried($_), 2, "its catalogs may be old, so the next host is tried: $_") for @denied;
is(login('user=missing password=new') =~ s/missing/guarded/gr, login('user=guarded password=new'), 'the answer does not show which roles exist');
like(login("user=guarded password=new $_"), qr/password authentication failed/, "a wrong password is named $_") for '', 'application_name=mtm';
is(login('user=guarded password=old application_name=mtm'), "1\n", 'mtm gets in');
unlink $c->data_directory(1) . '/global/pg_internal.init';
is(login('dbname=postgres user=outsider'), "1\n", 'a valid login to "postgres" works, even as the first after a start');

sub refused
{
	my ($session, $sql, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $start = time;
	my $state = $session->state($sql);
	is($state, '57P03', $name);
	record_speed(time - $start, '<', 5, "refusal on an isolated node: $name, s");
	return;
}
refused($before, 'SELECT count(*) FROM shared', 'a read in an old session');
refused($before, 'SELECT count(*) FROM shared_view', 'through a view');
refused($before, 'SELECT count(*) FROM shared_matview', 'of a materialized view');
refused($before, 'SELECT count_shared()', 'in a function');
refused($before, 'COPY shared TO STDOUT', 'by COPY');
refused($before, 'INSERT INTO shared VALUES (11)', 'a write');
refused($before, 'SELECT 1 FROM shared FOR UPDATE', 'a row lock');
refused($before, 'CREATE TABLE more (a int)', 'a schema change');
refused($before, 'TRUNCATE shared', 'TRUNCATE');

is($before->query('SELECT status FROM mtm.status()'), 'isolated', 'mtm.status() answers');
is($before->query('SELECT count(*) FROM mtm.nodes()'), 3, 'mtm.nodes() answers');
is($before->query("SELECT count(*) FROM pg_class WHERE relname = 'shared'"), 1, 'the catalogs can be read');
is($before->query('SELECT count(*) FROM own'), 0, "the node's own tables as well");
is($temp->query('UPDATE mine SET a = 2 RETURNING a'), 2, 'temporary tables too, and written');

is($stale->query('SELECT count(*) FROM shared'), 10, 'allow_stale_reads: reads are served');
refused($stale, 'INSERT INTO shared VALUES (11)', 'allow_stale_reads: writes are not');
is(($c->try_anyway(1, 'SELECT count(*) FROM shared'))[0], 10, 'allow_stale_reads lets a session in');
{
	my $watcher = $c->uri(1) . ' user=watcher';
	is(`psql -XAtqc 'SELECT status FROM mtm.status()' '$watcher' 2>&1`, "isolated\n", 'a member of pg_monitor is let in');
	like(`psql -XAtqc 'SELECT count(*) FROM shared' '$watcher' 2>&1`, qr/does not serve replicated tables/,
		'but reads no replicated table');
	like(`PGOPTIONS='-c multimaster.allow_stale_reads=off' psql -XAtqc 'SELECT 1' '@{[ $c->uri(1) ]}' 2>&1`,
		qr/accepts no sessions/, 'allow_stale_reads=off asks for nothing');
	is(`PGOPTIONS='--multimaster.allow-stale-reads=1' psql -XAtqc 'SELECT count(*) FROM shared' '@{[ $c->uri(1) ]}' 2>&1`,
		"10\n", 'options in their other form');
}
like(qx(psql -XAtqc 'SELECT 1' '@{[ $c->uri(1) =~ s/dbname=\w+/dbname=postgres/r ]}' 2>&1), qr/^1$/,
	'other databases are open');

# --- and back ------------------------------------------------------------

$c->start($_) for 2, 3;
ok($c->wait_online, 'with the others back node 1 is online');
is($before->query('SELECT count(*) FROM shared'), 10, 'an old session goes on');
is($before->query('INSERT INTO shared VALUES (11) RETURNING a'), 11, 'and writes');
is(($c->try(1, 'SELECT count(*) FROM shared'))[0], 11, 'a new one is let in');

# --- a node that lags behind what it has shown ---------------------------

# Everything that node 3 acknowledged to its clients is there when it serves
# again, although its database had not flushed it
$c->query(3, 'CREATE TABLE progress (a int)');
$c->sync;
for my $round (1 .. 3)
{
	my $s = $c->session(3);
	my $last = 0;
	my $until = time + 1.5;
	while (time < $until)
	{
		$s->query('INSERT INTO progress VALUES (' . ++$last . ')');
	}
	$c->kill(3);
	is(lands_on(3, 2), 2, 'a list of hosts leads elsewhere while node 3 is down');
	$c->start(3);
	my ($seen, $refusals, $refusal) = ('', 0, '');
	my $landed = '';
	poll_until(sub {
		my $node = lands_on(3, 2);
		$landed = $node if $node !~ /^[23]$/;
		my ($rows, $failure) = $c->try(3, 'SELECT max(a) FROM progress');
		if ($failure ne '')
		{
			$refusals++;
			$refusal = $failure unless $failure =~ /^57P03|this node accepts no sessions|the database system is|connection refused/i;
			return 0;
		}
		$seen = $rows;
		return 1;
	});
	is($seen, $last, "round $round: the first session that is let in sees all that was acknowledged ($refusals refused)");
	is($refusal, '', 'and until then sessions are refused, not broken');
	is($landed, '', 'which a list of hosts gets around');
	$c->query(3, 'TRUNCATE progress');
}
ok($c->wait_online, 'all online');
$c->is_identical('at the end');

done_testing();
