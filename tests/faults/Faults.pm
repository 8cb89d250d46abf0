# What can go wrong, and how it is made right again.
#
# A fault is a hash: name; nodes => the fewest it makes sense with; majority =>
# it takes service from a majority or all, for as long as it lasts; strike =>
# code that does it and says what it did ("node 2"); heal => code that ends it.
# Both get the cluster and the seconds that it shall last.
#
#	for my $fault (Faults::pick($rand, $c)) { ... }
#	Faults::heal_all($c);
package Faults;

use strict;
use warnings;

use MtmCluster;
use Time::HiRes qw(sleep time);

use constant { EIO => 5, ENOSPC => 28 };

sub any { my ($c) = @_; return 1 + int rand $c->{nodes}; }

# The leader as often as all others together
sub victim
{
	my ($c) = @_;
	if (rand() < 0.5)
	{
		my $leader = $c->leader;
		return $leader if defined $leader;
	}
	return any($c);
}

sub shuffled
{
	my @list = @_;
	for my $i (reverse 1 .. $#list)
	{
		my $j = int rand($i + 1);
		@list[ $i, $j ] = @list[ $j, $i ];
	}
	return @list;
}

sub kill_process
{
	my ($c, $node, $what, $condition) = @_;
	my $pid = $c->process_like($node, $condition) // return "no $what on node $node to kill";
	MtmCluster::expect_kills();
	CORE::kill('KILL', $pid);
	return "a $what of node $node";
}

sub others { my ($c, @nodes) = @_; my %not = map { $_ => 1 } @nodes; return grep { !$not{$_} } $c->nodes; }

my $heal_net = sub { my ($c) = @_; $c->{net}->heal; };

our @ALL = (
	{
		name => 'kill -9 of a server',
		strike => sub { my ($c, $s, $f) = @_; $f->{node} = victim($c); $c->kill_server($f->{node}); "node $f->{node}" },
		heal => sub { my ($c, $f) = @_; $c->start_server($f->{node}) },
	},
	{
		name => 'kill -9 of the consensus worker',
		strike => sub { my ($c) = @_; kill_process($c, victim($c), 'consensus worker', "backend_type LIKE 'multimaster%consensus%'") },
	},
	{
		name => 'kill -9 of an applier',
		strike => sub { my ($c) = @_; kill_process($c, any($c), 'applier', "backend_type LIKE 'multimaster%appl%'") },
	},
	{
		name => 'kill -9 of a backend in COMMIT',
		strike => sub {
			my ($c) = @_;
			kill_process($c, any($c), 'backend in COMMIT',
				"application_name = 'mtmload' AND state = 'active' AND (query = 'COMMIT' OR query LIKE 'INSERT%')");
		},
	},
	{
		name => 'termination of sessions in COMMIT',
		strike => sub {
			my ($c) = @_;
			my $node = any($c);
			$c->try($node, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'mtmload' "
					. "AND state = 'active'") for 1 .. 5;
			return "node $node";
		},
	},
	{
		name => 'orderly stop',
		strike => sub { my ($c, $s, $f) = @_; $f->{node} = victim($c); $c->stop_server($f->{node}); "node $f->{node}" },
		heal => sub { my ($c, $f) = @_; $c->start_server($f->{node}) },
	},
	{
		name => 'pause of a server',
		strike => sub { my ($c, $s, $f) = @_; $f->{node} = victim($c); $c->pause_server($f->{node}); "node $f->{node}" },
		heal => sub { my ($c, $f) = @_; $c->resume_server($f->{node}) },
	},
	{
		name => 'pause of the consensus worker',
		strike => sub {
			my ($c, $s, $f) = @_;
			my $node = victim($c);
			$f->{pid} = $c->process_like($node, "backend_type LIKE 'multimaster%consensus%'") // return "none found";
			CORE::kill('STOP', $f->{pid});
			return "node $node";
		},
		heal => sub { my ($c, $f) = @_; CORE::kill('CONT', $f->{pid}) if $f->{pid} },
	},
	{
		name => 'pause of all servers',
		majority => 1,
		strike => sub { my ($c) = @_; $c->pause_server($_) for shuffled($c->nodes); 'all' },
		heal => sub { my ($c) = @_; $c->resume_server($_) for shuffled($c->nodes) },
	},
	{
		name => 'partition of one node',
		strike => sub { my ($c) = @_; my $n = victim($c); $c->{net}->split_into([$n], [ others($c, $n) ]); "node $n" },
		heal => $heal_net,
	},
	{
		name => 'partition into halves',
		nodes => 4,
		strike => sub {
			my ($c) = @_;
			my @n = shuffled($c->nodes);
			my @few = splice @n, 0, int(@n / 2);
			$c->{net}->split_into(\@few, \@n);
			return "@few | @n";
		},
		heal => $heal_net,
	},
	{
		name => 'partition of all from all',
		majority => 1,
		strike => sub { my ($c) = @_; $c->{net}->split_into(map { [$_] } $c->nodes); 'all' },
		heal => $heal_net,
	},
	{
		name => 'one-way cut: a node is not heard',
		strike => sub { my ($c) = @_; my $n = victim($c); $c->{net}->cut($n, $_) for others($c, $n); "node $n" },
		heal => $heal_net,
	},
	{
		name => 'one-way cut: a node does not hear',
		strike => sub { my ($c) = @_; my $n = victim($c); $c->{net}->cut($_, $n) for others($c, $n); "node $n" },
		heal => $heal_net,
	},
	{
		name => 'one-way cut between two',
		strike => sub { my ($c) = @_; my ($from, $to) = shuffled($c->nodes); $c->{net}->cut($from, $to); "$from to $to" },
		heal => $heal_net,
	},
	{
		# every node hears a majority, no two of them the same (three: a chain)
		name => 'majority ring',
		strike => sub {
			my ($c) = @_;
			my @n = shuffled($c->nodes);
			for my $i (0 .. $#n)
			{
				for my $j (0 .. $#n)
				{
					my $apart = ($j - $i) % @n;
					next if $apart == 0 || $apart == 1 || $apart == @n - 1;
					$c->{net}->cut($n[$i], $n[$j]);
				}
			}
			if (@n == 3) { $c->{net}->cut(@n[ 0, 2 ]); $c->{net}->cut(@n[ 2, 0 ]); }
			return "@n";
		},
		heal => $heal_net,
	},
	{
		# two halves that hear each other through one node only
		name => 'bridge',
		nodes => 4,
		strike => sub {
			my ($c) = @_;
			my ($bridge, @n) = shuffled($c->nodes);
			my @half = splice @n, 0, int(@n / 2);
			$c->{net}->split_into(\@half, \@n);
			return "@half | $bridge | @n";
		},
		heal => $heal_net,
	},
	{
		name => 'connection resets',
		strike => sub {
			my ($c, $seconds) = @_;
			my $end = time + ($seconds < 3 ? $seconds : 3);
			do
			{
				$c->try(any($c), "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE 'link of node %' "
						. 'OR query LIKE \'CALL mtm.peer_link%\'');
				sleep rand 0.5;
			} while (time < $end);
			return 'peer links, again and again';
		},
	},
	{
		name => 'full disk',
		strike => sub {
			my ($c, $s, $f) = @_;
			$f->{node} = victim($c);
			$c->fill_log_disk($f->{node});
			# what is prewritten is still good: the next file is not
			sleep 1;
			$c->disk($f->{node}, write_errno => ENOSPC);
			return "node $f->{node}";
		},
		heal => sub {
			my ($c, $f) = @_;
			$c->empty_log_disk($f->{node});
			$c->disk($f->{node}, write_errno => 0);
		},
	},
	{
		name => 'error of fsync',
		strike => sub { my ($c, $s, $f) = @_; $f->{node} = victim($c); $c->disk($f->{node}, sync_errno => EIO); "node $f->{node}" },
		heal => sub {
			my ($c, $f) = @_;
			$c->disk($f->{node}, sync_errno => 0);
			$c->stop_server($f->{node});
			$c->start_server($f->{node});
		},
	},
	{
		name => 'slow disk',
		strike => sub {
			my ($c, $s, $f) = @_;
			my $ms = (5, 50, 300)[ int rand 3 ];
			$f->{node} = victim($c);
			$c->disk($f->{node}, sync_ms => $ms);
			return "node $f->{node}, $ms ms a sync";
		},
		heal => sub { my ($c, $f) = @_; $c->disk($f->{node}, sync_ms => 0) },
	},
	{
		name => 'stalled disk',
		strike => sub {
			my ($c, $s, $f) = @_;
			my $ms = 1000 + int rand 4000;
			# often they share one
			$f->{nodes} = [ rand() < 0.3 ? $c->nodes : victim($c) ];
			$c->disk($_, sync_ms => $ms) for @{ $f->{nodes} };
			return "node @{ $f->{nodes} }, $ms ms a sync";
		},
		heal => sub { my ($c, $f) = @_; $c->disk($_, sync_ms => 0) for @{ $f->{nodes} } },
	},
	{
		name => 'jump of the clock',
		strike => sub {
			my ($c, $s, $f) = @_;
			my $by = (-86400, -3600, -10, 10, 3600, 86400)[ int rand 6 ];
			$f->{node} = victim($c);
			$c->clock($f->{node}, $by);
			return "node $f->{node} by $by s";
		},
		heal => sub { my ($c, $f) = @_; $c->clock($f->{node}, 0) },
	},
	{
		name => 'kill -9 of all servers',
		majority => 1,
		strike => sub { my ($c) = @_; $c->kill_server($_) for shuffled($c->nodes); 'all' },
		heal => sub { my ($c) = @_; $c->start_server(shuffled($c->nodes)) },
	},
	{
		name => 'orderly stop of all servers',
		majority => 1,
		strike => sub { my ($c) = @_; $c->stop_server($_) for shuffled($c->nodes); 'all' },
		heal => sub { my ($c) = @_; $c->start_server(shuffled($c->nodes)) },
	},
	{
		name => 'kill -9 of a minority, one after the other',
		nodes => 5,
		strike => sub { my ($c, $s, $f) = @_; $f->{gone} = [ (shuffled($c->nodes))[ 0, 1 ] ]; $c->kill_server($_) for @{ $f->{gone} }; "@{ $f->{gone} }" },
		heal => sub { my ($c, $f) = @_; $c->start_server(@{ $f->{gone} }) },
	},
	{
		name => 'slow and shaky links',
		proxy => 1,
		strike => sub {
			my ($c) = @_;
			my $ms = (2, 20, 100)[ int rand 3 ];
			my $loss = (0, 1, 5)[ int rand 3 ];
			$c->link('delay', 0, 0, $ms, int($ms / 2));
			$c->link('loss', 0, 0, $loss);
			return "$ms ms, loss $loss %";
		},
		heal => sub { my ($c) = @_; $c->link('clear') },
	},
	{
		name => 'resets of links',
		proxy => 1,
		strike => sub { my ($c, $seconds) = @_; for (1 .. 5) { $c->link('reset', 0, 0); sleep rand 0.6; } 'all, again and again' },
	},
	{
		name => 'links that swallow everything',
		proxy => 1,
		strike => sub { my ($c) = @_; my $n = victim($c); $c->link('stall', $n, 0); $c->link('stall', 0, $n); "node $n" },
		heal => sub { my ($c) = @_; $c->link('clear') },
	},
);

# The faults that this cluster can have, by name or all
sub possible
{
	my ($c, $pattern) = @_;
	return grep {
		($_->{nodes} // 0) <= $c->{nodes} && (!$_->{proxy} || $c->{proxy}) && (!defined $pattern || $_->{name} =~ /$pattern/)
	} @ALL;
}

# Begins a fault; returns what healing needs
sub strike
{
	my ($c, $fault, $seconds) = @_;
	my %state;
	my $what = $fault->{strike}->($c, $seconds, \%state);
	return { fault => $fault, what => $what, state => \%state };
}

sub heal
{
	my ($c, $struck) = @_;
	$struck->{fault}{heal}->($c, $struck->{state}) if $struck->{fault}{heal};
	return;
}

1;
