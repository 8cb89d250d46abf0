# Two transactions with DDL on one node: the second to commit means the same on all nodes, or gets 40001.
# Those that have nothing to do with each other both pass.  With precedence, they do not wait for each other.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster qw(run_program);
use Test::More;

my $c = MtmCluster->new(undisturbed => 1, nodes => 3, override => ['share_unlogged_tables=off']);
my ($first, $second) = map { $c->session(1, setup => ['SET search_path = new, a, b']) } 1, 2;
my $watcher = $c->session(1);

$c->query(1, 'CREATE ROLE r');

sub furnish
{
	$c->query(1, <<'SQL');
DROP SCHEMA IF EXISTS new, a, b, other, moved CASCADE;
CREATE SCHEMA a; CREATE SCHEMA b; CREATE SCHEMA other;
CREATE TABLE b.t (id int PRIMARY KEY, v int);
INSERT INTO b.t VALUES (1, 1), (2, 2);
CREATE TABLE b."Two words" (id int);
CREATE TABLE other.t (id int);
CREATE TABLE a.spare (id int);
CREATE TABLE b.parts (id int) PARTITION BY LIST (id);
CREATE FUNCTION b.f(numeric) RETURNS int LANGUAGE sql IMMUTABLE RETURN 1;
SQL
	return;
}

sub nodes_are_alike
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	$c->sync;
	my @dumps = map { (run_program('pg_dump', '-N', 'mtm', '-d', $c->uri($_)))[1] =~ s/^(?:\\(?:un)?restrict|SELECT pg_catalog.setval).*//gmr } 1, 2;
	like($dumps[0], qr/dump complete/, 'a dump');
	return is($dumps[1], $dumps[0], $name);
}

my $swap = 'ALTER TABLE t RENAME TO former; CREATE TABLE b.t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (5, 5)';

# What commits first, what ran before that was visible, and what it is told
my @cases = (
	[ 'CREATE TABLE a.t (id int)', 'DROP TABLE t', 40001 ],
	[ 'CREATE TABLE a.t (id int)', 'ALTER TABLE T ADD z int', 40001 ],
	[ 'CREATE TABLE a."Two words" (id int)', 'DROP TABLE "Two words"', 40001 ],
	[ 'ALTER TABLE a.spare RENAME TO t', 'DROP TABLE t', 40001 ],
	[ 'ALTER TABLE other.t SET SCHEMA a', 'DROP TABLE t', 40001 ],
	[ 'ALTER SCHEMA other RENAME TO new', 'DROP TABLE t', 40001 ],
	[ 'CREATE SCHEMA new', 'CREATE TABLE x (id int)', 40001 ],
	[ 'CREATE TABLE b.x (id int)', 'DROP TABLE IF EXISTS x, t', 40001 ],
	[ 'CREATE TABLE a.t (id int)', q{CREATE TABLE x (id int DEFAULT 't'::regclass::int)}, 40001 ],
	[ 'CREATE FUNCTION b.f(int) RETURNS int LANGUAGE sql RETURN 2', 'CREATE VIEW v AS SELECT f(1)', 40001 ],
	[ 'CREATE OPERATOR b.+ (RIGHTARG = numeric, FUNCTION = f)', 'CREATE VIEW v AS SELECT 1', 40001 ],
	[ 'CREATE VIEW v AS SELECT f(1)', 'DROP FUNCTION f CASCADE', 40001 ],
	[ 'CREATE INDEX ON t (v)', 'CREATE TABLE x (LIKE t INCLUDING INDEXES)', 40001 ],
	[ 'CREATE TABLE b.x (id int)', 'GRANT SELECT ON ALL TABLES IN SCHEMA b TO r', 40001 ],
	[ 'ALTER DEFAULT PRIVILEGES IN SCHEMA b GRANT SELECT ON TABLES TO r', 'CREATE TABLE b.x (id int)', 40001 ],
	[ $swap, 'ALTER TABLE t ADD z float8 DEFAULT random()', 40001 ],

	# it waits for the table's lock, and then finds another one than before
	[ 'ALTER TABLE t SET UNLOGGED; INSERT INTO t VALUES (7, 7)', 'ALTER TABLE t SET LOGGED', '' ],
	[ 'ALTER TABLE t DROP v', 'ALTER TABLE t ADD IF NOT EXISTS v float8 DEFAULT random()', '' ],
	[ 'CREATE TABLE b.part PARTITION OF parts DEFAULT; INSERT INTO parts VALUES (1)', 'ALTER TABLE parts ADD z float8 DEFAULT random()', '' ],

	# as a parallel pg_restore, or migrations of two tenants
	[ 'CREATE INDEX one ON b.t (v)', 'CREATE INDEX two ON b.t (v, id)', '' ],
	[ 'ALTER TABLE ONLY other.t ADD CONSTRAINT t_pkey PRIMARY KEY (id)', 'ALTER TABLE ONLY a.spare ADD FOREIGN KEY (id) REFERENCES b.t', '' ],
	[ 'CREATE TABLE other.users (id serial PRIMARY KEY, name text); GRANT SELECT ON other.users TO r',
		'CREATE TABLE users (id serial PRIMARY KEY, name text)', '' ],
	[ 'DROP SCHEMA other CASCADE', 'ALTER TABLE t ADD z int', '' ],
	# it has nothing to do, and does not travel
	[ 'CREATE TABLE a.t (id int)', 'CREATE TABLE IF NOT EXISTS b.t (id int); CREATE SEQUENCE s', '' ]);

for my $case (@cases)
{
	my ($committed, $overtaken, $expected) = @$case;

	for my $precedence (0, 1)
	{
		furnish();
		$_->query('BEGIN' . '; SET LOCAL multimaster.ddl_precedence = on; SET LOCAL multimaster.ddl_fence_timeout = 0' x $precedence)
			for $first, $second;
		$first->query($committed);
		$second->send($overtaken);
		if ($precedence)
		{
			1 while $second->is_busy(0.02) && $watcher->query("SELECT pg_blocking_pids($second->{backend}) = '{}'") eq 't';
		}
		my $has_waited = !$precedence && $second->is_busy(0.1);
		$first->query('COMMIT');

		# a statement that has waited for the first transaction has not been overtaken
		like($second->received_state . $second->state('COMMIT'), $has_waited ? qr/^(?:$expected)?$/ : qr/^$expected$/,
			"$overtaken, after $committed" . ', with precedence' x $precedence);
		nodes_are_alike('the nodes are alike');
	}
}

# What was visible before a statement began is no reason
furnish();
$second->query($_) for 'BEGIN', 'CREATE SEQUENCE s';
$first->query('CREATE TABLE a.t (id int)');
$second->query('DROP TABLE t');
is($second->state('COMMIT'), '', 'a statement that has seen what was committed');
nodes_are_alike('means the same everywhere');

done_testing;
