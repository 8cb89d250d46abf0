# Write load that the appliers cannot follow.  Their work consists of sleeps, so
# it needs little CPU.
#
#	create_slow_table($c);					# item (id, body)
#	set_apply_cost($c, 0.02, 2, 3);			# seconds per row on nodes 2 and 3
#	my $stop = start_writers($c, 1, clients => 8, rate => 150, bytes => 100);
#	my $acknowledged = $stop->();			# { id => time of its COMMIT's answer }
#	is(missing_rows($c, 2, $acknowledged), 0);
package MtmOverload;

use strict;
use warnings;

use Exporter 'import';
use File::Temp qw(tempdir);
use POSIX qw(_exit);
use Time::HiRes qw(sleep time);

our @EXPORT = qw(create_slow_table set_apply_cost start_writers missing_rows throttle_column);

my $clients_started = 0;

sub create_slow_table
{
	my ($c) = @_;
	$c->query(1, q{
		CREATE TABLE item (id bigint PRIMARY KEY, body text);
		ALTER TABLE item ALTER body SET STORAGE EXTERNAL;
		CREATE FUNCTION apply_slowly() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN
			PERFORM pg_sleep(coalesce(current_setting('test.apply_cost', true), '0')::float8);
			RETURN NEW;
		END $$;
		CREATE TRIGGER slowly BEFORE INSERT ON item FOR EACH ROW EXECUTE FUNCTION apply_slowly();
		ALTER TABLE item ENABLE REPLICA TRIGGER slowly});
	$c->sync;
	return;
}

sub set_apply_cost
{
	my ($c, $seconds, @nodes) = @_;
	for my $node (@nodes)
	{
		my $file = $c->data_directory($node) . '/postgresql.conf';
		open my $f, '>>', $file or die "$file: $!";
		print $f "test.apply_cost = $seconds\n";
		close $f;
		$c->query($node, 'SELECT pg_reload_conf()');
	}
	return;
}

# Until it is told to stop, or its first error
sub _write
{
	my ($session, $dir, $client, $period, $bytes) = @_;
	open my $f, '>', "$dir/$client.acks" or die "$dir: $!";
	$f->autoflush(1);
	sleep rand $period;
	for (my $id = $client * 10_000_000; -d $dir && !-e "$dir/stop"; $id++)
	{
		my $next = time + $period;
		$session->query("INSERT INTO item VALUES ($id, repeat('x', $bytes))");
		print $f "$id ", time, "\n";
		my $left = $next - time;
		sleep $left if $left > 0;
	}
	return;
}

# rate: transactions per second that all clients together try to commit.  The function
# returned dies if a client has failed, unless it is called with may_fail => 1.
sub start_writers
{
	my ($c, $node, %o) = @_;
	my $dir = tempdir(CLEANUP => 1);
	my @pids;
	for (1 .. $o{clients})
	{
		my $client = ++$clients_started;
		push @pids, fork // die "fork: $!";
		next if $pids[-1] != 0;
		srand $client;
		my $ok = eval { _write($c->session($node), $dir, $client, $o{clients} / $o{rate}, $o{bytes} // 100); 1 };
		print "# client $client: ", $@ =~ s/\s+/ /gr, "\n" if !$ok;
		_exit($ok ? 0 : 1);
	}
	return sub {
		my (%how) = @_;
		open my $stop, '>', "$dir/stop" or die "$dir: $!";
		my $failed = grep { waitpid $_, 0; $? != 0 } @pids;
		die "$failed clients of node $node failed" if $failed && !$how{may_fail};
		my %acknowledged;
		for my $file (glob "$dir/*.acks")
		{
			open my $f, '<', $file or die "$file: $!";
			/^(\d+) (\S+)$/ and $acknowledged{$1} = $2 for <$f>;
		}
		return \%acknowledged;
	};
}

sub missing_rows
{
	my ($c, $node, $acknowledged) = @_;
	my %there = map { $_ => 1 } split /\n/, $c->query($node, 'SELECT id FROM item');
	return scalar grep { !$there{$_} } keys %$acknowledged;
}

sub throttle_column
{
	my ($c, $node, $column) = @_;
	return $c->query($node, "SELECT $column FROM mtm.stat_throttle WHERE is_self");
}

1;
