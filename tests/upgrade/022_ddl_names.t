# Release 1.7 publishes and compares only the first words of names.  Concurrent DDL conflicts in both directions beside it.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $c = MtmRelease->of('1.7')->cluster(consistency => 'strict');
$c->query(1, 'CREATE SCHEMA "tenant-1"; CREATE SCHEMA "tenant-2"; CREATE TABLE "Two words" (); CREATE TABLE plain ()');

sub upgrade
{
	my ($node) = @_;
	$c->stop($node);
	MtmRelease->present->start($c, $node);
	$c->wait_online or die "node $node is not online with the present release\n";
	return;
}

sub overtake
{
	my ($nodes, $first, $second) = @_;
	my ($open, $other) = map { $c->session($_, setup => ['SET search_path = "tenant-1", public']) } @$nodes;
	$open->query("BEGIN; $first");
	$other->query("BEGIN; $second; COMMIT");
	return $open->state('COMMIT');
}

# It leaves nothing behind, so only its names can cause a conflict
sub briefly { return "CREATE TABLE $_[0] (); DROP TABLE $_[0]"; }

upgrade(1);
for my $nodes ([ 1, 2 ], [ 2, 1 ], [ 1, 1 ])
{
	is(overtake($nodes, "CREATE VIEW v AS TABLE $_", briefly($_)), 40001, "nodes @$nodes: $_ is hidden") for 'plain', '"Two words"';
	is(overtake($nodes, briefly('one'), briefly('two')), '', "nodes @$nodes: unrelated DDL");
}
is(overtake([ 1, 2 ], 'CREATE TABLE model (orders int)', briefly('orders')), '', 'an upgraded node ignores column names');

upgrade($_) for 2, 3;
poll_until(sub { $c->session(1)->state('ALTER EXTENSION multimaster UPDATE') eq '' }) or die "the extension is not updated\n";
is(overtake([ 1, 2 ], briefly('invoice'), briefly('"tenant-2".invoice')), '', 'after the update, whole names are compared');

done_testing;
