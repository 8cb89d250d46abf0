# A silent cut leaves connections at the receiving end that TCP takes for alive;
# each new link must end the one it replaces, or cut after cut a node loses a
# connection slot.  And a name server that does not answer, perhaps because it
# died with a node, must not keep the others from going on.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use FaultNet;
use Test::More;

BEGIN
{
	my $why = FaultNet::enter();
	plan skip_all => $why if $why ne '';
}

use FaultCluster;
use IO::Select;
use MtmCluster;
use Time::HiRes qw(sleep time);

my $c = FaultCluster->new;

# (asked of a node that a busy machine has cut off for a moment, too)
sub receivers
{
	my ($node) = @_;
	my ($n, $error) = $c->try_anyway($node, "SELECT count(*) FROM pg_stat_activity WHERE query ~ '^(link of node|CALL mtm.peer_link)'");
	return $error eq '' ? $n : -1;
}

# How often node 3 has said so
sub said
{
	my ($what) = @_;
	return scalar(() = $c->log(3) =~ /$what/g);
}

# One link is enough to be online; what is cut here are both
sub wait_linked
{
	my ($name, $connections) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { said('connected to node') >= $connections && !grep { receivers($_) < 2 } $c->nodes }), $name);
}

wait_linked('all are linked', 2);
for my $cut (1 .. 2)
{
	my $given_up = said('nothing heard from it');
	$c->{net}->split_into([ 1, 2 ], [3]);
	ok(poll_until(sub { $c->status_of(3) eq 'isolated' }), "cut $cut: node 3 finds itself isolated");

	# until the links are given up: three times the timeout
	ok(poll_until(sub { said('nothing heard from it') >= $given_up + 2 }), "cut $cut: node 3 gives its links up");
	my $connections = said('connected to node');
	$c->{net}->heal;
	ok($c->wait_online, "cut $cut: all online again");
	wait_linked("cut $cut: all are linked", $connections + 2);
}
for my $node ($c->nodes)
{
	ok(poll_until(sub { receivers($node) == 2 }), "node $node has one backend a peer") or diag(receivers($node));
}
ok($c->wait_online, 'all are online');
$c->query(3, 'CREATE TABLE after_cuts (a int PRIMARY KEY)');
$c->everywhere_is('SELECT count(*) FROM after_cuts', '0', 'and the cluster goes on');

# Node 2 does not wait for node 3, which is still online through the leader
if ($c->is_standard)
{
	my $applier = $c->worker_pid(3, 'applier');

	$c->set_leader(1);
	$c->{net}->cut(@$_) for [ 2, 3 ], [ 3, 2 ];
	poll_until(sub { $c->query(2, 'SELECT connected FROM mtm.status()') eq '{1,2}' }) or timed_out('node 2 keeps its link');
	kill 'STOP', $applier;
	$c->query(2, 'CREATE DATABASE tenant');
	open my $login, '-|', 'psql', '-XAtc', 'SELECT current_database()', $c->uri(3) . ' dbname=tenant' or die "psql: $!\n";
	IO::Select->new($login)->can_read(0.5);
	kill 'CONT', $applier;
	is(scalar <$login>, "tenant\n", 'a login finds a database that its node had yet to create');
	close $login;
	$c->{net}->heal;
	ok($c->wait_online, 'the link is back');
}

# --- a host name whose look-up takes as long as nothing else here ---

{
	open my $f, '>', "$c->{dir}/hosts" or die $!;
	print $f "127.0.0.1 localhost\n", $c->{net}->address(3), " db3\n";
	close $f;
	chmod 0644, "$c->{dir}/hosts";
	system('mount', '--bind', "$c->{dir}/hosts", '/etc/hosts') == 0 or die 'mount failed';	# for this test alone
	$c->home->query(1, sprintf q{SELECT mtm.alter_node(3, 'host=db3 port=5432 dbname=%s user=postgres')}, $c->home_name);
	ok($c->wait_online, 'all are online with a host name');
	$c->disk(1, lookup_ms => 3600 * 1000);
	is(($c->try(1, 'ALTER TABLE after_cuts ADD b int'))[1], '', 'DDL needs no lookup of a connected node');
	for my $lookup_s (40, 3600)
	{
		$c->disk($_, lookup_ms => $lookup_s * 1000) for 1, 2;
		$c->kill_server(3);
		sleep 2;
		ok(poll_until(sub { ($c->try($_, 'INSERT INTO after_cuts VALUES (1) ON CONFLICT DO NOTHING'))[1] eq '' }),
			"node $_ commits while a lookup of the lost node takes $lookup_s s") for 1, 2;
		$c->disk($_, lookup_ms => 0) for 1, 2;
		last if $lookup_s == 3600;
		$c->start_server(3);
		ok($c->wait_online, 'and node 3 comes back');
		$c->compare_nodes;
	}
}

done_testing();
