# A clone of each node's machine starts at another address.  The cluster does not notice, except that everybody says so.
# A node that restarts or moves meanwhile gets in.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use MtmVerdict qw(timed_out);
use Test::More;

my $c = MtmCluster->new(set => [ 'multimaster.heartbeat_recv_timeout=10s', 'archive_mode=on', 'archive_command=true' ]);
my $top = $c->{dir};
my $port = free_ports(3) - 1;

sub clone_uri { my ($node) = @_; return $c->home->uri($node) =~ s/port=\d+/'port=' . ($port + $node)/er; }
sub on_clone { my ($node, $sql) = @_; return (psql(clone_uri($node) . ' application_name=mtm', $sql))[1]; }
sub stop_clone { my ($node) = @_; return !-e "$top/clone$node/postmaster.pid" || system(as_server_user(pg_program('pg_ctl'), '-sD', "$top/clone$node", qw(-m immediate stop))); }

sub start_clone
{
	my ($node) = @_;
	return run_as_server(pg_program('pg_ctl'), '-sD', "$top/clone$node", '-l', "$top/clone$node.out", '-o', "-p @{[ $port + $node ]} -c multimaster.http_port=0", 'start');
}

END { local $? = $?; stop_clone($_) for $top ? 1 .. 3 : (); }

sub duplicates { my ($node) = @_; return $c->query($node, "SELECT string_agg(node::text, ' ' ORDER BY node) FROM mtm.problems() WHERE code = 'duplicate_node'"); }
sub links { return join ' ', map { $c->query($_, "SELECT gen_num, (SELECT array_agg(receiver_pid ORDER BY id) FROM mtm.nodes()) FROM mtm.status()") } $c->nodes; }

# A stand-in for pgBackRest notes which data directories have archived.
run_as_server('sh', '-ec', "cd $top; mkdir bin; printf '#!/bin/sh\ncase \"\$*\" in *archive-push*) pwd >> $top/archived;; *) exit 1;; esac\n' > bin/pgbackrest; chmod +x bin/*");
system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/bin/mtm") == 0 or die 'could not copy mtm';
for my $node ($c->nodes)
{
	$c->query($node, "ALTER SYSTEM SET archive_command = 'PATH=$top/bin:/usr/bin:/bin mtm backup pgbackrest-push %p'");
	$c->stop($node);
	run_as_server('cp', '-a', "$top/node$node", "$top/clone$node");
	$c->start($node);
	$c->wait_online or timed_out("node $node is not back");
}
$c->set_leader(1);

my $before = links();
my $load = $c->start_load('set', seconds => 3600, isolation => 'rc');
start_clone($_) for $c->nodes;
unlink "$top/archived";
psql_ok(clone_uri($_) . ' application_name=mtm', "SELECT pg_create_restore_point('test')", 'SELECT pg_switch_wal()') for $c->nodes;
for my $node ($c->nodes)
{
	poll_until(sub { duplicates($node) eq '1 2 3' });
	is(duplicates($node), '1 2 3', "node $node knows of all three clones");
	ok(poll_until(sub { on_clone($node, 'SELECT code, node, severity FROM mtm.problems()') =~ /second_server[|]$node[|]outage/ }), 'its clone knows what it is');
	like((psql(clone_uri($node), 'SELECT 1'))[1], qr/another server has the same identity/, '... and tells its clients');
}
mtm_is('the status', 4, qr/two servers with the identity of node 2.*at 127[.]0[.]0[.]1/s, 'status', '-d', $c->uri(1));
ok(!happens_within(MtmCluster::load_seconds(), sub { links() ne $before }), 'there is no election, and no link is replaced');
$c->wait_for_commits(10);
$load->('end');
my $summary = $load->();
MtmCluster::load_is_fine($summary, 'the load');
is_deeply($summary->{failures} // {}, {}, 'no transaction has failed');

for my $node ($c->nodes)
{
	$c->query($node, 'SELECT pg_switch_wal()');
	ok(poll_until(sub { -e "$top/archived" && slurp("$top/archived") =~ /node$node$/m }), "node $node archives");
	ok(poll_until(sub { slurp("$top/clone$node.out") =~ /not archiving to stanza/ }), 'its clone refuses to');
}
unlike(slurp("$top/archived"), qr/clone/, 'no clone has archived');

# --- the node is down for a while ---

$c->kill(3);
ok(!happens_within(3, sub { $c->query(1, 'SELECT receiver_pid FROM mtm.nodes() WHERE id = 3') }), 'a known clone does not take the place of its node');
stop_clone(3);
start_clone(3);
poll_until(sub { $c->query(1, 'SELECT receiver_pid FROM mtm.nodes() WHERE id = 3') }) or timed_out('the restarted clone does not connect');
$c->start(3);
ok($c->wait_online, 'the node displaces a clone that came first');
ok(poll_until(sub { on_clone(3, 'SELECT code FROM mtm.problems()') =~ /second_server/ }), '... which is then turned away');

stop_clone($_) for $c->nodes;
ok(poll_until(sub { duplicates($_) eq '' }), "node $_ forgets the clones when they stop") for $c->nodes;

done_testing();
