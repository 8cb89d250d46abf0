# COPY of many rows in one transaction reaches all nodes, and no process of any
# server needs much memory for that.  The soak has a million rows.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

my $rows = $ENV{COPY_ROWS} // (load_seconds() >= 60 ? 1_000_000 : 400_000);
my $limit_kb = $rows * 0.1;
my $c = MtmCluster->new;

$c->query(1, 'CREATE TABLE many (id int PRIMARY KEY, n int, pad text)');
$c->sync;

# Highest anonymous and total resident memory of each process, sampled by a
# child while the code runs.  Shared buffers count in the total only.
sub watch_memory
{
	my ($postmasters, $code) = @_;
	pipe my $stop, my $stopper or die $!;
	my $pid = open(my $report, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		close $stopper;
		my %highest;
		my $bits = '';
		vec($bits, fileno $stop, 1) = 1;
		do
		{
			for my $process (split ' ', scalar qx(ps -o pid= --ppid @{[ join ',', @$postmasters ]}))
			{
				open my $f, '<', "/proc/$process/status" or next;
				my %memory = map { /^(RssAnon|VmRSS):\s+(\d+) kB/ ? ($1 => $2) : () } <$f>;
				open $f, '<', "/proc/$process/cmdline" or next;
				my $title = do { local $/; <$f> } // '';
				$title =~ s/[\0\s]+$//;
				$highest{$process}{title} = $title unless ($highest{$process}{title} // '') =~ /COPY/;
				for my $kind (keys %memory)
				{
					my $place = \$highest{$process}{$kind};
					$$place = $memory{$kind} if !defined $$place || $memory{$kind} > $$place;
				}
			}
		} while (!select(my $ready = $bits, undef, undef, 0.1));
		printf "%d\t%d\t%s\n", $highest{$_}{RssAnon} // 0, $highest{$_}{VmRSS} // 0, $highest{$_}{title} for keys %highest;
		close STDOUT;
		POSIX::_exit(0);
	}
	close $stop;
	my $works = eval { $code->(); 1 };
	my $error = $@;
	close $stopper;
	my @lines = <$report>;
	close $report;
	die $error unless $works;
	return map { chomp; my ($anon, $total, $title) = split /\t/; { anon => $anon, total => $total, title => $title // '' } }
		@lines;
}

my @postmasters = map { ($c->pids($_))[0] } $c->nodes;
my $start = time;
my $took;
my @processes = watch_memory(\@postmasters, sub {
	open my $psql, '|-', 'psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', '-d', $c->uri(1), '-c', 'COPY many FROM STDIN'
		or die "psql: $!";
	print $psql "$_\t", $_ % 1000, "\tabcdefghijklmnopqrstuvwxyz0123456789 $_\n" for 1 .. $rows;
	close $psql;
	is($?, 0, "COPY of $rows rows");
	$took = time - $start;
	$c->sync;
});
note(sprintf 'COPY took %.1f s, on all nodes after %.1f s', $took, time - $start);
$c->everywhere_is('SELECT count(*), sum(id::bigint) FROM many', join('|', $rows, $rows * ($rows + 1) / 2),
	'all rows are on all nodes');

my ($biggest) = sort { $b->{anon} <=> $a->{anon} } @processes;
my @ours = grep { $_->{title} =~ /multimaster/ } @processes;
cmp_ok(scalar @ours, '>=', 6, 'processes of multimaster were watched');
cmp_ok(scalar(grep { $_->{title} =~ /COPY/ } @processes), '>=', 1, 'and the backend that copies');
cmp_ok($biggest->{anon}, '<', $limit_kb, "no process takes 100 bytes a row: $biggest->{title} at most $biggest->{anon} kB");
for my $process (sort { $b->{anon} <=> $a->{anon} } @processes)
{
	note(sprintf '%7d kB anonymous, %7d kB resident  %s', @$process{qw(anon total title)})
		if $process->{anon} > 20000 || $process->{title} =~ /multimaster/;
}

# The same for a change and a removal of all rows
@processes = watch_memory(\@postmasters, sub {
	$c->query(2, 'UPDATE many SET n = n + 1');
	$c->sync;
});
($biggest) = sort { $b->{anon} <=> $a->{anon} } @processes;
cmp_ok($biggest->{anon}, '<', $limit_kb, "UPDATE of all rows: $biggest->{title} at most $biggest->{anon} kB");
@processes = watch_memory(\@postmasters, sub {
	$c->query(3, 'DELETE FROM many WHERE id % 2 = 0');
	$c->sync;
});
($biggest) = sort { $b->{anon} <=> $a->{anon} } @processes;
cmp_ok($biggest->{anon}, '<', $limit_kb, "DELETE of half the rows: $biggest->{title} at most $biggest->{anon} kB");
$c->everywhere_is('SELECT count(*) FROM many', $rows - int($rows / 2), 'rows that are left');
$c->is_identical('after COPY, UPDATE and DELETE');
ok($c->wait_online, 'all online');

done_testing();
