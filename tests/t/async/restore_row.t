# mtm.restore_row() brings back exactly the row that a conflict has discarded.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster;
use Test::More;

my $c = MtmCluster->new(nodes => 2, mode => 'eventual');
my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
my ($one, $two) = map { $c->session($_) } $c->nodes;

$one->query(q{CREATE TABLE "a t" (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, gone int, mail text UNIQUE, "j'" jsonb,
	a text[], f float8, i interval, twice float8 GENERATED ALWAYS AS (f * 2) STORED); ALTER TABLE "a t" DROP gone;
	CREATE TABLE account (id int PRIMARY KEY, note text, n int NOT NULL); SELECT mtm.set_delta_column('account', 'n');
	INSERT INTO account VALUES (1, '', 0); CREATE ROLE watcher IN ROLE pg_read_all_data});
$c->sync;
my $values = q{SELECT "j'", a, f, i, twice FROM "a t" WHERE id = 2};
$c->pause_appliers;
$one->query(q{INSERT INTO "a t" OVERRIDING SYSTEM VALUE VALUES (1, 'ann'); UPDATE account SET note = 'earlier', n = n + 1});
$two->query(q{INSERT INTO "a t" OVERRIDING SYSTEM VALUE VALUES (2, 'ann', 'null', '[3:4]={NULL,"''x"}', 0.1::float8 + 0.2, '-1 day +2 hours');
	UPDATE account SET note = 'later', n = n + 2});
my $written = $two->query($values);
kill 'CONT', @exchange;
$c->everywhere_is('SELECT id FROM "a t"', '1', 'the conflict costs a row');

my $find = "SELECT id FROM mtm.discarded_rows WHERE relname = 'a t' AND discarded_row ->> 'id' = '2' LIMIT 1";
my ($there, $elsewhere) = $one->query($find) ne '' ? ($one, $two) : ($two, $one);
my $id = $there->query($find);
my $restore = qq{SELECT mtm.restore_row('$id', '{"mail": "ann2"}')};
is($elsewhere->state($restore), 'P0002', 'the id means nothing on another node');
is($there->state("SELECT mtm.restore_row('$id')"), '23505', 'the contested value is still taken');
is($there->state(qq{SELECT mtm.restore_row('$id', '{"male": 1}')}), '42703', 'a misspelled column');
is($there->state("SELECT mtm.restore_row('$id', '[]')"), '22023', 'changes that are no object');
is($there->state('SELECT mtm.restore_row(NULL)'), '22004', 'no id');
is($there->state("SET ROLE watcher; $restore"), '42501', 'reading the history does not allow writing the table');
$there->query("RESET ROLE; SET array_nulls = off; SET intervalstyle = sql_standard; $restore");
$c->everywhere_is($values, $written, 'with another unique value, the row is back as it was written');

$restore = "SELECT mtm.restore_row(id, overwrite => %s) FROM mtm.discarded_rows WHERE relname = 'account'";
is($two->state(sprintf $restore, 'false'), '23505', 'the winner is not overwritten by default');
$two->query(sprintf $restore, 'true');
$c->everywhere_is('SELECT note, n FROM account', 'earlier|3', 'on request it is, except for the sum');

done_testing();
