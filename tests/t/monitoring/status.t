# "mtm status": what it says is true, and the commands that it names mend what it
# complains about.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use IPC::Open2;
use JSON::PP;
use MtmCluster;
use POSIX qw(ceil);
use Test::More;
use Time::HiRes qw(sleep);

my $c = MtmCluster->new;
my ($code, $text);

sub status { ($code, $text) = $c->mtm('status'); return $text; }

# Until it says that
sub says
{
	my ($pattern, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return ok(poll_until(sub { status() =~ $pattern }), $name) || diag("exit code $code\n$text");
}

# Runs the command that is named below that problem
sub mend
{
	my ($problem) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($words) = $text =~ /^$problem.*\n    mtm (.*)$/m or return fail("$problem: no command in\n$text");
	my ($done, $said) = $c->command(split / /, $words);
	return is($done, 0, "mtm $words") || diag($said);
}

$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY, x text)');
$c->sync;
$c->set_leader(2);
says(qr/^3 of 3 nodes are online: the cluster works and can tolerate 1 node failure\.\n/, 'all well');
says(qr/^ +2 +online +leader, writer +active /m, 'who leads, and is the writer');
like($text, qr/^ +1 +online +voter +active +\S.* 127\.0\.0\.1:\d+ \(asked\)$/m, 'and who does not');
unlike($text, qr/mtm /, 'there is nothing to mend');

# --- names that a terminal would interpret -------------------------------

my $odd = 'U&"odd\001b[2J\000d\000a\007fname"';
$c->query(1, "CREATE DATABASE $odd");
for my $format (qw(table json))
{
	my (undef, $shown) = $c->mtm('status', '--format', $format);
	like($shown, qr/odd\\u001b\[2J\\u000d\\n\\u007fname/, "$format: control characters are escaped");
	unlike($shown, qr/[\x00-\x09\x0b-\x1f\x7f]/, 'everywhere');
}
$c->query(1, "DROP DATABASE $odd");

# --- out of service ------------------------------------------------------

is(($c->mtm('switchover', '--from', $_, '--quiet'))[0], 0, "switchover from node $_") for 1, 3;
says(qr/^3 of 3 nodes are online: .* Nodes 1 and 3 are out of service\.\n/, 'a forgotten undrain is in the first line');
is($code, 0, 'all are online');
mend("Node $_ is out of service") for 1, 3;
says(qr/1 node failure\.\n/, 'they are back');

# --- lost ----------------------------------------------------------------

$c->kill(3);
$c->query(1, "SET multimaster.writeset_compression = off; INSERT INTO t SELECT i, repeat('x', 1000) FROM generate_series(1, 1000) i");
says(qr/^2 of 3 nodes are online: .* Node 3 is not online\.\n/, 'one is lost');
is($code, 4, 'exit code');
says(qr/^ +3 +unknown +voter +\d+ kB, [1-9][\d.]* s /m, 'how far it is behind');
says(qr/^Node 3 has not answered for \d+ s: .*Connection refused\.$/m, 'since when, and why');
like($text, qr/permanently lost: mtm node drop 3 --sandbox /, 'and what to do if it stays away');
($code, my $json) = $c->mtm('status', '--json');
my $data = decode_json($json);
is($data->{health}, 'degraded', 'as data: health');
my ($lost) = grep { $_->{node} == 3 } @{ $data->{nodes} };
is_deeply([ @$lost{qw(state role writer connected self)} ], [ 'unknown', 'voter', JSON::PP::false, JSON::PP::false, JSON::PP::false ], 'the node');
cmp_ok($lost->{lag_bytes}, '>', 900_000, 'its lag');
is($data->{problems}[0]{node}, 3, 'the problem');
mend('Node 3 has not answered');
says(qr/^3 of 3 nodes are online/, 'it is back');

# --- one that joins ------------------------------------------------------

$c->home->query(2, "SELECT mtm.change_member(4, 'newcomer', 'host=127.0.0.1 port=1 dbname=@{[ $c->home_name ]}')");
says(qr/^3 of 3 nodes are online: the cluster works and can tolerate 1 node failure\. Node 4 is joining, and has no vote yet\.\n/,
	'a newcomer counts for no majority');
is($code, 4, 'but not every node is online');
like($text, qr/^ +4 +unknown +learner /m, 'its role');
like($text, qr/^    if permanently lost: mtm node drop 4 /m, 'how to give it up');
is(($c->mtm('node', 'drop', 4))[0], 0, 'it is given up');

# --- dropped -------------------------------------------------------------

$c->stop(3);
is(($c->mtm('node', 'drop', 3))[0], 0, 'node 3 is dropped while it is away');
$c->start(3);
my $at = $c->uri(3) . " password=7h9";
ok(poll_until(sub { ($code, $text) = $c->command('status', '-d', $at); $text =~ /^Node 3 was dropped from the cluster: nodes 1 and 2 no longer list it as a member/ }),
	'it is told so when it comes back') or diag($text);
is($code, 5, 'exit code');
unlike($text, qr/network|7h9/, 'and nobody looks for a fault in the network');
says(qr/^2 of 2 nodes are online: the cluster works, but will stop accepting writes if one more fails\.\n/, 'the others do not miss it');

# --- again and again -----------------------------------------------------

my $mtm = $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm";
my $pid = open(my $out, '-|') // die "fork: $!";
if ($pid == 0)
{
	exec $mtm, 'status', '--watch', 1, '--json', '-d', $c->uri(1) or exit 127;
}
my @seen;
my $reader = JSON::PP->new;
while (@seen < 2 && defined(my $line = <$out>))
{
	$reader->incr_parse($line);
	while (my $one = $reader->incr_parse) { push @seen, $one; }
}
kill 'INT', $pid;
waitpid $pid, 0;
is(MtmVerdict::exit_code(), 0, '--watch ends with the last exit code');
is(join(' ', map { $_->{health} } @seen), 'ok ok', 'and has asked twice');

# A terminal with room for the heading, which wraps once, an empty line, the summary and the cursor
{
	my ($summary) = status() =~ /^(.*)/;
	my $columns = 40;
	my $rows = 2 + 1 + ceil(length($summary) / $columns) + 1;
	local @ENV{qw(SHELL TZ NO_COLOR)} = ('/bin/sh', 'UTC', 1);
	my $terminal = open2(my $screen, my $keyboard, 'script', '-qec',
		"stty rows $rows cols $columns && exec '$mtm' status --watch 1 -d '@{[ $c->uri(1) ]}'", '/dev/null');
	my @pictures = do { local $/ = "\e[J"; map { scalar <$screen> } 1, 2 };
	like($_, qr/\A\e\[H[-\d]+ [:\d]+ UTC, every 1 s; .*\e\[K\r\n\e\[K\r\n\Q$summary\E\e\[K\r\n\e\[J\z/,
		'on a terminal it draws in place, and only what fits') for @pictures;
	print $keyboard "\cC";
	waitpid $terminal, 0;
	is($?, 0, 'until Ctrl-C');
}

done_testing();
