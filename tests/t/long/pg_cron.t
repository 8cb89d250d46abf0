# The examples of docs/jobs.md: a job runs once a minute, also after the writer has crashed,
# and a change of the schedule reaches every scheduler.  Copies of a server run no jobs.  Takes about six minutes.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use IO::Socket::INET;
use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program run_as_server);
use Test::More;

# --- a subscriber and a restored copy, with the settings of migrate.md and backup.md ---

sub settings { return map { split /\n/ } slurp("$FindBin::Bin/../../../docs/$_[0]") =~ /^```ini\n(.*?)^```/msg; }
sub runs_on { return psql_ok($_[0]->uri('shop'), "SELECT count(*) FROM runs WHERE port = '$_[1]{port}'"); }

my $http = free_ports(1);

sub listening { return defined IO::Socket::INET->new("127.0.0.1:$http"); }

my @conf = ("shared_preload_libraries = 'multimaster,pg_cron'", 'cron.use_background_workers = on',
	"cron.database_name = 'shop'", 'max_worker_processes = 16', 'fsync = off');
my $source = MtmServer->new(conf => [ @conf, 'wal_level = logical', "multimaster.http_port = $http" ]);
my $subscriber = MtmServer->new(conf => \@conf);
my $copy = MtmServer->new(stopped => 1);

psql_ok($_->uri, 'CREATE DATABASE shop') for $source, $subscriber;
psql_ok($_->uri('shop'), 'CREATE EXTENSION pg_cron', "CREATE TABLE runs (port text DEFAULT current_setting('port'))") for $source, $subscriber;
$subscriber->append_conf(settings('migrate.md'));
$subscriber->restart;
psql_ok($source->uri('shop'), "SELECT cron.schedule('* * * * *', 'INSERT INTO runs DEFAULT VALUES')", 'CREATE PUBLICATION p FOR ALL TABLES');
psql_ok($subscriber->uri('shop'), "CREATE SUBSCRIPTION s CONNECTION '" . $source->uri('shop') . "' PUBLICATION p");
ok(poll_until(sub { psql_ok($subscriber->uri('shop'), 'SELECT count(*) FROM cron.job') }), 'the job is copied');
$subscriber->restart;    # would make the scheduler read it

run_as_server('rm', '-r', $copy->{data});
run_as_server(pg_program('pg_basebackup'), '-d', $source->uri('shop'), '-D', $copy->{data}, '-c', 'fast', '-N');
$copy->append_conf("port = $copy->{port}", settings('backup.md'));
$copy->start;

my $before = runs_on($source, $source);
ok(poll_until(sub { sleep 2; runs_on($subscriber, $source) >= $before + 2 }), "the source's runs are replicated");
is(runs_on($subscriber, $subscriber), 0, 'the subscriber runs no job');
is(runs_on($copy, $copy), 0, 'nor does the copy');

ok(listening(), 'the source has an HTTP endpoint');
psql_ok($subscriber->uri('shop'), 'DROP SUBSCRIPTION s');
$source->stop;
ok(!happens_within(15, \&listening), 'the copy does not take over its port');
$_->stop for $subscriber, $copy;

# --- jobs.md ---

my @examples = slurp("$FindBin::Bin/../../../docs/jobs.md") =~ /^```\w+\n(.*?)^```/msg;

sub example { my ($text) = @_; return (grep { index($_, $text) >= 0 } @examples)[0] // die "no example contains $text"; }

my $c = MtmCluster->new(nodes => 3,
	set => [ 'multimaster.heartbeat_recv_timeout=5s', map { tr/ '//dr } split /\n/, example('cron.database_name') ]);

# Waits until these nodes have finished the jobs of a minute that has not begun yet.  Returns who purged in it.
sub next_round
{
	my (@nodes) = @_;
	my $minute = $c->query($nodes[0], "SELECT date_trunc('minute', now() + '63 s')");
	for my $node (@nodes)
	{
		my $sql = "SELECT count(*) >= (SELECT count(*) FROM cron.job) AND bool_and(status = 'succeeded')
			AND now() > '$minute'::timestamptz + '3 s' FROM cron.job_run_details WHERE start_time >= '$minute'";
		poll_until(sub { sleep 1; $c->query($node, $sql) eq 't' })
		  or die "node $node has not run its jobs:\n", $c->query($node, 'TABLE cron.job_run_details'), $c->log($node);
	}
	return $c->query($nodes[0], "SELECT string_agg(node::text, ',') FROM purges WHERE at >= '$minute'");
}

sub writer
{
	my (@nodes) = @_;
	my $writer;
	poll_until(sub { ($writer) = grep { (($c->try_anyway($_, 'SELECT mtm.is_writer()'))[0] // '') eq 't' } @nodes }) or die 'no writer';
	return $writer;
}

$c->set_leader(1);
psql_ok($c->uri(2), 'CREATE TABLE purges (node int, at timestamptz)', 'CREATE TABLE bills (day date)',
	"CREATE FUNCTION purge_sessions() RETURNS void LANGUAGE sql AS 'INSERT INTO purges VALUES (mtm.my_node_id(), now())'",
	"CREATE PROCEDURE bill_customers() LANGUAGE sql AS 'INSERT INTO bills VALUES (current_date)'",
	map { example($_) } 'billed_days', 'CREATE EXTENSION');
psql_ok($c->uri(2), example('cron.schedule'));
psql_ok($c->uri(2), 'CREATE ROLE app LOGIN', example('GRANT DELETE'));
is(psql_ok($c->uri(2) . ' user=app', "SELECT FROM cron.schedule('own', '0 0 1 1 *', 'SELECT')", 'DELETE FROM cron.job RETURNING jobname') =~ s/^\s+//r,
	'own', 'another role deletes only its own jobs');
is(next_round(1 .. 3), 1, 'only the writer does the work');

for my $node ($c->nodes)
{
	local @ENV{qw(PGHOST PGPORT PGUSER)} = ('127.0.0.1', $c->{port} + $node - 1, 'postgres');
	is(system('sh', '-c', example('psql') . 'exit 7') >> 8, $node == 1 ? 7 : 0, "the shell example on node $node");
}

$c->kill(1);
my $writer = writer(2, 3);
is(next_round(2, 3), $writer, 'after a crash, only the new writer does');

$c->start(1);
ok($c->wait_online, 'the node returns');
psql_ok($c->uri(1), example('DELETE FROM'));
is(next_round(1 .. 3), '', 'a job that was deleted through another node no longer runs');
is($c->query(1, 'SELECT max(n) FROM (SELECT count(*) AS n FROM bills GROUP BY day) days'), 1, 'each day was billed once');
$c->query(1, 'DELETE FROM cron.job');

done_testing();
