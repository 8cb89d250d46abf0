# Earlier releases, built from the repository's history, and the present build, each
# in a copy of PostgreSQL of its own: nothing depends on what is installed.
#
#	my $old = MtmRelease->oldest;			# or ->of('1.4'); or ->released, a list
#	my $new = MtmRelease->present;
#	$old->{version}, $old->{bin}, $old->{mtm}, $old->{tree}
#	my $c = $old->cluster(proxy => 1);		# MtmCluster on that release
#	$new->start($c, 2);						# starts node 2 with this release
#
# PostgreSQL finds its libraries and scripts relative to its programs, so a copy of
# its directories below another root is a complete installation.  What was compiled
# stays in the cache (scripts/cache-dir.sh).
package MtmRelease;

use strict;
use warnings;

use Cwd qw(abs_path);
use Digest::MD5 qw(md5_hex);
use Exporter 'import';
use Fcntl ':flock';
use File::Basename qw(basename dirname);
use File::Path qw(make_path remove_tree);

use MtmCluster ();
use MtmServer qw(short_tempdir);

our @EXPORT_OK = qw(why_not);

my $here = dirname(abs_path(__FILE__));
my $top = abs_path("$here/../..");
my $pg_config = $ENV{PG_CONFIG} // 'pg_config';
my %installed;

sub _run
{
	my (@command) = @_;
	my ($code, $text) = MtmCluster::run_program(@command);
	die "@command: exit code $code\n$text" if $code != 0;
	chomp $text;
	return $text;
}

sub _pg { my ($what) = @_; return _run($pg_config, "--$what"); }

sub _all_commits
{
	open my $f, '<', "$here/releases" or die "$here/releases: $!";
	return map { [split] } grep { /^\d/ } <$f>;
}

# The oldest and the last two; MTM_TEST_RELEASES=all: every one
sub _commits
{
	my @all = _all_commits();
	return @all if @all <= 3 || ($ENV{MTM_TEST_RELEASES} // '') eq 'all';
	return @all[ 0, -2, -1 ];
}

# '', or why earlier releases can't be built here
sub why_not
{
	for (_all_commits())
	{
		my ($version, $commit) = @$_;
		my ($code) = MtmCluster::run_program('git', '-c', 'safe.directory=*', '-C', $top, 'cat-file', '-e', "$commit^{tree}");
		return "release $version can't be built: the history has no commit $commit (a whole clone has it)" if $code != 0;
	}
	return '';
}

# The compiled tree of a commit.  Without optimization: that takes a third of the time.
sub _compiled
{
	my ($version, $commit) = @_;
	my $releases = _run("$top/scripts/cache-dir.sh", 'releases');
	# Copies of one PostgreSQL can share a build, unless their path is linked into it.
	my $server = _run($pg_config, '--version', '--configure') . ($ENV{LD_RUN_PATH} // '');
	my $tree = "$releases/$version-" . substr($commit, 0, 12) . '-' . substr(md5_hex($server), 0, 12);

	open my $lock, '>>', "$tree.lock" or die "$tree.lock: $!";
	flock $lock, LOCK_EX or die "$tree.lock: $!";
	return $tree if -e "$tree/complete";

	remove_tree($tree);
	make_path($tree);
	_run('sh', '-c', 'git -c safe.directory="*" -C "$1" archive "$2" | tar -x -C "$3"', 'sh',
		_run('git', '-c', 'safe.directory=*', '-C', $top, 'rev-parse', '--absolute-git-dir'), $commit, $tree);

	# A release is older than the compiler's default standard and some of its warnings
	_run('sh', '-c', 'cd "$1" && env -u MAKEFLAGS -u MAKELEVEL make -j"$(nproc)" PG_CONFIG="$2" COPT="-O0 -g0 -std=gnu17" EXTRA_CFLAGS="-O0 -g0 -Wno-error" >build.log 2>&1 || { tail -n 30 build.log; exit 1; }',
		'sh', $tree, $pg_config);
	open my $f, '>', "$tree/complete" or die "$tree/complete: $!";
	return $tree;
}

# The time that compilers take, here or for another test, is not this test's
sub _build
{
	my $left = alarm 0;
	my $tree = _compiled(@_);
	alarm $left;
	return $tree;
}

# The directories of the installed PostgreSQL
sub _installed
{
	return { bin => _pg('bindir'), lib => _pg('pkglibdir'), share => _pg('sharedir') };
}

# A copy of a PostgreSQL with the extensions of a tree
sub _install
{
	my ($version, $tree, $from) = @_;
	my $root = short_tempdir();
	my ($bin, $lib, $share) = map { "$root$_" } @$from{qw(bin lib share)};

	for my $what (qw(bin lib share))
	{
		my $dir = $from->{$what};
		make_path("$root$dir");
		_run('cp', '-a', (grep { !m{/(?:bitcode|pgxs)$} } glob(($from->{below} // '') . "$dir/*")), "$root$dir/");
	}
	unlink glob("$lib/{multimaster,referee,bdr}.so"), glob("$share/extension/{multimaster,referee,bdr}*");
	_run('cp', glob("$tree/ext/*/*.so"), "$lib/");
	_run('cp', glob("$tree/ext/*/*.control"), glob("$tree/ext/*/sql/*.sql"), "$share/extension/");
	_run('chmod', '-R', 'a+rX', $root);
	return bless { version => $version, tree => $tree, bin => $bin, lib => $lib, share => $share, mtm => "$tree/cli/mtm" },
		__PACKAGE__;
}

# One that brought no new SQL objects has no line in "releases", and needs its commit
sub of
{
	my ($class, $version, $commit) = @_;
	my ($release) = defined $commit ? [ $version, $commit ] : grep { $_->[0] eq $version } _all_commits()
		or die "there is no release $version\n";
	return $installed{$version} //= _install($version, _build(@$release), _installed());
}

sub released
{
	my ($class) = @_;
	return map { $class->of($_->[0]) } _commits();
}

# For slow tests, which leave the releases in between to the soak
sub released_for_slow_test
{
	my ($class) = @_;
	my @all = $class->released;
	return $ENV{MTM_TEST_RELEASES} ? @all : @all[ 0, -1 ];
}

# tests/run compiles them before any test starts.  Without the history, the tests say what is missing.
sub build
{
	return if why_not();
	_build(@$_) for _commits();
	return;
}

sub oldest { my ($class) = @_; return ($class->released)[0]; }

sub present
{
	return $installed{present} //= _install('present', $top, _installed());
}

# The present build with an older minor release of PostgreSQL than the one it was
# built with: the oldest that the system's packages offer; undef if there is none
sub on_older_postgres
{
	my ($major, $minor) = _pg('version') =~ /(\d+)\.(\d+)/ or return;
	my ($code, $text) = MtmCluster::run_program('apt-cache', 'madison', "postgresql-$major");
	my ($oldest) = sort { $a->[0] <=> $b->[0] } grep { $_->[0] < $minor }
		map { /^\Q$major\E\.(\d+)/ ? [ $1, $_ ] : () } $code == 0 ? $text =~ /\| +(\S+) +\|/g : ();
	return unless $oldest;

	my $below = "$top/build/releases/postgresql-$major.$oldest->[0]";
	if (!-e $below)
	{
		remove_tree("$below.part");
		make_path("$below.part");
		_run('sh', '-c', 'cd "$1" && timeout 120 apt-get download -q "$2" 2>&1 && dpkg-deb -x ./*.deb . && rm ./*.deb', 'sh',
			"$below.part", "postgresql-$major=$oldest->[1]");
		rename "$below.part", $below or die "$below: $!";
	}
	my $older = _install("present, on PostgreSQL $major.$oldest->[0]", $top, { below => $below,
		bin => "/usr/lib/postgresql/$major/bin", lib => "/usr/lib/postgresql/$major/lib", share => "/usr/share/postgresql/$major" });

	# The server's package has no client
	symlink _pg('bindir') . '/psql', "$older->{bin}/psql" or die "$older->{bin}/psql: $!";
	return $older;
}

# The version of its SQL objects
sub default_version
{
	my ($self) = @_;
	open my $f, '<', "$self->{share}/extension/multimaster.control" or die "multimaster.control: $!";
	return (join('', <$f>) =~ /^default_version = '([^']+)'/m)[0];
}

# A cluster whose servers run this release
sub cluster
{
	my ($self, %options) = @_;
	local $ENV{PGBIN} = $self->{bin};
	return MtmCluster->new(cluster => 'relaxed', %options);
}

sub start
{
	my ($self, $c, @nodes) = @_;
	$c->set_programs($self->{bin});
	return $c->start(@nodes);
}

1;
