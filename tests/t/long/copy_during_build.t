# A node that is copied during CREATE INDEX CONCURRENTLY has to build that index itself, in whichever database.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(all_databases => 1);
$c->query(1, 'CREATE DATABASE other');
my @databases = ($c, $c->in_database('other'));
my (@blockers, @builds);
for my $database (@databases)
{
	$database->query(1, 'CREATE TABLE t AS SELECT generate_series(1, 100) AS v');
	push @blockers, $database->session(1, setup => ['BEGIN; INSERT INTO t VALUES (0)']);
	push @builds, $database->session(1);
	$builds[-1]->send('CREATE UNIQUE INDEX CONCURRENTLY by_v ON t (v)');
	$c->wait_until_waits($builds[-1], "wait_event = 'virtualxid'");
}
my ($code, $text) = $c->command('node', 'rebuild', '--dir', $c->data_directory(3), '--from', $c->uri(1), '--yes', '--force');
is($code, 0, 'node 3 becomes a copy of node 1') or diag($text);
$c->wait_online or timed_out('node 3 does not return');
$_->query('COMMIT') for @blockers;
is($_->received_state, '', 'the statement ends') for @builds;
$_->everywhere_is("SELECT indisvalid FROM pg_index WHERE indexrelid = 'by_v'::regclass", 't', 'the index is valid') for @databases;

done_testing();
