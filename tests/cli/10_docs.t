# The manual: no link leads nowhere, and the reference has all that the product offers.
#
# What there is comes from a server with the extensions and from the sources, so a
# new setting, function, view, column, SQLSTATE or metric fails here until
# docs/reference has it.  The verbs and options of mtm: 02_help.t.
use strict;
use warnings;

use Cwd qw(abs_path);
use File::Basename qw(dirname);
use File::Find qw(find);
use FindBin;
use lib "$FindBin::Bin/../t";
use MtmServer;
use Test::More;

my $top = abs_path("$FindBin::Bin/../..");

sub slurp
{
	my ($file) = @_;
	open my $f, '<', $file or die "$file: $!";
	local $/;
	return scalar <$f>;
}

sub complete
{
	my ($name, @missing) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is(join("\n", @missing), '', $name);
}

# --- links -------------------------------------------------------------------

# Anchors as GitHub makes them of headings
sub anchors
{
	my ($text) = @_;
	my (%seen, %anchors);

	$text =~ s/^```.*?^```$//gms;
	while ($text =~ /^#+ +(.*?) *$/gm)
	{
		my $slug = lc $1;
		$slug =~ s/\[([^]]*)\]\([^)]*\)/$1/g;
		$slug =~ s/[^\w\- ]//g;
		$slug =~ tr/ /-/;
		$anchors{ $seen{$slug}++ ? "$slug-" . ($seen{$slug} - 1) : $slug } = 1;
	}
	return \%anchors;
}

my @sources;
find({ no_chdir => 1, wanted => sub { push @sources, $File::Find::name if /\.(?:[cht]|md|p[lm]|sh|sql)$|\/Makefile$/ } },
	map { "$top/$_" } qw(core cli ext tests scripts packaging));
my @pages = (glob("$top/docs/*.md $top/docs/*/*.md $top/*.md"), grep { /\.md$/ } @sources);
my (@dead, @gone, $links);
my $all = join "\n", @sources, '';
for my $page (@pages)
{
	my $text = slurp($page);
	my $name = substr $page, length($top) + 1;

	$text =~ s/^```.*?^```$//gms;
	while ($text =~ /\]\(([^)\s]+)\)/g)
	{
		my ($file, $anchor) = split /#/, $1, 2;

		next if $file =~ /^[a-z]+:/;
		$links++;
		my $target = $file eq '' ? $page : dirname($page) . "/$file";
		push @dead, "$name: $file" and next if !-e $target;
		push @dead, "$name: $file#$anchor" if defined $anchor && !anchors(slurp($target))->{$anchor};
	}
	# `turn.c`, `commit/turn.c`, `../commit/turn.c`
	while ($text =~ m{`(?:\.\./)*([\w/.-]+\.(?:[cht]|p[lm]|sh|sql))`}g)
	{
		push @gone, "$name: $1" if $all !~ m{/\Q$1\E\n};
	}
}
cmp_ok($links, '>', 50, "$links links in " . @pages . ' pages');
my %is_page = map { $_ => 1 } @pages;
my @readmes = glob("$top/ext/multimaster/src/*/README.md $top/ext/multimaster/src/*/*/README.md");
cmp_ok(scalar(@readmes), '>', 40, @readmes . ' READMEs of subsystems and their folders');
complete('they are among the pages', grep { !$is_page{$_} } @readmes);
complete('all links lead somewhere', @dead);
complete('source files that they name are there', @gone);

# Sources name pages, too
my %named;
for my $file (@sources)
{
	my $text = slurp($file);
	push @{ $named{$1} }, substr $file, length($top) + 1 while $text =~ m{\b(docs/[\w/-]+\.md)\b}g;
}
complete('nor does a page that a source names', map { "$_: @{ $named{$_} }" } grep { !-e "$top/$_" } sort keys %named);

# --- reference ---------------------------------------------------------------

my %page = map { $_ => slurp("$top/docs/reference/$_.md") } qw(functions views settings sqlstates http bdr);

# What a page says of a thing: the section that has it in its heading, else the rows that have it
sub about
{
	my ($page, $thing) = @_;
	my $named = qr/`\Q$thing\E\b/;
	my ($section) = $page{$page} =~ /^#+ [^\n]*$named(.*?)(?=^#|\z)/ms;
	return $section // join "\n", grep { /$named/ } split /\n/, $page{$page};
}

my $server = MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'wal_level = replica' ]);
sub rows
{
	my ($sql) = @_;
	my $out = qx(psql -XAtq -F '\t' -v ON_ERROR_STOP=1 -d '@{[ $server->uri ]}' -c "$sql" 2>&1);
	die $out if $? != 0;
	return map { [ split /\t/, $_, -1 ] } split /\n/, $out;
}
rows('CREATE EXTENSION multimaster');
rows('CREATE EXTENSION referee');
rows('CREATE EXTENSION bdr');

my @functions = map { $_->[0] } rows(q{SELECT DISTINCT pronamespace::regnamespace || '.' || proname FROM pg_proc
	WHERE pronamespace IN ('mtm'::regnamespace, 'referee'::regnamespace) ORDER BY 1});
cmp_ok(scalar(@functions), '>', 40, @functions . ' functions');
complete('functions.md has them', grep { about('functions', $_) eq '' } @functions);

my @of_bdr = map { $_->[0] } rows(q{SELECT DISTINCT 'bdr.' || name FROM (SELECT proname AS name FROM pg_proc
	WHERE pronamespace = 'bdr'::regnamespace UNION SELECT relname FROM pg_class WHERE relnamespace = 'bdr'::regnamespace) n});
cmp_ok(scalar(@of_bdr), '>', 20, @of_bdr . " of BDR's functions and views");
complete('bdr.md has them', grep { about('bdr', $_) eq '' } @of_bdr);

# Columns of views and tables, and what functions return
my @columns = rows(q{SELECT c.oid::regclass::text, attname, 'views' FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
		WHERE relnamespace = 'mtm'::regnamespace AND relkind IN ('r', 'v') AND attnum > 0 AND NOT attisdropped
	UNION ALL SELECT p.pronamespace::regnamespace || '.' || proname, attname, 'functions' FROM pg_proc p
		JOIN pg_type t ON t.oid = prorettype JOIN pg_attribute ON attrelid = typrelid
		WHERE p.pronamespace IN ('mtm'::regnamespace, 'referee'::regnamespace) AND attnum > 0
	UNION ALL SELECT p.pronamespace::regnamespace || '.' || proname, proargnames[i], 'functions' FROM pg_proc p, generate_subscripts(proallargtypes, 1) i
		WHERE p.pronamespace IN ('mtm'::regnamespace, 'referee'::regnamespace) AND proargmodes[i] IN ('o', 't')
			AND NOT EXISTS (SELECT FROM pg_depend JOIN pg_rewrite r ON r.oid = objid WHERE refobjid = p.oid)
			AND proname <> 'dump_sequence'});
cmp_ok(scalar(@columns), '>', 100, @columns . ' columns');
complete('views.md and functions.md have them', map { "$_->[0].$_->[1]" } grep { about($_->[2], $_->[0]) !~ /`\Q$_->[1]\E`/ } @columns);

# Settings, with their default and who may change them
my %context = (postmaster => 'restart', sighup => 'reload', user => 'session', superuser => 'superuser, session', internal => 'never');
my @settings = rows(q{SELECT name, context, current_setting(name) FROM pg_settings WHERE name LIKE 'multimaster.%' AND source = 'default' ORDER BY name});
cmp_ok(scalar(@settings), '>', 20, @settings . ' settings');
my @wrong;
for my $setting (@settings)
{
	my ($name, $context, $value) = @$setting;
	my (undef, undef, $default, $changed) = split / *\| */, about('settings', $name);
	push @wrong, "$name: not there" and next if !defined $changed;
	$default =~ s/[` ]//g;
	push @wrong, "$name: $default $changed, is $value $context{$context}" if $default ne ($value eq '' ? 'empty' : $value) || $changed ne $context{$context};
}
complete('settings.md has them, and is right', @wrong);

# SQLSTATEs that the extensions give
my $pg_config = $ENV{PG_CONFIG} // 'pg_config';
chomp(my $includes = qx($pg_config --includedir-server));
my %sqlstate;
my $codes = slurp("$includes/utils/errcodes.h");
while ($codes =~ /^#define (ERRCODE_\w+) MAKE_SQLSTATE\((.*?)\)/gm)
{
	my ($name, $characters) = ($1, $2);
	$sqlstate{$name} = join '', $characters =~ /'(.)'/g;
}
my %given = map { $_ => 1 } map { slurp($_) =~ /errcode\((ERRCODE_\w+)/g } grep { m{/ext/.*\.[ch]$} } @sources;
cmp_ok(scalar(keys %given), '>', 20, keys(%given) . ' SQLSTATEs');
complete('sqlstates.md has them', map { "$sqlstate{$_} $_" } grep { $page{sqlstates} !~ /\b$sqlstate{$_}\b/ } sort keys %given);

my %metrics = map { $_ => 1 } grep { !/_(?:bucket|sum|count)$/ } slurp("$top/ext/multimaster/src/admin/http/metrics.c") =~ /"((?:mtm|pg)_\w+)"/g;
cmp_ok(scalar(keys %metrics), '>', 40, keys(%metrics) . ' metrics');
complete('http.md has them', grep { $page{http} !~ /`$_[`{]/ } sort keys %metrics);

my @wait_events = slurp("$top/ext/multimaster/src/base/util/waits.c") =~ /"(Multimaster\w+)"/g;
cmp_ok(scalar(@wait_events), '>', 10, @wait_events . ' wait events');
is_deeply([ slurp("$top/docs/reference/wait-events.md") =~ /^\| `(\w+)`/mg ], \@wait_events, 'wait-events.md has them');

done_testing();
