# When the applier aborts a local transaction, it hashes the row's key to note the contention.
# That is a hint: a hash function that fails there takes no node out.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed', nodes => 3);
my %operators = (lt => '<', le => '<=', eq => '=', ge => '>=', gt => '>');

$c->query(1, join ';', 'SET client_min_messages = warning', 'CREATE TYPE code',
	"CREATE FUNCTION code_in(cstring) RETURNS code IMMUTABLE STRICT LANGUAGE internal AS 'int4in'",
	"CREATE FUNCTION code_out(code) RETURNS cstring IMMUTABLE STRICT LANGUAGE internal AS 'int4out'",
	'CREATE TYPE code (INPUT = code_in, OUTPUT = code_out, LIKE = int)',
	"CREATE FUNCTION code_cmp(code, code) RETURNS int IMMUTABLE STRICT LANGUAGE internal AS 'btint4cmp'",
	(map {
		("CREATE FUNCTION code_$_(code, code) RETURNS bool IMMUTABLE STRICT LANGUAGE internal AS 'int4$_'",
			"CREATE OPERATOR $operators{$_} (FUNCTION = code_$_, LEFTARG = code, RIGHTARG = code)")
	} sort keys %operators),
	'CREATE OPERATOR CLASS code_ops DEFAULT FOR TYPE code USING btree AS
		OPERATOR 1 <, OPERATOR 2 <=, OPERATOR 3 =, OPERATOR 4 >=, OPERATOR 5 >, FUNCTION 1 code_cmp(code, code)',
	q{CREATE FUNCTION code_hash(c code) RETURNS int IMMUTABLE STRICT LANGUAGE plpgsql AS $$ BEGIN
		IF current_setting('session_replication_role') = 'replica' THEN RAISE undefined_object USING MESSAGE = 'no hash here'; END IF;
		RETURN c::text::int; END $$},
	'CREATE OPERATOR CLASS code_ops DEFAULT FOR TYPE code USING hash AS OPERATOR 1 =, FUNCTION 1 code_hash(code)');
$c->query(1, 'CREATE TABLE t (id code PRIMARY KEY, v int); INSERT INTO t SELECT g::text::code, 0 FROM generate_series(1, 5) g');
$c->sync;

# Each attempt of the applier meets another one
my @victims = map { $c->session(2) } 1 .. 5;
for my $id (1 .. 5)
{
	$victims[ $id - 1 ]->query($_) for 'BEGIN', "UPDATE t SET v = 100 WHERE id = '$id'";
}
$c->query(1, 'UPDATE t SET v = 1');
$c->sync;

like($c->log(2), qr/no hash here/, 'the function has failed in the applier');
is($c->query(2, 'SELECT sum(v) FROM t'), 5, 'the entry is applied');
is($_->state('COMMIT'), '40001', 'who was in its way has failed') for @victims;
done_testing;
