# A rolling upgrade from the previous release in each mode, with a writer on every node and DDL between the steps.
# The oracle is what the writers were told.  Their sessions stay open across the extension's update.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmCommand;
use MtmRelease qw(why_not);
use MtmWire;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep);

plan skip_all => why_not() if why_not();

my $new = MtmRelease->present;
my $old = MtmRelease->previous;

# Logs the ID and the outcome of each transaction: "I" after a commit, otherwise the SQLSTATE or "lost"
sub start_writer
{
	my ($c, $node) = @_;
	my $parent = $$;
	open my $log, '>', "$c->{dir}.writer$node" or die $!;
	my $pid = fork // die "fork: $!";
	return $pid if $pid;

	local $SIG{PIPE} = 'IGNORE';
	$log->autoflush(1);
	my $session;
	for (my $id = $node; getppid == $parent && !-e "$c->{dir}.stop"; $id += 3)
	{
		sleep($session ? 0.005 : 0.2);
		$session //= eval { MtmWire->new($c->uri($node)) } or next;
		my $answer = eval {
			$session->query("INSERT INTO payment (id, node) VALUES ($id, $node); UPDATE account SET paid = paid + 1 WHERE node = $node");
		} // 'timeout';
		print $log "$id $answer\n";
		undef $session if $answer ne 'I';
	}
	POSIX::_exit(0);
}

# The IDs of the transactions whose outcome matches
sub logged
{
	my ($c, $outcome, @nodes) = @_;
	return map { slurp("$c->{dir}.writer$_") =~ /^(\d+) $outcome/mg } @nodes;
}

sub writers_continue
{
	my ($c, $name, @nodes) = @_;
	my %before = map { $_ => scalar logged($c, 'I', $_) } @nodes;
	return ok(poll_until(sub { !grep { logged($c, 'I', $_) < $before{$_} + 100 } @nodes }), "$name: nodes @nodes commit");
}

for my $options ([ consistency => 'relaxed' ], [ consistency => 'strict' ], [ mode => 'eventual' ])
{
	my $name = $options->[1];
	my $c = $old->cluster(@$options, set => ['multimaster.heartbeat_recv_timeout=5s']);

	$c->query(1, 'CREATE TABLE account (node int PRIMARY KEY, paid int); INSERT INTO account VALUES (1, 0), (2, 0), (3, 0);
		CREATE TABLE payment (id int PRIMARY KEY, receipt bigserial UNIQUE, node int REFERENCES account)');
	$c->sync;
	my @writers = map { start_writer($c, $_) } $c->nodes;
	writers_continue($c, "$name, release $old->{version}", $c->nodes);

	for my $node ($c->nodes)
	{
		$c->stop($node);
		writers_continue($c, "$name, node $node is down", grep { $_ != $node } $c->nodes);
		$new->start($c, $node);
		ok($c->wait_online, "$name: node $node is upgraded");
		writers_continue($c, $name, $c->nodes);
		for my $origin ($node, $node % 3 + 1)
		{
			# Until the extension is updated, DDL can lose a conflict.
			my $error;
			poll_until(sub { ($error = ($c->try($origin, "ALTER TABLE payment ADD c$node$origin int DEFAULT 1"))[1]) !~ /^40001/ });
			is($error, '', "$name: DDL on node $origin");
		}
	}

	is(($c->try(1, 'ALTER EXTENSION multimaster UPDATE'))[1], '', "$name: the extension is updated under load");
	writers_continue($c, "$name, updated", $c->nodes);
	my @errors = logged($c, '[^I]', $c->nodes);
	$c->query($_, "ALTER TABLE payment ADD c$_ int DEFAULT 1") for $c->nodes;
	writers_continue($c, "$name, after more DDL", $c->nodes);
	open my $stop, '>', "$c->{dir}.stop" or die $!;
	waitpid $_, 0 for @writers;
	is_deeply([ logged($c, '[^I]', $c->nodes) ], \@errors, "$name: DDL no longer causes errors");
	is_deeply([ map { slurp("$c->{dir}.writer$_") =~ /^\d+ (?!I|lost|08007|40001|40P01|57P0[13])(.*)/mg } $c->nodes ], [],
		"$name: the earlier errors were those of restarts and conflicts");

	my @acknowledged = logged($c, 'I', $c->nodes);
	my %possible = map { $_ => 1 } logged($c, '(?:I|lost|08007|57P01)', $c->nodes);
	$c->sync;
	for my $node ($c->nodes)
	{
		my %found = map { $_ => 1 } split /\n/, $c->query($node, 'SELECT id FROM payment');
		is_deeply([ grep { !$found{$_} } @acknowledged ], [], "$name: node $node has all @{[ scalar @acknowledged ]} acknowledged rows");
		is_deeply([ grep { !$possible{$_} } keys %found ], [], '... and none that was rolled back');
	}
	$c->everywhere_is('SELECT bool_and(paid = (SELECT count(*) FROM payment WHERE node = a.node)) FROM account a', 't',
		"$name: each transaction took effect once");
	$c->destroy;
}

done_testing;
