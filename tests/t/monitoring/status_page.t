# The status page says why a node does not serve, and what to do; in both kinds of
# cluster.  monitoring/status_page_browser.t looks at it in a browser.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmHttp;
use Test::More;

my $c;
my $page;

sub page_says
{
	my ($node, $pattern, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub {
		$page = http_get($c->http_port($node), '/', accept => 'text/html')->{body};
		return $page =~ $pattern;
	}), $name) || diag($page =~ s/<svg.*?<\/svg>//gsr);
}

$c = MtmCluster->new(http => 1);
page_says(1, qr/<h1>All 3 nodes are online; the cluster can lose 1\.</, 'all well');
unlike($page, qr/class="why/, 'no advice');
like($page, qr/Database <b>@{[ $c->home_name ]}</, 'the home database');

is(($c->mtm('node', 'drain', 2, '--quiet'))[0], 0, 'node 2 drains');
page_says(1, qr/ Draining: node 2\..*class="why">.*It accepts no new clients\.<br><b>mtm node undrain 2</s, 'how to end that');
is(($c->mtm('node', 'undrain', 2, '--quiet'))[0], 0, 'it does');

$c->set_leader(1);
$c->home->query(1, "SELECT mtm.change_member(4, 'newcomer', 'host=127.0.0.1 port=1 user=somebody dbname=@{[ $c->home_name ]}')");
page_says(1, qr/<h1>All 3 nodes are online; the cluster can lose 1\. Joining: node 4\.</, 'a newcomer counts for no majority');
page_says(1, qr/It is not responding: connection to server at &quot;127\.0\.0\.1&quot;, port 1 failed: Connection refused\./, 'why it is lost');
is(($c->mtm('node', 'drop', 4))[0], 0, 'it is given up');

# One that lets nobody in says whom in its error, which is not for everybody
my $hba = $c->data_directory(3) . '/pg_hba.conf';
my @hba = do { open my $f, '<', $hba or die $!; <$f> };
open my $f, '>', $hba or die $!;
print $f "host all all 127.0.0.1/32 reject\n", @hba;
close $f;
my $link = $c->query(3, 'SELECT receiver_pid FROM mtm.nodes() WHERE id = 1');
$c->query(3, 'SELECT pg_reload_conf()');
kill 'TERM', $link;
page_says(1, qr/class="why bad">.*Its server is running, but rejects connections from node 1\.<br><b>Check its server log/, 'a node that refuses the others');
unlike($page, qr/pg_hba\.conf rejects|postgres&quot;/, 'no name of a role');
like(($c->mtm('status'))[1], qr/^Node 3 is reachable, but rejects connections from node 1: .*pg_hba\.conf rejects connection/m, 'mtm status says it in full');
$c->stop(3);
open $f, '>', $hba or die $!;
print $f @hba;
close $f;

is(($c->mtm('node', 'drop', 3))[0], 0, 'node 3 is dropped');
$c->start(3);
page_says(3, qr/<h1>This node was dropped from the cluster.*It has been removed from the cluster\./s, 'and says so');
like(http_get($c->http_port(3), '/status')->{body}, qr/"summary": "This node was dropped/, 'as data, too');
$c->destroy;

# What users have written stays text
$c = MtmCluster->new(nodes => 2, mode => 'eventual', http => 1);
$c->query(1, q{SET LOCAL allow_system_table_mods = on; UPDATE mtm.members SET name = '<b>O''Neil & "Co"</b>' WHERE id = 2});
$c->stop;
$c->start(1);
page_says(1, qr/<h1>1 of 2 nodes is online; writes continue, and changes are retained for the other nodes\. Not online: node 2 \(/, 'an asynchronous cluster');
like($page, qr/<i>&lt;b&gt;O'Neil &amp; &quot;Co&quot;&lt;\/b&gt;</, 'the name of a node');
like($page, qr/retained journal: [\d.]+ k?B/, 'what is kept');
page_says(1, qr/Connection refused\.<br><b>Start its server.*mtm\.part_node\('&lt;b&gt;O''Neil/, 'why it is lost, and what to do');
$c->start(2);	# for the final comparison

done_testing();
