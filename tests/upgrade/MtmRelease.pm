# Earlier releases, built from the repository's history, and the present build, each
# in a copy of PostgreSQL of its own: nothing depends on what is installed.
#
#	my $old = MtmRelease->of('1.4');		# or ->previous; or ->selected, a list
#	my $new = MtmRelease->present;
#	$old->{version}, $old->{bin}, $old->{mtm}, $old->{tree}
#	$old->is_since('1.7')
#	my $c = $old->cluster(proxy => 1);		# MtmCluster on that release
#	$new->start($c, 2);						# starts node 2 with this release
#
# MTM_TEST_RELEASES selects the releases: "all", or versions with commas between them.  The default is the last one.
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
use List::Util qw(uniq);
use Test::More ();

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

sub _commit
{
	my ($version) = @_;
	my ($release) = grep { $_->[0] eq $version } _all_commits() or die "there is no release $version\n";
	return $release;
}

sub _last_version { return (_all_commits())[-1][0]; }

# The versions that a value of MTM_TEST_RELEASES stands for
sub _versions
{
	my ($list) = @_;
	return _last_version() if !$list;
	return map { $_->[0] } $list eq 'all' ? _all_commits() : map { _commit($_) } split /,/, $list;
}

sub _is_since
{
	my ($version, $since) = @_;
	my ($have, $wanted) = map { pack 'n*', split /\./ } $version, $since;
	return $have ge $wanted;
}

# '', or why this PostgreSQL cannot run the release
sub _unsupported
{
	my ($version) = @_;
	my ($first, $last) = split /-/, _commit($version)->[2];
	my $major = MtmCluster::postgres_version();
	return $major >= $first && $major <= $last ? '' : "release $version needs PostgreSQL $first to $last";
}

# '', or why earlier releases can't be built here.  Also looks at the PostgreSQL versions that the given ones need.
sub why_not
{
	my (@versions) = @_;
	for (_all_commits())
	{
		my ($version, $commit) = @$_;
		my ($code) = MtmCluster::run_program('git', '-c', 'safe.directory=*', '-C', $top, 'cat-file', '-e',
			"$commit^{tree}");
		return "release $version can't be built: the history has no commit $commit (a whole clone has it)" if $code;
	}
	return join ', ', grep { $_ ne '' } map { _unsupported($_) } @versions;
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

# conda-forge's programs do not find their directories relative to themselves, so a copy would load the extension that
# is installed in the original.  They have room after each path, for conda to write another one there.  We do the same.
sub _relocate
{
	my ($program, $root, @directories) = @_;
	my $room = "\0" x length $root;

	open my $f, '+<:raw', $program or die "$program: $!";
	my $code = do { local $/; <$f> };
	$code =~ s/\Q$_\E\0$room/$root$_\0/g for @directories;
	seek $f, 0, 0;
	print $f $code;
	close $f or die "$program: $!";
	return;
}

sub _is_relocated
{
	my ($bin, $lib, $share) = @_;
	return _run("$bin/pg_config", '--pkglibdir', '--sharedir') eq "$lib\n$share";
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
	if (-e "$bin/pg_config" && !_is_relocated($bin, $lib, $share))
	{
		_relocate("$bin/$_", $root, @$from{qw(lib share)}) for qw(postgres pg_config);
		die "the copy of PostgreSQL in $root does not use its own files\n" if !_is_relocated($bin, $lib, $share);
	}
	unlink glob("$lib/{multimaster,referee,bdr}.so"), glob("$share/extension/{multimaster,referee,bdr}*");
	_run('cp', glob("$tree/ext/*/*.so"), "$lib/");
	_run('cp', glob("$tree/ext/*/*.control"), glob("$tree/ext/*/sql/*.sql"), "$share/extension/");
	_run('chmod', '-R', 'a+rX', $root);
	return bless { version => $version, tree => $tree, bin => $bin, lib => $lib, share => $share, mtm => "$tree/cli/mtm" },
		__PACKAGE__;
}

sub of
{
	my ($class, $version) = @_;
	return $installed{$version} //= _install($version, _build(@{ _commit($version) }), _installed());
}

sub previous { my ($class) = @_; return $class->of(_last_version()); }

# The selected releases, from the given one on.  Each that this PostgreSQL cannot run is a skipped assertion.
sub selected
{
	my ($class, $since) = @_;
	my @versions = grep { _is_since($_, $since // '0') } _versions($ENV{MTM_TEST_RELEASES});
	my $builder = Test::More->builder;

	$builder->skip("no release since $since is selected") if !@versions;
	$builder->skip($_) for grep { $_ ne '' } map { _unsupported($_) } @versions;
	return map { $class->of($_) } grep { !_unsupported($_) } @versions;
}

# tests/run compiles them before any test starts, and passes the values that its tests have for MTM_TEST_RELEASES.
# Without the history, the tests say what is missing.
sub build
{
	my ($class, @lists) = @_;
	return if why_not();
	@lists = $ENV{MTM_TEST_RELEASES} if !@lists;
	_build(@{ _commit($_) }) for grep { !_unsupported($_) } uniq map { _versions($_) } @lists;
	return;
}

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

sub is_since { my ($self, $version) = @_; return _is_since($self->{version}, $version); }

# A cluster whose servers run this release.  Its own mtm creates it, since the present one refuses old servers.
sub cluster
{
	my ($self, %options) = @_;
	local $ENV{PGBIN} = $self->{bin};
	local *MtmCluster::_mtm = sub { _run($self->{mtm}, @_) };
	return MtmCluster->new(cluster => 'relaxed', %options);
}

sub start
{
	my ($self, $c, @nodes) = @_;
	$c->set_programs($self->{bin});
	return $c->start(@nodes);
}

1;
