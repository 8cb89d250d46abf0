# Calls every function of the extensions as each kind of role, and compares the outcome with function_rights.txt.
# A function that is missing there fails the test.
package MtmFunctionRights;

use strict;
use warnings;

use Exporter 'import';
use File::Basename qw(dirname);
use Test::More;

use MtmSession;

our @EXPORT = qw(create_roles function_rights_hold functions_not_found);

my %allowed = (
	anyone => [qw(ordinary monitor capture owner member postgres)],
	monitors => [qw(monitor postgres)],
	'monitors and members' => [qw(monitor member postgres)],
	members => [qw(member postgres)],
	'database owner' => [qw(owner postgres)],
	'table owner' => ['postgres'],
	superusers => ['postgres'],
	applier => []);
my (%class, %harmful, $heading);
open my $table, '<', dirname(__FILE__) . '/function_rights.txt' or die $!;
for my $line (grep { !/^#/ } <$table>)
{
	$heading = $1, next if $line =~ /^\[(.*)\]/;
	($class{$1}, $harmful{$1}) = ($heading, $2) while $line =~ /([\w.]+)(!?)/g;
}
close $table;

# No argument is null, because a strict function would not be called at all
my %value = (anyelement => '0', 'timestamp with time zone' => 'now()', uuid => 'gen_random_uuid()', map({ $_ => "'t'::$_" } qw(text name regclass)),
	jsonb => "'{}'::jsonb", oid => "'t_id_seq'::regclass::oid", pg_lsn => "'0/0'::pg_lsn", tid => "'(0,1)'::tid");
my %arguments = ('mtm.queue_statement' => "1, 'postgres', 'REINDEX TABLE t', 0, '{}'", 'mtm.set_consistency' => "'relaxed'",
	'mtm.set_delta_column' => "'t', 'id', false");

my %seen;

# Also creates the table "t".  The caller then puts the role "member" into a connection string.
sub create_roles
{
	my ($c, $server) = @_;
	my $database = $c->query($server, 'SELECT current_database()');
	return $c->query($server, "CREATE ROLE ordinary LOGIN; CREATE ROLE monitor LOGIN IN ROLE pg_monitor; CREATE ROLE capture LOGIN REPLICATION;
		CREATE ROLE owner LOGIN CREATEROLE CREATEDB; ALTER DATABASE $database OWNER TO owner; CREATE ROLE member LOGIN REPLICATION;
		CREATE TABLE t (id serial PRIMARY KEY)");
}

# Of all functions, or those that match $only
sub function_rights_hold
{
	my ($c, $server, $only) = @_;
	my %session = map { $_ => MtmSession->new($c->uri($server) . " user=$_") } @{ $allowed{anyone} };
  FUNCTION:
	for (split /\n/, $c->query($server, q{SELECT pronamespace::regnamespace || '.' || proname, prokind, oidvectortypes(proargtypes)
		FROM pg_proc p JOIN pg_depend d ON (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e') JOIN pg_extension e ON e.oid = refobjid
		WHERE extname <> 'plpgsql' ORDER BY 1}))
	{
		my ($name, $kind, $types) = split /\|/, $_, 3;
		next if $only && $name !~ $only;
		$seen{$name} = 1;
		fail("function_rights.txt says who may call $name"), next if !$class{$name};
		my $call = sprintf '%s %s(%s)', $kind eq 'p' ? 'CALL' : 'SELECT', $name,
			$arguments{$name} // join ', ', map { $value{$_} // (/\[\]/ ? "'{}'::$_" : "'0'::$_") } split /, /, $types;
		my $tried = sub { grep { $_ ne 'postgres' || !$harmful{$name} } @_ };
		my (@passed, @answers);
		for my $role ($tried->(@{ $allowed{anyone} }))
		{
			$session{$role}->send("BEGIN; $call; ROLLBACK");
			my $error = ($session{$role}->receive)[1];
			die "$call as $role: $error" if $error =~ /^(lost|42883|42725|42601|25P02)/;
			# async/privileges.t checks these
			next FUNCTION if $error =~ /only supported in asynchronous/ && $class{$name} eq 'table owner';
			push @passed, $role if $error !~ /^42501|can only be called by (the applier|replication)/;
			push @answers, "$role: $error";
		}
		is("@passed", join(' ', $tried->(@{ $allowed{ $class{$name} } })), "$name: $class{$name}") or diag join "\n", @answers;
	}
	$_->close for values %session;
	return;
}

# Those of function_rights.txt that no server has had so far
sub functions_not_found { return grep { !$seen{$_} } sort keys %class; }

1;
