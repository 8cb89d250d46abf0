# Random utility statements by random roles on all nodes: no node leaves, and the nodes
# stay the same.  The seed repeats the statements, not how they meet.
#
#	MTM_TEST_STATEMENTS=10000 MTM_TEST_SEED=7 prove ddl/random_statements.t

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster qw($SEED poll_until run_program);
use MtmSession;
use MtmStatements;
use Test::More;

my $total = $ENV{MTM_TEST_STATEMENTS} // 500;
my $between = 250;		# statements from one look at the nodes to the next
my @roles = qw(chief keeper maker alice);
my $SETTINGS = q(SET client_min_messages = error; SET lock_timeout = '2s'; SET statement_timeout = '20s');

# Unequal limits: what one accepts, all carry out
my $c = MtmCluster->new(nodes => 3, set => [ 'max_prepared_transactions=5', 'allow_in_place_tablespaces=on', 'max_connections=60' ]);
for ([ 2, 'max_stack_depth', '512kB' ], [ 2, 'temp_file_limit', '100kB' ], [ 3, 'statement_timeout', '100ms' ], [ 3, 'work_mem', '64kB' ])
{
	my ($node, $name, $value) = @$_;
	$c->query($node, $_) for "ALTER SYSTEM SET $name = '$value'", 'SELECT pg_reload_conf()';
}
note("$total statements");

# (a long name leaves one space to the next)
my @commands = $c->session(1)->query('\h') =~ s/CONFIGURATION\K /  /gr =~ /(?<= {2})((?:[A-Z]+ )*[A-Z]+)\b/g;
cmp_ok(scalar @commands, '>', 150, 'psql lists the commands');
is(join(', ', MtmStatements::not_covered(@commands)), '', 'there is a statement for each');

# As nobody's default settings make it
sub repair
{
	my ($node, @sql) = @_;
	my $s = MtmSession->new($c->uri($node) . " options='-c role=none -c search_path=public -c session_replication_role=origin -c default_transaction_read_only=off -c lock_timeout=0 -c statement_timeout=0'");
	return map { $s->send($_); [ $s->receive ] } @sql;
}

# Roles and functions that later statements want; what is there stays as it is
sub furnish
{
	repair(1, map({ "CREATE ROLE $_" } @roles),
		'ALTER ROLE chief SUPERUSER LOGIN', 'ALTER ROLE keeper LOGIN CREATEDB', 'ALTER ROLE maker LOGIN CREATEROLE', 'ALTER ROLE alice LOGIN',
		map({ "ALTER ROLE $_ CONNECTION LIMIT -1 VALID UNTIL 'infinity'" } @roles), map({ ("ALTER ROLE $_ RESET ALL", "ALTER ROLE $_ IN DATABASE mydb RESET ALL") } @roles, 'postgres'),
		'ALTER DATABASE mydb RESET ALL', ($c->is_standard ? "SELECT mtm.set_consistency('strict-leased')" : ()),
		'ALTER DATABASE mydb OWNER TO keeper', 'GRANT CONNECT ON DATABASE mydb TO PUBLIC',
		map({ ("CREATE SCHEMA $_", "GRANT ALL ON SCHEMA $_ TO PUBLIC") } qw(public a b)),
		'DROP EVENT TRIGGER IF EXISTS ev0',
		'CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.n = coalesce(NEW.n, 0) + 1; RETURN NEW; END $$',
		'CREATE FUNCTION also() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO public.touched DEFAULT VALUES; RETURN NULL; END $$',
		'CREATE TABLE touched (id bigserial PRIMARY KEY, at timestamptz DEFAULT clock_timestamp())', 'GRANT ALL ON touched, touched_id_seq TO PUBLIC',
		'CREATE FUNCTION etf() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM tg_tag; END $$',
		q(CREATE FUNCTION etfail() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN IF random() < 0.3 THEN RAISE 'not today'; END IF; END $$),
		map({ ("CREATE TABLE $_ (id serial PRIMARY KEY, n int, s text)", "GRANT ALL ON $_ TO PUBLIC") } qw(t0 t1 t2 a.t0 b.t1)),
		'ALTER TABLE t0 OWNER TO alice', 'ALTER TABLE t1 OWNER TO maker', 'ALTER TABLE t2 OWNER TO keeper',
		q(CREATE TYPE co0 AS (id int, n int, s text)), q(CREATE TYPE en0 AS ENUM ('red', 'yellow')), 'CREATE DOMAIN do0 AS int',
		'CREATE FUNCTION f0(int) RETURNS int IMMUTABLE LANGUAGE sql AS $$ SELECT $1 $$', 'CREATE FUNCTION a.f0(int) RETURNS int LANGUAGE sql AS $$ SELECT 2 $$',
		'CREATE VIEW v0 AS SELECT id, n FROM t2', 'CREATE MATERIALIZED VIEW m0 AS SELECT id, n FROM t2', 'CREATE SEQUENCE s0', 'CREATE INDEX i0 ON t0 (n)',
		'CREATE TABLE p0 (id int, n int, s text) PARTITION BY RANGE (id)',
		'CREATE FUNCTION etwrite() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO public.touched DEFAULT VALUES; END $$');
	return;
}

sub dump_of
{
	my ($node, @command) = @_;
	local $ENV{PGOPTIONS} = '-c role=none -c default_transaction_read_only=off -c statement_timeout=0 -c datestyle=ISO';
	my ($code, $text) = run_program(@command, $c->uri($node));
	return $code == 0 ? join('', sort grep { !/^--|^$|^\\(?:un)?restrict / } split /^/, $text) : "exit code $code: $text";
}

# What was done since the last look, to tell who did harm
my @story;

sub look
{
	my ($name) = @_;
	my $states;
	my $online = poll_until(sub {
		$states = join(', ', map { join('', @{ (repair($_, 'SELECT status FROM mtm.status()'))[0] }) } $c->nodes);
		return $states eq 'online, online, online';
	});
	my $fine = ok($online, "all nodes are online $name") || diag($states);
	repair(1, q(ROLLBACK PREPARED 'x0'));
	furnish();
	for my $node ($c->nodes)
	{
		my ($answer) = repair($node, "CREATE TABLE only_$node (id int PRIMARY KEY); DROP TABLE only_$node");
		$fine = 0 unless is($answer->[1], '', "node $node makes and drops a table");
	}
	# what a REINDEX CONCURRENTLY that failed has left on one node, as in PostgreSQL
	for my $node ($c->nodes)
	{
		my ($left) = repair($node, q(SELECT string_agg('DROP INDEX ' || indexrelid::regclass, '; ') FROM pg_index WHERE NOT indisvalid));
		repair($node, split /; /, $left->[0]);
	}
	$c->sync;
	# tablespaces are each node's own
	for my $command ([ 'pg_dump', '-s', '--no-tablespaces', '-d' ], [ 'pg_dumpall', '-g', '--no-tablespaces', '-d' ])
	{
		my $first = dump_of(1, @$command);
		unlike($first, qr/^exit code/, "@$command works") or $fine = 0;
		for my $node (2, 3)
		{
			my $other = dump_of($node, @$command);
			next if is($other eq $first, 1, "$command->[0] is the same on node $node");
			$fine = 0;
			my %there = map { $_ => 1 } split /^/, $other;
			my %here = map { $_ => 1 } split /^/, $first;
			diag('only on node 1: ', grep { !$there{$_} } sort keys %here);
			diag("only on node $node: ", grep { !$here{$_} } sort keys %there);
		}
	}
	$fine = 0 unless $c->is_identical($name);
	diag(join "\n", 'what was done:', @story) unless $fine;
	@story = ();
	return $fine;
}

furnish();
my $next = MtmStatements->new(seed => $SEED, roles => [ @roles, 'bob', 'postgres' ], new_roles => [ 'bob' ]);
my (%busy, %states);
my $done = 0;

sub finish
{
	my ($name) = @_;
	my ($session, $sql) = @{ delete $busy{$name} };
	my (undef, $error) = eval { $session->receive };
	$error = "no answer: $@" if $@;
	push @story, "$name: $sql -- " . ($error =~ s/\n.*//sr || 'done');
	my $state = $error =~ /^(\w{5}): / ? $1 : $error eq '' ? 'done' : 'lost';
	$states{$state}++;
	diag($story[-1]) if $error =~ /^(?:XX|no answer|lost.*PANIC)/;
	return $state eq 'lost' || rand() < 0.1 ? undef : $session;
}

my %open;
for my $upto (map { $_ * $between } 1 .. $total / $between)
{
	while ($done < $upto)
	{
		my $sql = $next->statement;
		my $node = 1 + int(rand 3);
		my $role = (@roles, 'postgres')[ rand(@roles + 1) ];
		my $name = "$role\@$node";
		if ($busy{$name}) { $open{$name} = finish($name) }
		if (keys %busy >= 4)
		{
			my ($ready) = grep { !$busy{$_}[0]->is_busy } sort keys %busy;
			$ready //= (sort keys %busy)[0];
			$open{$ready} = finish($ready);
		}
		$open{$name} //= eval { MtmSession->new($c->uri($node) . " user=$role", setup => [ split /; /, $SETTINGS ]) };
		if (!$open{$name}) { $states{'not let in'}++; $done++; next }
		$open{$name}->send("$sql\n;\nROLLBACK");
		$busy{$name} = [ $open{$name}, $sql ];
		$done++;
	}
	$open{$_} = finish($_) for sort keys %busy;
	%open = ();
	last unless look("after $done statements");
}
diag(join ', ', map { "$_ $states{$_}" } sort { $states{$b} <=> $states{$a} } keys %states);
cmp_ok($states{done}, '>', $done / 10, 'many of the statements succeed');

done_testing();
