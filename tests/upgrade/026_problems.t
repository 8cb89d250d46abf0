# Problems keep their codes at every step of an upgrade from release 1.6, which has no
# mtm.problems(): mtm derives them itself, and HTTP needs only the new library.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use JSON::PP;
use MtmCluster;
use MtmHttp;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $c = MtmRelease->of('1.6')->cluster(http => 1);

sub codes { return join ' ', sort map { "$_->{code}:$_->{node}" } @{ (eval { decode_json($_[0]) } // {})->{problems} // [] }; }

sub mtm_reports
{
	my ($expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $found;
	poll_until(sub {
		my ($code, $text) = $c->command('status', '--json', '-d', $c->uri(1));
		return ($found = "$code " . codes($text)) eq $expected;
	});
	return is($found, $expected, $name);
}

$c->query(1, "SELECT mtm.set_service('draining')");
$c->query(2, "SELECT pg_create_physical_replication_slot('forgotten', true)");
$c->query(2, "SELECT pg_create_restore_point('filler'), pg_switch_wal()") for 1 .. 3;
$c->stop(3);
mtm_reports('4 draining:1 slot_stalled:2 unreachable:3', 'nodes of release 1.6');

for my $node (3, 2, 1)
{
	$c->stop($node) if $node != 3;
	MtmRelease->present->start($c, $node);
	$c->wait_online or die "node $node is not online with the present release\n";
}
is($c->query(1, "SELECT to_regproc('mtm.problems') IS NULL"), 't', 'the SQL objects are still old');
mtm_reports('4 draining:1 slot_stalled:2', 'the new library');
ok(poll_until(sub { codes(http_get($c->http_port(2), '/cluster')->{body}) eq 'draining:1 slot_stalled:2' }), 'HTTP has the codes already');

$c->query(1, 'ALTER EXTENSION multimaster UPDATE');
$c->sync;
is($c->query(2, "SELECT local FROM mtm.problems() WHERE code = 'slot_stalled'"), 't', 'SQL has them after the update');
mtm_reports('4 draining:1 slot_stalled:2', 'and mtm reports the same');

done_testing;
