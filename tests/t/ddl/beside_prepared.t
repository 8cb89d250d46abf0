# DDL commits while other nodes prepare transactions without pause, as an application with XA does.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmInjection;
use MtmServer qw(pg_program short_tempdir);

my $c = MtmCluster->new(cluster => 'standard', set => [qw(max_prepared_transactions=8 multimaster.heartbeat_recv_timeout=10s)]);
my $work = short_tempdir();
my $CLIENTS = 4;

$c->query(1, 'CREATE TABLE t (client int); CREATE ROLE clerk');
create_inject($c);

# A client stops at its first error, so that it is seen below.
open(my $script, '>', "$work/script") or die $!;
print $script "BEGIN; INSERT INTO t VALUES (:client); PREPARE TRANSACTION :'client'; COMMIT PREPARED :'client';\n" x 50;
close $script;
my $loop = q{while [ -d "$0" ] && [ ! -e "$0/stop" ] && "$1" -XAt "$2" -v ON_ERROR_STOP=1 -v client="$3" -f "$0/script"; do :; done > "$0/answers.$3" 2>&1};
my @clients = map { open(my $client, '-|', 'sh', '-c', $loop, $work, pg_program('psql'), $c->uri(2), $_) or die $!; $client } 1 .. $CLIENTS;
poll_until(sub { $c->query(1, 'SELECT count(DISTINCT client) FROM t') == $CLIENTS }) or timed_out('the clients do not commit');

# On one server, each of these would succeed every time.
for my $case (
	[ 'quick DDL', $c, 'CREATE TABLE quick_%d (a int)' ],
	[ 'slow DDL', $c, 'CREATE TABLE slow_%d AS SELECT 1 AS a FROM pg_sleep(0.3)' ],
	[ 'a change of a role', $c, 'ALTER ROLE clerk CONNECTION LIMIT %d' ],
	[ 'the same in another database', $c->home, 'ALTER ROLE clerk CONNECTION LIMIT %d' ])
{
	my ($name, $database, $sql) = @$case;
	is_deeply([ grep { $_ ne '' } map { ($database->try(1, sprintf($sql, $_)))[1] } 1 .. 8 ], [], "$name commits");
}

mkdir "$work/stop";
close $_ for @clients;
my $answers = join('', map { slurp("$work/answers.$_") } 1 .. $CLIENTS);
is_deeply([ $answers =~ /^.*ERROR.*$/mg ], [], 'the clients get no error');
$c->everywhere_is('SELECT count(*) FROM t', scalar(() = $answers =~ /^COMMIT PREPARED$/mg), 'and have what they committed');
$c->everywhere_is("SELECT count(*) FROM pg_tables WHERE tablename ~ '^(quick|slow)_'", 16, 'the tables exist');

# Slow DDL has locked out the PREPAREs by the time it is submitted.
my $ddl = $c->session(1);
inject($c, 1, 'commit-submitted', 'wait');
$ddl->send('CREATE TABLE stalled AS SELECT 1 AS a FROM pg_sleep(0.3)');
await_injection($c, 1);
is(($c->try(2, "BEGIN; INSERT INTO t VALUES (0); PREPARE TRANSACTION 'past'"))[1], '', 'a PREPARE does not wait for good for DDL that stalls');
inject($c, 1, '', 'off');
is(($ddl->receive)[1], '', 'which commits afterwards');
is($c->query(2, "SELECT count(*) FROM mtm.locks WHERE locktype = 'ddl'"), 0, 'a prepared transaction does not keep that lock');
$c->query(1, "ROLLBACK PREPARED 'past'");

done_testing();
