# The source and the rebuilt node have a tablespace at the same path, as on two machines, and here
# another server shares that location.  A mount namespace stands in for the second machine.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(run_as_server);
use Test::More;

plan skip_all => 'cannot create a mount namespace' if system('unshare -m true 2> /dev/null') != 0;

my $c = MtmCluster->new(nodes => 3, set => ['multimaster.heartbeat_recv_timeout=5s']);
my ($location, $disk) = map { "$c->{dir}/$_" } 'a=b space', 'disk';

run_as_server('mkdir', '-p', $location, "$disk/PG_14_202107181");
run_as_server('touch', "$disk/PG_14_202107181/16385");
psql_ok($c->uri(1), "CREATE TABLESPACE fast LOCATION '$location'", 'CREATE TABLE t (a int) TABLESPACE fast');

for my $round (1, 2)
{
	$c->query(1, 'INSERT INTO t SELECT generate_series(1, 1000)');
	my ($code, $text) = MtmCluster::run_program('unshare', '-m', 'sh', '-ec', 'mount --bind "$1" "$2"; shift 2; exec "$@"', 'sh',
		$disk, $location, "$FindBin::Bin/../../../cli/mtm", 'node', 'rebuild', '--dir', $c->data_directory(2), '--from', $c->uri(1),
		'--yes', '--force');
	is($code, 0, "rebuild $round") or diag($text);
	$c->sync;
	is($c->query($_, 'SELECT count(*) FROM t'), 1000 * $round, "node $_ has the rows") for 1, 2;
	is($c->query(2, "SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 'fast'"), $location, 'at the same location');
	ok(-e "$disk/PG_14_202107181/16385", "the other server's files stay");
	is(scalar(() = glob "$disk/*"), 2, 'and nothing else is left there');
}

# The source's disk is not mounted
run_as_server('mv', $location, "$location.away");
run_as_server('mkdir', $location);
my ($code, $text) = MtmCluster::run_program("$FindBin::Bin/../../../cli/mtm", qw(node rebuild --yes --force --dir), $c->data_directory(2), '--from', $c->uri(1));
like("$code $text", qr/^6 .*the source lacks the files of its tablespace in \Q$location/s, 'a source without its tablespace is refused');
run_as_server('mv', '-T', "$location.away", $location);
is($c->query(2, 'SELECT count(*) FROM t'), 2000, 'before the node is touched');

done_testing();
