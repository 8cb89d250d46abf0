# Moved rows, logical messages and row checksums need version 3 of log entries, which release 1.5 cannot read.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use Test::More;

plan skip_all => why_not() if why_not();

my $old = MtmRelease->of('1.5');
my $new = MtmRelease->present;
my $c = $old->cluster(referee => 1);

sub upgrade
{
	my (@members) = @_;
	for my $member (@members)
	{
		$c->stop($member);
		$new->start($c, $member);
		$c->wait_online(1, 2, 'referee') or timed_out("waiting for $member");
	}
	return;
}

$c->query(1, 'CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE t2 PARTITION OF t FOR VALUES IN (2);
	CREATE TABLE rest PARTITION OF t DEFAULT; INSERT INTO t VALUES (1)');
my $work = "UPDATE t SET id = id + 1; SELECT pg_logical_emit_message(true, 'outbox', '<message>')";

upgrade(1);
$c->query(1, $work);
$c->everywhere_is('TABLE t', 2, 'a node of 1.5 applies a moved row');
is($c->count_in_entries(2, '<message>'), 0, 'and gets no message');
$c->query(1, 'CREATE TABLE plain (id int PRIMARY KEY, v int); INSERT INTO plain VALUES (1, 0), (2, 0)');
$c->query(1, 'UPDATE plain SET v = 1; DELETE FROM plain WHERE id = 2');
$c->everywhere_is('TABLE plain', '1|1', 'and no checksums');

# Composite values travel as text for it.  A name that the receiver does not know must not spoil the other fields.
$c->query(1, 'CREATE TYPE link AS (gone int, target regclass, note text, missing int); ALTER TYPE link DROP ATTRIBUTE gone;
	CREATE TABLE linked (id int PRIMARY KEY, one link, many link[])');
sub links_to
{
	my ($target) = @_;
	my $link = qq{ROW($target, 'a "b", (c) \\ {d}', NULL)::link};
	return "$link, array_fill($link, '{1,2}', '{0,1}') || ARRAY[NULL, ROW(NULL, '', 7)::link]";
}
my $linker = $c->session(1);
$linker->query('CREATE TEMP TABLE only_here ()');
my $number = $linker->query("SELECT 'only_here'::regclass::oid");
$linker->query(sprintf 'INSERT INTO linked VALUES (1, %s), (2, %s)', links_to("'plain'"), links_to("'only_here'"));
$c->everywhere_is("SELECT (one, many) = (@{[ links_to(q{'plain'}) ]}) FROM linked WHERE id = 1", 't', 'a name in a composite value is looked up');
$c->everywhere_is("SELECT (one, many) = (@{[ links_to($number) ]}) FROM linked WHERE id = 2", 't', 'and an unknown one arrives as its number');
$linker->query('DELETE FROM linked');
$linker->close;

# Release 1.5 does not send access keys, so a new leader must not rely on them yet.
$c->set_leader(1);
$c->query(1, 'CREATE TABLE parent (id int PRIMARY KEY, u int UNIQUE); CREATE TABLE child (id int REFERENCES parent);
	INSERT INTO parent SELECT g, g FROM generate_series(1, 17000) g');
$c->sync;
my $purge = $c->session(1);
$purge->query('BEGIN; DELETE FROM parent');
$c->query(2, 'INSERT INTO child VALUES (1)');
$c->sync;
is($purge->state('COMMIT'), '40001', 'a large purge conflicts with a child inserted by a node of 1.5');
$purge->close;

upgrade(2, 'referee');
$c->query(1, 'ALTER EXTENSION multimaster UPDATE');
$c->query(1, $work);
$c->everywhere_is('TABLE t', 3, 'the row moves after the update');
is($c->count_in_entries(2, '<message>'), 1, 'and the message is replicated');
$c->query(2, 'UPDATE plain SET v = 2');
$c->everywhere_is('SELECT v, (SELECT count(*) FROM mtm.differences) FROM plain', '2|0', 'rows from before the update match their checksums');

$c->query(1, 'SELECT mtm.drop_referee()');
$c->stop('referee');
$old->start($c, 'referee');
like(($c->try(1, 'SELECT mtm.add_referee()'))[1], qr/runs release 1\.5 of multimaster, which cannot read/, 'a new member of 1.5 is refused');

done_testing();
