# An ALTER TABLE that sends its node's rows must not spread a difference to the other nodes.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..", $FindBin::Bin;
use Test::More;

use MtmCluster;
use VerifyRows qw(change_alone);

my %damage = (lost => 'DELETE FROM lost WHERE k = 1', swapped => 'UPDATE swapped SET v = 30 - v');
my @changes = ('ADD u uuid DEFAULT gen_random_uuid()', q{ADD "a,'B" bigserial}, 'ALTER v TYPE int8 USING v + 0 * random()');

for my $mode (qw(synchronous eventual))
{
	my $c = MtmCluster->new(nodes => 2, mode => $mode);
	for my $table ('good', keys %damage)
	{
		$c->query(1, $_) for "CREATE TABLE $table (k int PRIMARY KEY, v int)", "INSERT INTO $table VALUES (1, 10), (2, 20)";
	}
	change_alone($c, 2, values %damage);

	my $s = $c->session(2);
	for my $change (@changes)
	{
		is($s->state("ALTER TABLE good $change"), '', "$mode: equal rows allow $change");
		for my $table (sort keys %damage)
		{
			like(join(' ', grep { defined } $c->try(2, "ALTER TABLE $table $change")),
				qr/the rows of table public\.$table differ/, "$mode: $table rows do not");
		}
	}
	$c->sync;
	is($c->query(1, "SELECT string_agg(t::text, '' ORDER BY k) FROM $_ t"), '(1,10)(2,20)', "$mode: node 1 has kept table $_")
		for sort keys %damage;
	is($s->state(q{SELECT mtm.apply_check_rows('good', '', 0)}), '55000', "$mode: clients cannot call the check");

	if ($mode eq 'synchronous')
	{
		# Node 2 learns of the insert only after node 1 has refused the transaction.
		my $applier = $c->worker_pid(2, 'applier');
		$s->query($_) for 'SET multimaster.ddl_precedence = on', 'SET multimaster.ddl_fence_timeout = 0', 'BEGIN', 'ALTER TABLE good ADD r float8 DEFAULT random()';
		kill 'STOP', $applier;
		$c->query(1, q{INSERT INTO good (k, "a,'B") VALUES (3, 0)});
		$s->send('COMMIT');
		$s->is_busy(2);
		kill 'CONT', $applier;
		like(join(' ', $s->receive), qr/40001/, 'a concurrent commit is a conflict, not a difference');
	}

	$c->query(1, "SET multimaster.row_checksums = off; ALTER TABLE $_ $changes[0]") for keys %damage;
	$c->sync;
	$c->everywhere_is('SELECT sum(k * v) FROM lost', 50, "$mode: without checksums, the origin's rows replace the others");
	$c->destroy;
}

done_testing();
