# /writer answers 200 on one node at a time, whatever happens to the leader.
#
# One process per node asks again and again and writes down when each 200 was
# asked for and answered.  In time order, the writer changes only when
# something was done to it: were two nodes the writer at once, their answers
# would alternate.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

use MtmCluster;
use MtmHttp;

my $c = MtmCluster->new(nodes => 3, http => 1);
my %port = map { $_ => $c->http_port($_) } $c->nodes;
my $dir = "/tmp/mtm-writer-$$";
mkdir $dir or die $!;
my @askers;

for my $node ($c->nodes)
{
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open my $f, '>', "$dir/$node" or POSIX::_exit(1);
		$f->autoflush(1);
		for (;;)
		{
			my $asked = time;
			my $status = http_status($port{$node}, '/writer', seconds => 2);
			printf $f "%.6f %.6f\n", $asked, time if $status == 200;
			POSIX::_exit(0) if -e "$dir/end" || getppid() == 1;
			sleep 0.003;
		}
	}
	push @askers, $pid;
}

sub writers { return grep { http_status($port{$_}, '/writer', seconds => 1) == 200 } $c->nodes; }

# The writer, another one than $not
sub writer_other_than
{
	my ($not) = @_;
	my @w;
	poll_until(sub { @w = writers(); @w == 1 && $w[0] != $not });
	return $w[0] // 0;
}

# Who is the writer now; asks until somebody is: a lease lasts half a second, and when
# a processor is elsewhere as long, nobody is for a moment
sub writer_is
{
	my ($expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my @w;
	poll_until(sub { @w = writers() });
	return is(join(',', @w), $expected, $name);
}

my $changes = 0;
my $writer = writer_other_than(0);
ok($writer, 'there is a writer');

# its consensus worker hangs, its endpoint does not
my $pid = $c->worker_pid($writer, 'consensus');
kill 'STOP', $pid;
ok(poll_until(sub { http_status($port{$writer}, '/writer') == 503 }), 'a hanging leader is not the writer');
my $next = writer_other_than($writer);
ok($next, 'another node becomes it');
sleep 1;
kill 'CONT', $pid;
ok($c->wait_online, 'the old one is back');
sleep 1;
writer_is($next, 'and not the writer');
$changes++;

# the whole node stops and goes on as if nothing had happened
$writer = $next;
$c->kill($writer, 'STOP');
$next = writer_other_than($writer);
ok($next, 'a stopped node is replaced');
$c->kill($writer, 'CONT');
ok($c->wait_online, 'it goes on');
writer_is($next, 'and is not the writer');
$changes++;

# drained
$writer = $next;
$c->query($writer, "SELECT mtm.set_service('draining')");
$next = writer_other_than($writer);
ok($next, 'a drained node is replaced');
$c->query($writer, "SELECT mtm.set_service('active')");
sleep 1;
writer_is($next, 'and does not come back by itself');
$changes++;

# killed
$writer = $next;
$c->kill($writer);
$next = writer_other_than($writer);
ok($next, 'a dead node is replaced');
$c->start($writer);
ok($c->wait_online, 'it comes back');
$changes++;

# no majority
my @others = grep { $_ != $next } $c->nodes;
$c->kill($_) for @others;
ok(poll_until(sub { http_status($port{$next}, '/writer') == 503 }), 'without a majority nobody is the writer');
$c->start;
ok($c->wait_online, 'all are back');
ok(writer_other_than(0), 'and one is the writer');
$changes++;

open my $end, '>', "$dir/end" or die $!;
close $end;
waitpid $_, 0 for @askers;

# [asked, answered, node], in the order of time
my @answers = sort { $a->[0] <=> $b->[0] } map {
	my $node = $_;
	open my $f, '<', "$dir/$node" or die $!;
	map { [ split(' '), $node ] } <$f>;
} $c->nodes;
unlink glob "$dir/*";
rmdir $dir;

cmp_ok(scalar @answers, '>', 100, 'writer answers: ' . @answers);

# From the end of a lease to the next one's begin it takes a twentieth of a second
# at the least: an answer that took longer does not tell in whose turn it was given
my @turns;
for my $answer (grep { $_->[1] - $_->[0] < 0.04 } @answers)
{
	push @turns, { node => $answer->[2], first => $answer } if !@turns || $answer->[2] != $turns[-1]{node};
	$turns[-1]{last} = $answer;
}
# Elections may happen without us under load; but between the answers before and
# after one writer's there are the better part of its own lease and what the next
# one waits before it begins.  Two at once would alternate in milliseconds.
my @fast = grep { $turns[$_]{first}[1] - $turns[ $_ - 2 ]{last}[0] < 0.55 } 2 .. $#turns;
my $began = @turns ? $turns[0]{first}[0] : 0;
is(scalar @fast, 0, 'never two writers at once: ' . join(', ', map { sprintf 'node %d from %.2f s', $_->{node}, $_->{first}[0] - $began } @turns))
	or diag(join "\n", map { "@{ $_->{first} } .. @{ $_->{last} }" } @turns);
cmp_ok(scalar @turns, '>', $changes - 1, "the writer moved at least as often as it had to");

done_testing();
