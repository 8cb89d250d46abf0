# A checkout with the real runner and .ci/run, in which nothing is built or installed.
#
#	my $tree = FakeTree->new;
#	$tree->write('tests/manifest', '...');
#	my ($code, $output) = $tree->run('tests/run check');
package FakeTree;

use strict;
use warnings;

use File::Basename qw(dirname);
use File::Path qw(make_path);
use File::Temp qw(tempdir);
use FindBin;

sub new
{
	my ($class) = @_;
	my $self = bless { top => tempdir(CLEANUP => 1) }, $class;

	system('sh', '-c', 'cd "$0" && cp -r --parents .ci/run scripts/phase.sh tests/run tests/runner "$1"', "$FindBin::Bin/../..",
		$self->{top}) == 0 or die "could not copy the runner\n";
	$self->write('Makefile', "all installed:\ncheck:\n\ttests/run check\n");
	$self->write('tests/tools/Makefile', "all:\n");
	$self->write_script('scripts/cache-dir.sh', "echo $self->{top}/build");
	$self->write_script('scripts/install-packages.sh', qq{echo "\$*" >$self->{top}/packages});
	$self->write_script('scripts/lint.sh', 'echo "$PWD has a bug"; [ ! -e lint.fails ]');
	$self->write_script('tests/versions/provide.sh',
		'while expr "$1" : "[-0-9]" >/dev/null; do SERVER="$SERVER$1"; shift; done; SERVER=$SERVER "$@"');
	return $self;
}

sub write
{
	my ($self, $name, $text) = @_;
	make_path(dirname("$self->{top}/$name"));
	open my $f, '>', "$self->{top}/$name" or die "$name: $!";
	print $f $text;
	close $f or die "$name: $!";
	return;
}

sub write_script
{
	my ($self, $name, $text) = @_;
	$self->write($name, "#!/bin/sh\n$text\n");
	chmod 0755, "$self->{top}/$name";
	return;
}

# Returns the exit code and the output
sub run
{
	my ($self, $command) = @_;
	delete local @ENV{qw(MAKEFLAGS MAKELEVEL MTM_TEST_WARNINGS)};
	my $output = qx(cd $self->{top} && { $command; } 2>&1);
	return ($? & 127 ? -1 : $? >> 8, $output);
}

1;
