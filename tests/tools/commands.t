# The three test commands: "make check" and the rest add up to everything, .ci/run sums their
# results, and ../release.sh finds suites and resumes.  Copies of the scripts run fake suites.

use strict;
use warnings;

use File::Basename qw(dirname);
use File::Path qw(make_path);
use File::Temp qw(tempdir);
use FindBin;
use Test::More;

delete @ENV{qw(MAKEFLAGS MAKELEVEL TESTS JOBS PART SLOTS WITH_LOADS MTM_TEST_PASSED)};
my $source = "$FindBin::Bin/../..";
my $top;

sub write_file
{
	my ($name, $text) = @_;
	make_path(dirname("$top/$name"));
	open my $f, '>', "$top/$name" or die "$name: $!";
	print $f $text;
	close $f or die "$name: $!";
	chmod 0755, "$top/$name";
	return;
}

sub new_tree
{
	my (@links) = @_;
	$top = tempdir(CLEANUP => 1);
	for my $name (@links)
	{
		make_path(dirname("$top/$name"));
		symlink "$source/$name", "$top/$name" or die "$name: $!";
	}
	make_path("$top/build");
	return;
}

# A test that records each of its runs, and fails while the file build/NAME.fails exists
sub write_test
{
	my ($file, $name) = @_;
	write_file($file, qq{system "echo $name >>$top/build/ran"; print "1..1\\n", -e "$top/build/$name.fails" ? 'not ' : '', "ok\\n";\n});
	return;
}

# Returns the exit code, the output, and the tests that ran
sub run
{
	my ($command) = @_;
	write_file('build/ran', '');
	my $output = qx(cd $top && { $command; } 2>&1);
	return ($? & 127 ? -1 : $? >> 8, $output, join ' ', sort split ' ', qx(cat $top/build/ran));
}

# --- make check, and the rest ---

new_tree(qw(.ci/run tests/run-all.sh tests/part.mk tests/t/Makefile tests/tools/in-slot tests/tools/slowest));
write_file('Makefile', "check:\n\ttests/run-all.sh --quick t regress fuzz\ncheck-rest:\n\ttests/run-all.sh --rest t regress fuzz\n");
write_file('scripts/cache-dir.sh', "#!/bin/sh\necho $top/build\n");
write_file('tests/tools/Makefile', "all:\n");
write_file("tests/$_/Makefile", "check:\n\tprove --timer *.t\n") for qw(regress fuzz);
write_test("tests/$_/a.t", $_) for qw(regress fuzz);
write_test('tests/t/locks/rows.t', 'quick');
write_test('tests/t/new/file.t', 'new');
write_file('tests/t/new/skips.t', qq{print "1..0 # SKIP not here\\n";\n});
write_file('tests/t/new/slow.t', qq{sleep 1; print "1..1\\nok\\n";\n});

my ($code, $output, $ran) = run('make check');
is($ran, 'quick regress', 'make check runs its part');
($code, $output, $ran) = run('tests/run-all.sh t regress fuzz');
is($ran, 'fuzz new quick regress', 'without an option, all tests run');
my ($slowest) = $output =~ /^== the slowest tests\n(.*?)\n\n/ms;
my @seconds = $slowest =~ /^ *([\d.]+) s  \w+ \S+\.t$/mg;
is_deeply(\@seconds, [ (sort { $b <=> $a } @seconds)[ 0 .. 4 ] ], 'they are listed by their times');
like($slowest, qr/[1-9]\d*\.\d s  t new\/slow\.t/, 'in seconds');

($code, $output, $ran) = run('.ci/run');
is("$code $ran", '0 fuzz new quick regress', '.ci/run runs each test once');
like($output, qr/\n5 passed, 0 failed, 1 skipped\n\z/, 'and ends with the sum');

write_file('build/quick.fails', '');
($code, $output, $ran) = run('.ci/run');
is("$code $ran", '1 fuzz new quick regress', 'a failure in the first part fails the run, but does not end it');
like($output, qr/^== make check had failed:.*rows\.t.*\n4 passed, 1 failed, 1 skipped\n\z/ms, 'it is repeated at the end');

write_file('Makefile', "check:\n\t\@echo 7 passed, 0 failed\ncheck-rest:\n\tfalse\n");
($code, $output) = run('.ci/run');
like("$code $output", qr/^1 .*\n7 passed, 1 failed\n\z/s, 'a part without a result is a failure');

# --- layers whose inputs have not changed ---

my $COMMIT = 'git add -A && git -c user.name=test -c user.email=test@example.org commit -q --allow-empty -m step';

new_tree(qw(.ci/run tests/run-all.sh tests/inputs.sh tests/tools/slowest));
write_file('.gitignore', "/build/\n");
write_file('Makefile', "check:\n\ttests/run-all.sh --quick regress\ncheck-rest:\n\ttests/run-all.sh --rest fuzz tools\n");
write_file('scripts/cache-dir.sh', "#!/bin/sh\necho $top/build\n");
write_file("tests/$_/Makefile", "all:\ncheck:\n\tprove --timer *.t\n") for qw(regress fuzz tools);
write_test("tests/$_/a.t", $_) for qw(regress fuzz tools);
write_file($_, '') for qw(core/a.c ext/a.c docs/tls.md tests/t/Library.pm);
write_file('build/fuzz.fails', '');
($code, $output, $ran) = run("git init -q && $COMMIT && .ci/run");
is("$code $ran", '1 fuzz regress tools', 'at first all layers run');
($code, $output, $ran) = run('rm build/fuzz.fails && .ci/run');
is("$code $ran", '0 fuzz regress', 'then not those that have passed and may be skipped');
($code, $output, $ran) = run('echo >>ext/a.c && echo >>docs/tls.md && .ci/run');
like("$code $ran:$output", qr/^0 regress:.*^fuzz +skipped: unchanged.*\n1 passed, 0 failed, 2 skipped\n\z/ms, 'which is reported');
is((run('echo >>core/a.c && .ci/run'))[2], 'fuzz regress', 'a change to the core repeats the fuzzing');
is((run('echo >>tests/t/Library.pm && .ci/run'))[2], 'regress tools', 'and one to a library the tests of the tools');
is((run('make check-rest'))[2], 'fuzz tools', 'outside continuous integration nothing is skipped');

# --- make check-release ---

new_tree(qw(tests/release.sh tests/inputs.sh));
write_file('.gitignore', "/build/\n");
write_file('tests/run-all.sh', qq{#!/bin/sh\nif [ "\$1" = --list ]; then echo layer; else make -C tests/\$1 check; fi\n});
write_file("tests/$_/Makefile", "check:\n\tprove a.t\n") for qw(layer plain);
write_file('tests/steps/Makefile', "one:\n\tprove \$(TEST)\nrelease-steps:\n\t\@for t in *.t; do echo one TEST=\$\$t '#' steps/\$\$t; done\n");
write_file('tests/bench/Makefile', "release-steps:\n\t\@true\n");
write_test("tests/$_/a.t", $_) for qw(layer plain steps loose);
write_file($_, '') for qw(ext/a.c ext/README.md docs/tls.md docs/cdc.md tests/steps/Library.pm);
run("git init -q && $COMMIT");

write_file('build/plain.fails', '');
($code, $output, $ran) = run('tests/release.sh');
is("$code $ran", '1 layer loose plain steps', 'all kinds of suites are found, and a failure does not stop the others');
like($output, qr/^failed: make -C tests\/plain check .*\n3 steps passed, 1 failed\n\z/m, 'the failed step is named');
unlink "$top/build/plain.fails";
($code, $output, $ran) = run('tests/release.sh');
is("$code $ran", '0 plain', 'the next run repeats only that step');
($code, $output, $ran) = run('tests/release.sh');
like("$code $ran:$output", qr/^0 :.*\n4 steps passed, 0 failed\n\z/s, 'and then nothing is left to do');

write_test('tests/steps/b.t', 'added');
my $ALL = 'added layer loose plain steps';
write_file('build/pg_config', "#!/bin/sh\necho PostgreSQL 99\n");
for (
	[ 'a new test', 'true', 'added' ],
	[ 'a commit', $COMMIT, '' ],
	[ 'a changed test', 'echo >>tests/steps/b.t', 'added' ],
	[ 'a test that names a page and another suite', q{echo '"docs/tls.md ../steps";' >>tests/plain/a.t}, 'plain' ],
	[ 'a change to that page', 'echo >>docs/tls.md', 'plain' ],
	[ 'other pages', 'echo >>docs/cdc.md && echo >>ext/README.md', '' ],
	[ 'a library', 'echo >>tests/steps/Library.pm', 'added plain steps' ],
	[ 'a test that reads all pages', q{echo 'glob "docs/*.md";' >>tests/loose/a.t}, 'loose' ],
	[ 'any page', 'echo >>docs/cdc.md', 'loose' ],
	[ 'product code', 'echo >>ext/a.c', $ALL ],
	[ 'a removed source file', 'rm ext/a.c', $ALL ],
	[ 'another PostgreSQL', "export PG_CONFIG=$top/build/pg_config", $ALL ])
{
	my ($name, $change, $expected) = @$_;
	($code, $output, $ran) = run("$change && tests/release.sh");
	is("$code $ran", "0 $expected", "$name repeats: " . ($expected || 'nothing')) or diag($output);
}

write_file('tests/plain/Makefile', "check:\n\ttest -e $top/build/go || { kill \$\$(cat $top/build/pid); sleep 60; }\n");
($code, $output, $ran) = run(q{sh -c 'echo $$ >build/pid; exec tests/release.sh'});
is("$code $ran", '130 layer loose', 'a run is interrupted');
($code, $output, $ran) = run('touch build/go && tests/release.sh');
like("$code $ran:$output", qr/^0 added steps:.*plain check: passed in/s, 'and resumed with the step that had not ended');

write_file('tests/plain/Makefile', "check:\n\ttouch ../layer/new\n");
($code, $output) = run('tests/release.sh');
like("$code $output", qr/^1 .*^changed since it passed: tests\/run-all.sh layer$/ms, 'a step whose files change later in the run does not count');
write_file('tests/plain/Makefile', "check:\n\ttouch new\n");
like(join(' ', run('tests/release.sh')), qr/^1 .*plain check: not counted/s, 'nor does one whose files change while it runs');
write_file('tests/plain/Makefile', "check:\n\ttouch ../../ext/new.c\n");
like(join(' ', run('tests/release.sh')), qr/^1 .*the product's sources have changed/s, 'a change to the product ends the run');

new_tree(qw(tests/release.sh tests/run-all.sh tests/part.mk tests/t/Makefile));
write_file("tests/t/$_/new.t", '') for qw(long major folder);
write_file('tests/t/folder/timed.t', q{$c->load('bank');});
write_file('tests/t/folder/fixed.t', q{$c->load('bank', seconds => 3);});
($code, $output) = run('tests/release.sh --list');
like($output, qr/^make -C tests\/t .*\Q$_\E/m, "the cluster tests' steps include $_") for 'long/new.t', 'major/new.t';
like($output, qr/ check-relaxed # .* t\/folder$/m, 'a pass of the layer includes a new folder');
like($output, qr/ timed # t\/folder\/timed\.t$/m, 'only a test with a load of the default length runs at length');

done_testing();
