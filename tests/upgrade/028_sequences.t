# Values of a sequence ascend across upgraded nodes and one that can neither lend nor borrow them.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use List::Util qw(uniq);
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $c = MtmRelease->of('1.6')->cluster;

$c->query(1, 'CREATE SEQUENCE s');
for my $node (1, 2)
{
	$c->stop($node);
	MtmRelease->present->start($c, $node);
	$c->wait_online or die "node $node is not online with the present release\n";
}

my @setup = ('SET multimaster.monotonic_sequences = on', 'SET multimaster.read_consistency = strong');
my %s = map { $_ => $c->session($_, setup => \@setup) } $c->nodes;
my @values = map { $s{$_}->query("SELECT nextval('s')") } (1, 1, 2, 1, 3, 2, 2, 1, 3, 3) x 2;

is("@values", join(' ', uniq sort { $a <=> $b } @values), 'the values ascend');
unlike($c->log(3), qr/dropped a/, 'the old node gets no message that it cannot read');

done_testing;
