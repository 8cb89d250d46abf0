# A sandbox leaves no shared memory behind, although its servers are killed: a
# machine has room for some thousand segments, and then no server starts on it.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use List::Util qw(uniq);
use MtmCluster;
use Test::More;

# The System V segment of a server, or undef
sub segment
{
	my ($c, $node) = @_;
	open my $f, '<', $c->data_directory($node) . '/postmaster.pid' or return;
	my @lines = <$f>;
	return ($lines[6] // '') =~ /^\s*\d+\s+(\d+)$/ ? $1 : undef;
}

# Those of the machine
sub segments
{
	open my $f, '<', '/proc/sysvipc/shm' or die "/proc/sysvipc/shm: $!";
	return map { /^\s*-?\d+\s+(\d+)/ ? ($1 => 1) : () } <$f>;
}

# Files of its dynamic shared memory
sub files
{
	my ($c, $node) = @_;
	my @lines = map { my $maps; open($maps, '<', "/proc/$_/maps") ? <$maps> : () } $c->pids($node);
	return uniq map { m{(/dev/shm/PostgreSQL\.\d+)} ? $1 : () } @lines;
}

my $c = MtmCluster->new(nodes => 3);
my @ours = map { segment($c, $_) } $c->nodes;
is(scalar(grep { defined } @ours), 3, 'every server has a segment');
my %there = segments();
is(scalar(grep { $there{$_} } @ours), 3, 'the machine shows them');

ok(kill('KILL', $c->pids(1)) > 1, 'a server is killed');
my %files = map { $_ => [ files($c, $_) ] } 2, 3;
cmp_ok(scalar @{ $files{2} }, '>', 1, 'another one has files in /dev/shm');
$c->kill(2);
is(join(' ', grep { -e } @{ $files{2} }), '', 'which go when mtm kills it');
is(join(' ', grep { !-e } @{ $files{3} }), '', 'those of its neighbour stay');
$c->start(2);
push @ours, segment($c, 2);
$c->stop(3);
%there = segments();
ok($there{ $ours[0] }, 'a killed server leaves its segment');
ok(!$there{ $ours[2] }, 'one that was stopped does not');
my @files = files($c, 2);
ok(@files > 0 && !grep({ !-e } @files), 'a server has files in /dev/shm: ' . @files);
$c->destroy;
%there = segments();
is(join(' ', grep { $there{$_} } @ours), '', 'nothing is left of a sandbox that was destroyed');
is(join(' ', grep { -e } @files), '', 'nor of these files');

done_testing();
