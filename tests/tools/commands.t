# ../run selects, orders and judges tests as the manifest says, .ci/run adds up its parts, and
# the Makefile hands PG_CONFIG on.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;

use FakeTree;
use Test::More;

my ($tree, $code, $output, $ran);

# Each test records its start and end, and fails while the file NAME.fails exists
sub new_tree
{
	my ($manifest) = @_;
	$tree = FakeTree->new;
	$tree->write('tests/manifest', $manifest);
	for my $file ($manifest =~ m{(\w+/\w+\.t)}g)
	{
		my ($name) = $file =~ m{/(\w+)};
		$tree->write_script("tests/$file", <<~"SH");
			echo "$name\$SERVER\$MTM_TEST_CLUSTER\$PGSSLMODE\$EXTRA\$1" >>../../ran
			echo "+$name" >>../../order; sleep \${PAUSE:-0}; echo "-$name" >>../../order
			[ ! -e ../../$name.fails ] || printf 'not '
			printf 'ok\\n1..1\\n'
			SH
	}
	return;
}

sub run
{
	my ($command) = @_;
	$tree->write($_, '') for qw(ran order);
	($code, $output) = $tree->run($command);
	$ran = join ' ', sort split ' ', ($tree->run('cat ran'))[1];
	return "$code $ran";
}

sub order { return join '', split ' ', ($tree->run('cat order'))[1]; }

# --- selection ---

new_tree(<<'MANIFEST');
check:   --tiers check
full:    --tiers full --version 99
release: --tiers check,full,release --version 99 --assert
release: --tiers check --version 98 --cluster relaxed
check    1  -          t/a.t
check    1  cpu        unit/u.t
full     1  -          t/b.t
full     1  installed  t/d.t
release  1  apt:jobs   EXTRA=+ t/a.t $SEED
MANIFEST
is(run('MTM_TEST_CLUSTER=relaxed tests/run check'), '0 a u', 'a run has its tier, and inherits no kind of cluster') or diag($output);
is(run('tests/run full'), '0 b99 d', 'its version applies unless a test needs the installed server');
is(run('tests/run release --seed 7'), '0 a--assert99 a--assert99+7 a98relaxed b--assert99 d u',
	'passes, variables and the seed; a test without servers runs once');
is(($tree->run('cat packages'))[1], "test jobs\n", 'the needed packages are installed');
is(run('tests/run t'), '0 a b d', 'a directory gives the first tier of each file');
is(run('tests/run full tests/t/b.t --cluster relaxed'), '0 b99relaxed', 'a part of a run, with a further option');
is(run('tests/run t/a.t -- x'), '0 ax', 'other arguments');
is(run('cd tests/t && ../run b.t'), '0 b', 'a path from the current directory');
like(run('tests/run t/nothing.t') . $output, qr/^1 .*no run or test named/, 'an unknown name is an error');
like(run('tests/run check t/a.t t/b.t') . $output, qr{^1 no test of t/b\.t is in}, 'so is a test that the run does not have');
like(run('tests/run check --sample 1') . $output, qr/^1 .*do not apply to a run/, 'and an option that it would ignore');
like(run('tests/run check --version 14') . $output, qr/^2 .*must be at least 15/s, 'and an unsupported version');
is(run('touch tests/t/._a.t; PGSSLMODE=require tests/run t/a.t'), '0 a', "hidden files and libpq's variables are ignored");

$tree->write_script('tests/t/deep/new.t', 'true');
like(run('tests/run check') . $output, qr{^1 tests/t/deep/new\.t is missing from tests/manifest}, 'a file that is not listed fails the run');
$tree->write_script("tests/t/deep/$_", 'true') for qw(sweep.sh fetch.sh);
like(run('rm tests/t/deep/new.t; echo helpers: t/deep/fetch.sh >>tests/manifest; tests/run check') . $output,
	qr{^1 tests/t/deep/sweep\.sh is missing from tests/manifest\n\z}, 'so does a script that is not named as a helper');
my @programs = qw(sim/sim_two_words.c t/deep/load.pl t/two-words.pl unit/raft.c);
$tree->write("tests/$_", "int\nmain(void)\n") for @programs;
$tree->write('tests/sim/sim_two_parts.c', "static void\nremain(void)\n");
run('rm tests/t/deep/sweep.sh; tests/run check');
is_deeply([ $code, $output =~ m{^tests/(\S+) is missing}mg ], [ 1, @programs ], 'so does a Perl or C program of any name, but not a C module');
unlink map { "$tree->{top}/tests/$_" } @programs;
like(run('rm -r tests/t/deep tests/t/b.t; tests/run check') . $output, qr{^1 .*line 7: tests/t/b\.t does not exist},
	'and so does a listed file that is gone');

# --- the Makefile ---

$tree = FakeTree->new;
$tree->write('core/Makefile', "all:\n\t\$(PG_CONFIG)\n\t\$\$PG_CONFIG\n");
$tree->write_script('pg/pg_config', "echo found >>$tree->{top}/ran");
for my $command ('make core PG_CONFIG=pg/pg_config', 'PG_CONFIG=./pg/pg_config make core', 'make core PG_CONFIG=$PWD/pg/pg_config')
{
	is(run("cp $FindBin::Bin/../../Makefile . && $command </dev/null"), '0 found found', "$command applies in subdirectories") or diag($output);
}

# --- .ci/run ---

new_tree("check: --tiers check\nci: --tiers ci\ncheck 1 - t/a.t\nci 1 - t/b.t\nci 1 - t/c.t\nfull 1 - t/d.t\n");
$tree->write_script('tests/t/c.t', 'echo "1..0 # SKIP not here"');
is(run('.ci/run'), '0 a18 b18', '.ci/run runs each test of its tiers once, on PostgreSQL 18');
like($output, qr/^skipped t\/c\.t: not here\n.*\n3 passed, 0 failed, 1 skipped\n\z/ms, 'and ends with the sum');
like(run('touch lint.fails; .ci/run') . $output, qr/^1 .* has a bug\nFAILED scripts.lint.*\n2 passed, 1 failed/s,
	'a finding of the linter fails it');
is(run('rm lint.fails; touch a.fails; .ci/run'), '1 a18 b18',
	'a failure in the first part fails the run, but does not end it');
like($output, qr/^FAILED t\/a\.t[^\n]*\nmake check: .*\n2 passed, 1 failed, 1 skipped\n\z/ms, 'it is repeated at the end');
$tree->write('Makefile', "installed:\ncheck:\n\ttrue\n");
like(run('.ci/run') . $output, qr/^1 .*\n2 passed, 1 failed, 1 skipped\n\z/s, 'a part without a result is a failure');

# --- verdicts ---

my %wrong = (silent => 'true', no_plan => 'echo ok', short => 'echo 1..2; echo ok', exit_code => 'echo ok; echo 1..1; exit 3',
	not_ok => 'echo not ok; echo 1..1', killed => 'echo ok; echo 1..1; kill -KILL $$', empty => 'echo 1..0',
	todo_in_name => q{echo 1..2; echo ok; printf '%s\n' 'not ok 2 - a \# TODO'},
	bails_out => 'echo 1..1; echo ok; echo "Bail out!"', child_skips => 'echo 1..3; echo ok; echo "1..0 # SKIP child"');
new_tree(join '', map { "check 1 - t/$_.t\n" } keys %wrong);
$tree->write_script("tests/t/$_.t", $wrong{$_}) for keys %wrong;
run('tests/run t');
is_deeply([ $code, sort $output =~ /^FAILED t\/(\w+)/mg ], [ 1, sort keys %wrong ], 'only a complete and clean TAP output passes');

new_tree("check 1 - t/a.t\ncheck 1 - t/run.sh\n");
$tree->write_script('tests/t/a.t', 'echo "ok 1 # skip no tool"; echo 1..1');
$tree->write_script('tests/t/run.sh', 'true');
like(run('tests/run t') . $output, qr/^skipped t\/a\.t: no tool.*^FAILED t\/run\.sh/ms, 'neither do only skipped assertions, or a silent program');

# --- interrupts ---

new_tree("check 2 - t/a.t\ncheck 1 - t/b.t\n");
$tree->write_script("tests/t/$_.t", "trap 'kill \$PPID; sleep 0.5; echo $_ >>../../ran; exit 1' TERM; touch ../../$_.runs; "
	  . 'until [ -e ../../a.runs -a -e ../../b.runs ]; do sleep 0.1; done; kill $PPID; sleep 600 & wait') for qw(a b);
is(run('tests/run t --jobs 2'), '130 a b', 'every test cleans up, however often the run is interrupted');

$tree->write('slow/sitecustomize.py', <<'PYTHON');
import os, subprocess, time
class Popen(subprocess.Popen):
    def __init__(self, command, **options):
        super().__init__(command, **options)
        while command == ["./b.t"] and not os.path.exists("b.runs"):
            time.sleep(0.1)
        time.sleep(0.5 if command == ["./b.t"] else 0)
subprocess.Popen = Popen
PYTHON
is(run('rm a.runs b.runs; PYTHONPATH=slow tests/run t --jobs 2'), '130 a b', 'so does one that is just being started') or diag($output);

new_tree("check 1 - t/a.t\n");
$tree->write_script('tests/t/a.t', 'kill -HUP $PPID; sleep 0.5; echo a >>../../ran; echo ok; echo 1..1');
is(run('nohup tests/run t </dev/null'), '0 a', 'under nohup, a run outlives its terminal') or diag($output);

# --- two runs at once ---

new_tree("check: --tiers check\ncheck 1 - t/a.t\nfull 1 - t/b.t\n");
$tree->write('Makefile', "all:\ninstalled:\n\techo install >>ran\n");
$tree->write_script('tests/t/a.t', '../run t/b.t >../../second 2>&1; echo ok; echo 1..1');
$tree->write_script('scripts/check-installed.sh', 'true');
is(run('tests/run check'), '0 b install', 'a second run of the same build installs nothing');
$tree->write_script('scripts/check-installed.sh', 'false');
like(run('tests/run check; cat second') . $output, qr/^0 install.*another run is testing a different build/s, 'one of another build is refused');

# --- order ---

new_tree("check 1 - t/a.t\ncheck 9 alone t/b.t\ncheck 5 - t/c.t\ncheck 3 - t/d.t\n");
run('tests/run t --jobs 1');
is(order(), '+c-c+d-d+a-a+b-b', 'the longest test is first, and one that runs alone is last');
run('PAUSE=0.3 tests/run t --jobs 9');
like(order(), qr/\+b-b\z/, 'nothing runs beside that one');
new_tree("check 2 serial t/a.t\ncheck 1 serial t/b.t\ncheck 1 - t/c.t\n");
$tree->write_script('tests/t/c.t', 'until grep -q -e -b ../../order; do sleep 0.1; done; echo ok; echo 1..1');
$tree->write_script('tests/t/a.t', 'echo +a >>../../order; sleep 0.3; echo -a >>../../order; echo ok; echo 1..1');
run('tests/run t --jobs 9');
is(order(), '+a-a+b-b', 'serial tests take turns');
run('sed -i "s/1 - /3 idle /" tests/manifest; tests/run t --jobs 1');
is("$code " . order(), '0 +a-a+b-b', 'an idle test leaves its place to others');

run('tests/run t/b.t --record --jobs 1 && sed -i "s/^check  *1  serial/check ? serial/" tests/manifest && PAUSE=2 tests/run t/b.t --record');
like(($tree->run('cat tests/manifest'))[1], qr/\Acheck 2 serial t\/a\.t\ncheck +(?!1 )\d+  serial t\/b\.t\n/, '--record writes the duration');

$tree->write_script('tests/t/b.t', 'sed -i "1i # edited meanwhile" ../manifest; echo ok; echo 1..1');
run('tests/run t/b.t --record');
like(($tree->run('cat tests/manifest'))[1], qr/\A# edited meanwhile\ncheck 2 serial t\/a\.t\ncheck +\d+  serial t\/b\.t\n/, '... also after an edit');

new_tree("check 1 installed upgrade/a.t\ncheck 1 installed t/b.t\n");
$tree->write('tests/upgrade/MtmRelease.pm', 'sub MtmRelease::build { system "echo compiled >>order" } 1');
run('tests/run upgrade');
is("$code " . order(), '0 compiled+a-a', 'earlier releases are compiled before the time of an upgrade test begins');
run('tests/run t');
is("$code " . order(), '0 +b-b', 'but not for other tests');

# --- samples, --continue and the soak ---

new_tree(join '', "soak: --tiers soak\n", map { "soak 10 - t/$_.t -\$SEED\n" } 'a' .. 'h');
my @samples = map { run("tests/run t --sample 35 --seed $_") =~ s/-\d+//gr } 1, 1, 2;
like($samples[0], qr/^0 \w \w \w$/, 'a sample fills its time');
ok($samples[0] eq $samples[1] && $samples[0] ne $samples[2], 'and follows from the seed') or diag("@samples");

run('touch c.fails; tests/run t');
is(run('tests/run t --continue'), '1 c-1', '--continue repeats only what has not passed');

$tree->write_script('tests/t/d.t', 'echo d$1 >>../../ran; [ -e ../../go ] || { kill $PPID; sleep 600; }; echo ok; echo 1..1');
my ($seed) = run('tests/run soak --jobs 1') =~ /^130 a-(\d+) b-\1 c-\1 d-\1$/;
ok($seed, 'the soak is interrupted') or diag($output);
like($output, qr{^FAILED t/c\.t}m, 'and reports what has failed so far');
is(run('tests/run soak t/a.t --seed 7; printf \'{"test": "t/\' >>build/tests/soak/results'), '0 a-7', 'one of its tests is repeated');
is(run('touch go; tests/run soak'), join(' ', 1, map { "$_-$seed" } 'd' .. 'h'), 'it continues there, with the same seed');
like($output, qr{^FAILED t/c\.t[^\n]*earlier in this round.*^5 passed, 1 failed}ms, 'the end of the round reports all its failures');
like(run('tests/run soak'), qr/^1 a-(?!$seed )(\d+)(?: \w-\1){7}$/, 'and then begins a round with a fresh one');
like(run('tests/run soak --minutes 0') . $output, qr/^0 .*8 not run/s, 'no test starts after the given time');

done_testing();
