# No entry is compressed while a member could not read it, or might go back to a release that cannot.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $old = MtmRelease->of('1.4');
my $new = MtmRelease->present;
my $c = $old->cluster(referee => 1);
my $ROWS = 5000;
my $cases = 0;

$c->query(1, 'CREATE TABLE t (id int, s text)');

sub change
{
	my ($to, @members) = @_;
	for my $member (@members)
	{
		$c->stop($member);
		$to->start($c, $member);
		$c->wait_online(1, 2, 'referee') or die "$member is not online with release $to->{version}\n";
	}
	return;
}

# How the rows stand in the log; ROWS in the script is where they are inserted
sub written
{
	my ($script) = @_;
	my $mark = sprintf '<mark of case %03d>', ++$cases;
	$c->script(1, ($script // 'ROWS;') =~ s/ROWS/INSERT INTO t SELECT g, repeat('x', 100) || '$mark' FROM generate_series(1, $ROWS) g/r);
	my $marks = $c->count_in_entries(1, $mark);
	return $marks == 0 ? 'not at all' : $marks < $ROWS / 20 ? 'compressed' : $marks > $ROWS * 0.99 ? 'plain' : 'in part';
}

change($new, 1, 2, 'referee');
is(written(), 'plain', 'with the SQL objects of 1.4');
is(written("BEGIN;\nALTER EXTENSION multimaster UPDATE;\nROLLBACK;\nROWS;"), 'plain', 'after an update that was rolled back');
change($old, 2, 'referee');
$c->is_identical('so members can go back');

change($new, 2);
$c->stop('referee');
poll_until(sub { $c->query(1, 'SELECT bool_and(connected) FROM mtm.nodes()') eq 'f' });
my $began = time;
like(($c->try(1, 'ALTER EXTENSION multimaster UPDATE'))[1], qr/node 3 runs release 1\.4.*it last reported/s,
	'no update while a member that had 1.4 is away');
cmp_ok(time - $began, '>=', 4, 'it was given time to come back with another release');
$new->start($c, 'referee');
$c->wait_online(1, 2, 'referee') or die "the referee is not online\n";
is(written("BEGIN;\nALTER EXTENSION multimaster UPDATE;\nROWS;\nCOMMIT;"), 'plain', 'in the transaction of the update');
is(written(), 'compressed', 'after it');
$c->is_identical('all nodes');

# --- a member that is added later

$c->query(1, 'SELECT mtm.drop_referee()');
$c->stop('referee');
$old->start($c, 'referee');
like(($c->try(1, 'SELECT mtm.add_referee()'))[1], qr/the new member runs release 1\.4 of multimaster, which cannot read/, 'a referee of 1.4 is refused');
is($c->query(1, 'SELECT count(*) FROM mtm.nodes()'), 2, 'and nothing is left of that');
$c->stop('referee');
$new->start($c, 'referee');
is(($c->try(1, 'SELECT mtm.add_referee()'))[1], '', 'it is taken with the new release');
ok($c->wait_online(1, 2, 'referee'), 'and is online');

# --- one that was not heard may have any release

$c->stop(2);
$c->stop(1);
$new->start($c, 1);
ok($c->wait_online(1, 'referee'), 'node 1 has started without node 2');
is(written(), 'plain', 'while that has not told its release');
$new->start($c, 2);
ok($c->wait_online(1, 2, 'referee'), 'it is back');
# It may have reached the leader only
poll_until(sub { $c->query(1, 'SELECT bool_and(connected) FROM mtm.nodes()') eq 't' });
is(written(), 'compressed', 'and has');
$c->is_identical('at the end');

done_testing();
