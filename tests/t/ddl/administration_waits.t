# Administrative functions that commit as exclusive DDL wait for an open migration instead of aborting it.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed');
my $administrator = $c->session(1);
my $tables = 0;

for ([ 1, 'begin_major_upgrade(99)' ], [ 2, 'begin_major_upgrade(99)' ], [ 2, "set_new_databases('replicated')" ])
{
	my ($node, $call) = @$_;
	my $migration = $c->session($node);
	$migration->query('BEGIN; CREATE TABLE t' . ++$tables . ' (id int PRIMARY KEY)');
	is($administrator->state('SELECT mtm.begin_major_upgrade(1)'), '22023', 'an invalid version is refused without waiting');
	$administrator->send("SELECT mtm.$call");
	ok($administrator->is_busy(0.3), "$call waits for DDL on node $node");
	is($migration->state('COMMIT') . $administrator->received_state, '', 'both commit');
	$administrator->query('SELECT mtm.cancel_major_upgrade()');
}
$c->everywhere_is("SELECT count(*), mtm.new_databases() FROM pg_tables WHERE schemaname = 'public'", "$tables|replicated", 'all changes are kept');

done_testing();
