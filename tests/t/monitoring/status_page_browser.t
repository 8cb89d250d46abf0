# The status page in a browser, while a node is killed and comes back.
#
# The screenshots are kept in t/log/pictures.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use File::Path qw(make_path remove_tree);
use Test::More;
use Time::HiRes qw(sleep);

use MtmCluster;
use MtmHttp;
use MtmServer qw(pg_program run_as_server);

my ($browser) = grep { system("command -v $_ >/dev/null") == 0 } qw(chromium chromium-browser google-chrome);
die "chromium is not in PATH; \"scripts/install-packages.sh browser\" installs it\n" unless $browser;

my $c = MtmCluster->new(nodes => 3, http => 1, set => [ 'archive_mode=on', 'archive_command=true' ]);
my $port = $c->http_port(1);
my $dir = "$FindBin::Bin/../log/pictures";
my $profile = "/tmp/mtm-browser-$$";
make_path($dir);

sub browse
{
	my ($what, $size) = @_;
	$size //= '1280,1400';
	my $options = '--headless --disable-gpu --disable-dev-shm-usage --hide-scrollbars --no-first-run'
	  . ' --disable-quic --disable-background-networking --disable-component-update --disable-sync';
	$options .= ' --no-sandbox' if $> == 0;
	my $dom = qx(timeout 90 $browser $options --window-size=$size --user-data-dir=$profile $what 'http://127.0.0.1:$port/?minutes=1' 2>/dev/null);
	remove_tree($profile);
	return $dom;
}

# Pictures of the page, on a desk and on a phone in the dark, and the page
sub look
{
	my ($name) = @_;
	unlink "$dir/$name.png", "$dir/$name-phone.png";
	browse("--screenshot=$dir/$name.png");
	browse("--blink-settings=preferredColorScheme=0 --screenshot=$dir/$name-phone.png", '390,2000');
	cmp_ok(-s $_ // 0, '>', 20_000, "$name: a picture") && note($_) for "$dir/$name.png", "$dir/$name-phone.png";
	return http_get($port, '/?minutes=1', accept => 'text/html')->{body};
}

# Until the page says so; what comes then is to be seen in the plots, which show seconds
sub says
{
	my ($sentence) = @_;
	return poll_until(sub { http_get($port, '/', accept => 'text/html')->{body} =~ $sentence });
}

$c->query(1, 'CREATE TABLE t (i int PRIMARY KEY, n int)');
$c->query(1, 'INSERT INTO t SELECT i, 0 FROM generate_series(1, 20) i');
$c->sync;
my $file = "/tmp/mtm-page-$$.sql";
open my $f, '>', $file or die $!;
print $f "\\set i random(1, 20)\nUPDATE t SET n = n + 1 WHERE i = :i;\n";
close $f;
my @load = map {
	my $pid = fork // die "fork: $!";
	if ($pid == 0)
	{
		open STDOUT, '>', '/dev/null';
		open STDERR, '>&', \*STDOUT;
		exec 'timeout', 120, 'pgbench', '-n', '-T', 100, '-R', 30, '--max-tries=100', '-c', 2, '-f', $file, '-d', $c->uri($_)
			or exit 127;
	}
	$pid;
} 1, 2;

says(qr/All 3 nodes are online/);
sleep 10;
unlike(look('1-well'), qr/class="(s-unreachable|risk)"/, 'well: nothing red');

# Meanwhile node 1 gets troubles of its own, and a reader of its WAL
run_as_server('sh', '-ec', 'cd ' . $c->data_directory(1) . "; printf 'state = failed\\nfinished = $^T\\n' > pg_multimaster/backup; mkdir ../wal; "
	  . q{openssl req -x509 -nodes -newkey rsa:2048 -days 9 -subj '/CN=<i>secret' -keyout server.key -out server.crt 2>&1});
$c->query(1, $_) for 'ALTER SYSTEM SET ssl = on', "ALTER SYSTEM SET archive_command = 'true mtm backup pgbackrest-push %p'",
  'SELECT pg_reload_conf()', "SELECT pg_create_physical_replication_slot('secret')";
push @load, open(my $receiver, '-|', pg_program('pg_receivewal'), '-n', '-S', 'secret', '-D', "$c->{dir}/wal", '-d', $c->uri(1) . ' application_name=secret') // die $!;
says(qr/>expiring<.*>failed<.*>streaming</s);
$c->kill(3);
says(qr/Not online: node 3\./);
sleep 5;
my $dom = look('2-lost');
like($dom, qr/2 of 3 nodes are online; the cluster is available, but cannot tolerate another failure\. Not online: node 3\./, 'lost: the sentence');
like($dom, qr/class="why bad">.*Connection refused\..*mtm node drop 3</, 'lost: why, and what to do');
like($dom, qr/class="s-unreachable"/, 'lost: a red stretch');
like($dom, qr/class="shade"/, 'lost: the plots are shaded');
$c->start(3);
ok($c->wait_online, 'it comes back');
says(qr/All 3 nodes are online/);
sleep 3;
$dom = look('3-back');
like($dom, qr/All 3 nodes are online; the cluster can lose 1\./, 'back: the sentence');
like($dom, qr/lost<|lost \d+ s</, 'back: how long it was lost') or diag($dom);
like($dom, qr/node 3 lost/, 'back: what happened');
like($dom, qr/<path class="line c1" d="M[^"]{50}/, 'back: lines');
$dom = browse('--dump-dom');
is(scalar(() = $dom =~ /<svg viewBox="0 0 $_ /g), 5, "the browser has all pictures, $_ wide") for 1000, 370;
like($dom, qr/<h3>$_/, "the browser shows $_")
  for 'Disks.*>Raft log<.* free', 'Certificates.*>expiring<', 'Backups.*>failed<', 'Replication slots.*>physical<', 'Connected standbys.*>streaming<';
unlike($dom, qr/secret/, 'without names');
kill 'TERM', @load;
waitpid $_, 0 for @load;
unlink $file;

done_testing();
