# Creates, uses and drops each extension in the file "expected", on nodes that differ in
# settings and preloaded libraries.  The outcome must be the one recorded there.  An extension
# that is accepted must be the same on all nodes; one that is refused must be on none.
#
#	prove extensions.t :: NAME...		only these

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/../t";
use MtmCluster qw(poll_until run_program);
use List::Util qw(first);
use Test::More;

# Those that want to be preloaded are, on the first node only
my $PRELOADED = 'multimaster,pg_cron,pg_stat_statements,pgaudit,pg_qualstats,pg_stat_kcache,pg_wait_sampling,powa,set_user,pgl_ddl_deploy';

# Typical use
my %use = (
	pg_cron => q(SELECT cron.schedule('nightly', '0 3 * * *', 'SELECT 1'); SELECT cron.unschedule('nightly')),
	pgq => q(SELECT pgq.create_queue('q'); SELECT pgq.register_consumer('q', 'c'); SELECT pgq.insert_event('q', 'a', 'b')),
	pgq_node => q(SELECT pgq_node.get_node_info('q')),
	pg_partman => q(CREATE TABLE parted (id int, at timestamptz NOT NULL) PARTITION BY RANGE (at); SELECT SCHEMA.create_parent('public.parted', 'at', 'native', 'daily')),
	postgis => q(CREATE TABLE places (id int PRIMARY KEY, at geometry(Point, 4326)); INSERT INTO places SELECT g, ST_SetSRID(ST_MakePoint(g, g), 4326) FROM generate_series(1, 50) g;
		CREATE INDEX ON places USING gist (at); SELECT count(*) FROM places WHERE ST_DWithin(at, ST_SetSRID(ST_MakePoint(3, 3), 4326), 2)),
	postgis_topology => q(SELECT topology.CreateTopology('town', 4326)),
	postgis_raster => q(CREATE TABLE pictures (id int PRIMARY KEY, r raster); INSERT INTO pictures VALUES (1, ST_MakeEmptyRaster(10, 10, 0, 0, 1)); SELECT AddRasterConstraints('pictures'::name, 'r'::name)),
	table_log => q(CREATE TABLE logged (id int PRIMARY KEY, v text); SELECT table_log_init(5, 'logged'); INSERT INTO logged VALUES (1, 'a'); UPDATE logged SET v = 'b'),
	periods => q(CREATE TABLE valid (id int, f date, t date); SELECT periods.add_period('valid', 'p', 'f', 't')),
	pgtap => q(SELECT plan(1); SELECT ok(true); SELECT * FROM finish()),
	orafce => q(SELECT oracle.to_date('2020-01-01', 'YYYY-MM-DD'); CREATE TABLE v2 (id int PRIMARY KEY, v oracle.varchar2(10)); INSERT INTO v2 VALUES (1, 'abc')),
	pg_qualstats => q(SELECT count(*) FROM pg_qualstats),
	prioritize => q(SELECT get_backend_priority(pg_backend_pid())),
	rum => q(CREATE TABLE documents (id int PRIMARY KEY, d tsvector); INSERT INTO documents VALUES (1, 'a b'); CREATE INDEX ON documents USING rum (d rum_tsvector_ops)),
	bloom => q(CREATE TABLE blooming (id int PRIMARY KEY, a int); CREATE INDEX ON blooming USING bloom (a); INSERT INTO blooming SELECT g, g FROM generate_series(1, 50) g),
	plsh => q(CREATE FUNCTION sh() RETURNS text LANGUAGE plsh AS E'#!/bin/sh\necho 1'; SELECT sh()),
	pllua => q(CREATE FUNCTION lua() RETURNS int LANGUAGE pllua AS 'return 1'; SELECT lua()),
	plr => q(CREATE FUNCTION r_one() RETURNS int LANGUAGE plr AS 'return(1)'; SELECT r_one()),
	plproxy => q(CREATE FUNCTION far() RETURNS int LANGUAGE plproxy AS $$ CONNECT 'dbname=none'; SELECT 1; $$),
	dblink => q(SELECT dblink_get_connections()),
	postgres_fdw => q(CREATE SERVER far FOREIGN DATA WRAPPER postgres_fdw; CREATE FOREIGN TABLE far_away (id int) SERVER far),
	file_fdw => q(CREATE SERVER files FOREIGN DATA WRAPPER file_fdw; CREATE FOREIGN TABLE hosts (l text) SERVER files OPTIONS (filename '/etc/hostname'); SELECT count(*) FROM hosts),
	pg_track_settings => q(SELECT pg_track_settings_snapshot()),
	repmgr => q(INSERT INTO repmgr.nodes (node_id, node_name, type, location, priority, active, slot_name, conninfo, repluser, config_file) VALUES (1, 'n', 'primary', 'default', 1, true, 's', 'dbname=none', 'postgres', 'x')),
	mimeo => q(INSERT INTO SCHEMA.dblink_mapping_mimeo (data_source, username, pwd) VALUES ('dbname=none', 'a', 'b')),
	powa => q(SELECT count(*) FROM powa_servers),
	pglogical => q(SELECT pglogical.create_node('n', 'dbname=none')),
	pg_snakeoil => q(SELECT so_is_infected('x')),
);

# Each type of an extension is stored with the first of these values that it accepts.
my %values = (
	asn1oid => ['1.3.6.1.4'],
	citext => ['MiXed'],
	cube => ['(1,2),(3,4)'],
	earthdistance => ['(6378168,0,0)'],
	hll => ['\x128b7f8895a3f5af28cafe', '1234'],
	hstore => ['a=>1, b=>NULL'],
	intarray => ['1&(2|3)'],
	ip4r => [ '192.0.2.1', '2001:db8::1' ],
	isn => [ '978-0-393-04002-9', '1436-4522', 'M-230-67118-7', '220356483481' ],
	jsquery => ['a.b = 1'],
	lo => ['12345'],
	ltree => [ 'top.science', 'top & science' ],
	numeral => [ 'forty-two', 'zweiundvierzig', 'XLII' ],
	orafce => [ '2020-02-03 04:05:06', '7' ],
	pg_rational => ['1/3'],
	pgmp => ['123456789012345678901234567890'],
	pgpcre => ['^a+b$'],
	postgis => [ 'POINT(1 2)', 'BOX(1 2,3 4)', 'BOX3D(1 2 3,4 5 6)', 'SPHEROID["WGS 84",6378137,298.257223563]' ],
	postgis_raster => [ '0100000000' . '000000000000F03F' x 2 . '00' x 36 . '0A000A00' ],
	postgis_topology => [ '{{1,1},{2,1}}', '{1,1}' ],
	prefix => ['0123[4-6]'],
	seg => ['1.5 .. 2.5'],
	semver => [ '1.2.3-beta', '[1.0.0,2.0.0)' ],
	tdigest => ['flags 1 count 2 compression 100 centroids 2 (1.000000, 1) (2.000000, 1)'],
	unit => [ '9.81 m/s^2', '[1 m,2 m)' ],
);

my %expected;
open my $file, '<', "$FindBin::Bin/expected" or die "expected: $!";
/^([^#\s]\S*)\s+(.*?)\s*(?:#.*)?$/ and $expected{$1} = $2 while <$file>;

# These are in use already, or do not belong on a node.
my %skipped = map { $_ => 1 } qw(multimaster referee plpgsql);

my $c = MtmCluster->new(nodes => 3, set => [ 'max_worker_processes=40', 'max_locks_per_transaction=256' ]);
{
	my ($offered) = $c->query(1, 'SELECT setting FROM pg_config WHERE name = $$PKGLIBDIR$$');
	my $libraries = join ',', grep { -e "$offered/$_.so" } split /,/, $PRELOADED;
	$c->query(1, "ALTER SYSTEM SET shared_preload_libraries = " . join ', ', split /,/, $libraries);
	$c->query(2, "ALTER SYSTEM SET max_stack_depth = '1MB'");
	$c->query(3, "ALTER SYSTEM SET $_") for "search_path = public, pg_catalog", "default_transaction_isolation = 'serializable'", "standard_conforming_strings = off", "datestyle = 'German'";
	$c->stop;
	if ($libraries =~ /pg_cron/)
	{
		open my $f, '>>', "$c->{dir}/node1/postgresql.conf" or die $!;
		print $f "cron.database_name = 'mydb'\n";
	}
	$c->start;
	$c->wait_online or die "the nodes do not come back\n";
}

my $list = $c->query(2, 'SELECT name FROM pg_available_extensions ORDER BY name');
my @names = @ARGV ? @ARGV : sort keys %expected;
is(join(' ', grep { !$skipped{$_} && !$expected{$_} } split /\n/, $list), '', 'every installed extension has an expected outcome') unless @ARGV;

sub everywhere
{
	my ($sql) = @_;
	my %answers;
	$c->sync;
	push @{ $answers{ join '', $c->try($_, $sql) } }, $_ for $c->nodes;
	return %answers;
}

# What the extension has made, and what is in its tables.  Objects have other OIDs elsewhere
my $MADE = q(SET search_path = pg_catalog; SELECT count(*), md5(string_agg(pg_describe_object(classid, objid, 0), ',' ORDER BY pg_describe_object(classid, objid, 0) COLLATE "C"))
	FROM pg_depend WHERE deptype = 'e' AND refobjid = (SELECT oid FROM pg_extension WHERE extname = 'NAME'));

my $TYPES = q(SELECT format_type(t.oid, NULL) FROM pg_type t JOIN pg_depend d
	ON d.classid = 'pg_type'::regclass AND d.objid = t.oid AND d.deptype = 'e' JOIN pg_extension e ON e.oid = d.refobjid
	WHERE extname = 'NAME' AND t.typtype IN ('b', 'e', 'd', 'r') AND t.typelem = 0 ORDER BY typname);

# Stores a value of each of the extension's types and reads it on all nodes.  Returns that
# part of the outcome.
sub store_values
{
	my ($name, $node) = @_;
	my $settings = 'SET datestyle = ISO';
	my (@stored, @null);

	for my $type (split /\n/, $c->query($node, $TYPES =~ s/NAME/$name/r))
	{
		my @labels = split /\n/, $c->query($node, "SELECT enumlabel FROM pg_enum WHERE enumtypid = '$type'::regtype");
		my $value = first { ($c->try($node, "SELECT $_"))[1] eq '' } map { "\$v\$$_\$v\$::$type" } @labels, @{ $values{$name} // [] };
		my $table = 'of_types.t' . (@stored + @null);

		push @{ $value ? \@stored : \@null }, $type;
		$value //= 'NULL';
		$c->query($node, "CREATE SCHEMA IF NOT EXISTS of_types; CREATE TABLE $table (id int PRIMARY KEY, v $type); INSERT INTO $table VALUES (1, $value)");
		$c->everywhere_is("$settings; TABLE $table", $c->query($node, "$settings; SELECT 1, $value"), "$name: $type is replicated");
	}
	return (@stored ? "values of @stored" : (), @null ? "NULL of @null" : ());
}

# An internal error.  Extensions raise some themselves, with texts of their own.
my $BROKEN = qr/^(?:lost|XX00[12]|XX000: (?:cache lookup|could not|unexpected|unrecognized|invalid|relation|tuple))/;

for my $name (@names)
{
	# The outcome may depend on the node, so the choice must not depend on the other names.
	my $node = unpack('%32C*', $name) % 3 + 1;
	my @outcome;
	my ($rows, $error) = $c->try($node, qq(CREATE EXTENSION "$name" CASCADE));
	my $ok = 1;
	my %made = everywhere($MADE =~ s/NAME/$name/r);
	if ($error ne '')
	{
		my $first = $error =~ s/\n.*//sr;
		push @outcome, 'refused ' . substr($error, 0, 5);
		$ok &= unlike($error, $BROKEN, "$name: node $node says why it can't be: $first");
		$ok &= is(join(', ', keys %made), '0|', "$name: it is on no node");
	}
	else
	{
		push @outcome, 'created';
		$ok &= is(scalar(keys %made), 1, "$name: the same everywhere") || diag(explain(\%made));
		my $schema = $c->query($node, "SELECT quote_ident(nspname) FROM pg_extension e JOIN pg_namespace n ON n.oid = extnamespace WHERE extname = '$name'");
		my $other = $node % 3 + 1;
		push @outcome, store_values($name, $other);
		if ($use{$name})
		{
			my (undef, $refused) = $c->try($other, $use{$name} =~ s/\bSCHEMA\b/$schema/gr);
			push @outcome, $refused eq '' ? 'used' : 'use refused ' . substr($refused, 0, 5);
			$ok &= unlike($refused, $BROKEN, "$name: used on node $other" . ($refused eq '' ? '' : ': ' . $refused =~ s/\n.*//sr));
		}
		$ok &= $c->is_identical($name);
		$c->query($other, 'DROP SCHEMA IF EXISTS of_types CASCADE; DROP TABLE IF EXISTS places, pictures, parted, logged, logged_log, valid, v2, documents, blooming CASCADE');
		(undef, $error) = $c->try($other, qq(DROP EXTENSION "$name" CASCADE));
		$ok &= is($error, '', "$name: dropped on node $other");
		my %left = everywhere($MADE =~ s/NAME/$name/r);
		$ok &= is(join(', ', keys %left), '0|', "$name: it is gone everywhere");
	}
	is(join('; ', @outcome), $expected{$name}, "$name: the outcome is as expected");

	# what CASCADE has brought, and what was left by its use
	$c->try(1, qq(DROP EXTENSION IF EXISTS "$_" CASCADE)) for split /\n/, $c->query(1, q(SELECT extname FROM pg_extension WHERE extname NOT IN ('plpgsql', 'multimaster')));
	$ok &= is(join(' ', map { $c->status_of($_) } $c->nodes), 'online online online', "$name: no node is lost");
	last if !$ok && !$c->wait_online;
}
done_testing();
