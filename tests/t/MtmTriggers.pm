# Triggers that misbehave in the applier, for both kinds of cluster.  Node 1 writes; node 2 must store
# exactly those rows, keep firing the well-behaved triggers, and report the others.
package MtmTriggers;

use strict;
use warnings;

use Exporter 'import';
use MtmCluster;
use Test::More;

our @EXPORT = qw(add_table failure_of check_triggers check_local_serial check_failing_index);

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

# The applier and the sessions of node 2 take turns in writing to local tables with generated keys
sub check_local_serial
{
	my ($c) = @_;
	my $write = 'INSERT INTO trail DEFAULT VALUES; INSERT INTO countdown DEFAULT VALUES';

	$c->query(1, 'CREATE TABLE trail (id serial PRIMARY KEY);
		CREATE TABLE countdown (id int GENERATED ALWAYS AS IDENTITY (INCREMENT -3 CACHE 5) PRIMARY KEY);' . add_table('audited', $write));
	$c->query(1, "SELECT mtm.make_table_local('$_')") for 'trail', 'countdown';
	for my $round (1 .. 3)
	{
		$c->query(1, "INSERT INTO audited SELECT $round * 1000 + g FROM generate_series(1, 200) g");
		$c->sync;
		$c->query(2, 'ALTER SEQUENCE trail_id_seq MAXVALUE 100000000') if $round == 2;
		$c->query(2, $write) if $round < 3;
	}
	is($c->query(2, 'SELECT (SELECT count(*) FROM trail), count(*) FROM countdown'), '602|602', 'a trigger can use the serial key of a local table');
	return;
}

# Valid indexes whose functions fail only in an applier: for a row, and when they are planned
sub check_failing_index
{
	my ($c) = @_;
	my $valid = q{SELECT count(*) FROM pg_index WHERE indrelid = 'picky'::regclass AND indisvalid};

	$c->query(1, q{
		CREATE FUNCTION picky(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
		BEGIN
			IF current_setting('test.picky', true) = 'on' AND current_setting('session_replication_role') = 'replica' THEN
				RAISE undefined_table;
			END IF;
			RETURN id;
		END $$;
		CREATE TABLE picky (id int PRIMARY KEY);
		CREATE INDEX picky_row ON picky (picky(id));
		CREATE INDEX picky_plan ON picky ((id + picky(0)));
		CREATE INDEX innocent ON picky (abs(id))});
	$c->query(1, 'SET test.picky = on; INSERT INTO picky VALUES (1)');
	$c->everywhere_is('SET enable_seqscan = off; SELECT id FROM picky WHERE picky(id) = 1', 1, 'a row that a valid index rejects is stored and found');
	is(join(' ', $c->query(2, $valid), map { failure_of($c, $_) } 'picky_row', 'picky_plan'), '2 42P01|f 42P01|f', 'only those indexes are given up');
	$c->query(2, "REINDEX INDEX $_") for 'picky_row', 'picky_plan';
	$c->everywhere_is($valid, 4, 'until they are rebuilt');
	return;
}

1;
