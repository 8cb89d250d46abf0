# A transaction needs one key for each relation, and its keys must fit into one log entry.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $MOST = 53966;
# The keys of the database, the locks, the read lease and the writer take the room of two relations
my $FITTING = $MOST - 2;
my $c = MtmCluster->new(nodes => 2,
	set => [ 'max_locks_per_transaction=1500', 'autovacuum=off', 'multimaster.heartbeat_recv_timeout=30s' ]);

sub for_tables
{
	my ($last, $body) = @_;
	return $c->try(1, "DO \$\$ BEGIN FOR i IN 1 .. $last LOOP $body; END LOOP; END \$\$");
}

is((for_tables($MOST + 1, "EXECUTE format('CREATE TABLE t%s (n int); INSERT INTO t%1\$s VALUES (1)', i);
	IF i % 200 = 0 THEN COMMIT; END IF"))[1], '', 'the tables are created');

my $update = "EXECUTE format('UPDATE t%s SET n = n + 1', i)";
like((for_tables($MOST + 1, $update))[1], qr/^54000: transaction uses too many relations/, 'one relation too many is refused');
is((for_tables($FITTING, $update))[1], '', 'the largest number commits');
$c->everywhere_is(sprintf('SELECT (TABLE t1), (TABLE t%d), (TABLE t%d)', $FITTING, $FITTING + 1), '2|2|1', 'only that transaction happened');

done_testing();
