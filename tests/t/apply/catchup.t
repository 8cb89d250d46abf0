# A node that comes back has its applier give way to the nodes that serve, and
# take its full share of the CPU again once it is online.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep);

my $AWAY = 3;
my $c = MtmCluster->new(nodes => 3);

# Weight of the applier against other sessions' processes, where Linux has groups of them
sub share
{
	my $pid = $c->worker_pid($AWAY, 'applier') // return;
	open my $f, '<', "/proc/$pid/autogroup" or return;
	return (<$f> // '') =~ /nice (-?\d+)/ ? $1 : undef;
}

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL, pad text)');
$c->query(1, "INSERT INTO t SELECT g, 0, repeat('x', 100) FROM generate_series(1, 20000) g");
$c->sync;

my $usual = share();

# Much work in little time, and again later: the backlog spans seconds
$c->kill($AWAY);
$c->script(1, "UPDATE t SET v = v + 1;\n" x 4);
sleep 4;
$c->sync(1, 2);
$c->script(2, "UPDATE t SET v = v + 1;\n" x 4);
$c->start($AWAY);
my %seen;
ok(poll_until(120, sub {
	my $share = share();
	$seen{$share} = 1 if defined $share;
	return $c->status_of($AWAY) eq 'online';
}), 'the node is online again');
note('weights seen while it caught up: ', join ' ', sort keys %seen);
ok(!grep({ $_ < ($usual // 0) } keys %seen), 'it never took more than its share');

SKIP: {
	skip 'no groups of tasks here', 1 if !defined $usual;
	ok(poll_until(30, sub { (share() // '') eq $usual }), 'its applier has its usual share again')
		or diag("usual: $usual, now: ", share() // 'not running');
}
$c->everywhere_is('SELECT count(*), sum(v) FROM t', '20000|160000', 'it has everything');
$c->is_identical('after that');
done_testing();
