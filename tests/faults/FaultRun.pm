# One run: clients with invariants on all nodes, faults among them, and then the
# question whether all is as it must be.
#
#	my $run = FaultRun->new($c, say => sub { print @_ });
#	my @wrong = $run->round(seconds => 30, seed => 7, max_pause => 10);
#
# What must hold: no anomaly, no acknowledged commit lost, all nodes identical
# during the load and after it, all online by themselves and able to commit, no error
# that a client cannot make sense of.  On a standard cluster also: no stale read, no cycle at
# SERIALIZABLE, and no second holder of an advisory lock.
package FaultRun;

use strict;
use warnings;

use Faults;
use JSON::PP;
use MtmCluster;
use MtmCompare qw(findings);
use POSIX ();
use Time::HiRes qw(sleep time);

# The options of mtmload for each workload of a round
sub _workloads
{
	my ($c, $seed) = @_;
	my %workloads = (
		append => { isolation => 'rr', clients_per_node => 2 },
		set => { isolation => 'rc', clients_per_node => 2 },
		bank => { isolation => 'rr', clients_per_node => 1 },
		map { $_ => { isolation => 'rc', clients_per_node => 1 } } qw(unique fk sequence), $c->is_standard ? 'advisory' : ());

	# A reader goes on where writers are stuck, which is where a stale read would occur.  The seed's
	# lowest bit already decides about the proxy.
	$workloads{append} = { isolation => $seed & 2 ? 'ser' : 'rr', clients_per_node => 3, readers => 1 } if $c->is_standard;
	return %workloads;
}

sub new
{
	my ($class, $c, %options) = @_;
	$c->query(1, 'CREATE TABLE IF NOT EXISTS alive (node int PRIMARY KEY, n int)');
	$c->sync;
	return bless { c => $c, say => $options{say} // sub { }, peak => {} }, $class;
}

sub say { my ($self, @text) = @_; $self->{say}->(@text); return; }

# Largest figures seen, over all nodes
sub watch
{
	my ($self) = @_;
	for my $node ($self->{c}->nodes)
	{
		my %now = $self->{c}->usage($node);
		for my $name (keys %now)
		{
			$self->{peak}{$name} = $now{$name} if $now{$name} > ($self->{peak}{$name} // 0);
		}
	}
	return;
}

sub peak
{
	my ($self) = @_;
	my $p = $self->{peak};
	return sprintf 'largest: memory of a node %d MB, of one process %d MB, disk of a node %d MB, of its log %d MB',
		map { $p->{$_} // 0 } qw(memory_mb process_mb data_mb log_mb);
}

# Faults until the deadline, one at a time or two
sub _faults
{
	my ($self, $deadline, %options) = @_;
	my $c = $self->{c};
	my @choice = Faults::possible($c, $options{only});

	die "no fault is called $options{only}\n" unless @choice;
	while (time < $deadline)
	{
		my $long = rand() < 0.2 ? $options{max_fault} // 10 : 4;
		my $seconds = 0.2 + rand($long);
		my @faults = (Faults::shuffled(@choice))[ 0 .. (rand() < 0.25 && @choice > 1 ? 1 : 0) ];
		my @struck;
		for my $fault (@faults)
		{
			push @struck, Faults::strike($c, $fault, $seconds);
			push @{ $self->{history} }, $fault->{name};
			$self->say(sprintf "  %s: %s, %.1f s\n", $fault->{name}, $struck[-1]{what}, $seconds);
		}
		sleep $seconds;
		$self->watch;
		Faults::heal($c, $_) for reverse @struck;
		sleep rand 3;
	}
	return;
}

# Compares the nodes repeatedly until the deadline, through each in turn.  A fault may leave a
# comparison incomplete, but must never make it report a difference.  Returns code that waits
# for the end and returns the differences.
sub _start_comparing
{
	my ($self, $deadline) = @_;
	my $c = $self->{c};
	my $pid = open(my $out, '-|') // die "fork: $!";
	if ($pid == 0)
	{
		# END blocks belong to the parent
		my $ok = eval {
			for (my $i = 0; $i == 0 || time < $deadline; $i++)
			{
				my ($differs, $incomplete) = findings($c->uri($i % $c->{nodes} + 1), [ $c->nodes ], "SET multimaster.verify_timeout = '5s'");
				syswrite STDOUT, encode_json({ differs => $differs, complete => @$incomplete ? 0 : 1 }) . "\n";
				last if @$differs;
				sleep 3;
			}
			1;
		};
		warn $@ unless $ok;
		POSIX::_exit($ok ? 0 : 1);
	}
	return sub {
		my @results = map { decode_json($_) } <$out>;
		my $complete = grep { $_->{complete} } @results;

		close $out or return 'the comparing process failed';
		$self->{comparisons} += $complete;
		$self->say(sprintf "  %d comparisons under load, %d of them complete\n", scalar @results, $complete);
		return map { "under load: $_" } map { @{ $_->{differs} } } @results;
	};
}

sub _judge_load
{
	my ($self, $name, $summary, $wrong) = @_;
	my $json = JSON::PP->new->canonical;

	$self->say(sprintf "  %s: %d commits, failures %s, unknown %d, longest gaps %s ms\n", $name, $summary->{commits},
		$json->encode($summary->{failures} // {}), $summary->{unknown} // 0,
		join ' ', map { $_->{longest_gap_ms} } @{ $summary->{nodes} // [] });
	push @$wrong, "$name: $_" for @{ $summary->{anomalies} // [] };
	push @$wrong, "$name: unexpected " . $json->encode($summary->{unexpected})
		if %{ $summary->{unexpected} // {} };
	push @$wrong, "$name: exit code $summary->{exit_code}" if $summary->{exit_code} != 0 && !@$wrong;
	return;
}

# SERIALIZABLE transactions and advisory locks under faults.  Returns what was wrong.
sub consistency_round
{
	my ($self, %options) = @_;
	my $c = $self->{c};
	my $history = "$c->{dir}/history.json";
	my %common = (seconds => $options{seconds} + 5, reconnect => undef, seed => $options{seed});
	my @wrong;

	MtmVerdict::forbid_retry();
	srand $options{seed};
	$c->wait_online or return 'the nodes are not online';
	$c->query(1, "SELECT mtm.set_consistency('$options{level}')");
	$c->sync;
	my %loads = (
		advisory => $c->start_load('advisory', %common, isolation => 'rc', clients_per_node => 1),
		append => $c->start_load('append', %common, isolation => 'ser', history => $history, %{ $options{append} // {} }));
	$self->_faults(time + $options{seconds}, %options);
	for my $name (sort keys %loads)
	{
		my $summary = $loads{$name}->();
		$self->_judge_load($name, $summary, \@wrong);
		push @wrong, "$name: nothing was committed" if !$summary->{commits};
	}
	my ($code, $text) = MtmCluster::run_program("$c->{tools}/histcheck", '--level', 'ser', '--max', 1,
		$options{level} ne 'relaxed' ? '--realtime' : (), $history);
	$self->say($text);
	push @wrong, "histcheck: $text" if $code != 0;
	return @wrong;
}

# Returns what was wrong
sub round
{
	my ($self, %options) = @_;
	my $c = $self->{c};
	my @wrong;
	my %loads;
	my %workloads = _workloads($c, $options{seed});
	my $history = "$c->{dir}/history.json";

	# A retry would draw other faults, and findings are reported only at the end.
	MtmVerdict::forbid_retry();
	srand $options{seed};
	my $deadline = time + $options{seconds};
	for my $name (sort keys %workloads)
	{
		$loads{$name} = $c->start_load($name, seconds => $options{seconds} + 5, reconnect => undef, strict => undef,
			seed => $options{seed}, %{ $workloads{$name} },
			$name eq 'append' ? (history => $history) : ());
	}
	my $differences = $self->_start_comparing($deadline);
	$self->_faults($deadline, %options);
	push @wrong, $differences->();
	for my $name (sort keys %loads)
	{
		$self->_judge_load($name, $loads{$name}->(), \@wrong);
	}
	$self->watch;

	my ($code, $text) = MtmCluster::run_program("$c->{tools}/histcheck", '--level', $workloads{append}{isolation},
		$c->is_standard ? '--realtime' : (), $history);
	push @wrong, "histcheck: $text" if $code != 0;
	if ($c->wait_online)
	{
		($code, $text) = MtmCluster::run_program("$c->{tools}/mtmload", 'verify', map { ('-d', $_) } @{ $c->{uris} });
		push @wrong, "not identical: $text" if $code != 0;
		push @wrong, map { @$_ } findings($c->uri(1), [ $c->nodes ]);
		for my $node ($c->nodes)
		{
			my (undef, $error) = $c->try($node, "INSERT INTO alive VALUES ($node, 1) ON CONFLICT (node) DO UPDATE SET n = alive.n + 1");
			push @wrong, "node $node does not commit: $error" if $error ne '';
		}
	}
	else
	{
		push @wrong, 'stuck: ' . join ', ', map { "node $_ is " . $c->status_of($_) } $c->nodes;
	}
	return @wrong;
}

1;
