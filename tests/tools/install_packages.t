# scripts/install-packages.sh installs for the right PostgreSQL, quietly, and restarts no server
# without asking.  A copy of it runs with its own list of packages and fake system programs.

use strict;
use warnings;

use File::Temp qw(tempdir);
use FindBin;
use IPC::Run qw(run);
use Test::More;

my $top = tempdir(CLEANUP => 1);
my $script = "$top/scripts/install-packages.sh";
mkdir "$top/$_" or die $! for qw(bin packaging scripts);
system('cp', map({ "$FindBin::Bin/../../scripts/$_" } qw(install-packages.sh phase.sh)), "$top/scripts") == 0 or die 'cp failed';

sub write_file
{
	my ($name, $text) = @_;
	open my $f, '>', "$top/$name" or die "$name: $!";
	print $f $text;
	close $f or die "$name: $!";
	chmod 0755, "$top/$name" or die "$name: $!";
}

write_file('packaging/debian-packages.txt', join "\n", '# Comment', '',
	qw([build] gcc libpq-dev postgresql-server-dev-15 [deb] debhelper [server] postgresql-15
	  [one] gdb postgresql-15-cron [two] gdb rsync [monitor] prometheus));

my %fakes = (
	id => 'echo "$FAKE_UID"',
	pg_config => '[ -n "$BINDIR" ] && echo "$BINDIR"',
	pg_lsclusters => 'echo "$CLUSTERS"',
	'apt-cache' => 'echo "  Depends: postgresql-$DEFAULT"',
	'update-rc.d' => 'echo "update-rc.d $*" >>"$CALLS"',
	'invoke-rc.d' => 'echo "invoke-rc.d $*" >>"$CALLS"',
	'dpkg-query' => <<'SH',
for package in $INSTALLED; do
	case ${4:-} in
		'') echo "installed $package" ;;
		"$package") echo 1.0; exit ;;
	esac
done
[ -z "${4:-}" ]
SH
	'apt-get' => <<'SH');
echo "Reading package lists..."
case " $* " in
	*" update "*) ;;
	*$UNAVAILABLE*) echo "E: Unable to locate package $UNAVAILABLE"; exit 100 ;;
	*" --simulate "*) echo "$PLAN" ;;
	*) echo "NEEDRESTART_SUSPEND=$NEEDRESTART_SUSPEND $*" >>"$CALLS"; exit "$APT_CODE" ;;
esac
SH
write_file("bin/$_", "#!/bin/sh\n$fakes{$_}\n") for keys %fakes;

# Sets $calls to the commands that changed the system, and $installed to the packages in them.
# Returns the exit code, a blank and the output.  With ANSWER, the script has a terminal.
my ($calls, $installed);

sub install
{
	my ($sections, %settings) = @_;
	local %ENV = (
		PATH => "$top/bin:$ENV{PATH}", CALLS => "$top/calls", FAKE_UID => 0, APT_CODE => 0, UNAVAILABLE => 'nothing',
		BINDIR => '/usr/lib/postgresql/15/bin', INSTALLED => 'gcc libpq-dev postgresql-server-dev-15 postgresql-15',
		CLUSTERS => "15 main 5432 online postgres\n15 spare 5433 down postgres\n16 other 5434 online,recovery postgres",
		%settings);
	write_file('calls', '');
	my @command = defined $ENV{ANSWER} ? ('script', '-qec', "$script $sections", '/dev/null') : ($script, split ' ', $sections);
	# The input is a file, because the script may end without reading a pipe.
	write_file('answer', ($ENV{ANSWER} // 'y') . "\n");
	run(\@command, '<', "$top/answer", '>&', \my $said);
	my $code = $? >> 8;
	$calls = qx(cat $top/calls);
	$installed = $calls =~ s/^\S+ install( -o \S+| -\S+)* |\n//gr;
	return "$code $said";
}

my $one_line = qr/^0 Installing Debian packages \(\d+\) \.\.\. \d+ s\n\z/;

# Sections
is(install('build') . $calls, '0 ', 'nothing is missing');
like(install('one two'), $one_line, 'an installation prints one line');
is($installed, 'gdb postgresql-15-cron rsync', 'several sections');
like($calls, qr/^NEEDRESTART_SUSPEND=1 .*Upgrade-By-Source-Package=false .*--no-remove /, 'no needless upgrade, restart or removal');
like(install('one three') . $calls, qr/^1 There is no section "three".*\nSections: build deb server one two monitor\n\z/, 'an unknown section');
like(install(''), qr/^1 Usage/, 'no section');
install('deb', INSTALLED => '');
is($installed, 'gcc libpq-dev postgresql-server-dev-15 debhelper', 'deb needs no server');
install('monitor');
like($calls, qr/^invoke-rc.d prometheus stop$/m, 'a new Prometheus is turned off');
like(install('two', APT_CODE => 100), qr/^100 .*failed.*Reading package lists/s, "a failure shows apt's output");
like(install('two', FAKE_UID => 1000) . $calls, qr/^1 .*missing: gdb rsync\n.*as root: .*packages.sh two\n\z/, 'without root');

# Versions
install('one', BINDIR => '/usr/lib/postgresql/17/bin');
is($installed, 'postgresql-server-dev-17 postgresql-17 gdb postgresql-17-cron', 'the version of pg_config');
my @absent = (PG_CONFIG => '/usr/lib/postgresql/99/bin/pg_config');
install('build', @absent);
is($installed, 'postgresql-server-dev-99 postgresql-99', 'a PG_CONFIG that is not installed yet');
like(install('build', @absent, UNAVAILABLE => 'postgresql-99') . $calls,
	qr/^1 apt does not have .*: postgresql-99\nAdd PostgreSQL's APT repository.*\n\z/, 'a version that apt does not have');
install('one', BINDIR => '/opt/postgres/bin', INSTALLED => '');
is($installed, 'gcc libpq-dev gdb', 'a server that is not from a package');
like(install('build', PG_CONFIG => "$top/missing"), qr/^1 PG_CONFIG names .* cannot be run/, 'a wrong PG_CONFIG');
for ([ 16, 16 ], [ 14, 15 ])
{
	my ($default, $version) = @$_;
	install('build', BINDIR => '', INSTALLED => 'gcc libpq-dev', DEFAULT => $default);
	is($installed, "postgresql-server-dev-$version postgresql-$version", "no PostgreSQL, and the system's default is $default");
}
my @no_headers = (INSTALLED => 'gcc libpq5 postgresql-15');
install('build', @no_headers);
is($installed, 'libpq-dev=1.0 postgresql-server-dev-15=1.0', 'the headers match what is installed');
install('build', @no_headers, UNAVAILABLE => '=1.0');
is($installed, 'libpq-dev postgresql-server-dev-15', 'unless apt no longer has them');

# Running servers
my $upgrade = 'Inst postgresql-15 [15.18-1] (15.20-1 Debian [amd64])';
for (
	[ $upgrade, '15/main' ],
	[ 'Remv postgresql-16 [16.1-1]', '16/other' ],
	[ 'Inst postgresql-common [248] (250 Debian [all])', '15/main 16/other' ],
	[ 'Inst libc6 [2.36-9] (2.41-1 Debian [amd64])', '15/main 16/other' ],
	[ 'Inst libc6 [2.36-9] (2.36-9+deb12u1 Debian [amd64])', '' ],
	[ 'Inst postgresql-17 [17.1-1] (17.2-1 Debian [amd64])', '' ],
	[ 'Inst postgresql-15-cron [1.4-1] (1.5-1 Debian [amd64])', '' ],
	[ 'Inst postgresql-common (250 Debian [all])', '' ])
{
	my ($plan, $servers) = @$_;
	my $said = install('two', PLAN => $plan);
	is(join(' ', $said =~ /^(\d+)/, $said =~ /^  (\S+) \(port/mg, $installed), $servers ? "1 $servers " : '0 gdb rsync', $plan);
}
like(install('two', PLAN => $upgrade), qr/upgrade or remove: postgresql-15\n.*Stop these servers first/s, 'a refusal names the package and the remedy');
like(install('two', PLAN => $upgrade, CLUSTERS => '15 main 5432 down postgres'), $one_line, 'no question if no server is running');
like(install('two', PLAN => $upgrade, ANSWER => '') . "[$installed]", qr/^1 .*Continue\? .*\[\]\z/s, 'on a terminal the default is no');
like(install('two', PLAN => $upgrade, ANSWER => 'y') . "[$installed]", qr/^0 .*Continue\? .*\[gdb rsync postgresql-client-15 postgresql-server-dev-15\]\z/s,
	"and yes installs, with the new server's programs and headers");

done_testing();
