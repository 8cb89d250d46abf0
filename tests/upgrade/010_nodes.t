# Three nodes behind proxies move from the previous release to the present build,
# back, and forward again, one after another, while clients write on all of them; at
# last ALTER EXTENSION UPDATE.  The steps are those of docs/upgrade.md.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmData;
use MtmPage;
use MtmRelease qw(why_not);
use MtmServer qw(pg_program);
use Test::More;
use Time::HiRes qw(time);

plan skip_all => why_not() if why_not();

my $old = MtmRelease->previous;
my $new = MtmRelease->present;
my @proxies = page_steps('Upgrade mtm and the proxy configuration');
my @steps = page_steps('Upgrade each node');
my @update = page_steps('Update the extension');

my @pids;

# pgbench in the background; ->() ends it and returns what it said
sub bench
{
	my ($c, $name, $sql, $uri) = @_;
	my $file = "$c->{dir}.$name";
	open my $f, '>', "$file.sql" or die "$file.sql: $!";
	print $f $sql;
	close $f;
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDOUT, '>', $file or die;
		open STDERR, '>&', \*STDOUT;
		exec pg_program('pgbench'), qw(-n -P 1 -c 3 -T 900 --max-tries 100 -f), "$file.sql", $uri or exit 127;
	}
	push @pids, $pid;
	return sub {
		kill 'TERM', $pid;
		waitpid $pid, 0;
		open my $out, '<', $file or die "$file: $!";
		return do { local $/; <$out> };
	};
}

# Compared while the clients hold still: there is no common state otherwise
sub is_identical
{
	my ($c, $name) = @_;
	kill 'STOP', @pids;
	$c->is_identical($name);
	kill 'CONT', @pids;
	return;
}

my $from = "release $old->{version}";
# a machine that stalls for a second must not look like a lost majority
my $c = $old->cluster(proxy => 1, balance => 'connection', set => [ 'multimaster.heartbeat_recv_timeout=5s', 'wal_level=logical' ]);

load_kinds($c);
$c->query(1, 'CREATE TABLE written (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), client int, node int);
	CREATE TABLE account (client int PRIMARY KEY, balance bigint NOT NULL);
	INSERT INTO account SELECT i, 0 FROM generate_series(0, 7) i');
my @clients = (
	bench($c, 'any', "BEGIN;\nINSERT INTO written (client, node) VALUES (:client_id, mtm.my_node_id());\n"
		. "\\sleep 20 ms\nSELECT nextval('plain_sequence');\nCOMMIT;\n", $c->proxy_uri('any')),
	bench($c, 'writer', "UPDATE account SET balance = balance + 1 WHERE client = :client_id;\n\\sleep 20 ms\n",
		$c->proxy_uri('writer')));
ok(poll_until(sub { $c->query(1, 'SELECT count(DISTINCT node) FROM written') == 3 }), "$from: clients are on all nodes");
page_run($c, $new, 1, @proxies);

for my $way ([ $new, 'forward', 1, 2, 3 ], [ $old, 'back', 3, 1, 2 ], [ $new, 'forward again', 2, 3, 1 ])
{
	my ($to, $name, @nodes) = @$way;
	for my $node (@nodes)
	{
		my $began = time;
		page_run($c, $to, $node, @steps);
		pass(sprintf "$from, $name: node %d has the other build (%.1f s)", $node, time - $began);
		if ($name eq 'forward' && $node == 1 && $old->default_version ne $new->default_version)
		{
			like(($c->try(1, 'ALTER EXTENSION multimaster UPDATE'))[1],
				qr/cannot update extension "multimaster" to version \S+: node \d runs release \Q$old->{version}\E/,
				"$from: no new SQL objects yet");
		}
		# the one that changed, and the next, which did not yet or changed first
		use_everything($c, $_, "$name $node $_") for $node, $node % 3 + 1;
	}
	is_identical($c, "$from, $name: as many rows, the same, on all");
}

page_run($c, $new, 1, @update);
$c->everywhere_is("SELECT extversion FROM pg_extension WHERE extname = 'multimaster'", $new->default_version,
	"$from: the SQL objects are those of the present build");
use_everything($c, $_, "updated $_") for 1, 3;
is(end_prepared($c, 2), '', "$from: what was prepared before is committed");

for my $client (@clients)
{
	my $said = $client->();
	unlike($said, qr/abort|error|FATAL/i, "$from: no client saw an error")
		or diag(join "\n", grep { !/^progress/ } split /\n/, $said);
	unlike($said, qr/, [1-9]\d* failed/, 'and no transaction failed');
}
$c->sync;
cmp_ok($c->query(1, 'SELECT least((SELECT count(*) FROM written), (SELECT sum(balance) FROM account))'), '>', 100, 'many were committed');
$c->is_identical("$from: at the end");

$c->query(1, 'UPDATE account SET balance = balance + 1');
$c->kill(1);
$c->start(1);
ok($c->wait_online, 'a node that crashes finds its place');
$c->is_identical("$from: after a crash");

done_testing;
