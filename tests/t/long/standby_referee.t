# A standby of two nodes and a referee.  The referee often survives the loss of the site.  It must not
# prevent the promotion, and it joins the new cluster only when the user asks for that.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program);

my $c = MtmCluster->new(referee => 1, set => ['multimaster.heartbeat_recv_timeout=5s']);
my %port = map { $_ => free_ports(1) } qw(far added);

sub dir { return "$c->{dir}.$_[0]"; }
sub uri { return "host=127.0.0.1 port=$port{$_[0]} user=postgres dbname=" . ($_[1] // 'mydb'); }
sub stop { return system(as_server_user(pg_program('pg_ctl'), '-s', '-D', dir($_[0]), qw(stop -m immediate))); }
sub has_rows { my ($name, $count) = @_; return poll_until(sub { (psql(uri($name), 'SELECT count(*) FROM t'))[1] eq $count }); }
END { local $?; stop($_) for grep { -e dir($_) . '/postmaster.pid' } keys %port; }

my @promote = (qw(standby promote --new-cluster --host 127.0.0.1 --dir), dir('far'));
my $cluster_id = 'SELECT cluster_id FROM mtm.status()';
my $insert = 'INSERT INTO t SELECT FROM generate_series(1, 100)';
my $former = $c->query(1, $cluster_id);

$c->query(1, 'CREATE TABLE t (id serial PRIMARY KEY)');
mtm_ok('a standby of node 1', qw(standby create --slot --from), $c->uri(1), '--dir', dir('far'), '--port', $port{far});
$c->query($_, $insert) for 1, 2;
ok(has_rows('far', 200), 'has the rows of both nodes');
$c->compare_nodes;

$c->kill(1);
ok(poll_until(sub { ($c->try(2, 'CREATE TABLE too_late ()'))[1] eq '' }), 'node 2 goes on with the referee');
mtm_is('no promotion meanwhile', 6, qr/node 2 is still running/, @promote);
is(psql_ok(uri('far'), 'SELECT pg_is_in_recovery()'), 't', 'it is still a standby');

$c->stop('referee');
poll_until(sub { ($c->try_anyway(2, 'SELECT status FROM mtm.status()'))[0] eq 'isolated' }) or timed_out('node 2 is not isolated');
mtm_is('nor while it only waits for the referee', 6, qr/node 2 is still running/, @promote);

$c->kill(2);
$c->start('referee');
mtm_is('promotion while only the referee runs', 0, qr/node of a new cluster/, @promote);
isnt(psql_ok(uri('far'), $cluster_id), $former, 'the cluster is a new one');
is(psql_ok(uri('far'), "SELECT count(*), count(*) FILTER (WHERE kind = 'referee') FROM mtm.nodes()"), '1|0', 'of one node');

mtm_ok('a second node', qw(node add --host 127.0.0.1 --from), uri('far', $c->home_name), '--dir', dir('added'), '--port', $port{added});
psql_ok(uri($_), $insert) for qw(far added);
ok(has_rows($_, 400), "$_ has the old rows and the new ones, so the sequence is right") for qw(far added);
mtm_is('the status misses the referee', 0, qr/mtm\.add_referee/, qw(status --wait -d), uri('far'));

# It may have commits that the former cluster needs when one of its nodes returns.
my $home = uri('far', $c->home_name);
my $error = (psql($home, 'SELECT mtm.add_referee()'))[1];
like($error, qr/already the referee of a cluster/, 'the former referee is not taken over');
is(psql_ok($c->uri('referee'), 'SELECT cluster_id FROM referee.status()'), $former, 'and still belongs to the former cluster');
psql_ok($c->uri('referee'), $error =~ /run (SELECT .*) there/ ? $1 : die "no remedy in: $error");
psql_ok($home, 'SELECT mtm.add_referee()');
mtm_ok('after following the hint, it is added', qw(status --wait -d), $home);
stop('added');
ok(poll_until(sub { (psql(uri('far'), 'CREATE TABLE alone ()'))[0] == 0 }), 'and the new cluster survives the loss of a node');

$c->skip_comparison('its nodes are lost');
done_testing();
