# HAProxy is reloaded, for a new certificate, say: a node that is out of service gets
# no client meanwhile, the writer's clients stay on the writer, and sessions that the
# former process keeps are waited for.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use MtmServer qw(free_ports short_tempdir);
use Test::More;
use Time::HiRes qw(sleep);

plan skip_all => 'haproxy is not installed' unless grep { -x "$_/haproxy" } '/usr/sbin', '/usr/bin';
$ENV{PATH} .= ':/usr/sbin';

my $c = MtmCluster->new(http => 1);
my $dir = short_tempdir();
my $port = free_ports(3);
my ($code, $text) = $c->mtm('proxy', 'config', 'haproxy', '--listen', '127.0.0.1', '--haproxy-port', $port, '--admin-socket', "$dir/admin");
is($code, 0, 'the configuration') or diag($text);
# what an ordinary user may not do
$text =~ s/^ *(chroot|user|group|log|option tcplog)\b.*\n//mg;
open my $f, '>', "$dir/cfg" or die $!;
print $f $text;
close $f;

my $haproxy = fork // die "fork: $!";
if ($haproxy == 0)
{
	open STDOUT, '>', "$dir/log";
	open STDERR, '>&', \*STDOUT;
	exec 'haproxy', '-W', '-f', "$dir/cfg" or exit 127;
}
END
{
	my $status = $?;
	if ($haproxy)
	{
		kill 'TERM', $haproxy;
		waitpid $haproxy, 0;
	}
	$? = $status;
}

my ($user) = $c->uri(1) =~ /user=(\w+)/;
sub front { my ($n) = @_; return 'host=127.0.0.1 port=' . ($port + $n) . " dbname=mydb user=$user connect_timeout=10"; }
sub node_of { my ($n) = @_; my $node = qx(psql -XAtq -d '@{[ front($n) ]}' -c 'SELECT mtm.my_node_id()' 2>&1); chomp $node; return $node; }
sub workers { my @pids = split ' ', qx(ps -o pid= --ppid $haproxy); return @pids; }

# Returns where the clients of that front end came to until two seconds after the new process serves
sub reload
{
	my ($front) = @_;
	my %before = map { $_ => 1 } workers();
	my %seen;
	kill 'USR2', $haproxy;
	my $end;
	until ($end && time > $end)
	{
		$seen{ node_of($front) } = 1;
		$end //= time + 2 if grep { !$before{$_} } workers();
	}
	return join ' ', sort keys %seen;
}

$c->set_leader(3);
ok(poll_until(sub { node_of(1) eq '3' }), 'HAProxy serves') or diag(do { local (@ARGV, $/) = "$dir/log"; <> });
is(($c->mtm('switchover', '--from', 1, '--haproxy', "$dir/admin", '--quiet'))[0], 0, 'node 1 is out of service');
unlike(reload(0), qr/[^23 ]/, 'a reload gives it no client') for 1, 2;
is(reload(1), '3', "and the writer's clients stay where they are");
is(($c->mtm('node', 'undrain', 1, '--haproxy', "$dir/admin", '--quiet'))[0], 0, 'it is back');

# --- what the former process keeps ---------------------------------------

SKIP:
{
	skip 'only root sees the connections of other processes', 3 unless $> == 0;
	open(my $session, '|-', 'psql', '-XAtq', '-o', "$dir/answers", '-d', front(1)) or die $!;
	$session->autoflush(1);
	print $session "SELECT mtm.my_node_id();\n";
	ok(poll_until(sub { (-s "$dir/answers" // 0) > 0 }), 'a client has a session');
	reload(1);
	($code, $text) = $c->mtm('switchover', '--from', 3, '--haproxy', "$dir/admin", '--timeout', 3);
	is($code, 7, 'it is waited for after a reload, too') or diag($text);
	close $session;
	is(($c->mtm('switchover', '--from', 3, '--haproxy', "$dir/admin", '--quiet'))[0], 0, 'until it has gone');
}

done_testing();
