# Triggers that misbehave in the applier, for both kinds of cluster.  Node 1 writes; node 2 must store
# exactly those rows, keep firing the well-behaved triggers, and report the others.
package MtmTriggers;

use strict;
use warnings;

use Exporter 'import';
use MtmCluster;
use Test::More;

our @EXPORT = qw(add_table failure_of check_triggers);

# Creates a table with a replica trigger of the same name
sub add_table
{
	my ($name, $body, $firing) = @_;
	$firing //= 'BEFORE INSERT OR UPDATE OR DELETE ON %s FOR EACH ROW';
	return "CREATE TABLE $name (id int PRIMARY KEY, v int);
		CREATE FUNCTION $name() RETURNS trigger LANGUAGE plpgsql AS \$\$ BEGIN $body; RETURN NEW; END \$\$;
		CREATE TRIGGER $name @{[ sprintf $firing, $name ]} EXECUTE FUNCTION $name();
		ALTER TABLE $name ENABLE REPLICA TRIGGER $name;";
}

sub failure_of
{
	my ($c, $name) = @_;
	return $c->query(2, "SELECT sqlstate, suspended FROM mtm.apply_failures() WHERE name = '$name'");
}

# Each case is: name, expected report, body, and optionally when it fires
sub check_triggers
{
	my ($c, @cases) = @_;

	$c->query(1, q{
		CREATE UNLOGGED TABLE seen (what text);
		CREATE FUNCTION witness() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN
			INSERT INTO seen VALUES (concat(TG_TABLE_NAME, ' ', pg_trigger_depth(), OLD, '>', NEW));
			RETURN NULL;
		END $$;} . join '', map { add_table(@$_[ 0, 2, 3 ]) . "
		CREATE TRIGGER witness AFTER UPDATE OR DELETE ON $_->[0] FOR EACH ROW EXECUTE FUNCTION witness();
		ALTER TABLE $_->[0] ENABLE REPLICA TRIGGER witness;" } @cases);
	for my $case (@cases)
	{
		my ($name, $report) = @$case;
		$c->query(1, "TRUNCATE $name; INSERT INTO $name SELECT g, g FROM generate_series(1, 100) g;
			UPDATE $name SET v = 1000 WHERE id = 1; DELETE FROM $name WHERE id = 2");
		$c->sync;
		is($c->query(2, "SELECT count(*), sum(v), (SELECT string_agg(what, ', ' ORDER BY what) FROM seen WHERE what ~ '^$name ') FROM $name"),
			"99|6047|$name 1(1,1)>(1,1000), $name 1(2,2)>", "$name: the rows are stored, and another trigger sees them");
		is(failure_of($c, $name), $report, "$name: the report");
	}
	return;
}

1;
