# What a cluster without a majority needs to get one again does not depend on what
# clients may set, and can be changed without one.

use strict;
use warnings;

use FindBin;
use lib "$FindBin::Bin/..";
use MtmCluster;
use MtmServer qw(free_ports pg_program run_as_server);
use Test::More;

my $c = MtmCluster->new(in_home => 1, referee => 1);
my @members = ($c->nodes, 'referee');
$c->query(1, 'CREATE ROLE guest; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)');
$c->sync;

# As an administrator who is kept out of the cluster's database
sub elsewhere
{
	my ($node, $sql) = @_;
	local $c->{uris}[ $node - 1 ] = $c->uri($node) =~ s/dbname=\S+/dbname=postgres/r;
	return ($c->try($node, $sql))[1];
}

# --- settings for clients that would keep the nodes out ---

is(elsewhere(1, 'ALTER DATABASE mydb SET default_table_access_method = odd'), '', 'the database gets a method that tables are made with');
is(($c->try(1, 'CREATE ACCESS METHOD odd TYPE INDEX HANDLER bthandler'))[1], '', 'it is one for indexes');
is(elsewhere(1, "ALTER DATABASE mydb SET $_"), '', "the database gets $_")
	for "role = 'guest'", "search_path = ''", "default_transaction_read_only = on", "client_encoding = 'LATIN1'",
	"session_preload_libraries = 'no_such_library'", "statement_timeout = '1ms'";
is($c->query('referee', "ALTER ROLE postgres SET session_preload_libraries = 'no_such_library'"), '', 'and the referee as well');
$c->stop;
$c->start;
is(elsewhere(1, 'SELECT mtm_is_not_here') =~ /^42703/ ? '' : 'no answer', '', 'the administrator gets in elsewhere');
ok(poll_until(sub { ($c->try(1, 'SELECT 1'))[1] =~ /no_such_library/ }), 'the nodes find each other, while clients are kept out');
ok(poll_until(sub { elsewhere(2, 'ALTER DATABASE mydb RESET ALL') eq '' }), 'it can be taken back');
ok(poll_until(sub { ($c->try(1, 'INSERT INTO t VALUES (2)'))[1] eq '' || $c->query(1, 'SELECT count(*) FROM t') eq '2' }), 'and clients are back');
$c->everywhere_is("SELECT string_agg(id::text, ' ' ORDER BY id) FROM t", '1 2', 'the same on both nodes');
{
	# what a superuser's connection says wins
	local $ENV{PGOPTIONS} = '-c session_preload_libraries=';
	is(($c->try('referee', 'ALTER ROLE postgres RESET session_preload_libraries'))[1], '', 'and the referee\'s administrator');
}

# --- new addresses of all servers ---

my $port = free_ports(3);
my %new;

# On another port, as after a move to another network
sub start_moved
{
	my ($member) = @_;
	my $data = "$c->{dir}/" . ($member eq 'referee' ? 'referee' : "node$member");
	my $to = $port + ($member eq 'referee' ? 2 : $member - 1);
	run_as_server(pg_program('pg_ctl'), '-w', '-s', '-D', $data, '-l', "$data.log", '-o', "-p $to", 'start');
	$new{$member} = $c->uri($member) =~ s/port=\d+/port=$to/r;
	if ($member eq 'referee') { $c->{referee_uri} = $new{$member} } else { $c->{uris}[ $member - 1 ] = $new{$member} }
	return;
}

sub announce
{
	my ($whom, $of) = @_;
	my $schema = $whom eq 'referee' ? 'referee' : 'mtm';
	my $id = $of eq 'referee' ? 3 : $of;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is(($c->try_anyway($whom, "SELECT $schema.alter_node($id, '$new{$of}')"))[1], '', "$whom is told the address of $of");
}

$c->stop;
start_moved($_) for 1, 'referee';
like(($c->try_anyway(1, "SELECT mtm.alter_node(3, '$new{1}')"))[1], qr/^(22023|42883|42P01|3F000|08006|08000)/, 'an address that leads to another server is refused');
announce(1, 'referee');
announce('referee', 1);
ok(poll_until(sub { ($c->try(1, 'INSERT INTO t VALUES (3)'))[1] eq '' || ($c->try(1, 'SELECT max(id) FROM t'))[0] eq '3' }),
	'a node and the referee find each other');
announce(1, 1);
start_moved(2);
announce(2, $_) for 1, 'referee';
announce(1, 2);
ok($c->wait_online(@members), 'all are a cluster again') or diag(join ', ', map { "$_: " . $c->status_of($_) } @members);
for my $node ($c->nodes)
{
	ok(poll_until(sub {
		($c->query($node, 'SELECT string_agg(substring(conninfo, \'port=(\d+)\'), \' \' ORDER BY id) FROM mtm.nodes()')) eq
			join ' ', map { $port + $_ } 0 .. 2 }), "node $node: the cluster has the new addresses");
	ok(poll_until(sub { !-e $c->data_directory($node) . '/pg_multimaster/addresses' }), 'and the node none of its own');
}
$c->everywhere_is("SELECT string_agg(id::text, ' ' ORDER BY id) FROM t", '1 2 3', 'nothing is lost');

# --- a nodes' role that is no superuser needs more, and keeps it ---

$c->query(1, 'CREATE ROLE plain LOGIN SUPERUSER REPLICATION');
is(($c->try(1, sprintf q{SELECT mtm.alter_node(%d, '%s')}, $_, $new{$_} =~ s/user=\S+/user=plain/r))[1], '', "node $_ is reached by it") for $c->nodes;
is(($c->try(1, $_))[1], '', $_) for 'ALTER ROLE plain NOSUPERUSER', 'ALTER ROLE plain CONNECTION LIMIT 1';
like(($c->try(1, $_))[1], qr/^55006: role "plain" is used for connections between the nodes/, "refused: $_")
	for 'REVOKE CONNECT ON DATABASE mydb FROM PUBLIC', 'ALTER ROLE plain CONNECTION LIMIT 0';
like(elsewhere(1, 'REVOKE CONNECT ON DATABASE mydb FROM PUBLIC'), qr/^55006/, 'nor from another database');
$c->query(1, 'ALTER ROLE plain SUPERUSER');	# for the final comparison
$c->sync;

done_testing;
