# Every problem code in the sources is documented with its severity, and no other is.  A test runs its remedy as printed,
# or no_command.txt says why there is nothing to run.

use strict;
use warnings;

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

my %documented = slurp("$top/docs/reference/problems.md") =~ /^\| `(\w+)` \| (\w+) \| \S.* \| \S.* \|$/mg;
my (%reported, @wrong);
for my $file (glob "$top/ext/multimaster/src/admin/diagnosis/*.c $top/cli/*/*.c")
{
	my $text = slurp($file);
	while ($text =~ /\b(?:mtm_problem|problem_add)\([\w&>-]+,\s*([^,]+),\s*(?:(?:MTM|SEVERITY)_(\w+))?/g)
	{
		my ($argument, $severity) = ($1, $2);
		my ($code) = $argument =~ /^"(\w+)"$/;

		# Only mtm may compute a code: it passes on those of the nodes.
		push @wrong, "$file: $argument is not a literal" if !defined $code && $file !~ m{/cli/status/problems\.c$};
		next if !defined $code;
		$reported{$code} = 1;
		push @wrong, "$code has severity \L$severity" if defined $severity && lc $severity ne ($documented{$code} // lc $severity);
	}
}
cmp_ok(scalar(keys %reported), '>', 30, keys(%reported) . ' codes');
is_deeply([ sort keys %documented ], [ sort keys %reported ], 'docs/reference/problems.md has exactly those');
is(join("\n", @wrong), '', 'with their severities');

my %followed = map { $_ => 1 } map { slurp($_) =~ /^[^#\n]*\bfollow_remedy\([\w\$]+,\s*'(\w+)'/mg } glob "$top/tests/t/*/*.t";
my %excused = slurp("$FindBin::Bin/no_command.txt") =~ /^(\w+) +(\S.*)$/mg;

note keys(%followed) . ' remedies are run, and ' . keys(%excused) . ' codes have no command';
is(join(' ', grep { !$followed{$_} && !$excused{$_} } sort keys %reported), '', 'each has a call of follow_remedy(), or a line in no_command.txt');
is(join(' ', grep { $followed{$_} || !$reported{$_} } sort keys %excused), '', 'no such line is obsolete');

done_testing;
