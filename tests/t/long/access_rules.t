# "mtm config hba".  The oracles are real logins, and the bytes of each node's pg_hba.conf.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use IO::Socket::IP;
use MtmCluster;
use MtmServer qw(pg_program short_tempdir);
use Test::More;

my $c = MtmCluster->new(set => [ 'archive_mode=on', 'archive_command=true mtm backup pgbackrest-push x' ]);
my $dir = short_tempdir();

sub path { my ($node) = @_; return $c->data_directory($node) . '/pg_hba.conf'; }
sub file { my ($node) = @_; open my $in, '<', path($node) or die $!; local $/; return scalar <$in>; }
sub put { my ($path, $text) = @_; open my $out, '>', $path or die $!; print $out $text; close $out or die $!; return; }
sub hba { return $c->command(qw(config hba), @_, '-d', $c->uri(1) . ' user=boss'); }
sub set { my ($rules) = @_; put("$dir/rules", $rules); return hba('set', "$dir/rules"); }
sub gets_in { my ($node) = @_; return (MtmCluster::run_program(pg_program('psql'), '-Xwc', '', $c->uri($node) . ' user=clerk'))[0] == 0; }

sub ends
{
	my ($name, $expected, $pattern, $code, $text) = @_;
	ok($code == $expected && $text =~ $pattern, $name) or diag("exit code $code: $text");
	return;
}

$c->query(1, 'CREATE ROLE staff; CREATE ROLE admins IN ROLE staff; CREATE ROLE boss LOGIN SUPERUSER IN ROLE admins; CREATE ROLE clerk LOGIN');
$c->sync;

# Node 2 has a symbolic link to a file with CRLF, Latin-1, a block of mtm, a list in another file, and no final newline.
my $own = "# BEGIN mtm cluster (made by)\r\nhost all \"x\" 10.0.0.1/32 md5\r\n# END mtm cluster\r\n";
put($c->data_directory(2) . '/names', "nobody\n");
put(path(2), $own . ("# caf\xe9\n" . file(2) . 'local all @names reject') =~ s/\n/\r\n/gr);
rename path(2), path(2) . '.real' and symlink 'pg_hba.conf.real', path(2) and chmod 0640, path(2) or die $!;
my @original = map { file($_) } $c->nodes;

for my $case (
	[ "# first\nhost all clerk all nonsense", qr/line 2 of the rules: invalid authentication method/ ],
	[ 'host all @missing all reject', qr/line 1 of the rules/ ],
	[ "a\0b", qr/zero byte/ ],
	[ '', qr/is empty/ ],
	[ '# END mtm config', qr/marks a block/ ],
	[ "host \"all\" all all trust\nhost all all all reject", qr/in quotes/ ],
	[ 'host all boss 127.0.0.0/8 reject', qr/would lock out this session/ ],
	[ 'hostnossl all +staff all scram-sha-256', qr/this session.*other credentials/ ],
	[ 'local all all md5', qr/lock out the automatic backups/ ],
	[ 'host all boss localhost reject', qr/lock out this session/ ],
	[ 'host mydb postgres 127.0.0.1 255.255.255.255 reject', qr/lock out node \d.*"mydb"/ ])
{
	ends("refused: $case->[1]", 2, $case->[1], set($case->[0]));
}
if ($c->is_standard)
{
	my $names = $c->query(1, "SELECT string_agg(datname, ',') FROM pg_database");
	ends('naming all present databases is not enough', 2, qr/lock out node \d.*for new databases/,
		set("host $names postgres all trust\nhost all postgres all reject"));
}
chmod 0400, path(3);
ends('a node that cannot write refuses', 2, qr/node 3.*could not write/, set("host all clerk all reject\n"));
chmod 0600, path(3);
{
	open(my $standby, '|-', pg_program('psql'), '-X', $c->uri(2) . ' replication=true') or die $!;
	poll_until(sub { $c->query(2, 'SELECT count(*) FROM pg_stat_replication') });
	ends('a standby is protected', 2, qr/node 2.*a standby/, set("host replication all all reject\n"));
}
is_deeply([ map { file($_) } $c->nodes ], \@original, 'no refusal has changed a file');

$c->stop(3);
poll_until(sub { ($c->try(1, "SELECT state <> 'online' FROM mtm.nodes() WHERE id = 3"))[0] eq 't' && !($c->try(1, 'CREATE TABLE IF NOT EXISTS t ()'))[1] });
my $rules = "# gr\xfc\xdf\nhost all all ::1/128 reject\nhost all +admins,postgres 127.0.0.1/32 trust\nhost all all all reject";
ends('rules are set while a node is down', 0, qr/node 3 is not online/, set($rules));
$c->start(3);
$c->wait_online;
for my $node ($c->nodes)
{
	ok(poll_until(sub { file($node) =~ /admins/ && !gets_in($node) }), "node $node enforces them");
}
$c->end_absence;
is_deeply([ hba('show') ], [ 0, $rules ], 'they are shown byte by byte');
like(file(2), qr/\A\Q$own\E# BEGIN mtm config/, 'the lines of mtm stay first');
ok(file(2) !~ /(?<!\r)\n/ && -l path(2) && ((stat path(2))[2] & 0777) == 0640, 'line ends, link and mode are kept');

put(path(2), file(2) =~ s/all all all reject/all all all trust/r);
like(($c->mtm('status'))[1], qr/access rules in pg_hba.conf of node 2 differ/, 'the status names an edited block');
ends('so does show', 4, qr/node 2 has other/, hba('show'));
ends('setting them again repairs it', 0, qr/node 2: access rules set/, set($rules));

my $whole = file(3);
put(path(3), $whole =~ s/(# END mtm config\n).*/$1/sr);
ends('a reset can lock out too', 2, qr/node 3.*lock out/, hba('reset'));
put(path(3), $whole =~ s/# END mtm config\n//r);
ends('a block without its end is left alone', 2, qr/must have one line/, hba('reset'));
put(path(3), $whole);
ends('reset', 0, qr/removed/, hba('reset'));
is_deeply([ map { file($_) } $c->nodes ], \@original, 'it restores every byte');
ok(poll_until(sub { gets_in(2) }), 'and the access');

my @lines = ('host all first all reject', 'host all second 192.0.2.0/24 radius radiusservers=192.0.2.1 radiussecrets=hidden', 'host all third all reject');
ends('a byte-order mark, and carriage returns alone', 0, qr/\A[+] $lines[0]\n[+] host all second .* radiussecrets[.]{3}\n[+] $lines[2]\nnode 1/,
	set("\xef\xbb\xbf" . join '', map { "$_\r" } '# rules', @lines));
is($c->query(3, "SELECT count(*) FROM pg_hba_file_rules WHERE user_name <@ '{first,second,third}'"), 3, 'the server has three rules');
ok(poll_until(sub { $c->home->query(1, 'TABLE mtm.standby_state') =~ /68696464656e/ }), 'they are recorded for backups, in hexadecimal');
$c->home->query(1, 'ANALYZE mtm.standby_state');
unlike($c->home->query(1, "SET ROLE pg_read_all_data; TABLE mtm.standby_state; SELECT * FROM pg_stats WHERE schemaname = 'mtm'"), qr/hidden|68696464656e/,
	'... where pg_read_all_data cannot read them');
put("$dir/rules", "$lines[0]\nhost all fourth all reject\n$lines[2]\n");
ends('a dry run shows the difference', 0, qr/\A- host all second .*\n[+] host all fourth all reject\n\z/, hba('set', "$dir/rules", '--dry-run'));
unlike(file(1), qr/fourth/, '... and changes nothing');
ends('UTF-16', 2, qr/UTF-16/, set("\xff\xfe#\0\n\0"));
ends('a file of comments', 0, qr/removes all of the cluster's access rules/, set("# host all first all reject\n"));
ends('reset', 0, qr/no rule changes/, hba('reset'));

$c->query(1, "ALTER ROLE boss PASSWORD 'secret'");
$c->demand_password('boss', $c->nodes);
$ENV{PGPASSWORD} = 'secret';
ends("accepted: $_", 0, qr/rules set/, set($_)) for 'host all boss samenet md5', 'host all boss all scram-sha-256';
ends('a rule that might not match is no protection', 2, qr/might lock out/, set("host all boss samehost md5\nhost all boss all reject"));

# Only its connection string tells from where a node that is down would come.
SKIP:
{
	skip 'no IPv6', 2 if !IO::Socket::IP->new(LocalHost => '::1', Listen => 1);
	my $address = $c->home->query(1, 'SELECT conninfo FROM mtm.nodes() WHERE id = 3');
	ends('a second address is let in', 0, qr/rules set/, set("host all all ::1/128 trust\n"));
	$c->query(3, "ALTER SYSTEM SET listen_addresses = '127.0.0.1,::1'");
	$c->mtm(qw(cluster restart --check-interval 1));
	$c->home->query(1, "SELECT mtm.alter_node(3, \$\$$address host=::1\$\$)");
	$c->while_away(3, 'down', sub { ends('a node that is down is protected', 2, qr/lock out node 3.*from ::1/, hba('reset')) });
	$c->home->query(1, "SELECT mtm.alter_node(3, \$\$$address\$\$)");
	$c->sync;
}

done_testing();
