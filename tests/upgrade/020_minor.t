# A build for a newer minor release of PostgreSQL runs on an older one: it needs no
# function that the oldest does not have, and a node and a referee work there.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster qw(:DEFAULT run_program);
use MtmData;
use MtmRelease;
use MtmServer qw(pg_program);
use Test::More;

my $top = "$FindBin::Bin/../..";

sub names
{
	my ($kind, $file) = @_;
	my ($code, $text) = run_program('nm', '-D', "--$kind-only", $file);
	die "$file: $text" if $code != 0;
	return $text =~ /^[0-9a-f ]+ ([A-Zi]) ([^\s@]+)/gm if $kind eq 'defined';
	return map { $_ => 1 } $text =~ /^ +U ([^\s@]+)/gm;
}

sub libraries
{
	my ($file) = @_;
	my (undef, $text) = run_program('ldd', $file);
	return $text =~ m{=> (/\S+)}g;
}

# --- what the libraries call ---------------------------------------------------

SKIP:
{
	my $list = "$FindBin::Bin/symbols-" . postgres_version();
	skip 'no list of what the oldest minor release of PostgreSQL ' . postgres_version() . ' has', 2 unless -e $list;
	open my $f, '<', $list or die "$list: $!";
	my %there = map { chomp; $_ => 1 } grep { !/^#/ } <$f>;
	for my $library (map { "$top/ext/$_/$_.so" } qw(multimaster referee))
	{
		my %elsewhere = map { my %of = reverse names('defined', $_); %of } libraries($library), libraries(pg_program('postgres'));
		my %called = names('undefined', $library);
		cmp_ok(scalar(keys %called), '>', 100, 'nm lists what ' . ($library =~ /(\w+\.so)/)[0] . ' calls');
		is(join(' ', sort grep { !$there{$_} && !$elsewhere{$_} } keys %called), '', 'and the oldest minor release has all of it')
			or diag('a server without them would not start: see ext/multimaster/src/base/compat/minor.h');
	}
}

# --- nodes of both minor releases, and a referee on the older one --------------

my $older = eval { MtmRelease->on_older_postgres };
diag("no older minor release to try: $@") if $@;
SKIP:
{
	skip 'the system\'s packages offer no older minor release of this PostgreSQL', 1 unless $older;
	my $new = MtmRelease->present;
	my $c = $older->cluster(referee => 1);
	like($c->query($_, 'SHOW server_version'), qr/^\Q@{[ $older->{version} =~ m{([\d.]+)$} ]}\E/, "$_: $older->{version}") for 1, 'referee';
	load_kinds($c);
	$c->stop(1);
	$new->start($c, 1);
	ok($c->wait_online(1, 2, 'referee'), 'with a node on the newer one beside it');
	unlike($c->query(1, 'SHOW server_version'), qr/^\Q@{[ $older->{version} =~ m{([\d.]+)$} ]}\E/, 'which it is');
	like($c->query(2, "SELECT text FROM mtm.problems() WHERE code = 'minor_versions_differ'"),
		qr/\Q@{[ $older->{version} =~ m{([\d.]+)$} ]} on node 2\E/, 'the status names the release that each node runs');
	use_everything($c, $_, "from $_") for 1, 2;
	end_prepared($c, 2);
	$c->is_identical('minor releases mixed');
}

done_testing;
