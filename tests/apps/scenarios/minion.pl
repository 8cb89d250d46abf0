# The job queue Minion, with three instances.  It keeps its locks and workers in unlogged tables.
use Mojo::Base -strict, -signatures;

use List::Util qw(pairs);
use Minion;
use Mojo::JSON qw(encode_json);

STDOUT->autoflush(1);
my @minions = map { Minion->new(Pg => 'postgresql://')->add_task(add => sub ($job, $x, $y) { $job->finish($x + $y) }) } 1 .. 3;

my @checks = (
	'jobs run in order' => sub {
		$minions[ $_ % 3 ]->enqueue(add => [ $_, 0 ]) for 1 .. 9;
		my @workers = map { $_->worker->register } @minions;
		return [ map { $workers[ $_ % 3 ]->dequeue(0)->args->[0] } 1 .. 9 ];
	},
	'an exclusive lock' => sub { [ map { $_->lock('report', 600) ? 1 : 0 } @minions ] },
	'a lock for two' => sub { [ map { $_->lock('mail', 600, { limit => 2 }) ? 1 : 0 } @minions ] },
	'repair leaves a running job alone' => sub {
		$minions[0]->enqueue(add => [ 1, 2 ], { attempts => 2 });
		my $job = $minions[0]->worker->register->dequeue(0);
		$_->repair for @minions;
		return [ @{ $job->info }{qw(state retries)} ];
	},
	'a command reaches all workers' => sub {
		my @workers = map { $_->worker->register } @minions;
		$minions[0]->broadcast('pause');
		return [ map { $_->minion->backend->receive($_->id) } @workers ];
	},
	'dependent jobs in forked workers' => sub {
		my $parent = $minions[0]->enqueue(add => [ 1, 2 ]);
		my $child = $minions[1]->enqueue(add => [ 3, 4 ], { parents => [$parent] });
		$minions[2]->perform_jobs;
		return [ map { $minions[0]->job($_)->info->{result} } $parent, $child ];
	});

sub run_checks
{
	for (pairs @checks)
	{
		my ($name, $check) = @$_;
		say "\nRESULT\t$name\t", eval { $minions[0]->reset({ all => 1 }); encode_json($check->()) } // "error: $@";
	}
	return;
}

run_checks();
say "\nREADY";
readline STDIN;
run_checks();
