# No process grows with the number of objects that were created, used and dropped.
use strict;
use warnings;
use warnings FATAL => 'uninitialized';

use FindBin;
use lib "$FindBin::Bin/..";

use List::Util qw(sum);
use MtmCluster;
use Test::More;

my $TABLES = 20;

sub for_all { my ($sql) = @_; return join '; ', map { $sql =~ s/@/$_/gr } 1 .. $TABLES; }

sub churn
{
	my ($session) = @_;
	$session->query(for_all('CREATE TABLE t@ (id serial PRIMARY KEY); '
		  . 'CREATE TRIGGER fires BEFORE UPDATE ON t@ FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger(); '
		  . 'ALTER TABLE t@ ENABLE ALWAYS TRIGGER fires'));
	$session->query('BEGIN ISOLATION LEVEL SERIALIZABLE; '
		  . for_all('INSERT INTO t@ DEFAULT VALUES; UPDATE t@ SET id = 0; '
			  . 'CREATE TEMP TABLE b@ (x serial, y serial, z serial) ON COMMIT DROP; INSERT INTO b@ DEFAULT VALUES') . '; COMMIT');
	return $session->query('DROP TABLE ' . for_all('t@') =~ tr/;/,/r);
}

# Bytes in the extension's memory contexts, as PostgreSQL counts them
sub memory
{
	my ($c, $session) = @_;
	$c->sync;
	my $from = length $c->log(2);
	$c->query(2, 'SELECT pg_log_backend_memory_contexts(' . $c->worker_pid(2, $c->applying_worker) . ')');
	poll_until(sub { substr($c->log(2), $from) =~ /Grand total/ }) or die "the applier does not log its memory\n";
	return (
		applier => sum(substr($c->log(2), $from) =~ /level: \d+; multimaster .* (\d+) used/g),
		session => $session->query("SELECT sum(used_bytes) FROM pg_backend_memory_contexts WHERE name LIKE 'multimaster%'"));
}

for my $kind ([ consistency => 'strict' ], [ mode => 'eventual' ])
{
	my $c = MtmCluster->new(nodes => 2, @$kind, set => ['multimaster.heartbeat_recv_timeout=10s']);
	my $session = $c->session(1);
	churn($session) for 1, 2;
	my %before = memory($c, $session);
	churn($session) for 1, 2;
	my %after = memory($c, $session);
	cmp_ok(($after{$_} - $before{$_}) / (2 * $TABLES), '<', 24, "@$kind: the $_ keeps not even a hash entry per table") for sort keys %after;
	$session->close;
	$c->destroy;
}

done_testing();
