# An asynchronous cluster of release 1.5 crashes with conflicting journals that no node has merged, and starts with the
# present build.  Those journals are merged by the rules of their release, because a part of them may have been already.
# The new rules apply once the extension is updated.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../t";
use MtmCluster;
use MtmRelease qw(why_not);
use MtmStopped;
use Test::More;

plan skip_all => why_not('1.5') if why_not('1.5');

my $new = MtmRelease->present;
my $c = MtmRelease->of('1.5')->cluster(nodes => 3, mode => 'eventual');

# Each round has its own rows, with the number of the round in column r
$c->query(1, <<'SQL');
CREATE EXTENSION bdr;
CREATE TABLE edited (r int PRIMARY KEY, a int, b int);
CREATE TABLE signup (r int, id int, mail text, PRIMARY KEY (r, id), UNIQUE (r, mail));
CREATE TABLE renamed (LIKE signup INCLUDING ALL);
CREATE TABLE parent (r int, id int, PRIMARY KEY (r, id));
CREATE TABLE restricting (r int PRIMARY KEY, parent int, FOREIGN KEY (r, parent) REFERENCES parent ON DELETE RESTRICT);
CREATE TABLE cascading (r int PRIMARY KEY, parent int, FOREIGN KEY (r, parent) REFERENCES parent ON DELETE CASCADE);
CREATE TABLE counter (r int, id int, n int NOT NULL, twice int GENERATED ALWAYS AS (2 * n) STORED, PRIMARY KEY (r, id));
SELECT mtm.set_delta_column('counter', 'n');
INSERT INTO edited SELECT r, 0, 0 FROM generate_series(1, 2) r;
INSERT INTO parent SELECT r, id FROM edited, generate_series(1, 2) id;
INSERT INTO renamed SELECT r, id, 'old' || id FROM parent;
INSERT INTO counter SELECT r, 1, 100 FROM edited;
CREATE TABLE stock (id int PRIMARY KEY, n int NOT NULL, twice int GENERATED ALWAYS AS (2 * n) STORED CHECK (twice >= 0));
SELECT mtm.set_delta_column('stock', 'n');
INSERT INTO stock VALUES (1, 4);
CREATE TABLE link (a int NOT NULL UNIQUE);
INSERT INTO link VALUES (1), (2);
CREATE TABLE cash AS SELECT 1::money AS id;
ALTER TABLE cash ADD PRIMARY KEY (id);
CREATE TABLE owner (id int PRIMARY KEY, mail text UNIQUE, name text);
INSERT INTO owner VALUES (0, NULL, 'nobody'), (1, 'a', 'first'), (2, 'b', 'second');
CREATE TABLE pet (id int PRIMARY KEY, owner int REFERENCES owner ON DELETE SET NULL, CHECK (owner IS NOT NULL OR id = 1));
CREATE TABLE car (id int PRIMARY KEY, owner int DEFAULT 0 REFERENCES owner ON DELETE SET DEFAULT);
CREATE TABLE debt (id int PRIMARY KEY, owner int REFERENCES owner);
SQL

# Returns the process IDs of the exchange processes, which are left stopped
sub write_conflicts
{
	my ($r) = @_;
	$c->sync;
	my @exchange = map { $c->worker_pid($_, 'applier') } $c->nodes;
	kill 'STOP', @exchange;
	$c->query(1, "UPDATE edited SET a = 1 WHERE r = $r; UPDATE renamed SET mail = 'new' WHERE r = $r AND id = 1");
	$c->query(2, "UPDATE edited SET b = 2 WHERE r = $r; DELETE FROM parent WHERE r = $r");
	$c->query(3, "UPDATE renamed SET mail = 'new' WHERE r = $r AND id = 2;
		INSERT INTO restricting VALUES ($r, 1); INSERT INTO cascading VALUES ($r, 2)");
	$c->query($_, "INSERT INTO signup VALUES ($r, $_, 'same');
		INSERT INTO counter VALUES ($r, 1, 5), ($r, 2, 5) ON CONFLICT (r, id) DO UPDATE SET n = counter.n + 5") for $c->nodes;
	is(join(' ', map { $c->query($_, "SELECT n FROM counter WHERE r = $r AND id = 1") } $c->nodes), '105 105 105',
		"round $r: nothing is merged yet");
	return @exchange;
}

sub check_common_rules
{
	my ($r) = @_;
	$c->everywhere_is("SELECT id FROM signup WHERE r = $r", 1, "round $r: of three inserts of a unique value, the lowest key stays");
	$c->everywhere_is("SELECT p.id, a.parent, b.parent FROM parent p FULL JOIN restricting a USING (r) FULL JOIN cascading b USING (r) WHERE r = $r",
		'1|1|', "round $r: RESTRICT restores the parent, and CASCADE deletes the child");
	return;
}

write_conflicts(1);
$c->query(1, "DELETE FROM owner WHERE id > 0; INSERT INTO owner VALUES (3, 'b', 'third')");
$c->query(2, 'INSERT INTO pet VALUES (1, 1), (2, 1); INSERT INTO car VALUES (1, 1); INSERT INTO debt VALUES (1, 2)');
$c->kill($_) for $c->nodes;
start_upgraded($c);

check_common_rules(1);
$c->everywhere_is('SELECT a, b FROM edited WHERE r = 1', '0|2', 'old rules: one update wins the whole row');
$c->everywhere_is('SELECT id, mail FROM renamed WHERE r = 1', '1|new',
	'old rules: losing a unique value deletes the row');
$c->everywhere_is('SELECT n, twice FROM counter WHERE r = 1 ORDER BY id', "115|210\n5|10",
	'old rules: updates add up, but upserts and generated columns do not');
$c->everywhere_is('TABLE pet', '1|', 'old rules: SET NULL keeps a child, unless a CHECK forbids the null');
$c->everywhere_is('TABLE car', '1|0', 'old rules: SET DEFAULT');
$c->everywhere_is('SELECT owner.*, debt.id FROM owner LEFT JOIN debt ON debt.owner = owner.id ORDER BY 1', "0||nobody|\n2||second|1\n3|b|third|",
	'old rules: a parent comes back without the unique value that another row has taken');
$c->is_identical('before the extension is updated');

my $session = $c->session(1);
is($session->state('DELETE FROM link'), '55000', 'too early: a unique key in place of the primary key');

update_extension($c);
$c->query(1, 'ALTER EXTENSION bdr UPDATE');
$c->sync;
$session->query('DELETE FROM link WHERE a = 1');
$c->everywhere_is('SELECT a FROM link', 2, 'after the update it serves, also in an open session');

# Only the old release could give a table a key by which its rows cannot be told apart
$c->query(1, 'ALTER TABLE cash ADD s serial');
$c->everywhere_is('SELECT id::numeric, s IS NOT NULL FROM cash', '1.00|t', 'a table that nobody can write can be altered');
$c->is_identical('with the same rows');
$c->query(1, 'INSERT INTO link VALUES (7); TRUNCATE link, cash');
$c->everywhere_is('SELECT count(*) FROM cash', 0, 'and emptied with one that was written just now');
my ($code, $text) = MtmCluster::run_program($new->{mtm}, 'cluster', 'verify', '-d', $c->uri(1));
is($code, 0, 'the upgraded cluster verifies equal') or diag($text);

$c->query(3, qq{SELECT mtm.restore_row(id, '{"mail": "other"}') FROM mtm.discarded_rows
	WHERE relname = 'signup' AND discarded_row::jsonb \@> '{"r": 1, "id": 3}' LIMIT 1});
$c->everywhere_is('SELECT mail FROM signup WHERE r = 1 AND id = 3', 'other', 'a row that the old release discarded is restored');

$c->query(3, "SELECT bdr.alter_table_conflict_detection('edited', 'column_modify_timestamp')");

# The start after the old release has advanced the clocks by up to 10 s.  Real time decides again once it has caught up.
$c->sync;
my $bound = $c->query(1, q{SELECT timestamptz '2000-01-01 UTC' +
	(substring(pg_read_file('pg_multimaster/clock'), 'bound = (\d+)')::int8 >> 12) * interval '1 microsecond'});
note('the clock bound is ahead by ' . $c->query(1, "SELECT '$bound' - now()"));
poll_until(sub { $c->query(1, "SELECT now() > '$bound'") eq 't' }) or die "the clock is still behind $bound";
my @exchange = write_conflicts(2);
$c->query($_, "UPDATE stock SET n = n - $_") for $c->nodes;
kill 'CONT', @exchange;
check_common_rules(2);
$c->everywhere_is('SELECT n, twice FROM stock', '-2|2', 'a CHECK that the old release allowed on a generated sum does not stop the merge');
$c->everywhere_is('SELECT a, b FROM edited WHERE r = 2', '1|2', 'new rules: updates of different columns both survive');
$c->everywhere_is("SELECT array_agg(mail ORDER BY id) IN ('{new,old2}', '{old1,new}') FROM renamed WHERE r = 2", 't',
	'new rules: the update that loses a unique value is undone');
$c->everywhere_is('SELECT n, twice FROM counter WHERE r = 2 ORDER BY id', "115|230\n15|30",
	'new rules: upserts add up, and generated columns match the sum');

done_testing;
