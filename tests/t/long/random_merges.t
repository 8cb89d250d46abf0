# Clients on all nodes of an asynchronous cluster change a few rows at random, while the merges
# pause now and then.  After each short round all nodes must have the same rows, and all
# constraints must hold: a later round would write over what is wrong.  NODES says how many nodes.
# A stock server with the same constraints subscribes to node 1.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer;
use MtmSession;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

my $KEYS = 5;
srand $SEED;
my $c = MtmCluster->new(nodes => $ENV{NODES} // 3, mode => 'eventual',
	set => [ 'wal_level=logical', 'deadlock_timeout=20ms', 'multimaster.max_send_delay=5' ]);

my $schema = <<'SQL';
CREATE TABLE parent (id bigint PRIMARY KEY, a int UNIQUE, b int, pad text);
CREATE TABLE follows (id int PRIMARY KEY, a int REFERENCES parent ON UPDATE CASCADE ON DELETE CASCADE, b int, pad text) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF follows FOR VALUES FROM (0) TO (2);
CREATE TABLE high (pad text, b int, a int, id int NOT NULL);
ALTER TABLE follows ATTACH PARTITION high DEFAULT;
CREATE TABLE holds (id int PRIMARY KEY, a bigint REFERENCES parent, b int REFERENCES parent (a) INITIALLY DEFERRED, pad text);
CREATE TABLE leaf (id int PRIMARY KEY, a int REFERENCES follows ON DELETE SET NULL, b int UNIQUE REFERENCES holds ON DELETE CASCADE, pad text);
CREATE TABLE tree (id int PRIMARY KEY, a int REFERENCES tree, b int DEFAULT 0 REFERENCES tree ON DELETE SET DEFAULT, pad text);
CREATE TABLE pairs (id numeric PRIMARY KEY, a int, b int UNIQUE NULLS NOT DISTINCT, pad text, g int GENERATED ALWAYS AS (a + b) STORED UNIQUE);
CREATE UNIQUE INDEX ON pairs ((a % 3)) WHERE id > 1;
CREATE TABLE sums (id int PRIMARY KEY, a int UNIQUE, b int NOT NULL, pad text);
CREATE TABLE owes (id int PRIMARY KEY, a int REFERENCES sums, b int, pad text);
CREATE TABLE done ()
SQL
my @tables = qw(parent follows holds leaf tree pairs sums owes);
$c->query(1, "$schema; SELECT mtm.set_delta_column('sums', 'b'), mtm.set_column_merge('tree'); CREATE PUBLICATION news FOR TABLES IN SCHEMA public");
$c->sync;

my $stock = MtmServer->new;
my $subscriber = MtmSession->new($stock->uri);

# PostgreSQL publishes a TRUNCATE without the partitioned table, whose foreign key would then reject it
$subscriber->query($_) for $schema, 'ALTER TABLE follows DROP CONSTRAINT follows_a_fkey', (map { "ALTER TABLE $_ ADD c int" } @tables),
	"CREATE SUBSCRIPTION news CONNECTION '@{[ $c->uri(1) ]}' PUBLICATION news WITH (copy_data = false)";

my @references = map { [split] } 'follows a parent id', 'holds a parent id', 'holds b parent a', 'leaf a follows id', 'leaf b holds id',
	'tree a tree id', 'tree b tree id', 'owes a sums id';
my $rows = join(' UNION ALL ', map { "SELECT '$_', id, a, b, left(md5(pad), 4) FROM $_" } @tables) . ' ORDER BY 1, 2';
my $orphans = join ' UNION ALL ',
	map { "SELECT '@$_', id FROM $_->[0] c WHERE $_->[1] IS NOT NULL AND NOT EXISTS (SELECT FROM $_->[2] WHERE $_->[3] = c.$_->[1])" } @references;

sub any { my (@choices) = @_; return $choices[ rand @choices ]; }

sub random_statement
{
	my ($table) = @_;
	my ($id, $other) = map { int rand $KEYS } 1, 2;
	my ($x, $y) = map { rand() < 0.2 ? 'NULL' : int rand $KEYS } 1, 2;
	my $insert = "INSERT INTO $table (id, a, b) VALUES (" . any($id, "$id.0") . ", $x, $y)";
	return "TRUNCATE $table CASCADE" if rand() < 0.005;
	return "ALTER TABLE $table " . any('ADD IF NOT EXISTS c int DEFAULT 1', 'DROP IF EXISTS c', 'ALTER pad TYPE text USING pad || 1') if rand() < 0.002;
	return any($insert, $insert, "$insert ON CONFLICT DO NOTHING", "$insert ON CONFLICT (id) DO UPDATE SET a = $x",
		map { "$_ WHERE id = $id" } ("DELETE FROM $table") x 2, "PERFORM FROM (SELECT id FROM $table FOR SHARE) s",
		map { "UPDATE $table SET $_" } "a = $x", "b = $y", "id = $other",
		"pad = (SELECT string_agg(md5(random()::text), '') FROM generate_series(0, 50 * $other))");
}

sub random_transaction
{
	my (@on) = @_;
	my $body = join ' ', map {
		'BEGIN ' . random_statement(any(@on)) . '; ' . any(('') x 8, 'PERFORM pg_sleep(0.003); ', 'RAISE check_violation; ')
			. 'EXCEPTION WHEN integrity_constraint_violation OR object_not_in_prerequisite_state THEN END;'
	} 0 .. rand 4;
	return 'SET TRANSACTION ISOLATION LEVEL ' . any(('READ COMMITTED') x 4, 'REPEATABLE READ', 'SERIALIZABLE') . "\\; DO \$\$ BEGIN $body END \$\$";
}

my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
my @clients = map { $c->session($_, setup => ['SET multimaster.ddl_timeout = 200']) } ($c->nodes) x 2;
my @watchers = map { $c->session($_) } $c->nodes;

# By a process of its own: a client may wait for a merge that stands still
sub pause_merges
{
	my @pauses = map { [ $_, rand 0.03 ] } grep { rand() < 0.6 } @exchange;
	my $pid = fork // die "fork: $!";
	return $pid if $pid != 0;
	kill 'STOP', map { $_->[0] } @pauses;
	for my $pause (@pauses)
	{
		sleep $pause->[1];
		kill 'CONT', $pause->[0];
	}
	return POSIX::_exit(0);
}

my $newest_entry = 'SELECT greatest(' . join(', ', map { "(SELECT max(place) FROM mtm.journal$_)" } 1 .. 3) . ')';

# What a merge does itself travels, too.  False: that does not end
sub settle
{
	my $before = '';
	for (1 .. 30)
	{
		my $written = join ' ', map { $_->query($newest_entry) } @watchers;
		return 1 if $written eq $before;
		$before = $written;
		my @positions = map { $_->query('SELECT mtm.journal_position()') } @watchers;
		for my $here ($c->nodes)
		{
			$watchers[ $here - 1 ]->query("SELECT mtm.wait_for_node($_, $positions[$_ - 1], '$TIMEOUT s')") eq 't' or return 0
				for grep { $_ != $here } $c->nodes;
		}
	}
	return 0;
}

my ($rounds, $commits, $wrong, $before) = (0, 0, '', '');
for (my $until = time + load_seconds(6); time < $until && $wrong eq ''; $rounds++)
{
	my @on = @{ any([qw(parent follows)], [qw(parent holds)], [qw(parent follows holds leaf)], ['tree'], ['pairs'], ['sums'], [qw(sums owes)]) };
	my $pauser = pause_merges();
	my @done;
	for (0 .. rand 4)
	{
		my @sql = map { random_transaction(@on) } @clients;
		$clients[$_]->send($sql[$_]) for 0 .. $#clients;
		for my $i (0 .. $#clients)
		{
			my (undef, $error) = $clients[$i]->receive;
			$wrong .= "$sql[$i]: $error\n" if $error !~ /^(?:$|40001|40P01|23503)/;
			push @done, sprintf 'node %d: %s', 1 + $i % @watchers, $sql[$i] =~ s/BEGIN | EXCEPTION.*?END;|.*DO \$\$//gr if $error eq '';
		}
	}
	$commits += @done;
	waitpid $pauser, 0;
	settle() or $wrong .= "the merges do not end\n";
	my @have = map { $_->query($rows) =~ s/\n/ /gr } @watchers;
	$wrong .= "the nodes differ\n" if grep { $_ ne $have[0] } @have;
	$wrong .= $watchers[0]->query($orphans);
	diag(join "\n", "before: $before", @done, map { "after: $_" } @have) if $wrong ne '';
	$before = $have[0];
}
is($wrong, '', "the same rows, and none without its parent, after each of $rounds rounds with $commits commits");

# DDL is not published, and changes pad
my $published = $rows =~ s/left\(md5\(pad\), 4\)/left(pad, 32)/gr;
$c->query(1, 'INSERT INTO done DEFAULT VALUES');
poll_until(sub { $stock->log =~ /ERROR/ || $subscriber->query('SELECT count(*) FROM done') });
is($subscriber->query($published), $watchers[0]->query($published), 'the subscriber has them too');
is(($stock->log =~ /(ERROR.*)/)[0] // '', '', 'and has had no error');
$subscriber->query('DROP SUBSCRIPTION news');

cmp_ok($c->query(1, 'SELECT count(*) FROM mtm.conflict_history'), '>', 0, 'there were conflicts');
is(join("\n", $c->log($_) =~ /^.*(?:WARNING: (?!.*unresolvable conflict)|terminated by signal|could not maintain).*$/mg), '', "node $_ has warned of nothing") for $c->nodes;

# The load changes and reuses primary keys, so conflicts may report lost rows.  Nothing else may be reported.
is($c->query($_, "SELECT count(*) FROM mtm.differences WHERE kind <> 'unresolvable conflict'"), 0,
	"node $_ has found no difference") for $c->nodes;
$c->query($_, 'SELECT mtm.acknowledge_differences()') for $c->nodes;

done_testing();
