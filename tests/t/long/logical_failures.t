# Logical replication into and out of a cluster whose nodes are killed, paused and switched over.  All nodes and an outside
# publisher are written, in tables without a key.  A stock subscriber, pg_recvlogical with wal2json, and the JDBC driver read
# failover slots through HAProxy.  The expected rows are those that the writers saw acknowledged.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(max);
use MtmCluster qw(poll_until);
use MtmCommand qw(psql_ok slurp);
use MtmServer qw(pg_program short_tempdir);
use MtmSession;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

my $FAULTS = $ENV{MTM_TEST_FAULTS} // 6;
my $SECONDS_APART = 20;
my $PAUSE_SECONDS = 6;

my $dir = short_tempdir();
my $c = MtmCluster->new(proxy => 1, set => [ 'wal_level=logical', 'multimaster.failover_slots=on', 'max_slot_wal_keep_size=4GB' ]);
my $stock = MtmServer->new(conf => [ 'wal_level = logical', 'fsync = off' ]);
my $outside = MtmSession->new($stock->uri);

# HAProxy's port for the writer
my $port = $c->{port} + 7;
my $front = "host=127.0.0.1 port=$port user=postgres dbname=mydb connect_timeout=3";
my (@writers, @readers);

END { local $?; kill 'KILL', @writers, @readers; }

sub spawn
{
	my ($name, $code) = @_;
	my $pid = fork // die "fork: $!";
	return $pid if $pid;
	open STDOUT, '>', "$dir/$name" or POSIX::_exit(1);
	open STDERR, '>', "$dir/$name.errors" or POSIX::_exit(1);
	STDOUT->autoflush(1);
	eval { $code->(); 1 } or print STDERR $@;
	return POSIX::_exit(0);
}

# Prints the acknowledged numbers.  A transaction has two, and no number is tried twice.
sub write_rows
{
	my ($uri, $table, $n) = @_;
	local $SIG{PIPE} = 'IGNORE';
	until (-e "$dir/stop")
	{
		open my $psql, '|-', pg_program('psql'), qw(-XAtq -v ON_ERROR_STOP=1 -d), $uri or die "psql: $!";
		for (1 .. 100)
		{
			my @rows = ($n + 1, $n + 2);
			$n += 2;
			print $psql "INSERT INTO $table SELECT unnest(ARRAY[$rows[0], $rows[1]]) FROM pg_sleep(0.04);\n\\echo @rows\n";
		}
		close $psql or sleep 0.5;
	}
	return;
}

sub writer
{
	my $writer;
	poll_until(sub { ($writer) = grep { ($c->try($_, 'SELECT mtm.is_writer()'))[0] eq 't' } $c->nodes }) or die 'no writer';
	return $writer;
}

# Recent minor releases use only the output plugins that are listed
for my $node (grep { $c->query($_, "SELECT current_setting('output_plugin_libraries', true)") } $c->nodes)
{
	psql_ok($c->uri($node), 'ALTER SYSTEM SET output_plugin_libraries = pgoutput, test_decoding, wal2json', 'SELECT pg_reload_conf()');
}

my $schema = 'CREATE TABLE outgoing (n int); CREATE TABLE incoming (n int); CREATE TABLE marks (mark int)';
$outside->query("$schema; CREATE PUBLICATION inward FOR TABLE incoming");
$c->query(1, "$schema; CREATE PUBLICATION outward FOR TABLE outgoing, marks");
poll_until(sub { eval { psql_ok($front, 'SELECT 1') } }) or die 'HAProxy has no writer';
psql_ok($front, map { "SELECT pg_create_logical_replication_slot($_)" } "'json', 'wal2json'", "'jdbc', 'test_decoding'");

for my $node ($c->nodes)
{
	push @writers, spawn("node$node", sub { write_rows($c->uri($node), 'outgoing', $node * 100_000_000) });
}
push @writers, spawn('publisher', sub { write_rows($stock->uri, 'incoming', 0) });
push @readers, spawn('json', sub { exec pg_program('pg_recvlogical'), '-d', $front, qw(-S json --start -f - -s 1 -F 1 -o format-version=2) });
push @readers, spawn('jdbc', sub {
	exec qw(java -cp /usr/share/java/postgresql.jar), "$FindBin::Bin/SlotReader.java", "jdbc:postgresql://127.0.0.1:$port/mydb?user=postgres", 'jdbc';
});
$outside->query("CREATE SUBSCRIPTION reports CONNECTION '$front' PUBLICATION outward");
$c->query(2, "CREATE SUBSCRIPTION move_in CONNECTION '@{[ $stock->uri ]}' PUBLICATION inward");

# Commits a row on that node, and waits until the subscriber has it
my $mark = 0;

sub subscriber_follows
{
	my ($node) = @_;
	return poll_until(sub { ($c->try($node, 'INSERT INTO marks VALUES (' . ++$mark . ')'))[1] eq '' })
		&& poll_until(sub { $outside->query("SELECT count(*) FROM marks WHERE mark = $mark") });
}

ok(subscriber_follows(1), 'the subscriber starts');
my @delays;
for my $fault (1 .. $FAULTS)
{
	my $kind = (qw(switchover kill pause))[ $fault % 3 ];
	my $hits_writer = $fault % 5 != 0;
	my $victim = $hits_writer ? writer() : writer() % 3 + 1;
	my $began = time;

	if ($kind eq 'switchover')
	{
		my ($code, $text) = $c->mtm('switchover', '--from', $victim);
		is($code, 0, "switchover from node $victim") or diag($text);
	}
	else
	{
		$c->kill($victim, $kind eq 'kill' ? 'KILL' : 'STOP');
	}
	ok(subscriber_follows($victim % 3 + 1), "fault $fault: the subscriber continues after the $kind of node $victim") or last;
	push @delays, time - $began if $hits_writer;
	sleep max(0, $began + $PAUSE_SECONDS - time);

	if ($kind eq 'switchover') { $c->mtm('node', 'undrain', $victim); }
	elsif ($kind eq 'kill') { $c->start($victim); }
	else { $c->kill($victim, 'CONT'); }
	$c->wait_online or die "node $victim does not return";
	sleep max(0, $began + $SECONDS_APART - time);
}
@delays = sort { $a <=> $b } @delays;
note(sprintf 'from a fault of the writer to a new row on the subscriber: median %.1f s, longest %.1f s', @delays[ $#delays / 2, -1 ]);

mkdir "$dir/stop" or die $!;
waitpid pop @writers, 0 while @writers;

sub receives
{
	my ($who, $expected, $may_repeat, $read) = @_;
	my (%count, @missing);
	poll_until(sub {
		sleep 1;
		%count = ();
		$count{$_}++ for $read->();
		@missing = grep { !$count{$_} } @$expected;
		return !@missing;
	});
	my $repeated = grep { $_ > 1 } values %count;
	is(scalar @missing, 0, "$who misses none of " . @$expected . ' rows') or diag("the first is $missing[0]");
	return $may_repeat ? note("$who got $repeated rows more than once") : is($repeated, 0, 'and has none twice');
}

my @published = split ' ', slurp("$dir/publisher");
my @acknowledged = map { split ' ', slurp("$dir/node$_") } $c->nodes;
ok(-s "$dir/$_", "$_ was written") for 'publisher', map { "node$_" } $c->nodes;
for my $node ($c->nodes)
{
	receives("node $node", \@published, 0, sub { split ' ', $c->query($node, 'TABLE incoming') });
}
receives('the subscriber', \@acknowledged, 0, sub { split ' ', psql_ok($stock->uri, 'TABLE outgoing') });
receives('pg_recvlogical', \@acknowledged, 1, sub { slurp("$dir/json") =~ /"table":"outgoing".*?"value":(\d+)/g });
receives('the JDBC reader', \@acknowledged, 0, sub { slurp("$dir/jdbc") =~ /^table public.outgoing: INSERT: n\[integer\]:(\d+)/mg });

my $summary = 'SELECT count(*), sum(n) FROM outgoing';
ok(subscriber_follows(1), 'the subscriber is up to date');
$c->everywhere_is($summary, $outside->query($summary), 'and also agrees on the rows whose outcome was unknown');
diag(map { slurp("$dir/$_.errors") } 'json', 'jdbc') unless Test::More->builder->is_passing;

done_testing;
