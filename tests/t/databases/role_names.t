# Roles are sent by name, in values and as the owners of large objects.  They can be renamed meanwhile, from any database.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(cluster => 'standard');
$c->query(1, 'CREATE TABLE audit (who regrole, what aclitem); CREATE ROLE ann; CREATE ROLE bystander');
my $writer = $c->session(1);
my $stored = 'SELECT who::text FROM audit WHERE who IS NOT NULL UNION ALL SELECT what::text FROM audit WHERE what IS NOT NULL
	UNION ALL SELECT lomowner::regrole::text FROM pg_largeobject_metadata ORDER BY 1';

for my $write ("INSERT INTO audit VALUES ('ann')", "INSERT INTO audit VALUES (NULL, 'ann=r/postgres')", 'SET LOCAL ROLE ann; SELECT lo_create(0)')
{
	for my $place ([ $c, 1, 'here' ], [ $c->home, 1, 'in another database' ], [ $c->home, 2, 'on another node' ])
	{
		my ($database, $node, $where) = @$place;
		$c->sync;
		$writer->query("BEGIN; $write");
		$database->query($node, 'ALTER ROLE ann RENAME TO anna');
		is($writer->state('COMMIT'), '40001', "$write conflicts with a rename $where");
		$database->query($node, 'ALTER ROLE anna RENAME TO ann');
	}
	$c->sync;
	$writer->query("BEGIN; $write");
	$c->home->query(1, $_) for 'ALTER ROLE bystander RENAME TO other', 'DROP ROLE other', 'CREATE ROLE bystander', 'ALTER ROLE ann NOINHERIT';
	is($writer->state('COMMIT'), '', 'but not with other changes of roles');
}
$writer->query('BEGIN; GRANT SELECT ON audit TO bystander');
$c->home->query(1, 'ALTER ROLE bystander RENAME TO other');
is($writer->state('COMMIT'), '40001', 'DDL that names a renamed role can be retried');
$writer->query('BEGIN; GRANT ann TO other');
$c->home->query(1, 'DROP ROLE other');
is($writer->state('COMMIT'), '40001', 'and so can DDL that names a dropped one');
$c->everywhere_is($stored, "ann\nann\nann=r/postgres", 'all nodes have what was acknowledged');

done_testing();
