# A rebuilt node gets nothing bad from its source or its predecessor: neither a damaged page, nor the effect of a wrong clock.
# What would make the rebuild fail is refused beforehand, or can be corrected afterwards.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmCommand;
use MtmRemedy;
use MtmServer qw(pg_program run_as_server);
use MtmVerdict qw(timed_out);
use Test::More;

my $c = MtmCluster->new;
my %dir = map { $_ => $c->data_directory($_) } $c->nodes;

sub rebuild_from { my ($node) = @_; return (qw(node rebuild --yes --allow-online --dir), $dir{1}, '--from', $c->home->uri($node)); }

sub while_stopped
{
	my ($node, $code) = @_;
	$c->stop($node);
	$code->();
	$c->start($node);
	$c->wait_online($node) or timed_out("node $node is not back");
	return;
}

sub overwrite
{
	my ($path, $offset, $bytes) = @_;
	open my $file, '+<', $path or die "$path: $!";
	seek $file, $offset, 0;
	print $file $bytes;
	close $file or die $!;
	return;
}

for my $node (grep { $c->query($_, 'SHOW data_checksums') eq 'off' } $c->nodes)
{
	while_stopped($node, sub { run_as_server(pg_program('pg_checksums'), '-eN', $dir{$node}) });
}
$c->query(1, 'CREATE TABLE ledger (id int PRIMARY KEY, v text) WITH (autovacuum_enabled = off); INSERT INTO ledger SELECT i, md5(i::text) FROM generate_series(1, 2000) i');

# --- node 1 has once started with its clock a day ahead ---

my $epoch_file = "$dir{1}/pg_multimaster/epoch";
while_stopped(1, sub { overwrite($epoch_file, 0, (slurp($epoch_file) =~ /^(\d+)/)[0] + 86400) });
$c->query(1, "UPDATE ledger SET v = 'a' WHERE id = 1");
my ($former) = slurp($epoch_file) =~ /^(\d+)/;
mtm_is('a port at which the node would not listen', 2, qr/would join at port 1, but its configuration has port/, rebuild_from(2), '--port', 1);
mtm_ok('a rebuild', rebuild_from(2));
cmp_ok((slurp($epoch_file) =~ /(\d+) \d+\n\z/)[0], '>', $former, 'the new data directory begins above the epochs of the old one');
mtm_is('it is not taken for a promoted standby', 6, qr/is a running node of a cluster/, qw(standby remove --allow-promoted --dir), $dir{1});
ok(poll_until(sub { slurp("$dir{1}/pg_logical/multimaster_node") =~ /^has_files = 1$/m }), 'its mark would not pass for the node file of a first start');
is(($c->try(1, "UPDATE ledger SET v = 'b' WHERE id = 1"))[1], '', 'it commits');

# --- node 1 is now a copy of node 2, where a page goes bad ---

my $path = $c->query(2, "SELECT pg_relation_filepath('ledger')");
for my $damage ([ 'the middle of a page', 4000, 'garbage' ], [ 'a page header', 0, "\xff" x 8 ])
{
	my ($name, $offset, $bytes) = @$damage;
	my $good;

	while_stopped(2, sub { $good = slurp("$dir{2}/$path"); overwrite("$dir{2}/$path", 3 * 8192 + $offset, $bytes); });
	mtm_is("damage in $name", 2, qr/checksum verification failed for block 3 in file "\Q$path\E".*another node/, rebuild_from(2));
	isnt(substr(slurp("$dir{1}/$path"), 3 * 8192 + $offset, length $bytes), $bytes, 'it has not been copied');
	if ($offset == 0)
	{
		like(($c->try(2, 'SELECT count(v) FROM ledger'))[1], qr/^XX001/, 'a query finds the damage');
		await_problem($c, 'damaged_pages', ask => 2);
		mtm_is('from then on the source is refused at once', 6, qr/node 2 cannot be copied because of problem damaged_pages/, rebuild_from(2));
	}
	$c->stop(2);
	overwrite("$dir{2}/$path", 3 * 8192, substr($good, 3 * 8192, 8192));
	$c->start(2);
	$c->wait_online(2, 3) or timed_out('node 2 is not back');
	mtm_ok('the rebuild goes on with an intact source', rebuild_from($offset == 0 ? 3 : 2));
	is($c->query(1, 'SELECT count(v) FROM ledger'), 2000, 'and has all rows');
}

$c->stop(1);
my $port = ($c->uri(3) =~ /(port=\d+)/)[0];
ok(poll_until(sub { $c->query(3, 'SELECT to_replace FROM mtm.problems() WHERE node = 1') =~ /$port/ }), 'the status does not suggest the node that has found damage');

# --- node 1 is stopped, and would not start with its own configuration ---

sub shell { my ($node, $script) = @_; return run_as_server('sh', '-ec', "cd $dir{$node}; $script"); }
sub add_line { my ($file, $line) = @_; return shell(1, qq{echo "$line # mistake" >> $file}); }
sub correct { my ($file) = @_; return shell(1, "sed -i '/# mistake/d' $file"); }

sub refused
{
	my ($name, $pattern) = @_;
	mtm_is($name, 2, $pattern, rebuild_from(3));
	ok($c->query(3, 'SELECT count(*) FROM mtm.nodes() WHERE id = 1') && !-e "$dir{1}.rebuild", "$name: the node is still a member");
	return;
}

sub refused_with
{
	my ($line, $pattern) = @_;
	add_line('postgresql.auto.conf', $line);
	refused($line, $pattern);
	return correct('postgresql.auto.conf');
}

refused_with("shared_preload_libraries = ''", qr/node 1 would not replicate/);
refused_with("shared_preload_libraries = 'plpgsql, multimaster'", qr/node 1 would not replicate/);
refused_with("shared_preload_libraries = 'multimaster , plpgsql, absent'", qr/used by node 1 are missing from \S+: absent$/m);
refused_with('ssl = on', qr/could not read its ssl_cert_file "server.crt"/);

# --- its WAL is on a disk that is too small ---

shell(1, 'mv pg_wal ../wal; ln -s "$PWD/../wal" pg_wal');
refused_with("min_wal_size = '2000TB'", qr/pg_wal has room for \d+ MB of WAL, but node 1 needs 2097152000 MB/);

# --- a file that the source cannot read stops only a full copy; the last one stays for the incremental copies below ---

shell(1, 'mv global/pg_control ..');
for my $file ('base/1/1259.bak', 'postgresql.conf.bak')
{
	shell(3, "rm -f base/1/*.bak; touch $file pg_wal/ignored; chmod 0 $file pg_wal/ignored; ln -sf pg_wal/ignored link");
	refused("unreadable $file", qr/node 3 cannot be copied: its server cannot read \S+\/node3\/\Q$file\E$/m);
}
shell(1, 'mv ../pg_control global');

# --- mistakes that only a start reveals ---

add_line('pg_hba.conf', 'host all all 10.0.0.1 md5');
add_line('postgresql.auto.conf', "unix_socket_group = 'absent'");
mtm_is('an invalid rule', 2, qr/pg_hba\.conf.*again to resume/s, rebuild_from(3));
correct('pg_hba.conf');
mtm_is('its correction is kept, and the last start fails', 2, qr/group "absent" does not exist.*again to resume/s, rebuild_from(3));
correct('postgresql.auto.conf');
add_line('postgresql.auto.conf', "shared_preload_libraries = ''");
mtm_is('a correction that loses the library', 2, qr/node 1 would not replicate/, rebuild_from(3));
ok(!-e "$dir{1}/postmaster.pid", 'no server runs without it');
correct('postgresql.auto.conf');
mtm_ok('the corrected node is rebuilt', rebuild_from(3));
unlike(slurp("$dir{1}/pg_hba.conf") . slurp("$dir{1}/postgresql.auto.conf"), qr/mistake|mtm_standby/, 'with the corrected files');
$c->query(1, "UPDATE ledger SET v = 'c' WHERE id = 1");
$c->everywhere_is('SELECT v FROM ledger WHERE id = 1', 'c', 'it replicates');

done_testing();
