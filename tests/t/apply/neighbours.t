# The applier finds rows that follow each other without the index, and the right ones, however
# they lie in its table.  replication/changes/neighbour.c has the invariants that are named here.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";

use MtmCluster qw(poll_until);
use Test::More;

use constant ROWS => 5000;

my $c;

sub new_table
{
	my ($name, $key_type, $key) = @_;
	$c->query(1, "CREATE TABLE $name (pad text, part smallint, id $key_type, v int, PRIMARY KEY (id, part)) WITH (autovacuum_enabled = off)");
	$c->query(1, "INSERT INTO $name SELECT nullif(repeat('p', g % 7), ''), p, $key, 0 FROM generate_series(1, @{[ ROWS / 2 ]}) g, "
			. 'generate_series(1, 2) p ORDER BY g, p');
	$c->sync;
	return;
}

# The part of a statement's rows for which node 2 has searched the index
sub searched
{
	my ($table, $sql) = @_;
	my $counts = "SELECT idx_scan, n_tup_upd + n_tup_del FROM pg_stat_user_tables WHERE relname = '$table'";
	my ($scans_before, $rows_before) = split /\|/, $c->query(2, $counts);
	my $rows = $c->query(1, "WITH changed AS ($sql RETURNING 1) SELECT count(*) FROM changed");
	my ($scans, $rows_after);
	poll_until(sub { ($scans, $rows_after) = split /\|/, $c->query(2, $counts); $rows_after >= $rows_before + $rows })
		or die "node 2 does not count the rows of $sql\n";
	return ($scans - $scans_before) / $rows;
}

$c = MtmCluster->new(nodes => 2);
my %keys = (int => 'g', bigint => 'g::bigint << 32', text => "repeat('k', g % 200) || g", uuid => 'md5(g::text)::uuid', numeric => 'g / 8.0');
for my $type (sort keys %keys)
{
	new_table("by_$type", $type, $keys{$type});
	cmp_ok(searched("by_$type", "UPDATE by_$type SET v = hashtext(id::text) / part"), '<', 0.1, "key of $type: UPDATE of all rows");
	cmp_ok(searched("by_$type", "DELETE FROM by_$type WHERE v % 3 = 0"), '<', 0.1, "key of $type: DELETE of every third");
}
cmp_ok(searched('by_int', 'UPDATE by_int SET id = -id'), '<', 0.1, 'UPDATE of the key');
$c->is_identical('rows in the same order');

# B1
new_table('apart', 'int', 'g');
$c->query(1, 'DO $$ BEGIN FOR i IN 1 .. 2500 LOOP UPDATE apart SET v = i WHERE id = i * 769 % 2500 + 1 AND part = 1; END LOOP; END $$');
$c->everywhere_is('SELECT count(*) FROM apart WHERE part = 1 AND id = v * 769 % 2500 + 1', '2500', 'rows in no order are found');
new_table('gaps', 'int', 'g');
cmp_ok(searched('gaps', 'UPDATE gaps SET v = id WHERE id % 100 < 10 OR id > 2490'), '>', 0.04, 'a run that ends goes on in the index');
$c->is_identical('runs with gaps');

# B2: behind a run lie a version that the snapshot does not show, and then the row
new_table('versions', 'int', 'g');
$c->query(1, 'DELETE FROM versions WHERE id > 10');
$c->query($_, 'VACUUM versions') for $c->nodes;
$c->query(2, 'BEGIN; UPDATE versions SET v = -1; ROLLBACK');
$c->query(1, 'UPDATE versions SET v = v + id; UPDATE versions SET v = v + part; UPDATE versions SET v = v * 2');
$c->everywhere_is('SELECT count(*) FROM versions WHERE v = 2 * (id + part)', '20', 'versions that were rolled back or replaced are passed over');

# B3: in the midst of a run lie dead rows in which a number would be taken for the length of a text
$c->query(1, 'CREATE TABLE reshaped (n int, v int) WITH (autovacuum_enabled = off); INSERT INTO reshaped SELECT generate_series(1, 10)');
$c->sync;
$c->query(2, 'BEGIN; ALTER TABLE reshaped ADD a int, ADD b text; INSERT INTO reshaped VALUES (0, 0, -256, $$b$$); ROLLBACK');
$c->query(1, 'ALTER TABLE reshaped ADD pad text, ADD id int DEFAULT 7, ADD PRIMARY KEY (id, n)');
$c->query(1, 'INSERT INTO reshaped SELECT generate_series(11, 20)');
cmp_ok(searched('reshaped', 'UPDATE reshaped SET v = n'), '<', 0.5, 'a key is found that older rows do not store');
$c->everywhere_is('SELECT count(*) FROM reshaped WHERE v = n', '20', 'dead rows with other columns are passed over');

# A session that holds a row in a run gives way as ever
new_table('held', 'int', 'g');
{
	my $s = $c->relaxed_session(2);
	$s->query($_) for 'BEGIN', 'UPDATE held SET v = -1 WHERE id = 50 AND part = 1';
	$c->query(1, 'UPDATE held SET v = 1');
	$c->everywhere_is('SELECT sum(v) FROM held', ROWS, 'a run goes over a row that a session has changed');
	like($s->state('COMMIT'), qr/^40001/, 'which is told so');
}
$c->is_identical('all of that');
unlike($c->log($_), qr/the applier failed and will retry|terminated by signal/, "node $_ has applied all at the first attempt") for $c->nodes;
$c->destroy;

# Where rows are merged, some of a run may be gone or new
$c = MtmCluster->new(nodes => 2, mode => 'eventual');
new_table('merged', 'int', 'g');
$c->stop(2);
$c->query(1, 'UPDATE merged SET v = 1 WHERE id <= 2000; DELETE FROM merged WHERE id > 2000');
$c->stop(1);
$c->start(2);
$c->wait_online(2);
$c->query(2, 'DELETE FROM merged WHERE id % 50 = 0');
$c->start(1);
$c->wait_online;
$c->everywhere_is('SELECT count(*), sum(v) FROM merged', '3920|3920', 'a run is merged with what another node has deleted');
$c->is_identical('merged');

done_testing();
