# An asynchronous cluster of an earlier release moves to this one node by node, with journals
# that the other release wrote.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $new = MtmRelease->present;
my $update = 'ALTER EXTENSION multimaster UPDATE';

for my $old (grep { -e "$_->{share}/extension/bdr.control" } MtmRelease->released)
{
	my $v = $old->{version};
	my $c = $old->cluster(nodes => 3, mode => 'eventual');
	my $added = 0;
	my $add = sub { $c->query($_, 'UPDATE counter SET n = n + 1'), $added++ for @_ };

	$c->query(1, $_) for 'CREATE TABLE counter (id int PRIMARY KEY, n int NOT NULL)', "SELECT mtm.set_delta_column('counter', 'n')",
		'INSERT INTO counter VALUES (1, 0)';
	$c->sync;
	for my $node ($c->nodes)
	{
		my $too_early = $node == 3 && $new->default_version ne $v;
		like(($c->try(1, $update))[1], qr/^55000: .*node 3 runs release \Q$v\E/, "$v: no update before all have it") if $too_early;
		$add->($c->nodes);
		$c->stop($node);
		$add->(grep { $_ != $node } $c->nodes);
		like(($c->try(1, $update))[1], qr/^55000: .*node 3/, "$v: nor while one is away") if $too_early;
		$new->start($c, $node);
		$c->wait_online(60);
		$add->($c->nodes);
		$c->everywhere_is('SELECT n FROM counter', $added, "$v: node $node has moved, and nothing is lost");
	}
	$c->query(2, $update);
	$add->($c->nodes);
	$c->everywhere_is("SELECT extversion, n FROM pg_extension, counter WHERE extname = 'multimaster'",
		$new->default_version . "|$added", "$v: the SQL objects are updated on all nodes, which go on");
	$c->destroy;
}

done_testing;
