# Repair works in spite of corrupt indexes and of a role's default settings, and no command
# reports success while forced changes are unreviewed.
use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/..";

use MtmCluster;
use Test::More;
use VerifyRows;

my @DEFAULTS = qw(default_transaction_read_only=on default_transaction_isolation=serializable role=keeper
	statement_timeout=1 lock_timeout=1 idle_session_timeout=1 idle_in_transaction_session_timeout=1 exit_on_error=on
	temp_file_limit=0 work_mem=64 quote_all_identifiers=on standard_conforming_strings=off array_nulls=off backslash_quote=off
	transform_null_equals=on row_security=off session_replication_role=replica client_encoding=latin1
	multimaster.ddl_timeout=0);
my $c;

sub mtm_is
{
	my ($words, $expected, $pattern, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my ($code, $output) = $c->command(split(' ', $words), '-d', $c->uri(1) . ' user=dba');
	ok($code == $expected && $output =~ $pattern, $name) or diag("exit code $code\n$output");
	note $output;
	return;
}

sub without_index
{
	my ($table, $statement) = @_;
	my $set = "UPDATE pg_index SET indisready = %s, indislive = %1\$s WHERE indrelid = '$table'::regclass";
	return sprintf($set, 'false'), $statement, sprintf($set, 'true');
}

# Replaces the tables' files with so many zero bytes.  The node must be restarted next.
sub lose_pages
{
	my ($node, %bytes) = @_;
	$c->script($node, 'VACUUM (FREEZE) ' . join(', ', keys %bytes) . '; CHECKPOINT;');
	for my $table (keys %bytes)
	{
		my $file = $c->data_directory($node) . '/' . $c->query($node, "SELECT pg_relation_filepath('$table')");
		truncate($file, $_) or die "$file: $!" for 0, $bytes{$table};
	}
	return;
}

sub rows { return "SELECT string_agg(x::text, ' ' ORDER BY x::text) FROM $_[0] x"; }

sub check_indexes
{
	mtm_is('cluster repair t keyless --yes', 8, qr/t_pkey: corrupt on node 1.*nodes 1 and 3, in 2 indexes/s,
		'rows that indexes miss are repaired');
	$c->everywhere_is(rows('t'), '(1,a) (2,a) (3,a) (4,a)', 'on the source and on the target');
	$c->everywhere_is(rows('keyless'), '(1)', 'and without a key');
	is($c->query(3, q{SELECT string_agg(local_row->>'v', ' ' ORDER BY key) FROM mtm.differences}),
		'duplicate hidden wrong extra', 'the lost rows are saved');

	mtm_is('cluster repair misled --yes', 8, qr/node 3: index "misled_pkey" has a wrong entry.*sent 1 of 3/s, 'wrong entries are not followed');
	is($c->query(3, rows('misled')), '(1,b) (2,b) (3,a)', 'but other keys are repaired');
	mtm_is('cluster repair zeroed cut --yes', 8, qr/sent 0 of 4.*On node 3, run REINDEX TABLE/s, 'nor are entries for lost pages');
	$c->script($_, 'SET multimaster.maintenance = local;' . join '', map {"REINDEX TABLE $_;"} qw(t keyless misled zeroed cut)) for 1, 3;
	mtm_is('cluster repair misled zeroed cut --yes', 0, qr/sent 6 of 6/, 'the rest is repaired after REINDEX');
	mtm_is('cluster verify t keyless misled zeroed cut --indexes', 0, qr/12 rows/, 'and the indexes are sound');
	return;
}

sub check_vote
{
	my $orphans = qr/node 1 has 2 unacknowledged.*node 1: Key \(parent\)=\(1\).*node 1: Key \(parent\)=\(2\)/s;
	$c->try(3, q{INSERT INTO parent VALUES (11, 'a'), (12, 'b')});
	MtmCluster::poll_until(sub { $c->status_of(3) eq 'disabled' }) or die 'node 3 was not quarantined';
	$c->wait_online(1, 2) or die 'the majority did not continue';
	mtm_is('node resume 3 --timeout 60', 8, qr/$orphans.*Node 3 is online/s, 'resume names the orphans of a vote');
	mtm_is($_, 8, $orphans, "so does $_") for 'cluster repair --yes', 'node resume 3', 'cluster verify --acknowledge';
	$c->query(1, 'ALTER TABLE parent RENAME TO renamed');
	mtm_is('cluster verify --json --max-rows 1', 8, qr/^ "verdict": "needs review".*In total, 2 keys/ms, 'also after a rename');
	$c->query(1, 'UPDATE child SET parent = parent::int + 10');
	mtm_is('cluster verify', 8, qr/need review/, 'the entries alone prevent a success');
	mtm_is('cluster verify --acknowledge', 0, qr/are the same/, 'until they are acknowledged');
	return;
}

for my $mode (qw(synchronous eventual))
{
	subtest $mode => sub {
		my $sync = $mode eq 'synchronous';
		$c = MtmCluster->new(mode => $mode);
		$c->query(1, <<~'SQL' . join '', map {"ALTER ROLE dba SET $_;"} @DEFAULTS);
			CREATE ROLE keeper;
			CREATE ROLE dba SUPERUSER LOGIN;
			CREATE TABLE t (k text PRIMARY KEY, v text);
			ALTER TABLE t OWNER TO keeper;
			CREATE TABLE misled (k int PRIMARY KEY, v text);
			CREATE TABLE zeroed (k int PRIMARY KEY);
			CREATE TABLE cut (k int PRIMARY KEY);
			CREATE TABLE keyless (k int);
			CREATE INDEX ON keyless (k);
			CREATE TABLE parent (k text COLLATE "C" PRIMARY KEY, u text UNIQUE);
			CREATE TABLE child (k int PRIMARY KEY, parent varchar COLLATE "POSIX" REFERENCES parent);
			SQL
		$c->query(1, <<~'SQL');
			INSERT INTO t SELECT generate_series(1, 4), 'a';
			INSERT INTO misled SELECT generate_series(1, 3), 'a';
			INSERT INTO zeroed VALUES (1), (2);
			INSERT INTO cut VALUES (1), (2);
			INSERT INTO keyless VALUES (1);
			INSERT INTO parent VALUES (1, 'a'), (2, 'b');
			INSERT INTO child VALUES (1, 1), (2, 2), (3, NULL);
			SQL
		change_alone($c, 1, q{DELETE FROM t WHERE k = '3'}, without_index('t', q{INSERT INTO t VALUES (3, 'a')}));
		lose_pages(3, zeroed => 8192, cut => 0);
		change_alone(
			$c, 3,
			q{DELETE FROM t WHERE k = '2'}, q{UPDATE t SET v = 'wrong' WHERE k = '3'},
			without_index('t', q{INSERT INTO t VALUES (1, 'duplicate'), (2, 'hidden'), (E'it''s \\\\', 'extra')}),
			without_index('keyless', 'DELETE FROM keyless; INSERT INTO keyless VALUES (1), (1)'),
			# a HOT update, provided that this session has not cached the table's indexes
			without_index('misled', q{UPDATE misled SET v = 'b', k = (ARRAY[2, 1, 3])[k]}),
			$sync ? 'SET session_replication_role = replica; DELETE FROM parent' : ());
		check_indexes();
		check_vote() if $sync;
		$c->destroy;
	};
}

done_testing();
