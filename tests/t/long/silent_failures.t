# Failures that PostgreSQL does not count: an archiver that makes no progress, and a read-only writer.
# The servers are idle for ten minutes, until the WAL is overdue.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCommand;
use MtmHttp;
use MtmServer qw(free_ports);
use Test::More;

my @commands = ('true', '/nonexistent/pgbackrest %p', '');
my @http = map { free_ports(1) } @commands;
my @servers = map {
	MtmServer->new(conf => [ 'fsync = off', 'multimaster.heartbeat_recv_timeout = 5s', "multimaster.http_port = $http[$_]",
		'archive_mode = on', "archive_command = '$commands[$_]'" ])
} 0 .. 2;
my @nodes = map { $_->uri('shop') } @servers;
my @status = ('status', '-d', $nodes[0]);

sub failed { return join ' ', map { http_get($_, '/metrics')->{body} =~ /^mtm_archiving_failed\{.*\} (\S+)$/m } @http; }
sub alter_all { my ($change) = @_; return map { psql_ok($_, "ALTER SYSTEM $change", 'SELECT pg_reload_conf()') } @nodes; }

mtm_ok('cluster create', 'cluster', 'create', (map { "n$_=$nodes[$_]" } 0 .. 2), '--yes');
mtm_ok('all are online', @status, '--wait');

psql_ok($nodes[0], 'CREATE ROLE watcher LOGIN', 'ALTER ROLE watcher SET default_transaction_read_only = on');
unlike(mtm_ok('a read-only role', 'status', '-d', "$nodes[0] user=watcher"), qr/read_only/, 'causes no warning');
alter_all('SET default_transaction_read_only = on');
ok(poll_until(sub { !grep { http_status($_, '/writer') == 200 } @http }), 'a read-only writer gets no clients');
my ($writer) = grep { psql_ok($nodes[ $_ - 1 ], 'SELECT mtm.is_writer()') eq 't' } 1 .. 3;
is_deeply([ mtm_ok('status', @status) =~ /Node (\d) is the writer, but/g ], [$writer], 'warns about that node only');
alter_all('RESET default_transaction_read_only');

psql_ok($_, "SELECT pg_create_restore_point('p')", 'SELECT pg_switch_wal()') for @nodes;
sleep 300;
is(failed(), '0 0 0', 'an archiver may be slow');
sleep 305;
is(psql_ok($_, 'SELECT failed_count FROM pg_stat_archiver'), 0, 'PostgreSQL has counted no failure') for @nodes;
ok(poll_until(sub { failed() eq '0 1 1' }), 'the metric reports the broken archivers, but not the idle one') or diag(failed());
mtm_is('status agrees', 4, qr/Node 2 cannot archive.*Node 3 cannot archive/s, @status);

alter_all("SET archive_command = 'true'");
ok(poll_until(sub { failed() eq '0 0 0' }), 'a success clears the metric');

done_testing();
