# The manual builds as a site that needs neither the source tree, a web server nor the network.
use strict;
use warnings;

use Cwd qw(abs_path);
use File::Basename qw(dirname);
use File::Find qw(find);
use File::Temp qw(tempdir);
use FindBin;
use JSON::PP qw(decode_json);
use Test::More;

my $top = abs_path("$FindBin::Bin/../..");
my $site = abs_path(tempdir(CLEANUP => 1));

sub slurp
{
	my ($file) = @_;
	open my $f, '<', $file or die "$file: $!";
	local $/;
	return scalar <$f>;
}

# The files below $dir with that suffix, relative to it
sub files
{
	my ($dir, $suffix) = @_;
	my @files;
	find({ no_chdir => 1, wanted => sub { push @files, substr $_, length($dir) + 1 if /\.$suffix$/ } }, $dir);
	@files = sort @files;
	return @files;
}

sub none
{
	my ($name, @found) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is(join("\n", @found), '', $name);
}

local $ENV{PYTHONDONTWRITEBYTECODE} = 1;
my $said = qx(mkdocs build --strict --config-file '$top/mkdocs.yml' --site-dir '$site' 2>&1);
is($?, 0, 'mkdocs build --strict') or diag($said);

my @pages = files("$top/docs", 'md');
my %html = map { $_ => slurp("$site/$_") } files($site, 'html');
my ($config, $index) = map { slurp("$top/$_") } 'mkdocs.yml', 'docs/index.md';
is_deeply([ files($site, 'md') ], \@pages, 'all pages are there as Markdown too');
none('each page is in the navigation', grep { $config !~ / \Q$_\E$/m } @pages);
none('and in the table of contents', grep { $_ ne 'index.md' && index($index, "]($_)") < 0 } @pages);

# A target relative to a page must be a file of the site, and an anchor in it
sub leads_nowhere
{
	my ($page, $target) = @_;
	my ($file, $anchor) = split /#/, $target, 2;
	my $path = $file eq '' ? "$site/$page" : abs_path(dirname("$site/$page") . "/$file");

	return 1 if $file =~ m{^/} || !defined $path || !-f $path || $path !~ s{^\Q$site\E/}{};
	return defined $anchor && $path =~ /\.html$/ && index($html{$path}, qq(id="$anchor")) < 0;
}

my (@dead, @remote, @unrendered);
for my $page (sort keys %html)
{
	while ($html{$page} =~ /<(\w+)[^>]* (?:href|src|action)="([^"]*)"/g)
	{
		my ($tag, $target) = ($1, $2);

		next if $target =~ /^data:/;
		if ($target =~ /^https?:/) { push @remote, "$page: $target" if $tag ne 'a' }
		elsif (leads_nowhere($page, $target)) { push @dead, "$page: $target" }
	}
	# mkdocs is stricter than Git hosts: a list or table needs a blank line before it, and a code block cannot be in a list
	my $prose = $html{$page} =~ s{<pre>.*?</pre>}{}gsr;
	push @unrendered, "$page: $&" while $prose =~ /^(?:<p>)? *(?:[*|-]|\d\.) .*|```.*|<code>[^<]*\n *\n?<\/code>|\]\(.*/mg;
}
for my $page (@pages)
{
	push @dead, map { "$page: $_" } grep { !/^https?:/ && leads_nowhere($page, $_) } slurp("$site/$page") =~ /\]\(([^)\s]+)\)/g;
}
push @remote, grep { slurp("$site/$_") =~ /\@import|url\(/ } files($site, 'css');
none('all links stay within the site, and lead somewhere', @dead);
none('nothing is loaded from another host', @remote);
none('no Markdown is left in the HTML', @unrendered);

my $sections = decode_json(slurp("$site/search/sections.js") =~ s/^const sections = |;$//gr);
my %indexed = map { $_->{location} =~ s/\.html#.*/.md/r => 1 } @$sections;
is_deeply([ sort keys %indexed ], \@pages, 'the search covers all pages');
none('and its results lead somewhere', grep { leads_nowhere('search.html', $_) } map { $_->{location} } @$sections);

done_testing();
