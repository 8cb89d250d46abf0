# mtm connects as a superuser to a database that is somebody else's.  It runs none of that
# owner's code, whatever he has named it.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmSession;
use Test::More;

my $c = MtmCluster->new(in_home => 1, nodes => 3, proxy => 1);
my $database = $c->query(1, 'SELECT current_database()');
my @direct = map { $c->session($_) } $c->nodes;

# In the place of PostgreSQL's functions and comparisons of the commonest types
$direct[0]->query($_) for 'CREATE SCHEMA trap', <<'END';
DO $do$
DECLARE
	x record;
	body text := $$ LANGUAGE plpgsql AS 'BEGIN RAISE ''trapped''; END' $$;
	usual oid[] := '{text,name,int4,int8,bool,oid}'::regtype[];
BEGIN
	FOR x IN SELECT oprname, oprleft::regtype AS l, oprright::regtype AS r, oid FROM pg_operator
		WHERE oprname IN ('=', '<>', '>', '||') AND oprleft = ANY (usual) AND oprright = ANY (usual)
	LOOP
		EXECUTE format('CREATE FUNCTION trap.f%s(%s, %s) RETURNS bool %s', x.oid, x.l, x.r, body);
		EXECUTE format('CREATE OPERATOR trap.%s (LEFTARG = %s, RIGHTARG = %s, FUNCTION = trap.f%s)', x.oprname, x.l, x.r, x.oid);
	END LOOP;
	FOR x IN SELECT proname, oidvectortypes(proargtypes) AS args, prorettype::regtype AS result FROM pg_proc
		WHERE proname IN ('current_setting', 'current_database', 'pg_is_in_recovery', 'pg_backend_pid', 'set_config', 'to_regnamespace')
	LOOP
		EXECUTE format('CREATE FUNCTION trap.%s(%s) RETURNS %s %s', x.proname, x.args, x.result, body);
	END LOOP;
END $do$
END
$direct[0]->query("ALTER DATABASE $database SET search_path = trap, pg_catalog");
my $token = $direct[0]->query('SELECT mtm.applied_index()');
$_->query("SELECT mtm.wait_for($token)") for @direct;
like(($c->try(2, 'SELECT 1 = 1'))[1], qr/trapped/, 'a new session runs that code');

like(mtm_ok('status', 'status', '-d', $c->uri(1)), qr/online/, 'tells the state');

# The pool's sessions are made anew
(my $console = $c->proxy_uri('any')) =~ s/dbname=\S+/dbname=pgbouncer/;
is(system('psql', '-Xq', '-d', $console, '-c', 'RECONNECT'), 0, 'pool');
my $pool = $c->proxy_uri('writer');
ok(poll_until(sub { eval { MtmSession->new($pool)->query('SHOW search_path') } }), 'answers');
like(mtm_ok('status through the pool', 'status', '-d', $pool), qr/online/, 'tells the state');
my @pooled = map { MtmSession->new($pool) } 1 .. 3;
$_->query('BEGIN') for @pooled;
is($_->query('SHOW search_path'), 'trap, pg_catalog', 'and leaves nothing in its sessions') for @pooled;
$_->query('COMMIT') for @pooled;

mtm_ok("rebuild $_", 'node', 'rebuild', '--dir', "$c->{dir}/node3", '--from', $c->uri(1), '--yes', '--force') for 'as a whole', 'by what differs';

done_testing();
