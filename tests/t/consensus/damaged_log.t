# A node discards a damaged part of its Raft log if it no longer needs it, and otherwise stays disabled and removes nothing.
# The first cluster is relaxed, so that no roster is logged and the number of entries alone decides.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmInjection;
use Test::More;

my $c = MtmCluster->new(cluster => 'relaxed', set => [qw(fsync=off multimaster.log_keep_size=1GB multimaster.writeset_compression=off
	multimaster.heartbeat_recv_timeout=10s multimaster.max_apply_delay=1h multimaster.large_transaction_wait=1s)]);
my %dir = map { $_ => $c->data_directory($_) } $c->nodes;
my $acknowledged = 0;
my $count = 'SELECT count(*) FROM t';

sub segments { my ($node) = @_; my @all = sort glob "$dir{$node}/pg_multimaster/log/*.seg"; return @all; }
sub first_index { my ($segment) = @_; no warnings 'portable'; return hex(($segment =~ /(\w+)\.seg$/)[0]); }
sub reason { my ($node) = @_; return ($c->try_anyway($node, "SELECT status || ': ' || status_text FROM mtm.status()"))[0]; }

# A statement for about 20 MB of log; a segment has 16
my $ROWS = 20000;
my $fill = "INSERT INTO t (v) SELECT repeat(md5(i::text), 32) FROM generate_series(1, $ROWS) i";
sub fill { $c->query(2, $fill); $acknowledged += $ROWS; return; }

sub commit_many
{
	my ($each) = @_;
	my @sessions = map { $c->session(2) } 1 .. 10;
	$_->send("DO \$\$BEGIN FOR i IN 1 .. $each LOOP INSERT INTO t (v) VALUES (''); COMMIT; END LOOP; END\$\$") for @sessions;
	($_->receive)[1] eq '' or die 'a commit has failed' for @sessions;
	$acknowledged += $each * @sessions;
	return $c->sync;
}

# Inverts some bytes, so that a second call repairs them
sub flip
{
	my ($path, $offset) = @_;
	open my $file, '+<:raw', $path or die "$path: $!";
	seek $file, $offset, 0;
	read $file, my $bytes, 16;
	seek $file, $offset, 0;
	print $file ~$bytes;
	close $file or die $!;
	return;
}

# The node is stopped.  It is online again afterwards.
sub is_refused
{
	my ($node, $segment, $offset, $name) = @_;
	my @before = segments($node);

	flip($segment, $offset);
	$c->start($node);
	ok(poll_until(sub { reason($node) =~ /^disabled: .*damaged.*rebuild/s }), "a node stays disabled $name") or diag(reason($node));
	is(scalar(grep { -e } @before), scalar @before, '... and removes no file');
	$c->stop($node);
	flip($segment, $offset);
	$c->start($node);
	$c->wait_online($node) or timed_out("node $node is not back");
	return;
}

# Restarts the node with some damage, after which its log must begin with the survivor
sub is_discarded
{
	my ($node, $survivor, $damage, $name) = @_;
	my $first = first_index($survivor);

	$c->stop($node);
	$damage->();
	$c->start($node);
	ok(poll_until(sub { $c->log($node) =~ /WARNING: .*discarded the Raft log before entry $first: / }), "a node discards $name") or diag(reason($node));
	ok($c->wait_online($node), '... and is online');
	is((segments($node))[0], $survivor, '... with the later segments');
	$c->query($node, "INSERT INTO t (v) VALUES ('')");
	$c->everywhere_is($count, ++$acknowledged, '... and all acknowledged rows');
	return;
}

my $create = 'CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), v text); ALTER TABLE t ALTER v SET STORAGE PLAIN';
$c->query(2, $create);
$c->set_leader(2);
fill() for 1 .. 4;
$c->query(2, "INSERT INTO t (v) VALUES ('')");
$acknowledged++;
$c->sync;
$c->stop(1);
is_refused(1, (segments(1))[0], 5e6, 'if the damaged part could have the roster');
$c->stop(1);
is_refused(1, (segments(1))[0], 20, 'also if a header is bad');

# --- a large transaction has sent fragments that fill a whole segment, but not its entry ---

my $large = $c->session(2);
my %n_before = map { $_ => scalar segments($_) } 1, 3;
create_inject($c);
inject($c, 2, 'commit-shipped', 'wait');
$large->send("BEGIN; $fill; $fill; COMMIT");
await_injection($c, 2);
poll_until(sub { !grep { segments($_) < $n_before{$_} + 2 } 1, 3 }) or timed_out('the fragments are not sent');
my %fragments = map { $_ => [ (segments($_))[ $n_before{$_}, $n_before{$_} + 1 ] ] } 1, 3;
commit_many(900);

my @files = segments(1);
is_discarded(1, $files[2], sub { flip($_, 5e6) for @files[ 0, 1 ] }, 'two damaged segments that every start reads');
is_discarded(1, $files[3], sub { flip($files[2], 20) }, 'one with a bad header');
@files = segments(3);
is_discarded(3, $files[2], sub { unlink $files[1] or die $! }, 'what precedes a missing segment');
commit_many(1200);
is_discarded(3, $files[3], sub { flip($files[2], 5e6) }, 'a segment that it reads in the background');

# --- node 1 loses the fragments before the commit, and node 3 after it ---

is_discarded(1, $fragments{1}[1], sub { flip($fragments{1}[0], 5e6) }, 'the fragments of a transaction that has no entry yet');
$c->pause_appliers(3);
inject($c, 2, '', 'off');
is(($large->receive)[1], '', 'the large transaction commits');
$acknowledged += 2 * $ROWS;
$c->query(2, "INSERT INTO t (v) VALUES ('after the large one')");
poll_until(sub { $c->count_in_entries(3, 'after the large one') }) or timed_out('node 3 does not get the entry');
ok(poll_until(sub { reason(1) =~ /^disabled: .*is no longer on this node/s }), 'it stops at that entry') or diag(reason(1));
is(($c->try_anyway(1, $count))[0], $acknowledged - 2 * $ROWS, '... and has no part of the transaction');
$acknowledged++;
$c->kill(3);
is_refused(3, $fragments{3}[0], 5e6, 'if it has yet to apply a transaction whose fragments are damaged');
mtm_ok('node 1 is rebuilt', qw(node rebuild 1 --yes --dir), $dir{1}, '--from', $c->uri(3));

# That leader could not send its old entries to a node that is away
$c->end_absence;
$c->set_leader(3);
fill();
$c->everywhere_is($count, $acknowledged, 'a node that has discarded a part can lead, and no row is lost');
$c->destroy;

# --- a standard cluster needs few entries, because its leader repeats the roster ---

$c = MtmCluster->new(cluster => 'standard', set => [qw(fsync=off multimaster.writeset_compression=off multimaster.heartbeat_recv_timeout=4s)]);
%dir = map { $_ => $c->data_directory($_) } $c->nodes;
$acknowledged = 0;
$c->query(2, $create);
fill();
$c->sync;
@files = segments(1);

# Reads keep the leases in use.  The roster is repeated unless it is the last entry, and nothing else is logged but one row.
my $applied = 'SELECT applied_index FROM mtm.status()';
my $filled = $c->query(1, $applied);
$c->query(2, "INSERT INTO t (v) VALUES ('')");
$acknowledged++;
poll_until(sub { $c->query($_, $count) for $c->nodes; $c->query(1, $applied) > $filled + 1 }) or timed_out('no roster is logged');
is_discarded(1, $files[1], sub { flip($files[0], 5e6) }, 'a segment of a young standard cluster');

done_testing();
