# Features of PostgreSQL 17 and 18 in a synchronous cluster: login event triggers,
# transaction_timeout and temporal foreign keys.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;
use Time::HiRes qw(sleep);

plan skip_all => 'only PostgreSQL 17 and later have them' if postgres_version() < 17;

my $TIMEOUT_S = 4;

# The nodes log in to the home, so that is where a login trigger can be in their way
my $c = MtmCluster->new(in_home => 1);

# --- the check after a repair finds a period that the parents cover only in part

if (postgres_version() >= 18)
{
	my $violations = q{SELECT detail FROM mtm.check_foreign_keys('{room}', 10)};
	$c->query(1, q{CREATE TABLE room (id int4range, valid int4range, PRIMARY KEY (id, valid WITHOUT OVERLAPS));
		CREATE TABLE booking (room int4range, valid int4range, FOREIGN KEY (room, PERIOD valid) REFERENCES room);
		INSERT INTO room VALUES ('[1,2)', '[1,5)'), ('[1,2)', '[5,9)');
		INSERT INTO booking VALUES ('[1,2)', '[1,3)'), ('[1,2)', '[3,7)')});
	is($c->query(1, $violations), '', 'two parents can cover a period together');
	$c->query(1, q{SET session_replication_role = replica; DELETE FROM room WHERE valid = '[5,9)'});
	is($c->query(1, $violations), 'Key (room, valid)=("[1,2)","[3,7)") is not present in table "room".', 'one of them does not');
}

# --- a login trigger that writes does not keep the nodes from finding each other

$c->query(1, q{CREATE TABLE t (id int PRIMARY KEY);
	CREATE TABLE logins (id uuid DEFAULT gen_random_uuid() PRIMARY KEY, name text);
	CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER AS
		'BEGIN INSERT INTO public.logins (name) VALUES (current_setting(''application_name'')); END';
	CREATE EVENT TRIGGER note ON login EXECUTE FUNCTION note()});
$c->sync;
for my $node ($c->nodes)
{
	$c->query($node, "ALTER SYSTEM SET transaction_timeout = '${TIMEOUT_S}s'");
	# nobody minds that the majority falls silent for a while
	$c->query($node, "ALTER SYSTEM SET multimaster.heartbeat_recv_timeout = '12s'");
}
$c->stop;
$c->start;
ok($c->wait_online, 'all nodes come back');
is($c->query(2, q{SELECT count(*) > 0, count(*) FILTER (WHERE name <> 'psql') FROM logins}), 't|0',
	'it notes the sessions of clients only');
$c->query(1, 'DROP EVENT TRIGGER note');

# --- transaction_timeout leaves the other nodes time to repeat the work

$c->query(1, q{CREATE FUNCTION slow(id int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN PERFORM pg_sleep(3); RETURN id; END';
	CREATE TABLE slow AS SELECT 1 AS id});
my $limited = $c->session(1, setup => ["SET transaction_timeout = '5s'"]);
is($limited->state($_), '', "$_ may take longer than it allows one node") for 'CREATE INDEX ON slow (slow(id))', 'REINDEX TABLE slow';
$c->query(1, 'DROP TABLE slow');

# --- a commit that takes longer than transaction_timeout is a commit

$c->set_leader(1);
my $s = $c->relaxed_session(1);
my @others = map { $c->pids($_) } 2, 3;
kill 'STOP', @others;
$s->send('INSERT INTO t VALUES (1)');
$c->wait_until_in_commit($s);
sleep $TIMEOUT_S + 2;
kill 'CONT', @others;
is(($s->receive)[1], '', 'the client is told of the commit');
is($s->query('SELECT count(*) FROM t'), '1', 'and its session goes on');

# --- nor does it end the links between the nodes, or those who apply

my $log = join '', map { $c->log($_) } $c->nodes;
unlike($log, qr/terminating connection due to transaction timeout/, 'nobody was terminated');
$c->is_identical('at the end');

done_testing;
