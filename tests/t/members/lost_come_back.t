# One of three nodes goes on alone, with everything that its clients were told is committed.
# The two that were given up are a majority of the old cluster when they come back together,
# and still take no write.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(pg_program run_as_server);
use Test::More;

my $c = MtmCluster->new(nodes => 3);

sub state_of { my ($node) = @_; return ($c->try_anyway($node, 'SELECT status FROM mtm.status()'))[0]; }

$c->query(1, 'CREATE TABLE t (id int)');
my $load = $c->start_load('set', nodes => [1], seconds => 8, reconnect => undef, isolation => 'rc');
$c->wait_for_commits(50, 1);
$c->kill($_) for 2, 3;
ok(poll_until(sub { state_of(1) eq 'isolated' }), 'one of three has no majority');
my ($code, $text) = $c->command('cluster', 'force-quorum', '-d', $c->uri(1), '--yes');
is($code, 0, 'it goes on alone') or diag($text);
$c->query(1, 'INSERT INTO t VALUES (1)');
MtmCluster::load_is_fine($load->(), 'its clients miss nothing');

# both begin before either can be asked
run_as_server(pg_program('pg_ctl'), '-W', '-s', '-D', "$c->{dir}/node$_", '-l', "$c->{dir}/log$_", 'start') for 2, 3;
my $written = 0;
my $both = poll_until(sub {
	$written += grep { ($c->try($_, "INSERT INTO t VALUES ($_)"))[1] eq '' } 2, 3;
	return state_of(2) eq 'disabled' && state_of(3) eq 'disabled';
});
ok($both, 'the other two are told that they were given up');
is($written, 0, 'and take no write before that');

done_testing();
