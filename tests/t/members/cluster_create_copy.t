#!/usr/bin/perl
# The roles and the database that mtm cluster create adds to a server are full copies, as judged
# by pg_dumpall and pg_dump.  What existed before is reported, and the suggested remedies work.
use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use Test::More;

use MtmCluster qw(run_program);
use MtmCommand;
use MtmServer qw(pg_program);

my @servers = map { MtmServer->new(conf => [ "shared_preload_libraries = 'multimaster'", 'max_worker_processes = 32', 'log_statement = all' ]) } 0 .. 2;
sub at { my ($i, $database) = @_; return "host=127.0.0.1 port=$servers[$i]{port} user=postgres dbname=" . ($database // 'postgres'); }
my @create = ('cluster', 'create', '--yes', map { ('a' .. 'c')[$_] . '=' . at($_, 'mydb') } 0 .. 2);
sub verifier { return psql_ok(at($_[0]), "SELECT rolpassword FROM pg_authid WHERE rolname = 'postgres'"); }

# Sorted, because the order of some statements depends on OIDs
sub definitions
{
	my ($i) = @_;
	my @lines;
	local $ENV{PGDATESTYLE} = 'ISO';
	for my $command ([ pg_program('pg_dumpall'), '--roles-only' ], [ pg_program('pg_dump'), '--create', '--schema-only' ])
	{
		my ($code, $text) = run_program(@$command, '-d', at($i, 'mydb'));
		die $text if $code != 0;
		push @lines, grep { /^[^-\\]/ && !/mtmuser|multimaster|\bmtm\b|^ALTER ROLE (postgres|web) / } split /\n/, $text;
	}
	return [ sort @lines ];
}

$ENV{PGPASSWORD} = 'one';
psql_ok(at($_), "ALTER ROLE postgres PASSWORD '" . ($_ == 2 ? 'another' : 'one') . "'", 'CREATE ROLE web LOGIN') for 0 .. 2;
my $odd = q{"O'dd; ""%s\ role"};
psql_ok(at(0), split /\n/, <<"SQL");
CREATE ROLE app LOGIN NOINHERIT REPLICATION CONNECTION LIMIT 3 VALID UNTIL '2001-02-05 04:05+06' PASSWORD 'expired'
CREATE ROLE $odd CREATEDB CREATEROLE BYPASSRLS PASSWORD 'unused' IN ROLE pg_monitor
CREATE ROLE mtmuser SUPERUSER LOGIN CREATEDB
COMMENT ON ROLE $odd IS 'it''s \\ odd'
GRANT $odd TO app WITH ADMIN OPTION
GRANT $odd TO web GRANTED BY app
GRANT SET ON PARAMETER log_statement TO app
ALTER ROLE app SET search_path = '\$user', 'A, "b"', public
ALTER ROLE $odd SET search_path = ''
ALTER ROLE app SET app.secret = 'hush=''a'', b'
ALTER ROLE web SET work_mem = '8MB'
CREATE DATABASE mydb OWNER app CONNECTION LIMIT 50
COMMENT ON DATABASE mydb IS 'the shop'
REVOKE CONNECT ON DATABASE mydb FROM PUBLIC
GRANT CONNECT ON DATABASE mydb TO $odd WITH GRANT OPTION
SET ROLE $odd; GRANT CONNECT ON DATABASE mydb TO web; RESET ROLE
ALTER DATABASE mydb SET DateStyle = 'SQL, DMY'
ALTER DATABASE postgres SET DateStyle = 'SQL, DMY'
ALTER ROLE app IN DATABASE mydb SET work_mem = '5MB'
SQL
psql_ok(at(0, 'mydb'), split /\n/, <<"SQL");
ALTER SCHEMA public OWNER TO app
REVOKE ALL ON SCHEMA public FROM PUBLIC
GRANT CREATE ON SCHEMA public TO web
SET ROLE app; CREATE EXTENSION tcn; RESET ROLE
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO web
ALTER DEFAULT PRIVILEGES FOR ROLE app REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC
ALTER DEFAULT PRIVILEGES FOR ROLE app IN SCHEMA public GRANT USAGE ON SEQUENCES TO $odd
SQL
my $expected = definitions(0);
my @verifiers = map { verifier($_) } 0 .. 2;

mtm_is('a role that exists with other settings', 2, qr/role web: setting work_mem is not set on b, '8MB' on a .*by hand/, @create);
psql_ok(at($_), "ALTER ROLE web SET work_mem = '8MB'") for 1, 2;

# This stands for an extension whose files the other servers lack
psql_ok(at(0, 'mydb'), "UPDATE pg_extension SET extversion = '99' WHERE extname = 'tcn'");
my $said = mtm_is('a copy that fails', 2, qr/on b: .*"tcn".*database properties of a could not be copied/s, @create);
is(psql_ok(at(1), "SELECT count(*) FROM pg_database WHERE datname = 'mydb'"), 0, 'leaves no incomplete database');
psql_ok(at(0, 'mydb'), "UPDATE pg_extension SET extversion = '1.0' WHERE extname = 'tcn'");

open STDIN, '-|', 'printf', '\357\273\277from a pipe\r\nsecond line\r\n' or die $!;
$said .= mtm_ok('the cluster is created', @create, '--consistency', 'strict', '--password-file', '-');
$servers[1]->write_hba('host postgres mtmuser 127.0.0.1/32 scram-sha-256', slurp(psql_ok(at(1), 'SHOW hba_file')));
psql_ok(at(1), 'SELECT pg_reload_conf()');
is((psql(at(1) . " user=mtmuser password='$_->[0]'", 'SELECT 1'))[0], $_->[1], "login with the password \"$_->[0]\"")
  for [ 'from a pipe', 0 ], [ 'second line', 2 ];
note($said =~ s/^[abc]  .*\n//mgr);
is_deeply(definitions($_), $expected, "server $_ has what the first one had") for 0 .. 2;
unlike($said . $servers[1]->log, qr/hush|SCRAM-SHA-256\$/, 'no secret is printed or logged');
is(verifier(1), $verifiers[0], "the administrator's verifier is aligned where the password is the same");
is(verifier(2), $verifiers[2], 'and kept where it is another');

like($said, qr/warning: role postgres: password verifier .* on node 3, .* \\password /, 'which is reported with its remedy');
like($said, qr/\(differences: 1\)\n.*on a node that has the wrong value/, 'and nothing else');
psql_ok(at(1, 'mydb'), "ALTER ROLE postgres PASSWORD 'one'");
mtm_is('after the remedies', 0, qr/The nodes are the same/, 'cluster', 'verify', '-d', at(0, 'mydb'));

is(psql_ok(at(2, 'mydb'), 'SHOW multimaster.lock_waits'), 'always', 'the cluster has the consistency level that was asked for');
mtm_ok('the command can be repeated', @create, '--consistency', 'strict');
mtm_is('but does not change the level of an existing cluster', 2, qr/set_consistency\('relaxed'\)/, @create, '--consistency', 'relaxed');

done_testing();
