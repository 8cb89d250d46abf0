#!/usr/bin/perl
# Checks that all nodes are online and hold the same schema, rows and large objects.  Prints TAP.
# Unlike ../tools/compare-nodes, it does not rely on the extension's own comparison.
#
#	nodes.pl DIR URI...
#
# DIR keeps what was compared.

use strict;
use warnings;

use Test::More;
use Time::HiRes qw(sleep time);

my ($dir, @uris) = @ARGV;

sub run_psql
{
	my ($uri, $sql) = @_;
	open my $out, '-|', 'psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', '-d', $uri, '-c', $sql or die $!;
	my $text = do { local $/; <$out> } // '';
	close $out;
	$text =~ s/\n\z//;
	return $? == 0 ? $text : undef;
}

my $newest = run_psql($uris[0], 'SELECT mtm.applied_index()');
my $eventual = (run_psql($uris[0], 'SHOW multimaster.mode') // '') eq 'eventual';
for my $n (1 .. @uris)
{
	my $uri = $uris[ $n - 1 ];
	if ($eventual)
	{
		my $position = run_psql($uris[0], 'SELECT mtm.journal_position()');
		is(run_psql($uri, "SELECT mtm.wait_for_node(1, $position, '300 s')"), 't', "node $n has merged all")
			or diag(run_psql($uri, 'SELECT * FROM mtm.status()') // '');
		next;
	}
	my $deadline = time + 300;
	my $applied;
	for (;;)
	{
		$applied = run_psql($uri, 'SELECT mtm.applied_index()');
		last if defined $applied && defined $newest && $applied >= $newest;
		last if time > $deadline || (run_psql($uri, 'SELECT status FROM mtm.status()') // '') eq 'disabled';
		sleep 0.5;
	}
	my $status = run_psql($uri, 'SELECT status FROM mtm.status()') // 'no answer';
	ok($status eq 'online' && ($applied // -1) >= ($newest // 0), "node $n is online and has all")
		or diag("status $status, applied index " . ($applied // 'unknown') . " of " . ($newest // 'unknown') . "\n" .
			(run_psql($uri, 'SELECT * FROM mtm.status()') // ''));
}

sub dumped
{
	my ($n, @options) = @_;
	my $file = "$dir/node$n" . join('', @options) . '.sql';
	# without the key that is another one in each dump
	system('bash', '-c', "set -o pipefail; pg_dump @options -d '$uris[$n - 1]' 2> '$file.err' | grep -v '^.\\(un\\)\\?restrict ' > '$file'") == 0
		or diag("pg_dump of node $n: " . qx(head -3 '$file.err'));
	return $file;
}

# Definitions; values of sequences are not among them
my @schemas = map { dumped($_, '-s') } 1 .. @uris;
for my $n (2 .. @uris)
{
	my $diff = qx(diff -U3 '$schemas[0]' '$schemas[$n - 1]');
	ok(-s $schemas[0] && $diff eq '', "node $n has the schema of node 1")
		or diag(join "\n", grep { defined } (split /\n/, $diff)[ 0 .. 60 ]);
}

# Rows of every permanent table and materialized view, as a set, and of the catalogs of large objects
my $rows_sql = <<'SQL';
SELECT concat_ws(' ', 'large object', m.oid, pg_get_userbyid(lomowner), lomacl::text, obj_description(m.oid, 'pg_largeobject'),
	(SELECT md5(string_agg(pageno || ' ' || data::text, ' ' ORDER BY pageno)) FROM pg_largeobject WHERE loid = m.oid))
FROM pg_largeobject_metadata m ORDER BY m.oid;
SELECT 'pages without a large object', count(*) FROM pg_largeobject
WHERE loid NOT IN (SELECT oid FROM pg_largeobject_metadata);
SELECT string_agg(format('%s %s', name, query_to_xml(format(
	'SELECT count(*), md5(string_agg(x::text, E''\n'' ORDER BY x::text COLLATE "C")) FROM ONLY %s x', name), true, true, '')),
	E'\n' ORDER BY name COLLATE "C")
FROM (SELECT format('%I.%I', nspname, relname) AS name FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
	WHERE relkind IN ('r', 'm') AND relpersistence = 'p' AND relispopulated
		AND nspname NOT IN ('pg_catalog', 'information_schema', 'mtm') AND nspname !~ '^pg_(toast|temp)') t
SQL
# each node refreshes its own
$rows_sql =~ s/relkind IN \('r', 'm'\)/relkind = 'r'/ if $eventual;
my @rows;
for my $n (1 .. @uris)
{
	my $text = run_psql($uris[ $n - 1 ], "SET row_security = off; SET extra_float_digits = 3; SET search_path = pg_catalog; $rows_sql") // "no answer $n";
	$text =~ s/\n(?=[^\n]*[<\s])/\n/g;
	open my $f, '>', "$dir/node$n.rows" or die "$dir/node$n.rows: $!";
	print $f $text;
	close $f;
	push @rows, "$dir/node$n.rows";
}
for my $n (2 .. @uris)
{
	my $diff = qx(diff -U2 '$rows[0]' '$rows[$n - 1]');
	ok(-e $rows[0] && $diff eq '', "node $n has the rows of node 1")
		or diag(join "\n", grep { defined } (split /\n/, $diff)[ 0 .. 40 ]);
}
done_testing();
