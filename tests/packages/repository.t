# The scripts of the release workflow: APT itself must accept the repository, and only with its signature.
use strict;
use warnings;

use File::Path qw(make_path);
use File::Temp qw(tempdir);
use FindBin;
use IPC::Run qw(run);
use Test::More;

my $scripts = "$FindBin::Bin/../../packaging/release";
my $dir = tempdir(CLEANUP => 1);
chomp(my $architecture = qx(dpkg --print-architecture));
chdir $dir or die "$dir: $!";
$ENV{LC_ALL} = 'C';

# Returns the exit code and the output
sub command
{
	my (@command) = @_;
	run(\@command, \undef, '>&', \my $text);
	return ($? >> 8) . " $text";
}

sub write_file
{
	my ($path, $text) = @_;
	make_path($path =~ s{/[^/]*$}{}r);
	open my $f, '>', $path or die "$path: $!";
	print $f $text;
	return close $f;
}

sub build_package
{
	my ($suite, $major, $name) = @_;
	write_file('source/DEBIAN/control', "Package: $name\nVersion: 1.0~$suite\nArchitecture: $architecture\n"
			. "Maintainer: none <nobody\@multimaster.invalid>\nDescription: built for $major\n");
	chmod 0755, 'source/DEBIAN';
	make_path("packages/$suite/$major");
	command('dpkg-deb', '--build', 'source', "packages/$suite/$major") =~ /^0 / or die "dpkg-deb has failed\n";
	return;
}

# Runs a program of APT that knows only this repository, and none of this machine's state
sub apt
{
	my ($repository, $suite, @command) = @_;
	make_path(map { "$repository.apt/$_" } qw(var/lib/apt/lists/partial var/cache/apt/archives/partial etc/apt/apt.conf.d etc/apt/preferences.d));
	write_file("$repository.apt/etc/apt/sources.list", "deb [signed-by=$dir/signed/multimaster.asc] file:$dir/$repository $suite main\n");
	write_file("$repository.apt/status", '');
	write_file("$repository.apt/apt.conf", qq(Dir "$dir/$repository.apt";\nDir::State::status "$dir/$repository.apt/status";\nAPT::Sandbox::User "root";\n));
	local $ENV{APT_CONFIG} = "$dir/$repository.apt/apt.conf";
	return command(@command);
}

for my $suite (qw(bookworm trixie))
{
	build_package($suite, $_, "postgresql-$_-multimaster"), build_package($suite, $_, 'multimaster-cli') for 15, 18;
}
mkdir 'keys', 0700;
my @gpg = ('gpg', '--homedir', "$dir/keys", '--batch', '--quiet', '--passphrase', '');
command(@gpg, '--quick-generate-key', 'test key', 'ed25519', 'sign', 'never') =~ /^0 / or die "gpg has failed\n";
run([ @gpg, '--armor', '--export-secret-keys' ], \undef, \my $key) or die "gpg has failed\n";
command('gpgconf', '--homedir', "$dir/keys", '--kill', 'all');

{
	local $ENV{APT_SIGNING_KEY} = $key;
	is(command("$scripts/apt-repository.sh", 'packages', 'signed'), '0 ', 'a signed repository is made');
	like(command("$scripts/apt-repository.sh", 'packages', 'signed'), qr/^1 signed exists already/, 'but not over another');
	like(command("$scripts/apt-repository.sh", 'keys', 'empty'), qr/^1 keys has no packages/, 'nor of nothing');
}
for my $suite (qw(bookworm trixie))
{
	like(apt('signed', $suite, 'apt-get', 'update'), qr/^0 (?!.*^[WE]:)/ms, "APT accepts $suite");
	like(apt('signed', $suite, 'apt-get', 'download', "postgresql-$_-multimaster=1.0~$suite"), qr/^0 /, "and finds its package for $_") for 15, 18;
	is(join(', ', apt('signed', $suite, 'apt-cache', 'show', 'multimaster-cli') =~ /^Description: (.*)/mg), 'built for 18', 'and one mtm');
}

delete $ENV{APT_SIGNING_KEY};
like(command("$scripts/apt-repository.sh", 'packages', 'unsigned'), qr/^0 .*will not be signed/, 'without a key, there is a warning');
like(apt('unsigned', 'trixie', 'apt-get', 'update'), qr/^100 .*is not signed/s, 'and APT refuses the repository');

my ($version) = command("$FindBin::Bin/../../cli/mtm", '--version') =~ /(\S+)$/;
is(command("$scripts/check-tag.sh", "v$version"), "0 $version\n", "the source and the chart have mtm's version");
like(command("$scripts/check-tag.sh", "v${version}1"), qr/^1 The tag is/, 'another tag is refused');

chdir '/';
done_testing();
