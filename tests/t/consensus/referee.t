# Two nodes and a referee, with clients on both nodes: servers are stopped,
# killed and paused, links are cut.  Whoever is left with a majority goes on,
# whoever is not commits nothing, nothing acknowledged is lost, and all is well
# again without anybody's help.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep time);

my $c = MtmCluster->new(referee => 1);
my $value = 0;
my @acknowledged;

$c->query(1, 'CREATE TABLE witness (a int PRIMARY KEY)');
my $referee = '';
poll_until(sub { ($referee = $c->query('referee', 'SELECT node_id, status, connected FROM referee.status()')) =~ /\{1,2,3\}/ });
is($referee, '3|online|{1,2,3}', 'the referee is member 3');
is($c->query(1, 'SELECT string_agg(kind, \' \' ORDER BY id) FROM mtm.nodes()'), 'node node referee',
	'and the nodes show it');
is($c->query('referee', "SELECT count(*) FROM pg_class WHERE relname = 'witness'"), '0', 'it has no table');

sub insert
{
	my ($node) = @_;
	my (undef, $error) = $c->try($node, 'INSERT INTO witness VALUES (' . ++$value . ')');
	push @acknowledged, $value if $error eq '';
	return $error;
}

# The node takes writes again by itself
sub goes_on
{
	my ($node, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { insert($node) eq '' }), $name) || diag($c->status_of($node));
}

# For some seconds no write succeeds
sub refuses
{
	my ($node, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $until = time + 3;
	my @errors;
	do { push @errors, insert($node) } while (time < $until && $errors[-1] ne '');
	isnt($errors[-1], '', $name);
	return like($errors[-1], qr/57P03|08007|majority|lost/, 'and says so');
}

sub all_well
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	ok($c->wait_online($c->nodes, 'referee'), "$name: all online")
		or diag(join ', ', map { "$_: " . $c->status_of($_) } $c->nodes, 'referee');
	$c->everywhere_is('SELECT count(*) FROM witness WHERE a IN (' . join(',', 0, @acknowledged) . ')',
		scalar(@acknowledged), "$name: all that was acknowledged is there");
	return;
}

# Clients with an invariant on both nodes while the code does harm
sub under_load
{
	my ($name, $harm) = @_;
	my $load = $c->start_load('set', seconds => 5, reconnect => undef, isolation => 'rc');
	$harm->();
	MtmCluster::load_is_fine($load->(), "$name: no insertion is lost");
	all_well($name);
	return;
}

under_load('neighbour restart', sub {
	$c->stop(2);
	goes_on(1, 'neighbour restart: the other node goes on');
	$c->start(2);
});

under_load('neighbour crash', sub {
	$c->kill(2);
	goes_on(1, 'neighbour crash: the other node goes on');
	$c->start(2);
});

under_load('double failure', sub {
	for my $victim (1, 2)
	{
		$c->kill($victim);
		goes_on(3 - $victim, "double failure: node $victim crashes, the other goes on");
		$c->start($victim);
		ok($c->wait_online($victim), "double failure: node $victim is back");
	}
});

# The referee is a member like others: without it two nodes go on
under_load('referee crash', sub {
	$c->kill('referee');
	goes_on($_, "referee crash: node $_ goes on") for $c->nodes;
	$c->start('referee');
});

# What the winner won outlasts its restart and its crash
for my $how ('stop', 'kill')
{
	$c->kill(2);
	goes_on(1, "winner: goes on without node 2 ($how)");
	$c->$how(1);
	$c->start(1);
	goes_on(1, "winner: goes on again after its $how, while node 2 is still down");
	$c->start(2);
	all_well("winner after $how");
}

# One that missed something cannot go on alone, without the referee
{
	$c->stop(2);
	goes_on(1, 'one after the other: the first is down, the second goes on');
	my $missed = $value;
	$c->stop(1);
	$c->stop('referee');
	$c->start(2);
	refuses(2, 'one after the other: the loser alone takes no write');
	$c->start('referee');

	# the referee has in its log what node 2 missed
	goes_on(2, 'winner down: the loser and the referee go on');
	is($c->query(2, "SELECT count(*) FROM witness WHERE a = $missed"), '1',
		'winner down: with what only the winner had applied');
	$c->start(1);
	all_well('one after the other');
}

# The same under load, by crashes, and the winner comes back to a newer log
under_load('winner crash', sub {
	$c->kill(2);
	goes_on(1, 'winner crash: the winner goes on');
	$c->kill(1);
	$c->start(2);
	goes_on(2, 'winner crash: the loser and the referee go on');
	$c->start(1);
});

# A referee may lead for a moment, never for longer
ok(poll_until(sub { ($c->try(1, 'SELECT leader_id FROM mtm.status()'))[0] =~ /^[12]$/ }), 'a node leads');

# --- hangs and links -----------------------------------------------------

under_load('node 2 hangs', sub {
	$c->kill(2, 'STOP');
	goes_on(1, 'node 2 hangs: node 1 goes on');
	$c->kill(2, 'CONT');
});

# Processes at the receiving end of a link: nothing gets through while they are
# stopped, and neither side is told
sub link_pids
{
	my ($to, $from) = @_;
	return split /\n/, $c->query($to, "SELECT pid FROM pg_stat_activity WHERE query = 'link of node $from'");
}

sub cut
{
	my ($name, $check, @links) = @_;
	my @pids;

	# a node is online as soon as it has a majority; its other links may come later
	ok(poll_until(sub {
		my @found = map { [ link_pids(@$_) ] } @links;
		@pids = map { @$_ } @found;
		return !grep { @$_ != 1 } @found;
	}), "$name: links found") or diag("@pids");
	kill 'STOP', @pids;
	$check->();
	kill 'CONT', @pids;
	return;
}

under_load('partition', sub {
	cut('node 2 cut off', sub { sleep 1.5; goes_on(1, 'node 2 cut off: node 1 goes on') },
		[ 1, 2 ], [ 2, 1 ], [ 'referee', 2 ], [ 2, 3 ]);
});
under_load('partition of the nodes', sub {
	cut('nodes cut off from each other', sub {
		ok(poll_until(sub { insert(1) eq '' || insert(2) eq '' }), 'nodes cut off from each other: one goes on');
	}, [ 1, 2 ], [ 2, 1 ]);
});

$c->is_identical('at the end');
done_testing();
