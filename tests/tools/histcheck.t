# Shows that histcheck can be trusted: every broken history is flagged with the
# right name, and right ones pass.
#
# 1. The corpus in histories/: each file says what is to be found in it.
# 2. Random histories of a model database that keeps snapshot isolation with
#    session order: nothing may be found, write skew included.
# 3. Each pattern of the corpus, hidden in a random history: found by name.
# 4. Single facts of a random history changed; model databases that keep less
#    than snapshot isolation: found.
# 5. What can't be judged ends with exit code 2.

use strict;
use warnings;

use File::Basename qw(basename dirname);
use File::Temp qw(tempdir);
use JSON::PP;
use List::Util qw(max min sum0);
use Storable qw(dclone);
use Test::More;

my $here = dirname(__FILE__);
my $histcheck = "$here/histcheck";
my $dir = tempdir(CLEANUP => 1);
my $json = JSON::PP->new->canonical->allow_nonref;

# --- running the checker -------------------------------------------------

# Names of what was found (sorted), exit code, output
sub check_file
{
	my ($file, @args) = @_;
	my $out = qx{$histcheck @args '$file' 2>&1};
	my $code = $? & 127 ? -1 : $? >> 8;
	my @found = sort($out =~ /^([\w-]+) \d+$/mg);
	return (\@found, $code, $out);
}

sub check
{
	my ($history, @args) = @_;
	my $file = "$dir/history.json";
	open my $f, '>', $file or die "$file: $!";
	print $f $json->encode($_), "\n" for @$history;
	close $f;
	return check_file($file, @args);
}

sub is_found
{
	my ($result, $expected, $what) = @_;
	my ($found, $code, $out) = @$result;
	my $ok = "@$found" eq "@$expected" && $code == (@$expected ? 1 : 0);
	ok($ok, $what) or diag("expected: @$expected\n$out");
	return $ok;
}

sub contains
{
	my ($result, $wanted, $what) = @_;
	my ($found, $code, $out) = @$result;
	my $ok = $code == 1 && grep { my $f = $_; grep { $_ eq $f } @$wanted } @$found;
	ok($ok, $what) or diag("expected one of: @$wanted\n$out");
	return $ok;
}

# --- the model database --------------------------------------------------

# A history of $count transactions.  Modes:
#	si			snapshot isolation with session order
#	statement	every read has a snapshot of its own
#	blind		a snapshot, but conflicting writes are not refused
#	fork		a snapshot that may lack one commit in its middle
#	forgetful	a session may go back to an older snapshot
sub make_history
{
	my ($seed, $count, $mode) = @_;
	srand($seed);
	my @commits;				# each: { key => [values] }
	my (%snapshot_of, %next_value, @history);
	my $clock = 0;
	my $keys = 8;

	# What a snapshot shows of a key
	my $read = sub {
		my ($key, $upto, $without) = @_;
		return [ map { $_ != $without && $commits[$_]{$key} ? @{ $commits[$_]{$key} } : () }
				0 .. $upto - 1 ];
	};

	for (1 .. $count)
	{
		my $p = 1 + int rand 9;
		my $oldest = $mode eq 'forgetful' ? 0 : ($snapshot_of{$p} // 0);
		my $snapshot = max($oldest, @commits - int rand 6, 0);
		my $without = $mode eq 'fork' && $snapshot > 3 ? $snapshot - 2 : -1;
		my (%appends, @ops);
		my $start = ++$clock;

		# A session sees what it committed itself
		$without = -1 if $without >= 0 && $commits[$without]{session} == $p;
		for (1 .. 1 + int rand 4)
		{
			my $key = int rand $keys;
			if (rand() < 0.5)
			{
				my $value = ++$next_value{$key};
				push @{ $appends{$key} }, $value;
				push @ops, [ 'a', $key, $value ];
			}
			else
			{
				my $upto = $mode eq 'statement' || $appends{$key} && $mode eq 'blind' ?
					@commits : $snapshot;
				push @ops, [ 'r', $key,
					[ @{ $read->($key, $upto, $without) }, @{ $appends{$key} // [] } ] ];
			}
			# Others commit meanwhile
			if ($mode eq 'statement' && rand() < 0.3)
			{
				my ($k1, $k2) = (int rand $keys, int rand $keys);
				next if $appends{$k1} || $appends{$k2} || $k1 == $k2;
				my @values = (++$next_value{$k1}, ++$next_value{$k2});
				my ($q, $t) = (100 + $_ % 3, ++$clock);
				push @commits, { $k1 => [ $values[0] ], $k2 => [ $values[1] ], session => $q };
				push @history, { p => 1000 + $clock, node => 1, t => 'ok', s => $t, e => ++$clock,
					ops => [ [ 'a', $k1, $values[0] ], [ 'a', $k2, $values[1] ] ] };
			}
		}
		my $outcome = 'ok';
		if ($mode ne 'statement' && $mode ne 'blind')
		{
			for my $c ($snapshot .. $#commits, $without >= 0 ? $without : ())
			{
				$outcome = 'fail' if grep { $commits[$c]{$_} } keys %appends;
			}
		}
		$outcome = 'info' if $outcome eq 'ok' && rand() < 0.05;
		if ($outcome eq 'ok' || ($outcome eq 'info' && rand() < 0.5))
		{
			push @commits, { %appends, session => $p } if %appends;
			$snapshot_of{$p} = max($snapshot, %appends && $outcome eq 'ok' ? scalar @commits : 0)
				if $outcome eq 'ok';
		}
		push @history, { p => $p, node => 1 + $p % 3, t => $outcome, s => $start, e => ++$clock,
			ops => \@ops };
	}
	for my $node (1 .. 3)
	{
		push @history, { final => JSON::PP::true, node => $node, t => 'ok',
			ops => [ map { [ 'r', $_, $read->($_, scalar @commits, -1) ] } 0 .. $keys - 1 ] };
	}
	return \@history;
}

sub clients { return grep { !$_->{final} } @{ $_[0] } }
sub finals { return grep { $_->{final} } @{ $_[0] } }

sub lists_of
{
	my ($history, $key) = @_;
	return map { $_->[2] } grep { $_->[0] eq 'r' && $_->[1] == $key } map { @{ $_->{ops} } } @$history;
}

sub pick { return $_[ rand @_ ] }

# --- 1. the corpus -------------------------------------------------------

my @corpus;
for my $file (sort glob "$here/histories/*.json")
{
	open my $f, '<', $file or die "$file: $!";
	my @lines = map { $json->decode($_) } <$f>;
	close $f;
	my $meta = (shift @lines)->{meta};
	push @corpus, { name => basename($file, '.json'), lines => \@lines, %$meta,
		args => $meta->{args} // [] };
	is_found([ check_file($file, @{ $corpus[-1]{args} }) ], $meta->{expect},
		"corpus: $corpus[-1]{name}: $meta->{why}");
}
cmp_ok(scalar(grep { @{ $_->{expect} } } @corpus), '>=', 20, 'the corpus has broken histories');

# --- 2. right histories --------------------------------------------------

my $seeds = $ENV{HISTCHECK_SEEDS} // 40;
my $failed = 0;
for my $seed (1 .. $seeds)
{
	my $history = make_history($seed, 300, 'si');
	for my $level ('rr', 'rc')
	{
		my ($found, $code, $out) = check($history, '--level', $level);
		next if $code == 0 && !@$found;
		$failed++;
		diag("seed $seed, level $level:\n$out");
	}
}
is($failed, 0, "$seeds random histories under snapshot isolation pass");

# --- 3. patterns hidden in random histories ------------------------------

my $seed = 1000;
for my $pattern (@corpus)
{
	my $wrong = 0;
	for (1 .. 3)
	{
		my $history = make_history(++$seed, 120, 'si');
		my $lines = dclone($pattern->{lines});

		# Keys, sessions and times of its own
		for my $txn (@$lines)
		{
			$_->[1] += 500 for @{ $txn->{ops} };
			next if $txn->{final};
			$txn->{p} += 500;
			$txn->{$_} += 1_000_000 for 's', 'e';
		}
		my @final = finals($lines);
		for my $state (finals($history))
		{
			my ($own) = grep { $_->{node} == $state->{node} } @final;
			push @{ $state->{ops} }, @{ ($own // $final[0])->{ops} };
		}
		my $place = 0;
		for my $txn (clients($lines))
		{
			$place = $place + int rand(121 - $place);
			splice @$history, $place++, 0, $txn;
		}
		my ($found, $code, $out) = check($history, @{ $pattern->{args} });
		next if "@$found" eq "@{ $pattern->{expect} }";
		$wrong++;
		diag("seed $seed:\n$out");
	}
	is($wrong, 0, "hidden: $pattern->{name}");
}

# --- 4. changed facts, weaker databases ----------------------------------

# Each takes a history, changes it, and returns false when it found no place to.
my %changes = (
	'G1a' => sub {
		my ($history) = @_;
		my @candidates = grep {
			my $txn = $_;
			$txn->{t} eq 'ok' && grep { $_->[0] eq 'a' } @{ $txn->{ops} }
		} clients($history);
		pick(@candidates)->{t} = 'fail';
	},
	'lost-acknowledged-write' => sub {
		my ($history) = @_;
		my @candidates;
		for my $txn (grep { $_->{t} eq 'ok' } clients($history))
		{
			my @appends = grep { $_->[0] eq 'a' } @{ $txn->{ops} };
			my %read = map { $_->[1] => 1 } grep { $_->[0] eq 'r' } @{ $txn->{ops} };
			push @candidates, grep { !$read{ $_->[1] } } @appends;
		}
		my (undef, $key, $value) = @{ pick(@candidates) };
		@$_ = grep { $_ != $value } @$_ for lists_of($history, $key);
		return 1;
	},
	'divergence' => sub {
		my ($history) = @_;
		my ($node) = (finals($history))[ rand 3 ];
		pop @{ pick(grep { @{ $_->[2] } } @{ $node->{ops} })->[2] };
	},
	'duplicate' => sub {
		my ($history) = @_;
		my @lists = grep { @$_ } map { lists_of([ grep { $_->{t} eq 'ok' } @$history ], $_) } 0 .. 7;
		my $list = pick(@lists);
		splice @$list, int rand(1 + @$list), 0, pick(@$list);
		return 1;
	},
	'garbage-read' => sub {
		my ($history) = @_;
		my $state = pick(finals($history));
		push @{ pick(@{ $state->{ops} })->[2] }, 999_999;
	},
	'incompatible-order' => sub {
		my ($history) = @_;
		my $state = pick(finals($history));
		my $list = pick(grep { @$_ > 1 } map { $_->[2] } @{ $state->{ops} });
		@$list[ 0, 1 ] = @$list[ 1, 0 ];
		return 1;
	},
	'internal' => sub {
		my ($history) = @_;
		for my $txn (grep { $_->{t} eq 'ok' } clients($history))
		{
			my %appended;
			for my $op (@{ $txn->{ops} })
			{
				$appended{ $op->[1] } = 1 if $op->[0] eq 'a';
				return defined pop @{ $op->[2] } if $op->[0] eq 'r' && $appended{ $op->[1] };
			}
		}
		return 0;
	});
for my $kind (sort keys %changes)
{
	my ($tried, $missed) = (0, 0);
	for (1 .. 5)
	{
		my $history = make_history(++$seed, 200, 'si');
		next unless $changes{$kind}->($history);
		$tried++;
		my ($found, $code, $out) = check($history);
		next if grep { $_ eq $kind } @$found;
		$missed++;
		diag("seed $seed:\n$out");
	}
	ok($tried > 0 && $missed == 0, "changed: $kind ($tried histories)");
}

my %weaker = (
	statement => [ 'G-single', 'G-nonadjacent', 'internal' ],
	blind => [ 'lost-update', 'G-single' ],
	fork => [ 'G-single', 'G-nonadjacent', 'G-nonadjacent-session', 'G-single-session' ],
	forgetful => ['G-single-session']);
for my $mode (sort keys %weaker)
{
	for (1 .. 3)
	{
		my $history = make_history(++$seed, 400, $mode);
		contains([ check($history) ], $weaker{$mode}, "database that is $mode, seed $seed");
		is_found([ check($history, '--level', 'rc') ], [], '... is right under read committed')
			if $mode eq 'statement' || $mode eq 'forgetful';
	}
}

# --- 5. what can't be judged ---------------------------------------------

my %txn = (p => 1, node => 1, t => 'ok', s => 1, e => 2);
my %final = (final => JSON::PP::true, node => 1, t => 'ok');
my %hopeless = (
	'nothing committed' => [ { %txn, t => 'fail', ops => [ [ 'a', 1, 1 ] ] }, { %final, ops => [] } ],
	'no end state' => [ { %txn, ops => [ [ 'a', 1, 1 ] ] } ],
	'unknown outcome word' => [ { %txn, t => 'okay', ops => [] } ],
	'unknown operation' => [ { %txn, ops => [ [ 'w', 1, 1 ] ] } ],
	'value appended twice' => [ { %txn, ops => [ [ 'a', 1, 1 ], [ 'a', 1, 1 ] ] } ],
	'key that is a string' => [ { %txn, ops => [ [ 'a', 'x', 1 ] ] } ],
	'two end states of a node' => [ { %txn, ops => [ [ 'a', 1, 1 ] ] },
		{ %final, ops => [ [ 'r', 1, [1] ] ] }, { %final, ops => [ [ 'r', 1, [1] ] ] } ],
	'session that overlaps itself' => [ { %txn, ops => [] }, { %txn, ops => [] }, { %final, ops => [] } ],
	'end before start' => [ { %txn, s => 3, ops => [] } ]);
for my $what (sort keys %hopeless)
{
	my (undef, $code, $out) = check($hopeless{$what});
	is($code, 2, "can't be judged: $what") or diag($out);
}
my (undef, $code) = check($hopeless{'no end state'}, '--no-final');
is($code, 0, 'without end states when that is asked for');

open my $f, '>', "$dir/cut.json" or die $!;
print $f '{"p":1,"node":1,"t":"ok","s":1,"e":2,"ops":[["a",1';
close $f;
(undef, $code) = check_file("$dir/cut.json");
is($code, 2, "can't be judged: cut line");

is_found([ check_file("$here/histories/$_.json", '--level', 'ser') ], ['G2'], "$_ is not serializable")
	for 'write-skew', 'write-skew-of-three';
is_found([ check_file("$here/histories/clean.json", '--level', 'ser') ], [], 'the clean history is');

done_testing();
