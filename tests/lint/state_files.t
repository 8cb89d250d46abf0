# mtm knows every file that the extension keeps in pg_multimaster.  It takes any other file there
# for the user's, and sets it aside when it rebuilds, upgrades or removes a server.

use strict;
use warnings;

use File::Find;
use FindBin;
use Test::More;

my $top = "$FindBin::Bin/../..";

sub slurp
{
	my ($file) = @_;
	open my $f, '<', $file or die "$file: $!";
	local $/;
	return scalar <$f>;
}

my ($literals) = slurp("$top/cli/standby/data_unknown_files.c") =~ /known_pattern\[\] =(.*?);$/ms or die 'no known_pattern';
my $known = join '', $literals =~ /"([^"]*)"/g;

# MTM_DIRECTORY is followed by string literals and by macros of the same file.
my @sources;
my %paths;
find(sub { push @sources, $File::Find::name if /\.[ch]$/ }, "$top/ext/multimaster/src");
for my $file (@sources)
{
	my $text = slurp($file);
	my %macro = $text =~ /^#define (\w+)\s+"([^"]*)"/mg;

	for my $rest ($text =~ /\bMTM_DIRECTORY( "\/[^"]*"(?: (?:"[^"]*"|\w+))*)/g)
	{
		my $path = join '', map { /^"(.*)"$/ ? $1 : $macro{$_} // die "$file: unknown macro $_" } $rest =~ /"[^"]*"|\w+/g;
		$paths{ 'pg_multimaster' . $path =~ s/%[du]/16384/gr } = 1;
	}
}
cmp_ok(scalar(keys %paths), '>', 10, keys(%paths) . ' files');
is(join(' ', grep { !/$known/ } sort keys %paths), '', 'cli/standby/data_unknown_files.c knows them all');
unlike('pg_multimaster/notes.txt', qr/$known/, "but not a user's file");

done_testing;
