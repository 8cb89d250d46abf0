# Three nodes insert into tables with serial, identity and cached-sequence keys
# at once, while one of them is killed and comes back: no duplicate key error.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep time);

my $c = MtmCluster->new(nodes => 3);
$c->query(1, 'CREATE TABLE a (id serial PRIMARY KEY, node int)');
$c->query(1, 'CREATE TABLE b (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, node int)');
$c->query(1, "CREATE SEQUENCE cs CACHE 10 INCREMENT BY -2; CREATE TABLE d (id bigint PRIMARY KEY DEFAULT nextval('cs'), node int)");
$c->sync;

# A client: reconnects when its server is gone, and tells the errors it met
sub client
{
	my ($node, $seconds, $out) = @_;
	my $until = time + $seconds;
	my ($commits, %errors) = (0);
	my $goes_on = sub { time < $until + ($commits < 4 ? $TIMEOUT : 0) };
	while ($goes_on->())
	{
		my $s = eval { $c->session($node) };
		if (!$s)
		{
			sleep 0.2;
			next;
		}
		while ($goes_on->())
		{
			my $state = eval { $s->state("BEGIN; INSERT INTO a (node) VALUES ($node); INSERT INTO b (node) SELECT $node FROM generate_series(1, 3); INSERT INTO d (node) VALUES ($node); COMMIT") };
			last unless defined $state;
			$state eq '' ? $commits++ : $errors{$state}++;
			if ($state ne '')
			{
				last unless defined eval { $s->state('ROLLBACK') };
				last if $state =~ /^(lost|57P|08)/;
			}
		}
		eval { $s->close } if $s->can('close');
		sleep 0.1;
	}
	print $out join(' ', $node, $commits, map { "$_=$errors{$_}" } sort keys %errors), "\n";
	return;
}

my $seconds = load_seconds(1.2);
my @clients;
for my $node ($c->nodes, $c->nodes)
{
	pipe(my $in, my $out) or die "pipe: $!";
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		close $in;
		$out->autoflush(1);
		client($node, $seconds, $out);
		require POSIX;
		POSIX::_exit(0);
	}
	close $out;
	push @clients, { pid => $pid, in => $in };
}
sleep $seconds * 0.3;
$c->kill(2);
sleep 1;
$c->start(2);

my ($commits, %errors) = (0);
for my $client (@clients)
{
	my ($node, $n, @errors) = split ' ', readline($client->{in}) // '0 0';
	waitpid $client->{pid}, 0;
	$commits += $n;
	/(.*)=(\d+)/ and $errors{$1} += $2 for @errors;
	note("client of node $node: $n commits, @errors");
}
cmp_ok($commits, '>', 20, 'the clients have done something');
is($errors{23505} // 0, 0, "no duplicate key in $commits commits");
ok($c->wait_online, 'all online');
$c->sync;
my $rows = $c->query(1, 'SELECT count(*) FROM a');
cmp_ok($rows, '>=', $commits, "all commits are there");
for my $node ($c->nodes)
{
	is($c->query($node, 'SELECT count(DISTINCT id) = count(*) FROM d'), 't', "node $node: keys are unique");
	is($c->query($node, 'INSERT INTO a (node) VALUES (0) RETURNING node'), '0', "node $node goes on");
}
$c->is_identical('after the load');

done_testing();
