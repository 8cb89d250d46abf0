# The commands for standbys change roles.  Transactions that another node prepares meanwhile abort such DDL if they take no
# locks from the leader, so mtm retries it.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(free_ports pg_program short_tempdir);

my $c = MtmCluster->new(cluster => 'standard', set => [qw(max_prepared_transactions=4 multimaster.heartbeat_recv_timeout=10s)]);
my $work = short_tempdir();
my ($dir, $port) = ("$c->{dir}.far", free_ports(1));

$c->query(1, 'CREATE TABLE t (n int); CREATE ROLE clerk');
$c->sync;

open(my $script, '>', "$work/script") or die $!;
print $script "SET multimaster.lock_waits = contended;\n", "BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'xa'; COMMIT PREPARED 'xa';\n" x 50;
close $script;
my $loop = q{while [ -d "$0" ] && [ ! -e "$0/stop" ]; do "$1" -XAt "$2" -f "$0/script"; done > "$0/answers" 2>&1};
open(my $application, '-|', 'sh', '-c', $loop, $work, pg_program('psql'), $c->uri(2)) or die $!;

my $error;
poll_until(sub { ($error = ($c->home->try(1, 'ALTER ROLE clerk NOLOGIN'))[1]) ne '' });
like($error, qr/^40001: .*DDL conflicts with the DDL or the prepared transaction/s, "a user's statement is aborted, and is told why");

mtm_ok('a standby', qw(standby create --slot --name far --from), $c->uri(1), '--dir', $dir, '--port', $port);
mtm_ok("rejoin $_", qw(standby rejoin --dir), $dir) for 1 .. 5;
mtm_ok('its removal', qw(standby remove --dir), $dir);
$c->everywhere_is("SELECT count(*) FROM pg_roles WHERE rolname = 'far'", 0, 'drops its role');

mkdir "$work/stop";
close $application;
$c->everywhere_is('SELECT count(*) FROM t', scalar(() = slurp("$work/answers") =~ /^COMMIT PREPARED$/mg), 'the application has what it committed');

done_testing();
