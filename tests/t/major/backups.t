# An upgraded node keeps "mtm backup pgbackrest-push", with a new stanza.  A script stands in for
# pgBackRest, whose packaged release may not support the new version.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmMajor;
use MtmServer qw(run_as_server);
use Test::More;

my $c = MtmCluster->new(set => [ 'archive_mode=on', 'archive_command=true', 'multimaster.heartbeat_recv_timeout=10s' ]);
my $top = $c->{dir};

sub full_backups
{
	my ($expected) = @_;
	my @stanzas;
	psql_ok($c->uri(3), "SELECT pg_create_restore_point('test')", 'SELECT pg_switch_wal()');
	poll_until(60, sub { (@stanzas = slurp("$top/calls") =~ /^--stanza=(\S+) .*--type=full/mg) >= $expected });
	is(scalar @stanzas, $expected, "full backups: $expected");
	return @stanzas;
}

system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';
run_as_server('sh', '-ec', "cd $top; touch calls; printf '#!/bin/sh\\necho \"\$*\" >> $top/calls\\n' > pgbackrest; chmod +x pgbackrest");
psql_ok($c->uri(3), "ALTER SYSTEM SET archive_command = 'PGUSER=postgres PATH=$top:/bin mtm backup pgbackrest-push %p'", 'SELECT pg_reload_conf()');
full_backups(1);

cluster_ok($c, 'upgrade', 'begin', '--to', $new_version);
unlike(upgrade_ok($c, 3), qr/archiving .* off/, 'archiving stays on');
my ($old, $new) = full_backups(2);
isnt($new, $old, 'in a new stanza');

$c->skip_comparison('the catalogs of two major versions cannot be compared');

done_testing();
