# ../t/MtmPsql.pm gives the same output and exit code as psql, and leaves to psql what it
# cannot do.

use strict;
use warnings;

# Before the libraries are loaded, because a variable that they set must not leave everything to psql
BEGIN { delete @ENV{ 'MTM_TEST_PSQL', grep { /^PG(?!_|BIN)/ } keys %ENV }; }

use FindBin;
use lib "$FindBin::Bin/../t";
use MtmCluster qw(run_program);
use MtmPsql;
use MtmServer qw(pg_program);
use Test::More;

my $server = MtmServer->new(conf => [ 'fsync = off', 'ssl = off' ]);
my $uri = $server->uri;

sub like_psql
{
	my (@statements) = @_;
	for my $verbosity (qw(default verbose))
	{
		my @expected = run_program(pg_program('psql'), '-XAtq', '-v', "VERBOSITY=$verbosity", '-v', 'ON_ERROR_STOP=1', '-d', $uri,
			map { ('-c', $_) } @statements);
		my @got = MtmPsql::run($uri, $verbosity, @statements);
		s/PID \d+/PID/g for @expected, @got;
		is_deeply(\@got, \@expected, "$verbosity: " . substr "@statements" =~ s/\s+/ /gr, 0, 60);
	}
	return;
}

my $padding = join ', ', 1 .. 30;
like_psql(@$_) for (
	[q{SELECT 1, NULL, '', E'a\nb|', chr(228); SELECT NULL; SELECT FROM pg_am; SELECT 1 WHERE false; SHOW application_name}],
	[ '', 'SELECT generate_series(1, 20000)', q{SELECT repeat('x', 300000)} ],
	['CREATE TEMP TABLE t (a int); INSERT INTO t VALUES (1), (2) RETURNING a; COPY t TO STDOUT; DELETE FROM t'],
	[ 'SELECT 1; SELECT 1 / (3 - g) FROM generate_series(1, 5) g', 'SELECT 2' ],
	['CREATE TEMP TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1), (1)'],
	[q{DO $$ BEGIN RAISE WARNING 'w' USING DETAIL = 'd', HINT = 'h'; RAISE 'e' USING COLUMN = 'c', DATATYPE = 't'; END $$}],
	['DO $$ BEGIN PERFORM missing; END $$'],
	[ 'LISTEN news', q{NOTIFY news; NOTIFY news, 'more'; SELECT 1} ],
	['SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)'],
	map { [$_] } 'SELECT (', "SELECT 1,\n\tmissing,\n3", "SELECT missing, $padding", "SELECT $padding, missing, $padding", "SELECT $padding, x");
{
	local $ENV{PGOPTIONS} = '-c work_mem=77MB';
	like_psql('SHOW work_mem');
}

is_deeply([ MtmPsql::run($uri, 'default', $_) ], [], "left to psql: $_") for '\dt', 'COPY t FROM stdin';
is_deeply([ MtmPsql::run($_, 'default', 'SELECT 1') ], [], 'left to psql: ' . s/port=\d+ //r) for "$uri sslmode=require", $server->uri('missing');
{
	local $ENV{PGTZ} = 'UTC';
	is_deeply([ MtmPsql::run($uri, 'default', 'SELECT 1') ], [], 'left to psql: another variable of libpq');
}

done_testing();
