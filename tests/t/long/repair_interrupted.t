# A large repair is killed several times, along with a node, while clients write.  Repeating it
# restores every row, and saves each replaced one exactly once.  A repair also ends a quarantine.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", "$FindBin::Bin/../verify";

use MtmCluster;
use Test::More;
use VerifyRows;

my $ROWS = 10000;
my $mtm = $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm";
my $saved = q{SELECT count(*) FROM mtm.differences WHERE relation = 'public.t'};

sub repair_ok
{
	my ($c, $name) = @_;
	my ($code, $output) = $c->command(qw(cluster repair --yes --max-rows 1 -d), $c->uri(1));
	return is($code, 0, $name) || diag($output);
}

sub interrupt
{
	my ($c, $signal, $node) = @_;
	my $before = $c->query(3, $saved);
	my $pid = open(my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', $mtm, qw(cluster repair t --yes -d), $c->uri(1))
		or die "$mtm: $!";
	poll_until(sub { $c->query(3, $saved) > $before }) or die 'the repair makes no progress';
	kill $signal, $pid;
	$c->kill($node) if $node;
	note <$out>;
	ok(!close $out, "SIG$signal ends the command with a failure");
	$c->start($node) if $node;
	$c->wait_online or die 'the cluster did not recover';
	$c->sync;
	return;
}

for my $mode (qw(synchronous eventual))
{
	my $c = MtmCluster->new(mode => $mode);
	$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int); CREATE TABLE keyless (v int)');
	$c->query(1, "INSERT INTO t SELECT g, g FROM generate_series(1, $ROWS) g; INSERT INTO keyless SELECT v % 2000 FROM t");
	change_alone($c, 3, 'UPDATE t SET v = -v', 'DELETE FROM keyless');
	interrupt($c, 'INT');
	interrupt($c, 'KILL', 3);
	interrupt($c, 'KILL', 1);

	my $stop = start_writers($c, map { [ $_, 0.05, sub {'INSERT INTO keyless VALUES (7)'} ] } 1 .. 3);
	repair_ok($c, "$mode: the next run completes the repair");
	my $expected = $ROWS;
	$expected += $_ for $stop->();
	$c->everywhere_is('SELECT count(*) FROM t WHERE v = id', $ROWS, 'all rows are right');
	$c->everywhere_is('SELECT count(*) FROM keyless', $expected, 'no concurrent insert is lost or doubled');
	is($c->query(3, $saved), $ROWS, 'each replaced row was saved once');

	if ($mode eq 'synchronous')
	{
		change_alone($c, 1, 'DELETE FROM t WHERE id < 3');
		$c->query(2, 'DELETE FROM t WHERE id = 1');
		poll_until(sub { ($c->mtm(qw(node resume 1)))[0] == 8 }) or die 'node 1 was not quarantined';
		repair_ok($c, 'a quarantined node is repaired');
		is(($c->mtm(qw(node resume 1)))[0], 0, 'the other databases are compared') if $c->is_standard;
		ok($c->wait_online, 'and returns to service');
		$c->everywhere_is('SELECT min(id) FROM t', 2, 'with the row that it lacked');
	}
	$c->destroy;
}

done_testing();
