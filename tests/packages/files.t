# What "make install" installs is in the Debian packages, each file in one, and what the
# packaging says a second time agrees with the source.  run.sh builds and
# uses the packages.

use strict;
use warnings;

use File::Find qw(find);
use File::Temp qw(tempdir);
use FindBin;
use Test::More;

my $top = "$FindBin::Bin/../..";
my $debian = "$top/packaging/debian";

sub text_of
{
	my ($path) = @_;
	open my $f, '<', $path or die "$path: $!";
	local $/;
	return scalar <$f>;
}

# The places that debian/rules names, but for this PostgreSQL
my ($places) = text_of("$debian/rules") =~ /^PLACES = ((?:.*\\\n)*.*)/m or die 'no PLACES in debian/rules';
my @places = grep { !/^PG_CONFIG=/ } split /[\s\\]+/, $places;
# PGXS has those of the extensions from PostgreSQL, which need not be Debian's
push @places, 'pkglibdir=/usr/lib/postgresql/PGVERSION/lib', 'datadir=/usr/share/postgresql/PGVERSION';

my $root = tempdir(CLEANUP => 1);
my $said = qx(make --no-print-directory -C '$top' install DESTDIR='$root' @places 2>&1);
is($?, 0, 'make install DESTDIR=...') or diag($said);

my %packages_of;
find(
	{   no_chdir => 1,
		wanted => sub {
			return if -d;
			$packages_of{ s/^\Q$root\E\///r } = [];
		}
	},
	$root);
ok(keys %packages_of > 20, 'files are installed');

my @idle;
for my $list (glob "$debian/*.install")
{
	for my $pattern (split /\n/, text_of($list))
	{
		my $regex = join '[^/]*', map { quotemeta } split /\*/, $pattern, -1;
		my @files = grep { /^$regex$/ } keys %packages_of;
		push @{ $packages_of{$_} }, $list =~ s/.*\/(.*)\.install/$1/r for @files;
		push @idle, $pattern unless @files;
	}
}
is_deeply([ sort grep { @{ $packages_of{$_} } != 1 } keys %packages_of ], [], 'each file is in one package');
is_deeply(\@idle, [], 'each pattern in debian/*.install names a file');

my ($version) = text_of("$top/core/base/version.h") =~ /MTM_VERSION\s+"(.*)"/;
my ($objects) = text_of("$top/ext/multimaster/multimaster.control") =~ /default_version = '(.*)'/;
like($version, qr/^\Q$objects\E\.\d+$/, 'the packages have the version of the extension');

my ($needed) = text_of("$debian/control") =~ /^Build-Depends:\n((?: .*\n)+)/m;
my %known = map { s/-15$/-PGVERSION/r => 1 } split /\n/, text_of("$top/packaging/debian-packages.txt");
is_deeply([ grep { !$known{$_} } map { s/-compat$//r } $needed =~ /^ ([^ ,]+)/mg ],
	[], 'make deb installs what debian/control asks for');

my $licence = text_of("$top/LICENSE") =~ s/.*?(?=Permission)//sr;
(my $copyright = text_of("$debian/copyright")) =~ s/.*^License: PostgreSQL\n//sm;
is($copyright =~ s/^ \.$//mgr =~ s/^ //mgr, $licence, 'the licence is the same');

done_testing();
