# The service state of a node: set, seen by all, kept over a crash.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use Test::More;

my $c = MtmCluster->new;

sub service { my ($node) = @_; return $c->query($node, 'SELECT service FROM mtm.status()'); }

sub seen
{
	my ($node, $of) = @_;
	return $c->query($node, "SELECT service FROM mtm.nodes() WHERE id = $of");
}

sub service_file { my ($node) = @_; return $c->query($node, 'SHOW data_directory') . '/pg_multimaster/service'; }

sub writers
{
	return join ' ', map { $c->query($_, 'SELECT writer_id FROM mtm.status()') } $c->nodes;
}

is(join(' ', map { service($_) } $c->nodes), 'active active active', 'a new node is in active service');
is($c->query(1, "SELECT mtm.set_service('draining')"), 'active', 'set_service() returns the state before');
is(service(1), 'draining', 'and takes effect at once');
ok(poll_until(sub { seen(2, 1) eq 'draining' && seen(3, 1) eq 'draining' }), 'the other nodes see it');
ok(poll_until(sub { seen(1, 2) eq 'active' }), 'and the node sees theirs');
is($c->query(1, "BEGIN; SELECT mtm.set_service('out'); ROLLBACK"), 'draining', 'a transaction that is rolled back');
is(service(1), 'out', 'does not take it back');
$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY)');
$c->query(1, 'INSERT INTO t VALUES (1)');
$c->everywhere_is('SELECT count(*) FROM t', '1', 'a node out of service still commits for those who are there');

# --- the preferred writer ------------------------------------------------

my $writer;
ok(poll_until(sub { ($writer) = writers() =~ /^([23]) \1 \1$/ }), 'all nodes name one writer, none that is out') or diag(writers());
my $other = 5 - $writer;
$c->query($writer, "SELECT mtm.set_service('draining')");
isnt($c->query($writer, 'SELECT coalesce(writer_id, 0) FROM mtm.status()'), $writer,
	'a draining node no longer calls itself the writer');
ok(poll_until(sub { writers() eq "$other $other $other" }), 'the last active node is the writer') or diag(writers());
$c->query($other, "SELECT mtm.set_service('draining')");
ok(poll_until(sub { $c->query(1, 'SELECT count(writer_id) FROM mtm.status()') eq '0' }), 'no active node: no writer');
$c->query($_, "SELECT mtm.set_service('active')") for 2, 3;

# --- restart -------------------------------------------------------------

is(service(1), 'out', 'node 1 is out before the crash');
$c->kill(1);
$c->start(1);
ok($c->wait_online(1), 'online again');
is(service(1), 'out', 'and still out of service');
is(service(2), 'active', 'the other one active');

# A copy of a data directory is another node
my $file = service_file(1);
my $text = do { local (@ARGV, $/) = $file; <> };
open my $f, '>', service_file(2) or die $!;
print $f $text;
close $f;
open $f, '>', $file or die $!;
print $f "node_id = 1\nservice = o\n";
close $f;
$c->stop($_) for 1, 2;
$c->start($_) for 1, 2;
ok($c->wait_online, 'all online');
is(service(2), 'active', "another node's file does not count");
is(service(1), 'out', 'a damaged file keeps the node out of service');
is($c->query(1, "SELECT mtm.set_service('active')"), 'out', 'until somebody says better');
is(service(1), 'active', 'active again');

# --- the leadership, handed over under load --------------------------------

sub leader { return $c->query($_[0], 'SELECT coalesce(leader_id, 0) FROM mtm.status()'); }

# Whom all nodes take for the leader
sub agreed_leader
{
	my $leader = 0;
	poll_until(sub { ($leader) = join(' ', map { leader($_) } $c->nodes) =~ /^([1-3])(?: \1)*$/ });
	return $leader;
}

my $load = $c->start_load('counter', seconds => 6, clients_per_node => 2);
for my $to (2, 3, 1)
{
	my $from = agreed_leader();
	next if $from == $to;
	is($c->query($from, "SELECT mtm.set_leader($to, '400000 years')"), 't', "node $from hands over to node $to");
	ok(poll_until(sub { join(' ', map { leader($_) } $c->nodes) eq "$to $to $to" }), 'all follow it');
	ok(poll_until(sub { writers() eq "$to $to $to" }), 'and call it the writer') or diag(writers());
}
MtmCluster::load_is_fine($load->(), 'no client saw more than a conflict');
my $leads = agreed_leader();
my ($follower, $third) = grep { $_ != $leads } $c->nodes;
like(($c->try($follower, "SELECT mtm.set_leader($third)"))[1], qr/^55000: this node is not the leader.*on node $leads/s, 'only the leader can hand over');
like(($c->try($leads, 'SELECT mtm.set_leader(7)'))[1], qr/^55000: node 7 cannot become the leader/, 'not to a stranger');
like(($c->try(1, 'SELECT mtm.set_leader(99)'))[1], qr/^22023: invalid node: 99/, 'nor to what is no node');

# --- who may, and what ---------------------------------------------------

like(($c->try(1, "SELECT mtm.set_service('broken')"))[1], qr/^22023: invalid service state: "broken"/, 'another word is refused');
$c->query(1, 'CREATE ROLE operator LOGIN; CREATE ROLE stranger LOGIN');
$c->query(1, 'GRANT EXECUTE ON FUNCTION mtm.set_service(text) TO operator');
like(($c->try(1, "SET SESSION AUTHORIZATION stranger; SELECT mtm.set_service('out')"))[1], qr/^42501/, 'not everybody may');
is($c->query(1, "SET SESSION AUTHORIZATION operator; SELECT mtm.set_service('active')"), 'active', 'who was granted it may');

done_testing;
