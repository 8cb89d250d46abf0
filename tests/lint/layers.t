# Each subsystem of the extension uses only those above it in the table of
# ext/multimaster/README.md.  Each folder uses only those above it in its
# subsystem's README, and knows other folders by the header named there.
# The folders of cli/ follow the table in cli/README.md, and may use any header
# of a folder above them.

use strict;
use warnings;

use Cwd qw(abs_path);
use File::Basename qw(dirname);
use File::Path qw(make_path);
use File::Temp qw(tempdir);
use FindBin;
use Test::More;

my $top = abs_path("$FindBin::Bin/../..");

sub slurp
{
	my ($file) = @_;
	open my $f, '<', $file or die "$file: $!";
	local $/;
	return <$f>;
}

my $src = "$top/ext/multimaster/src";
my @subsystems = slurp("$top/ext/multimaster/README.md") =~ m{^\| \[`(\w+)/`\]\(src/\1/README\.md\) \|}mg;
my (@folders, %header);
for my $subsystem (@subsystems)
{
	my $overview = slurp("$src/$subsystem/README.md");
	while ($overview =~ m{^\| \[`(\w+)/`\]\(\1/README\.md\) \| `?([\w.]+)`? \|}mg)
	{
		push @folders, "$subsystem/$1";
		$header{"$subsystem/$1"} = $2;
	}
}
my %level = map { $folders[$_] => $_ } 0 .. $#folders;

# What is wrong if a file in this folder of the extension includes that
sub fault_of
{
	my ($folder, $used) = @_;
	my ($other, $name) = $used =~ m{^(?:(.*)/)?(.*)$};

	return 'is not written from the source root' if $used =~ m{\.\./};
	return !-e "$src/$folder/$used" && -e "$src/$used" ? 'knows all folders' : '' if !defined $other;
	return '' if !defined $level{$other} || $other eq $folder;
	return 'comes later' if $level{$other} > $level{$folder};
	return $header{$other} =~ /^(any|\Q$name\E)$/ ? '' : "is not $header{$other}";
}

my (%there, @faults);
for my $file (glob "$src/*/{,*/,*/*/}*.[ch]")
{
	my $folder = substr dirname($file), length "$src/";
	$there{$folder} = 1;
	next if !defined $level{$folder};
	for my $used (slurp($file) =~ m{^\s*#\s*include "([^"]+)"}mg)
	{
		my $fault = fault_of($folder, $used) or next;
		push @faults, substr($file, length "$src/") . " uses $used, which $fault";
	}
}
is(join(' ', sort @folders), join(' ', sort keys %there), 'the overviews have each folder');
is(join("\n", @faults), '', 'no subsystem or folder uses one below it');
is(join(' ', grep { !-e "$src/$_/README.md" } @folders), '', 'each folder has a README');

# The same check for the folders of cli/
sub cli_faults
{
	my ($dir, @order) = @_;
	my %place = map { $order[$_] => $_ } 0 .. $#order;
	my @found;

	for my $file (sort glob "$dir/*/*.[ch]")
	{
		my ($folder, $name) = $file =~ m{/(\w+)/([\w.]+)$};
		push @found, "$folder/ is not in the README" and next if !defined $place{$folder};
		for my $used (slurp($file) =~ m{^\s*#\s*include "\.\./([^".][^"]*)"}mg)
		{
			my ($other) = split m{/}, $used;
			push @found, "$folder/$name uses $used" if ($place{$other} // @order) > $place{$folder};
		}
	}
	return @found;
}

my @cli = slurp("$top/cli/README.md") =~ m{^\| \[`(\w+)/`\]}mg;
my %in_cli = map { m{/(\w+)/[^/]*$} ? ($1 => 1) : () } glob "$top/cli/*/*.[ch]";
is(join(' ', sort @cli), join(' ', sort keys %in_cli), 'cli: the README has each folder');
is(join("\n", cli_faults("$top/cli", @cli)), '', 'cli: no folder uses one below it');

# Declaring a function in another folder's header would hide a dependency.
my (%defined_in, @misplaced);
for my $file (glob "$top/cli/{,*/}*.c")
{
	$defined_in{$_} = dirname($file) for slurp($file) =~ /^(?!static)\w.*\n(\w+)\(/mg;
}
for my $file (glob "$top/cli/{,*/}*.[ch]")
{
	push @misplaced,
	  grep { ($defined_in{$_} // '') ne dirname($file) } slurp($file) =~ /^extern [^(;]*?(\w+)\(/mg;
}
is("@misplaced", '', 'cli: each function is declared in the folder that defines it');

# Violations would be found
for (
	[ 'consensus/commit_order', 'replication/commit/commit.h', 'comes later' ],
	[ 'replication/commit', 'replication/applier/apply.h', 'comes later' ],
	[ 'replication/commit', 'consensus/commit_order/turn.h', '' ],
	[ 'replication/commit', 'commands/tablecmds.h', '' ],
	[ 'replication/commit', 'consensus/commit_order/turn_private.h', 'is not turn.h' ],
	[ 'replication/commit', '../applier/apply.h', 'is not written from the source root' ],
	[ 'replication/commit', 'hooks.h', 'knows all folders' ])
{
	my ($folder, $used, $fault) = @$_;
	is(fault_of($folder, $used), $fault, "$folder with $used");
}

my $dir = tempdir(CLEANUP => 1);
make_path("$dir/first");
open my $f, '>', "$dir/first/a.c" or die $!;
print $f qq{#include "../second/b.h"\n#include "../commands.h"\n};
close $f or die $!;
is_deeply([ cli_faults($dir, qw(first second)) ], [ 'first/a.c uses second/b.h', 'first/a.c uses commands.h' ],
	'cli: a later folder and the top level are found');

done_testing;
