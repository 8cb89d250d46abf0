# The upgrade of a stopped cluster, as docs/upgrade.md describes it, and a driver for what is to be tested across it.
#
#	start_upgraded($c);				# the stopped servers start with the present build
#	update_extension($c);
#	my $errors = watch_workers($c);	# ->() returns the errors that background workers have logged since
#	run_cases($c, $old, \@phases, @cases);
#
# Starting a cluster takes longer than most cases, so they share one.  A case is a hash with a name, the first and the
# last release that it applies to (since, until), and code for some of the phases.  A phase is either the name of such
# code or code itself.  The code of a case gets the cluster, the release, and a hash for what it has to remember.
package MtmStopped;

use strict;
use warnings;

use Exporter 'import';
use Test::More;

use MtmCluster;
use MtmPage;
use MtmRelease;

our @EXPORT = qw(start_upgraded update_extension watch_workers run_cases create_gate open_gate
	start_index_build check_index_build);

sub start_upgraded
{
	my ($c, @nodes) = @_;
	MtmRelease->present->start($c, $_) for @nodes;
	MtmRelease->present->start($c) if !@nodes;
	$c->wait_online(@nodes) or die "the nodes do not come online with the present build:\n",
		map { join('', $c->try_anyway($_, 'SELECT status_text FROM mtm.status()')) . "\n" } @nodes ? @nodes : $c->nodes;
	return;
}

sub update_extension
{
	my ($c, @members) = @_;
	my $new = MtmRelease->present;
	page_run($c->home, $new, 1, page_steps('Update the extension'));
	poll_until(sub {
		$c->query(1, "SELECT extversion FROM pg_extension WHERE extname = 'multimaster'") eq $new->default_version;
	}) or timed_out('the database does not follow the update of its home');
	$c->sync(@members);
	return;
}

# The prefix of a client's lines has its user and database after the process ID.
sub watch_workers
{
	my ($c) = @_;
	my %start = map { $_ => length $c->log($_) } $c->nodes;
	return sub { join "\n", map { substr($c->log($_), $start{$_}) =~ /\[\d+\] (ERROR: .*)/g } $c->nodes };
}

sub _applies
{
	my ($case, $old) = @_;
	return 0 if $case->{since} && !$old->is_since($case->{since});
	return !$case->{until} || $old->{version} eq $case->{until} || !$old->is_since($case->{until});
}

sub run_cases
{
	my ($c, $old, $phases, @cases) = @_;
	my %memory;

	for my $phase (@$phases)
	{
		if (ref $phase)
		{
			$phase->();
			next;
		}
		for my $case (grep { $_->{$phase} && _applies($_, $old) } @cases)
		{
			note("release $old->{version}, $phase: $case->{name}");
			$case->{$phase}->($c, $old, $memory{ $case->{name} } //= {});
		}
	}
	return;
}

# An index build that is under way when the servers stop.  Its expression waits while a file exists.
sub start_index_build
{
	my ($c, $memory) = @_;
	my $session = $memory->{session} = $c->session(1);

	open my $gate, '>', "$c->{dir}.gate" or die "$c->{dir}.gate: $!";
	$session->send('CREATE INDEX CONCURRENTLY unfinished ON indexed (gate(id))');
	poll_until(sub {
		die 'the index build has ended: ', $session->receive if !$session->is_busy;
		$c->query(1, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'");
	}) or timed_out('the index build does not begin');
	return;
}

sub create_gate
{
	my ($c) = @_;
	$c->script(1, <<"SQL");
CREATE FUNCTION gate(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS \$\$
BEGIN
	WHILE (pg_stat_file('$c->{dir}.gate', true)).size IS NOT NULL LOOP
		PERFORM pg_sleep(0.05);
	END LOOP;
	RETURN id;
END \$\$;
CREATE TABLE indexed (id int PRIMARY KEY);
INSERT INTO indexed SELECT generate_series(1, 100);
SQL
	return;
}

sub open_gate
{
	my ($c, $memory) = @_;
	unlink "$c->{dir}.gate" or die "$c->{dir}.gate: $!";
	delete $memory->{session};
	return;
}

# The statement was not acknowledged, so the index may be missing or invalid, but in the same way on all nodes.
sub check_index_build
{
	my ($c, $name) = @_;
	my $valid = "SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('unfinished')";
	my $state = $c->query(1, $valid);

	$c->everywhere_is($valid, $state, "$name: the interrupted build has the same result on all nodes ('$state')");
	$c->query(2, 'INSERT INTO indexed VALUES (101)');
	$c->sync;
	$c->query(3,
		$state eq '' ? 'CREATE INDEX CONCURRENTLY unfinished ON indexed (gate(id))' : 'REINDEX INDEX unfinished');
	$c->everywhere_is($valid, 't', "$name: it can be completed");
	$c->everywhere_is('SET enable_seqscan = off; SELECT count(*) FROM indexed WHERE gate(id) > 0', 101,
		"$name: and the index has all rows");
	return;
}

1;
