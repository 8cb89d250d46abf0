# Nodes that write without asking each other are killed at every step of a commit, of what
# others fetch, and of a merge.  Each time they become the same again, and have all that was
# acknowledged.
#
# Environment: MTM_STEPS (how many steps, evenly spaced; 0: all of them), MTM_STEPS_ONLY (a
# pattern: "merge heap_insert").

use strict;
use warnings;

use File::Copy qw(copy);
use FindBin;
use lib "$FindBin::Bin/../t";

use MtmCluster qw($TIMEOUT happens_within expect_kills poll_until);
use MtmServer qw(short_tempdir);
use Test::More;
use Time::HiRes qw(sleep time);

my $sample = $ENV{MTM_STEPS} // 12;
my $only = $ENV{MTM_STEPS_ONLY} // '.';

# steps.c: enum role, struct Steps
my @roles = qw(none commit fetch merge);
my $header = 'L4';
my $step = 'Z32 L4';
my $step_bytes = 48;

my $dir = short_tempdir();
copy("$FindBin::Bin/mtm_steps.so", "$dir/mtm_steps.so") or die "$dir/mtm_steps.so: $!";
chmod 0755, "$dir/mtm_steps.so";
expect_kills();
my $c = MtmCluster->new(nodes => 3, mode => 'eventual', set => [ "shared_preload_libraries=multimaster,$dir/mtm_steps.so",
	'checkpoint_timeout=30s' ]);

$c->query(1, $_) for (
	'CREATE TABLE marks (n int PRIMARY KEY)',
	'CREATE TABLE log (n int)',
	'CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE, v text)',
	'ALTER TABLE t ALTER v SET STORAGE EXTERNAL',
	'CREATE TABLE counter (id int PRIMARY KEY, n int NOT NULL)',
	q(SELECT mtm.set_delta_column('counter', 'n')),
	'INSERT INTO counter VALUES (1, 0)',
	'CREATE TABLE parent (id int PRIMARY KEY)',
	'CREATE TABLE child (id int PRIMARY KEY, p int REFERENCES parent)',
	'CREATE TABLE two (id int PRIMARY KEY)');
$c->sync;

# --- what the library counts --------------------------------------------------------------

sub steps_file
{
	my ($node, $mode) = @_;
	my $name = $c->data_directory($node) . '/steps';
	open my $f, $mode, $name or die "$name: $!";
	binmode $f;
	return $f;
}

# How often the node was killed, and how often each step was passed: "merge heap_insert" => 7
sub passed
{
	my ($node) = @_;
	my $f = steps_file($node, '<');
	local $/;
	my $bytes = <$f>;
	my $killed = (unpack $header, $bytes)[3];
	my %passed;
	for my $i (0 .. length($bytes) / $step_bytes - 1)
	{
		my ($name, @n) = unpack $step, substr($bytes, 16 + $i * $step_bytes, $step_bytes);
		$passed{"$roles[$_] $name"} = [ $n[$_], $_, $i ] for grep { $n[$_] } 1 .. $#roles;
	}
	return ($killed, \%passed);
}

# Counting begins anew.  $at: of the step, "role name" as from passed()
sub arm
{
	my ($node, $role, $number, $at) = @_;
	my $f = steps_file($node, '+<');
	my $write = sub { my ($offset, $value) = @_; seek $f, $offset, 0; syswrite $f, pack('L', $value); };
	my $steps = (-s $f) - 16;
	sysseek $f, 0, 0;
	syswrite $f, pack('L', 0);
	for (my $offset = 16; $offset < 16 + $steps; $offset += $step_bytes)
	{
		sysseek $f, $offset + 32, 0;
		syswrite $f, pack('L4', (0) x 4);
	}
	sysseek $f, 4, 0;
	syswrite $f, pack('L2', $number, $at);
	sysseek $f, 0, 0;
	syswrite $f, pack('L', $role);
	return;
}

# --- one round: both write what is in conflict, and then hear of each other ----------------

my $n = 0;
my %acknowledged;
my @wrong;
END { MtmVerdict::forbid_retry() if @wrong; }
my %session;

# A killed server may let somebody in before its postmaster has noticed
sub writer
{
	my ($node) = @_;
	poll_until(sub { $session{$node} //= eval { MtmSession->new($c->uri($node) . ' application_name=writer') } })
		or die "node $node lets nobody in: $@";
	return $session{$node};
}

# In each transaction the rows N of marks and log, and 1 more in counter
sub statements
{
	my ($node, $n, $asynchronous) = @_;
	my $pair = $n - $n % 2;
	my @own = $node == 1 ?
		("INSERT INTO t VALUES (1, $pair, repeat('x', 12000)) ON CONFLICT (id) DO UPDATE SET u = excluded.u, v = excluded.v",
			'DELETE FROM child', 'DELETE FROM parent', 'TRUNCATE two', "INSERT INTO two VALUES ($n)") :
		("INSERT INTO t VALUES (2, $pair, 'two') ON CONFLICT (id) DO UPDATE SET u = excluded.u, v = excluded.v",
			"UPDATE t SET v = 'of two' WHERE id = 1", 'INSERT INTO parent VALUES (1) ON CONFLICT DO NOTHING',
			"INSERT INTO child VALUES ($n, 1)", "INSERT INTO two VALUES ($n)");
	return join('; ', 'BEGIN', ($asynchronous ? 'SET LOCAL synchronous_commit = off' : ()), "INSERT INTO marks VALUES ($n)",
		"INSERT INTO log VALUES ($n)", 'UPDATE counter SET n = n + 1', @own, 'COMMIT');
}

sub has_all
{
	my ($node, @marks) = @_;
	my ($rows) = $c->try($node, 'SELECT count(*) FROM marks WHERE n IN (' . join(',', 0, @marks) . ')');
	return $rows eq scalar @marks;
}

sub round
{
	my ($asynchronous) = @_;
	my @got;
	my @exchange = grep { defined } map { $c->worker_pid($_, 'applier') } 1, 2;
	writer($_) for 1, 2;
	kill 'STOP', @exchange;
	$n += 2;
	writer($_)->send(statements($_, $n + $_ - 1, $asynchronous)) for 1, 2;
	for my $node (1, 2)
	{
		my $mark = $n + $node - 1;
		# one of them may have been stopped with a lock that the writer needs
		kill 'CONT', @exchange if writer($node)->is_busy(5);
		my (undef, $error) = writer($node)->receive;
		push @got, $mark if $error eq '';
		$acknowledged{$mark} = 1 if $error eq '' && !$asynchronous;
		next if $error eq '';
		# 23505: an exchange process that was just started has brought the other one's row
		push @wrong, "transaction $mark: $error" if $error !~ /^(?:lost|57P0|08|23505)/;
		(delete $session{$node})->close;	# with its open transaction
	}
	kill 'CONT', @exchange;
	return @got;
}

# --- killed at one step -----------------------------------------------------------------------

my @tables = qw(marks log t counter parent child two);
my $state = 'SELECT ' . join(", ", map { "(SELECT coalesce(md5(string_agg(x::text, ',' ORDER BY x::text)), '') FROM $_ x)" } @tables);

sub is_same
{
	my @states = map { ($c->try($_, $state))[0] } $c->nodes;
	return $states[0] ne '' && $states[0] eq $states[1] && $states[0] eq $states[2];
}

# Rounds until the node was killed there; others pass the step, too: a round may not be enough
sub kill_at
{
	my ($node, $name, $role, $number, $at) = @_;
	my ($before) = passed($node);
	my $killed = sub { return (passed($node))[0] > $before };
	arm($node, $role, $number, $at);
	# some are passed only once a second, and then not each time
	my $deadline = time + $TIMEOUT;
	for (my $try = 1; $try <= 10 || time < $deadline; $try++)
	{
		# in turns: a commit that does not wait for the disk passes no flush
		my @got = round(($at + $try - 1) % 2);
		happens_within(5, sub { $killed->() || (has_all(1, @got) && has_all(2, @got)) });
		last if $killed->();
	}
	return push @wrong, "node $node was never killed at $name $at" unless $killed->();
	my $lost = delete $session{$node};
	$lost->close if $lost;
	poll_until(sub { ($c->try($node, 'SELECT 1'))[0] eq '1' }) or push @wrong, "node $node does not come back after $name $at";
	poll_until(\&is_same) or push @wrong, "the nodes differ after node $node was killed at $name $at";
	my %there = map { $_ => 1 } split /\n/, ($c->try($node, 'SELECT n FROM marks'))[0];
	my $missing = join ',', grep { !$there{$_} } sort keys %acknowledged;
	push @wrong, "lost after node $node was killed at $name $at: $missing" if $missing ne '';
	return;
}

# What a round passes
round(0);
poll_until(\&is_same) or die 'the nodes differ before anybody was killed';
arm($_, 0, 0, 0) for 1, 2;
round(0);
poll_until(\&is_same) or die 'the nodes differ before anybody was killed';
my @points;
for my $node (1, 2)
{
	my (undef, $passed) = passed($node);
	for my $name (grep { /$only/ } sort keys %$passed)
	{
		my ($count, $role, $number) = @{ $passed->{$name} };
		push @points, map { [ $node, $name, $role, $number, $_ ] } 1 .. $count;
	}
}
my $runs = $sample == 0 || $sample > @points ? @points : $sample;
my %killed;
for my $i (0 .. $runs - 1)
{
	my $point = $points[ int($i * @points / $runs) ];
	my $from = time;
	kill_at(@$point);
	$killed{ $point->[1] }++;
	note(sprintf '%d of %d: node %d, %s %d, %.1f s', $i + 1, $runs, @$point[0, 1, 4], time - $from);
	last if @wrong;
}
$_->close for values %session;

is(join("\n", @wrong), '', "killed at $runs of " . @points . ' steps: ' . join(', ', map { "$_ $killed{$_}" } sort keys %killed));
$c->sync;
$c->is_identical('after all that');
is($c->query(1, 'SELECT (SELECT n FROM counter) = (SELECT count(*) FROM marks), (SELECT count(*) FROM log) = (SELECT count(*) FROM marks)'),
	't|t', 'each transaction counts once');
is($c->query(1, 'SELECT count(*) FROM child WHERE p NOT IN (SELECT id FROM parent)'), '0', 'the foreign key holds');

done_testing();
