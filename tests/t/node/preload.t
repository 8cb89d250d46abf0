#!/usr/bin/perl
# ALTER SYSTEM warns when it takes the library away from a node, or its first place.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster;
use MtmServer qw(pg_program);

my $c = MtmCluster->new(nodes => 2);
my $setting = 'shared_preload_libraries';
my $stays_here = qr/WARNING: +multimaster is no longer the first.*writes without replicating them/s;

sub said
{
	my ($uri, $what) = @_;
	my ($code, $text) = MtmCluster::run_program(pg_program('psql'), '-Xq', '-d', $uri,
		'-c', 'SET client_min_messages = warning', '-c', "ALTER SYSTEM $what");
	die "ALTER SYSTEM $what: $text" if $code != 0;
	return $text;
}

my $node = $c->uri(1);
like(said($node, "SET $setting = pg_prewarm"), $stays_here, 'another library in its place');
is($c->query(1, "SELECT setting FROM pg_file_settings WHERE name = '$setting' ORDER BY seqno DESC LIMIT 1"), 'pg_prewarm',
	'it is set all the same');
like(said("$node dbname=postgres", "SET $setting = ''"), $stays_here, 'none, from another database');
like(said($node, "SET $setting = pg_prewarm, multimaster"), qr/WARNING: .*will not start/s, 'another one before it');
is(said($node, "SET $setting = $_"), '', "nothing to say of $_") for 'multimaster, pg_prewarm', 'bdr', q{'$libdir/multimaster.so'};
is(said($node, "RESET $setting"), '', 'nor where postgresql.conf has it');

# as "mtm cluster create" leaves a server
open my $f, '>>', $c->data_directory(1) . '/postgresql.conf' or die $!;
print $f "$setting = ''\n";
close $f or die $!;
for my $reset ($setting, 'ALL')
{
	said($node, "SET $setting = multimaster");
	like(said($node, "RESET $reset"), $stays_here, "RESET $reset, where only ALTER SYSTEM had it");
}
is(said($node, "SET work_mem = '5MB'"), '', 'other settings pass');

my $alone = MtmServer->new(conf => ["$setting = 'multimaster'"]);
is(said($alone->uri, "SET $setting = ''"), '', 'so does all on a server that is in no cluster');

done_testing();
