# A cluster for a test: a sandbox of "mtm sandbox", removed at the end.
#
#	my $c = MtmCluster->new(nodes => 3, set => ['work_mem=8MB']);	# http => 1: endpoints, too
#	$c->query(2, 'INSERT ...');				# dies on an error
#	my ($rows, $error) = $c->try(1, '...');	# error: "SQLSTATE: message" or ''
#	my $s = $c->session(1);					# MtmSession
#	$s->send('SELECT pg_sleep(60)');
#	$c->wait_until_waits($s, "wait_event = 'PgSleep'");
#	$c->try_anyway(1, '...');				# on a node that is not online, too
#	$c->everywhere_is('SELECT ...', '42', 'name of the test');
#	$c->load('bank', seconds => 10);		# mtmload, summary as a hash
#	$c->is_identical('after that');			# mtmload verify, which shares no code with the product
#
# By default this is a standard cluster.  Its home is the database "home", and the test works in
# "mydb", like an application.  MTM_TEST_CLUSTER=relaxed makes it a relaxed cluster of "mydb" alone.
# A test whose subject is one kind of cluster says so, and then ignores the variable:
#
#	my $c = MtmCluster->new(cluster => 'relaxed');	# or 'standard'
#	my $c = MtmCluster->new(consistency => 'strict', all_databases => 1);	# any other combination
#
#	$c->home->query(1, 'SELECT mtm.drop_node(3)');	# some functions work only in the home
#	my $c = MtmCluster->new(in_home => 1);	# "mydb" is the home in either kind of cluster
#	my $c = MtmCluster->new(override => ['read_consistency=local']);	# "mydb" lacks this part of the level
#	my $s = $c->relaxed_session(1);			# takes no cluster-wide locks, and meets conflicts at COMMIT
#	$c->is_standard							# for what the kinds do differently
#
#	my $c = MtmCluster->new(mode => 'eventual');	# nodes that write without asking each other
#	my $c = MtmCluster->new(undisturbed => 1);	# with MTM_TEST_AWAY, no PREPARE beside the test aborts its DDL
#	my $c = MtmCluster->new(proxy => 1);	# with HAProxy and PgBouncer
#	my ($code, $text) = $c->mtm('switchover', '--from', 1);
#
# Environment: MTM (the command), MTM_TEST_SECONDS (length of a load, default
# 10), MTM_TEST_PORT (first port to try, default 7700), MTM_TEST_SEED (decides which node leads first),
# MTM_TEST_PARALLEL (a value of multimaster.debug_parallel_apply),
# MTM_TEST_DELEGATION (turns multimaster.debug_delegation on),
# MTM_TEST_AWAY (down or paused: a further node misses the whole test; see ../README.md),
# MTM_TEST_AGED (counters close to their wrap; see ../README.md),
# MTM_TEST_PSQL (start psql for every query; see MtmPsql.pm).
package MtmCluster;

use strict;
use warnings;

use Cwd qw(abs_path);
use Digest::MD5 qw(md5);
use Exporter 'import';
use File::Basename qw(basename dirname);
use File::Path qw(make_path);
use IO::Socket::UNIX;
use JSON::PP;
use List::Util qw(all max);
use POSIX qw(ceil);
use Test::More;
use Time::HiRes qw(sleep time);

use MtmCompare ();
use MtmLogs qw(expect_kills log_problems open_logs);
use MtmPreparer;
use MtmPsql;
use MtmServer qw(free_ports pg_program programs_for_initdb short_tempdir);
use MtmSession;
use MtmVerdict qw($SEED exit_code forbid_retry record_speed timed_out);
use MtmWait;
use MtmWire;

our @EXPORT = qw(load_seconds search_seconds $SEED $TIMEOUT poll_until happens_within postgres_version postgres_has expect_kills record_speed timed_out);
our @EXPORT_OK = qw(run_program);

my $here = dirname(abs_path(__FILE__));
my $test_name = basename(dirname(abs_path($0))) . '/' . basename($0, '.pl', '.t');
my $tools = "$here/../tools";
my $mtm = $ENV{MTM} // "$here/../../cli/mtm";
my $EXIT_TIMEOUT = 7;	# of mtm
my %alive;
my ($clusters, $loads) = (0, 0);

# How long a load lasts, and the longer ones in proportion
sub load_seconds
{
	my ($factor) = @_;
	return ($ENV{MTM_TEST_SECONDS} // 10) * ($factor // 1);
}

# The same for a load that shows nothing new with time, but may find what is rare: half of
# that, and the whole in the soak
sub search_seconds
{
	my ($factor) = @_;
	return ceil(load_seconds($factor) / (load_seconds() >= 60 ? 1 : 2));
}

# Major version of PostgreSQL
sub postgres_version
{
	my $pg_config = $ENV{PG_CONFIG} // 'pg_config';
	my ($version) = qx('$pg_config' --version) =~ /(\d+)/;
	return $version;
}

# Was PostgreSQL built with this optional library, 'ICU' or 'LZ4'?
sub postgres_has
{
	my ($library) = @_;
	my $pg_config = $ENV{PG_CONFIG} // 'pg_config';
	chomp(my $dir = qx('$pg_config' --includedir-server));
	open my $header, '<', "$dir/pg_config.h" or die "$dir/pg_config.h: $!";
	return scalar grep { /^#define USE_$library 1/ } <$header>;
}

# Runs a program; returns exit code and output
sub run_program
{
	my (@command) = @_;
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec @command or exit 127;
	}
	my $text = eval { local $/; <$out> // '' };

	# The test has reached its time limit, and closing the pipe would wait for the program
	if (!defined $text)
	{
		CORE::kill 'TERM', $pid;
		die $@;
	}
	close $out;
	open_logs() if $command[0] eq $mtm;
	return (exit_code(), $text);
}

sub _mtm
{
	my (@arguments) = @_;
	my ($code, $text) = run_program($mtm, @arguments);
	timed_out("mtm @arguments\n$text") if $code == $EXIT_TIMEOUT;
	die "mtm @arguments: exit code $code\n$text" if $code != 0;
	return $text;
}

sub _age_log
{
	my (@directories) = @_;
	return unless $ENV{MTM_TEST_AGED};
	my ($code, $text) = run_program("$tools/age-log", @directories);
	die "age-log: $text" if $code != 0;
	return;
}

# Is the cluster that new() makes of these options a standard one?
sub _wants_standard
{
	my (%options) = @_;
	my $has_chosen = $options{consistency} || ($options{mode} // '') eq 'eventual';
	my $kind = $options{cluster} // ($has_chosen ? 'relaxed' : $ENV{MTM_TEST_CLUSTER} || 'standard');

	die qq(unknown kind of cluster "$kind": use standard or relaxed\n) if $kind !~ /^(?:standard|relaxed)$/;
	return $kind eq 'standard';
}

sub new
{
	my ($class, %options) = @_;
	my $referee = $options{referee};
	my $nodes = $options{nodes} // ($referee ? 2 : 3);
	my $dir = short_tempdir();
	# The node that is away, and another one that makes up for its vote
	my $further = $ENV{MTM_TEST_AWAY} && !$referee && ($options{mode} // '') ne 'eventual' ? 2 : 0;
	# A test that enables prepared transactions has its own
	my $prepares = $further && !$options{undisturbed} && !grep { /^max_prepared_transactions=/ } @{ $options{set} // [] };
	my $servers = $nodes + $further + ($referee ? 1 : 0);
	my $standard = _wants_standard(%options);
	my $ports = $options{proxy} ? 2 * $servers + 5 : $standard ? 2 * $servers : $servers;

	# A test that asks for all databases creates its own beside the home
	my $home = $standard && !$options{in_home} && !$options{all_databases} ? 'home' : 'mydb';
	my $self = bless { dir => "$dir/c", nodes => $nodes, port => free_ports($ports), standard => $standard, home => $home,
		referee => $referee, owner => $$, status => 0 }, $class;

	$alive{$self} = $self;
	$self->{http} = free_ports($servers) if $options{http};
	$self->{mode} = $options{mode} // 'synchronous';
	{
		my $pgbin = dirname(pg_program('postgres'));
		local $ENV{PGBIN} = programs_for_initdb($dir);
		local $ENV{MTM_SANDBOX_AUTH} = 'trust';
		_mtm('sandbox', 'create', $self->{dir}, '--quiet', '--timeout', $TIMEOUT, '--nodes', $nodes + $further, '--port', $self->{port},
			($options{mode} ? ('--mode', $options{mode}) : ()), '--database', $home, ($standard ? '--standard' : ()), ($referee ? '--referee' : ()),
			($self->{http} ? ('--http-port', $self->{http}) : ()), ($options{proxy} ? '--proxy' : ()),
			($options{balance} ? ('--balance', $options{balance}) : ()),
			($options{consistency} ? ('--consistency', $options{consistency}) : ()),
			($ENV{MTM_TEST_PARALLEL} ? ('--set', "multimaster.debug_parallel_apply=$ENV{MTM_TEST_PARALLEL}") : ()),
			($ENV{MTM_TEST_DELEGATION} ? ('--set', 'multimaster.debug_delegation=on') : ()),
			($options{all_databases} ? '--all-databases' : ()),
			($prepares ? ('--set', 'max_prepared_transactions=5') : ()),
			map { ('--set', $_) } @{ $options{set} // [] });
		$self->set_programs($pgbin);
	}
	_age_log($self->{dir});
	$self->{uris} = [ split /\n/, _mtm('sandbox', 'uri', $self->{dir}) ];
	if ($home ne 'mydb')
	{
		$self->query(1, 'CREATE DATABASE mydb');
		s/\bdbname=home\b/dbname=mydb/ or die "no database in $_" for @{ $self->{uris} };
		$self->_add_to_pgbouncer if $options{proxy};
	}
	$self->query(1, join '; ', map { "ALTER DATABASE mydb SET multimaster.$_" } @{ $options{override} }) if $standard && $options{override};
	chomp($self->{referee_uri} = _mtm('sandbox', 'uri', $self->{dir}, 'referee')) if $referee;
	$self->_keep_away($nodes + $further, $ENV{MTM_TEST_AWAY}, $prepares) if $further;
	my $leader = $self->_set_first_leader;
	$self->_await_writer($leader) if $leader && $options{proxy};
	return $self;
}

sub _set_first_leader
{
	my ($self) = @_;
	my $leader = 1 + unpack('N', md5(join ' ', $SEED, $test_name, ++$clusters)) % $self->{nodes};

	return if $self->{mode} eq 'eventual';
	$self->set_leader($leader);
	return $leader;
}

# Returns when the proxies send writers to that node alone
sub _await_writer
{
	my ($self, $node) = @_;
	poll_until(sub {
		my $admin = IO::Socket::UNIX->new(Peer => "$self->{dir}/haproxy/admin.sock") or die "admin.sock: $!";
		print $admin "show stat\n";
		return join(' ', map { /^writer_nodes,node(\d+),(?:[^,]*,){15}UP/ } <$admin>) eq $node;
	}) or timed_out("HAProxy does not take node $node for the writer");
	$self->_tell_pgbouncer('RECONNECT');
	# After a login that failed while there was no writer, or that RECONNECT has aborted, PgBouncer rejects clients for a second.
	for my $front (qw(writer any))
	{
		poll_until(sub { (run_program(pg_program('psql'), '-Xq', '-d', $self->proxy_uri($front), '-c', 'SELECT'))[0] == 0 })
			or timed_out("PgBouncer does not connect to \"$front\"");
	}
	return;
}

sub nodes { my ($self) = @_; return 1 .. $self->{nodes}; }

# The same cluster, with all sessions and queries in another database
sub in_database
{
	my ($self, $name) = @_;
	my $quoted = $name =~ s/['\\]/\\$&/gr;
	return bless { %$self, uris => [ map { "$_ dbname='$quoted'" } @{ $self->{uris} } ] }, ref $self;
}

# The same, in a new database that only this node has
sub in_local_database
{
	my ($self, $node, $name) = @_;
	$self->end_absence;
	$self->home->query($node, "SELECT mtm.set_new_databases('local')") if $self->is_standard;
	$self->query($node, "CREATE DATABASE $name");
	$self->home->query($node, "SELECT mtm.set_new_databases('replicated')") if $self->is_standard;
	return $self->in_database($name);
}

sub home { my ($self) = @_; return $self->{home} eq 'mydb' ? $self : $self->in_database($self->{home}); }
sub home_name { my ($self) = @_; return $self->{home}; }
sub is_standard { my ($self) = @_; return $self->{standard}; }

sub http_port { my ($self, $node) = @_; return $self->{http} + $node - 1; }

# Where a node is expected, 'referee' names the referee of referee => 1
sub uri
{
	my ($self, $node) = @_;
	return $node eq 'referee' ? $self->{referee_uri} : $self->{uris}[ $node - 1 ];
}

# The sandbox's PgBouncer has entries for the home.  This adds the same for "mydb".
sub _add_to_pgbouncer
{
	my ($self) = @_;
	my $ini = "$self->{dir}/pgbouncer/pgbouncer.ini";
	my $text = do { local (@ARGV, $/) = $ini; <> };

	$text =~ s/^home(\w* = .*dbname=)home\n/$&mydb$1mydb\n/mg or die "$ini has no entries for the home";
	open my $file, '>', $ini or die "$ini: $!";
	print $file $text;
	close $file or die "$ini: $!";
	$self->_tell_pgbouncer('RELOAD');
	return;
}

sub _tell_pgbouncer
{
	my ($self, $command) = @_;
	my ($code, $said) = run_program(pg_program('psql'), '-Xq', '-d', $self->proxy_uri('any') . ' dbname=pgbouncer', '-c', $command);
	die "PgBouncer: $command: $said" if $code != 0;
	return;
}

# Through PgBouncer and HAProxy: any, writer or readers; the cluster was made with proxy => 1
sub proxy_uri
{
	my ($self, $front) = @_;
	my %uri;
	@uri{qw(any writer readers)} = split /\n/, _mtm('sandbox', 'uri', $self->{dir}, '--proxy');
	return $uri{$front} =~ s/\bdbname=('?)home/dbname=$1mydb/r;
}

# The command on this cluster; returns exit code and output
sub mtm
{
	my ($self, @words) = @_;
	return run_program($mtm, @words, '--sandbox', $self->{dir});
}

# The command as it is
sub command { my ($self, @words) = @_; return run_program($mtm, @words); }

sub session
{
	my ($self, $node, %options) = @_;
	my $session = MtmSession->new($self->uri($node), %options);
	@$session{qw(node backend)} = ($node, $session->query('SELECT pg_backend_pid()'));
	return $session;
}

sub relaxed_session
{
	my ($self, @arguments) = @_;
	my $session = $self->session(@arguments);
	$session->query(join '; ', map { "SET multimaster.$_" } qw(advisory_locks=node lock_waits=contended serializable=node read_consistency=local));
	return $session;
}

# Returns when the statement that the session has sent waits for that: a
# condition on a row of pg_stat_activity.  Also on a node that is not online.
sub wait_until_waits
{
	my ($self, $session, $condition) = @_;
	my $sql = "SELECT count(*) FROM pg_stat_activity WHERE pid = $session->{backend} AND state = 'active' AND ($condition)";
	poll_until(sub { ($self->try_anyway($session->{node}, $sql))[0] eq '1' })
		or timed_out("node $session->{node}: never came to $condition: $session->{pending}");
	return;
}

# ... for the verdict on its COMMIT, which the consensus worker has taken: that one
# was woken before, and sleeps again
sub wait_until_in_commit
{
	my ($self, $session) = @_;
	$self->wait_until_waits($session, "wait_event_type = 'Extension'");
	my $worker = $self->worker_pid($session->{node}, 'consensus');
	poll_until(sub {
		open my $f, '<', "/proc/$worker/stat" or die "consensus worker: $!";
		return <$f> =~ /\) S /;
	}) or timed_out("the consensus worker of node $session->{node} never sleeps");
	return;
}

# --- statements ----------------------------------------------------------

# All in one simple query, as psql -c does it: an implicit transaction block.  Each call has a
# new session.
sub try
{
	my ($self, $node, $sql) = @_;
	my ($rows, $error);
	for (1 .. 10)
	{
		($rows, $error) = $self->_try_once($node, $sql);
		last if !MtmPreparer::has_aborted($error);
	}
	return ($rows, $error);
}

sub _try_once
{
	my ($self, $node, $sql) = @_;
	my @statements = ('SET client_min_messages = error', $sql);
	my ($code, $text) = MtmPsql::run($self->uri($node), 'verbose', @statements);
	($code, $text) = run_program(pg_program('psql'), '-XAtq', '-v', 'VERBOSITY=verbose', '-v', 'ON_ERROR_STOP=1', '-d',
		$self->uri($node), map { ('-c', $_) } @statements) if !defined $code;
	$text =~ s/\n\z//;
	return ($text, '') if $code == 0;
	return ('', $text =~ /(?:ERROR|FATAL|PANIC):  (\w{5}: .*)/s ? $1 : "lost: $text");
}

sub query
{
	my ($self, $node, $sql) = @_;
	my ($rows, $error) = $self->try($node, $sql);
	die "node $node: $sql: $error" if $error ne '';
	return $rows;
}

# Also on a node that is not online or lags, where the answer can be out of date
sub try_anyway
{
	my ($self, $node, $sql) = @_;
	local $ENV{PGOPTIONS} = '-c multimaster.allow_stale_reads=on -c multimaster.read_consistency=local';
	return $self->try($node, $sql);
}

# A script with one statement after the other, through psql's standard input
sub script
{
	my ($self, $node, $sql) = @_;
	my $file = "$self->{dir}.sql";
	open my $f, '>', $file or die "$file: $!";
	print $f $sql;
	close $f;
	my ($code, $text) = run_program(pg_program('psql'), '-XAtq', '-v', 'VERBOSITY=verbose', '-v', 'ON_ERROR_STOP=1', '-d',
		$self->uri($node), '-c', 'SET client_min_messages = error', '-f', $file);
	die "node $node: $text" if $code != 0;
	$text =~ s/\n\z//;
	return $text;
}

# A read-only query of sync(), which keeps one connection to each node until it returns.
# After any trouble the query is repeated in the ordinary way.
sub _value
{
	my ($self, $node, $sql) = @_;
	my $psql = $self->{syncing}{$node} //= do { local $ENV{PGOPTIONS} = ''; MtmPsql->new($self->uri($node)) };
	my ($code, $text) = $psql ? $psql->execute('default', $sql) : (1, '');
	return $1 if $code == 0 && $text =~ /\A(.*)\n\z/;
	delete $self->{syncing}{$node};
	return $self->query($node, $sql);
}

# The same where each node merges what the others wrote.  That may make it write something
# itself: two more rounds see that, and what comes of it.
sub _sync_eventual
{
	my ($self, @nodes) = @_;
	for my $round (1 .. 3)
	{
		my %position = map { $_ => $self->_value($_, 'SELECT mtm.journal_position()') } @nodes;
		for my $node (@nodes)
		{
			for my $other (grep { $_ ne $node } @nodes)
			{
				die "node $node did not merge what node $other wrote in time"
					if $self->_value($node, "SELECT mtm.wait_for_node($other, $position{$other}, '$TIMEOUT s')") ne 't';
			}
		}
	}
	return;
}

# Waits until every node has applied what any node had when this began
sub sync
{
	my ($self, @nodes) = @_;
	@nodes = $self->nodes unless @nodes;
	local $self->{syncing} = {};
	$self->{mode} eq 'eventual' ? $self->_sync_eventual(@nodes) : $self->_sync_ordered(@nodes);
	$_->finish for values %{ $self->{syncing} };
	return;
}

sub _sync_ordered
{
	my ($self, @nodes) = @_;
	my %applied = map { $_ => $self->_value($_, 'SELECT mtm.applied_index()') } @nodes;
	my $newest = max(values %applied);
	for my $node (grep { $applied{$_} < $newest } @nodes)
	{
		die "node $node did not apply $newest in time"
			if $self->_value($node, "SELECT mtm.wait_for($newest, '$TIMEOUT s')") ne 't';
	}
	# A node that lagged for long serves again only after it has kept up for a while
	for my $node (@nodes)
	{
		poll_until(sub { $self->_value($node, 'SELECT status_text FROM mtm.status()') !~ /^Node was left behind/ })
			or die "node $node does not return";
	}
	return;
}

# The same answer on every node
sub everywhere_is
{
	my ($self, $sql, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$self->sync;
	my @answers = map { my ($rows, $error) = $self->try($_, $sql); $error eq '' ? $rows : $error }
		$self->nodes;
	return is(join("\n-- next node --\n", @answers),
		join("\n-- next node --\n", ($expected) x @answers), $name);
}

sub is_identical
{
	my ($self, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($code, $text) = run_program("$tools/mtmload", 'verify', '--settle', $TIMEOUT, map { ('-d', $_) } @{ $self->{uris} });
	chomp $text;
	return is($code, 0, "all nodes identical: $name ($text)") || diag($text);
}

# --- servers -------------------------------------------------------------

sub status_of
{
	my ($self, $node) = @_;
	my $schema = $node eq 'referee' ? 'referee' : 'mtm';
	my ($rows, $error) = $self->try_anyway($node, "SELECT status FROM $schema.status()");
	return $error eq '' ? $rows : 'unreachable';
}

sub wait_online
{
	my ($self, @nodes) = @_;
	@nodes = $self->nodes unless @nodes;
	return poll_until(sub { all { $self->status_of($_) eq 'online' } @nodes });
}

# From now on "mtm sandbox" starts servers of the cluster with these programs
sub set_programs
{
	my ($self, $bin) = @_;
	my $conf = "$self->{dir}/sandbox.conf";
	open my $f, '+<', $conf or die "$conf: $!";
	my $text = do { local $/; <$f> };
	$text =~ s/^pgbin = .*/pgbin = $bin/m or die "$conf has no pgbin\n";
	seek $f, 0, 0;
	truncate $f, 0;
	print $f $text;
	close $f or die "$conf: $!";
	return;
}

sub kill { my ($self, $node, $signal) = @_; return _mtm('sandbox', 'kill', $self->{dir}, $node, '--quiet', '--signal', $signal // 'KILL'); }
sub start { my ($self, @node) = @_; return _mtm('sandbox', 'start', $self->{dir}, @node, '--quiet', '--timeout', $TIMEOUT); }
sub stop { my ($self, @node) = @_; return _mtm('sandbox', 'stop', $self->{dir}, @node, '--quiet', '--timeout', $TIMEOUT); }

# Runs the code while a node is 'down' or 'paused', and waits until it has caught up
sub while_away
{
	my ($self, $node, $how, $code) = @_;
	$self->_take_away($node, $how);
	$code->();
	$self->_bring_back($node, $how);
	return;
}

# Until the nodes are compared.  The test knows nothing of the further nodes.
sub _keep_away
{
	my ($self, $node, $how, $prepares) = @_;
	my $whole = bless { %$self, nodes => $node, uris => [ @{ $self->{uris} } ] }, ref $self;

	splice @{ $self->{uris} }, $self->{nodes};
	$self->{with_further_nodes} = $whole;
	$whole->_take_away($node, $how);
	my $preparer = $prepares && MtmPreparer->start($whole, $node - 1);
	$MtmCompare::before{ $self->{dir} } = sub {
		$preparer->stop if $preparer;
		$whole->_bring_back($node, $how);
		$preparer->check($node) if $preparer;
	};
	return;
}

# The further node that is away now, or 0
sub away_node { my ($self) = @_; return $self->{with_further_nodes} && $MtmCompare::before{ $self->{dir} } ? $self->{with_further_nodes}{nodes} : 0; }

# With MTM_TEST_AWAY, before a part of the test that needs all members: compares the further nodes, and removes them
sub end_absence
{
	my ($self) = @_;
	return unless $MtmCompare::before{ $self->{dir} };
	$self->compare_nodes;
	# one of them may have been elected
	$self->{with_further_nodes}->set_leader(1);
	for my $node ($self->{nodes} + 2, $self->{nodes} + 1)
	{
		$self->home->query(1, "SELECT mtm.drop_node($node)");
		$self->stop($node);
	}
	return;
}

sub _take_away
{
	my ($self, $node, $how) = @_;
	my @others = grep { $_ != $node } $self->nodes;

	die qq(a node cannot be "$how": use down or paused\n) if $how !~ /^(?:down|paused)$/;
	$self->set_leader($others[0]);
	$how eq 'down' ? $self->stop($node) : $self->kill($node, 'STOP');
	poll_until(sub { all { ($self->try_anyway($_, "SELECT connected FROM mtm.nodes() WHERE id = $node"))[0] eq 'f' } @others })
		or timed_out("the others do not miss node $node");
	return;
}

sub _bring_back
{
	my ($self, $node, $how) = @_;
	my $index = max map { ($self->try_anyway($_, 'SELECT mtm.applied_index()'))[0] || 0 } grep { $_ != $node } $self->nodes;

	$how eq 'down' ? $self->start($node) : $self->kill($node, 'CONT');
	poll_until(sub { ($self->try_anyway($node, "SELECT status = 'online' AND applied_index >= $index FROM mtm.status()"))[0] eq 't' })
		or die "node $node does not catch up: ", $self->try_anyway($node, 'SELECT status_text FROM mtm.status()');
	return;
}

# Returns when all nodes follow that one
sub set_leader
{
	my ($self, $node) = @_;
	my $leader = sub { my ($id) = $self->try_anyway($_[0], 'SELECT leader_id FROM mtm.status()'); return $id };
	my $from = 0;

	# A referee that was elected hands the leadership on
	poll_until(sub { ($from) = join(' ', map { $leader->($_) } $self->nodes) =~ /^([1-9]\d*)(?: \1)*$/ and $self->uri($from) })
		or timed_out('the nodes do not agree on a leader');
	return if $from == $node;
	$self->home->query($from, "SELECT mtm.set_leader($node, '$TIMEOUT s')");
	poll_until(sub { !grep { $leader->($_) ne $node } $self->nodes })
		or timed_out("not all nodes follow node $node");
	return;
}

# Process ids of a node: the postmaster and all its children
sub pids
{
	my ($self, $node) = @_;
	my $directory = $self->data_directory($node);
	open my $f, '<', "$directory/postmaster.pid" or die "$directory/postmaster.pid: $!";
	chomp(my $postmaster = <$f>);
	return ($postmaster, split ' ', scalar qx(ps -o pid= --ppid $postmaster));
}

# The worker that applies the transactions of "mydb"
sub applying_worker
{
	my ($self) = @_;
	return $self->{home} ne 'mydb' || ($ENV{MTM_TEST_DELEGATION} && $self->{mode} ne 'eventual') ? 'database applier' : 'applier';
}

# Process id of a background worker of the extension: "consensus", "applier", "http"
sub worker_pid
{
	my ($self, $node, $worker) = @_;
	for my $pid ($self->pids($node))
	{
		open my $f, '<', "/proc/$pid/cmdline" or next;
		return $pid if (<$f> // '') =~ /multimaster \Q$worker\E/;
	}
	return;
}

# Stops the applier of these nodes (default: all) until it gets SIGCONT.  It must be idle at that
# moment: a process that is stopped while it holds a lock blocks the other backends of its server.
sub pause_appliers
{
	my ($self, @nodes) = @_;
	for my $node (@nodes ? @nodes : $self->nodes)
	{
		my $watcher = MtmSession->new($self->uri($node));
		my $pid = $watcher->query("SELECT pid FROM pg_stat_activity WHERE backend_type = 'multimaster applier'")
		  or die "node $node has no applier";
		poll_until(sub {
			CORE::kill 'STOP', $pid;
			$watcher->send("SELECT wait_event_type = 'Extension' AND xact_start IS NULL FROM pg_stat_activity WHERE pid = $pid");
			my $blocked = $watcher->is_busy(2);
			return 1 if !$blocked && ($watcher->receive)[0] eq 't';
			CORE::kill 'CONT', $pid;
			$watcher->receive if $blocked;
			return 0;
		}) or timed_out("the applier of node $node does not become idle");
	}
	return;
}

# These roles, separated by commas, need a password to reach these nodes over TCP
sub demand_password
{
	my ($self, $roles, @nodes) = @_;
	for my $node (@nodes)
	{
		my $hba = $self->data_directory($node) . '/pg_hba.conf';
		my @rules = do { open my $f, '<', $hba or die $!; <$f> };
		open my $f, '>', $hba or die $!;
		print $f "host all $roles all scram-sha-256\n", @rules;
		close $f or die $!;
		$self->query($node, 'SELECT pg_reload_conf()');
	}
	return;
}

sub data_directory
{
	my ($self, $node) = @_;
	return $self->{data}{$node} //= ($self->try_anyway($node, 'SHOW data_directory'))[0];
}

# How often a node's replicated log has these bytes
sub count_in_entries
{
	my ($self, $node, $bytes) = @_;
	my $count = 0;
	for my $segment (glob $self->data_directory($node) . '/pg_multimaster/log/*.seg')
	{
		open my $f, '<:raw', $segment or die "$segment: $!";
		my $content = do { local $/; <$f> };
		$count += () = $content =~ /\Q$bytes\E/g;
	}
	return $count;
}

sub log
{
	my ($self, $node) = @_;
	my $name = $node eq 'referee' ? $node : "node$node";
	open my $f, '<', "$self->{dir}/$name.log" or return '';
	local $/;
	return scalar(<$f>) // '';
}

# --- load ----------------------------------------------------------------

sub load_command
{
	my ($self, $workload, %options) = @_;
	my @nodes = @{ delete $options{nodes} // [ $self->nodes ] };
	my @command = ("$tools/mtmload", $workload, map { ('-d', $self->uri($_)) } @nodes);

	# Deadlocks between sessions of one node are resolved soon
	$options{set} //= "SET deadlock_timeout = '50ms'";
	$options{seconds} //= load_seconds();
	$options{seed} //= $SEED + $loads++;
	$options{settle} //= $TIMEOUT;
	for my $name (sort keys %options)
	{
		(my $option = $name) =~ tr/_/-/;
		push @command, defined $options{$name} ? ("--$option", $options{$name}) : "--$option";
	}
	return @command;
}

sub _summary
{
	my ($workload, $code, $text) = @_;
	my $summary = eval { decode_json($text =~ /(^\{.*^\})/ms ? $1 : $text) }
		// { anomalies => [$text], commits => 0 };
	$summary->{exit_code} = $code;
	forbid_retry() if @{ $summary->{anomalies} // [] };
	return $summary;
}

sub load
{
	my ($self, $workload, %options) = @_;
	my ($code, $text) = run_program($self->load_command($workload, %options));
	return _summary($workload, $code, $text);
}

# Goes on while the test does other things; returns when the clients start,
# and ->() of what it returns waits for the summary.  ->('end') tells the clients to end
# before their time, and does not wait.
sub start_load
{
	my ($self, $workload, %options) = @_;
	my @command = $self->load_command($workload, %options);
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		open STDERR, '>&', \*STDOUT;
		exec @command or exit 127;
	}
	my $start = '';
	while (my $line = <$out>)
	{
		$start .= $line;
		last if $line =~ /clients start/;
	}
	return sub {
		my ($end) = @_;
		return CORE::kill('TERM', $pid) if $end;
		my $text = $start . do { local $/; <$out> // '' };
		close $out;
		return _summary($workload, exit_code(), $text);
	};
}

# Returns when each of these nodes (default: all) has committed $count more transactions of its own
sub wait_for_commits
{
	my ($self, $count, @nodes) = @_;
	my $commits = sub { ($self->try_anyway($_[0], 'SELECT commits FROM mtm.stat_node'))[0] || 0 };
	my %goal = map { $_ => $commits->($_) + $count } @nodes ? @nodes : $self->nodes;

	for my $node (sort keys %goal)
	{
		poll_until(sub { $commits->($node) >= $goal{$node} }) or timed_out("node $node did not commit $count transactions");
	}
	return;
}

sub load_is_fine
{
	my ($summary, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $figures = sprintf '%d commits, failures %s', $summary->{commits},
		JSON::PP->new->canonical->encode($summary->{failures} // {});
	my $ok = is($summary->{exit_code}, 0, "$name ($figures)")
		|| diag(JSON::PP->new->canonical->pretty->encode($summary));

	# Every further load would wait in vain
	die "the cluster is not usable any more\n" if "@{ $summary->{anomalies} }" =~ /not settle/;
	return $ok;
}

# histcheck on a history; output is shown when it finds something
sub history_is_fine
{
	my ($file, $name, @arguments) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($code, $text) = run_program("$tools/histcheck", @arguments, $file);
	my ($first) = $text =~ /^(.*)/;
	return is($code, 0, "$name ($first)") || diag($text);
}

# --- end -----------------------------------------------------------------

# The final comparison; see MtmCompare.pm
sub compare_nodes { my ($self) = @_; return MtmCompare::compare_nodes($self->{dir}); }
sub skip_comparison { my ($self, $reason) = @_; return MtmCompare::skip_comparison($self->{dir}, $reason); }
sub expect_disabled { my ($self, $node, $reason) = @_; return MtmCompare::expect_disabled($self->{dir}, $node, $reason); }

# Not in benchmarks, which assert nothing, and not after the test has ended
sub compare_before_destroy
{
	my ($self) = @_;
	my $builder = Test::More->builder;
	$self->compare_nodes if ${^GLOBAL_PHASE} eq 'RUN' && $builder->current_test && !$builder->has_plan;
	return;
}

# Server logs of a failed test stay in log/
sub _keep_logs
{
	my ($self) = @_;
	my $to = "$here/log/$test_name";
	make_path($to);
	for my $node ($self->nodes, $self->{referee} ? 'referee' : ())
	{
		my $text = eval { $self->log($node) } // '';
		open my $f, '>', "$to/" . ($node eq 'referee' ? $node : "node$node") . '.log' or next;
		print $f $text;
		close $f;
	}
	diag("server logs are in $to");
	return;
}

sub destroy
{
	my ($self) = @_;
	return unless $alive{$self};
	$self->compare_before_destroy;
	delete $alive{$self};
	delete $MtmCompare::before{ $self->{dir} };
	return unless -e $self->{dir};
	$self->_keep_logs if log_problems() || !Test::More->builder->is_passing || $self->{status} != 0;
	run_program($mtm, 'sandbox', 'destroy', $self->{dir}, '--quiet');
	return;
}

END
{
	my $status = $?;
	$_->{status} = $status for values %alive;
	$_->destroy for grep { $_->{owner} == $$ } values %alive;
	$? = $status;
}

1;
