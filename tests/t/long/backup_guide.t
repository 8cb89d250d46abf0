# The examples for one's own stanzas in docs/reference/backup.md with the restore procedure of docs/backup.md,
# and what mtm status reports about archives and slots.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmCommand;
use MtmServer qw(as_server_user free_ports pg_program run_as_server);
use Test::More;

sub page { return slurp("$FindBin::Bin/../../../docs/$_[0]"); }
sub examples_of { return $_[0] =~ /^```\w*\n(.*?)^```/msg; }

my ($section) = page('reference/backup.md') =~ /^## pgBackRest with your own stanzas\n(.*?)(?=^## |\z)/ms or die 'no section on stanzas';
my @examples = examples_of($section);
my %unused = map { $_ => 1 } @examples;
push @examples, examples_of(page('backup.md'));
my $c = MtmCluster->new(cluster => 'standard', nodes => 3, set => ['multimaster.heartbeat_recv_timeout=3s']);
my $top = $c->{dir};
my $spare_port = free_ports(1);
my $rows = 0;

# The server's user may be unable to read the build directory
system('install', $ENV{MTM} // "$FindBin::Bin/../../../cli/mtm", "$top/mtm") == 0 or die 'could not copy mtm';

# The example that contains $text, adapted to the sandbox
sub example
{
	my ($text, %changes) = @_;
	local ($_) = grep { index($_, $text) >= 0 } @examples or die "no example contains $text";
	delete $unused{$_};
	for my $from (keys %changes) { s/\Q$from/$changes{$from}/g }
	s{/srv|/var/run/postgresql}{$top}g;
	s/(node(\d)\npg1-port=)5432/$1 . ($c->{port} + $2 - 1)/e;
	s/host=10\.0\.0\.(\d)/'host=127.0.0.1 port=' . ($c->{port} + $1 - 1)/ge;
	s/--host 10\.0\.0\.2/--host 127.0.0.1 --port $spare_port/;
	s/10\.0\.0\.0/127.0.0.0/;
	s{pgbackrest }{pgbackrest --config=$top/backrest.conf }g;
	s{^mtm }{$top/mtm }mg;
	s/^pg_ctl/pg_program('pg_ctl')/me;
	return $_;
}

sub shell { my ($script) = @_; return run_as_server('sh', '-ec', "cd $top; $script"); }
sub configure { my ($text) = @_; return shell("cat >> backrest.conf <<'END'\n$text\nEND"); }
sub status { return (mtm('status', '-d', $c->uri(3)))[1]; }

sub stop
{
	my ($name) = @_;
	system(as_server_user(pg_program('pg_ctl'), '-s', '-D', "$top/$name", '-m', 'immediate', 'stop')) if -e "$top/$name/postmaster.pid";
	return;
}

END { local $?; stop($_) for $top ? qw(new new2) : (); }

# Writes through node 3, which has no backups.  Returns a time at which these nodes had all rows, and their number.
sub write_rows
{
	my (@nodes) = @_;
	poll_until(sub { $c->try(3, "INSERT INTO orders SELECT FROM generate_series((SELECT count(*) + 1 FROM orders), $rows + 100)");
			!grep { (($c->try($_, 'SELECT count(*) FROM orders'))[0] // '') ne $rows + 100 } @nodes }) or die 'could not write';

	# pgBackRest chooses the backup by whole seconds
	return { time => $c->query(3, 'SELECT clock_timestamp() FROM pg_sleep(2)'), rows => $rows += 100 };
}

sub has_no_problem { return (mtm('status', '-d', $c->uri(3)))[0] == 0; }

sub restored_rows
{
	my ($stanza, $point) = @_;
	my $uri = $c->uri($stanza =~ /(\d)/);
	stop('new');
	shell('rm -rf new; ' . example('--type=time', node2 => $stanza, '2026-12-30 12:00:00+00' => $point->{time}) . example('pg_ctl'));
	poll_until(sub { (psql($uri, 'SELECT pg_is_in_recovery()'))[1] eq 'f' }) or die slurp("$top/new.log");
	return psql_ok($uri, 'SELECT count(*) FROM orders');
}

$c->query(3, 'CREATE TABLE orders (id bigserial PRIMARY KEY)');
configure(example('[global]', '[global]' => "[global]\nlock-path=$top/lock\nspool-path=$top/spool\nlog-level-file=off"));
configure(example('[global]', node1 => 'node2') =~ s/.*\n\n//sr);
for my $n (1, 2)
{
	psql_ok($c->uri($n), split /\n/, example('archive_timeout', node1 => "node$n"));
	$c->stop($n);
	$c->start($n);
	ok($c->wait_online, "node $n is restarted");
	psql_ok($c->uri($n), 'CHECKPOINT', 'SELECT pg_switch_wal()');
	ok(poll_until(sub { status() =~ /Node $n cannot archive/ }), 'status reports that its stanza is missing');
	shell(example('node1 stanza-create', node1 => "node$n"));
}
ok(poll_until(\&has_no_problem), 'and no longer once it exists');

psql_ok($c->uri(2), 'CHECKPOINT', "SELECT pg_create_physical_replication_slot('forgotten', true)");
ok(has_no_problem(), 'a new slot is no problem');
psql_ok($c->uri(2), ('CHECKPOINT', 'SELECT pg_switch_wal()') x 3);
like(status(), qr/slot "forgotten" on node 2 is inactive and retains \d+ MB/, 'a slot that retains WAL is');
psql_ok($c->uri(2), "ALTER SYSTEM SET max_slot_wal_keep_size = 0", 'SELECT pg_reload_conf()');
ok(poll_until(sub { $c->query(2, 'CHECKPOINT'); status() =~ /slot "forgotten" on node 2 has lost/ }), 'so is one that has lost it');
psql_ok($c->uri(2), status() =~ /(SELECT pg_drop_replication_slot\(.*?\))/, 'ALTER SYSTEM RESET max_slot_wal_keep_size', 'SELECT pg_reload_conf()');
unlike(status(), qr/forgotten/, 'the suggested statement removes it');

my $before = write_rows(1, 2);
$c->kill(1);
my $outage = write_rows(2);
$c->start(1);
ok($c->wait_online, 'node 1 returns after a crash');
my $returned = write_rows(1, 2);
write_rows(1, 2);
shell(example('node2 check', node2 => 'node1'));

$c->kill(1);
shell(example('--type=diff', node1 => 'node2'));
my $lost = write_rows(2);
configure(example('[node1b]'));
shell(example('node rebuild'));
my $rebuilt = write_rows(1, 2);
unlike(mtm_ok('status after the rebuild', 'status', '--wait', '-d', $c->uri(3)), qr/archive(?!_timeout)|rebuild|slot/, 'reports no problem');

$c->query(3, 'DELETE FROM orders');
$c->everywhere_is('SELECT count(*) FROM orders', 0, 'the mistake is replicated');
shell(example('node2 check', node2 => $_)) for 'node1b', 'node2';
$c->compare_nodes;
$c->skip_comparison('the cluster is replaced by a restored one');
$c->stop;

is(restored_rows('node1', $outage), $before->{rows}, 'a stanza is stale for the time when its node was down');
is(restored_rows('node1', $returned), $returned->{rows}, 'but complete after its return, even though it was rebuilt later');
is(restored_rows('node1b', $rebuilt), $rebuilt->{rows}, 'the new stanza of the rebuilt node');
is(restored_rows('node2', $lost), $lost->{rows}, 'the other stanza covers the time without node 1');

psql_ok($c->uri(2), split /\n/, example('RESET restore_command'));
shell(example($_, 'host=10.0.0.1 dbname=mydb' => 'host=10.0.0.2 dbname=home')) for 'cluster create', 'node add';
my @new = ($c->uri(2), "host=127.0.0.1 port=$spare_port user=postgres dbname=mydb");
psql_ok($_, 'INSERT INTO orders SELECT FROM generate_series(1, 500)') for @new;
for my $uri (@new)
{
	ok(poll_until(sub { psql_ok($uri, 'SELECT count(*) FROM orders') == $lost->{rows} + 1000 }), 'the new cluster has old and new rows');
}
like(mtm_ok('status of the new cluster', 'status', '--wait', '-d', $new[0]), qr/This is a standard cluster/, 'it is standard again');
mtm_ok('and its nodes are the same', 'cluster', 'verify', '-d', $new[0]);
is(join('', keys %unused), '', 'every example was run');
stop($_) for qw(new new2);

done_testing();
