# Each folder of the extension uses only those above it, and knows them by one
# header.  The order is that of the table in ext/multimaster/README.md.
# The folders of cli/ follow the table in cli/README.md, and may use any header
# of a folder above them.  No folder may grow too large to survey.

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

my $readme = slurp("$top/ext/multimaster/README.md");
my @folders = $readme =~ m{^\| \[`(\w+)/`\]\(src/\w+/README\.md\) \|}mg;

# What is wrong with the includes of the files below this directory
sub faults
{
	my ($src, $one_header, @order) = @_;
	my %level = map { $order[$_] => $_ } 0 .. $#order;
	my @faults;

	for my $file (sort glob "$src/*/*.[ch]")
	{
		my ($folder, $name) = $file =~ m{/(\w+)/([\w.]+)$};
		push @faults, "$folder/ is not in the README" and next if !defined $level{$folder};
		for my $used (slurp($file) =~ m{^\s*#\s*include "\.\./([^".][^"]*)"}mg)
		{
			my ($other, $header) = split m{/}, $used;
			if (!defined $header || !defined $level{$other})
			{
				push @faults, "$folder/$name uses $used, which knows all folders";
			}
			elsif ($level{$other} > $level{$folder})
			{
				push @faults, "$folder/$name uses $used, which comes later";
			}
			elsif ($one_header && $other ne 'compat' && $header ne "$other.h")
			{
				push @faults, "$folder/$name uses $used, not $other/$other.h";
			}
		}
	}
	return @faults;
}

my %there = map { m{/(\w+)/[^/]*$} ? ($1 => 1) : () } glob "$top/ext/multimaster/src/*/*.[ch]";
is(join(' ', sort @folders), join(' ', sort keys %there), 'the README has each folder');
is(join("\n", faults("$top/ext/multimaster/src", 1, @folders)), '', 'no folder uses one below it');
is(join(' ', grep { !-e "$top/ext/multimaster/src/$_/README.md" } @folders), '', 'each has a README');

my @cli = slurp("$top/cli/README.md") =~ m{^\| \[`(\w+)/`\]}mg;
my %in_cli = map { m{/(\w+)/[^/]*$} ? ($1 => 1) : () } glob "$top/cli/*/*.[ch]";
is(join(' ', sort @cli), join(' ', sort keys %in_cli), 'cli: the README has each folder');
is(join("\n", faults("$top/cli", 0, @cli)), '', 'cli: no folder uses one below it');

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

# consensus/ is over the limit, and must be split before it grows further.
my %most_files = ('ext/multimaster/src/consensus/worker' => 38);
my %files;
$files{ substr dirname($_), length "$top/" }++
  for glob "$top/{cli,core,ext/multimaster/src,tests/t}/{,*/}*.{c,h,t,pm}";
is(join(', ', map { "$_ has $files{$_}" } grep { $files{$_} > ($most_files{$_} // 35) } sort keys %files),
	'', 'no folder has too many source files');

# It would be found
my $dir = tempdir(CLEANUP => 1);
my $n = 0;
for (
	[ 'turn/turn.c', '../commit/commit.h', 'turn/turn.c uses commit/commit.h, which comes later' ],
	[ 'commit/commit.c', '../turn/turn.h', '' ],
	[ 'commit/commit.c', '../turn/turn_private.h', 'commit/commit.c uses turn/turn_private.h, not turn/turn.h' ],
	[ 'commit/commit.c', '../hooks.h', 'commit/commit.c uses hooks.h, which knows all folders' ])
{
	my ($file, $used, $fault) = @$_;
	my $src = "$dir/" . ++$n;
	make_path(dirname("$src/$file"));
	open my $f, '>', "$src/$file" or die $!;
	print $f "#include \"postgres.h\"\n\n#include \"$used\"\n";
	close $f or die $!;
	is(join("\n", faults($src, 1, @folders)), $fault, "$file with $used");
}

done_testing;
