# The background check and the record of results, in both modes: what every node's status,
# page and metrics say about a planted difference, and what resolves it.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use JSON::PP;
use MtmCluster;
use MtmHttp;
use Test::More;

my $c;
my $NAME = qq{public."<b>it's ""odd""\e[2J\n\$(x)"};
my $UNRESOLVED = 'SELECT unresolved FROM mtm.comparison_status()';

sub becomes
{
	my ($node, $sql, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $found;
	poll_until(sub { ($found = join '', map { $_ // '' } $c->try_anyway($node, $sql)) eq $expected });
	return is($found, $expected, $name);
}

sub set_interval
{
	my ($seconds) = @_;
	$c->query(1, $_) for "ALTER SYSTEM SET multimaster.verify_interval = $seconds", 'SELECT pg_reload_conf()';
	becomes(1, "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'multimaster verifier'", 0, 'the worker exits') if !$seconds;
	return;
}

sub lose_row
{
	my ($table, @nodes) = @_;
	$c->sync;
	$c->query($_, "SELECT heap_force_kill(min(tableoid), array_agg(ctid)) FROM $table WHERE id = 'secret'") for @nodes;
	return;
}

sub metric
{
	my ($node, $name) = @_;
	return (http_get($c->http_port($node), '/metrics')->{body} =~ /^$name\{.*\} (\S+)$/m)[0];
}

sub page { return http_get($c->http_port($_[0]), '/', accept => 'text/html')->{body}; }

for my $mode ('synchronous', 'eventual')
{
	note $mode;
	$c = MtmCluster->new(mode => $mode, http => 1);
	$c->query(1, $_) for 'CREATE EXTENSION pg_surgery', 'CREATE ROLE clerk LOGIN', "CREATE TABLE $NAME (id text PRIMARY KEY)",
		'CREATE TABLE other (id text PRIMARY KEY)', "INSERT INTO $NAME VALUES ('secret'), ('b')", "INSERT INTO other VALUES ('secret')";
	like(join(' ', $c->mtm('status')), qr/^0 .*No full comparison has found the nodes equal yet/s, 'nothing is claimed before a comparison');
	is(metric(2, 'mtm_last_equal_timestamp_seconds'), 0, 'nor by the metric');

	lose_row($NAME, 3);
	set_interval(1);
	becomes($_, 'SELECT unresolved, last_checked IS NOT NULL, last_equal IS NULL FROM mtm.comparison_status()', '1|t|t',
		"node $_ knows that the check found a difference") for $c->nodes;
	set_interval(0);
	is($c->query(2, "SET ROLE clerk; SELECT subject = \$q\$$NAME\$q\$, odd_nodes, differences FROM mtm.unresolved_differences()"),
		't|{3}|1', 'any user sees the table and the odd node');
	like(($c->try(2, "SET ROLE clerk; SELECT mtm.record_comparison(now(), 'everything', 'same')"))[1], qr/^42501/, 'but cannot resolve it');

	# Seen from another database, the finding names only its database
	my ($subject, $shown, $remedy) = $c->is_standard
		? ('database "mydb"', 'database "mydb"', 'mtm cluster repair .*dbname=mydb')
		: ($NAME, q{<b>it's ""odd""}, 'mtm cluster repair');
	my ($code, $text) = $c->mtm('status');
	is($code, 8, 'mtm status fails');
	like($text, qr/\Q$shown\E.* on node 3.*\n +.*$remedy/, 'with the subject, the node and the remedy');
	unlike($text, qr/the cluster works|secret|\e/, 'without reassurance, values or control characters');
	is(($c->command('sandbox', 'status', $c->{dir}))[0], 8, 'mtm sandbox status fails too');
	my $json = decode_json(($c->mtm('status', '--json'))[1]);
	is_deeply([ $json->{health}, $json->{last_equal}, map { $_->{subject} } @{ $json->{differences} } ], [ 'degraded', undef, $subject ], 'as JSON');
	ok(poll_until(sub { metric(2, 'mtm_unresolved_differences') == 1 }), 'the metric');
	# The page may not name the database, so a comparison must tell it.
	$remedy = 'mtm cluster verify' if $c->is_standard;
	like(page(2), qr/g-degraded"><h1>There are unresolved differences.*$remedy/s, 'the page');
	unlike(page(2) . $c->query(2, 'SELECT status_text FROM mtm.status()'), qr/secret|it's/, 'which names nothing');
	is(http_get($c->http_port(2), '/read-write')->{status}, 200, 'the node still gets clients');

	# With node 3 down, a manual comparison finds the first table equal, and another one different
	lose_row('other', 2);
	$c->stop(3);
	poll_until(sub { $c->query(2, 'SELECT count(*) FROM mtm.nodes() WHERE enabled') == 2 });
	$c->query(2, 'BEGIN READ ONLY; SELECT count(*) FROM mtm.verify_tables(); ROLLBACK');
	becomes(1, $UNRESOLVED, 2, 'a manual finding is recorded, and "not compared" resolves nothing');
	set_interval(1);
	becomes(1, 'SELECT background_state FROM mtm.comparison_status()', 'paused: a node is not online', 'the check pauses');
	set_interval(0);
	$c->stop;
	$c->start;
	$c->wait_online;
	becomes($_, $UNRESOLVED, 2, "node $_ has both findings after a restart of all nodes") for $c->nodes;

	lose_row('other', 1, 3);
	$c->query(3, "SELECT count(*) FROM mtm.verify_tables('{other}')");
	becomes($_, $UNRESOLVED, 1, "an equal table resolves only its own finding on node $_") for $c->nodes;
	$c->query(1, "DROP TABLE $NAME");
	set_interval(1);
	ok(poll_until(sub { metric(3, 'mtm_last_equal_timestamp_seconds') > 0 }), 'the next pass finds the nodes equal');
	set_interval(0);
	cmp_ok(metric(3, 'mtm_last_equal_timestamp_seconds'), '<=', time, 'not in the future');
	cmp_ok(metric(3, 'mtm_last_equal_timestamp_seconds'), '>=', $^T, 'nor before this test');
	like(join(' ', $c->mtm('status')), qr/^0 .*last found equal at \d{4}-/s, 'which resolves the finding of a dropped table');
	like(page(3), qr/g-ok.*last found equal at \d{4}-/s, 'on the page too');

	if ($mode eq 'synchronous')
	{
		my $started = $c->query(1, 'SELECT mtm.comparison_clock()');
		$c->query(2, "SELECT mtm.record_comparison(now(), '$_', 'differs')") for 'definitions', 'indexes';
		$c->query(1, "SELECT mtm.record_comparison('$started', '$_', 'same')") for 'definitions', 'everything';
		is($c->query(3, $UNRESOLVED), 2, 'a comparison that started earlier resolves nothing');
		is(($c->mtm('cluster', 'verify'))[0], 0, 'a full manual comparison');
		is($c->query(3, 'SELECT subject FROM mtm.unresolved_differences()'), 'indexes', 'resolves all but what it did not check');
		$c->query(1, "SELECT mtm.record_comparison(mtm.comparison_clock(), 'indexes', 'same')");
		like(($c->try(1, "SELECT mtm.$_"))[1], qr/^22023/, "refused: $_")
			for "record_comparison('infinity', 'everything', 'same')", "record_comparison(now(), 'x', 'same')",
			"record_comparison(now(), 'indexes', 'x')", "record_comparison(now(), 'indexes', 'differs', '{99}')",
			"merge_comparisons(E'version = 1\\n 1 0 0 0 0 fff\\n')";

		# Node 3 alone has a row, and updates it: the majority continues without it
		$c->query(1, "INSERT INTO other VALUES ('secret')");
		lose_row('other', 1, 2);
		$c->try(3, 'UPDATE other SET id = id');
		ok(poll_until(sub { metric(3, 'mtm_quarantined') == 1 && metric(1, 'mtm_unacknowledged_differences') == 1 }),
			'metrics of a quarantine and of overwritten rows');
		ok(poll_until(sub { page(1) =~ /acknowledge_differences.*It is quarantined.*mtm node resume 3/s }), 'the page has both remedies');
		($code, $text) = $c->command('status', '-d', $c->uri(3));
		like("$code $text", qr/^[48] .*\n +.*mtm node resume 3/s, 'so has mtm status on that node');
		unlike($text, qr/restart/, 'where a restart would not help');
		like(join(' ', $c->mtm('node', 'resume', 3)), qr/^8 .*need review.*Node 3 is online/s, 'the node is resumed');
		$c->wait_online;
		like(join(' ', $c->mtm('status')), qr/^8 .*verify --acknowledge/s, 'overwritten rows remain a problem');
		$c->query($_, 'SELECT mtm.acknowledge_differences()') for $c->nodes;
		ok(poll_until(sub { ($c->mtm('status'))[0] == 0 }), 'until they are acknowledged');

		lose_row('other', 3);
		$c->query(1, 'DELETE FROM other');
		ok(poll_until(sub { metric(3, 'mtm_apply_stopped') == 1 && page(3) =~ /<h1>This node has stopped/ }), 'a node that lacks a row stops');
		my $status = 'SELECT status_text FROM mtm.status()';
		like(($c->try_anyway(3, $status))[0], qr/secret.*mtm node resume 3/, 'a superuser sees the key');
		$text = ($c->try_anyway(3, "SET ROLE clerk; $status"))[0] . qx(psql -X -d '@{[ $c->uri(3) ]} user=clerk' -c '' 2>&1);
		like($text, qr/cannot apply a replicated.*accepts no sessions: it cannot apply/s, 'other users get a general reason');
		unlike($text . page(3), qr/secret/, 'without the key');
		unlike(($c->try_anyway(3, "SELECT query FROM pg_stat_activity WHERE backend_type = 'multimaster ${\ $c->applying_worker}'"))[0], qr/secret|^$/,
			'which pg_stat_activity does not show either');
		$c->expect_disabled(3, 'it lacks a row');
	}
	$c->destroy;
}

done_testing();
