# The steps of docs/upgrade.md: the commands of its "sh" blocks, carried out on a
# sandbox.  What an administrator would copy is what runs here.
#
#	my @steps = page_steps('Upgrade each node');	# lines, comments removed
#	page_run($c, $release, $node, @steps);				# dies at the first that fails
package MtmPage;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter 'import';
use File::Basename qw(dirname);

use MtmCluster ();

our @EXPORT = qw(page_steps page_run);

my $page = dirname(abs_path(__FILE__)) . '/../../docs/upgrade.md';

sub page_steps
{
	my ($title) = @_;
	open my $f, '<', $page or die "$page: $!";
	my $text = do { local $/; <$f> };
	my ($section) = $text =~ /^##+ \Q$title\E\n(.*?)(?=^##+ |\z)/ms or die "$page has no section \"$title\"\n";
	my ($block) = $section =~ /^```sh\n(.*?)^```$/ms or die "$page, \"$title\": no commands\n";
	$block =~ s/\\\n\s*//g;
	return map { s/\s+#.*//r } split /\n/, $block;
}

# The page speaks of node 2 at 10.0.0.2, with the proxies' usual places
sub _here
{
	my ($c, $node, $step) = @_;
	my $console = $c->{dir} && -d "$c->{dir}/pgbouncer" ? $c->proxy_uri('any') =~ s/dbname=\S+/dbname=pgbouncer/r : undef;

	if (defined $console)
	{
		if ($step =~ s{--write /etc/haproxy/haproxy\.cfg}{--write $c->{dir}/haproxy/haproxy.cfg})
		{
			my $file = do { local (@ARGV, $/) = "$c->{dir}/haproxy/haproxy.cfg"; <> };
			my ($port) = $file =~ /^frontend any\n    bind 127\.0\.0\.1:(\d+)$/m or die "haproxy.cfg: no port\n";
			$step .= " --listen 127.0.0.1 --haproxy-port $port --admin-socket $c->{dir}/haproxy/admin.sock";
		}
		$step =~ s{/run/haproxy/admin\.sock}{$c->{dir}/haproxy/admin.sock};
		$step =~ s/host=127\.0\.0\.1 port=6432 user=pgbouncer/$console/;
	}
	else
	{
		$step =~ s/ --(?:haproxy \S+|pgbouncer "[^"]*")//g;
	}
	$step =~ s/host=10\.0\.0\.(\d+) dbname=mydb user=postgres/$c->uri($1 == 2 ? $node : $1)/ge;
	$step =~ s/host=10\.0\.0\.\d+ dbname=postgres user=postgres/$c->uri('referee')/e;
	$step =~ s/(--from|undrain) 2\b/$1 $node/;
	return $step;
}

# As systemd does.  The sandbox's HAProxy is no service: it is not root, and logs elsewhere.
sub _reload_haproxy
{
	my ($c) = @_;
	my $cfg = "$c->{dir}/haproxy/haproxy.cfg";
	my $text = do { local (@ARGV, $/) = $cfg; <> };
	$text =~ s/^    (?:log |chroot |user |group |option tcplog).*\n//mg;
	open my $f, '>', $cfg or die "$cfg: $!";
	print $f $text;
	close $f or die "$cfg: $!";
	my ($master) = qx(pgrep -o -f '$cfg') =~ /(\d+)/ or die "HAProxy does not run\n";
	my $former = qx(pgrep -P $master);
	kill 'USR2', $master;
	MtmCluster::poll_until(sub { grep { index($former, $_) < 0 } split ' ', qx(pgrep -P $master) }) or die "HAProxy was not reloaded\n";
	return;
}

sub page_run
{
	my ($c, $release, $node, @steps) = @_;
	for my $step (@steps)
	{
		if ($step =~ /^systemctl stop /) { $c->stop($node) }
		elsif ($step eq 'systemctl reload haproxy') { _reload_haproxy($c) }
		elsif ($step =~ m{^apt-get install \./multimaster-cli_\S+$}) { next }	# the newest is at hand
		elsif ($step =~ m{^apt-get install \./postgresql-\d+-multimaster}) { $c->set_programs($release->{bin}) }
		elsif ($step =~ /^systemctl start /) { $c->start($node) }
		elsif ($step =~ /EXTENSION referee/ && !$c->{referee}) { next }
		elsif ($step =~ /^(?:mtm|psql) /)
		{
			my $command = _here($c, $node, $step);
			local $ENV{PATH} = dirname($release->{mtm}) . ":$ENV{PATH}";
			my ($code, $text) = MtmCluster::run_program('sh', '-c', $command);
			die "$command: exit code $code\n$text" if $code != 0;
		}
		else { die "nobody knows how to try \"$step\" of $page\n" }
	}
	return;
}

1;
