# Ends every test with a comparison of its nodes: rows, schema, roles, sequences and large objects.
#
#	compare_nodes($dir);					# now; the clusters that have a node below $dir, or all
#	skip_comparison($dir, 'reason');		# these end with a planted difference
#	expect_disabled($dir, 3, 'reason');		# their node 3 ends disabled on purpose
#
# done_testing() calls compare_nodes(), and so do MtmCluster's destroy() and a timeout that ends the test.
# Nodes are found by their data directories (MtmLogs.pm), so it does not matter who created them.
#
# The comparison is one assertion for each cluster.  It fails on a difference, on anything that
# could not be compared on all online nodes, and on a disabled node, since that is often how a
# difference shows.  Whatever is left out is printed.
package MtmCompare;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter 'import';
use File::Basename qw(dirname);
use JSON::PP;
use List::Util qw(any first head);
use POSIX ();
use Test2::API qw(test2_stack);
use Test::More;
use Time::HiRes qw(sleep time);

use MtmLogs qw(data_directories running_server);
use MtmServer qw(as_server_user pg_program);
use MtmVerdict ();

our @EXPORT_OK = qw(compare_nodes skip_comparison expect_disabled findings);

my $mtmload = abs_path(dirname(__FILE__) . '/../tools') . '/mtmload';
my $SETTLE_SECONDS = 15;
my (%skipped, %disabled);

# By directory: code that runs once, before the next comparison of that cluster
our %before;

# Overrides what a test may have set for the server, the database or the role
my $OPTIONS = join ' ', map { "-c $_" } qw(multimaster.allow_stale_reads=on search_path=pg_catalog
	client_min_messages=error statement_timeout=0 lock_timeout=0);

sub skip_comparison
{
	my ($dir, $reason) = @_;
	$skipped{$dir} = $reason or die 'skip_comparison() needs a reason';
	return;
}

sub expect_disabled
{
	my ($dir, $node, $reason) = @_;
	$disabled{$dir}{$node} = $reason or die 'expect_disabled() needs a reason';
	return;
}

# Returns success and output
sub _run
{
	my (@command) = @_;
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		chdir '/';
		@ENV{qw(PGOPTIONS PGCONNECT_TIMEOUT)} = ($OPTIONS, 10);
		exec @command or POSIX::_exit(127);
	}
	my $text = do { local $/; <$out> } // '';
	return (close($out), $text);
}

# Returns the rows as hashes, and the error.  Debian's servers need the server's user.
sub _select
{
	my ($uri, $sql, @before) = @_;
	my ($ok, $text) = _run(as_server_user(pg_program('psql'), '-XAtqw', '-d', $uri,
			map { ('-c', $_) } @before, "SELECT coalesce(json_agg(q), '[]') FROM ($sql) q"));
	return $ok && $text =~ /^(\[.*\])$/ms ? (JSON::PP->new->decode($1), '') : ([], $text || 'psql failed');
}

# Compares once, through $uri.  Returns what differs, and what was not compared on all of @$ids.
sub findings
{
	my ($uri, $ids, @settings) = @_;
	my ($rows, $error) = _select($uri, <<'SQL', @settings);
SELECT concat_ws(' ', relation, key) AS what, verdict, nodes, detail FROM mtm.verify_tables(exact => true, max_rows => 5)
UNION ALL
SELECT coalesce(object, kind), verdict, nodes, detail FROM mtm.verify_objects(max_rows => 10)
SQL
	my (@differs, @incomplete);

	return ([], [ 'not compared: ' . ($error || 'no result') ]) unless @$rows;
	for my $row (@$rows)
	{
		my %compared = map { $_ => 1 } @{ $row->{nodes} // [] };
		my $line = join ': ', grep { defined } @$row{qw(verdict what detail)};

		# With a node down the verdict is "not compared", and "nodes" are those found equal.
		if ($row->{verdict} !~ /^(?:same|not compared)$/) { push @differs, $line; }
		elsif (any { !$compared{$_} } @$ids) { push @incomplete, $line; }
	}
	return (\@differs, \@incomplete);
}

sub _lines
{
	my ($file) = @_;
	local ($/, $.) = "\n";
	open my $f, '<', $file or return;
	chomp(my @lines = <$f>);
	return @lines;
}

# The settings in a directory's node file, with "uri" if its server runs
sub _server
{
	my ($dir) = @_;
	my %server = map { /^(\w+) = (.*)/ } _lines("$dir/pg_multimaster/node");

	# A referee has no replication origin; "ended" marks a former member.
	return if !$server{cluster} || (!$server{origin} && !$server{mode}) || $server{ended};
	$server{dir} = $dir;
	$server{uri} = $_->{uri} for running_server($dir);
	return \%server;
}

# Also ends the transactions that the test has left open: their locks would be in the way.
sub _read_status
{
	my ($server) = @_;
	my ($rows, $error) = _select($server->{uri}, <<'SQL');
SELECT status, status_text, ARRAY(SELECT id FROM mtm.nodes() n WHERE to_json(n)->>'kind' IS DISTINCT FROM 'referee') AS members,
	(SELECT string_to_array(extversion, '.')::int[] < '{1,6}' FROM pg_extension WHERE extname = 'multimaster') AS is_old,
	(SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
	 WHERE state ^@ 'idle in transaction' AND backend_type = 'client backend' AND application_name <> 'multimaster')
FROM mtm.status()
SQL
	%$server = (%$server, %{ $rows->[0] // { status => 'unreachable', status_text => $error } });
	return;
}

# Gives running members time to come online; returns the members' servers by ID.
sub _settled_members
{
	my (@servers) = @_;
	my @running = grep { $_->{uri} } @servers;
	my $deadline = time + $SETTLE_SECONDS;

	for (;; sleep 0.5)
	{
		_read_status($_) for @running;
		my @online = grep { $_->{status} eq 'online' } @running;
		my %by_id = map { $_->{node_id} => $_ } @servers, @running, @online;
		my %members = map { $_ => $by_id{$_} // {} } @online ? @{ $online[0]{members} } : keys %by_id;

		return %members if @running < 2 || time > $deadline
			|| !any { $_->{uri} && $_->{status} !~ /^(?:online|disabled)$/ } values %members;
	}
}

# A replicated change that overwrites a difference leaves the nodes equal, but is recorded.
sub _recorded_differences
{
	my ($server) = @_;
	my ($rows, $error) = _select($server->{uri}, "SELECT concat_ws(' ', relation, key, detail) AS what FROM mtm.differences"
			. " WHERE node = $server->{node_id} AND NOT acknowledged LIMIT 5");
	return map { "mtm.differences of node $server->{node_id}: $_" } $error || map { $_->{what} } @$rows;
}

# Connection options for the replicated databases that the test has created
sub _further_databases
{
	my ($server) = @_;
	my ($rows, $error) = _select($server->{uri}, <<'SQL');
SELECT datname FROM pg_database d JOIN pg_shseclabel ON objoid = d.oid
WHERE provider = 'multimaster' AND datallowconn AND datname NOT IN ('postgres', 'template1')
SQL
	diag("$0: could not list the databases: $error") if $error;
	utf8::downgrade($_->{datname}, 1) for @$rows;
	return map { "dbname='" . $_->{datname} =~ s/['\\]/\\$&/gr . "' " } @$rows;
}

sub _findings_of
{
	my ($settings, @online) = @_;

	# The SQL objects of releases before 1.6 cannot compare.
	if (any { $_->{is_old} } @online)
	{
		my ($ok, $text) = _run($mtmload, 'verify', map { ('-d', $_->{uri}) } @online);
		return ([ $ok ? () : "mtmload verify: $text" ], []);
	}
	my (@differs, @incomplete);
	for my $database ('', _further_databases($online[0]))
	{
		my @there = map { +{ %$_, uri => "$_->{uri} $database" } } @online;
		my ($differs, $incomplete) = findings($there[0]{uri}, [ map { $_->{node_id} } @online ], @$settings);

		push @differs, map { "$database$_" } @$differs, map { _recorded_differences($_) } @there;
		push @incomplete, map { "$database$_" } @$incomplete;
	}
	return (\@differs, \@incomplete);
}

sub _any_below
{
	my ($dir, @servers) = @_;
	return any { index("$_->{dir}/", "$dir/") == 0 } @servers;
}

sub _skip
{
	my ($reason) = @_;
	Test::More->builder->skip("nodes not compared: $reason");
	diag("$0: nodes not compared: $reason");
	return;
}

sub _compare_cluster
{
	my ($attempt, @servers) = @_;
	my $skipped = first { _any_below($_, @servers) } sort keys %skipped;
	return _skip($skipped{$skipped}) if $skipped;

	my %excused = map { %{ $disabled{$_} } } grep { _any_below($_, @servers) } keys %disabled;
	my %members = _settled_members(@servers);
	my (@online, @absent, @problems);

	for my $id (sort keys %members)
	{
		my $status = $members{$id}{status} // 'down';

		if ($status eq 'online') { push @online, $id; }
		elsif ($excused{$id}) { push @absent, "node $id is $status ($excused{$id})"; }
		elsif ($status =~ /^(?:disabled|unreachable)$/) { push @problems, "node $id is $status: $members{$id}{status_text}"; }
		else { push @absent, "node $id is $status"; }
	}
	return _skip(join(', ', @absent) || 'the cluster has one node') if @online < 2 && !@problems;

	# Each comparison would wait until its timeout for a member that runs, but is not online
	my @settings = @absent && $attempt == 1 ? "SET multimaster.verify_timeout = '3s'" : ();
	my ($differs, $incomplete) = @online > 1 ? _findings_of(\@settings, @members{@online}) : ([], []);
	push @problems, @$differs;

	# A node may have been about to notice that it has lost its leader or its majority.
	return _compare_cluster(2, @servers) if @$incomplete && !@problems && $attempt == 1;
	push @problems, @$incomplete;
	diag("$0: only nodes @online compared: " . join ', ', @absent) if @absent;
	ok(!@problems, "final comparison of nodes @online") or diag(join "\n", head(20, @problems));
	return;
}

sub compare_nodes
{
	my ($dir) = @_;
	my %clusters;

	(delete $before{$_})->() for grep { $_ eq ($dir // $_) } sort keys %before;
	push @{ $clusters{ $_->{cluster} } }, $_ for map { _server($_) } sort(data_directories());
	_compare_cluster(1, @$_) for grep { !defined $dir || _any_below($dir, @$_) } @clusters{ sort keys %clusters };
	return;
}

# This runs before the plan is printed.  After a test has died, its servers are gone by then.
test2_stack()->top->follow_up(sub { compare_nodes() if ${^GLOBAL_PHASE} eq 'RUN' });

# The retry of a test that has timed out must not hide a divergence.
push @MtmVerdict::after_timeout, \&compare_nodes;

1;
